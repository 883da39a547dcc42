"""Runs the commands of the example applications' README files as they stand there, on a copy of the examples.

usage: SKEP_BIN=BUILD/bin apps_test.py [TEST...]      tests/run.sh --examples does the rest
"""

import collections
import csv
import os
import shutil
import unittest
from pathlib import Path

from cluster import BIN, FAILED, ClusterCase, run

EXAMPLES = Path(__file__).resolve().parents[2] / "docs/examples"


class Apps(ClusterCase):
    AGENTS = 1

    def readme(self, name):
        """Runs the first block of commands in the cluster's directory, and returns what they print."""
        shutil.copytree(EXAMPLES / name, Path(self.cluster.folder, "docs/examples", name))
        commands = (EXAMPLES / name / "README.md").read_text(encoding="utf-8").split("```sh\n")[1].split("```")[0]
        environ = {**self.cluster.environ, "PATH": f"{os.path.abspath(BIN)}:{os.environ['PATH']}"}
        done = run(["bash", "-eo", "pipefail", "-c", commands], cwd=self.cluster.folder, env=environ, timeout=600)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stdout.decode()

    def test_orders_turns_50_mb_into_30_mb(self):
        self.readme("orders")
        orders, totals = Path(self.cluster.folder, "orders.csv"), Path(self.cluster.folder, "totals.csv")
        self.assertGreaterEqual(orders.stat().st_size, 50_000_000)
        self.assertGreaterEqual(totals.stat().st_size, 30_000_000)
        spent = collections.Counter()
        with orders.open(encoding="utf-8") as given, totals.open(encoding="utf-8") as got:
            for order in csv.DictReader(given):
                if order["status"] == "paid":
                    spent[order["customer"]] += int(order["quantity"]) * int(order["price_cents"])
            self.assertTrue({row["customer"]: int(row["customer_total_cents"]) for row in csv.DictReader(got)} == spent)
        self.fails(FAILED, "spawn", "orders", "--data", "a,b", "--wait", says="the first line must be order,date")


if __name__ == "__main__":
    unittest.main(verbosity=2)
