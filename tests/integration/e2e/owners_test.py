"""An owner keeps root out of a private namespace, sees who came in, and reviews the namespace's access."""

import json
import os
import re
import unittest

from cluster import DENIED, FAILED, ClusterCase, wait_for
from web import Api

MARKER = "marker4711"


class Owners(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        c = cls.cluster
        c.skep("namespace", "create", "clinic", "--owner", "dana")
        c.skep("namespace", "create", "bank")
        for user, grant in (("dana", "owner@clinic"), ("otto", "operator@cluster")):
            token = c.skep("ca", "token", "--role", "user", "--name", user, "--grant", grant).stdout
            c.skep("join", "--token-file", "-", "--name", user, "--context", user, input=token)
            c.skep("context", "use", "dev")
        c.deploy_files("clinic/f", {}, command=f'[/bin/sh, -c, "echo {MARKER} >&2; cat"]', env=f"{{{MARKER}: x}}")
        c.skep("namespace", "set", "clinic", "--private", "yes", "--context", "dana")
        cls.invocation = c.skep("spawn", "clinic/f", "--data", MARKER, "--context", "dana").stdout.decode().strip()
        c.skep("result", cls.invocation, "--wait", "--context", "dana")
        with open(os.path.join(os.path.dirname(c.contexts), "web.json"), encoding="utf-8") as f:
            cls.api = Api(**json.load(f))

    def rows(self, user, *args):
        return self.cluster.rows(*args, "--context", user)

    def root_reads_nothing(self):
        code = os.path.join(self.cluster.folder, "code", "clinic/f")
        for args in (("logs", "clinic/f"), ("logs", self.invocation), ("result", self.invocation), ("call", "clinic/f", "--data", "x"), ("deploy", code)):
            self.fails(DENIED, *args, says="namespace clinic is private")
        self.assertNotIn(MARKER, str(self.rows("dev", "function", "show", "clinic/f")))
        self.assertNotIn(MARKER, str(self.api.ok("GET", "/namespaces/clinic/functions/f")))
        self.assertEqual(self.api.ask("GET", f"/api/v1/invocations/{self.invocation}/result").status, 403)

    def test_1_the_owner_decides_who_reads_and_sees_the_read(self):
        self.root_reads_nothing()
        self.assertIn(MARKER, self.rows("dana", "function", "show", "clinic/f")[0]["command"])
        self.fails(DENIED, "logs", "clinic/f", "--context", "otto", says="skep access grant otto log-reader --in clinic --for 4h")
        binding = self.rows("dana", "access", "grant", "otto", "log-reader", "--in", "clinic/f", "--for", "4h")[0]["id"]
        wait_for(lambda: MARKER.encode() in self.cluster.skep("logs", "clinic/f", "--context", "otto").stdout, "the log")
        self.cluster.skep("secret", "set", "bank/key", "--file", "-", input=b"x")
        records = self.rows("dana", "audit", "list")
        self.assertIn(("user/otto", "logs", f"binding={binding}"), [(r["who"], r["action"], r["detail"].partition(" in=clinic")[0]) for r in records])
        self.assertIn(("user/dev", "logs", "DENIED"), [(r["who"], r["action"], r["code"]) for r in records])
        self.assertNotIn("bank", str(records))
        self.fails(DENIED, "audit", "list", "--in", "bank", "--context", "dana")
        self.fails(DENIED, "audit", "list", "--context", "otto")
        token = self.cluster.skep("token", "create", "siem", "--role", "owner", "--in", "clinic", "--context", "dana").stdout.decode()
        token = re.search(r"skep_[0-9a-f]{64}", token)[0]
        self.assertIn(f"binding={binding}", str(self.api.ok("GET", "/namespaces/clinic/audit", token=token)))
        self.assertEqual(self.api.ask("GET", "/api/v1/namespaces/bank/audit", token=token).status, 403)

    def test_2_the_owner_reviews_the_namespace(self):
        binding = str(self.rows("dana", "access", "grant", "pia", "viewer", "--in", "clinic")[0]["id"])

        def review():
            return {r["user"]: r for r in self.rows("dana", "access", "review")}

        wait_for(lambda: review()["dana"]["used_ms"] > 0, "the use is noted")
        self.assertEqual(review()["pia"]["used_ms"], 0)
        self.assertEqual({r["scope"].split("/")[0] for r in review().values()}, {"clinic"})
        self.cluster.skep("setting", "set", "access.review_every", "1s")
        wait_for(lambda: "review_overdue/clinic" in str(self.cluster.rows("alerts")), "the alert")
        self.assertGreater(self.cluster.metric("skep_access_reviews_overdue"), 0)
        self.cluster.skep("access", "keep", binding, "--reason", "on the team", "--context", "dana")
        self.assertEqual(review()["pia"]["reviewed_by"], "dana")
        self.fails(DENIED, "access", "keep", review()["dana"]["id"], "--reason", "mine", "--context", "dana", says="such as dev")
        self.assertIn("on the team", str(self.rows("dana", "audit", "list", "--action", "access.keep")))

    def test_3_a_namespace_requires_gvisor(self):
        self.fails(FAILED, "namespace", "set", "clinic", "--gvisor", "yes", "--context", "dana", says="clinic/f runs in a cell")
        self.cluster.skep("namespace", "set", "bank", "--gvisor", "yes")
        self.assertIn(b"namespace bank requires gVisor", self.cluster.deploy_files("bank/f", {}, check=False, command="[/bin/cat]").stderr)

    def test_3_a_developer_learns_what_the_nodes_offer(self):
        said = self.cluster.skep("token", "create", "ci", "--role", "developer", "--in", "bank").stdout.decode()
        token, node = re.search(r"skep_[0-9a-f]{64}", said)[0], self.api.ok("GET", "/queries/node?name=n1")["items"][0]
        [offers] = self.api.ok("GET", "/queries/offers?space=bank", token=token)["items"]
        self.assertEqual((offers["writable_root"], offers["python"]), (node["writable_root"], node["python"]))
        with open(os.path.join(os.path.dirname(self.cluster.contexts), "web.json"), encoding="utf-8") as f:
            self.assertEqual(offers["gateway"], json.load(f)["url"])
        self.assertEqual(self.api.ask("GET", "/api/v1/queries/offers?space=clinic", token=token).status, 403)

    def test_4_without_enforce_root_still_has_to_come_in_openly(self):
        self.cluster.leave_enforce()
        self.root_reads_nothing()
        self.cluster.skep("access", "grant", "dev", "payload-reader", "--in", "clinic", "--for", "1h")
        self.assertEqual(self.cluster.skep("result", self.invocation).stdout.decode(), MARKER)
        self.assertIn(b"dev gave dev the role payload-reader", self.cluster.skep("function", "list", "--context", "dana").stderr)
        self.assertEqual(len(self.rows("dana", "audit", "list", "--in", "clinic", "--action", "namespace.opened")), 1)
        self.assertIn("private_opened/clinic", str(self.cluster.rows("alerts")))
        self.assertRegex(self.cluster.skep("namespace", "show", "clinic").stdout.decode(), r"\nopened_ms .*\nopened +dev gave")


if __name__ == "__main__":
    unittest.main()
