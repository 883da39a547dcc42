"""Shared volumes on the directory of skep dev, `skep volume`, and the lease of an attempt that writes to one."""

import json
import os
import pathlib
import runpy
import signal
import subprocess

from cluster import DENIED, FAILED, USAGE, ClusterCase, wait_for
from volumes_test import RUN

# Appends its attempt and node until the file `stop` exists.
WRITER = """
import os, subprocess, time
def handle(name, context):
    line = f"{context.attempt} {os.environ['SKEP_NODE']}"
    child = subprocess.Popen(["sh", "-c", f"until test -e /v/{name}.stop; do echo {line} >>/v/{name}; sleep 0.1; done"])
    while child.poll() is None:
        with open(f"/v/{name}", "a") as log:
            log.write(line + "\\n")
        time.sleep(0.1)
    return context.attempt
"""


class SharedCase(ClusterCase):
    @classmethod
    def prepare(cls):
        cls.root = pathlib.Path(cls.cluster.data, "shared-volumes").resolve()

    def mounts(self, name, volume="{shared: data}", node="n1", **more):
        self.cluster.deploy_python(name, RUN, volumes=f"{{/v: {volume}}}", placement=f"{{require: {{node: {node}}}}}", **more)

    def do(self, name, code):
        return json.loads(self.cluster.call(name, json.dumps({"code": code})))["r"]

    def state(self, node):
        return self.cluster.rows("node", "show", node)[0].get("shared_volumes", "")

    def writer(self, function, **settings):
        """Returns the invocation, its node, and its file."""
        self.cluster.deploy_python(function, WRITER, volumes="{/v: {shared: logs}}", timeout="5m", **settings)
        invocation = self.cluster.skep("spawn", function, "--data", json.dumps(function)).stdout.decode().split()[0]
        log = wait_for(lambda: next(self.root.glob(f"default.*/logs/{function}"), None), "the first attempt")
        return invocation, wait_for(lambda: log.read_text().split(), "its first line")[1], log

    def ends_with(self, invocation, log, attempt):
        log.with_suffix(".stop").touch()
        self.assertEqual(json.loads(self.cluster.skep("result", invocation, "--wait").stdout), attempt)

    def retry_follows_the_lease(self, function, **settings):
        invocation, node, log = self.writer(function, **settings)
        os.kill(self.cluster.pid(node), signal.SIGSTOP)
        try:
            wait_for(lambda: self.cluster.nodes()[node]["state"] == "suspect", "the node is silent")
            self.cluster.skep("namespace", "create", f"beside-{function}")  # The wait counts from the last commit, and must outlast the silence.
            wait_for(lambda: b"may still write to shared storage" in self.cluster.skep("why", invocation).stdout, "the reason", deadline=60)
            wait_for(lambda: log.read_text().count("\n2 ") >= 10, "the retry", deadline=90)
        finally:
            os.kill(self.cluster.pid(node), signal.SIGCONT)
        wait_for(lambda: self.cluster.nodes()[node]["state"] == "ready" and node not in [i["node"] for i in self.cluster.ps(function)], "the old attempt ends")
        self.ends_with(invocation, log, 2)
        attempts = [line.split()[0] for line in log.read_text().splitlines()]
        self.assertEqual(attempts, sorted(attempts))


class Volumes(SharedCase):
    def test_a_job_of_an_earlier_revision_keeps_its_volume(self) -> None:
        self.cluster.deploy_python("moves", WRITER, volumes="{/v: {shared: former}}", timeout="5m")
        invocation = self.cluster.skep("spawn", "moves", "--data", '"log"').stdout.decode().split()[0]
        log = wait_for(lambda: next(self.root.glob("default.*/former/log"), None), "the job writes")
        self.cluster.deploy_python("moves", RUN)
        self.fails(FAILED, "volume", "delete", "former", "--yes", says="used by moves; an earlier revision still")
        self.ends_with(invocation, log, 1)
        wait_for(lambda: self.cluster.skep("volume", "delete", "former", "--yes", check=False).returncode == 0, "the volume is unused")

    def test_functions_of_a_namespace_share_files_and_others_do_not(self):
        self.cluster.skep("namespace", "create", "shop")
        self.mounts("put")
        self.mounts("get", "{shared: data, write: no}", "n2")
        self.mounts("shop/f")
        self.do("put", "put('/v/f', '42'); os.symlink('..', '/v/up')")
        self.assertEqual(self.do("get", "r = get('/v/f')"), "42")
        self.assertEqual(self.do("get", "put('/v/f', '')"), "EROFS")
        self.assertEqual(self.do("shop/f", "r = os.listdir('/v'); put('/v/old', '')"), [])
        self.fails(FAILED, "volume", "delete", "data", "--yes", says="the volume data is used by .*put, get")

        self.mounts("shop/all", "{shared: '*'}")
        self.fails(FAILED, "volume", "delete", "shop/any", "--yes", says="used by shop/all; shared: '.' mounts every volume")
        self.do("shop/all", f"os.symlink('../{next(self.root.glob('default.*')).name}/data', '/v/link')")
        self.mounts("shop/link", "{shared: link}")
        self.fails(FAILED, "call", "shop/link", "--data", "{}", says="symbolic links")

        for name in ("f", "all", "link"):
            self.cluster.skep("function", "delete", f"shop/{name}", "--yes")
        wait_for(lambda: self.cluster.skep("namespace", "delete", "shop", "--yes", check=False).returncode == 0, "the namespace is deleted")
        wait_for(lambda: self.cluster.skep("namespace", "create", "shop", check=False).returncode == 0, "its name is free")
        self.assertEqual(self.cluster.rows("volume", "list", "--in", "shop"), [])

    def test_files_are_copied_in_and_out(self):
        source, target = pathlib.Path(self.cluster.folder, "source"), pathlib.Path(self.cluster.folder, "target")
        files = {"large": os.urandom(7 << 20), "whole pieces": os.urandom(3 << 20), "é/empty": b""}
        (source / "é").mkdir(parents=True)
        for name, data in files.items():
            (source / name).write_bytes(data)
        (source / "large").chmod(0o755)
        (source / "é/link").symlink_to("../large")
        files["é/link"] = files["large"]
        self.assertEqual(self.cluster.rows("volume", "put", "files", source, "/in/"), [{"path": "files/in/source", "files": 4, "bytes": 10 << 20}])
        self.cluster.skep("volume", "put", "files", "-", "/typed", input=b"text")
        self.assertEqual([(row["name"], row["type"], row["bytes"]) for row in self.cluster.rows("volume", "ls", "files")],
                         [("in", "directory", 0), ("typed", "file", 4)])
        self.cluster.skep("volume", "get", "default/files", "/in/source", target)
        self.assertTrue({name: (target / name).read_bytes() for name in files} == files)
        self.assertEqual([os.access(target / name, os.X_OK) for name in files], [True, False, False, True])
        self.assertEqual(self.cluster.skep("volume", "get", "files", "typed", "-").stdout, b"text")
        self.fails(FAILED, "volume", "get", "files", "/missing", target, says="files/missing: No such file")
        self.fails(USAGE, "volume", "ls", "files", "../data", says=r"cannot contain \.\.")
        self.mounts("links", "{shared: links}")
        self.do("links", "put('/v/z', 'z'); os.symlink('z', '/v/inside'); os.symlink('../files', '/v/out'); put(b'/v/caf\\xe9', '')")
        for words in (("delete", "links", "/out/typed", "--yes"), ("put", "links", source / "large", "/out/"), ("get", "links", "/out/typed", "-")):
            self.fails(FAILED, "volume", *words, says="leads out of the volume")
        self.fails(FAILED, "volume", "get", "links", "/", target, says="(?s)not valid UTF-8.*links/out is left out.*copied 2 files, and left out 2")
        self.assertEqual((target / "inside").read_text(), "z")
        self.fails(USAGE, "volume", "delete", "files", "", "--yes", says="leave it out")
        self.fails(USAGE, "volume", "delete", "files")
        self.cluster.skep("volume", "delete", "files", "--yes")
        self.assertNotIn("files", [row["name"] for row in self.cluster.rows("volume", "list")])
        self.assertEqual([row["name"] for row in self.cluster.rows("function", "list") if "skep-vol" in row["name"]], [])

        token = self.cluster.skep("ca", "token", "--role", "user", "--name", "ivy", "--grant", "invoker@default").stdout
        self.cluster.skep("join", "--token-file", "-", "--name", "ivy", "--context", "ivy", input=token)
        self.cluster.skep("context", "use", "dev")
        self.fails(DENIED, "volume", "list", "--context", "ivy", says="function.deploy")

    def test_a_repeated_batch_leaves_each_file_its_own_content(self) -> None:
        tool = runpy.run_path(str(pathlib.Path(__file__).resolve().parents[3] / "cli/volume/programs/volume_tool.py"))
        folder = pathlib.Path(self.cluster.folder, "repeated")
        for name, data in (("a", b"small"), ("b", b"too"), ("c", b"the first piece of a large file")) * 2:
            tool["write"](str(folder / name), {"upload": "1", "offset": 0, "last": name != "c", "executable": False}, data)
        self.assertEqual([(folder / name).read_bytes() for name in "ab"], [b"small", b"too"])

    def test_small_files_share_their_calls(self) -> None:
        def calls() -> int:
            return int(self.cluster.metric("skep_calls_received_total"))

        source, target = pathlib.Path(self.cluster.folder, "many"), pathlib.Path(self.cluster.folder, "many again")
        files = {f"{n % 40}/{n}": os.urandom(1 << 20 if n < 8 else n % 9) for n in range(160)}
        for name, data in files.items():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            (source / name).write_bytes(data)
        before = calls()
        self.assertEqual(self.cluster.rows("volume", "put", "many", source, "/")[0]["files"], len(files))
        self.cluster.skep("volume", "get", "many", "/many", target)
        self.assertIn(calls() - before, range(2, 20))
        self.assertTrue({str(path.relative_to(target)): path.read_bytes() for path in target.glob("*/*")} == files)
        (stored,) = self.root.glob("default.*/many/many")
        self.cluster.skep("volume", "delete", "many", "/many/7/47", "--yes")
        self.cluster.skep("volume", "put", "many", "-", "/many/7/47/in the way", input=b"")
        self.fails(FAILED, "volume", "put", "many", source, "/", says="many/many/7/47: Is a directory")
        self.assertEqual(list(stored.glob("*/.skep-partial*")), [])

    def test_the_audit_log_names_who_used_a_volume(self) -> None:
        cluster = self.cluster
        cluster.skep("namespace", "create", "clinic")
        cluster.skep("volume", "put", "clinic/patients", "-", "/list", input=b"row")
        cluster.skep("volume", "get", "clinic/patients", "/list", "-")
        self.fails(FAILED, "volume", "ls", "clinic/typo", says="typo: No such file")
        self.fails(FAILED, "volume", "put", "clinic/typo", self.root / "missing", says="No such file")
        self.assertEqual([path.name for path in self.root.glob("clinic.*/*")], ["patients"])
        cluster.skep("volume", "delete", "clinic/patients", "--yes")
        mounts = cluster.rows("audit", "list", "--in", "clinic", "--object", "patients", "--action", "volume")
        self.assertEqual([(row["object"], row["detail"].split(" ", 1)[1]) for row in mounts],
                         [("clinic/patients", "access=write command=put"), ("clinic/patients", "access=read command=get"),
                          ("clinic/*", "access=write command=delete volume=patients")])

        cluster.skep("secret", "set", "clinic/db", "--file", "-", input=b"value")
        self.mounts("clinic/f", "{shared: patients}", secrets="[db]", schedules="[{name: yearly, cron: '0 0 29 2 *'}]")
        cluster.skep("exec", "clinic/f", "--", "true", input=b"")
        cluster.skep("schedule", "run", "clinic/f")
        for name, actions in (("db", ["secret.set", "function.deploy", "sandbox.create"]), ("yearly", ["function.deploy", "schedule.run"])):
            self.assertEqual([row["action"] for row in cluster.rows("audit", "list", "--in", "clinic", "--object", name)], actions)
        evidence = pathlib.Path(cluster.folder, "evidence")
        cluster.skep("evidence", "export", "--to", evidence)
        reads = [json.loads(line) for line in (evidence / "data-reads.jsonl").read_text().splitlines() if "in=clinic/f " in line]
        self.assertEqual([row["action"] for row in reads if row["serial"] and row["address"]], ["volume.mount", "sandbox.create", "volume.mount"])

    def test_commands_deploy_their_functions_around_reserved_nodes(self):
        def tested(*options):
            return {row["nodes"] for row in self.cluster.rows("volume", "check", *options) if row["test"] != "mount"}

        self.cluster.skep("namespace", "create", "apart")
        for key, value in ("namespace.apart.nodes", "n1"), ("namespace.apart.confined", "yes"):
            self.cluster.skep("setting", "set", key, value)
            self.addCleanup(self.cluster.skep, "setting", "set", key, "")
        self.assertEqual((tested(), tested("--in", "apart")), ({"n2, n2"}, {"n1, n1"}))
        self.cluster.skep("setting", "set", "namespace.apart.nodes", "n1,n2")
        self.fails(FAILED, "volume", "check", says="reservations leave the namespace default no ready node")

    def alerts(self, kind):
        return [row["text"] for row in self.cluster.rows("alerts", check=False) if row["kind"] == kind]

    def bound_set(self, mib):
        self.cluster.skep("setting", "set", "volumes.size", f"{mib}Mi")
        wait_for(lambda: all(self.cluster.rows("node", "show", node)[0].get("shared_volumes_bytes") == mib << 20 for node in ("n1", "n2")), "the bound")

    def test_full_volumes_are_named_listed_and_deleted(self):
        for space in "greedy", "new":
            self.cluster.skep("namespace", "create", space)
        self.mounts("greedy/f", "{shared: weights}")
        self.addCleanup(self.cluster.skep, "setting", "set", "volumes.size", "")
        self.bound_set(64)
        self.assertEqual(self.alerts("volumes_unbounded"), [])
        self.assertEqual(self.do("greedy/f", "put('/v/kept', 'yes'); fill('/v/large', 100)"), "ENOSPC")
        self.assertEqual(self.do("greedy/f", "for n in range(10000): os.mkdir(f'/v/{n}')"), "ENOSPC")
        self.assertRegex(wait_for(lambda: self.alerts("volumes_full"), "the alert", deadline=60)[0], "raise the setting volumes.size.*greedy/weights$")
        self.assertEqual([row["name"] for row in self.cluster.rows("volume", "list", "--in", "greedy")], ["weights"])
        self.assertEqual(self.cluster.rows("volume", "list", "--in", "new"), [])
        self.cluster.skep("volume", "delete", "greedy/weights", "/large", "--yes")

        subprocess.run(["umount", "--lazy", self.root], check=True)
        self.bound_set(200)
        self.assertEqual(self.do("greedy/f", "fill('/v/large', 100); r = get('/v/kept')"), "yes")
        self.assertEqual([path.read_text() for path in self.root.glob("greedy.*/weights/kept")], ["yes"])
        wait_for(lambda: not self.alerts("volumes_full"), "the alert ends")

    def test_a_command_waits_for_a_node_and_says_so(self):
        for node in "n1", "n2":
            self.cluster.skep("node", "cordon", node)
            self.addCleanup(self.cluster.skep, "node", "uncordon", node)
        with self.cluster.start_skep("volume", "list", stdout=subprocess.DEVNULL, stderr=subprocess.PIPE) as command:
            self.assertRegex(command.stderr.readline(), b"waiting for a node that can serve shared volumes: .*cordon")
            self.cluster.skep("node", "uncordon", "n1")
            self.assertEqual(command.wait(60), 0)

    def test_a_root_without_the_marker_is_not_used(self):
        self.assertEqual({row["result"] for row in self.cluster.rows("volume", "check")}, {"ok"})
        self.mounts("waits")
        bare = pathlib.Path(self.cluster.folder, "bare").resolve()
        bare.mkdir()
        self.addCleanup(self.cluster.skep, "setting", "set", "volumes.shared", self.root)
        self.cluster.skep("setting", "set", "volumes.shared", "")
        self.fails(FAILED, "volume", "list", says="skep setting set volumes.shared PATH")
        self.cluster.skep("setting", "set", "volumes.shared", bare)
        wait_for(lambda: all("lacks the file .skep" in self.state(node) for node in ("n1", "n2")), "the nodes' reports")
        invocation = self.cluster.skep("spawn", "waits", "--data", """{"code": "put('/v/f', '')"}""").stdout.decode().split()[0]
        wait_for(lambda: b"lacks the file .skep" in self.cluster.skep("why", "waits").stdout, "the reason")
        said = self.fails(FAILED, "volume", "check", says=rf"echo c-\w+ > {bare}/.skep")
        (bare / ".skep").write_text("c-01M00000000000000000000000\n")
        wait_for(lambda: [a for a in self.cluster.rows("alerts", check=False) if a["kind"] == "volumes_unavailable" and "cluster's ID" in a["text"]],
                 "the alert", deadline=60)
        self.assertEqual(os.listdir(bare), [".skep"])
        (bare / ".skep").write_text(said.split("echo ")[1].split()[0])
        self.cluster.skep("result", invocation, "--wait")
        self.assertEqual(len(list(bare.glob("default.*/data/f"))), 1)
        self.assertIn(str(bare), wait_for(lambda: self.alerts("volumes_unbounded"), "the alert about a directory on the agents' disk")[0])


class Leases(SharedCase):
    def test_a_retry_begins_after_the_old_attempt_is_paused(self):
        self.retry_follows_the_lease("cell")
