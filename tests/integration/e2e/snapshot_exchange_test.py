"""Memory snapshots on a cluster: what they are sealed under, and how nodes get them from each other."""

import json
import os
import subprocess

from cluster import ClusterCase, wait_for

# What it answers is made while it starts: two instances say the same only when both come from one snapshot.
MARKED = """
import uuid
mark = uuid.uuid4().hex
def handle(p):
    return mark
"""

# The same, with what an instance is told of itself, and whether a program that it starts has the runner's channel.
TOLD = """
import os, uuid
mark = uuid.uuid4().hex
def handle(p):
    return mark, os.environ["SKEP_NODE"], os.environ["SKEP_REVISION"], os.system("test ! -e /proc/self/fd/3")
"""

# On n2 it never finishes loading.
STUCK = """
import os, time, uuid
mark = uuid.uuid4().hex
while os.environ["SKEP_NODE"] == "n2":
    time.sleep(1)
def handle(p):
    return mark
"""

# So much memory that it does not travel in a moment.
LARGE = """
import os, uuid
mark = uuid.uuid4().hex
memory = os.urandom(64 << 20)
def handle(p):
    return mark
"""


class SnapshotExchange(ClusterCase):
    SCHEDULERS, AGENTS = 1, 2
    MANIFEST = {"resources": "{cpu: 100m, memory: 128Mi}"}
    LARGER = {"resources": "{cpu: 100m, memory: 256Mi}"}

    def setUp(self):
        wait_for(lambda: [n["state"] for n in self.cluster.nodes().values()] == ["ready", "ready"], "two ready nodes")

    def deploy(self, name, code=MARKED, **settings):
        settings = {**self.MANIFEST, **settings}
        with self.cluster.first_start_by_call(name):
            self.cluster.deploy_python(name, code, snapshot="memory", scaling="{min: 0, max: 1, idle: 1s}", **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def only(self, node):
        """From now on instances start on this node alone; until the end of the test."""
        for other in self.cluster.nodes():
            self.cluster.skep("node", "uncordon" if other == node else "cordon", other)
            self.addCleanup(self.cluster.skep, "node", "uncordon", other)

    def snapshots(self, function):
        """Those that are offered and on the disk, by node."""
        return {r["node"]: r for r in self.cluster.rows("snapshot", "list", function)
                if r["state"] == "offered" and r["stored_bytes"] > 0}

    def call_anew(self, function):
        """The answer of a new instance, and whether it was made cold or restored, be it ahead of the call."""
        wait_for(lambda: not self.cluster.ps(function), f"no instance of {function}")
        answer = self.cluster.call_json(function)
        row = next(iter(self.cluster.ps(function)), answer)  # It may be gone again.
        return answer["output"], "cold" if row["origin"] == "cold" else "restored"

    def make(self, function, node):
        """Has the node make a snapshot; returns what instances that come from it answer."""
        self.only(node)
        cold, origin = self.call_anew(function)
        self.assertEqual(origin, "cold")
        wait_for(lambda: node in self.snapshots(function), f"{node} has a snapshot", 60)
        mark, origin = self.call_anew(function)
        self.assertEqual(origin, "restored")
        self.assertNotEqual(mark, cold)
        return mark

    def test_snapshots_outlive_a_rotation_and_their_agent(self):
        cluster = self.cluster
        self.deploy("kept")
        mark = self.make("kept", "n1")
        cluster.skep("key", "rotate")
        wait_for(lambda: 'snapshots are encrypted" secret=cluster-2' in cluster.log("n1"), "the agent has the new secret")
        self.assertEqual(self.call_anew("kept"), (mark, "restored"))
        wait_for(lambda: not cluster.ps("kept"), "no instance")
        cluster.kill("n1")
        cluster.restart("n1")
        self.assertEqual(self.call_anew("kept"), (mark, "restored"))
        self.assertFalse(os.path.exists(os.path.join(cluster.data, "n1", "data", "snapshots.key")))

    def test_a_function_is_restored_where_it_never_ran(self):
        cluster = self.cluster
        self.deploy("travels", TOLD)
        revision = cluster.rows("function", "show", "travels")[0]["revision"]
        mark, *told = json.loads(self.make("travels", "n1"))
        self.assertEqual(told, ["n1", revision, 0])
        self.only("n2")
        answer, origin = self.call_anew("travels")
        cold, *told = json.loads(answer)
        self.assertEqual(told, ["n2", revision, 0])
        self.assertEqual(cold == mark, origin == "restored")  # A slow cold start switches to the snapshot.
        both = wait_for(lambda: len(self.snapshots("travels")) == 2 and self.snapshots("travels"), "both have it")
        self.assertEqual(both["n1"]["memory_bytes"], both["n2"]["memory_bytes"])
        self.assertRegex(cluster.log("n2"), 'event="snapshot fetched" function=travels node=n1')
        answer, origin = self.call_anew("travels")
        self.assertEqual(origin, "restored")
        self.assertEqual(json.loads(answer), [mark, "n2", revision, 0])

    def test_a_cold_start_switches_to_the_snapshot_that_arrives(self):
        self.deploy("switches", STUCK, startup_timeout="5m")
        mark = self.make("switches", "n1")
        self.only("n2")
        self.assertEqual(self.call_anew("switches"), (mark, "restored"))

    def test_a_source_that_dies_in_the_middle_costs_nobody_anything(self):
        cluster = self.cluster
        self.deploy("falters", LARGE, **self.LARGER)
        mark = self.make("falters", "n1")
        self.only("n2")
        folder = os.path.join(cluster.data, "n2", "data", "snapshots")
        before = set(os.listdir(folder))
        wait_for(lambda: not cluster.ps("falters"), "no instance")
        call = cluster.start_skep("call", "falters", stdout=subprocess.PIPE)
        wait_for(lambda: [f for f in set(os.listdir(folder)) - before if f.endswith(".chunks")], "the first chunks", pause=0.002)
        cluster.kill("n1")
        output, _ = call.communicate(timeout=60)
        self.assertEqual(call.returncode, 0)
        self.assertNotIn(mark, output.decode())
        self.assertRegex(cluster.log("n2"), 'event="cannot fetch a snapshot from this node" function=falters node=n1')
        wait_for(lambda: "n2" in self.snapshots("falters"), "n2 has made one itself", 60)
        own, origin = self.call_anew("falters")
        self.assertEqual(origin, "restored")
        self.assertNotEqual(own, mark)
        cluster.restart("n1")
