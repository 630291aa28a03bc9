// node-redis' client-side cache: values are read once, until a client of any node changes them.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';

/** Connects. The client tries again after errors, so the last one is reported if it never succeeds. */
function connect(options) {
  let last;
  const client = createClient(options).on('error', (error) => {
    last = error;
  });
  const late = sleep(20_000, undefined, { ref: false }).then(() => Promise.reject(last));
  return Promise.race([client.connect(), late]);
}

const others = await Promise.all(process.env.REDIS_URLS.split(',').map((url) => connect({ url })));

/** Changes of others arrive within milliseconds. */
async function until(isSo) {
  const end = Date.now() + 20_000;
  while (!(await isSo())) {
    assert(Date.now() < end, 'the cached value is out of date');
    await sleep(1);
  }
}

for (const trackingMode of ['plain', 'optin', 'optout']) {
  const clientSideCache = { trackingMode, cacheable: () => true };
  const client = await connect({ url: process.env.REDIS_URL, RESP: 3, clientSideCache });
  const cache = client.clientSideCache;
  await client.set('a', '0');
  for (let time = 0; time < 100; time++) assert.equal(await client.get('a'), '0');
  assert(cache.stats().hitCount >= 99, `${cache.stats().hitCount} values came from the cache`);

  // Its own changes are visible at once.
  for (let number = 0; number < 100; number++) {
    await client.set('a', String(number));
    assert.equal(await client.get('a'), String(number));
  }

  for (const other of others) {
    for (let number = 0; number < 20; number++) {
      await other.set('a', `other ${number}`);
      await until(async () => (await client.get('a')) === `other ${number}`);
    }
    await other.rename('a', 'b');
    await until(async () => (await client.get('a')) === null && (await client.get('b')) === 'other 19');
    await other.flushAll();
    await until(async () => (await client.get('b')) === null);
  }

  // After the loss of its connection, the client starts with an empty cache.
  await client.set('a', 'before');
  assert.equal(await client.get('a'), 'before');
  const id = await client.clientId();
  for (const other of others) await other.sendCommand(['CLIENT', 'KILL', 'ID', String(id), 'SKIPME', 'yes']);
  await others[0].set('a', 'after');
  await until(async () => (await client.get('a').catch(() => undefined)) === 'after');
  client.destroy();
}
for (const other of others) await other.close();
