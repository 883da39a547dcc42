"""skep-web as curl, programs and browsers use it. Each answer is held against the OpenAPI document (tests/lib/web.py)."""

import base64
import contextlib
import json
import os
import re
import shlex
import signal
import socket
import ssl
import subprocess
import unittest

from cluster import BIN, COMMAND_SECONDS, Cluster, ClusterCase, run, wait_for
from web import Api, Peer, envelope, strict_context
from wire import H2

CODE = """
import sys, time

def handle(payload, context):
    payload = payload or b""
    if payload == b"fail":
        raise ValueError("as asked")
    if payload == b"large":
        return bytes(4_000_000)
    if payload == b"too large":
        return bytes((1 << 30) + 1)  # Its pages are never touched.
    if payload.startswith(b"hold"):
        print(payload.decode(), "begins", flush=True)
        while not context.canceled:
            time.sleep(0.02)
        print(payload.decode(), "is canceled", flush=True)
    if payload.startswith(b"say "):
        sys.stdout.buffer.write(payload[4:])
        sys.stdout.flush()
    return payload
"""
NOBODY = "skep_" + "0" * 64
NO_ID = "v-" + "0" * 25 + "1"
CODE_INVALID, CODE_DENIED = 1, 5


class WebCase(ClusterCase):
    @classmethod
    def prepare(cls):
        with open(os.path.join(os.path.dirname(cls.cluster.contexts), "web.json"), encoding="utf-8") as f:
            cls.file = json.load(f)
        cls.api = Api(**cls.file)
        cls.cluster.skep("namespace", "create", "team")
        cls.deploy("hello")

    @classmethod
    def tearDownClass(cls):
        cls.cluster.kill("w1", signal.SIGTERM)  # What it has leaked is in its log, which the stop reads first.
        super().tearDownClass()

    @classmethod
    def deploy(cls, name, code=CODE, **keys):
        cls.cluster.deploy_python(name, code, scaling="{max: 1, concurrency: 4}", retries="{max: 0}", resources="{cpu: 100m}", **keys)

    def token(self, name, role, scope):
        return re.search(r"skep_[0-9a-f]{64}", self.cluster.skep("token", "create", name, "--role", role, "--in", scope).stdout.decode())[0]

    def refused(self, status, code, says, method, path, body=None, **options):
        answer = self.api.ask(method, f"/api/v1{path}", body, **options)
        self.assertEqual((answer.status, answer.headers.get_content_type()), (status, "application/problem+json"), answer.body[:300])
        self.assertEqual((answer.json["status"], answer.json["code"]), (status, code))
        self.assertRegex(answer.json["detail"], says)
        return answer

    def call(self, data, path="/functions/hello"):
        """A call that an election has cut off is made again."""
        answer = wait_for(lambda: (a := self.api.ask("POST", f"/api/v1{path}/call", data)).status not in (503, 504) and a, "an answer")
        self.assertEqual(answer.status, 200, answer.body[:300])
        return answer.body

    def printed(self, line):
        return self.cluster.skep("logs", "hello", check=False).stdout.decode(errors="replace").count(line)

    def hold(self, name):
        """A call that runs until it is canceled."""
        connection = self.api.send("POST", "/api/v1/functions/hello/call", f"hold {name}".encode())
        self.addCleanup(connection.close)
        wait_for(lambda: self.printed(f"hold {name} begins"), "the call runs")
        return connection

    def is_healthy(self):
        with contextlib.suppress(OSError):
            return self.api.ask("GET", "/healthz").status == 200

    def pages(self, path):
        rows, after = [], ""
        while after is not None:
            page = self.api.ok("GET", f"{path}&after={after}")
            rows.append(page["items"])
            after = page["next"]
        return rows


class WebTest(WebCase):
    SCHEDULERS, AGENTS = 1, 1  # No election ends a call that is held.

    # -- The document --

    def use_function(self, name, space, path):
        api = self.api
        self.deploy(name, CODE + "# before")
        self.deploy(name, schedules='[{name: yearly, cron: "@yearly", payload: tick}]')
        self.assertIn(name, [row["name"] for row in api.ok("GET", f"{space}/functions")["items"]])
        self.assertEqual(self.call(b"say first\n", path), b"say first\n")
        self.assertEqual(api.ok("GET", path).keys(), self.cluster.rows("function", "show", name)[0].keys())
        self.assertEqual({row["function"] for row in api.ok("GET", f"{path}/instances")["items"]}, {name})
        wait_for(lambda: b"first" in self.cluster.skep("logs", name, check=False).stdout, "the line is in the log")
        with api.events(f"{path}/logs") as lines:
            self.assertIn("first", [data.get("text") for _, data in lines])
        file = api.ask("GET", f"/api/v1{path}/logs/download")
        self.assertEqual(file.headers["Content-Disposition"], f'attachment; filename="{name.replace("/", "-")}.log"')
        self.assertEqual(file.body, self.cluster.skep("logs", name, "--times").stdout)
        self.assertEqual(api.ok("GET", f"{path}/failures")["items"], [])
        self.assertEqual([row["action"] for row in api.ok("GET", f"{path}/changes")["items"]], ["deploy", "deploy"])
        ids = [api.ok("POST", f"{path}/spawn", b"a")["invocation"], api.ok("POST", f"{path}/spawns", {"items": [{}]})["items"][0]["invocation"]]
        self.assertEqual([api.ok("GET", f"/invocations/{i}/result?wait_ms=30000")["state"] for i in ids], ["done", "done"])
        self.assertEqual(api.ask("GET", f"/api/v1/invocations/{ids[0]}/output").body, b"a")
        self.refused(404, "NOT_FOUND", "its input was deleted", "GET", f"/invocations/{ids[0]}/input")
        scheduled = api.ok("POST", f"{path}/schedules/run?schedule=yearly")["invocation"]
        self.assertEqual(api.ok("GET", f"/invocations/{scheduled}/result?wait_ms=30000")["output"], "tick")
        self.assertRegex(self.cluster.skep("schedule", "run", name, "--schedule", "yearly").stdout.decode(), "^spawned: v-")
        self.refused(404, "NOT_FOUND", "no such schedule", "POST", f"{path}/schedules/run?schedule=daily")
        api.ok("PUT", f"{path}/parts?upload=mine&number=2", b"end")
        self.refused(400, "INVALID", "part 1 of 2 was not uploaded", "POST", f"{path}/spawn?upload=mine&upload_bytes={(4 << 20) + 3}")
        api.ok("DELETE", f"{path}/parts?upload=mine")
        self.assertEqual(api.ok("GET", f"{path}/revisions")["items"], self.cluster.rows("function", "history", name))
        self.assertIn({"key": "scaling.concurrency", "value": "4", "sensitive": False}, api.ok("GET", f"{path}/settings")["items"])
        first, second = (row["revision"] for row in api.ok("GET", f"{path}/revisions")["items"])
        for query, change in (("", "added"), (f"?from={second[:8]}&to={first}", "removed")):
            self.assertLessEqual({("code", "changed"), ("schedules[0].cron", change)},
                                 {(row["key"], row["change"]) for row in api.ok("GET", f"{path}/diff{query}")["items"]})

        api.ok("POST", f"{path}/scale?max=7&buffer=0&for_ms=3600000")
        self.cluster.skep("function", "scale", name, "--min", "0")
        self.assertRegex(api.ok("GET", path)["scale_overrides"], r"^min 0 \(manifest 0\), max 7 \(manifest \d+, ends in \w+\), buffer 0")
        self.assertEqual(api.ok("GET", path)["effective_max"], 7)
        self.refused(400, "INVALID", "more than max", "POST", f"{path}/scale?min=8")
        api.ok("DELETE", f"{path}/scale")
        self.assertNotIn("scale_overrides", api.ok("GET", path))
        api.ok("POST", f"{path}/restart")
        wait_for(lambda: api.ok("GET", path)["restart"] == "finished", "the restart finishes")

        self.refused(404, "NOT_FOUND", "no canary release", "GET", f"{path}/release")
        for end, state in (("abort", "rolled_back"), ("promote", "promoted")):
            self.deploy(name, f"{CODE}# {end}", release="{steps: [0%, 5%], hold: yes}")
            canary = api.ok("GET", path)["canary_revision"]
            self.assertEqual(api.ask("POST", f"/api/v1{path}/call?revision={canary}", b"x").headers["Skep-Instance"],
                             next(row["instance"] for row in api.ok("GET", f"{path}/instances")["items"] if row.get("canary")))
            self.assertEqual([row["revision"] for row in api.ok("GET", f"{path}/revisions")["items"] if row.get("canary")], [canary])
            api.ok("POST", f"{path}/release/promote?step=true")
            self.assertEqual([row["share"] for row in api.ok("GET", "/canaries")["items"] if row["function"] == name], ["5%"])
            self.refused(409, "CONFLICT", "is not 0+;", "POST", f"{path}/release/{end}?revision={'0' * 12}")
            api.ok("POST", f"{path}/release/{end}?revision={canary}")
            self.assertEqual(api.ok("GET", f"{path}/release")["state"], state)

        before, tag = api.ok("GET", path)["revision"], api.ask("GET", f"/api/v1{path}").headers["ETag"]
        change = api.ok("POST", f"{path}/rollback", If_Match=tag)
        index = change["index"]
        self.assertEqual(api.ok("GET", path)["revision"], change["revision"])
        self.assertNotEqual(api.ok("GET", path)["revision"], before)
        last = api.ok("GET", f"/changes?function={name}&limit=1")["items"]
        self.assertEqual([(row["action"], row["by"]) for row in last], [("rollback", "user/" + api.ok("GET", "/whoami")["items"][0]["user"])])
        self.assertEqual(last, self.cluster.rows("function", "changes", name)[:1])
        self.refused(412, "CONFLICT", f"changed at index {index}", "POST", f"{path}/rollback?revision={before}", If_Match=tag)
        self.refused(412, "CONFLICT", f"changed at index {index}", "DELETE", path, If_Match=tag)
        for condition in ({"If_None_Match": "*"}, {"If_None_Match": f'W/"{index}"'}, {"If_Match": f'{tag}, W/"{index}"'}):
            self.refused(412, "CONFLICT", f'is "{index}"', "DELETE", path, **condition)
        api.ok("DELETE", path, If_Match=f'"{index}", "99999"', If_None_Match=tag)
        self.refused(404, "NOT_FOUND", name, "GET", path)

    def test_the_document_keeps_every_released_operation(self):
        with open(os.path.join(os.path.dirname(__file__), "released_operations.txt"), encoding="utf-8") as f:
            released = {tuple(line.split()) for line in f if not line.startswith("#")}
        released |= {(f"{name}InNamespace", method, path.replace("/v1/", "/v1/namespaces/{namespace}/"))
                     for name, method, path in released if path.startswith("/api/v1/functions")}
        described = {(operation["operationId"], method, path)
                     for path, methods in self.api.document["paths"].items() for method, operation in methods.items()}
        self.assertEqual(released - described, set())
        self.assertEqual(len({name for name, _, _ in described}), len(described))

    def use_application(self, function, prefix):
        api, path = self.api, f"{prefix}/applications/store"
        self.deploy(function, application="store")
        self.call(b"say x\n", f"{prefix}/functions/{function.rpartition('/')[2]}")
        self.assertIn(api.ok("GET", path)["name"], [row["name"] for row in api.ok("GET", f"{prefix}/applications")["items"]])
        self.assertEqual([row["name"] for row in api.ok("GET", f"{path}/functions")["items"]], [function])
        self.assertEqual([row["function"] for row in api.ok("GET", f"{path}/revisions")["items"]], [function])
        wait_for(lambda: f" {function} i-".encode() in api.ask("GET", f"/api/v1{path}/logs/download").body, "its line")
        with api.events(f"{path}/logs") as lines:
            self.assertEqual(list(lines)[0][1]["function"], function)
        api.ok("DELETE", path)
        self.refused(404, "NOT_FOUND", "no application is named", "GET", f"{path}/logs")

    def test_every_operation_of_the_document_answers_as_described(self):
        api = self.api
        self.use_application("till", "")
        self.use_application("team/till", "/namespaces/team")
        self.use_function("one", "", "/functions/one")
        self.use_function("team/two", "/namespaces/team", "/namespaces/team/functions/two")
        self.assertEqual(api.ok("GET", "/namespaces/team/functions")["items"], [])
        self.assertEqual(self.call(b"x", "/namespaces/default/functions/hello"), b"x")

        dead = api.ok("POST", "/functions/hello/spawn", b"fail")["invocation"]
        outcome = api.ok("GET", f"/invocations/{dead}/result?wait_ms=30000")
        self.assertEqual((outcome["state"], outcome), ("dead", {**self.cluster.rows("result", dead, check=False)[0], "output": ""}))
        self.assertEqual([row["invocation"] for row in api.ok("GET", "/dead?function=hello")["items"]], [dead])
        api.ok("POST", f"/invocations/{dead}/redrive")
        read = api.ok("POST", "/functions/hello/spawn", b"x")["invocation"]
        api.ok("GET", f"/invocations/{read}/result?wait_ms=30000")
        api.ok("DELETE", f"/invocations/{read}/result")
        self.assertEqual(api.ok("POST", "/releases", {"ids": [read]}), {"errors": []})
        late = api.ok("POST", "/functions/hello/spawn?delay_ms=3600000&priority=7")["invocation"]
        self.assertEqual([api.ok("GET", f"/invocations/{late}")[key] for key in ("state", "priority")], ["delayed", 7])
        api.ok("DELETE", f"/invocations/{late}?reason=not+wanted%21")
        self.assertIn("not wanted!", api.ok("POST", "/outcomes", {"ids": [late]})["items"][0]["message"])

        for path in ("/invocations", "/instances", "/nodes", "/isolation", "/cluster", "/why", "/why?subject=hello", "/whoami", "/namespaces/default/usage"):
            wait_for(lambda: api.ok("GET", path)["items"], path)
        self.assertEqual(api.ok("GET", "/namespaces?limit=1")["items"][0]["weight"], 1)
        self.assertEqual(api.ok("GET", "/namespaces/default")["namespace"], "default")
        self.assertIn("hello", [r["object"] for r in api.ok("GET", "/namespaces/default/audit")["items"]])
        self.assertIn("root", [r["role"] for r in api.ok("GET", "/access/review")["items"]])
        self.assertEqual(len(api.ok("GET", "/why?limit=2")["items"]), 2)
        self.assertEqual(api.ok("GET", "/nodes/n1")["state"], "ready")
        api.ok("POST", "/nodes/n1/labels", {"labels": ["rack=r1", "zone-"]})
        self.assertIn("rack=r1 (operator)", api.ok("GET", "/nodes/n1")["label_sources"])
        self.refused(400, "INVALID", "write KEY=VALUE", "POST", "/nodes/n1/labels", {"labels": ["rack"]})
        self.assertEqual(api.ok("GET", "/gpus?node=n1")["items"], [])
        self.assertEqual(api.ok("GET", "/caches")["items"], [])
        self.assertEqual(api.ask("DELETE", "/namespaces/default/caches/none").status, 404)
        wait_for(lambda: api.ok("GET", "/alerts")["items"], "the dead letter's alert")
        self.assertTrue(api.ok("GET", "/encryption")["items"][0]["encrypted"])
        self.assertIn({"name": "w1", "state": "ready"}, api.ok("GET", "/gateways")["items"])
        self.assertEqual([row["kind"] for row in api.ok("GET", "/cluster/single-points")["items"]], ["everything"])
        self.assertEqual([w["state"] for w in api.ok("GET", "/webhooks")["items"]], ["unset", "unset"])
        self.cluster.skep("domain", "add", "shop.example.org")
        self.assertEqual([d["name"] for d in api.ok("GET", "/domains")["items"]], ["shop.example.org"])
        wait_for(lambda: api.ok("GET", "/recent?function=hello")["items"], "recent numbers")
        wait_for(lambda: api.ok("GET", "/recent/functions")["items"], "their sums")
        self.assertEqual(len(api.ok("GET", "/usage?by=month")["items"]), 14)
        wait_for(lambda: [row for row in api.ok("GET", "/usage?by=function&namespace=default")["items"] if row["function"] == "hello"], "its usage")
        with api.events(f"/instances/{self.cluster.ps('hello')[0]['instance']}/logs") as lines:
            self.assertEqual(list(lines)[-1], ("end", {"code": "OK", "message": ""}))
        with api.events("/events") as events:
            self.assertTrue(next(iter(events))[1]["reset"])
        metrics = api.ask("GET", "/metrics").body.decode()
        self.assertLessEqual({"s1", "n1", "w1"}, set(re.findall(r'daemon="(\w+)"', metrics)))
        self.assertEqual(api.ask("GET", "/healthz", token="").json, {"code": "OK"})
        api.ok("GET", "/openapi.json", token="")
        self.assertIn(b"BEGIN CERTIFICATE", api.ask("GET", "/ca.crt", token="").body)
        self.assertRegex(api.ok("GET", "/python-package", token="")["file"], r"^skep_client-.*\.whl$")
        self.a_failure_leads_to_its_attempt_and_lines()
        self.a_dead_letter_has_its_input_at_any_size()
        self.the_audit_log_is_paged_backwards()
        self.assertEqual(api.ok("GET", "/schedules?namespace=team")["items"], [])
        self.assertEqual(api.ok("GET", "/status")["state"], "ok")
        self.a_pool_is_set_shown_and_deleted()
        self.a_cache_is_listed_and_deleted()
        self.a_sandbox_is_created_and_called()
        with api.events(f"/invocations/{read}/logs") as lines:
            self.assertEqual(list(lines)[-1][0], "end")
        # ServiceTest has backups.
        self.assertEqual(api.ok("GET", "/exercises")["items"], [])
        self.a_finding_is_listed_rated_and_excepted()
        self.refused(404, "NOT_FOUND", "no scheduled backups", "GET", "/cluster/backups")
        self.refused(404, "NOT_FOUND", "no scheduled backups", "GET", "/cluster/backup-schedule")
        api.ok("PUT", "/domains/a.test", {})
        api.ok("DELETE", "/domains/a.test")
        self.each_query_and_any_action_or_message_has_a_route()
        self.assertEqual({operation["operationId"] for _, _, operation in api.operations()} - api.served,
                         {"listBackups", "getBackupSchedule", "beginLogin", "finishLogin",  # sso_gateway_test.py checks the logins,
                          "listMetricsTargets", "getInstanceMetrics", "getInstanceMetricsInNamespace"})  # and instance_metrics_test.py these.

    def each_query_and_any_action_or_message_has_a_route(self):
        api = self.api
        for query in api.document["paths"]["/api/v1/queries/{query}"]["get"]["parameters"][0]["schema"]["enum"]:
            answer = api.ask("GET", f"/api/v1/queries/{query}")
            self.assertTrue(answer.status < 500 and b"no such qu" not in answer.body, (query, answer.body))
        self.assertEqual(api.ok("GET", "/queries/node?name=n1")["items"][0]["name"], "n1")
        self.assertGreater(api.ok("POST", "/messages/secret_put", {"name": "posted", "value": "x"})["index"], 0)
        self.assertIn("posted", [row["name"] for row in api.ok("GET", "/queries/secrets")["items"]])
        api.ok("POST", "/actions/secret.delete", {"name": "posted"})
        self.assertEqual(api.ok("POST", "/messages/chunk_query", {"digests": "x" * 32}),
                         {"digests_base64": base64.b64encode(b"x" * 32).decode(), "time_ms": 0, "refusal": "",
                          "pulled": False, "ticket": "0" * 64})
        self.refused(400, "INVALID", "revison", "POST", "/actions/function.rollback", {"name": "f", "args": {"revison": "1"}})
        self.refused(404, "NOT_FOUND", "did you mean nodes", "GET", "/queries/nodse")
        self.refused(403, "DENIED", "tokens cannot have backup.read", "POST", "/messages/backup_get", {})
        self.refused(400, "INVALID", "own URL", "POST", "/messages/call", {"function": "f", "kind": 3})
        self.assertEqual(api.ask("POST", "/api/v1/messages/query", b"\1\0\0\0", Content_Type="application/skep-messages").status, 400)

    def a_failure_leads_to_its_attempt_and_lines(self):
        api = self.api
        code = "def handle(p, context):\n    print('Attempt', context.attempt, 'of Übel')\n    raise ValueError('no')\n"
        self.cluster.deploy_python("team/twice", code, retries="{max: 1, backoff: 10ms}", resources="{cpu: 100m}")
        dead = api.ok("POST", "/namespaces/team/functions/twice/spawn")["invocation"]
        ended_ms = api.ok("GET", f"/invocations/{dead}/result?wait_ms=30000")["ended_ms"]
        attempts = api.ok("GET", f"/invocations/{dead}/attempts")["items"]
        self.assertEqual([(a["attempt"], a["state"], a["node"], a["message"][:14]) for a in attempts], [(n, "failed", "n1", "ValueError: no") for n in (1, 2)])
        self.assertEqual(attempts, self.cluster.rows("invocation", "attempts", dead[:-2]))
        self.assertEqual(api.ok("GET", f"/why?subject={dead}")["items"][0]["time_ms"], ended_ms)
        failures = api.ok("GET", "/failures?namespace=team")["items"]
        self.assertEqual([(f["invocation"], f["instance"], f["message"]) for f in failures], [(dead, a["instance"], a["message"]) for a in attempts[::-1]])
        self.assertEqual(failures, self.cluster.rows("function", "failures", "--in", "team"))
        self.assertEqual([row["invocation"] for row in api.ok("GET", "/dead?namespace=team")["items"]], [dead])
        wait_for(lambda: api.ask("GET", f"/api/v1/invocations/{dead}/logs/download?grep=ValueError:").body.count(b"\n") == 2, "both attempts' lines")
        with api.events(f"/invocations/{dead}/logs?attempt=2&grep=OF+%C3%BCbel") as lines:
            self.assertEqual([data.get("text", data.get("code")) for _, data in lines], ["Attempt 2 of Übel", "OK"])
        with api.events(f"/invocations/{dead}/logs?grep=%C3%BCbel&tail_lines=1&follow=true") as lines:
            self.assertEqual([data.get("text", data.get("code")) for _, data in lines], ["Attempt 2 of Übel", "OK"])
        self.assertIn(b"Attempt 1", api.ask("GET", f"/api/v1/instances/{attempts[0]['instance']}/logs/download").body)
        self.refused(400, "INVALID", "grep: give one line", "GET", "/functions/hello/logs?grep=a%0Ab")
        for subject in ("function=team/twice", "namespace=team", "node=n1"):
            wait_for(lambda: any(s.get("memory_used_bytes", 0) > 1 << 20 for s in api.ok("GET", f"/recent?{subject}&range_ms=3600000")["items"]), subject)
        steps = self.cluster.rows("stats", "team/twice", "--since", "24h")
        self.assertEqual((len(steps), sum(s.get("failures", 0) for s in steps), list(steps[0])), (72, 2, ["time_ms", "span_ms", "seen_ms"]))
        self.cluster.skep("dead", "purge", dead, "--yes")
        self.cluster.skep("function", "delete", "team/twice", "--yes")

    def the_audit_log_is_paged_backwards(self):
        forwards = [row for page in self.pages("/audit?action=function.deploy") for row in page]
        backwards = self.pages("/audit?action=function.deploy&newest=true&limit=2")
        self.assertEqual(([row for page in backwards for row in page], len(backwards[0])), (forwards[::-1], 2))
        self.assertIn("n1", [row["object"] for row in self.api.ok("GET", "/audit?newest=true&action=node")["items"]])
        owner = self.token("auditing", "owner", "team")
        self.refused(403, "DENIED", "audit.read", "GET", "/audit", token=owner)
        own = self.api.ok("GET", "/namespaces/team/audit?newest=true&action=function.deploy", token=owner)["items"]
        self.assertEqual(own, [row for row in forwards[::-1] if row["object"].startswith("team/")])

    def a_dead_letter_has_its_input_at_any_size(self):
        api, part = self.api, 4 << 20
        self.cluster.deploy_files("refuser", {}, command="[/bin/false]", retries="{max: 0}", resources="{cpu: 50m, memory: 32Mi}")
        for data in (b"", b"\xff\0order", os.urandom(1 << 20), os.urandom(part + 5)):
            dead = self.cluster.skep("spawn", "refuser", "-", input=data).stdout.decode().strip()
            self.assertEqual(api.ok("GET", f"/invocations/{dead}/result?wait_ms=30000")["state"], "dead")
            self.assertTrue(self.cluster.skep("invocation", "input", dead).stdout == data, len(data))
            answer = api.ask("GET", f"/api/v1/invocations/{dead}/input")
            self.assertTrue((answer.status, answer.body) == (200, data), (len(data), answer.body[:200]))
        self.assertEqual(api.ask("GET", f"/api/v1/invocations/{dead}/input?number=2").body, data[part:])
        self.refused(403, "DENIED", "payload.read", "GET", f"/invocations/{dead}/input", token=self.token("no-inputs", "developer", "default"))
        self.cluster.skep("dead", "purge", "--function", "refuser", "--yes")
        self.cluster.skep("function", "delete", "refuser", "--yes")

    def a_sandbox_is_created_and_called(self):
        self.cluster.deploy_files("held", {}, command="[/bin/cat]", resources="{cpu: 50m, memory: 16Mi}")
        for path in ("/functions/held", "/namespaces/default/functions/held"):
            sandbox = self.api.ok("POST", f"{path}/sandboxes?handler=true")["invocation"]
            instance = wait_for(lambda: self.api.ok("GET", f"/invocations/{sandbox}/sandbox?wait_ms=5000").get("instance"), "its instance")
            self.assertEqual([(row["invocation"], row["instance"]) for row in self.api.ok("GET", "/sandboxes?function=held")["items"]], [(sandbox, instance)])
            self.api.ok("POST", f"/invocations/{sandbox}/sandbox/renew?timeout_ms=600000")
            call = f"{path}/sandboxes/call?sandbox={sandbox}&instance={instance}"
            self.assertEqual(self.api.ask("POST", f"/api/v1{call}", b"x").body, b"x")
            self.api.ok("DELETE", f"/invocations/{sandbox}")
            self.refused(404, "NOT_FOUND", "the sandbox has ended", "POST", call)
            self.refused(400, "INVALID", "application, name, tags", "POST", f"{path}/sandboxes", {"tag": "a=1"})
            sandbox = self.api.ok("POST", f"{path}/sandboxes", {"tags": "a=1"})["invocation"]
            self.assertEqual(self.api.ok("GET", f"/invocations/{sandbox}/sandbox")["tags"], "a=1")
            instance = wait_for(lambda: self.api.ok("GET", f"/invocations/{sandbox}/sandbox?wait_ms=5000").get("instance"), "its instance")
            save = f"{path}/sandboxes/save?sandbox={sandbox}&instance={instance}&saved=draft"
            self.refused(400, "INVALID", "idempotency key", "POST", save)
            wait_for(lambda: self.api.ok("POST", save, Idempotency_Key="1")["done"], "the save")
            self.api.ok("POST", "/actions/saved.delete", {"name": "draft"})
            self.api.ok("DELETE", f"/invocations/{sandbox}")
        self.cluster.skep("function", "delete", "held", "--yes")

    def a_cache_is_listed_and_deleted(self):
        self.cluster.deploy_files("keeper", {}, command="[/bin/cat]", volumes="{/cache: {cache: kept, size: 16Mi}, /data: {shared: data}}",
                                  resources="{cpu: 50m, memory: 16Mi}")
        self.assertEqual([(row["volume"], row["function"], row["writable"]) for row in self.api.ok("GET", "/shared-volumes")["items"]],
                         [("data", "keeper", True)])
        self.call(b"x", "/functions/keeper")
        wait_for(lambda: [row["name"] for row in self.api.ok("GET", "/caches")["items"]] == ["kept"], "the node reports the cache")
        self.cluster.skep("function", "delete", "keeper", "--yes")
        wait_for(lambda: self.api.ask("DELETE", "/api/v1/namespaces/default/caches/kept").status == 200, "the cache is deleted")

    def a_finding_is_listed_rated_and_excepted(self):
        api = self.api
        wait_for(lambda: any(row["packages"] > 0 for row in api.ok("GET", "/inventories")["items"]), "a node's inventory")
        report = {"matches": [{"vulnerability": {"id": "CVE-2020-1", "fix": {"state": "fixed"}}, "artifact": {"name": "shed"}}]}
        self.cluster.skep("vuln", "scan", "--", "sh", "-c", 'echo "$0"', json.dumps(report))
        self.refused(400, "INVALID", "needs an end", "POST", "/vulns/CVE-2020-1/exception?reason=x")
        api.ok("POST", "/vulns/CVE-2020-1/rating?severity=low&reason=unused")
        api.ok("POST", "/vulns/CVE-2020-1/exception?for_ms=86400000&reason=later&in=cluster&package=shed")
        finding, = api.ok("GET", "/vulns/CVE-2020-1")["items"]
        self.assertEqual((finding["severity"], finding["state"]), ("low", "excepted"))
        self.assertEqual(api.ok("GET", "/vulns?all=true")["items"][0]["finding"], finding["finding"])
        self.assertEqual(api.ok("GET", "/vuln-status")["excepted"], 1)

    def a_pool_is_set_shown_and_deleted(self):
        api = self.api
        settings = {"min": 1, "max": 3, "spare": "90%", "idle_ms": 600000, "boot_max_ms": 240000, "max_age_ms": 86400000, "cpu_millis": 1500,
                    "memory_bytes": 1 << 30, "gpus": 2, "gpu_model": "A10", "gpu_memory_bytes": 1 << 34, "gvisor": True, "images": False, "egress": True}
        lists = {"labels": ["zone=a", "disk=ssd"], "options": ["type=large"]}
        self.assertEqual({*settings, *lists, "kind"}, set(api.document["components"]["schemas"]["PoolSettings"]["properties"]))
        api.ok("POST", "/pools/cpu", settings | lists)
        api.ok("POST", "/pools/cpu", {"labels": ["disk="]})
        pool, expected = api.ok("GET", "/pools/cpu"), settings | {"kind": "managed", "labels": "zone=a", "options": "type=large"}
        self.assertEqual({key: pool[key] for key in expected}, expected)
        self.assertEqual(api.ok("GET", "/pools/cpu/machines")["items"], [])  # It has no runner.
        api.ok("POST", "/pools/cpu/pause")
        self.assertEqual([(row["name"], row["state"]) for row in api.ok("GET", "/pools")["items"]], [("cpu", "paused")])
        api.ok("POST", "/pools/cpu/resume")
        api.ok("POST", "/pools/cpu", {"kind": "external", "min": 0, "max_age_ms": 0})
        self.assertEqual([api.ok("GET", "/pools/cpu")[key] for key in ("kind", "state")], ["external", "ok"])
        api.ok("POST", "/pools/cpu", {"kind": "external", "max": 3})
        self.assertEqual([api.ok("GET", "/pools/cpu")[key] for key in ("kind", "max")], ["external", 3])
        api.ok("DELETE", "/pools/cpu?force=true")
        self.refused(404, "NOT_FOUND", "cpu", "GET", "/pools/cpu")

    def test_wrong_pool_settings_are_refused_by_name(self):
        for body, says in (({"mni": 1}, '"mni"; allowed.* min'), (b'{"min": 1, "min": 2}', "once each"), ({"max": -1}, "max: a whole number"),
                           ({"max": 0, "kind": "external"}, "at least 1"), ({"kind": "managed"}, "kind: only"), ({"gvisor": 1}, "gvisor: true or"),
                           ({"labels": "a=b"}, "labels: a list"), ({"options": [1]}, "options: a string"), ({"gpu_model": "a\0b"}, "gpu_model: a string"),
                           ({"labels": ["a=b"] * 257}, "more than 256"), ({"spare": "x"}, "spare: expected"), ({"min": 2, "max": 1}, "min")):
            self.refused(400, "INVALID", says, "POST", "/pools/wrong", body)
        self.refused(403, "DENIED", "node.change", "POST", "/pools/wrong", {}, token=self.token("pools", "viewer", "cluster"))
        self.refused(404, "NOT_FOUND", "wrong", "GET", "/pools/wrong/machines")

    # -- Work --

    def test_a_call_carries_any_bytes_and_tells_its_failure(self):
        for data in (b"", bytes(range(256)), b"x" * (4 << 20)):
            self.assertEqual(self.call(data), data)
        headers = self.api.ask("POST", "/api/v1/functions/hello/call", b"").headers
        self.assertTrue(all(headers[f"Skep-{name}"] for name in ("Instance", "Node", "Cold", "Queue-Us", "Run-Us")), headers)
        self.assertIn("invocation", self.refused(502, "FAILED", "as asked", "POST", "/functions/hello/call", b"fail").json)
        self.assertNotIn("Retry-After", self.refused(502, "FAILED", "over the limit", "POST", "/functions/hello/call", b"too large").headers)
        self.refused(504, "TIMEOUT", ".", "POST", "/functions/hello/call?timeout_ms=100", b"hold late")
        self.refused(404, "NOT_FOUND", "hello", "POST", "/functions/helo/call")
        self.refused(413, "INVALID", "1073741824", "POST", "/functions/hello/call", Content_Length=str((1 << 30) + 1))

    def test_a_caller_who_leaves_cancels_his_call_and_no_other(self):
        leaves, stays = self.hold("leaves"), self.hold("stays")
        leaves.close()
        wait_for(lambda: self.printed("hold leaves is canceled"), "the function hears of it")
        self.assertEqual(self.printed("hold stays is canceled"), 0)
        stays.close()

    def test_a_key_makes_one_invocation(self):
        first, second = (self.api.ask("POST", "/api/v1/functions/hello/spawn", b"a", Idempotency_Key="order-7") for _ in range(2))
        self.assertEqual((first.status, second.json), (202, {**first.json, "existing": True}))
        self.assertEqual(self.api.ask("GET", first.headers["Location"]).json["key"], "order-7")
        self.assertEqual(self.api.ask("POST", "/api/v1/functions/hello/spawn", b"b", Idempotency_Key="order-7").status, 409)

    def test_many_are_spawned_awaited_and_paged(self):
        self.cluster.deploy_python("many", CODE, resources="{cpu: 100m}")
        payloads = [b"\xff\x00", "\0\"\\\n\U0001f41d".encode(), *(f"n{i}".encode() for i in range(253))]
        items = [{"payload_base64": base64.b64encode(payloads[0]).decode()}, *({"payload": p.decode()} for p in payloads[1:])]
        made = self.api.ok("POST", "/functions/many/spawns", {"items": [*items, {"delay_ms": 3600000}]})["items"]
        *ids, late = [item["invocation"] for item in made]
        outputs, pending = {}, ids
        while pending:
            answer = self.api.ok("POST", "/outcomes", {"ids": pending, "wait_ms": 30000})
            self.assertEqual((answer["errors"], len(answer["items"]) + len(answer["pending"])), ([], len(pending)))
            outputs |= {o["invocation"]: base64.b64decode(o["output_base64"]) if o["output"] is None else o["output"].encode() for o in answer["items"]}
            pending = answer["pending"]
        self.assertEqual([outputs[i] for i in ids], payloads)
        errors = self.api.ok("POST", "/releases?lazy=true", {"ids": [ids[0], late]})["errors"]
        self.assertEqual([(e["invocation"], e["code"]) for e in errors], [(late, "CONFLICT")])
        self.assertEqual(self.api.ok("GET", f"/invocations/{ids[0]}/result")["state"], "done")
        self.refused(409, "CONFLICT", "finished", "DELETE", f"/invocations/{ids[0]}")
        self.cluster.skep("output", "delete", ids[0])
        self.refused(404, "NOT_FOUND", "released", "GET", f"/invocations/{ids[0]}/result")
        answer = self.api.ok("POST", "/outcomes", {"ids": [late, NO_ID], "wait_ms": 30000})
        self.assertEqual((answer["pending"], [(e["invocation"], e["code"]) for e in answer["errors"]]), ([late], [(NO_ID, "NOT_FOUND")]))
        self.assertEqual(self.api.ok("POST", "/outcomes", {"ids": [late], "wait_ms": 50})["pending"], [late])

        def listed(query):
            return [row["invocation"] for page in self.pages(f"/invocations?function=many&limit=128{query}") for row in page]

        self.assertCountEqual(listed(""), [*ids, late])
        self.assertEqual(listed("&newest=true"), listed("")[::-1])
        self.assertEqual(listed("&state=delayed"), [late])
        names = sorted(row["name"] for row in self.cluster.rows("function", "list"))
        self.assertEqual([[row["name"] for row in page] for page in self.pages("/functions?limit=1")], [[name] for name in names])

    def test_a_full_queue_says_when_to_ask_again(self):
        self.cluster.deploy_python("narrow", CODE, limits="{queue: 1}")
        self.api.ok("POST", "/functions/narrow/spawn?delay_ms=3600000")
        self.assertGreaterEqual(int(self.refused(429, "LIMIT", "queue", "POST", "/functions/narrow/spawn").headers["Retry-After"]), 1)
        self.assertEqual(self.api.ok("POST", "/functions/narrow/spawns", {"items": [{}]})["items"][0]["code"], "LIMIT")

    def test_wrong_requests_are_told_what_is_wrong(self):
        for body, says in ((b"", "value is expected at byte 0"), (b'{"items": [}', "at byte 11"), (b"[" * 100000, "too deeply"),
                           (b'{"items": ["\xff"]}', "invalid UTF-8"), (b'{"items": ["\\ud800"]}', "surrogate"), (b"{} {}", "follows"),
                           (b"[" + b"0," * 5000 + b"0]", "too many"), ([], "not a JSON object"), ({}, "items: a list"),
                           ({"items": [{}] * 257}, "at most 256"), (b'{"items": [], "items": []}', 'key "items"'),
                           ({"items": [{}, {"paylod": ""}]}, r'items\[1\]: unexpected key "paylod"'),
                           ({"items": [{"priority": 1.5}]}, "priority: a whole number from 1 to 9"), ({"items": [{"key": "a\0"}]}, "key: a string"),
                           ({"items": [{"payload_base64": "a=b="}]}, "invalid base64"), ({"items": [{"at_ms": 1, "delay_ms": 1}]}, "one of")):
            with self.subTest(says):
                self.refused(400, "INVALID", says, "POST", "/functions/hello/spawns", body)
        self.refused(400, "INVALID", r"ids\[1\]", "POST", "/outcomes", {"ids": [NO_ID, 7]})
        for path, says in (("/functions?limt=1", "takes limit, after"), ("/functions?limit=1001", "1 to 1000"), ("/why?limit=1&limit=1", "twice"),
                           ("/why?subject=%0", "two digits"), ("/why?subject=%00", "without NUL"), ("/functions/A%20", "function"),
                           ("/namespaces//functions", "namespace"), (f"/namespaces/{'a' * 40}/functions/{'b' * 40}", "63"),
                           ("/invocations/x", '"x"'), ("/invocations?state=gone", "state"), ("/events?topics=nodes,x", '"x" is not a topic')):
            with self.subTest(path):
                self.refused(400, "INVALID", says, "GET", path)
        self.refused(400, "INVALID", "does not support idempotency-key", "POST", "/functions/hello/call", Idempotency_Key="k")
        self.refused(400, "INVALID", "If-Match", "DELETE", "/functions/hello", If_Match="17")
        self.refused(400, "INVALID", "no body", "POST", "/functions/hello/rollback", {"revision": "ab"})
        self.refused(404, "NOT_FOUND", "no such path", "GET", "/namespaces/team/nodes")
        self.assertEqual(self.refused(405, "INVALID", "takes", "PUT", "/functions/hello").headers["Allow"], "GET, HEAD, DELETE")
        self.refused(501, "UNSUPPORTED", "method", "PROPFIND", "/functions/hello")
        self.refused(400, "INVALID", "milliseconds.*1970", "POST", "/functions/hello/spawn?at_ms=1801384200")
        self.refused(400, "INVALID", r"items\[1\].*milliseconds", "POST", "/functions/hello/spawns", {"items": [{}, {"at_ms": 60000}]})
        self.refused(400, "INVALID", "milliseconds", "GET", "/functions/hello/logs?since_ms=1801384200")
        for path, coding in (("call", "gzip"), ("spawn", "identity, br"), ("spawns", "zstd")):
            answer = self.refused(415, "INVALID", coding, "POST", f"/functions/hello/{path}", b"x", Content_Encoding=coding)
            self.assertEqual(answer.headers["Accept-Encoding"], "identity")

    def test_requests_are_read_as_other_tools_write_them(self):
        self.assertEqual(self.api.ask("POST", "/api/v1/functions/h%65llo/call", b"x", Content_Encoding="UTF-8").body, b"x")
        item = {"payload": None, "payload_base64": "-_-_\nYQ", "key": None, "priority": 5.0}
        made = self.api.ok("POST", "/functions/hello/spawns", json.dumps({"items": [item]}).encode("utf-8-sig"))["items"][0]
        outcome = self.api.ok("POST", "/outcomes", {"ids": [made["invocation"]], "wait_ms": 3e4})["items"][0]
        self.assertEqual(outcome["output_base64"], "+/+/YQ==")
        self.assertNotRegex(json.dumps(self.api.document), '"integer"(?!, "format": "int64")')
        fields = self.api.document["components"]["schemas"]["Outcome"]["properties"]
        self.assertTrue("dead" in fields["state"]["enum"] and "FAILED" in fields["code"]["enum"])

    # -- Streams --

    def test_a_log_stays_text_and_is_followed_until_the_token_ends(self):
        self.call(b"say before\n")
        with self.api.events("/functions/hello/logs?follow=true&tail_bytes=100", self.token("reader", "developer", "default")) as lines:
            texts = (data["text"] for _, data in lines)
            self.assertIn("before", texts)  # A stream may begin before the node follows.
            self.call(b"say \xff")
            self.call(b"say \r\x00event: end<img src=x>\n" + b"y" * 70000 + b"\n")
            self.assertEqual(next(text for text in texts if "img" in text), "\ufffd\r\0event: end<img src=x>")
            self.assertEqual([len(next(texts)), len(next(texts))], [65536, 70000 - 65536])
            self.cluster.skep("token", "end", "reader")
            self.assertEqual([data["code"] for name, data in lines if name == "end"], ["DENIED"])

    def test_a_follower_gets_a_progress_bar_as_it_moves_and_resumes_inside_it(self):
        path = f"/instances/{self.cluster.call_json('hello', 'say 1%' + chr(13) + '2%')['instance']}/logs?follow=true"
        with self.api.events(path) as lines:
            self.assertEqual(next(data["text"] for _, data in lines if data.get("end") == "\r"), "1%")
        self.call(b"say \r3%\r\n")
        with self.api.events(path, Last_Event_ID=lines.last_id) as lines:
            self.assertEqual(next((data["text"], data.get("end")) for _, data in lines), ("2%\r3%\r", None))

    def test_an_invocations_log_resumes_behind_the_last_event(self):
        invocation = self.cluster.call_json("hello", "say one\nGrüße\nthree\n")["invocation"]
        with self.api.events(f"/invocations/{invocation}/logs?follow=true") as lines:
            self.assertEqual([data["text"] for name, data in lines if name == "line"], ["one", "Grüße", "three"])
        path = f"/api/v1/invocations/{invocation}/logs"
        whole = self.api.ask("GET", path)
        self.assertEqual(whole.headers.get_content_charset(), "utf-8")
        first = re.findall(r"^id: (.*)", whole.body.decode(), re.MULTILINE)[0]
        self.assertEqual(re.findall('"text":"(.*?)"', self.api.ask("GET", path, Last_Event_ID=first).body.decode()), ["Grüße", "three"])
        self.assertEqual(self.api.ask("GET", path, Last_Event_ID="7").status, 400)

    def test_events_tell_each_token_what_it_may_see(self):
        token = self.token("watcher", "viewer", "team")
        with self.api.events("/events?topics=functions") as ours, self.api.events("/events?topics=functions") as twin, \
                self.api.events("/events?topics=functions,nodes", token) as theirs:
            for stream in (ours, twin):
                self.assertIn("hello", [row["name"] for row in next(iter(stream))[1]["put"]])
            first = dict(next(iter(theirs)) for _ in range(2))
            self.assertEqual((first["functions"]["put"], first["nodes"]["code"], first["nodes"]["put"]), ([], "DENIED", []))
            for name in ("hidden", "team/shown"):
                self.deploy(name)
            self.assertEqual(next([row["name"] for row in data["put"]] for _, data in theirs if data["put"]), ["team/shown"])
            self.assertTrue(any(row["name"] == "hidden" for _, data in twin for row in data["put"]))
            self.api.ok("DELETE", "/namespaces/team/functions/shown")
            self.assertEqual(next(data["gone"] for _, data in theirs if data["gone"]), ["team/shown"])
            self.cluster.skep("token", "end", "watcher")
            self.refused(401, "DENIED", "revoked", "GET", "/events", token=token)
            self.assertEqual([data["code"] for name, data in theirs if name == "end"], ["DENIED"])

    def test_a_flood_of_empty_lines_is_counted_and_not_blown_up(self):
        self.deploy("blank")
        self.call(b"say " + b"\n" * 200000 + b"x" * 70000 + b"\nlast\n", "/functions/blank")

        def read():
            text = self.api.receive(self.api.send("GET", "/api/v1/functions/blank/logs?tail_bytes=0"), "", "").body
            return b'"last"' in text and text

        text = wait_for(read, "the last line")
        missed = sum(int(n) for n in re.findall(rb'event: missed\ndata: .*"bytes":(\d+)', text))
        self.assertGreater(missed, 0)
        self.assertEqual(missed + text.count(b'"text":""'), 200000)

    def test_a_call_is_answered_beside_a_thousand_streams(self):
        with open(os.path.join(BIN, "skep-web"), "rb") as f:
            connections = 2 if b"__asan_init" in f.read() else 8
        host, _, port = self.file["url"].removeprefix("https://").rpartition(":")
        context, clients = strict_context(self.file["ca"]), []
        context.set_alpn_protocols(["h2"])
        for _ in range(connections):
            clients.append(H2(context.wrap_socket(socket.create_connection((host, int(port)), COMMAND_SECONDS), server_hostname=host)))
            self.addCleanup(clients[-1].close)
            for _ in range(125):
                clients[-1].begin("GET", "/api/v1/events?topics=functions", [("authorization", f"Bearer {self.file['token']}")])

        def all_hear(text):
            for client in clients:
                for answer in client.answers.values():
                    while text not in answer.body:
                        self.assertEqual((answer.ended, answer.reset), (False, None), answer.body[-300:])
                        client.step()

        all_hear(b'"name":"hello"')
        self.assertEqual(self.call(b"beside"), b"beside")
        self.deploy("crowd")
        all_hear(b'"name":"crowd"')

    def test_a_stop_answers_who_waits_for_an_end(self):
        late = self.api.ok("POST", "/functions/hello/spawn?delay_ms=3600000")["invocation"]
        result = f"/api/v1/invocations/{late}/result?wait_ms=60000"
        one, many = self.api.send("GET", result), self.api.send("POST", "/api/v1/outcomes", {"ids": [late], "wait_ms": 60000})
        self.api.ok("GET", "/whoami")  # Both have come.
        self.cluster.kill("w1", signal.SIGTERM)
        self.cluster.restart("w1")
        wait_for(self.is_healthy, "skep-web is back")
        self.assertEqual(self.api.receive(one, "GET", result).json["state"], "queued")
        self.assertEqual(self.api.receive(many, "POST", "/api/v1/outcomes").json["pending"], [late])

    # -- Who may --

    def test_a_false_token_is_refused_before_its_body(self):
        for path in ("/functions/hello/call", "/functions/hello/spawn", "/functions/hello/spawns", "/outcomes"):
            self.refused(401, "DENIED", "unknown", "POST", path, token=NOBODY, Content_Length=str(4 << 20))
        for path, body in (("/functions/hello/call", b"x" * (4 << 20)), ("/functions/hello/spawns", {"items": []}), ("/outcomes", {"ids": []}),
                           ("/outcomes", b"{")):
            self.refused(401, "DENIED", "unknown", "POST", path, body, token=NOBODY)

    def test_nothing_but_the_open_paths_answers_without_a_good_token(self):
        bodies = {"spawns": {"items": [{}]}, "outcomes": {"ids": [NO_ID]}, "releases": {"ids": [NO_ID]}, "cpu": {}, "a.test": {}}
        for method, path, operation in self.api.operations():
            path = path.format(namespace="team", function="hello", node="n1", pool="cpu", vuln="CVE-2020-1", cache="kept",
                               query="nodes", action="node.cordon", message="chunk_query", application="hello",
                               domain="a.test", invocation=NO_ID, instance="i" + NO_ID[1:])
            if path.endswith("/parts"):
                path += "?upload=u&number=1" if method == "PUT" else "?upload=u"
            elif path.endswith(("/sandboxes/call", "/sandboxes/save")):
                path += f"?sandbox={NO_ID}&instance=i{NO_ID[1:]}"
            elif path.endswith("/hello/metrics"):
                path += f"?instance=i{NO_ID[1:]}"
            for token in ("", "skep_x", NOBODY):
                answer = self.api.ask(method, path, bodies.get(path.rpartition("/")[2]) if method in ("POST", "PUT") else None, token)
                opened = 400 if "/logins" in path else 200  # A login needs a body.
                self.assertEqual(answer.status, opened if operation.get("security") == [] else 401, path)
                self.assertEqual(answer.status == 401, "WWW-Authenticate" in answer.headers)

    def test_a_token_does_what_its_role_allows_until_it_ends(self):
        token = self.token("ci", "invoker", "default/hello")
        self.assertEqual(self.api.ask("POST", "/api/v1/functions/hello/call", b"x", token).body, b"x")
        self.assertEqual(self.api.ok("GET", "/whoami", token=token)["items"][0]["user"], "token.ci")
        self.refused(403, "DENIED", "function.deploy", "DELETE", "/functions/hello", token=token)
        self.refused(403, "DENIED", "cluster.read", "GET", "/nodes", token=token)
        self.assertEqual(self.api.ask("GET", "/metrics", token=token).status, 403)
        self.cluster.skep("token", "end", "ci")
        wait_for(lambda: self.api.ask("POST", "/api/v1/functions/hello/call", b"x", token).status != 200, "the gateway learns of the revocation")
        self.refused(401, "DENIED", "revoked", "POST", "/functions/hello/call", token=token)
        refusals = {(r["who"], r["code"]) for r in self.cluster.rows("audit", "list", "--action", "api_token.use")}
        self.assertTrue(refusals & {("user/token.ci", "DENIED"), ("unknown", "DENIED")}, refusals)

    def test_a_rotated_token_keeps_its_results_and_keys(self):
        def rotate(*options):
            return self.cluster.skep("token", "rotate", "job", *options).stdout.decode().strip()

        def spawn(token):
            return self.api.ok("POST", "/functions/hello/spawn", b"x", token=token, Idempotency_Key="rotated")["invocation"]

        first = self.token("job", "invoker", "default")
        invocation = spawn(first)
        second = rotate()
        self.assertEqual([spawn(first), spawn(second)], [invocation] * 2)
        self.assertTrue(next(row for row in self.cluster.rows("token", "list") if row["token"] == "job")["overlap_until_ms"])
        third = rotate("--overlap", "0s")
        self.assertEqual(self.api.ok("GET", f"/invocations/{invocation}/result?wait_ms=30000", token=third)["output"], "x")
        for token in (first, second):
            self.refused(401, "DENIED", "revoked", "GET", f"/invocations/{invocation}/result", token=token)

    def test_a_skep_web_that_lies_achieves_nothing(self):
        viewer = self.token("seen", "viewer", "default")
        self.cluster.kill("w1", signal.SIGTERM)  # It counts its requests from 1.
        self.cluster.restart("w1")
        wait_for(self.is_healthy, "skep-web is back")
        honest = self.hold("honest")
        folder, delete = os.path.join(self.cluster.data, "w1"), ("function.delete", "hello")

        def told(message):
            """What the leader answers on a connection of its own: one may be closed over it."""
            with Peer(self.cluster.address("s1"), folder) as peer:
                peer.send(message)
                answer = peer.answer(1)
            return answer.get(1, 0), answer.get(2, b"").decode()

        def forward(token, message):
            return envelope("forward", 1, token, message)

        self.assertEqual(told(forward(viewer, envelope("query", 1, "functions")))[0], 0)
        for kind, fields in (("admin", delete), ("query", ("functions",)), ("logs", ("hello",)), ("metrics_query", ()),
                             ("backup_get", ()), ("ca_key", ()), ("raft", ()), ("join", ("user", "dev"))):
            self.assertEqual(told(envelope(kind, 1, *fields)), (CODE_DENIED, f"role web may not send {kind}"))
        self.assertEqual(told(envelope("call", 1, "hello")), (CODE_DENIED, "an agent may ask only for a running invocation"))
        for credential in ("", "dev", "user/dev", "token.dev", NOBODY, self.file["token"][:-1]):
            self.assertEqual(told(forward(credential, envelope("admin", 1, *delete)))[0], CODE_DENIED)
        for inner in (envelope("admin", 1, *delete), forward(viewer, envelope("query", 1, "functions")), envelope("renew", 1, ""),
                      envelope("hello", 1, *Peer.VERSIONS), envelope("heartbeat", 1), envelope("admin", 1, "api_token.create", "mine")):
            self.assertEqual(told(forward(viewer, inner))[0], CODE_DENIED)
        self.assertEqual(told(forward(viewer, b"\xff"))[0], CODE_INVALID)

        # Not even the caller's own token reaches a call that came over another connection.
        with Peer(self.cluster.address("s1"), folder) as peer:
            for token in (viewer, self.file["token"]):
                for call in range(1, 20):
                    peer.send(forward(token, envelope("call_cancel", 1, call)))
            peer.send(envelope("forward", 2, viewer, envelope("query", 2, "functions")))
            peer.answer(2)
        self.assertEqual(self.call(b"still there"), b"still there")
        self.assertEqual(self.printed("hold honest is canceled"), 0)
        honest.close()

    def test_large_answers_that_pile_up_are_all_delivered(self):
        self.call(b"say " + b"z" * 500000 + b"\n")
        token, other = self.file["token"], self.token("beside", "invoker", "default")
        with Peer(self.cluster.address("s1"), os.path.join(self.cluster.data, "w1")) as peer:
            for request, payload in enumerate([b"large"] * 24, 1):
                peer.send(envelope("forward", request, token, envelope("call", request, "hello", payload)))
            peer.send(envelope("forward", 96, other, envelope("call", 96, "hello", b"say all piled up\n")))

            def piled(line):
                with peer.deaf():
                    wait_for(lambda: self.printed(line), "more is answered than the link's queue holds", COMMAND_SECONDS)

            piled("all piled up")
            for request in range(100, 200):
                peer.send(envelope("forward", request, token, envelope("logs", request, "hello")))
            peer.send(envelope("forward", 97, other, envelope("call", 97, "hello", b"large")))
            peer.send(envelope("forward", 98, other, envelope("call", 98, "hello", b"say logs piled up\n")))
            piled("logs piled up")
            self.assertEqual(peer.answer(97).get(1, 0), 0)
            peer.send(envelope("forward", 99, token, envelope("query", 99, "functions")))
            self.assertEqual(peer.answer(99).get(1, 0), 0)
            self.assertEqual([len(peer.answer(request).get(4, b"")) for request in range(1, 25)], [4_000_000] * 24)

    # -- The page --

    def test_the_page_comes_with_a_strict_policy(self):
        page = self.api.ask("GET", "/", token="")
        self.assertEqual((page.status, page.headers.get_content_type()), (200, "text/html"))
        self.assertRegex(page.headers["Content-Security-Policy"], "^default-src 'none'; script-src 'self';")
        for name in re.findall(r'(?:src|href)="/?([\w.]+)"', page.body.decode()):
            self.assertEqual(self.api.ask("GET", f"/{name}", token="").status, 200, name)
        self.assertEqual(self.api.ask("GET", "/../CMakeLists.txt", token="").status, 404)

    def test_the_dashboard_speaks_as_its_user_to_who_has_its_address(self):
        tools = os.path.join(self.cluster.folder, "tools")
        os.mkdir(tools)
        with open(os.path.join(tools, "xdg-open"), "w", encoding="ascii") as f:
            f.write(f'#!/bin/sh\necho "$@" >{tools}/new && mv {tools}/new {tools}/opened\n')
        os.chmod(f.name, 0o700)
        env = {**self.cluster.environ, "DISPLAY": ":99", "XDG_RUNTIME_DIR": tools, "PATH": f"{tools}:{os.environ['PATH']}"}
        with self.cluster.start_skep("dashboard", stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, env=env) as process:
            try:
                address = process.stdout.readline().decode().strip()
                url, token = re.fullmatch(r"(http://127\.0\.0\.1:\d+)/#token=(.*)", address).groups()
                api = Api(url, token, self.file["ca"])
                self.assertEqual(api.ok("GET", "/whoami")["items"][0]["user"], "dev")
                self.assertEqual(api.ok("GET", "/queries/whoami")["items"][0]["user"], "dev")
                self.assertEqual(api.ask("POST", "/api/v1/actions/namespace.create", {"name": "more"}).status, 403)
                self.assertEqual(api.ask("POST", "/api/v1/messages/admin", {"action": "namespace.create", "name": "more"}).status, 403)
                self.assertEqual(api.ask("POST", "/api/v1/actions/setting.set", {"name": "audit.keep", "args": {"value": "720h"}}).status, 403)
                self.assertEqual([api.ask("GET", "/api/v1/whoami", token=other).status for other in ("", self.file["token"])], [401, 401])
                for host, status in (("localhost:1", 200), ("example.org", 403), ("localhost.example.org", 403), ("127.0.0.1:1@x", 403)):
                    self.assertEqual(api.ask("GET", "/api/v1/whoami", Host=host).status, status, host)
                wait_for(lambda: os.path.exists(f"{tools}/opened"), "the browser")
                with open(f"{tools}/opened", encoding="ascii") as f:
                    door = f.read().strip()
                with open(door, encoding="ascii") as f:
                    self.assertEqual((address in f.read(), os.stat(door).st_mode & 0o777), (True, 0o600))
            finally:
                process.send_signal(signal.SIGINT)
        self.assertEqual((process.returncode, os.path.exists(door)), (0, False))

    def outlives(self, seconds, result):
        """How a stream, a wait and a new request of a dashboard end with its certificate. None: that expired before they were open."""
        folder = os.path.join(self.cluster.folder, f"brief{seconds}")
        os.mkdir(folder)
        with open(f"{folder}/contexts.yaml", "w", encoding="utf-8") as f:
            f.write(f"current: c\ncontexts:\n  - {{name: c, schedulers: ['{self.cluster.address('s1')}'], ca: {self.file['ca']}, "
                    f"cert: {folder}/cert.pem, key: {folder}/key.pem}}\n")
        self.cluster.skep("ca", "issue", "user", "dev", "--cluster", "dev", "--dir", f"{self.cluster.data}/ca", "--out", folder, "--valid", f"{seconds}s")
        with subprocess.Popen([os.path.join(BIN, "skep-web"), "dashboard", "--contexts", f.name, "--no-browser"],
                              stdout=subprocess.PIPE, stderr=subprocess.DEVNULL) as process:
            try:
                url, _, token = process.stdout.readline().decode().strip().partition("/#token=")
                if not token:
                    return None
                api = Api(url, token, self.file["ca"])
                with contextlib.closing(api.send("GET", "/api/v1/events?topics=nodes")) as events, events.getresponse() as stream:
                    if stream.status != 200:
                        return None
                    waited = api.ask("GET", result)
                    return stream.read().decode().split("event: ")[-1], waited, api.ask("GET", "/api/v1/whoami")
            finally:
                process.send_signal(signal.SIGINT)

    def test_the_dashboard_ends_what_is_open_when_the_certificate_expires(self):
        late = self.api.ok("POST", "/functions/hello/spawn?delay_ms=3600000")["invocation"]
        last, *answers = next(filter(None, (self.outlives(seconds, f"/api/v1/invocations/{late}/result?wait_ms=60000") for seconds in (1, 4, 20))))
        self.assertRegex(last, '^end\ndata: {"code":"DENIED".*has expired')
        for answer in answers:
            self.assertEqual((answer.status, "has expired" in answer.json["detail"]), (401, True))


class FailoverTest(WebCase):
    SCHEDULERS, AGENTS, ELECTION_TIMEOUT = 3, 1, None

    def test_the_next_leader_is_found_and_no_call_is_sent_twice(self):
        late = self.api.ok("POST", "/functions/hello/spawn?delay_ms=3600000")["invocation"]
        result = f"/api/v1/invocations/{late}/result?wait_ms=60000"
        waits, runs = self.api.send("GET", result), self.hold("once")
        first = wait_for(self.cluster.leader, "a leader")
        self.cluster.kill(first)
        lost = self.api.receive(runs, "POST", "/api/v1/functions/hello/call")
        self.assertEqual((lost.status, lost.json["code"]), (504, "UNKNOWN"))
        self.assertEqual(self.call(b"after"), b"after")
        wait_for(lambda: self.api.ask("DELETE", f"/api/v1/invocations/{late}").status not in (503, 504), "the cancel is answered")
        self.assertEqual(self.api.receive(waits, "GET", result).json["state"], "canceled")
        wait_for(lambda: self.printed("hold once begins") == 1, "the log has the call once")
        self.the_status_needs_no_leader(first)

    def the_status_needs_no_leader(self, dead):
        second = wait_for(lambda: self.api.ok("GET", "/status").get("leader"), "the next leader")
        self.cluster.kill(second)
        status = wait_for(lambda: (s := self.api.ok("GET", "/status"))["state"] == "no_leader" and "schedulers" in s and s, "no leader")
        self.assertEqual({s["name"]: s["answers"] for s in status["schedulers"]}, {name: name not in (dead, second) for name in ("s1", "s2", "s3")})
        for token in ("", NOBODY):
            self.assertEqual(self.api.ok("GET", "/status", token=token), {"cluster": status["cluster"], "state": "no_leader"})


class ServiceTest(unittest.TestCase):
    def setUp(self):
        self.cluster = Cluster(schedulers=1, agents=1)
        self.addCleanup(self.cluster.remove)

    def shown(self, port, host, ca):
        with socket.create_connection(("127.0.0.1", port)) as plain, strict_context(ca).wrap_socket(plain, server_hostname=host) as tls:
            return tls.getpeercert()

    def serve(self, name):
        """Starts DATA/NAME/config.yaml, and returns its port."""
        cluster, port = self.cluster, os.path.join(self.cluster.data, name, "data", "port")
        cluster.adopt("web", name, cluster.spawn_daemon("web", name))
        wait_for(lambda: os.path.exists(port), "it listens")
        with open(port, encoding="ascii") as f:
            return int(f.read())

    def append(self, name, text):
        with open(os.path.join(self.cluster.data, name, "config.yaml"), "a", encoding="utf-8") as f:
            f.write(text)

    def test_from_the_printed_line_to_a_web_of_ones_own(self):
        cluster, program = self.cluster, os.path.join(BIN, "skep-web")
        saved = os.path.join(os.path.dirname(cluster.contexts), "web.json")
        former = {"url": "https://skep.example.org", "token": NOBODY, "ca": ""}
        os.mkdir(os.path.dirname(saved))
        with open(saved, "w", encoding="utf-8") as f:
            json.dump(former, f)
        os.chmod(saved, 0o600)
        printed = cluster.start()
        cluster.deploy_python("hello", CODE)
        line = shlex.split(re.search("curl .*", printed)[0])
        self.assertEqual(run([*line, "--noproxy", "*", "-w", " %{http_version}"]).stdout, b"world 2")
        with open(saved, encoding="utf-8") as f:
            file = json.load(f)
        self.assertNotIn(file["token"], printed)
        self.assertEqual(os.stat(line[line.index("-H") + 1].removeprefix("@")).st_mode & 0o777, 0o600)

        # It joins as an agent does; its name is its host.
        folder = os.path.join(cluster.data, "w2")
        self.assertIn(b"--role web needs --name", cluster.skep("ca", "token", "--role", "web", check=False).stderr)
        config, token = f"{folder}/config.yaml", cluster.skep("ca", "token", "--role", "web", "--name", "api.example.org").stdout
        join = [program, "join", "--token-file", "-", "--data", f"{folder}/data", "--config-out", config, "--name"]
        self.assertIn(b"is for name api.example.org", run([*join, "bank.example.org"], input=token).stderr)
        self.assertEqual(run([*join, "api.example.org"], input=token).returncode, 0)
        self.append("w2", "http: {listen: '127.0.0.1:0'}\n")
        # One of a minute is due at once.
        cluster.skep("ca", "issue", "web", "api.example.org", "--cluster", "dev", "--dir", f"{cluster.data}/ca", "--out", f"{folder}/data/pki",
                     "--valid", "60s")
        serial = ["openssl", "x509", "-noout", "-serial", "-in", f"{folder}/data/pki/cert.pem"]
        short = run(serial).stdout.decode()
        port = self.serve("w2")
        wait_for(lambda: self.shown(port, "api.example.org", file["ca"])["serialNumber"] not in short, "a certificate for HTTPS")
        wait_for(lambda: run(serial).stdout.decode() != short, "a renewed certificate")
        with self.assertRaisesRegex(OSError, "mismatch"):
            self.shown(port, "bank.example.org", file["ca"])
        self.assertEqual(Api(f"https://localhost:{port}", file["token"], file["ca"]).ok("GET", "/functions/hello")["name"], "hello")

        # A certificate from elsewhere is read again at SIGHUP.
        def make(host, days=30):
            run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-subj", "/CN=x", "-addext", f"subjectAltName=DNS:{host},DNS:localhost",
                 "-days", days, "-keyout", f"{folder}/own.key", "-out", f"{folder}/own.crt"]).check_returncode()

        def is_shown(host):
            with contextlib.suppress(OSError):
                return self.shown(port, host, f"{folder}/own.crt")

        cluster.kill("w2", signal.SIGTERM)
        with open(config, encoding="utf-8") as f:
            text = f.read().partition("http:")[0]
        for http, says in (("certificate: /a", "http: set both"), ("listen: x", "http.listen"), ("certificate: /a, key: /b", "http.certificate.*/a"),
                           (f"listen: '{file['url'][8:]}'", "in use"),
                           (f"listen: '127.0.0.1:{port}', certificate: {folder}/own.crt, key: {folder}/own.key", "")):
            with open(config, "w", encoding="utf-8") as f:
                f.write(f"{text}http: {{{http}}}\n")
            if says:
                failed = run([program, "--config", config])
                self.assertEqual(failed.returncode, 1, failed.stderr)
                self.assertRegex(failed.stderr.decode(), says)
        make("a.example.org")
        cluster.restart("w2")
        wait_for(lambda: is_shown("a.example.org"), "the certificate of the configuration")
        self.assertNotIn("http.certificate", cluster.log("w2"))
        make("b.example.org", days=1)
        os.kill(cluster.pid("w2"), signal.SIGHUP)
        end = ssl.cert_time_to_seconds(wait_for(lambda: is_shown("b.example.org"), "the next one")["notAfter"])
        wait_for(lambda: "http.certificate expires soon" in cluster.log("w2"), "a warning")
        metrics = Api(f"https://localhost:{port}", file["token"], f"{folder}/own.crt").ask("GET", "/metrics").body.decode()
        self.assertRegex(metrics, rf'# TYPE (skep_certificate_\w+) gauge\n\1{{[^}}]*"cluster"}} \d+\n\1{{[^}}]*"http"}} {end}\n\1{{daemon="s1"')

        # Without a scheduler it is not healthy, and finds the one that comes back.
        api = Api(**file)
        cluster.kill("s1")
        wait_for(lambda: api.ask("GET", "/healthz").status == 503, "not healthy")
        self.append("s1", f"backup: {{to: 'file:{cluster.folder}/backups', every: 1s, keep: 1}}\n")
        os.mkdir(f"{cluster.folder}/backups")
        cluster.restart("s1")
        wait_for(lambda: api.ask("GET", "/api/v1/cluster/backups").json.get("items"), "a backup")
        self.assertEqual(api.ok("GET", "/cluster/backup-schedule")["keep"], 1)

        self.assertEqual(cluster.broken(), [])
        with api.events("/events"):
            cluster.skep("dev", "stop", "--data", cluster.data)
        with open(saved, encoding="utf-8") as f:
            self.assertEqual(json.load(f), former)
