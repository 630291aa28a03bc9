// The addresses of the other nodes, and the order in which they are dialled. The rules are those of
// `core/src/addresses/table.rs`.
//
// A node has up to three addresses: the *configured* one of `peers`, the *logged* one of the
// cluster's configuration, and the one that it *announced* when it last connected. The one that has
// changed last comes first, since it is the operator's latest word.

/**
 * How long after a node's start a last resort is not dialled, in milliseconds. If the directory is a
 * copy, that address is the original's, and the other copies may be about to start.
 */
const LAST_RESORT_DELAY = 5_000;

const NEWER = ['configured', 'logged', 'unknown'] as const;

/** The addresses of one node. Those that are not known are empty. */
interface Addresses {
  configured: string;
  logged: string;
  announced: string;
  /** Which of the configured and the logged address has changed last. */
  newer: (typeof NEWER)[number];
  /** Whether the announced address has changed after the other two. */
  moved: boolean;
}

const NONE: Readonly<Addresses> = { configured: '', logged: '', announced: '', newer: 'logged', moved: false };

/** All known addresses of the other nodes. */
export class AddressTable {
  readonly #nodes = new Map<number, Addresses>();
  /** The nodes whose last resort is left out until the next start. */
  readonly #skipsLastResort = new Set<number>();
  /**
   * Addresses of the original, if this directory is a copy. Each is left out until the next start, or
   * until its node connects from there.
   */
  readonly #refusedAt = new Map<number, string>();

  /**
   * A table without a history. If the node stores none, the log is `newer` than the configured
   * addresses. If its directory has none yet, that is `unknown`.
   */
  constructor(configured: Map<number, string>, newer: Addresses['newer']) {
    for (const [id, address] of configured) this.#nodes.set(id, { ...NONE, configured: address, newer });
  }

  /** The table at a start, from the text of {@link toStore}. Throws if that is damaged. */
  static restore(stored: string, configured: Map<number, string>): AddressTable {
    const table = new AddressTable(configured, 'configured');
    for (const [key, node] of Object.entries<Addresses>(JSON.parse(stored))) {
      const hasFields = Object.entries(NONE).every(([name, it]) => typeof Object(node)[name] === typeof it);
      if (!hasFields || !NEWER.includes(node.newer)) throw new Error(`expected the addresses of node ${key}`);
      const id = Number(key);
      if (!configured.has(id)) table.#nodes.set(id, { ...node, configured: '', newer: 'logged' });
      else if (configured.get(id) === node.configured) table.#nodes.set(id, node);
      else table.#entry(id).logged = node.logged;
    }
    return table;
  }

  /** The part that the next start needs, as JSON: it has no nodes that have only connected. */
  toStore(): string {
    return JSON.stringify(Object.fromEntries([...this.#nodes].filter(([, node]) => node.configured || node.logged)));
  }

  /** Takes the members of the log's configuration. Not to be called before the node has a log. */
  setLogged(members: Map<number, string>): void {
    for (const [id, node] of this.#nodes) if (!members.has(id)) node.logged = '';
    for (const [id, address] of members) {
      const node = this.#entry(id);
      if (!address || node.logged === address) continue;
      if (node.logged) [node.newer, node.moved] = ['logged', false];
      else if (node.newer === 'configured')
        node.newer = 'unknown'; // it may have been added before or after that start
      else if (!node.configured) node.moved = !!node.announced && node.announced !== address;
      node.logged = address;
    }
  }

  /** Takes the address that a node has named on a connection that was accepted. */
  setAnnounced(id: number, address: string): void {
    const node = this.#entry(id);
    // A first announcement does not outrank a configured address, which may be that of a proxy.
    node.moved ||= this.isOtherAddress(id, address) && (!!node.announced || !node.configured);
    if (this.#refusedAt.get(id) === address) this.#refusedAt.delete(id);
    node.announced = address;
  }

  /**
   * Whether this is another address than the node has announced last. If it has announced none,
   * whether it is known by other addresses only.
   */
  isOtherAddress(id: number, address: string): boolean {
    const { configured, logged, announced } = this.#nodes.get(id) ?? NONE;
    const known = announced ? [announced] : [configured, logged].filter((it) => it);
    return !!address && known.length > 0 && !known.includes(address);
  }

  /** Forgets what nodes have announced that are not in the log, unless they are peers. */
  forgetOthers(isPeer: (id: number) => boolean): void {
    for (const [id, node] of this.#nodes) {
      if (node.logged || isPeer(id)) continue;
      [node.announced, node.moved] = ['', false];
      if (!node.configured) this.#nodes.delete(id);
    }
  }

  /** Notes that a node has accepted a connection. At the configured address, it needs no last resort. */
  answeredAt(id: number, address: string): void {
    if (this.#nodes.get(id)?.configured === address) this.#skipsLastResort.add(id);
  }

  /**
   * Notes that a node has refused this one as a second process. If `peers` disagrees with the log, this
   * directory is a copy, and must leave the original alone.
   */
  refusedAt(id: number, address: string): void {
    if (this.disagreements().length && this.#nodes.get(id)?.configured !== address) this.#refusedAt.set(id, address);
  }

  /** A node's addresses, in the order in which to try them. `uptime` is in milliseconds. */
  addresses(id: number, uptime: number): string[] {
    const { configured, logged, announced, newer, moved } = this.#nodes.get(id) ?? NONE;
    const order = newer === 'logged' && logged ? [logged, announced, configured] : [configured, announced];
    if (newer === 'unknown' && uptime >= LAST_RESORT_DELAY && !this.#skipsLastResort.has(id)) order.push(logged);
    if (moved) order.unshift(announced);
    return [...new Set(order)].filter((address) => address && address !== this.#refusedAt.get(id));
  }

  /** A message for each member whose configured address comes before a different one in the log. */
  disagreements(): ['info' | 'warn', string][] {
    return [...this.#nodes]
      .filter(([, { configured, logged, newer }]) => newer !== 'logged' && logged && logged !== configured)
      .map(([id, { configured, logged, newer }]) =>
        newer === 'unknown'
          ? [
              'warn',
              `node ${id} is at ${configured} according to \`peers\`, but at ${logged} according to the log, and it is not known which is newer. The second address is dialled if the first does not answer. Correct \`peers\` if it is wrong`,
            ]
          : [
              'info',
              `node ${id} is dialled at ${configured}, and no longer at its address in the log, ${logged}, because \`peers\` was changed`,
            ],
      );
  }

  #entry(id: number): Addresses {
    if (!this.#nodes.has(id)) this.#nodes.set(id, { ...NONE });
    return this.#nodes.get(id)!;
  }
}
