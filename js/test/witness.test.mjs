// Two nodes and a witness.
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { buffer } from 'node:stream/consumers';
import { describe, test } from 'node:test';
import { memoryNetwork, memoryStorage, memoryWitness, RaftNode } from 'ukehi';
import { afterTest, until } from './helpers.mjs';

/** The options of a node of a pair, whose state is the list of its commands. */
function optionsOf(id, network) {
  const commands = [];
  const stateMachine = {
    apply: (command) => String(commands.push(`${command}`)),
    save: () => JSON.stringify(commands),
    load: (state) => void commands.splice(0, commands.length, ...JSON.parse(`${state}`)),
  };
  const options = { id, voters: [1, 2], storage: memoryStorage(), network: network.connect(), stateMachine };
  return { commands, options: { ...options, log() {} } };
}

async function pair(t, start) {
  const network = memoryNetwork();
  const members = [1, 2].map(async (id) => {
    const { commands, options } = optionsOf(id, network);
    const node = await start(options);
    afterTest(t, () => node.stop({ handOver: false }));
    return Object.assign(node, { commands });
  });
  return Promise.all(members);
}

const hasState = (node, state) => until(`the state is ${state}`, () => node.status().witness.state === state);
const propose = (node, command) => until(`${command} is written`, () => node.propose(command).catch(() => false));

/** Stops the leader or the follower of a pair that is ready, and returns the other node. */
async function stopOne(nodes, isLeader) {
  await Promise.all(nodes.map((node) => hasState(node, 'ready')));
  await propose(nodes[0], 'before');
  const stopped = nodes.find((node) => node.isLeader === isLeader) ?? nodes[0];
  await stopped.stop({ handOver: false });
  return nodes.find((node) => node !== stopped);
}

async function goesOnAlone(node) {
  await propose(node, 'after');
  assert.deepEqual(await until('a read', () => node.read(() => [...new Set(node.commands)]).catch(() => false)), [
    'before',
    'after',
  ]);
  assert.match(node.status().witness.text, new RegExp(`^node ${node.id} acts alone since term`));
}

const overwrite = async (object, bytes) => object.write((await object.read())?.version, bytes);

const FAULTY_WRITES = {
  'ignores conditions': (object, _, bytes) => overwrite(object, bytes),
  async 'checks first and writes later'(object, replaces, bytes) {
    if ((await object.read())?.version !== replaces) return 'conflict';
    await new Promise(setImmediate);
    await overwrite(object, bytes);
    return 'written';
  },
};

describe('a pair with a witness', { concurrency: true }, () => {
  for (const isLeader of [true, false]) {
    test(`goes on without its ${isLeader ? 'leader' : 'follower'}`, async (t) => {
      const witness = memoryWitness();
      await goesOnAlone(await stopOne(await pair(t, (options) => RaftNode.start({ ...options, witness })), isLeader));
    });
  }

  test('says why the witness fails, and goes on although answers to writes are lost', async (t) => {
    const object = memoryWitness();
    let read = object.read;
    const write = (replaces, bytes) => object.write(replaces, bytes).then(() => Promise.reject(new Error('lost')));
    const witness = { read: () => read(), write };
    const node = await stopOne(await pair(t, (options) => RaftNode.start({ ...options, witness })), true);
    for (const [faulty, reason] of [
      [() => new Promise(() => {}), /no answer within/],
      [() => assert.fail('two\nlines'), /two lines/],
      [async () => ({ version: 7, bytes: new Uint8Array() }), /version that witness.read\(\) returned is 7/],
    ]) {
      read = faulty;
      await until(`the status has ${reason}`, () => reason.test(node.status().witness.text));
    }
    read = object.read;
    await goesOnAlone(node);
  });

  for (const [fault, write] of Object.entries(FAULTY_WRITES)) {
    test(`refuses storage that ${fault}`, async (t) => {
      const object = memoryWitness();
      const witness = { read: object.read, write: (replaces, bytes) => write(object, replaces, bytes) };
      const nodes = await pair(t, (options) => RaftNode.start({ ...options, witness }));
      await until('a node refuses it', () => nodes.some((node) => /one atomic step/.test(node.status().witness.text)));
      assert(nodes.every((node) => node.status().witness.state !== 'ready'));
      await propose(nodes[0], 'both');
    });
  }

  test('works with the example of the README', async (t) => {
    const readme = readFileSync('node_modules/ukehi/README.md', 'utf8');
    const [, example] = [...readme.matchAll(/```js\n(.*?)```/gs)].find(([, code]) => code.includes('If-Match'));
    const url = await serveObject(t);
    const body = example.replace(/^import .*$/m, '').replace(/'https:.*'/, `'${url}'`);
    const AsyncFunction = (async () => {}).constructor;
    const run = new AsyncFunction('RaftNode', '{ id, stateMachine, storage, network }', `${body}; return node`);
    const start = (options) => run({ start: (given) => RaftNode.start({ ...options, ...given }) }, options);
    await goesOnAlone(await stopOne(await pair(t, start), true));
  });
});

test('wrong options for the witness are refused, and a node without one has no status of it', async (t) => {
  const start = (more) => RaftNode.start({ ...optionsOf(1, memoryNetwork()).options, ...more });
  await assert.rejects(start({ witness: 's3://bucket/name' }), /witness is .*: expected an object with read and write/);
  await assert.rejects(start({ witness: memoryWitness(), witnessDelayMs: 0 }), /expected 1 to 3600000/);
  const node = await start({});
  afterTest(t, () => node.stop());
  assert(!('witness' in node.status()));
});

/** Starts an HTTP server with conditional writes of one object, and returns its URL. */
async function serveObject(t) {
  let [object, etag, writes] = [undefined, undefined, 0];
  const server = createServer(async (request, response) => {
    const body = await buffer(request);
    if (request.method === 'GET') return response.writeHead(object ? 200 : 404, etag && { etag }).end(object);
    const holds = object ? request.headers['if-match'] === etag : request.headers['if-none-match'] === '*';
    if (holds) [object, etag] = [body, `"${++writes}"`];
    response.writeHead(holds ? 204 : 412).end();
  }).listen(0, '127.0.0.1');
  await once(server, 'listening');
  afterTest(t, () => server.close().closeAllConnections());
  return `http://127.0.0.1:${server.address().port}/pair`;
}
