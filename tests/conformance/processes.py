"""A node of the host under test, in its own process."""

from __future__ import annotations

import os
import queue
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import IO, TypeVar

T = TypeVar("T")

PATIENCE = 120.0
"""Longer than anything takes on a busy machine, so only failures wait this long, in seconds."""


class Failure(Exception):
    """The host breaks a promise."""


class Rejected(Exception):
    """A request has failed: the host's reason, or that the process has ended."""


@dataclass
class Settings:
    """What a node is started with."""

    program: list[str]
    id: int
    peers: dict[int, str]
    """The addresses of the initial members."""
    directory: str
    log: str
    """The file for everything that the program prints, except answers."""
    snapshot_every: int = 0
    """The number of entries after which a snapshot is taken. 0 means the default."""
    wrapper: list[str] = field(default_factory=list)
    """A command that runs the program, such as `ip netns exec NAME`."""


class Request:
    """A request that may still have to be answered."""

    def __init__(self, text: str) -> None:
        self.text = text[:30]
        self.answers: queue.SimpleQueue[tuple[bool, str]] = queue.SimpleQueue()

    def wait(self) -> str:
        """Returns the result. Each request has to end, also if the node fails."""
        try:
            succeeded, answer = self.answers.get(timeout=PATIENCE)
        except queue.Empty:
            raise Failure(f"no answer to `{self.text}` within {PATIENCE:.0f} s") from None
        if not succeeded:
            raise Rejected(answer)
        return answer


class Node:
    """A running node. `kill` has to be called at the end."""

    def __init__(self, settings: Settings) -> None:
        self.id = settings.id
        self.lock = threading.Lock()
        self.requests: dict[int, Request] | None = {}
        self.count = 0
        environment = {
            **os.environ,
            "NODE_ID": str(settings.id),
            "NODE_PEERS": " ".join(f"{id}={address}" for id, address in settings.peers.items()),
            "NODE_DIRECTORY": settings.directory,
            "NODE_SNAPSHOT_EVERY": str(settings.snapshot_every),
        }
        with open(settings.log, "ab") as log:
            self.process = subprocess.Popen(
                settings.wrapper + settings.program,
                env=environment,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=log,
                start_new_session=True,  # so that the program's own children are killed, too
            )
        threading.Thread(target=self.read_answers, args=(settings.log,), daemon=True).start()

    def send(self, text: str) -> Request:
        """Sends a request, without waiting for the answer."""
        request = Request(text)
        with self.lock:
            self.count += 1
            if self.requests is None:
                request.answers.put((False, "the process has ended"))
                return request
            self.requests[self.count] = request
            try:
                stdin(self.process).write(f"{self.count} {text}\n".encode())
                stdin(self.process).flush()
            except OSError:
                pass  # the process has ended, which `read_answers` notices
        return request

    def call(self, text: str) -> str:
        return self.send(text).wait()

    def read_answers(self, log: str) -> None:
        """Passes answers on: `7 ok RESULT` or `7 error REASON`. Other lines belong to the log."""
        assert self.process.stdout
        with open(log, "ab", buffering=0) as file:
            for line in self.process.stdout:
                number, _, answer = line.decode(errors="replace").rstrip("\n").partition(" ")
                outcome, _, text = answer.partition(" ")
                # The last line of a process that was killed may be incomplete.
                is_answer = number.isdigit() and outcome in ("ok", "error") and line.endswith(b"\n")
                with self.lock:
                    request = self.requests.pop(int(number), None) if is_answer and self.requests else None
                if request:
                    request.answers.put((outcome == "ok", text))
                else:
                    file.write(line)
        with self.lock:
            requests, self.requests = self.requests or {}, None
        for request in requests.values():
            request.answers.put((False, "the process has ended"))

    def read(self) -> str:
        """The state, with all writes that were acknowledged before."""

        def attempt() -> str | None:
            if self.has_ended():
                raise Failure(f"node {self.id} has ended with status {self.process.returncode}")
            return accepted(lambda: self.call("read"))

        return wait_until(f"node {self.id} serves reads", attempt)

    def leader(self) -> tuple[int, int] | None:
        """The term and the id of the leader, if the node knows one."""
        answer = accepted(lambda: self.call("leader"))
        if answer is None:
            return None
        try:
            term, leader = map(int, answer.split())
        except ValueError:
            raise Failure(f"`leader` was answered with `{answer}`: expected the term and the leader's id") from None
        return (term, leader) if leader else None

    def has_ended(self) -> bool:
        return self.process.poll() is not None

    def kill(self) -> None:
        self.signal(signal.SIGKILL)
        self.process.wait()

    def signal(self, number: int) -> None:
        """Sends a signal to the process and its children."""
        if not self.has_ended():
            os.killpg(self.process.pid, number)

    def memory(self, name: str) -> int | None:
        """A number of `/proc/PID/status` in MiB, such as `VmHWM`: the most that the process has used."""
        try:
            with open(f"/proc/{self.process.pid}/status") as status:
                return next(int(line.split()[1]) // 1024 for line in status if line.startswith(name))
        except (OSError, StopIteration):
            return None


def stdin(process: subprocess.Popen[bytes]) -> IO[bytes]:
    assert process.stdin
    return process.stdin


def accepted(call: Callable[[], T]) -> T | None:
    """The result of a call, or nothing if the request was rejected."""
    try:
        return call()
    except Rejected:
        return None


def wait_until(what: str, attempt: Callable[[], T | None]) -> T:
    """Repeats an attempt until it gives anything but `None` or `False`."""
    end = time.monotonic() + PATIENCE
    while time.monotonic() < end:
        result = attempt()
        if result is not None and result is not False:
            return result
        time.sleep(0.01)
    raise Failure(f"waited {PATIENCE:.0f} s in vain: {what}")


def repeat_until_undisturbed(attempt: Callable[[], str | None]) -> None:
    """Repeats an attempt as long as it returns what went wrong.

    A pause of the machine spoils one attempt, and a fault of the host all of them.
    """
    end = time.monotonic() + PATIENCE
    while (problem := attempt()) is not None:
        if time.monotonic() > end:
            raise Failure(f"in each attempt of {PATIENCE:.0f} s: {problem}")
        time.sleep(0.01)
