// Uses every export, option and command that the npm package `ukehi` gained with 0.2.1 (commit
// 5c4de356), and checks what they give: each later release must pass this file unchanged.
//
//   npm install ukehi-….tgz && node api.mjs        ends with `N passed, 0 failed`
//
// Listens on free ports of 127.0.0.1. Certificates are tried if the program `openssl` is installed.
import assert from 'node:assert/strict';
import { execFileSync, spawnSync } from 'node:child_process';
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { createRequire } from 'node:module';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { RaftNode, memoryNetwork, memoryStorage, memoryWitness } from 'ukehi';
import { KeyValue, KeyValueError } from 'ukehi/kv';
import { keyFile, tcp } from 'ukehi/node';
import { SharedKeyValue } from 'ukehi/shared';
import * as slim from 'ukehi/slim';
import { HOUR, check, finish, list, patient, steady, until } from './common.mjs';

const path = mkdtempSync(join(tmpdir(), 'ukehi-api-'));
const startNode = (options) => RaftNode.start({ id: 1, storage: memoryStorage(), stateMachine: list(), ...patient, ...options });
const startMap = () => KeyValue.start({ id: 1, storage: memoryStorage(), ...patient });
const hasCode = (code) => (error) => error instanceof KeyValueError && error.code === code;

/** Runs the program of `npx ukehi`, and returns its output. */
function ukehi(...args) {
  const folders = createRequire(import.meta.url).resolve.paths('ukehi');
  const program = folders.map((folder) => join(folder, '.bin/ukehi')).find(existsSync);
  return execFileSync(program, args, { encoding: 'utf8', stdio: 'pipe' });
}

/** A free port below those that systems use for outgoing connections. */
async function freeAddress() {
  for (;;) {
    const port = 10_000 + Math.floor(Math.random() * 1000), server = createServer().listen(port, '127.0.0.1');
    if (!(await once(server, 'listening').catch(() => false))) continue;
    await once(server.close(), 'close');
    return `127.0.0.1:${port}`;
  }
}

await check('sessions', async () => {
  const stateMachine = list(), node = await startNode({ stateMachine });
  const session = node.session({ timeoutMs: HOUR });
  const first = await session.propose('a'), second = await session.propose(Uint8Array.of(98), { signal: new AbortController().signal });
  assert.deepEqual([`${first.result}`, `${second.result}`], ['1', '2']);
  assert(second.index > first.index);
  await assert.rejects(session.propose('never', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  assert.equal(node.status().sessions, 1);
  await session.close();
  assert.equal(node.status().sessions, 0);

  const other = node.session();
  await other.propose('c');
  await other[Symbol.asyncDispose]();
  assert.equal(node.status().sessions, 0);

  const id = await node.openSession(HOUR);
  await node.closeSession(id);
  await assert.rejects(node.propose('never', { session: id, sequence: 1, acknowledged: 1 }), { reason: 'session-expired' });
  assert.deepEqual(await node.read(() => stateMachine.lines), ['a', 'b', 'c']);
  await node.stop();
});

await check('a storage reports a full disk', async () => {
  let report;
  const node = await startNode({ storage: Object.assign(memoryStorage(), { watchSpace(given) { report = given; } }) });
  await node.propose('a');
  report(true);
  await until('a write is refused', () => node.propose('b').then(() => false, ({ reason }) => reason === 'disk-full'));
  assert.equal(await node.read(() => 'served'), 'served');
  report(false);
  await until('a write is accepted', () => node.propose('c'));
  await node.stop();
});

await check('a storage returns its journal from a generator', async () => {
  const inner = memoryStorage(), stateMachine = list();
  const storage = () => ({ snapshots: inner.snapshots, submit: (operations) => inner.submit(operations), async open(owner) {
    const journal = await inner.open(owner);
    return (function* () { yield* journal; })();
  } });
  for (const expected of ['1', '2']) {
    const node = await startNode({ storage: storage(), stateMachine });
    assert.equal(`${(await node.propose('a')).result}`, expected);
    await node.stop();
  }
});

await check('memoryWitness writes only if the condition holds', async () => {
  const { signal } = new AbortController();
  for (const witness of [memoryWitness(), slim.memoryWitness()]) {
    assert.equal(await witness.read(signal), undefined);
    await witness.write(undefined, Uint8Array.of(1), signal);
    await witness.write(undefined, Uint8Array.of(2), signal);
    const first = await witness.read(signal);
    assert.deepEqual([...first.bytes], [1]);
    await witness.write(first.version, Uint8Array.of(3), signal);
    await witness.write(first.version, Uint8Array.of(4), signal);
    assert.deepEqual([...(await witness.read(signal)).bytes], [3]);
  }
});

await check('one of two nodes goes on with a witness', async () => {
  let object, writes = 0;
  const witness = {
    async read(signal) { assert(signal instanceof AbortSignal); return object; },
    async write(replaces, bytes, signal) {
      assert(signal instanceof AbortSignal && bytes instanceof Uint8Array);
      if (replaces === object?.version) object = { version: `"${++writes}"`, bytes };
    },
  };
  const network = memoryNetwork(), machines = [list(), list()];
  const [one, two] = await Promise.all([1, 2].map((id) =>
    startNode({ id, voters: [1, 2], network: network.connect(), stateMachine: machines[id - 1], witness, witnessDelayMs: 2000, ...steady })));
  await until('a write', () => one.propose('before'));
  await until('the witness is ready', () => [one, two].every((node) => node.status().witness.state === 'ready'));
  await two.stop({ handOver: false });
  await until('a write of one node', () => one.propose('after'));
  assert.deepEqual(await until('a read', () => one.read(() => [...new Set(machines[0].lines)])), ['before', 'after']);
  const status = one.status().witness;
  assert.deepEqual([status.state, status.node, typeof status.text], ['alone', 1, 'string']);
  assert(status.term > 0 && status.reads > 0 && status.writes > 0 && status.failures >= 0);
  await one.stop({ handOver: false });

  const single = await startNode();
  assert.equal(single.status().witness, undefined);
  await single.stop();
});

await check('the map: ifEqual, incr with an amount, and codes of errors', async () => {
  const map = await startMap();
  await map.set('a', 'one');
  assert.equal(await map.set('a', 'two', { ifEqual: 'one' }), true);
  assert.equal(await map.set('a', 'three', { ifEqual: new TextEncoder().encode('one') }), false);
  assert.equal(`${await map.get('a')}`, 'two');
  assert.deepEqual([await map.incr('n', 5), await map.incr('n', -2n)], [5, 3]);
  await assert.rejects(map.incr('a'), hasCode('not-an-integer'));
  await assert.rejects(map.incr('n', 2n ** 63n - 1n), hasCode('overflow'));
  await map.node.stop();
});

await check('locks and fences', async () => {
  const map = await startMap(), first = await map.lock('report', { expiresIn: HOUR });
  assert.equal(first.key, 'lock:report');
  assert.equal(first.signal.aborted, false);
  assert.equal(await map.tryLock('report'), undefined);
  await assert.rejects(map.lock('report', { signal: AbortSignal.abort() }), { name: 'AbortError' });
  assert.equal(await map.set('report', 'first', { fence: first }), true);

  const waiting = map.lock('report', { expiresIn: HOUR });
  assert.equal(await first.release(), true);
  const second = await waiting;
  assert(typeof second.token === 'string' && second.token > first.token);
  assert.equal(await map.set('report', 'second', { fence: { key: second.key, token: second.token } }), true);
  await assert.rejects(map.set('report', 'late', { fence: first }), hasCode('stale-token'));
  assert.equal(`${await map.get('report')}`, 'second');
  await second[Symbol.asyncDispose]();

  const third = await map.tryLock('report', { expiresIn: HOUR });
  await map.del(third.key);
  assert.equal(await third.release(), false);
  await (await map.lock('report')).release();
  await map.node.stop();
});

await check('changes of keys', async () => {
  const map = await startMap(), controller = new AbortController();
  const one = await map.watch('a'), some = await map.watch(['a', 'b']), users = await map.watch('user:', { prefix: true });
  const aborted = await map.watch('c', { signal: controller.signal });
  for (const key of ['a', 'b', 'other', 'user:1']) await map.set(key, key.toUpperCase());
  await map.del('a');
  const take = async (changes, count) => {
    const found = [];
    let last = 0;
    for await (const { key, value, index } of changes) {
      assert(index > last);
      last = index;
      if (found.push(`${key}=${value}`) === count) break;
    }
    return found;
  };
  assert.deepEqual(await take(one, 2), ['a=A', 'a=undefined']);
  assert.deepEqual(await take(some, 3), ['a=A', 'b=B', 'a=undefined']);
  assert.deepEqual(await take(users, 1), ['user:1=USER:1']);
  controller.abort();
  await assert.rejects(aborted.next(), { name: 'AbortError' });
  const last = (await map.watch('a')).next();
  await map.node.stop();
  assert.equal((await last).done, true);
});

await check('ukehi/shared', async () => {
  const open = () => SharedKeyValue.open(`${path}/shared`, () => ({ id: 1, ...patient }));
  const first = await open(), second = await open();
  assert(first.node instanceof RaftNode);
  assert.equal(second.node, undefined);
  const changes = await first.watch('n');
  assert.deepEqual([await second.incr('n'), await first.incr('n')], [1, 2]);
  assert.equal(`${(await changes.next()).value.value}`, '1');
  const lock = await second.lock('job', { expiresIn: HOUR });
  assert.equal(await first.tryLock('job'), undefined);
  assert.equal(await lock.release(), true);
  await first.close();
  await assert.rejects(first.get('n'), { name: 'EndedError' });
  await until('the other map runs the node', () => second.node);
  assert.equal(`${await second.get('n')}`, '2');
  await second[Symbol.asyncDispose]();
  await assert.rejects(second.get('n'), { name: 'EndedError' });
});

await check('ukehi/inline, in a process that imports nothing else', () => {
  const program = `
    import * as inline from 'ukehi/inline';
    const names = ['Bytes', 'EndedError', 'KeyValueError', 'MODULES', 'RejectedError', 'StartError', 'compiled', 'memoryNetwork', 'memoryWitness'];
    const options = () => ({ id: 1, storage: inline.memoryStorage(), settings: { requestTimeoutMs: 120_000 } });
    const node = await inline.RaftNode.start({ ...options(), stateMachine: { apply: () => 'applied', save: () => '', load() {} } });
    const map = await inline.KeyValue.start(options());
    console.log(JSON.stringify([names.filter((name) => !inline[name]), String((await node.propose('a')).result), await map.incr('n')]));
    process.exit();`;
  const output = execFileSync(process.execPath, ['--input-type=module', '--eval', program], { cwd: new URL('.', import.meta.url) });
  assert.deepEqual(JSON.parse(output), [[], 'applied', 1]);
});

if (process.features.require_module) await check('require()', () => {
  const program = "console.log(typeof require('ukehi').RaftNode, typeof require('ukehi/kv').KeyValue, typeof require('ukehi/node').tcp)";
  const output = execFileSync(process.execPath, ['--eval', program], { cwd: new URL('.', import.meta.url), stdio: 'pipe' });
  assert.equal(`${output}`, 'function function function\n');
});

await check('npx ukehi key', async () => {
  const file = `${path}/log.keys`;
  assert.match(ukehi('--help'), /key generate/);
  ukehi('key', 'generate', '--out', file);
  assert.throws(() => ukehi('key', 'generate', '--out', file), 'a key is never replaced');
  const node = await startNode({ keys: keyFile(file) });
  await node.propose('a');
  ukehi('key', 'add-version', '--key-file', file);
  assert.match(ukehi('key', 'list', '--key-file', file), /version 1\b.*version 2\b/s);
  await until('the new key is in use', async () => node.status().encryption.version === 2 || void (await node.rotateKey(2)));
  await node.stop();
});

await check('npx ukehi cert, and tcp() without `listen`', async () => {
  const certs = `${path}/certs`, hasOpenssl = !spawnSync('openssl', ['version']).error;
  if (hasOpenssl) {
    const days = (name) => Math.round((Date.parse(new X509Certificate(readFileSync(`${certs}/${name}.pem`)).validTo) - Date.now()) / (24 * HOUR));
    ukehi('cert', 'create', certs, '1=127.0.0.1', '2=127.0.0.1,localhost', '--cluster', 'pair', '--operator', 'ada', '--days', '10');
    assert.equal(days('node-1'), 10);
    ukehi('cert', 'renew', certs, '--days', '20');
    assert.deepEqual([days('node-2'), days('ada')], [20, 20]);
  }
  const peers = { 1: await freeAddress() };
  do peers[2] = await freeAddress(); while (peers[2] === peers[1]);
  const tls = (id) => hasOpenssl && { tls: { ca: `${certs}/ca.pem`, cert: `${certs}/node-${id}.pem`, key: `${certs}/node-${id}.key` } };
  const machines = [list(), list()];
  const nodes = await Promise.all([1, 2].map((id) =>
    startNode({ id, cluster: 'pair', network: tcp({ peers, ...tls(id) }), stateMachine: machines[id - 1], ...steady })));
  await until('a write', () => nodes[0].propose('a'));
  assert.equal(await until('a read', () => nodes[1].read(() => machines[1].lines[0])), 'a');
  await Promise.all(nodes.map((node) => node.stop({ handOver: false })));
});

rmSync(path, { recursive: true, force: true });
finish();
