// The peer protocol, version 4. `host/src/transport/protocol.md` specifies it. Tests on both
// sides compare with the golden bytes in `test/wire.txt`.

import { crc32 } from 'node:zlib';

const MAGIC = Buffer.from('ukehi/p\n');
const VERSION = 4;
/** The largest payload of a frame in bytes. */
const MAX_FRAME = 32 << 20;

/** The purpose of a connection: 0 for most envelopes, 1 for bulk data. */
export type Lane = 0 | 1;

/** The first message on a connection. */
export interface Hello {
  sender: number;
  receiver: number;
  /** The purpose of the connection. */
  lane: Lane;
  encrypted: boolean;
  /** The name of the cluster. */
  cluster: string;
  /** The id of the cluster, 32 hexadecimal digits. Zeros if the sender does not know it yet. */
  clusterId: string;
  /** The address at which the sender accepts connections. */
  address: string;
}

/** The reasons for a refusal, by code, and what to do. */
const REFUSALS = [
  'accepted',
  'it uses another version of the protocol. Upgrade the older node',
  'it belongs to another cluster. Compare the names of the clusters, and the addresses',
  'it expects another node at this address. Compare ids and addresses',
  'this node is not a member, and too many other non-members are connected',
  'it encrypts its log, and this node does not. Start all nodes of a cluster with the same keys, or all without',
  'it does not encrypt its log, and this node does. Start all nodes of a cluster with the same keys, or all without',
  'it uses TLS, and this node does not. Start all nodes of a cluster with certificates (`tls`), or none',
  'the certificate is that of another node. Start each node with the one that was made for its id',
  "this node is a second process: another one with its id is connected there. Stop the one that runs on a copy of the node's directory",
];
/** Codes of refusals that other modules decide. */
export const REFUSED = { anotherCluster: 2, noRoom: 4, plain: 7, certificate: 8, secondProcess: 9 };
/** Stands for the id of a cluster until it is known. */
export const NO_CLUSTER = '0'.repeat(32);
/** A frame without a payload. */
export const KEEP_ALIVE = frame(new Uint8Array());
/** Begins a connection whose sender is never silent for long. Versions up to 0.2.1 send at most one. */
export const TWO_KEEP_ALIVES = Buffer.concat([KEEP_ALIVE, KEEP_ALIVE]);
/** The content type of a TLS handshake record. */
const TLS = 0x16;

export function hello({ sender, receiver, lane, encrypted, cluster, clusterId, address }: Hello): Buffer {
  const fixed = Buffer.alloc(34);
  fixed.writeBigUInt64LE(BigInt(sender), 0);
  fixed.writeBigUInt64LE(BigInt(receiver), 8);
  fixed.writeUInt8(lane, 16);
  fixed.writeUInt8(encrypted ? 1 : 0, 17);
  fixed.write(clusterId, 18, 'hex');
  return withChecksum([preamble(), fixed, encodeString(cluster), encodeString(address)]);
}

/** The answer to a {@link hello}. The address of the admin interface at its end is empty. */
export function reply(code: number, node: number): Buffer {
  const rest = Buffer.alloc(10);
  rest.writeUInt8(code, 0);
  rest.writeBigUInt64LE(BigInt(node), 1);
  return withChecksum([preamble(), rest]);
}

/** The header of a frame. The payload follows. */
export function frame(payload: Uint8Array): Buffer {
  const head = Buffer.alloc(8);
  head.writeUInt32LE(payload.length, 0);
  head.writeUInt32LE(crc32(payload, crc32(head.subarray(0, 4))), 4);
  return head;
}

/** Parses the answer to a {@link hello}. If the peer refuses, the error has the code as `refusal`. */
export function* readReply(receiver: number): Generator<number, void, Buffer> {
  const start = yield 10;
  if (!start.subarray(0, 8).equals(MAGIC)) throw new Error('the answer is not from a node');
  if (start.readUInt16LE(8) !== VERSION) throw new Error(otherVersion(start));
  const fixed = yield 10;
  const admin = yield fixed[9]! + 4;
  const code = fixed[0]!;
  const checksum = crc32(admin.subarray(0, -4), crc32(fixed, crc32(start)));
  if (checksum !== admin.readUInt32LE(admin.length - 4)) throw new Error('a damaged reply');
  if (code) {
    const why = REFUSALS[code] ?? `for a reason that this version does not know, ${code}`;
    throw Object.assign(new Error(`it refuses: ${why}`), { refusal: code });
  }
  const node = Number(fixed.readBigUInt64LE(1));
  if (node !== receiver) throw new Error(`node ${node} answers in its place: correct the address`);
}

/** The local node, for the checks of a hello. */
export interface HelloChecks {
  id: number;
  cluster: string;
  encrypted: boolean;
  /** Decides whether a node may connect: returns 0, or the code of a refusal. */
  admits(sender: number): number;
}

/** Parses a hello. If that is a reason to refuse the connection, it answers and throws. */
export function* readHello(own: HelloChecks, answer: (reply: Buffer) => void): Generator<number, Hello, Buffer> {
  const refuse = (code: number, why: string): never => {
    answer(reply(code, own.id));
    throw new Error(`it was refused: ${why}`);
  };
  const start = yield 10;
  if (start[0] === TLS)
    throw new Error('it uses TLS, and this node does not: give all nodes of a cluster certificates (`tls`), or none');
  if (!start.subarray(0, 8).equals(MAGIC)) throw new Error('the connection is not from a node');
  if (start.readUInt16LE(8) !== VERSION) refuse(1, otherVersion(start));
  const fixed = yield 35;
  const name = yield fixed[34]! + 1;
  const address = yield name.at(-1)! + 4;
  const checksum = crc32(address.subarray(0, -4), crc32(name, crc32(fixed, crc32(start))));
  if (checksum !== address.readUInt32LE(address.length - 4)) throw new Error('a damaged hello');
  const received: Hello = {
    sender: Number(fixed.readBigUInt64LE(0)),
    receiver: Number(fixed.readBigUInt64LE(8)),
    lane: fixed[16] === 1 ? 1 : 0,
    encrypted: fixed[17] === 1,
    cluster: name.subarray(0, -1).toString(),
    clusterId: fixed.toString('hex', 18, 34),
    address: address.subarray(0, -4).toString(),
  };
  if (received.cluster !== own.cluster) {
    refuse(
      REFUSED.anotherCluster,
      `it belongs to cluster ${JSON.stringify(received.cluster)}, and this node to ${JSON.stringify(own.cluster)}`,
    );
  }
  if (received.receiver !== own.id) {
    refuse(
      3,
      `node ${received.sender} expects node ${received.receiver} here, but this is node ${own.id}. Compare ids and addresses`,
    );
  }
  const code = own.admits(received.sender);
  if (code) refuse(code, `as node ${received.sender}: ${REFUSALS[code]}`);
  if (received.encrypted !== own.encrypted) {
    refuse(
      own.encrypted ? 5 : 6,
      `node ${received.sender} ${received.encrypted ? 'encrypts' : 'does not encrypt'} its log, but this node ${own.encrypted ? 'does' : 'does not'}`,
    );
  }
  return received;
}

/** Parses frames until the connection ends. Empty frames are keep-alives. */
export function* readFrames(take: (payload: Buffer) => void): Generator<number, never, Buffer> {
  for (;;) {
    const head = yield 8;
    const length = head.readUInt32LE(0);
    if (length > MAX_FRAME) throw new Error(`a frame of ${length} bytes: expected at most ${MAX_FRAME}`);
    const payload = length ? yield length : Buffer.alloc(0);
    if (crc32(payload, crc32(head.subarray(0, 4))) !== head.readUInt32LE(4)) throw new Error('a damaged frame');
    if (length) take(payload);
  }
}

/** Only magic and version are the same in all versions of the protocol. */
const otherVersion = (start: Buffer): string =>
  `it uses version ${start.readUInt16LE(8)} of the protocol, and this node version ${VERSION}. Upgrade the older node`;

function preamble(): Buffer {
  const version = Buffer.alloc(2);
  version.writeUInt16LE(VERSION);
  return Buffer.concat([MAGIC, version]);
}

function encodeString(value: string): Buffer {
  const bytes = Buffer.from(value);
  if (bytes.length > 255) throw new RangeError(`${value} has ${bytes.length} bytes: expected 255 at most`);
  return Buffer.concat([Buffer.from([bytes.length]), bytes]);
}

function withChecksum(parts: Buffer[]): Buffer {
  const bytes = Buffer.concat(parts);
  const checksum = Buffer.alloc(4);
  checksum.writeUInt32LE(crc32(bytes));
  return Buffer.concat([bytes, checksum]);
}
