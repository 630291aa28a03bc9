// rate-limiter-flexible with both clients: a limited number of points in a time window.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import Redis from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { createClient } from 'redis';

const clients = {
  ioredis: new Redis(process.env.REDIS_URL, { enableOfflineQueue: true }),
  'node-redis': await createClient({ url: process.env.REDIS_URL }).connect(),
};

for (const [name, storeClient] of Object.entries(clients)) {
  const useRedisPackage = name === 'node-redis';
  const limiter = new RateLimiterRedis({ storeClient, keyPrefix: name, points: 5, duration: 3, useRedisPackage });
  const asked = await Promise.allSettled(Array.from({ length: 8 }, () => limiter.consume('10.0.0.1')));
  assert.equal(asked.filter(({ status }) => status === 'fulfilled').length, 5, name);
  const refused = asked.find(({ status }) => status === 'rejected').reason;
  assert(refused.msBeforeNext > 0 && refused.msBeforeNext <= 3000, name);
  assert.equal((await limiter.consume('10.0.0.2', 2)).remainingPoints, 3);
  assert.equal((await limiter.get('10.0.0.2')).consumedPoints, 2);

  for (const end = Date.now() + 10_000; await limiter.get('10.0.0.1'); await sleep(20))
    assert(Date.now() < end, 'the window does not end');
  assert.equal((await limiter.consume('10.0.0.1')).remainingPoints, 4, `${name}: a new window has begun`);
  assert.equal((await limiter.reward('10.0.0.1')).consumedPoints, 0);
  await limiter.block('10.0.0.1', 30);
  await assert.rejects(limiter.consume('10.0.0.1'), (blocked) => blocked.msBeforeNext > 20_000);
  assert(await limiter.delete('10.0.0.1'));
}
await clients.ioredis.quit();
await clients['node-redis'].close();
