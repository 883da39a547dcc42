"""A gateway without a domain: the ports of web functions, and the names that the cluster's CA signs for the gateway."""

import contextlib
import http.client
import json
import os
import re
import signal
import socket
import ssl
import urllib.parse

import browser
from cluster import COMMAND_SECONDS, USAGE, free_ports, run, wait_for
from laptop import Laptop
from routes_test import RoutesCase
from web import Answer
from web_apps import WebSocket

SERVER = """
import http.server, json, os

class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self):
        if self.headers["upgrade"]:
            self.wfile.write(b"HTTP/1.1 101 OK\\r\\nConnection: upgrade\\r\\nUpgrade: websocket\\r\\n\\r\\n\\x82\\x02hi")
            self.close_connection = True
            return self.rfile.read(1)
        body = json.dumps({"function": os.environ["SKEP_FUNCTION"], "cookie": self.headers["cookie"]}).encode()
        self.send_response(200)
        self.send_header("Set-Cookie", f"session={os.environ['SKEP_FUNCTION']}; HttpOnly")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

http.server.ThreadingHTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""
ONE_FILE = """
import skep

app = skep.App("single")

@app.function()
@skep.wsgi_app()
def page():
    return lambda environ, start: (start("200 OK", []), [b"single"])[1]
"""


class Ports(RoutesCase):
    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        super().prepare()
        cls.isolated = [name for _, name in socket.if_nameindex()] == ["lo"] and os.geteuid() == 0
        cls.first_config = re.sub(r"(?m)^functions:.*\n", "", cls.first_config)
        if cls.isolated:
            cls.first_config = cls.first_config.replace('http: {listen: "127.0.0.1', 'http: {listen: "0.0.0.0')
        else:
            first = 20000 + free_ports(1)[0] % 100 * 100
            cls.cluster.skep("setting", "set", "functions.ports", f"{first}-{first + 99}")
        cls.configure()
        cls.closed, cls.open = cls.serve("closed"), cls.serve("shop/open", "{login: none}")

    @classmethod
    def serve(cls, name, web="{}"):
        """Deploys the server, and returns its port."""
        done = cls.cluster.deploy_files(name, {"app.py": SERVER}, server="[python3, app.py]", web=web, resources="{cpu: 100m, memory: 64Mi}",
                                        scaling="{idle: 10m}")
        assert b"URL" not in done.stderr, done.stderr
        return int(re.search(rb"url: https://[^/]+:(\d+)/\n", done.stdout)[1])

    def connect(self, port, host="127.0.0.1"):
        context = ssl.create_default_context(cafile=self.web["ca"])
        return context.wrap_socket(socket.create_connection(("127.0.0.1", port), COMMAND_SECONDS), server_hostname=host)

    def visit(self, port, path="/", token=None, **headers):
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port)) as connection:
            connection.sock = self.connect(port)
            connection.request("GET", path, headers=headers | ({"Authorization": f"Bearer {token}"} if token else {}))
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())

    def opens(self, port, host="127.0.0.1"):
        with contextlib.suppress(OSError), self.connect(port, host):
            return True
        return False

    def port_of(self, name):
        return urllib.parse.urlsplit(wait_for(lambda: self.cluster.rows("function", "show", name)[0]["url"], f"{name} has a URL")).port

    def why(self, name):
        return self.cluster.skep("why", name).stdout.decode()

    def test_a_port_serves_its_function_and_never_the_api(self):
        token = self.web["token"]
        self.assertEqual(self.visit(self.closed).status, 401)
        for path in ("/", "/healthz", "/api/v1/functions"):
            self.assertEqual(self.visit(self.closed, path, token, Host=f"localhost:{self.port}").json["function"], "closed")
        self.assertEqual(self.visit(self.open).json["function"], "shop/open")
        self.assertEqual(self.visit(self.port, "/healthz", Host=f"127.0.0.1:{self.open}").status, 200)
        site = type("Site", (), {"host": "127.0.0.1", "connect": lambda _: self.connect(self.open)})()
        with WebSocket(site) as tunnel:
            self.assertEqual(tunnel.frame()[1], b"hi")

    def test_a_function_gets_no_session_cookie_of_another(self):
        answers = self.visit(self.closed, token=self.web["token"]), self.visit(self.open)
        jar = "; ".join(answer.headers["set-cookie"].partition(";")[0] for answer in answers)
        self.assertEqual(self.visit(self.open, Cookie=jar).json["cookie"], "session=shop/open")

    def test_a_browser_logs_in_to_a_port_and_keeps_sessions_apart(self):
        if not browser.installed():
            self.skipTest("no Chromium")
        with contextlib.closing(browser.Browser(str(self.folder / "browser"))) as b:
            for url, name in 2 * [(f"https://any:{self.web['token']}@127.0.0.1:{self.closed}/", "closed"), (f"https://127.0.0.1:{self.open}/", "shop/open")]:
                b.open(url)
                b.shows("body", f'"function": "{name}"')
            self.assertEqual(json.loads(b.text("body"))["cookie"], "session=shop/open")

    def test_the_url_has_the_host_by_which_the_user_came(self):
        laptop = Laptop(self.folder / "laptop").log_in({**self.web, "url": f"https://localhost:{self.port}"})
        deployed = laptop.skep("deploy", self.folder / "code/closed", "--no-wait").stdout.decode()
        self.assertIn(f"url: https://localhost:{self.closed}/\n", deployed)
        (laptop.folder / "single.py").write_text(ONE_FILE)
        port = int(re.search(rb"url: https://localhost:(\d+)/\n", laptop.skep("deploy", laptop.folder / "single.py").stdout)[1])
        self.assertEqual(self.visit(port, token=self.web["token"]).body, b"single")
        self.assertEqual(self.get("w1", "/api/v1/functions/closed", self.web["token"]).json["url"], f"https://w1:{self.closed}/")

    def test_a_port_of_another_program_is_skipped_or_explained(self):
        last = self.serve("last")
        with socket.create_server(("127.0.0.1", last + 1)):
            self.assertEqual(self.serve("next"), last + 2)
        self.cluster.skep("function", "delete", "last", "--yes")
        wait_for(lambda: not self.opens(last), "the port is closed")
        self.cluster.kill("w1", signal.SIGTERM)
        with socket.create_server(("127.0.0.1", self.closed)):
            self.cluster.restart("w1")
            wait_for(lambda: f"cannot open the port {self.closed} of closed" in self.why("closed"), "skep why names the port")
            self.assertIn(b"cannot open the port", self.cluster.skep("deploy", self.folder / "code/closed", "--no-trial").stderr)
            wait_for(lambda: b"url_unavailable" in self.cluster.skep("alerts", check=False).stdout, "the alert")
            self.assertEqual(self.visit(self.open).status, 200)
        wait_for(lambda: self.opens(self.closed), "the port is open again")

    def test_a_domain_replaces_the_ports_and_gets_a_certificate(self):
        self.cluster.skep("setting", "set", "functions.domain", "fn.test")
        self.assertEqual(self.shown("open--shop.fn.test", self.web["ca"]).status, 200)
        self.assertFalse(self.opens(self.open))
        self.cluster.skep("setting", "set", "functions.domain", "")
        wait_for(lambda: self.opens(self.open) and not self.opens(self.port, "open--shop.fn.test"), "the port is back, and the name is gone")

    def test_a_name_of_web_yaml_needs_the_setting(self):
        self.addCleanup(self.configure)
        self.addCleanup(self.cluster.skep, "setting", "set", "gateways.names", "")
        self.configure(more="functions: {domain: own.test}\n")
        wait_for(lambda: "skep setting set gateways.names '*.own.test'" in self.why("closed"), "skep why has the command")
        self.assertFalse(self.opens(self.port, "closed.own.test"))
        self.fails(USAGE, "setting", "set", "gateways.names", "https://own.test", says="gateways.names")
        self.cluster.skep("setting", "set", "gateways.names", "*.own.test")
        self.assertEqual(self.shown("closed.own.test", self.web["ca"]).status, 401)
        wait_for(lambda: "gateways.names" not in self.why("closed"), "skep why is content")

    def test_a_new_address_gets_a_certificate(self):
        if not self.isolated:
            self.skipTest("needs a network namespace of its own")
        for address in ("10.9.8.7", "10.9.8.6"):
            self.assertFalse(self.opens(self.port, address))
            run(["ip", "address", "add", f"{address}/32", "dev", "lo"]).check_returncode()
            try:
                wait_for(lambda: self.cluster.rows("function", "show", "closed")[0]["url"] == f"https://{address}:{self.closed}/", "the URL")
                self.assertTrue(self.opens(self.closed, address))
                Laptop(self.folder / address).log_in({**self.web, "url": f"https://{address}:{self.port}"})
            finally:
                run(["ip", "address", "del", f"{address}/32", "dev", "lo"]).check_returncode()

    def test_a_private_namespace_is_told_what_to_set(self):
        self.cluster.skep("namespace", "create", "ward", "--private", "--owner", self.cluster.rows("whoami")[0]["user"])
        self.assertRegex(self.deploy("ward/chart", "{}").stderr, rb"no URL: .*private namespace.*skep setting set functions.domain")

    def test_the_port_outlasts_the_leader(self):
        self.cluster.transfer(self.cluster.followers()[0])
        self.assertEqual(self.port_of("closed"), self.closed)
        wait_for(lambda: self.visit(self.open).status == 200, "the function is warm")
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gateways"] == "w1", "the node reaches the gateway")
        self.assertEqual(self.visit(self.open).status, 200)
        for name in ("s1", "s2", "s3"):
            self.cluster.kill(name)
        try:
            wait_for(lambda: self.visit(self.open).status == 200, "an answer without a leader")
            self.cluster.kill("w1", signal.SIGTERM)
            self.cluster.restart("w1")
            wait_for(lambda: self.opens(self.port, "localhost"), "the gateway listens")
            with self.connect(self.port) as tls:
                self.assertIn(("DNS", "w1.local"), tls.getpeercert()["subjectAltName"])
        finally:
            for name in ("s1", "s2", "s3"):
                self.cluster.restart(name)
        wait_for(lambda: self.opens(self.closed), "the port is open again")
