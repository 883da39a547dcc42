"""A function with several layers of a kind, on agents that mount images and on agents that unpack them."""

import glob
import json
import os
import shutil
import unittest

import ordinary_test
from cluster import Cluster, wait_for
from projects import EVALUATES, write_files, write_wheel

LARGE_BYTES = 17 << 20
IMPORTS = """
import large, small, mmap
def mapped(path):
    with open(path, "rb") as f:
        return mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ)
maps = [mapped("/opt/packages/large/data"), mapped("data/weights")]
"""
FACTS = "[output('large'), small.VERSION, [chr(m[-1]) for m in maps], sorted(os.listdir('data')), os.access('data', os.W_OK)]"
EXPECTED = ["1.0", "2.0", ["p", "w"], ["notes", "weights"], False]


class Stacks(unittest.TestCase):
    def start(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.addCleanup(cluster.remove)
        cluster.environ["XDG_CACHE_HOME"] = f"{cluster.folder}/cache"
        cluster.start()

    def deploy(self, more: str = "", user: int = 0) -> None:
        folder, wheels = f"{self.cluster.folder}/f", f"{self.cluster.folder}/wheels"
        write_wheel(wheels, "large", "1.0", files={"large/data": "p" * LARGE_BYTES})
        write_wheel(wheels, "small", "2.0")
        manifest = "name: f\nruntime: python\nhandler: main.py:handle\npackages: {python: [large, small]}\n" + more
        write_files(folder, {"skep.yaml": manifest, "main.py": EVALUATES % IMPORTS, "data/notes": "", "data/weights": "w" * LARGE_BYTES})
        os.chown(folder, user, user)
        self.cluster.environ.update(PIP_NO_INDEX="1", PIP_FIND_LINKS=wheels)
        self.cluster.skep("deploy", folder, timeout=280)

    def answer(self) -> dict:
        answer = self.cluster.call_json("f", json.dumps(FACTS))
        self.assertEqual(json.loads(answer["output"]), EXPECTED)
        return answer

    def restores(self, more: str = "", user: int = 0) -> None:
        self.deploy("snapshot: memory\nscaling: {idle: 300ms}\n" + more, user)
        self.answer()
        wait_for(lambda: b"offered" in self.cluster.skep("snapshot", "list", "f").stdout, "a snapshot")
        wait_for(lambda: not self.cluster.ps("f"), "no instance")
        self.assertIn(self.answer()["origin"], ("restored", "standby"))

    def survives_a_restart(self) -> None:
        self.deploy()
        instance = self.answer()["instance"]
        self.cluster.kill("n1")
        self.cluster.restart("n1")
        wait_for(lambda: self.cluster.skep("call", "f", "--data", '"1"', check=False).returncode == 0, "the agent is back")
        self.assertEqual(self.answer()["instance"], instance)

    def layers_are_mounts(self, data: str) -> set[bool]:
        paths = glob.glob(f"{data}/images/*.mnt")
        self.assertGreaterEqual(len(paths), 3, "the large package and the large file have their own layers")
        return {os.path.ismount(path) for path in paths}

    def test_mounted_layers_serve_cells_shells_and_restores(self) -> None:
        self.start(Cluster(1, 1, gvisor=False))
        self.survives_a_restart()
        self.assertEqual(self.cluster.skep("exec", "f", "--", "large", input=b"").stdout.strip(), b"1.0")
        self.restores()
        self.assertEqual(self.layers_are_mounts(self.cluster.vault("n1")), {True})
        self.cluster.stop()

    def test_under_gvisor(self) -> None:
        if shutil.which("runsc") is None:
            self.skipTest("runsc is not installed")
        self.start(Cluster(1, 1))
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor on n1")
        self.restores("isolation: gvisor\n")
        self.cluster.stop()

    def test_a_kernel_without_erofs_unpacks(self) -> None:
        self.start(Cluster(1, 1, gvisor=False, without="erofs"))
        self.survives_a_restart()
        self.assertEqual(self.layers_are_mounts(self.cluster.vault("n1")), {False})
        self.cluster.stop()

    def test_an_ordinary_user_unpacks(self) -> None:
        ordinary_test.setUpModule()
        self.cluster = ordinary_test.UsersCluster()
        self.addCleanup(self.cluster.remove)
        self.cluster.skep("dev", "--schedulers", 1, "--agents", 1, "--no-web", "--detach")
        self.restores(user=ordinary_test.USER)
        self.assertEqual(self.layers_are_mounts(f"{self.cluster.data}/n1/data"), {False})
        self.cluster.skep("dev", "stop")
        self.assertFalse(os.path.exists(self.cluster.data))
