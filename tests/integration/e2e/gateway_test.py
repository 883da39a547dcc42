"""skep-web's data path: streamed calls, requests to a web function, and tunnels, with slow clients and with daemons that die."""

import asyncio
import contextlib
import hashlib
import http.client
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import sys
import unittest
import urllib.parse

from cluster import COMMAND_SECONDS, ClusterCase, free_ports, pid_alive, run, spawn, wait_for
from web import strict_context

CLIENTS = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "..", "clients")
sys.path.insert(0, os.path.join(CLIENTS, "python"))
import skep  # noqa: E402

GENERATOR = """
import time

def handle(payload, context):
    if payload == "fail early":
        raise ValueError("as asked")
    try:
        yield "a\\nb"
        if payload == "fail late":
            raise ValueError("as asked")
        while payload.startswith("endless"):
            time.sleep(0.05)
            yield "more"
        yield {"n": 1}
        yield b"\\xff"
        if payload == "long":
            yield "é" * 100_000
    finally:
        print(f"closed {payload}.", flush=True)
"""
SERVER = r"""
import http.server, json, os, time

poured = 0

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        global poured
        body = self.rfile.read(int(self.headers.get("content-length", 0)))
        word, write = self.path[1:].partition("?")[0], self.wfile.write
        print(f"got {self.command} {self.path}.", flush=True)
        self.close_connection = True
        try:
            if word == "raw":
                write(body)
            elif word == "large":
                write(b"HTTP/1.1 200 OK\r\nContent-Length: 10240000\r\n\r\n")
                for _ in range(40 * (self.command != "HEAD")):
                    write(bytes(range(256)) * 1000)
            elif word in ("pour", "drip", "silent"):
                write(b"HTTP/1.1 200 OK\r\n\r\nfirst")
                while word != "silent":
                    poured += write(bytes(16384 if word == "pour" else 1))
                    time.sleep(0.05 * (word == "drip"))
                self.rfile.read(1)
            elif word == "queued":
                write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n")
                if self.command == "GET":
                    self.rfile.read(1)
                time.sleep(2)
                write(b"data: token")
            elif word == "hold":
                self.rfile.read(1)
            elif word == "tunnel":
                write(b"HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                      b"Sec-WebSocket-Accept: unchecked\r\n\r\n")
                while data := self.rfile.read1(65536):
                    if data.endswith(b"last words"):
                        print("heard last words.", flush=True)
                    write(data)
            else:
                text = json.dumps({"headers": dict(self.headers), "size": len(body), "poured": poured}).encode()
                cookies = b"".join(b"Set-Cookie: c%d=1; Domain=localhost\r\n" % n for n in range(60))
                write(b"HTTP/1.1 200 OK\r\n%sContent-Length: %d\r\n\r\n%s" % (cookies, len(text), text))
        except OSError:
            pass
        print(f"ended {self.path}.", flush=True)

    do_POST = do_HEAD = do_GET

http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
DIGEST = """
import hashlib

def handle(environ, start_response):
    start_response("200 OK", [])
    return [hashlib.file_digest(environ["wsgi.input"], "sha256").hexdigest().encode()]
"""
CALL = "/api/v1/functions/words/call"
UPGRADE = {"Connection": "Upgrade", "Upgrade": "websocket"}
BROKEN = (http.client.IncompleteRead, OSError)


class GatewayCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls):
        with open(os.path.join(os.path.dirname(cls.cluster.contexts), "web.json"), encoding="utf-8") as f:
            cls.web = json.load(f)
        cls.port, cls.context = urllib.parse.urlsplit(cls.web["url"]).port, strict_context(cls.web["ca"])
        cls.words = skep.Client(cls.web["url"], cls.web["token"], ca=cls.web["ca"], proxy=False).function("words")
        cls.cluster.deploy_python("words", GENERATOR, scaling="{max: 1, concurrency: 8}", timeout="5m", resources="{cpu: 100m}")
        cls.deploy("site")

    @classmethod
    def tearDownClass(cls):
        cls.cluster.kill("w1", signal.SIGTERM)  # What it has leaked is in its log, which the stop reads first.
        super().tearDownClass()

    @classmethod
    def deploy(cls, name, web="{}", concurrency=8, timeout="5m"):
        cls.cluster.deploy_files(name, {"server.py": SERVER}, server="[python3, server.py]", web=web, timeout=timeout,
                                 scaling=f"{{max: 1, concurrency: {concurrency}}}", resources="{cpu: 100m}")
        wait_for(lambda: cls.status(name) in (200, 504), f"{name} is routed")

    def await_failures(self, name, wanted):
        """Waits until the function's listed failures are these pairs of a code and a node."""
        wait_for(lambda: [(row["code"], row["node"]) for row in self.cluster.rows("function", "failures", name)] == wanted, f"{name} has the failures {wanted}")

    @classmethod
    def connect(cls):
        return cls.context.wrap_socket(socket.create_connection(("127.0.0.1", cls.port), COMMAND_SECONDS), server_hostname="localhost")

    @classmethod
    def status(cls, name):
        with contextlib.suppress(OSError), cls.send("GET", "/", host=name) as secured, http.client.HTTPResponse(secured) as response:
            response.begin()
            return response.status

    @classmethod
    def send(cls, method, path, body=b"", host="site", version="1.1", **headers):
        host = "localhost" if path.startswith("/api/") else f"{host}.localhost"
        headers = {"Host": host, "Authorization": f"Bearer {cls.web['token']}", "Content-Length": len(body), **headers}
        secured = cls.connect()
        secured.suppress_ragged_eofs = version != "1.0"
        with contextlib.suppress(OSError):  # A refusal may come before the body's end.
            secured.sendall(f"{method} {path} HTTP/{version}\r\n{''.join(f'{k}: {v}{chr(13)}{chr(10)}' for k, v in headers.items())}\r\n".encode() + body)
        return secured

    def ask(self, method, path, body=b"", **options):
        """The response, whose body is still to be read. Closing it closes the connection."""
        with self.send(method, path, body, **options) as secured:
            response = http.client.HTTPResponse(secured, method=method)
        self.addCleanup(response.close)
        response.begin()
        return response

    def refused(self, response, status, says):
        body = response.read()
        self.assertEqual(response.status, status, body)
        self.assertRegex(json.loads(body)["detail"], says)

    def curl(self, path, *options):
        host = [] if path.startswith("/api/") else ["-H", "Host: site.localhost"]
        return ["curl", "-sSN", "--http2", "--noproxy", "*", "--cacert", self.web["ca"], "-H", f"Authorization: Bearer {self.web['token']}", *host,
                *options, self.web["url"] + path]

    def tunnel(self):
        secured = self.enterContext(self.send("GET", "/tunnel", **UPGRADE))
        head = b""
        while not head.endswith(b"\r\n\r\n"):
            head += secured.recv(1) or self.fail(head)
        self.assertRegex(head, rb"(?is)^HTTP/1.1 101 .*upgrade: websocket")
        return secured

    def printed(self, function, line):
        return self.cluster.skep("logs", function, check=False).stdout.decode(errors="replace").count(line)

    def await_line(self, function, line):
        wait_for(lambda: self.printed(function, line), f"{function} prints {line}")


class DataPathTest(GatewayCase):
    def test_accept_chooses_the_form(self):
        joined = b'a\nb{"n":1}\n\xff'
        plain, chunks = (self.ask("POST", CALL, b'"short"', Accept=accept) for accept in ("*/*", "application/skep-chunks"))
        self.assertEqual((plain.chunked, plain.read().replace(b" ", b"")), (False, joined))
        self.assertEqual((chunks.chunked, chunks.read().replace(b" ", b"")), (True, joined))
        self.assertRegex(self.ask("POST", CALL, b'"short"', Accept="text/event-stream").read(),
                         rb'^data: a\ndata: b\n\ndata: {"n": ?1}\n\nevent: base64\ndata: /w==\n\nevent: end\ndata: {"code":"OK"}\n\n$')

    def test_a_failure_has_its_status_before_the_first_item_and_breaks_the_response_after_it(self):
        self.refused(self.ask("POST", CALL, b'"fail early"', Accept="text/event-stream"), 502, "as asked")
        for accept, says in ("text/event-stream", rb"data: b\n\nevent: error\ndata: .*as asked"), ("application/skep-chunks", b"^a\nb$"):
            with self.assertRaises(http.client.IncompleteRead) as caught:
                self.ask("POST", CALL, b'"fail late"', Accept=accept).read()
            self.assertRegex(caught.exception.partial, says)
            self.assertNotEqual(run(self.curl(CALL, "-H", f"Accept: {accept}", "-d", '"fail late"')).returncode, 0)

    def test_only_a_function_with_a_login_is_asked_for_a_file_of_credentials(self):
        self.deploy("open", web="{login: none}")
        self.addCleanup(self.cluster.skep, "function", "delete", "open", "--yes")
        for method in "GET", "POST":
            self.refused(self.ask(method, "/%2Eenv/?a", host="open"), 404, "file of credentials")
        for path, host in ("/.env.example", "open"), ("/.env", "site"):
            self.assertIn(b'"size": 0', self.ask("GET", path, host=host).read())

    def test_the_python_client_streams_and_cancels(self):
        self.assertEqual(list(self.words.stream("long")), ["a\nb", {"n": 1}, b"\xff", "é" * 100_000])
        with self.assertRaisesRegex(skep.Failed, "as asked"):
            list(self.words.stream("fail late"))

        async def read_one():
            async for _ in self.words.astream("endless asyncio"):
                break

        asyncio.run(read_one())
        self.await_line("words", "closed endless asyncio.")

    def test_the_node_client_streams_and_cancels(self):
        script = f"""
            import {{ fn }} from {json.dumps(os.path.abspath(os.path.join(CLIENTS, "node", "skep.mjs")))};
            for await (const item of fn("words").stream("long")) console.log(item.length ?? item.n);
            for await (const item of fn("words").stream("endless node")) break;
        """
        done = run(["node", "--input-type=module", "-e", script], env={"PATH": os.environ["PATH"], "SKEP_CONTEXTS": self.cluster.contexts})
        self.assertEqual(done.stdout.split(), [b"3", b"1", b"1", b"100000"], done.stderr)
        self.await_line("words", "closed endless node.")

    # -- Web functions --

    def test_both_heads_are_written_anew(self):
        response = self.ask("POST", "/echo", bytes(100_000), **{"Skep-User": "root", "X-Forwarded-For": "10.0.0.1", "X-Own": "kept"})
        seen = json.load(response)
        self.assertEqual(seen["size"], 100_000)
        self.assertEqual({name: value for name, value in seen["headers"].items() if name.lower() != "connection"}, {
            "host": "site.localhost", "x-own": "kept", "content-length": "100000", "x-forwarded-for": "127.0.0.1", "x-forwarded-proto": "https",
            "x-forwarded-host": "site.localhost", "skep-caller": "user/token.dev"})
        self.assertEqual(response.headers.get_all("set-cookie"), [f"c{n}=1" for n in range(60)])
        self.assertIsNone(response.headers["cache-control"])

    def test_a_stream_without_a_length_tells_nginx_not_to_buffer(self) -> None:
        def buffering(method: str, path: str, body: bytes = b"") -> list[str] | None:
            with self.ask(method, path, body) as response:
                return response.headers.get_all("x-accel-buffering")

        self.assertEqual(buffering("GET", "/silent?events"), ["no"])
        self.assertIsNone(buffering("GET", "/large"))
        self.assertEqual(buffering("POST", "/raw", b"HTTP/1.1 200 OK\r\nX-Accel-Buffering: yes\r\n\r\n" + bytes(200_000)), ["yes"])
        head = b"HTTP/1.1 200 OK\r\n" + b"X: y\r\n" * 128 + b"\r\n"
        with self.send("POST", "/raw", head + bytes(200_000)) as secured:
            self.assertRegex(secured.recv(12), rb"^HTTP/1.1 200")

    def test_a_bad_request_is_refused_with_its_cause(self):
        self.refused(self.ask("POST", "/echo", b"ab", **{"content-length": 1}), 400, "Content-Length")
        self.refused(self.ask("GET", "/echo", X="a\rb"), 400, "CR")
        self.refused(self.ask("POST", "/echo", **{"Content-Length": (1 << 30) + 1}), 413, "1073741824 bytes")
        self.refused(self.ask("POST", "/echo", Authorization="Bearer skep_" + "0" * 64, **{"Content-Length": 1 << 20}), 401, "token")

    def test_an_upload_arrives_whole_or_is_refused(self) -> None:
        self.assertEqual(json.load(self.ask("POST", "/echo", bytes(4 << 20)))["size"], 4 << 20)
        self.refused(self.ask("POST", "/echo", Authorization="Bearer skep_" + "0" * 64, **{"Content-Length": 1 << 30}), 401, "token")
        body = os.urandom(20 << 20)
        for name, code in ("digest", DIGEST), ("older", f"import skep_runner._runner.main\nskep_runner._runner.main.FEATURES = 7\n{DIGEST}"):
            self.cluster.deploy_python(name, code, web="{}", resources="{cpu: 100m}")
        wait_for(lambda: self.status("older") == 200, "the functions are routed")
        self.refused(self.ask("POST", "/", body, host="older"), 413, "more than 4 MiB, which needs a newer runner")
        for options in ("--data-binary", "@-"), ("-T", "-"), ("--http1.1", "-T", "-"):  # The first waits for the instance's start.
            command = [word.replace("site.localhost", "digest.localhost") for word in self.curl("/up", *options)]
            self.assertEqual(run(command, input=body).stdout.decode(), hashlib.sha256(body).hexdigest())

    def test_a_bad_response_never_looks_good(self):
        self.refused(self.ask("POST", "/raw", b"hello\r\n\r\n"), 502, "malformed")
        self.refused(self.ask("POST", "/raw", b"HTTP/1.1 101 X\r\nUpgrade: websocket\r\nConnection: upgrade\r\n\r\n"), 502, "101")
        for rest in b"Content-Length: 200001\r\n\r\n", b"Transfer-Encoding: chunked\r\n\r\nfffff\r\n":
            with self.assertRaises(BROKEN):
                self.ask("POST", "/raw", b"HTTP/1.1 200 OK\r\n" + rest + bytes(200_000)).read()

    def test_a_large_response_arrives_whole_with_its_length(self):
        wanted = hashlib.sha256(bytes(range(256)) * 40_000).digest()
        for method, version in ("GET", "1.1"), ("GET", "1.0"), ("HEAD", "1.1"):
            response = self.ask(method, "/large", version=version)
            self.assertEqual(response.headers["content-length"], "10240000")
            self.assertEqual(hashlib.sha256(response.read()).digest() == wanted, method == "GET")
        self.assertEqual(hashlib.sha256(run(self.curl("/large")).stdout).digest(), wanted)

    def test_a_client_that_reads_nothing_stops_its_function_and_nobody_else(self):
        response, counts = self.ask("GET", "/pour"), []
        wait_for(lambda: counts.append(json.load(self.ask("GET", "/echo"))["poured"]) or counts[-5:] == counts[-1:] * 5, "the function waits")
        self.assertEqual(len(response.read(counts[-1] + (1 << 20))), counts[-1] + (1 << 20))
        response.close()
        self.await_line("site", "ended /pour.")

    def test_a_client_that_leaves_cancels_its_request_also_in_the_queue(self):
        self.deploy("narrow", concurrency=1)
        with self.send("GET", "/hold", host="narrow"):
            self.await_line("narrow", "got GET /hold.")
            with self.send("POST", "/queued", host="narrow"):
                wait_for(lambda: self.cluster.rows("function", "show", "narrow")[0]["queued"] == 1, "the request waits")
            wait_for(lambda: self.cluster.rows("function", "show", "narrow")[0]["queued"] == 0, "the request is canceled")
        self.assertEqual(self.ask("GET", "/after", host="narrow").status, 200)
        self.await_line("narrow", "got GET /after.")
        self.assertEqual(self.printed("narrow", "/queued"), 0)

    def test_a_client_that_leaves_cancels_also_after_its_token_was_revoked(self):
        token = re.search(r"skep_[0-9a-f]{64}", self.cluster.skep("token", "create", "brief", "--role", "invoker", "--in", "default").stdout.decode())[0]
        with self.ask("GET", "/drip?revoked", Authorization=f"Bearer {token}") as response:
            self.cluster.skep("token", "revoke", "brief")
            self.assertEqual(response.read(6), b"first\0")
        self.await_line("site", "ended /drip?revoked.")

    def test_each_clock_ends_a_request(self):
        self.deploy("hasty", web="{idle: 1s}")
        with self.assertRaises(BROKEN):
            self.ask("GET", "/silent", host="hasty").read()
        self.await_failures("hasty", [("TIMEOUT", "n1")])
        self.deploy("brief", timeout="1s")
        self.refused(self.ask("GET", "/hold", host="brief"), 504, "the function's timeout has passed")

    def test_the_wait_for_a_first_token_is_idle_only_where_no_timeout_applies(self):
        self.deploy("busy", web="{idle: 1s}")
        self.assertEqual(self.ask("POST", "/queued", host="busy").read(), b"data: token")
        with self.assertRaises(BROKEN):
            self.ask("GET", "/queued", host="busy").read()

    def test_a_server_on_another_port_is_told_where_to_listen(self):
        self.cluster.deploy_files("deaf", {}, server="[python3, -m, http.server, '3000']", startup_timeout="200ms")
        wait_for(lambda: self.status("deaf") == 504, "deaf is routed")
        self.refused(self.ask("GET", "/", host="deaf"), 504, "^an instance could not start: not ready within the startup timeout[:;] .* set env.PORT")

    def test_only_an_idempotent_request_is_sent_once_more(self):
        self.deploy("fragile", web="{login: none}")
        for method, tries in ("POST", 1), ("GET", 2):
            self.refused(self.ask(method, "/raw", host="fragile"), 502, "its owner finds the cause")
            wait_for(lambda: self.printed("fragile", f"got {method} /raw.") >= tries, "the log has each try")
        self.assertEqual([self.printed("fragile", f"got {method} /raw.") for method in ("POST", "GET")], [1, 2])

    def test_a_tunnel_carries_more_than_its_credit_both_ways_and_its_last_bytes(self):
        secured, data, echoed = self.tunnel(), os.urandom(3 << 20), bytearray()
        for at in range(0, len(data), 200_000):
            secured.sendall(data[at:at + 200_000])
            while len(echoed) < min(len(data), at + 200_000):
                echoed += secured.recv(1 << 16) or self.fail("the tunnel is closed")
        self.assertEqual(echoed, data)
        secured.sendall(b"last words")
        secured.close()
        self.await_line("site", "heard last words.")

    def test_a_tunnel_stops_reading_from_a_client_that_only_writes(self):
        secured = self.tunnel()
        secured.settimeout(1)
        with self.assertRaises(TimeoutError):
            for _ in range(200):
                secured.sendall(bytes(1 << 20))


class LossTest(GatewayCase):
    SCHEDULERS = 3

    def test_a_download_an_upload_and_a_tunnel_outlast_a_transfer_and_can_be_canceled(self):
        wait_for(lambda: self.status("site") == 200, "the function answers")
        response, tunnel = self.ask("GET", "/pour?transfer"), self.tunnel()
        upload = self.enterContext(self.send("POST", "/echo", Expect="100-continue", **{"Content-Length": 5 << 20}))
        self.assertIn(b" 100 ", upload.recv(100))
        self.cluster.transfer(self.cluster.followers()[0])
        upload.sendall(bytes(5 << 20))
        with http.client.HTTPResponse(upload) as answer:
            answer.begin()
            self.assertEqual(json.load(answer)["size"], 5 << 20)
        self.assertEqual(len(response.read(20 << 20)), 20 << 20)
        for _ in range(100):
            tunnel.sendall(bytes(1000))
            self.assertEqual(tunnel.recv(1000), bytes(1000))
        response.close()
        self.await_line("site", "ended /pour?transfer.")

    def test_a_stop_closes_a_tunnel_and_lets_a_download_finish(self):
        wait_for(lambda: self.status("site") == 200, "the function answers")
        response, tunnel, pid = self.ask("GET", "/large"), self.tunnel(), self.cluster.pid("w1")
        os.kill(pid, signal.SIGTERM)
        self.assertEqual(tunnel.recv(1), b"")
        tunnel.close()
        self.assertEqual(len(response.read()), 10240000)
        wait_for(lambda: not pid_alive(pid), "skep-web ends")
        self.cluster.restart("w1")

    def test_a_gateway_reports_the_relayed_calls_that_it_fails(self):
        config = pathlib.Path(self.cluster.data, "w1/config.yaml")

        def restart_with(text):
            self.cluster.kill("w1", signal.SIGTERM)
            config.write_text(text)
            self.cluster.restart("w1")

        self.addCleanup(restart_with, config.read_text())
        restart_with(config.read_text() + f'listen: "127.0.0.1:0"\nadvertise: "127.0.0.1:{free_ports(1)[0]}"\n')  # No agent reaches it.
        self.deploy("hasty", web="{idle: 1s}")
        self.assertRaises(BROKEN, self.ask("GET", "/silent", host="hasty").read)
        self.await_failures("hasty", [("TIMEOUT", "")])
        self.deploy("cut")
        response, leader = self.ask("GET", "/drip", host="cut"), self.cluster.elected()
        self.cluster.kill(leader)
        self.cluster.restart(leader)
        self.assertRaises(BROKEN, response.read)
        self.await_failures("cut", [("UNKNOWN", "")])

    def test_a_lost_daemon_never_gives_a_short_success(self):
        config = pathlib.Path(self.cluster.data, "w1/config.yaml")
        routing = config.read_text()
        for victim in "n1", self.cluster.elected(), "w1":
            with self.subTest(victim):
                if victim != "n1":  # Only a gateway that relays depends on the leader.
                    self.cluster.kill("w1", signal.SIGTERM)
                    config.write_text(routing + ("" if victim == "w1" else "relay: yes\n"))
                    self.cluster.restart("w1")
                wait_for(lambda: self.status("site") == 200, "the function answers")
                responses = [self.ask("GET", "/drip", version=version) for version in ("1.1", "1.0")]
                responses += [self.ask("POST", CALL, b'"endless"', Accept=accept) for accept in ("text/event-stream", "application/skep-chunks")]
                self.assertEqual([response.status for response in responses], [200] * 4)
                items, tunnel = self.words.stream("endless"), self.tunnel()
                curl = self.enterContext(spawn(self.curl("/drip"), stdout=subprocess.PIPE, stderr=subprocess.PIPE))
                self.addCleanup(curl.kill)
                self.assertEqual((next(items), curl.stdout.read(5)), ("a\nb", b"first"))

                self.cluster.kill(victim)
                self.cluster.restart(victim)
                for response in responses:
                    self.assertRaises(BROKEN, response.read)
                self.assertRaises(skep.Unknown, list, items)
                curl.communicate(timeout=COMMAND_SECONDS)
                self.assertNotEqual(curl.returncode, 0)
                with contextlib.suppress(ConnectionError):
                    # A gateway that lives closes the WebSocket with the code 1012.
                    self.assertEqual(tunnel.recv(4), b"" if victim == "w1" else b"\x88\x02\x03\xf4")
                    self.assertEqual(tunnel.recv(1), b"")


if __name__ == "__main__":
    unittest.main()
