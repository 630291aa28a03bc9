"""Runs a node: the component, its disk and its network, in a thread of its own."""

from __future__ import annotations

import asyncio
import atexit
import concurrent.futures
import contextlib
import logging
import os
import threading
import weakref
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from ._component.contract import ClusterId, LogKey, MemberStatus, Operation, SetupError, StoredSnapshot
from ._component.interfaces import IMPORTS, Node, StateMachine
from ._component.sandbox import Sandbox
from ._imports import imports
from ._inbox import Inbox
from ._keys import read_keys
from ._log import NodeLog
from ._network.address_file import AddressFile
from ._network.tcp import Tcp
from ._network.tls import Certificates
from ._options import Options, configure
from ._requests import PendingRequests, Request, Settle
from ._storage.directory import Directory, Owner
from ._storage.memory import MemoryStorage
from ._worker import Worker
from .errors import ADVICE, EndedError, StartError

TICK_INTERVAL = 0.01
"""The time between two turns without any input, in seconds."""

FINISH_TIMEOUT = 2.0
"""How long a stopping node waits for the answers to its requests, in seconds."""

CHUNK = 1 << 20
"""The bytes that are passed to the component at once. Other threads can run between two such calls."""

MakeMachine = Callable[[], StateMachine]


class Engine:
    """A running node. `RaftNode` and `AsyncRaftNode` are its interfaces for applications."""

    def __init__(self, options: Options, make_machine: MakeMachine) -> None:
        self.options = options
        self.log = NodeLog(options.id)
        self.leader: int | None = None
        self.term = 0
        self.members: list[MemberStatus] = []
        self.end: EndedError | None = None
        self.panic: str | None = None
        self._has_failed = False
        self.inbox = Inbox(self._schedule_turn)
        self.storage: Directory | MemoryStorage = MemoryStorage()
        self.network: Tcp | None = None
        self.started: concurrent.futures.Future[None] = concurrent.futures.Future()
        self.ended: concurrent.futures.Future[EndedError | None] = concurrent.futures.Future()
        self._make_machine = make_machine
        self._sandbox: Sandbox | None = None
        self._node: Node | None = None
        self._requests = PendingRequests()
        self._listeners: list[tuple[str, Callable[[Any], object]]] = []
        self._answers: dict[asyncio.AbstractEventLoop, list[tuple[asyncio.Future[Any], Any, Any]]] = {}
        self._process = os.getpid()
        self._thread = threading.Thread(target=self._main, name=f"ukehi node {options.id}", daemon=True)

    # Called by the application's threads.

    def start(self) -> concurrent.futures.Future[None]:
        """Starts the thread. The result has the error if the node can't start."""
        self._thread.start()
        return self.started

    def send(self, request: Request[Any], settle: Settle) -> None:
        """Sends a request. `settle` is called in the node's thread."""
        self.check_caller()
        token = self._requests.add(request, settle)
        try:
            request.queue(token)
        except BaseException:
            self._requests.forget(token)
            raise
        if self.end:  # it may have ended before the request was added
            self._requests.forget(token)
            self.check_caller()

    def check_caller(self) -> None:
        """Raises an error if the node has ended, or is not in this process."""
        if self._process != os.getpid():
            raise EndedError(
                "this process was forked from the one of the node, which does not run here: start a node after the fork"
            )
        if not self._thread.ident:
            raise RuntimeError("the node was not started: use it in a `with` statement, or call start()")
        if self.end:
            raise EndedError(str(self.end)) from self.end.__cause__

    def is_own_thread(self) -> bool:
        return threading.get_ident() == self._thread.ident

    def stop(self, hand_over: bool) -> concurrent.futures.Future[EndedError | None]:
        """Stops the node. The result is the reason of an earlier failure."""
        if not self._thread.ident or self._process != os.getpid():
            nothing: concurrent.futures.Future[EndedError | None] = concurrent.futures.Future()
            nothing.set_result(None)
            return nothing
        if not self.end:
            with contextlib.suppress(RuntimeError):  # the node has ended in this moment
                self._loop.call_soon_threadsafe(lambda: self._spawn(self._stop(hand_over)))
        return self.ended

    def listen(self, kind: str, listener: Callable[[Any], object]) -> Callable[[], None]:
        """Subscribes to an event. Returns a function that unsubscribes."""
        entry = kind, listener
        self._listeners.append(entry)
        return lambda: self._listeners.remove(entry) if entry in self._listeners else None

    # Called in the node's thread, by the imports and the disk.

    def settle(self, token: int, value: Any = None, error: Exception | None = None) -> None:
        """Passes the outcome of a request to its caller."""
        request = self._requests.settle(token, value, error)
        if request and request.is_command:
            self.inbox.command_settled()

    def answer(self, future: asyncio.Future[Any], value: Any, error: Any) -> None:
        """Passes an outcome to another event loop, all of a turn at once."""
        if not self._answers:
            self._loop.call_soon(self._deliver)
        self._answers.setdefault(future.get_loop(), []).append((future, value, error))

    def set_leader(self, term: int, leader: int | None) -> None:
        self.term, self.leader = term, leader
        self.emit("leader", leader)

    def set_members(self, version: int, cluster: ClusterId, members: list[MemberStatus]) -> None:
        if any(cluster):
            self.storage.remember(cluster)
        if self.network:
            self.network.set_members(version, cluster, members)
        self.members = members
        self.emit("members", members)

    def emit(self, kind: str, event: Any) -> None:
        for name, listener in list(self._listeners):
            if name == kind:
                self._loop.call_soon(self._notify, listener, event)  # listeners may call the node

    def read_keys(self) -> list[LogKey]:
        return [] if self.options.keys is None else read_keys(self.options.keys)

    def fail(self, error: Exception) -> None:
        """Ends the node. Any thread may call this."""
        if not self.end:
            self._loop.call_soon_threadsafe(self._fail, error)

    # The node's thread.

    def _main(self) -> None:
        # Not the loop of the application's policy, such as uvloop: this one is tested.
        self._loop = asyncio.SelectorEventLoop()
        try:
            self._loop.run_until_complete(self._run())
        finally:
            self._loop.run_until_complete(self._loop.shutdown_default_executor())
            self._loop.close()

    async def _run(self) -> None:
        self._closed = asyncio.Event()
        self._tasks: set[asyncio.Task[None]] = set()
        self.worker = Worker(f"ukehi snapshots {self.options.id}", self.fail)
        try:
            self._recover()
            self._listen()
        except BaseException as error:
            await self._close(EndedError("the node did not start"), None)
            self.started.set_exception(error)
            return
        _running.add(self)
        self._on_timer()
        self.started.set_result(None)
        await self._closed.wait()

    def _recover(self) -> None:
        """Restores the component. Falls back to the previous snapshot if the newest is damaged."""
        options = self.options
        if options.data_dir:
            owner = Owner(options.id, options.cluster)
            self.storage = Directory(options.data_dir, owner, self._report_space, self.fail)
        journal = self.storage.open()
        snapshots = self.storage.snapshots.stored()
        first: SetupError | None = None
        while True:
            machine = self._make_machine()
            self._sandbox = Sandbox("ukehi-raft.wasm", IMPORTS, imports(self, machine))
            self._node = self._sandbox.exports("node", Node)
            failure = self._replay(self._node, snapshots, journal)
            if not failure:
                return
            first = first or failure
            # A truncated snapshot can look like a journal that lacks entries, so the previous snapshot is tried after
            # both errors.
            if failure.kind not in ("invalid-snapshot", "invalid-journal") or len(snapshots) < 2:
                raise StartError(f"{first.kind.replace('-', ' ')}: {first.reason}{ADVICE.get(first.kind, '')}")
            self.log.write(logging.WARNING, f"{first.reason}. The node starts from the snapshot before")
            snapshots = snapshots[1:]

    def _replay(self, node: Node, snapshots: list[StoredSnapshot], journal: Iterable[Operation]) -> SetupError | None:
        config = configure(node.default_config(), self.options)
        if self.storage.belongs_to:
            config = config._replace(cluster=self.storage.belongs_to)
        failure = node.configure(config)
        for newest in snapshots[:1]:
            at = 0
            while at < newest.bytes and not failure:
                part = self.storage.snapshots.read(newest.id, at, CHUNK)
                if not part:
                    raise StartError(f"the snapshot ends at byte {at} of {newest.bytes}")
                failure = node.restore(part)
                at += len(part)
            failure = failure or node.remember(snapshots[1:])
        for operations in chunks(journal):
            failure = failure or node.recover(operations)
        return failure or node.start()

    def _listen(self) -> None:
        options = self.options
        if options.listen is None:
            return
        certificates = Certificates(options.tls, options.id, options.cluster) if options.tls else None
        self.network = Tcp(
            options.id,
            options.cluster,
            options.peers,
            options.listen,
            encrypted=options.keys is not None,
            certificates=certificates,
            receive=self.inbox.receive,
            log=self.log,
            file=AddressFile(options.data_dir, self.worker, self.log) if options.data_dir else None,
        )
        self.network.start()

    def _schedule_turn(self) -> None:
        if self.is_own_thread():
            self._loop.call_soon(self._turn)
            return
        with contextlib.suppress(RuntimeError):  # the loop is closed: the node has ended
            self._loop.call_soon_threadsafe(self._turn)

    def _on_timer(self) -> None:
        if not self.end:
            self._loop.call_later(TICK_INTERVAL, self._on_timer)
            self._turn()

    def _turn(self) -> None:
        """Passes all input to the component. Nothing else calls its exports while it runs."""
        if self.end or not self._node:
            return
        try:
            self.inbox.pass_to(self._node)
        except Exception as error:
            self._fail(error)

    def _report_space(self, is_full: bool) -> None:
        self.inbox.call(lambda node: node.disk_space(is_full))

    def _notify(self, listener: Callable[[Any], object], event: Any) -> None:
        try:
            listener(event)
        except Exception:
            self.log.write(logging.ERROR, f"a listener has failed: {listener!r}")
            logging.getLogger("ukehi").exception("its exception:")

    def _deliver(self) -> None:
        answers, self._answers = self._answers, {}
        for loop, outcomes in answers.items():
            with contextlib.suppress(RuntimeError):  # that loop is closed: nobody waits any more
                loop.call_soon_threadsafe(set_outcomes, outcomes)

    def _spawn(self, work: Any) -> None:
        task = self._loop.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def _fail(self, error: Exception) -> None:
        if self.end or self._has_failed:
            return
        self._has_failed = True
        reason = self.panic or str(error) or repr(error)
        end = EndedError(f"the node has ended: {reason}")
        end.__cause__ = error
        self._node = None  # an instance that has trapped is never called again
        self.log.write(logging.ERROR, str(end))
        self._spawn(self._close(end, end))

    async def _stop(self, hand_over: bool) -> None:
        """Transfers leadership, and waits for the requests that were sent before."""
        deadline = self._loop.time() + FINISH_TIMEOUT
        if hand_over and self.leader == self.options.id and len(self.members) > 1:
            done = asyncio.Event()
            transfer: Request[None] = Request(
                lambda token: self.inbox.call(lambda node: node.transfer(token, None)), lambda _: None
            )
            self.send(transfer, lambda _, __: done.set())
            await done.wait()
        while hand_over and self._requests and self._loop.time() < deadline and not self.end:
            await asyncio.sleep(TICK_INTERVAL)
        await self._close(EndedError("the node was stopped"), None)

    async def _close(self, end: EndedError, failure: EndedError | None) -> None:
        if self.end:
            return
        self.end = end
        self._requests.reject_all(end)
        self._deliver()
        try:
            if self.network:
                await self.network.close()
            self.worker.close()
            self.storage.close()
        except Exception as error:  # such as a disk that is still full
            self.log.write(logging.WARNING, f"while the node ended: {error}")
        if self._sandbox:
            self._node = None
            self._sandbox.close()
        _running.discard(self)
        self.ended.set_result(failure)
        if failure and self.options.on_failure:
            self._notify(self.options.on_failure, failure)
        self._closed.set()


def chunks(journal: Iterable[Operation]) -> Iterator[list[Operation]]:
    """Divides operations into lists of about `CHUNK` bytes."""
    chunk: list[Operation] = []
    size = 0
    for operation in journal:
        chunk.append(operation)
        # The last field of each operation has its bytes.
        size += len(operation[-1])
        if size > CHUNK:
            yield chunk
            chunk, size = [], 0
    yield chunk


def set_outcomes(outcomes: list[tuple[asyncio.Future[Any], Any, Any]]) -> None:
    for future, value, error in outcomes:
        if future.done():  # its caller was cancelled
            continue
        if error:
            future.set_exception(error)
        else:
            future.set_result(value)


_running: weakref.WeakSet[Engine] = weakref.WeakSet()


@atexit.register
def _stop_all() -> None:
    """Ends the nodes that the program has left running."""
    ends = [engine.stop(hand_over=False) for engine in list(_running)]
    concurrent.futures.wait(ends, timeout=FINISH_TIMEOUT)
