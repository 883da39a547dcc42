"""Invited colleagues, each with a home directory and the previous release's Python package."""

import json
import os
import sys
from pathlib import Path

from cluster import DENIED, DONE, run, wait_for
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
SPAWN = """
import skep, sys
print(skep.function("shop/echo").spawn(sys.argv[1]).id)
"""
RESULT = """
import skep, sys
print(skep.invocation(sys.argv[1]).result(60))
"""


class Colleague:
    def __init__(self, cluster, name):
        """The colleague has an open invitation."""
        self.name = name
        self.home = Path(cluster.folder, "homes", name)
        self.home.mkdir(parents=True)
        (sent,) = cluster.rows("invite", name, "--role", "developer", "--in", "shop")
        self.invitation = sent["invitation"]
        self.spawned = None  # the ID of an invocation

    def _run(self, *args):
        environ = {"HOME": str(self.home), "PATH": os.environ["PATH"], "PYTHONPATH": PYTHON_CLIENT}
        return run([sys.executable, "-B", *args], env=environ, timeout=WAIT_SECONDS)

    def _python(self, *args):
        done = self._run(*args)
        expect.assertEqual(done.returncode, DONE, f"{self.name}: {args}: {done.stderr.decode()}")
        return done.stdout.decode().strip()

    def _wait_for_call(self, function, code):
        """A gateway learns of a change of access shortly after the command has returned."""
        def has_code():
            done = self._run("-m", "skep", "call", function, "--data", "7")
            expect.assertIn(done.returncode, (DONE, DENIED), done.stderr.decode())
            return done.returncode == code

        wait_for(has_code, f"{self.name}'s call of {function} exits with {code}")

    def log_in(self, invitation):
        self._python("-m", "skep", "login", invitation)

    def save_a_sandbox_and_spawn(self):
        self._python("-c", SAVE, self.name)
        self.spawned = self._python("-c", SPAWN, self.name)

    def user(self):
        (row,) = json.loads(self._python("-m", "skep", "get", "whoami"))
        return row["user"]

    def check_works(self):
        """A developer lacks payload.read, so only the spawner can read the result."""
        expect.assertEqual(self._python("-m", "skep", "call", "shop/echo", "--data", "7"), "7")
        expect.assertEqual(self._python("-c", CONTINUE), self.name)
        expect.assertEqual(self._python("-c", RESULT, self.spawned), self.name)

    def wait_until_allowed(self, function="shop/echo"):
        self._wait_for_call(function, DONE)

    def wait_until_refused(self, function="shop/echo"):
        self._wait_for_call(function, DENIED)
