"""Links to the ports of sandboxes: clients, load, failures, and hostile pages in Chromium."""

import contextlib
import hashlib
import json
import os
import subprocess
import tempfile
import unittest
from concurrent.futures import ThreadPoolExecutor

import browser
from cluster import FAILED, run, spawn, wait_for
from sandboxes_test import CLIENTS, COUNTER, OPEN, SandboxCase, skep
from visits import echoes, serve, tunnel, visit

NODE = """
import assert from "node:assert/strict";
import { fn, Gone } from "%s";
const box = await fn("tools").sandbox(), large = Buffer.alloc(9 << 20, "ab");
await box.write("large", large);
await (await box.start("python3 -u -m http.server 8000")).read();
assert.match(await box.url(8000, { path: "/a?b#c" }), /^http:..127.0.0.1:\\d+.a.b&skep-link=.*#c$/);
assert.equal((await fetch(await box.url(8000), { method: "HEAD" })).status, 200);
const url = await box.url(8000, { path: "/large", forward: true });
assert.ok(large.equals(Buffer.from(await (await fetch(url)).arrayBuffer())));
await box.close();
await assert.rejects(fetch(url));
await assert.rejects(box.url(8000), Gone);
"""


class Links(SandboxCase):
    SCHEDULERS, AGENTS, GVISOR = 3, 1, True

    def use_domain(self, box: skep.Sandbox, domain: str) -> None:
        self.cluster.skep("setting", "set", "sandboxes.domain", domain)
        self.addCleanup(self.cluster.skep, "setting", "set", "sandboxes.domain", "")
        wait_for(lambda: visit(box.url(8000)).status == 200, "the gateway has the domain")

    def carries_load(self, function: str) -> None:
        large = os.urandom(40 << 20)
        with self.client.function(function).sandbox() as box, ThreadPoolExecutor(400) as threads:
            serve(box, address="::1")
            self.assertIn(b"nothing listens on port 8001", visit(box.url(8001)).body)
            self.assertEqual({answer.status for answer in threads.map(visit, [box.url(8000, "/main.py")] * 400)}, {200})
            self.assertEqual(visit(box.url(8000, forward=True), large).json["md5"], hashlib.md5(large).hexdigest())
            box.run("truncate -s 40M large", check=True)
            self.assertEqual(len(visit(box.url(8000, "/large", forward=True)).body), len(large))
            with contextlib.ExitStack() as stack:
                sockets = [stack.enter_context(tunnel(box.url(8000))) for _ in range(96)]
                waiting = threads.map(visit, [box.url(8000)] * 300)
                self.assertTrue(all(map(echoes, sockets)))
                self.assertEqual(box.run("echo free").stdout, b"free\n")
            self.assertEqual({answer.status for answer in waiting}, {200})

    def test_load_in_a_cell(self) -> None:
        self.cluster.deploy_python("busy", COUNTER, isolation="cell", sandbox="{max: 1}")
        self.carries_load("busy")

    @unittest.skipIf(not os.path.exists("/usr/bin/runsc"), "no runsc")
    def test_load_under_gvisor(self) -> None:
        wait_for(lambda: self.cluster.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor", 60)
        self.cluster.deploy_python("strict", COUNTER, isolation="gvisor", sandbox="{max: 1}")
        self.carries_load("strict")

    def test_node(self) -> None:
        done = run(["node", "--input-type=module", "-e", NODE % (CLIENTS / "node/skep.mjs")], env=self.cluster.environ)
        self.assertEqual(done.returncode, 0, done.stderr)

    def test_the_cli_forwards_by_a_token_and_by_a_certificate(self) -> None:
        by_token = {"SKEP_URL": self.web["url"], "SKEP_CA": self.web["ca"], "SKEP_TOKEN": self.web["token"]}
        for more in (by_token, {}):
            with self.subTest(by_token=bool(more)), contextlib.ExitStack() as stack:
                def first_line(*words: str) -> str:
                    process = stack.enter_context(spawn([os.path.join(self.cluster.programs, "skep"), *words], env={**self.cluster.environ, **more},
                                                        stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
                    stack.callback(process.terminate)
                    return str(process.stdout.readline().decode().strip())

                first_line("exec", "tools", "--", "sh", "-c", "truncate -s 9M index.html; python3 -u -m http.server 8000")
                hold = max(row["invocation"] for row in self.cluster.rows("sandbox", "list"))
                for options in ((), ("--forward", "0")):
                    url = first_line("sandbox", "url", hold, "8000", *options)
                    self.assertEqual((len(visit(url).body), visit(url.rpartition("=")[0] + "=").status), (9 << 20, 403))

    def test_a_link_survives_the_leader_and_ends_with_its_owners_right(self) -> None:
        cluster = self.cluster
        cluster.skep("namespace", "create", "shop")
        cluster.deploy_python("shop/box", COUNTER, **OPEN)
        token = cluster.skep("token", "create", "ann", "--role", "invoker", "--in", "shop").stdout.decode().strip()
        box = self.enterContext(skep.Client(**{**self.web, "token": token})).function("shop/box").sandbox()
        serve(box)
        self.use_domain(box, "boxes.test")
        self.assertIn(b"separately registered", cluster.skep("setting", "set", "functions.domain", "apps.boxes.test", check=False).stderr)
        self.fails(FAILED, "sandbox", "url", box.id, "8000", says="you have no sandbox")
        url = box.url(8000)
        self.assertRegex(url, r"^https://8000-v-\w+\.boxes\.test:")
        self.assertEqual(visit(url.replace("boxes.test", "other.test")).status, 404)
        wait_for(lambda: "port=8000" in json.dumps(cluster.rows("audit", "list", "--in", "shop", "--object", box.id)), "the link's record")
        with tunnel(url) as sock:
            cluster.transfer(cluster.followers()[0])
            self.assertEqual((visit(url, b"x").status, echoes(sock)), (200, True))
        leader = cluster.leader()
        cluster.kill(leader)
        self.assertEqual(visit(url).status, 200)
        cluster.restart(leader)
        with tunnel(url) as sock:
            cluster.skep("token", "revoke", "ann")
            self.assertEqual(visit(url).status, 403)
            wait_for(lambda: not echoes(sock), "the WebSocket ends")

    def test_tunnels_carry_load_and_survive_the_leader(self) -> None:
        large = os.urandom(40 << 20)
        with self.tools.sandbox(ports=range(8000, 8032)) as box, ThreadPoolExecutor(200) as threads:
            serve(box)
            local = box.tunnels()[8000].url + "/main.py"
            self.use_domain(box, "boxes.test")
            tunnels = box.tunnels()
            self.assertEqual(len({each.host for each in tunnels.values()}), 32)
            urls = [local, tunnels[8000].url + "/main.py"]
            self.assertEqual({answer.status for answer in threads.map(visit, urls * 200)}, {200})
            self.assertEqual(visit(urls[1], large).json["md5"], hashlib.md5(large).hexdigest())
            leader = self.cluster.leader()
            self.cluster.kill(leader)
            self.assertEqual([visit(url).status for url in urls], [200, 200])
            self.cluster.restart(leader)
            self.assertEqual(box.tunnels(), tunnels)

    def test_the_domain_of_functions_serves_sandboxes_only_by_force(self) -> None:
        self.cluster.skep("setting", "set", "functions.domain", "apps.test")
        for key in ("functions.domain", "sandboxes.domain"):
            self.addCleanup(self.cluster.skep, "setting", "set", key, "")
        with self.tools.sandbox() as box:
            serve(box)
            self.assertIn(b"--force", self.cluster.skep("setting", "set", "sandboxes.domain", "apps.test", check=False).stderr)
            self.assertNotIn("apps.test", box.url(8000))
            self.cluster.skep("setting", "set", "sandboxes.domain", "apps.test", "--force")
            self.assertIn(".apps.test:", box.url(8000))
            wait_for(lambda: visit(box.url(8000)).status == 200, "the gateway has the domain")

    def test_a_visit_keeps_a_sandbox_until_its_link_expires(self) -> None:
        self.cluster.deploy_python("brief", COUNTER, **{**OPEN, "sandbox": "{max: 1, idle: 10s}"})
        with self.client.function("brief").sandbox() as box:
            serve(box)
            lasting, url = box.url(8000), box.url(8000, expires="10s")
            with tunnel(url) as sock:
                wait_for(lambda: not echoes(sock), "the WebSocket ends", 60)
            self.assertEqual((visit(url).status, visit(lasting).status), (403, 200))

    @unittest.skipUnless(browser.installed(), "no chromium")
    def test_a_page_gets_no_link_and_cannot_use_another(self) -> None:
        page = self.enterContext(contextlib.closing(browser.Browser(self.enterContext(tempfile.TemporaryDirectory()))))
        with self.tools.sandbox() as first, self.tools.sandbox() as second:
            for box in (first, second):
                box.write("index.html", f"<h1>{box.id}</h1><script>parent.postMessage(location + document.referrer + document.cookie, '*')</script>")
                box.write("worker.js", "")
                serve(box)
            for forward in (True, False):
                if not forward:
                    self.use_domain(first, "boxes.localhost")
                page.open(second.url(8000, forward=forward))
                page.shows("h1", second.id)
                other = page.script("return location.href")
                page.open(first.url(8000, forward=forward))
                page.shows("h1", first.id)
                self.assertNotIn("skep", page.script("return location + document.referrer + document.cookie"))
                self.assertNotIn("skep", page.script("return fetch('/', {method: 'POST'}).then((r) => r.text())"))
                self.assertIn("403", page.script("return navigator.serviceWorker.register('/worker.js').catch(String)"))
                page.script("return fetch(arguments[0] + 'forged', {mode: 'no-cors', credentials: 'include'}).then(String, String)", other)
                framed = page.script("document.body.append(Object.assign(document.createElement('iframe'), {src: arguments[0]}));"
                                     "return new Promise((done) => onmessage = (e) => done(e.data))", second.url(8000, forward=forward))
                self.assertEqual(framed, other)
                page.script("location = arguments[0] + 'forged'", other)
                page.shows("body", "another origin")
                self.assertNotIn(b"forged", second.read("/tmp/log"))
