"""The messages between nodes. Ukehi's host/src/transport/protocol.md specifies them."""

from __future__ import annotations

import asyncio
import struct
import zlib
from collections.abc import Callable, Iterator
from typing import NamedTuple

from .._component.contract import ClusterId

VERSION = 4
MAGIC = b"ukehi/p\n"
PREAMBLE = MAGIC + struct.pack("<H", VERSION)

MAX_FRAME = 32 << 20
"""The largest payload of a frame in bytes."""

NO_CLUSTER = ClusterId(0, 0)
"""Stands for the id of a cluster until it is known."""

TLS = 0x16
"""The first byte of a TLS handshake."""

ANOTHER_CLUSTER, ANOTHER_NODE, NO_ROOM, RECEIVER_ENCRYPTED, SENDER_ENCRYPTED, PLAIN, ANOTHER_CERTIFICATE = range(2, 9)
SECOND_PROCESS = 9
"""Codes of refusals."""

REFUSALS = {
    1: "it uses another version of the protocol. Upgrade the older node",
    ANOTHER_CLUSTER: "it belongs to another cluster. Compare the names of the clusters, and the addresses",
    ANOTHER_NODE: "it expects another node at this address. Compare ids and addresses",
    NO_ROOM: "this node is not a member, and too many other non-members are connected",
    RECEIVER_ENCRYPTED: "it encrypts its log, and this node does not. Start all nodes of a cluster with the same keys, "
    "or all without",
    SENDER_ENCRYPTED: "it does not encrypt its log, and this node does. Start all nodes of a cluster with the same "
    "keys, or all without",
    PLAIN: "it uses TLS, and this node does not. Start all nodes of a cluster with certificates (`tls`), or none",
    ANOTHER_CERTIFICATE: "the certificate is that of another node. Start each node with its own one",
    SECOND_PROCESS: "this node is a second process: another one with its id is connected there. Stop the one that runs "
    "on a copy of the node's directory",
}
"""What each code means, and what to do."""


class ProtocolError(Exception):
    """A peer refuses the connection, or sends what no node sends."""


class RefusedError(ProtocolError):
    """A peer refuses the connection with a code."""

    def __init__(self, code: int) -> None:
        super().__init__(f"it refuses: {REFUSALS.get(code, f'for a reason that this version does not know, {code}')}")
        self.code = code


class Hello(NamedTuple):
    """The first message on a connection."""

    sender: int
    receiver: int
    lane: int
    """0 for most envelopes, 1 for bulk data."""
    encrypted: bool
    cluster: str
    address: str
    """The address at which the sender accepts connections."""
    cluster_id: ClusterId = NO_CLUSTER


def encode_hello(hello: Hello) -> bytes:
    fields = struct.pack("<QQBB", hello.sender, hello.receiver, hello.lane, hello.encrypted)
    fields += struct.pack(">QQ", *hello.cluster_id)
    texts = (text.encode() for text in (hello.cluster, hello.address))
    return with_checksum(PREAMBLE + fields + b"".join(bytes([len(text)]) + text for text in texts))


def encode_reply(code: int, node: int) -> bytes:
    """The answer to a hello. The last zero means: no admin interface."""
    return with_checksum(PREAMBLE + struct.pack("<BQB", code, node, 0))


def encode_frame(payload: bytes) -> bytes:
    length = struct.pack("<I", len(payload))
    return length + struct.pack("<I", zlib.crc32(payload, zlib.crc32(length))) + payload


KEEP_ALIVE = encode_frame(b"")


async def read_hello(reader: asyncio.StreamReader, refuse: Callable[[int, str], None]) -> Hello:
    """Reads the hello of a peer. Calls `refuse` with a code and a reason if the peer has another version."""
    start = await reader.readexactly(10)
    if start[0] == TLS:
        raise ProtocolError("it uses TLS, and this node does not: give all nodes of a cluster certificates, or none")
    if start[:8] != MAGIC:
        raise ProtocolError("the connection is not from a node")
    if start != PREAMBLE:
        refuse(1, other_version(start))
    fixed = await reader.readexactly(35)
    name = await reader.readexactly(fixed[34] + 1)
    rest = await reader.readexactly(name[-1] + 4)
    if with_checksum(start + fixed + name + rest[:-4])[-4:] != rest[-4:]:
        raise ProtocolError("a damaged hello")
    sender, receiver, lane, encrypted = struct.unpack_from("<QQBB", fixed)
    cluster, address = (text.decode(errors="replace") for text in (name[:-1], rest[:-4]))
    cluster_id = ClusterId(*struct.unpack_from(">QQ", fixed, 18))
    return Hello(sender, receiver, int(lane == 1), encrypted == 1, cluster, address, cluster_id)


async def read_reply(reader: asyncio.StreamReader, receiver: int) -> None:
    """Reads the answer to a hello. Raises an error if the peer refuses the connection."""
    start = await reader.readexactly(10)
    if start[:8] != MAGIC:
        raise ProtocolError("the answer is not from a node")
    if start != PREAMBLE:
        raise ProtocolError(other_version(start))
    fixed = await reader.readexactly(10)
    admin = await reader.readexactly(fixed[9] + 4)
    if with_checksum(start + fixed + admin[:-4])[-4:] != admin[-4:]:
        raise ProtocolError("a damaged reply")
    code, node = struct.unpack_from("<BQ", fixed)
    if code:
        raise RefusedError(code)
    if node != receiver:
        raise ProtocolError(f"node {node} answers in its place: correct the address")


class FrameReader:
    """Finds the frames in a stream."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[bytes]:
        """The payloads that are complete with this data. Empty frames are keep-alives, and left out."""
        buffer = self._buffer
        buffer += data
        at = 0
        while len(buffer) - at >= 8:
            length, checksum = struct.unpack_from("<II", buffer, at)
            if length > MAX_FRAME:
                raise ProtocolError(f"a frame of {length} bytes: expected at most {MAX_FRAME}")
            end = at + 8 + length
            if end > len(buffer):
                break
            payload = bytes(buffer[at + 8 : end])
            if zlib.crc32(payload, zlib.crc32(buffer[at : at + 4])) != checksum:
                raise ProtocolError("a damaged frame")
            at = end
            if payload:
                yield payload
        del buffer[:at]


def with_checksum(message: bytes) -> bytes:
    return message + struct.pack("<I", zlib.crc32(message))


def other_version(start: bytes) -> str:
    """Only magic and version are the same in all versions of the protocol."""
    version = int.from_bytes(start[8:10], "little")
    return f"it uses version {version} of the protocol, and this node version {VERSION}. Upgrade the older node"
