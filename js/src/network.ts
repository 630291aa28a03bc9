import type { MemberStatus } from '../component/interfaces/amaters-cluster-network.js';

import type { Plain } from './numbers.js';
import type { AddressStore } from './storage.js';

/** A member of the cluster, with its role and address. */
export type MemberInfo = Plain<MemberStatus>;

/** The local node, as its network sees it. */
export interface LocalNode {
  /** The id of the node. */
  id: number;
  /** The name of the cluster. */
  cluster: string;
  /** Whether the log is encrypted. This must be the same on all nodes. */
  encrypted: boolean;
  /** Receives an envelope from a peer. The network is responsible for authenticating the sender. */
  receive(sender: number, envelope: Uint8Array): void;
  /** Writes to the node's log. */
  log(level: 'debug' | 'info' | 'warn' | 'error', message: string): void;
  /** Where the network can keep the addresses of peers, if the node's storage has such a place. */
  addressStore?: AddressStore | undefined;
}

/** The configuration to which a list of members belongs. */
export interface Configuration {
  /** The index of its log entry. It is 0 for the initial members of a node without a log. */
  version: number;
  /** The id of the cluster, 32 hexadecimal digits. Zeros until it is known. */
  clusterId: string;
}

/** @deprecated Use {@link LocalNode}. */
export type Attached = LocalNode;

/**
 * Transports envelopes between nodes. It may lose, duplicate and reorder them. It must not corrupt
 * them, or deliver them to another node.
 */
export interface Network {
  /** The initial members of the cluster, with their addresses. */
  readonly peers?: Peers;
  /** Called once, before the first envelope is sent. */
  attach(node: LocalNode): Promise<void> | void;
  /** Sends an envelope without blocking. Drops it if the node is unreachable. */
  send(to: number, envelope: Uint8Array): void;
  /** Like `send`, for bulk data such as snapshots, which must not delay other envelopes. */
  sendBulk?(to: number, envelope: Uint8Array): void;
  /** Called with the current members whenever they change. */
  setMembers?(members: MemberInfo[], configuration?: Configuration): void;
  /** Called when the node has stopped. */
  close?(): Promise<void> | void;
}

/** Addresses of nodes by their ids. */
export type Peers = Record<number, string>;

/** Connects nodes within a process. Call this once, and pass a new `connect()` to each node. */
export function memoryNetwork(): { connect(): Network } {
  const nodes = new Map<number, LocalNode>();
  return {
    connect() {
      let self: LocalNode | undefined;
      return {
        attach(node) {
          self = node;
          nodes.set(node.id, node);
        },
        send: (to, envelope) => nodes.get(to)?.receive(self!.id, envelope),
        close() {
          if (self && nodes.get(self.id) === self) nodes.delete(self.id);
        },
      };
    },
  };
}
