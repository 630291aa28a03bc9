// The functions that the component imports. They never block: they start the work, and pass its
// result to the component in a later tick.

import type { LogKey } from '../component/interfaces/amaters-cluster-keys.js';
import type { SnapshotId } from '../component/interfaces/amaters-cluster-snapshots.js';
import type { Applied, Committed } from '../component/interfaces/amaters-cluster-state-machine.js';
import type { RaftNode as Component, ImportObject } from '../component/raft.js';

import { view } from './bytes.js';
import { RejectedError } from './errors.js';
import { monotonicClock } from './monotonic-clock.js';
import type { MemberInfo } from './network.js';
import type { Events } from './node.js';
import { formatClusterId, plain } from './numbers.js';
import type { Log, Options } from './options.js';
import type { StallMonitor } from './stall-monitor.js';
import type { ComponentStateMachine } from './state-machine.js';

/** What the imports need from the node. */
export interface Host {
  options: Options;
  log: Log;
  machine: ComponentStateMachine;
  /** The keys that were loaded before the start. */
  keys: LogKey[];
  disk: StallMonitor;
  /** Reports that all operations up to this ticket are durable. */
  persisted(ticket: bigint): void;
  /** Schedules a call of the component before the next tick. */
  later(call: (exports: Component['node']) => void): void;
  settle(token: bigint, value?: unknown): void;
  reject(token: bigint, error: Error): void;
  leader(term: number, leader: number | undefined): void;
  members(members: MemberInfo[]): void;
  /** Stores the id of the node's cluster. */
  cluster(id: [bigint, bigint]): void;
  emit<Kind extends keyof Events>(kind: Kind, event: Events[Kind]): void;
  /** Ends the node with an error. */
  fail(error: unknown): void;
}

export function imports(host: Host): ImportObject {
  const { options, machine } = host;
  const settleAll = (tokens: BigUint64Array) => tokens.forEach((token) => host.settle(token));
  return {
    'wasi:clocks/monotonic-clock@0.2.12': { now: monotonicClock() },
    'wasi:clocks/wall-clock@0.2.12': {
      now() {
        const now = Date.now(); // one reading for both: a second may begin in between
        return { seconds: BigInt(Math.floor(now / 1000)), nanoseconds: (now % 1000) * 1e6 };
      },
    },
    'wasi:random/random@0.2.12': { getRandomU64: () => crypto.getRandomValues(new BigUint64Array(1))[0]! },
    'amaters:cluster/types@0.2.0': {},
    'amaters:cluster/storage@0.2.0': {
      submit(ticket, operations) {
        const done = options.storage.submit(operations);
        if (!done) return host.persisted(ticket);
        host.disk.started();
        done.then(() => {
          host.disk.settled();
          host.persisted(ticket);
        }, host.fail);
      },
    },
    'amaters:cluster/snapshots@0.2.0': snapshots(host),
    'amaters:cluster/keys@0.2.0': {
      held: () => host.keys,
      request() {
        // The component repeats the request until it has the key.
        const logError = (error: unknown) => host.log('error', `the keys can't be read: ${error}`);
        void (async () => (await options.keys?.read()) ?? [])().then(
          (keys) => host.later((node) => node.keysLoaded(keys)),
          logError,
        );
      },
    },
    'amaters:cluster/accelerator@0.2.0': {
      available: () => !!options.keys?.accelerator,
      Cipher: options.keys?.accelerator?.Cipher ?? (Unavailable as never),
      Mac: options.keys?.accelerator?.Mac ?? (Unavailable as never),
    },
    'amaters:cluster/network@0.2.0': {
      send: (to, envelope) => options.network?.send(Number(to), envelope),
      sendBulk: (to, envelope) =>
        (options.network?.sendBulk ?? options.network?.send)?.call(options.network, Number(to), envelope),
      members(version, cluster, members) {
        const known = members.map(plain);
        if (cluster.some((half) => half)) host.cluster(cluster);
        options.network?.setMembers?.(known, { version: Number(version), clusterId: formatClusterId(cluster) });
        host.members(known);
      },
    },
    'amaters:cluster/state-machine@0.2.0': {
      apply: (commands) => apply(host, commands),
      timePassed: (index, timestamp) => machine.timePassed(index, timestamp),
      query: (query) => machine.query(query),
      capture: () => machine.capture(),
      nextPiece: (maxBytes) => machine.nextPiece(maxBytes),
      release: () => machine.release(),
      clear: () => machine.clear(),
      restore: (piece) => withPayload(() => machine.restore(piece)),
      restored: () => withPayload(() => machine.restored()),
    },
    'amaters:cluster/outcomes@0.2.0': {
      answer: (replies) =>
        replies.forEach(({ token, index, result }) =>
          host.settle(token, { index: Number(index), result: view(result) }),
        ),
      serveReads: settleAll,
      done: settleAll,
      reject: (requests) =>
        requests.forEach(({ token, reason, leader }) => host.reject(token, new RejectedError(reason, plain(leader)))),
    },
    'amaters:cluster/log@0.2.0': {
      write: host.log,
    },
    'amaters:cluster/events@0.2.0': {
      peerFailed: (peer) => host.emit('peer-failed', { peer: Number(peer) }),
      peerRecovered: (peer) => host.emit('peer-recovered', { peer: Number(peer) }),
      leaderChanged: (term, leader) => host.leader(Number(term), plain(leader)),
      stateLost: host.fail,
      diverged: host.fail,
    },
  };
}

/** The component applies at most this many entries in one tick. */
const MAX_APPLIED = 128;

/** Applies committed commands, and resolves the proposals of this node. */
function apply(host: Host, commands: Committed[]): Applied {
  const { machine, settle } = host;
  const wanted = commands.map(({ resultWanted }) => resultWanted);
  for (const command of commands) command.resultWanted ||= command.token !== undefined;
  const applied = machine.apply(commands);
  const results: Applied['results'] = [];
  if (commands.length >= MAX_APPLIED) host.later(() => {}); // more entries may wait for the next tick: request it
  let at = 0; // results are in the order of the commands
  for (const given of applied.results) {
    while (at < commands.length && commands[at]!.index !== given.index) at++;
    if (at === commands.length) {
      throw new Error(`the state machine gave a result for entry ${given.index}, which is not the next expected one`);
    }
    const { token } = commands[at]!;
    if (token !== undefined) settle(token, { index: Number(given.index), result: view(given.result) });
    if (wanted[at]) results.push(given);
  }
  return { ...applied, results };
}

/** Runs operations of the snapshot store one after the other. */
function snapshots(host: Host): ImportObject['amaters:cluster/snapshots@0.2.0'] {
  const store = host.options.storage.snapshots;
  let last: Promise<unknown> = Promise.resolve();
  const inOrder = (work: () => Promise<void> | void) => {
    last = last.then(work).catch(host.fail);
  };
  /**
   * Does work on a new snapshot, and discards the snapshot if that fails. The node continues
   * without it.
   */
  const orDiscard = (id: SnapshotId, work: () => Promise<void> | void) =>
    inOrder(async () => {
      try {
        await work();
      } catch (error) {
        await store.discard(id);
        host.later((node) => node.snapshotFailed(id, String(error)));
      }
    });
  return {
    write: (id, offset, part) =>
      orDiscard(id, async () => {
        await store.write(id, Number(offset), part);
        host.later((node) => node.snapshotWritten(id, offset + BigInt(part.length)));
      }),
    finish: (id) =>
      orDiscard(id, async () => {
        await store.finish(id);
        host.later((node) => node.snapshotStored(id));
      }),
    discard: (id) => inOrder(() => store.discard(id)),
    retain: (ids) => inOrder(() => store.retain(ids)),
    read: (id, reader, offset, maxBytes) =>
      inOrder(async () => {
        const part = await store.read(id, Number(offset), maxBytes);
        host.later((node) => node.snapshotRead(id, reader, offset, part));
      }),
  };
}

/** Throws errors of the state machine as the component expects them: as text in `payload`. */
function withPayload(work: () => void): void {
  try {
    work();
  } catch (error) {
    const payload = (error as { payload?: string }).payload ?? (error instanceof Error ? error.message : String(error));
    throw Object.assign(new Error(payload), { payload });
  }
}

/**
 * Stands for the accelerator's classes if the keys have no accelerator. It is never constructed.
 */
class Unavailable {}
