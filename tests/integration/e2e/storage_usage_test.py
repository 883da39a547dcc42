"""Monthly usage on real daemons: its figures, and what it outlasts."""

import csv
import json
import os
import pathlib
import shutil
import signal
import time

from backup_test import keys
from cluster import DONE, FAILED, USAGE, ClusterCase, wait_for

BUSY = """import time
def handle(payload):
    if payload == "fail":
        raise ValueError("a tenant's words")
    while time.process_time() < payload:
        pass
    return time.process_time()
"""
SCHEDULERS = ("s1", "s2", "s3")


class Usage(ClusterCase):
    SCHEDULERS, AGENTS, GPUS = 3, 2, 1

    def used(self, function):
        self.cluster.elected()
        return next((row for row in self.cluster.rows("usage", "--by", "function", "--in", "ml") if row["function"] == function), {"calls": 0})

    def recent_calls(self):
        return sum(step.get("calls", 0) for step in self.cluster.rows("stats", "ml/model", "--since", "1h"))

    def restart_all(self, number):
        leader = wait_for(self.cluster.leader, "a leader")
        for name in SCHEDULERS:
            os.kill(self.cluster.pid(name), signal.SIGSTOP if number == signal.SIGKILL else 0)  # They die at the same moment.
        # A follower that stopped before the leader would save its statistics without the leader's last step.
        for name in sorted(SCHEDULERS, key=lambda name: name != leader):
            self.cluster.kill(name, number)
        for name in SCHEDULERS:
            self.cluster.restart(name)
        self.cluster.elected()

    def test_it_agrees_with_a_busy_loop_and_outlasts_the_schedulers(self):
        cluster = self.cluster
        cluster.skep("namespace", "create", "ml")
        cluster.deploy_python("ml/model", BUSY, resources="{gpu: {count: 1}, cpu: 1, memory: 256Mi}", scaling="{idle: 1h, max: 1}", startup_timeout="1m")
        before_start = time.time()
        cluster.call("ml/model", "0")
        after_start = time.time()
        cpu_seconds = float(cluster.call("ml/model", "3"))
        self.fails(FAILED, "call", "ml/model", "--data", '"fail"')

        # A transfer commits what was counted.
        cluster.transfer(cluster.followers()[0])
        self.assertEqual(self.used("ml/model")["calls"], 3)

        cluster.call("ml/model", "0")
        self.restart_all(signal.SIGTERM)
        self.assertEqual(self.used("ml/model")["calls"], 4)
        self.assertEqual(self.recent_calls(), 4)
        self.assertEqual([(row["code"], row["message"]) for row in cluster.rows("function", "failures", "ml/model")], [("FAILED", "")])
        saved = pathlib.Path(cluster.data, "s1", "data", "stats").read_bytes()
        self.assertNotIn(b"ml/model", saved)

        wait_for(lambda: cluster.ps("ml/model"), "the instance is adopted")
        self.restart_all(signal.SIGKILL)
        self.assertEqual(self.recent_calls(), 4)
        wait_for(lambda: cluster.ps("ml/model"), "the instance is adopted again")
        before_end = time.time()
        cluster.skep("function", "delete", "ml/model", "--yes")
        wait_for(lambda: not cluster.ps(), "the instance has ended")
        after_end = time.time()
        cluster.transfer(cluster.followers()[0])
        row = self.used("ml/model")
        self.assertEqual((row["calls"], row["deleted"]), (4, True))
        # The reservation lies between the times that this test saw; a second allows for rounding.
        self.assertLessEqual(before_end - after_start - 1, row["gpu_reserved_ms"] / 1000)
        self.assertLessEqual(row["gpu_reserved_ms"] / 1000, after_end - before_start + 1)
        self.assertAlmostEqual(row["memory_reserved_mib_seconds"] / 256, row["gpu_reserved_ms"] / 1000, delta=0.1)
        self.assertAlmostEqual(row["cpu_used_ms"] / 1000, cpu_seconds, delta=1.5)

        [line] = csv.DictReader(cluster.skep("usage", "--by", "function", "--in", "ml", "-o", "csv").stdout.decode().splitlines())
        self.assertEqual((line["function"], line["calls"], line["deleted"]), ("ml/model", "4", "true"))
        self.assertAlmostEqual(float(line["gpu_reserved_hours"]), row["gpu_reserved_ms"] / 3600e3, places=5)
        self.assertRegex(cluster.skep("usage", "--in", "ml").stdout.decode(), r"gpu_hours +gpu_used.*\n\d{4}-\d\d +ml +4 +0\.0\d\d ")
        self.fails(USAGE, "usage", "--month", "2001-01", says="2001-01 is not a month from")
        self.fails(USAGE, "stats", "-o", "csv", says="not table or json")

        cluster.deploy_python("ml/other", BUSY)
        backup = os.path.join(cluster.folder, "backup")
        cluster.skep("backup", "create", backup)
        options = keys(cluster, cluster.folder)
        for name in SCHEDULERS:
            cluster.kill(name)
        for name in SCHEDULERS:
            shutil.rmtree(os.path.join(cluster.data, name, "data"))
        for name in SCHEDULERS:
            cluster.restart(name)
        wait_for(lambda: cluster.skep("usage", check=False).returncode == DONE, "the new cluster has committed its version")
        self.assertEqual(self.used("ml/model"), {"calls": 0})
        cluster.skep("backup", "restore", backup, "--yes", "--no-hold", *options)
        self.assertEqual(self.used("ml/model"), row)


class PeriodicSave(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def test_a_killed_scheduler_keeps_the_statistics_that_it_saved_while_running(self):
        cluster = self.cluster
        cluster.deploy_python("model", BUSY)
        for _ in range(3):
            cluster.call("model", "0")
        saved = pathlib.Path(cluster.data, "s1", "data", "stats")
        saved.unlink(missing_ok=True)
        wait_for(saved.exists, "the statistics are saved", 300, pause=1)
        cluster.kill("s1", signal.SIGKILL)
        cluster.restart("s1")
        cluster.elected()
        self.assertEqual(sum(step.get("calls", 0) for step in cluster.rows("stats", "model", "--since", "1h")), 3)


class Kinds(ClusterCase):
    SCHEDULERS, AGENTS = 1, 2

    def test_jobs_and_sandboxes_count_and_a_damaged_file_costs_only_statistics(self):
        cluster = self.cluster
        for name in ("job", "box"):
            cluster.deploy_python(name, BUSY, resources="{memory: 128Mi}")
        cluster.skep("spawn", "job", "--data", "0", "--wait")
        cluster.skep("exec", "box", "--", "sleep", "1")
        cluster.kill("s1", signal.SIGTERM)
        saved = pathlib.Path(cluster.data, "s1", "data", "stats")
        saved.write_bytes(saved.read_bytes()[:-1])
        cluster.restart("s1")
        cluster.elected()
        self.assertIn("the saved statistics are left out", cluster.log("s1"))
        rows = {row["function"]: row for row in cluster.rows("usage", "--by", "function")}
        self.assertEqual((rows["job"]["calls"], rows["box"]["calls"]), (1, 0))
        self.assertGreaterEqual(rows["box"]["memory_reserved_mib_seconds"], 128)

    def test_the_log_of_a_job_names_its_removed_node(self):
        cluster = self.cluster
        cluster.deploy_python("talker", "def handle(payload):\n    print('words')\n")
        job = cluster.skep("spawn", "talker", "--data", "0").stdout.decode().strip()
        node = json.loads(cluster.skep("result", job, "--wait", "-o", "json").stdout)["node"]
        cluster.kill(node)
        wait_for(lambda: cluster.nodes()[node]["state"] == "lost", "the node is lost")
        cluster.skep("node", "remove", node, "--yes")
        self.fails(FAILED, "logs", job, says=f"ran on node {node}, which was removed")
