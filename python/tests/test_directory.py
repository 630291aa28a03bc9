"""The directory of a node belongs to one node, and one process."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import time
import unittest
import unittest.mock
import zlib
from pathlib import Path

from helpers import PATIENT, Visits, directory
from ukehi import EndedError, RaftNode, StorageError
from ukehi._storage import journal_format


def visit(path: str | Path, id: int = 1, **options: object) -> int:
    """Starts a node, and counts a visit."""
    options.setdefault("settings", PATIENT)
    with RaftNode(id=id, state_machine=Visits(), data_dir=path, **options) as node:  # type: ignore[arg-type]
        return int(node.propose("Ada").result)


class Directories(unittest.TestCase):
    def setUp(self) -> None:
        self.path = directory(self) / "data" / "1"

    def test_only_its_owner_can_read_it(self) -> None:
        old = os.umask(0)
        self.addCleanup(os.umask, old)
        visit(self.path)
        for path in [self.path.parent, self.path, *self.path.rglob("*")]:
            self.assertEqual(path.stat().st_mode & 0o077, 0, path)

    def test_a_path_may_begin_with_the_home_directory(self) -> None:
        with unittest.mock.patch.dict(os.environ, HOME=str(self.path.parent)):
            self.assertEqual(visit("~/node"), 1)
            self.assertEqual(visit(self.path.parent / "node"), 2)

    def test_a_second_process_is_refused_until_the_first_was_killed(self) -> None:
        program = (
            "import sys, time; from test_directory import *\n"
            "node = RaftNode(id=1, state_machine=Visits(), data_dir=sys.argv[1], settings=PATIENT).start()\n"
            "node.propose('Ada')\n"
            # A child that outlives the node must not keep the lock.
            "child = os.fork()\n"
            "if not child: time.sleep(120); os._exit(0)\n"
            "print(child, flush=True); time.sleep(120)"
        )
        command = [sys.executable, "-W", "ignore", "-c", program, str(self.path)]
        process = subprocess.Popen(command, stdout=-1, cwd=Path(__file__).parent)
        assert process.stdout
        child = int(process.stdout.readline())
        try:
            with self.assertRaisesRegex(StorageError, f"is in use: another node runs there, in process {process.pid}"):
                visit(self.path)
        finally:
            process.kill()
            process.wait()
            process.stdout.close()
        self.assertEqual(visit(self.path), 2)
        os.kill(child, 9)

    def test_a_copy_is_refused(self) -> None:
        visit(self.path)
        copy = self.path.with_name("copy")
        shutil.copytree(self.path, copy)
        with self.assertRaisesRegex(StorageError, r"is a copy, .*backup of a single node, remove .*journal/place$"):
            visit(copy)
        self.assertEqual(visit(self.path), 2)
        (copy / "journal" / "place").unlink()
        self.assertEqual(visit(copy), 2, "a single node is restored from its backup")

    def test_it_belongs_to_one_node(self) -> None:
        visit(self.path)
        for options, expected in (({"id": 2}, "node 2 of cluster ukehi"), ({"cluster": "b"}, "node 1 of cluster b")):
            with self.assertRaisesRegex(StorageError, f"belongs to node 1 of cluster ukehi: expected {expected}"):
                visit(self.path, **options)

    def test_directories_of_other_hosts_are_refused_and_not_changed(self) -> None:
        self.path.mkdir(parents=True)
        for name, content, host in (
            ("identity", "format = 1", "`ukehi start`"),
            ("node.json", '{"format":1,"id":1,"cluster":"ukehi"}', "the npm package"),
        ):
            file = self.path / name
            file.write_text(content)
            with self.assertRaisesRegex(StorageError, f"belongs to a node of {host}.*expected another directory"):
                visit(self.path)
            self.assertEqual(list(self.path.iterdir()), [file])
            file.unlink()

    def test_a_start_that_fails_does_not_claim_it(self) -> None:
        with self.assertRaisesRegex(Exception, "invalid config: election"):
            visit(self.path, settings={"election_timeout_min_ms": 1})
        self.assertEqual(visit(self.path, id=2), 1)

    def test_a_directory_that_cannot_be_written_is_reported(self) -> None:
        self.path.parent.mkdir()
        self.path.write_text("a file")
        with self.assertRaisesRegex(StorageError, "Expected a directory that this user can write to"):
            visit(self.path)

    def test_the_cluster_is_known_without_the_journal(self) -> None:
        visit(self.path)
        cluster = json.loads((self.path / "node.json").read_text())["belongsTo"]
        self.assertRegex(cluster, "^[0-9a-f]{32}$")
        shutil.rmtree(self.path / "journal")
        with RaftNode(id=1, state_machine=Visits(), data_dir=self.path, settings=PATIENT) as node:
            time.sleep(1)  # several election timeouts
            self.assertEqual((node.leader, node.status().config_version), (None, 0), "it founds no second cluster")
        self.assertEqual(json.loads((self.path / "node.json").read_text())["belongsTo"], cluster)


class EarlierVersions(unittest.TestCase):
    def test_data_of_the_example_of_version_0_2_0_is_taken_over(self) -> None:
        path = directory(self)
        with RaftNode(id=1, state_machine=Visits(), data_dir=path / "new", settings=PATIENT) as node:
            for name in ("Ada", "Bob"):
                node.propose(name)
                node.take_snapshot()
            node.propose("Ada")
        old = path / "old"
        old.mkdir()
        write_as_example(path / "new", old)
        self.assertEqual([visit(old), visit(old)], [3, 4])
        self.assertEqual(sorted(file.name for file in old.iterdir()), ["journal", "lock", "node.json", "snapshots"])


def write_as_example(new: Path, old: Path) -> None:
    """Writes a node's data in the format of the example: see `example_format.py`."""
    operations: list[object] = []
    for segment in sorted((new / "journal").glob("*.log")):
        content = segment.read_bytes()
        journal, at = journal_format.journal_of(content), journal_format.HEADER_SIZE
        while journal and (frame := journal_format.decode(journal, content, at)):
            at = frame.end
            for it in frame.operations:
                fields = {
                    name: value.hex() if isinstance(value, bytes) else value for name, value in it._asdict().items()
                }
                tag = {"HardState": "hard-state", "EntryBatch": "append", "Compaction": "compact"}[type(it).__name__]
                operations.append([tag, fields["state"] if tag == "hard-state" else fields])
    lines = [json.dumps([operation]).encode() for operation in operations]
    (old / "00000001.log").write_bytes(b"".join(b"%08x %s\n" % (zlib.crc32(line), line) for line in lines))
    for snapshot in (new / "snapshots").iterdir():
        index, term = (int(number, 16) for number in snapshot.stem.split("-"))
        shutil.copyfile(snapshot, old / f"{index:020}-{term:020}.snap")


class Forks(unittest.TestCase):
    def test_a_node_says_that_it_does_not_run_in_a_child(self) -> None:
        with RaftNode(id=1, state_machine=Visits(), data_dir=None, settings=PATIENT) as node:
            node.propose("Ada")
            child = os.fork()
            if not child:
                node.stop()  # does not wait for the node's thread, which the child does not have
                try:
                    node.propose("Bob")
                except EndedError as error:
                    os._exit(0 if "forked" in str(error) else 2)
                os._exit(1)
            self.assertEqual(os.waitpid(child, 0)[1], 0)
