"""No search of a data directory or a backup finds user data in a cluster with a key. The same search finds it without a key, and
no longer finds code and images on the schedulers once a key is added."""

import glob
import os
import subprocess

import markers
from cluster import DENIED, ClusterCase, wait_for
from image_test import root_files, write_files

KINDS = ("code", "image", "env", "input", "output", "log", "error", "start")
# Over the log's inline limit, so that the payload becomes a file of its own.
LARGE = 64 << 10
# Its output, log and error markers are in no source: each is its input's field, reversed.
HANDLER = """
import glob, os, time
CODE = "{code}"
def handle(p):
    print(p["log"][::-1], os.environ["MARK"], flush=True)
    if p["do"] == "hold":
        print("holds on.", flush=True)
        time.sleep(600)
    if p["do"] == "fail":
        raise ValueError(p["error"][::-1])
    return [p["output"][::-1], p["padding"], [open(path).read() for path in glob.glob("/run/secrets/*")]]
"""


class MarkerCase(ClusterCase):
    AGENTS = 1

    def payload(self, marks, do, padding=0):
        fields = "".join(f'"{kind}": "{marks[kind][::-1]}", ' for kind in ("output", "log", "error"))
        return f'{{{fields}"input": "{marks["input"]}", "do": "{do}", "padding": "{"." * padding}"}}'

    def use(self, name, marks, **settings):
        """Sends every marker through the cluster, and leaves a call and a durable invocation running."""
        cluster = self.cluster
        root = os.path.join(cluster.folder, f"root-{name}")
        write_files(root, root_files({"/marker": marks["image"]}))
        cluster.skep("image", "import", name, root)
        cluster.deploy_files(f"{name}-image", {}, command="[/bin/cat, /marker]", image=name, **settings)
        self.assertEqual(cluster.call(f"{name}-image").decode(), marks["image"])

        cluster.deploy_python(name, HANDLER.format(code=marks["code"]), env=f"{{MARK: {marks['env']}}}",
                              retries="{max: 0}", timeout="10m", **settings)
        for padding in (0, LARGE):
            data = self.payload(marks, "answer", padding)
            self.assertIn(marks["output"], cluster.call(name, data).decode())
            answer = cluster.skep("result", self.spawn(name, data), "--wait").stdout.decode()
            self.assertIn(marks["output"], answer)
            self.assertIn(marks.get("secret", ""), answer)
        in_parts = self.payload(marks, "answer", 5 << 20).encode()
        self.assertIn(marks["output"], cluster.skep("spawn", name, "-", "--wait", input=in_parts).stdout.decode())
        fails = self.payload(marks, "fail")
        self.assertIn(marks["error"], cluster.skep("call", name, "--data", fails, check=False).stderr.decode())
        self.assertNotEqual(cluster.skep("result", self.spawn(name, fails), "--wait", check=False).returncode, 0)
        wait_for(lambda: marks["log"] in cluster.skep("logs", name).stdout.decode(), "the marker in the function's log")

        cluster.deploy_python(f"{name}-broken", f"raise ValueError({marks['start'][::-1]!r}[::-1])\n", **settings)
        self.assertNotEqual(cluster.skep("call", f"{name}-broken", check=False).returncode, 0)
        wait_for(lambda: marks["start"] in cluster.skep("logs", f"{name}-broken", check=False).stdout.decode(), "why it does not start")

        self.held = self.spawn(name, self.payload(marks, "hold", 5 << 20))
        self.caller = cluster.start_skep("call", name, "--data", self.payload(marks, "hold"), stdout=subprocess.DEVNULL,
                                         stderr=subprocess.DEVNULL)
        self.addCleanup(self.end_call)
        wait_for(lambda: cluster.holding(name, "on") == 2, "both invocations run")

    def spawn(self, name, data):
        return self.cluster.skep("spawn", name, "-", input=data.encode()).stdout.decode().split()[0]

    def end_call(self):
        self.caller.kill()
        self.caller.wait()

    def finish(self, name):
        self.end_call()
        self.cluster.skep("cancel", self.held)
        for function in (name, f"{name}-image", f"{name}-broken"):
            self.cluster.skep("function", "delete", function, "--yes")
            wait_for(lambda f=function: all(row["function"] != f for row in self.cluster.ps()), f"{function} has no instance")

    def backup(self, name):
        path = os.path.join(self.cluster.folder, f"{name}.backup")
        wait_for(lambda: self.cluster.skep("backup", "create", path, check=False).returncode == 0, "a backup")
        return path

    def places(self, kind):
        return [row for row in self.cluster.rows("key", "status") if row["kind"] == kind]

    def alerts(self):
        return {row["kind"]: row["text"] for row in self.cluster.rows("alerts", check=False)}


class WithKey(MarkerCase):
    SCHEDULERS = 3

    def leaves_no_marker(self, name, **settings):
        cluster, marks = self.cluster, markers.make(*KINDS, "secret")
        cluster.skep("secret", "set", name, "--file", "-", input=marks["secret"].encode())
        self.use(name, marks, secrets=f"[{name}]", **settings)
        self.assertEqual(markers.find(marks, cluster.data, self.backup(name)), {}, "during the run")
        self.finish(name)
        self.assertEqual(markers.find(marks, cluster.data), {}, "after the run")

    def test_an_ordinary_function_leaves_no_marker(self):
        self.leaves_no_marker("ordinary")
        wait_for(lambda: all(row["encrypted"] for row in self.cluster.rows("key", "status")), "everything is encrypted")
        self.assertFalse({"no_cluster_key", "node_unencrypted", "scheduler_unencrypted"} & set(self.alerts()))

    def test_phi_runs_where_encryption_is_required_and_leaves_no_marker(self):
        self.cluster.skep("setting", "set", "seal.required", "yes")
        self.leaves_no_marker("patients", data_class="phi")

    def test_chunks_are_encrypted_again_on_request(self):
        def keys():
            found = set()
            for path in glob.glob(f"{self.cluster.data}/s*/data/chunks/??/*"):
                with open(path, "rb") as f:
                    found.add(int.from_bytes(f.read(4), "little"))
            return found

        self.cluster.deploy_python("rotated", "def handle(p):\n    return 'still here'\n")
        self.cluster.skep("key", "rotate")
        wait_for(lambda: all(row.get("chunks_old_key") for row in self.places("scheduler")), "the status counts the chunks of the first key")
        self.assertIn(b"still here", self.cluster.call("rotated"))
        self.assertIn(1, keys())
        self.cluster.skep("key", "reencrypt")
        wait_for(lambda: keys() == {3}, "only the new key is in use")
        wait_for(lambda: [row.get("chunks_old_key") for row in self.places("scheduler")] == [0] * 3, "the status says so")
        self.assertIn(b"still here", self.cluster.call("rotated"))


class WithoutKey(MarkerCase):
    ENCRYPTED = False

    def test_the_search_finds_every_marker_until_a_key_is_added(self):
        cluster, marks = self.cluster, markers.make(*KINDS)
        scheduler = os.path.join(cluster.data, "s1", "data")
        chunks = os.path.join(scheduler, "chunks")
        self.assertIn("seal.cluster_key", wait_for(lambda: self.alerts().get("no_cluster_key"), "the alert"))
        self.assertEqual({row["state"] for row in cluster.rows("key", "status")}, {"unencrypted"})

        self.use("plain", marks)
        self.assertEqual(set(markers.find(marks, cluster.data)), set(KINDS))
        self.assertEqual(set(markers.find(marks, chunks)), {"code", "image"})
        self.assertLessEqual({"code", "image", "env", "input"}, set(markers.find(marks, self.backup("plain"))))
        self.end_call()

        cluster.skep("setting", "set", "seal.required", "yes")
        refused = markers.make("code")
        phi = {"runtime": "python", "handler": "main.py:handle", "data_class": "phi"}
        code = {"main.py": f"def handle(p):\n    return '{refused['code']}'\n"}
        deployed = cluster.deploy_files("patients", code, check=False, **phi)
        self.assertEqual(deployed.returncode, DENIED)
        self.assertRegex(deployed.stderr.decode(), "seal.required.*the cluster has no key")
        self.assertEqual(markers.find(refused, scheduler), {}, "refused code is not stored")

        digests = {"".join(path.split("/")[-2:]) for path in glob.glob(f"{chunks}/??/*")}
        cluster.kill("s1")
        cluster.add_cluster_key("s1")
        cluster.restart("s1")
        cluster.elected()
        wait_for(lambda: [row["encrypted"] for row in self.places("scheduler")] == [True], "all chunks are converted")
        self.assertEqual(self.places("scheduler")[0]["chunks"], len(digests))
        self.assertEqual(markers.find(marks, chunks), {})
        self.assertEqual([p for p in glob.glob(f"{chunks}/??/*") if "".join(p.split("/")[-2:])[:64] in digests], [])
        self.assertEqual(markers.find(marks, self.backup("encrypted")), {})
        self.assertNotIn("no_cluster_key", self.alerts())
        cluster.deploy_files("patients", code, **phi)
        self.assertIn(refused["code"], cluster.call("patients").decode())
