"""A node that tests control: it reads commands from standard input, and answers in JSON."""

from __future__ import annotations

import json
import sys
from typing import Any

from helpers import Visits
from ukehi import EndedError, RaftNode, RejectedError, Tls
from ukehi.kv import KeyValue


def main(options: dict[str, Any]) -> None:
    is_map = options.pop("map", False)
    options["peers"] = {int(id): address for id, address in options["peers"].items()}
    if "tls" in options:
        options["tls"] = Tls(*options["tls"])
    if is_map:
        with KeyValue(**options) as map:
            serve(map.node, lambda name, *arguments: getattr(map, name)(*arguments))
    else:
        visits = Visits()
        with RaftNode(state_machine=visits, **options) as node:
            session = node.session(timeout=3600)
            commands: dict[str, Any] = {
                "visit": lambda name: node.propose(name).result.decode(),
                "visit-once": lambda name: session.propose(name, timeout=120).result.decode(),
                "counts": lambda: node.read(lambda: dict(visits.counts)),
            }
            serve(node, lambda name, *arguments: commands[name](*arguments))


def serve(node: RaftNode, carry_out: Any) -> None:
    for line in sys.stdin:
        name, *arguments = json.loads(line)
        try:
            if name == "leader":
                answer = node.leader
            elif name == "votes":
                node.read(lambda: None)
                answer = not node.status().returning
            elif name == "transfer":
                node.transfer(*arguments)
                answer = True
            else:
                answer = carry_out(name, *arguments)
        except (RejectedError, EndedError):
            answer = None
        print(json.dumps(answer.decode() if isinstance(answer, bytes) else answer), flush=True)


main(json.loads(sys.argv[1]))
