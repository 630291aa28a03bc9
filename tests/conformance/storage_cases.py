"""What the directory of a single node returns after power failures, failed syncs, damage, and on full disks."""

from __future__ import annotations

import contextlib
import random
import shutil
import time
from collections.abc import Iterator
from dataclasses import replace

from environment import Environment, free_address
from ledger import Ledger
from mounts import Mount, btrfs, run, tmpfs
from power import overwrite, put_back, read, read_all
from processes import Failure, Node, Rejected, Request, Settings, accepted, wait_until


def rounds(least: int, seconds: float) -> Iterator[int]:
    """Counts rounds: at least this many, and further ones until the time is over."""
    end, number = time.monotonic() + seconds, 0
    while number < least or time.monotonic() < end:
        number += 1
        yield number


def power_failure(environment: Environment) -> None:
    disk, ledger = environment.disk(), Ledger()
    settings = replace(environment.settings(), wrapper=disk.wrapper(), snapshot_every=20)
    for number in rounds(4, 4):
        node = environment.start(settings)
        ledger.check(f"at start {number}", node.read())
        # Every other round is long enough for a snapshot that replaces a part of the journal.
        ledger.write(node, random.randint(1, 40) + number % 2 * 40)
        # The power fails right after the first of these answers.
        last = [ledger.send(node) for _ in range(4)]
        settle_all(ledger, last[:1])
        node.kill()
        settle_all(ledger, last[1:])
        disk.lose_power()
    ledger.check("at the last start", environment.start(settings).read())


def settle_all(ledger: Ledger, sent: list[tuple[str, Request]]) -> None:
    """Waits for the answers to commands, which may be rejected: because the node was killed, for example."""
    for word, request in sent:
        with contextlib.suppress(Rejected):
            ledger.settle(word, request)


def torn_write(environment: Environment) -> None:
    disk, ledger = environment.disk(), Ledger()
    settings = replace(environment.settings(), wrapper=disk.wrapper())
    for number in rounds(3, 4):
        node = environment.start(settings)
        ledger.check(f"after {number - 1} torn writes", node.read())
        ledger.write(node, 3)
        disk.fault = "hangs"
        last = ledger.send(node, 9000)
        wait_until("the node makes a command durable", lambda: disk.fault == "is hanging")
        node.kill()
        settle_all(ledger, [last])
        disk.lose_power(torn=True)
        # This start sees the torn write, and the next one what this one has left of it.
        node = environment.start(settings)
        ledger.check("after a torn write", node.read())
        node.kill()
    ledger.check("at the last start", environment.start(settings).read())


def failed_sync(environment: Environment) -> None:
    disk, ledger = environment.disk(), Ledger()
    settings = replace(environment.settings(), wrapper=disk.wrapper(with_writes=True))
    for number in rounds(2, 3):
        node = environment.start(settings)
        ledger.check(f"after {number - 1} failed syncs", node.read())
        ledger.write(node, 3)
        disk.fault = "fails"
        last = ledger.send(node, 20_000)  # some pages that no later write touches
        wait_until("the node makes a command durable", lambda: not disk.fault)
        settle_all(ledger, [last])
        wait_until("the node ends after a failed sync", node.has_ended)
        # The system has dropped the data, but still reads it. What this node shows has to stay.
        node = environment.start(settings)
        ledger.check("after a failed sync", node.read())
        ledger.write(node, 1)
        node.kill()
        disk.lose_power()
    ledger.check("after a failed sync and a power failure", environment.start(settings).read())


def damage(environment: Environment) -> None:
    settings, ledger = environment.settings(), Ledger()
    node = environment.start(settings)
    node.read()
    ledger.write(node, 20)
    early = read_all(settings.directory)
    ledger.write(node, 20, size=300)
    node.kill()
    whole = read_all(settings.directory)
    # The end of a journal that is damaged can't be told from a torn write: only what is older gets damaged.
    old = {path: old_bytes(early.get(path, b""), content) for path, content in whole.items()}
    old = {path: places for path, places in old.items() if places}
    if not old:
        raise Failure(f"the node writes nothing to {settings.directory}")
    for number in rounds(len(old), 5):
        path = list(old)[number % len(old)]
        place = random.choice(old[path])
        content = bytearray(read(path))
        content[place] ^= 1 << random.randrange(8)
        overwrite(path, bytes(content))
        when = f"with byte {place} of {path.removeprefix(settings.directory)} damaged"
        node = environment.start(settings)
        state = outcome(node, f"{when}, the node refuses to start, or serves reads")
        if state is not None:
            ledger.check(when, state)
        node.kill()
        put_back(settings.directory, whole)
    ledger.check("with the files put back", environment.start(settings).read())


def old_bytes(early: bytes, now: bytes) -> list[int]:
    """The places of bytes that have not changed, except zeros."""
    return [at for at, (one, other) in enumerate(zip(early, now)) if one == other != 0][: 1 << 16]


def outcome(node: Node, what: str) -> str | None:
    """The state that a node serves, or nothing if it has refused to start."""

    def attempt() -> list[str | None] | None:
        if node.has_ended():
            return [None]
        state = accepted(lambda: node.call("read"))
        return None if state is None else [state]

    state = wait_until(what, attempt)[0]
    if state is None and node.process.wait() == 0:
        raise Failure("a start was refused, but the exit status is 0")
    return state


def refuse(environment: Environment, settings: Settings, directory: str) -> None:
    """Starts a node on a directory, with another port. It has to end by itself."""
    changed = replace(settings, directory=directory, peers={1: free_address()}, log=environment.log(2))
    if outcome(environment.start(changed), "the node refuses to start, or serves reads") is not None:
        raise Failure("the second node has started")


def second_process(environment: Environment) -> None:
    settings, ledger = environment.settings(), Ledger()
    node = environment.start(settings)
    node.read()
    refuse(environment, settings, settings.directory)
    ledger.write(node, 1)
    node.kill()
    ledger.check("after a restart", environment.start(settings).read())


def second_mount(environment: Environment) -> None:
    settings, ledger = environment.settings(), Ledger()
    node = environment.start(settings)
    node.read()
    mount = Mount(f"{environment.path}/again", "--bind", settings.directory)
    environment.cleanup.callback(mount.unmount)
    refuse(environment, settings, mount.path)
    ledger.write(node, 1)


def copy(environment: Environment) -> None:
    settings, ledger = environment.settings(), Ledger()
    node = environment.start(settings)
    node.read()
    ledger.write(node, 1)
    node.kill()
    copy = f"{environment.path}/copy"
    run("cp", "-a", settings.directory, copy)
    node = environment.start(settings)
    node.read()
    ledger.write(node, 1)
    node.kill()
    refuse(environment, settings, copy)
    shutil.rmtree(copy)
    ledger.check("after the copy was refused", environment.start(settings).read())


def full_disk(environment: Environment) -> None:
    fill(environment, tmpfs(f"{environment.path}/full", 64))


def full_btrfs(environment: Environment) -> None:
    fill(environment, btrfs(f"{environment.path}/full", 160))


def fill(environment: Environment, disk: Mount) -> None:
    environment.cleanup.callback(disk.unmount)
    settings, ledger = replace(environment.settings(), directory=f"{disk.path}/node"), Ledger()
    node = environment.start(settings)
    node.read()
    ledger.write(node, 3)
    disk.fill(rest=8)

    def is_refused() -> bool:
        reason = ledger.propose(node, 50_000)
        if node.has_ended():
            raise Failure("the node has ended, because its disk is full")
        return (reason or "").startswith("disk-full")

    wait_until("a write is refused with the reason `disk-full`", is_refused)
    ledger.check("with a full disk", node.read())
    node.kill()
    node = environment.start(settings)
    ledger.check("after a start with a full disk", node.read())
    disk.free()
    wait_until("writes go on once there is space", lambda: ledger.propose(node, 50_000) is None)
    node.kill()
    ledger.check("after a start with space", environment.start(settings).read())


def large_log(environment: Environment) -> None:
    settings, ledger = environment.settings(), Ledger()
    first = environment.start(settings)
    first.read()
    first.kill()
    small = environment.start(settings)
    small.read()
    before = small.memory("VmHWM") or 0
    ledger.write(small, 60, size=(1 << 20) - 100)
    small.kill()
    large = environment.start(settings)
    ledger.check("after a restart", large.read())
    after = large.memory("VmHWM") or 0
    if after - before > 150:
        raise Failure(f"a start needs {before} MiB, and with 60 MiB of log {after} MiB")
