"""Opens copies of data/, which make_data.py wrote with the package of 0.2.1 (commit 5c4de356).

Each later release must pass this file unchanged:

    pip install ukehi-….whl && python data.py
"""

import json
import shutil
import tempfile
import unittest
from pathlib import Path

from common import HOUR, PATIENT, Chunks, Lines, until
from ukehi import RaftNode
from ukehi.kv import KeyValue, LockTimeoutError


class Data(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory(prefix="ukehi-data-")
        self.addCleanup(folder.cleanup)
        self.data = Path(folder.name) / "data"
        shutil.copytree(Path(__file__).parent / "data", self.data)
        (self.data / "log.keys").chmod(0o600)  # git does not keep that
        for place in self.data.glob("*/journal/place"):
            place.unlink()  # this restores a backup

    def test_single_nodes(self):
        for name, kind, keys in [("plain", Lines, None), ("encrypted", Lines, self.data / "log.keys"), ("chunks", Chunks, None)]:
            for added in ([], ["new"]):  # it also reads what this version has added
                machine = kind()
                node = RaftNode(id=7, cluster=name, state_machine=machine, data_dir=self.data / name, keys=keys, settings=PATIENT)
                with self.subTest(name), node:
                    self.assertEqual(node.read(lambda: list(machine.lines)), ["a", "ä", "after the snapshot", *added])
                    node.propose("new")
                    node.take_snapshot()

    def test_a_map_whose_process_was_killed(self):
        with KeyValue(id=1, data_dir=self.data / "map", settings=PATIENT) as map:
            expected = {"motto": b"durable!", "bytes": b"\0\xff", "sum": b"-42", "report": b"fenced", "late": b"x", "gone": None}
            self.assertEqual(map.mget(expected), list(expected.values()))
            self.assertGreater(map.ttl("late"), 0)
            until("the key has expired", lambda: map.get("soon") is None)
            with self.assertRaises(LockTimeoutError):
                map.lock("report", timeout=0.01).acquire()
            self.assertEqual(map.delete("lock:report"), 1)
            with map.lock("report", expires_in=HOUR) as lock:
                self.assertGreater(str(lock.token), json.loads((self.data / "token.json").read_text()))

    def test_members_of_a_cluster(self):
        for id in (1, 2, 3):  # without a network, because other programs may have the ports in their logs by now
            machine = Lines()
            with RaftNode(id=id, state_machine=machine, data_dir=self.data / f"three-{id}", settings={"read_only": True}):
                until(f"node {id} has applied its log", lambda: machine.lines == ["a", "b"])


if __name__ == "__main__":
    unittest.main()
