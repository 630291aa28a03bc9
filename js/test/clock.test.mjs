import assert from 'node:assert/strict';
import { test } from 'node:test';
import { memoryStorage, RaftNode } from 'ukehi';
import { PATIENT } from './helpers.mjs';

test('a second that begins while the clock is read does not set the time back', async (t) => {
  const end = Math.ceil(Date.now() / 1000) * 1000 + 999;
  let readings = 0;
  t.mock.method(Date, 'now', () => end + (readings++ % 2));
  const timestamps = [];
  const stateMachine = { apply: (_, { timestamp }) => void timestamps.push(timestamp), save: () => '', load() {} };
  const node = await RaftNode.start({ id: 1, storage: memoryStorage(), stateMachine, settings: PATIENT });
  for (let at = 0; at < 5; at++) await node.propose('x');
  await node.stop();
  assert(
    timestamps.every((timestamp) => timestamp >= end),
    `${timestamps} are before ${end}`,
  );
});
