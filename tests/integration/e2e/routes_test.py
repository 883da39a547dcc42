"""Which function a request reaches through skep-web, who may send it, and what is recorded of it."""

import base64
import contextlib
import http.client
import json
import os
import signal
import socket
import ssl
import urllib.parse
from pathlib import Path
from unittest import mock

from cluster import COMMAND_SECONDS, DENIED, FAILED, USAGE, ClusterCase, run, wait_for
from web import Answer

ECHO = """
import os

def handle(payload, context):
    return {"function": os.environ["SKEP_FUNCTION"], "path": context.http.path, "headers": dict(context.http.headers)}
"""


def stored_ports(manager):
    """The ports of the sockets that a daemon gives to its service manager until it is ready."""
    ports, text = [], b""
    while text != b"READY=1":
        text, fds, _, _ = socket.recv_fds(manager, 256, 1)
        for fd in fds:
            with socket.socket(fileno=fd) as stored:
                ports.append(stored.getsockname()[1])
    return ports


class RoutesCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls):
        cls.folder = Path(cls.cluster.folder)
        cls.web = json.loads((cls.folder / "config/web.json").read_text())
        cls.port = urllib.parse.urlsplit(cls.web["url"]).port
        cls.config = Path(cls.cluster.data, "w1/config.yaml")
        cls.first_config = cls.config.read_text()
        cls.cluster.skep("namespace", "create", "shop")

    @classmethod
    def tearDownClass(cls):
        cls.cluster.kill("w1", signal.SIGTERM)  # What it has leaked is in its log, which the stop reads first.
        super().tearDownClass()

    @classmethod
    def deploy(cls, name, web, **options):
        return cls.cluster.deploy_python(name, ECHO, web=web, resources="{cpu: 100m, memory: 64Mi}", **options)

    @classmethod
    def configure(cls, http="", functions="", more=""):
        """Restarts skep-web with these keys, each followed by a comma, added to its sections."""
        cls.cluster.kill("w1", signal.SIGTERM)
        cls.config.write_text(cls.first_config.replace("http: {", "http: {" + http).replace("functions: {", "functions: {" + functions) + more)
        cls.cluster.restart("w1")

        def healthy():
            with contextlib.suppress(OSError):
                return cls.get("localhost", "/healthz").status == 200

        wait_for(healthy, "skep-web has its routes")

    @classmethod
    def certificate(cls, *names, days=90):
        """A self-signed certificate and its key."""
        chain, key = (cls.folder / f"{names[0].lstrip('*.')}.{days}.{kind}" for kind in ("crt", "key"))
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test", "-days", days,
             "-addext", "subjectAltName=" + ",".join(f"DNS:{name}" for name in names), "-out", chain, "-keyout", key]).check_returncode()
        return chain, key

    @classmethod
    def get(cls, host, path="/", token=None, trust=None, method="GET", body=None, **headers):
        """Over HTTPS. trust: the file that must verify the certificate for this host."""
        context = ssl.create_default_context(cafile=trust)
        if trust is None:
            context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        headers = {name.replace("_", "-"): value for name, value in headers.items()} | ({"Authorization": f"Bearer {token}"} if token else {})
        with contextlib.closing(http.client.HTTPConnection(host, cls.port)) as connection:
            connection.sock = context.wrap_socket(socket.create_connection(("127.0.0.1", cls.port), COMMAND_SECONDS), server_hostname=host)
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())

    @classmethod
    def plain(cls, url, **headers):
        parts = urllib.parse.urlsplit(url)
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", parts.port, timeout=COMMAND_SECONDS)) as connection:
            connection.request("GET", parts._replace(scheme="", netloc="").geturl(), headers={"Host": parts.netloc, **headers})
            response = connection.getresponse()
            return Answer(response.status, response.headers, response.read())

    def shown(self, host, trust):
        """Waits until skep-web shows a certificate that the file verifies, and returns the answer."""
        def answer():
            with contextlib.suppress(ssl.SSLCertVerificationError):
                return self.get(host, trust=trust)

        return wait_for(answer, f"the certificate of {host}")

    def token(self, name, role, scope):
        return self.cluster.skep("token", "create", name, "--role", role, "--in", scope).stdout.decode().strip()

    def user(self, name, grant):
        """Returns the arguments with which skep acts as that user."""
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", name, "--grant", grant).stdout
        self.cluster.skep("join", "--token-file", "-", "--name", name, "--context", name, input=token)
        self.cluster.skep("context", "use", "dev")
        return "--context", name


class Routes(RoutesCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        cls.printed = cls.deploy("closed", "{}").stdout.decode()
        cls.deploy("shop/site", "{login: none, hosts: [www.shop.test, api.shop.test]}")
        cls.deploy("shop/cart", "{hosts: [www.shop.test], paths: [/cart]}")
        cls.cluster.skep("domain", "add", "*.shop.test", "--in", "shop")
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
            manager.bind("")
            manager.settimeout(COMMAND_SECONDS)
            with mock.patch.dict(cls.cluster.environ, FDSTORE="1", NOTIFY_SOCKET="@" + manager.getsockname()[1:].decode()):
                cls.configure(http="certificate: {}, key: {}, ".format(*cls.certificate("api.shop.test")), functions="access_log: yes, ",
                              more=f'acme: {{webroot: {cls.folder}, listen: "127.0.0.1:0"}}\n')
            cls.stored_ports = stored_ports(manager)

    def test_the_service_manager_holds_only_the_https_socket(self):
        """It has room for one socket, which the listeners for ACME and for plain HTTP must not take."""
        self.assertEqual(self.stored_ports, [self.port])

    def test_a_function_needs_a_token_of_its_namespace_and_never_sees_it(self):
        own, foreign = self.token("own", "invoker", "default"), self.token("foreign", "invoker", "shop")
        self.assertEqual([self.get("closed.localhost", token=t).status for t in (None, "skep_" + "0" * 64, foreign)], [401, 401, 403])
        basic = "Basic " + base64.b64encode(f"me:{own}".encode()).decode()
        for headers in ({"token": own}, {"Authorization": basic}, {"Skep_Token": own, "Authorization": "App 1"}):
            seen = self.get("closed.localhost", **headers).json["headers"]
            self.assertEqual(seen.get("authorization"), "App 1" if "Skep_Token" in headers else None)
            self.assertNotIn(own, str(seen))
        self.assertEqual(self.get("closed.localhost", Authorization=basic, Origin="https://site--shop.localhost").status, 403)

    def test_a_stranger_cannot_tell_whether_a_function_exists(self):
        def answer(host, path, token, **more):
            got = self.get(f"{host}.localhost", path, token, **more)
            return got.status, got.json, got.headers.get_all("WWW-Authenticate")

        for token, status in ((None, 401), ("skep_" + "0" * 64, 401), (self.token("stranger", "invoker", "default"), 404)):
            for more in ({}, {"method": "POST", "body": b"x"}):
                real = answer("cart--shop", "/cart", token, **more)
                self.assertEqual(real[0], status)
                self.assertNotIn("shop", str(real))
                for host, path in (("cart--shop", "/"), ("cart--shop", "/cart/../x"), ("cars--shop", "/cart"), ("a-b---0123", "/")):
                    self.assertEqual(answer(host, path, token, **more), real)
        self.assertEqual([answer("cart--shop", path, self.web["token"])[0] for path in ("/cart", "/", "/cart/../x")], [200, 404, 404])

    def test_the_printed_url_opens_only_its_function(self):
        url = self.printed.partition("url: ")[2].split()[0]
        self.assertRegex(url, r"^http://closed\.localhost:\d+/\?skep_key=")
        self.assertIn(url, self.cluster.skep("function", "show", "closed").stdout.decode())
        self.assertEqual(self.plain(url).json["function"], "closed")
        self.assertEqual(self.plain(url.replace("closed", "cart--shop").replace("/?", "/cart?")).status, 401)
        self.assertEqual(self.plain(self.cluster.rows("function", "show", "closed")[0]["url"]).status, 401)

    def test_the_longest_path_of_a_host_wins(self):
        for path, function in (("/", "shop/site"), ("/carts", "shop/site"), ("/cart/7", "shop/cart")):
            self.assertEqual(self.get("WWW.shop.test", path, self.web["token"]).json["function"], function)
        self.assertEqual(self.get("www.shop.test", "/cart/%2e%2e/admin", self.web["token"]).status, 400)
        self.assertEqual([self.get(host).status for host in ("www.shop.test", "other.shop.test", "nobody.localhost")], [200, 404, 404])
        self.assertIn(b"shop/cart already serves", self.cluster.deploy_files(
            "shop/twin", {}, check=False, server="[/bin/true]", web="{hosts: [www.shop.test], paths: [/cart/]}").stderr)

    def test_a_host_is_the_apis_or_a_functions(self):
        self.assertEqual(self.get("www.shop.test", "/api/v1/functions", self.web["token"]).json["function"], "shop/site")
        for host in ("localhost", "api.shop.test", "unknown.test"):
            self.assertIn("items", self.get(host, "/api/v1/functions", self.web["token"]).json)
        self.assertIn(b"api.shop.test is not served: skep-web w1 has it as a name of the API", self.cluster.skep("why", "shop/site").stdout)
        self.assertEqual(self.get("localhost", "/api/v1/functions", "public:shop").status, 401)
        port = urllib.parse.urlsplit(self.cluster.rows("function", "show", "closed")[0]["url"]).port
        self.assertEqual(self.plain(f"http://localhost:{port}/api/v1/openapi.json").status, 404)

    def test_only_an_owner_publishes(self):
        site, dana, olga = self.folder / "code/shop/site", self.user("dana", "developer@shop"), self.user("olga", "owner@shop")
        self.assertRegex(self.cluster.skep("deploy", site, "--plan", *dana).stderr.decode(), "would be denied: .*function.publish")
        self.assertEqual(self.cluster.rows("deploy", site, "--plan", *olga)[0]["denied"], "")
        self.fails(DENIED, "deploy", site, *dana, says="function.publish")
        self.cluster.skep("deploy", "--no-trial", site, *olga)

    def test_a_domain_has_its_certificate_and_an_alert_before_that_expires(self):
        def add(files):
            return "domain", "add", "www.shop.test", "--certificate", files[0], "--key", files[1]

        def alerts():
            return [row for row in self.cluster.rows("alerts", check=False) if row["kind"] == "certificate_expires"]

        old, new, owner = self.certificate("www.shop.test", days=3), self.certificate("www.shop.test"), self.user("omar", "owner@shop")
        self.fails(USAGE, *add(self.certificate("other.test")), "--in", "shop", says="does not have www.shop.test")
        self.fails(USAGE, *add((old[0], new[1])), "--in", "shop", says="key")
        self.fails(FAILED, *add(old), says="belongs to namespace shop")
        self.fails(DENIED, *add(old), "--in", "shop", *owner)
        self.cluster.skep(*add(old), "--in", "shop")
        self.assertEqual(self.shown("www.shop.test", old[0]).status, 200)
        outdated = ssl.create_default_context(cafile=old[0])
        outdated.maximum_version = ssl.TLSVersion.TLSv1_2
        with socket.create_connection(("127.0.0.1", self.port), COMMAND_SECONDS) as plain, self.assertRaisesRegex(ssl.SSLError, "PROTOCOL_VERSION"):
            outdated.wrap_socket(plain, server_hostname="www.shop.test")
        wait_for(alerts, "the alert")
        self.cluster.skep(*add(new), *owner)
        self.shown("www.shop.test", new[0])
        wait_for(lambda: not alerts(), "the alert's end")
        secret = new[1].read_bytes().splitlines()[1]
        self.assertEqual([path for path in Path(self.cluster.data).glob("[sw]1/**/*") if path.is_file() and secret in path.read_bytes()], [])

    def test_a_restarted_gateway_shows_no_other_certificate_before_it_knows_the_domains(self):
        def listens():
            with contextlib.suppress(ConnectionRefusedError):
                return socket.create_connection(("127.0.0.1", self.port), 1)

        chain, key = self.certificate("early.test")
        self.cluster.skep("domain", "add", "early.test", "--certificate", chain, "--key", key)
        self.cluster.kill("w1")
        os.kill(self.cluster.pid("s1"), signal.SIGSTOP)
        try:
            self.cluster.restart("w1")
            secure = ssl.create_default_context(cafile=chain).wrap_socket(wait_for(listens, "skep-web listens"), server_hostname="early.test",
                                                                          do_handshake_on_connect=False)
            self.addCleanup(secure.close)
            self.assertRaises(TimeoutError, secure.do_handshake)
        finally:
            os.kill(self.cluster.pid("s1"), signal.SIGCONT)
        self.shown("early.test", chain)

    def test_the_clusters_ca_signs_a_domain_without_a_certificate(self):
        self.cluster.skep("domain", "add", "bare.test", "--in", "shop")
        self.assertEqual(self.shown("bare.test", self.web["ca"]).status, 404)
        self.deploy("shop/eager", "{hosts: [eager.test]}")
        self.assertRaises(ssl.SSLCertVerificationError, self.get, "eager.test", trust=self.web["ca"])

    def test_a_job_renews_a_certificate_through_the_api(self):
        def put(body, token=None):
            return self.get("localhost", path, token or self.web["token"], method="PUT", body=json.dumps(body)).status

        domain = "a" * 40 + "." + "b" * 40 + ".test"
        path, (chain, key) = f"/api/v1/domains/%2A.{domain}", self.certificate(f"*.{domain}")
        renewal, job = {"certificate": chain.read_text(), "key": key.read_text()}, self.token("job", "owner", "shop")
        self.assertEqual([put({"namespace": "shop"}, job), put({"namespace": "shop"})], [403, 200])
        for bad in ({"certificate": "", "key": ""}, {"certificate": renewal["certificate"]}, {"key": 1}, {"chain": "x"}, {"key": "x" * 100_000}):
            self.assertEqual(put(bad, job), 400)
        self.assertEqual([put(renewal, self.token("other", "owner", "default")), put(renewal, job)], [403, 200])
        self.shown(f"www.{domain}", chain)
        self.assertEqual([self.get("localhost", path, token, method="DELETE").status for token in (job, self.web["token"], self.web["token"])],
                         [403, 200, 404])

    def test_a_page_may_end_at_the_longest_domain(self):
        longest = ".".join(["0" * 62] * 3 + ["0" * 59, "test"])
        for domain in longest, "last.test":
            self.cluster.skep("domain", "add", domain)
        page = self.get("localhost", f"/api/v1/domains?after={longest}", self.web["token"])
        self.assertEqual((len(longest), page.status), (253, 200))
        self.assertIn("last.test", [row["name"] for row in page.json["items"]])

    def test_requests_are_counted_and_logged(self):
        self.deploy("counted", "{}")
        for token in (None, self.web["token"], self.web["token"]):
            self.get("counted.localhost", "/page?password=hunter2", token)
        wait_for(lambda: [self.cluster.metric_of("skep_function_http_requests_total", f'function="counted",status="{status}"')
                          for status in (200, 401)] == [2, 1], "the counts")
        self.assertEqual(self.cluster.metric_of("skep_function_http_latency_seconds_count", 'function="counted"'), 3)
        steps = self.get("localhost", "/api/v1/recent?function=counted", self.web["token"]).json["items"]
        self.assertEqual(sum(step["http_2xx"] for step in steps), 2)
        self.assertRegex(self.cluster.log("w1"), r"function=counted .*status=401 .*path=/page\n")
        self.assertNotIn("hunter2", self.cluster.log("w1"))
