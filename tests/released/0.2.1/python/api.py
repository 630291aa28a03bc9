"""Uses the public API of the Python package `ukehi` as released with 0.2.1 (commit 5c4de356).

Each later release must pass this file unchanged:

    pip install ukehi-….whl && python api.py

It listens on free ports of 127.0.0.1. With UKEHI=path/to/the/program, TLS is tried, too.
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import inspect
import logging
import os
import subprocess
import tempfile
import unittest
from pathlib import Path

import ukehi
from common import HOUR, PATIENT, STEADY, Chunks, Lines, addresses, until
from ukehi import (
    AsyncRaftNode, AsyncSession, ClusterId, Counters, EncryptionStatus, EndedError, FailureSettings, LargeStateMachine,
    LogPosition, MemberStatus, Outcome, PeerStatus, RaftNode, RejectedError, Session, SessionStamp, Settings, SnapshotId,
    SnapshotSettings, SnapshotStatus, StartError, StateMachine, Status, StorageError, Tls, UkehiError,
)
from ukehi.kv import (
    AsyncKeyValue, AsyncLock, FencedError, FencingToken, KeyValue, KeyValueError, Lock, LockLostError, LockTimeoutError,
)

FIELDS = {
    Status: "id role cluster level term voted_for leader commit_index applied_index last_index first_index durable_index "
    "timestamp log_bytes sessions removed config_version members peers counters transfer_to has_lease disk_waits_ms "
    "disk_full takes_writes snapshots returning awaited encryption",
    Counters: "elections refused_envelopes proposals rejections transfers lease_reads disk_stalls configurations strangers "
    "snapshots_taken snapshots_sent snapshots_installed snapshots_failed",
    SnapshotStatus: "latest latest_bytes taking receiving received_bytes restoring",
    SnapshotId: "index term",
    EncryptionStatus: "version held oldest_needed missing head_index head accelerated",
    MemberStatus: "id address role",
    PeerStatus: "id match_index next_index voted silent_ms suspicion failed",
    ClusterId: "high low",
}


class Blocking:
    """Waits for the methods of an object for asyncio, so that the same checks serve both kinds."""

    def __init__(self, inner, loop):
        self.inner, self.loop = inner, loop

    def __getattr__(self, name):
        value = getattr(self.inner, name)
        if isinstance(value, AsyncRaftNode):
            return Blocking(value, self.loop)
        if not callable(value):
            return value

        async def call(*args, **options):
            options = {name: it.inner if isinstance(it, Blocking) else it for name, it in options.items()}
            result = value(*args, **options)
            if name == "scan":
                return [key async for key in result]
            if name in ("session", "lock", "on"):
                return result
            assert inspect.isawaitable(result), name
            return await result

        def wait(*args, **options):
            result = self.loop.run_until_complete(call(*args, **options))
            is_async = isinstance(result, (AsyncRaftNode, AsyncSession, AsyncKeyValue, AsyncLock))
            return Blocking(result, self.loop) if is_async else result

        return wait

    def __enter__(self):
        return self.__getattr__("__aenter__")()

    def __exit__(self, *error):
        return self.__getattr__("__aexit__")(*error)


class Threads(unittest.TestCase):
    Node, Map, Session, Lock = RaftNode, KeyValue, Session, Lock

    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="ukehi-api-")
        self.addCleanup(folder.cleanup)
        self.path = Path(folder.name)

    def adapt(self, it):
        return it

    def node(self, **options):
        return self.adapt(self.Node(**{"id": 1, "state_machine": Lines(), "data_dir": None, "settings": PATIENT, **options}))

    def map(self):
        return self.adapt(self.Map(id=1, data_dir=None, settings=PATIENT))

    def assert_kind(self, value, kind):
        self.assertIsInstance(value.inner if isinstance(value, Blocking) else value, kind)
        for name in FIELDS.get(kind, "").split():
            getattr(value, name)

    @contextlib.contextmanager
    def rejected(self, reason):
        with self.assertRaises(RejectedError) as raised:
            yield
        self.assertEqual((raised.exception.reason, raised.exception.is_retryable), (reason, False))
        self.assertIn(raised.exception.leader, (None, 1))

    def test_a_single_node(self):
        lines = Lines()
        machine: StateMachine = lines
        node = self.node(state_machine=machine, data_dir=self.path, cluster="one").start()
        node.ready()
        node.ready(timeout=HOUR)
        self.assertEqual((node.id, node.leader, node.is_leader, node.ended), (1, 1, True, None))
        self.assertEqual([(it.id, it.role) for it in node.members], [(1, "voter")])
        self.assertEqual(node.propose("a").result, b"1")
        outcome = node.propose(b"b")
        self.assertIsInstance(outcome, Outcome)
        self.assertEqual(node.read(lambda: list(lines.lines)), ["a", "b"])

        position = lines.position
        self.assertIsInstance(position, LogPosition)
        self.assertEqual((position.index, position.term), (outcome.index, node.term))
        self.assertEqual(position.time.utcoffset(), datetime.timedelta(0))
        self.assertEqual(round(position.time.timestamp() * 1000), position.timestamp)

        node.take_snapshot()
        status = node.status()
        for value, kind in [
            (status, Status), (status.counters, Counters), (status.snapshots, SnapshotStatus),
            (status.snapshots.latest, SnapshotId), (status.members[0], MemberStatus), (status.cluster, ClusterId),
        ]:
            self.assert_kind(value, kind)
        self.assertEqual((status.id, status.role, status.leader, status.encryption), (1, "leader", 1, None))
        self.assertGreaterEqual(min(status.commit_index, status.snapshots.latest.index), outcome.index)
        self.assertEqual(ClusterId.parse(str(status.cluster)), status.cluster)

        with self.assertRaises(StorageError):
            self.node(data_dir=str(self.path), cluster="one").start()
        node.stop()
        self.assertIsNone(node.wait())
        with self.assertRaises(EndedError):
            node.propose("c")
        with self.node(data_dir=str(self.path), cluster="one") as node:
            self.assertEqual(node.propose("c").result, b"3")

    def test_sessions(self):
        with self.node() as node:
            stamp = SessionStamp(session=node.open_session(timeout=HOUR), sequence=1, acknowledged=1)
            self.assertEqual([node.propose("a", session=stamp).result for _ in range(2)], [b"1", b"1"])
            with self.rejected("session-expired"):
                node.propose("never", session=SessionStamp(1 << 40, 1, 1))
            with node.session(timeout=HOUR) as session:
                self.assert_kind(session, self.Session)
                self.assertEqual([session.propose("b").result, session.propose(b"c", timeout=HOUR).result], [b"2", b"3"])
                self.assertEqual(node.status().sessions, 2)
            session = node.session()
            session.propose("d")
            session.close()
            self.assertEqual(node.status().sessions, 1)
            self.assertGreater(node.open_session(), stamp.session)

    def test_a_large_state_with_a_timer(self):
        chunks = Chunks()
        self.assertIsInstance(chunks, LargeStateMachine)
        with self.node(state_machine=chunks, data_dir=self.path) as node:
            self.assertEqual(node.propose("a").result, b"")
            until("the log has a time", lambda: node.status().timestamp)
            node.propose("timer")
            until("the timer has expired", lambda: "expired" in chunks.lines)
            node.take_snapshot()
        chunks = Chunks()
        with self.node(state_machine=chunks, data_dir=self.path) as node:
            self.assertEqual(node.read(lambda: (chunks.lines, chunks.is_restored)), (["a", "timer", "expired"], True))

    def test_all_settings(self):
        settings = Settings(
            election_timeout_min_ms=200, election_timeout_max_ms=400, heartbeat_interval_ms=60, max_batch_bytes=1 << 16,
            max_inflight=8, max_command_bytes=1 << 16, max_pending_bytes=1 << 24, max_log_bytes=1 << 28,
            request_timeout_ms=120_000, lease_reads=True, max_clock_drift=20, disk_stall_timeout_ms=60_000, read_only=False,
            failure=FailureSettings(threshold=9, acceptable_pause_ms=1000, min_deviation_ms=200, window=32),
            snapshots=SnapshotSettings(
                every_entries=5, every_bytes=1 << 20, tail_entries=2, keep=1, chunk_bytes=1024, max_bytes_per_second=1 << 24
            ),
        )
        with self.node(settings=settings, data_dir=self.path) as node:
            with self.rejected("too-large"):
                node.propose(bytes(1 << 17))
            for line in "abcdef":
                node.propose(line)
            until("a snapshot", lambda: node.status().snapshots.latest)
        lines = Lines()
        with self.node(settings={"read_only": True}, data_dir=self.path, state_machine=lines) as node:
            until("the log is applied", lambda: lines.lines == list("abcdef"))
            with self.rejected("read-only"):
                node.propose("never")
        with self.assertRaises(StartError):
            self.node(settings={"snapshots": {"keep": 0}}).start()
        with self.assertRaises(TypeError):
            self.node(id="1")

    def test_a_failure(self):
        failures = []
        with self.assertLogs("ukehi", logging.ERROR), self.node(on_failure=failures.append) as node:
            with self.assertRaises(EndedError):
                node.propose(b"\xff")  # `apply` can't decode it
            for reason in (node.wait(), node.ended, until("on_failure is called", lambda: failures)[0]):
                self.assertIsInstance(reason, EndedError)
                self.assertIsNotNone(reason.__cause__)

    def test_keys(self):
        keys = self.path / "log.keys"
        keys.touch(0o600)
        keys.write_text(f"ukehi-keys 1\n1 {'12' * 32}\n")
        with self.node(keys=keys) as node:
            node.propose("a")
            self.assert_kind(node.status().encryption, EncryptionStatus)
            self.assertEqual(node.status().encryption.version, 1)
            keys.write_text(f"{keys.read_text()}2 {'34' * 32}\n")
            until("the new key is in use", lambda: node.status().encryption.version == 2 or node.rotate_key(2))

    def test_members_and_events(self):
        peers, lines = addresses(2), Lines()
        one = self.node(peers={1: peers[1]}, insecure=True, settings=STEADY)
        second = {"data_dir": self.path, "settings": STEADY}
        two = self.node(id=2, state_machine=lines, peers={1: peers[1]}, listen=peers[2], voters=[], **second)
        events = {name: [] for name in ("leader", "members", "peer-failed", "peer-recovered")}
        for name, found in events.items():
            one.on(name, found.append)
        unwanted = []
        one.on("leader", unwanted.append)()

        def roles():
            return {it.id: it.role for it in one.members}

        def leader():
            return two if two.is_leader else one

        with one:
            until("a write", lambda: one.propose("a"))
            two.start()
            until("node 2 learns", lambda: roles().get(2) == "learner" or one.add_learner(2, peers[2]))
            self.assertEqual(until("a read", lambda: two.read(lambda: lines.lines[0])), "a")
            self.assert_kind(until("a peer", lambda: one.status().peers)[0], PeerStatus)
            two.stop(hand_over=False)
            until("the failure is noticed", lambda: 2 in events["peer-failed"])
            with self.node(id=2, peers=peers, voters=[], **second) as two:
                until("the recovery is noticed", lambda: 2 in events["peer-recovered"])
                until("node 2 is removed", lambda: roles().get(2) != "learner" or one.remove(2))
        self.assertIn(1, events["leader"])
        self.assertIn([(1, peers[1]), (2, peers[2])], [[(it.id, it.address) for it in all] for all in events["members"]])
        self.assertEqual(unwanted, [])

        peers = addresses(2)
        one = self.node(peers={1: peers[1]}, settings=STEADY)
        with one, self.node(id=2, peers=peers, voters=[], settings=STEADY) as two:
            until("node 2 votes", lambda: roles().get(2) == "voter" or leader().add_voter(2, peers[2]))
            until("node 2 takes over", lambda: two.is_leader or one.transfer(2))
            until("node 1 takes over", lambda: one.is_leader or two.transfer())
            for node in (one, two):
                node.stop(hand_over=False)

    @unittest.skipUnless(os.environ.get("UKEHI"), "UKEHI is not the path of the program that makes certificates")
    def test_tls(self):
        certs, peers, lines = self.path / "certs", addresses(2), Lines()
        subprocess.run([os.environ["UKEHI"], "cert", "create", certs, "1=127.0.0.1", "2=127.0.0.1"], check=True, capture_output=True)

        def node(id, **options):
            tls = Tls(ca=certs / "ca.pem", cert=f"{certs}/node-{id}.pem", key=f"{certs}/node-{id}.key")
            return self.node(id=id, peers=peers, voters=[1, 2], tls=tls, settings=STEADY, **options)

        with node(1) as one, node(2, state_machine=lines) as two:
            until("a write", lambda: one.propose("a"))
            self.assertEqual(until("a read", lambda: two.read(lambda: lines.lines[0])), "a")
            for it in (one, two):
                it.stop(hand_over=False)

    def test_commands_of_the_map(self):
        map = self.map().start()
        self.assert_kind(map.node, self.Node)
        self.assertEqual((map.get("a"), map.set("a", "1"), map.get(b"a")), (None, True, b"1"))
        self.assertEqual((map.set("a", "x", only="if-absent"), map.set("b", "x", only="if-present")), (False, False))
        self.assertEqual((map.incr("a"), map.incrby("a", -5)), (2, -3))
        map.mset({"b": "x", b"c": b"\0"})
        self.assertEqual((map.append("b", b"\xff"), map.strlen("b")), (2, 2))
        self.assertEqual(map.mget(["b", "none", "c"]), [b"x\xff", None, b"\0"])
        self.assertEqual((map.exists("a", "b", "none"), map.dbsize()), (2, 3))
        self.assertEqual((list(map.scan()), list(map.scan("[bc]"))), ([b"a", b"b", b"c"], [b"b", b"c"]))
        with self.assertRaises(KeyValueError):
            map.incr("b")
        self.assertEqual((map.getdel("b"), map.delete("a", "b", "c")), (b"x\xff", 2))

        map.set("a", "1", expires_in=HOUR)
        self.assertTrue(HOUR / 2 < map.ttl("a") <= HOUR)
        self.assertEqual((map.persist("a"), map.ttl("a"), map.ttl("none")), (True, -1, -2))
        self.assertEqual((map.expire("a", 0.01), map.expire("none", 1)), (True, False))
        until("the key has expired", lambda: map.get("a") is None)
        map.stop(hand_over=False)

    def test_locks(self):
        with self.map() as map:
            late = map.lock("report", expires_in=0.01)
            late.acquire()
            with map.lock("report", expires_in=HOUR, timeout=120) as lock:  # once the other one has expired
                self.assert_kind(lock, self.Lock)
                self.assertEqual(lock.name, b"report")
                self.assertIsInstance(lock.token, FencingToken)
                self.assertGreater(lock.token, late.token)
                self.assertGreater(str(lock.token), str(late.token))
                self.assertGreater((lock.token.term, lock.token.sequence), (late.token.term, late.token.sequence))
                self.assertTrue(map.set("report", "done", fence=lock))
                with self.assertRaises(FencedError):
                    map.set("report", "late", fence=late)
                with self.assertRaises(LockTimeoutError):
                    map.lock("report", timeout=0.01).acquire()
                with self.assertRaises(LockLostError):
                    late.extend(HOUR)
                with self.assertRaises(LockLostError):
                    late.release()
                lock.extend(2 * HOUR)
            self.assertEqual(map.get("report"), b"done")
            again = map.lock(b"report", expires_in=HOUR, timeout=120)
            again.acquire()
            again.release()


class Asyncio(Threads):
    Node, Map, Session, Lock = AsyncRaftNode, AsyncKeyValue, AsyncSession, AsyncLock

    def setUp(self):
        super().setUp()
        self.loop = asyncio.new_event_loop()
        self.addCleanup(self.loop.close)

    def adapt(self, it):
        return Blocking(it, self.loop)


class Package(unittest.TestCase):
    def test_version_and_errors(self):
        self.assertRegex(ukehi.__version__, r"^\d+\.\d+\.\d+")
        for error in (EndedError, RejectedError, StartError, StorageError, KeyValueError):
            self.assertTrue(issubclass(error, UkehiError))
        for error in (FencedError, LockLostError, LockTimeoutError):
            self.assertTrue(issubclass(error, KeyValueError))
        self.assertTrue(RejectedError("no-leader").is_retryable)

    def test_wait_with_a_timeout(self):
        with RaftNode(id=1, state_machine=Lines(), data_dir=None) as node:
            pass
        self.assertIsNone(node.wait(timeout=120))


if __name__ == "__main__":
    unittest.main()
