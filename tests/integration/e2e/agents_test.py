"""Agents and nodes: restarts, losses, draining, and scaling."""

import concurrent.futures
import glob
import os
import pathlib
import re
import signal
import subprocess
import time

from cluster import DONE, FAILED, HOLD, UNKNOWN, Caller, ClusterCase, pid_alive, spawn, wait_for

COUNTER = HOLD + """
count = 0
def handle(p):
    global count
    count += 1
    if p:
        hold(p)
    return count
"""


def groups_of(cell):
    """The control groups of what a skep-cell has started, in all hierarchies."""
    with open(f"/proc/{cell}/task/{cell}/children", encoding="ascii") as f:
        child = f.read().split()[0]
    with open(f"/proc/{child}/cgroup", encoding="ascii") as f:
        paths = {line.rstrip("\n").split(":", 2)[2] for line in f}
    return [group for path in paths if "/skep/" in path for group in glob.glob(f"/sys/fs/cgroup/*{path}") + glob.glob(f"/sys/fs/cgroup{path}")]


class Agents(ClusterCase):
    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")

    def setUp(self):
        wait_for(lambda: [n["state"] for n in self.cluster.nodes().values()] == ["ready", "ready"], "two ready nodes")

    def deploy(self, name, **settings):
        """The counter, small, so that many fit; gone after the test."""
        settings.setdefault("resources", "{cpu: 100m, memory: 64Mi}")
        self.cluster.deploy_python(name, COUNTER, **settings)
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)

    def restore(self, node):
        """Ends what a test did to a node, however the test ends."""
        self.addCleanup(self.cluster.skep, "node", "uncordon", node)

    def instances(self, function, state="ready"):
        return [row for row in self.cluster.ps(function) if row["state"] == state]

    def test_instances_outlive_their_agent(self):
        cluster = self.cluster
        self.deploy("outlive", scaling="{max: 1}")  # Else another node can be faster.
        first = cluster.call_json("outlive")
        node, instance = first["node"], first["instance"]
        pid = cluster.cell_pid(node, instance)
        cluster.kill(node)
        self.assertTrue(pid_alive(pid))
        cluster.restart(node)
        second = cluster.call_json("outlive")
        self.assertEqual((second["instance"], second["output"]), (instance, "2"))
        self.assertEqual(cluster.cell_pid(node, instance), pid)
        self.assertEqual([row["origin"] for row in cluster.ps("outlive")], ["cold"])

    def test_a_cold_call_says_what_it_waited_for(self):
        cluster = self.cluster
        self.deploy("waited")
        cold = cluster.skep("call", "waited", "--time")
        self.assertEqual(cold.stdout, b"1")
        # The start is decided in the turn in which the call arrives.
        self.assertRegex(cold.stderr.decode(), r"(?s)^start +cold\nqueue +0\.0 ms\nplace .*\nfirst_result +[0-9.]+ ms\nanswer .*\ntotal ")
        warm = cluster.skep("call", "waited", "--time")
        self.assertRegex(warm.stderr.decode(), r"^queue +[0-9.]+ ms\nrun +[0-9.]+ ms\nanswer +[0-9.]+ ms\ntotal +[0-9.]+ ms\n$")
        (row,) = cluster.ps("waited")
        self.assertEqual(row["origin"], "cold")
        for phase in ("fetch", "cell", "init"):
            counted = cluster.metric_of("skep_instance_start_phase_seconds_count", f'origin="cold",phase="{phase}"')
            self.assertGreater(counted, 0, phase)
        self.assertTrue(any("first_result" in r["decision"] for r in cluster.rows("why", row["instance"])))

    def test_a_function_without_snapshots_says_so(self):
        cluster = self.cluster
        self.deploy("plain")
        self.assertEqual(cluster.rows("snapshot", "list", "plain"), [])
        rows = cluster.rows("snapshot", "why", "plain")
        self.assertEqual({(r["node"], r["start"]) for r in rows}, {("n1", "cold"), ("n2", "cold")})
        self.assertIn("the manifest does not ask for one", rows[0]["why"])
        self.assertEqual([r["node"] for r in cluster.rows("snapshot", "why", "plain", "--node", "n2")], ["n2"])
        self.fails(FAILED, "snapshot", "verify", "plain", says="no node has such a memory snapshot of plain")
        self.fails(FAILED, "snapshot", "delete", "plain", "--yes", "--node", "n9", says="no node is named n9")
        self.fails(FAILED, "snapshot", "show", "nobody", says="no function is named nobody")

    def test_a_call_that_runs_is_answered_by_the_restarted_agent(self):
        cluster = self.cluster
        self.deploy("bridge", scaling="{max: 1}")
        node = cluster.call_json("bridge")["node"]
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(cluster.call_json, "bridge", '"call"')
            wait_for(lambda: cluster.holding("bridge", "call"), "the call runs")
            cluster.kill(node)
            cluster.restart(node)
            cluster.release("bridge", "call")
            self.assertEqual(running.result()["output"], "2")

    def test_an_orderly_stop_of_the_agent_leaves_instances(self):
        cluster = self.cluster
        self.deploy("orderly", scaling="{max: 1}")
        first = cluster.call_json("orderly")
        cluster.kill(first["node"], signal.SIGTERM)
        cluster.restart(first["node"])
        second = cluster.call_json("orderly")
        self.assertEqual((second["instance"], second["output"]), (first["instance"], "2"))

    def test_the_group_of_a_probe_that_was_killed_is_removed(self):
        cluster = self.cluster
        groups = glob.glob("/sys/fs/cgroup/*/skep/n1") + glob.glob("/sys/fs/cgroup/skep/n1")
        ended = cluster.start_skep("--version", stdout=-3)
        ended.wait()
        left = [os.path.join(group, f"{kind}-{ended.pid}") for group in groups for kind in ("probe", "cells-0")]
        for path in left:
            os.mkdir(path)
        cluster.kill("n1")
        cluster.restart("n1")
        wait_for(lambda: not any(map(os.path.exists, left)), "they are removed")

    def test_a_node_dies(self):
        cluster = self.cluster
        self.deploy("moving")
        node = cluster.call_json("moving")["node"]
        cluster.kill(node)
        for pid in cluster.cells(node):
            os.kill(pid, signal.SIGKILL)
        at = time.monotonic()
        answer = cluster.call_json("moving")
        print(f"the call was answered elsewhere {time.monotonic() - at:.2f} s after its node died")
        self.assertNotEqual(answer["node"], node)
        self.assertEqual(answer["output"], "1")
        wait_for(lambda: cluster.nodes()[node]["state"] == "lost", f"{node} is lost")
        cluster.restart(node)
        wait_for(lambda: cluster.nodes()[node]["state"] == "ready", f"{node} is ready again")

    def test_a_killed_cell_is_replaced(self):
        cluster = self.cluster
        self.deploy("replaced")
        first = cluster.call_json("replaced")
        os.kill(cluster.cell_pid(first["node"], first["instance"]), signal.SIGKILL)
        second = wait_for(lambda: cluster.skep("call", "replaced", check=False).returncode == 0, "it answers again")
        self.assertTrue(second)
        self.assertNotIn(first["instance"], [row["instance"] for row in cluster.ps("replaced")])

    def test_a_process_1_without_its_parent_death_signal_is_killed(self) -> None:
        """A change of user clears that signal too."""
        cluster = self.cluster
        source = "import ctypes, time\ndef handle(p):\n    if p: ctypes.CDLL(None).prctl(1, 0); print('cleared', flush=True); time.sleep(300)\n"
        cluster.deploy_files("orphan", {"main.py": source}, runtime="python", handler="main.py:handle", retries="{max: 0}", scaling="{max: 1}")
        first = cluster.call_json("orphan")
        cell = cluster.cell_pid(first["node"], first["instance"])
        groups = groups_of(cell)
        self.assertTrue(groups)
        cluster.skep("spawn", "orphan", "--data", "1")
        wait_for(lambda: b"cleared" in cluster.skep("logs", "orphan").stdout, "the handler")
        os.kill(cell, signal.SIGKILL)
        wait_for(lambda: not any(map(os.path.exists, groups)), "nothing is left", 30)

    def test_what_a_killed_cell_leaves_running_keeps_its_place(self):
        """Its control group cannot be removed before, nor its user be another's."""
        cluster = self.cluster
        self.deploy("lasting")
        first = cluster.call_json("lasting")
        folder = os.path.join(cluster.data, first["node"], "data", "instances", first["instance"])
        cell = cluster.cell_pid(first["node"], first["instance"])
        groups = set(map(os.path.realpath, groups_of(cell)))
        self.assertTrue(groups)
        with spawn(["/usr/bin/sleep", "1000"]) as sleeper:
            try:
                for group in groups:  # The agent does not kill in a subgroup, so this is like a process that is slow to die.
                    os.mkdir(os.path.join(group, "slow"))
                    with open(os.path.join(group, "slow", "cgroup.procs"), "w", encoding="ascii") as f:
                        f.write(str(sleeper.pid))
                os.kill(cell, signal.SIGKILL)
                wait_for(lambda: first["instance"] not in [row["instance"] for row in cluster.ps("lasting")], "its end is told", 30)
                self.assertTrue(os.path.exists(folder))
                cluster.kill(first["node"])
                cluster.restart(first["node"])
                wait_for(lambda: cluster.nodes()[first["node"]]["state"] == "ready", "its next agent works", 30)
                self.assertTrue(os.path.exists(folder))
            finally:
                sleeper.kill()
                sleeper.wait()
                for group in groups:
                    os.rmdir(os.path.join(group, "slow"))
        wait_for(lambda: not os.path.exists(folder) and not any(map(os.path.exists, groups)), "nothing is left", 30)

    def test_drain_moves_work_and_uncordon_ends_it(self):
        cluster = self.cluster
        self.deploy("drained")
        node = cluster.call_json("drained")["node"]
        other = "n2" if node == "n1" else "n1"
        with Caller(cluster, "hello", "d", b"hello, d\n") as caller:
            wait_for(lambda: caller.good > 0, "calls succeed")
            self.restore(node)
            cluster.skep("node", "drain", node)
            self.assertEqual(cluster.nodes()[node]["state"], "draining")
            wait_for(lambda: not [r for r in cluster.ps() if r["node"] == node], f"{node} is empty")
            self.assertEqual(cluster.call_json("drained")["node"], other)
        self.assertEqual((caller.wrong, caller.failed), ([], []))
        cluster.skep("node", "uncordon", node)
        self.assertEqual(cluster.nodes()[node]["state"], "ready")

    def test_a_drain_waits_for_what_runs_until_its_deadline(self):
        cluster = self.cluster
        self.deploy("lengthy", retries="{max: 0}", scaling="{concurrency: 1}")
        node = cluster.call_json("lengthy")["node"]
        self.restore(node)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            running = pool.submit(cluster.call, "lengthy", '"call"')
            wait_for(lambda: cluster.holding("lengthy", "call"), "the call runs")
            progress = pathlib.Path(cluster.folder, "drain-progress")
            with progress.open("wb") as errors:
                drain = cluster.start_skep("node", "drain", node, "--wait", stdout=subprocess.PIPE, stderr=errors)
            try:
                wait_for(lambda: re.search(b"lengthy .* runs 1 invocation", progress.read_bytes()), "the drain waits for the call")
                self.assertIsNone(drain.poll())
            finally:
                cluster.release("lengthy", "call")
                drained = drain.communicate(timeout=60)[0]
            self.assertEqual((running.result(), drain.returncode), (b"2", DONE))
            self.assertIn(f"{node} is drained", drained.decode())
            row = cluster.nodes()[node]
            self.assertEqual((row["state"], row["drained"], row["instances_left"]), ("draining", True, 0))
            cluster.skep("node", "uncordon", node)
            unknown = pool.submit(cluster.skep, "call", "lengthy", "--data", '"never"', check=False)
            (busy,) = wait_for(lambda: [r["node"] for r in cluster.ps("lengthy") if r["running"] == 1], "it runs")
            self.restore(busy)
            self.fails(FAILED, "node", "drain", busy, "--deadline", "500ms", "--wait", says="1 instance was killed before the work finished")
            self.assertEqual(unknown.result().returncode, UNKNOWN)

    def test_cordon_keeps_what_runs_and_places_nothing_new(self):
        cluster = self.cluster
        self.deploy("corded")
        first = cluster.call_json("corded")
        self.restore(first["node"])
        cluster.skep("node", "cordon", first["node"])
        self.assertEqual(cluster.nodes()[first["node"]]["state"], "cordoned")
        self.assertEqual(cluster.call_json("corded")["instance"], first["instance"])
        self.deploy("uncorded")
        self.assertNotEqual(cluster.call_json("uncorded")["node"], first["node"])

    def test_a_revision_that_does_not_start_takes_no_call(self):
        cluster = self.cluster
        settings = {"scaling": "{min: 2}", "resources": "{cpu: 100m, memory: 64Mi}"}
        self.addCleanup(cluster.skep, "function", "delete", "api", "--yes", check=False)
        cluster.deploy_python("api", "def handle(p):\n    return 'one'\n", **settings)
        wait_for(lambda: cluster.rows("function", "show", "api")[0]["ready"] == 2, "two instances")
        with Caller(cluster, "api", "", b'"one"') as caller:
            wait_for(lambda: caller.good > 0, "calls succeed")
            broken = cluster.deploy_python("api", "raise RuntimeError('no database configured')\n", check=False, **settings)
            self.assertEqual(broken.returncode, FAILED)
            self.assertRegex(broken.stdout, rb"^api is deployed: revision [0-9a-f]{12}\n$")
            self.assertRegex(broken.stderr.decode(), r"did not start: .*no database configured \(3 tries\); revision \w+ still serves \(2 instances\)")
            good = caller.good
            wait_for(lambda: caller.good > good, "calls go on")
        self.assertEqual((caller.wrong, caller.failed), ([], []))
        # Nobody asks; it can be undone.
        cluster.skep("function", "rollback", "api")
        cluster.deploy_python("api", "def handle(p):\n    return 'two'\n", **settings)
        self.assertEqual(cluster.call("api"), b'"two"')

    def test_a_function_at_rest_goes_back_to_the_revision_that_served(self):
        cluster = self.cluster
        settings = {"scaling": "{idle: 100ms}", "resources": "{cpu: 100m, memory: 64Mi}"}
        self.addCleanup(cluster.skep, "function", "delete", "rests", "--yes", check=False)
        cluster.deploy_python("rests", "def handle(p):\n    return 'one'\n", **settings)
        self.assertEqual(cluster.call("rests"), b'"one"')
        wait_for(lambda: cluster.ps("rests") == [], "it is at rest")
        cluster.deploy_python("rests", "import nothing_of_this_name\n", **settings)  # Nothing starts, nothing fails.
        self.assertEqual(cluster.call("rests"), b'"one"')
        self.assertTrue([r for r in cluster.rows("why", "rests") if "back to revision" in r["decision"]])

    def test_deploy_does_not_wait_for_room(self):
        deployed = self.cluster.deploy_python("nowhere", "def handle(p):\n    return p\n", scaling="{min: 1}", placement="{require: {zone: none}}")
        self.addCleanup(self.cluster.skep, "function", "delete", "nowhere", "--yes", check=False)
        self.assertRegex(deployed.stderr.decode(), "an instance starts when a node has capacity")

    def test_idle_instances_go(self):
        cluster = self.cluster
        self.deploy("idle", scaling="{idle: 500ms}")
        first = cluster.call_json("idle")
        wait_for(lambda: cluster.ps("idle") == [], "no instance is left")
        second = cluster.call_json("idle")
        self.assertTrue(second["cold"])
        self.assertNotEqual(second["instance"], first["instance"])

    def test_parallel_calls_use_several_instances(self):
        cluster = self.cluster
        self.deploy("wide", scaling="{concurrency: 1, max: 4}")
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            answers = pool.map(lambda _: cluster.call_json("wide", '"call"'), range(4))
            try:
                wait_for(lambda: cluster.holding("wide", "call") == 4, "all four calls run")
            finally:
                cluster.release("wide", "call")
            self.assertEqual(len({answer["instance"] for answer in answers}), 4)
        self.assertLessEqual(len(cluster.ps("wide")), 4)

    def test_min_keeps_instances_without_calls(self):
        cluster = self.cluster
        self.deploy("kept", scaling="{min: 2, idle: 100ms}")
        wait_for(lambda: len(self.instances("kept")) == 2, "two instances are ready")
        cluster.skep("function", "delete", "kept", "--yes")
        wait_for(lambda: self.cluster.ps("kept") == [], "none is left")
