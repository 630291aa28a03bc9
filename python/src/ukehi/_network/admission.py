"""Tells a member that connects again from a second process with its identity.

A member that has restarted or reconnected no longer sends on its old connection, while the original of a copy does.
So a caller waits until the member's connection has ended or is silent, and is refused if the member is heard
meanwhile. Ukehi's core/src/addresses/admission.rs has the same rules. All times are in seconds.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

SILENCE = 1.5
"""After this silence, a member no longer answers: three keep-alives are missing."""

RELEASED_SILENCE = 11.0
"""The same for nodes of version 0.2.1 and earlier, which send a keep-alive every 10 s."""

FIRST_KEEP_ALIVE = 5.0
"""The time within which the two first keep-alives of a later version arrive."""

IN_FLIGHT = 0.5
"""Bytes that arrive within this time after a caller may have left before it, from the same process."""

SILENCE_FOR_COPY = 10.0
"""The silence after which a process that was refused takes the member's place.

Until then, the member can restart or pause without losing its place to a copy that keeps calling.
"""

MAX_REFUSED = 16
"""The most addresses of refused processes that are remembered for one member."""

Admission = Literal["accept", "wait", "refuse"]


class Caller(NamedTuple):
    """A process that connects with a member's identity."""

    address: str
    has_other_address: bool
    """Whether the member is known by another address."""
    since: float
    """When it introduced itself on this connection."""


class Presence:
    """What a node knows about the process that it has accepted as a member."""

    def __init__(self, started_at: float) -> None:
        self.heard_at = started_at  # when bytes last arrived in lane 0, or else when this node started
        self._refused: list[str] = []  # the addresses of second processes
        self._connected_at, self._sends_keep_alives = started_at, False

    def connect(self, now: float) -> None:
        """Notes that a connection in lane 0 was accepted."""
        self.heard_at, self._connected_at, self._sends_keep_alives = now, now, False

    def hear(self, now: float, has_keep_alive: bool) -> None:
        """Notes that bytes have arrived on that connection."""
        self.heard_at = now
        self._sends_keep_alives |= has_keep_alive and now - self._connected_at < FIRST_KEEP_ALIVE

    def admit(self, caller: Caller, is_connected: bool, now: float) -> Admission:
        """Decides about a caller. `is_connected` tells whether the member's lane 0 is open, or seems to be."""
        silent_for = now - self.heard_at
        if caller.has_other_address and caller.address in self._refused and silent_for < SILENCE_FOR_COPY:
            return "refuse"
        if caller.has_other_address:
            # This node itself may have been stopped or cut off, so the member gets time to connect again.
            may_be_idle = is_connected and not self._sends_keep_alives
            has_gone = now - caller.since >= SILENCE and silent_for >= (RELEASED_SILENCE if may_be_idle else SILENCE)
        else:
            has_gone = not is_connected or silent_for >= SILENCE
        if has_gone:
            self._refused = [address for address in self._refused if address != caller.address]
            return "accept"
        if not is_connected or self.heard_at < caller.since + IN_FLIGHT:
            return "wait"
        if caller.has_other_address:
            self._refused = [caller.address, *self._refused][:MAX_REFUSED]
        return "refuse"
