"""The directory of a node.

lock            locked while the node runs; contains the process id
node.json       the node to which the directory belongs, and the id of its cluster
addresses.json  where the other nodes are; the network writes it
journal/        log and votes: see journal_format.py
snapshots/      snapshots of the state
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from .._component.contract import ClusterId, Operation
from ..errors import StorageError
from . import example_format
from .files import make_directory, write_atomically
from .journal import Journal, StoredOperations
from .lock import Lock
from .snapshots import SnapshotFiles

FORMAT = 1
"""The version of the directory's format."""

HOST = "python"


class Owner(NamedTuple):
    """The node to which a directory belongs."""

    id: int
    cluster: str


class Directory:
    """A node's log, votes and snapshots, which survive a crash of the machine.

    `report_space` and `fail` are those of `Journal`.
    """

    def __init__(
        self, path: Path, owner: Owner, report_space: Callable[[bool], None], fail: Callable[[Exception], None]
    ) -> None:
        self.path, self._owner = path, owner
        self._journal = Journal(path / "journal", report_space, fail, self._write_owner)
        self.snapshots = SnapshotFiles(path / "snapshots")
        self._lock: Lock | None = None
        self.belongs_to: ClusterId | None = None
        self._written = b""  # what node.json has

    def open(self) -> StoredOperations:
        """Locks the directory, and returns the operations in the journal."""
        try:
            make_directory(self.path)
            self._refuse_other_hosts()
            self._lock = Lock(self.path)
            self._check_owner()
            example_format.adopt(self.path)
            self.snapshots.open()
            journal = self._journal.open()
        except OSError as error:
            raise StorageError(
                f"{error.filename or self.path} can't be used: {error.strerror}. Expected a directory that this user "
                "can write to"
            ) from error
        if not journal:
            # Snapshots without their journal: the node has lost its data, and gets it from the other nodes.
            self.snapshots.put_aside()
        return journal

    def submit(self, operations: list[Operation], done: Callable[[], None]) -> None:
        self._journal.submit(operations, done)

    def remember(self, cluster: ClusterId) -> None:
        """Stores the id of the cluster outside of the journal.

        It allows a node that has lost its journal to rejoin its cluster, instead of beginning a second one.
        """
        if cluster != self.belongs_to:
            self.belongs_to = cluster
            self._journal.submit([], lambda: None)  # writes the owner, too

    def close(self) -> None:
        self._journal.close()
        self.snapshots.close()
        if self._lock:
            self._lock.release()

    def _write_owner(self) -> None:
        """Called before each write of the journal: a start that fails earlier does not claim the directory."""
        cluster = str(self.belongs_to) if self.belongs_to else None
        owner = {"format": FORMAT, "host": HOST, **self._owner._asdict(), "belongsTo": cluster}
        content = json.dumps(owner).encode() + b"\n"
        if content != self._written:
            write_atomically(self.path / "node.json", content)
            self._written = content

    def _refuse_other_hosts(self) -> None:
        if (self.path / "identity").exists():
            raise other_host(self.path, "`ukehi start`")
        if (self.path / "node.json").exists() and self._read_owner().get("host") != HOST:
            raise other_host(self.path, "the npm package")

    def _check_owner(self) -> None:
        if not (self.path / "node.json").exists():
            return
        found = self._read_owner()
        if found.get("format") != FORMAT:
            raise StorageError(
                f"{self.path} has format {found.get('format')}: expected {FORMAT}. Use the version of the package "
                "`ukehi` that wrote it"
            )
        owner = Owner(found["id"], found["cluster"])
        if owner != self._owner:
            raise StorageError(
                f"{self.path} belongs to node {owner.id} of cluster {owner.cluster}: expected node {self._owner.id} of "
                f"cluster {self._owner.cluster}. Use a separate directory for each node"
            )
        if found["belongsTo"]:
            self.belongs_to = ClusterId.parse(found["belongsTo"])

    def _read_owner(self) -> dict[str, Any]:
        file = self.path / "node.json"
        try:
            found = json.loads(file.read_bytes())
            if isinstance(found, dict):
                return found
        except ValueError:
            pass
        raise StorageError(f"{file} is damaged: expected JSON. If this directory is the node's own, remove that file")


def other_host(path: Path, host: str) -> StorageError:
    return StorageError(f"{path} belongs to a node of {host}, which has another format: expected another directory")


def resolve(path: str | os.PathLike[str]) -> Path:
    """An absolute path. `~` stands for the user's home."""
    return Path(path).expanduser().absolute()
