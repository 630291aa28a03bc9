"""Keeps the table of addresses in a file of the node's directory, for the next start."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from pathlib import Path

from .._log import NodeLog
from .._storage.files import write_atomically
from .._worker import Worker
from ..errors import StorageError
from .address_table import AddressTable


class AddressFile:
    """A node can run without the file, so errors are only logged."""

    def __init__(self, directory: Path, worker: Worker, log: NodeLog) -> None:
        self._path, self._worker, self._log = directory / "addresses.json", worker, log
        self._stored: str | None = "{}"  # what the next start would find; None after a failed write

    def restore(self, configured: Mapping[int, str]) -> AddressTable:
        """Reads the table of the last start. A damaged one counts as missing."""
        try:
            self._stored = self._path.read_text()
            return AddressTable.restore(self._stored, configured)
        except FileNotFoundError:
            pass
        except (OSError, ValueError) as error:
            self._log.write(logging.WARNING, f"{self._path} can't be read ({error}): the addresses are learned again")
        return AddressTable(configured, "unknown")

    def store(self, table: AddressTable) -> None:
        """Writes the table in the worker's thread, unless the file has it."""
        text = table.to_store()
        if text != self._stored:
            self._stored = text
            self._worker.do(lambda: self._write(text))

    def _write(self, text: str) -> None:
        try:
            write_atomically(self._path, text.encode())
        except (OSError, StorageError) as error:
            self._stored = None
            self._log.throttled(
                logging.WARNING, f"{self._path} can't be written ({error}): a restart would forget new addresses"
            )
