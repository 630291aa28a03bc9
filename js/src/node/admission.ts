// Tells a member that connects again from a second process with its identity. The rules are those
// of `core/src/addresses/admission.rs`, and all times are in milliseconds.
//
// A member that has restarted or reconnected no longer sends on its old connection, while the
// original of a copy does. So a caller waits until the member's connection has ended or is silent,
// and is refused if the member is heard meanwhile.

/** After this silence, a member no longer answers: three keep-alives are missing. */
const SILENCE = 1_500;
/** The same for nodes of version 0.2.1 and earlier, which send a keep-alive every 10 s. */
const RELEASED_SILENCE = 11_000;
/** The time within which the two first keep-alives of a later version arrive. */
const FIRST_KEEP_ALIVE = 5_000;
/** Bytes that arrive within this time after a caller may have left before it, from the same process. */
const IN_FLIGHT = 500;
/**
 * The silence after which a process that was refused takes the member's place. Until then, the
 * member can restart or pause without losing its place to a copy that keeps calling.
 */
const SILENCE_FOR_COPY = 10_000;
/** The most addresses of refused processes that are remembered for one member. */
const MAX_REFUSED = 16;

/** A process that connects with a member's identity. */
export interface Caller {
  address: string;
  /** Whether the member is known by another address. */
  hasOtherAddress: boolean;
  /** When it introduced itself on this connection. */
  since: number;
}

/** What a node knows about the process that it has accepted as a member. */
export class Presence {
  /** The addresses of second processes. */
  #refused: string[] = [];
  #connectedAt = 0;
  #sendsKeepAlives = false;

  /** `heardAt` is when bytes last arrived in lane 0, or else when this node started. */
  constructor(public heardAt: number) {}

  /** Notes that a connection in lane 0 was accepted. */
  connect(now: number): void {
    [this.heardAt, this.#connectedAt, this.#sendsKeepAlives] = [now, now, false];
  }

  /** Notes that bytes have arrived on that connection. */
  hear(now: number, hasKeepAlive: boolean): void {
    this.heardAt = now;
    this.#sendsKeepAlives ||= hasKeepAlive && now - this.#connectedAt < FIRST_KEEP_ALIVE;
  }

  /** Decides about a caller. `isConnected` tells whether the member's lane 0 is open, or seems to be. */
  admit({ address, hasOtherAddress, since }: Caller, isConnected: boolean, now: number): 'accept' | 'wait' | 'refuse' {
    const silentFor = now - this.heardAt;
    if (hasOtherAddress && this.#refused.includes(address) && silentFor < SILENCE_FOR_COPY) return 'refuse';
    const mayBeIdle = isConnected && !this.#sendsKeepAlives;
    // This node itself may have been stopped or cut off, so the member gets time to connect again.
    const hasGone = hasOtherAddress
      ? now - since >= SILENCE && silentFor >= (mayBeIdle ? RELEASED_SILENCE : SILENCE)
      : !isConnected || silentFor >= SILENCE;
    if (hasGone) {
      this.#refused = this.#refused.filter((refused) => refused !== address);
      return 'accept';
    }
    if (!isConnected || this.heardAt < since + IN_FLIGHT) return 'wait';
    if (hasOtherAddress) this.#refused = [address, ...this.#refused].slice(0, MAX_REFUSED);
    return 'refuse';
  }
}
