// node-redis as a cache, over both versions of the protocol.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { createClient } from 'redis';

for (const RESP of [2, 3]) {
  const client = await createClient({ url: process.env.REDIS_URL, RESP, name: `cache-${RESP}` })
    .on('error', (error) => assert.fail(error))
    .connect();
  await client.set('page:/', '<h1>Home</h1>', { expiration: { type: 'EX', value: 60 } });
  await client.setEx('page:/about', 60, '<h1>About</h1>');
  await client.set('page:/news', '<h1>News</h1>', { expiration: { type: 'PX', value: 200 }, condition: 'NX' });
  assert((await client.ttl('page:/')) > 50);
  assert.equal(await client.getEx('page:/', { type: 'PERSIST' }), '<h1>Home</h1>');
  assert.equal(await client.ttl('page:/'), -1);
  for (const end = Date.now() + 10_000; await client.exists('page:/news'); await sleep(20))
    assert(Date.now() < end, 'the page does not expire');
  assert.deepEqual(await client.mGet(['page:/about', 'page:/news']), ['<h1>About</h1>', null]);

  const together = await client.multi().set('n', '1').incrBy('n', 41).expire('n', 60).ttl('n').exec();
  assert.deepEqual(together, ['OK', 42, 1, 60]);
  // Commands of the same tick are sent as one pipeline.
  assert.deepEqual(await Promise.all(['a', 'b', 'a'].map((key) => client.incr(key))), [1, 1, 2]);

  const keys = [];
  for await (const some of client.scanIterator({ MATCH: 'page:*' })) keys.push(...some);
  assert.deepEqual(keys.sort(), ['page:/', 'page:/about']);
  await client.unlink([...keys, 'n', 'a', 'b']);
  await client.close();
}
