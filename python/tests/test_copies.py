"""Nodes that move, and copies of their directories."""

from __future__ import annotations

import contextlib
import json
import logging
import re
import shutil
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from helpers import PATIENT, Visits, addresses, directory, until
from ukehi import RaftNode, RejectedError

T = TypeVar("T")

IDS = 1, 2, 3


class Node:
    """A node whose state has the names of visitors."""

    def __init__(self, test: unittest.TestCase, id: int, path: Path, peers: dict[int, str]) -> None:
        self._visits = Visits()
        self.raft = RaftNode(id=id, state_machine=self._visits, data_dir=path / str(id), peers=peers, settings=PATIENT)
        self.raft.start()
        test.addCleanup(self.stop)

    def stop(self) -> None:
        self.raft.stop(hand_over=False)

    def write(self, name: str) -> None:
        until("a write", lambda: unless_rejected(lambda: self.raft.propose(name)))

    def read(self) -> list[str] | None:
        return until("a read", lambda: unless_rejected(lambda: self.raft.read(lambda: list(self._visits.counts))))


def unless_rejected(request: Callable[[], T]) -> T | None:
    with contextlib.suppress(RejectedError):
        return request()
    return None


def announced_to(path: Path, id: int) -> list[str]:
    """The addresses that a node has stored as those that its peers announced."""
    file = path / str(id) / "addresses.json"
    table = json.loads(file.read_text()) if file.exists() else {}
    return [node["announced"] for node in table.values() if node["announced"]]


class CopiesAndMoves(unittest.TestCase):
    def setUp(self) -> None:
        """Leaves the directories of a cluster whose members have changed, so that its log has their addresses."""
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.logs = self.stack.enter_context(self.assertLogs("ukehi", logging.INFO))
        self.path, self.peers, learner = directory(self), addresses(3), addresses(1)[1]
        nodes = self.start_all(self.path, self.peers)
        nodes[0].write("first")

        def have_learner() -> bool:
            for node in nodes:
                with contextlib.suppress(RejectedError):
                    node.raft.add_learner(4, learner)
            return all(len(node.raft.members) == 4 for node in nodes)

        until("the members change", have_learner)
        until("all know each other", lambda: all(len(announced_to(self.path, id)) == 2 for id in IDS))
        for node in nodes:
            node.read()
        for node in nodes:
            node.stop()

    def start_all(self, path: Path, peers: dict[int, str]) -> list[Node]:
        return [Node(self, id, path, peers) for id in IDS]

    def clone(self) -> Path:
        """Copies the directories as a clone of their disk would, which a node can't tell from the original."""
        copy = directory(self) / "copy"
        shutil.copytree(self.path, copy, ignore=shutil.ignore_patterns("place"))
        return copy

    def said(self, id: int, pattern: str) -> bool:
        return any(re.search(f"ukehi:node {id}: .*{pattern}", line) for line in self.logs.output)

    def test_a_cloned_cluster_with_its_own_peers_leaves_the_original_alone(self) -> None:
        copy = self.clone()
        (copy / "2/addresses.json").unlink()  # as in a directory of version 0.2.1
        (copy / "3/addresses.json").write_text("damaged")
        originals = self.start_all(self.path, self.peers)
        originals[0].write("production")
        copies = self.start_all(copy, addresses(3))
        copies[0].write("staging")
        self.assertEqual([node.read() for node in copies], [["first", "staging"]] * 3)
        self.assertEqual([node.read() for node in originals], [["first", "production"]] * 3)
        self.assertTrue(self.said(1, "node 2 is dialled at .*, because `peers` was changed"))
        self.assertTrue(self.said(2, "node 1 is at .* it is not known which is newer"))
        self.assertTrue(self.said(3, "addresses.json can't be read"))

    def test_a_second_process_is_refused_while_the_member_answers_and_both_sides_say_so(self) -> None:
        copy = self.clone()
        nodes = self.start_all(self.path, self.peers)
        nodes[2].write("second")
        second = Node(self, 3, copy, {**self.peers, 3: addresses(1)[1]})
        until("the members say so", lambda: all(self.said(id, "process that calls itself node 3") for id in (1, 2)))
        until("the copy says so", lambda: self.said(3, "it refuses: this node is a second process"))
        nodes[2].write("third")
        self.assertIsNone(second.raft.leader)
        self.assertEqual(announced_to(self.path, 1), [self.peers[2], self.peers[3]])

    def test_all_nodes_move_one_at_a_time_each_with_only_its_own_address_changed(self) -> None:
        nodes = self.start_all(self.path, self.peers)

        def move(id: int, address: str) -> None:
            nodes[id - 1].stop()
            nodes[id - 1] = Node(self, id, self.path, {**self.peers, id: address})
            nodes[id - 1].write(f"moved {id}")
            until("the others know", lambda: all(it == id or address in announced_to(self.path, it) for it in IDS))

        for id, address in addresses(3).items():
            move(id, address)
        self.assertEqual([node.read() for node in nodes], [["first", "moved 1", "moved 2", "moved 3"]] * 3)
