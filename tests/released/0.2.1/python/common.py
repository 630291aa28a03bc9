"""What the programs of this folder have in common."""

from __future__ import annotations

import json
import random
import socket
import time

from ukehi import LogPosition, RejectedError, Settings

HOUR = 3600

PATIENT = Settings(request_timeout_ms=120_000)
"""For a single node, whose requests outlast any pause of the machine."""

STEADY = Settings(election_timeout_min_ms=500, election_timeout_max_ms=1000, request_timeout_ms=10_000)
"""For the nodes of a cluster. Their leader may change, so requests are repeated."""


class Lines:
    """A state machine that keeps its commands, and returns their number."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.position: LogPosition | None = None

    def apply(self, command: bytes, position: LogPosition) -> str:
        self.lines.append(command.decode())
        self.position = position
        return str(len(self.lines))

    def save(self) -> str:
        return json.dumps(self.lines)

    def load(self, state: bytes) -> None:
        self.lines = json.loads(state)


class Chunks:
    """The same state, saved in chunks. The command `timer` sets a timer, which adds the line `expired`."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.timer: int | None = None
        self.is_restored = False

    def apply(self, command: bytes, position: LogPosition) -> None:
        self.lines.append(command.decode())
        if command == b"timer":
            self.timer = position.timestamp + 1

    def capture(self) -> list[bytes]:
        return [line.encode() for line in self.lines]

    def clear(self) -> None:
        self.lines = []

    def restore(self, chunk: bytes) -> None:
        self.lines.append(chunk.decode())

    def restored(self) -> None:
        self.is_restored = True

    def wake_at(self) -> int | None:
        return self.timer

    def time_passed(self, timestamp: int) -> None:
        if self.timer is not None and timestamp >= self.timer:
            self.timer = None
            self.lines.append("expired")


def until(what, holds):
    """Repeats a question until its answer is true. A rejected request counts as no answer."""
    end, rejection = time.monotonic() + 120, None
    while time.monotonic() < end:
        try:
            if result := holds():
                return result
        except RejectedError as error:
            rejection = error
        time.sleep(0.02)
    raise AssertionError(f"waited in vain: {what}") from rejection


def addresses(count: int) -> dict[int, str]:
    """Free ports for nodes from 1 on, below those that systems use for outgoing connections."""
    found: dict[int, str] = {}
    for port in random.sample(range(9000, 10_000), 1000):
        with socket.socket() as probe:
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
        found[len(found) + 1] = f"127.0.0.1:{port}"
        if len(found) == count:
            return found
    raise AssertionError("no port is free")
