"""The example docs/examples/vite, with Chromium as its user. It uses Debian's mirrors and npm's registry."""

import contextlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

import browser
from cluster import COMMAND_SECONDS, spawn, wait_for
from debian_images import SOURCE
from sandboxes_test import CLIENTS, SandboxCase

EXAMPLE = SOURCE / "docs/examples/vite"


@unittest.skipUnless(browser.installed(), "no chromium")
class Vite(SandboxCase):
    AGENTS, GVISOR = 2, True

    @classmethod
    def prepare(cls) -> None:
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster.environ["XDG_CACHE_HOME"] = str(cls.folder / "cache")

    def example_runs(self, isolation: str) -> None:
        cluster, page = self.cluster, self.enterContext(contextlib.closing(browser.Browser(tempfile.mkdtemp(dir=self.folder))))
        manifest = pathlib.Path(shutil.copytree(EXAMPLE / "studio", self.folder / isolation), "skep.yaml")
        text = manifest.read_text().replace("isolation: cell", f"isolation: {isolation}")
        manifest.write_text(text + "env: {NODE_EXTRA_CA_CERTS: /etc/ssl/certs/ca-certificates.crt}\n")  # for a proxy's CA
        cluster.skep("deploy", manifest.parent, timeout=1800)
        with spawn([sys.executable, "-B", str(EXAMPLE / "session.py")], env={**cluster.environ, "PYTHONPATH": str(CLIENTS / "python")},
                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as session:
            page.open(session.stdout.readline().decode().split()[-1])
            page.shows("h1", "Draft")
            wait_for(lambda: "[vite] connected" in str(page.ask("POST", "/se/log", {"type": "browser"})), "Vite's WebSocket")
            page.script("window.kept = true")
            session.stdin.write(b"\n")
            self.assertIn(b"without a reload", session.stdout.readline())
            page.shows("h1", "Edited")
            self.assertTrue(page.script("return window.kept"))
            node = self.held()[0]["node"]
            cluster.skep("node", "cordon", node)
            self.addCleanup(cluster.skep, "node", "uncordon", node)
            session.stdin.write(b"\n")
            for url, title in zip(session.stdout.readline().decode().split()[-2:], ("Edited", "Another idea"), strict=True):
                page.open(url)
                page.shows("h1", title)
            self.assertEqual(sum(row["node"] != node for row in self.held()), 2)
            session.stdin.write(b"\n")
            self.assertEqual(session.wait(COMMAND_SECONDS), 0)

    def test_in_a_cell(self) -> None:
        self.example_runs("cell")

    @unittest.skipIf(not os.path.exists("/usr/bin/runsc"), "no runsc")
    def test_under_gvisor(self) -> None:
        wait_for(lambda: all(self.cluster.rows("node", "show", node)[0]["gvisor"] != "none" for node in ("n1", "n2")), "gVisor", 60)
        self.example_runs("gvisor")
