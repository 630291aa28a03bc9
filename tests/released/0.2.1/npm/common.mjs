// What the programs of this folder have in common.
import { setTimeout as sleep } from 'node:timers/promises';

export const HOUR = 3_600_000;

/** Options for a single node, whose requests outlast any pause of the machine. */
export const patient = { settings: { requestTimeoutMs: 120_000 }, log() {} };

/** Options for the nodes of a cluster. Their leader may change, so requests are repeated. */
export const steady = { settings: { electionTimeoutMinMs: 500, electionTimeoutMaxMs: 1000, requestTimeoutMs: 10_000 }, log() {} };

/** A state machine that keeps its commands, and returns their number. */
export const list = () => ({
  lines: [],
  apply(command) { return String(this.lines.push(`${command}`)); },
  save() { return JSON.stringify(this.lines); },
  load(state) { this.lines = JSON.parse(state); },
});

/** Repeats a question until its answer is truthy. A rejected request counts as no answer. */
export async function until(what, holds) {
  for (const end = performance.now() + 120_000; performance.now() < end; await sleep(20)) {
    try {
      const result = await holds();
      if (result) return result;
    } catch (error) {
      if (error.name !== 'RejectedError') throw error;
    }
  }
  throw new Error(`waited in vain: ${what}`);
}

let passed = 0, failed = 0;

export async function check(what, run) {
  try {
    await run();
    passed++;
    console.log(`ok      ${what}`);
  } catch (error) {
    failed++;
    console.log(`not ok  ${what}\n${error.stack}`);
  }
}

/** Ends the process with the result of all checks. */
export function finish() {
  console.log(`${passed} passed, ${failed} failed`);
  process.exit(failed ? 1 : 0);
}
