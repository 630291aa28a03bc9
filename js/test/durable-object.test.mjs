import assert from 'node:assert/strict';
import { spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { test } from 'node:test';
import { addresses, afterTest, STEADY, until } from './helpers.mjs';

const example = 'examples/durable-object';
const here = 'durable-object-here';

test('the example for Durable Objects keeps its count after its runtime was killed', async (t) => {
  const { 1: address } = await addresses(1);
  cpSync(example, here, { recursive: true });
  afterTest(t, () => rmSync(here, { recursive: true, force: true }));
  writeFileSync(
    `${here}/config.capnp`,
    readFileSync(`${here}/config.capnp`, 'utf8').replace('127.0.0.1:8787', address),
  );
  const binding = 'nodes = this.env.COUNTER;';
  const settings = { ...STEADY, snapshots: { everyEntries: 10, tailEntries: 0, keep: 1 } };
  writeFileSync(
    `${here}/counter.js`,
    readFileSync(`${here}/counter.js`, 'utf8').replace(binding, `${binding} settings = ${JSON.stringify(settings)};`),
  );
  assert.equal(spawnSync('npm', ['run', 'build', '--silent'], { cwd: here, stdio: 'inherit' }).status, 0);
  spawnSync('mkdir', [`${here}/data`]);

  const ask = (path) =>
    until(path, () =>
      fetch(`http://${address}/${path}`).then(
        (answer) => answer.ok && answer.text(),
        () => false,
      ),
    );
  let count = 0;
  for (const round of [1, 2]) {
    const runtime = spawn('npx', ['workerd', 'serve', 'config.capnp'], { cwd: here, stdio: 'inherit', detached: true });
    const kill = async () => {
      process.kill(-runtime.pid, 'SIGKILL');
      await once(runtime, 'exit');
    };
    afterTest(t, () => runtime.exitCode === null && runtime.signalCode === null && kill());
    if (round === 2) assert.equal(Number(await ask('visits/2')), count, 'what was acknowledged is there');
    for (let i = 0; i < 30; i++) {
      count += 2;
      assert.equal(Number(await ask(`visits/${(i % 3) + 1}/2`)), count);
    }
    await kill();
    const stored = readdirSync(`${here}/data`, { recursive: true })
      .filter((file) => file.includes('sqlite'))
      .map((file) => readFileSync(`${here}/data/${file}`, 'latin1'));
    assert(
      stored.some((content) => content.includes('complete/')),
      'there are snapshots',
    );
  }
});
