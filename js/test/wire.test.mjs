import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { test } from 'node:test';
import { crc32 } from 'node:zlib';
import { tcp } from 'ukehi/node';
import { addresses, until } from './helpers.mjs';

/** Golden bytes, which the tests of native nodes use, too. */
const golden = Object.fromEntries(
  readFileSync('wire.txt', 'utf8')
    .split('\n')
    .filter((line) => line && !line.startsWith('#'))
    .map((line) => {
      const [name, hex] = line.split(' ');
      return [name, Buffer.from(hex, 'hex')];
    }),
);

/** Replaces a text in the hello by another of the same length. */
function helloWith(text, other) {
  const hello = Buffer.from(golden.hello.toString('latin1').replace(text, other), 'latin1');
  hello.writeUInt32LE(crc32(hello.subarray(0, -4)), hello.length - 4);
  return hello;
}

/** Collects the data of a socket. */
function received(socket) {
  const parts = [];
  socket.on('data', (part) => parts.push(part));
  return () => Buffer.concat(parts);
}

test('a node answers the hello of a peer, and receives frames', async (t) => {
  const peers = await addresses(2);
  const envelopes = [];
  const network = tcp({ listen: peers[2], peers });
  await network.attach({
    id: 2,
    cluster: 'dev',
    encrypted: false,
    log() {},
    receive: (sender, envelope) => envelopes.push([sender, `${envelope}`]),
  });
  t.after(() => network.close());
  const [host, port] = peers[2].split(':');

  const socket = connect(Number(port), host);
  const answer = received(socket);
  // Sends single bytes: frames may be split anywhere.
  for (const byte of Buffer.concat([golden.hello, golden['frame-abc'], golden['frame-abc']]))
    socket.write(Buffer.from([byte]));
  await until('two envelopes', () => envelopes.length === 2);
  assert.deepEqual(envelopes, [
    [1, 'abc'],
    [1, 'abc'],
  ]);
  await until('an answer', () => answer().length >= golden.accepted.length);
  assert.deepEqual(answer(), golden.accepted);

  // A node of another cluster gets a refusal. Anything else gets no answer.
  const client = connect(Number(port), host);
  const refusal = received(client);
  client.write(helloWith('dev', 'qa!'));
  await once(client, 'close');
  assert.deepEqual(refusal(), golden['another-cluster']);
  const browser = connect(Number(port), host);
  const silence = received(browser);
  browser.write('GET / HTTP/1.1\r\n\r\n');
  await once(browser, 'close');
  assert.equal(silence().length, 0);
});

test('an invalid address of a peer is ignored', async (t) => {
  const peers = await addresses(2);
  const network = tcp({ listen: peers[2], peers });
  await network.attach({ id: 2, cluster: 'dev', encrypted: false, log() {}, receive() {} });
  t.after(() => network.close());
  const [host, port] = peers[2].split(':');
  const socket = connect(Number(port), host);
  const answer = received(socket);
  socket.write(helloWith('h:1', 'h_1'));
  await until('an answer', () => answer().equals(golden.accepted));
  network.send(1, Buffer.from('abc'));
  socket.destroy();
});

test('a half-open connection keeps nobody out', async (t) => {
  const peers = await addresses(2);
  const network = tcp({ peers });
  await network.attach({ id: 2, cluster: 'dev', encrypted: false, log() {}, receive() {} });
  t.after(() => network.close());
  const [host, port] = peers[2].split(':');
  const call = async () => {
    const socket = connect(Number(port), host);
    const answer = received(socket);
    socket.write(golden.hello);
    await until('the hello is accepted', () => answer().equals(golden.accepted));
    return socket;
  };
  const older = await call();
  await call();
  await until('the older connection is closed', () => older.destroyed);
});

test('a node reports an unexpected answer of a peer', async (t) => {
  const { 1: own, 2: other } = await addresses(1, 2);
  const [host, port] = other.split(':');
  const laterVersion = Buffer.from(golden.accepted).fill(9, 8, 9).subarray(0, 12); // later versions may have a shorter message
  const answers = [
    [laterVersion, /it uses version 9 of the protocol, and this node version 4. Upgrade the older node/],
    [golden['another-cluster'], /it refuses: it belongs to another cluster/],
    [Buffer.from('HTTP/1.1 400 Bad Request\r\n'), /the answer is not from a node/],
  ];
  const server = createServer((socket) => socket.on('error', () => {}).write(answers[0][0])).listen(Number(port), host);
  t.after(() => server.close());
  const network = tcp({ listen: own, peers: { 2: other } });
  const lines = [];
  await network.attach({ id: 1, cluster: 'dev', encrypted: false, log: (_, line) => lines.push(line), receive() {} });
  t.after(() => network.close());
  for (; answers.length; answers.shift()) {
    await until(String(answers[0][1]), () => {
      network.send(2, new Uint8Array());
      return lines.some((line) => answers[0][1].test(line));
    });
  }
});

test('a node sends its hello, then frames', async (t) => {
  const { 1: own, 2: other } = await addresses(1, 2);
  const [host, port] = other.split(':');
  const server = createServer().listen(Number(port), host);
  t.after(() => server.close());
  const network = tcp({ listen: own, peers: { 2: other } });
  await network.attach({ id: 1, cluster: 'dev', encrypted: false, log() {}, receive() {} });
  t.after(() => network.close());
  const [socket] = await once(server, 'connection');
  const sent = received(socket);
  await until('a hello', () => sent().length >= golden.hello.length);
  const hello = sent();
  assert.deepEqual(hello.subarray(0, 44), golden.hello.subarray(0, 44), 'up to the cluster and its name');
  socket.write(golden['accepted-with-admin']);
  await until('keep-alives', () => sent().length >= hello.length + 16);
  assert.equal(sent().readUInt32LE(hello.length), 0);
  network.send(2, Buffer.from('abc'));
  await until('a frame', () => sent().includes(golden['frame-abc']));
  socket.destroy();
});
