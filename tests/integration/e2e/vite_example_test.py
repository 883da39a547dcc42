"""The example docs/examples/vite, with Chromium as its user. The image has this machine's Node.js, and Vite in npm's cache."""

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
from debian_images import PATH, SOURCE, Entry, symlink, write_image
from sandboxes_test import CLIENTS, SandboxCase

EXAMPLE = SOURCE / "docs/examples/vite"


def tree(source: pathlib.Path, target: str) -> dict[str, Entry]:
    paths = (pathlib.Path(top, name) for top, _, names in os.walk(source) for name in names)
    return {f"{target}/{path.relative_to(source)}": Entry(path.read_bytes(), 0o755) for path in paths if path.is_file()}


def node_image(folder: pathlib.Path) -> str:
    install = ["npm", "install", "--silent", "--no-audit", "--no-update-notifier", "--ignore-scripts"]
    subprocess.run([*install, "--prefix", folder / "project", "--cache", folder / "cache", "vite@6"], check=True)
    subprocess.run([*install, "--prefix", folder / "tools", "--cache", folder / "other", "npm@10"], check=True)
    node = os.path.realpath(shutil.which("node") or "node")
    needs = ("nodejs",) if b"libnode" in subprocess.check_output(["ldd", node]) else ()  # Debian's build is not one file.
    root = subprocess.check_output([SOURCE / "tests/clean/root.sh", "--archive", "bookworm", "curl", "systemd-standalone-sysusers", *needs],
                                   text=True).strip()
    files = {**tree(folder / "cache", "var/cache/npm"), **tree(folder / "tools/node_modules/npm", "opt/npm"),
             "usr/local/bin/npm": symlink("/opt/npm/bin/npm-cli.js")}
    if not needs:
        files["usr/local/bin/node"] = Entry(pathlib.Path(node).read_bytes(), 0o755)
    registry = subprocess.check_output(["npm", "config", "get", "registry"], text=True).strip()
    return write_image(folder / "image", root, files,
                       Env=[PATH, "npm_config_cache=/var/cache/npm", "npm_config_offline=true", f"npm_config_registry={registry}"])


@unittest.skipUnless(browser.installed(), "no chromium")
class Vite(SandboxCase):
    AGENTS, GVISOR = 2, True

    @classmethod
    def prepare(cls) -> None:
        cls.folder = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.cluster.skep("image", "import", "node", node_image(cls.folder), timeout=600)

    def example_runs(self, isolation: str) -> None:
        cluster, page = self.cluster, self.enterContext(contextlib.closing(browser.Browser(tempfile.mkdtemp(dir=self.folder))))
        manifest = pathlib.Path(shutil.copytree(EXAMPLE / "studio", self.folder / isolation), "skep.yaml")
        text = manifest.read_text().replace("docker://node:22-slim", "node").replace("isolation: cell", f"isolation: {isolation}")
        manifest.write_text(text.partition("network:")[0])
        cluster.skep("deploy", manifest.parent, timeout=600)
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
