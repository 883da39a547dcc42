"""The example failover: a real model loses its node, with and without a memory snapshot, while a client of its own measures."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

from cluster import DONE, ClusterCase, run, spawn, wait_for
from host_python import INSTALL_SECONDS, NO_TELEMETRY

EXAMPLE = Path(__file__).resolve().parents[3] / "docs/examples/failover"
FUNCTIONS = ("cold", "warm")
# The client and the check ask at intervals.
AGREEMENT_SECONDS = 2.0


class ModelFailover(ClusterCase):
    def test_the_report_agrees_with_a_client_and_shows_the_gain_of_a_snapshot(self):
        c = self.cluster
        cache, folder = os.path.join(c.folder, "cache"), shutil.copytree(EXAMPLE, Path(c.folder, "failover"))
        c.environ.update(NO_TELEMETRY, XDG_CACHE_HOME=cache, XDG_STATE_HOME=cache, HF_HOME=os.path.join(cache, "hub"), HF_TOKEN="",
                         PATH=f"{c.programs}:{os.environ['PATH']}")
        *preparation, exercise = (shlex.split(line) for line in (folder / "README.md").read_text().splitlines() if line.startswith("skep "))
        for command in preparation:
            c.skep(*command[1:], cwd=folder, timeout=INSTALL_SECONDS)
        wait_for(lambda: {(i["function"], i["node"]) for i in c.ps() if i["state"] == "ready"} == {(name, "n1") for name in FUNCTIONS}, "both run on n1", 300)

        clients = {name: self.enterContext(spawn([sys.executable, folder / "client.py", c.rows("function", "show", name)[0]["url"]],
                                                 stdin=subprocess.PIPE, stdout=subprocess.PIPE)) for name in FUNCTIONS}
        result = run([*exercise, "-o", "json"], env=c.environ, cwd=folder, timeout=600)
        measured = {name: float(client.communicate(timeout=60)[0]) for name, client in clients.items()}
        report = json.loads(result.stdout)
        print(Path(cache, "skep/exercises", report["report"] + ".txt").read_text(), f"The client measured {measured}.", file=sys.stderr)
        self.assertEqual((result.returncode, report["verdict"], report["platform_only"]), (DONE, "passed", False))

        recovery = {(s["kind"], s["name"]): s["recovery_us"] / 1e6 for s in report["workload"] if s["verdict"] == "passed"}
        self.assertEqual(len(recovery), 4)
        for (kind, name), seconds in recovery.items():
            self.assertAlmostEqual(seconds, measured[name], delta=AGREEMENT_SECONDS, msg=f"{kind} {name}")
        self.assertLess(recovery["function", "warm"], recovery["function", "cold"])
