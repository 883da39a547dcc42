"""Types the examples of docs/guides on one development cluster. tests/lib/transcripts.py says what a page can hold.

Each guide is a test, with an empty directory of its own. All its `console` blocks are typed, so a guide shows an excerpt of output in a `text` block.
"""

import ctypes
import os
import re
import socket
import subprocess
import sys
import unittest
from pathlib import Path

from cluster import COMMAND_SECONDS, Cluster, spawn, wait_for
from transcripts import MASKS, ROOT, PageCase

CLONE_NEWNET = 0x40000000
GUIDES = {path.stem: path for path in sorted((ROOT / "docs/guides").glob("*.md"))}

NOT_TYPED = {
    "builds": "needs a package registry; e2e_base_image types it",
    "dashboard": "needs a browser",
    "deploy-from-any-machine": "needs a package registry",
    "model-servers": "needs a package registry; e2e_model_servers runs its examples",
    "models": "needs a package registry; e2e_real_models types it",
    "packages": "needs a package registry; e2e_real_models types it",
    "vllm": "needs a package registry; e2e_vllm runs its examples",
}


def ip(*words):
    subprocess.run(["ip", *map(str, words)], check=True)


class Openings(unittest.TestCase):
    def test_each_guide_that_is_typed_has_a_transcript_before_its_first_section(self):
        for name in GUIDES.keys() - NOT_TYPED.keys():
            self.assertIn("\n```console\n", GUIDES[name].read_text(encoding="utf-8").split("\n## ")[0], name)

    def test_the_exceptions_exist(self):
        self.assertLessEqual(NOT_TYPED.keys(), GUIDES.keys())


class Guides(PageCase):
    EVERY_STEP = False
    MASKS = (
        (r"\b[0-9a-f]{64}\b", "DIGEST"),
        (r"\b\d+ of \d+\b", "SOME OF ALL"),
        (r"\bstart +(standby|restored)\b", "start FROM THE SNAPSHOT"),
        (r"\.localhost:\d+", ".localhost:PORT"),
        (r"\b[\d.]+ ?(us|ms|s)\b", "DURATION"),
        *MASKS,
    )
    # The gateway learns of a deploy a moment after the command returns, so curl is repeated too.
    QUERY = re.compile(r"skep (ps|logs|why|\w+ (list|status|failures))\b|curl ")
    QUERY_SECONDS = 2 * COMMAND_SECONDS
    RETURN_SECONDS = 5 * COMMAND_SECONDS  # the guide on images compiles Python's library

    @classmethod
    def setUpClass(cls):
        if os.geteuid() != 0:
            raise unittest.SkipTest("cells need root")
        # The guide on egress adds interfaces and firewall rules, which must not be the machine's.
        if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET) != 0:
            raise OSError(ctypes.get_errno(), "unshare")
        ip("link", "set", "lo", "up")
        cls.cluster = Cluster(schedulers=1, agents=1, gvisor=False, election_timeout="2s", gpus=2)
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.start()

    def type_guide(self, name):
        home = Path(self.cluster.folder, name)
        home.mkdir()
        # The guides assume the source tree's scripts, the configuration at its default place, and an installed Python client.
        (home / "deploy").symlink_to(ROOT / "deploy")
        (home / ".config").mkdir()
        (home / ".config/skep").symlink_to(Path(self.cluster.contexts).parent)
        self.addCleanup(self.delete_functions)
        self.open_shell(home, PYTHONPATH=str(ROOT / "clients/python"), PYTHONDONTWRITEBYTECODE="1", TMPDIR=str(home))
        self.follow(GUIDES[name])

    def delete_functions(self):
        self.cluster.note_instances()
        for row in self.cluster.rows("function", "list"):
            self.cluster.skep("cancel", "--function", row["name"], "--all")
            wait_for(lambda: self.cluster.skep("function", "delete", row["name"], "--yes", check=False).returncode == 0, f"{row['name']} is deleted")
        wait_for(lambda: not self.cluster.rows("ps"), "all instances have stopped", COMMAND_SECONDS)

    def test_egress(self):
        """The page's web server at 192.0.2.7 runs in another network namespace, since a function cannot reach its own node."""
        empty = Path(self.cluster.folder, "empty")
        empty.mkdir()
        server = spawn(["unshare", "--net", sys.executable, "-m", "http.server", "8000"], cwd=empty, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_for(lambda: os.readlink(f"/proc/{server.pid}/ns/net") != os.readlink("/proc/self/ns/net"), "the server has its namespace")
        ip("link", "add", "outside", "up", "type", "veth", "peer", "name", "inside", "netns", server.pid)
        ip("address", "add", "192.0.2.1/24", "dev", "outside")
        subprocess.run(["nsenter", "--target", str(server.pid), "--net", "sh", "-ec", "ip address add 192.0.2.7/24 dev inside; ip link set inside up"], check=True)

        def listens():
            with socket.socket() as client:
                client.settimeout(1)
                return client.connect_ex(("192.0.2.7", 8000)) == 0

        wait_for(listens, "the server listens", COMMAND_SECONDS)
        self.type_guide("egress")


for guide in GUIDES.keys() - NOT_TYPED.keys() - {"egress"}:
    setattr(Guides, f"test_{guide.replace('-', '_')}", lambda self, name=guide: self.type_guide(name))
