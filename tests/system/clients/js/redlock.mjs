// redlock: one holder at a time, which loses the lock after its timeout.
import assert from 'node:assert/strict';
import Redis from 'ioredis';
import Redlock from 'redlock';

const redis = new Redis(process.env.REDIS_URL);
const locks = new Redlock([redis], { retryCount: 200, retryDelay: 10, retryJitter: 10 });
const impatient = new Redlock([redis], { retryCount: 0 });

const lock = await locks.lock(['report', 'invoice'], 10_000);
await assert.rejects(impatient.lock('invoice', 1000), { name: 'LockError' });
const extended = await lock.extend(20_000);
assert((await redis.pttl('report')) > 10_000);
await extended.unlock();
assert.equal(await redis.exists('report', 'invoice'), 0);

// A holder that is too late has lost the lock.
const late = await locks.lock('report', 100);
const next = await locks.lock('report', 10_000);
await assert.rejects(late.unlock(), { name: 'LockError' });
await next.unlock();

// Ten tasks increment a counter that only the lock protects.
let count = 0;
await Promise.all(
  Array.from({ length: 10 }, async () => {
    const mine = await locks.lock('count', 30_000);
    const seen = count;
    await redis.ping();
    count = seen + 1;
    await mine.unlock();
  }),
);
assert.equal(count, 10);
await redis.quit();
