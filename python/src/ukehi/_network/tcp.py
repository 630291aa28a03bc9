"""TCP to the other nodes, those of `ukehi start` among them."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import socket
import ssl
from collections.abc import Callable, Mapping
from typing import Any, NoReturn

from .._component.contract import ClusterId, MemberStatus
from .._log import NodeLog
from ..errors import StartError
from . import tls, wire
from .address import listen, parse
from .address_file import AddressFile
from .address_table import AddressTable
from .admission import Admission, Caller, Presence
from .link import HANDSHAKE_TIMEOUT, Link
from .tls import Certificates

IDLE_TIMEOUT = 30.0
"""How long a connection may be silent, in seconds: idle peers send keep-alives."""

MAX_HANDSHAKES = 64
MAX_NON_MEMBERS = 16

ADMISSION_INTERVAL = 0.02
"""How often the decision about a caller that waits is made again, in seconds."""

HOW_TO_USE_TLS = """where other machines reach this node: expected certificates. Make them once, and give each node \
its own:
    ukehi cert create certs 1=HOST 2=HOST 3=HOST
    tls=Tls(ca="ca.pem", cert="node-1.pem", key="node-1.key")
  or listen at 127.0.0.1. On a private network, `insecure=True` works without certificates: anybody who reaches the \
port can then read and change all data"""


class Tcp:
    """Connections to the other nodes. All of it runs in the node's event loop."""

    def __init__(
        self,
        id: int,
        cluster: str,
        peers: Mapping[int, str],
        listen: str,
        *,
        encrypted: bool,
        certificates: Certificates | None,
        receive: Callable[[int, bytes], None],
        log: NodeLog,
        file: AddressFile | None = None,
    ) -> None:
        self.id, self.cluster, self.certificates, self.log = id, cluster, certificates, log
        self._peers, self._listen, self._encrypted, self._receive = peers, listen, encrypted, receive
        configured = {peer: address for peer, address in peers.items() if peer != id}
        self.table = file.restore(configured) if file else AddressTable(configured, "logged")
        self._file = file
        self._members = set(configured)  # the members other than this node
        self._version, self._cluster_id = 0, wire.NO_CLUSTER  # of the configuration
        self._is_running = False
        self._presences: dict[int, Presence] = {}
        self._links: dict[tuple[int, int], Link] = {}  # outgoing connections, by node and lane
        self._accepted: dict[tuple[int, int], asyncio.StreamWriter] = {}  # incoming ones
        self._heard: dict[int, float] = {}  # when each peer last sent more than a keep-alive
        self._handshakes: list[asyncio.Task[None]] = []
        self._tasks: set[asyncio.Task[Any]] = set()
        self._sockets: list[socket.socket] = []

    def start(self) -> None:
        """Listens for peers."""
        self._loop = asyncio.get_running_loop()
        self._sockets = listen(self._listen)
        for listener in self._sockets:
            self._spawn(self._accept(listener))
        self._started_at, self._is_running = self._loop.time(), True
        self._spawn(self._supervise())

    def send(self, to: int, envelope: bytes, lane: int = 0) -> None:
        """Sends an envelope, or drops it while the peer is unreachable: Raft repeats what is lost."""
        link = self._link(to, lane)
        if link:
            link.send(envelope)

    def set_members(self, version: int, cluster: ClusterId, members: list[MemberStatus]) -> None:
        """Takes a version of the configuration. Version 0 has the initial members of a node without a log."""
        others = {it.id: it.address for it in members if it.id != self.id}
        if version:
            reported = set(self.table.disagreements() if self._version else ())
            self.table.set_logged(others)
            for level, message in sorted(set(self.table.disagreements()) - reported):
                self.log.write(level, message)
        self._version, self._cluster_id, self._members = version, cluster, set(others)
        self.update()

    def update(self) -> None:
        """Follows a change of members, addresses or connections: forgets former peers, dials, and stores."""
        if not self._is_running:
            return
        self.table.forget_others(self._is_peer)
        self._heard = {id: it for id, it in self._heard.items() if self._is_peer(id)}
        self._presences = {id: it for id, it in self._presences.items() if self._is_peer(id)}
        for to, lane in list(self._links):
            if self._is_peer(to):
                self._links[to, lane].follow_addresses()
            else:
                self._links.pop((to, lane)).close()
        # Also without envelopes: from lane 0, a member learns where this node is, and that it is running.
        for member in self._members:
            self._link(member, 0)
        self._store()

    async def close(self) -> None:
        self._is_running = False  # prevents new connections
        for listener in self._sockets:
            listener.close()
        for link in self._links.values():
            link.close()
        tasks = [*self._tasks, *self._handshakes]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)

    def hello(self, to: int, lane: int) -> wire.Hello:
        address = self._peers.get(self.id, self._listen)
        return wire.Hello(self.id, to, lane, self._encrypted, self.cluster, address, self._cluster_id)

    def addresses(self, node: int, lane: int) -> list[str]:
        """The addresses of a peer, in the order in which to try them."""
        if lane == 0:
            return [it for it in self.table.addresses(node, self._loop.time() - self._started_at) if parse(it)]
        # Lane 1 opens only where lane 0 is open: the peer tells this node from a second process by that one.
        main = self._link(node, 0)
        return [main.reached_at] if main and main.reached_at else []

    def heard_at(self, node: int) -> float:
        """When a peer last sent more than a keep-alive, by the clock of the event loop."""
        return self._heard.get(node, 0.0)

    def _link(self, to: int, lane: int) -> Link | None:
        if (to, lane) not in self._links and self._is_running and self._is_peer(to):
            self._links[to, lane] = Link(self, to, lane)
        return self._links.get((to, lane))

    def _is_peer(self, node: int) -> bool:
        """A node that is not a member may wait for an answer, so it is a peer until it disconnects."""
        return node in self._members or (node, 0) in self._accepted or (node, 1) in self._accepted

    def _presence(self, node: int) -> Presence:
        return self._presences.setdefault(node, Presence(self._started_at))

    def _store(self) -> None:
        if self._file and self._version:
            self._file.store(self.table)

    def _spawn(self, work: Any) -> asyncio.Task[Any]:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            try:
                connection, _ = await self._loop.sock_accept(listener)
            except OSError as error:  # too many open files, for example
                self.log.throttled(logging.ERROR, f"can't accept connections at {self._listen}: {error.strerror}")
                await asyncio.sleep(0.1)
                continue
            connection.setblocking(False)
            self._handshakes = [task for task in self._handshakes if not task.done()]
            if len(self._handshakes) >= MAX_HANDSHAKES:
                self._handshakes.pop(0).cancel()
            self._handshakes.append(self._loop.create_task(self._serve(connection)))

    async def _serve(self, connection: socket.socket) -> None:
        """Makes the handshake of an incoming connection, and reports a refusal."""
        remote = "{}:{}".format(*(connection.getpeername() if connection.fileno() >= 0 else ("?", 0))[:2])
        try:
            await asyncio.wait_for(self._greet(connection), HANDSHAKE_TIMEOUT)
        except (wire.ProtocolError, ssl.SSLError) as error:
            self.log.throttled(
                logging.WARNING, f"a connection from {remote.rpartition(':')[0]} was refused: {tls.explain(error)}"
            )
        except (OSError, EOFError, asyncio.TimeoutError):
            pass  # the peer reconnects

    async def _greet(self, connection: socket.socket) -> None:
        """Checks the hello of a peer, and leaves the connection to `_read`."""
        reader = asyncio.StreamReader(limit=1 << 20)
        protocol = asyncio.StreamReaderProtocol(reader)
        certificates = self.certificates
        try:
            if certificates and await self._first_byte(connection) != wire.TLS:
                await self._loop.sock_sendall(connection, wire.encode_reply(wire.PLAIN, self.id))
                raise wire.ProtocolError("it does not use TLS, and this node does: start it with certificates, too")
            context = certificates.server if certificates else None
            transport, _ = await self._loop.connect_accepted_socket(lambda: protocol, connection, ssl=context)
        except BaseException:
            connection.close()
            raise
        writer = asyncio.StreamWriter(transport, protocol, reader, self._loop)

        def refuse(code: int, why: str) -> None:
            writer.write(wire.encode_reply(code, self.id))
            raise wire.ProtocolError(why)

        try:
            proven = certificates.peer(transport.get_extra_info("ssl_object")) if certificates else None
            hello = await wire.read_hello(reader, refuse)
            self._check(hello, proven, refuse)
            if hello.cluster_id != self._cluster_id and wire.NO_CLUSTER not in (hello.cluster_id, self._cluster_id):
                await self._meet_other_cluster(reader, writer, hello)
            if await self._admit(reader, hello) == "refuse":
                refuse(
                    wire.SECOND_PROCESS,
                    f"it is a second process that calls itself node {hello.sender}, at {hello.address!r}, while that "
                    "node is in use elsewhere. If it runs on a copy of a node's directory, stop it",
                )
        except BaseException:
            transport.close()
            raise
        writer.write(wire.encode_reply(0, self.id))
        self._enter(writer, hello)
        self._spawn(self._read(reader, writer, hello))

    async def _meet_other_cluster(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, hello: wire.Hello
    ) -> NoReturn:
        """Refuses the caller. It does not become a peer, and gets no answers.

        A node that has begun its cluster alone listens for a while first: it may have lost its disk, which the
        component tells from the envelopes.
        """
        has_begun_alone = self._version == 1 and not self._members
        writer.write(wire.encode_reply(0 if has_begun_alone else wire.ANOTHER_CLUSTER, self.id))
        if has_begun_alone:
            with contextlib.suppress(asyncio.TimeoutError):
                await asyncio.wait_for(self._deliver(reader, hello.sender, lambda _: None), HANDSHAKE_TIMEOUT / 2)
        raise wire.ProtocolError(
            f"node {hello.sender} at {hello.address!r} belongs to another cluster of the same name, "
            f"{hello.cluster_id}, and this node to {self._cluster_id}. Compare the addresses"
        )

    async def _admit(self, reader: asyncio.StreamReader, hello: wire.Hello) -> Admission:
        """Waits until it is known whether a caller is the node that it names, or a second process."""
        sender, since = hello.sender, self._loop.time()

        def decide(now: float) -> Admission:
            caller = Caller(hello.address, self.table.is_other_address(sender, hello.address), since)
            if hello.lane == 1 and not caller.has_other_address:
                return "accept"  # a sender opens lane 1 only beside lane 0
            return self._presence(sender).admit(caller, (sender, 0) in self._accepted, now)

        admission = "wait" if hello.lane == 0 and (sender, 0) in self._accepted else decide(since)
        while admission == "wait":
            # This process may have been paused. So silence counts only up to a moment after which sockets were read.
            now = self._loop.time()
            await asyncio.sleep(ADMISSION_INTERVAL)
            if reader.at_eof() or reader.exception():
                raise EOFError  # the caller has given up
            admission = decide(now)
        return admission

    async def _first_byte(self, connection: socket.socket) -> int:
        readable = self._loop.create_future()
        self._loop.add_reader(connection, readable.cancel)
        try:
            await asyncio.wait([readable])
        finally:
            self._loop.remove_reader(connection)
        return (connection.recv(1, socket.MSG_PEEK) or b"\0")[0]

    def _check(self, hello: wire.Hello, proven: int | None, refuse: Callable[[int, str], None]) -> None:
        """Refuses peers that do not belong here."""
        sender = hello.sender
        if hello.cluster != self.cluster:
            refuse(wire.ANOTHER_CLUSTER, f"it belongs to cluster {hello.cluster!r}, and this node to {self.cluster!r}")
        if hello.receiver != self.id:
            refuse(
                wire.ANOTHER_NODE,
                f"node {sender} expects node {hello.receiver} here, but this is node {self.id}. Compare ids and "
                "addresses",
            )
        if proven not in (None, sender):
            refuse(wire.ANOTHER_CERTIFICATE, f"as node {sender}: {wire.REFUSALS[wire.ANOTHER_CERTIFICATE]}")
        if sender == self.id or not self._has_room_for(sender):
            refuse(wire.NO_ROOM, f"as node {sender}: {wire.REFUSALS[wire.NO_ROOM]}")
        if hello.encrypted != self._encrypted:
            code = wire.RECEIVER_ENCRYPTED if self._encrypted else wire.SENDER_ENCRYPTED
            one, other = ("does not encrypt", "does") if self._encrypted else ("encrypts", "does not")
            refuse(code, f"node {sender} {one} its log, but this node {other}")

    def _has_room_for(self, node: int) -> bool:
        """Limits nodes that are not members. They may be about to join."""
        others = {id for id, _ in self._accepted if id not in self._members}
        return node in self._members or node in others or len(others) < MAX_NON_MEMBERS

    def _enter(self, writer: asyncio.StreamWriter, hello: wire.Hello) -> None:
        """Registers an accepted connection. It replaces an earlier one of the same peer and lane."""
        key = hello.sender, hello.lane
        if key in self._accepted:
            self._accepted[key].transport.abort()
        self._accepted[key] = writer
        self._heard[hello.sender] = self._loop.time()
        if hello.lane == 0:
            self._presence(hello.sender).connect(self._loop.time())
            self.table.set_announced(hello.sender, hello.address)
            if key in self._links:
                self._links[key].seen_at = hello.address
            self.update()

    def _hear(self, hello: wire.Hello, data: bytes) -> None:
        if hello.lane == 0:
            self._presence(hello.sender).hear(self._loop.time(), data.startswith(2 * wire.KEEP_ALIVE))
        if data != wire.KEEP_ALIVE:  # a keep-alive does not show that this node's envelopes arrive
            self._heard[hello.sender] = self._loop.time()

    async def _read(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, hello: wire.Hello) -> None:
        """Receives envelopes from a peer."""
        sender, key = hello.sender, (hello.sender, hello.lane)
        try:
            await self._deliver(reader, sender, lambda data: self._hear(hello, data))
        except (OSError, wire.ProtocolError) as error:
            self.log.throttled(logging.INFO, f"the connection from node {sender} has ended: {error}")
        finally:
            writer.transport.abort()
            if self._accepted.get(key) is writer:
                del self._accepted[key]
            self.update()

    async def _deliver(self, reader: asyncio.StreamReader, sender: int, hear: Callable[[bytes], None]) -> None:
        frames = wire.FrameReader()
        while data := await reader.read(1 << 20):
            hear(data)
            for envelope in frames.feed(data):
                self._receive(sender, envelope)

    async def _supervise(self) -> None:
        """Closes silent connections, repeats a failed write of the addresses, and loads renewed certificates."""
        while True:
            await asyncio.sleep(1)
            for (sender, _), writer in list(self._accepted.items()):
                if self._loop.time() - max(self.heard_at(sender), self._presence(sender).heard_at) > IDLE_TIMEOUT:
                    writer.transport.abort()
            self._store()
            if self.certificates:
                try:
                    if self.certificates.reload():
                        self.log.write(logging.INFO, "new certificates are in use for new connections")
                except StartError as error:
                    self.log.throttled(
                        logging.WARNING, f"the new certificates are invalid, so the previous ones stay in use: {error}"
                    )
