import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { describe, test } from 'node:test';
import { memoryNetwork, memoryStorage, RaftNode } from 'ukehi';
import {
  addresses,
  afterTest,
  CLI,
  directory,
  Member,
  missingProgram,
  missingRuntime,
  RUNTIMES,
  STEADY,
  sleep,
  until,
  withSettings,
} from './helpers.mjs';

describe('clusters of processes, side by side', { concurrency: 3 }, () => {
  for (const [runtimes, transport] of [
    [['node', 'node', 'node'], 'TCP'],
    [['node', 'bun', 'deno'], 'TCP'],
    [['node', 'bun', 'deno'], 'TLS'],
  ]) {
    const skip = missingRuntime(...runtimes) || (transport === 'TLS' && missingProgram('openssl'));
    test(`the example of the README, in ${runtimes.join(', ')}, over ${transport}: nodes share a state, and recover it after all were killed`, {
      skip,
    }, async (t) => {
      const path = directory(t);
      const free = await addresses(1, 2, 3);
      const readme = readFileSync('node_modules/ukehi/README.md', 'utf8');
      let example = readme
        .split('```js\n')[1]
        .split('```')[0]
        .replace(/localhost:710(\d)/g, (_, id) => free[id])
        .replace('data/', `${path}/`);
      if (transport === 'TLS') {
        const nodes = [1, 2, 3].map((id) => `${id}=127.0.0.1`);
        execFileSync(process.execPath, [CLI, 'cert', 'create', `${path}/certs`, ...nodes], { stdio: 'ignore' });
        const own = (suffix) => `\`${path}/certs/node-\${id}.${suffix}\``;
        const tls = `{ ca: '${path}/certs/ca.pem', cert: ${own('pem')}, key: ${own('key')} }`;
        example = example.replace('tcp({ peers })', `tcp({ peers, tls: ${tls} })`);
        assert.match(example, /tls: /);
      }
      const file = `example-${runtimes.join('-')}-${transport}.mjs`;
      writeFileSync(file, withSettings(example, STEADY));
      afterTest(t, () => rmSync(file));
      for (const round of [1, 2]) {
        const programs = [];
        afterTest(t, () => programs.forEach((program) => program.kill('SIGKILL')));
        for (const [at, name] of runtimes.entries()) {
          const [program, ...args] = RUNTIMES[name];
          if (round === 1 && at > 0) await sleep(1500); // as if started by hand, one after the other
          programs.push(spawn(program, [...args, file, at + 1], { stdio: ['ignore', 'pipe', 'inherit'] }));
        }
        const outputs = await Promise.all(
          programs.map(
            (program) =>
              new Promise((resolve, reject) => {
                let all = '';
                program.stdout.on('data', (data) => {
                  all += data;
                  if (all.includes('}')) resolve(all);
                });
                program.on('exit', () => reject(new Error(`a node has ended with the output ${JSON.stringify(all)}`)));
              }),
          ),
        );
        outputs.forEach((line, at) => assert.match(line, new RegExp(`["']node ${at + 1}["'](:| =>) ${round}`)));
        programs.forEach((program) => program.kill('SIGKILL'));
      }
    });
  }

  for (const runtimes of [
    ['node', 'node', 'node'],
    ['node', 'bun', 'deno'],
  ]) {
    test(`a counter in ${runtimes.join(', ')} stays exact while nodes are killed and messages are lost`, {
      skip: missingRuntime(...runtimes),
    }, async (t) => {
      const data = directory(t);
      const peers = await addresses(1, 2, 3);
      const settings = { snapshots: { everyEntries: 50, tailEntries: 10 } };
      const members = [1, 2, 3].map(
        (id) => new Member(t, { runtime: runtimes[id - 1], id, peers, path: `${data}/${id}`, loses: 0.05, settings }),
      );
      const session = await until('a session', async () => (await members[0].ask('openSession')).value);

      const total = 200;
      let kills = 0;
      for (let sequence = 1; sequence <= total; sequence++) {
        if (sequence % 40 === 0) {
          // The victim is the leader in about a third of the cases.
          const victim = members[kills++ % 3];
          await victim.kill();
          victim.start();
        }
        // Retries at other nodes until one answers. The session prevents duplicates.
        await until(`number ${sequence}`, async () => {
          const { value } = await members[Math.floor(Math.random() * 3)].ask('add', 1, {
            session,
            sequence,
            acknowledged: sequence,
          });
          if (value !== undefined) assert.equal(value, sequence);
          return value;
        });
      }
      for (const member of members)
        assert.equal(await until('a read', async () => (await member.ask('read')).value), total);
      for (const member of members)
        await until('the log is compacted', async () => (await member.ask('status')).value?.firstIndex > 1);
    });
  }
});

test('a node is added, becomes leader, and is removed', async () => {
  const network = memoryNetwork();
  const start = (id, voters) =>
    RaftNode.start({
      id,
      voters,
      network: network.connect(),
      storage: memoryStorage(),
      stateMachine: list(),
      settings: STEADY,
    });
  const [one, two] = await Promise.all([start(1, [1, 2]), start(2, [1, 2])]);
  const leader = await until('a leader', () => [one, two].find((node) => node.isLeader));
  await leader.propose('a');
  const three = await start(3, []);
  await until('node 3 is added', () =>
    leader.addVoter(3).then(
      () => true,
      (error) => assert(error.isRetryable, error), // a new leader first compares the states
    ),
  );
  await until('node 3 knows that it votes', () => three.members.some(({ id, role }) => id === 3 && role === 'voter'));
  assert.deepEqual(
    three.members.map(({ id, role }) => [id, role]),
    [
      [1, 'voter'],
      [2, 'voter'],
      [3, 'voter'],
    ],
  );
  await until('node 3 knows that it leads', async () => {
    // A transfer has only an election timeout, which a pause of this process can take.
    await [one, two]
      .find((node) => node.isLeader)
      ?.transfer(3)
      .catch(ignoreLateTransfer);
    return three.isLeader;
  });
  await three.stop();
  const { index } = await one.session().propose('b');
  assert(index > 1);
  await Promise.all([one, two].map((node) => node.stop({ handOver: false })));
});

function ignoreLateTransfer(error) {
  if (!['transfer-failed', 'target-silent', 'not-leader'].includes(error.reason)) throw error;
}

/** A state machine that stores all commands. */
function list() {
  let all = [];
  return {
    apply: (command) => {
      all.push(`${command}`);
    },
    save: () => JSON.stringify(all),
    load: (state) => {
      all = JSON.parse(state);
    },
  };
}
