// Errors of the host (storage, network, state machine) are reported as such, not as errors of the
// component.
import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { memoryNetwork, memoryStorage, RaftNode } from 'ukehi';
import { openDirectory } from 'ukehi/node';
import { afterTest, directory, patient, STEADY, until } from './helpers.mjs';

const stateMachine = { apply() {}, save: () => '{}', load() {} };
const startNode = (options) => RaftNode.start(patient(options));

/** A state machine that has all commands in a list. */
const stateMachineOf = (commands) => ({
  apply: (command) => void commands.push(`${command}`),
  save: () => JSON.stringify(commands),
  load: (saved) => void commands.splice(0, Infinity, ...JSON.parse(saved)),
});

/** A storage with another implementation of `submit`. */
const storageWith = (submit) => {
  const storage = memoryStorage();
  const keep = storage.submit.bind(storage);
  return Object.assign(storage, { submit: (operations) => submit(operations, keep) });
};

/**
 * Starts a node with faulty options, proposes a command, and returns the error that ends the node.
 */
async function failureOf(options) {
  const logged = [];
  const node = await startNode({
    id: 1,
    storage: memoryStorage(),
    stateMachine,
    log: (_, line) => logged.push(line),
    ...options,
  });
  await assert.rejects(node.propose('x'), (error) => error.name === 'EndedError');
  const { message } = await node.ended;
  assert(logged.includes(message), `the log says so, too: ${logged}`);
  assert.doesNotMatch(message, /unreachable|panic|a bug in the component/);
  return message;
}

test('a storage that has lost a write is rejected at the next start', async () => {
  let writes = 0;
  const storage = storageWith((operations, keep) =>
    keep(operations.filter(({ tag }) => tag !== 'append' || ++writes !== 3)),
  );
  const node = await startNode({ id: 1, storage, stateMachine });
  for (let at = 0; at < 5; at++) await node.propose('x');
  await node.stop();
  await assert.rejects(startNode({ id: 1, storage, stateMachine }), ({ code, message }) => {
    assert.equal(code, 'invalid-journal');
    assert.match(
      message,
      /^invalid journal: the journal holds .* where .* was expected: it is not the whole journal of one node, in its order$/,
    );
    return true;
  });
});

test('an error of the storage ends the node, whether it is synchronous or not', async () => {
  const full = new Error('no space left');
  const isWrite = (operations) => operations.some(({ tag }) => tag === 'append');
  assert.match(
    await failureOf({
      storage: storageWith((operations, keep) => {
        if (isWrite(operations)) throw full;
        keep(operations);
      }),
    }),
    /no space left/,
  );
  assert.match(
    await failureOf({
      storage: storageWith(async (operations, keep) => {
        if (isWrite(operations)) throw full;
        keep(operations);
      }),
    }),
    /no space left/,
  );
});

test('a storage that does not answer causes a warning', async () => {
  const logged = [];
  const storage = storageWith((operations, keep) => {
    keep(operations);
    return new Promise(() => {});
  });
  const node = await startNode({ id: 1, storage, stateMachine, log: (_, line) => logged.push(line) });
  await until('a warning', () => logged.some((line) => /^storage.submit\(\) has not settled for \d+ s$/.test(line)));
  await node.stop();
});

test('running nodes can not share a storage, network or state machine', async () => {
  const parts = { storage: memoryStorage(), network: memoryNetwork().connect(), stateMachine: { ...stateMachine } };
  const node = await startNode({ id: 1, voters: [1], ...parts });
  for (const [name, part] of Object.entries(parts)) {
    const second = startNode({
      id: 1,
      voters: [1],
      stateMachine: { ...stateMachine },
      storage: memoryStorage(),
      [name]: part,
    });
    await assert.rejects(second, {
      message: `${name} is in use: another node of this program runs with it. Make one for each node`,
    });
  }
  await node.propose('x');
  await node.stop();
  await (await startNode({ id: 1, voters: [1], ...parts })).stop();
});

test('a state machine can reuse the buffers of its results and snapshots', async () => {
  const numbers = new Uint32Array(1 << 16);
  const next = new Uint8Array(1);
  let loaded;
  const counting = {
    apply() {
      next[0]++;
      numbers[0]++;
      numbers[numbers.length - 1]++;
      return next;
    },
    save: () => new Uint8Array(numbers.buffer),
    load(state) {
      loaded = new Uint32Array(state.slice().buffer);
    },
  };
  const storage = memoryStorage();
  const node = await startNode({ id: 1, storage, stateMachine: counting });
  const results = await Promise.all([1, 2, 3].map(() => node.propose('next')));
  assert.deepEqual(
    results.map(({ result }) => result[0]),
    [1, 2, 3],
  );
  const taken = node.takeSnapshot();
  await Promise.all(Array.from({ length: 50 }, () => node.propose('next')));
  await taken;
  await node.stop();
  const again = await startNode({ id: 1, storage, stateMachine: { ...counting, apply() {} } });
  assert.equal(loaded[0], loaded[loaded.length - 1]);
  await again.stop();
});

test('a truncated snapshot is replaced by the previous one', async () => {
  const storage = memoryStorage();
  const applied = [];
  const settings = { snapshots: { keep: 2, tailEntries: 100 } };
  const machine = {
    apply: (command) => {
      applied.push(`${command}`);
    },
    save: () => JSON.stringify(applied),
    load: (state) => {
      applied.splice(0, Infinity, ...JSON.parse(state));
    },
  };
  const node = await startNode({ id: 1, storage, stateMachine: machine, settings });
  for (const command of ['a', 'b']) {
    await node.propose(command);
    await node.takeSnapshot();
  }
  await node.stop();
  const { snapshots } = storage;
  const [newest] = snapshots.list();
  const list = snapshots.list.bind(snapshots);
  assert.equal(list().length, 2);
  snapshots.list = () => list().map((it) => (it.id.index === newest.id.index ? { ...it, bytes: it.bytes - 7n } : it));
  const again = await startNode({ id: 1, storage, stateMachine: { ...machine }, settings, log() {} });
  await again.ready();
  assert.deepEqual(await again.read(() => applied), ['a', 'b']);
  await again.stop();
});

test('a state machine is reset when another node uses it', async (t) => {
  const path = directory(t);
  const counting = {
    count: 0,
    apply() {
      this.count++;
    },
    save() {
      return `${this.count}`;
    },
    load(state) {
      this.count = Number(state);
    },
  };
  for (const expected of [1, 2, 3]) {
    const node = await startNode({ id: 1, storage: await openDirectory(path), stateMachine: counting });
    await node.propose('one more');
    assert.equal(await node.read(() => counting.count), expected);
    await node.stop();
  }
});

test('a caller can reuse the buffer of a command', async () => {
  const seen = [];
  const node = await startNode({
    id: 1,
    storage: memoryStorage(),
    stateMachine: {
      ...stateMachine,
      apply(command) {
        seen.push(command[0]);
      },
    },
  });
  const buffer = new Uint8Array(1);
  const all = [];
  for (buffer[0] = 1; buffer[0] < 4; buffer[0]++) all.push(node.propose(buffer));
  await Promise.all(all);
  assert.deepEqual(seen, [1, 2, 3]);
  await node.stop();
});

test('100,000 concurrent commands are answered, although together they take longer than one may', async (t) => {
  let applied = 0;
  const node = await RaftNode.start({
    id: 1,
    storage: memoryStorage(),
    stateMachine: {
      ...stateMachine,
      apply() {
        applied++;
      },
    },
  });
  afterTest(t, () => node.stop());
  await node.ready();
  // Each command takes 0.1 ms, however busy this machine is. So those that wait outside of the component must not time
  // out there, and those within have the time that they need.
  const [start, date] = [performance.now(), Date.now()];
  t.mock.method(performance, 'now', () => start + applied / 10);
  t.mock.method(Date, 'now', () => date + Math.floor(applied / 10));
  await Promise.all(Array.from({ length: 100_000 }, () => node.propose('x'.repeat(100))));
  assert.equal(applied, 100_000);
});

test('an unhandled failure of a node ends the process with exit code 1', async () => {
  const program = (last) => `import { RaftNode, memoryStorage } from 'ukehi';
    const submit = () => new Promise((_, reject) => setTimeout(reject, 100, new Error('the disk is full')));
    const storage = Object.assign(memoryStorage(), { submit }), stateMachine = { apply() {}, save: () => '', load() {} };
    setInterval(() => {}, 1000);
    const node = await RaftNode.start({ id: 1, storage, stateMachine, log() {} });
    ${last}`;
  for (const [last, code] of [
    ['', 1],
    ['await node.ended; process.exit(0)', 0],
  ]) {
    const child = spawn(process.execPath, ['--input-type=module', '--eval', program(last)], { stdio: 'ignore' });
    assert.deepEqual(await once(child, 'exit'), [code, null], last);
  }
});

test('status() within a callback is rejected', async () => {
  let node;
  const status = () => {
    node?.status();
  };
  const inside = /status\(\) was called within a callback of the node/;
  for (const options of [
    { stateMachine: { ...stateMachine, apply: status } },
    {
      storage: storageWith((operations, keep) => {
        keep(operations);
        status();
      }),
    },
  ]) {
    node = undefined;
    node = await startNode({ id: 1, storage: memoryStorage(), stateMachine, log() {}, ...options });
    await assert.rejects(node.propose('x'), inside);
    assert.match((await node.ended).message, inside);
  }
  // Requests from within a callback are carried out afterwards.
  const results = [];
  const asking = {
    ...stateMachine,
    apply(command) {
      if (`${command}` === 'first') results.push(node.propose('second'));
      return command;
    },
  };
  node = await startNode({ id: 1, storage: memoryStorage(), stateMachine: asking });
  await node.propose('first');
  assert.equal(`${(await results[0]).result}`, 'second');
  await node.stop();
});

test('an invalid result of a state machine ends all nodes, not only the one that needs the result', async () => {
  const network = memoryNetwork();
  const waits = { ...stateMachine, apply: async () => 'later' };
  const nodes = await Promise.all(
    [1, 2, 3].map((id) =>
      startNode({
        id,
        voters: [1, 2, 3],
        network: network.connect(),
        storage: memoryStorage(),
        stateMachine: { ...waits },
        settings: STEADY,
        log() {},
      }),
    ),
  );
  const [, ...ends] = nodes.map((node) => node.ended);
  await nodes[0].ready();
  await assert.rejects(nodes[0].propose('x'), /the result of apply\(\) is a promise: expected text or a Uint8Array/);
  // Without a majority, the last node may never learn that the entry is committed.
  await until('another one ends', async () =>
    (await Promise.race([...ends, undefined]))?.message.includes('is a promise'),
  );
  await Promise.all(nodes.map((node) => node.stop({ handOver: false })));
});

test('a command that apply() can not handle is named at each start, until apply() takes it', async () => {
  const storage = memoryStorage();
  let state = {};
  const strict = {
    apply: (command) => void Object.assign(state, JSON.parse(command)),
    save: () => JSON.stringify(state),
    load: (saved) => {
      state = JSON.parse(saved);
    },
  };
  const node = await startNode({ id: 1, storage, stateMachine: strict, log() {} });
  const { index } = await node.propose('{"a":1}');
  const reason = new RegExp(`the command at log index ${index + 1}: .*JSON.*Change apply\\(\\) so that it takes`);
  await assert.rejects(node.propose('no JSON'), reason);
  await node.ended;
  const again = await startNode({ id: 1, storage, stateMachine: { ...strict }, log() {} });
  assert.match((await again.ended).message, reason);
  const tolerant = {
    ...strict,
    apply(command) {
      try {
        strict.apply(command);
      } catch (error) {
        return error.message;
      }
    },
  };
  const cured = await startNode({ id: 1, storage, stateMachine: tolerant });
  await cured.propose('{"b":2}');
  assert.deepEqual(state, { a: 1, b: 2 });
  await cured.stop();
});

test('a node whose peers are lost shows its state', async () => {
  const network = memoryNetwork();
  const storages = [1, 2, 3].map(memoryStorage);
  const start = (id, settings = STEADY) => {
    const commands = [];
    const stateMachine = stateMachineOf(commands);
    const options = { id, voters: [1, 2, 3], network: network.connect(), storage: storages[id - 1], log() {} };
    return startNode({ ...options, stateMachine, settings }).then((node) => ({ node, commands }));
  };
  const nodes = await Promise.all([1, 2, 3].map((id) => start(id)));
  await nodes[0].node.ready();
  await nodes[0].node.propose('x');
  await until('node 3 has it, too', () => nodes[2].commands.length);
  await Promise.all(nodes.map(({ node }) => node.stop({ handOver: false })));
  const { node, commands } = await start(3, { readOnly: true });
  await until('the state', () => commands.includes('x'));
  await assert.rejects(node.propose('y'), /settings.readOnly/);
  await node.stop();
});

test('a page whose bundler left out the component says what to import', async (t) => {
  const { build } = await import('esbuild');
  const [path, program] = [directory(t), 'bundled-program.mjs'];
  writeFileSync(
    program,
    "import { memoryStorage, RaftNode } from 'ukehi'; await RaftNode.start({ id: 1, storage: memoryStorage(), stateMachine: { apply() {}, save: () => '', load() {} } });",
  );
  afterTest(t, () => rmSync(program));
  const outfile = `${path}/bundle.mjs`;
  await build({ entryPoints: [program], bundle: true, platform: 'browser', format: 'esm', outfile });
  const { stderr } = spawnSync(process.execPath, [outfile], { encoding: 'utf8' });
  assert.match(stderr, /the component of ukehi can't be loaded: .* Import `ukehi\/inline` in the place of `ukehi`/);
});

test('results in the wrong order are reported as an error of the state machine', async () => {
  // The interface of a component that implements a state machine. This one returns a result without
  // a command.
  const machine = {
    apply: () => ({ results: [{ index: 99n, result: new Uint8Array() }] }),
    nextPiece() {},
    capture() {},
    clear() {},
    restore() {},
    restored() {},
    release() {},
    timePassed() {},
    query() {},
  };
  assert.match(
    await failureOf({ stateMachine: machine }),
    /gave a result for entry 99, which is not the next expected one/,
  );
});

test('an error of load() is reported at the start', async () => {
  const storage = memoryStorage();
  const node = await startNode({ id: 1, storage, stateMachine });
  await node.propose('x');
  await node.takeSnapshot();
  await node.stop();
  for (const [load, why] of [
    [
      () => {
        throw new Error('expected version 2');
      },
      'expected version 2',
    ],
    [async () => {}, 'load() returned a promise: expected the state to be there when it returns'],
  ]) {
    await assert.rejects(startNode({ id: 1, storage, stateMachine: { ...stateMachine, load }, log() {} }), {
      message: `the state machine rejects the state in this snapshot: ${why}`,
    });
  }
});

test('invalid arguments of receive() are rejected, and the node continues', async () => {
  let attached;
  const network = {
    attach(node) {
      attached = node;
    },
    send() {},
  };
  const node = await startNode({ id: 1, voters: [1], storage: memoryStorage(), network, stateMachine });
  assert.throws(() => attached.receive('two', new Uint8Array()), /sender is "two": expected a whole number/);
  assert.throws(() => attached.receive(2, 'text'), /envelope is "text": expected a Uint8Array/);
  attached.receive(2, new Uint8Array([1, 2, 3])); // an invalid envelope
  await node.propose('x');
  await node.stop();
});
