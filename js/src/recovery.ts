// The recovery of a node's log and state from its storage.

import { StartError } from './errors.js';
import type { Compiled } from './load.js';
import { createConfig, type Options } from './options.js';
import type { PanicMonitor } from './panics.js';
import { type Operation, payloadOf, type StoredSnapshot } from './storage.js';

type Instance = Awaited<ReturnType<Compiled['instantiate']>>;

/**
 * Restores the component from storage. Falls back to the previous snapshot if the newest is
 * damaged. Each attempt needs a new instance of the component.
 */
export async function recover(
  options: Options,
  journal: Iterable<Operation[]>,
  instantiate: () => Promise<Instance>,
  panics: PanicMonitor,
): Promise<Instance> {
  let first: StartError | undefined;
  for (let snapshots = options.storage.snapshots.list(); ; snapshots = snapshots.slice(1)) {
    const instance = await instantiate();
    try {
      await replay(instance, options, snapshots, journal);
      return instance;
    } catch (error) {
      const { tag, val = '' } = (error as { payload?: { tag: StartError['code']; val: string } }).payload ?? {};
      if (!tag) throw panics.toError(error);
      first ??= new StartError(tag, val);
      // A truncated snapshot can look like a journal that lacks entries, so the previous snapshot
      // is tried after both errors.
      if (!['invalid-snapshot', 'invalid-journal'].includes(tag) || snapshots.length < 2) throw first;
      panics.log('warn', `${first.message}. The node starts from the snapshot before`);
    }
  }
}

async function replay(
  { node: exports, witness }: Instance,
  options: Options,
  [newest, ...others]: StoredSnapshot[],
  journal: Iterable<Operation[]>,
): Promise<void> {
  exports.configure(createConfig(exports.defaultConfig(), options));
  for (let at = 0; newest && at < newest.bytes; ) {
    const part = await options.storage.snapshots.read(newest.id, at, 1 << 20);
    if (!part.length) throw new Error(`the snapshot ends at byte ${at} of ${newest.bytes}`);
    exports.restore(part);
    at += part.length;
  }
  if (newest) exports.remember(others);
  for (const operations of journal) for (const part of split(operations)) exports.recover(part);
  if (options.witness) {
    if (!witness) throw new TypeError('the component is too old for a witness: use that of this package');
    witness.enable(options.witnessDelayMs ?? 1000);
  }
  exports.start();
}

/** The component copies what it is given, and its memory never shrinks. So it gets about this many bytes at a time. */
const PART_BYTES = 1 << 20;

function* split(operations: Operation[]): Iterable<Operation[]> {
  let [start, bytes] = [0, 0];
  for (const [at, operation] of operations.entries()) {
    bytes += payloadOf(operation).length;
    if (bytes < PART_BYTES) continue;
    yield operations.slice(start, at + 1);
    [start, bytes] = [at + 1, 0];
  }
  yield operations.slice(start);
}
