/// <reference lib="esnext.disposable" preserve="true" />
/**
 * A key-value map that several processes of a machine share: one of them runs the node.
 *
 * @packageDocumentation
 */
import '../bundled/index.js';
import '../bundled/kv.js';

import { existsSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { EndedError, RejectedError } from '../errors.js';
import type { MapAccess } from '../kv/access.js';
import { MapCommands, startMap } from '../kv/key-value.js';
import { throttledLog } from '../log-throttle.js';
import { createDirectory, openDirectoryWithin } from '../node/directory.js';
import { IN_USE } from '../node/lock.js';
import { openSocketFolder, type SocketFolder } from '../node/socket-folder.js';
import type { RaftNode } from '../node.js';
import type { Options } from '../options.js';
import { expectOwner, type Owner } from '../storage.js';
import { expectFunction } from '../validate.js';
import { NotSentError, RemoteAccess } from './remote-access.js';
import { serve } from './server.js';

/** The name of the socket for requests, with the version of the protocol. */
const SOCKET = 'requests.1';
/** How long to wait for a process that has the directory, and does not answer, in milliseconds. */
const PATIENCE = 15_000;
const PAUSE = 50;

/** Creates the options of the node, except those that {@link SharedKeyValue} has. */
export type CreateOptions = () => Omit<Options, 'stateMachine' | 'storage'>;

/** A connection to the node: in this process, or in another one. */
interface Connection {
  access: MapAccess;
  node?: RaftNode;
  ended: Promise<unknown>;
  close(): Promise<void> | void;
}

/**
 * A key-value map for all processes of a machine that open the same directory. The first one runs
 * the node, and the others send it their requests. If it ends, another one takes over.
 */
export class SharedKeyValue extends MapCommands {
  readonly #shared: SharedAccess;

  private constructor(shared: SharedAccess) {
    super(shared);
    this.#shared = shared;
  }

  /**
   * Opens the map. `createOptions` is called whenever this process starts the node: networks can't
   * be used twice.
   */
  static async open(directory: string, createOptions: CreateOptions): Promise<SharedKeyValue> {
    expectFunction('createOptions', createOptions);
    const path = await createDirectory(directory);
    const shared = new SharedAccess(path, createOptions);
    try {
      await shared.connect();
    } catch (error) {
      await shared.close();
      throw error;
    }
    return new SharedKeyValue(shared);
  }

  /** The node, if this process runs it. */
  get node(): RaftNode | undefined {
    return this.#shared.node;
  }

  /**
   * Closes the map once all requests have their results. If this process runs the node, it is stopped, and another
   * one takes over.
   */
  close(): Promise<void> {
    return this.#shared.close();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.close();
  }
}

const ownerOf = ({ id, cluster = 'ukehi' }: Owner | ReturnType<CreateOptions>): Owner => ({ id, cluster });

/** Throws if a node has ended at its start. One that has stopped for good does that each time. */
async function expectRunning(node: RaftNode): Promise<void> {
  try {
    node.status();
  } catch (error) {
    await node.ended;
    throw new Error((error as Error).message, { cause: error }); // after an EndedError, requests would be repeated
  }
}

/** Access that survives the end of the process with the node. */
class SharedAccess implements MapAccess {
  /** The node, if it runs in this process. */
  node: RaftNode | undefined;
  readonly #directory: string;
  readonly #createOptions: CreateOptions;
  #folder: SocketFolder | undefined;
  /** The options for the next start. */
  #options: ReturnType<CreateOptions> | undefined;
  readonly #log = throttledLog((level, line) => {
    if (level === 'error') console.error(`ukehi: ${line}`);
  });
  /** The requests without a result, except those for changes. */
  readonly #pending = new Set<Promise<unknown>>();
  #connection: Promise<Connection> | undefined;
  #closing: Promise<void> | undefined;
  #isClosed = false;

  constructor(directory: string, createOptions: CreateOptions) {
    [this.#directory, this.#createOptions] = [directory, createOptions];
  }

  propose(command: Uint8Array, level: number): Promise<Uint8Array> {
    return this.#track(() => this.#propose(command, level));
  }

  async #propose(command: Uint8Array, level: number): Promise<Uint8Array> {
    for (;;) {
      const { access } = await this.connect();
      try {
        return await access.propose(command, level);
      } catch (error) {
        if (!(error instanceof EndedError)) throw error;
        if (!(error instanceof NotSentError)) throw new RejectedError('unknown-outcome', undefined, error.message);
      }
      await sleep(PAUSE); // another process takes over
    }
  }

  async read(query: Uint8Array): Promise<Uint8Array> {
    const reply = await this.#track(() => this.#repeat((access) => access.read(query)));
    if (!reply) throw new EndedError('the map was closed');
    return reply;
  }

  changes(query: Uint8Array, after: number, signal?: AbortSignal): Promise<Uint8Array | undefined> {
    return this.#repeat((access) => access.changes(query, after, signal));
  }

  /** Connects to the node, or starts it. */
  connect(): Promise<Connection> {
    if (this.#isClosed) return Promise.reject(new EndedError('the map was closed'));
    if (this.#connection) return this.#connection;
    const connection = this.#find();
    this.#connection = connection;
    const forget = () => {
      if (this.#connection === connection) this.#connection = this.node = undefined;
    };
    connection.then(
      ({ ended }) =>
        ended.then(() => {
          forget();
          this.#reconnect();
        }),
      forget,
    );
    return connection;
  }

  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    // Reads are repeated until there is a node.
    await Promise.race([Promise.allSettled(this.#pending), sleep(PATIENCE, undefined, { ref: false })]);
    this.#isClosed = true;
    const connection = await this.#connection?.catch(() => undefined);
    await connection?.close();
    await this.#folder?.close();
  }

  /** Carries out a request, for which {@link close} waits. */
  async #track<T>(request: () => Promise<T>): Promise<T> {
    if (this.#closing) throw new EndedError('the map was closed');
    const result = request();
    this.#pending.add(result);
    try {
      return await result;
    } finally {
      this.#pending.delete(result);
    }
  }

  /**
   * Repeats a request that changes nothing until it reaches a node. Returns `undefined` once the map
   * is closed.
   */
  async #repeat<T>(request: (access: MapAccess) => Promise<T>): Promise<T | undefined> {
    while (!this.#isClosed) {
      try {
        const connection = await this.connect();
        const result = await request(connection.access);
        if (result !== undefined) return result;
        await connection.ended; // a stopped node has no more changes, but the next one has
      } catch (error) {
        if (!(error instanceof EndedError)) throw error;
        await sleep(PAUSE);
      }
    }
    return undefined;
  }

  /** Some process has to run the node at once, even if none has a request. */
  #reconnect(): void {
    if (this.#isClosed) return;
    this.connect().catch(async (error: Error) => {
      this.#log('error', `${this.#directory}: ${error.message}`);
      await sleep(1000, undefined, { ref: false });
      this.#reconnect();
    });
  }

  async #find(): Promise<Connection> {
    this.#options ??= this.#createOptions();
    await this.#folder?.close();
    // The others of a cluster have the data of a lost directory. A single node would begin with an empty map.
    if (this.#folder && !this.#options.network && !existsSync(this.#directory))
      throw new Error(`${this.#directory} was removed: mount its disk again, or restore a backup`);
    this.#folder = await openSocketFolder(await createDirectory(this.#directory));
    const socket = `${this.#folder.path}/${SOCKET}`;
    for (const end = Date.now() + PATIENCE; ; await sleep(PAUSE * Math.random())) {
      this.#options ??= this.#createOptions();
      const remote = await RemoteAccess.connect(socket);
      if (remote) return this.#use(remote, ownerOf(this.#options));
      try {
        return await this.#start(socket, this.#options);
      } catch (error) {
        // Another process has the directory, and will soon listen.
        if ((error as { code?: string }).code !== IN_USE || Date.now() > end) throw error;
      }
    }
  }

  #use(remote: RemoteAccess, expected: Owner): Connection {
    try {
      expectOwner(this.#directory, remote.owner!, expected); // otherwise, this process could not take over
    } catch (error) {
      remote.close();
      throw error;
    }
    return { access: remote, ended: remote.ended, close: () => remote.close() };
  }

  async #start(socket: string, options: ReturnType<CreateOptions>): Promise<Connection> {
    const storage = await openDirectoryWithin(this.#directory, PAUSE);
    this.#options = undefined; // networks can't be used twice
    const { node, access } = await startMap({ ...options, storage }).catch(async (error) => {
      await storage.close?.(); // the next attempt opens it again
      throw error;
    });
    await expectRunning(node);
    const server = await serve(socket, ownerOf(options), access).catch(async (error) => {
      await node.stop();
      throw error;
    });
    this.node = node;
    const ended = node.ended.then(() => server.close());
    return {
      access,
      node,
      ended,
      async close() {
        await server.drain();
        await node.stop();
        await ended;
      },
    };
  }
}
