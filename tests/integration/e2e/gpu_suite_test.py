"""The suite for a real card, rehearsed on the fake driver. Its host has no CDI file."""

import json
import pathlib
import tempfile
import unittest

from cluster import BIN, run

SUITE = pathlib.Path(__file__).parents[2] / "gpu/run.py"
STEPS = ["check", "features", "vllm", "vllm-snapshot", "kill"]


class GpuSuite(unittest.TestCase):
    def test_the_steps_without_pytorch_pass(self):
        out = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        done = run(["/usr/bin/python3", "-B", SUITE, "--rehearse", "--build", pathlib.Path(BIN).parent, "--out", out, *STEPS], timeout=600)
        self.assertEqual(done.returncode, 0, done.stdout.decode() + done.stderr.decode())
        steps = json.loads((out / "results.json").read_text())["steps"]
        passed = {row["check"] for step in steps.values() for row in step["checks"] if row["verdict"] == "passed"}
        wanted = {"cuda-image 0", "empty_environment", "other_library_path", "loader_cache", "it answers", "restored equals cold", "a new instance answers"}
        self.assertEqual(wanted - passed, set())


if __name__ == "__main__":
    unittest.main()
