"""The addresses of the other nodes, and the order in which they are dialled.

A node has up to three addresses: the *configured* one of `peers`, the *logged* one of the cluster's configuration,
and the one that it *announced* when it last connected. The one that has changed last comes first, since it is the
operator's latest word. Ukehi's core/src/addresses/table.rs has the same rules.
"""

from __future__ import annotations

import json
import logging
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping
from dataclasses import asdict, astuple, dataclass, replace
from typing import Literal, get_args

LAST_RESORT_DELAY = 5.0
"""How long after a node's start a last resort is not dialled, in seconds.

If the directory is a copy, that address is the original's, and the other copies may be about to start.
"""

Newer = Literal["configured", "logged", "unknown"]


@dataclass
class Addresses:
    """The addresses of one node. Those that are not known are empty."""

    configured: str = ""
    logged: str = ""
    announced: str = ""
    newer: Newer = "logged"
    """Which of the configured and the logged address has changed last."""
    moved: bool = False
    """Whether the announced address has changed after the other two."""


class AddressTable:
    """All known addresses of the other nodes."""

    def __init__(self, configured: Mapping[int, str], newer: Newer) -> None:
        """A table without a history.

        If the node stores none, the log is `newer` than the configured addresses. If its directory has none yet, that
        is "unknown".
        """
        self._nodes = defaultdict(Addresses, {id: Addresses(it, newer=newer) for id, it in configured.items()})
        self._skips_last_resort: set[int] = set()  # until the next start
        # Addresses of the original, if this directory is a copy. Each is left out until the next start, or until its
        # node connects from there.
        self._refused_at: dict[int, str] = {}

    @classmethod
    def restore(cls, stored: str, configured: Mapping[int, str]) -> AddressTable:
        """The table at a start, from the text of `to_store`. Raises a `ValueError` if that is damaged."""
        try:
            nodes = {int(id): Addresses(**fields) for id, fields in json.loads(stored).items()}
        except (AttributeError, TypeError) as error:
            raise ValueError("expected addresses by the ids of their nodes") from error
        table = cls(configured, "configured")
        for id, node in nodes.items():
            if [type(it) for it in astuple(node)] != [str, str, str, str, bool] or node.newer not in get_args(Newer):
                raise ValueError(f"expected the addresses of node {id}")
            if id not in configured:
                table._nodes[id] = replace(node, configured="", newer="logged")
            elif configured[id] == node.configured:
                table._nodes[id] = node
            else:
                table._nodes[id].logged = node.logged
        return table

    def to_store(self) -> str:
        """The part that the next start needs, as JSON: it has no nodes that have only connected."""
        return json.dumps({id: asdict(it) for id, it in sorted(self._nodes.items()) if it.configured or it.logged})

    def set_logged(self, members: Mapping[int, str]) -> None:
        """Takes the members of the log's configuration. Not to be called before the node has a log."""
        for id in self._nodes.keys() - members.keys():
            self._nodes[id].logged = ""
        for id, address in members.items():
            node = self._nodes[id]
            if address in ("", node.logged):
                continue
            if node.logged:
                node.newer, node.moved = "logged", False
            elif node.newer == "configured":
                node.newer = "unknown"  # the member may have been added before or after that start
            elif not node.configured:
                node.moved = node.announced not in ("", address)
            node.logged = address

    def set_announced(self, id: int, address: str) -> None:
        """Takes the address that a node has named on a connection that was accepted."""
        node = self._nodes[id]
        # A first announcement does not outrank a configured address, which may be that of a proxy.
        node.moved |= self.is_other_address(id, address) and bool(node.announced or not node.configured)
        node.announced = address
        if self._refused_at.get(id) == address:
            del self._refused_at[id]

    def is_other_address(self, id: int, address: str) -> bool:
        """Whether this is another address than the node has announced last, or else than all that it is known by."""
        node = self._get(id)
        known = {node.announced} if node.announced else {node.configured, node.logged} - {""}
        return bool(address and known) and address not in known

    def forget_others(self, is_peer: Callable[[int], bool]) -> None:
        """Forgets what nodes have announced that are not in the log, unless they are peers."""
        for id, node in list(self._nodes.items()):
            if not node.logged and not is_peer(id):
                node.announced, node.moved = "", False
                if not node.configured:
                    del self._nodes[id]

    def answered_at(self, id: int, address: str) -> None:
        """Notes that a node has accepted a connection. At the configured address, it needs no last resort."""
        if self._get(id).configured == address:
            self._skips_last_resort.add(id)

    def refused_at(self, id: int, address: str) -> None:
        """Notes that a node has refused this one as a second process.

        If `peers` disagrees with the log, this directory is a copy, and must leave the original alone.
        """
        if any(self.disagreements()) and self._get(id).configured != address:
            self._refused_at[id] = address

    def addresses(self, id: int, uptime: float) -> list[str]:
        """A node's addresses, in the order in which to try them. `uptime` is in seconds."""
        node = self._get(id)
        order = [node.configured, node.announced]
        if node.newer == "logged" and node.logged:
            order = [node.logged, node.announced, node.configured]
        elif node.newer == "unknown" and uptime >= LAST_RESORT_DELAY and id not in self._skips_last_resort:
            order.append(node.logged)
        if node.moved:
            order.insert(0, node.announced)
        return [address for address in dict.fromkeys(order) if address not in ("", self._refused_at.get(id))]

    def disagreements(self) -> Iterator[tuple[int, str]]:
        """A level and a message for each member whose configured address comes before a different one in the log."""
        for id, node in self._nodes.items():
            if node.newer == "logged" or node.logged in ("", node.configured):
                continue
            if node.newer == "unknown":
                yield (
                    logging.WARNING,
                    f"node {id} is at {node.configured} according to `peers`, but at {node.logged} according to the "
                    "log, and it is not known which is newer. The second address is dialled if the first does not "
                    "answer. Correct `peers` if it is wrong",
                )
            else:
                yield (
                    logging.INFO,
                    f"node {id} is dialled at {node.configured}, and no longer at its address in the log, "
                    f"{node.logged}, because `peers` was changed",
                )

    def _get(self, id: int) -> Addresses:
        return self._nodes.get(id) or Addresses()
