"""The messages between nodes, and links that fail."""

from __future__ import annotations

import asyncio
import contextlib
import logging
import struct
import unittest
from pathlib import Path

from helpers import addresses, until_async
from ukehi._component.contract import ClusterId, MemberStatus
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
        with_id = wire.encode_hello(hello._replace(cluster_id=ClusterId.parse(bytes(range(16)).hex())))
        self.assertEqual(with_id[28:44], bytes(range(16)))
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

    async def test_a_half_open_connection_keeps_nobody_out(self) -> None:
        peers = addresses(2)
        receiver = network(2, peers, lambda *_: None)
        receiver.start()
        self.addAsyncCleanup(receiver.close)
        readers = []
        for _ in range(2):
            reader, writer = await asyncio.open_connection(*(parse(peers[2]) or ()))
            self.addCleanup(writer.close)
            writer.write(wire.encode_hello(wire.Hello(1, 2, 0, False, "ukehi", peers[1])))
            await wire.read_reply(reader, 2)
            readers.append(reader)
        self.assertEqual(await readers[0].read(), b"", "the older connection is closed")

    async def test_only_a_node_that_has_begun_alone_hears_another_cluster(self) -> None:
        self.assertEqual([await self.call_only_member(version) for version in (1, 2)], [{2}, set()])

    async def call_only_member(self, version: int) -> set[int]:
        """Lets node 2 of another cluster and node 1 send to each other. Returns the nodes that are heard."""
        peers, heard = addresses(2), set()
        members = [MemberStatus(id, address, "voter") for id, address in peers.items()]
        networks = {id: network(id, {id: peers[id]}, lambda sender, _: heard.add(sender)) for id in peers}
        for id, it in networks.items():
            it.start()
            self.addAsyncCleanup(it.close)
            it.set_members(version, ClusterId(0, id), members[:id])
        with self.assertLogs("ukehi", logging.WARNING) as logs:

            async def is_reported() -> bool:
                networks[1].send(2, b"answer")
                networks[2].send(1, b"call")
                is_answered = heard or "it refuses: it belongs to another cluster" in str(logs.output)
                return bool(is_answered) and f"cluster of the same name, {ClusterId(0, 2)}" in str(logs.output)

            await until_async("the call is reported", is_reported)
        for it in networks.values():
            await it.close()
        return heard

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
