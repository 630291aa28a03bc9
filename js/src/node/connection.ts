import { connect, type Socket } from 'node:net';

import type { LocalNode } from '../network.js';
import { parse } from './address.js';
import { type Certificates, explain } from './certificates.js';
import { parseStream } from './stream-parser.js';
import { frame, KEEP_ALIVE, type Lane, REFUSED, readReply, TWO_KEEP_ALIVES } from './wire.js';

/**
 * The interval of keep-alive frames in each lane, in milliseconds. By those of lane 0, the peer tells
 * this node from a second process.
 */
const KEEP_ALIVE_INTERVAL = [500, 10_000] as const;
/** The timeout of a handshake, and the delay before a reconnect, in milliseconds. */
const HANDSHAKE_TIMEOUT = 5_000;
const RECONNECT_DELAY = 100;
/**
 * How long an attempt to connect waits for an answer before another one is made, in milliseconds.
 */
const REDIAL_INTERVAL = 200;
/**
 * How long a peer may leave envelopes without any answer before it gets a new connection, in
 * milliseconds: for most envelopes, and for bulk data. After a broken link is restored, the
 * operating systems would wait several seconds until they repeat what was sent on the old one.
 */
const MAX_SILENCE = [1_000, 10_000] as const;
/**
 * The peer must also have left more than this many envelopes unanswered. After a pause of this
 * process, its answers may not have been read yet.
 */
const MAX_UNANSWERED = 5;
/**
 * The most bytes buffered for a peer. Further envelopes are dropped: the node repeats what matters.
 */
const MAX_BUFFERED = 64 << 20;
/**
 * A peer that is unreachable for less than this is not reported as a warning, because nodes start
 * one after the other.
 */
const UNREACHABLE_WARNING = 10_000;

/** What a connection needs from its network. */
export interface Route {
  /** The addresses of the peer, in the order in which to try them. */
  addresses(): string[];
  hello(): Buffer;
  /** When the peer last sent more than a keep-alive, by `performance.now()`. */
  heardAt(): number;
  /** Called when the peer has accepted a connection. */
  accepted(address: string): void;
  /** Called when the peer has refused this node as a second process. */
  refused(address: string): void;
}

/** A connection to a peer. It tries the peer's addresses in turn, and reconnects automatically. */
export class Connection {
  /** The address of the open connection. */
  reachedAt: string | undefined;
  /** An address at which the peer was just seen. The next attempt goes there. */
  seenAt: string | undefined;
  /** The address of the latest attempts, and the first one of the route. */
  #dialled = '';
  #preferred: string | undefined;
  /** The open connection. */
  #socket: Socket | undefined;
  /** Connections that are not open yet. */
  readonly #attempts = new Set<Socket>();
  #redial: ReturnType<typeof setInterval> | undefined;
  #isClosed = false;
  #disconnectedAt = Date.now();
  /** When the first envelope was sent after the last sign of life, and how many since. */
  #waitsSince = 0;
  #unanswered = 0;
  #maxSilence: number;

  constructor(
    readonly to: number,
    readonly lane: Lane,
    readonly route: Route,
    readonly certificates: Certificates | undefined,
    readonly log: LocalNode['log'],
  ) {
    this.#maxSilence = MAX_SILENCE[lane];
    [this.#preferred] = route.addresses();
    this.#dial();
  }

  send(envelope: Uint8Array): void {
    const socket = this.#socket;
    if (!socket || socket.writableLength > MAX_BUFFERED) return;
    this.#replaceIfSilent();
    // Combines all envelopes of one tick into one write.
    if (!socket.writableCorked) {
      socket.cork();
      process.nextTick(() => socket.uncork());
    }
    socket.write(frame(envelope));
    socket.write(envelope);
  }

  /** Moves to the first address of the route, if that has changed. */
  followRoute(): void {
    const [preferred] = this.route.addresses();
    if (!preferred || preferred === this.#preferred) return;
    this.#preferred = preferred;
    if (preferred === (this.reachedAt ?? this.#dialled)) return;
    this.seenAt = preferred;
    this.#disconnect();
    this.#dial();
  }

  close(): void {
    this.#isClosed = true;
    this.#disconnect();
    this.#keepOnly(undefined);
  }

  #disconnect(): void {
    if (!this.#socket) return;
    this.#socket.destroy();
    [this.#socket, this.reachedAt, this.#disconnectedAt] = [undefined, undefined, Date.now()];
  }

  #replaceIfSilent(): void {
    const now = performance.now();
    if (this.route.heardAt() > this.#waitsSince) {
      [this.#waitsSince, this.#unanswered, this.#maxSilence] = [now, 0, MAX_SILENCE[this.lane]];
    } else if (++this.#unanswered > MAX_UNANSWERED && now - this.#waitsSince > this.#maxSilence) {
      if (!this.#attempts.size) this.#dial();
    }
  }

  /**
   * Connects to the next address. While there is no answer, a second attempt is repeated, so that a
   * restored link is noticed soon. The first one continues, in case the round trip is long.
   */
  #dial(): void {
    if (this.#isClosed) return;
    this.#keepOnly(undefined);
    const addresses = this.route.addresses();
    const address =
      addresses.find((it) => it === this.seenAt) ?? addresses[addresses.indexOf(this.#dialled) + 1] ?? addresses[0];
    [this.#dialled, this.seenAt] = [address ?? '', undefined];
    if (!address) return void this.#dialSoon();
    this.#attempt(address);
    let second: Socket | undefined;
    this.#redial = setInterval(() => {
      if (this.seenAt && this.seenAt !== address) return this.#dial();
      if (second && this.#attempts.delete(second)) second.destroy();
      second = this.#attempt(address);
    }, REDIAL_INTERVAL);
  }

  #dialSoon(): void {
    clearInterval(this.#redial);
    this.#redial = setTimeout(() => this.#socket || this.#dial(), RECONNECT_DELAY);
  }

  #attempt(address: string): Socket {
    const { to, certificates } = this;
    const introduce = () => this.#introduce(socket);
    const socket: Socket = certificates
      ? certificates.dial(parse(address)!, to, introduce)
      : connect({ ...parse(address)!, noDelay: true }, introduce);
    this.#attempts.add(socket);
    const timeout = setTimeout(
      () => socket.destroy(new Error(`no answer within ${HANDSHAKE_TIMEOUT / 1000} s`)),
      HANDSHAKE_TIMEOUT,
    );
    const keepAlive = setInterval(
      () => this.#socket === socket && socket.write(KEEP_ALIVE),
      KEEP_ALIVE_INTERVAL[this.lane],
    );
    socket.once('connect', () => this.#attempts.has(socket) && this.#keepOnly(socket));
    socket.on('error', (error: Error & { refusal?: number }) => {
      if (error.refusal === REFUSED.secondProcess) this.route.refused(address);
      this.#logError(address, error);
    });
    socket.on('close', () => {
      clearTimeout(timeout);
      clearInterval(keepAlive);
      if (this.#socket === socket) this.#disconnect();
      // Attempts that another one has replaced are no longer in the set.
      else if (!this.#attempts.delete(socket)) return;
      if (!this.#attempts.size) this.#dialSoon();
    });
    parseStream(
      socket,
      function* (this: Connection) {
        yield* readReply(to);
        clearTimeout(timeout);
        this.#open(socket, address);
        yield 1; // the peer must not send anything after its reply
        throw new Error('unexpected data after the reply');
      }.call(this),
    );
    return socket;
  }

  /** Sends the hello. An earlier connection ends first, or the peer would take this one for a second process. */
  #introduce(socket: Socket): void {
    if (!this.#attempts.has(socket)) return;
    this.#keepOnly(socket);
    // If the peer stays silent on the new connection, the link is not the reason. So the next
    // replacement waits longer.
    if (this.#socket) this.#maxSilence *= 2;
    this.#disconnect();
    try {
      socket.write(this.route.hello());
    } catch (error) {
      socket.destroy(error as Error); // a name or an id does not fit into the hello
    }
  }

  #open(socket: Socket, address: string): void {
    if (!this.#attempts.delete(socket)) return;
    [this.#socket, this.reachedAt, this.seenAt] = [socket, address, address];
    [this.#waitsSince, this.#unanswered] = [performance.now(), 0];
    socket.write(TWO_KEEP_ALIVES); // shows that keep-alives follow
    this.route.accepted(address);
  }

  /** Gives up all attempts but this one, and makes no further ones. */
  #keepOnly(socket: Socket | undefined): void {
    clearInterval(this.#redial);
    for (const other of this.#attempts) {
      if (other === socket) continue;
      this.#attempts.delete(other);
      other.destroy();
    }
  }

  #logError(address: string, error: NodeJS.ErrnoException): void {
    const isUnreachable = !!error.syscall;
    const isEarly = isUnreachable && Date.now() - this.#disconnectedAt < UNREACHABLE_WARNING;
    const advice = isUnreachable ? '. Is it running, and is its address right?' : '';
    this.log(isEarly ? 'info' : 'warn', `can't connect to node ${this.to} at ${address}: ${explain(error)}${advice}`);
  }
}
