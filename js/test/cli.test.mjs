// `npx ukehi`, whose files the native program reads, and the other way round.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { chmodSync, existsSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { memoryStorage, RaftNode } from 'ukehi';
import { keyFile, tcp } from 'ukehi/node';
import { addresses, afterTest, CLI, directory, missingProgram, STEADY } from './helpers.mjs';

const { UKEHI } = process.env;
const skip = missingProgram('openssl');
const run = (program, ...args) => spawnSync(program, args, { encoding: 'utf8' });
const ukehi = (...args) => run(process.execPath, CLI, ...args);
const mode = (path) => (statSync(path).mode & 0o777).toString(8);

test('keys and certificates of `npx ukehi` connect a cluster', { skip }, async (t) => {
  const path = directory(t);
  const [keys, certs] = [`${path}/log.keys`, `${path}/certs`];
  assert.equal(ukehi('key', 'generate', '--out', keys).status, 0);
  assert.match(
    ukehi('key', 'add-version', '--key-file', keys).stdout,
    /a new key, version 2\nversion 1 {2}fingerprint/,
  );
  const created = ukehi('cert', 'create', certs, '1=127.0.0.1', '2=127.0.0.1,db.example');
  assert.equal(created.status, 0, created.stderr);
  assert.equal(ukehi('cert', 'create', certs, '3=127.0.0.1', '--operator', 'bob').status, 0, 'with the same authority');
  assert.deepEqual([keys, `${certs}/ca.key`, `${certs}/node-2.key`, `${certs}/ca.pem`].map(mode), [
    '600',
    '600',
    '600',
    '644',
  ]);

  const before = readFileSync(`${certs}/node-2.pem`, 'utf8');
  const renewed = ukehi('cert', 'renew', certs, '--days', '30');
  assert.match(renewed.stdout, /node-2.pem: valid for 30 days/, renewed.stderr);
  const [old, own] = [before, readFileSync(`${certs}/node-2.pem`, 'utf8')].map((text) => new X509Certificate(text));
  assert.notEqual(own.serialNumber, old.serialNumber);
  assert.equal(own.subjectAltName, old.subjectAltName);
  assert(own.checkPrivateKey(createPrivateKey(readFileSync(`${certs}/node-2.key`))));
  assert(Date.parse(own.validFrom) < Date.now() - 3_000_000, 'clocks may differ');

  const peers = await addresses(1, 2, 3);
  const start = (id) => {
    const tls = { ca: `${certs}/ca.pem`, cert: `${certs}/node-${id}.pem`, key: `${certs}/node-${id}.key` };
    const stateMachine = { apply: () => 'applied', save: () => '', load() {} };
    const network = tcp({ peers, tls });
    return RaftNode.start({
      id,
      storage: memoryStorage(),
      network,
      keys: keyFile(keys),
      stateMachine,
      settings: STEADY,
      log() {},
    });
  };
  const nodes = await Promise.all([1, 2, 3].map(start));
  afterTest(t, () => Promise.all(nodes.map((node) => node.stop({ handOver: false }))));
  await nodes[0].ready();
  assert.equal(`${(await nodes[0].propose('x')).result}`, 'applied');
});

test('the native program and `npx ukehi` extend the same files', {
  skip: skip || (!UKEHI && 'no native program'),
}, (t) => {
  for (const [first, second] of [
    [ukehi, run.bind(undefined, UKEHI)],
    [run.bind(undefined, UKEHI), ukehi],
  ]) {
    const path = directory(t);
    first('key', 'generate', '--out', `${path}/keys`);
    second('key', 'add-version', '--key-file', `${path}/keys`);
    const lists = [first, second].map((program) => program('key', 'list', '--key-file', `${path}/keys`).stdout);
    assert.match(lists[0], /^version 1 {2}fingerprint [0-9a-f]{16}\nversion 2 {2}fingerprint [0-9a-f]{16}\n$/);
    assert.equal(lists[0], lists[1]);
    first('cert', 'create', path, '1=10.0.0.1');
    assert.equal(second('cert', 'create', path, '2=10.0.0.2').status, 0);
    assert.equal(second('cert', 'renew', path).status, 0);
    const files = ['ca', 'node-1', 'node-2', 'operator'].map((name) => `${path}/${name}.pem`);
    assert.equal(run('openssl', 'verify', '-CAfile', files[0], ...files).status, 0);
  }
});

test('mistakes are reported, and no file is overwritten', { skip }, (t) => {
  const path = directory(t);
  assert.equal(ukehi('cert', 'create', path, '1=10.0.0.1').status, 0);
  for (const [args, status, reason] of [
    [['run'], 2, /there is no command run: expected key generate,/],
    [['key', 'generate'], 2, /expected npx ukehi key generate --out FILE/],
    [['key', 'generate', '--file', 'x'], 2, /Unknown option '--file'.*Expected npx ukehi key generate --out FILE/],
    [['key', 'generate', '--out', `${path}/ca.key`], 1, /ca.key already exists, and is never overwritten/],
    [['key', 'list', '--key-file', `${path}/none`], 1, /none does not exist. `npx ukehi key generate --out FILE`/],
    [['cert', 'create'], 2, /the directory is missing/],
    [['cert', 'create', path, '1=10.0.0.1'], 1, /node-1.pem already exists, and is never overwritten/],
    [['cert', 'create', path, '2'], 1, /a node is 2: expected ID=HOST without a port/],
    [['cert', 'create', path, '2=a:7101'], 1, /a node is 2=a:7101: expected ID=HOST without a port/],
    [['cert', 'create', path, '2=a', '--cluster', 'other'], 1, /ca.pem is not the authority of cluster other/],
    [['cert', 'create', path, '2=a', '--days', '0'], 2, /--days is 0: expected a number from 1 to 3650/],
    [['cert', 'create', path], 1, /no node or operator is given/],
    [['cert', 'renew', `${path}/none`], 1, /none/],
  ]) {
    const result = ukehi(...args);
    assert.equal(result.status, status, args.join(' '));
    assert.match(result.stderr, reason);
  }
});

test('a command that fails leaves nothing that would block the next one', { skip }, (t) => {
  const [path, programs] = [directory(t), directory(t)];
  const create = () => {
    const args = [CLI, 'cert', 'create', path, '1=10.0.0.1', '2=10.0.0.2'];
    return spawnSync(process.execPath, args, { encoding: 'utf8', env: { PATH: programs } });
  };
  assert.match(create().stderr, /`openssl` is missing.*install it/);
  assert.deepEqual(readdirSync(path), []);

  // It signs all certificates but the last.
  const openssl = `#!/bin/sh\n[ -e '${path}/operator.key' ] && exit 1\nPATH='${process.env.PATH}'\nopenssl "$@"\n`;
  writeFileSync(`${programs}/openssl`, openssl);
  chmodSync(`${programs}/openssl`, 0o755);
  assert.match(create().stderr, /openssl req failed/);
  assert.deepEqual(readdirSync(path), []);

  writeFileSync(`${path}/ca.key`, 'of somebody else');
  assert.match(create().stderr, /ca.key already exists/);
  assert.equal(readFileSync(`${path}/ca.key`, 'utf8'), 'of somebody else');
  rmSync(`${path}/ca.key`);
  assert.equal(ukehi('cert', 'create', path, '1=10.0.0.1', '2=10.0.0.2').status, 0);
});

test('a key file that can not be replaced gets no half-finished neighbour', (t) => {
  const file = `${directory(t)}/log.keys`;
  ukehi('key', 'generate', '--out', file);
  // As a container has it that mounts a single file.
  if (run('mount', '--bind', file, file).status !== 0) return t.skip('this user may not mount anything');
  afterTest(t, () => run('umount', '--lazy', file));
  assert.equal(ukehi('key', 'add-version', '--key-file', file).status, 1);
  assert.equal(existsSync(`${file}.new`), false);
});

test('the longest names fit into certificates', { skip }, (t) => {
  const name = 'n'.repeat(64);
  const { status, stderr } = ukehi('cert', 'create', directory(t), '1=10.0.0.1', '--cluster', name, '--operator', name);
  assert.equal(status, 0, stderr);
});
