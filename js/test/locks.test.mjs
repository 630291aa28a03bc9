import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { memoryNetwork, memoryStorage, RejectedError } from 'ukehi';
import { KeyValue, KeyValueError } from 'ukehi/kv';
import { afterTest, PATIENT, STEADY, sleep, until } from './helpers.mjs';
import { Lock } from './node_modules/ukehi/dist/kv/lock.js';

/** The options of a lock that outlasts any pause of the machine. */
const LONG = { expiresIn: 3_600_000 };

const alone = async (t, options) => {
  const map = await KeyValue.start({ id: 1, storage: memoryStorage(), settings: PATIENT, ...options });
  afterTest(t, () => map.node.stop());
  return map;
};

/** Three nodes in memory, whose messages can be dropped: all of those in `cut`, and those to `deaf`. */
async function three(t, settings = STEADY) {
  const network = memoryNetwork();
  const [cut, deaf] = [new Set(), new Set()];
  const connect = (id) => {
    const inner = network.connect();
    const isCut = (peer) => cut.has(id) || cut.has(peer);
    return {
      attach: (node) =>
        inner.attach({ ...node, receive: (from, it) => isCut(from) || deaf.has(id) || node.receive(from, it) }),
      send: (to, envelope) => isCut(to) || inner.send(to, envelope),
      close: () => inner.close?.(),
    };
  };
  const start = (id) =>
    KeyValue.start({ id, voters: [1, 2, 3], network: connect(id), storage: memoryStorage(), settings, log() {} });
  const maps = await Promise.all([1, 2, 3].map(start));
  afterTest(t, () => Promise.all(maps.map((map) => map.node.stop({ handOver: false }))));
  await Promise.all(maps.map((map) => map.node.ready()));
  return { maps, cut, deaf };
}

describe('clusters, side by side', { concurrency: true }, () => {
  test('the release of a lock leaves that of the next holder alone', async (t) => {
    const { maps } = await three(t);
    const [a, b] = maps;
    const first = await a.lock('report', LONG);
    assert.equal(await b.tryLock('report'), undefined);
    assert.match(first.token, /^\d{20}:\d{20}$/);

    let second;
    const waiting = b.lock('report', LONG).then((lock) => {
      second = lock;
    });
    await sleep(300);
    assert.equal(second, undefined);
    assert.equal(await first.release(), true);
    await waiting;
    assert(second.token > first.token);
    assert.equal(await first.release(), true, 'a second call does nothing');
    assert.equal(await a.tryLock('report'), undefined, 'the second holder still has it');

    // Only the newest holder may write.
    assert.equal(await b.set('report', 'done', { fence: second }), true);
    await assert.rejects(a.set('report', 'late', { fence: first }), { name: 'KeyValueError', code: 'stale-token' });
    assert.equal(`${await a.get('report')}`, 'done');
    await second.release();
    await assert.rejects(b.set('report', 'late', { fence: second }), { code: 'stale-token' });
    assert.deepEqual([await a.dbsize(), second.signal.aborted], [1, false]);
  });

  test('many takers of a lock never overlap', async (t) => {
    const { maps } = await three(t);
    let holders = 0;
    const tokens = [];
    const work = async (map) => {
      const lock = await map.lock('counter', LONG);
      assert.equal(++holders, 1);
      tokens.push(lock.token);
      const count = Number((await map.get('count')) ?? 0);
      await map.set('count', String(count + 1), { fence: lock });
      holders--;
      await lock[Symbol.asyncDispose]();
    };
    await Promise.all(Array.from({ length: 30 }, (_, at) => work(maps[at % 3])));
    assert.equal(`${await maps[0].get('count')}`, '30');
    assert.deepEqual(tokens, [...tokens].sort());
  });

  test('a lock is extended while its holder runs, and lost when it is cut off', async (t) => {
    const { maps, cut } = await three(t);
    const holder = maps.find(({ node }) => !node.isLeader);
    const other = maps.find((map) => map !== holder);
    const lock = await holder.lock('job', { expiresIn: 7000 });
    for (const _ of [1, 2]) {
      let left = await other.pttl(lock.key);
      await until('its expiry is put off', async () => {
        const before = left;
        left = await other.pttl(lock.key);
        return left > before;
      });
    }
    assert.equal(await other.tryLock('job'), undefined, 'it was extended');

    cut.add(holder.node.id);
    const next = await other.lock('job', { ...LONG, signal: AbortSignal.timeout(120_000) });
    assert(lock.signal.aborted, 'the holder knows before anybody else has it');
    assert.match(lock.signal.reason.message, /lock:job is lost/);
    cut.clear();
    await until('the node is back', () =>
      holder.exists('job').then(
        () => true,
        () => false,
      ),
    );
    assert.equal(await lock.release(), false);
    assert.equal(await holder.tryLock('job'), undefined, 'it was not released for the new holder');
    await next.release();
  });

  test('watchers get each change in order, on all nodes', async (t) => {
    const { maps } = await three(t);
    await maps[0].set('user:0', 'before');
    const [keys, prefix] = [await maps[1].watch(['a', 'b']), await maps[2].watch('user:', { prefix: true })];
    await maps[0].set('user:1', 'x');
    await maps[0].set('a', '1', { expiresIn: 60_000 });
    await maps[0].mset([
      ['b', '2'],
      ['c', '3'],
      ['user:2', 'y'],
    ]);
    await maps[0].append('user:1', 'z');
    await maps[0].pexpire('user:2', 60_000);
    await maps[0].del('user:1', 'c');
    await maps[0].pexpire('a', 200); // last, so that it expires after all other changes
    const take = async (changes, count) => {
      const found = [];
      for await (const { key, value, index } of changes) {
        assert(index > 0);
        found.push(`${key}=${value}`);
        if (found.length === count) break;
      }
      return found;
    };
    assert.deepEqual(await take(prefix, 4), ['user:1=x', 'user:2=y', 'user:1=xz', 'user:1=undefined']);
    assert.deepEqual(await take(keys, 3), ['a=1', 'b=2', 'a=undefined']);
  });

  test('a session repeats commands, and each is applied once', async (t) => {
    const { maps, cut, deaf } = await three(t, { ...STEADY, requestTimeoutMs: STEADY.electionTimeoutMaxMs });
    const follower = maps.find(({ node }) => !node.isLeader).node;
    const increment = Uint8Array.of(1, 4, 1, 110, 2); // INCRBY n 1
    const count = () => until('a read', () => maps[0].get('n').then(String, () => false));
    const session = follower.session({ timeoutMs: 120_000 });
    await session.propose(increment);
    const proposeMany = () => Promise.all(Array.from({ length: 100 }, () => session.propose(increment)));

    // The answers are lost until the session has to repeat commands that were applied.
    const { rejections } = follower.status().counters;
    deaf.add(follower.id);
    const unanswered = proposeMany();
    await until('an attempt fails', () => follower.status().counters.rejections > rejections);
    deaf.clear();
    await unanswered;

    // The commands themselves are lost for a while.
    cut.add(follower.id);
    const lost = proposeMany();
    await sleep(1500);
    cut.clear();
    await lost;
    assert.equal(await count(), '201');
    await session.close();
    await until('it is closed', () => follower.status().sessions === 0);
    await session.propose(increment); // opens another one
    assert.equal(await count(), '202');
  });

  test('a session gives up when its time has passed', async (t) => {
    const { maps, cut } = await three(t, {});
    const { node } = maps[0];
    const session = node.session({ timeoutMs: 1000 });
    await until('a write', () => session.propose(Uint8Array.of(1, 4, 1, 110, 2)).catch(() => false));
    for (const { node } of maps) cut.add(node.id);
    await assert.rejects(session.propose('x'), (error) => error instanceof RejectedError);
    await assert.rejects(session.propose('x', { signal: AbortSignal.timeout(50) }), { name: 'TimeoutError' });
    assert.throws(() => node.session({ timeoutMs: 'long' }), /timeoutMs is "long": expected a whole number/);
  });
});

test('a holder that is cut off gives its lock up before the fastest clock ends it', (t) => {
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const silent = { write: () => new Promise(() => {}) };
  const lock = new Lock(silent, 'lock:a', 'me', 'token', performance.now(), 11_000);
  t.mock.timers.tick(9000);
  assert.equal(lock.signal.aborted, false);
  t.mock.timers.tick(1000); // the log's time may have passed by 11 s now
  assert.equal(lock.signal.aborted, true);
});

test('a lock can be taken for months', async (t) => {
  const map = await alone(t);
  const lock = await map.lock('a', { expiresIn: 100 * 24 * 3600 * 1000 });
  await sleep(100);
  assert.equal(lock.signal.aborted, false);
  assert.equal(await lock.release(), true);
});

test('the wait for a lock goes on after changes were missed', async (t) => {
  const map = await alone(t);
  const first = await map.lock('a', LONG);
  const waiting = map.lock('a', { ...LONG, signal: AbortSignal.timeout(120_000) });
  await sleep(100);
  await map.mset(Array.from({ length: 70_000 }, (_, at) => [`key-${at}`, '']));
  await sleep(100);
  await first.release();
  const second = await waiting;

  const next = map.lock('a', { ...LONG, signal: AbortSignal.timeout(120_000) });
  await sleep(100);
  await map.node.propose(Uint8Array.of(1, 27, 0, 3)); // SWAPDB 0 3
  const third = await next;
  assert(third.token > second.token);
  assert.equal(await second.release(), false);
  assert.equal(await third.release(), true);
});

test('the wait for a lock can be ended', async (t) => {
  const map = await alone(t);
  const lock = await map.lock('a', LONG);
  await assert.rejects(map.lock('a', { signal: AbortSignal.timeout(100) }), { name: 'TimeoutError' });
  await assert.rejects(map.lock('a', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  await lock.release();
  for (const [call, expected] of [
    [() => map.lock(7), /the name of a lock is 7: expected text/],
    [() => map.lock(''), /has 0 bytes: expected 1 to 250/],
    [() => map.lock('a', { ttl: 1 }), /lock\(\) has no option ttl: expected expiresIn, signal/],
    [() => map.lock('a', { expiresIn: 0 }), /expiresIn is 0: expected milliseconds/],
    [() => map.set('a', 'b', { fence: { key: 'a', token: 'x' } }), /fence.token is "x": expected the token of a lock/],
  ])
    await assert.rejects(call, expected);
});

test('a value is replaced only if it is the expected one', async (t) => {
  const map = await alone(t);
  await map.set('a', '1');
  assert.equal(await map.set('a', '2', { ifEqual: '1' }), true);
  assert.equal(await map.set('a', '3', { ifEqual: '1' }), false);
  assert.equal(`${await map.get('a')}`, '2');
});

test('a watcher ends with its signal, with its node, and when it falls behind', async (t) => {
  const map = await alone(t);
  const signal = AbortSignal.timeout(100);
  await assert.rejects((await map.watch('a', { signal })).next(), { name: 'TimeoutError' });
  await assert.rejects(map.watch([]), /keys are \[\]: expected one at least/);

  const late = await map.watch('a');
  for (let at = 0; at < 20; at++) await map.set('b', new Uint8Array(1 << 20));
  await assert.rejects(late.next(), (error) => error instanceof KeyValueError && error.code === 'changes-missed');

  const last = (await map.watch('a')).next();
  await map.node.stop();
  assert.deepEqual(await last, { value: undefined, done: true });
});
