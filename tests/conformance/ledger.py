"""What a cluster was asked to do, and what it has acknowledged."""

from __future__ import annotations

import time

from processes import Failure, Node, Rejected, Request, repeat_until_undisturbed

SLOW = 1.0
"""A rejection that comes after this many seconds may be a request timeout, which a pause of the machine can cause."""


class Ledger:
    """Commands by their words: `c1`, `c2` and so on.

    The state of a node is the list of the commands' first words. The result of a command is its place there, from 1.
    """

    def __init__(self) -> None:
        self.asked = 0
        self.acknowledged: dict[str, int] = {}

    def send(self, node: Node, size: int = 100) -> tuple[str, Request]:
        """Proposes a command of about this many bytes, without waiting for the answer."""
        self.asked += 1
        word = f"c{self.asked}"
        return word, node.send(f"propose {word} {'x' * (size - len(word))}")

    def settle(self, word: str, request: Request) -> None:
        """Waits for the answer to a command. Raises `Rejected` if it was not acknowledged."""
        place = request.wait()
        if not place.isdigit():
            raise Failure(f"the result of a command is `{place}`: expected how many commands were applied")
        self.acknowledged[word] = int(place)

    def propose(self, node: Node, size: int = 100) -> str | None:
        """Proposes a command, and waits for its answer. Returns the reason if it was rejected."""
        try:
            self.settle(*self.send(node, size))
        except Rejected as reason:
            return str(reason)
        return None

    def write(self, node: Node, count: int, size: int = 100) -> None:
        """Has a single node acknowledge so many commands. It may reject one only because its time is over."""

        def attempt() -> str | None:
            start = time.monotonic()
            reason = self.propose(node, size)
            if reason is None:
                return None
            if time.monotonic() - start < SLOW:
                raise Failure(f"a write was rejected: {reason}")
            return f"a write was rejected: {reason}"

        for _ in range(count):
            repeat_until_undisturbed(attempt)

    def check(self, when: str, state: str) -> None:
        """Checks a state. Whatever it has counts as acknowledged from now on, because somebody has seen it."""
        words = state.split()
        places = {word: place for place, word in enumerate(words, 1)}
        for word in places:
            if not (word[:1] == "c" and word[1:].isdigit() and 1 <= int(word[1:]) <= self.asked):
                raise Failure(f"{when}: nobody has proposed `{word}`")
        if len(places) < len(words):
            twice = next(word for place, word in enumerate(words, 1) if places[word] != place)
            raise Failure(f"{when}: `{twice}` was applied twice")
        lost = [f"{word} at place {place}" for word, place in self.acknowledged.items() if places.get(word) != place]
        if lost:
            raise Failure(
                f"{when}: {len(lost)} of {len(self.acknowledged)} acknowledged commands are lost or elsewhere in a "
                f"state of {len(words)}: {', '.join(lost[:5])}"
            )
        self.acknowledged.update(places)
