"""Schedulers are replaced, lose files and fill their disks. The status, the alerts and the removals tell the truth, and no data is lost."""

import glob
import hashlib
import os
import re
import shutil

import cluster_test
from cluster import DONE, FAILED, ClusterCase, run, wait_for
from small_disk import MIB, SmallDisk

DIGEST = """import hashlib, pathlib
def handle(text):
    parts = sorted(pathlib.Path(__file__).parent.glob("weights*"))
    return hashlib.sha256(b"".join(part.read_bytes() for part in parts) + text.encode()).hexdigest()
"""


def verdict(cluster):
    return next((f"{row['health']}: {row['health_why']}" for row in cluster.status()), "")


def alerts(cluster, kind):
    return {row["object"]: row["text"] for row in cluster.rows("alerts") if row["kind"] == kind}


def deploy(cluster, weights):
    source = os.path.join(cluster.folder, "digest")
    os.makedirs(source, exist_ok=True)
    parts = [(f"weights{at:09}", weights[at:at + 4 * MIB]) for at in range(0, len(weights), 4 * MIB)]  # One large file would become a layer.
    for name, text in (("main.py", DIGEST), *parts, ("skep.yaml", "name: digest\nruntime: python\nhandler: main.py:handle\n")):
        with open(os.path.join(source, name), "w", encoding="ascii") as f:
            f.write(text)
    cluster.skep("deploy", source, "--at-once")


class Growing(cluster_test.JoiningCase):
    SCHEDULERS, AGENTS = 1, 1

    def start(self, name):
        address = self.join(name)
        self.cluster.add_to_context(address)
        return address


class Replacement(Growing):
    def image_import(self, weights):
        root = os.path.join(self.cluster.folder, "root")
        os.mkdir(root)
        libraries = re.findall(r"/\S+", run(["ldd", "/usr/bin/sha256sum"]).stdout.decode())
        self.assertEqual(run(["cp", "-L", "--parents", "/usr/bin/sha256sum", *libraries, root]).returncode, 0)
        with open(os.path.join(root, "weights"), "wb") as f:
            f.write(weights)
        self.cluster.skep("image", "import", "model", root)

    def test_every_scheduler_is_replaced_without_a_pause(self):
        """The node fetches nothing before the end, so the last scheduler has the only copies."""
        cluster, weights, model, text = self.cluster, os.urandom(16 * MIB).hex(), os.urandom(48 * MIB), "x" * 50000
        cluster.skep("node", "cordon", "n1")
        deploy(cluster, weights)
        self.image_import(model)
        spawned = [cluster.skep("spawn", "digest", "--data", f'"{i}{text}"').stdout.decode().split()[0] for i in range(5)]
        for old, new in (("s1", "s2"), ("s2", "s3"), ("s3", "s4")):
            cluster.skep("cluster", "add", new, "--address", self.start(new))
            if new == "s3":
                cluster.kill(new)
                cluster.restart(new)
            removed = wait_for(lambda: (r := cluster.skep("cluster", "remove", old, "--yes", check=False, timeout=120)).returncode == DONE and r, old, 120)
            self.assertEqual((removed.stdout, b"warning" in removed.stderr), (b"removed\n", False))
            cluster.kill(old)
            shutil.rmtree(os.path.join(cluster.data, old, "data"))
        cluster.skep("node", "uncordon", "n1")
        for i, invocation in enumerate(spawned):
            self.assertIn(hashlib.sha256(f"{weights}{i}{text}".encode()).hexdigest(), cluster.skep("result", invocation, "--wait").stdout.decode())
        cluster.deploy_files("sum", {"empty": ""}, image="model", command=["/usr/bin/sha256sum", "/weights"])
        self.assertIn(hashlib.sha256(model).hexdigest(), cluster.call("sum").decode())


class LastCopy(ClusterCase):
    SCHEDULERS, AGENTS = 3, 0

    def test_the_removal_of_a_dead_scheduler_says_what_is_at_risk(self):
        cluster, weights = self.cluster, os.urandom(MIB).hex()
        deploy(cluster, weights)
        cluster.skep("cluster", "status", "--wait")
        for name in ("s3", "s2", "s1"):
            cluster.kill(name)
        for name in ("s1", "s2"):
            os.remove(min(glob.glob(f"{cluster.data}/{name}/data/chunks/??/*")))
            cluster.restart(name)
        wait_for(lambda: re.search("degraded: .*s1 lacks 1 chunk and 0 payloads.*without redundancy", verdict(cluster)), "the status names s1")
        self.assertEqual(alerts(cluster, "data_lost"), {})
        self.assertRegex(cluster.skep("cluster", "remove", "s3", "--yes").stderr.decode(), "at risk.*lacks 1 chunk.*Keep the data directory of s3")
        self.assertIn("function digest", wait_for(lambda: alerts(cluster, "data_lost"), "the loss is reported")["chunks"])
        self.assertRegex(verdict(cluster), "degraded: .*chunks are lost")
        self.assertIn(b"no scheduler has all of its code", cluster.skep("why", "digest").stdout)
        self.fails(FAILED, "cluster", "status", "--wait", "--timeout", "1s")
        deploy(cluster, weights)
        cluster.skep("cluster", "status", "--wait")
        self.assertEqual(alerts(cluster, "data_lost"), {})


class FullLeader(ClusterCase):
    SCHEDULERS, AGENTS = 3, 0

    def test_a_full_leader_hands_over_and_recovers(self):
        cluster = self.cluster
        with SmallDisk(cluster, "s2", 1024) as disk:
            cluster.skep("cluster", "status", "--wait")
            cluster.transfer("s2")
            disk.fill(leave_mib=240)
            self.assertRegex(wait_for(lambda: alerts(cluster, "disk_low"), "a warning")["s2"], f"{disk.path}, and will soon refuse")
            self.assertEqual(verdict(cluster), "healthy: s2 leads, 1 more may fail, but everything runs on one machine")
            disk.fill(leave_mib=50)
            wait_for(lambda: re.match(r"degraded: s2 has a full disk .*; s[13] leads, without redundancy", verdict(cluster)), "a handover")
            deploy(cluster, os.urandom(MIB).hex())
            self.assertIn("refuses writes", alerts(cluster, "disk_low")["s2"])
            disk.free()
            cluster.skep("cluster", "status", "--wait")
            self.assertEqual(alerts(cluster, "disk_low"), {})
            self.assertEqual(*(len(glob.glob(f"{cluster.data}/{name}/data/chunks/??/*")) for name in (cluster.leader(), "s2")))
