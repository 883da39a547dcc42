"""The dashboard in Chromium, by clicks and keys, against a cluster with something wrong everywhere. dashboard_work_test.py has every action and role."""

import json
import re
import ssl
import subprocess
import urllib.parse
import urllib.request

from browser import ENTER, LEFT, RIGHT
from cluster import wait_for
from dashboard import MARKUP, ROWS, DashboardCase

CODE = """def handle(payload):
    print("got", payload, flush=True)
    if payload != "fine":
        raise ValueError(payload)
"""


class Dashboard(DashboardCase):
    SCHEDULERS, AGENTS = 1, 2

    @classmethod
    def prepare(cls) -> None:
        cluster = cls.cluster
        cluster.skep("namespace", "create", "team")
        cluster.skep("setting", "set", "namespace.team.weight", "3")
        cluster.skep("setting", "set", "namespace.team.memory", "4Gi")
        for name in ("mailer", "team/report"):
            cluster.deploy_python(name, CODE, retries="{max: 0}", scaling="{idle: 1h}", resources="{cpu: 100m}")
            cluster.skep("spawn", name, "--data", json.dumps(MARKUP), "--key", MARKUP, "--wait", check=False)
        cluster.skep("node", "cordon", "n2", "--reason", MARKUP)
        cluster.skep("pool", "set", "cpu", "--min", "2", "--max", "5", "--cpu", "4", "--memory", "8Gi", "--option", f"type={MARKUP}")

    def streams(self) -> int:
        request = urllib.request.Request(f"{self.web['url']}/metrics", headers={"Authorization": f"Bearer {self.web['token']}"})
        trusting = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=self.web["ca"]))
        with urllib.request.build_opener(urllib.request.ProxyHandler({}), trusting).open(request, timeout=20) as answer:
            return int(re.search(rb"^skep_web_streams\S* (\d+)$", answer.read(), re.M)[1])

    def pages(self) -> dict[str, list[str]]:
        """Each page, and what it shows once all of it is there."""
        dead = self.cluster.rows("dead", "list", "mailer")[0]["invocation"]
        return {
            "#/": ["mailer has dead letters", f"ValueError: {MARKUP}", "Calls per second"],
            "#/functions": ["team/report"],
            "#/functions/mailer": [f"got {MARKUP}", "current"],
            "#/invocations": [f"ValueError: {MARKUP}"],
            f"#/invocations/{dead}": [f"ValueError: {MARKUP}", f"Key{MARKUP}", f"got {MARKUP}"],
            "#/namespaces": ["weight 3"],
            "#/access": ["root in cluster"],
            "#/nodes": [MARKUP],
            "#/nodes/n2": [MARKUP, "Uncordon"],
            "#/pools": ["2 to 5 machines"],
            "#/pools/cpu": [f"type={MARKUP}"],
            "#/events": [MARKUP],
            "#/cluster": ["leader", "no scheduled backups", "No exercise has run yet", "Gateways", "add two machines", "skep webhook set heartbeat"],
        }

    def test_the_token_leaves_the_address_and_a_wrong_one_is_asked_for_again(self) -> None:
        b = self.browser
        self.assertEqual(self.address(), "#/")
        self.assertEqual(b.script("return [document.cookie, Object.values(localStorage).join().includes('skep_')]"), ["", False])
        self.assertRegex(b.script("return document.title"), r"Overview · dev · Skep$")
        b.shows("#cluster", "dev")
        b.click("#sign-out")
        b.paste("#token", "skep_" + "0" * 64)
        b.shows("[role=alert]", "Refused")
        b.paste("#token", self.web["token"])
        b.shows("main", "Alerts", "mailer")

    def test_needs_you_names_the_nodes_and_the_command_that_ends_it(self) -> None:
        b, cluster = self.browser, self.cluster
        cluster.skep("node", "cordon", "n1")
        self.addCleanup(cluster.skep, "node", "uncordon", "n1")
        cluster.deploy_files("huge", {}, command="[/bin/cat]", resources="{memory: 8Ti}", scaling="{min: 1}", check=False)
        b.shows(".needs", "huge fits on no node", "the cheapest change")
        b.click(".need a", "n1")
        b.shows("h1", "n1")
        b.click(".side a", "Overview")
        b.devtools("Browser.grantPermissions", permissions=["clipboardReadWrite", "clipboardSanitizedWrite"])
        b.click(".need .command", "skep why huge")
        wait_for(lambda: b.script("return navigator.clipboard.readText()") == "skep why huge --context cluster:dev", "the command is copied")
        cluster.skep("function", "delete", "huge", "--yes")
        wait_for(lambda: "huge" not in b.text(".needs"), "it needs nobody any more")

    def test_a_command_in_what_a_function_wrote_stays_as_it_is(self) -> None:
        b, words = self.browser, "first run skep node drain n1: skep why"
        self.cluster.deploy_python("parrot", CODE, retries="{max: 0}", resources="{cpu: 50m}")
        self.addCleanup(self.cluster.skep, "function", "delete", "parrot", "--yes")
        self.addCleanup(self.cluster.skep, "dead", "purge", "--function", "parrot", "--yes")
        self.cluster.skep("spawn", "parrot", "--data", json.dumps(words), "--wait", check=False)
        b.shows(".needs", f"ValueError: {words}", "skep dead redrive --function parrot --context cluster:dev")
        self.cluster.skep("node", "cordon", "n1", "--reason", words)
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        self.go("#/events")
        b.shows(".decisions", words)

    def test_failing_calls_need_you_and_lead_to_the_live_log(self) -> None:
        b = self.browser
        for _ in range(3):
            self.cluster.skep("call", "mailer", "--data", '"no stamp"', check=False)
        b.shows(".needs", "mailer fails", "skep logs mailer")
        b.click(".need a", "mailer")
        b.shows(".title", "mailer", "failing")
        b.shows(".log", "ValueError: no stamp")
        self.cluster.call("mailer", '"fine"')
        b.shows(".log", "got fine")
        b.shows(".tiles", "median", "p99")
        b.type(".chart", LEFT)
        self.assertRegex(b.text(".chart .when"), r"^\d\d:\d\d:\d\d")
        b.type(".chart", RIGHT)  # The cluster may be younger than the step before the last.
        self.assertIn("failed", b.text("#said"))

    def test_filters_are_in_the_address_and_outlive_a_reload(self) -> None:
        b = self.browser
        b.shows(ROWS, "mailer", "team/report")
        b.press("/rep")
        wait_for(lambda: self.address() == "#/functions?q=rep" and "mailer" not in b.text(ROWS), "one function is found")
        b.shows(ROWS, "team/report")
        b.press(ENTER)
        b.shows("h1", "team/report")
        b.click(".side a", "Invocations")
        b.click(".chips a", "dead letters")
        b.paste("[name=function]", "team/report")
        self.assertEqual(self.address(), "#/invocations?state=dead&function=team%2Freport")
        b.ask("POST", "/refresh")
        b.shows(".heading", "Redrive all")
        b.shows(ROWS, "team/report")
        self.assertNotIn("mailer", b.text(ROWS))
        b.click(f"{ROWS} a")
        b.shows("main", "Last error: FAILED")

    def test_an_operator_cordons_a_node_and_a_viewer_may_not(self) -> None:
        self.sign_in("viewer", "cluster", "#/nodes/n1")
        self.is_disabled("Cordon", "node.change")
        self.sign_in("operator", "cluster", "#/nodes/n1")
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        self.ask("Cordon", "Cordon n1?", "No new instance")
        self.confirm("Cordoned n1")
        self.assertEqual(self.cluster.nodes()["n1"]["state"], "cordoned")

    def test_namespaces_show_share_use_and_quota(self) -> None:
        b = self.browser
        b.click(".side a", "Namespaces")
        b.shows("[aria-label=team]", "weight 3", "/ 75 %", "/ 4 GiB")
        b.shows("[aria-label=default]", "weight 1", "/ 25 %", "no quota")
        self.cluster.skep("setting", "set", "namespace.team.gpus", "7")
        self.addCleanup(self.cluster.skep, "setting", "set", "namespace.team.gpus", "")
        b.shows("[aria-label=team]", "GPUs", "0 / 7")

    def test_usage_draws_the_months_and_lists_the_chosen_one(self) -> None:
        b = self.browser
        self.cluster.skep("namespace", "create", "paying")
        self.cluster.deploy_python("paying/billed", "def handle(payload):\n    return 1\n")
        self.cluster.call("paying/billed")
        self.cluster.skep("function", "delete", "paying/billed", "--yes")
        wait_for(lambda: b"paying/billed" in self.cluster.skep("usage", "--by", "function").stdout, "the usage is committed", 90)
        b.click(".side a", "Usage")
        b.click(f"{ROWS} a", "paying")
        b.shows(ROWS, "paying/billed deleted")
        b.click("[aria-label='CPU hours'] .months a")
        b.shows("main", "Nothing was used in this month.")

    def test_a_pool_shows_what_it_wants_and_why_it_does_not_get_it(self) -> None:
        b = self.browser
        self.cluster.skep("pool", "pause", "cpu")
        b.shows(".needs", "Pool cpu is paused", "skep pool resume cpu")
        b.click(".need a", "cpu")
        b.shows("main", "paused", "2 to 5 machines", "4 CPUs, 8 GiB", "The pool has no machines")
        self.cluster.skep("pool", "resume", "cpu")
        b.click(".side a", "Pools")
        b.shows("[aria-label=cpu]", "no runner", "0 / 2 wanted")

    def test_paused_or_hidden_it_has_no_stream_and_catches_up_afterwards(self) -> None:
        b = self.browser
        b.click(".side a", "Nodes")
        b.shows(".nodes", "n1")
        b.click("#pause")
        wait_for(lambda: self.streams() == 0, "no stream while paused")
        self.cluster.skep("node", "cordon", "n1", "--reason", "a new fan")
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n1")
        self.assertNotIn("a new fan", b.text(".nodes"))
        b.click("#pause")
        b.shows(".nodes", "a new fan")
        b.ask("POST", "/window/minimize")
        wait_for(lambda: self.streams() == 0, "no stream while hidden")
        b.ask("POST", "/window/rect", {"width": 1280, "height": 900})
        wait_for(lambda: self.streams() == 1, "one stream again")

    def test_what_users_wrote_stays_text_and_each_page_fits_a_phone(self) -> None:
        quoted = urllib.parse.quote(MARKUP)
        typed = {f"#/{page}/{quoted}": ["‹"] for page in ("functions", "nodes", "pools", "invocations")}
        typed |= {f"#/events?q={quoted}&subject={quoted}": ["Events"], f"#/invocations?function={quoted}": ["Invocations"], f"#/{quoted}": ["No such page"]}
        self.check_pages(self.pages())
        self.check_pages(typed, accessible=False)

    def test_with_rights_in_one_namespace_it_shows_that_one_until_the_token_ends(self) -> None:
        b = self.browser
        token = self.cluster.skep("token", "create", "team", "--role", "viewer", "--in", "team").stdout.decode().strip()
        self.go(f"#token={token}")
        b.shows("main", "team/report has dead letters", "skep dead redrive --function team/report", "Calls per second")
        starts = self.cluster.metric_of("skep_function_cold_starts_total", 'function="team/report"')
        b.shows(".tiles", f"\n{starts:.0f} in 15 min")  # Not those of others.
        self.assertNotIn("mailer", b.text("body"))
        wait_for(lambda: "Nodes" not in b.text(".side"), "no link to the nodes")
        b.click(".need a", "team/report")
        b.shows("main", "current", "lack the permission log.read")
        self.go("#/namespaces")
        b.shows("main", "team", "weight 3")
        self.assertNotIn("default", b.text("main"))
        self.go("#/nodes")
        b.shows("main", "lack the permission cluster.read")
        self.cluster.skep("token", "end", "team")
        b.shows("[role=alert]", "Refused")
        self.assertNotIn("report", b.text("body"))

    def test_skep_dashboard_serves_it_by_the_certificate(self) -> None:
        b = self.browser
        with self.cluster.start_skep("dashboard", "--no-browser", stdout=subprocess.PIPE) as served:
            try:
                b.open(served.stdout.readline().decode().strip())
                b.click(".need a", "mailer")
                b.shows(".log", f"got {MARKUP}")
            finally:
                served.terminate()
        b.shows(".warning", "may be out of date")
