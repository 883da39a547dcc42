"""What this release adds: an application with its library in each phase, and the rest after finalizing."""

import json
import sys
from pathlib import Path

from cluster import BIN, DONE, USAGE, run, wait_for
from contents import NODES, WAIT_SECONDS, expect, on, write_project
from previous_release import ROOT
from projects import write_files
from web_apps import Site

APPLICATION = """
import skep
app = skep.App("greetings")

@app.cls(cpu=0.1, manifest=%r)
class Greeter:
    word: str = skep.parameter()

    @skep.method()
    def greet(self, name):
        return f"{self.word} {name}"

@app.function(cpu=0.1, manifest=%r)
def both(name):
    return [Greeter(word="hello").greet.remote(name), Greeter(word="bye").greet.spawn(name).get(), %r]
"""
REMOTE = """
import json, skep
print(json.dumps(skep.Function.from_name("greetings", "both").remote("ann")))
"""
SANDBOXES = """
import json, sys, urllib.request, skep
context, manifest = sys.argv[1], json.loads(sys.argv[2])
image = skep.Image.from_dockerfile(f"{context}/Dockerfile", context_dir=context)
serve = "echo text >page; httpd -p 8000; echo serves; read code; exit $code"
box = skep.Sandbox.create("sh", "-c", serve, image=image, name="pages", tags={"run": "1"},
                          workdir="/srv", encrypted_ports=[8000], cpu=0.1, manifest=manifest)
next(box.stdout)
(found,) = skep.Sandbox.list(tags={"run": "1"})
page = urllib.request.urlopen(found.tunnels()[8000].url + "/page").read().decode()
snapshot = box.snapshot_filesystem(ttl=3600)
box.stdin.write("7\\n")
box.stdin.drain()
box.wait()
copy = skep.Sandbox.create("cat", "/srv/page", image=snapshot, cpu=0.1, manifest=manifest)
print(json.dumps([page, box.returncode, copy.stdout.read()]))
"""
SERVER = {"server": ["python3", "-m", "http.server", "8871", "--directory", "/tmp"],
          "web": {"login": "none", "port": 8871}, "snapshot": "memory", "scaling": {"idle": "1s"},
          "before_snapshot": ["sh", "-c", "echo asleep >/tmp/state"],
          "after_restore": ["sh", "-c", "echo awake >>/tmp/state"]}


class NewFeatures:
    def __init__(self, cluster, new_skep):
        self.cluster, self.new_skep = cluster, new_skep

    def _python(self, *args):
        environ = {**self.cluster.environ, "PYTHONPATH": str(ROOT / "clients/python"),
                   "SKEP_PROGRAM": str(Path(BIN, "skep").resolve())}
        done = run([sys.executable, "-B", "-c", *args], env=environ, timeout=WAIT_SECONDS)
        expect.assertEqual(done.returncode, DONE, done.stderr.decode())
        return json.loads(done.stdout.splitlines()[-1])

    def check_application(self, phase):
        """Until the cluster is finalized, `remote` falls back to a call."""
        folder = Path(self.cluster.folder, "projects/greetings")
        for caller, callee in NODES, NODES[::-1]:
            text = f"{phase}: from {caller}"
            write_files(folder, {"greetings.py": APPLICATION % (on(callee), on(caller), text)})
            self.new_skep("deploy", folder / "greetings.py")
            wait_for(lambda: self._python(REMOTE) == ["hello ann", "bye ann", text],
                     "the new revision answers", WAIT_SECONDS)

    def check_sandboxes(self):
        context = Path(self.cluster.folder, "projects/pages")
        write_files(context, {"Dockerfile": "FROM tiny:1\n"})
        for node in NODES:
            manifest = json.dumps({"isolation": "cell", **on(node)})
            expect.assertEqual(self._python(SANDBOXES, context, manifest), ["text\n", 7, "text\n"])

    def check_server_is_refused(self):
        project = write_project(self.cluster, "shop/engine", **SERVER)
        done = run([Path(BIN, "skep"), "deploy", project], env=self.cluster.environ, text=True)
        expect.assertEqual(done.returncode, USAGE, done.stderr)
        expect.assertRegex(done.stderr, "needs cluster version.*skep cluster finalize")

    def check_server(self):
        """An agent that lacks the hooks must not get the server."""
        def is_restored():
            wait_for(lambda: not self.cluster.ps("shop/engine"), "the server is idle", WAIT_SECONDS)
            response = site.request("GET", "/state")
            return response.status == 200 and response.body

        self.new_skep("deploy", write_project(self.cluster, "shop/engine", **SERVER))
        site = Site(self.cluster, "shop/engine").wait_routed()
        expect.assertEqual(wait_for(is_restored, "a start from a snapshot", WAIT_SECONDS),
                           b"asleep\nawake\n")
