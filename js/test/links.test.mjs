// Nodes behind broken links, each in a network namespace of its own.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { afterTest, directory, Member, sleep, until } from './helpers.mjs';

/** Long enough that the operating systems would wait several more seconds before they repeat anything. */
const OUTAGE = 7000;
/** The longest election timeout, the next attempt to connect, and some round trips, in milliseconds. */
const RECOVERY = 1000;

/** Runs `ip` with these words. */
function ip(words) {
  const { status, stderr, error } = spawnSync('ip', words.split(' '), { encoding: 'utf8' });
  if (status !== 0) throw new Error(`ip ${words}: ${stderr ?? error}`);
}

/** Connects network namespaces by a bridge. Returns a function that makes it drop everything, or not. */
function connect(t, name, ids) {
  afterTest(t, () => ['switch', ...ids].forEach((it) => spawnSync('ip', ['netns', 'delete', `${name}-${it}`])));
  ip(`netns add ${name}-switch`);
  ip(`-n ${name}-switch link add switch type bridge`);
  ip(`-n ${name}-switch link set switch up`);
  for (const id of ids) {
    ip(`netns add ${name}-${id}`);
    ip(`-n ${name}-switch link add port${id} type veth peer name cable netns ${name}-${id}`);
    ip(`-n ${name}-switch link set port${id} master switch up`);
    ip(`-n ${name}-${id} address add 10.77.0.${id}/24 dev cable`);
    ip(`-n ${name}-${id} link set cable up`);
    ip(`-n ${name}-${id} link set lo up`);
  }
  return (drops) =>
    ids.forEach((id) => ip(`-n ${name}-switch link set port${id} type bridge_slave isolated ${drops ? 'on' : 'off'}`));
}

test('writes resume soon after links were broken for 7 s', async (t) => {
  const ids = [1, 2, 3];
  const name = `ukehi-js-${process.pid}`;
  let drop;
  try {
    drop = connect(t, name, ids);
  } catch (error) {
    return t.skip(`it needs network namespaces: ${error.message}`);
  }
  const data = directory(t);
  const peers = Object.fromEntries(ids.map((id) => [id, `10.77.0.${id}:7101`]));
  const members = ids.map(
    (id) =>
      new Member(t, {
        id,
        peers,
        path: `${data}/${id}`,
        insecure: true,
        within: ['ip', 'netns', 'exec', `${name}-${id}`],
      }),
  );
  const add = async () => (await members[0].ask('add', 1)).value;
  await until('a write', add);
  drop(true);
  await sleep(OUTAGE);
  assert.notEqual((await members[0].ask('add', 1)).value, 2, 'nobody can write now');
  drop(false);
  const restored = Date.now();
  await until('a write', add);
  const took = Date.now() - restored;

  // Other tests run beside this one. An election with working links shows how slow they make the machine.
  const leader = await until('a leader', async () => (await members[0].ask('status')).value?.leader);
  await members[leader - 1].kill();
  const killed = Date.now();
  await until('a write', async () => (await members[leader % 3].ask('add', 1)).value);
  const election = Date.now() - killed;
  const times = `a write took ${took} ms, and ${election} ms after the leader was killed`;
  t.diagnostic(times);
  assert(took < RECOVERY + Math.min(election, RECOVERY), times);
});
