// Opens copies of data/, which make-data.mjs wrote with the package of 0.2.1 (commit 5c4de356): each
// later release must pass this file unchanged.
//
//   npm install ukehi-….tgz && node data.mjs       ends with `N passed, 0 failed`
import assert from 'node:assert/strict';
import { chmodSync, cpSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RaftNode, memoryNetwork } from 'ukehi';
import { keyFile, openDirectory } from 'ukehi/node';
import { SharedKeyValue } from 'ukehi/shared';
import { HOUR, check, finish, list, patient, steady, until } from './common.mjs';

const path = mkdtempSync(join(tmpdir(), 'ukehi-data-')), data = join(path, 'data');
cpSync(new URL('data', import.meta.url), data, { recursive: true });
chmodSync(`${data}/log.keys`, 0o600); // git does not keep that
for (const name of ['node', 'map', 'pair-1', 'pair-2']) rmSync(`${data}/${name}/journal/place`); // this restores a backup
const json = (name) => JSON.parse(readFileSync(`${data}/${name}.json`));

await check('a node with a snapshot and a log after it', async () => {
  for (const expected of [['a', 'b', 'c'], ['a', 'b', 'c', 'new']]) { // it also reads what this version has added
    const stateMachine = list();
    const node = await RaftNode.start({ id: 7, cluster: 'one', storage: await openDirectory(`${data}/node`), stateMachine, ...patient });
    assert.deepEqual(await node.read(() => [...stateMachine.lines]), expected);
    await node.session().propose('new');
    await node.takeSnapshot();
    await node.stop();
  }
});

await check('an encrypted map with locks, whose process was killed', async () => {
  const map = await SharedKeyValue.open(`${data}/map`, () => ({ id: 1, keys: keyFile(`${data}/log.keys`), ...patient }));
  assert.deepEqual((await map.mget(['early', 'late', 'sum'])).map(String), ['fenced', 'replaced', '-42']);
  for (const [name, fence] of Object.entries(json('fences'))) {
    assert.equal(await map.tryLock(name), undefined, 'the lock is still held');
    assert.equal(await map.set(name, 'again', { fence }), true);
    await map.del(fence.key);
    const next = await map.lock(name, { expiresIn: HOUR });
    assert(next.token > fence.token);
    await assert.rejects(map.set(name, 'stale', { fence }), { code: 'stale-token' });
    await next.release();
  }
  assert(await map.tryLock('released'));
  await map.close();
});

await check('a node that acts alone by its witness goes on, and the other one catches up', async () => {
  const stored = json('witness'), network = memoryNetwork();
  let object = { version: stored.version, bytes: Uint8Array.from(stored.bytes) };
  const witness = {
    read: async () => object,
    async write(replaces, bytes) { if (replaces === object.version) object = { version: `${replaces}+`, bytes }; },
  };
  const start = async (id) => {
    const stateMachine = list(), storage = await openDirectory(`${data}/pair-${id}`);
    const node = await RaftNode.start({ id, voters: [1, 2], network: network.connect(), storage, stateMachine, witness, ...steady });
    await until('a write', () => node.propose('new'));
    assert.deepEqual(await until('a read', () => node.read(() => [...new Set(stateMachine.lines)])), ['both', 'alone', 'new']);
    return node;
  };
  for (const node of [await start(1), await start(2)]) await node.stop({ handOver: false });
});

rmSync(path, { recursive: true, force: true });
finish();
