"""The functions that the component imports: see `_component/interfaces.py`.

They never block: they start the work, and pass its result to the component in a later turn.
"""

from __future__ import annotations

import errno
import logging
import re
import secrets
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING

from ._component.contract import (
    Applied,
    ClusterId,
    Committed,
    Datetime,
    LogKey,
    MemberStatus,
    Operation,
    Piece,
    Rejected,
    Reply,
    SnapshotId,
)
from ._component.interfaces import StateMachine
from ._log import LEVELS
from .errors import RejectedError

if TYPE_CHECKING:
    from ._engine import Engine

MAX_APPLIED = 128
"""The component applies at most this many entries in one turn."""


def imports(engine: Engine, machine: StateMachine) -> dict[str, object]:
    """An object for each interface."""
    return {
        "accelerator": Accelerator(),
        "events": Events(engine),
        "keys": Keys(engine),
        "log": Log(engine),
        "monotonic-clock": MonotonicClock(),
        "network": Network(engine),
        "outcomes": Outcomes(engine),
        "random": Random(),
        "snapshots": Snapshots(engine),
        "state-machine": Machine(engine, machine),
        "storage": Storage(engine),
        "wall-clock": WallClock(),
    }


class Interface:
    """The functions of an imported interface."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine


class Storage(Interface):
    def submit(self, ticket: int, operations: list[Operation]) -> None:
        engine = self.engine
        engine.storage.submit(operations, lambda: engine.inbox.call(lambda node: node.persisted(ticket)))


class Snapshots(Interface):
    """Works in a thread of its own, so that large snapshots do not delay the node."""

    def write(self, id: SnapshotId, offset: int, bytes: bytes) -> None:
        def work() -> None:
            self.engine.storage.snapshots.write(id, offset, bytes)
            self.engine.inbox.call(lambda node: node.snapshot_written(id, offset + len(bytes)))

        self.or_discard(id, work)

    def finish(self, id: SnapshotId) -> None:
        def work() -> None:
            self.engine.storage.snapshots.finish(id)
            self.engine.inbox.call(lambda node: node.snapshot_stored(id))

        self.or_discard(id, work)

    def or_discard(self, id: SnapshotId, work: Callable[[], None]) -> None:
        """Does work on a new snapshot. If that fails, the node goes on without the snapshot."""

        def attempt() -> None:
            try:
                work()
            except Exception as error:
                reason = "the disk is full" if getattr(error, "errno", 0) == errno.ENOSPC else str(error)
                self.engine.storage.snapshots.discard(id)
                self.engine.inbox.call(lambda node: node.snapshot_failed(id, reason))

        self.engine.worker.do(attempt)

    def discard(self, id: SnapshotId) -> None:
        self.engine.worker.do(lambda: self.engine.storage.snapshots.discard(id))

    def retain(self, ids: list[SnapshotId]) -> None:
        self.engine.worker.do(lambda: self.engine.storage.snapshots.retain(ids))

    def read(self, id: SnapshotId, reader: int, offset: int, max_bytes: int) -> None:
        def work() -> None:
            part = self.engine.storage.snapshots.read(id, offset, max_bytes)
            self.engine.inbox.call(lambda node: node.snapshot_read(id, reader, offset, part))

        self.engine.worker.do(work)


class Network(Interface):
    def send(self, to: int, envelope: bytes) -> None:
        if self.engine.network:
            self.engine.network.send(to, envelope)

    def send_bulk(self, to: int, envelope: bytes) -> None:
        if self.engine.network:
            self.engine.network.send(to, envelope, lane=1)

    def members(self, version: int, cluster: ClusterId, members: list[MemberStatus]) -> None:
        self.engine.set_members(version, cluster, members)


class Machine(Interface):
    """Applies commands, and passes their results to the proposers."""

    def __init__(self, engine: Engine, machine: StateMachine) -> None:
        super().__init__(engine)
        self.machine = machine
        self.time_passed, self.query, self.capture = machine.time_passed, machine.query, machine.capture
        self.release, self.clear, self.restore = machine.release, machine.clear, machine.restore
        self.restored = machine.restored

    def apply(self, commands: list[Committed]) -> Applied:
        if len(commands) >= MAX_APPLIED:
            self.engine.inbox.wake()  # more entries may wait for the next turn
        wanted = {it.index for it in commands if it.result_wanted}
        tokens = {it.index: it.token for it in commands if it.token is not None}
        applied = self.machine.apply([it._replace(result_wanted=True) if it.index in tokens else it for it in commands])
        for index, result in applied.results:
            if index in tokens:
                self.engine.settle(tokens[index], Reply(tokens[index], index, result))
        return Applied([it for it in applied.results if it.index in wanted], applied.wake_at)

    def next_piece(self, max_bytes: int) -> Piece:
        return self.machine.next_piece(max_bytes)


class Outcomes(Interface):
    def answer(self, replies: list[Reply]) -> None:
        for reply in replies:
            self.engine.settle(reply.token, reply)

    def serve_reads(self, tokens: list[int]) -> None:
        for token in tokens:
            self.engine.settle(token)

    def done(self, tokens: list[int]) -> None:
        for token in tokens:
            self.engine.settle(token)

    def reject(self, requests: list[Rejected]) -> None:
        for it in requests:
            self.engine.settle(it.token, error=RejectedError(it.reason, it.leader))


class Events(Interface):
    def peer_failed(self, peer: int) -> None:
        self.engine.emit("peer-failed", peer)

    def peer_recovered(self, peer: int) -> None:
        self.engine.emit("peer-recovered", peer)

    def leader_changed(self, term: int, leader: int | None) -> None:
        self.engine.set_leader(term, leader)

    def state_lost(self, reason: str) -> None:
        self.engine.fail(RuntimeError(reason))

    def diverged(self, reason: str) -> None:
        self.engine.fail(RuntimeError(reason))


class Keys(Interface):
    def held(self) -> list[LogKey]:
        return self.engine.read_keys()

    def request(self, version: int) -> None:
        def work() -> None:
            try:
                keys = self.engine.read_keys()
            except Exception as error:  # the component repeats the request until it has the key
                self.engine.log.write(logging.ERROR, f"the keys can't be read: {error}")
            else:
                self.engine.inbox.call(lambda node: node.keys_loaded(keys))

        self.engine.worker.do(work)


class Accelerator:
    """AES runs in the sandbox."""

    def available(self) -> bool:
        return False


PANIC = re.compile(r"panicked at ([^\n]*)\n(.*)", re.DOTALL)


class Log(Interface):
    def write(self, level: str, message: str) -> None:
        panic = PANIC.fullmatch(message)
        if panic:
            # A panic in component.rs reports an error of this host. Any other is a bug in the component.
            is_ours = "component.rs:" in panic[1]
            self.engine.panic = panic[2] if is_ours else f"a bug in the component, at {panic[1]} {panic[2]}"
        else:
            self.engine.log.write(LEVELS[level], message)


CLOCK = time.CLOCK_BOOTTIME if sys.platform == "linux" else time.CLOCK_MONOTONIC
"""This clock counts the time in which the machine sleeps. A lease or a lock must not outlast it."""


class MonotonicClock:
    def now(self) -> int:
        return time.clock_gettime_ns(CLOCK)


class WallClock:
    def now(self) -> Datetime:
        return Datetime(*divmod(time.time_ns(), 10**9))


class Random:
    def get_random_u64(self) -> int:
        return secrets.randbits(64)
