import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryNetwork, memoryStorage, RaftNode } from 'ukehi';
import { webSocket } from 'ukehi/browser';
import { keyFile, openDirectory, tcp } from 'ukehi/node';
import { PATIENT } from './helpers.mjs';

const stateMachine = { apply() {}, save: () => '', load() {} };
const right = () => ({ id: 1, storage: memoryStorage(), stateMachine });

test('an invalid option is reported with the actual and the expected value', async () => {
  for (const [options, expected] of [
    [{ ...right(), id: undefined }, 'id is missing: expected a positive integer'],
    [{ ...right(), id: '1' }, 'id is "1": expected a positive integer'],
    [{ ...right(), storage: 'data' }, 'storage is "data": expected a storage of openDirectory() or memoryStorage()'],
    [
      { ...right(), stateMachine: { apply() {} } },
      /^stateMachine is an object with apply: expected an object with apply, save and load/,
    ],
    [{ ...right(), cluster: 'ö'.repeat(128) }, /^cluster is "ö+": expected a name of 1 to 255 bytes$/],
    [{ ...right(), statemachine: {} }, /^there is no option statemachine: expected id, storage, stateMachine/],
    [{ ...right(), voters: [0] }, /^voters is \[0\]: expected a list of ids/],
    [
      { ...right(), settings: { electionTimeoutMinMs: '150' } },
      'settings.electionTimeoutMinMs is "150": expected a non-negative integer',
    ],
    [{ ...right(), settings: { snapshots: { every: 5 } } }, 'there is no setting settings.snapshots.every'],
    [
      { ...right(), settings: { electionTimeoutMinMs: 5 } },
      'invalid config: election_timeout_min is 5 ms: expected at least twice heartbeat_interval (50 ms)',
    ],
    [{ ...right(), voters: [1, 2, 3] }, /^network is missing: expected .*, because there are other voters: 2, 3$/],
    [
      { ...right(), network: tcp({ listen: '127.0.0.1:1', peers: ['127.0.0.1:1'] }) },
      /^network.peers is \["127.0.0.1:1"\]: expected nodes by their ids/,
    ],
    [
      { ...right(), keys: keyFile('nothing') },
      /^nothing does not exist. `npx ukehi key generate --out FILE` creates one/,
    ],
    [
      { ...right(), network: memoryNetwork().connect(), voters: [2, 3] },
      "invalid config: voters is 2, 3: expected this node's own id, 1, among them",
    ],
    [{ ...right(), voters: 3 }, 'voters is 3: expected a list of ids, or an object with an address for each'],
    [{ ...right(), network: memoryNetwork().connect() }, /^voters is missing: expected the ids of the initial members/],
  ]) {
    await assert.rejects(
      RaftNode.start(options),
      ({ message }) =>
        (expected instanceof RegExp ? expected.test(message) : message === expected) || assert.equal(message, expected),
    );
  }
  assert.throws(
    () => tcp({ listen: '7101', peers: {} }),
    /^TypeError: listen is "7101": expected host:port, such as 127.0.0.1:7101$/,
  );
  assert.throws(() => tcp(), /peers is undefined: expected all nodes by their ids/);
  assert.throws(() => tcp({ listen: '127.0.0.1:7101' }), /peers is undefined: expected all nodes by their ids/);
  assert.throws(() => tcp({ listen: '127.0.0.1:7101', peers: { 1: 7101 } }), /peers\[1\] is 7101: expected host:port/);
  assert.throws(
    () => tcp({ listen: '127.0.0.1:7101', peers: {}, TLS: {} }),
    /tcp\(\) has no option TLS: expected listen, peers, tls, insecure/,
  );
  assert.throws(
    () => webSocket('http://localhost:7200', { 1: '127.0.0.1:7101' }),
    /^TypeError: url is "http:.*": expected the gateway's, such as ws:/,
  );
  await assert.rejects(openDirectory(), /expected its path/);
});

test('an error of a state machine ends its node, and all requests fail with it', async () => {
  const node = await RaftNode.start({
    ...right(),
    settings: PATIENT,
    stateMachine: {
      ...stateMachine,
      apply() {
        throw new Error('no such account');
      },
    },
    log() {},
  });
  await assert.rejects(node.propose('x'), /no such account/);
  assert.match((await node.ended).message, /no such account/);
  await assert.rejects(node.propose('y'), /no such account/);
});

test('an invalid argument is reported, and the node continues', async () => {
  const node = await RaftNode.start({ ...right(), settings: PATIENT });
  for (const [call, expected] of [
    [() => node.propose(42), 'the command is 42: expected text or a Uint8Array'],
    [() => node.propose('x', { session: 1, sequence: '1' }), 'session.sequence is "1": expected a whole number'],
    [() => node.transfer('2'), 'to is "2": expected a whole number'],
    [() => node.addVoter(2, 7102), 'address is 7102: expected text'],
    [() => node.openSession(), 'timeoutMs is undefined: expected a whole number'],
  ]) {
    await assert.rejects(call(), ({ message }) => message === expected || assert.equal(message, expected));
  }
  await assert.rejects(
    node.read(() => node.status()),
    /status\(\) was called within a callback/,
  );
  await node.propose('x');
  await node.stop();
  const wrong = await RaftNode.start({
    ...right(),
    settings: PATIENT,
    stateMachine: { ...stateMachine, apply: () => 5 },
    log() {},
  });
  await assert.rejects(wrong.propose('x'), /the result of apply\(\) is 5: expected text or a Uint8Array/);
});
