"""The metrics of functions' own servers, as the sample's Prometheus job and `skep` read them."""

import json
import os
import pathlib
import re
import shutil
import subprocess
import unittest
import urllib.parse
import urllib.request
from typing import Any

from cluster import DONE, FAILED, ClusterCase, spawn, wait_for
from projects import write_files
from prometheus_test import MONITORING, UNPACKED
from web import Answer, Api

SECRET = "a-secret-of-the-server"
SERVER = r"""
import http.server, os, threading

seen, mode, released = [], [os.environ["MODE"]], threading.Event()


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self, status, text, **headers):
        self.send_response(status)
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(text.encode())

    def do_POST(self):
        order = self.rfile.read(int(self.headers["Content-Length"])).decode()
        if order == "hold":
            seen.append("hold")
            released.wait()
        elif order != "seen":
            mode[0] = order
        self.answer(200, "\n".join(sorted(set(seen))))

    def do_GET(self):
        names = ",".join(sorted(name.lower() for name in self.headers))
        seen.append(f"GET {self.path} {names}")
        if mode[0] == "redirect":
            return self.answer(302, "", Location="/admin")
        if mode[0] == "hang":
            return released.wait()
        secret = open("/run/secrets/key").read()
        texts = {
            "good": f'vllm:held{{model="m"}} {seen.count("hold")}\nleak{{key="{secret}"}} 1\n'
                    'posing{namespace="other",job="skep"} 1\nskep_posing 1\nup 0\n',
            "html": "<html>",
            "escapes": '# instance other\nclear{screen="\x1b[2J"} 1\n',
            "largest": "a 1\n" * (1 << 18),
            "too large": "a 1\n" * (1 << 18) + "\n",
        }
        self.answer(200, texts[mode[0]])


http.server.ThreadingHTTPServer(("", int(os.environ["PORT"])), Handler).serve_forever()
"""
MANIFEST = """name: {name}
server: [python3, serve.py]
secrets: [key]
env: {{MODE: {mode}}}
resources: {{cpu: 10m, memory: 128Mi}}
web: {web}
scaling: {scaling}
"""


class InstanceMetrics(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls) -> None:
        skep = cls.cluster.skep
        cls.web = json.loads(pathlib.Path(cls.cluster.contexts).with_name("web.json").read_text())
        cls.api = Api(cls.web["url"], cls.web["token"], cls.web["ca"])
        skep("namespace", "create", "shop")
        skep("namespace", "create", "clinic", "--private")
        skep("role", "create", "scraper", "--may", "metrics.read")
        cls.tokens = {}
        for scope, role in (("cluster", "scraper"), ("shop", "viewer"), ("clinic", "viewer")):
            created = skep("token", "create", f"of-{scope}", "--role", role, "--in", scope)
            cls.tokens[scope] = created.stdout.decode().strip()
        for namespace in ("default", "shop", "clinic"):
            skep("secret", "set", "key", "--in", namespace, "--file", "-", input=SECRET.encode())
        cls.deploy("shop/llm", "{min: 2, max: 2, concurrency: 1}")
        cls.deploy("clinic/llm", "{min: 1, max: 1}")
        cls.deploy("moody", "{min: 1, max: 1}")
        cls.deploy("shop/plain", "{min: 1}", web="{ready: port}")
        wait_for(lambda: len(cls.instances("shop/llm")) == 2, "two instances")

    @classmethod
    def deploy(cls, name: str, scaling: str, web: str = "{ready: port, metrics: /stats}",
               mode: str = "good") -> None:
        folder = os.path.join(cls.cluster.folder, "code", name)
        manifest = MANIFEST.format(name=name, web=web, scaling=scaling, mode=mode)
        write_files(folder, {"skep.yaml": manifest, "serve.py": SERVER})
        cls.cluster.skep("deploy", folder)

    @classmethod
    def instances(cls, function: str) -> list[str]:
        return [row["instance"] for row in cls.cluster.ps(function) if row["state"] == "ready"]

    def targets(self, scope: str) -> list[str]:
        found = self.api.ok("GET", "/metrics/targets", token=self.tokens[scope])
        return sorted(target["labels"]["function"] for target in found)

    def scrape(self, function: str, instance: str, scope: str = "cluster", **headers: str) -> Answer:
        namespace, _, name = function.rpartition("/")
        within = f"/namespaces/{namespace}" if namespace else ""
        path = f"/api/v1{within}/functions/{name}/metrics?instance={instance}"
        answers = []

        def is_admitted() -> bool:
            answers.append(self.api.ask("GET", path, token=self.tokens[scope], **headers))
            return answers[-1].status not in (429, 503)

        wait_for(is_admitted, "a scrape within the limits")
        return answers[-1]

    def start_prometheus(self) -> str:
        """Returns its address. It honors the servers' labels, which is the worst case."""
        folder = pathlib.Path(self.cluster.folder, "prometheus")
        shutil.copytree(MONITORING, folder)
        shutil.copy(self.web["ca"], folder / "ca.crt")
        config = (folder / "prometheus.yml").read_text()
        config = config.replace("skep.example.com:8443", self.web["url"].removeprefix("https://"))
        config = re.sub(r"(_interval|_timeout): \w+", r"\1: 2s", config)
        config = config.replace("skep-instances\n", "skep-instances\n    honor_labels: true\n")
        (folder / "prometheus.yml").write_text(config)
        (folder / "skep.token").write_text(self.tokens["cluster"])
        command = [f"{UNPACKED}/prometheus", "--config.file=prometheus.yml",
                   "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0"]
        with open(folder / "log", "wb") as log:
            process = spawn(command, cwd=folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        wait_for(lambda: "Server is ready" in (folder / "log").read_text(), "Prometheus is ready")
        listening = r'msg="Listening on" address=(\S+)\s'
        return wait_for(lambda: re.search(listening, (folder / "log").read_text()), "a port")[1]

    @unittest.skipUnless(os.path.exists(f"{UNPACKED}/prometheus"), "no Prometheus")
    def test_prometheus_scrapes_full_instances_and_follows_a_new_leader(self) -> None:
        address = self.start_prometheus()
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def series(query: str) -> list[Any]:
            url = f"http://{address}/api/v1/query?{urllib.parse.urlencode({'query': query})}"
            with direct.open(url, timeout=20) as answer:
                return [row["metric"] for row in json.load(answer)["data"]["result"]]

        instances = self.instances("shop/llm")
        for _ in instances:
            caller = self.cluster.start_skep("call", "shop/llm", "--data", "hold",
                                             stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
            self.addCleanup(caller.wait)
            self.addCleanup(caller.kill)
        held = 'vllm:held{function="shop/llm"} == 1'
        wait_for(lambda: len(series(held)) == 2, "both instances are scraped while full", 90)
        self.assertCountEqual([labels["instance"] for labels in series(held)], instances)
        revision = self.cluster.rows("function", "show", "shop/llm")[0]["revision"]
        self.assertEqual(series(f'posing{{instance="{instances[0]}"}}'), [{
            "__name__": "posing", "job": "skep-instances", "namespace": "shop",
            "function": "shop/llm", "instance": instances[0], "revision": revision, "node": "n1",
            "exported_job": "skep", "exported_namespace": "other"}])
        self.assertEqual(series("skep_posing"), [])
        self.assertEqual(series('up{namespace="clinic"}'), [])

        self.cluster.transfer(self.cluster.followers()[0])
        self.deploy("shop/later", "{min: 1}")
        self.addCleanup(self.cluster.skep, "function", "delete", "shop/later", "--yes")
        wait_for(lambda: series('vllm:held{function="shop/later"}'), "a new target", 90)
        newer = 'timestamp(vllm:held{function="shop/llm"}) > scalar(min(timestamp(%s)))'
        newer %= 'vllm:held{function="shop/later"}'
        wait_for(lambda: len(series(newer)) == 2, "scrapes under the new leader", 90)

    def test_a_token_reads_only_its_scope_and_no_outsider_a_private_namespace(self) -> None:
        self.assertEqual(self.targets("cluster"), ["moody", "shop/llm", "shop/llm"])
        self.assertEqual(self.targets("shop"), ["shop/llm", "shop/llm"])
        self.assertEqual(self.targets("clinic"), ["clinic/llm"])
        private, public = self.instances("clinic/llm")[0], self.instances("shop/llm")[0]
        for function, instance, scope, status in (
            ("clinic/llm", private, "clinic", 200),
            ("clinic/llm", private, "cluster", 403),
            ("clinic/llm", private, "shop", 403),
            ("shop/llm", private, "shop", 404),
            ("shop/llm", public, "shop", 200),
            ("shop/llm", public, "clinic", 403),
            ("shop/plain", self.instances("shop/plain")[0], "shop", 404),
        ):
            self.assertEqual(self.scrape(function, instance, scope).status, status, (function, scope))

    def test_nothing_of_the_request_reaches_the_server_and_no_secret_leaves_it(self) -> None:
        instance = self.instances("moody")[0]
        answer = self.scrape("moody", instance, x_probe="1", cookie="a=b")
        self.assertIn(b'leak{key="' + b"*" * len(SECRET) + b'"} 1\n', answer.body)
        for more in ("/../admin", "&path=/admin"):
            self.assertEqual(self.scrape("moody", instance + more).status, 400)
        path = f"/api/v1/functions/moody/metrics?instance={instance}"
        self.assertEqual(self.api.ask("POST", path, token=self.tokens["cluster"]).status, 405)
        message = {"function": "moody", "instance": instance, "path": "/admin"}
        self.api.ok("POST", "/messages/metrics_query", message, token=self.tokens["cluster"])
        self.assertEqual(self.cluster.call("moody", "seen").decode().strip(),
                         "GET /stats accept,connection,host,user-agent,x-forwarded-proto")

    def test_a_server_that_misbehaves_fails_only_its_scrape(self) -> None:
        instance = self.instances("moody")[0]
        self.addCleanup(self.cluster.call, "moody", "good")
        for mode, status, text in (
            ("redirect", 502, b"got status 302"),
            ("html", 502, b"not Prometheus text: line 1"),
            ("too large", 502, b"over 1048576 bytes"),
            ("hang", 504, b"has not answered"),
            ("largest", 200, b"a 1\n" * (1 << 18)),
        ):
            self.cluster.call("moody", mode)
            answer = self.scrape("moody", instance)
            self.assertEqual((answer.status, text in answer.body), (status, True), mode)
        self.assertNotIn(b"/admin", self.cluster.call("moody", "seen"))
        self.assertEqual(self.instances("moody"), [instance])

    def test_skep_prints_only_what_prometheus_gets_and_no_control_sequence(self) -> None:
        self.addCleanup(self.cluster.call, "moody", "good")
        self.cluster.call("moody", "escapes")
        printed = self.cluster.skep("function", "metrics", "moody").stdout
        self.assertRegex(printed, rb'\A# instance \S+ on n1\nclear\{screen="[^\x1b]*"\} 1\n\Z')
        self.cluster.call("moody", "html")
        self.fails(FAILED, "function", "metrics", "moody", says="not Prometheus text: line 1")

    def test_open_scrapes_are_bounded_for_an_instance_and_for_a_namespace(self) -> None:
        self.cluster.skep("namespace", "create", "slow")
        self.cluster.skep("secret", "set", "slow/key", "--file", "-", input=SECRET.encode())
        self.deploy("slow/llm", "{min: 17, max: 17}", mode="hang")
        self.addCleanup(self.cluster.skep, "function", "delete", "slow/llm", "--yes")
        wait_for(lambda: len(self.instances("slow/llm")) == 17, "all instances", 120)
        paths = [f"/api/v1/namespaces/slow/functions/llm/metrics?instance={instance}"
                 for instance in self.instances("slow/llm")]
        other = self.instances("shop/llm")[0]
        for asked, refusal in ((paths[:1] * 5, b"4 scrapes at once"), (paths * 4, b"64 open scrapes")):
            sent = [(self.api.send("GET", path), path) for path in asked]
            self.assertEqual(self.scrape("shop/llm", other).status, 200)
            answers = [self.api.receive(connection, "GET", path) for connection, path in sent]
            self.assertEqual({answer.status for answer in answers}, {429, 504})
            self.assertTrue(any(refusal in answer.body for answer in answers))

    def test_scrapes_keep_no_instance_and_start_none(self) -> None:
        self.deploy("idle", "{idle: 10s}")
        self.addCleanup(self.cluster.skep, "function", "delete", "idle", "--yes")
        instance = self.instances("idle")[0]
        printed = self.cluster.skep("function", "metrics", "idle").stdout.decode()
        self.assertIn(f'# instance {instance} on n1\nvllm:held{{model="m"}} 0\n', printed)
        wait_for(lambda: self.scrape("idle", instance).status == 404, "it stops as idle", 90)
        self.fails(DONE, "function", "metrics", "idle", says="no ready instance")
        self.assertEqual(self.cluster.ps("idle"), [])
        self.assertEqual(self.cluster.rows("function", "show", "idle")[0]["starting"], 0)
