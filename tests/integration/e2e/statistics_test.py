"""What takes real seconds: a step of the statistics ends and is copied, a leader hangs, and a node dies."""

import json
import os
import pathlib
import signal
from concurrent.futures import ThreadPoolExecutor

from cluster import HOLD, ClusterCase, wait_for
from sandboxes_test import skep
from web_test import WebCase


class Statistics(WebCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 1, None

    def failures_of_closed_steps(self):
        steps = self.api.ok("GET", "/recent?function=hello")["items"]
        return sum(step["failures"] for step in (steps[:-1] if steps[-1]["span_ms"] > 1000 else steps[:-2]))

    def test_the_next_leader_has_the_statistics_and_the_failures(self):
        failed = self.refused(502, "FAILED", "as asked", "POST", "/functions/hello/call", b"fail").json["invocation"]
        wait_for(self.failures_of_closed_steps, "the step is closed, and so copied")
        hung = wait_for(self.cluster.leader, "a leader")
        os.kill(self.cluster.pid(hung), signal.SIGSTOP)
        self.addCleanup(os.kill, self.cluster.pid(hung), signal.SIGCONT)

        def is_replaced():
            status = self.api.ok("GET", "/status")
            return status.get("leader") not in (None, "", hung) and [s["name"] for s in status["schedulers"] if not s["answers"]] == [hung]

        wait_for(is_replaced, "the status names another leader, and the one that hangs")
        self.assertIn("as asked", self.api.ok("GET", f"/failures?invocation={failed}")["items"][0]["message"])
        self.assertEqual(self.failures_of_closed_steps(), 1)


class LostNode(ClusterCase):
    AGENTS = 1
    CALLS = 20  # of each function

    def failures(self, name):
        listed = [(row["code"], row["node"]) for row in self.cluster.rows("function", "failures", name)]
        return sum(step.get("failures", 0) for step in self.cluster.rows("stats", name)), listed

    def test_each_call_that_dies_with_its_node_counts_once(self):
        cluster, names = self.cluster, ["stuck", "team/stuck"]
        cluster.skep("namespace", "create", "team")
        for name in names:
            cluster.deploy_python(name, HOLD + "def handle(waits):\n    return hold('call') if waits else 1",
                                  resources="{cpu: 50m}", scaling=f"{{min: 1, max: 1, concurrency: {2 * self.CALLS}}}")
        client = self.enterContext(skep.Client(**json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())))
        pool = self.enterContext(ThreadPoolExecutor(2 * self.CALLS * len(names)))

        def send(count):
            return [pool.submit(client.function(name).call, True, timeout=120) for name in names for _ in range(count)]

        for name in names:
            client.function(name).call(False)
        calls = send(self.CALLS)
        wait_for(lambda: [cluster.holding(name, "call") for name in names] == [self.CALLS] * len(names), "the leader may know all calls")
        os.kill(cluster.pid("n1"), signal.SIGSTOP)
        calls += send(1)  # No agent records these.
        wait_for(lambda: cluster.nodes()["n1"]["state"] != "ready", "the node is silent")
        cluster.kill("n1")
        self.addCleanup(cluster.restart, "n1")
        self.assertEqual({type(call.exception()) for call in calls}, {skep.Unknown})
        wait_for(lambda: cluster.nodes()["n1"]["state"] == "lost", "the leader has given the calls up too")
        wanted = self.CALLS + 1, [("UNKNOWN", "n1")] * (self.CALLS + 1)
        wait_for(lambda: [self.failures(name) for name in names] == [wanted] * len(names), "the figures are those of the client")
        self.assertRegex(cluster.skep("stats", "stuck").stderr.decode(), r"over the whole range, p50 is \d\S*s and p99 is \d\S*s\n")
