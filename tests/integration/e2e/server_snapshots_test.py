"""A server's snapshot: its commands, the proof that a restored server works, and the cold start that replaces a bad snapshot."""

import concurrent.futures
import json
import os
import pathlib
import unittest

from cluster import HOLD, ClusterCase, wait_for
from web_apps import Site

DEADLINE = 90
RUNSC = "/usr/bin/runsc"

# A model server that can sleep. After a restore, it has the fault that the test has released.
SERVER = HOLD + """
import http.server, json, os, signal
state = {"restored": False, "asleep": False, "woken_in": None}
signal.signal(signal.SIGURG, lambda *_: state.update(restored=True))

def has(fault):
    return state["restored"] and (released(fault) or os.environ.get("FAULT") == fault)

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        status = 200
        if self.path == "/sleep":
            state["asleep"] = True
        elif self.path.startswith("/wake/"):
            state.update(asleep=False, woken_in=self.path[6:])
        elif state["asleep"] or has("unready"):
            status = 503
        elif self.path != "/health" and has("dies"):
            os._exit(1)
        elif self.path != "/health" and has("errs"):
            status = 500
        body = json.dumps(state).encode()
        self.wfile.write(b"HTTP/1.0 %d X\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (status, len(body), body))

http.server.HTTPServer.request_queue_size = 64
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
"""

HOOK = """
import http.client, os, sys
print("hook says", sys.argv[2])
server = http.client.HTTPConnection("127.0.0.1", int(sys.argv[1]))
server.request("GET", os.path.expandvars(sys.argv[2]))
server.getresponse().read()
"""

# Its requests run in a forked worker, on other threads than the main one, which waits in native code.
DRAWS = """
import http.server, os, random, threading

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = f"{random.random()} {os.environ['SKEP_INSTANCE']}".encode()
        self.wfile.write(b"HTTP/1.0 200 X\\r\\nContent-Length: %d\\r\\n\\r\\n%s" % (len(body), body))

server = http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler)
if os.fork() == 0:
    threading.Thread(target=server.serve_forever).start()
    threading.Event().wait()
os.wait()
"""

# Modal's recipe: the port is open while the engine sleeps.
RECIPE = """
import http.client, os, random, subprocess, sys, time
import skep

app = skep.App("recipe")

def ask(path):
    server = http.client.HTTPConnection("127.0.0.1", 8123)
    server.request("GET", os.sep + path)
    server.getresponse().read()

@app.cls(enable_memory_snapshot=True, experimental_options={"enable_gpu_snapshot": True}, scaledown_window=1)
class Model:
    @skep.enter(snap=True)
    def start(self):
        self.engine = subprocess.Popen([sys.executable, "-c", bytes.fromhex(%r)])
        for _ in range(6000):
            try:
                ask("sleep")
                break
            except OSError:
                time.sleep(0.01)
        time.sleep(0.5)

    @skep.enter(snap=False)
    def wake(self):
        ask(f"wake/{os.environ['SKEP_INSTANCE']}/{random.random()}")

    @skep.web_server(8123, requires_proxy_auth=False)
    def serve(self):
        pass
"""


class ServerCase(ClusterCase):
    ISOLATION = "cell"

    def serve(self, name: str, **settings: str) -> Site:
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        self.cluster.deploy_files(name, {"main.py": SERVER, "hook.py": HOOK}, server="[/usr/bin/python3, main.py]", web="{login: none, ready: /health}",
                                  snapshot="memory", scaling="{max: 1, idle: 1s}", isolation=self.ISOLATION, **settings)
        site = Site(self.cluster, name).wait_routed()
        self.assertEqual(site.request("GET", "/").status, 200)
        return site

    def snapshot(self, name: str, state: str) -> dict:
        return wait_for(lambda: next((row for row in self.cluster.rows("snapshot", "list", name) if row["state"] == state), None), f"it is {state}", DEADLINE)

    def wait_gone(self, name: str) -> None:
        wait_for(lambda: not self.cluster.ps(name), f"{name} has no instance", DEADLINE)

    def alerts(self) -> list[str]:
        return [row["alert"] for row in self.cluster.rows("alerts")]

    def spoiled(self, name: str, fault: str) -> Site:
        """A server whose snapshot has passed its trial, and fails from now on."""
        site = self.serve(name)
        revision = self.snapshot(name, "offered")["revision"]
        self.wait_gone(name)
        self.cluster.release(name, fault, revision)
        return site

    def commands_run(self) -> None:
        site = self.serve("sleeper", before_snapshot="[python3, hook.py, $PORT, /sleep]", after_restore="[python3, hook.py, $PORT, /wake/$SKEP_INSTANCE]")
        self.snapshot("sleeper", "offered")
        self.wait_gone("sleeper")
        state = json.loads(site.request("GET", "/").body)
        self.assertEqual((state["restored"], state["asleep"]), (True, False))
        self.assertIn(b"hook says /wake/", self.cluster.skep("logs", state["woken_in"]).stdout)
        self.assertIn(b"hook says /sleep", self.cluster.skep("logs", "sleeper").stdout)

    def instances_draw_their_own_numbers(self) -> None:
        self.addCleanup(self.cluster.skep, "function", "delete", "draws", "--yes")
        self.cluster.deploy_files("draws", {"main.py": DRAWS}, server="[sh, -c, '/usr/bin/python3 main.py; exit']", web="{login: none}", snapshot="memory",
                                  scaling="{max: 1, idle: 1s}", isolation=self.ISOLATION)
        site = Site(self.cluster, "draws").wait_routed()
        self.snapshot("draws", "offered")
        drawn = []
        for _ in range(2):
            self.wait_gone("draws")
            drawn += site.request("GET", "/").body.split()
        self.assertEqual(len(set(drawn)), 4, drawn)
        self.snapshot("draws", "offered")


class ServerSnapshots(ServerCase):
    def test_a_python_server_behind_a_shell_is_reseeded(self) -> None:
        self.instances_draw_their_own_numbers()

    def test_another_program_needs_after_restore(self) -> None:
        keys = {"server": "[/usr/bin/python3, -I, main.py]", "web": "{login: none}", "snapshot": "memory"}
        self.addCleanup(self.cluster.skep, "function", "delete", "other", "--yes")
        self.cluster.deploy_files("other", {"main.py": DRAWS}, **keys)
        self.assertRegex(self.snapshot("other", "refused")["why"], r"cannot reseed python3 .*after_restore.* no random numbers$")
        self.assertNotIn("snapshot_fails/other", self.alerts())
        self.cluster.deploy_files("other", {"main.py": DRAWS}, after_restore="[true]", **keys)
        self.snapshot("other", "offered")

    def test_the_commands_run_around_the_snapshot(self) -> None:
        self.commands_run()

    def test_a_command_that_fails_or_hangs_is_the_reason(self) -> None:
        for name, settings, reason in (
            ("before", {"before_snapshot": "[sh, -c, 'echo no sleep mode; exit 3']"}, "before_snapshot exited with code 3: no sleep mode"),
            ("missing", {"after_restore": "[./absent]"}, "after_restore: start ./absent"),
            ("stuck", {"before_snapshot": "[sleep, '600']", "startup_timeout": "10s"}, "before_snapshot did not finish within startup_timeout"),
            ("late", {"after_restore": "[sleep, '600']", "startup_timeout": "10s"}, "(see startup_timeout): after_restore is still running"),
        ):
            self.serve(name, **settings)
            self.assertIn(reason, self.snapshot(name, "quarantined")["why"])
            self.assertIn(f"snapshot_fails/{name}", self.alerts())

    def test_a_server_that_fails_its_path_in_the_trial_gets_no_snapshot(self) -> None:
        self.serve("tried", env="{FAULT: unready}")
        self.snapshot("tried", "quarantined")
        self.assertIn("fails web.ready: GET /health got status 503", self.cluster.skep("why", "tried").stdout.decode())

    def test_a_server_that_fails_its_path_later_fails_no_request(self) -> None:
        site = self.spoiled("later", "unready")
        response = site.request("GET", "/")
        self.assertEqual((response.status, json.loads(response.body)["restored"]), (200, False))
        self.assertIn("fails web.ready", self.snapshot("later", "quarantined")["why"])

    def test_a_server_that_breaks_at_its_first_request_fails_three(self) -> None:
        for fault in ("dies", "errs"):
            site = self.spoiled(fault, fault)
            statuses = [site.request("GET", "/").status for _ in range(20)]
            self.assertEqual(statuses[3:], [200] * 17, statuses)
            self.assertIn("failed their first invocations", self.snapshot(fault, "quarantined")["why"])
            self.assertIn(f"snapshot_fails/{fault}", self.alerts())

    def test_a_burst_that_has_waited_for_such_a_server_loses_no_more(self) -> None:
        for fault in ("dies", "errs"):
            site = self.spoiled(f"burst-{fault}", fault)
            with concurrent.futures.ThreadPoolExecutor(20) as pool:
                statuses = list(pool.map(lambda _: site.request("GET", "/").status, range(20)))
            self.assertGreaterEqual(statuses.count(200), 17, statuses)

    def test_a_web_server_sleeps_in_its_snapshot(self) -> None:
        program = pathlib.Path(self.cluster.folder, "recipe", "recipe.py")
        program.parent.mkdir()
        engine = "__file__ = '/tmp/engine'" + SERVER
        program.write_text(RECIPE % engine.encode().hex())  # A program that names no path needs no image.
        self.cluster.environ["XDG_CACHE_HOME"] = f"{self.cluster.folder}/cache"
        self.cluster.skep("deploy", "recipe.py", cwd=program.parent)
        (name,) = [row["name"] for row in self.cluster.rows("function", "list") if row["name"].startswith("recipe")]
        self.addCleanup(self.cluster.skep, "function", "delete", name, "--yes")
        site = Site(self.cluster, name).wait_routed()
        self.snapshot(name, "offered")
        woken = []
        for restored in (True, True, False):
            self.wait_gone(name)
            if not restored:
                self.cluster.skep("snapshot", "delete", name, "--yes")
            response = site.request("GET", "/")
            state = json.loads(response.body)
            self.assertEqual((response.status, state["restored"]), (200, restored))
            woken += state["woken_in"].split("/")
        self.assertEqual(len(set(woken)), 6, "each instance has its own name and random numbers")


@unittest.skipIf(not os.path.exists(RUNSC), "no runsc")
class UnderGvisor(ServerCase):
    GVISOR, ISOLATION = True, "gvisor"

    def test_the_commands_run_around_the_snapshot(self) -> None:
        self.commands_run()

    def test_a_python_server_behind_a_shell_is_reseeded(self) -> None:
        self.instances_draw_their_own_numbers()


if __name__ == "__main__":
    unittest.main()
