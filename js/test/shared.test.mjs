// Processes of one machine that share a map, whose node runs in one of them.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { SharedKeyValue } from 'ukehi/shared';
import { afterTest, directory, PATIENT, until } from './helpers.mjs';
import { bundled } from './node_modules/ukehi/dist/load.js';

const openMap = async (t, path) => {
  const map = await SharedKeyValue.open(path, () => ({ id: 1, settings: PATIENT, log() {} }));
  afterTest(t, () => map.close());
  return map;
};

test('maps of one directory share a node, which moves when its map is closed', async (t) => {
  const path = directory(t);
  const [a, b, c] = [await openMap(t, path), await openMap(t, path), await openMap(t, path)];
  assert.deepEqual(
    [a, b, c].map(({ node }) => node?.id),
    [1, undefined, undefined],
  );
  assert.equal(await b.set('key', 'value', { only: 'if-absent' }), true);
  assert.equal(`${await c.get('key')}`, 'value');
  assert.equal(await c.get('none'), undefined);
  await assert.rejects(b.incr('key'), { name: 'KeyValueError', code: 'not-an-integer' });
  assert.equal((await b.mget(['key', 'none'])).length, 2);
  const large = new Uint8Array(1 << 20).fill(7);
  await b.set('large', large);
  assert.deepEqual(new Uint8Array(await c.get('large')), large);

  const changes = await c.watch('n');
  const lock = await b.lock('job', { expiresIn: 3_600_000 });
  assert.equal(await c.tryLock('job'), undefined);
  const aborted = (await b.watch('n', { signal: AbortSignal.timeout(50) })).next();
  await assert.rejects(aborted, { name: 'TimeoutError' });

  // Commands go on while the node moves. None fails, and each is carried out once.
  const writes = Promise.all(Array.from({ length: 200 }, () => b.incr('n')));
  await a.close();
  assert.equal(new Set(await writes).size, 200);
  assert.equal(`${await c.get('n')}`, '200');
  assert.equal([b, c].filter(({ node }) => node).length, 1);
  await assert.rejects(a.get('n'), /the map was closed/);
  assert.equal(await lock.release(), true);

  const seen = [];
  for await (const { value } of changes) {
    seen.push(Number(value));
    if (seen.length === 200) break;
  }
  assert.deepEqual(
    seen,
    Array.from({ length: 200 }, (_, at) => at + 1),
  );
  const last = (await c.watch('n')).next();
  await c.close();
  assert.deepEqual(await last, { value: undefined, done: true });
  await until('the last map runs the node', () => b.node);
  assert.equal(await b.incr('n'), 201);
});

test('a map that can not be opened says why, and blocks no other', async (t) => {
  const path = directory(t);
  const { open } = SharedKeyValue;
  await assert.rejects(open(path), /createOptions is undefined: expected a function/);
  await assert.rejects(
    open('', () => ({ id: 1 })),
    /a directory is "": expected its path/,
  );
  await assert.rejects(
    open('/dev/null/x', () => ({ id: 1 })),
    /\/dev\/null\/x can't be created/,
  );
  await assert.rejects(
    open(path, () => ({ id: 0 })),
    /id is 0: expected a positive integer/,
  );
  await assert.rejects(
    open(path, () => ({ id: 1, settings: { heartbeatIntervalMs: 0 } })),
    /heartbeat_interval is 0 ms/,
  );
  const map = await openMap(t, path);
  assert.equal(await map.incr('n'), 1);
  await assert.rejects(
    open(path, () => ({ id: 2 })),
    /belongs to node 1 of cluster ukehi: expected node 2 of cluster ukehi/,
  );
});

test('a single node whose directory was removed does not begin with an empty map', async (t) => {
  const path = directory(t);
  const maps = [await openMap(t, path), await openMap(t, path)];
  await maps[1].incr('n');
  rmSync(path, { recursive: true });
  await assert.rejects(maps[1].incr('n'), { name: 'RejectedError', reason: 'unknown-outcome' });
  const outcome = (map) =>
    map.incr('n').then(
      () => 'it was written',
      (error) => error.message,
    );
  const refuses = async (map) => / was removed: mount its disk again, or restore a backup/.test(await outcome(map));
  for (const map of maps) await until('the reason is reported', () => refuses(map));
});

/** Starts a process that runs the node of a map. */
async function startOwner(t, path) {
  const program = `
    import { SharedKeyValue } from 'ukehi/shared';
    const map = await SharedKeyValue.open(${JSON.stringify(path)}, () => ({ id: 1, settings: ${JSON.stringify(PATIENT)}, log() {} }));
    console.log(await map.incr('n'));`;
  const child = spawn(process.execPath, ['--input-type=module', '--eval', program], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  afterTest(t, () => child.kill('SIGKILL'));
  await once(child.stdout, 'data');
  return child;
}

test('requests fail with the reason if the process with the node hangs or ends', async (t) => {
  const path = directory(t);
  const owner = await startOwner(t, path);
  const map = await openMap(t, path);
  assert.equal(await map.incr('n'), 2);
  owner.kill('SIGSTOP');
  const silent = { name: 'RejectedError', reason: 'unknown-outcome', message: /has not answered for 1\d s/ };
  await Promise.all([assert.rejects(map.incr('other'), silent), assert.rejects(map.get('n'), silent)]);
  owner.kill('SIGCONT');
  await until('it answers again', () => map.get('n').catch(() => undefined));

  owner.kill('SIGSTOP');
  const [write, read] = [map.incr('n'), map.get('n')];
  const ended = {
    name: 'RejectedError',
    message: /^unknown-outcome: the process that runs the node has ended: .*read/,
  };
  setTimeout(() => owner.kill('SIGKILL'), 100);
  await assert.rejects(write, ended);
  assert.equal(`${await read}`, '2');
});

test('a map that is closed finishes its requests', async (t) => {
  const path = directory(t);
  const maps = [await openMap(t, path), await openMap(t, path)];
  for (const map of maps.reverse()) {
    const writes = Array.from({ length: 100 }, () => map.incr('n'));
    const read = map.get('n');
    await map.close();
    assert.equal(new Set(await Promise.all(writes)).size, 100);
    await read;
    await assert.rejects(map.incr('n'), { name: 'EndedError', message: 'the map was closed' });
  }
});

test('a process that is killed loses no write of the others', { timeout: 300_000 }, async (t) => {
  const [path, program] = [directory(t), 'shared-program.mjs'];
  writeFileSync(
    program,
    `import { SharedKeyValue } from 'ukehi/shared';
     const map = await SharedKeyValue.open(${JSON.stringify(path)}, () => ({ id: 1, settings: ${JSON.stringify(PATIENT)}, log() {} }));
     for (;;) await map.incr('n').then(() => console.log(map.node ? 'node' : 'other'), ({ reason }) => reason !== 'unknown-outcome' && process.exit(1));`,
  );
  afterTest(t, () => rmSync(program));
  const counts = [];
  const start = () => {
    const child = spawn(process.execPath, [program], { stdio: ['ignore', 'pipe', 'inherit'] });
    const worker = { child, acknowledged: 0, runsNode: false };
    createInterface({ input: child.stdout }).on('line', (line) => {
      worker.acknowledged++;
      worker.runsNode = line === 'node';
    });
    afterTest(t, () => child.kill('SIGKILL'));
    counts.push(worker);
    return worker;
  };
  let workers = [start(), start(), start()];
  for (let round = 0; round < 4; round++) {
    const owner = await until('one runs the node', () => workers.find(({ runsNode }) => runsNode));
    const before = workers.map(({ acknowledged }) => acknowledged);
    await until('all write', () => workers.every(({ acknowledged }, at) => acknowledged > before[at] + 20));
    owner.child.kill('SIGKILL');
    await once(owner.child, 'close'); // all of its lines are counted
    workers = [...workers.filter((worker) => worker !== owner), start()];
  }
  for (const { child } of workers) {
    child.kill('SIGKILL');
    await once(child, 'close');
  }
  const map = await openMap(t, path);
  const [stored, acknowledged] = [
    Number(await map.get('n')),
    counts.reduce((sum, worker) => sum + worker.acknowledged, 0),
  ];
  assert(acknowledged > 200);
  // A killed process may have had one command without an answer; the others have repeated theirs.
  assert(stored >= acknowledged && stored <= acknowledged + 30, `${acknowledged} acknowledged, ${stored} stored`);
});

test('a node that the component has stopped for good is reported', async (t) => {
  const component = {
    async instantiate(imports) {
      const instance = await (await bundled.load()).instantiate(imports);
      const tick = () => imports['amaters:cluster/events@0.2.0'].diverged('this node has begun a second cluster');
      return { ...instance, node: { ...instance.node, tick } };
    },
  };
  const opening = SharedKeyValue.open(directory(t), () => ({ id: 1, component, log() {} }));
  await assert.rejects(opening, /the node has ended: this node has begun a second cluster/);
});
