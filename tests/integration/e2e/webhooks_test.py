"""The alert webhook and the heartbeat, with mock receivers on loopback, and gateways as members."""

import glob
import http.server
import json
import os
import signal
import ssl
import threading
import unittest

from cluster import DENIED, FAILED, USAGE, Cluster, ClusterCase, run, wait_for

SECRET = "t0ken-in-the-path"


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        kind = self.path.split("/")[1]
        self.server.posts.append((kind, json.loads(self.rfile.read(int(self.headers["Content-Length"])))))
        if kind == "hangs":
            self.server.ended.wait(60)
            return
        refusal = json.dumps({"error": "content is missing", "path": self.path}, indent=1)
        status, body = {"moved": (307, self.path), "gone": (404, "no_service"), "picky": (400, refusal)}.get(kind, (200, "ok"))
        self.send_response(status)
        self.send_header("Location", "/followed")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class Receiver(http.server.ThreadingHTTPServer):
    """The first segment of a path chooses the answer."""

    def __init__(self, test, tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.posts, self.ended, self.scheme = [], threading.Event(), "https" if tls else "http"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        for cleanup in (self.server_close, self.shutdown, self.ended.set):
            test.addCleanup(cleanup)

    def url(self, kind):
        return f"{self.scheme}://127.0.0.1:{self.server_port}/{kind}/{SECRET}\n".encode()

    def bodies(self, kind):
        return [body for posted, body in list(self.posts) if posted == kind]

    def alerts(self, state):
        return [alert["alert"] for body in self.bodies("alerts") for alert in body["alerts"] if alert["state"] == state]


class WebhooksTest(ClusterCase):
    SCHEDULERS, ELECTION_TIMEOUT = 3, None

    def setUp(self):
        self.receiver = Receiver(self)

    def tearDown(self):
        for name in ("alerts", "heartbeat"):
            self.cluster.skep("webhook", "remove", "--yes", name, check=False)

    def set(self, name, kind):
        self.cluster.skep("webhook", "set", name, input=self.receiver.url(kind))

    def states(self):
        return {row["name"]: row["state"] for row in self.cluster.rows("webhook", "list")}

    def path(self, name, content=None):
        path = os.path.join(self.cluster.folder, name)
        if content is not None:
            with open(path, "wb") as f:
                f.write(content)
        return path

    def test_the_loss_of_the_leaders_machine_is_posted_and_stops_the_heartbeat(self):
        cluster, receiver = self.cluster, self.receiver
        self.set("alerts", "alerts")
        self.set("heartbeat", "heartbeat")
        wait_for(lambda: receiver.bodies("heartbeat"), "a heartbeat")
        self.assertRegex(cluster.skep("cluster", "status", "--wait").stdout, rb"\nw1 +ready\n")
        lost = ("w1", "n2", cluster.elected())
        for name in lost:
            cluster.kill(name)
        wait_for(lambda: "node_lost/n2" in receiver.alerts("began"), "the node's alert", deadline=120)
        heartbeats = len(receiver.bodies("heartbeat"))
        wait_for(lambda: "gateway_lost/w1" in receiver.alerts("began"), "the gateway's alert", deadline=120)
        self.assertEqual(len(receiver.bodies("heartbeat")), heartbeats)
        self.assertEqual(self.states(), {"alerts": "ok", "heartbeat": "withheld"})
        self.assertIn(b"degraded: gateway w1 is not connected", cluster.skep("cluster", "status").stdout)
        self.assertEqual(cluster.metric_of("skep_alert", 'kind="gateway_lost"', cluster.elected()), 1)
        for name in lost:
            cluster.restart(name)
        wait_for(lambda: {"gateway_lost/w1", "node_lost/n2"} <= set(receiver.alerts("ended")), "the ends of both alerts", deadline=150)
        wait_for(lambda: len(receiver.bodies("heartbeat")) > heartbeats, "another heartbeat")
        cluster.skep("cluster", "status", "--wait")

    def test_a_test_reports_the_answer_and_follows_no_redirect(self):
        self.fails(FAILED, "webhook", "test", says="is not set")
        self.set("alerts", "alerts")
        self.assertIn(b"HTTP 200 ok", self.cluster.skep("webhook", "test").stdout)
        self.assertIn("[dev] test from Skep", [body["text"] for body in self.receiver.bodies("alerts")])
        self.set("alerts", "gone")
        self.fails(FAILED, "webhook", "test", says="HTTP 404 no_service")
        self.set("alerts", "moved")
        self.assertNotIn(SECRET, self.fails(FAILED, "webhook", "test", says="HTTP 307, and redirects are not followed"))
        self.assertEqual(self.receiver.bodies("followed"), [])
        self.assertEqual(self.states()["alerts"], "failing")

    def test_only_an_administrator_sees_the_body(self) -> None:
        cluster = self.cluster
        token = cluster.skep("ca", "token", "--role", "user", "--name", "olga", "--grant", "operator@cluster").stdout
        cluster.skep("join", "--token-file", "-", "--name", "olga", "--context", "olga", input=token)
        cluster.skep("context", "use", "dev")
        self.set("alerts", "picky")
        self.fails(FAILED, "webhook", "test", says=r'HTTP 400: { "error": "content is missing", "path": "/\*/\*" }')
        self.fails(FAILED, "webhook", "test", "--context", "olga", says="HTTP 400; to see its body, you need access.change")
        for listing in "webhook", "alert", "audit":
            self.assertNotIn(b"content is missing", cluster.skep(listing, "list", "-o", "json").stdout)

    def test_the_receivers_certificate_is_verified(self):
        key, certificate = self.path("receiver.key"), self.path("receiver.crt")
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=receiver",
             "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", certificate]).check_returncode()
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(certificate, key)
        self.receiver = Receiver(self, tls)
        self.set("alerts", "alerts")
        self.fails(FAILED, "webhook", "test", says="certificate is not trusted")
        self.cluster.skep("webhook", "set", "alerts", "--ca", certificate, input=self.receiver.url("alerts"))
        self.cluster.skep("webhook", "test")

    def test_a_leader_stops_while_a_receiver_hangs(self):
        leader = self.cluster.elected()
        self.set("heartbeat", "hangs")
        wait_for(lambda: self.receiver.bodies("hangs"), "a heartbeat")
        self.cluster.kill(leader, signal.SIGTERM)
        self.cluster.restart(leader)
        self.cluster.skep("cluster", "status", "--wait")

    def test_the_cluster_file_sets_a_url_that_nothing_shows(self):
        cluster = self.cluster
        self.path("alerts.url", self.receiver.url("gone"))
        file = self.path("dev.yaml", b"cluster: dev\nwebhooks:\n  alerts: {url_file: alerts.url}\n")
        shown = [cluster.skep("cluster", "up", file), cluster.skep("cluster", "up", file, "--plan"), cluster.skep("webhook", "test", check=False)]
        self.path("alerts.url", self.receiver.url("alerts"))
        shown.append(cluster.skep("cluster", "up", file, "--plan", check=False))
        self.assertRegex(shown[-1].stdout, rb"change +webhook +alerts")
        cluster.skep("cluster", "up", file)
        cluster.skep("key", "rotate")
        cluster.skep("webhook", "test")
        without_ca = self.path("ca.yaml", b"cluster: dev\nwebhooks:\n  alerts: {url_file: alerts.url, ca: absent.crt}\n")
        self.fails(USAGE, "cluster", "up", without_ca, says="needs the file of the key ca")
        self.fails(USAGE, "webhook", "set", "alerts", self.receiver.url("alerts").decode().strip())
        os.remove(self.path("alerts.url"))
        cluster.skep("cluster", "up", file, "--plan")
        shown += [cluster.skep(*args) for args in (("cluster", "export"), ("webhook", "list", "-o", "json"), ("audit", "list"), ("metrics",))]
        self.assertIn(b"webhooks:\n  alerts:\n    url_file: alerts.url\n", shown[-4].stdout)
        self.assertIn(b"webhook.set", shown[-2].stdout)
        for result in shown:
            self.assertNotIn(SECRET.encode(), result.stdout + result.stderr)
        stored = run(["grep", "-rlF", "-D", "skip", SECRET, *glob.glob(f"{cluster.data}/s[0-9]")])
        self.assertEqual(stored.stdout, b"")

        self.path("dev.yaml", b"cluster: dev\nwebhooks:\n  alerts:\n    url_file: " + self.receiver.url("alerts"))
        self.assertNotIn(SECRET, self.fails(USAGE, "cluster", "up", file, says="dev.yaml:4.*not the URL"))
        self.path("dev.yaml", b"cluster: dev\nwebhooks:\n")
        cluster.skep("cluster", "up", file, "--prune")
        self.assertEqual(self.states()["alerts"], "unset")

    def test_a_developer_sets_no_url(self):
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", "dana", "--grant", "developer@cluster").stdout
        self.cluster.skep("join", "--token-file", "-", "--name", "dana", "--context", "dana", input=token)
        self.cluster.skep("context", "use", "dev")
        self.fails(DENIED, "webhook", "set", "alerts", "--context", "dana", input=self.receiver.url("alerts"), says="setting.change")
        for words in ("test",), ("remove", "--yes", "alerts"):
            self.fails(DENIED, "webhook", *words, "--context", "dana", says="setting.change")
        self.fails(DENIED, "webhook", "remove", "--yes", self.receiver.url("alerts").decode().strip(), "--context", "dana")
        self.assertNotIn(SECRET.encode(), self.cluster.skep("audit", "list").stdout)


class Restored(unittest.TestCase):
    def test_a_restored_copy_posts_nothing(self):
        live, copy = Cluster(1, 0, gvisor=False), Cluster(1, 0, gvisor=False)
        for cluster in live, copy:
            self.addCleanup(cluster.remove)
            cluster.start()
        saved = os.path.join(live.folder, "backup")
        live.skep("webhook", "set", "heartbeat", input=Receiver(self).url("heartbeat"))
        live.skep("secret", "set", "kept", "--file", "-", input=b"1")
        live.skep("backup", "create", saved)
        self.assertEqual(run(["grep", "-cF", SECRET, saved]).stdout, b"0\n")
        copy.skep("backup", "restore", saved, "--yes", "--ca", f"{live.data}/ca/ca.crt", "--cluster-key", f"{live.data}/cluster.key")
        copy.skep("setting", "set", "work.hold", "")
        self.assertIn("webhook_paused/heartbeat", [row["alert"] for row in copy.rows("alert", "list")])
        self.assertIn(b"is paused", copy.skep("webhook", "test", "heartbeat", check=False).stderr)
        self.assertEqual(copy.metric("skep_webhook_heartbeats_total"), 0)
