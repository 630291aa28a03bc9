"""What a program can do with a node, and the errors that it gets."""

from __future__ import annotations

import asyncio
import threading
import unittest
from typing import Any

from helpers import PATIENT, STEADY, Visits, addresses, directory, until_async
from ukehi import AsyncRaftNode, EndedError, LogPosition, RaftNode, RejectedError, SessionStamp, StartError, Tls


class Arguments(unittest.TestCase):
    def test_an_invalid_argument_is_reported_with_what_was_expected(self) -> None:
        peers = {1: "localhost:7101", 2: "localhost:7102"}
        valid = {"id": 1, "state_machine": Visits(), "data_dir": None}
        for changes, expected in (
            ({"id": 0}, "id is 0: expected a positive integer"),
            ({"id": "1"}, "id is '1': expected a positive integer"),
            ({"state_machine": Visits}, r"state_machine is the class Visits: expected an object, Visits\(\)"),
            ({"state_machine": {}}, "state_machine is {}: expected an object with the methods apply, save, load"),
            ({"state_machine": OneArgument()}, r"Expected `def apply\(self, command, position\)`"),
            ({"state_machine": Asynchronous()}, "can't be `async`"),
            ({"data_dir": 5}, "data_dir is 5: expected a path"),
            ({"data_dir": ""}, "data_dir is '': expected a path"),
            ({"peers": {1: "7101"}}, r"peers\[1\] is '7101': expected host:port"),
            ({"peers": {"1": "localhost:7101"}}, "an id in peers is '1': expected a positive integer"),
            (
                {"peers": {2: "localhost:7102"}},
                r"peers has no address for this node: expected 1 among \[2\], or `listen`",
            ),
            ({"peers": peers, "voters": [1, 3]}, "peers has no address for voter 3"),
            ({"listen": "0.0.0.0:7101"}, "listen is 0.0.0.0:7101, where other machines reach this node: expected cert"),
            ({"settings": {"lease": True}}, r"there is no setting settings\['lease'\]: expected .*lease_reads"),
            ({"settings": {"lease_reads": 1}}, r"settings\['lease_reads'\] is 1: expected True or False"),
            ({"settings": {"snapshots": {"keep": 99}}}, "invalid config: snapshots_kept is 99: expected 1 to 16"),
            (
                {"settings": {"max_inflight": 1 << 40}},
                "max_inflight.* is 1099511627776: expected an integer from 0 to 4294967295",
            ),
            (
                {"tls": Tls("ca.pem", "a.pem", "a.key"), "listen": "localhost:0"},
                "ca.pem can't be read.*ukehi cert create",
            ),
            ({"keys": "no.keys"}, "no.keys can't be read.*ukehi key generate"),
        ):
            arguments: dict[str, Any] = {**valid, **changes}
            with self.subTest(expected), self.assertRaisesRegex((TypeError, ValueError, StartError), expected):
                RaftNode(**arguments).start().stop()

    def test_a_busy_port_is_reported(self) -> None:
        [address] = addresses(1).values()
        with RaftNode(id=1, state_machine=Visits(), data_dir=None, peers={1: address}):
            other = RaftNode(id=1, state_machine=Visits(), data_dir=None, peers={1: address})
            with self.assertRaisesRegex(StartError, "the port is in use by another program, or this node is already"):
                other.start()

    def test_a_node_that_was_not_started_says_so(self) -> None:
        node = RaftNode(id=1, state_machine=Visits(), data_dir=None, settings=PATIENT)
        with self.assertRaisesRegex(RuntimeError, "the node was not started"):
            node.propose("Ada")
        node.stop()


class OneArgument(Visits):
    def apply(self, command: bytes) -> str:  # type: ignore[override]
        return ""


class Asynchronous(Visits):
    async def apply(self, command: bytes, position: LogPosition) -> str:  # type: ignore[override]
        return ""


class Nodes(unittest.TestCase):
    def test_threads_propose_and_read_together(self) -> None:
        visits = Visits()
        with RaftNode(id=1, state_machine=visits, data_dir=None, settings=PATIENT) as node:
            threads = [threading.Thread(target=lambda: [node.propose("Ada") for _ in range(50)]) for _ in range(8)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
            self.assertEqual(node.read(lambda: dict(visits.counts)), {"Ada": 400})
            status = node.status()
            self.assertEqual((status.role, status.leader, status.members[0].role), ("leader", 1, "voter"))

    def test_a_command_that_apply_cannot_handle_is_named_at_each_start(self) -> None:
        path = directory(self)
        with self.assertLogs("ukehi"), RaftNode(id=1, state_machine=Visits(), data_dir=path, settings=PATIENT) as node:
            node.propose("Ada")
            with self.assertRaisesRegex(
                EndedError, r"apply\(\) can't handle the command at log index 4: UnicodeDecode"
            ):
                node.propose(b"\xff")
        node = RaftNode(id=1, state_machine=Visits(), data_dir=path, settings=PATIENT)
        with self.assertLogs("ukehi"), node, self.assertRaisesRegex(EndedError, "at log index 4.*Change apply"):
            node.ready()

        class Tolerant(Visits):
            def apply(self, command: bytes, position: LogPosition) -> str:
                return super().apply(command.decode(errors="replace").encode(), position)

        visits = Tolerant()
        with RaftNode(id=1, state_machine=visits, data_dir=path, settings=PATIENT) as node:
            self.assertEqual(node.propose("Ada").result, b"2")

    def test_the_node_does_not_wait_for_itself(self) -> None:
        visits = Visits()
        with RaftNode(id=1, state_machine=visits, data_dir=None, settings=PATIENT) as node:
            with self.assertRaisesRegex(RuntimeError, "it would wait for itself"):
                node.read(lambda: node.propose("Ada"))
            self.assertEqual(node.propose("Ada").result, b"1", "the node goes on")

    def test_a_state_machine_is_reset_when_another_node_uses_it(self) -> None:
        path, visits = directory(self), Visits()
        for expected in (b"1", b"2", b"3"):
            with RaftNode(id=1, state_machine=visits, data_dir=path, settings=PATIENT) as node:
                self.assertEqual(node.propose("Ada").result, expected)
                with self.assertRaisesRegex(StartError, "state_machine is in use"):
                    RaftNode(id=1, state_machine=visits, data_dir=None, settings=PATIENT).start()

    def test_a_large_state_is_restored_from_a_snapshot(self) -> None:
        path, visits = directory(self), Visits()
        with RaftNode(id=1, state_machine=visits, data_dir=path, settings=PATIENT) as node:
            for number in range(20):
                node.propose(f"{number}" + "x" * 100_000)
            node.take_snapshot()
            expected = dict(visits.counts)
        visits = Visits()
        with RaftNode(id=1, state_machine=visits, data_dir=path, settings=PATIENT) as node:
            node.ready()
            self.assertEqual(node.read(lambda: visits.counts), expected)

    def test_a_damaged_snapshot_is_replaced_by_the_one_before(self) -> None:
        path = directory(self)
        with RaftNode(id=1, state_machine=Visits(), data_dir=path, settings=PATIENT) as node:
            for _ in range(2):
                node.propose("Ada")
                node.take_snapshot()
        newest = max((path / "snapshots").iterdir())
        content = newest.read_bytes()
        newest.write_bytes(content[: len(content) // 2])
        visits = Visits()
        with (
            self.assertLogs("ukehi") as logs,
            RaftNode(id=1, state_machine=visits, data_dir=path, settings=PATIENT) as node,
        ):
            node.ready()
            self.assertEqual(node.read(lambda: visits.counts), {"Ada": 2})
        self.assertRegex("\n".join(logs.output), "The node starts from the snapshot before")

    def test_a_command_of_a_session_is_applied_once(self) -> None:
        with RaftNode(id=1, state_machine=Visits(), data_dir=None, settings=PATIENT) as node:
            stamp = SessionStamp(node.open_session(), sequence=1, acknowledged=1)
            first = node.propose("Ada", session=stamp)
            self.assertEqual(node.propose("Ada", session=stamp), first)
            with node.session() as session:
                self.assertEqual([session.propose("Ada").result for _ in range(100)][-1], b"101")
                session._numbers.session = 1 << 40  # as if it had expired
                self.assertEqual(session.propose("Ada").result, b"102")
            with self.assertRaisesRegex(RejectedError, "session-expired: .*Open another one"):
                node.propose("Ada", session=SessionStamp(1 << 40, 1, 1))


class AsyncNodes(unittest.IsolatedAsyncioTestCase):
    async def test_the_event_loop_goes_on_while_the_node_works(self) -> None:
        is_working, may_end = asyncio.Event(), threading.Event()
        loop = asyncio.get_running_loop()

        class Slow(Visits):
            def apply(self, command: bytes, position: LogPosition) -> str:
                loop.call_soon_threadsafe(is_working.set)
                return str(may_end.wait(60))

        async with AsyncRaftNode(id=1, state_machine=Slow(), data_dir=None, settings=PATIENT) as node:
            proposed = asyncio.create_task(node.propose("Ada"))
            await is_working.wait()
            may_end.set()  # only a loop that is not blocked gets here
            self.assertEqual((await proposed).result, b"True")

    async def test_a_node_is_added_becomes_leader_and_is_removed(self) -> None:
        peers = addresses(2)
        visits = {id: Visits() for id in peers}
        leaders: list[int | None] = []
        one = AsyncRaftNode(id=1, state_machine=visits[1], data_dir=None, peers={1: peers[1]}, settings=STEADY)
        two = AsyncRaftNode(id=2, state_machine=visits[2], data_dir=None, peers=peers, voters=[], settings=STEADY)
        two.on("leader", leaders.append)
        async with one, two:
            await one.ready()
            await one.propose("Ada")
            await one.add_voter(2, peers[2])
            self.assertEqual(await two.read(lambda: dict(visits[2].counts)), {"Ada": 1})
            await until_async("node 2 leads", lambda: has_taken_over(two, one))
            self.assertEqual((await two.propose("Ada")).result, b"2")
            with self.assertRaisesRegex(RejectedError, r"not-leader: .*Ask the leader \(node 2 leads\)"):
                await one.remove(2)
            await until_async("node 1 is removed", lambda: has_removed(two, 1))
            await until_async("node 1 is no member", lambda: is_alone(two))
            self.assertIn(2, leaders)

    async def test_a_cancelled_caller_does_not_disturb_the_node(self) -> None:
        async with AsyncRaftNode(id=1, state_machine=Visits(), data_dir=None, settings=PATIENT) as node:
            with self.assertRaises(asyncio.TimeoutError):
                await asyncio.wait_for(node.propose("Ada"), 0)
            self.assertIn((await node.propose("Ada")).result, (b"1", b"2"))


async def is_alone(node: AsyncRaftNode) -> bool:
    """A removed member is listed as `leaving` for several election timeouts."""
    return [member.id for member in node.members if member.role != "leaving"] == [node.id]


async def has_taken_over(successor: AsyncRaftNode, leader: AsyncRaftNode) -> bool:
    """Asks for a transfer. It has only an election timeout, which a pause of a thread can take."""
    try:
        if leader.is_leader:
            await leader.transfer(successor.id)
    except RejectedError as error:
        if error.reason not in ("transfer-failed", "target-silent", "not-leader"):
            raise
    return successor.is_leader and leader.leader == successor.id


async def has_removed(leader: AsyncRaftNode, id: int) -> bool:
    """Asks for a removal, which a new leader refuses until it has compared the states."""
    try:
        await leader.remove(id)
    except RejectedError as error:
        if not error.is_retryable:
            raise
        return False
    return True
