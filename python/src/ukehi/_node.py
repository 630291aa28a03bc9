"""What `RaftNode` and `AsyncRaftNode` have in common."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, TypedDict, TypeVar

from ._component.contract import (
    CloseSession,
    MembershipChange,
    MemberStatus,
    OpenSession,
    Proposal,
    Reply,
    SessionRequest,
    SessionStamp,
    Status,
)
from ._engine import Engine
from ._network.tls import Tls
from ._options import Settings, check_options, expect
from ._requests import Request
from ._state_machine import (
    ComponentMachine,
    Data,
    LargeStateMachine,
    StateMachine,
    claim,
    component_of,
    encode,
    validate,
)
from .errors import EndedError

if TYPE_CHECKING:
    from typing_extensions import Required

T = TypeVar("T")

Event = Literal["leader", "members", "peer-failed", "peer-recovered"]


class Outcome(NamedTuple):
    """The result of a command."""

    index: int  # type: ignore[assignment]
    """The index of the command's log entry."""
    result: bytes
    """The result of the state machine's `apply`."""


class NodeOptions(TypedDict, total=False):
    """The arguments of `Node`, except `state_machine`."""

    id: Required[int]
    data_dir: Required[str | os.PathLike[str] | None]
    peers: Mapping[int, str] | None
    listen: str | None
    voters: Iterable[int] | None
    cluster: str
    tls: Tls | None
    insecure: bool
    keys: str | os.PathLike[str] | None
    settings: Settings | None
    on_failure: Callable[[EndedError], object] | None


class Node:
    """A node of a cluster, in a thread of its own."""

    def __init__(
        self,
        *,
        id: int,
        state_machine: StateMachine | LargeStateMachine | ComponentMachine,
        data_dir: str | os.PathLike[str] | None,
        peers: Mapping[int, str] | None = None,
        listen: str | None = None,
        voters: Iterable[int] | None = None,
        cluster: str = "ukehi",
        tls: Tls | None = None,
        insecure: bool = False,
        keys: str | os.PathLike[str] | None = None,
        settings: Settings | None = None,
        on_failure: Callable[[EndedError], object] | None = None,
    ) -> None:
        """Checks the arguments. The node starts with `start()`, or in a `with` statement.

        id: the id of this node, a positive integer.
        state_machine: the state that the log's commands change.
        data_dir: the directory for log, votes and snapshots, which is created if needed. Only one node can use it.
            `None` keeps everything in memory, for tests.
        peers: the addresses of all nodes by their ids, such as `{1: "localhost:7101", 2: …}`. A single node needs
            none. An address that has changed since the last start replaces the one in the log.
        listen: where this node accepts connections, if that is not its address in `peers`.
        voters: the initial members of the cluster, 1 to 7 nodes including this one; by default all of `peers`. A new
            cluster starts once all of them are running. From then on, the log determines the membership. A node that
            joins an existing cluster has none: `[]`.
        cluster: the name of the cluster, the same on all nodes.
        tls: the certificate of this node. All nodes have one, or none.
        insecure: allows to listen where other machines reach the node, without certificates.
        keys: the file with the keys that encrypt the log. All nodes need the same keys, or none.
        settings: settings that differ from the defaults.
        on_failure: called with the reason if the node ends by itself, because of its disk for example.
        """
        validate(state_machine)
        options = check_options(id, data_dir, peers, listen, voters, cluster, tls, insecure, keys, settings, on_failure)
        self._machine: object = state_machine
        self._engine = Engine(options, lambda: component_of(state_machine))

    @property
    def id(self) -> int:
        """The id of this node."""
        return self._engine.options.id

    @property
    def leader(self) -> int | None:
        """The current leader, if it is known."""
        return self._engine.leader

    @property
    def is_leader(self) -> bool:
        """Whether this node is the leader, as far as it knows."""
        return self.leader == self.id

    @property
    def term(self) -> int:
        """The latest term of a leader that this node knows."""
        return self._engine.term

    @property
    def members(self) -> list[MemberStatus]:
        """The current members of the cluster."""
        return list(self._engine.members)

    @property
    def ended(self) -> EndedError | None:
        """Why the node has ended, or `None` while it runs."""
        return self._engine.end

    def on(self, event: Event, listener: Callable[[Any], object]) -> Callable[[], None]:
        """Subscribes to an event. Returns a function that unsubscribes.

        The node calls the listener in its own thread, with the new leader or `None`, the list of members, or the id
        of the peer.
        """
        names = Event.__args__  # type: ignore[attr-defined]
        expect(event in names, "event", event, f"one of {', '.join(names)}")
        expect(callable(listener), "listener", listener, "a function")
        return self._engine.listen(event, listener)

    def _claim(self) -> None:
        """Prevents that two running nodes change the same state."""
        release = claim(self._machine)
        self._engine.ended.add_done_callback(lambda _: release())

    # The requests, which subclasses send.

    def _propose(self, command: Data, session: SessionStamp | None) -> Request[Outcome]:
        data = encode(command, "the command")
        inbox = self._engine.inbox
        return Request(lambda token: inbox.propose(Proposal(token, data, session)), outcome, is_command=True)

    def _read(self, query: Callable[[], T]) -> Request[T]:
        expect(callable(query), "query", query, "a function")
        return Request(self._engine.inbox.read, lambda _: query())

    def _status(self) -> Request[Status]:
        engine = self._engine
        return Request(
            lambda token: engine.inbox.call(lambda node: engine.settle(token, node.status())), lambda status: status
        )

    def _open_session(self, timeout: float) -> Request[int]:
        change = OpenSession(milliseconds("timeout", timeout))
        inbox = self._engine.inbox
        return Request(
            lambda token: inbox.call(lambda node: node.session([SessionRequest(token, change)])), lambda it: it.index
        )

    def _close_session(self, session: int) -> Request[None]:
        inbox = self._engine.inbox
        return Request(
            lambda token: inbox.call(lambda node: node.session([SessionRequest(token, CloseSession(session))])), nothing
        )

    def _change(self, change: MembershipChange) -> Request[None]:
        expect(isinstance(change[0], (int, list)), "id", change[0], "a positive integer")
        inbox = self._engine.inbox
        return Request(lambda token: inbox.call(lambda node: node.change_membership(token, change)), nothing)

    def _transfer(self, to: int | None) -> Request[None]:
        expect(to is None or isinstance(to, int), "to", to, "the id of a node")
        return Request(lambda token: self._engine.inbox.call(lambda node: node.transfer(token, to)), nothing)

    def _take_snapshot(self) -> Request[None]:
        return Request(lambda token: self._engine.inbox.call(lambda node: node.take_snapshot(token)), nothing)

    def _rotate_key(self, version: int) -> Request[None]:
        expect(isinstance(version, int) and 0 < version < 1 << 32, "version", version, "the number of a key")
        return Request(lambda token: self._engine.inbox.call(lambda node: node.rotate_key(token, version)), nothing)


def outcome(reply: Reply) -> Outcome:
    return Outcome(reply.index, reply.result)


def nothing(_: object) -> None:
    return None


def milliseconds(name: str, seconds: float) -> int:
    is_valid = isinstance(seconds, (int, float)) and 0 < seconds < 1 << 40
    expect(is_valid, name, seconds, "a positive number of seconds")
    return max(1, round(seconds * 1000))
