import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { chmodSync, copyFileSync, readFileSync } from 'node:fs';
import { test } from 'node:test';
import { connect, createServer } from 'node:tls';
import { tcp } from 'ukehi/node';
import { addresses, afterTest, directory, until } from './helpers.mjs';

const { UKEHI } = process.env;
const skip = !UKEHI && 'the program `ukehi` is not there: `cargo build` makes it';

/** Certificates of two clusters, each in a folder with the cluster's name. */
function certificates(t) {
  const path = directory(t);
  for (const cluster of ['dev', 'other']) {
    execFileSync(
      UKEHI,
      ['cert', 'create', `${path}/${cluster}`, '--cluster', cluster, '1=127.0.0.1', '2=127.0.0.1', '3=127.0.0.1'],
      { stdio: 'ignore' },
    );
  }
  return path;
}

const files = (path, name) => ({ ca: `${path}/dev/ca.pem`, cert: `${path}/${name}.pem`, key: `${path}/${name}.key` });
const contents = (path, name) =>
  Object.fromEntries(Object.entries(files(path, name)).map(([part, file]) => [part, readFileSync(file)]));

/** The network of node 2, with its log and the envelopes that it receives. */
async function second(t, peers, tls) {
  const network = tcp({ listen: peers[2], peers, tls });
  const lines = [];
  const envelopes = [];
  afterTest(t, () => network.close());
  const log = (_, line) => lines.push(line);
  const receive = (sender, envelope) => envelopes.push([sender, `${envelope}`]);
  await network.attach({ id: 2, cluster: 'dev', encrypted: false, log, receive });
  return { network, lines, envelopes };
}

/** The hello of node 1, and an envelope. */
const golden = readFileSync('wire.txt', 'utf8');
const bytes = (name) => Buffer.from(new RegExp(`^${name} (\\w+)$`, 'm').exec(golden)[1], 'hex');

test('a node accepts only peers of its cluster, with the id in their certificate', { skip }, async (t) => {
  const path = certificates(t);
  const peers = await addresses(2); // node 1 is no member, so the address in its hello is not dialled
  const { lines, envelopes } = await second(t, peers, files(path, 'dev/node-2'));
  const [host, port] = peers[2].split(':');
  for (const [name, why] of [
    [undefined, /it has no certificate/],
    ['dev/operator', /is that of ukehi:\/\/dev\/operator\/operator: expected a node of cluster dev/],
    ['other/node-1', /its certificate is not accepted/],
    ['dev/node-3', /as node 1: the certificate is that of another node/],
  ]) {
    const ca = readFileSync(`${path}/dev/ca.pem`);
    const own = name ? contents(path, name) : {};
    const socket = connect({ host, port, ...own, ca, checkServerIdentity() {} }, () =>
      socket.write(Buffer.concat([bytes('hello'), bytes('frame-abc')])),
    );
    socket.on('error', () => {});
    await until(String(why), () => lines.some((line) => why.test(line)));
    socket.destroy();
  }
  assert.deepEqual(envelopes, []);
  const socket = connect({ host, port, ...contents(path, 'dev/node-1'), checkServerIdentity() {} }, () =>
    socket.write(Buffer.concat([bytes('hello'), bytes('frame-abc')])),
  );
  await until('an envelope', () => envelopes.length);
  assert.deepEqual(envelopes, [[1, 'abc']]);
  socket.destroy();
});

test('a node sends nothing to a peer without the expected certificate', { skip }, async (t) => {
  const path = certificates(t);
  const peers = await addresses(1, 2);
  const { network, lines } = await second(t, peers, files(path, 'dev/node-2'));
  const [host, port] = peers[1].split(':');
  for (const [name, why] of [
    ['dev/operator', /purpose/],
    ['other/node-1', /signed by an authority that is not in `ca`/],
    ['dev/node-3', /node 3 answers in its place/],
  ]) {
    let receivedBytes = 0;
    const server = createServer(contents(path, name), (socket) =>
      socket
        .on('error', () => {})
        .on('data', (data) => {
          receivedBytes += data.length;
        }),
    );
    server.on('tlsClientError', () => {}).listen(Number(port), host);
    await until(String(why), () => {
      network.send(1, Buffer.from('abc'));
      return lines.some((line) => why.test(line));
    });
    await new Promise((closed) => server.close(closed));
    assert.equal(receivedBytes, 0, name);
  }
});

test('new connections use a renewed certificate, and an invalid one is ignored', {
  skip,
}, async (t) => {
  const path = certificates(t);
  const peers = await addresses(1, 2);
  const own = files(path, 'dev/node-2');
  const { lines } = await second(t, peers, own);
  const [host, port] = peers[2].split(':');
  const shown = () =>
    new Promise((resolve, reject) => {
      const socket = connect({ host, port, ...contents(path, 'dev/node-1'), checkServerIdentity() {} }, () => {
        resolve(socket.getPeerCertificate().fingerprint256);
        socket.end();
      });
      socket.on('error', reject);
    });
  const before = await shown();
  copyFileSync(`${path}/dev/node-1.pem`, own.cert);
  await until('a warning', () =>
    lines.some((line) => /the new certificates are invalid.*is the certificate of ukehi:\/\/dev\/node\/1/.test(line)),
  );
  assert.equal(await shown(), before);
  execFileSync(UKEHI, ['cert', 'create', `${path}/again`, '--cluster', 'dev', '2=127.0.0.1'], { stdio: 'ignore' });
  for (const name of ['ca.pem', 'node-2.pem', 'node-2.key'])
    copyFileSync(`${path}/again/${name}`, `${path}/dev/${name}`);
  await until('the new one is in use', () => lines.includes('new certificates are in use for new connections'));
  assert.notEqual(await shown(), before);
  await until('node 1 has one of the authority from before', () =>
    lines.some((line) => /refused: its certificate is not accepted/.test(line)),
  );
});

test('a certificate that peers would reject prevents the start, with advice', { skip }, async (t) => {
  const path = certificates(t);
  const peers = await addresses(1, 2);
  const own = files(path, 'dev/node-2');
  for (const [tls, why] of [
    [
      { ...own, cert: `${path}/dev/node-1.pem` },
      /node-1.pem is the certificate of ukehi:\/\/dev\/node\/1: expected that of ukehi:\/\/dev\/node\/2/,
    ],
    [
      { ...own, key: `${path}/dev/node-1.key` },
      /does not belong to the key in .*node-1.key: expected a certificate and a key that were created together/,
    ],
    [{ ...own, ca: `${path}/other/ca.pem` }, /node-2.pem is signed by an authority that is not in .*ca.pem/],
    [{ ...own, ca: own.key }, /expected certificates in PEM/],
    [{ ...own, cert: `${path}/nothing` }, /nothing does not exist. `npx ukehi cert create` creates/],
  ]) {
    await assert.rejects(second(t, peers, tls), why);
  }
  chmodSync(own.key, 0o644);
  await assert.rejects(second(t, peers, own), /run `chmod 600/);
  assert.throws(() => tcp({ listen: peers[2], peers, tls: { ca: own.ca } }), /tls.cert is undefined: expected a file/);
  const text = Object.fromEntries(
    Object.entries(contents(path, 'dev/node-2')).map(([part, content]) => [part, `${content}`]),
  );
  await second(t, peers, text); // the text of PEM files works, too
});
