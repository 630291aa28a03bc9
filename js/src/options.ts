import type * as accelerator from '../component/interfaces/amaters-cluster-accelerator.js';
import type { LogKey } from '../component/interfaces/amaters-cluster-keys.js';
import type { Config, Member } from '../component/interfaces/amaters-cluster-node.js';

import { encode } from './bytes.js';
import { bundled, type Compiled } from './load.js';
import { throttledLog } from './log-throttle.js';
import type { Network, Peers } from './network.js';
import { type Plain, parseClusterId } from './numbers.js';
import type { LargeStateMachine, StateMachine } from './state-machine.js';
import type { Storage } from './storage.js';
import { describe } from './validate.js';
import type { Witness } from './witness.js';

/** Options of {@link RaftNode.start}. */
export interface Options {
  /** The id of this node, a positive integer. */
  id: number;
  /** The storage for the log: `openDirectory` of `ukehi/node`, or {@link memoryStorage}. */
  storage: Storage;
  /** The state that the log's commands change. */
  stateMachine: StateMachine | LargeStateMachine;
  /**
   * The transport to the other nodes: `tcp` of `ukehi/node`, or {@link memoryNetwork}. Not needed
   * by a single node.
   */
  network?: Network;
  /**
   * The initial members of the cluster, 1 to 7 nodes including this one. The default is all nodes
   * that the network knows or, without a network, this node alone. A new cluster starts once all of
   * them are running. From then on, the log determines the membership. A node that joins an
   * existing cluster has none: `[]`.
   */
  voters?: number[] | Peers;
  /** The name of the cluster, the same on all nodes (default `ukehi`). */
  cluster?: string;
  /**
   * The keys that encrypt the log: `keyFile` of `ukehi/node`. All nodes need the same keys, or
   * none.
   */
  keys?: KeySource;
  /**
   * An object that lets either of two voters go on when the other one fails. Both nodes need the
   * same one, and each cluster its own.
   */
  witness?: Witness;
  /** How long the other voter must be silent before this node turns to the witness (default 1000). */
  witnessDelayMs?: number;
  /** Settings that differ from the defaults. */
  settings?: Settings;
  /** The component, if you import `ukehi/slim`, which does not include it. */
  component?: Compiled;
  /** Receives the node's log messages (default: warnings and errors go to `console`). */
  log?: Log;
}

/** Receives a log message. */
export type Log = (level: 'debug' | 'info' | 'warn' | 'error', message: string) => void;

/** The log of a node. The default writes warnings and errors to `console`. */
export const createLog = ({ id, log }: Options): Log =>
  log ??
  throttledLog((level, message) => {
    if (level === 'warn' || level === 'error') console[level](`ukehi node ${id}: ${message}`);
  });

/** Settings of a node, with their defaults and ranges. */
export type Settings = Partial<Omit<Plain<Config>, 'id' | 'voters' | 'cluster' | 'encryption' | Groups>> & {
  [Group in Groups]?: Partial<Plain<Config>[Group]>;
};
type Groups = 'failure' | 'snapshots';

/** A source of encryption keys. */
export interface KeySource {
  /** Returns all available keys. Called again when the node lacks one. */
  read(): Promise<LogKey[]> | LogKey[];
  /** Native implementations of AES and HMAC, which are faster than those in the sandbox. */
  accelerator?: Accelerator;
}

/** The classes of an accelerator: see `accelerator.wit`. */
export type Accelerator = Pick<typeof accelerator, 'Cipher' | 'Mac'>;

/** The expected value of each option in words, and a function that checks it. */
const EXPECTED: { [Name in keyof Options]-?: [string, (value: unknown) => boolean] } = {
  id: ['a positive integer', isId],
  storage: [
    'a storage of openDirectory() or memoryStorage()',
    (value) => has(value, 'open', 'submit') && !!(value as Storage).snapshots,
  ],
  stateMachine: [
    'an object with apply, save and load, or with apply, capture, clear, restore and restored',
    (value) => has(value, 'apply', 'save', 'load') || has(value, 'apply', 'capture', 'clear', 'restore', 'restored'),
  ],
  network: ['a network of tcp() or memoryNetwork().connect()', (value) => has(value, 'attach', 'send')],
  voters: [
    'a list of ids, or an object with an address for each',
    (value) => typeof value === 'object' && idsOf(value as number[] | Peers).every(isId),
  ],
  cluster: [
    'a name of 1 to 255 bytes',
    (value) => typeof value === 'string' && value !== '' && encode(value, 'cluster').length < 256,
  ],
  keys: ['a key source of keyFile()', (value) => has(value, 'read')],
  witness: ['an object with read and write', (value) => has(value, 'read', 'write')],
  witnessDelayMs: ['1 to 3600000', (value) => isId(value) && (value as number) <= 3_600_000],
  settings: ['an object', (value) => typeof value === 'object' && value !== null],
  component: ['a component of compiled()', (value) => has(value, 'instantiate')],
  log: ['a function', (value) => typeof value === 'function'],
};
const REQUIRED = ['id', 'storage', 'stateMachine'];

/** Throws a `TypeError` for the first option that is missing, unknown or invalid. */
export function validateOptions(options: Options): void {
  if (typeof options !== 'object' || options === null)
    throw new TypeError(`options are ${describe(options)}: expected an object`);
  for (const name of Object.keys(options)) {
    if (!(name in EXPECTED))
      throw new TypeError(`there is no option ${name}: expected ${Object.keys(EXPECTED).join(', ')}`);
  }
  for (const [name, [expected, holds]] of Object.entries(EXPECTED)) {
    const value = options[name as keyof Options];
    const isRequired = REQUIRED.includes(name) || (name === 'component' && !bundled.load);
    if (value === undefined && !isRequired) continue;
    if (value === undefined) throw new TypeError(`${name} is missing: expected ${expected}`);
    if (!holds(value)) throw new TypeError(`${name} is ${describe(value)}: expected ${expected}`);
  }
  const { id, voters = [], network } = options;
  if (!idsOf(network?.peers ?? []).every(isId)) {
    throw new TypeError(
      `network.peers is ${describe(network!.peers)}: expected nodes by their ids, which are positive integers`,
    );
  }
  if (network && !network.peers && !options.voters) {
    throw new TypeError(
      'voters is missing: expected the ids of the initial members, because the network does not know them; or [] for a node that joins a cluster',
    );
  }
  const others = idsOf(voters).filter((voter) => voter !== id);
  if (others.length && !network) {
    throw new TypeError(
      `network is missing: expected ${EXPECTED.network[0]}, because there are other voters: ${others.join(', ')}`,
    );
  }
}

/** Creates the component's configuration from its defaults and the options. */
export function createConfig(defaults: Config, options: Options): Config {
  const { id, network, storage, cluster = 'ukehi', keys, settings = {} } = options;
  const config = merge(defaults, settings, 'settings') as Config;
  const voters = options.voters ?? network?.peers ?? [id];
  const known = storage.belongsTo && { cluster: parseClusterId(storage.belongsTo) };
  return { ...config, ...known, id: BigInt(id), voters: members(voters), ...(keys && { encryption: { cluster } }) };
}

function members(voters: number[] | Peers): Member[] {
  const address = (id: number) => (Array.isArray(voters) ? '' : (voters[id] ?? ''));
  return idsOf(voters).map((id) => ({ id: BigInt(id), address: address(id) }));
}

/** Replaces defaults by settings. The type of a default determines the type of the setting. */
function merge(defaults: object, settings: object, path: string): object {
  const merged: Record<string, unknown> = { ...defaults };
  for (const [name, value] of Object.entries(settings)) {
    const initial = merged[name];
    const field = `${path}.${name}`;
    if (value === undefined) continue;
    if (initial === undefined || ['id', 'voters', 'cluster'].includes(name))
      throw new TypeError(`there is no setting ${field}`);
    const kind = typeof initial === 'bigint' ? 'number' : typeof initial;
    const fits = typeof value === kind && (kind !== 'number' || (Number.isSafeInteger(value) && value >= 0));
    if (!fits || value === null)
      throw new TypeError(`${field} is ${describe(value)}: expected ${TYPE_NAMES[kind] ?? kind}`);
    merged[name] =
      typeof initial === 'bigint' ? BigInt(value) : kind === 'object' ? merge(initial as object, value, field) : value;
  }
  return merged;
}
const TYPE_NAMES: Record<string, string> = {
  number: 'a non-negative integer',
  boolean: 'true or false',
  object: 'an object',
};

const idsOf = (voters: number[] | Peers): number[] =>
  Array.isArray(voters) ? voters : Object.keys(voters ?? { '': '' }).map(Number);

function isId(value: unknown): boolean {
  return Number.isSafeInteger(value) && (value as number) >= 1;
}

const has = (value: unknown, ...methods: string[]): boolean =>
  methods.every((method) => typeof (value as Record<string, unknown> | undefined)?.[method] === 'function');
