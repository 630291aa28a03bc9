// Nodes behind broken links, each in a network namespace of its own.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { afterTest, directory, Member, sleep, until } from './helpers.mjs';

/** Long enough that the operating systems would wait 5 s more before they repeat anything. */
const OUTAGE = 7000;
/** When a write has to succeed after that, in milliseconds. With new connections, it takes less than a second. */
const RECOVERY = 3000;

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
  const times = [];
  // A long pause of the machine may spoil an attempt.
  while (times.length < 3 && times.every((took) => took > RECOVERY)) {
    drop(true);
    const [, written] = await Promise.all([sleep(OUTAGE), sleep(OUTAGE / 2).then(add)]);
    assert.equal(written, undefined, 'nobody can write now');
    drop(false);
    const restored = Date.now();
    await until('a write', add);
    times.push(Date.now() - restored);
  }
  assert(times.at(-1) <= RECOVERY, `writes took ${times.join(', ')} ms`);
});
