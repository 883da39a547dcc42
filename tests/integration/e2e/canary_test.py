"""Canary releases, as users run them. The rules are tested in tests/unit/scheduler/release_*_test.c and by the simulator."""

import json
from pathlib import Path

from canaries import FAILS, answers, deploying, project, traffic
from cluster import COMMAND_SECONDS, DENIED, DONE, FAILED, USAGE, wait_for
from projects import write_files
from routes_test import RoutesCase
from web import Api

SERVER = """
import http.server, os

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(STATUS)
        self.send_header("Content-Length", "0")
        self.end_headers()

http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""

SHOP = """
import os, skep
def price(payload): return {"FIELD": 5}
def cart(payload): return "FIELD" * (skep.function("price").call()["FIELD"] // 5)
"""
SHOP_MANIFEST = """
runtime: python
resources: {cpu: 100m}
functions:
  price: {handler: "main.py:price"}
  CART: {handler: "main.py:cart", calls: [price], web: {login: none}}
"""


class Canaries(RoutesCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        cls.api = Api(cls.web["url"], cls.web["token"], cls.web["ca"])

    def release(self, name, code, *options, more=""):
        return self.cluster.skep("deploy", "--no-trial", project(self.cluster, name, code, more), *options)

    def status(self, name):
        return self.cluster.rows("release", "status", name)[0]

    def calls(self, name):
        def ask():
            answer = self.api.ask("POST", f"/api/v1/functions/{name}/call", b"")
            return answer.json if answer.status == 200 else "failure"

        return traffic(ask)

    def test_a_revision_that_fails_is_rolled_back_and_a_good_one_is_promoted(self):
        self.release("pay", answers("old"), more="release: {}\n")
        self.fails(FAILED, "release", "status", "pay", says="has had no canary release")
        with self.calls("pay") as seen:
            said = self.fails(FAILED, "deploy", project(self.cluster, "pay", FAILS, "release: {}\n"))
        self.assertRegex(said, r"rolled back by scheduler: \d of \d invocations failed on the canary revision, and 0 of .*as planned")
        self.assertEqual(seen.keys(), {"old", "failure"})
        self.assertLessEqual(seen["failure"], 10)
        row = self.status("pay")
        self.assertEqual((row["state"], row["cause"], row["steps"], row["current_revision"]), ("rolled_back", "failures", "10%,50%", row["old_revision"]))
        self.assertIn(row["reason"], self.cluster.skep("why", "pay").stdout.decode())
        wait_for(lambda: b"skep release status pay" in self.cluster.skep("alerts", check=False).stdout, "the alert")
        self.assertIn(b"was rolled back in a canary release", self.release("pay", FAILS, "--plan").stderr)

        with self.calls("pay") as seen:
            self.assertIn(b"is promoted: 0 of its", self.release("pay", answers("new"), "--canary", "90%,100%").stderr)
        self.assertEqual(seen.keys(), {"old", "new"})
        row = self.status("pay")
        self.assertEqual((row["state"], row["by"], row["current_revision"]), ("promoted", "user/dev", row["revision"]))
        self.assertTrue(row["calls"] >= 50 and row["p50_us"] > 0 and row["old_p50_us"] > 0, row)
        self.assertRegex(self.cluster.skep("release", "status", "pay").stdout.decode(), rf"\ncanary +{row['revision'][:12]} +{row['calls']} +0 ")
        actions = [row["action"] for row in self.cluster.rows("audit", "list", "--object", "pay") if row["action"].startswith("release.")]
        self.assertEqual(actions, ["release.step", "release.rollback", "release.step", "release.finish"])
        changes = self.cluster.rows("function", "changes", "pay")
        self.assertEqual([(c["action"], c["by"]) for c in changes if c["action"] != "deploy"], [("promote", "scheduler"), ("abort", "scheduler")])
        self.assertEqual(changes[0]["revision"], row["revision"])

    def test_a_held_canary_is_tried_by_its_revision_and_then_promoted_or_aborted(self):
        cluster, plan = self.cluster, "release: {steps: [0%, 50%], hold: yes}\n"
        self.release("shop/cart", answers("old"))
        self.assertIn(b"no changes", self.release("shop/cart", answers("old"), "--plan", more=plan).stdout)
        self.assertIn(b"with the steps 0%,50%", self.release("shop/cart", answers("new"), "--plan", more=plan).stdout)
        self.assertIn(b"is held at 0%", self.release("shop/cart", answers("new"), more=plan).stderr)
        (shown,) = cluster.rows("function", "show", "shop/cart")
        old, new = shown["revision"], shown["canary_revision"]
        self.assertEqual([cluster.skep("call", "shop/cart", *more).stdout for more in ((), ("--revision", new[:12]), ("--revision", old))],
                         [b'"old"', b'"new"', b'"old"'])
        self.fails(FAILED, "call", "shop/cart", "--revision", "0" * 12, says="neither the current revision")
        self.assertEqual([row["revision"] for row in cluster.ps("shop/cart") if row.get("canary")], [new])
        viewer = self.user("vera", "viewer@shop")
        self.assertEqual([row["function"] for row in cluster.rows(*viewer, "release", "status")], ["shop/cart"])
        for verb in ("promote", "abort"):
            self.fails(DENIED, *viewer, "release", verb, "shop/cart")
            self.fails(FAILED, "release", verb, "shop/cart", "--revision", old, says="canary revision of shop/cart is not")
        cluster.skep("release", "promote", "shop/cart", "--step")
        self.assertEqual((self.status("shop/cart")["state"], self.status("shop/cart")["share"]), ("held", "50%"))
        cluster.skep("release", "promote", "shop/cart")
        self.assertEqual(cluster.call("shop/cart"), b'"new"')

        self.release("shop/cart", FAILS, "--canary", "99%", "--hold")
        invocation = cluster.skep("spawn", "shop/cart").stdout.decode().strip()
        self.assertEqual(cluster.skep("result", invocation, "--wait").stdout, b'"new"')
        self.assertEqual([(row["state"], row["revision"]) for row in cluster.rows("invocation", "attempts", invocation)],
                         [("failed", self.status("shop/cart")["revision"]), ("done", new)])
        self.assertIn(b"as planned", cluster.skep(*self.status("shop/cart")["error"].split("see skep ")[1].split()).stdout)
        cluster.skep("output", "delete", invocation)
        cluster.skep("release", "abort", "shop/cart")
        self.fails(FAILED, "release", "abort", "shop/cart", says="has no open release")
        self.release("shop/cart", answers("last"), "--at-once", more=plan)
        wait_for(lambda: cluster.call("shop/cart") == b'"last"', "the revision serves")

    def test_a_deploy_tells_what_ended_its_releases(self):
        cluster, folder = self.cluster, Path(self.cluster.folder, "pair")
        manifest = "runtime: python\nhandler: main.py:handle\nresources: {cpu: 100m}\nrelease: {}\nfunctions: {one: {}, two: {}, three: {release: ~}}\n"
        write_files(folder, {"skep.yaml": manifest, "main.py": answers("old")})
        cluster.skep("deploy", "--no-trial", folder)
        write_files(folder, {"main.py": answers("new")})
        with deploying(cluster, folder) as deploy:
            wait_for(lambda: [row["function"] for row in cluster.rows("release", "status") if row["state"] == "running"] == ["one", "two"], "both canaries run")
            cluster.skep("function", "rollback", "one")
            said = deploy.communicate(timeout=COMMAND_SECONDS)[1].decode()
        self.assertEqual(deploy.returncode, FAILED, said)
        self.assertRegex(said, r"one: canary revision \w+ was rolled back by user/dev")
        self.assertRegex(said, r"two: canary revision \w+ was rolled back by user/dev: one, which is part of the same release")
        self.assertEqual([cluster.skep("call", name, "--revision", cluster.rows("function", "show", name)[0]["revision"]).stdout
                          for name in ("one", "two", "three")], [b'"old"', b'"old"', b'"new"'])
        self.fails(FAILED, "deploy", project(cluster, "one", "import absent\n"), "--canary", "10%", says="3 starts of the canary revision failed.*absent")
        self.fails(FAILED, "deploy", project(cluster, "one", answers("web"), "web: {}\n"), "--hold", says="cannot change web.*--at-once")
        for options in (("--canary", "10"), ("--canary", "50%,10%"), ("--canary", "100%"), ("--canary", ""), ("--hold", "--at-once")):
            self.fails(USAGE, "deploy", folder, *options, says="--canary")

    def test_an_application_is_deployed_released_and_rolled_back_as_a_whole(self):
        cluster, folder = self.cluster, Path(self.cluster.folder, "shop")

        def write(field, more="", cart="cart"):
            write_files(folder, {"main.py": SHOP.replace("FIELD", field) + more, "skep.yaml": SHOP_MANIFEST.replace("CART", cart)})

        def page(**headers):
            answer = self.get("cart.localhost", **headers)
            return answer.body.decode().strip('"'), (answer.headers["Set-Cookie"] or "").partition(";")[0]

        write("euros")
        cluster.skep("deploy", folder)
        write("cents", "if os.environ['SKEP_FUNCTION'] == 'cart':\n    import absent\n")
        self.fails(FAILED, "deploy", folder, says=r"(?s)functions keep their revisions.*cart: revision \w+ did not start: in cart, 3 starts.*absent")
        self.assertEqual(json.loads(cluster.call("price")), {"euros": 5})

        write("cents")
        cluster.skep("deploy", folder, "--canary", "50%", "--hold")
        self.assertEqual(self.status("cart")["released_with"], "price")
        cookies = dict(page() for _ in range(8))
        self.assertEqual(cookies.keys(), {"euros", "cents"})
        for field, cookie in cookies.items():
            self.assertEqual({page(cookie=cookie) for _ in range(4)}, {(field, "")})
        with traffic(lambda: page()[0]) as seen:
            cluster.skep("release", "promote", "price")
        self.assertLessEqual(seen.keys(), {"euros", "cents"})
        self.assertEqual((self.status("cart")["state"], page()), ("promoted", ("cents", "")))

        token = cluster.rows("token", "create", "carter", "--role", "developer", "--in", "default/cart")[0]["token"]
        path = "/api/v1/functions/cart/rollback?application=true"
        self.assertEqual(Api(self.web["url"], token, self.web["ca"]).ask("POST", path).status, 403)
        self.assertIn(b"price", cluster.skep("function", "rollback", "cart", "--application").stdout)
        self.assertEqual((page()[0], json.loads(cluster.call("price"))), ("euros", {"euros": 5}))

        write("euros", cart="basket")
        for options in (["--plan"], []):
            self.assertIn(b"cart is no longer in skep.yaml", cluster.skep("deploy", folder, *options).stderr)

    def test_nested_calls_and_streams_take_part(self):
        self.release("inner", "def handle(payload):\n    yield 'whole'\n")
        self.release("outer", "import skep\ndef handle(payload):\n    return skep.function('inner').call()\n", more="calls: [inner]\n")
        broken = project(self.cluster, "inner", "def handle(payload):\n    yield 'half'\n    raise ValueError('cut short')\n")
        for called in ("outer", "inner"):
            self.assertIn(b"whole", self.cluster.call(called))
            with traffic(lambda: self.cluster.skep("call", called, check=False).returncode) as seen:
                self.fails(FAILED, "deploy", broken, "--canary", "25%", says="rolled back.*cut short")
            self.assertEqual(seen.keys(), {DONE, FAILED})
            self.assertLessEqual(seen[FAILED], 10)

    def test_the_status_500_of_a_web_function_is_a_failure(self):
        def deploy(status):
            return self.cluster.deploy_files("site", {"main.py": SERVER.replace("STATUS", str(status))}, check=False,
                                             server="[python3, main.py]", web="{login: none}", release="{}", resources="{cpu: 100m}")

        self.assertEqual(deploy(404).returncode, DONE)
        wait_for(lambda: self.get("site.localhost").headers["Content-Length"] == "0", "the function has its route")
        with traffic(lambda: self.get("site.localhost").status) as seen:
            done = deploy(500)
        self.assertEqual((done.returncode, seen.keys()), (FAILED, {404, 500}), done.stderr)
        self.assertIn(b"was HTTP status 500", done.stderr)
        self.assertLessEqual(seen[500], 10)
        self.assertEqual([row["http_status"] for row in self.cluster.rows("function", "failures", "site")], [500] * seen[500])
