#!/usr/bin/env python3
"""A node that is 40 ms away loses its packets: for a moment, for good, or only those to the leader."""

import concurrent.futures
import contextlib
import http.client
import os
import signal
import subprocess
import time
import unittest

from cluster import wait_for
from continuity import APP, Clients, await_routing
from distant import DistantCase

GAP_SECONDS = 10
LOST_SECONDS = 60  # more than a long silence
WHERE = """
import os

async def handle(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": os.environ["SKEP_INSTANCE"].encode()})
"""
NESTED = """
import skep, time

def handle(payload, context):
    print("runs.", flush=True)
    return time.sleep(6) or b"late" if payload == b"inner" else skep.function("nested").call(b"inner")
"""


class Case(DistantCase):
    AGENTS = 2

    def setUp(self):
        self.cluster.await_nodes()

    def deploy_on_n1(self, name, code, **settings):
        """Its instance starts on n1, and a replacement may start on n2."""
        self.cluster.deploy_python(name, code, timeout="10m", placement="{prefer: {node: n1}}", resources="{cpu: 200m}",
                                   **{"scaling": "{min: 1, max: 1}", **settings})
        self.await_instances(name, "n1")

    def await_instances(self, name, *nodes):
        wait_for(lambda: sorted(row["node"] for row in self.cluster.ps(name) if row["state"] == "ready") == list(nodes), f"{name} runs on {nodes}")

    def await_state(self, state):
        wait_for(lambda: self.cluster.nodes()["n1"]["state"] == state, f"n1 is {state}", LOST_SECONDS)


class Gaps(Case):
    def test_a_gap_ends_no_open_work_and_moves_no_session(self):
        cluster = self.cluster
        self.deploy_on_n1("site", APP, web="{login: none, as: asgi}")
        self.deploy_on_n1("sessions", WHERE, web="{login: none, as: asgi, affinity: true}")
        self.deploy_on_n1("nested", NESTED, scaling="{min: 1, max: 1, concurrency: 2}", calls="[nested]")
        sessions = cluster.site("sessions").wait_routed()
        first = sessions.request("GET", "/")
        cookie = first.getheader("Set-Cookie").partition(";")[0]
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        shell = self.enterContext(cluster.start_skep("exec", "nested", "--", "sh", "-c", "echo begins; sleep 10; echo ends", stdout=subprocess.PIPE))
        with Clients(cluster.site("site").wait_routed(), kinds=("short", "slow", "events", "echoes")) as clients:
            self.assertEqual(shell.stdout.readline(), b"begins\n")
            call = pool.submit(cluster.call, "nested", "outer")
            wait_for(lambda: cluster.skep("logs", "nested").stdout.count(b"runs.") == 2, "both calls run")
            with cluster.network.gap("n1"):
                ends = time.monotonic() + GAP_SECONDS
                self.await_state("suspect")
                visit = pool.submit(sessions.request, "GET", "/", Cookie=cookie)
                self.assertIn("its open work ends in", cluster.rows("node", "show", "n1")[0]["silence"])
                self.assertIn(b"the leader does not hear n1", cluster.skep("why", "site").stdout)
                time.sleep(max(0, ends - time.monotonic()))  # lint: allow sleep-in-test: the fault lasts
            self.await_state("ready")
            clients.progress()
        self.assertEqual(visit.result().body, first.body)
        self.assertEqual(call.result(), b"late")
        self.assertEqual((shell.stdout.read(), shell.wait()), (b"ends\n", 0))
        self.await_instances("sessions", "n1")
        self.assertEqual(sessions.request("GET", "/", Cookie=cookie).body, first.body)

    def test_a_replacement_serves_before_a_long_silence_ends_the_stream(self):
        self.deploy_on_n1("gone", APP, web="{login: none, as: asgi}")
        site = self.cluster.site("gone").wait_routed()
        with site.open("GET", "/events") as stream, self.cluster.network.gap("n1"):
            self.assertEqual(site.request("GET", "/").status, 200)
            self.assertEqual(self.cluster.nodes()["n1"]["state"], "suspect")
            with self.assertRaises((http.client.IncompleteRead, ConnectionError)):
                stream.read()
            self.await_state("lost")


class WithoutTheLeader(Case):
    SCHEDULERS, AGENTS = 3, 1

    def test_a_node_that_loses_only_the_leader_keeps_serving(self):
        self.deploy_on_n1("site", APP, web="{login: none, as: asgi}")
        site = self.cluster.site("site")
        await_routing(self.cluster, site)
        with contextlib.ExitStack() as stack:
            clients = stack.enter_context(Clients(site, kinds=("short", "events", "uploads")))
            stack.enter_context(self.cluster.network.gap("n1", self.cluster.elected()))
            for state in ("suspect", "lost"):
                self.await_state(state)
                for _ in range(3):
                    clients.progress()


class WithoutAnyScheduler(Case):
    AGENTS = 3

    def test_sessions_leave_a_dead_node_and_a_frozen_node(self):
        cluster = self.cluster
        cluster.deploy_python("sessions", WHERE, web="{login: none, as: asgi, affinity: true}", resources="{cpu: 200m}", scaling="{min: 3, max: 3}",
                              placement="{spread: node}")
        self.await_instances("sessions", "n1", "n2", "n3")
        site = cluster.site("sessions").wait_routed()
        instances = {row["node"]: row["instance"] for row in cluster.ps("sessions")}
        name = site.request("GET", "/").getheader("Set-Cookie").partition("=")[0]
        cookies = {node: f"{name}={instance}" for node, instance in instances.items()}
        for cookie in cookies.values():
            await_routing(cluster, site, Cookie=cookie)
        cluster.kill("s1")
        cluster.kill("n1")
        os.kill(cluster.pid("n2"), signal.SIGSTOP)
        for node in ("n1", "n2"):
            wait_for(lambda: site.request("GET", "/", Cookie=cookies[node]).body == instances["n3"].encode(), f"the session of {node} moves",
                     LOST_SECONDS)


if __name__ == "__main__":
    unittest.main()
