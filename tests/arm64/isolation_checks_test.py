"""The isolation checks of an arm64 node, and the oldest kernel that its agent accepts."""

import os
import subprocess
import sys

from cluster import BIN, ClusterCase, wait_for


class IsolationChecks(ClusterCase):
    AGENTS = 1

    def test_every_check_holds(self):
        wait_for(lambda: [n["state"] for n in self.cluster.nodes().values()] == ["ready"], "a ready node")
        self.cluster.skep("isolation", "run", check=False)
        (row,) = self.cluster.rows("isolation", "status", "n1")
        results = {r["check"]: r for r in row["results"]}
        others = [r for r in row["results"] if r["verdict"] != "held"]
        print(f"{row['held']} held; {results.get('32-bit-calls')}; others: {others}", file=sys.stderr)
        self.assertEqual((row["checks"], row["breached"], row["not_run"]), ("held", 0, 0), others)
        self.assertGreater(row["held"], 60)
        for check in ("32-bit-calls", "host-file", "proc-figures", "writable-root-escapes"):
            self.assertEqual(results[check]["verdict"], "held", results[check])

    def test_a_kernel_before_5_19_is_refused(self):
        command = [os.environ["SKEP_WITHOUT"], "killable", "--", f"{BIN}/skep-agent", "walls"]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
        self.assertNotEqual(done.returncode, 0)
        self.assertRegex(done.stdout, r"seccomp +missing +this architecture needs Linux 5\.19 or later")
