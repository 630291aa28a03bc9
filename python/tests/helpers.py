"""What the tests have in common."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import json
import random
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import unittest
from collections.abc import Awaitable, Callable
from pathlib import Path
from typing import IO, Any, TypeVar

from ukehi import LogPosition, Settings

T = TypeVar("T")

HERE = Path(__file__).parent

PATIENT = Settings(request_timeout_ms=120_000)
"""Settings with which a request of a single node outlasts a pause of the machine."""

STEADY = Settings(
    request_timeout_ms=120_000, election_timeout_min_ms=3000, election_timeout_max_ms=4000, disk_stall_timeout_ms=60_000
)
"""Settings with which a cluster also keeps its leader during such a pause. Its elections take seconds."""


class Visits:
    """A replicated state: the number of visits by name."""

    def __init__(self) -> None:
        self.counts: dict[str, int] = {}

    def apply(self, command: bytes, position: LogPosition) -> str:
        name = command.decode()
        self.counts[name] = self.counts.get(name, 0) + 1
        return str(self.counts[name])

    def save(self) -> str:
        return json.dumps(self.counts)

    def load(self, state: bytes) -> None:
        self.counts = json.loads(state)


def directory(test: unittest.TestCase) -> Path:
    """Creates a directory that is removed after the test."""
    path = Path(tempfile.mkdtemp(prefix="ukehi-"))
    test.addCleanup(shutil.rmtree, path, ignore_errors=True)
    return path


reserved: list[IO[str]] = []


def addresses(count: int) -> dict[int, str]:
    """Finds free ports, and returns an address for each node, from 1."""
    return {id: f"127.0.0.1:{free_port()}" for id in range(1, count + 1)}


def free_port() -> int:
    """A free port, reserved until this process ends, because tests run in parallel: others use the same files.

    It is below the range that systems use for outgoing connections.
    """
    folder = Path(tempfile.gettempdir()) / "ukehi-test-ports"
    folder.mkdir(exist_ok=True)
    while True:
        port = random.randrange(20_000, 32_768)
        reservation = open(folder / str(port), "w")  # noqa: SIM115 -- it stays open
        with contextlib.suppress(OSError), socket.socket() as probe:
            fcntl.flock(reservation, fcntl.LOCK_EX | fcntl.LOCK_NB)
            probe.bind(("127.0.0.1", port))
            reserved.append(reservation)
            return port
        reservation.close()


def until(what: str, holds: Callable[[], T], seconds: float = 120) -> T:
    """Repeats a question until the answer is true, and returns it."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        result = holds()
        if result:
            return result
        time.sleep(0.02)
    raise AssertionError(f"waited {seconds} s in vain: {what}")


async def until_async(what: str, holds: Callable[[], Awaitable[T]], seconds: float = 120) -> T:
    """As `until`, for asyncio."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        result = await holds()
        if result:
            return result
        await asyncio.sleep(0.02)
    raise AssertionError(f"waited {seconds} s in vain: {what}")


class Member:
    """A node in a process of its own, which can be killed: see member.py."""

    def __init__(self, test: unittest.TestCase, **options: Any) -> None:
        self._command = [sys.executable, str(HERE / "member.py"), json.dumps(options)]
        self.start()
        test.addCleanup(self.kill)

    def start(self) -> None:
        self._process = subprocess.Popen(self._command, stdin=-1, stdout=-1, text=True)

    def ask(self, *words: object) -> Any:
        """The answer to a command, or `None` if the node can't answer or was killed."""
        assert self._process.stdin and self._process.stdout, "they are pipes"
        try:
            print(json.dumps(words), file=self._process.stdin, flush=True)
            return json.loads(self._process.stdout.readline() or "null")
        except BrokenPipeError:
            return None

    def kill(self) -> None:
        self._process.kill()
        self._process.communicate()
