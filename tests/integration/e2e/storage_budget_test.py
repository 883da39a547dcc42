"""A node with a small disk evicts idle data of every kind, warns before it refuses, and recovers without a restart."""

import os
import re
import subprocess

from cluster import ClusterCase, run, wait_for
from small_disk import MIB, SmallDisk

ECHO = "def handle(n):\n    return n\n"
BRIEF = "{idle: 100ms}"
KINDS = ("code", "image", "snapshot", "volume")


class Budget(ClusterCase):
    AGENTS = 1

    def node(self):
        return self.cluster.rows("node", "show", "n1")[0]

    def stored(self):
        node = self.node()
        return {kind for kind in KINDS if node.get(f"disk_{kind}_bytes", 0) > MIB}

    def alert(self):
        return next((row["text"] for row in self.cluster.rows("alerts") if (row["kind"], row["object"]) == ("disk_low", "n1")), "")

    def run_python(self, name, mib=0, **settings):
        files = {"main.py": ECHO, **{f"data{number}": os.urandom(MIB) for number in range(mib)}}
        self.cluster.deploy_files(name, files, runtime="python", handler="main.py:handle", scaling=BRIEF, **{"snapshot": "none", **settings})
        self.assertEqual(self.cluster.call(name, "1").strip(), b"1")
        wait_for(lambda: not self.cluster.ps(), "the instance stops")

    def run_image(self, mib):
        root = os.path.join(self.cluster.folder, "root")
        os.mkdir(root)
        run(["cp", "-L", "--parents", "/bin/cat", *re.findall(r"/\S+", run(["ldd", "/bin/cat"]).stdout.decode()), root])
        with open(os.path.join(root, "weights"), "wb") as f:
            f.write(os.urandom(mib * MIB))
        self.cluster.skep("image", "import", "model", root)
        self.cluster.deploy_files("cat", {"empty": ""}, image="model", command="[/bin/cat]", scaling=BRIEF)
        self.assertEqual(self.cluster.call("cat", "1").strip(), b"1")
        wait_for(lambda: not self.cluster.ps(), "the instance stops")

    def test_the_disk_fills_and_is_freed(self):
        cluster = self.cluster
        with SmallDisk(cluster, "n1", 400) as disk:
            floor = wait_for(lambda: (node := self.node()).get("disk_total_bytes", 1 << 40) < 400 * MIB and node["disk_floor_bytes"], "a report") // MIB
            self.run_python("large", 8)
            self.run_python("cached", volumes="{/cache: {cache: weights, size: 32Mi}}")
            self.run_image(24)
            wait_for(lambda: self.stored() == {"code", "image", "volume"}, "the node reports its data")
            self.assertLess(self.node()["disk_code_bytes"], 9 * MIB)

            # Another program takes space, and the oldest data returns it to the host's disk.
            disk.fill(floor - 4)
            wait_for(lambda: disk.free_bytes() > floor * MIB, "the floor is restored")
            wait_for(lambda: self.stored() == {"image", "volume"}, "only the code is evicted")
            self.assertEqual(self.alert(), "")

            # A start evicts other kinds of data, and waits for their space.
            self.run_python("scratch", resources="{disk: 48Mi}")
            wait_for(lambda: not self.stored() and disk.free_bytes() > (floor + 52) * MIB, "the cache and the image are evicted")

            disk.free()
            self.run_python("warm", snapshot="memory")
            wait_for(lambda: self.stored() == {"snapshot"}, "the snapshot is stored")
            disk.fill(floor + 3 - self.node()["disk_evictable_bytes"] // MIB)
            self.assertIn(f"{disk.path}, and will refuse starts", wait_for(self.alert, "a warning"))
            self.assertEqual(cluster.metric("skep_agent_disk_refusals_total", "n1"), 0)

            disk.fill(20)
            wait_for(lambda: "starts no instances" in self.alert() and not self.stored(), "the node is full")
            self.assertEqual(cluster.nodes()["n1"]["disk_state"], "full")
            call = cluster.start_skep("call", "large", "--data", "2", stdout=subprocess.PIPE)
            wait_for(lambda: b"the disk of n1 is full" in cluster.skep("why", "large").stdout, "why names the disk")
            disk.free()
            self.assertEqual(call.communicate(timeout=60)[0].strip(), b"2")
            wait_for(lambda: not self.alert() and "code" in self.stored(), "the alert ends")
            self.assertEqual(cluster.metric_of("skep_agent_starts_total", 'outcome="failed"', "n1"), 0)

            cluster.skep("function", "delete", "large", "--yes")
            wait_for(lambda: "code" not in self.stored(), "the code of the deleted function is deleted")
