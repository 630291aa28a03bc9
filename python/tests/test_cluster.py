"""Clusters of real processes, which are killed and lose their disks."""

from __future__ import annotations

import itertools
import random
import shutil
import unittest

from helpers import Member, addresses, directory, until

SMALL_SNAPSHOTS = {
    "snapshots": {"every_entries": 20, "every_bytes": 0, "tail_entries": 0, "keep": 1, "chunk_bytes": 1024}
}


class Cluster(unittest.TestCase):
    def test_no_acknowledged_visit_is_lost_while_nodes_are_killed(self) -> None:
        path, peers = directory(self), addresses(3)
        members = {
            id: Member(self, id=id, peers=peers, data_dir=f"{path}/{id}", settings=SMALL_SNAPSHOTS) for id in peers
        }
        acknowledged, names = set(), (f"visitor-{number}" for number in itertools.count())

        def visit() -> str | None:
            """Returns the name of a new visitor, if the visit was acknowledged."""
            name = next(names)
            return name if random.choice(list(members.values())).ask("visit", name) == "1" else None

        for number in range(150):
            if number % 30 == 29:
                if number > 60:  # no two disks are lost at a time
                    until("all nodes vote", lambda: all(member.ask("votes") for member in members.values()))
                victim = number // 30 % 3 + 1  # each of them in turn, the leader among them
                members[victim].kill()
                if number > 60:
                    shutil.rmtree(f"{path}/{victim}")  # and its disk: the others bring everything back
                members[victim].start()
            acknowledged.add(until("a visit", visit))
        for member in members.values():
            counts = until("the node is back", lambda member=member: member.ask("counts"))  # type: ignore[misc]
            self.assertLessEqual(acknowledged, counts.keys())
            self.assertEqual(set(counts.values()), {1})
        until("a snapshot", lambda: list((path / "1/snapshots").glob("*.snap")))

    def test_a_session_counts_exactly_while_leaders_are_killed(self) -> None:
        path, peers = directory(self), addresses(3)
        members = {id: Member(self, id=id, peers=peers, data_dir=f"{path}/{id}") for id in peers}
        until("a leader", lambda: members[1].ask("leader"))

        def other_leader() -> int:
            """The leader, or 0 while there is none or node 1 leads. A transfer may fail, and is then repeated."""
            leader: int | None = members[1].ask("leader")
            if leader == 1:
                members[1].ask("transfer")
                return 0
            return leader or 0

        for number in range(1, 61):
            if number % 20 == 0:
                leader = until("another node leads", other_leader)
                members[leader].kill()
                self.assertEqual(members[1].ask("visit-once", "Ada"), str(number))
                members[leader].start()
            else:
                self.assertEqual(members[1].ask("visit-once", "Ada"), str(number))
