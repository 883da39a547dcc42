"""What a node does with the snapshots of old revisions, and with results that it holds when it stops."""

import os
import signal

from cluster import HOLD, ClusterCase, run, wait_for


class Leftovers(ClusterCase):
    AGENTS = 1

    def snapshot_bytes(self, where: str) -> float:
        return self.cluster.metric_of("skep_agent_snapshot_bytes", f'where="{where}"', "n1")

    def deploy_with_snapshot(self, name: str) -> None:
        self.cluster.deploy_python(name, "def handle(): return 1", snapshot="memory", scaling="{idle: 10m}")
        self.cluster.call(name)
        # The metric also counts a file that is still being written, which an agent deletes when it stops.
        wait_for(lambda: any(row["stored_bytes"] for row in self.cluster.rows("snapshot", "list", name)), "the snapshot is stored", deadline=90)
        wait_for(lambda: self.snapshot_bytes("disk") > 1 << 19 and self.snapshot_bytes("memory") > 0, "the metrics have the snapshot")

    def test_a_snapshot_leaves_memory_when_superseded_and_the_disk_when_deleted(self) -> None:
        self.deploy_with_snapshot("old")
        self.cluster.deploy_python("old", "def handle(): return 2")
        wait_for(lambda: self.snapshot_bytes("memory") == 0, "the snapshot is unloaded")
        self.assertGreater(self.snapshot_bytes("disk"), 0)
        self.cluster.skep("function", "delete", "old", "--yes")
        wait_for(lambda: self.snapshot_bytes("disk") == 0 and not self.cluster.rows("snapshot", "list"), "the snapshot is deleted")

    def test_a_node_that_was_away_deletes_a_deleted_functions_snapshot(self) -> None:
        def stored_bytes() -> int:
            return int(run(["du", "-sb", f"{self.cluster.data}/n1/data/snapshots"]).stdout.split()[0])

        self.deploy_with_snapshot("away")
        self.cluster.kill("n1", signal.SIGTERM)
        before = stored_bytes()
        self.cluster.skep("function", "delete", "away", "--yes")
        self.cluster.restart("n1")
        wait_for(lambda: stored_bytes() < before - (1 << 19), "the snapshot's files are deleted")

    def test_a_second_signal_drops_the_results_and_says_so(self) -> None:
        cluster = self.cluster
        cluster.deploy_python("job", HOLD + "def handle(): hold('end')\n")
        invocation = cluster.skep("spawn", "job").stdout.decode().split()[0]
        wait_for(lambda: cluster.holding("job", "end"), "the invocation runs")
        instance = cluster.ps("job")[0]["instance"]
        cluster.kill("s1")
        os.kill(cluster.cell_pid("n1", instance), signal.SIGTERM)  # The attempt's failure is a result, too.
        wait_for(lambda: not os.path.exists(f"{cluster.data}/n1/data/instances/{instance}"), "the agent has the result")
        os.kill(cluster.pid("n1"), signal.SIGTERM)
        wait_for(lambda: "waiting up to a minute" in cluster.log("n1"), "the agent waits")
        cluster.kill("n1", signal.SIGTERM)
        self.assertIn(f"durable=1 calls=0 oldest={invocation}", cluster.log("n1"))
        cluster.restart("s1")
        cluster.restart("n1")
        cluster.skep("cancel", invocation, check=False)
