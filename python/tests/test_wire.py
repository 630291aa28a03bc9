"""The messages between nodes, and links that fail."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import struct
import unittest
from pathlib import Path

from helpers import addresses, until_async
from ukehi._log import NodeLog
from ukehi._network import wire
from ukehi._network.address import parse
from ukehi._network.tcp import Tcp

FILES = Path(__file__).with_name("wire.txt"), Path(__file__).parents[2] / "js/test/wire.txt"
WIRE = next((path for path in FILES if path.exists()), FILES[0])


class Messages(unittest.TestCase):
    def test_nodes_in_all_languages_send_the_same(self) -> None:
        lines = WIRE.read_text().splitlines()
        golden = dict(line.split() for line in lines if line and not line.startswith("#"))
        hello = wire.Hello(sender=1, receiver=2, lane=0, encrypted=False, cluster="dev", address="h:1")
        self.assertEqual(wire.encode_hello(hello).hex(), golden["hello"])
        self.assertEqual(wire.encode_reply(0, 2).hex(), golden["accepted"])
        self.assertEqual(wire.encode_reply(2, 2).hex(), golden["another-cluster"])
        self.assertEqual(wire.encode_frame(b"abc").hex(), golden["frame-abc"])

    def test_frames_are_found_wherever_the_stream_is_cut(self) -> None:
        stream = b"".join(wire.encode_frame(payload) for payload in (b"one", b"", b"three" * 1000))
        for size in (1, 7, 8, 4096, len(stream)):
            reader = wire.FrameReader()
            found = [frame for at in range(0, len(stream), size) for frame in reader.feed(stream[at : at + size])]
            self.assertEqual(found, [b"one", b"three" * 1000], f"{size} bytes at a time")

    def test_damaged_and_endless_frames_are_refused(self) -> None:
        frame = bytearray(wire.encode_frame(b"abc"))
        frame[-1] ^= 1
        with self.assertRaisesRegex(wire.ProtocolError, "a damaged frame"):
            list(wire.FrameReader().feed(bytes(frame)))
        with self.assertRaisesRegex(wire.ProtocolError, "expected at most 33554432"):
            list(wire.FrameReader().feed(struct.pack("<II", wire.MAX_FRAME + 1, 0)))


def network(id: int, peers: dict[int, str], receive: object, cluster: str = "ukehi") -> Tcp:
    return Tcp(
        id,
        cluster,
        peers,
        peers[id],
        encrypted=False,
        certificates=None,
        receive=receive,  # type: ignore[arg-type]
        log=NodeLog(id),
    )


class Links(unittest.IsolatedAsyncioTestCase):
    async def test_a_peer_is_heard_over_a_new_connection_after_its_link_was_broken(self) -> None:
        """Old connections stay open and silent, as they do until TCP repeats what was sent."""
        one, two, link = addresses(3).values()
        is_broken = False
        old: list[asyncio.StreamWriter] = []

        async def forward(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            there = await asyncio.open_connection(*(parse(two) or ()))
            old.append(writer)

            async def copy(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
                while data := await source.read(65536):
                    if is_broken or writer not in old:
                        await asyncio.sleep(3600)
                    target.write(data)

            with contextlib.suppress(asyncio.CancelledError):
                await asyncio.gather(copy(reader, there[1]), copy(there[0], writer))

        server = await asyncio.start_server(forward, *(parse(link) or ()))
        heard: list[bytes] = []
        sender = network(1, {1: one, 2: link}, lambda *_: None)

        def answer(peer: int, envelope: bytes) -> None:
            heard.append(envelope)
            receiver.send(peer, b"answer")

        receiver = network(2, {1: one, 2: two}, answer)
        for it in (sender, receiver):
            it.start()
            self.addAsyncCleanup(it.close)
        loop = asyncio.get_running_loop()

        async def is_heard() -> bool:
            sender.send(2, b"envelope")
            return bool(heard)

        await until_async("the first envelope", is_heard)
        is_broken = True
        server.close()
        end = loop.time() + 3
        while loop.time() < end:
            await is_heard()
            await asyncio.sleep(0.05)
        old.clear()
        heard.clear()
        is_broken, server = False, await asyncio.start_server(forward, *(parse(link) or ()))
        await until_async("an envelope after the link is back", is_heard)
        server.close()

    async def test_a_stranger_is_refused_with_advice(self) -> None:
        one, two = addresses(2).values()
        receiver = network(2, {1: one, 2: two}, lambda *_: None)
        sender = network(1, {1: one, 2: two}, lambda *_: None, cluster="other")
        for it in (sender, receiver):
            it.start()
            self.addAsyncCleanup(it.close)
        with self.assertLogs("ukehi", logging.WARNING) as logs:

            async def is_refused() -> bool:
                sender.send(2, b"envelope")
                return len(logs.output) > 1

            await until_async("both sides report the refusal", is_refused)
        text = "\n".join(logs.output)
        self.assertRegex(text, "it belongs to cluster 'other', and this node to 'ukehi'")
        self.assertRegex(text, "can't connect to node 2 .*Compare the names of the clusters")
