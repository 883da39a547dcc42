"""deploy/proxies against Debian's nginx and HAProxy, each in front of the same two gateways. Only addresses and paths are replaced."""

import base64
import contextlib
import http.client
import json
import os
import pathlib
import re
import signal
import socket
import subprocess
import time
import unittest
import urllib.parse

from cluster import COMMAND_SECONDS, HOLD, ClusterCase, free_ports, pid_alive, run, spawn, wait_for
from gateway_test import SERVER
from web import Api, strict_context

UNPACKED = "/var/cache/skep-proxies/usr/sbin"
SAMPLES = pathlib.Path(__file__).resolve().parents[3] / "deploy/proxies"
CALL = "/api/v1/functions/task/call"
WEBSOCKET_KEY = base64.b64encode(bytes(16)).decode()
CODE = HOLD + """
def handle(payload, context):
    word = payload[:40].decode(errors="replace")
    if word.startswith(("fail", "hold", "wait")):
        print(f"runs {word}.", flush=True)
    if word.startswith("fail"):
        raise ValueError("as asked")
    if word.startswith("hold"):
        hold(word)
    if word.startswith("wait"):
        while not context.canceled:
            time.sleep(0.02)
        print(f"canceled {word}.", flush=True)
    return payload
"""
# What Debian's own files have around the samples, but with short timeouts: a sample that inherits them fails.
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{ access_log off; proxy_read_timeout 1ms; {temporary} include {folder}/nginx.conf; }}
"""
HAPROXY = "defaults\n    timeout client 1\n    timeout server 1\n    timeout connect 1\n    retry-on all-retryable-errors 502\n"


@unittest.skipUnless(os.path.exists(f"{UNPACKED}/haproxy"), "no nginx and HAProxy")
class Proxies(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        cls.folder = folder = pathlib.Path(cluster.folder, "proxies")
        folder.mkdir()
        web = json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())
        first, second, *fronts = free_ports(4)
        cls.gateways = {"g1": first, "g2": second}
        for name, port in cls.gateways.items():
            own = pathlib.Path(cluster.data, name)
            own.mkdir()
            config = pathlib.Path(cluster.data, "w1/config.yaml").read_text().partition("http:")[0]
            (own / "config.yaml").write_text(re.sub(r"(?m)^data: .*", f"data: {own}/data", config)
                                             + f"http: {{listen: '127.0.0.1:{port}', shutdown_timeout: 1h, proxies: [127.0.0.1]}}\n"
                                             + "functions: {domain: localhost}\n")
            cluster.adopt("web", name, cluster.spawn_daemon("web", name), port)
        cluster.deploy_python("task", CODE, scaling="{min: 1, max: 1, concurrency: 16}", retries="{max: 0}", resources="{cpu: 100m, memory: 256Mi}")

        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=proxy", "-addext",
             "subjectAltName=IP:127.0.0.1", "-keyout", folder / "privkey.pem", "-out", folder / "fullchain.pem"]).check_returncode()
        (folder / "site.pem").write_text((folder / "fullchain.pem").read_text() + (folder / "privkey.pem").read_text())
        (folder / "ca.crt").write_text(pathlib.Path(web["ca"]).read_text())
        for name, port in zip(("nginx.conf", "haproxy.cfg"), fronts):
            text = re.sub(r"(listen|bind) :?443", rf"\1 127.0.0.1:{port}", (SAMPLES / name).read_text()).replace("/etc/skep/proxy", str(folder))
            (folder / name).write_text(text.replace("10.0.0.1:8443", f"127.0.0.1:{first}").replace("10.0.0.2:8443", f"127.0.0.1:{second}"))
        temporary = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (folder / "main.conf").write_text(NGINX.format(folder=folder, temporary=temporary))
        (folder / "main.cfg").write_text("global\n    maxconn 200\n" + HAPROXY)
        commands = {"nginx": ["-p", folder, "-e", "stderr", "-c", "main.conf"], "haproxy": ["-db", "-f", "main.cfg", "-f", "haproxy.cfg"]}
        cls.apis, cls.proxies = {}, contextlib.ExitStack()
        cls.addClassCleanup(cls.proxies.close)
        for (name, options), port in zip(commands.items(), fronts):
            with open(folder / f"{name}.log", "wb") as log:
                process = spawn([f"{UNPACKED}/{name}", *options], cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
            cls.proxies.callback(process.wait)
            cls.proxies.callback(process.terminate)

            def connect():
                assert process.poll() is None, (folder / f"{name}.log").read_text()
                with contextlib.suppress(OSError, ValueError):
                    return Api(f"https://127.0.0.1:{port}", web["token"], str(folder / "fullchain.pem"))

            cls.apis[name] = wait_for(connect, f"{name} reaches a gateway")
        cls.direct = {name: wait_for(lambda: cls.answering(port, web), f"{name} listens") for name, port in cls.gateways.items()}

    @classmethod
    def tearDownClass(cls):
        cls.proxies.close()
        super().tearDownClass()

    @staticmethod
    def answering(port, web):
        with contextlib.suppress(OSError):
            return Api(f"https://127.0.0.1:{port}", web["token"], web["ca"])

    def setUp(self):
        self.all_are_up()

    def haproxy_sees(self, gateway):
        """What its health checks last logged."""
        return (["UP"] + re.findall(rf"skep_web/web{gateway[1]} is (UP|DOWN)", (self.folder / "haproxy.log").read_text()))[-1]

    def health(self, gateway):
        with contextlib.suppress(OSError):
            return self.direct[gateway].ask("GET", "/healthz").status

    def all_are_up(self):
        wait_for(lambda: all(self.health(name) == 200 and self.haproxy_sees(name) == "UP" for name in self.gateways), "both gateways are up")

    def printed(self, line):
        return self.cluster.skep("logs", "task", check=False).stdout.count(line.encode())

    def begin(self, api, word):
        connection = api.send("POST", CALL, word.encode())
        self.addCleanup(connection.close)
        wait_for(lambda: self.printed(f"runs {word}."), f"{word} runs")
        return connection

    def test_the_largest_call_and_batch_pass(self):
        payload = os.urandom(4 << 20)
        item = {"payload_base64": base64.b64encode(bytes(24_000)).decode(), "delay_ms": 3600000}
        for name, api in self.apis.items():
            with self.subTest(name):
                self.assertTrue(api.ask("POST", CALL, b"x" + payload[1:]).body == b"x" + payload[1:])
                made = api.ok("POST", "/functions/task/spawns", {"items": [item] * 256})["items"]
                self.assertEqual([row["code"] for row in made], ["OK"] * 256)
                curl = run(["curl", "-sS", "--noproxy", "*", "--cacert", self.folder / "fullchain.pem", "-w", " %{http_version}", f"{api.url}/healthz"])
                self.assertEqual(curl.stdout, b'{"code":"OK"} 2')

    def test_events_arrive_while_their_stream_is_open(self):
        for name, api in self.apis.items():
            with self.subTest(name), api.events("/events?topics=functions") as events:
                self.assertTrue(next(iter(events))[1]["reset"])
                self.cluster.deploy_files(name, {}, command="[/bin/cat]", resources="{cpu: 50m, memory: 16Mi}")
                self.assertTrue(any(row["name"] == name for _, data in events for row in data["put"]))

    def site(self, api, path, *headers):
        """The connection and the response's head."""
        context = strict_context(str(self.folder / "fullchain.pem"))
        plain = socket.create_connection(("127.0.0.1", urllib.parse.urlsplit(api.url).port), COMMAND_SECONDS)
        secured = self.enterContext(context.wrap_socket(plain, server_hostname="127.0.0.1"))
        secured.sendall("\r\n".join([f"GET {path} HTTP/1.1", "Host: site.localhost:4443", *headers, "", ""]).encode())
        response = self.enterContext(http.client.HTTPResponse(secured))
        response.begin()
        return secured, response

    def test_a_web_function_gets_true_forwarded_headers_and_websockets(self):
        self.cluster.deploy_files("site", {"server.py": SERVER}, server="[python3, server.py]", web="{login: none}", resources="{cpu: 100m}")
        for api in self.direct.values():
            wait_for(lambda: run(["curl", "-skf", "--noproxy", "*", "-H", "Host: site.localhost", api.url]).returncode == 0, "the function is routed")
        for name, api in self.apis.items():
            with self.subTest(name):
                _, response = self.site(api, "/", *(f"{each}: forged" for each in ("X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto", "Forwarded")))
                seen = json.load(response)["headers"]
                self.assertEqual((seen["x-forwarded-for"], "forged" in seen.values()), ("127.0.0.1, 127.0.0.1", False))
                self.assertEqual((seen["host"], seen["x-forwarded-host"]), ("site.localhost:4443", "site.localhost:4443"))
                secured, response = self.site(api, "/tunnel", "Connection: Upgrade", "Upgrade: websocket", f"Sec-WebSocket-Key: {WEBSOCKET_KEY}")
                secured.sendall(b"echo")
                self.assertEqual((response.status, secured.recv(4)), (101, b"echo"))

    def test_a_failed_call_runs_once_and_a_caller_that_leaves_cancels(self):
        for name, api in self.apis.items():
            with self.subTest(name):
                answer = api.ask("POST", CALL, f"fail-{name}".encode())
                self.assertEqual((answer.status, answer.json["code"]), (502, "FAILED"))
                self.begin(api, f"wait-{name}").close()
                wait_for(lambda: self.printed(f"canceled wait-{name}."), "the call is canceled")
                self.assertEqual(self.printed(f"runs fail-{name}."), 1)

    def test_a_rolling_restart_loses_no_call(self):
        for gateway, other in (("g1", "g2"), ("g2", "g1")):
            self.cluster.kill(other, signal.SIGTERM)  # The long calls must go to `gateway`.
            held = {name: self.begin(api, f"hold-{name}-{gateway}") for name, api in self.apis.items()}
            self.cluster.restart(other)
            self.all_are_up()
            pid = self.cluster.pid(gateway)
            os.kill(pid, signal.SIGTERM)
            wait_for(lambda: self.health(gateway) is None, "its port is closed")
            for name, api in self.apis.items():
                self.assertEqual([api.ask("POST", CALL, b"x").body for _ in range(4)], [b"x"] * 4, name)
            for name, api in self.apis.items():
                self.cluster.release("task", f"hold-{name}-{gateway}")
                self.assertEqual(api.receive(held[name], "POST", CALL).body, f"hold-{name}-{gateway}".encode())
            wait_for(lambda: not pid_alive(pid), "it ends after its last call")
            self.cluster.restart(gateway)
            self.all_are_up()

    def test_the_call_of_a_killed_gateway_is_not_sent_to_the_next(self):
        self.cluster.kill("g2", signal.SIGTERM)
        held = {name: self.begin(api, f"wait-lost-{name}") for name, api in self.apis.items()}
        self.cluster.restart("g2")
        self.all_are_up()
        self.cluster.kill("g1")
        for name, connection in held.items():
            with contextlib.suppress(ConnectionError), connection.getresponse() as response:  # HAProxy may close instead.
                self.assertEqual(response.status, 502)
            wait_for(lambda: self.printed(f"canceled wait-lost-{name}."), "the call is canceled")
            self.assertEqual(self.printed(f"runs wait-lost-{name}."), 1)
        self.cluster.restart("g1")

    def test_without_a_scheduler_and_without_offline_service_the_health_checks_fail(self):
        self.cluster.skep("setting", "set", "calls.offline_for", "1s")
        self.addCleanup(self.cluster.skep, "setting", "set", "calls.offline_for", "")
        time.sleep(0.5)  # lint: allow sleep-in-test: nothing shows that the gateways have heard of it, which takes 0.1 s
        self.cluster.kill("s1")
        wait_for(lambda: all(self.haproxy_sees(name) == "DOWN" for name in self.gateways), "HAProxy takes both gateways out")
        self.assertEqual([api.receive(api.send("GET", "/healthz"), "", "").status for api in self.apis.values()], [503, 503])
        self.cluster.restart("s1")
        self.all_are_up()
