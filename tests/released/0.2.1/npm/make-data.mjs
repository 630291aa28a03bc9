// Has written data/ with the package of 0.2.1 (commit 5c4de356). Never run it again with a later one,
// because data.mjs checks that later ones can read what this one wrote.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { basename } from 'node:path';
import { fileURLToPath } from 'node:url';
import { RaftNode, memoryNetwork, memoryWitness } from 'ukehi';
import { keyFile, openDirectory } from 'ukehi/node';
import { SharedKeyValue } from 'ukehi/shared';
import { HOUR, list, patient, steady, until } from './common.mjs';

const data = fileURLToPath(new URL('data', import.meta.url)), keys = `${data}/log.keys`;
const CENTURY = 100 * 365 * 24 * HOUR;

if (process.argv[2] === 'map') {
  // An encrypted, shared map whose process is killed while it holds two locks: one in the snapshot, one after it.
  const map = await SharedKeyValue.open(`${data}/map`, () => ({ id: 1, keys: keyFile(keys), ...patient })), fences = {};
  for (const name of ['early', 'late']) {
    const lock = await map.lock(name, { expiresIn: CENTURY });
    fences[name] = { key: lock.key, token: lock.token };
    await map.set(name, 'fenced', { fence: lock });
    if (name === 'early') await map.node.takeSnapshot();
  }
  await map.set('late', 'replaced', { ifEqual: 'fenced' });
  await map.incr('sum', -42);
  await (await map.lock('released')).release();
  writeFileSync(`${data}/fences.json`, `${JSON.stringify(fences)}\n`);
  process.kill(process.pid, 'SIGKILL');
}

rmSync(data, { recursive: true, force: true });
mkdirSync(data);
execFileSync('npx', ['--no', 'ukehi', 'key', 'generate', '--out', keys]);
assert.equal(spawnSync(process.execPath, [fileURLToPath(import.meta.url), 'map'], { stdio: 'inherit' }).signal, 'SIGKILL');

// One node with a snapshot, commands of a session before and after it, and a session that was closed.
{
  const storage = await openDirectory(`${data}/node`);
  const node = await RaftNode.start({ id: 7, cluster: 'one', storage, stateMachine: list(), ...patient }), session = node.session();
  await session.propose('a');
  await node.takeSnapshot();
  await session.propose('b');
  await session.close();
  await node.propose('c');
  await node.stop();
}

// A pair whose node 1 acts alone, and the object of its witness.
{
  const network = memoryNetwork(), witness = memoryWitness();
  const [one, two] = await Promise.all([1, 2].map(async (id) => RaftNode.start({
    id, voters: [1, 2], network: network.connect(), storage: await openDirectory(`${data}/pair-${id}`), stateMachine: list(), witness, ...steady,
  })));
  const session = one.session();
  await session.propose('both');
  await until('the witness is ready', () => [one, two].every((node) => node.status().witness.state === 'ready'));
  await two.stop({ handOver: false });
  await session.propose('alone');
  await one.stop({ handOver: false });
  const { version, bytes } = await witness.read();
  writeFileSync(`${data}/witness.json`, `${JSON.stringify({ version, bytes: [...bytes] })}\n`);
}

// Git takes no sockets, and the space that a node reserves for a full disk has no content.
for (const name of readdirSync(data, { recursive: true }))
  if (/^(lock\.|requests\.|reserve)/.test(basename(name))) rmSync(`${data}/${name}`);
process.exit(0);
