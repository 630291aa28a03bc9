// Nodes that move, copies of their directories, and nodes of other clusters.
import assert from 'node:assert/strict';
import { cpSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { RaftNode } from 'ukehi';
import { openDirectory, tcp } from 'ukehi/node';
import { addresses, afterTest, directory, PATIENT, until } from './helpers.mjs';

const IDS = [1, 2, 3];

/** Starts a node whose state is a set of words. */
async function start(t, id, path, peers) {
  let words = new Set();
  const lines = [];
  const node = await RaftNode.start({
    id,
    storage: await openDirectory(`${path}/${id}`),
    network: tcp({ peers }),
    settings: PATIENT,
    log: (_, line) => lines.push(line),
    stateMachine: {
      apply: (word) => void words.add(`${word}`),
      save: () => JSON.stringify([...words]),
      load(state) {
        words = new Set(JSON.parse(`${state}`));
      },
    },
  });
  const stop = () => node.stop({ handOver: false });
  afterTest(t, stop);
  return {
    node,
    stop,
    write: (word) => until(`node ${id} writes`, () => node.propose(word).catch(() => false)),
    read: () => until(`node ${id} reads`, () => node.read(() => [...words]).catch(() => false)),
    said: (pattern) => lines.some((line) => pattern.test(line)),
  };
}

const startAll = (t, path, peers) => Promise.all(IDS.map((id) => start(t, id, path, peers)));

/** Leaves the directories of a cluster whose members have changed, so that its log has their addresses. */
async function stoppedCluster(t) {
  const [path, { 4: learner, ...peers }] = [directory(t), await addresses(...IDS, 4)];
  const nodes = await startAll(t, path, peers);
  await nodes[0].write('first');
  await until('the members change', async () => {
    await nodes
      .find(({ node }) => node.isLeader)
      ?.node.addLearner(4, learner)
      .catch(() => {});
    return nodes.every(({ node }) => node.members.length === 4);
  });
  await until('all know each other', () => IDS.every((id) => announcedTo(path, id).length === 2));
  for (const node of nodes) await node.read();
  await Promise.all(nodes.map(({ stop }) => stop()));
  return { path, peers };
}

/** The addresses that a node has stored as those that its peers announced. */
function announcedTo(path, id) {
  try {
    const table = JSON.parse(readFileSync(`${path}/${id}/addresses.json`, 'utf8'));
    return Object.values(table).flatMap(({ announced }) => announced || []);
  } catch {
    return [];
  }
}

/** Copies directories as a clone of their disk would, which a node can't tell from the original. */
function clone(t, path) {
  const copy = directory(t);
  cpSync(path, copy, { recursive: true });
  for (const id of IDS) rmSync(`${copy}/${id}/journal/place`);
  return copy;
}

describe('copies and moves, side by side', { concurrency: 3 }, () => {
  test('a cloned cluster with its own peers leaves the original alone', async (t) => {
    const { path, peers } = await stoppedCluster(t);
    const copy = clone(t, path);
    rmSync(`${copy}/2/addresses.json`); // as in a directory of version 0.2.1
    writeFileSync(`${copy}/3/addresses.json`, 'damaged');
    const originals = await startAll(t, path, peers);
    await originals[0].write('production');
    const copies = await startAll(t, copy, await addresses(...IDS));
    await copies[0].write('staging');
    for (const node of copies) assert.deepEqual(await node.read(), ['first', 'staging']);
    for (const node of originals) assert.deepEqual(await node.read(), ['first', 'production']);
    assert(copies[0].said(/node 2 is dialled at .*, because `peers` was changed/));
    assert(copies[1].said(/node 1 is at .* it is not known which is newer/));
    assert(copies[2].said(/the stored addresses of the peers can't be read/));
  });

  test('a second process is refused while the member answers, and both sides say so', async (t) => {
    const { path, peers } = await stoppedCluster(t);
    const copy = clone(t, path);
    const nodes = await startAll(t, path, peers);
    await nodes[2].write('second');
    const own = await addresses(3);
    const second = await start(t, 3, copy, { ...peers, ...own });
    const refusal = /a second process that calls itself node 3, at .* was refused/;
    await until('the members say so', () => nodes[0].said(refusal) && nodes[1].said(refusal));
    await until('the copy says so', () => second.said(/it refuses: this node is a second process/));
    await nodes[2].write('third');
    assert.equal(second.node.leader, undefined);
    assert.deepEqual(announcedTo(path, 1), [peers[2], peers[3]]);
  });

  test('all nodes move, one at a time, each with only its own address changed', async (t) => {
    const { path, peers } = await stoppedCluster(t);
    const nodes = await startAll(t, path, peers);
    for (const id of IDS) {
      await nodes[id - 1].stop();
      const own = await addresses(id);
      nodes[id - 1] = await start(t, id, path, { ...peers, ...own });
      await nodes[id - 1].write(`moved ${id}`);
      await until('the others know', () => IDS.every((it) => it === id || announcedTo(path, it).includes(own[id])));
    }
    for (const node of nodes) assert.deepEqual(await node.read(), ['first', 'moved 1', 'moved 2', 'moved 3']);
  });

  for (const [version, isHeard] of [
    [1, true],
    [2, false],
  ]) {
    test(`the only member in version ${version} ${isHeard ? 'hears' : 'refuses'} another cluster`, async (t) => {
      const peers = await addresses(1, 2);
      const members = [1, 2].map((id) => ({ id, address: peers[id], role: 'voter' }));
      const [lines, heard] = [[], []];
      const networks = [];
      for (const id of [1, 2]) {
        const network = tcp({ peers: { [id]: peers[id] } });
        const log = (_, line) => lines.push(line);
        await network.attach({ id, cluster: 'ukehi', encrypted: false, log, receive: (sender) => heard.push(sender) });
        afterTest(t, () => network.close());
        network.setMembers(members.slice(0, id), { version, clusterId: `${id}`.repeat(32) });
        networks.push(network);
      }
      await until('the call is answered', () => {
        networks[0].send(2, Buffer.from('answer'));
        networks[1].send(1, Buffer.from('call'));
        return heard.length || lines.some((line) => /it refuses: it belongs to another cluster/.test(line));
      });
      assert.deepEqual([...new Set(heard)], isHeard ? [2] : []);
      assert.match(`${lines}`, /node 2 at .* belongs to another cluster of the same name, 2{32}/);
    });
  }
});
