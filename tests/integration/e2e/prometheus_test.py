"""deploy/monitoring against Debian's Prometheus, which scrapes the skep-web of a cluster by the sample's own words."""

import json
import os
import re
import shlex
import shutil
import subprocess
import unittest
import urllib.parse
import urllib.request
from typing import Any

from cluster import DONE, ClusterCase, run, spawn, wait_for

UNPACKED = "/var/cache/skep-prometheus/usr/bin"
MONITORING = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "..", "deploy", "monitoring")
# They have twins in base units.
OLD_NAMES = {"skep_backup_stored_microseconds", "skep_raft_snapshot_milliseconds"}
CODE = "def handle(payload):\n    return 1 / len(payload)\n"


def read(*path: str) -> str:
    with open(os.path.join(*path), encoding="utf-8") as f:
        return f.read()


@unittest.skipUnless(os.path.exists(f"{UNPACKED}/promtool"), "no Prometheus")
class Prometheus(ClusterCase):
    SCHEDULERS, AGENTS, GPUS = 1, 1, 1

    @classmethod
    def prepare(cls) -> None:
        cls.folder = os.path.join(cls.cluster.folder, "prometheus")
        shutil.copytree(MONITORING, cls.folder)
        web = json.loads(read(os.path.dirname(cls.cluster.contexts), "web.json"))
        sample = read(MONITORING, "prometheus.yml")
        for line in re.findall(r"^#   skep (.*?)(?: > skep.token)?$", sample, re.M):
            token = cls.cluster.skep(*shlex.split(line)).stdout.decode()
        sample = sample.replace("skep.example.com:8443", web["url"].removeprefix("https://"))
        for name, text in (("skep.token", token), ("prometheus.yml", re.sub(r"(scrape_interval|scrape_timeout): \w+", r"\1: 1s", sample))):
            with open(os.path.join(cls.folder, name), "w", encoding="utf-8") as f:
                f.write(text)
        shutil.copy(web["ca"], os.path.join(cls.folder, "ca.crt"))
        with open(os.path.join(cls.folder, "log"), "wb") as log:
            cls.prometheus = spawn([f"{UNPACKED}/prometheus", "--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address=127.0.0.1:0"],
                                   cwd=cls.folder, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        cls.cluster.deploy_python("divide", CODE, retries="{max: 0}", resources="{gpu: {count: 1}}", scaling="{idle: 1h}")
        cls.cluster.call("divide", '"a"')
        cls.cluster.skep("spawn", "divide", "--data", '""', "--wait", check=False)
        wait_for(lambda: "Server is ready" in read(cls.folder, "log"), "Prometheus is ready")
        cls.address = wait_for(lambda: re.search(r'msg="Listening on" address=(\S+)\s', read(cls.folder, "log")), "its address")[1]

    @classmethod
    def tearDownClass(cls) -> None:
        cls.prometheus.terminate()
        cls.prometheus.wait()
        super().tearDownClass()

    def api(self, path: str, **parameters: str) -> Any:
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with direct.open(f"http://{self.address}/api/v1/{path}?{urllib.parse.urlencode(parameters)}", timeout=20) as answer:
            return json.load(answer)["data"]

    def series(self, query: str) -> list[Any]:
        return self.api("query", query=query)["result"]

    def scraped(self) -> None:
        wait_for(lambda: self.series('count_over_time(skep_function_attempts_total{function="divide"}[1m]) >= 2'), "two scrapes", 60)
        wait_for(lambda: self.series("skep_function_alert"), "the dead letter's alert")

    def test_promtool_has_nothing_against_the_files_and_the_text(self) -> None:
        checked = run([f"{UNPACKED}/promtool", "check", "config", "prometheus.yml"], cwd=self.folder)
        self.assertEqual(checked.returncode, DONE, checked.stdout + checked.stderr)
        self.assertIn(b"rules found", checked.stdout)
        text = self.cluster.skep("metrics", "--all").stdout
        self.assertIn(b"skep_function_duration_seconds_bucket{", text)
        linted = run([f"{UNPACKED}/promtool", "check", "metrics"], input=text)
        said = (linted.stdout + linted.stderr).decode()
        self.assertEqual({line.split()[0] for line in said.splitlines()}, OLD_NAMES, said)

    def test_the_rules_pass_their_own_tests(self) -> None:
        tested = run([f"{UNPACKED}/promtool", "test", "rules", "skep-rules-test.yml"], cwd=self.folder)
        self.assertEqual(tested.returncode, DONE, (tested.stdout + tested.stderr).decode())

    def test_each_query_of_the_board_finds_series(self) -> None:
        self.scraped()
        board = json.loads(read(MONITORING, "skep-board.json"))
        queries = [target["expr"] for panel in board["panels"] for target in panel.get("targets", [])]
        self.assertGreater(len(queries), 20)
        for query in queries:
            filled = query.replace("$job", "skep").replace("$function", ".*").replace("$__rate_interval", "1m")
            wait_for(lambda: self.series(filled), filled)
        for variable in board["templating"]["list"][1:]:
            selector, label = re.fullmatch(r"label_values\((.*), (\w+)\)", variable["query"].replace("$job", "skep")).groups()
            self.assertTrue(self.api(f"label/{label}/values", **{"match[]": selector}), variable["query"])

    def test_each_rule_names_what_exists_and_those_that_should_hold_do(self) -> None:
        self.scraped()
        self.cluster.skep("pool", "set", "cpu", "--max", "0")
        self.addCleanup(self.cluster.skep, "pool", "delete", "cpu", "--force", "--yes")
        wait_for(lambda: self.series("skep_pool_machines_wanted"), "the pool's series")
        rules = [rule for group in self.api("rules")["groups"] for rule in group["rules"]]
        self.assertEqual(len(rules), read(MONITORING, "skep-rules.yml").count("- alert:"))
        names = set(self.api("label/__name__/values"))
        kinds = set(self.api("label/kind/values"))
        for rule in rules:
            self.assertLessEqual(set(re.findall(r"skep_\w+", rule["query"])), names, rule["name"])
            self.assertLessEqual({kind for said in re.findall(r'kind[=!]~?"(.*?)"', rule["query"]) for kind in said.split("|")}, kinds, rule["name"])
            self.series(rule["query"])
        query = {rule["name"]: rule["query"] for rule in rules}

        def failing() -> list[Any]:
            self.cluster.skep("call", "divide", "--data", '""', check=False)
            return self.series(query["SkepFunctionFails"])

        self.assertEqual([s["metric"]["function"] for s in wait_for(failing, "the rule for failing calls")], ["divide"])
        self.assertIn("calls_fail/divide", [row["alert"] for row in self.cluster.rows("alerts")])
        self.assertCountEqual([(s["metric"]["function"], s["metric"]["kind"]) for s in self.series(query["SkepFunctionNeedsYou"])],
                              [("divide", "dead_letters")])
        self.assertNotIn("dead_letters", [s["metric"]["kind"] for s in self.series(query["SkepNeedsYou"])])
        self.assertCountEqual([s["metric"]["daemon"] for s in self.series("skep_certificate_expiry_time_seconds > time()")], ["s1", "n1", "w1"])
        build = self.cluster.rows("version")[0]["build"]
        self.assertEqual({s["metric"]["daemon"]: s["metric"]["version"] for s in self.series("skep_build_info")}, {"s1": build, "n1": build, "w1": build})
        for name in ("SkepNeedsYouNow", "SkepMetricsLeftOut", "SkepCertificateExpires", "SkepPayloadsMissing", "SkepBackupsFail", "SkepBackupOverdue",
                     "SkepNoRedundancy", "SkepGpuGone", "SkepNoNodes", "SkepMostNodesLost", "SkepHttpCertificateExpires", "SkepPoolLacksMachines"):
            self.assertEqual(self.series(query[name]), [], name)
