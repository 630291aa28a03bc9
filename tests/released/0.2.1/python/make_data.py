"""Has written data/ with the package of 0.2.1 (commit 5c4de356).

Never run it again with a later one, because data.py checks that later ones can read what this one wrote.
"""

import json
import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from common import HOUR, PATIENT, STEADY, Chunks, Lines, addresses, until
from ukehi import RaftNode
from ukehi.kv import KeyValue

DATA = Path(__file__).parent / "data"
KEYS = DATA / "log.keys"
CENTURY = 100 * 365 * 24 * HOUR
COMPACT = {**PATIENT, "snapshots": {"keep": 1, "tail_entries": 0}}

if sys.argv[1:] == ["map"]:
    # A map whose process is killed while it holds a lock.
    map = KeyValue(id=1, data_dir=DATA / "map", settings=COMPACT).start()
    map.mset({"motto": "durable", "bytes": b"\0\xff", "gone": "x"})
    map.set("late", "x", expires_in=CENTURY)
    map.set("soon", "x", expires_in=0.05)
    lock = map.lock("report", expires_in=CENTURY)
    lock.acquire()
    map.node.take_snapshot()
    map.set("report", "fenced", fence=lock)
    map.append("motto", "!")
    map.incrby("sum", -42)
    map.delete("gone")
    (DATA / "token.json").write_text(f"{json.dumps(str(lock.token))}\n")
    os.kill(os.getpid(), signal.SIGKILL)

shutil.rmtree(DATA, ignore_errors=True)
DATA.mkdir()
KEYS.touch(0o600)
KEYS.write_text(f"ukehi-keys 1\n1 {os.urandom(32).hex()}\n2 {os.urandom(32).hex()}\n")
assert subprocess.run([sys.executable, "-B", __file__, "map"]).returncode == -signal.SIGKILL

# Single nodes with a snapshot, and a log after it.
for name, machine, keys in [("plain", Lines(), None), ("encrypted", Lines(), KEYS), ("chunks", Chunks(), None)]:
    with RaftNode(id=7, cluster=name, state_machine=machine, data_dir=DATA / name, keys=keys, settings=COMPACT) as node:
        node.propose("a")
        with node.session() as session:
            session.propose("ä")
            node.take_snapshot()
            if keys:
                node.rotate_key(2)
            session.propose("after the snapshot")

# Three nodes, of which only the first one has a snapshot.
peers = addresses(3)
nodes = [RaftNode(id=id, state_machine=Lines(), data_dir=DATA / f"three-{id}", peers=peers, settings=STEADY).start() for id in peers]
session = nodes[0].session()
session.propose("a")
nodes[0].take_snapshot()
session.propose("b")
for node in nodes:
    until("a read", lambda: node.read(lambda: True))
for node in nodes:
    node.stop(hand_over=False)

# The space that a node reserves for a full disk has no content.
for file in DATA.rglob("reserve*"):
    file.unlink()
