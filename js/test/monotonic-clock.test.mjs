// The component's monotonic clock.
import assert from 'node:assert/strict';
import os from 'node:os';
import { test } from 'node:test';
import { monotonicClock } from './node_modules/ukehi/dist/monotonic-clock.js';

const MINUTE = 60_000;

test('the clock counts the time in which the machine sleeps, and nothing else', {
  skip: !process.getBuiltinModule,
}, (t) => {
  const [now, uptime] = [Date.now, os.uptime];
  let [slept, ahead] = [0, 0]; // milliseconds
  t.mock.method(Date, 'now', () => now() + slept + ahead);
  t.mock.method(process, 'getBuiltinModule', () => ({ uptime: () => uptime() + slept / 1000 }));
  const clock = monotonicClock();
  const passed = (change) => {
    const before = clock();
    change();
    return Number((clock() - before) / 1_000_000n);
  };
  const assertPassed = (expected, change) => {
    const actual = passed(change);
    assert.ok(Math.abs(actual - expected) < MINUTE / 2, `${actual} ms, expected ${expected}`);
  };
  assertPassed(0, () => (ahead = 60 * MINUTE)); // the wall clock is set
  assertPassed(0, () => (ahead = -60 * MINUTE));
  assertPassed(MINUTE, () => (slept += MINUTE));
  assertPassed(0, () => (ahead = 0));
  assertPassed(5 * MINUTE, () => (slept += 5 * MINUTE));
});
