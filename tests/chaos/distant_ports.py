#!/usr/bin/env python3
"""Web functions without a domain, behind two gateways on hosts of their own."""

import contextlib
import http.client
import json
import ssl
import unittest
import urllib.parse

from cluster import COMMAND_SECONDS, wait_for
from distant import DistantCase

APP = """
import os

def handle(payload):
    return os.environ["SKEP_FUNCTION"]
"""
NAMES = [f"{namespace}/app{k}" for k in range(20) for namespace in ("red", "blue")]


class Ports(DistantCase):
    SCHEDULERS, GATEWAYS, DELAYS = 3, 2, {}

    def urls(self):
        return {name: self.cluster.rows("function", "show", name)[0]["url"] for name in NAMES}

    def answer(self, gateway, port):
        """The certificate must name the gateway's address."""
        context = ssl.create_default_context(cafile=f"{self.cluster.data}/ca/ca.crt")
        connection = http.client.HTTPSConnection(self.cluster.network.address(gateway), port, timeout=COMMAND_SECONDS, context=context)
        with contextlib.suppress(OSError), contextlib.closing(connection):
            connection.request("GET", "/")
            response = connection.getresponse()
            return response.status == 200 and json.loads(response.read())

    def test_both_gateways_serve_a_function_on_the_same_port(self):
        cluster = self.cluster
        cluster.skep("setting", "set", "functions.domain", "")
        for namespace in ("red", "blue"):
            cluster.skep("namespace", "create", namespace)
        for name in NAMES:
            cluster.deploy_python(name, APP, web="{login: none}", resources="{cpu: 100m, memory: 64Mi}")
        wait_for(lambda: all(self.urls().values()), "each function has a URL")
        ports = {name: urllib.parse.urlsplit(url).port for name, url in self.urls().items()}
        self.assertEqual(len(set(ports.values())), len(NAMES))
        for name, port in ports.items():
            for gateway in ("w1", "w2"):
                self.assertEqual(wait_for(lambda: self.answer(gateway, port), f"{gateway} serves {name}"), name)

        cluster.kill(cluster.leader())
        cluster.kill("w1")
        wait_for(lambda: cluster.skep("function", "show", NAMES[0], check=False).returncode == 0, "another leader")
        wait_for(lambda: all(cluster.network.address("w2") in url for url in self.urls().values()), "the URLs name the remaining gateway")
        self.assertEqual({name: urllib.parse.urlsplit(url).port for name, url in self.urls().items()}, ports)
        for name, port in ports.items():
            self.assertEqual(wait_for(lambda: self.answer("w2", port), f"w2 serves {name}"), name)


if __name__ == "__main__":
    unittest.main()
