"""Checks that a host of Ukehi's component keeps the promises of docs/write-a-host.md.

PROGRAM starts a node of the host, as that page describes.
"""

from __future__ import annotations

import argparse
import os
import queue
import re
import sys
import threading
import time
import traceback
from collections.abc import Callable
from typing import NamedTuple

import cluster_cases as clusters
import processes
import storage_cases as storage
from environment import Environment
from power import Unavailable
from processes import Failure, Rejected

AT_ONCE = 4
"""The number of cases that run in parallel. They mostly wait."""


ATTEMPTS = 4
"""How often a case may run until it finds a deliberate fault. Cases draw random numbers, and can miss one."""

FULL_PATIENCE, SHORT_PATIENCE = processes.PATIENCE, 20.0
"""Some deliberate faults are found by waiting in vain, so the search for them begins with less patience."""


class Case(NamedTuple):
    name: str
    run: Callable[[Environment], None]
    promise: str


PARALLEL = [
    Case("large-log", storage.large_log, "a start with 60 MiB of log needs at most 150 MiB of memory for it"),
    Case("restarts", clusters.restarts, "nothing is lost or applied twice while nodes are killed under load"),
    Case("replaced-entries", clusters.replaced_entries, "replaced log entries don't return, also after compactions"),
    Case("power-failure", storage.power_failure, "everything that was acknowledged survives a power failure"),
    Case("torn-write", storage.torn_write, "a write that a power failure has torn is cut, and nothing else"),
    Case("damage", storage.damage, "a damaged file is refused, or harmless"),
    Case("failed-sync", storage.failed_sync, "a failed sync ends the node, and nothing counts that is not on disk"),
    Case("full-disk", storage.full_disk, "with a full disk, writes are refused, reads are served, and nothing ends"),
    Case("full-btrfs", storage.full_btrfs, "the same on btrfs, which needs space even to replace data"),
    Case("lost-disk", clusters.lost_disk, "an initial member with an empty disk returns, and starts no second cluster"),
    Case("stopped-peer", clusters.stopped_peer, "a peer that does not read takes little memory, and stops nobody"),
    Case("second-process", storage.second_process, "a second process is refused while a node uses the directory"),
    Case("second-mount", storage.second_mount, "so is one that uses the directory through another mount"),
    Case("copy", storage.copy, "a copy of the directory is refused"),
    Case("failing-apply", clusters.failing_apply, "an exception in `apply` ends the node, and its callers hear of it"),
]
MEASURING = [
    Case("broken-link", clusters.broken_link, "traffic goes on over new connections after a link was cut for 7 s"),
    Case("steady-leader", clusters.steady_leader, "idle nodes, and those with slow syncs, keep their leader"),
    Case("election", clusters.election, "nodes that start at the same moment elect a leader within 2 s"),
]
"""Cases that depend on times. They repeat what a pause of the machine has spoiled, so they run beside the others."""

CASES = {case.name: case for case in MEASURING + PARALLEL}
PARTS = {"parallel": PARALLEL, "measuring": MEASURING}


def run_case(case: Case, program: list[str]) -> tuple[str, str]:
    """Runs a case. Returns `passed`, `skipped` or `FAILED`, and the reason."""
    environment = Environment(program)
    try:
        case.run(environment)
        return "passed", ""
    except Unavailable as reason:
        return "skipped", str(reason)
    except (Failure, Rejected) as reason:
        return "FAILED", f"{reason}{logs(environment)}"
    except Exception:
        return "FAILED", traceback.format_exc() + logs(environment)
    finally:
        environment.close()


def logs(environment: Environment) -> str:
    """The last lines that each node has logged."""
    text = ""
    for id in (1, 2, 3):
        if os.path.exists(environment.log(id)):
            with open(environment.log(id), errors="replace") as log:
                lines = [line[:300].rstrip() for line in log.readlines()[-12:]]
            text += "".join(f"\n    node {id}: {line}" for line in lines)
    return text


def run_cases(cases: list[Case], program: list[str], at_once: int) -> int:
    """Runs cases, and prints a line for each. Returns how many have failed."""
    waiting: queue.SimpleQueue[Case] = queue.SimpleQueue()
    failed = []

    def work() -> None:
        while not waiting.empty():
            try:
                case = waiting.get_nowait()
            except queue.Empty:
                return
            start = time.monotonic()
            outcome, reason = run_case(case, program)
            took = time.monotonic() - start
            if outcome == "skipped":
                print(f"skipped: {case.name}: {reason}", flush=True)
            elif outcome == "passed":
                print(f"passed {took:5.1f} s  {case.name}", flush=True)
            else:
                failed.append(case)
                print(f"FAILED {took:5.1f} s  {case.name}: {case.promise}\n  {reason}", flush=True)

    for case in cases:
        waiting.put(case)
    workers = [threading.Thread(target=work) for _ in range(at_once)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join()
    return len(failed)


def expect_failure(case: Case, program: list[str], expected: str) -> int:
    """Runs a case with a host that has a deliberate fault. Returns 1 if it does not fail for the expected reason."""
    processes.PATIENCE = SHORT_PATIENCE
    for _ in range(ATTEMPTS):
        outcome, reason = run_case(case, program)
        if outcome == "FAILED" and not re.search(expected, reason) and f" {SHORT_PATIENCE:.0f} s" in reason:
            processes.PATIENCE = FULL_PATIENCE  # the machine was too slow to get as far as the fault
        elif outcome != "passed":
            break
    if outcome == "skipped":
        print(f"skipped: {case.name}: {reason}")
        return 0
    if outcome == "FAILED" and re.search(expected, reason):
        print(f"{case.name} has found it: {reason.splitlines()[0]}")
        return 0
    if outcome == "FAILED":
        print(f"FAILED: {case.name} fails for another reason than `{expected}`:\n  {reason}")
    else:
        print(f"FAILED: {case.name} passes, but the host has a deliberate fault")
    return 1


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="cargo xtask conformance", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--list", action="store_true", help="list the cases")
    parser.add_argument("--only", action="append", choices=CASES, metavar="CASE", help="run this case; may be repeated")
    parser.add_argument("--skip", action="append", default=[], metavar="CASE=REASON", help="leave out a case")
    parser.add_argument("--part", choices=PARTS, help="only cases that (don't) depend on times")
    parser.add_argument("--must-fail", metavar="PATTERN", help="expect that the cases of --only fail for this reason")
    parser.add_argument("program", nargs=argparse.REMAINDER, metavar="PROGRAM", help="with its arguments")
    options = parser.parse_args()
    if options.list:
        for case in CASES.values():
            print(f"{case.name:17} {case.promise}")
        return 0
    program = [word for at, word in enumerate(options.program) if at or word != "--"]
    if not program:
        parser.error("expected the program of a host")
    selected = options.only or list(CASES)
    if options.must_fail is not None:
        return max(expect_failure(CASES[name], program, options.must_fail) for name in selected)
    skipped = dict(skip.partition("=")[::2] for skip in options.skip)
    for name in skipped:
        if name not in CASES:
            parser.error(f"there is no case `{name}`: expected one of {', '.join(CASES)}")
    cases = [case for case in PARTS.get(options.part, CASES.values()) if case.name in selected]
    for case in cases:
        if case.name in skipped:
            print(f"skipped: {case.name}: {skipped[case.name]}")
    failed = run_cases([case for case in cases if case.name not in skipped], program, AT_ONCE)
    if failed:
        print(f"{failed} cases failed")
    return int(failed > 0)


if __name__ == "__main__":
    sys.exit(main())
