"""An application carries its library, and the node brings the runner, so their releases may differ.

This test takes only Python files from earlier releases, and needs no build of them.
"""

import json
import shlex
import shutil
import signal
import sys
import tempfile
import unittest
from pathlib import Path

from cluster import BIN, DONE, ClusterCase, run
from previous_release import COMMIT, ROOT, unpack

APPLICATION = "tests/integration/e2e/python_apps/calls.py"
RUNNER = "agent/runners/python/skep_runner.py"
# Stored revisions carry the library of every release that had one.
RELEASE_0_2_0 = "c5e2ee9e3c4c851be5906e634247ef9585c630c9"
RELEASE_0_3_0 = "61a24791c3f3267c5ddd0fcbe6cea64fa04ee479"
RUN_SECONDS = 240


class MixedCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def tree_of(cls, commit: str) -> Path:
        tree = Path(tempfile.mkdtemp(dir=cls.cluster.folder))
        unpack(commit, tree, "clients/python", APPLICATION, RUNNER)
        return tree

    def call_in_every_way(self, tree: Path) -> None:
        """Runs the application of that source tree, with the library of that tree."""
        folder = Path(tempfile.mkdtemp(dir=self.cluster.folder), "application")
        folder.mkdir()
        shutil.copy(tree / APPLICATION, folder)
        environ = {
            **self.cluster.environ,
            "PYTHONPATH": str(tree / "clients/python"),
            "XDG_CACHE_HOME": f"{self.cluster.folder}/cache",
        }
        words = ["run", "calls.py::main", "--grams", "7", "--loud"]
        command = [sys.executable, "-B", "-m", "skep", *words]
        done = run(command, cwd=folder, env=environ, text=True, timeout=RUN_SECONDS)
        self.assertEqual(done.returncode, DONE, done.stdout + done.stderr)
        self.assertIn("PASS\n", done.stdout)


class NewRunner(MixedCase):
    def test_it_runs_the_library_of_0_2_0(self) -> None:
        self.call_in_every_way(self.tree_of(RELEASE_0_2_0))

    def test_it_runs_the_library_of_0_3_0(self) -> None:
        self.call_in_every_way(self.tree_of(RELEASE_0_3_0))


class PreviousRunner(MixedCase):
    @classmethod
    def prepare(cls) -> None:
        """Restarts the agent with a directory of runners that has the previous Python runner."""
        cls.previous = cls.tree_of(COMMIT)
        programs = Path(BIN).resolve()
        node = Path(cls.cluster.folder, "node")
        runners = shutil.copytree(programs.parent / "runners", node / "runners")
        shutil.copy(cls.previous / RUNNER, runners)
        package = runners / "clients/skep"
        shutil.rmtree(package)
        shutil.copytree(cls.previous / "clients/python/skep", package)
        (package / "app/__init__.py").unlink()  # A node has no library of its own.

        agent = shlex.join([str(programs / "skep-agent"), "--runners", str(runners)])
        (node / "skep-agent").write_text(f'#!/bin/sh\nexec {agent} "$@"\n')
        (node / "skep-agent").chmod(0o755)
        cls.cluster.kill("n1", signal.SIGTERM)
        cls.cluster.programs_of["n1"] = str(node)
        cls.cluster.restart("n1")
        cls.cluster.skep("cluster", "status", "--wait")

    def test_it_runs_the_new_library(self) -> None:
        code = "def handle():\n    return open('/opt/skep/skep_runner.py').read()\n"
        self.cluster.deploy_python("runner", code)
        previous = (self.previous / RUNNER).read_text()
        self.assertEqual(json.loads(self.cluster.call("runner")), previous)
        self.call_in_every_way(ROOT)


if __name__ == "__main__":
    unittest.main()
