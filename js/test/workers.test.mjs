// Services with several workers: node:cluster, as PM2 uses it in its cluster mode.
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { rmSync, writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';
import { test } from 'node:test';
import { addresses, afterTest, directory } from './helpers.mjs';

/** Each worker is a node. The primary answers when a worker has started, and adds up what they acknowledged. */
const service = (path, peers) => `
  import cluster from 'node:cluster';
  import { createInterface } from 'node:readline';
  import { KeyValue } from 'ukehi/kv';
  import { openDirectory, tcp } from 'ukehi/node';

  const say = (line) => console.log(JSON.stringify(line));
  if (cluster.isPrimary) {
    let [acknowledged, resting, isEnding] = [0, 0, false];
    const workers = [];
    const start = (instance) => {
      const worker = cluster.fork({ NODE_APP_INSTANCE: instance });
      worker.on('message', (message) => {
        if (message.count) acknowledged++;
        else if (!message.rests) say({ instance, ...message });
        else if (++resting === 3) { say({ acknowledged }); workers[0].send('read'); }
        if (isEnding && acknowledged > 100) { isEnding = false; workers.forEach((worker) => worker.send('rest')); }
      });
      const before = workers[instance];
      workers[instance] = worker;
      return before;
    };
    createInterface({ input: process.stdin }).on('line', (line) => {
      const [order, instance] = line.split(' ');
      if (order === 'start') start(instance);
      if (order === 'kill') { workers[instance].process.kill('SIGKILL'); start(instance); }
      // As \`pm2 reload\` does: the old worker is stopped some seconds after its successor has started.
      if (order === 'reload') { const before = start(instance); setTimeout(() => before.send('stop'), 3000); }
      if (order === 'read') isEnding = true;
    });
  } else {
    const id = Number(process.env.NODE_APP_INSTANCE) + 1;
    const peers = ${JSON.stringify(peers)};
    const storage = await openDirectory(\`${path}/\${id}\`);
    const map = await KeyValue.start({ id, storage, network: tcp({ listen: peers[id], peers }), log() {} });
    await map.node.ready();
    const pause = () => new Promise((resolve) => setTimeout(resolve, 50));
    const read = () => map.get('n').catch(() => pause().then(read));
    let isWorking = true;
    process.on('message', async (order) => {
      isWorking = false;
      if (order === 'rest') { await work; process.send({ rests: true }); }
      if (order === 'read') process.send({ stored: Number(await read()) });
      if (order === 'stop') { await map.node.stop(); process.exit(); }
    });
    process.send({ ready: true });
    const work = (async () => {
      while (isWorking) await map.incr('n').then((count) => process.send({ count }), pause);
    })();
  }`;

test('workers that are nodes lose no write when they are killed or reloaded', { timeout: 300_000 }, async (t) => {
  const [path, peers, program] = [directory(t), await addresses(1, 2, 3), 'workers-program.mjs'];
  writeFileSync(program, service(path, peers));
  afterTest(t, () => rmSync(program));
  const primary = spawn(process.execPath, [program], { stdio: ['pipe', 'pipe', 'inherit'] });
  afterTest(t, async () => {
    primary.kill(); // its workers end with it
    await once(primary, 'exit');
  });
  const lines = createInterface({ input: primary.stdout })[Symbol.asyncIterator]();
  const next = async () => JSON.parse((await lines.next()).value);
  const order = (line) => primary.stdin.write(`${line}\n`);

  for (const instance of [0, 1, 2]) order(`start ${instance}`);
  for (const _ of [0, 1, 2]) assert((await next()).ready);
  for (const line of ['kill 0', 'reload 1', 'kill 2', 'kill 1', 'reload 0']) {
    order(line);
    assert.deepEqual(await next(), { instance: line.split(' ')[1], ready: true }, line);
  }
  order('read');
  const [{ acknowledged }, { stored }] = [await next(), await next()];
  assert(acknowledged > 100, `${acknowledged} writes`);
  assert(stored >= acknowledged && stored <= acknowledged + 100, `${acknowledged} acknowledged, ${stored} stored`);
});
