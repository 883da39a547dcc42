"""Runs the commands in the READMEs of the example applications as they stand there, on a copy of the examples and a cluster of its own.

usage: apps_test.py BUILD [TEST...]      a build directory; tests/run.sh --platforms examples does the rest
"""

import collections
import csv
import json
import os
import shutil
import subprocess
import sys
import tempfile
import unittest
import urllib.parse
from pathlib import Path

from cluster import wait_for

ROOT = Path(__file__).resolve().parents[2]
DEADLINE_SECONDS = 900


class Applications(unittest.TestCase):
    build: Path

    @classmethod
    def setUpClass(cls):
        cls.top = Path(tempfile.mkdtemp(prefix="skep-apps."))
        cls.addClassCleanup(shutil.rmtree, cls.top)
        shutil.copytree(ROOT / "docs/examples", cls.top / "docs/examples", ignore=shutil.ignore_patterns("*.lock", "*.skep-locks"))
        cls.addClassCleanup(cls.shell, "skep dev stop --data $PWD/data")
        cls.shell("skep dev --data $PWD/data --detach")

    @classmethod
    def shell(cls, commands):
        """The installers keep the machine's configuration of mirrors."""
        environ = {**os.environ, "PATH": f"{cls.build}/bin:{os.environ['PATH']}", "SKEP_CONTEXTS": str(cls.top / "contexts.yaml"),
                   "XDG_CACHE_HOME": str(cls.top / "cache"), "MAMBA_ROOT_PREFIX": str(cls.top / "mamba")}
        done = subprocess.run(["bash", "-eo", "pipefail", "-c", commands], cwd=cls.top, env=environ, stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=DEADLINE_SECONDS, check=False)
        if done.returncode != 0:
            raise AssertionError(f"{commands}: {done.returncode}: {done.stdout[-2000:]}{done.stderr[-4000:]}")
        return done.stdout

    def readme(self, example):
        """Returns the last line that the commands print."""
        page = (ROOT / "docs/examples" / example / "README.md").read_text(encoding="utf-8")
        return self.shell(page.split("```sh\n")[1].split("```")[0]).rstrip().rpartition("\n")[2]

    def column(self, command, key):
        return [row[key] for row in json.loads(self.shell(f"skep {command} -o json"))]

    def test_a_model_answers_the_same_from_its_snapshot(self):
        self.assertTrue(shutil.which("micromamba"), "this example needs micromamba")
        cold = json.loads(self.readme("digits"))
        self.assertEqual([best["digit"] for best in cold], [0])
        wait_for(lambda: "offered" in self.column("snapshot list digits-classifier", "state"), "a snapshot is made", DEADLINE_SECONDS)
        node = self.column("node list", "name")[0]
        self.shell(f"skep node drain {node} --now --wait; skep node uncordon {node}")
        self.assertEqual(json.loads(self.shell("skep call digits-classifier --file docs/examples/digits/zero.json")), cold)
        self.assertIn(self.column("ps digits-classifier", "origin"), (["restored"], ["standby"]))

    def test_the_data_job_turns_50_mb_into_30_mb(self):
        self.readme("orders")
        orders, totals = self.top / "orders.csv", self.top / "totals.csv"
        self.assertGreaterEqual(orders.stat().st_size, 50_000_000)
        self.assertGreaterEqual(totals.stat().st_size, 30_000_000)
        spent = collections.Counter()
        with orders.open(encoding="utf-8") as given, totals.open(encoding="utf-8") as got:
            for order in csv.DictReader(given):
                if order["status"] == "paid":
                    spent[order["customer"]] += int(order["quantity"]) * int(order["price_cents"])
            self.assertTrue({row["customer"]: int(row["customer_total_cents"]) for row in csv.DictReader(got)} == spent)
        with self.assertRaisesRegex(AssertionError, "the first line must be order,date"):
            self.shell("skep spawn orders --data a,b --wait")

    def test_the_pipeline_counts_each_part_once(self):
        self.assertEqual(json.loads(self.readme("pipeline")), {"primes": 664579, "parts": 100})

    def test_the_fastapi_application_greets(self):
        self.shell(f"PATH=/usr/bin:$PATH {self.build}/bin/skep deploy docs/examples/fastapi/app.py")  # Debian's Python has FastAPI.
        url = urllib.parse.urlsplit(self.column("function show greeter", "url")[0])
        # Not every resolver knows the names under localhost.
        answer = self.shell(f"curl -fsS --resolve {url.netloc}:127.0.0.1 '{url.geturl()}?name=Ada' -H \"Authorization: Bearer $(skep token personal)\"")
        self.assertEqual(json.loads(answer), {"greeting": "hello, Ada"})

    def test_ffmpeg_from_debian_encodes_opus(self):
        self.readme("transcode")
        sound = (self.top / "tone.ogg").read_bytes()
        self.assertEqual((sound[:4], sound[28:36]), (b"OggS", b"OpusHead"))
        self.assertGreater(len(sound), 4000)


if __name__ == "__main__":
    if len(sys.argv) < 2:
        sys.exit("usage: apps_test.py BUILD [TEST...]")
    Applications.build = Path(os.path.abspath(sys.argv.pop(1)))
    unittest.main(verbosity=2)
