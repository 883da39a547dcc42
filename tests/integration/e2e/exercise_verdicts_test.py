"""Each shipped exercise with two apps: `sturdy` survives the fault, and `frail` does not. Their verdicts must differ.

Each also runs with an independent client, whose figures must be those of the report.
"""

import glob
import http.client
import json
import os
import ssl
import tempfile
import threading
import time
import urllib.parse
from contextlib import closing
from functools import partial
from pathlib import Path
from unittest import mock

from cluster import DONE, FAILED, UNKNOWN, ClusterCase, wait_for
from sandboxes_test import skep
from two_gateways import ADDRESSES, NAME, TwoGateways, addresses
from web_apps import Site

SHIPPED = Path(__file__).resolve().parents[3] / "deploy/exercises"
RUN_SECONDS, TRIES = 240, 3
SIZE = {"resources": "{cpu: 50m, memory: 128Mi}", "scaling": "{min: 1, max: 1, concurrency: 32}"}
URLS = ("invitations and the dashboard", "Skep's clients", "web functions")
STURDY = "def handle(_): return 1"
# Only its first start works, as with a model that is too large for any other node.
STARTS_ONCE = """
import os, time
again = os.path.exists("/v/started")
open("/v/started", "w").close()
%s
def handle(_):
    assert not again
    return 1
"""
# Its input says whether its database is out, which shares a host with the scheduler that the fault hits.
NEEDS_THE_HOST = "def handle(is_out): assert not is_out"
# A request cannot do without the schedulers' log.
SPAWNS = "import skep\ndef handle(_):\n    skep.function('sturdy').spawn(1)\n    return 1"


class Shipped(ClusterCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 3, None

    @classmethod
    def prepare(cls):
        cls.cluster.environ["PATH"] = f"{cls.cluster.programs}:{os.environ['PATH']}"
        cls.cluster.skep("setting", "set", "isolation.interval", "0s")
        for node, zone in ("n1", "a"), ("n2", "b"), ("n3", "c"):
            cls.cluster.skep("node", "label", node, f"zone={zone}")

    def setUp(self):
        self.out = self.enterContext(tempfile.TemporaryDirectory())

    def deploy(self, name, code, node, **settings):
        c = self.cluster
        others = set(c.nodes()) - {node}
        for other in others:
            c.skep("node", "cordon", other)
        c.deploy_python(name, code, **SIZE, **settings)
        wait_for(lambda: [(i["node"], i["state"]) for i in c.ps(name)] == [(node, "ready")], f"{name} runs on {node}")
        for other in others:
            c.skep("node", "uncordon", other)

    def deploy_starts_once(self, node, then="if again: time.sleep(600)"):
        volume = os.path.basename(tempfile.mkdtemp(dir=self.out)).replace("_", "x")
        self.deploy("frail", STARTS_ONCE % then, node, volumes=f"{{/v: {{shared: v{volume}}}}}", startup_timeout="15m")

    def clear(self):
        c = self.cluster
        wait_for(lambda: c.skep("cluster", "status", check=False).returncode == DONE and {n["state"] for n in c.nodes().values()} == {"ready"},
                 "the cluster is healthy", RUN_SECONDS)
        for row in c.rows("function", "list"):
            c.skep("cancel", "--function", row["name"], check=False)
            c.skep("function", "delete", row["name"], "--yes")
        wait_for(lambda: not c.ps(), "no instance is left", RUN_SECONDS)

    def skep(self, *args):
        return self.cluster.skep(*args, check=False, timeout=RUN_SECONDS)

    def exercise(self, name, *options):
        result = self.skep("exercise", "run", name, "--out", self.out, "-o", "json", *options)
        report = json.loads(result.stdout)
        self.said = result.stderr.decode() + "".join(Path(p).read_text() for p in glob.glob(f"{self.out}/{report.get('report')}.txt"))
        self.assertEqual(result.returncode, {"passed": DONE, "failed": FAILED, "aborted": FAILED, "not measured": UNKNOWN}.get(report["verdict"], 6))
        return report

    def insist(self, attempt):
        """A busy machine may stall the run or move the leader. `attempt` returns what it got, and what it wanted."""
        for _ in range(TRIES):
            self.clear()
            got, wanted = attempt()
            if got == wanted:
                return
            print(f"{got} instead of {wanted}:\n{self.said}", flush=True)
        self.fail(f"none of {TRIES} tries gave {wanted}")

    def expect_a_test_for_each_exercise(self, with_gateways):
        """`with_gateways` is the class that makes the same claim on a cluster with two gateways."""
        for path in SHIPPED.glob("*.yaml"):
            test = "test_" + path.stem.replace("-", "_")
            self.assertEqual(hasattr(self, test) or hasattr(with_gateways, test), "\nsteps:" in path.read_text(), path.stem)

    def verdicts(self, report, kind):
        return {s["name"]: s["verdict"] for s in report.get("workload", []) if s["kind"] == kind}

    def deny_pass(self, report):
        """No busy machine excuses a pass of the frail app, so this gets no other try."""
        got = report["verdict"], self.verdicts(report, "function").get("frail"), self.verdicts(report, "check").get("check-2")
        self.assertNotIn("passed", got, self.said)

    def differ(self, name, *options, frail="skep call frail --data 1", sturdy="skep call sturdy --data 1"):
        report = self.exercise(name, *options, "--check", sturdy, "--check", frail)
        self.deny_pass(report)
        return ((report["verdict"], self.verdicts(report, "function"), self.verdicts(report, "check")),
                ("failed", {"sturdy": "passed", "frail": "failed"}, {"check-1": "passed", "check-2": "failed"}))


class Verdicts(Shipped):
    def record(self, name):
        return next(row for row in self.cluster.rows("exercise", "list") if row["name"] == name)

    # -- Faults of nodes. Each lasts 3 s by the file, so only holding it can show the difference. --

    def on_nodes(self, name, *options, **frail):
        def attempt():
            self.deploy("sturdy", STURDY, "n2")
            self.deploy_starts_once("n2", **frail)
            return self.differ(name, *options)

        self.insist(attempt)

    def test_node_lost(self):
        self.on_nodes("node-lost", "--scale", "0.1")

    def test_zone_lost(self):
        self.on_nodes("zone-lost", "--scale", "0.025", "--function", "frail")

    def test_nodes_drained(self):
        self.on_nodes("nodes-drained", "--scale", "0.1", then="")

    def test_a_pass_on_another_node_leaves_the_failure(self):
        c = self.cluster
        path = Path(self.out, "apart.yaml")
        path.write_text("exercise: apart\nload: {calls: 5/s, before: 2s, after: 0s}\nsteps: [{fault: node.lost, on: {nodes: 1}, for: 5s}]\ncriteria: {rto: 10s}\n")
        checks = "--check", "skep call sturdy --data 1", "--check", "skep call frail --data 1"

        def run(function):
            report = self.exercise(path, *checks, "--function", function)
            return report["verdict"], self.verdicts(report, "function")

        def attempt():
            c.skep("exercise", "forget", "apart", check=False)
            self.deploy("sturdy", STURDY, "n1")
            self.deploy_starts_once("n2")
            first = run("frail")
            self.assertNotIn("passed", (first[0], first[1].get("frail")), self.said)
            c.skep("node", "cordon", "n1")
            self.deploy("frail", STURDY, "n3")
            c.skep("node", "uncordon", "n1")
            return [first, run("sturdy")], [("failed", {"sturdy": "not measured", "frail": "failed"}), ("passed", {"sturdy": "passed", "frail": "not measured"})]

        self.insist(attempt)
        record = self.record("apart")
        self.assertEqual((record["state"], record["last_run"], record["failing"]), ("failed", "passed", "check check-2 of frail,function frail"))
        wait_for(lambda: "exercise_failed/apart" in [row["alert"] for row in c.rows("alerts")], "the alert stays")
        wait_for(lambda: run("frail")[0] == "passed", "the repaired function passes", RUN_SECONDS)
        self.assertEqual(self.record("apart")["verdict"], "passed")

    # -- Faults of schedulers --

    def on_schedulers(self, name, scale, faults=1):
        count = f"cat {self.cluster.data}/s?/log | grep -c 'exercise fault started'"

        def attempt():
            self.deploy("sturdy", STURDY, "n1")
            self.deploy("frail", NEEDS_THE_HOST, "n1")
            before = sum(self.cluster.log(s).count("exercise fault started") for s in ("s1", "s2", "s3"))
            return self.differ(name, "--scale", scale, frail=f"skep call frail --data $(($({count}) >= {before + faults}))")

        self.insist(attempt)

    def test_leader_killed(self):
        self.on_schedulers("leader-killed", "0.2", faults=2)

    def test_leader_cut(self):
        self.on_schedulers("leader-cut", "0.2")

    def test_leader_paused(self):
        self.on_schedulers("leader-paused", "1")

    def test_disk_full(self):
        self.on_schedulers("disk-full", "0.2")

    def test_disk_slow(self):
        self.on_schedulers("disk-slow", "0.2")

    def test_quorum_lost(self):
        def request(name):
            site = Site(self.cluster, name).wait_routed()
            return f"curl -fsS -m 2 --noproxy '*' -H 'Host: {site.host}' http://127.0.0.1:{site.port}/"

        def attempt():
            self.deploy("sturdy", STURDY, "n1", web="{login: none}")
            self.deploy("frail", SPAWNS, "n1", web="{login: none}", calls="[sturdy]")
            report = self.exercise("quorum-lost", "--scale", "0.3", "--check", request("sturdy"), "--check", request("frail"))
            self.deny_pass(report)
            unseen = [(s["verdict"], s["failed"], s["recovered"]) for s in report.get("workload", []) if s["kind"] == "function"]
            return (report["verdict"], self.verdicts(report, "check"), unseen), \
                ("failed", {"check-1": "passed", "check-2": "failed"}, [("not measured", None, False)] * 2)

        self.insist(attempt)

    # -- Faults of calls. A run takes one function. --

    def test_function_fails(self):
        def attempt():
            got = {}
            for name, retries in ("sturdy", "{max: 30, backoff: 10ms}"), ("frail", "{max: 0}"):
                self.deploy(name, STURDY, "n1", retries=retries)
                report = self.exercise("function-fails", "--scale", "0.15", "--share", "50%", "--function", name,
                                       "--check", f"for i in 1 2 3 4; do skep spawn {name} --data 1; done")
                got[name] = report["verdict"], self.verdicts(report, "function").get(name)
            self.assertNotIn("passed", got["frail"], self.said)
            return got, {"sturdy": ("passed", "passed"), "frail": ("failed", "failed")}

        self.insist(attempt)

    def test_each_shipped_exercise_with_a_fault_has_a_test(self):
        self.expect_a_test_for_each_exercise(GatewayVerdicts)


class OwnClient(threading.Thread):
    """Makes one request after another through the gateway, and keeps its own figures."""

    def __init__(self, request, errors=skep.Error):
        super().__init__(daemon=True)
        self.request, self.errors, self.ends = request, errors, threading.Event()
        self.failures, self.longest_gap, self.last_success = 0, 0.0, None

    def run(self):
        while not self.ends.wait(0.05):
            try:
                self.request()
            except self.errors:
                self.failures += 1
                continue
            now = time.monotonic()
            self.longest_gap = max(self.longest_gap, now - (self.last_success or now))
            self.last_success = now

    def __enter__(self):
        self.start()
        wait_for(lambda: self.last_success, "the client gets an answer")
        return self

    def __exit__(self, *_):
        self.ends.set()
        self.join(RUN_SECONDS)

    def has_recovery_of(self, row):
        return abs(row["recovery_us"] / 1e6 - self.longest_gap) <= 1


class Figures(Shipped):
    """The report's failures and recovery time are those of the function's only client."""

    def run_with_client(self, name, *options):
        self.deploy("steady", STURDY, "n2")
        web = json.loads(Path(self.cluster.contexts).with_name("web.json").read_text())
        with skep.Client(**web) as connection, OwnClient(partial(connection.function("steady").call, 1)) as client:
            report = self.exercise(name, *options)
        row = next((s for s in report.get("workload", []) if (s["kind"], s["name"]) == ("function", "steady")), None)
        print(f"{name}: the client: {client.failures} failed, longest gap {client.longest_gap:.2f} s; the report: {row}", flush=True)
        return client, row

    def agree(self, name, *options, failures_min=0):
        def attempt():
            client, row = self.run_with_client(name, *options)
            got = row and (row["failed"], client.has_recovery_of(row))
            return got, (max(client.failures, failures_min), True)

        self.insist(attempt)

    def test_node_lost(self):
        self.agree("node-lost", "--function", "steady")

    def test_zone_lost(self):
        self.agree("zone-lost", "--scale", "0.025", "--function", "steady")

    def test_nodes_drained(self):
        self.agree("nodes-drained", "--scale", "0.1", "--function", "steady")

    def test_leader_killed(self):
        self.agree("leader-killed", "--scale", "0.2")

    def test_leader_cut(self):
        self.agree("leader-cut", "--scale", "0.3")

    def test_leader_paused(self):
        self.agree("leader-paused", "--scale", "0.5")

    def test_disk_full(self):
        self.agree("disk-full", "--scale", "0.2")

    def test_disk_slow(self):
        self.agree("disk-slow", "--scale", "0.2")

    def test_function_fails(self):
        self.agree("function-fails", "--scale", "0.15", "--function", "steady", failures_min=1)

    def test_quorum_lost(self):
        """No leader sees the function during the fault, so the report must claim no figures."""
        def attempt():
            _, row = self.run_with_client("quorum-lost", "--scale", "0.3")
            return row and (row["verdict"], row["failed"], row["recovered"]), ("not measured", None, False)

        self.insist(attempt)

    def test_each_shipped_exercise_with_a_fault_has_a_test(self):
        self.expect_a_test_for_each_exercise(GatewayFigures)


class WithGateways(Shipped):
    """The hosts s1 and s2 each have a scheduler, an agent and a gateway."""

    @classmethod
    def prepare(cls):
        super().prepare()
        cls.enterClassContext(addresses())
        cls.gateways = TwoGateways(cls.cluster)

    def skep(self, *args):
        return self.gateways.skep(*args, timeout=RUN_SECONDS)


class GatewayVerdicts(WithGateways):
    """`frail` is used by a URL that names only the first gateway."""

    def request(self, function, host):
        """Returns a command that requests the function at that host."""
        url = wait_for(lambda: self.cluster.rows("function", "show", function)[0].get("url"), f"{function} has a URL")
        port = urllib.parse.urlsplit(url).port
        for address in ADDRESSES.values():
            wait_for(lambda: self.gateways.serves(f"https://{address}:{port}/"), f"{address} serves {function}")
        return self.gateways.browser(f"https://{host}:{port}/")

    def urls(self, report):
        return {s["for"]: s["verdict"] for s in report.get("workload", []) if s["kind"] == "url"}

    def with_one_name(self, name, targets):
        def attempt():
            self.deploy("sturdy", STURDY, "n1", web="{login: none}")
            self.deploy("frail", STURDY, "n2", web="{login: none}")
            sturdy, frail = self.request("sturdy", NAME), self.request("frail", ADDRESSES["w1"])
            report = self.exercise(name, "--scale", "0.2", *targets, "--check", sturdy, "--check", frail)
            self.deny_pass(report)
            alone = self.exercise(name, "--scale", "0.2", *targets, "--check", sturdy, "--except", "frail")
            return ((report["verdict"], self.verdicts(report, "check"), self.verdicts(report, "function").get("sturdy"), self.urls(report),
                     alone["verdict"], alone.get("platform_only")),
                    ("failed", {"check-1": "passed", "check-2": "failed"}, "passed", {**dict.fromkeys(URLS, "passed"), "earlier links to w1": None},
                     "passed", False))

        with self.gateways.one_name():
            self.insist(attempt)

    def test_gateway_lost(self):
        self.with_one_name("gateway-lost", ("--gateway", "w1"))

    def test_host_lost(self):
        self.with_one_name("host-lost", ("--host", "s1"))

    def test_a_url_that_names_the_lost_host_fails_with_its_remedy(self):
        def attempt():
            report = self.exercise("host-lost", "--scale", "0.1")
            self.assertNotEqual(report["verdict"], "passed", self.said)
            return ((report["verdict"], [s["targets"] for s in report["steps"]], self.urls(report), "one name for all gateways" in report["why"]),
                    ("failed", [["scheduler/s1", "agent/n1", "gateway/w1"]], {**dict.fromkeys(URLS, "failed"), "Skep's clients": "passed"}, True))

        self.insist(attempt)

    def test_a_context_with_only_the_lost_scheduler_conducts_the_run(self):
        def attempt():
            report = self.exercise("host-lost", "--scale", "0.2", "--host", "s1")
            return report["verdict"], "passed"

        c = self.cluster
        with self.gateways.one_name(), mock.patch.object(c, "environ", c.context("first", f"{c.data}/user", ["s1"])):
            c.transfer("s1")
            self.insist(attempt)


class GatewayFigures(WithGateways):
    """As in Figures, the function's only client has the report's failures and recovery time. It uses the gateway that stays.

    A browser and a second client begin at the lost gateway. They send other requests than the run does, so only the presence of failures can
    agree. Python leaves a silent gateway sooner than skep does, so its recovery time may be shorter.
    """

    def connect(self, gateway):
        token = json.loads(Path(self.cluster.contexts).with_name("web.json").read_text())["token"]
        return skep.Client(url=f"https://{ADDRESSES[gateway]}:{self.gateways.port}", token=token, ca=self.gateways.ca, proxy=False)

    def browse(self):
        tls = ssl.create_default_context(cafile=self.gateways.ca)
        with closing(http.client.HTTPSConnection(ADDRESSES["w1"], self.gateways.port, timeout=0.5, context=tls)) as connection:
            connection.request("GET", "/healthz")
            connection.getresponse().read()

    def agree(self, name, *options):
        def attempt():
            self.deploy("steady", STURDY, "n1")
            self.deploy("other", STURDY, "n3")
            # A client would otherwise begin at the gateway that served the previous try.
            with (mock.patch.dict(os.environ, SKEP_CONTEXTS=f"{tempfile.mkdtemp(dir=self.out)}/contexts"),
                  self.connect("w2") as staying, OwnClient(partial(staying.function("steady").call, 1)) as caller,
                  self.connect("w1") as moving, OwnClient(partial(moving.function("other").spawn, 1)) as client,
                  OwnClient(self.browse, OSError) as browser):
                report = self.exercise(name, "--scale", "0.2", *options)
            rows = {s.get("for", s["name"]): s for s in report.get("workload", [])}
            owns = {"steady": caller, "invitations and the dashboard": browser, "Skep's clients": client}
            for key, own in owns.items():
                print(f"{name}: {key}: the client: {own.failures} failed, longest gap {own.longest_gap:.2f} s; the report: {rows.get(key)}", flush=True)
            if not rows.keys() >= owns.keys():
                return list(rows), list(owns)
            self.assertIn("A call that was under way", self.said)
            function, url, clients = (rows[key] for key in owns)
            return ([(function["failed"], caller.has_recovery_of(function)), (url["failed"] > 0, browser.has_recovery_of(url)),
                     (clients["failed"] > 0, client.longest_gap - 1 <= clients["recovery_us"] / 1e6)],
                    [(caller.failures, True), (browser.failures > 0, True), (client.failures > 0, True)])

        self.insist(attempt)

    def test_gateway_lost(self):
        self.agree("gateway-lost", "--gateway", "w1")

    def test_host_lost(self):
        self.agree("host-lost", "--host", "s1")
