"""Tells a member that connects again from a second process with its identity.

A member that has restarted or reconnected no longer sends on its old connection, while the original of a copy does.
So a caller waits until the member's connection has ended or is silent, and is refused if the member is heard
meanwhile. Ukehi's core/src/addresses/admission.rs has the same rules. All times are in seconds.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

SILENCE = 1.5
"""After this silence, a member no longer answers: three keep-alives are missing."""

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
    """Whether the member has last announced another address."""
    since: float
    """When it introduced itself on this connection."""


class Presence:
    """What a node knows about the process that it has accepted as a member."""

    def __init__(self, started_at: float) -> None:
        self.heard_at = started_at  # when bytes last arrived in lane 0, or else when this node started
        self._refused: list[str] = []  # the addresses of second processes

    def admit(self, caller: Caller, is_connected: bool, now: float) -> Admission:
        """Decides about a caller. `is_connected` tells whether the member's lane 0 is open, or seems to be."""
        silent_for = now - self.heard_at
        if caller.has_other_address and caller.address in self._refused and silent_for < SILENCE_FOR_COPY:
            return "refuse"
        if not (is_connected or caller.has_other_address) or silent_for >= SILENCE:
            self._refused = [address for address in self._refused if address != caller.address]
            return "accept"
        if not is_connected or self.heard_at < caller.since + IN_FLIGHT:
            return "wait"
        if caller.has_other_address:
            self._refused = [caller.address, *self._refused][:MAX_REFUSED]
        return "refuse"
