// A node as applications use it: its start, its requests, its ticks and its end.

import type { LogKey } from '../component/interfaces/amaters-cluster-keys.js';
import type { MembershipChange, NodeStatus, SessionStamp } from '../component/interfaces/amaters-cluster-node.js';
import type { RaftNode as Component, ImportObject } from '../component/raft.js';

import { type Bytes, encodeCopy } from './bytes.js';
import { EndedError } from './errors.js';
import { EventListeners, type Events } from './events.js';
import { imports } from './imports.js';
import { InputQueue } from './input-queue.js';
import { bundled, type Compiled } from './load.js';
import { queueMacrotask } from './macrotask.js';
import type { MemberInfo } from './network.js';
import { formatClusterId, type Plain, plain } from './numbers.js';
import { createLog, type Log, type Options, validateOptions } from './options.js';
import { PanicMonitor } from './panics.js';
import { type PendingRequest, PendingRequests } from './pending-requests.js';
import { recover } from './recovery.js';
import { release, reserve } from './reservations.js';
import { Session } from './session.js';
import { StallMonitor, warnIfStalled } from './stall-monitor.js';
import { adaptStateMachine, type ComponentStateMachine } from './state-machine.js';
import { expectFunction, expectString, expectUint8Array, expectWholeNumber } from './validate.js';
import { sendRequest, type WitnessExports, type WitnessStatus, witnessStatus } from './witness.js';

export type { Events };

type Exports = Component['node'];

/** The result of a command. */
export interface Outcome {
  /** The index of the command's log entry. */
  index: number;
  /** The result of the state machine's `apply`. */
  result: Bytes;
}

/** The state of a node. */
export type Status = Plain<Omit<NodeStatus, 'cluster'>> & {
  /** The id of the cluster, 32 hexadecimal digits. Zeros until it is known. */
  cluster: string;
  /** The state of the witness, if this node or its cluster has one. */
  witness?: WitnessStatus;
};

/** A running node. */
export class RaftNode {
  /** The id of this node. */
  readonly id: number;
  /** The current leader, if it is known. */
  leader: number | undefined;
  /** The latest known term. */
  term = 0;
  /** The current members of the cluster. */
  members: MemberInfo[] = [];
  readonly #options: Options;
  readonly #ended: Promise<EndedError | undefined>;
  /**
   * Whether the application observes `ended`, or learned of the failure from a request. If not, the
   * failure is thrown as an uncaught exception.
   */
  #isObserved = false;
  readonly #panics: PanicMonitor;
  readonly #log: Log;
  #machine!: ComponentStateMachine;
  readonly #disk: StallMonitor;
  #exports!: Exports;
  #witnessExports: WitnessExports | undefined;
  #timer: ReturnType<typeof setInterval> | undefined;
  #isTickScheduled = false;
  /**
   * Whether a call of the component is in progress. Callbacks run within it, and must not call the
   * component again.
   */
  #isInCall = false;
  #end: EndedError | undefined;
  #resolveEnded!: (reason: EndedError | undefined) => void;

  readonly #requests = new PendingRequests();
  readonly #listeners = new EventListeners();
  readonly #input = new InputQueue();

  /**
   * Starts a node, which joins its cluster immediately.
   *
   * @throws {TypeError} An option is missing, unknown or of the wrong type.
   * @throws {StartError} A setting is out of range, or the storage holds invalid data.
   */
  static async start(options: Options): Promise<RaftNode> {
    validateOptions(options);
    reserve(options);
    const node = new RaftNode(options);
    try {
      node.#machine = adaptStateMachine(options.stateMachine);
      await node.#start(options.component ?? (await bundled.load!()));
    } catch (error) {
      await node.#close(new EndedError('the node did not start', { cause: error }));
      throw error;
    }
    return node;
  }

  private constructor(options: Options) {
    this.#options = options;
    this.#panics = new PanicMonitor(createLog(options));
    this.#log = this.#panics.log;
    this.#disk = new StallMonitor('storage.submit()', this.#log);
    this.id = options.id;
    this.#ended = new Promise((resolve) => {
      this.#resolveEnded = resolve;
    });
  }

  /**
   * Resolves when the node has ended: with the error, or with `undefined` after `stop()`. If the
   * application does not use this property, and no request fails, the error is thrown as an
   * uncaught exception, which ends the process.
   */
  get ended(): Promise<EndedError | undefined> {
    this.#isObserved = true;
    return this.#ended;
  }

  /** Whether this node is the leader, as far as it knows. */
  get isLeader(): boolean {
    return this.leader === this.id;
  }

  /** Resolves once there is a leader. A new cluster needs all of its initial members for that. */
  async ready(): Promise<void> {
    this.#isObserved = true;
    if (this.#end) throw this.#end;
    if (this.leader !== undefined) return;
    const end = await new Promise<EndedError | undefined | void>((resolve) => {
      const off = this.on('leader', ({ leader }) => {
        if (leader !== undefined) {
          off();
          resolve();
        }
      });
      void this.#ended.then(() => resolve(this.#end));
    });
    if (end) throw end;
  }

  /**
   * Replicates a command, and resolves once it is committed and applied on this node. All nodes
   * accept commands, not only the leader.
   *
   * With a session, a command that is proposed again with the same sequence number is applied only
   * once.
   *
   * @throws {RejectedError} The command was not carried out. After `unknown-outcome`, it may have
   *   been.
   * @throws {EndedError} The node has ended in the meantime. The command may have been carried out.
   */
  async propose(command: Uint8Array | string, session?: Plain<SessionStamp>): Promise<Outcome> {
    const proposal = {
      command: encodeCopy(command, 'the command'),
      ...(session && { session: toSessionStamp(session) }),
    };
    this.#input.reserve(proposal.command.length);
    return this.#request((token) => this.#input.propose({ token, ...proposal }), undefined, true);
  }

  /**
   * Calls `query` once the state includes all writes that were acknowledged before this call, and
   * resolves with its result. Reads are linearizable.
   *
   * @throws {RejectedError} No leader confirmed the read in time.
   */
  async read<T>(query: () => T): Promise<T> {
    return this.#request((token) => this.#input.read(token), expectFunction('query', query));
  }

  /**
   * Creates a session, which repeats commands until their outcome is known, and has each applied
   * once. It expires after `timeoutMs` without a command, and opens again at the next one.
   */
  session({ timeoutMs = 60_000 } = {}): Session {
    expectWholeNumber('timeoutMs', timeoutMs);
    return new Session(this, timeoutMs);
  }

  /**
   * Opens a client session, and returns its id, for programs that number their commands themselves:
   * see {@link session}. The session expires after `timeoutMs` without a command.
   */
  async openSession(timeoutMs: number): Promise<number> {
    const change = { tag: 'open' as const, val: expectWholeNumber('timeoutMs', timeoutMs) };
    const { index } = await this.#call<Outcome>((exports, token) => exports.session([{ token, change }]));
    return index;
  }

  /** Closes a session of {@link openSession}. */
  async closeSession(session: number): Promise<void> {
    const change = { tag: 'close' as const, val: expectWholeNumber('session', session) };
    await this.#call<Outcome>((exports, token) => exports.session([{ token, change }]));
  }

  /**
   * Transfers leadership, by default to the most up-to-date voter. Only the leader accepts this.
   */
  async transfer(to?: number): Promise<void> {
    const successor = to === undefined ? undefined : expectWholeNumber('to', to);
    return this.#call((exports, token) => exports.transfer(token, successor));
  }

  /** Adds a voter once it has caught up with the log. Only the leader accepts this. */
  async addVoter(id: number, address = ''): Promise<void> {
    return this.#changeMembership({
      tag: 'add-voter',
      val: { id: expectWholeNumber('id', id), address: expectString('address', address) },
    });
  }

  /** Adds a learner, which receives the log but does not vote. Only the leader accepts this. */
  async addLearner(id: number, address = ''): Promise<void> {
    return this.#changeMembership({
      tag: 'add-learner',
      val: { id: expectWholeNumber('id', id), address: expectString('address', address) },
    });
  }

  /** Removes a member. Only the leader accepts this. */
  async remove(id: number): Promise<void> {
    return this.#changeMembership({ tag: 'remove', val: expectWholeNumber('id', id) });
  }

  /** Takes a snapshot, and resolves when it is durable. */
  takeSnapshot(): Promise<void> {
    return this.#call((exports, token) => exports.takeSnapshot(token));
  }

  /**
   * Makes all nodes encrypt the log with a later version of the key. Only the leader accepts this.
   */
  async rotateKey(version: number): Promise<void> {
    expectWholeNumber('version', version);
    return this.#call((exports, token) => exports.rotateKey(token, version));
  }

  /** The status of the node. Can't be called from within `apply` or other callbacks of the node. */
  status(): Status {
    if (this.#end) throw this.#end;
    if (this.#isInCall) {
      throw new Error(
        'status() was called within a callback of the node, such as apply() or read(): call it afterwards',
      );
    }
    const { cluster, ...status } = this.#exports.status();
    const witness = witnessStatus(this.#witnessExports);
    return { ...plain(status), cluster: formatClusterId(cluster), ...(witness && { witness }) };
  }

  /** Subscribes to an event. Returns a function that unsubscribes. */
  on<Kind extends keyof Events>(kind: Kind, listener: (event: Events[Kind]) => void): () => void {
    return this.#listeners.on(kind, listener);
  }

  /**
   * Stops the node. By default, a leader transfers its leadership first. Resolves when the storage
   * is closed.
   */
  async stop({ handOver = true } = {}): Promise<void> {
    if (handOver && this.isLeader && this.members.length > 1) await this.transfer().catch(() => {});
    await this.#close(new EndedError('the node was stopped'), true);
  }

  async #start(compiled: Compiled): Promise<void> {
    const { storage, network, keys, cluster = 'ukehi' } = this.#options;
    const loadedKeys = (await warnIfStalled('keys.read()', keys?.read(), this.#log)) ?? [];
    const stored = await warnIfStalled('storage.open()', storage.open({ id: this.id, cluster }), this.#log);
    // A generator can be read only once, but a damaged snapshot takes another attempt.
    const journal = 'next' in stored ? [...stored] : stored;
    const instantiate = () => compiled.instantiate(this.#imports(loadedKeys));
    const instance = await recover(this.#options, journal, instantiate, this.#panics);
    [this.#exports, this.#witnessExports] = [instance.node, instance.witness];
    storage.watchSpace?.((isFull) => this.#later((exports) => exports.diskSpace(isFull)));
    await warnIfStalled(
      'network.attach()',
      network?.attach({
        id: this.id,
        cluster,
        encrypted: !!keys,
        receive: (sender, envelope) => {
          this.#input.receive({
            sender: expectWholeNumber('sender', sender),
            envelope: expectUint8Array('envelope', envelope),
          });
          this.#scheduleTick();
        },
        log: this.#log,
        addressStore: storage.addressStore,
      }),
      this.#log,
    );
    this.#timer = setInterval(() => {
      this.#disk.check();
      this.#tick();
    }, 10);
    this.#tick();
  }

  #imports(keys: LogKey[]): ImportObject {
    return imports({
      options: this.#options,
      log: this.#log,
      machine: this.#machine,
      keys,
      disk: this.#disk,
      persisted: (ticket) => {
        this.#input.persisted(ticket);
        this.#scheduleTick();
      },
      later: (call) => this.#later(call),
      settle: (token, value) => this.#settle(token, (request) => request.resolve(value)),
      reject: (token, error) => this.#settle(token, (request) => request.reject(error)),
      leader: (term, leader) => {
        this.term = term;
        this.leader = leader;
        this.#listeners.emit('leader', { term, leader });
      },
      members: (members) => {
        this.members = members;
        this.#listeners.emit('members', { members });
      },
      cluster: (id) => {
        const { storage } = this.#options;
        const cluster = formatClusterId(id);
        if (storage.belongsTo !== cluster)
          Promise.resolve(storage.remember?.(cluster)).catch((error) => this.#fail(error));
      },
      emit: (kind, event) => this.#listeners.emit(kind, event),
      fail: (error) => this.#fail(error),
    });
  }

  #changeMembership(change: MembershipChange): Promise<void> {
    return this.#call((exports, token) => exports.changeMembership(token, change));
  }

  #call<T = void>(call: (exports: Exports, token: bigint) => void): Promise<T> {
    return this.#request((token) => this.#input.call((exports) => call(exports, token)));
  }

  #request<T>(queue: (token: bigint) => void, then?: () => T, isCommand = false): Promise<T> {
    if (this.#end) {
      this.#isObserved = true;
      return Promise.reject(this.#end);
    }
    const answer = this.#requests.add(queue, then, isCommand);
    this.#scheduleTick();
    return answer;
  }

  #settle(token: bigint, how: (request: PendingRequest) => void): void {
    const request = this.#requests.take(token);
    if (request?.isCommand && this.#input.commandSettled()) this.#scheduleTick();
    if (request) how(request);
  }

  #later(call: (exports: Exports) => void): void {
    this.#input.call(call);
    this.#scheduleTick();
  }

  #scheduleTick(): void {
    if (this.#isTickScheduled || this.#end) return;
    this.#isTickScheduled = true;
    queueMacrotask(() => {
      this.#isTickScheduled = false;
      this.#tick();
    });
  }

  /**
   * Passes all input to the component. Only this method calls the exports of a running component.
   */
  #tick(): void {
    if (this.#end || !this.#timer) return;
    this.#isInCall = true;
    try {
      this.#input.passTo(this.#exports);
      const { witness } = this.#options;
      if (witness) sendRequest(this.#witnessExports!, witness, (call) => this.#later(call));
    } catch (error) {
      this.#fail(error);
    } finally {
      this.#isInCall = false;
    }
  }

  #fail(error: unknown): void {
    if (this.#end) return;
    const cause = this.#panics.toError(error);
    this.#log('error', `the node has ended: ${cause.message}`);
    this.#isObserved ||= this.#requests.size > 0;
    const end = new EndedError(`the node has ended: ${cause.message}`, { cause });
    void this.#close(end).then(() => {
      if (!this.#isObserved)
        setTimeout(() => {
          throw end;
        });
    });
  }

  async #close(end: EndedError, inOrder = false): Promise<void> {
    if (this.#end) return void (await this.#ended);
    this.#end = end;
    clearInterval(this.#timer);
    this.#requests.rejectAll(end);
    const { network, storage, stateMachine } = this.#options;
    const close = async (name: string, part: { close?(): Promise<void> | void } | undefined) =>
      warnIfStalled(`${name}.close()`, part?.close?.(), this.#log);
    await Promise.allSettled([close('network', network), close('storage', storage)]);
    release(storage, network, stateMachine);
    this.#resolveEnded(inOrder ? undefined : end);
  }
}

const toSessionStamp = ({ session, sequence, acknowledged }: Plain<SessionStamp>): SessionStamp => ({
  session: expectWholeNumber('session.session', session),
  sequence: expectWholeNumber('session.sequence', sequence),
  acknowledged: expectWholeNumber('session.acknowledged', acknowledged),
});
