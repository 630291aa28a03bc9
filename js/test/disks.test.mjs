// Disks that fail to sync, or are full.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync, readlinkSync, rmSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { test } from 'node:test';
import { memoryNetwork, RaftNode } from 'ukehi';
import { openDirectory } from 'ukehi/node';
import { afterTest, directory, patient, until } from './helpers.mjs';

const owner = { id: 1, cluster: 'ukehi' };
const append = (first) => ({
  tag: 'append',
  val: { first: BigInt(first), count: 1, entries: new Uint8Array([first]) },
});

/**
 * Imitates a disk that fails to write once. Like Linux, it then takes the data for written: it can
 * still be read, no later sync writes it, and it is gone after a power failure.
 */
async function failingDisk(t) {
  const handle = await open(process.execPath);
  const files = Object.getPrototypeOf(handle);
  await handle.close();
  const { write, datasync } = files;
  afterTest(t, () => Object.assign(files, { write, datasync }));
  const pathOf = ({ fd }) => readlinkSync(`/proc/self/fd/${fd}`).replace(/\.new$/, '');
  const [onDisk, lost] = [new Map(), new Map()];
  const disk = {
    fails: false,
    syncs: 0,
    /** The files after a power failure. */
    afterPowerFailure: () => new Map(onDisk),
  };
  files.write = async function (...args) {
    const result = await write.apply(this, args);
    const [from, to] = lost.get(pathOf(this)) ?? [];
    const [, , length, position] = args;
    if (position <= from && position + length >= to) lost.delete(pathOf(this));
    return result;
  };
  files.datasync = async function () {
    disk.syncs++;
    const content = readFileSync(`/proc/self/fd/${this.fd}`);
    const path = pathOf(this);
    if (disk.fails) {
      disk.fails = false;
      lost.set(path, [onDisk.get(path).length, content.length]);
      throw Object.assign(new Error('EIO: i/o error, fdatasync'), { code: 'EIO' });
    }
    if (lost.has(path)) content.fill(0, ...lost.get(path));
    onDisk.set(path, content);
    return datasync.call(this);
  };
  return disk;
}

test('after a failed sync, nothing counts as durable that is not on disk', {
  skip: process.platform !== 'linux' && 'it needs /proc',
}, async (t) => {
  const path = directory(t);
  const disk = await failingDisk(t);
  let storage = await openDirectory(path);
  await storage.open(owner);
  await storage.submit([append(1)]);
  disk.fails = true;
  const reason = /can't be made durable: EIO.*Check the disk, then start the node again/;
  await assert.rejects(storage.submit([append(2)]), reason);
  const { syncs } = disk;
  await assert.rejects(storage.submit([append(3)]), /after an earlier error/);
  await storage.close();
  assert.equal(disk.syncs, syncs, 'no sync is repeated');

  storage = await openDirectory(path);
  const found = [...(await storage.open(owner))].flat();
  assert.deepEqual(found[0], append(1));
  await storage.submit([append(found.length + 1)]);
  const left = disk.afterPowerFailure();
  await storage.close();
  for (const [file, content] of left) writeFileSync(file, content);
  storage = await openDirectory(path);
  assert.deepEqual([...(await storage.open(owner))].flat(), [...found, append(found.length + 1)]);
  await storage.close();
});

test('a node whose sync fails ends, and says why and what to do', async (t) => {
  const disk = await failingDisk(t);
  const stateMachine = { apply() {}, save: () => '', load() {} };
  const node = await RaftNode.start(
    patient({ id: 1, storage: await openDirectory(directory(t)), stateMachine, log() {} }),
  );
  await node.propose('w');
  await node.propose('x'); // it waits for the sync of the cluster's id, so the next sync is that of the journal
  disk.fails = true;
  await assert.rejects(node.propose('y'), /the node has ended: .*EIO.*Check the disk, then start the node again/);
  assert.match((await node.ended).message, /Check the disk/);
});

/** Mounts a small file system in memory. */
function smallDisk(t, megabytes) {
  const path = directory(t);
  const { status } = spawnSync('mount', ['-t', 'tmpfs', '-o', `size=${megabytes}m`, 'ukehi-test', path]);
  if (status !== 0) return undefined;
  afterTest(t, () => spawnSync('umount', ['--lazy', path]));
  return path;
}

for (const size of [1, 3]) {
  test(`${size === 1 ? 'a node' : 'a cluster'} with full disks refuses writes, serves reads, and continues once there is space`, async (t) => {
    const disks = Array.from({ length: size }, () => smallDisk(t, 16));
    if (disks.includes(undefined)) return t.skip('this user may not mount file systems');
    const network = memoryNetwork();
    const counts = [];
    const start = async (at) => {
      counts[at] = 0;
      return RaftNode.start({
        id: at + 1,
        voters: disks.map((_, at) => at + 1),
        network: network.connect(),
        storage: await openDirectory(`${disks[at]}/node`),
        stateMachine: {
          apply: () => {
            counts[at]++;
          },
          save: () => String(counts[at]),
          load: (state) => {
            counts[at] = Number(state);
          },
        },
        log() {},
      });
    };
    let nodes = await Promise.all(disks.map((_, at) => start(at)));
    await nodes[0].ready();
    for (const disk of disks) writeFileSync(`${disk}/ballast`, new Uint8Array(6 << 20));
    const command = new Uint8Array(50_000);
    let [acknowledged, unknown] = [0, 0];
    /** Returns the reason of a refusal. */
    const propose = async () => {
      try {
        await nodes[0].propose(command);
        acknowledged++;
      } catch ({ reason }) {
        if (reason === 'unknown-outcome') unknown++;
        return reason;
      }
    };
    await until('a write is refused', async () => (await propose()) === 'disk-full');
    const check = async () => {
      for (const at of disks.keys()) {
        const count = await until('a read', () => nodes[at].read(() => counts[at]).catch(() => false));
        assert(count >= acknowledged && count <= acknowledged + unknown, `${count} of ${acknowledged} writes`);
      }
    };
    await check();

    // Restarted on full disks, they elect a leader and serve reads.
    await Promise.all(nodes.map((node) => node.stop({ handOver: false })));
    nodes = await Promise.all(disks.map((_, at) => start(at)));
    await check();

    for (const disk of disks) rmSync(`${disk}/ballast`);
    await until('a write is accepted', async () => !(await propose()));
    await check();
    await Promise.all(nodes.map((node) => node.stop({ handOver: false })));
  });
}
