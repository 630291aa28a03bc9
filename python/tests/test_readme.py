"""The programs of the README, as a reader would try them. They lose no write while they are killed."""

from __future__ import annotations

import http.client
import json
import os
import random
import re
import subprocess
import sys
import threading
import time
import unittest
from pathlib import Path

from helpers import PATIENT, STEADY, addresses, directory, until

README = next(
    path for path in (Path(__file__).with_name("README.md"), Path(__file__).parents[1] / "README.md") if path.exists()
)


def program(name: str) -> str:
    """The program that a reader saves under this name."""
    match = re.search(rf"Save this as `{name}`.*?```python\n(.*?)```", README.read_text(), re.DOTALL)
    assert match, f"the README has no program {name}"
    return match[1]


class Programs(unittest.TestCase):
    def setUp(self) -> None:
        self.path, peers = directory(self), addresses(3)
        text = program("node.py")
        for id, address in peers.items():
            text = text.replace(f"localhost:710{id}", address)
        (self.path / "node.py").write_text(text)

    def start(self, *command: object, **options: object) -> subprocess.Popen[str]:
        words = [sys.executable, "-B", *map(str, command)]
        process = subprocess.Popen(words, cwd=self.path, text=True, **options)  # type: ignore[call-overload]
        self.addCleanup(process.communicate)
        self.addCleanup(process.kill)
        return process  # type: ignore[no-any-return]

    def test_three_nodes_count_visits(self) -> None:
        text = (self.path / "node.py").read_text()
        self.assertIn("peers=PEERS)", text)
        (self.path / "node.py").write_text(text.replace("peers=PEERS)", f"peers=PEERS, settings={STEADY})"))
        for expected in (1, 2):
            nodes = [self.start("node.py", id, stdin=-1, stdout=-1) for id in (1, 2, 3)]
            for node in nodes:
                assert node.stdout
                self.assertRegex(node.stdout.readline(), rf"'node \d': {expected}")
            for node in nodes:
                node.communicate("\n", timeout=120)
                self.assertEqual(node.returncode, 0)


class Service(Programs):
    """Three web services are killed under load."""

    test_three_nodes_count_visits = None  # type: ignore[assignment]

    def setUp(self) -> None:
        super().setUp()
        self.ports = {id: int(address.rpartition(":")[2]) for id, address in addresses(3).items()}
        (self.path / "service.py").write_text(program("service.py"))
        self.acknowledged: set[str] = set()
        self.is_over = False

    def serve(self, id: int) -> subprocess.Popen[str]:
        options = ("--port", self.ports[id], "--log-level", "error")
        return self.start("-m", "uvicorn", "service:app", *options, env={**os.environ, "NODE": str(id)})

    def ask(self, id: int, method: str, path: str) -> object:
        """The answer of a service, or `None` without one."""
        connection = http.client.HTTPConnection("127.0.0.1", self.ports[id], timeout=120)
        try:
            connection.request(method, path)
            answer = connection.getresponse()
            content = answer.read()
            return json.loads(content) if answer.status == 200 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def visit(self, client: int) -> None:
        number = 0
        while not self.is_over:
            number += 1
            name = f"visitor-{client}-{number}"
            if self.ask(random.choice(list(self.ports)), "POST", f"/visits/{name}") == 1:
                self.acknowledged.add(name)

    def test_a_service_with_a_single_node(self) -> None:
        text = program("service.py")
        self.assertIn("peers=PEERS, ", text)
        (self.path / "service.py").write_text(text.replace("peers=PEERS, ", f"settings={PATIENT}, "))
        self.serve(1)
        self.assertEqual(until("the service answers", lambda: self.ask(1, "POST", "/visits/Ada")), 1)

    def test_an_ended_node_is_unavailable(self) -> None:
        (self.path / "ended.py").write_text(
            "import asyncio, json\n"
            "from service import EndedError, app, unavailable\n"
            "handler = app.exception_handlers[EndedError]\n"
            "print(asyncio.run(handler(None, EndedError('the node has ended'))).status_code)\n"
        )
        ended = self.start("ended.py", stdin=-1, stdout=-1, env={**os.environ, "NODE": "1"})
        self.assertEqual(ended.communicate()[0], "503\n")

    def test_no_acknowledged_visit_is_lost_while_services_are_killed(self) -> None:
        services = {id: self.serve(id) for id in self.ports}
        for id in self.ports:
            until("the service answers", lambda id=id: self.ask(id, "GET", "/visits") is not None)  # type: ignore[misc]
        clients = [threading.Thread(target=self.visit, args=(client,)) for client in range(8)]
        self.addCleanup(setattr, self, "is_over", True)  # also after a failure
        for client in clients:
            client.start()
        for kill in range(int(os.environ.get("KILLS", "6"))):
            time.sleep(1)
            id = kill % 3 + 1
            services[id].kill()
            services[id].wait()
            before = len(self.acknowledged)
            until("writes go on", lambda before=before: len(self.acknowledged) > before + 8)  # type: ignore[misc]
            services[id] = self.serve(id)
        self.is_over = True
        for client in clients:
            client.join()
        for id in self.ports:
            counts = until("the service answers", lambda id=id: self.ask(id, "GET", "/visits"))  # type: ignore[misc]
            assert isinstance(counts, dict)
            self.assertLessEqual(self.acknowledged, counts.keys())
            self.assertEqual(set(counts.values()), {1})
        print(f"\n{len(self.acknowledged)} visits were acknowledged, and none is lost")
