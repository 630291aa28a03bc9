"""The rules for addresses and second processes, without sockets."""

from __future__ import annotations

import logging
import unittest

from ukehi._network.address_table import AddressTable
from ukehi._network.admission import Caller, Presence

LATER = 60.0


def without_history(configured: str, logged: str) -> AddressTable:
    """The table of a directory that has none, after the log was read."""
    table = AddressTable({2: configured}, "unknown")
    table.set_logged({2: logged})
    return table


def running() -> AddressTable:
    """The table of a node whose peer has always been at "old"."""
    table = without_history("old", "old")
    table.set_announced(2, "old")
    return table


def restarted(earlier: AddressTable, configured: str, logged: str) -> AddressTable:
    table = AddressTable.restore(earlier.to_store(), {2: configured})
    table.set_logged({2: logged})
    return table


def levels(table: AddressTable) -> list[int]:
    return [level for level, _ in table.disagreements()]


class Table(unittest.TestCase):
    def test_changed_peers_replace_all_other_addresses_also_at_the_next_start(self) -> None:
        copy = restarted(running(), "copy", "old")
        self.assertEqual(copy.addresses(2, LATER), ["copy"])
        self.assertEqual(restarted(copy, "copy", "old").addresses(2, LATER), ["copy"])
        self.assertEqual(levels(copy), [logging.INFO])

    def test_a_changed_log_comes_before_old_peers(self) -> None:
        table = restarted(running(), "moved", "old")
        table.set_announced(2, "announced")
        table.set_logged({2: "recorded"})
        self.assertEqual(restarted(table, "moved", "recorded").addresses(2, LATER), ["recorded", "announced", "moved"])
        self.assertEqual(levels(table), [])

    def test_a_move_is_remembered_after_a_restart(self) -> None:
        table = running()
        self.assertTrue(table.is_other_address(2, "moved"))
        table.set_announced(2, "moved")
        self.assertEqual(restarted(table, "old", "old").addresses(2, 0), ["moved", "old"])

    def test_without_a_stored_table_the_log_is_a_last_resort(self) -> None:
        for outcome, address in ((AddressTable.answered_at, "peers"), (AddressTable.refused_at, "log")):
            table = without_history("peers", "log")
            self.assertEqual(levels(table), [logging.WARNING])
            self.assertEqual(table.addresses(2, 0), ["peers"])
            self.assertEqual(table.addresses(2, LATER), ["peers", "log"])
            outcome(table, 2, address)
            self.assertEqual(table.addresses(2, LATER), ["peers"])
            self.assertEqual(restarted(table, "peers", "log").addresses(2, LATER), ["peers", "log"])

    def test_a_copy_stops_dialling_a_member_that_its_peers_do_not_name(self) -> None:
        for configured, expected in (("copy", []), ("old", ["learner"])):
            table = restarted(running(), configured, "old")
            table.set_logged({2: "old", 9: "learner"})
            table.refused_at(9, "learner")
            self.assertEqual(table.addresses(9, LATER), expected)

    def test_a_node_that_joins_answers_members_where_they_are(self) -> None:
        before, after = AddressTable({}, "unknown"), AddressTable({}, "unknown")
        before.set_announced(2, "moved")
        before.set_logged({2: "old"})
        after.set_logged({2: "old"})
        after.set_announced(2, "moved")
        self.assertEqual([table.addresses(2, LATER) for table in (before, after)], [["moved", "old"]] * 2)

    def test_nodes_that_are_not_members_are_not_stored_and_are_forgotten(self) -> None:
        table = running()
        table.set_announced(9, "nonmember")
        self.assertEqual(table.to_store(), running().to_store())
        table.forget_others(lambda id: id == 9)
        self.assertEqual(table.addresses(9, LATER), ["nonmember"])
        table.forget_others(lambda _: False)
        self.assertEqual((table.addresses(9, LATER), table.addresses(2, LATER)), ([], ["old"]))

    def test_a_damaged_table_is_refused(self) -> None:
        stored = running().to_store()
        for text in ("", "null", '{"2": null}', stored.replace('"old"', "1"), stored.replace("unknown", "other")):
            with self.subTest(text), self.assertRaises(ValueError):
                AddressTable.restore(text, {2: "old"})


class Admission(unittest.TestCase):
    def test_an_idle_member_of_a_released_version_is_not_displaced(self) -> None:
        for now, expected in ((0, "refuse"), (10, "wait"), (11, "accept")):
            self.assertEqual(Presence(0).admit(Caller("other", True, now - 4), True, now), expected)

    def test_a_caller_is_accepted_only_while_the_member_does_not_answer(self) -> None:
        for what, is_connected, silent_for, address, waited, expected in (
            ("a restart", False, 0, "same", 0, "accept"),
            ("a half-open connection", True, 1.4, "same", 1, "wait"),
            ("a half-open connection, later", True, 1.5, "same", 1.1, "accept"),
            ("bytes that were in flight", True, 0.1, "same", 0.5, "wait"),
            ("a copy with the same peers", True, 0.1, "same", 0.7, "refuse"),
            ("a copy with its own peers", True, 0, "other", 0.5, "refuse"),
            ("a copy that calls before the member", False, 0.1, "other", 0.1, "wait"),
            ("a copy after an outage of this node", False, 60, "refused", 1.4, "wait"),
            ("a move", False, 1.5, "other", 1.5, "accept"),
            ("a move that left a half-open connection", True, 1.5, "other", 1.5, "accept"),
            ("a copy while the member restarts", False, 9, "refused", 0, "refuse"),
            ("a copy of a member that has gone", False, 10, "refused", 1.5, "accept"),
        ):
            member = Presence(0)
            member.hear(0, has_keep_alive=True)
            self.assertEqual(member.admit(Caller("refused", True, -0.5), True, 0), "refuse")
            caller = Caller(address, address != "same", silent_for - waited)
            self.assertEqual(member.admit(caller, is_connected, silent_for), expected, what)
