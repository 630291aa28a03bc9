"""An outgoing connection to a peer. Connections carry envelopes in one direction only."""

from __future__ import annotations

import asyncio
import logging
import ssl
from typing import TYPE_CHECKING, Any

from . import tls, wire
from .address import parse

if TYPE_CHECKING:
    from .tcp import Tcp

Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]

KEEP_ALIVE = 0.5, 10.0
"""The interval of keep-alive frames, by lane, in seconds. By those of lane 0, a peer tells a node from its copy."""

HANDSHAKE_TIMEOUT = 5.0
RECONNECT_DELAY = 0.1

REDIAL_INTERVAL = 0.2
"""How long an attempt to connect waits for an answer before another one is made, in seconds."""

MAX_SILENCE = 1.0, 10.0
"""How long a peer may leave envelopes without any answer before it gets a new connection, by lane, in seconds.

After a broken link is restored, the operating systems would wait several seconds until they repeat what was sent
on the old connection.
"""

MAX_UNANSWERED = 5
"""The peer must also have left more than this many envelopes unanswered.

After a pause of this process, its answers may not have been read yet.
"""

MAX_BUFFERED = 64 << 20, 16 << 20
"""The most bytes buffered for a peer, by lane. Further envelopes are dropped: the node repeats what matters."""

UNREACHABLE_WARNING = 10.0
"""A peer that is unreachable for less than this is not reported as a warning: nodes start one after the other."""


class Link:
    """Sends envelopes to a peer. It tries the peer's addresses in turn, and reconnects until it is closed."""

    def __init__(self, network: Tcp, to: int, lane: int) -> None:
        self._network, self._to, self._lane = network, to, lane
        self.reached_at: str | None = None  # the address of the open connection
        self.seen_at: str | None = None  # an address at which the peer was just seen: the next attempt goes there
        self._dialled = ""  # the address of the latest attempt
        self._preferred = self._addresses()[:1]
        self._loop = asyncio.get_running_loop()
        self._writer: asyncio.StreamWriter | None = None
        self._frames: list[bytes] = []
        self._is_silent = asyncio.Event()
        self._max_silence = MAX_SILENCE[lane]
        self._waits_since = 0.0  # when the first envelope was sent after the last sign of life
        self._unanswered = 0  # the number of envelopes since then
        self._disconnected_at = self._loop.time()
        self._task = self._loop.create_task(self._run())

    def send(self, envelope: bytes) -> None:
        """Sends an envelope, or drops it while the peer is unreachable or does not read."""
        if not self._writer or self._writer.transport.get_write_buffer_size() > MAX_BUFFERED[self._lane]:
            return
        self._check_silence()
        if not self._frames:
            self._loop.call_soon(self._flush)  # one write for all envelopes of a turn
        self._frames.append(wire.encode_frame(envelope))

    def follow_addresses(self) -> None:
        """Moves to the first address of the peer, if that has changed."""
        preferred = self._addresses()[:1]
        if preferred and preferred != self._preferred:
            self._preferred = preferred
            if preferred != [self._dialled]:
                self.close()
                self.seen_at, self._task = preferred[0], self._loop.create_task(self._run())

    def close(self) -> None:
        self._task.cancel()
        self._writer = self.reached_at = None

    def _addresses(self) -> list[str]:
        return self._network.addresses(self._to, self._lane)

    def _next_address(self) -> str:
        """The address for the next attempt. It is empty if the peer has none."""
        addresses, seen_at, self.seen_at = self._addresses(), self.seen_at, None
        if seen_at and seen_at in addresses:
            return seen_at
        after = addresses.index(self._dialled) + 1 if self._dialled in addresses else 0
        return addresses[after % len(addresses)] if addresses else ""

    def _flush(self) -> None:
        frames, self._frames = self._frames, []
        if self._writer:
            self._writer.write(b"".join(frames))

    def _check_silence(self) -> None:
        now = self._loop.time()
        if self._network.heard_at(self._to) > self._waits_since:
            self._waits_since, self._unanswered, self._max_silence = now, 0, MAX_SILENCE[self._lane]
        self._unanswered += 1
        if self._unanswered > MAX_UNANSWERED and now - self._waits_since > self._max_silence:
            self._is_silent.set()

    async def _run(self) -> None:
        while True:
            address = self._dialled = self._next_address()
            try:
                if address:
                    await self._serve(address)
            except (OSError, EOFError, asyncio.TimeoutError, wire.ProtocolError, RuntimeError, ValueError) as error:
                if isinstance(error, wire.RefusedError) and error.code == wire.SECOND_PROCESS:
                    self._network.table.refused_at(self._to, address)
                self._log(address, error)
            await asyncio.sleep(RECONNECT_DELAY)

    async def _serve(self, address: str) -> None:
        """Makes one connection, and uses it. Only one says hello: the peer would take another for a second process."""
        stream = await self._connect(address)
        if not stream:
            return
        reader, writer = stream
        timeout = self._loop.call_later(HANDSHAKE_TIMEOUT, reader.set_exception, asyncio.TimeoutError())
        try:
            writer.write(wire.encode_hello(self._network.hello(self._to, self._lane)))
            await wire.read_reply(reader, self._to)
            timeout.cancel()
            self.reached_at = self.seen_at = address
            self._network.table.answered_at(self._to, address)
            self._network.update()
            await self._use(reader, writer)
        finally:
            timeout.cancel()
            if self._writer is writer:
                self._writer, self.reached_at, self._disconnected_at = None, None, self._loop.time()
            writer.transport.abort()

    async def _connect(self, address: str) -> Stream | None:
        """Makes a second attempt while there is no answer, and repeats that, to notice a restored link soon.

        The first one continues, in case the round trip is long. Gives up if the peer is seen at another address.
        """
        first = self._loop.create_task(asyncio.wait_for(self._attempt(address), HANDSHAKE_TIMEOUT))
        attempts = [first]
        try:
            while True:
                await asyncio.wait(attempts, timeout=REDIAL_INTERVAL, return_when=asyncio.FIRST_COMPLETED)
                done = [attempt for attempt in attempts if attempt.done()]
                connected = next((attempt for attempt in done if not attempt.exception()), None)
                if connected:
                    attempts.remove(connected)
                    return connected.result()
                if done:
                    return done[0].result()  # raises the error
                if self.seen_at not in (None, address):
                    return None
                for attempt in attempts[1:]:
                    attempt.cancel()
                attempts = [first, self._loop.create_task(self._attempt(address))]
        finally:
            for attempt in attempts:
                attempt.add_done_callback(discard)
                attempt.cancel()

    async def _attempt(self, address: str) -> Stream:
        host, port = parse(address) or ("", 0)
        certificates = self._network.certificates
        context = certificates.client if certificates else None
        reader, writer = await asyncio.open_connection(
            host, port, ssl=context, server_hostname=host if context else None
        )
        try:
            if certificates:
                peer = certificates.peer(writer.get_extra_info("ssl_object"))
                if peer != self._to:
                    raise wire.ProtocolError(f"node {peer} answers in its place: correct the address")
        except BaseException:
            writer.transport.abort()
            raise
        return reader, writer

    async def _use(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Returns when the connection has ended, or should be replaced because the peer is silent."""
        # If the peer stays silent on the new connection, the link is not the reason. So the next replacement waits
        # longer.
        self._max_silence *= 2 if self._is_silent.is_set() else 1
        self._is_silent.clear()
        self._waits_since, self._unanswered, self._writer = self._loop.time(), 0, writer
        ends: list[asyncio.Task[Any]] = [
            self._loop.create_task(reader.read(1)),  # the peer must not send anything after its reply
            self._loop.create_task(self._is_silent.wait()),
        ]
        try:
            writer.write(2 * wire.KEEP_ALIVE)  # shows that more follow soon; versions up to 0.2.1 begin with one
            while not any(end.done() for end in ends):
                ended, _ = await asyncio.wait(ends, timeout=KEEP_ALIVE[self._lane], return_when=asyncio.FIRST_COMPLETED)
                if not ended:
                    writer.write(wire.KEEP_ALIVE)
        finally:
            for end in ends:
                end.add_done_callback(discard)
                end.cancel()

    def _log(self, address: str, error: Exception) -> None:
        is_refusal = isinstance(error, (wire.ProtocolError, ssl.SSLError))
        is_early = self._loop.time() - self._disconnected_at < UNREACHABLE_WARNING
        reason = tls.explain(error) if str(error) else "no answer"
        advice = "" if is_refusal else ". Is it running, and is its address right?"
        level = logging.INFO if is_early and not is_refusal else logging.WARNING
        self._network.log.throttled(level, f"can't connect to node {self._to} at {address}: {reason}{advice}")


def discard(task: asyncio.Task[Any]) -> None:
    """Ends an attempt that another one has replaced."""
    if task.cancelled() or task.exception():
        return
    result = task.result()
    if isinstance(result, tuple):
        result[1].transport.abort()
