// The witness of two nodes: what an application provides, and the requests that a node sends there.

import type * as exported from '../component/interfaces/amaters-cluster-witness.js';

import { type Plain, plain } from './numbers.js';
import { expectString, expectUint8Array } from './validate.js';
import { AtomicityCheck, hasBytes, type Requests } from './witness-check.js';

/**
 * One object of less than 100 bytes, which lets either of two nodes go on when the other one fails.
 *
 * **The storage must check the condition and write in one atomic step, and must never lose a write
 * that a read has returned.** Otherwise both nodes may act alone, and acknowledged writes are lost.
 * Requests may fail, or take effect after they have failed. The messages of errors go to the log.
 * `signal` is aborted when the node no longer waits.
 *
 * Before its first write, a node checks the storage with rounds of parallel writes that don't change the
 * object's meaning. It refuses storage that lets two of them replace the same version.
 */
export interface Witness {
  /** Reads the object; `undefined` if it does not exist. */
  read(signal: AbortSignal): Promise<WitnessObject | undefined>;
  /**
   * Writes the object if its version is still `replaces`. If that is `undefined`, writes it only if it
   * does not exist. Resolves also if the condition does not hold. Don't repeat a failed write: the
   * node reads the object, and decides what to do.
   *
   * Resolve to `'written'` if the condition held. The node's check then also finds a write that was
   * replaced before any read has shown it.
   */
  write(replaces: string | undefined, bytes: Uint8Array, signal: AbortSignal): Promise<unknown>;
}

/** The object of a {@link Witness}. */
export interface WitnessObject {
  /** Such as an ETag. Different contents must have different versions, also after a deletion. */
  version: string;
  /** The content. */
  bytes: Uint8Array;
}

/** What a node knows about the witness. */
export type WitnessStatus = Plain<exported.Report>;

/** Creates a witness for nodes within one process, for tests. */
export function memoryWitness(): Witness {
  let object: WitnessObject | undefined;
  let writes = 0;
  return {
    read: async () => object,
    async write(replaces, bytes) {
      if (replaces === object?.version) object = { version: String(++writes), bytes };
    },
  };
}

/**
 * The time limit of a write, and that of a read. The component tries again after 2 s at first, but waits
 * about this long for storage that is always slow.
 */
const TIME_LIMIT_MS = 15_000;

/** The component's interface `witness`. */
export type WitnessExports = typeof exported;

type Outcome = Parameters<WitnessExports['found']>[1];

/** The check of each node's storage. */
const checks = new WeakMap<WitnessExports, AtomicityCheck>();

/** The status of the witness; `undefined` if neither the node nor its cluster has one. */
export const witnessStatus = (exports: WitnessExports | undefined): WitnessStatus | undefined =>
  plain(exports?.status());

/**
 * Starts the request that the last tick has made, if there is one. `later` has to pass its outcome to
 * the component before another tick.
 */
export function sendRequest(exports: WitnessExports, witness: Witness, later: (call: () => void) => void): void {
  const request = exports.takeRequest();
  if (!request) return;
  const check = checks.get(exports) ?? new AtomicityCheck();
  checks.set(exports, check);
  const requests: Requests = {
    read: () => read(witness),
    write: (replaces, bytes) => inTime((signal) => witness.write(replaces, bytes.slice(), signal)),
  };
  void carryOut(requests, request.write, check)
    .then((val): Outcome => ({ tag: 'ok', val }), failed)
    .then((outcome) => later(() => exports.found(request.number, outcome)));
}

async function carryOut(
  requests: Requests,
  write: exported.Replacement | undefined,
  check: AtomicityCheck,
): Promise<WitnessObject | undefined> {
  if (!write) return requests.read();
  check.verdict();
  const version = write.version && (await check.finish(requests, write.version, write.bytes));
  if (write.version && !version) return requests.read();
  try {
    await requests.write(version, write.bytes);
  } catch (error) {
    // A write whose answer was lost has succeeded all the same.
    const found = await requests.read().catch(() => undefined);
    if (hasBytes(found, write.bytes)) return found;
    throw error;
  }
  return requests.read();
}

async function read(witness: Witness): Promise<WitnessObject | undefined> {
  const found = await inTime((signal) => witness.read(signal));
  if (found === undefined || found === null) return undefined;
  const version = expectString('the version that witness.read() returned', found.version);
  const bytes = expectUint8Array('the content that witness.read() returned', found.bytes);
  if (!version) throw new TypeError('the version that witness.read() returned is empty: expected an ETag or the like');
  return { version, bytes: new Uint8Array(bytes) };
}

function inTime<T>(request: (signal: AbortSignal) => Promise<T>): Promise<T> {
  const signal = AbortSignal.timeout(TIME_LIMIT_MS);
  return new Promise((resolve, reject) => {
    signal.addEventListener('abort', () => reject(new Error(`no answer within ${TIME_LIMIT_MS / 1000} s`)));
    // The application's code runs after the tick, so it may call the node.
    Promise.resolve(signal).then(request).then(resolve, reject);
  });
}

/** Describes an error in one line. That of `fetch` has its reason in its cause. */
function failed(error: unknown): Outcome {
  const causes = error instanceof Error ? [error, error.cause].filter(Boolean) : [error];
  const text = causes.map((cause) => (cause instanceof Error ? cause.message : String(cause))).join(': ');
  return { tag: 'err', val: text.replace(/\s+/g, ' ').slice(0, 500) };
}
