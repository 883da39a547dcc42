"""Each action and page of the dashboard, by clicks in Chromium, with a role that may use it and one that may not."""

import contextlib
import json
import pathlib
import re
import socket
import subprocess
import sys
import urllib.parse

from browser import ENTER, ESCAPE, TAB
from cluster import HOLD, free_ports, spawn, wait_for
from dashboard import MARKUP, ROWS, DashboardCase
from proxies_test import UNPACKED
from vulns_test import SCANNER, import_image
from web import Api

CODE = HOLD + """
def handle(payload, context):
    if payload == "hold":
        hold("task")
    if payload == "chatter":
        print("\\n".join(f"line {n}" for n in range(700)), flush=True)
    print(f"\\x1b[31mattempt\\x1b[0m {context.attempt} got {str(payload)[:60]}\\x07", flush=True)
    if str(payload).startswith("fail") and not released("fix"):
        raise ValueError(f"\\x1b[1m{payload}\\x1b[0m")
    return payload
"""
SITE = """async def app(scope, receive, send):
    if scope["type"] == "http":
        await send({"type": "http.response.start", "status": 200, "headers": [(b"content-type", b"text/html")]})
        await send({"type": "http.response.body", "body": b"<p>a function's page"})
"""
NGINX = """daemon off; master_process off; pid nginx.pid; error_log stderr; events {{}}
http {{ access_log off; {temporary}
  server {{ listen 127.0.0.1:{port}; location /tools/skep/ {{ proxy_pass {url}/; proxy_ssl_protocols TLSv1.3; proxy_http_version 1.1; proxy_buffering off; }} }} }}
"""
TRACE = "4bf92f3577b34da6a3ce929d0e0e4736"
SMALL = {"resources": "{cpu: 50m, memory: 64Mi}", "scaling": "{idle: 1h, max: 3}", "retries": "{max: 1, backoff: 0ms}"}


class DashboardWork(DashboardCase):
    SCHEDULERS, AGENTS = 3, 2

    @classmethod
    def prepare(cls) -> None:
        for name in ("shop", "lab"):
            cls.cluster.skep("namespace", "create", name)
            cls.cluster.skep("secret", "set", f"{name}/key", "--file", "-", input=b"hunter2")
            cls.cluster.deploy_python(f"{name}/task", CODE, **SMALL, secrets="[key]", schedules='[{name: yearly, cron: "0 0 1 1 *", timezone: Asia/Tokyo}]')

    def deploy(self, name: str, version: int, **settings: str) -> str:
        """Returns the new revision."""
        self.cluster.deploy_python(name, f"{CODE}# {version}\n", **SMALL | settings)
        return str(max(self.cluster.rows("function", "history", name), key=lambda row: row["index"])["revision"])

    def function(self, name: str) -> dict:
        return self.cluster.rows("function", "show", name)[0]

    def invocation(self, which: str) -> dict:
        return self.cluster.rows("invocation", "show", which)[0]

    def spawned(self, name: str, payload: str, ends: str, *options: str, **environ: str) -> str:
        """Returns the invocation once it has that state."""
        which = self.cluster.skep("spawn", name, "--data", json.dumps(payload), *options, env=self.cluster.environ | environ).stdout.decode().strip()
        wait_for(lambda: self.invocation(which)["state"] == ends, f"{which} is {ends}")
        return which

    def api(self, role: str, scope: str) -> Api:
        return Api(self.web["url"], self.token(role, scope), self.web["ca"])

    def audited(self, action: str, name: str) -> list[str]:
        return [row["who"] for row in self.cluster.rows("audit", "list", "--action", action, "--object", name)]

    def find(self, text: str) -> None:
        self.browser.click("#search")
        self.browser.devtools("Input.insertText", text=text)

    # ---- Actions ----

    def test_cancel(self) -> None:
        running = self.spawned("shop/task", "hold", "running")
        self.addCleanup(self.cluster.release, "shop/task", "task")
        own = self.api("invoker", "shop").ok("POST", "/namespaces/shop/functions/task/spawn?delay_ms=3600000", b"1")["invocation"]
        self.sign_in("invoker", "shop", f"#/invocations/{running}")
        self.is_disabled("Cancel", "invocation.change")
        self.go("#/invocations?state=delayed")
        self.ask("Cancel", own)
        self.confirm("Canceled")
        self.assertEqual(self.invocation(own)["state"], "canceled")

        self.sign_in("developer", "shop", f"#/invocations/{running}")
        self.ask("Cancel", "shop/task", running, "cannot undo")
        self.browser.paste("dialog [name=reason]", MARKUP)
        self.browser.shows(".title", "canceled")
        self.assertEqual(self.invocation(running)["state"], "canceled")
        self.check_pages({f"#/invocations/{running}": [MARKUP]})

    def test_redrive_one_and_all(self) -> None:
        self.deploy("shop/letters", 1)
        first, *rest = (self.spawned("shop/letters", f"fail {n}", "dead") for n in range(3))
        self.cluster.release("shop/letters", "fix")
        self.sign_in("viewer", "shop", f"#/invocations/{first}")
        self.is_disabled("Redrive", "invocation.change")
        self.go("#/functions/shop/letters")
        self.is_disabled("Redrive all", "invocation.change")

        self.sign_in("developer", "shop/letters", f"#/invocations/{first}")
        self.ask("Redrive", first, "current revision")
        self.confirm("Queued")
        self.browser.shows(".title", "done")
        self.assertEqual([self.invocation(which)["state"] for which in rest], ["dead", "dead"])
        self.browser.click(".side a", "Overview")
        self.ask("Redrive all", "shop/letters")
        self.confirm("2 done, 0 failed")
        wait_for(lambda: all(self.invocation(which)["state"] == "done" for which in rest), "all are done")

    def test_roll_back_to_a_chosen_revision_unless_the_function_has_changed(self) -> None:
        b = self.browser
        first, second, third = (self.deploy("shop/back", version) for version in range(3))
        self.sign_in("viewer", "shop", "#/functions/shop/back")
        self.is_disabled("Roll back", "function.deploy")

        self.sign_in("developer", "shop", "#/functions/shop/back")
        self.ask("Roll back", "Roll back shop/back?", third[:8])
        self.assertEqual(b.script("return document.querySelector('dialog select').value"), second)
        b.click("dialog option", first[:8])
        fourth = self.deploy("shop/back", 3)
        b.shows(".heading", fourth[:8])
        b.click("dialog .primary")
        b.shows("dialog [role=alert]", "was changed")
        self.assertEqual(self.function("shop/back")["revision"], fourth)
        b.click("dialog button", "Close")

        b.click(".tabs a", "Deploys")
        b.click(f"[aria-label='Roll back shop/back to {first[:8]}']")
        self.confirm(f"to {first[:8]}")
        self.assertEqual(self.function("shop/back")["revision"], first)
        b.shows("[aria-label='Latest changes']", f"rolled back to {first[:8]}\ttoken.developer-shop")

    def test_a_revision_that_did_not_start_is_not_offered_for_a_rollback(self) -> None:
        good = self.deploy("shop/firm", 1)
        self.cluster.deploy_python("shop/firm", "import absent\n", check=False, trial=True, **SMALL)
        self.assertEqual(self.function("shop/firm")["revision"], good)
        self.sign_in("developer", "shop", "#/functions/shop/firm")
        self.browser.shows("[aria-label='Revisions']", "did not start")
        self.assertEqual(self.browser.script("return document.querySelectorAll(\"[aria-label^='Roll back shop/firm']\").length"), 0)

    def test_a_failing_revision_is_rolled_back_from_its_alert(self) -> None:
        good = self.deploy("lab/bad", 1)
        for _ in range(5):
            self.cluster.call("lab/bad", "1")
        self.cluster.deploy_python("lab/bad", "def handle(payload):\n    raise KeyError('broken')\n", **SMALL)
        self.sign_in("developer", "lab", "#/functions/lab/bad")
        wait_for(lambda: self.cluster.skep("call", "lab/bad", check=False) and self.function("lab/bad")["calls_fail"], "the leader blames the revision")
        self.ask("Roll back", good[:8], within=".needs")
        self.confirm("Rolled back")
        self.assertEqual(self.function("lab/bad")["revision"], good)

    def test_scale_by_keyboard_while_the_page_changes_and_reset(self) -> None:
        b = self.browser
        self.deploy("shop/size", 1)
        self.sign_in("invoker", "shop", "#/functions/shop/size")
        self.is_disabled("Scale", "function.deploy")

        self.sign_in("developer", "shop", "#/functions/shop/size")
        b.type(".action[aria-label^=Scale]", ENTER)
        b.shows("dialog[open]", "Scale shop/size?")
        b.press(ESCAPE)
        wait_for(lambda: b.script("return !document.querySelector('dialog') && document.activeElement.innerText") == "Scale", "the focus returns")
        b.press(ENTER + ENTER)
        b.shows("dialog [role=alert]", "Enter a minimum")
        b.press("2" + TAB)
        self.cluster.call("shop/size", '"meanwhile"')
        b.shows(".log", "got meanwhile")
        self.assertEqual(b.script("return [document.activeElement.name, document.querySelector('dialog input').value]"), ["max", "2"])
        (dialog,) = (node for node in b.devtools("Accessibility.getFullAXTree")["nodes"] if node.get("role", {}).get("value") == "dialog")
        self.assertEqual(dialog["name"]["value"], "Scale shop/size?")
        self.assertIn("override the manifest's", dialog["description"]["value"])
        b.press("5" + ENTER)
        b.shows("#toast", "Scaled")
        self.assertEqual([self.function("shop/size")[key] for key in ("effective_min", "effective_max")], [2, 5])

        self.sign_in("invoker", "shop", "#/functions/shop/size")
        self.is_disabled("Reset scaling", "function.deploy")
        self.sign_in("developer", "shop", "#/functions/shop/size")
        self.ask("Reset scaling")
        self.cluster.skep("function", "scale", "shop/size", "--max", "6", "--for", "1h")
        self.confirm_too_late("the scaling of shop/size has changed")
        b.shows(".heading", "max 6")
        self.ask("Reset scaling", "0 to 3 instances")
        self.confirm("Reset")
        self.assertEqual([self.function("shop/size")[key] for key in ("effective_min", "effective_max")], [0, 3])

    def test_the_dialog_shows_the_refusal_of_the_server(self) -> None:
        self.deploy("shop/urgent", 1, placement="{priority: 8}")
        self.sign_in("developer", "shop", "#/functions/shop/urgent")
        self.ask("Scale")
        self.browser.paste("dialog [name=min]", "1")
        self.browser.shows("dialog [role=alert]", "lacks placement.priority")
        self.assertEqual(self.function("shop/urgent")["effective_min"], 0)

    def test_a_lost_response_and_a_partial_redrive_are_not_called_refusals(self) -> None:
        b = self.browser
        self.deploy("shop/lost", 1)
        dead = self.spawned("shop/lost", "fail", "dead")
        self.cluster.release("shop/lost", "fix")
        self.sign_in("developer", "shop", "#/functions/shop/lost")
        self.addCleanup(b.ask, "POST", "/refresh")
        self.ask("Redrive all")
        b.script("""const real = fetch, partial = {code: "FAILED", detail: "2 done, 1 failed"};
            const posts = [async () => Response.json(partial, {status: 502}), (...request) => real(...request).then(() => Promise.reject(new TypeError()))];
            window.fetch = (path, options) => (options.method === "POST" ? posts.shift() : real)(path, options)""")
        b.click("dialog .primary")
        b.shows("dialog [role=alert]", "Not all of it succeeded: 2 done, 1 failed")
        b.click("dialog .primary")
        b.shows("dialog [role=alert]", "may have been applied")
        wait_for(lambda: self.invocation(dead)["state"] == "done", "it was applied")

    def test_a_private_namespace_keeps_out_a_role_in_the_cluster(self) -> None:
        b = self.browser
        self.cluster.skep("namespace", "create", "clinic")
        self.deploy("clinic/scan", 1)
        dead = self.spawned("clinic/scan", "fail diagnosis", "dead")
        (instance,) = (row["instance"] for row in self.cluster.ps("clinic/scan"))
        pages = [f"#/invocations/{dead}", f"#/instances/{instance}", "#/functions/clinic/scan"]
        self.token("developer", "clinic")
        self.cluster.skep("namespace", "set", "clinic", "--private", "yes")
        self.sign_in("developer", "cluster", "#/functions/clinic/scan")
        self.is_disabled("Restart", "function.deploy")
        for address in pages:
            self.go(address)
            b.shows("[aria-label=Log]", "You lack the permission log.read")
            wait_for(lambda: "Loading" not in b.text("main"), f"{address} is loaded")
            self.assertNotIn("diagnosis", b.text("main"))
        self.open(self.token("developer", "clinic"))
        for address in pages:
            self.go(address)
            b.shows(".log", "got fail diagnosis")
        self.ask("Restart")
        self.confirm("Restarting")

    def test_restart_once_however_often_it_is_confirmed(self) -> None:
        b = self.browser
        self.deploy("shop/again", 1, scaling="{min: 1}")
        (before,) = wait_for(lambda: [row["instance"] for row in self.cluster.ps("shop/again")], "an instance")
        self.sign_in("developer", "lab", "#/functions/shop/again")
        b.shows("main", "You lack the permission function.read")
        self.assertEqual(b.text(".action"), "")
        self.sign_in("operator", "cluster", "#/functions/shop/again")
        self.is_disabled("Restart", "function.deploy")

        self.sign_in("developer", "shop", "#/functions/shop/again")
        self.ask("Restart", "Restart shop/again?", "All instances are replaced")
        # The request stays open, as on a slow line.
        b.script("""const real = fetch; window.posts = [];
            window.fetch = (path, options) => options.method === "POST" ? new Promise((go) => posts.push(() => go(real(path, options)))) : real(path, options)""")
        b.double_click("dialog .primary")
        b.press(ENTER + ESCAPE)
        b.shows("dialog[open]", "Working")
        self.assertEqual(b.script("posts.forEach((go) => go()); return posts.length"), 1)
        b.shows("#toast", "Restarting")
        b.ask("POST", "/refresh")
        wait_for(lambda: [row["instance"] != before for row in self.cluster.ps("shop/again")] == [True], "the instance is replaced")
        self.assertEqual(wait_for(lambda: self.audited("function.restart", "shop/again"), "it is audited"), ["user/token.developer-shop"])

    def test_advance_promote_and_abort_a_release(self) -> None:
        b, held = self.browser, "{steps: [10%, 20%, 50%], hold: yes}"
        card = "[aria-label='Release of shop/next']"

        def release() -> dict:
            return self.cluster.rows("release", "status", "shop/next")[0]

        self.deploy("shop/next", 1)
        self.cluster.call("shop/next", "1")
        self.deploy("shop/next", 2, release=held)
        self.sign_in("viewer", "shop", "#/")
        b.click(".side a", "Releases")
        b.shows(card, "10 % of calls", f"new {release()['revision'][:8]}", f"old {release()['old_revision'][:8]}")
        for label in ("Next step", "Promote", "Abort"):
            self.is_disabled(label, "function.deploy", card)

        self.sign_in("developer", "shop", "#/releases")
        self.ask("Next step", "gets 20 %", within=card)
        self.cluster.skep("release", "promote", "shop/next", "--step")
        self.confirm_too_late("the release has moved to 20 %")
        b.shows(card, "20 % of calls")
        self.ask("Next step", "gets 50 %", within=card)
        self.confirm("Advanced")
        self.assertEqual(release()["share_milli"], 500)
        self.ask("Promote", within=card)
        self.deploy("shop/next", 3, release=held)
        unseen = release()["revision"]
        b.shows(card, unseen[:8])
        self.confirm_too_late("another release of shop/next has begun")
        # The same revision is released again, and its next step would end that release.
        b.shows(card, "10 % of calls")
        self.ask("Next step", "gets 20 %", within=card)
        self.cluster.skep("release", "abort", "shop/next")
        self.deploy("shop/next", 3, release="{steps: [30%], hold: yes}")
        b.shows(card, unseen[:8], "30 % of calls")
        self.confirm_too_late("another release of shop/next has begun")
        self.ask("Abort", unseen[:8], within=card)
        self.confirm("Aborted")
        self.assertEqual(release()["state"], "rolled_back")
        b.shows("[aria-label='Ended releases']", "shop/next", "rolled back")

        self.deploy("shop/next", 4, release=held)
        promoted = release()["revision"]
        self.go("#/functions/shop/next")
        self.ask("Promote", promoted[:8])
        self.confirm("Promoted")
        self.assertEqual(self.function("shop/next")["revision"], promoted)

    def test_run_a_schedule_now(self) -> None:
        self.sign_in("invoker", "lab", "#/schedules")
        self.is_disabled("Run now", "function.deploy")
        self.assertEqual(self.api("invoker", "lab").ask("POST", "/api/v1/namespaces/lab/functions/task/schedules/run").status, 403)
        self.sign_in("developer", "lab", "#/schedules")
        self.ask("Run now", "Run yearly now?", "lab/task")
        self.confirm("Spawned v-")
        (run,) = (row["invocation"] for row in self.cluster.rows("invocation", "list", "lab/task") if row["tenant"] == "schedules")
        wait_for(lambda: self.invocation(run)["state"] == "done", "it has run")
        wait_for(lambda: "user/token.developer-lab" in self.audited("schedule.run", "lab/task"), "it is audited")
        self.browser.shows(ROWS, " ago")

    def test_a_sandbox_is_listed_in_its_namespace_and_ended(self) -> None:
        b = self.browser
        self.deploy("shop/box", 1)
        sandbox = self.api("developer", "shop").ok("POST", "/namespaces/shop/functions/box/sandboxes?handler=true")["invocation"]
        self.sign_in("developer", "lab", "#/sandboxes")
        b.shows("main", "No open sandbox")
        self.sign_in("viewer", "shop", "#/sandboxes")
        b.shows(ROWS, "shop/box", "token.developer-shop", "running", " on n")
        self.is_disabled("End", "invocation.change")
        self.sign_in("developer", "shop", "#/sandboxes")
        self.check_pages({"#/sandboxes": ["shop/box"]})
        self.ask("Renew", sandbox, "counts from now")
        self.confirm("Renewed")
        self.ask("End", sandbox, "instance is killed")
        self.confirm("Ended")
        b.shows("main", "No open sandbox")
        self.assertEqual(self.invocation(sandbox)["state"], "canceled")

    def test_drain_and_uncordon(self) -> None:
        self.addCleanup(self.cluster.skep, "node", "uncordon", "n2")
        self.sign_in("developer", "cluster", "#/nodes/n2")
        self.is_disabled("Drain", "node.change")
        self.sign_in("operator", "cluster", "#/nodes/n2")
        self.ask("Cordon")
        self.api("operator", "cluster").ok("POST", "/actions/node.drain", {"name": "n2"})
        self.confirm_too_late("n2 is now draining")
        self.assertEqual(self.cluster.nodes()["n2"]["state"], "draining")
        self.ask("Uncordon")
        self.cluster.skep("node", "cordon", "n2", "--reason", "a disk")
        self.confirm_too_late("n2 is now cordoned (a disk)")
        self.browser.shows(".heading", "a disk")
        self.ask("Drain")
        self.cluster.skep("node", "cordon", "n2", "--reason", "a new fan")
        self.confirm_too_late("n2 is now cordoned (a new fan)")
        self.browser.shows(".heading", "a new fan")
        self.ask("Drain", "Drain n2?", "move to other nodes", "a new fan")
        self.browser.click("dialog option", "in 10 minutes")
        self.confirm("Draining n2")
        wait_for(lambda: self.cluster.nodes()["n2"]["drained"], "n2 is drained")
        self.assertEqual(self.cluster.nodes()["n2"]["reason"], "a new fan")
        self.sign_in("developer", "cluster", "#/nodes/n2")
        self.is_disabled("Uncordon", "node.change")
        self.sign_in("operator", "cluster", "#/nodes/n2")
        self.ask("Uncordon", "Uncordon n2?")
        self.confirm("Uncordoned n2")
        self.assertEqual(self.cluster.nodes()["n2"]["state"], "ready")

    def test_a_web_function_can_neither_frame_the_dashboard_nor_act_through_it(self) -> None:
        b = self.browser
        deployed = self.cluster.deploy_files("lab/site", {"app.py": SITE}, runtime="python", handler="app.py:app", web="{login: none}")
        b.open(deployed.stdout.decode().partition("url: ")[2].split()[0])
        b.shows("body", "a function's page")
        answers = b.script("""const [base, token] = arguments, request = {method: "POST", body: '{"name": "n1"}', credentials: "include"};
            const send = (more) => fetch(`${base}/api/v1/actions/node.cordon`, {...request, ...more}).then((r) => r.type, () => "blocked");
            const frame = document.body.appendChild(Object.assign(document.createElement("iframe"), {src: `${base}/#/nodes/n1`}));
            const framed = new Promise((done) => (frame.onload = () => done()));
            return Promise.all([send({mode: "no-cors"}), send({headers: {Authorization: `Bearer ${token}`}}), framed])
            """, self.web["url"], self.web["token"])
        self.assertEqual(answers[1], "blocked")
        self.assertEqual(self.cluster.nodes()["n1"]["state"], "ready")
        self.assertRegex(str(b.complaints()), "frame-ancestors")

    # ---- Pages ----

    def test_log_search_and_download(self) -> None:
        b = self.browser
        self.deploy("shop/talk", 1)
        for payload in ("a.*[needle", MARKUP, "chatter"):
            self.cluster.call("shop/talk", json.dumps(payload))
        self.sign_in("viewer", "shop", "#/functions/shop/talk?tab=log")
        b.shows("main", "You lack the permission log.read")
        self.sign_in("log-reader", "shop", "#/functions/shop/talk")
        b.click(".tabs a", "Log")
        b.shows("main", "line 699", "attempt 1 got chatter\\x07", "the latest 500 lines")
        self.assertNotIn("needle", b.text("main"))
        self.assertEqual(b.text(".log .bad"), "attempt")
        b.click("button", "Download")
        self.assertRegex(b.downloaded("dev-shop_talk.log").decode(), r"(?s)needle.*line 0\n.*line 699\n")
        b.paste("[name=find]", ".*[NEEDLE")
        b.shows(".log mark", ".*[needle")
        self.assertNotIn("line 699", b.text("main"))
        b.click("button", "Download")
        self.assertEqual(b.downloaded("dev-shop_talk.log").count(b"\n"), 1)
        b.paste("[name=find]", "no such words")
        b.shows("main", "No line matches")
        self.check_pages({f"#/functions/shop/talk?tab=log&find={urllib.parse.quote(MARKUP)}": [f"got {MARKUP}"]})

    def test_an_invocation_is_found_by_its_id_and_has_numbered_attempts_with_their_logs(self) -> None:
        b = self.browser
        dead = self.spawned("shop/task", f"fail {MARKUP}", "dead", TRACEPARENT=f"00-{TRACE}-00f067aa0ba902b7-01")
        self.sign_in("viewer", "shop", f"#/invocations/{dead}")
        b.shows("main", "Attempt 2", "You lack the permission log.read")
        self.assertNotIn("ValueError", b.text("main"))

        self.sign_in("developer", "shop", "#/")
        self.find(dead)
        b.shows("[aria-label=Attempts]", "Attempt 1", "Attempt 2", f"ValueError: fail {MARKUP}")
        b.shows("main", TRACE)
        b.shows(".log", "Attempt 1", "attempt 1 got fail", "Attempt 2", "attempt 2 got fail")
        self.assertNotRegex(b.text("main"), r"\x1b|mfail|mattempt")
        ended = b.script("return new Date(arguments[0]).toLocaleTimeString('en-GB')", self.invocation(dead)["ended_ms"])
        b.shows(".decisions li", "dead after 2 attempts")
        self.assertRegex(b.text(".decisions li"), rf"{ended}\s+\S+ dead after 2 attempts")
        b.click("[aria-label=Attempts] a", "Attempt 1")
        wait_for(lambda: re.findall(r"attempt (\d) got", b.text(".log")) == ["1"], "the log of attempt 1 alone")
        b.click("button", "Download")
        self.assertEqual(re.findall(rb" (\d) got", b.downloaded(f"dev-{dead}-attempt-1.log")), [b"1"])
        b.click(".log a")
        b.shows("main", "stays on its node", "got fail")

    def test_settings_and_the_difference_between_revisions(self) -> None:
        b, card = self.browser, "section[aria-label=Difference]"
        first = self.deploy("shop/diff", 1, timeout="11s")
        self.deploy("shop/diff", 2, timeout="22s", env="{MODE: classified}")
        self.deploy("shop/diff", 3, timeout="33s", env="{MODE: changed-too}", secrets="[key]")
        self.sign_in("viewer", "shop", "#/functions/shop/diff")
        b.click(".tabs a", "Settings")
        b.shows(".settings", "timeout\n33s", "secrets[0].name\nkey", "env.MODE\nhidden")
        b.paste("[name=q]", "secrets")
        wait_for(lambda: "timeout" not in b.text(".settings"), "the others are left out")
        b.click(".tabs a", "Deploys")
        b.shows(card, "22s", "33s", "env.MODE", "code")
        self.assertNotRegex(b.text("main"), "classified|changed-too|11s")
        b.click("[name=from] option", first[:8])
        b.shows(card, "11s", "33s")
        self.cluster.deploy_files("shop/diff", {}, command=json.dumps(["/bin/echo", MARKUP]), **SMALL)
        self.check_pages({f"#/functions/shop/diff?tab={tab}": [MARKUP] for tab in ("settings", "deploys")})

    def test_a_shared_volume_has_the_functions_that_mount_it(self) -> None:
        self.deploy("lab/writer", 1, volumes="{/data: {shared: models, write: yes}}")
        self.deploy("lab/reader", 1, volumes="{/data: {shared: models, write: no}}")
        self.sign_in("viewer", "shop", "#/volumes")
        self.browser.shows("main", "No mounted volume")
        self.sign_in("viewer", "lab", "#/volumes")
        self.browser.shows(f"{ROWS}:only-child", "models", "lab/writer writable", "lab/reader read-only")
        self.check_pages({"#/volumes": ["models"]})

    def test_a_function_shows_the_fetch_that_it_waits_for(self) -> None:
        fetch = {"fetch_node": "n1", "fetch_source": "n2", "fetch_ahead": True, "fetch_bytes": 8 << 30, "fetched_bytes": 2 << 30,
                 "fetch_bytes_per_second": 512 << 20, "fetch_left_ms": 12000}
        self.sign_in("viewer", "cluster", "#/nodes")
        self.stub(f"""async (path, real) => !path.endsWith("functions/task") ? real()
            : Response.json({{...await (await real()).json(), ...{json.dumps(fetch)}}})""")
        self.go("#/functions/lab/task")
        self.browser.shows("[aria-label^=Fetching]", "n1 has 2 GiB of 8 GiB from n2 at 512 MiB/s, 12 s left", "An old instance keeps serving")

    def test_a_log_that_breaks_off_says_why(self) -> None:
        self.addCleanup(self.browser.ask, "POST", "/refresh")
        end = "event: end\ndata: " + json.dumps({"code": "UNAVAILABLE", "message": "its node is lost"}) + "\n\n"
        self.browser.script("""const real = fetch, end = arguments[0];
            window.fetch = async (path, options) => path.includes("/logs") ? new Response(end) : real(path, options)""", end)
        self.go("#/functions/lab/task?tab=log")
        self.browser.shows("[aria-label=Log]", "may be incomplete: its node is lost")

    def test_a_node_has_only_its_own_instances(self) -> None:
        self.cluster.call("lab/task", "1")
        node = self.cluster.ps("lab/task")[0]["node"]
        for name in ("n1", "n2"):
            rows = self.api("viewer", "cluster").ok("GET", f"/queries/instances?node={name}")["items"]
            self.assertLessEqual({row["node"] for row in rows}, {name})
        self.sign_in("viewer", "cluster", f"#/nodes/{node}")
        self.browser.shows("section[aria-label=Instances]", "lab/task")

    def test_an_output_is_read_only_on_request(self) -> None:
        b = self.browser
        done = self.spawned("shop/task", MARKUP, "done")
        self.sign_in("developer", "shop", f"#/invocations/{done}")
        b.shows("[aria-label=Output]", "You lack the permission payload.read")
        self.sign_in("payload-reader", "shop", f"#/invocations/{done}")
        b.shows("main", "Show output", "Attempt 1")
        self.assertEqual(b.script("return performance.getEntriesByType('resource').filter((e) => e.name.endsWith(arguments[0])).length", f"{done}/output"), 0)
        self.assertNotIn(MARKUP, b.text("main"))
        b.click("button", "Show output")
        b.shows(".output", MARKUP)
        b.click("[aria-label=Output] button", "Download")
        self.assertEqual(json.loads(b.downloaded(f"dev-{done}-output.dat")), MARKUP)
        self.check_pages({f"#/invocations/{done}": [MARKUP]})

    def test_the_input_of_a_dead_letter_is_read_on_request_and_audited(self) -> None:
        b = self.browser
        dead = self.spawned("shop/task", f"fail {MARKUP}", "dead")
        self.sign_in("developer", "shop", f"#/invocations/{dead}")
        b.shows("[aria-label=Input]", "You lack the permission payload.read")
        self.sign_in("payload-reader", "shop", f"#/invocations/{dead}")
        b.click("button", "Show input")
        b.shows(".output", f'"fail {MARKUP}"')
        records = wait_for(lambda: [row for row in self.cluster.rows("audit", "list", "--action", "outcome_query") if dead in row["object"]], "it is audited")
        self.assertEqual([row["who"] for row in records], ["user/token.payload-reader-shop"])
        self.check_pages({f"#/invocations/{dead}": [f'"fail {MARKUP}"']})

    def test_a_function_whose_calls_all_failed_shows_each_with_its_log(self) -> None:
        b = self.browser
        self.deploy("lab/once", 1, scaling="{idle: 1s}")
        for payload in ("fail first 1", "fail first 22", "fail " + "y" * 600):
            self.cluster.skep("call", "lab/once", "--data", json.dumps(payload), check=False)
            wait_for(lambda: not self.cluster.ps("lab/once"), "its instance has exited")
        self.sign_in("viewer", "lab", "#/failures?function=lab/once")
        b.shows(ROWS, "FAILED", "3 times")
        self.go("#/")
        b.shows(".needs", "lab/once fails too many calls")
        self.assertNotIn("ValueError", b.text("main"))

        self.sign_in("developer", "lab", "#/functions/lab/once")
        b.shows(".title", "failing")
        b.shows(".tiles", "3 failed (100 %)", "s, in 15 min")
        b.shows(".needs", "last error: ValueError: fail yyy")
        b.shows(".log", "got fail first", "got fail yyy")
        b.click(".tabs a", "Failed calls")
        b.shows(ROWS, "ValueError: fail first 22", "2 times", "ValueError: fail yyy")
        b.shows(".folded", "1 alert: fails too many calls")
        self.assertNotRegex(b.text("main"), "last error|fail first 1")
        b.click(f"{ROWS} button", "2 times")
        b.shows(ROWS, "fail first 1")
        self.assertNotIn("y" * 130, b.text(ROWS))
        b.click(f"{ROWS} button", "Show all")
        b.shows(ROWS, "y" * 130)
        b.click(f"{ROWS}:last-child a")
        b.shows("main", "failed call", "ValueError: fail first")
        b.shows(".log", "got fail first")
        self.assertNotIn("yyy", b.text(".log"))

        self.deploy("lab/once", 2)
        self.go("#/functions/lab/once")
        wait_for(lambda: re.search("healthy|idle", b.text(".title")) and not b.text(".needs"), "the fix ends it")

    def test_resources_over_time_with_gaps_before_the_cluster_began(self) -> None:
        b = self.browser
        self.cluster.call("lab/task", "1")
        self.sign_in("viewer", "cluster", "#/functions/lab/task?tab=resources")
        wait_for(lambda: re.search(r"Memory\s+used [\d.]+ MiB\s+reserved \d+ MiB", b.text("[aria-label=Resources]")), "memory is measured", 40)
        b.click(".chips a", "24 h")
        b.shows(".chart", "last 20 min")
        b.type(".chart", "\ue011")  # Home
        b.shows(".chart .when", "no data")
        self.assertGreater(b.script("return document.querySelector('.chart .line').getBBox().x"), 90)
        b.click(".side a", "Nodes")
        b.click(".nodes a", "n1")
        b.shows("[aria-label=Resources]", "CPUs", "Memory", "last 20 min")
        b.click(".side a", "Cluster")
        b.shows("[aria-label=Resources]", "CPUs", "Memory", "last 20 min")
        self.sign_in("viewer", "lab", "#/nodes/n1")
        b.shows("main", "You lack the permission cluster.read")

    def test_gpu_charts_appear_once_gpus_are_reserved(self) -> None:
        b, charts = self.browser, "[aria-label=Resources]"
        b.shows(charts, "Memory")
        self.assertNotIn("GPU", b.text(charts))
        used = {"gpu_busy_millis": 1500, "gpu_reserved_millis": 2000, "gpu_memory_used_bytes": 3 << 30}
        described = self.api("viewer", "cluster").ok("GET", "/openapi.json")
        self.assertEqual([field for field in used if f'"{field}"' not in json.dumps(described)], [])
        self.stub(f"""async (path, real) => !path.includes("/recent?") ? real()
            : Response.json({{items: (await (await real()).json()).items.map((step) => ({{...step, ...{json.dumps(used)}}}))}})""")
        for address in ("#/functions/lab/task?tab=resources", "#/nodes/n1", "#/cluster"):
            self.go(address)
            wait_for(lambda: re.search(r"(?s)GPUs\s+used 1.5\s+reserved 2\s.*GPU memory\s+used 3 GiB", b.text(charts)), f"{address} has the charts")
            self.assertEqual(b.script("return document.querySelectorAll('.chart[aria-label^=GPU] .line[d^=M]:not(.alone)').length"), 3)

    def test_the_namespace_filter_holds_on_all_pages_and_in_the_address(self) -> None:
        b = self.browser
        for name in ("shop", "lab"):
            self.spawned(f"{name}/task", "fail here", "dead")
            self.token("viewer", name)
        b.click("#namespace option", "lab")
        pages = {"Overview": "lab/task has dead letters", "Functions": "lab/task", "Invocations": "lab/task", "Failed calls": "lab/task",
                 "Releases": "lab/task", "Schedules": "lab/task", "Secrets": "lab/key", "Namespaces": "lab", "Events": "lab/task",
                 "Access": "viewer in lab", "Audit log": "lab/"}
        for page, text in pages.items():
            b.click(".side nav a", page)
            b.shows("h1", page)
            b.shows("main", text)
            wait_for(lambda: "Loading" not in b.text("main"), f"{page} is loaded")
            self.assertNotIn("shop", b.text("main"), page)
            self.assertRegex(self.address(), r"\?ns=lab$")
        b.ask("POST", "/refresh")
        wait_for(lambda: b.script("return document.querySelector('#namespace')?.value") == "lab", "the filter outlives a reload")
        b.click(".side nav a", "Schedules")
        b.click("#namespace option", "All namespaces")
        b.shows(ROWS, "lab/task", "shop/task", "0 0 1 1 *", "Asia/Tokyo")

    def test_the_audit_log_has_filters_and_pages(self) -> None:
        b, operator = self.browser, self.api("operator", "cluster")
        for action in ["cordon", "uncordon"] * 52 + ["drain"]:
            operator.ok("POST", f"/actions/node.{action}", {"name": "n1"})
        self.cluster.skep("node", "uncordon", "n1")
        self.cluster.skep("access", "grant", "bob", "viewer", "--in", "lab", "--reason", MARKUP)
        wait_for(lambda: any(row["action"] == "access.grant" for row in self.cluster.rows("audit", "list", "--in", "lab")), "all is in the log")
        self.sign_in("viewer", "cluster", "#/audit")
        b.shows("main", "You lack the permission audit.read")
        self.assertNotIn("Audit log", b.text(".side"))

        self.sign_in("auditor", "cluster", "#/")
        b.click(".side a", "Audit log")
        b.paste("[name=user]", "token.operator-cluster")
        b.paste("[name=object]", "n1")
        wait_for(lambda: b.text(f"{ROWS} td:nth-child(3)").split() == ["node.drain", *["node.uncordon", "node.cordon"] * 50][:100], "the newest hundred")
        b.click(".pager a", "Older")
        wait_for(lambda: b.text(f"{ROWS} td:nth-child(3)").split() == ["node.cordon", *["node.uncordon", "node.cordon"] * 2], "the rest")
        self.check_pages({"#/audit?action=access.grant&since=3600000": ["src=x onerror=window.taken=1>"]})

        self.cluster.skep("role", "create", "reviewer", "--may", "access.read")
        self.sign_in("reviewer", "lab", "#/audit")
        b.shows(ROWS, "lab/key")
        self.assertNotRegex(b.text(ROWS), "shop|n1")

    def test_each_page_with_and_without_its_permission(self) -> None:
        b = self.browser
        root = pathlib.Path(self.cluster.folder, "image")
        root.mkdir()
        (root / "file").write_text("content")
        self.cluster.skep("image", "import", "tiny", root)
        self.cluster.skep("call", "shop/task", "--data", json.dumps(f"fail {MARKUP}"), check=False)
        of_functions = {"#/functions": ["shop/task"], "#/invocations": ["Durable"], "#/failures": [f"fail {MARKUP}"], "#/releases": ["deployed"],
                        "#/schedules": ["Asia/Tokyo"], "#/secrets": ["shop/key"], "#/images": ["tiny"], "#/events": ["shop/task"],
                        "#/sandboxes": ["Sandboxes"], "#/volumes": ["Volumes"], "#/images/tiny": ["root (0:0)", "SIGTERM"],
                        "#/vulnerabilities": ["No scan"], "#/functions/shop/task?tab=settings": ["yearly"],
                        "#/functions/shop/task?tab=deploys": ["current"], "#/functions/shop/task?tab=resources": ["Startup time"]}
        self.token("viewer", "lab")
        self.check_pages(of_functions | {"#/access": ["viewer-lab"]})
        b.click(".more")
        b.click(".side a", "Secrets")
        b.shows("main", "shop/key")
        self.assertNotIn("hunter2", b.text("body"))

        import_image(self.cluster, [("libshed1", "shed", "1")])
        self.cluster.skep("vuln", "scan", "--", sys.executable, "-c", SCANNER, "trivy")
        self.cluster.skep("pool", "set", "spare", "--max", "2")
        self.addCleanup(self.cluster.skep, "pool", "delete", "spare", "--yes")
        self.open(self.token("viewer"))
        self.check_pages({"#/vulnerabilities/CVE-2020-1": ["shed in the cluster", "image base"], "#/pools/spare": ["0 to 2 machines"]})

        self.cluster.skep("role", "create", "scraper", "--may", "metrics.read")
        self.open(self.token("scraper"))
        refused = dict.fromkeys(of_functions, "function.read") | {"#/access": "access.read", "#/nodes": "cluster.read", "#/pools": "cluster.read"}
        refused |= {"#/vulnerabilities/CVE-2020-1": "function.read", "#/pools/spare": "cluster.read"}
        self.check_pages({address: [f"You lack the permission {permission}"] for address, permission in refused.items()}, accessible=False)

    def test_a_list_that_is_cut_says_so_with_the_command_that_lists_all(self) -> None:
        b = self.browser
        self.stub("""async (path, real) => {
            const rows = (count, row) => Array.from({length: count}, (_, i) => ({...row, name: `${row.name}${i}`}));
            if (path.includes("/secrets")) return Response.json({items: rows(2, {name: "key", functions: 0, set_by: ""}), pages: 21});
            if (path.includes("/machines")) return Response.json({items: rows(3, {name: "m", state: "ready", reason: ""}), next: "m"});
            if (path.includes("/pools/")) return Response.json({name: "big", state: "ok", problem: "", labels: "", options: "", size_from: "unknown"});
            if (path.includes("/backups")) return Response.json({items: rows(11, {name: "backup", bytes: 1})});
            return real() }""")
        for address, where, says in [("#/secrets", ".warning", "only 40 rows"), ("#/pools/big", ".warning", "only 60 rows"),
                                     ("#/cluster", "section[aria-label=Backups]", "10 of 11")]:
            self.go(address)
            b.shows(where, says, "To list all")
            self.cluster.skep(*b.text(f"{where} .command code").split()[1:], "--help")
        self.assertEqual(b.text(".warning"), "")

    def test_a_view_shows_a_bad_parameter_or_asks_to_finish_the_upgrade(self) -> None:
        b = self.browser
        self.go("#/failures?function=%21")
        b.shows("main .problem", "function")
        self.stub("""(path, real) => /\\/(releases|changes)\\b/.test(path)
            ? Response.json({code: "UNSUPPORTED", detail: "any words"}, {status: 501}) : real()""")
        self.go("#/releases")
        b.shows("main", "once the cluster's upgrade is finished")
        self.assertNotIn("any words", b.text("main"))

    def test_one_function_does_not_fill_the_latest_decisions(self) -> None:
        self.deploy("lab/noisy", 1)
        self.cluster.call("lab/task", "1")
        for n in range(4):
            self.spawned("lab/noisy", f"fail {n}", "dead")
        self.go("#/?ns=lab")
        self.browser.shows(".decisions", "of lab/noisy", "lab/task")
        self.assertEqual(sum("lab/noisy" in line for line in self.browser.text(".decisions p").split("\n")), 2)

    def test_the_theme_follows_the_system_until_one_is_chosen(self) -> None:
        b = self.browser

        def dark() -> bool:
            return int(re.findall(r"\d+", b.script("return getComputedStyle(document.body).backgroundColor"))[0]) < 128

        self.assertFalse(dark())
        b.screen(1280, 900, "dark")
        self.assertTrue(dark())
        b.click("#theme")
        b.ask("POST", "/refresh")
        self.assertFalse(dark())
        b.script("localStorage.clear(); delete document.documentElement.dataset.theme")

    # ---- Where it is served ----

    def test_commands_work_whatever_the_context_is_named(self) -> None:
        b = self.browser
        contexts = pathlib.Path(self.cluster.contexts)
        renamed = contexts.with_name("renamed.yaml")
        renamed.touch(0o600)
        renamed.write_text(re.sub(r"""(?m)((?:current|name): ["']?)dev\b""", r"\1staging-eu", contexts.read_text()))
        environ = self.cluster.environ | {"SKEP_CONTEXTS": str(renamed)}
        self.go("#/cluster")
        b.shows(".heading .command", "skep cluster status --context cluster:dev")
        self.cluster.skep(*b.text(".heading .command code").split()[1:], env=environ)
        with self.cluster.start_skep("dashboard", "--no-browser", stdout=subprocess.PIPE, env=environ) as served:
            try:
                b.open(served.stdout.readline().decode().strip())
                b.click(".side a", "Cluster")
                b.shows(".heading .command", "skep cluster status --context staging-eu")
                command = b.text(".heading .command code").split()[1:]
                self.go("#/functions/lab/task")
                self.ask("Restart")
                self.confirm("Restarting")
            finally:
                served.terminate()
        self.cluster.skep(*command, env=environ)
        self.assertIn(b"no context", self.cluster.skep(*command, check=False).stderr)

    def test_each_alert_has_a_title_and_a_command_that_skep_accepts(self) -> None:
        core = pathlib.Path(__file__).parents[3] / "scheduler/core"
        kinds = re.findall(r'\[ALERT_\w+\] = \{"(\w+)"', (core / "model/alerts.c").read_text())
        titled = re.findall(r"(?m)^  (\w+): \[", (core.parent / "web/page/needs.js").read_text())
        self.assertIn("node_lost", kinds)
        self.assertEqual(set(kinds) - set(titled), set())
        commands = sorted({found for path in core.rglob("*.c") for found in re.findall(r'command\b[^;"]*"(skep(?: [a-z]+){1,2})', path.read_text())})
        self.assertIn("skep key create", commands)
        shown = self.browser.script("""return import("./status.js").then(({withContext}) => arguments[0].map(withContext))""", commands)
        self.assertIn("skep cluster status --context cluster:dev", shown)
        for command in shown:
            self.cluster.skep(*command.split()[1:], "--help")

    def test_under_a_path_prefix(self) -> None:
        b, (port,) = self.browser, free_ports(1)
        folder = pathlib.Path(self.cluster.folder, "nginx")
        folder.mkdir()
        temporary = " ".join(f"{kind}_temp_path {folder}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        (folder / "main.conf").write_text(NGINX.format(temporary=temporary, port=port, url=self.web["url"]))
        self.cluster.call("lab/task", '"behind a proxy"')

        def listens() -> bool:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)):
                return True
            return False

        with spawn([f"{UNPACKED}/nginx", "-p", folder, "-e", "stderr", "-c", "main.conf"], stdin=subprocess.DEVNULL) as nginx:
            try:
                wait_for(listens, "nginx listens")
                self.open(self.web["token"], f"http://127.0.0.1:{port}/tools/skep")
                self.go("#/functions/lab/task")
                b.shows(".log", "behind a proxy")
                b.click("button", "Download")
                self.assertIn(b"behind a proxy", b.downloaded("dev-lab_task.log"))
                self.ask("Restart")
                self.confirm("Restarting")
            finally:
                nginx.terminate()

    def test_without_a_leader_it_says_so_and_names_the_schedulers_that_answer(self) -> None:
        b, cluster = self.browser, self.cluster
        self.go("#/nodes/n1")
        b.shows("main", "Drain")
        survivor, follower = cluster.followers()
        gone = sorted((cluster.elected(), follower))
        for name in gone:
            cluster.kill(name)
        try:
            b.shows(".outage", "Cluster dev has no leader", f"Answering: {survivor}.", "skep cluster status --context cluster:dev")
            b.click(".action[aria-disabled=true]", "Drain")
            b.shows("#toast", "no leader")
            self.go("#/")
            b.ask("POST", "/refresh")
            b.shows(".outage", f"Answering: {survivor}.", *gone)
            self.assertNotIn("Loading", b.text("main"))
            self.assertEqual(b.script("return document.title"), "(no leader) Overview · dev · Skep")
            with cluster.start_skep("dashboard", "--no-browser", stdout=subprocess.PIPE) as served:
                try:
                    b.open(served.stdout.readline().decode().strip())
                    b.shows(".outage", f"Answering: {survivor}.")
                finally:
                    served.terminate()
            b.open(f"{self.web['url']}/")
            b.shows(".outage", "has no leader")
        finally:
            for name in gone:
                cluster.restart(name)
            wait_for(lambda: [row["state"] for row in cluster.nodes().values()] == ["ready", "ready"], "the cluster is back")
        b.shows("main", "shop/task")
        wait_for(lambda: not b.text(".outage"), "the banner is gone")

    def test_works_with_2000_functions(self) -> None:
        """Its name sorts last, so the other tests have a small cluster."""
        b, folder = self.browser, pathlib.Path(self.cluster.folder, "many")
        folder.mkdir()
        (folder / "main.py").write_text(CODE)
        self.cluster.skep("namespace", "create", "many")
        for first in range(0, 2000, 50):
            names = "".join(f"  f-{n:04}: {{}}\n" for n in range(first, first + 50))
            (folder / "skep.yaml").write_text(f"runtime: python\nhandler: main.py:handle\nfunctions:\n{names}")
            self.cluster.skep("deploy", folder, "--in", "many", "--at-once")
        self.sign_in("developer", "many", "#/functions")
        b.click(".pager a", "Next")
        b.shows("main", "201 to 400 of 2,000", "many/f-0200")
        self.find("f-1999")
        b.press(ENTER)
        self.ask("Restart", "many/f-1999")
        self.confirm("Restarting")
