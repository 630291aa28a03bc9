import { createServer, type Server, type Socket } from 'node:net';
import { setImmediate, setTimeout as sleep } from 'node:timers/promises';
import { throttledLog } from '../log-throttle.js';
import type { Configuration, LocalNode, MemberInfo, Network, Peers } from '../network.js';
import { describe, expectOptions } from '../validate.js';
import { expectAddress, isLocal, listen, parse } from './address.js';
import { AddressTable } from './address-table.js';
import { Presence } from './admission.js';
import { Certificates } from './certificates.js';
import { Connection, type Route } from './connection.js';
import { type TlsOptions, validateTlsOptions } from './identity.js';
import { closeGracefully, parseStream } from './stream-parser.js';
import {
  type Hello,
  hello,
  KEEP_ALIVE,
  type Lane,
  NO_CLUSTER,
  REFUSED,
  readFrames,
  readHello,
  reply,
  TWO_KEEP_ALIVES,
} from './wire.js';

/** Options of {@link tcp}. */
export interface TcpOptions {
  /** The address on which this node listens, `host:port` (default: its address in `peers`). */
  listen?: string;
  /**
   * The `host:port` of each initial member, including this node, as the others reach it. An address
   * that has changed since the last start replaces the one in the log.
   */
  peers: Peers;
  /**
   * The certificate of this node. With it, connections are encrypted, and peers are authenticated.
   * All nodes of a cluster need certificates, or none.
   */
  tls?: TlsOptions;
  /**
   * Allows the node to listen on addresses other than loopback without `tls`. Anybody who reaches
   * the port can then read and change all data.
   */
  insecure?: boolean;
}

/** The timeouts of an idle connection and of a handshake, in milliseconds. */
const IDLE_TIMEOUT = 30_000;
const HANDSHAKE_TIMEOUT = 5_000;
/** The most connections in their handshake. A new one replaces the oldest. */
const MAX_HANDSHAKES = 64;
/** The most nodes outside of the membership that may connect. */
const MAX_NON_MEMBERS = 16;
/** How often the decision about a caller that waits is made again, in milliseconds. */
const ADMISSION_INTERVAL = 20;
/** The pause after the addresses could not be stored, in milliseconds. The usual cause is a full disk. */
const STORE_AGAIN = 5_000;

/**
 * Connects nodes over TCP. It is compatible with `ukehi start`, so nodes of both kinds can form a
 * cluster.
 *
 * Without `tls`, peers are not authenticated, and the node listens only on loopback, unless
 * `insecure` is set.
 */
export function tcp(options: TcpOptions): Network {
  const { listen, peers, tls } = options ?? {};
  if (listen !== undefined) expectAddress('listen', listen);
  expectOptions('tcp()', options ?? {}, ['listen', 'peers', 'tls', 'insecure']);
  if (typeof peers !== 'object' || peers === null) {
    throw new TypeError(`peers is ${describe(peers)}: expected all nodes by their ids, each with its host:port`);
  }
  for (const [id, address] of Object.entries(peers)) expectAddress(`peers[${id}]`, address);
  if (tls !== undefined) validateTlsOptions(tls);
  if (tls && options.insecure) throw new TypeError('insecure is true: it cannot be combined with tls');
  return new Tcp(options);
}

class Tcp implements Network {
  readonly peers: Peers;
  readonly #options: TcpOptions;
  #addresses!: AddressTable;
  /** The table that the next start would find. `undefined` after a failed write. */
  #stored: string | undefined = '{}';
  /** The members other than this node. */
  #members = new Set<number>();
  #configuration: Configuration = { version: 0, clusterId: NO_CLUSTER };
  /** Outgoing connections, by node and lane. They only send. */
  readonly #connections = new Map<string, Connection>();
  /** Incoming connections whose handshake is not complete, by their remote address. */
  readonly #handshakes = new Map<string, Socket>();
  /** Incoming connections, by node and lane. They only receive. */
  readonly #accepted = new Map<string, Socket>();
  /** When each peer last sent more than a keep-alive, by `performance.now()`. */
  readonly #heard = new Map<number, number>();
  readonly #presences = new Map<number, Presence>();
  #startedAt = 0;
  #isRunning = false;
  #server: Server | undefined;
  #certificates: Certificates | undefined;
  #node!: LocalNode;
  /** The address on which this node listens. */
  #own = '';

  constructor(options: TcpOptions) {
    this.peers = options.peers;
    this.#options = options;
  }

  async attach(node: LocalNode): Promise<void> {
    if (this.#node) throw new Error('this network was made for an earlier start: call tcp() for each');
    const { listen: own = this.peers[node.id], tls, insecure } = this.#options;
    const address = expectAddress(`peers[${node.id}]`, own);
    this.#own = own!;
    const log = throttledLog(node.log);
    this.#node = { ...node, log };
    if (!tls && !insecure && !(await isLocal(address))) throw new Error(`listen is ${own}, ${HOW_TO_USE_TLS}`);
    if (tls)
      this.#certificates = await Certificates.open(tls, this.#node, (socket, sender) => this.#accept(socket, sender));
    const configured = this.#others(Object.entries(this.peers).map(([id, address]) => ({ id: Number(id), address })));
    this.#addresses = await this.#restore(configured);
    this.#members = new Set(configured.keys());
    this.#startedAt = performance.now();
    const server = createServer((socket) => this.#startHandshake(socket));
    await listen(server, address);
    server.on('error', (error) => log('error', `${own}: ${error.message}`));
    [this.#server, this.#isRunning] = [server, true];
    this.#update();
  }

  send(to: number, envelope: Uint8Array): void {
    this.#connectionTo(to, 0)?.send(envelope);
  }

  sendBulk(to: number, envelope: Uint8Array): void {
    this.#connectionTo(to, 1)?.send(envelope);
  }

  /** A caller that does not name the configuration has a log, whose version is not known. */
  setMembers(members: MemberInfo[], configuration = { ...this.#configuration, version: Infinity }): void {
    if (!this.#isRunning) return;
    const others = this.#others(members);
    if (configuration.version) {
      const reported = this.#configuration.version ? this.#addresses.disagreements().flat() : [];
      this.#addresses.setLogged(others);
      for (const [level, message] of this.#addresses.disagreements())
        if (!reported.includes(message)) this.#node.log(level, message);
    }
    [this.#members, this.#configuration] = [new Set(others.keys()), configuration];
    this.#update();
  }

  async close(): Promise<void> {
    this.#certificates?.close();
    this.#isRunning = false; // prevents new connections
    for (const connection of this.#connections.values()) connection.close();
    for (const socket of [...this.#handshakes.values(), ...this.#accepted.values()]) socket.destroy();
    await new Promise((closed) => (this.#server ? this.#server.close(closed) : closed(undefined)));
  }

  #others(nodes: { id: number; address: string }[]): Map<number, string> {
    return new Map(nodes.filter(({ id }) => id !== this.#node.id).map(({ id, address }) => [id, address]));
  }

  /** Reads the table of the last start. A node can start without it, so a damaged one counts as missing. */
  async #restore(configured: Map<number, string>): Promise<AddressTable> {
    const { addressStore, log } = this.#node;
    try {
      const stored = await addressStore?.read();
      if (stored !== undefined) {
        this.#stored = stored;
        return AddressTable.restore(stored, configured);
      }
    } catch (error) {
      log('warn', `the stored addresses of the peers can't be read (${error}): they are learned again`);
    }
    return new AddressTable(configured, addressStore ? 'unknown' : 'logged');
  }

  async #store(): Promise<void> {
    const table = this.#addresses.toStore();
    if (!this.#isRunning || !this.#configuration.version || table === this.#stored) return;
    this.#stored = table;
    try {
      await this.#node.addressStore?.write(table);
    } catch (error) {
      this.#node.log('warn', `the addresses of the peers can't be stored (${error}): a restart would forget new ones`);
      this.#stored = undefined;
      void sleep(STORE_AGAIN, undefined, { ref: false }).then(() => this.#store());
    }
  }

  /** Follows a change of members, addresses or connections: forgets former peers, dials, and stores. */
  #update(): void {
    if (!this.#isRunning) return;
    this.#addresses.forgetOthers((id) => this.#isPeer(id));
    for (const known of [this.#heard, this.#presences])
      for (const id of known.keys()) if (!this.#isPeer(id)) known.delete(id);
    for (const [key, connection] of this.#connections) {
      if (this.#isPeer(connection.to)) connection.followRoute();
      else if (this.#connections.delete(key)) connection.close();
    }
    // Also without envelopes: from lane 0, a member learns where this node is, and that it is running.
    for (const id of this.#members) this.#connectionTo(id, 0);
    void this.#store();
  }

  #connectionTo(to: number, lane: Lane): Connection | undefined {
    const key = `${to}/${lane}`;
    if (!this.#connections.has(key) && this.#isRunning && this.#isPeer(to))
      this.#connections.set(key, new Connection(to, lane, this.#route(to, lane), this.#certificates, this.#node.log));
    return this.#connections.get(key);
  }

  #route(to: number, lane: Lane): Route {
    const { id: sender, cluster, encrypted } = this.#node;
    const own = { sender, receiver: to, lane, encrypted, cluster, address: this.peers[sender] ?? this.#own };
    // Lane 1 opens only where lane 0 is open: the peer tells this node from a second process by that one.
    const addresses = () =>
      lane
        ? [this.#connectionTo(to, 0)?.reachedAt ?? '']
        : this.#addresses.addresses(to, performance.now() - this.#startedAt);
    return {
      addresses: () => addresses().filter((address) => parse(address)),
      hello: () => hello({ ...own, clusterId: this.#configuration.clusterId }),
      heardAt: () => this.#heard.get(to) ?? 0,
      accepted: (address) => {
        this.#addresses.answeredAt(to, address);
        this.#update();
      },
      refused: (address) => this.#addresses.refusedAt(to, address),
    };
  }

  /**
   * Starts the handshake of an incoming connection. With certificates, TLS authenticates the peer
   * first.
   */
  #startHandshake(socket: Socket): void {
    const handshakes = this.#handshakes.set(remoteOf(socket), socket);
    if (handshakes.size > MAX_HANDSHAKES) handshakes.values().next().value!.destroy();
    this.#monitor(socket);
    if (this.#certificates) this.#certificates.accept(socket, reply(REFUSED.plain, this.#node.id));
    else this.#accept(socket);
  }

  /** Receives envelopes from a peer. `proven` is its id according to its certificate. */
  #accept(socket: Socket, proven?: number): void {
    if (proven !== undefined) this.#monitor(socket);
    parseStream(socket, this.#receive(socket, proven));
  }

  *#receive(socket: Socket, proven: number | undefined): Generator<number, never, Buffer> {
    const { id, receive, log } = this.#node;
    const admits = (sender: number) => {
      if (proven !== undefined && proven !== sender) return REFUSED.certificate;
      return sender === id || !this.#hasRoomFor(sender) ? REFUSED.noRoom : 0;
    };
    const caller = yield* readHello({ ...this.#node, admits }, (refusal) => socket.write(refusal));
    let isAccepted = false;
    const answer = (code: number) => {
      isAccepted = !code;
      socket.write(reply(code, id));
      if (code) closeGracefully(socket);
    };
    const { sender, clusterId } = caller;
    const own = this.#configuration;
    if (clusterId === own.clusterId || [clusterId, own.clusterId].includes(NO_CLUSTER)) {
      void this.#admit(socket, caller, answer);
    } else {
      log(
        'warn',
        `node ${sender} at ${JSON.stringify(caller.address)} was refused: it belongs to another cluster of the same name, ${clusterId}, and this node to ${own.clusterId}. Compare the addresses`,
      );
      // A node that has begun its cluster alone may have lost its disk, which the component tells
      // from the envelopes. The caller does not become a peer, and gets no answers.
      const hasBegunAlone = own.version === 1 && !this.#members.size;
      answer(hasBegunAlone ? 0 : REFUSED.anotherCluster);
      if (hasBegunAlone) void sleep(HANDSHAKE_TIMEOUT / 2, undefined, { ref: false }).then(() => socket.destroy());
    }
    return yield* readFrames((payload) => isAccepted && receive(sender, payload));
  }

  /** Answers a caller once it is known whether it is the node that it names, or a second process. */
  async #admit(socket: Socket, caller: Hello, answer: (code: number) => void): Promise<void> {
    const { sender, lane, address } = caller;
    const since = performance.now();
    const isConnected = () => this.#accepted.has(`${sender}/0`);
    const decide = (now: number) => {
      const hasOtherAddress = this.#addresses.isOtherAddress(sender, address);
      if (lane && !hasOtherAddress) return 'accept'; // a sender opens lane 1 only beside lane 0
      return this.#presenceOf(sender).admit({ address, hasOtherAddress, since }, isConnected(), now);
    };
    let admission = !lane && isConnected() ? 'wait' : decide(since);
    while (admission === 'wait') {
      // This process may have been paused. So silence counts only up to a moment after which the
      // sockets were read.
      const now = performance.now();
      await sleep(ADMISSION_INTERVAL);
      await setImmediate();
      if (!socket.writable || !this.#isRunning) return void socket.destroy(); // the caller has given up
      admission = decide(now);
    }
    if (admission === 'accept') {
      answer(0);
      return this.#enter(socket, caller);
    }
    answer(REFUSED.secondProcess);
    this.#node.log(
      'warn',
      `a second process that calls itself node ${sender}, at ${JSON.stringify(address)}, was refused, because that node is in use elsewhere. If it runs on a copy of a node's directory, stop it`,
    );
  }

  /** Registers an accepted connection. It replaces an earlier one of the same peer and lane. */
  #enter(socket: Socket, { sender, lane, address }: Hello): void {
    socket.setTimeout(IDLE_TIMEOUT);
    this.#handshakes.delete(remoteOf(socket));
    const key = `${sender}/${lane}`;
    this.#accepted.get(key)?.destroy();
    this.#accepted.set(key, socket);
    const presence = this.#presenceOf(sender);
    this.#heard.set(sender, performance.now());
    socket.on('data', (bytes: Buffer) => {
      const now = performance.now();
      if (!lane) presence.hear(now, TWO_KEEP_ALIVES.equals(bytes.subarray(0, TWO_KEEP_ALIVES.length)));
      // A keep-alive does not show that this node's envelopes arrive.
      if (!KEEP_ALIVE.equals(bytes)) this.#heard.set(sender, now);
    });
    socket.on('close', () => {
      if (this.#accepted.get(key) === socket) this.#accepted.delete(key);
      this.#update();
    });
    if (lane) return;
    presence.connect(performance.now());
    this.#addresses.setAnnounced(sender, address);
    const outgoing = this.#connections.get(key);
    if (outgoing) outgoing.seenAt = address;
    this.#update();
  }

  #presenceOf(node: number): Presence {
    if (!this.#presences.has(node)) this.#presences.set(node, new Presence(this.#startedAt));
    return this.#presences.get(node)!;
  }

  #monitor(socket: Socket): void {
    const remote = remoteOf(socket);
    const { remoteAddress } = socket;
    socket.setTimeout(HANDSHAKE_TIMEOUT, () => socket.destroy());
    socket.on('close', () => this.#handshakes.delete(remote));
    socket.on('error', ({ syscall, message }: NodeJS.ErrnoException) =>
      this.#node.log(syscall ? 'info' : 'warn', `a connection from ${remoteAddress} has ended: ${message}`),
    );
  }

  /** A node that is not a member may wait for an answer, so it is a peer until it disconnects. */
  #isPeer(node: number): boolean {
    return this.#members.has(node) || this.#accepted.has(`${node}/0`) || this.#accepted.has(`${node}/1`);
  }

  /** Limits nodes that are not members. They may be about to join. */
  #hasRoomFor(node: number): boolean {
    const connected = new Set([...this.#accepted.keys()].map((key) => parseInt(key, 10)));
    return (
      this.#members.has(node) ||
      connected.has(node) ||
      [...connected].filter((id) => !this.#members.has(id)).length < MAX_NON_MEMBERS
    );
  }
}

const HOW_TO_USE_TLS = `where other machines reach this node: expected certificates. Make them once, and give each node its own:
    npx ukehi cert create certs 1=HOST 2=HOST 3=HOST
    tcp({ …, tls: { ca: 'ca.pem', cert: 'node-1.pem', key: 'node-1.key' } })
  or listen at 127.0.0.1. On a private network, \`insecure: true\` works without certificates: anybody who reaches the port can then read and change all data`;

/** Identifies a connection before the handshake, both for TLS and the TCP socket below it. */
const remoteOf = ({ remoteAddress, remotePort }: Socket): string => `${remoteAddress} ${remotePort}`;
