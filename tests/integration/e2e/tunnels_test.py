"""Tunnels to the declared ports of sandboxes: on loopback, and with the secret in the host name."""

import asyncio
import hashlib
import json
import os
import pathlib
import subprocess
import sys
import urllib.request
from unittest import mock

from cluster import run, wait_for
from sandboxes_test import CLIENTS, COUNTER, OPEN, SandboxCase, skep
from visits import echoes, serve, tunnel, visit

from skep.app import cluster as library_cluster

OTHER_PROCESS = """
import urllib.request, skep
tunnels = skep.Sandbox.from_name("skep", "pages").tunnels()
print(sorted(tunnels), urllib.request.urlopen(tunnels[8000].url + "/page").read())
"""
LOGIN = {"Authorization": "Bearer mine", "Cookie": "session=1", "X_API_Key": "key"}


class Tunnels(SandboxCase):
    SCHEDULERS, AGENTS = 1, 1

    def carries_requests(self, url: str) -> None:
        for body in (b"x", os.urandom(3 << 20)):
            seen = visit(url + "/a/b?c=d", body, **LOGIN).json
            self.assertEqual((seen["path"], seen["md5"]), ("/a/b?c=d", hashlib.md5(body).hexdigest()))
            self.assertEqual((seen["authorization"], seen["cookie"], seen["x-api-key"]), tuple(LOGIN.values()))
        with tunnel(url + "/") as sock:
            self.assertTrue(echoes(sock))

    def test_without_a_domain_each_process_serves_ports_on_loopback(self) -> None:
        variables = {f"SKEP_{key.upper()}": self.web[key] for key in ("url", "ca", "token")}
        self.enterContext(mock.patch.dict(os.environ, variables, PYTHONPATH=str(CLIENTS / "python"), SKEP_ALLOW_SHARED_KERNEL="1",
                                          XDG_CACHE_HOME=os.path.join(self.cluster.folder, "cache")))
        library_cluster.offers()["writable_root"] = False  # Building a base image needs a package registry.
        for ports in ([0], ["80"], 80, range(1, 34)):
            self.assertRaisesRegex(skep.Invalid, "ports", skep.Sandbox.create, encrypted_ports=ports)
        with skep.Sandbox.create(encrypted_ports=[8000], unencrypted_ports=[8000, 8001], h2_ports=[8002], name="pages", workdir="/tmp") as box:
            box.write("page", "text")
            serve(box)
            tunnels = box.tunnels()
            url = tunnels[8000].url
            self.assertEqual(url, f"http://127.0.0.1:{tunnels[8000].port}")
            self.assertEqual(asyncio.run(skep.Sandbox.from_id(box.id).tunnels.aio()), tunnels)
            self.carries_requests(url)
            self.assertEqual(visit(tunnels[8001].url + "/").status, 502)
            self.assertRaisesRegex(skep.Invalid, "only HTTP", getattr, tunnels[8001], "tcp_socket")
            self.assertRaisesRegex(skep.Invalid, "sandboxes.domain", getattr, tunnels[8001], "tls_socket")

            self.assertEqual(visit(url + "/page", Origin="https://other.test").status, 403)
            self.assertEqual(visit(url + "/page", Host="other.test").status, 403)
            own_host = visit(url + "/page", Sec_Fetch_Mode="navigate").headers["location"]
            self.assertRegex(own_host, r"^http://8000-v-\w+\.localhost:\d+/page$")
            self.assertEqual(visit(own_host, Sec_Fetch_Mode="navigate").body, b"text")

            stranger = subprocess.run(["curl", "--silent", "--noproxy", "*", url + "/page"], capture_output=True, user=65534, group=65534, extra_groups=[])
            self.assertIn(b"admits only the user who opened it", stranger.stdout)

            other = run([sys.executable, "-c", OTHER_PROCESS], env=dict(os.environ))
            self.assertEqual(other.stdout, b"[8000, 8001, 8002] b'text'\n", other.stderr)
        self.assertRaises(OSError, urllib.request.urlopen, url)
        self.assertRaises(skep.Gone, box.tunnels)
        with self.tools.sandbox() as plain:
            self.assertEqual(plain.tunnels(), {})

    def test_a_host_name_opens_one_port_until_its_owners_right_ends(self) -> None:
        cluster = self.cluster
        cluster.skep("namespace", "create", "shop")
        cluster.deploy_python("shop/box", COUNTER, **OPEN)
        cluster.skep("setting", "set", "sandboxes.domain", "boxes.test")
        self.addCleanup(cluster.skep, "setting", "set", "sandboxes.domain", "")
        token = cluster.skep("token", "create", "ann", "--role", "invoker", "--in", "shop").stdout.decode().strip()
        function = self.enterContext(skep.Client(**{**self.web, "token": token})).function("shop/box")
        box, ended = function.sandbox(ports=[8000]), function.sandbox(ports=[8000])
        for port in (8000, 8001):
            serve(box, port)
        opened, closed = box.tunnels()[8000], ended.tunnels()[8000]
        url, secret = opened.url, opened.host.partition(".")[0].rpartition("-")[2]
        self.assertRegex(url, r"^https://8000-v-\w{26}-[0-9a-f]{28}\.boxes\.test:\d+$")
        self.assertEqual(opened.tls_socket, (opened.host, opened.port))
        wait_for(lambda: visit(url + "/").status == 200, "the gateway has the domain")
        self.carries_requests(url)
        self.assertEqual(visit(url + "/", Origin="https://other.test", Sec_Fetch_Mode="navigate").status, 200)
        self.assertEqual([row["ports"] for row in cluster.rows("sandbox", "list", "shop/box")], ["8000", "8000"])

        of_another_user = skep.Sandbox(self.tools)
        of_another_user.id = box.id
        self.assertRaisesRegex(skep.Gone, "you have no sandbox", of_another_user.tunnels)
        ended.close()
        for wrong in (url.replace("8000-", "8001-"), url.replace(secret, "0" * len(secret)), url.replace("-" + secret, ""), closed.url):
            self.assertEqual(visit(wrong + "/").status, 403, wrong)
        self.assertEqual(visit(url.replace("boxes.test", "other.test") + "/").status, 404)

        def records() -> str:
            return json.dumps(cluster.rows("audit", "list", "--in", "shop", "--object", box.id))

        wait_for(lambda: "sandbox.tunnels" in records(), "the audit record")
        with tunnel(url + "/") as sock:
            cluster.skep("token", "revoke", "ann")
            self.assertEqual(visit(url + "/").status, 403)
            wait_for(lambda: not echoes(sock), "the WebSocket ends")
        logs = [path.read_text(errors="replace") for path in pathlib.Path(cluster.data).glob("*/log")]
        self.assertTrue(any("started" in log for log in logs))
        for text in (*logs, json.dumps(cluster.rows("audit", "list")), records(), cluster.skep("metrics").stdout.decode()):
            self.assertNotIn(secret, text)
