"""Nodes in Python and nodes of `ukehi start` in one cluster. UKEHI is the path of that program."""

from __future__ import annotations

import os
import socket
import ssl
import subprocess
import unittest
from pathlib import Path
from typing import Any

from helpers import Member, addresses, directory, until

UKEHI = os.environ.get("UKEHI", "")


class Native:
    """A node of `ukehi start`."""

    def __init__(
        self, test: unittest.TestCase, id: int, peers: dict[int, str], path: Path, more: list[str], certs: Path | None
    ) -> None:
        client, admin = addresses(2).values()
        self.client, self._tls = client, None
        if certs:
            self._tls = ssl.create_default_context(cafile=certs / "ca.pem")
            self._tls.load_cert_chain(certs / "operator.pem", certs / "operator.key")
            more = [*more, f"--ca={certs}/ca.pem", f"--cert={certs}/node-{id}.pem", f"--key={certs}/node-{id}.key"]
        options = [f"--peer={peer}={address}" for peer, address in peers.items()]
        options += [f"--id={id}", f"--data-dir={path / str(id)}", f"--client={client}", f"--admin={admin}", *more]
        self._command = [UKEHI, "start", "--log-level=error", *options]
        self.start()
        test.addCleanup(self.kill)

    def start(self) -> None:
        self._process = subprocess.Popen(self._command, stdin=subprocess.DEVNULL)

    def kill(self) -> None:
        self._process.kill()
        self._process.wait()

    def ask(self, command: str) -> str | None:
        """The first line of the answer to a Redis command."""
        host, port = self.client.split(":")
        try:
            with socket.create_connection((host, int(port)), 60) as plain:
                connection = self._tls.wrap_socket(plain, server_hostname=host) if self._tls else plain
                connection.sendall(f"{command}\r\n".encode())
                return connection.recv(1000).decode().partition("\r\n")[0]
        except OSError:
            return None

    def read(self, command: str) -> str | None:
        """The answer to a read. A node that has just started, or knows no leader, answers with errors at first."""

        def attempt() -> str | None:
            answer = self.ask(command)
            return None if answer and answer.startswith("-") else answer

        return until(command, attempt)


@unittest.skipUnless(UKEHI, "the program `ukehi` is not there: `cargo build` makes it")
class MixedClusters(unittest.TestCase):
    def check(self, path: Path, native: list[str], certs: Path | None, python: dict[str, Any]) -> None:
        """Nodes of both kinds lead, are killed, and have all writes."""
        peers = addresses(3)
        one, two = (Native(self, id, peers, path, native, certs) for id in (1, 2))
        member = Member(self, map=True, id=3, peers=peers, data_dir=f"{path}/3", **python)
        written: list[str] = []

        def write(node: Native) -> None:
            key = f"key-{len(written)}"
            until(f"{key} is written", lambda: node.ask(f"SET {key} 1") == "+OK")
            written.append(key)

        def lead(id: int) -> None:
            def is_leader() -> bool:
                leader = member.ask("leader")
                if leader == 3 and id != 3:
                    member.ask("transfer", id)
                elif leader not in (id, None):
                    (one, two)[leader - 1].kill()
                    until("another leader", lambda: member.ask("leader") not in (leader, None))
                    (one, two)[leader - 1].start()
                return bool(member.ask("leader") == id)

            until(f"node {id} leads", is_leader)

        write(one)
        lead(3)
        write(two)
        self.assertTrue(until("a write in Python", lambda: member.ask("set", "from", "Python")))
        member.kill()  # the leader
        write(one)
        member.start()
        two.kill()  # now the majority needs the node in Python
        write(one)
        two.start()
        for node in (one, two):
            self.assertEqual(node.read("STRLEN from"), ":6")
        for key in written:
            self.assertEqual(until(key, lambda key=key: member.ask("get", key)), "1")  # type: ignore[misc]

    def test_without_encryption(self) -> None:
        self.check(directory(self), ["--no-encryption"], None, {})

    def test_with_keys_and_certificates(self) -> None:
        path = directory(self)
        hosts = [f"{id}=127.0.0.1" for id in (1, 2, 3)]
        for command in (["key", "generate", "--out", path / "keys"], ["cert", "create", path / "certs", *hosts]):
            subprocess.run([UKEHI, *map(str, command)], check=True, stdout=subprocess.DEVNULL)
        certs = path / "certs"
        tls = [f"{certs}/ca.pem", f"{certs}/node-3.pem", f"{certs}/node-3.key"]
        self.check(path, [f"--key-file={path}/keys"], certs, {"keys": f"{path}/keys", "tls": tls})
