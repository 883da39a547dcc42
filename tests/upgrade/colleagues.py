"""Invited colleagues, each with a home directory and the previous release's Python package."""

import os
import sys
from pathlib import Path

from cluster import DENIED, DONE, run
from contents import WAIT_SECONDS, expect
from old_clients import PYTHON_CLIENT

SAVE = """
import skep, sys
with skep.function("shop/desk").sandbox() as box:
    box.write("/etc/draft", sys.argv[1])
    box.save("draft")
"""
CONTINUE = """
import skep
with skep.function("shop/desk").sandbox(saved="draft") as box:
    print(box.read("/etc/draft").decode())
"""


class Colleague:
    def __init__(self, cluster, name):
        """The colleague has an open invitation."""
        self.name = name
        self.home = Path(cluster.folder, "homes", name)
        self.home.mkdir(parents=True)
        (sent,) = cluster.rows("invite", name, "--role", "developer", "--in", "shop")
        self.invitation = sent["invitation"]

    def _python(self, *args, code=DONE):
        environ = {"HOME": str(self.home), "PATH": os.environ["PATH"], "PYTHONPATH": PYTHON_CLIENT}
        done = run([sys.executable, "-B", *args], env=environ, timeout=WAIT_SECONDS)
        expect.assertEqual(done.returncode, code, f"{self.name}: {args}: {done.stderr.decode()}")
        return done.stdout.decode().strip()

    def _call(self, code):
        return self._python("-m", "skep", "call", "shop/echo", "--data", "7", code=code)

    def log_in_and_save_a_sandbox(self):
        self._python("-m", "skep", "login", self.invitation)
        self._python("-c", SAVE, self.name)

    def check_works(self):
        expect.assertEqual(self._call(DONE), "7")
        expect.assertEqual(self._python("-c", CONTINUE), self.name)

    def check_is_refused(self):
        self._call(DENIED)
