import type { SnapshotId, StoredSnapshot } from '../component/interfaces/amaters-cluster-snapshots.js';
import type { Operation } from '../component/interfaces/amaters-cluster-storage.js';

import { concat } from './bytes.js';

export type { Operation, SnapshotId, StoredSnapshot };

/** The node to which a storage belongs. */
export interface Owner {
  /** The id of the node. */
  id: number;
  /** The name of the cluster. */
  cluster: string;
}

/** The bytes of an operation. */
export const payloadOf = ({ tag, val }: Operation): Uint8Array =>
  tag === 'hard-state' ? val : tag === 'append' ? val.entries : val.base;

/** Throws if a storage belongs to another node, whose votes must not be reused. */
export function expectOwner(storage: string, found: Owner, expected: Owner): void {
  if (found.id === expected.id && found.cluster === expected.cluster) return;
  const name = ({ id, cluster }: Owner) => `node ${id} of cluster ${cluster}`;
  throw new Error(`${storage} belongs to ${name(found)}: expected ${name(expected)}. Use a separate one for each node`);
}

/**
 * Durable storage for a node's log, votes and snapshots.
 *
 * The promise of `submit` must not resolve before the operations, and all earlier ones, would
 * survive a crash: nodes acknowledge writes based on it. If a write fails, the promise must reject,
 * which ends the node.
 */
export interface Storage {
  /** Called once, first. Returns the stored operations in their order. */
  open(owner: Owner): Promise<Iterable<Operation[]>> | Iterable<Operation[]>;
  /**
   * Makes operations durable, after all earlier ones. May be called before earlier calls have
   * finished.
   */
  submit(operations: Operation[]): Promise<void> | void;
  /** The snapshots of the node. */
  readonly snapshots: SnapshotStore;
  /**
   * The id of the node's cluster, 32 hexadecimal digits, as passed to `remember`. It allows a node
   * that has lost its journal to rejoin its cluster. Without it, such nodes could bootstrap a
   * second cluster.
   */
  readonly belongsTo?: string | undefined;
  /** Stores {@link belongsTo} outside the journal. */
  remember?(cluster: string): Promise<void> | void;
  /** A place for the addresses of peers. Without it, a restart forgets those that the node has learned. */
  readonly addressStore?: AddressStore | undefined;
  /**
   * Called once, after `open`. The storage calls `report` whenever its disk has become full, or has
   * space again: meanwhile, the node refuses writes. It must report a full disk while there is
   * still space for what was submitted before, and for 1 MiB more.
   */
  watchSpace?(report: (isFull: boolean) => void): void;
  /** Called when the node has stopped. */
  close?(): Promise<void> | void;
}

/** Keeps one text of the network from one start to the next. Its failures do not end the node. */
export interface AddressStore {
  /** Returns the text that was written last, if there is one. */
  read(): Promise<string | undefined>;
  /** Replaces the text atomically, after all earlier calls. */
  write(text: string): Promise<void>;
}

/**
 * Snapshots, identified by the last log entry that they include. Only one is written at a time.
 * Complete ones can be read meanwhile.
 */
export interface SnapshotStore {
  /** The complete snapshots, newest first. */
  list(): StoredSnapshot[];
  /** Writes a chunk. Offset 0 starts a new snapshot. */
  write(id: SnapshotId, offset: number, part: Uint8Array): Promise<void> | void;
  /** Makes the snapshot durable and complete. */
  finish(id: SnapshotId): Promise<void> | void;
  /** Discards an incomplete snapshot. */
  discard(id: SnapshotId): Promise<void> | void;
  /** Removes all complete snapshots except these. */
  retain(ids: SnapshotId[]): Promise<void> | void;
  /** Reads from a complete snapshot. Returns no bytes at its end, or if it does not exist. */
  read(id: SnapshotId, offset: number, maxBytes: number): Promise<Uint8Array> | Uint8Array;
}

/** The name of a snapshot in a store. Names sort by age. */
export const snapshotName = ({ index, term }: SnapshotId): string =>
  [index, term].map((number) => number.toString(16).padStart(16, '0')).join('-');

/**
 * Stores everything in memory, for tests. To restart a node with its data, pass the same storage
 * again.
 */
export function memoryStorage(): Storage {
  return new MemoryStorage();
}

class MemoryStorage implements Storage {
  #journal: Operation[] = [];
  readonly snapshots = new MemorySnapshots();

  open(): Operation[][] {
    return [this.#journal];
  }

  submit(operations: Operation[]): void {
    this.#journal.push(...operations);
    if (operations.some(({ tag }) => tag === 'compact')) this.#journal = neededOperations(this.#journal);
  }
}

/**
 * Returns the operations that must be kept after the last compaction: those from the append that
 * wrote the first entry that is still needed, and the last hard state before them.
 *
 * Nothing is dropped from the middle: an append also removes the entries that it replaces, so
 * without it, those would be there again.
 */
export function neededOperations<T extends Operation>(journal: T[]): T[] {
  const end = journal.findLastIndex(({ tag }) => tag === 'compact');
  const compaction = journal[end];
  if (compaction?.tag !== 'compact') return journal;
  const { first } = compaction.val;
  const start = journal.findLastIndex(
    ({ tag, val }, at) => at < end && tag === 'append' && val.first <= first && first < val.first + BigInt(val.count),
  );
  const needed = journal.slice(start < 0 ? end : start);
  const hardState = journal.slice(0, -needed.length).findLast(({ tag }) => tag === 'hard-state');
  return hardState ? [hardState, ...needed] : needed;
}

class MemorySnapshots implements SnapshotStore {
  #complete = new Map<string, { id: SnapshotId; content: Uint8Array }>();
  #parts: Uint8Array[] = [];

  list(): StoredSnapshot[] {
    const names = [...this.#complete.keys()].sort().reverse();
    return names
      .map((name) => this.#complete.get(name)!)
      .map(({ id, content }) => ({ id, bytes: BigInt(content.length) }));
  }

  write(_: SnapshotId, offset: number, part: Uint8Array): void {
    if (offset === 0) this.#parts = [];
    this.#parts.push(part);
  }

  finish(id: SnapshotId): void {
    this.#complete.set(snapshotName(id), { id, content: concat(this.#parts) });
    this.#parts = [];
  }

  discard(): void {
    this.#parts = [];
  }

  retain(ids: SnapshotId[]): void {
    const names = new Set(ids.map(snapshotName));
    for (const name of this.#complete.keys()) if (!names.has(name)) this.#complete.delete(name);
  }

  read(id: SnapshotId, offset: number, maxBytes: number): Uint8Array {
    return this.#complete.get(snapshotName(id))?.content.subarray(offset, offset + maxBytes) ?? new Uint8Array();
  }
}
