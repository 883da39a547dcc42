#!/usr/bin/env python3
"""Web traffic through 20 kills and 20 freezes of the leader, restarts of the agents, and two minutes without any scheduler."""

import itertools
import os
import pathlib
import signal
import time
import unittest

from cluster import ClusterCase, wait_for
from continuity import Clients, await_routing, deploy

ROUNDS, OUTAGE_SECONDS, RESTARTS, STREAMS = 20, 120, 5, 100
REVOCATION_SECONDS = 3
SCHEDULERS = ("s1", "s2", "s3")
CUT = """exercise: cut
why: The gateway reaches no scheduler.
steps: [{fault: net.cut, on: schedulers, from: web, for: 15s}]
guards: {schedulers_left: any}
criteria: {healthy: 30s}
"""


class Routing(ClusterCase):
    SCHEDULERS, AGENTS = 3, 2

    @classmethod
    def prepare(cls):
        cls.cluster.skep("namespace", "create", "team")
        cls.sites = [deploy(cls.cluster, "site", scaling="{min: 2, max: 2}"), deploy(cls.cluster, "team/site")]

    def setUp(self):
        for site in self.sites:
            await_routing(self.cluster, site)
        self.addCleanup(wait_for, lambda: {row["running"] for row in self.cluster.ps()} == {0}, "no slot is in use")
        self.clients = [self.enterContext(Clients(site)) for site in self.sites]

    def progress(self):
        for clients in self.clients:
            clients.progress()

    def await_health(self):
        wait_for(lambda: self.cluster.skep("cluster", "status", check=False).returncode == 0 and len(self.cluster.followers()) == 2, "all are back")

    def test_kills(self):
        for _ in range(ROUNDS):
            leader = self.cluster.elected()
            self.cluster.kill(leader)
            self.progress()
            self.cluster.restart(leader)
            self.await_health()

    def test_freezes(self):
        for seconds in itertools.islice(itertools.cycle((0.3, 1, 2, 4, 6)), ROUNDS):
            pid = self.cluster.pid(self.cluster.elected())
            os.kill(pid, signal.SIGSTOP)
            try:
                time.sleep(seconds)  # lint: allow sleep-in-test: the fault lasts
                self.progress()
            finally:
                os.kill(pid, signal.SIGCONT)
            self.await_health()

    def test_restarts_of_agents(self):
        for _ in range(STREAMS // 4):
            for site in self.sites:
                self.clients.append(self.enterContext(Clients(site, kinds=("events", "echoes"))))
        for name in itertools.islice(itertools.cycle(("n1", "n2")), 2 * RESTARTS):
            self.cluster.kill(name, signal.SIGTERM)
            self.cluster.restart(name)
            self.progress()

    def test_no_scheduler(self):
        for name in SCHEDULERS:
            self.cluster.kill(name)
        before = sum(clients.counts["short"] for clients in self.clients)
        time.sleep(OUTAGE_SECONDS)  # lint: allow sleep-in-test: the fault lasts
        served = sum(clients.counts["short"] for clients in self.clients) - before
        for name in SCHEDULERS:
            self.cluster.restart(name)
        wait_for(lambda: self.cluster.metric("skep_calls_tried_total", self.cluster.elected()) >= served, f"the leader counts {served} requests")
        self.progress()


class CutOff(ClusterCase):
    """A cluster of its own: after an exercise, skep dev restarts each daemon that exits, so no outage would last."""

    SCHEDULERS, AGENTS = 3, 1

    def test_a_revoked_token_fails_at_a_gateway_that_is_cut_off(self):
        self.cluster.skep("namespace", "create", "team")
        private = deploy(self.cluster, "team/private", login="token")
        token = {"Authorization": "Bearer " + self.cluster.rows("token", "create", "cut", "--role", "invoker", "--in", "team")[0]["token"]}
        await_routing(self.cluster, private, **token)
        path = pathlib.Path(self.cluster.folder, "cut.yaml")
        path.write_text(CUT)
        with self.cluster.start_skep("exercise", "run", path, "--yes", "--out", self.cluster.folder):
            wait_for(lambda: "scheduler lost" in self.cluster.log("w1"), "the gateway is cut off")
            self.assertEqual(private.request("GET", "/", **token).status, 200)
            self.cluster.skep("token", "revoke", "cut", "--in", "team")
            time.sleep(REVOCATION_SECONDS)  # lint: allow sleep-in-test: the promised time passes
            self.assertIn(private.request("GET", "/", **token).status, (401, 503))


if __name__ == "__main__":
    unittest.main()
