"""Applications and sandboxes, by the Python library and the CLI of one release."""

import json
import sys
from pathlib import Path

from cluster import DONE, run, wait_for
from contents import NODES, WAIT_SECONDS, expect, on
from projects import write_files

APPLICATION = """
import skep
app = skep.App(%r)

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
import json, sys, skep
print(json.dumps(skep.Function.from_name(sys.argv[1], "both").remote("ann")))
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
OPEN_A_SANDBOX = """
import json, sys, skep
context, manifest = sys.argv[1], json.loads(sys.argv[2])
image = skep.Image.from_dockerfile(f"{context}/Dockerfile", context_dir=context)
app = skep.App.lookup("desks", create_if_missing=True)
serve = "echo kept >page; httpd -p 8000; echo serves; read code"
box = skep.Sandbox.create("sh", "-c", serve, app=app, image=image, name="kept", tags={"run": "0"},
                          workdir="/srv", encrypted_ports=[8000], timeout=7200, cpu=0.1,
                          manifest=manifest)
next(box.stdout)
print(json.dumps(box.object_id))
"""
FIND_THE_SANDBOX = """
import json, urllib.request, skep
box = skep.Sandbox.from_name("desks", "kept")
page = urllib.request.urlopen(box.tunnels()[8000].url + "/page").read().decode()
print(json.dumps([box.object_id, box.get_tags(), page]))
"""


class Library:
    def __init__(self, cluster, source, programs):
        self.cluster, self.source, self.program = cluster, source, Path(programs, "skep")
        self.context = Path(cluster.folder, "projects/pages")
        write_files(self.context, {"Dockerfile": "FROM tiny:1\n"})

    def _run(self, *command):
        environ = {**self.cluster.environ, "PYTHONPATH": str(self.source / "clients/python"),
                   "SKEP_PROGRAM": str(self.program)}
        done = run(command, env=environ, timeout=WAIT_SECONDS)
        expect.assertEqual(done.returncode, DONE, done.stderr.decode())
        return done.stdout

    def _python(self, *args):
        return json.loads(self._run(sys.executable, "-B", "-c", *args).splitlines()[-1])

    def deploy_application(self, name, text, caller, callee):
        folder = Path(self.cluster.folder, "projects", name)
        write_files(folder, {"greetings.py": APPLICATION % (name, on(callee), on(caller), text)})
        self._run(self.program, "deploy", folder / "greetings.py")
        wait_for(lambda: self.answers(name, text), "the new revision answers", WAIT_SECONDS)

    def answers(self, name, text):
        return self._python(REMOTE, name) == ["hello ann", "bye ann", text]

    def check_application(self, name, phase):
        for caller, callee in NODES, NODES[::-1]:
            self.deploy_application(name, f"{phase}: from {caller}", caller, callee)

    def check_sandboxes(self):
        for node in NODES:
            manifest = json.dumps({"isolation": "cell", **on(node)})
            expect.assertEqual(self._python(SANDBOXES, self.context, manifest),
                               ["text\n", 7, "text\n"])

    def open_a_sandbox(self):
        """The sandbox outlives its client. Returns its ID."""
        manifest = json.dumps({"isolation": "cell", **on(NODES[0])})
        return self._python(OPEN_A_SANDBOX, self.context, manifest)

    def check_open_sandbox(self, sandbox):
        expect.assertEqual(self._python(FIND_THE_SANDBOX), [sandbox, {"run": "0"}, "kept\n"])
