"""Disks that fail to sync, or are full."""

from __future__ import annotations

import errno
import functools
import os
import subprocess
import unittest
import unittest.mock
from pathlib import Path

from helpers import PATIENT, Visits, addresses, directory, until
from ukehi import EndedError, RaftNode, RejectedError


class FailingDisks(unittest.TestCase):
    def test_a_node_whose_sync_fails_ends_and_says_what_to_do(self) -> None:
        path = directory(self)
        failures: list[EndedError] = []
        node = RaftNode(id=1, state_machine=Visits(), data_dir=path, on_failure=failures.append, settings=PATIENT)
        with node:
            node.propose("Ada")
            node.propose("Max")  # it waits for the sync of the cluster's id, so the next sync is that of the journal
            error = OSError(errno.EIO, "Input/output error")
            with unittest.mock.patch("os.fdatasync", side_effect=error) as sync:
                reason = "the node has ended: .*Input/output error.*Check the disk, then start the node again"
                with self.assertLogs("ukehi"), self.assertRaisesRegex(EndedError, reason):
                    node.propose("Bob")
                self.assertRegex(str(node.wait(120)), reason)
                sync.assert_called_once()
            with self.assertRaisesRegex(EndedError, reason):
                node.propose("Eve")
        self.assertEqual([str(it) for it in failures], [str(node.ended)])
        visits = Visits()
        with RaftNode(id=1, state_machine=visits, data_dir=path, settings=PATIENT) as node:
            node.ready()
            self.assertEqual(node.read(lambda: visits.counts["Ada"]), 1)


class FullDisks(unittest.TestCase):
    def small_disk(self, megabytes: int) -> Path:
        """Mounts a small file system in memory."""
        path = directory(self)
        mount = ["mount", "-t", "tmpfs", "-o", f"size={megabytes}m", "ukehi-test", str(path)]
        if os.getuid() or subprocess.run(mount, capture_output=True).returncode:
            self.skipTest("this user may not mount file systems")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(path)])
        return path

    def test_a_cluster_with_full_disks_refuses_writes_and_serves_reads(self) -> None:
        peers = addresses(3)
        disks = {id: self.small_disk(16) for id in peers}
        visits = {id: Visits() for id in peers}

        def start(id: int) -> RaftNode:
            options = {"id": id, "state_machine": visits[id], "data_dir": disks[id] / "node", "peers": peers}
            return RaftNode(**options).start()  # type: ignore[arg-type]

        nodes = [start(id) for id in peers]

        def stop() -> None:
            for node in nodes:
                node.stop(hand_over=False)

        self.addCleanup(stop)
        nodes[0].ready(120)
        for disk in disks.values():
            (disk / "ballast").write_bytes(bytes(6 << 20))
        acknowledged = unknown = 0

        def propose() -> str | None:
            """Returns the reason of a refusal."""
            nonlocal acknowledged, unknown
            try:
                nodes[0].propose("a" * 50_000)
                acknowledged += 1
                return None
            except RejectedError as error:
                unknown += error.reason == "unknown-outcome"
                return error.reason

        def read(node: RaftNode) -> list[int]:
            """The number of writes, or nothing if the read was rejected."""
            try:
                return node.read(lambda: [sum(visits[node.id].counts.values())])
            except RejectedError:
                return []

        def check() -> None:
            for node in nodes:
                [count] = until("a read", functools.partial(read, node))
                self.assertTrue(acknowledged <= count <= acknowledged + unknown, f"{count} of {acknowledged} writes")

        until("a write is refused", lambda: propose() == "disk-full")
        check()
        # Restarted on full disks, they elect a leader and serve reads.
        stop()
        nodes[:] = [start(id) for id in peers]
        check()
        for disk in disks.values():
            (disk / "ballast").unlink()
        until("a write is accepted", lambda: propose() is None)
        check()
