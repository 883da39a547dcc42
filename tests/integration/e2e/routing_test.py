"""Requests pass from skep-web to the agents, and so outlast the leader."""

import contextlib
import http.client
import os
import pathlib
import signal
import unittest

from cluster import ClusterCase, free_ports, wait_for
from continuity import Clients, await_routing, deploy
from web_apps import WebSocket

SCHEDULERS = ("s1", "s2", "s3")


class Routing(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cls.cluster.skep("namespace", "create", "team")
        cls.site, cls.private = deploy(cls.cluster, "site"), deploy(cls.cluster, "team/private", login="token")

    @classmethod
    def tearDownClass(cls):
        cls.cluster.kill("w1", signal.SIGTERM)  # What it has leaked is in its log, which the stop reads first.
        super().tearDownClass()

    def setUp(self):
        await_routing(self.cluster, self.site)

    def unused_token(self, name):
        return {"Authorization": "Bearer " + self.cluster.rows("token", "create", name, "--role", "invoker", "--in", "team")[0]["token"]}

    def token(self, name):
        token = self.unused_token(name)
        await_routing(self.cluster, self.private, **token)
        return token

    def await_no_slot_in_use(self):
        wait_for(lambda: [row["running"] for row in self.cluster.ps("site")] == [0], "no slot is in use")

    @contextlib.contextmanager
    def without_schedulers(self):
        for name in SCHEDULERS:
            self.cluster.kill(name)
        try:
            yield
        finally:
            for name in SCHEDULERS:
                self.cluster.restart(name)
            self.cluster.elected()

    @contextlib.contextmanager
    def frozen_leader(self):
        pid = self.cluster.pid(self.cluster.elected())
        os.kill(pid, signal.SIGSTOP)
        try:
            yield
        finally:
            os.kill(pid, signal.SIGCONT)

    def test_nothing_fails_when_the_leader_dies_or_freezes(self):
        with Clients(self.site) as clients:
            leader = self.cluster.elected()
            self.cluster.kill(leader)
            clients.progress()
            self.cluster.restart(leader)
            await_routing(self.cluster, self.site)
            with self.frozen_leader():
                for _ in range(4):
                    clients.progress()
            await_routing(self.cluster, self.site)
            wait_for(lambda: self.cluster.metric("skep_stream_items_total", self.cluster.elected()) > 0, "the leader counts the items")
        self.await_no_slot_in_use()

    def test_a_connection_that_a_new_leader_has_placed_outlasts_that_leader(self):
        self.token("warm")
        token = self.unused_token("asks")  # Without a permit, the gateway must ask.
        with self.frozen_leader():
            socket = self.enterContext(WebSocket(self.private, **token))
        with self.without_schedulers():
            socket.send(b"still there")
            self.assertEqual(socket.frame()[1], b"still there")

    def test_known_callers_are_served_without_any_scheduler_and_counted_afterwards(self):
        token = self.token("offline")
        with Clients(self.site) as clients:
            with self.without_schedulers():
                for _ in range(3):
                    clients.progress()
                self.assertEqual(self.private.request("POST", "/", bytes(8 << 20), **token).body, b"8388608")
                self.assertEqual({self.private.request("GET", "/", **token).status for _ in range(100)}, {200})
            wait_for(lambda: self.cluster.metric("skep_calls_tried_total", self.cluster.elected()) > 100, "the new leader counts them")
        self.await_no_slot_in_use()

    def test_a_revoked_token_fails_and_its_stream_ends(self):
        token = self.token("revoked")
        with self.private.open("GET", "/events", **token) as events:
            self.cluster.skep("token", "revoke", "revoked", "--in", "team")
            wait_for(lambda: self.private.request("GET", "/", **token).status == 401, "the token is refused")
            self.assertRaises((http.client.IncompleteRead, OSError), events.read, 4000)

    def test_requests_and_streams_outlast_a_restart_of_their_agent(self):
        with Clients(self.site) as clients:
            self.cluster.kill("n1", signal.SIGTERM)
            self.cluster.restart("n1")
            clients.progress()
        self.await_no_slot_in_use()

    def test_the_leader_relays_for_a_node_that_cannot_reach_the_gateway(self):
        config = pathlib.Path(self.cluster.data, "w1/config.yaml")

        def configure(text):
            self.cluster.kill("w1", signal.SIGTERM)
            config.write_text(text)
            self.cluster.restart("w1")
            wait_for(answers, "skep-web answers")

        def answers():
            with contextlib.suppress(OSError):
                return self.site.request("GET", "/").status == 200

        self.assertEqual(self.cluster.rows("node", "show", "n1")[0]["gateways"], "w1")
        self.addCleanup(configure, config.read_text())
        configure(config.read_text() + f'listen: "127.0.0.1:0"\nadvertise: "127.0.0.1:{free_ports(1)[0]}"\n')
        with Clients(self.site):
            wait_for(lambda: b"n1 is not connected to skep-web w1" in self.cluster.skep("why", "site").stdout, "skep why explains it")


if __name__ == "__main__":
    unittest.main()
