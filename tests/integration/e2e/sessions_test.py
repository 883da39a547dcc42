"""Web functions that are never idle: connections, affinity, and what a deploy does to both."""

import contextlib
import os
import signal

from cluster import ClusterCase, wait_for
from continuity import await_routing
from web_apps import CLOSE, Site, WebSocket

APP = """
import asyncio, os
REVISION = "{revision}"
WHO = (REVISION + " " + os.environ["SKEP_INSTANCE"]).encode()
async def handle(scope, receive, send):
    if scope.get("path") == "/events":
        await send({{"type": "http.response.start", "status": 200, "headers": [(b"content-type", b"text/event-stream")]}})
        await send({{"type": "http.response.body", "body": b"first", "more_body": True}})
        await asyncio.sleep(2)
        await send({{"type": "http.response.body", "body": b"second"}})
    elif scope["type"] == "http":
        await send({{"type": "http.response.start", "status": 200}})
        await send({{"type": "http.response.body", "body": WHO}})
    elif scope["type"] == "websocket":
        await receive()
        await send({{"type": "websocket.accept"}})
        while (await receive())["type"] == "websocket.receive":
            await send({{"type": "websocket.send", "bytes": WHO}})
"""

HANGS = """
import http.server, os, time
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        time.sleep(3600 if self.path == "/hang" else 0)
        self.send_response(200)
        self.end_headers()
http.server.HTTPServer.request_queue_size = 128
http.server.HTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"""


def who_has(socket):
    socket.send(b"")
    return socket.frame()[1]


class Sessions(ClusterCase):
    def deploy(self, name, revision, **settings):
        self.cluster.deploy_python(name, APP.format(revision=revision), **{"web": "{login: none}", "resources": "{cpu: 100m}", **settings})
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes", check=False)
        return Site(self.cluster, name).wait_routed()

    def test_connections_neither_block_requests_nor_time_out(self):
        site = self.deploy("tabs", "a", scaling="{max: 1}", timeout="1s")
        with contextlib.ExitStack() as stack:
            sockets = [stack.enter_context(WebSocket(site)) for _ in range(80)]
            who = site.request("GET", "/").body
            self.assertEqual(site.request("GET", "/events").body, b"firstsecond")  # It outlasts the timeout of every WebSocket too.
            self.assertEqual({who_has(each) for each in sockets}, {who})

    def test_a_session_stays_on_its_instance_and_moves_as_a_whole(self):
        settings = {"web": "{login: none, affinity: yes}", "scaling": "{min: 2}", "timeout": "8s"}
        site = self.deploy("ui", "a", **settings)
        wait_for(lambda: [row["state"] for row in self.cluster.ps("ui")] == ["ready"] * 2, "two instances")
        wait_for(lambda: len({site.request("GET", "/", Sec_Fetch_Dest="document").body for _ in range(2)}) == 2, "the gateway reaches both instances")
        self.assertEqual(len({site.request("GET", "/").body for _ in range(6)}), 1, "a client without cookies")
        pages = [site.request("GET", "/", Sec_Fetch_Dest="document") for _ in range(2)]
        self.assertNotEqual(pages[0].body, pages[1].body)
        cookie = pages[1].headers["set-cookie"].split(";")[0]
        self.assertEqual({site.request("GET", "/", Cookie=cookie).body for _ in range(6)}, {pages[1].body})
        with WebSocket(site, cookie) as old:
            self.assertEqual(who_has(old), pages[1].body)
            self.deploy("ui", "b", **settings)
            self.assertTrue(site.request("GET", "/", Sec_Fetch_Dest="document").body.startswith(b"b "))
            answer = site.request("GET", "/", Cookie=cookie).body
            if answer != pages[1].body:  # A slow machine may be past the deadline.
                self.assertEqual(who_has(old), (1012).to_bytes(2, "big"))
            else:
                self.assertEqual(old.frame(), (CLOSE, (1012).to_bytes(2, "big")))
        with WebSocket(site, cookie) as new:
            self.assertTrue(who_has(new).startswith(b"b "))
            self.assertEqual(site.request("GET", "/", Cookie=cookie).body, who_has(new))

    def test_a_server_that_hangs_is_replaced(self):
        self.cluster.deploy_files("hangs", {"main.py": HANGS}, server="[python3, main.py]", web="{login: none}", timeout="500ms",
                                  resources="{cpu: 100m}", scaling="{min: 1}")
        site = Site(self.cluster, "hangs").wait_routed()
        self.assertEqual(site.request("GET", "/hang").status, 504)
        site.wait_routed()
        self.assertIn(b"is replaced: its responses keep timing out without a byte of body", self.cluster.skep("why", "hangs").stdout)


class WithoutALeader(ClusterCase):
    def test_a_session_leaves_its_dead_instance(self) -> None:
        cluster = self.cluster
        cluster.deploy_python("ui", APP.format(revision="a"), web="{login: none, affinity: yes}", resources="{cpu: 100m}", scaling="{min: 2}")
        site = Site(cluster, "ui").wait_routed()
        wait_for(lambda: [row["state"] for row in cluster.ps("ui")] == ["ready"] * 2, "two instances")
        first = site.request("GET", "/")
        cookie = first.headers["set-cookie"].split(";")[0]
        await_routing(cluster, site, Cookie=cookie)
        (own,) = [row for row in cluster.ps("ui") if row["instance"].encode() in first.body]
        cluster.kill("s1")
        self.addCleanup(cluster.restart, "s1")
        os.kill(cluster.cell_pid(own["node"], own["instance"]), signal.SIGKILL)
        wait_for(lambda: site.request("GET", "/", Cookie=cookie).status == 200, "another instance has the session")
        moved = site.request("GET", "/", Cookie=cookie)
        self.assertNotEqual(moved.body, first.body)
        with WebSocket(site, moved.headers["set-cookie"].split(";")[0]) as socket:
            self.assertEqual(who_has(socket), moved.body)
        self.assertEqual(site.request("GET", "/").body, moved.body, "a client without cookies")
