/**
 * The package without the component, which has to be passed to each node as option `component`.
 *
 * @packageDocumentation
 */
export { Bytes } from './bytes.js';
export { EndedError, RejectedError, type Rejection, StartError } from './errors.js';
export { type Compiled, compiled, MODULES } from './load.js';
export {
  type Attached,
  type Configuration,
  type LocalNode,
  type MemberInfo,
  memoryNetwork,
  type Network,
  type Peers,
} from './network.js';
export { type Events, type Outcome, RaftNode, type Status } from './node.js';
export type { Accelerator, KeySource, Options, Settings } from './options.js';
export type { Session } from './session.js';
export type { LargeStateMachine, LogPosition, Place, StateMachine } from './state-machine.js';
export {
  type AddressStore,
  memoryStorage,
  type Operation,
  type Owner,
  type SnapshotId,
  type SnapshotStore,
  type Storage,
  type StoredSnapshot,
} from './storage.js';
export { memoryWitness, type Witness, type WitnessObject, type WitnessStatus } from './witness.js';
