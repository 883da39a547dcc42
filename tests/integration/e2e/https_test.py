"""skep with SKEP_URL and a token, on a machine that has no context and reaches only nginx, which has the manual's configuration."""

import contextlib
import http.client
import json
import os
import pathlib
import re
import signal
import subprocess
import unittest
import urllib.parse

from cluster import BIN, COMMAND_SECONDS, DENIED, DONE, FAILED, HOLD, UNKNOWN, USAGE, ClusterCase, free_ports, run, spawn, wait_for
from line import Line
from proxies_test import NGINX, SAMPLES, UNPACKED
from web import Api, strict_context

MIB = 1 << 20
CODE = HOLD + """
import os

def items():
    for i in range(200):
        yield bytes([i]) * 10_000

def handle(payload, context):
    word = payload[:20].decode(errors="replace")
    if word.startswith(("say", "hold")):
        print(f"runs {word}.", flush=True)
    if word.startswith("hold"):
        hold(word)
    return items() if word == "items" else f"VERSION {os.environ['DB']}".encode() if word == "who" else payload
"""
MANIFEST = """name: cart
runtime: python
handler: main.py:handle
secrets: [{name: db, env: DB}]
scaling: {min: 1, max: 1, concurrency: 16}
resources: {cpu: 100m, memory: 256Mi}
"""
# Beside the sample's location: a prefix with nginx's own limit of bodies, and what is not skep-web.
OTHERS = """
    location /small/ { client_max_body_size 1m; proxy_pass https://skep/; proxy_ssl_protocols TLSv1.3; }
    location /moved/ { return 307 https://127.0.0.1/api/v1/messages/query; }
    location /page/ { return 200 "<html>Sign in</html>"; }
    location / {"""


@unittest.skipUnless(os.path.exists(f"{UNPACKED}/nginx"), "no nginx and HAProxy")
class Https(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        cls.folder = folder = pathlib.Path(cluster.folder, "https")
        folder.mkdir()
        cls.web = web = json.loads(pathlib.Path(cluster.contexts).with_name("web.json").read_text())
        config = pathlib.Path(cluster.data, "w1/config.yaml")
        config.write_text(config.read_text().replace("http: {", "http: {proxies: [127.0.0.1], "))
        cls.restart_gateway(signal.SIGTERM)
        run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=proxy", "-addext",
             "subjectAltName=IP:127.0.0.1", "-keyout", folder / "privkey.pem", "-out", folder / "fullchain.pem"]).check_returncode()
        (folder / "ca.crt").write_text(pathlib.Path(web["ca"]).read_text())
        (port,) = free_ports(1)
        text = (SAMPLES / "nginx.conf").read_text().replace("listen 443", f"listen 127.0.0.1:{port}").replace("/etc/skep/proxy", str(folder))
        text = re.sub(r".*10\.0\.0\.2.*\n", "", text).replace("10.0.0.1:8443", urllib.parse.urlsplit(web["url"]).netloc)
        (folder / "nginx.conf").write_text(text.replace("\n    location / {", OTHERS))
        temporary = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (folder / "main.conf").write_text(NGINX.format(folder=folder, temporary=temporary).replace("1ms", "60s"))
        cls.started = contextlib.ExitStack()
        cls.addClassCleanup(cls.started.close)
        with open(folder / "nginx.log", "wb") as log:
            nginx = spawn([f"{UNPACKED}/nginx", "-p", folder, "-e", "stderr", "-c", "main.conf"], stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        cls.started.callback(nginx.wait)
        cls.started.callback(nginx.terminate)
        wait_for((folder / "nginx.pid").exists, "nginx listens")
        cls.line = Line(port)
        cls.started.callback(cls.line.close)

        for name in ("shop", "bank"):
            cluster.skep("namespace", "create", name)
        cls.token = cluster.rows("token", "create", "ci", "--role", "developer", "--in", "shop")[0]["token"]
        cls.ci("secret", "set", "shop/db", "--file", "-", input=b"hunter2")
        cls.ci("deploy", cls.project("cart", "one"), "--in", "shop")

    @classmethod
    def tearDownClass(cls):
        cls.started.close()
        super().tearDownClass()

    @classmethod
    def restart_gateway(cls, number):
        cls.cluster.kill("w1", number)
        cls.cluster.restart("w1")

    @classmethod
    def project(cls, name, version="", manifest=MANIFEST, mib=0):
        folder = cls.folder / name
        folder.mkdir(exist_ok=True)
        (folder / "skep.yaml").write_text(manifest)
        (folder / "main.py").write_text(CODE.replace("VERSION", version))
        for number in range(8):  # One large file would become a layer.
            (folder / f"data{number}").write_bytes(os.urandom(mib * MIB // 8))
        return folder

    @classmethod
    def command(cls, args, variables):
        sanitizers = {name: value for name, value in os.environ.items() if name.endswith("SAN_OPTIONS")}
        return {"args": [*cls.line.enter, os.path.join(BIN, "skep"), *args],
                "env": {**sanitizers, "PATH": os.environ["PATH"], "HOME": str(cls.folder), "SKEP_URL": "https://127.0.0.1", "SKEP_TOKEN": cls.token,
                        "SKEP_CA": str(cls.folder / "fullchain.pem"), **variables}}

    @classmethod
    def ci(cls, *args, code=DONE, says="", input=b"", **variables):
        result = run(**cls.command(args, variables), input=input)
        assert result.returncode == code and says.encode() in result.stderr, f"{args}: {result.returncode}: {result.stderr.decode()[-2000:]}"
        assert cls.token.encode() not in result.stdout + result.stderr
        return result

    def start(self, *args, stdout=subprocess.PIPE):
        process = self.enterContext(spawn(**self.command(args, {}), stdin=subprocess.DEVNULL, stdout=stdout, stderr=subprocess.PIPE))
        self.addCleanup(process.kill)
        return process

    def printed(self, word):
        return self.ci("logs", "shop/cart").stdout.count(f"runs {word}.".encode())

    def test_a_developer_deploys_calls_reads_logs_and_rolls_back(self):
        self.ci("deploy", self.project("cart", "two"), "--in", "shop", says="uploaded 1 chunk")
        self.assertEqual(self.ci("call", "shop/cart", "--data", "who").stdout, b"two hunter2")
        self.ci("call", "shop/cart", "--data", "say-one")
        wait_for(lambda: self.printed("say-one"), "the log has the line")
        self.ci("function", "rollback", "shop/cart")
        self.assertEqual(self.ci("call", "shop/cart", "--data", "who").stdout, b"one hunter2")
        self.assertIn(b"healthy", self.ci("cluster", "status").stdout)
        records = self.cluster.rows("audit", "list", "--user", "token.ci")
        self.assertLessEqual({"function.deploy", "secret.set", "function.rollback", "logs"}, {row["action"] for row in records})

    def test_the_audit_log_has_the_address_behind_the_proxies(self):
        # The other tests poll this log as token.ci, and the audit log only counts a user's reads beyond eight a minute.
        token = self.cluster.rows("token", "create", "reader", "--role", "developer", "--in", "shop")[0]["token"]
        api = Api(self.web["url"], token, self.web["ca"])
        read = api.ask("GET", "/api/v1/namespaces/shop/functions/cart/logs", X_Forwarded_For="forged, 192.0.2.7, 127.0.0.1")
        self.assertEqual(read.status, 200, read.body)
        wait_for(lambda: "192.0.2.7" in [row["address"] for row in self.cluster.rows("audit", "list", "--user", "token.reader")], "the read is recorded")

    def test_the_token_does_nothing_in_another_namespace(self):
        self.cluster.deploy_files("vault", {}, command="[/bin/cat]")
        self.cluster.skep("deploy", os.path.join(self.cluster.folder, "code/vault"), "--in", "bank", "--at-once")
        for space, name in (("bank", "bank/vault"), ("default", "vault")):
            denied = self.ci("deploy", self.project("other"), "--in", space, code=DENIED, says="token ci, developer in shop, lacks")
            self.assertNotIn(b"uploaded", denied.stderr)
            self.ci("secret", "set", name, "--file", "-", input=b"x", code=DENIED)
            for words in ("call", "spawn", "logs", "function rollback", "function show", "function delete --yes"):
                self.ci(*words.split(), name, code=DENIED)
        self.ci("deploy", self.project("other"), code=DENIED, says="write shop/NAME, or deploy with --in shop")
        self.ci("call", "cart", code=DENIED, says="write shop/NAME")
        self.ci("why", "cart", code=FAILED, says="did you mean shop/cart")
        self.assertNotIn(b"bank", self.ci("why", "vault", code=FAILED).stderr)
        self.assertNotIn(b"shop/NAME", self.ci("call", "bank/vault", code=DENIED).stderr)
        self.assertNotIn(b"vault", self.ci("function", "list").stdout)
        self.ci("node", "drain", "n1", code=DENIED)
        self.ci("access", "grant", "eve", "owner", "--in", "shop", code=DENIED, says="tokens cannot have")
        self.ci("backup", "create", "b", code=DENIED, says="needs a user's certificate")

    def test_streams_large_payloads_and_many_spawns_pass(self):
        self.assertTrue(self.ci("call", "shop/cart", "--data", "items").stdout == b"".join(bytes([i]) * 10_000 for i in range(200)))
        payload = b"x" + os.urandom(5 * MIB)
        self.assertTrue(self.ci("spawn", "shop/cart", "-", "--wait", input=payload).stdout == payload)
        lines = b"".join(b"line %d\n" % i for i in range(300))
        self.assertEqual(self.ci("spawn", "shop/cart", "--each", "--wait", input=lines).stdout, lines)

    def test_an_interrupted_upload_resumes(self):
        mib, manifest = 24, "name: shop/big\ncommand: [/bin/cat]\n"
        self.line.count_anew((12 * MIB, self.line.cut), (22 * MIB, lambda: self.restart_gateway(signal.SIGKILL)))
        self.ci("deploy", self.project("big", manifest=manifest, mib=mib), "--at-once")
        self.assertLess(self.line.uploaded, (mib + 10) * MIB)  # Each failure costs the 4 MiB in flight.

        folder, first = self.project("big", manifest=manifest, mib=12), []
        self.line.count_anew((9 * MIB, lambda: first[0].kill()))
        first.append(self.start("deploy", folder, "--at-once"))
        self.assertEqual(first[0].wait(COMMAND_SECONDS), -signal.SIGKILL)
        self.line.count_anew()
        self.ci("deploy", folder, "--at-once")
        self.assertLess(self.line.uploaded, 8 * MIB)

    def test_a_large_request_that_waits_does_not_hold_up_uploads(self):
        later = self.ci("spawn", "shop/cart", "--data", "x", "--delay", "1h").stdout.decode().strip()
        address = urllib.parse.urlsplit(self.web["url"]).netloc
        waiting = self.enterContext(contextlib.closing(http.client.HTTPSConnection(address, context=strict_context(self.web["ca"]))))
        body = json.dumps({"invocation": later, "wait_ms": 3_600_000}).ljust(8 * MIB)
        waiting.request("POST", "/api/v1/messages/outcome_query", body, {"Authorization": f"Bearer {self.token}"})
        self.ci("deploy", self.project("beside", manifest="name: shop/beside\ncommand: [/bin/cat]\n", mib=1), "--at-once")
        self.ci("cancel", later)
        self.assertGreater(json.load(waiting.getresponse())["result_code"], 0)  # It has waited until the cancel.

    def test_a_followed_log_outlasts_the_gateway_and_the_leader(self):
        followed = self.folder / "followed"
        with open(followed, "wb") as out:
            self.start("logs", "shop/cart", "--follow", stdout=out)
        steps = {"begin": lambda: None, "cut": self.line.cut, "stop": lambda: self.restart_gateway(signal.SIGTERM),
                 "transfer": lambda: self.cluster.transfer(self.cluster.followers()[0])}
        for name, step in steps.items():
            step()
            self.ci("call", "shop/cart", "--data", f"say-{name}")
            wait_for(lambda: f"runs say-{name}." in followed.read_text(), f"the line after {name}")
        self.assertEqual([followed.read_text().count(f"runs say-{name}.") for name in steps], [1] * len(steps))

    def test_a_call_whose_answer_is_lost_is_unknown_and_runs_once(self):
        for word, lose in (("hold-cut", self.line.cut), ("hold-kill", lambda: self.restart_gateway(signal.SIGKILL))):
            call = self.start("call", "shop/cart", "--data", word)
            wait_for(lambda: self.printed(word), "the call runs")
            lose()
            self.assertEqual(call.wait(COMMAND_SECONDS), UNKNOWN, call.stderr.read())
            self.assertEqual(self.printed(word), 1)
            self.cluster.release("shop/cart", word)

    def test_what_is_in_the_way_is_named(self):
        small = {"SKEP_URL": "https://127.0.0.1/small/"}
        self.ci("deploy", self.project("small", manifest="name: shop/small\ncommand: [/bin/cat]\n", mib=3), "--at-once", **small)
        refused = self.ci("call", "shop/cart", "-", input=bytes(2 * MIB), code=FAILED, **small)
        self.assertRegex(refused.stderr, rb"a proxy refused a request of \d+ bytes \(HTTP 413\); allow 8 MiB there, in nginx with client_max_body_size\n")
        self.ci("ps", code=USAGE, says="must not end in /api/v1", SKEP_URL="https://127.0.0.1/api/v1")
        self.ci("ps", code=USAGE, says="redirects", SKEP_URL="https://127.0.0.1/moved")
        self.ci("ps", code=USAGE, says="not from skep-web", SKEP_URL="https://127.0.0.1/page")
        self.ci("ps", code=DENIED, says="set SKEP_CA", SKEP_CA=self.web["ca"])
        self.ci("ps", code=DENIED, says="unknown, expired or revoked", SKEP_TOKEN="skep_" + "0" * 64)
        (self.folder / "token").write_text(self.token + "\n")
        self.ci("ps", SKEP_TOKEN="", SKEP_TOKEN_FILE=str(self.folder / "token"))
        both = {**self.cluster.environ, "SKEP_URL": self.web["url"]}
        self.assertEqual([self.cluster.rows("whoami", *words, env=both)[0]["kind"] for words in ([], ["--context", "dev"])], ["token", "person"])
