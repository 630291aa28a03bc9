import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, rmSync } from 'node:fs';
import { request } from 'node:http';
import { request as requestSecurely } from 'node:https';
import { connect } from 'node:net';
import { describe, test } from 'node:test';
import { connect as connectSecurely } from 'node:tls';
import { addresses, afterTest, directory, Member, missingRuntime, until } from './helpers.mjs';

/** The path of the native program. */
const { UKEHI } = process.env;
const skip = !UKEHI && 'the program `ukehi` is not there: `cargo build` makes it';
const KINDS = [
  ['node', 'plain'],
  ['bun', 'plain'],
  ['deno', 'encrypted'],
  ['node', 'encrypted and with certificates'],
  ['deno', 'encrypted and with certificates'],
];

/** A node of `ukehi start`. */
class Native {
  constructor(test, { id, peers, path, client, admin, keys, certs, more = [] }) {
    this.client = client;
    this.admin = admin;
    this.certs = certs;
    const voters = Object.entries(peers).flatMap(([peer, address]) => ['--peer', `${peer}=${address}`]);
    this.args = [
      'start',
      '--id',
      id,
      '--data-dir',
      path,
      '--client',
      client,
      '--admin',
      admin,
      ...voters,
      '--log-level',
      'error',
      ...(keys ? ['--key-file', keys] : ['--no-encryption']),
      ...more,
      ...Object.entries(certs ? filesOf(certs, `node-${id}`) : {}).flatMap(([name, file]) => [`--${name}`, file]),
    ];
    this.start();
    afterTest(test, () => this.kill());
  }

  start() {
    this.process = spawn(UKEHI, this.args, { stdio: ['ignore', 'inherit', 'inherit'] });
  }

  async kill() {
    if (this.process.exitCode !== null || this.process.signalCode !== null) return;
    this.process.kill('SIGKILL');
    await once(this.process, 'exit');
  }

  /**
   * Sends a Redis command, and returns the first line of the answer. `undefined` without an answer.
   */
  ask(command) {
    return new Promise((resolve) => {
      const [host, port] = this.client.split(':');
      const say = () => socket.write(`${command}\r\n`);
      const socket = this.certs
        ? connectSecurely({ host, port, ...operator(this.certs) }, say)
        : connect(port, host, say);
      socket.setTimeout(60_000, () => socket.destroy());
      socket.on('data', (answer) => {
        resolve(`${answer}`.split('\r\n')[0]);
        socket.destroy();
      });
      socket.on('error', () => {});
      socket.on('close', () => resolve(undefined));
    });
  }

  /** The answer to a read. A node that has just started, or knows no leader, answers with errors at first. */
  read(command) {
    return until(command, async () => {
      const answer = await this.ask(command);
      return !answer?.startsWith('-') && answer;
    });
  }

  /** Transfers the leadership. */
  transfer(to) {
    const [host, port] = this.admin.split(':');
    const options = { host, port, path: `/transfer?to=${to}`, method: 'POST' };
    return new Promise((resolve) => {
      const onResponse = (answer) => {
        answer.resume();
        resolve(answer.statusCode === 200);
      };
      const question = this.certs
        ? requestSecurely({ ...options, ...operator(this.certs) }, onResponse)
        : request(options, onResponse);
      question.on('error', () => resolve(false)).end();
    });
  }
}

/** The value of a call, once the node in JavaScript does not reject it. */
async function resultOf(member, ...call) {
  const { value } = await until(call.join(' '), async () => {
    const answer = await member.ask(...call);
    return !answer.error && answer;
  });
  return value;
}

/** The files of a certificate that `ukehi cert create` has created. */
const filesOf = (certs, name) => ({ ca: `${certs}/ca.pem`, cert: `${certs}/${name}.pem`, key: `${certs}/${name}.key` });

const operator = (certs) =>
  Object.fromEntries(Object.entries(filesOf(certs, 'operator')).map(([name, file]) => [name, readFileSync(file)]));

describe('clusters of native nodes and others, side by side', { concurrency: 2 }, () => {
  for (const [runtime, kind] of KINDS) {
    test(`two native nodes and one in ${runtime} form a cluster, ${kind}: nodes of both kinds lead and are killed`, {
      skip: skip || missingRuntime(runtime),
    }, async (t) => {
      const path = directory(t);
      const peers = await addresses(1, 2, 3);
      const ports = await addresses(11, 12, 21, 22);
      const keys = kind.startsWith('encrypted') ? `${path}/keys` : undefined;
      const certs = kind.endsWith('certificates') ? `${path}/certs` : undefined;
      if (keys) execFileSync(UKEHI, ['key', 'generate', '--out', keys], { stdio: 'ignore' });
      if (certs)
        execFileSync(UKEHI, ['cert', 'create', certs, '1=127.0.0.1', '2=127.0.0.1', '3=127.0.0.1'], {
          stdio: 'ignore',
        });
      const native = [1, 2].map(
        (id) =>
          new Native(t, {
            id,
            peers,
            path: `${path}/${id}`,
            client: ports[10 + id],
            admin: ports[20 + id],
            keys,
            certs,
          }),
      );
      const member = new Member(t, {
        runtime,
        id: 3,
        peers,
        path: `${path}/3`,
        keys,
        keepsKeys: true,
        ...(certs && { tls: filesOf(certs, 'node-3') }),
      });
      const written = [];
      const write = (at) =>
        until('a write', async () => {
          const key = `key-${written.length}`;
          if ((await native[at].ask(`SET ${key} 1`)) !== '+OK') return false;
          return written.push(key);
        });
      const lead = async (id) => {
        await until(`node ${id} leads`, async () => {
          const { value: status } = await member.ask('status');
          return (
            status?.leader === id ||
            (status?.leader === 3
              ? void (await member.ask('transfer', id))
              : void (await native[status?.leader - 1]?.transfer(id)))
          );
        });
      };

      await write(0);
      await lead(3);
      await write(1);
      await member.kill(); // the leader, in JavaScript
      await write(0);
      member.start();
      await lead(1);
      await write(1);
      await native[0].kill(); // the leader, a native node: now the majority needs the one in JavaScript
      await write(1);
      native[0].start();
      await until('the first node is back', async () => (await native[0].ask('PING')) === '+PONG');
      assert.equal(await resultOf(member, 'set', 'from', 'JavaScript'), true);
      for (const node of native) assert.equal(await node.read('STRLEN from'), ':10');
      for (const key of written) {
        for (const node of native) assert.equal(await node.read(`EXISTS ${key}`), ':1', key);
        assert.equal(await resultOf(member, 'get', key), '1', key);
      }
    });
  }

  test('native nodes and one in JavaScript install snapshots of each other', { skip }, async (t) => {
    const path = directory(t);
    const peers = await addresses(1, 2, 3);
    const ports = await addresses(11, 12, 21, 22);
    const more = ['--snapshot-every-entries', '20', '--snapshots-kept', '1'];
    const native = [1, 2].map(
      (id) => new Native(t, { id, peers, path: `${path}/${id}`, client: ports[10 + id], admin: ports[20 + id], more }),
    );
    const settings = { snapshots: { everyEntries: 20, tailEntries: 0, keep: 1 } };
    const member = new Member(t, { id: 3, peers, path: `${path}/3`, keepsKeys: true, settings });
    const write = (node, name) => until(name, async () => (await node.ask(`SET ${name} 1`)) === '+OK');
    const loseDisk = async (node, id) => {
      await node.kill();
      rmSync(`${path}/${id}`, { recursive: true });
    };

    await write(native[0], 'first');
    await loseDisk(member, 3);
    for (let at = 0; at < 60; at++) await write(native[at % 2], `native-${at}`);
    for (const node of native) {
      await node.kill();
      node.start();
    } // now the logs begin after a snapshot
    member.start();
    const back = await until('node 3 is back', async () => {
      const { value: status } = await member.ask('status');
      return status?.counters.snapshotsInstalled && !status.returning && status;
    });
    assert(back.counters.snapshotsInstalled > 0);
    for (const name of ['first', 'native-0', 'native-59']) assert.equal(await resultOf(member, 'get', name), '1');

    await until('node 3 leads', async () => {
      const { value: status } = await member.ask('status');
      return status?.leader === 3 || void (await native[status?.leader - 1]?.transfer(3));
    });
    await loseDisk(native[0], 1);
    for (let at = 0; at < 60; at++)
      await until('a write', async () => (await member.ask('set', `js-${at}`, '1')).value);
    await until('its log begins after a snapshot', async () => (await resultOf(member, 'status')).firstIndex > 60);
    native[0].start();
    for (const name of ['first', 'native-0', 'js-0', 'js-59'])
      assert.equal(await native[0].read(`EXISTS ${name}`), ':1', name);
  });
});
