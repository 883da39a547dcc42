"""A server that fails after it was ready is replaced, and an app learns who calls it."""

import concurrent.futures
import contextlib
import http.client
import json
import pathlib
import signal
import unittest

from cluster import ClusterCase, free_ports, wait_for
from web_apps import Site, WebSocket

SERVER = """
import http.server, os, time
state = set()
class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    def do_GET(self):
        if self.path.startswith("/set/"):
            state.add(self.path[5:])
        if self.path == "/tokens":
            self.wfile.write(b"HTTP/1.1 200 OK\\r\\nContent-Type: text/event-stream\\r\\nConnection: close\\r\\n\\r\\n")
            time.sleep(600 if "stalled" in state else 0.05)
            self.wfile.write(b"data: token\\n\\n")
            self.close_connection = True
            return
        body = os.environ["SKEP_INSTANCE"].encode()
        self.wfile.write(b"HTTP/1.1 %d X\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (503 if self.path == "/health" and "sick" in state else 200, len(body), body))
    do_POST = do_GET
http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
APPS = """
import json
def wsgi(environ, start_response):
    environ["wsgi.input"].read()
    start_response("200 OK", [])
    return [json.dumps([environ.get("HTTP_SKEP_CALLER"), environ.get("HTTP_X_API_KEY")]).encode()]
async def asgi(scope, receive, send):
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        await send({"type": "websocket.send", "bytes": b",".join(value for name, value in scope["headers"] if name.startswith(b"skep"))})
        await receive()
"""


class ServerHealth(ClusterCase):
    def serve(self, name: str, **settings: str) -> Site:
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        self.cluster.deploy_files(name, {"main.py": SERVER}, server="[/usr/bin/python3, main.py]", web="{login: none, ready: /health, idle: 1s}",
                                  scaling="{min: 1, max: 1}", **settings)
        return Site(self.cluster, name).wait_routed()

    def is_replaced(self, name: str, site: Site, instance: bytes, reason: str) -> None:
        wait_for(lambda: site.request("GET", "/").body != instance, "another instance answers", 90)
        self.assertIn(f"instance_unhealthy/{name}", [row["alert"] for row in self.cluster.rows("alerts")])
        self.assertIn(f"is replaced: {reason}", self.cluster.skep("why", name).stdout.decode())

    def test_a_restored_server_whose_path_fails_is_replaced(self) -> None:
        site = self.serve("sick", snapshot="memory")
        wait_for(lambda: b"offered" in self.cluster.skep("snapshot", "list", "sick").stdout, "a snapshot", 120)
        (first,) = self.cluster.ps("sick")
        site.request("GET", "/set/sick")
        wait_for(lambda: [i["instance"] for i in self.cluster.ps("sick")] not in ([first["instance"]], []) and len(self.cluster.ps("sick")) == 1, "a new one", 90)
        (second,) = self.cluster.ps("sick")
        self.assertNotEqual(second["origin"], "cold")
        site.request("GET", "/set/sick")
        wait_for(lambda: second["instance"] not in [i["instance"] for i in self.cluster.ps("sick")], "the restored instance is replaced", 90)
        self.assertIn("is replaced: GET /health keeps getting status 503", self.cluster.skep("why", "sick").stdout.decode())

    def test_a_server_whose_streams_stall_is_replaced(self) -> None:
        for method in ("GET", "POST"):
            site = self.serve(method.lower(), timeout="2s")

            def stream(_: int, site: Site = site, method: str = method) -> bytes:
                with contextlib.suppress(http.client.IncompleteRead, ConnectionError):
                    return site.request(method, "/tokens").body
                return b""

            self.assertEqual(stream(0), b"data: token\n\n")
            instance = site.request("GET", "/set/stalled").body
            with concurrent.futures.ThreadPoolExecutor(5) as pool:
                self.assertEqual(set(pool.map(stream, range(5))), {b""})
            wait_for(lambda name=method.lower(): instance.decode() not in [i["instance"] for i in self.cluster.ps(name)], "the instance has gone")
            self.is_replaced(method.lower(), site, instance, "its responses keep timing out without a byte of body")

    def gateway_configure(self, config: pathlib.Path, text: str, site: Site) -> None:
        def has_routes() -> bool:
            with contextlib.suppress(OSError):
                return site.request("GET", "/").status == 401
            return False

        self.cluster.kill("w1", signal.SIGTERM)
        config.write_text(text)
        self.cluster.restart("w1")
        wait_for(has_routes, "skep-web has its routes")

    def test_an_app_learns_its_caller(self) -> None:
        for name, handler, web in (("closed", "wsgi", "{}"), ("open", "wsgi", "{login: none}"), ("socket", "asgi", "{}")):
            self.cluster.deploy_files(name, {"main.py": APPS}, runtime="python", handler=f"main.py:{handler}", web=web)
        token = self.cluster.skep("token", "create", "chat", "--role", "invoker", "--in", "default").stdout.decode().strip()
        forged = {"Skep-Caller": "user/root", "Skep.Caller": "user/root", "Connection": "skep-caller"}
        closed = Site(self.cluster, "closed")
        wait_for(lambda: closed.request("GET", "/").status == 401, "the route")

        def seen(site: Site, body: bytes | None = None, **headers: str) -> list[str | None]:
            return json.loads(site.request("POST", "/", body, **forged, **headers).body)

        for _ in ("asked", "tried"):
            self.assertEqual(seen(closed, x_api_key=token), ["user/token.chat", None])
        self.assertEqual(seen(closed, Authorization=f"Bearer {token}", x_api_key="own"), ["user/token.chat", "own"])
        self.assertEqual(closed.request("GET", "/", x_api_key="own").status, 401)
        self.assertEqual(seen(Site(self.cluster, "open").wait_routed(), x_api_key=token), [None, None])
        with WebSocket(Site(self.cluster, "socket"), Authorization=f"Bearer {token}", skep_caller="user/root") as socket:
            self.assertEqual(socket.frame()[1], b"user/token.chat")
        self.assertEqual(seen(closed, bytes(5 << 20), x_api_key=token), ["user/token.chat", None])

        self.cluster.kill("s1")
        try:
            self.assertEqual(seen(closed, x_api_key=token), ["user/token.chat", None])
        finally:
            self.cluster.restart("s1")

        config = pathlib.Path(self.cluster.data, "w1/config.yaml")
        self.addCleanup(self.gateway_configure, config, config.read_text(), closed)
        self.gateway_configure(config, config.read_text() + f'listen: "127.0.0.1:0"\nadvertise: "127.0.0.1:{free_ports(1)[0]}"\n', closed)
        self.assertEqual(seen(closed, x_api_key=token), ["user/token.chat", None], "the leader relays this request")


if __name__ == "__main__":
    unittest.main()
