import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryStorage } from 'ukehi';
import { KeyValue } from 'ukehi/kv';
import { PATIENT, until } from './helpers.mjs';

test('the map implements Redis commands, and recovers after a restart', async () => {
  const storage = memoryStorage();
  const map = await KeyValue.start({ id: 1, storage, settings: PATIENT });
  const text = (bytes) => bytes?.toString();
  assert.equal(await map.set('motto', 'durable'), true);
  assert.equal(text(await map.get('motto')), 'durable');
  assert.equal(await map.get('nothing'), undefined);
  assert.equal(await map.set('motto', 'x', { only: 'if-absent' }), false);
  assert.equal(await map.set('motto', 'steady', { only: 'if-present' }), true);
  assert.equal(await map.append('motto', '!'), 7);
  assert.equal(await map.strlen('motto'), 7);
  assert.equal(await map.incr('visits'), 1);
  assert.equal(await map.incr('visits', -40), -39);
  assert.equal(await map.incrby('visits', -3), -42);
  await map.mset([
    ['a', '1'],
    ['b', new Uint8Array([0, 255])],
  ]);
  assert.deepEqual(
    (await map.mget(['a', 'z', 'b'])).map((value) => value && [...value]),
    [[49], undefined, [0, 255]],
  );
  assert.equal(await map.exists('a', 'a', 'z'), 2);
  assert.equal(text(await map.getdel('a')), '1');
  assert.equal(await map.del('a', 'b'), 1);
  assert.equal(await map.dbsize(), 2);

  await assert.rejects(map.incr('motto'), /KeyValueError: the value is not a 64-bit integer/);
  await assert.rejects(map.incrby('visits', 2n ** 62n), /RangeError: the result is 4611686018427387862/);
  await assert.rejects(map.set('motto', 'x', { only: 'sometimes' }), /only is "sometimes": expected if-absent/);

  for (const [call, expected] of [
    [() => map.set('motto'), /value is undefined: expected text or a Uint8Array/],
    [() => map.set(7, 'x'), /key is 7: expected text/],
    [() => map.set('motto', 'x', { expiresIn: 0.5 }), /expiresIn is 0.5: expected a whole number/],
    [() => map.set('motto', 'x', { ttl: 1000 }), /set\(\) has no option ttl: expected only, expiresIn/],
    [() => map.mset({ a: '1' }), /entries are an object with a: expected \[\[key, value\], …\]/],
    [() => map.mget('motto'), /keys are "motto": expected a list/],
    [() => map.del(['motto']), /a key is \["motto"\]: expected text/],
    [() => map.incr('visits', 1.5), /by is 1.5: expected a whole number/],
    [() => map.incrby('visits', 2n ** 64n), /by is 18446744073709551616n: expected a whole number of 64 bits/],
    [() => KeyValue.start({ id: 1, storage, stateMachine: {} }), /there is no option stateMachine/],
  ]) {
    await assert.rejects(call, expected);
  }

  const start = Date.now();
  assert.equal(await map.set('lock', 'mine', { expiresIn: 300 }), true);
  const left = await map.pttl('lock');
  const passed = 1.1 * (Date.now() - start); // the log's time may run faster by a tenth
  assert((left > 0 || passed >= 300) && left <= 300, `${left} ms are left after ${passed} ms`);
  assert.deepEqual([await map.pttl('motto'), await map.pttl('nothing')], [-1, -2]);
  await until('the key has expired', async () => (await map.get('lock')) === undefined);

  await map.mset(Array.from({ length: 2500 }, (_, at) => [`user:${String(at).padStart(4, '0')}`, 'x']));
  await map.node.takeSnapshot();
  await map.node.stop();
  const again = await KeyValue.start({ id: 1, storage, settings: PATIENT });
  const found = [];
  for await (const key of again.scan('user:*')) found.push(text(key));
  assert.deepEqual([found.length, found[0], found.at(-1)], [2500, 'user:0000', 'user:2499']);
  assert.equal(text(await again.get('motto')), 'steady!');
  await again.node.stop();
});
