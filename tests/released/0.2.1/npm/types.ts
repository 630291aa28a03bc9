// Every public type that the npm package `ukehi` gained with 0.2.1 (commit 5c4de356), used as
// programs do: `tsc -p .` must go on passing.
import {
  RaftNode, memoryStorage, memoryWitness,
  type LocalNode, type LogPosition, type Network, type Options, type Outcome, type Session, type StateMachine, type Storage,
  type Witness, type WitnessObject, type WitnessStatus,
} from 'ukehi';
import * as inline from 'ukehi/inline';
import {
  KeyValue, KeyValueError,
  type Change, type Fence, type KeyValueErrorCode, type Lock, type LockOptions, type SetOptions, type WatchOptions,
} from 'ukehi/kv';
import { tcp, type TcpOptions } from 'ukehi/node';
import { SharedKeyValue, type CreateOptions } from 'ukehi/shared';
import * as slim from 'ukehi/slim';

const { signal } = new AbortController();
const stateMachine: StateMachine = {
  apply(_, position: LogPosition) { return String(position.index + position.term + position.timestamp); },
  save: () => '',
  load() {},
};
const network: Network = {
  attach({ id, cluster, encrypted, receive, log }: LocalNode) { receive(id, new Uint8Array()); log('info', `${cluster} ${encrypted}`); },
  send() {},
};
const storage: Storage = {
  open: () => [], submit() {}, snapshots: memoryStorage().snapshots,
  watchSpace(report: (isFull: boolean) => void) { report(true); },
};
const tcpOptions: TcpOptions = { peers: { 1: '127.0.0.1:7101' } };

let object: WitnessObject | undefined;
const witness: Witness = {
  async read(signal: AbortSignal) { signal.throwIfAborted(); return object; },
  async write(replaces: string | undefined, bytes: Uint8Array, signal: AbortSignal) { signal.throwIfAborted(); object = { version: `${replaces}+`, bytes }; },
};
const witnesses: slim.Witness[] = [memoryWitness(), slim.memoryWitness(), inline.memoryWitness()];
const options: Options = { id: 1, storage, stateMachine, network, witness, witnessDelayMs: 1000 };
const node = await RaftNode.start(options);
const status: WitnessStatus | undefined = node.status().witness;
const texts: (string | undefined)[] = [status?.state, status?.text, status?.error];
const counts: (number | undefined)[] = [status?.node, status?.term, status?.reads, status?.writes, status?.failures];
const states: WitnessStatus['state'][] = [
  'ready', 'unused', 'preparing', 'unreachable', 'alone', 'waiting', 'behind', 'missing', 'foreign', 'alarm', 'disabled',
];

const session: Session = node.session({ timeoutMs: 1000 });
const outcomes: Outcome[] = [await session.propose('text'), await session.propose(new Uint8Array(), { signal })];
await session.close();
await node.closeSession(await node.openSession(1000));

const map = await KeyValue.start({ id: 1, storage, network: tcp(tcpOptions), witness });
const lockOptions: LockOptions = { expiresIn: 1000, signal };
const lock: Lock = await map.lock('name', lockOptions), maybe: Lock | undefined = await map.tryLock('name', lockOptions);
const fences: Fence[] = [lock, { key: lock.key, token: lock.token }], lost: AbortSignal = lock.signal;
const setOptions: SetOptions = { ifEqual: 'old', fence: lock };
const answers: boolean[] = [await map.set('key', 'new', setOptions), await lock.release()];
const sums: number[] = [await map.incr('key', 2), await map.incr('key', 2n)];
const watchOptions: WatchOptions = { prefix: true, signal }, changes: Change[] = [];
for await (const change of await map.watch(['a', new Uint8Array()], watchOptions)) changes.push(change);
const changed: { key: Uint8Array; value: Uint8Array | undefined; index: number }[] = changes;
const codeOf = (error: unknown): KeyValueErrorCode | undefined => (error instanceof KeyValueError ? error.code : undefined);
const codes: KeyValueErrorCode[] = [
  'not-an-integer', 'overflow', 'key-too-long', 'value-too-long', 'reply-too-long', 'pattern-too-long', 'invalid-command', 'name-too-long',
  'too-many-fences', 'stale-token', 'invalid-expiry', 'no-time', 'not-a-number', 'out-of-range', 'no-such-key', 'same-key', 'too-many-keys',
  'changes-missed', 'too-much-to-copy',
];

const createOptions: CreateOptions = () => ({ id: 1, network: tcp(tcpOptions) });
const shared: SharedKeyValue = await SharedKeyValue.open('data', createOptions), ofShared: RaftNode | undefined = shared.node;
const commands: Omit<KeyValue, 'node'> = shared;
await shared.close();

export async function dispose(): Promise<void> {
  await using opened = await SharedKeyValue.open('data', createOptions);
  await using held = await opened.lock('name');
  await using repeating = node.session();
  await repeating.propose(held.token);
}

const inlineNode: RaftNode = await inline.RaftNode.start(options satisfies inline.Options);
const inlineLock: inline.Lock | undefined = await (await inline.KeyValue.start({ id: 1, storage: inline.memoryStorage() })).tryLock('name');

export const used = [
  witnesses, texts, counts, states, outcomes, maybe, fences, lost, answers, sums, changed, codeOf, codes, ofShared, commands, inlineNode, inlineLock,
];
