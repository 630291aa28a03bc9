"""Clusters whose nodes are killed, stopped, robbed of their disks and cut off."""

from __future__ import annotations

import random
import shutil
import signal
import threading
import time
from collections.abc import Callable

from environment import Cluster, Environment
from ledger import Ledger
from mounts import Network
from processes import Failure, Rejected, accepted, repeat_until_undisturbed, wait_until
from storage_cases import rounds, settle_all

OUTAGE = 7
"""How long links are cut, in seconds. Operating systems then wait 5 s more before they send anything again."""

RECOVERY = 3
"""When a write has to succeed after an outage, in seconds. With new connections, it takes less than one."""


def restarts(environment: Environment) -> None:
    cluster, ledger, is_over = Cluster(environment, snapshot_every=20), Ledger(), threading.Event()
    cluster.start()
    cluster.check(ledger, "at the first start")
    failures: list[Exception] = []
    lock = threading.Lock()

    def write() -> None:
        try:
            while not is_over.is_set():
                with lock:
                    word, request = ledger.send(random.choice(list(cluster.nodes.values())))
                try:
                    ledger.settle(word, request)
                except Rejected:
                    time.sleep(0.01)  # the node was killed, or has no leader
        except Exception as error:
            failures.append(error)

    writers = [threading.Thread(target=write) for _ in range(4)]
    for writer in writers:
        writer.start()
    try:
        for _ in rounds(3, 6):
            wait_for_writes(ledger, 40, failures)
            victim = random.choice(cluster.ids)
            cluster.kill([victim])
            cluster.start([victim])
            cluster.nodes[victim].read()
    finally:
        is_over.set()
        for writer in writers:
            writer.join()
    if failures:
        raise failures[0]
    cluster.check(ledger, "after restarts under load")


def wait_for_writes(ledger: Ledger, count: int, failures: list[Exception]) -> None:
    goal = len(ledger.acknowledged) + count
    wait_until("writes go on", lambda: bool(failures) or len(ledger.acknowledged) >= goal)


def replaced_entries(environment: Environment) -> None:
    cluster, ledger = Cluster(environment, snapshot_every=20), Ledger()
    cluster.start()
    cluster.check(ledger, "at the first start")
    for number in rounds(2, 4):
        leader = cluster.leader()
        others = [id for id in cluster.ids if id != leader]
        cluster.write(ledger, leader, random.randint(1, 15))
        cluster.kill(others)
        # Nobody else gets these. They are in the leader's journal until others replace them.
        settle_all(ledger, [ledger.send(cluster.nodes[leader]) for _ in range(random.randint(10, 60))])
        cluster.kill([leader])
        cluster.start(others)
        cluster.write(ledger, others[0], random.randint(1, 25))
        # Now a majority needs the former leader, which acknowledges what has replaced its entries.
        cluster.kill([others[1]])
        cluster.start([leader])
        cluster.write(ledger, others[0], random.randint(1, 25))
        cluster.kill([leader, others[0]])
        cluster.start([leader, others[1]])
        ledger.check(f"in round {number}", cluster.nodes[leader].read())
        cluster.start([others[0]])
        cluster.check(ledger, f"after round {number}")


def lost_disk(environment: Environment) -> None:
    cluster, ledger = Cluster(environment, snapshot_every=20), Ledger()
    cluster.start()
    cluster.check(ledger, "at the first start")
    cluster.write(ledger, 1, 50)
    cluster.kill()
    # The node with the lowest id is the one that starts a new cluster.
    shutil.rmtree(cluster.settings[1].directory)
    cluster.start()
    cluster.check(ledger, "after node 1 has lost its disk")
    cluster.write(ledger, 1, 5)
    cluster.check(ledger, "after node 1 has returned")


def stopped_peer(environment: Environment) -> None:
    cluster, ledger = Cluster(environment, snapshot_every=20), Ledger()
    cluster.start()
    cluster.check(ledger, "at the first start")
    # Both others have connections to the leader, so each of them can be affected when it leads.
    leader = cluster.leader()
    others = [node for id, node in cluster.nodes.items() if id != leader]
    cluster.nodes[leader].signal(signal.SIGSTOP)
    wait_until("a node misses the leader", lambda: (others[0].leader() or (0, 0))[1] != leader)
    before = [node.memory("VmRSS") or 0 for node in others]
    end = time.monotonic() + 3

    def write() -> str | None:
        for _ in rounds(20, end - time.monotonic()):
            try:
                for sent in [ledger.send(others[0], 500) for _ in range(4)]:
                    ledger.settle(*sent)
            except Rejected as reason:
                return f"with one of three nodes stopped, writes are rejected: {reason}"
        return None

    repeat_until_undisturbed(write)
    more = max((node.memory("VmRSS") or 0) - memory for node, memory in zip(others, before))
    if more > 200:
        raise Failure(f"a node needs {more} MiB more memory, because a peer does not read")
    cluster.nodes[leader].signal(signal.SIGCONT)
    cluster.check(ledger, "after a peer was stopped")


def failing_apply(environment: Environment) -> None:
    node = environment.start(environment.settings())
    node.read()
    failing, concurrent = node.send("propose !"), node.send("propose c1")
    if (result := accepted(failing.wait)) is not None:
        raise Failure(f"a command was acknowledged that `apply` can't handle: {result}")
    # A host with threads may propose the second command first.
    if accepted(concurrent.wait) not in (None, "1") or accepted(lambda: node.call("propose c2")) is not None:
        raise Failure("a command was acknowledged after one that `apply` can't handle")
    wait_until("the node ends after an exception in `apply`", node.has_ended)
    if node.process.wait() == 0:
        raise Failure("the node has failed, but the exit status is 0")


def steady_leader(environment: Environment) -> None:
    cluster, ledger = Cluster(environment), Ledger()
    disks = {id: environment.disk(id) for id in cluster.ids}
    for id, disk in disks.items():
        cluster.settings[id].wrapper = disk.wrapper()
    cluster.start()
    cluster.check(ledger, "at the first start")

    def keeps_leader(when: str, during: Callable[[int], str | None]) -> str | None:
        """Returns what went wrong while a function ran, which gets the id of the leader."""
        before = wait_until("all nodes know the same leader", cluster.agreed_leader)
        problem, now = during(before[1]), cluster.agreed_leader()
        if now != before:
            return f"{when}, the nodes have elected another leader: term and leader were {before}, and are {now}"
        return problem

    def write_slowly(leader: int) -> str | None:
        # A leader that waits for its sync is silent for longer than the longest election timeout.
        for id, disk in disks.items():
            disk.delay = 0.4 if id == leader else 0.2
        try:
            for _ in range(8):
                if (reason := ledger.propose(cluster.nodes[leader])) is not None:
                    return f"with slow syncs, a write was rejected: {reason}"
            return None
        finally:
            for disk in disks.values():
                disk.delay = 0

    repeat_until_undisturbed(lambda: keeps_leader("idle", lambda _: time.sleep(3)))
    repeat_until_undisturbed(lambda: keeps_leader("with slow syncs", write_slowly))


def election(environment: Environment) -> None:
    cluster = Cluster(environment)
    cluster.start()
    cluster.check(Ledger(), "at the first start")

    def restart() -> str | None:
        cluster.kill()
        cluster.start()
        cluster.agreed_leader()  # when all have answered, all run
        start = time.monotonic()
        cluster.leader()
        took = time.monotonic() - start
        return f"an election took {took:.1f} s" if took > 2 else None

    for _ in range(3):
        repeat_until_undisturbed(restart)


def broken_link(environment: Environment) -> None:
    network = Network(3)
    environment.cleanup.callback(network.remove)
    cluster, ledger = Cluster(environment), Ledger()
    for id, settings in cluster.settings.items():
        settings.wrapper = network.wrapper(id)
        settings.peers = {peer: f"{network.address(peer)}:7101" for peer in cluster.ids}
    cluster.start()
    cluster.check(ledger, "at the first start")
    cluster.write(ledger, 1, 1)
    for _ in range(3):  # a long pause of the machine may spoil an attempt
        network.cut(True)
        end = time.monotonic() + OUTAGE
        time.sleep(OUTAGE / 2)
        if ledger.propose(cluster.nodes[1]) is None:
            raise Failure("a node without links has acknowledged a write")
        time.sleep(max(0, end - time.monotonic()))
        network.cut(False)
        start = time.monotonic()
        cluster.write(ledger, 1, 1)
        took = time.monotonic() - start
        cluster.check(ledger, "after the link was back")
        if took <= RECOVERY:
            return
    raise Failure(f"after the link was back, a write took {took:.1f} s, and more than {RECOVERY} s in each attempt")
