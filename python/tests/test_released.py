"""Runs the unchanged programs and data of released versions: see tests/released/README.md in the repository."""

from __future__ import annotations

import os
import subprocess
import sys
import unittest
from pathlib import Path

CHECKOUT = os.environ.get("CHECKOUT", "")


@unittest.skipUnless(CHECKOUT, "CHECKOUT is not the path of the repository")
class Released(unittest.TestCase):
    def check(self, version: str, program: str) -> None:
        path = Path(CHECKOUT, "tests/released", version, "python", program)
        result = subprocess.run([sys.executable, "-B", path], capture_output=True, text=True, timeout=600)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_the_api_of_version_0_2_1(self) -> None:
        self.check("0.2.1", "api.py")

    def test_data_that_version_0_2_1_stored(self) -> None:
        self.check("0.2.1", "data.py")
