"""Installs the package from a git URL and from a checkout, as a reader of the README does.

CHECKOUT is the repository, and COMPONENT the path of the component.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tempfile
import unittest
from pathlib import Path

from helpers import directory

CHECKOUT = os.environ.get("CHECKOUT", "")

PROGRAM = """
from helpers import PATIENT, Visits
from ukehi import RaftNode
with RaftNode(id=1, state_machine=Visits(), data_dir=None, settings=PATIENT) as node:
    print(node.propose("Ada").result)
"""


CARGO = """#!/bin/sh
[ $1 = metadata ] && echo '{"target_directory": "TARGET"}' || exit 0
"""
"""Stands for a build that takes minutes, and has written the components to TARGET."""

COMPONENTS = ["ukehi-raft.wasm", "ukehi-kv.wasm"]


def has_commit(folder: str) -> bool:
    if not folder or not shutil.which("git"):
        return False
    return not subprocess.run(["git", "-C", folder, "rev-parse", "HEAD"], capture_output=True).returncode


@unittest.skipUnless(has_commit(CHECKOUT), "it needs git, and CHECKOUT, a git repository")
class Installation(unittest.TestCase):
    checkout: Path
    url: str

    @classmethod
    def setUpClass(cls) -> None:
        # A repository without history: pip would fetch all of it for each test.
        folder = tempfile.TemporaryDirectory(prefix="ukehi-")
        cls.addClassCleanup(folder.cleanup)
        author = ["-c", "user.name=Test", "-c", "user.email=test@ukehi.invalid"]
        subprocess.run(["git", "clone", "--quiet", "--depth=1", f"file://{CHECKOUT}", folder.name], check=True)
        shutil.rmtree(f"{folder.name}/.git")
        for command in (["init", "--quiet"], ["add", "."], [*author, "commit", "--quiet", "--message", "All"]):
            subprocess.run(["git", *command], cwd=folder.name, check=True, stderr=subprocess.DEVNULL)
        cls.checkout, cls.url = Path(folder.name), f"git+file://{folder.name}#subdirectory=python"

    def install(self, source: str, **environment: str) -> subprocess.CompletedProcess[str]:
        self.path = directory(self)
        command = [sys.executable, "-m", "pip", "install", "--quiet", "--no-deps", "--target", str(self.path), source]
        return subprocess.run(command, env={**os.environ, **environment}, capture_output=True, text=True)

    def programs(self, *names: str) -> Path:
        """A folder that has only these programs."""
        folder = directory(self)
        for name in names:
            (folder / name).symlink_to(shutil.which(name) or name)
        return folder

    def test_pip_installs_a_package_that_runs(self) -> None:
        installed = self.install(self.url, UKEHI_COMPONENT=os.environ["COMPONENT"])  # cargo would take minutes
        self.assertEqual(installed.returncode, 0, installed.stderr)
        environment = {**os.environ, "PYTHONPATH": str(self.path)}
        program = subprocess.run([sys.executable, "-c", PROGRAM], env=environment, capture_output=True, text=True)
        self.assertEqual(program.stdout, "b'1'\n", program.stderr)

    def test_without_cargo_it_says_what_to_do(self) -> None:
        installed = self.install(self.url, PATH=str(self.programs("git", "sh")))
        self.assertNotEqual(installed.returncode, 0)
        self.assertRegex(installed.stderr, "cargo is not installed. Do one of these:\n.*install Rust")

    def test_the_component_of_an_earlier_build_is_replaced(self) -> None:
        package, target = self.checkout / "python/src/ukehi/_component", directory(self)
        for name in COMPONENTS:
            (package / name).write_text("earlier")
            (target / name).write_text("new")
        programs = self.programs("sh")
        (programs / "cargo").write_text(CARGO.replace("TARGET", str(target)))
        (programs / "cargo").chmod(0o755)
        installed = self.install(str(self.checkout / "python"), PATH=str(programs))
        self.assertEqual(installed.returncode, 0, installed.stderr)
        for name in COMPONENTS:
            self.assertEqual((self.path / "ukehi/_component" / name).read_text(), "new")

    def test_a_copy_outside_of_a_checkout_is_refused(self) -> None:
        copy = directory(self) / "python"
        shutil.copytree(self.checkout / "python", copy)
        for name in COMPONENTS:
            (copy / "src/ukehi/_component" / name).write_text("earlier")
        installed = self.install(str(copy))
        self.assertNotEqual(installed.returncode, 0)
        self.assertRegex(installed.stderr, "this is no checkout of Ukehi.\n.*`pip install --upgrade pip` helps")
