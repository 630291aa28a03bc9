// Finds out whether the storage of a witness checks a condition and writes in one step.
//
// In each round, several writes name the same version at the same time, and a late one follows. Only one
// may succeed. They differ from the object only in its random bytes, so its meaning stays the same whatever
// the storage does. The check can't prove that storage is right.

import type { WitnessObject } from './witness.js';

const ROUNDS = 16;
const PARALLEL_WRITES = 4;

/**
 * A slow round counts once for each such time, up to half of all rounds. Storage with a lock may let each of
 * the parallel writes wait for a second, and a failover may be waiting for the check.
 */
const ROUND_MS = 250;

/** The object's format, from `docs/on-disk.md`. */
const [FORMAT, LENGTH, RANDOM_AT, RANDOM_LENGTH] = [1, 69, 17, 16];

const NOT_ATOMIC =
  'the storage has let two writes replace the same version, so both nodes could act alone: expected storage that ' +
  'checks the condition and writes in one atomic step. Use other storage, or correct this one and restart the node';

/** The requests to a witness, with their time limits. */
export interface Requests {
  read(): Promise<WitnessObject | undefined>;
  write(replaces: string | undefined, bytes: Uint8Array): Promise<unknown>;
}

/** What a write has answered, and what the read after it has found. */
interface Attempt {
  bytes: Uint8Array;
  answer: PromiseSettledResult<unknown>;
  found: WitnessObject | undefined;
}

/** The result of a round. */
interface Round {
  /** The object, if one of the writes has replaced it. */
  object: WitnessObject | undefined;
  /** A write without a definite answer. */
  failed: PromiseRejectedResult | undefined;
}

/** How far a node has checked its storage. A failed check is final: another one could pass by chance. */
export class AtomicityCheck {
  #passedRounds = 0;
  #hasFailed = false;

  /** Throws if the check has failed. */
  verdict(): void {
    if (this.#hasFailed) throw new Error(NOT_ATOMIC);
  }

  /**
   * Makes the remaining rounds, before a write that replaces `version`. Returns the version that has taken
   * its place with the same meaning; `undefined` if another write came between.
   *
   * If parallel writes fail, the check stays open. That fails a write which would only prove this node's access,
   * so the pair is not ready. Other writes go on, so that it can still fail over.
   */
  async finish(requests: Requests, version: string, bytes: Uint8Array): Promise<string | undefined> {
    if (this.#passedRounds >= ROUNDS) return version;
    let object = await requests.read();
    if (object?.version !== version) return undefined;
    // An empty object is replaced by a new one, and the check comes before the write after that.
    if (object.bytes.length !== LENGTH || object.bytes[0] !== FORMAT) return version;
    const isProof = meaningOf(bytes) === meaningOf(object.bytes);
    while (object && this.#passedRounds < ROUNDS) {
      const round: Round = await this.#race(requests, object);
      object = round.object;
      if (round.failed && (isProof || !object)) throw round.failed.reason;
      if (round.failed) break;
    }
    return object?.version;
  }

  async #race(requests: Requests, object: WitnessObject): Promise<Round> {
    const began = performance.now();
    const parallel = await Promise.all(Array.from({ length: PARALLEL_WRITES }, () => writeAgain(requests, object)));
    const late = await writeAgain(requests, object);
    const attempts = [...parallel, late];
    // A write need not tell its outcome. One whose bytes any read has found has succeeded, too.
    const landed = attempts.filter(
      ({ bytes, answer }) =>
        (answer.status === 'fulfilled' && answer.value === 'written') ||
        attempts.some(({ found }) => hasBytes(found, bytes)),
    );
    this.#hasFailed ||= landed.length > 1;
    this.verdict();
    const [winner] = landed;
    // A write that has failed may have succeeded, unless the program fails for each false condition.
    const failsForConflicts = winner && late !== winner && late.answer.status === 'rejected';
    const others = failsForConflicts ? [] : attempts.filter((attempt) => attempt !== winner);
    const failed = others.map(({ answer }) => answer).find((answer) => answer.status === 'rejected');
    if (winner && !failed)
      this.#passedRounds += Math.min(Math.max(Math.floor((performance.now() - began) / ROUND_MS), 1), ROUNDS / 2);
    return { object: winner && hasBytes(late.found, winner.bytes) ? late.found : undefined, failed };
  }
}

/** An object without its random bytes and its checksum. */
const meaningOf = (bytes: Uint8Array): string =>
  [bytes.subarray(0, RANDOM_AT), bytes.subarray(RANDOM_AT + RANDOM_LENGTH, -4)].join();

/** Whether an object has this content. */
export const hasBytes = (object: WitnessObject | undefined, bytes: Uint8Array): boolean =>
  object?.bytes.join() === bytes.join();

/** Writes an object with new random bytes, and reads it. */
async function writeAgain(requests: Requests, object: WitnessObject): Promise<Attempt> {
  const bytes = object.bytes.slice();
  crypto.getRandomValues(bytes.subarray(RANDOM_AT, RANDOM_AT + RANDOM_LENGTH));
  new DataView(bytes.buffer).setUint32(LENGTH - 4, crc32(bytes.subarray(0, -4)), true);
  const [answer] = await Promise.allSettled([requests.write(object.version, bytes)]);
  return { bytes, answer, found: await requests.read() };
}

/** Browsers and edge workers have no function for this. */
function crc32(bytes: Uint8Array): number {
  let sum = ~0;
  for (const byte of bytes) {
    sum ^= byte;
    for (let bit = 0; bit < 8; bit++) sum = (sum >>> 1) ^ (sum & 1 ? 0xedb88320 : 0);
  }
  return ~sum >>> 0;
}
