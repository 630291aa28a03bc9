// ioredis as a cache: expiry, pipelines, transactions, and a scan as a stream.
import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import Redis from 'ioredis';

const redis = new Redis(process.env.REDIS_URL);

await redis.set('page:/', '<h1>Home</h1>', 'EX', 60);
await redis.set('page:/news', '<h1>News</h1>', 'PX', 200, 'NX');
assert.equal(await redis.set('page:/', 'another', 'NX'), null);
assert((await redis.ttl('page:/')) > 50);
for (const end = Date.now() + 10_000; await redis.exists('page:/news'); await sleep(20))
  assert(Date.now() < end, 'the page does not expire');
assert.deepEqual(await redis.mget('page:/', 'page:/news'), ['<h1>Home</h1>', null]);

const piped = await redis.pipeline().set('n', 1).incrby('n', 41).expire('n', 60).get('n').exec();
assert.deepEqual(piped, [
  [null, 'OK'],
  [null, 42],
  [null, 1],
  [null, '42'],
]);
const together = await redis.multi().incr('n').pttl('n').set('text', 'x').incr('text').exec();
assert.equal(together[0][1], 43);
assert(together[1][1] > 50_000);
assert.match(together[3][0].message, /not an integer/);

await redis.mset(Object.fromEntries(Array.from({ length: 300 }, (_, n) => [`user:${n}`, n])));
const keys = new Set();
for await (const some of redis.scanStream({ match: 'user:*', count: 100 })) some.forEach((key) => keys.add(key));
assert.equal(keys.size, 300);
assert.equal(await redis.unlink(...keys), 300);
await redis.quit();
