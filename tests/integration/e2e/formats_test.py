"""The data directories that earlier versions stored (version_N.tar.xz) open whole in this build."""

import json
import os
import re
import shutil
import tarfile
import tempfile
import unittest

from cluster import BIN, DONE, FAILED, free_ports, run, spawn, wait_for

VERSIONS = os.environ.get("SKEP_VERSIONS", "")
BEFORE, NEXT = os.path.join(VERSIONS, "before"), os.path.join(VERSIONS, "next")
with open(os.path.join(os.path.dirname(__file__), "../../../proto/version.h"), encoding="utf-8") as header:
    LATEST = int(re.findall(r"VERSION_LATEST = (\d+)", header.read())[0])
PLACEMENT = ("gpu_share_millis", "prefer", "spread", "anti_affinity", "priority")  # what `function show` tells of version 4


class Files(unittest.TestCase):
    """The data folder of a cluster's only scheduler, with a state snapshot and a log behind it, as an earlier build kept it. Its clock was
    in 2090, so that the results in it do not expire."""

    VERSION, CLUSTER, SEAL = 0, "", ""
    FUNCTIONS, SETTINGS, SCHEDULES = ("greet",), (), ("0 0 1 1 *",)
    STATES = ("done", "done", "done", "delayed")

    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="skep-e2e.")
        self.addCleanup(shutil.rmtree, self.folder)
        self.environ = {**os.environ, "SKEP_CONTEXTS": os.path.join(self.folder, "contexts.yaml")}
        with tarfile.open(os.path.join(os.path.dirname(os.path.abspath(__file__)), f"version_{self.VERSION}.tar.xz")) as tar:
            tar.extractall(self.folder)
        address = self.address = f"127.0.0.1:{free_ports(1)[0]}"
        for args in (("init",), ("issue", "scheduler", "s1", "--out", "s1"), ("issue", "user", "dev", "--out", "user")):
            self.skep("ca", *args, "--cluster", self.CLUSTER, "--dir", "ca")
        self.write("scheduler.yaml", f"""{{cluster: {self.CLUSTER}, id: s1, {self.SEAL.replace("FOLDER", self.folder)} listen: "{address}", data: {self.folder}/data,
            ca: {self.folder}/s1/ca.crt, cert: {self.folder}/s1/cert.pem, key: {self.folder}/s1/key.pem,
            raft: {{free_min: 0B, ballast: 0B}}, peers: [{{id: s1, address: "{address}"}}]}}""")
        self.write("contexts.yaml", f"""{{current: old, contexts: [{{name: old, schedulers: ["{address}"],
            ca: {self.folder}/user/ca.crt, cert: {self.folder}/user/cert.pem, key: {self.folder}/user/key.pem}}]}}""")

    def write(self, name, text):
        with open(os.path.join(self.folder, name), "w", encoding="utf-8", opener=lambda p, f: os.open(p, f, 0o600)) as f:
            f.write(text)

    def skep(self, *args, programs=BIN):
        done = run([os.path.join(programs, "skep"), *args], env=self.environ, cwd=self.folder)
        self.assertEqual(done.returncode, DONE, done.stderr)
        return done.stdout.decode()

    def rows(self, *args):
        return json.loads(self.skep(*args, "-o", "json"))

    def start(self, programs):
        with open(os.path.join(self.folder, "log"), "ab") as log:
            process = spawn([os.path.join(programs, "skep-scheduler"), "--config", os.path.join(self.folder, "scheduler.yaml")],
                            stdout=log, stderr=log, cwd=self.folder)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def serve(self, programs):
        process = self.start(programs)

        def leads():
            answer = run([os.path.join(BIN, "skep"), "cluster", "status", "-o", "json"], env=self.environ)
            return process.poll() is not None or (answer.returncode == DONE and any(r["leader"] for r in json.loads(answer.stdout)))

        wait_for(leads, "the scheduler leads")
        self.assertIsNone(process.returncode, self.log())
        return process

    def log(self):
        with open(os.path.join(self.folder, "log"), encoding="utf-8") as f:
            return f.read()

    def end(self, process):
        process.terminate()
        self.assertEqual(process.wait(60), 0, self.log())

    def is_whole(self, interval):
        jobs = self.rows("invocation", "list")
        self.assertEqual([job["state"] for job in jobs], list(self.STATES))
        self.assertEqual([self.skep("result", job["invocation"]) for job in jobs[:3]], ['"hello, one"', '"hello, two"', '"hello, three"'])
        self.assertEqual([row["name"] for row in self.rows("function", "list")], list(self.FUNCTIONS))
        self.assertEqual([row["cron"] for row in self.rows("schedule", "list")], list(self.SCHEDULES))
        settings = {row["key"]: row["value"] for row in self.rows("setting", "list") if not row["key"].startswith("backup.")}
        self.assertEqual(settings, {"tenant.dev.weight": "3", "isolation.interval": interval, **dict(self.SETTINGS)})
        # Its key still names the invocation.
        self.assertEqual(self.skep("spawn", "greet", "--data", '{"name": "one"}', "--key", "key-one").strip(), jobs[0]["invocation"])

    def version(self):
        return self.rows("cluster", "status")[0]["cluster_version"]


class FilesOfVersionOne(Files):
    """Of commit 3dd103e (0.1.0)."""

    VERSION, CLUSTER = 1, "old"

    def test_they_are_read_and_written_until_the_switch_and_read_after_it(self):
        process = self.serve(BIN)
        self.is_whole("7m")
        self.assertEqual(self.version(), 1)
        self.skep("setting", "set", "isolation.interval", "8m")
        self.end(process)
        # Back to an earlier program, which reads what this one wrote.
        process = self.serve(BEFORE)
        self.is_whole("8m")
        self.end(process)
        process = self.serve(BIN)
        self.assertEqual(self.skep("cluster", "finalize"), f"the cluster has version {LATEST} (it had 1)\n")
        self.is_whole("8m")
        self.end(process)
        process = self.serve(BIN)
        self.assertEqual(self.version(), LATEST)
        self.is_whole("8m")
        self.end(process)
        # There is no way back any more, and the earlier program says so.
        process = self.start(BEFORE)
        self.assertNotEqual(process.wait(60), 0)
        self.assertIn("a later version of Skep", self.log())
        process = self.serve(BIN)
        self.is_whole("8m")
        self.end(process)


class FilesOfVersionThree(Files):
    """Made by version_files.py. They are sealed, and one input lies beside the log."""

    VERSION, CLUSTER, SEAL = 3, "dev", 'seal: {cluster_key: "file:FOLDER/cluster.key"},'

    def test_they_are_read(self):
        for _ in range(2):
            process = self.serve(BIN)
            self.is_whole("7m")
            self.assertGreaterEqual(self.version(), self.VERSION)
            # A backup takes each payload.
            saved = os.path.join(self.folder, "saved")
            self.skep("backup", "create", saved)
            self.assertIn("payloads               1\n", self.skep("backup", "verify", saved, "--cluster-key", f"file:{self.folder}/cluster.key"))
            os.remove(saved)
            self.end(process)


class FilesOfVersionFour(FilesOfVersionThree):
    """They have the keys of placement, too."""

    VERSION = 4
    FUNCTIONS, SETTINGS = ("greet", "placed"), (("placement.policy", "best-fit"),)

    def is_whole(self, interval):
        super().is_whole(interval)
        (shown,) = self.rows("function", "show", "placed")
        self.assertEqual([shown[key] for key in PLACEMENT], [250, "zone=a", "zone", "greet", 7])


class FilesOfVersionFive(FilesOfVersionFour):
    """They have access, secrets and an audit log, too."""

    VERSION = 5
    FUNCTIONS = ("greet", "placed", "team/keeper")
    USERS = (("dev", "person", "active", "root@cluster"), ("olga", "person", "active", "owner@team"),
             ("sam", "person", "suspended", "support@team"), ("eve", "emergency", "active", ""))
    TOKENS = (("dev", "cluster"), ("ci", "team"))

    def is_whole(self, interval):
        super().is_whole(interval)
        self.assertEqual(self.rows("cluster", "status")[0]["access_mode"], "enforce")
        self.assertEqual([(row["user"], row["kind"], row["state"], row["roles"]) for row in self.rows("user", "list")], list(self.USERS))
        self.assertEqual(self.rows("role", "list")[-1]["may"], "function.read,log.read")
        self.assertEqual([(row["token"], row["scope"]) for row in self.rows("token", "list")], list(self.TOKENS))
        self.assertEqual([row["version"] for row in self.rows("secret", "list", "team/db")], [1, 2])
        with tempfile.TemporaryDirectory(dir=self.folder) as parent:
            self.skep("audit", "export", "--to", f"{parent}/export")
            self.skep("audit", "verify", f"{parent}/export", "--ca", "user/ca.crt")
        self.assertIn("access.grant", self.skep("audit", "list", "--object", "sam"))


class FilesOfVersionSix(FilesOfVersionFive):
    """They also have a backup schedule, a released output, a removed user, and API tokens of one name in two namespaces."""

    VERSION = 6
    STATES = (*FilesOfVersionFive.STATES, "done")
    SETTINGS = (*FilesOfVersionFive.SETTINGS, ("namespaces.queued", "500"))
    USERS = (*FilesOfVersionFive.USERS, ("rita", "person", "revoked", ""))
    TOKENS = (*FilesOfVersionFive.TOKENS, ("ci", "default"))

    def is_whole(self, interval):
        super().is_whole(interval)
        (schedule,) = self.rows("backup", "schedule")
        self.assertEqual((schedule["to"], schedule["keep"]), ("file:/proc/self/cwd/backups", 3))
        result = run([os.path.join(BIN, "skep"), "result", self.rows("invocation", "list")[4]["invocation"]], env=self.environ)
        self.assertEqual(result.returncode, FAILED)
        self.assertIn(b"released", result.stderr)
        self.assertIn("its name was revoked", self.skep("ca", "list"))


class FilesOfVersionSeven(FilesOfVersionSix):
    """They also have a revision that was rolled back, a rotated token, scaling overrides, a weight and quotas, the new scaling keys, a
    time zone with exceptions, node pools with a reusable token and machines, and a node's label."""

    VERSION = 7
    FUNCTIONS = (*FilesOfVersionSix.FUNCTIONS, "team/tuned")
    SCHEDULES = (*FilesOfVersionSix.SCHEDULES, "30 9 15 8 *")
    SETTINGS = (*FilesOfVersionSix.SETTINGS, ("namespace.team.weight", "4"), ("namespace.team.cpu", "8"), ("namespace.team.memory", "16Gi"),
                ("namespace.team.gpus", "2"), ("placement.reclaim_after", "1h"), ("schedulers.stop_timeout", "2m"))

    def is_whole(self, interval):
        super().is_whole(interval)
        (shown,) = self.rows("function", "show", "team/tuned")
        self.assertEqual([shown[key] for key in ("idle_setting", "warm", "scale_buffer", "effective_buffer", "effective_max")],
                         ["auto", "high", 1, 2, 7])
        self.assertEqual([row["token"] for row in self.rows("token", "list") if row.get("overlap_until_ms")], ["ci"])
        history = self.rows("function", "history", "team/tuned")
        self.assertEqual([(row["current"], row["state"], row["rolled_back"]) for row in history], [(True, "untried", False), (False, "untried", True)])
        self.assertEqual([row["state"] for row in self.rows("function", "history", "greet")], ["served"])
        self.assertEqual(self.rows("schedule", "list")[-1]["timezone"], "Africa/Casablanca")
        self.assertEqual([(row["name"], row["kind"], row["max"], row["machines"]) for row in self.rows("pool", "list")],
                         [("gpu", "managed", 4, 0), ("group", "external", 9, 2)])
        gpu = self.rows("pool", "show", "gpu")[0]
        self.assertEqual((gpu["state"], gpu["gpus"], gpu["options"]), ("paused", 2, "type=large"))
        tokens, _ = json.JSONDecoder().raw_decode(self.skep("ca", "list", "-o", "json"))  # The revocations follow as a second array.
        self.assertEqual([(row["uses"], row["uses_max"]) for row in tokens if row.get("pool") == "group"], [(2, 5)])
        self.assertIn("rack=3", self.rows("node", "show", "n1")[0]["labels"])


class FilesOfVersionEight(FilesOfVersionSeven):
    """They also have single sign-on, a private namespace, an access review, encrypted code, an image of a namespace, inventories with
    findings, and an invocation that a function spawned."""

    VERSION = 8
    IMAGES = ("team/base",)
    FUNCTIONS = (*FilesOfVersionSeven.FUNCTIONS, "team/weaver")
    STATES = (*FilesOfVersionSeven.STATES, "done", "delayed")
    SETTINGS = (*FilesOfVersionSeven.SETTINGS, ("seal.required", "yes"), ("access.review_every", "720h"), ("vuln.high", "240h"),
                ("namespace.team.images", "1Gi"))
    USERS = (FilesOfVersionSeven.USERS[0], ("olga", "person", "active", "owner@team,owner@clinic,owner@vault"), *FilesOfVersionSeven.USERS[2:],
             ("pia", "person", "active", "log-reader@clinic"), ("group.ops", "group", "active", "viewer@team"))

    def is_whole(self, interval):
        super().is_whole(interval)
        spaces = [self.rows("namespace", "show", name)[0] for name in ("clinic", "vault")]
        self.assertEqual([(row["private"], row["gvisor"]) for row in spaces], [(True, False), (False, True)])
        self.assertIn("dev gave pia the role log-reader", self.skep("audit", "list", "--action", "namespace.opened"))
        self.assertEqual([(row["user"], row["reviewed_by"]) for row in self.rows("access", "review") if row["reviewed_by"]], [("pia", "dev")])
        self.assertEqual(self.rows("sso", "show")[0]["issuer"], "https://id.example.com")
        self.assertEqual([(row["group"], row["role"], row["scope"]) for row in self.rows("sso", "groups")], [("group.ops", "viewer", "team")])
        self.assertEqual([(row["user"], row["subject"]) for row in self.rows("sso", "users")], [("pia", "id-pia")])
        parent, child = (row["invocation"] for row in self.rows("invocation", "list")[5:7])
        (shown,) = self.rows("invocation", "show", child)
        self.assertEqual((shown["parent"], shown["parent_function"]), (parent, "team/weaver"))
        self.assertEqual([row["name"] for row in self.rows("image", "list")], list(self.IMAGES))
        self.assertEqual({row["kind"] for row in self.rows("vuln", "inventory") if row["packages"]}, {"node", "image", "function"})
        findings = {row["id"]: row for row in self.rows("vuln", "list", "--all")}
        self.assertEqual({cve: (row["namespace"], row["package"], row["severity"], row["state"]) for cve, row in findings.items()},
                         {"CVE-2020-1": ("team", "shed", "high", "open"), "CVE-2020-3": ("team", "moth-ball", "low", "excepted")})
        wait_for(lambda: [row["encrypted"] for row in self.rows("key", "status") if row["kind"] == "scheduler"] == [True], "the code is encrypted")


class FilesOfVersionNine(FilesOfVersionEight):
    """They also have a web function, a domain, a function with batches and an unfinished upload."""

    VERSION = 9
    FUNCTIONS = (*FilesOfVersionEight.FUNCTIONS, "team/zine", "team/zoom", "team/model", "team/zulu")

    def is_whole(self, interval):
        super().is_whole(interval)
        self.assertLessEqual({"web_paths": "/zine", "web_idle_ms": 120000, "public": False}.items(), self.rows("function", "show", "team/zine")[0].items())
        self.assertIn("http.server", self.rows("function", "show", "team/zulu")[0]["server"])
        self.assertEqual([(row["name"], row["namespace"]) for row in self.rows("domain", "list")], [("zine.example.org", "team")])
        keys = {"python": "python3", "arguments": "named", "batch_max": 4, "batch_wait_ms": 5, "tmp_exec": True, "interfaces": True}
        self.assertLessEqual(keys.items(), self.rows("function", "show", "team/zoom")[0].items())
        self.assertEqual([row["used"] for row in self.rows("namespace", "usage", "default") if row["resource"] == "uploads"], [1])
        model = self.rows("function", "show", "team/model")[0]
        self.assertEqual((model["volumes"], model["disk_bytes"], model["egress"]), ("/models (cache weights, 1Gi)", 1 << 30, "internet"))


class FilesOfVersionTen(FilesOfVersionNine):
    """They also have a held and an aborted canary release, a restart, who made these changes, trace contexts, and the record of an attempt."""

    VERSION = 10
    FUNCTIONS = (*FilesOfVersionNine.FUNCTIONS, "tried", "undone")
    STATES = (*FilesOfVersionNine.STATES, "done", "delayed")

    def is_whole(self, interval):
        super().is_whole(interval)
        tried, undone = self.rows("release", "status")[:2]
        self.assertEqual((tried["steps"], tried["step"], tried["hold"], tried["by"]), ("0%,25%", 2, True, "user/dev"))
        self.assertIn((tried["state"], tried["cause"]), (("held", ""), ("rolled_back", "capacity")))  # No node runs here.
        self.assertEqual((undone["state"], undone["cause"], undone["calls"] + undone["old_calls"]), ("rolled_back", "user", 1))
        self.assertGreater(self.rows("function", "show", "undone")[0]["restarted_ms"], undone["moved_ms"])
        self.assertEqual([(row["action"], row["by"]) for row in self.rows("function", "changes", "undone")],
                         [(action, "user/dev") for action in ("restart", "abort", "deploy", "deploy")])
        done, delayed = self.rows("invocation", "list")[7:9]
        self.assertEqual((done["trace_id"], delayed["trace_id"]), ("7" * 32, "7" * 32))
        self.assertEqual([(row["state"], row["node"]) for row in self.rows("invocation", "attempts", done["invocation"])], [("done", "n1")])


class FilesOfVersionEleven(FilesOfVersionTen):
    """They also have the functions' domain, and a data key that has re-encrypted the chunks."""

    VERSION = 11
    SETTINGS = (*FilesOfVersionTen.SETTINGS, ("functions.domain", "fn.example.org"))


class FilesOfVersionTwelve(FilesOfVersionEleven):
    """They also have a server with a readiness path, affinity, connections and a grace period for its streams."""

    VERSION = 12
    FUNCTIONS = (*FilesOfVersionEleven.FUNCTIONS, "web")

    def is_whole(self, interval):
        super().is_whole(interval)
        (row,) = self.rows("function", "show", "web")
        self.assertEqual([row[key] for key in ("web_ready", "web_affinity", "web_connections", "stream_grace_ms")], ["/index.html", True, 900, 45000])


class FilesOfVersionThirteen(FilesOfVersionTwelve):
    """They also have an application of two functions, which was deployed twice."""

    VERSION = 13
    FUNCTIONS = (*FilesOfVersionTwelve.FUNCTIONS, "yarn", "yard")

    def is_whole(self, interval):
        super().is_whole(interval)
        self.assertEqual(self.rows("function", "show", "yard")[0]["deployed_with"], "yarn")
        self.assertEqual([(row["state"], row["steps"]) for row in self.rows("release", "status")[2:]], [("promoted", "")] * 2)


class FilesOfVersionFourteen(FilesOfVersionThirteen):
    """They also have a pool's template."""

    VERSION = 14
    SETTINGS = (*FilesOfVersionThirteen.SETTINGS, ("pools.replace_before", "2027-01-31T08:30:00Z"))

    def is_whole(self, interval):
        super().is_whole(interval)
        (group,) = self.rows("pool", "show", "group")
        self.assertEqual((group["cpu_millis"], group["disk_bytes"]), (3000, 100 << 20))


class FilesOfVersionFifteen(FilesOfVersionFourteen):
    """They also have a function's binding, a personal token, and the list of users' certificates."""

    VERSION = 15
    FUNCTIONS = (*FilesOfVersionFourteen.FUNCTIONS, "zebra")
    USERS = (*FilesOfVersionFourteen.USERS, ("function.zebra", "function", "active", "invoker@team/later"))

    def is_whole(self, interval):
        super().is_whole(interval)
        self.assertIn("function.zebra", [row["user"] for row in self.rows("access", "who", "function.call", "team/later")])
        self.assertIn("dev", [row["user"] for row in self.rows("ca", "list", "certificates")])


class FilesOfVersionSixteen(FilesOfVersionFifteen):
    """The function's binding also names its revision, calls.offline_for is set, and a dead letter has its last lines."""

    VERSION = 16
    SETTINGS = (*FilesOfVersionFifteen.SETTINGS, ("calls.offline_for", "20m"), ("namespaces.logs", "node"))
    FUNCTIONS = (*FilesOfVersionFifteen.FUNCTIONS, "zero")
    STATES = (*FilesOfVersionFifteen.STATES, "dead")

    def is_whole(self, interval):
        super().is_whole(interval)
        self.assertIn("last words", self.skep("logs", self.rows("invocation", "list")[self.STATES.index("dead")]["invocation"]))


class FilesOfVersionSeventeen(FilesOfVersionSixteen):
    """They also have a shared volume, the term of an attempt's lease, and a layer with its build key."""

    VERSION = 17
    IMAGES = (*FilesOfVersionSixteen.IMAGES, "default/packages.python")
    SETTINGS = (*FilesOfVersionSixteen.SETTINGS, ("volumes.shared", "/mnt/skep"))
    FUNCTIONS = (*FilesOfVersionSixteen.FUNCTIONS, "zone")
    STATES = (*FilesOfVersionSixteen.STATES, "done")

    def is_whole(self, interval):
        super().is_whole(interval)
        (zone,) = self.rows("function", "show", "zone")
        self.assertRegex(zone["layers"], "packages.python@sha256")
        self.assertRegex(zone["volumes"], "/data.*shared.data")


class FilesOfVersionEighteen(FilesOfVersionSeventeen):
    """They also have a function with sandboxes and terminals, and a hold that has ended."""

    VERSION = 18
    FUNCTIONS = (*FilesOfVersionSeventeen.FUNCTIONS, "zoo")
    STATES = (*FilesOfVersionSeventeen.STATES, "canceled")

    def is_whole(self, interval):
        super().is_whole(interval)
        (zoo,) = self.rows("function", "show", "zoo")
        self.assertEqual((zoo["sandbox_max"], zoo["sandbox_idle_ms"], zoo["terminal"]), (3, 60000, True))
        self.assertEqual([row["sandbox"] for row in self.rows("invocation", "list", "zoo")], ["exec"])


class FilesOfVersionNineteen(FilesOfVersionEighteen):
    """They also have builders, and a layer that the cluster has built."""

    VERSION = 19
    FUNCTIONS = (*FilesOfVersionEighteen.FUNCTIONS, "skep.deploy", "skep.build", "skep.install")
    STATES = (*FilesOfVersionEighteen.STATES, "canceled", "canceled", "canceled")
    SETTINGS = (*FilesOfVersionEighteen.SETTINGS, ("builder.disk", "256Mi"), ("builder.env.PIP_RETRIES", "1"))

    def is_whole(self, interval):
        super().is_whole(interval)
        self.assertIn("yes", [row["built_in_cluster"] for row in self.rows("image", "list")])
        self.assertEqual([row["sandbox"] for row in self.rows("invocation", "list", "skep.install")], ["exec"])


class FilesOfVersionTwenty(FilesOfVersionNineteen):
    """Of release 0.2.0. They also have its manifest keys, a built image, a saved sandbox, a temporary function, a run's scheduled time, a
    function's port, a gateway, a webhook, a month's usage and a failed exercise."""

    VERSION = 20
    FUNCTIONS = ("page", *FilesOfVersionNineteen.FUNCTIONS, "zinc", "zipper", "zest")
    IMAGES = (*FilesOfVersionNineteen.IMAGES, "default/packages.files", "default/packages.files", "owned", "default/packages.step")
    STATES = (*FilesOfVersionNineteen.STATES, "dead", "canceled", "canceled", "delayed")
    SETTINGS = (*FilesOfVersionNineteen.SETTINGS, ("namespace.vault.nodes", "pool/gpu"))
    USERS = (("dev", "person", "active", "root@cluster,owner@exercises"), *FilesOfVersionNineteen.USERS[1:])
    # These differ in each run of version_files.py.
    USAGE, FAILED_MS, SCHEDULED_MS = {"cpu_reserved_ms": 85, "memory_reserved_mib_seconds": 219}, 3817302806104, 3817302787000

    def shows(self, command, **fields):
        """One row of the command's output has these fields."""
        self.assertIn(fields, [{name: row.get(name) for name in fields} for row in self.rows(*command.split())], command)

    def is_whole(self, interval):
        super().is_whole(interval)
        self.shows("function show zinc", application="metals", cpu_millis=100, cpu_limit_millis=2000, memory_bytes=64 << 20, memory_limit_bytes=1 << 30,
                   packages_models="./tuned", packages_isolated=True, secrets="*=settings", sandbox_invokers="no", egress_optional=True,
                   volumes="/cache (cache customers, 16Mi, subdirectory: required)")
        self.shows("function show zipper", root="writable", code="/opt/code", build_from="owned", build_steps=1, memory_limit_bytes=4 << 30)
        self.shows("function show zest", lease="trial", lease_detached=True)
        self.shows("image show owned", keeps_owners=True, uid=33, gid=44, workdir="/srv")
        self.shows("image list", kind="step", depth=2, used_by="zipper")
        self.shows("saved list", name="draft", owner="token.dev", function="zinc", incomplete=False)
        self.shows("webhook list", name="alerts", set_by="user/dev")
        self.shows("gateway list", name="w1")
        self.shows("usage --by function --month 2090-12", function="zone", calls=1, **self.USAGE)
        self.shows("exercise list", name="slow-calls", verdict="failed", failing="the platform", failed_ms=self.FAILED_MS)
        scheduled = self.rows("invocation", "list")[len(FilesOfVersionNineteen.STATES)]["invocation"]
        self.shows(f"invocation show {scheduled}", schedule="yearly", scheduled_ms=self.SCHEDULED_MS)
        self.assertNotIn("the saved statistics are left out", self.log())

    def start_gateway(self):
        """Returns its URL. A function's URL has a port only while a gateway is connected, without a domain or single sign-on."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        self.skep("sso", "unset", "--yes")
        self.skep("setting", "set", "functions.domain", "")
        self.skep("ca", "issue", "web", "w1", "--out", "w1", "--cluster", self.CLUSTER, "--dir", "ca")
        self.write("web.yaml", f"""{{cluster: {self.CLUSTER}, name: w1, schedulers: ["{self.address}"], data: {self.folder}/w1, relay: yes,
            ca: {self.folder}/w1/ca.crt, cert: {self.folder}/w1/cert.pem, key: {self.folder}/w1/key.pem, http: {{listen: "{address}"}}}}""")
        gateway = self.enterContext(spawn([os.path.join(BIN, "skep-web"), "--config", os.path.join(self.folder, "web.yaml")]))
        self.addCleanup(gateway.kill)
        return f"https://{address}"

    def url_of(self, function):
        return wait_for(lambda: self.rows("function", "show", function)[0].get("url"), "a URL")

    def test_a_web_function_keeps_its_port(self):
        """A new assignment would begin at 8501."""
        process = self.serve(BIN)
        self.start_gateway()
        self.assertRegex(self.url_of("page"), ":8700/$")
        self.end(process)


class FilesOfVersionTwentyOne(FilesOfVersionTwenty):
    """Of release 0.3.0. They also have its manifest keys and settings, layers that their lists name, invited users, sandboxes with labels, a save
    that expires, the hours and logs of a deleted pool, a finished run's port, and a backup without images. A forgotten invocation is absent."""

    VERSION = 21
    FUNCTIONS = (*FilesOfVersionTwenty.FUNCTIONS, "zenith", "zeppelin", "zodiac", "zigzag")
    IMAGES = (*FilesOfVersionTwenty.IMAGES, "stand-in", "default/packages.step")
    STATES = (*FilesOfVersionTwenty.STATES, "canceled", "canceled", "done", "canceled", "canceled", "delayed")
    SETTINGS = (*FilesOfVersionTwenty.SETTINGS, ("gateway.w2.names", "w2.example.org"), ("volumes.size", "1Gi"), ("cluster.architecture", "x86-64"))
    USERS = (*FilesOfVersionTwenty.USERS, ("ann", "person", "active", "invoker@team"), ("ida", "person", "active", "invoker@team"))
    TOKENS = (*FilesOfVersionTwenty.TOKENS, ("ann", "team"), ("bob", "team"), ("ida", "team"))
    USAGE, FAILED_MS, SCHEDULED_MS = {"cpu_reserved_ms": 400, "memory_reserved_mib_seconds": 1025}, 3817490447555, 3817490416000

    def is_whole(self, interval):
        wait_for(lambda: not self.rows("sandbox", "list"), "the new leader ends the sandbox that has no instance", 90)
        super().is_whole(interval)
        self.shows("function show zenith", before_snapshot="echo sleep", after_restore="echo wake", web_port=8871, web_metrics="/metrics",
                   ignore_errors=True, sized_by_gpus="memory,cpu")
        self.shows("function show zeppelin", runtime="command", build_context="parts", volumes="/etc/zeppelin (cache settings, 16Mi)", interfaces=True)
        self.shows("image list", step="skep.yaml:7: RUN install", used_by="zeppelin")
        self.shows("user list", user="ann", invited_by="dev")
        self.assertEqual([bool(self.rows("access", "list", name)[0]["until_ms"]) for name in ("ann", "ida")], [False, True])
        (week,) = [row for row in self.rows("saved", "list") if row["name"] == "week"]
        self.assertEqual(week["expires_ms"] - week["saved_ms"], 7 * 24 * 3600 * 1000)
        self.shows("usage --by pool --month 2090-12", pool="night", deleted=True, machine_ms=16582)
        self.assertIn("last night", self.skep("logs", "zodiac"))

    def test_a_sandbox_keeps_its_labels_or_its_exit_code(self):
        process = self.serve(BIN)
        self.shows("sandbox list", state="waiting", application="agents", name="second", tags="run=3", ports="8000,8080")
        token = self.skep("token", "create", "reader", "--role", "payload-reader", "--in", "default").strip()
        url = self.start_gateway()
        self.url_of("page")
        ended = self.rows("invocation", "list", "zinc")[-1]["invocation"]
        answer = run(["curl", "-fsS", "--noproxy", "*", "--cacert", f"{self.folder}/w1/ca.crt", "--oauth2-bearer", token,
                      f"{url}/api/v1/invocations/{ended}/sandbox"])
        self.assertEqual(answer.returncode, DONE, answer.stderr)
        self.assertLessEqual({"ended_by": "exit", "exit_code": 7}.items(), json.loads(answer.stdout).items())
        self.end(process)

    def test_the_next_run_gets_the_port_of_the_finished_run(self):
        """Any other function would get 8702."""
        process = self.serve(BIN)
        self.skep("setting", "set", "functions.ports", "8700-8799")
        os.mkdir(os.path.join(self.folder, "rerun"))
        self.write("rerun/skep.yaml", "name: rerun\nserver: [cat]\n")
        self.start_gateway()
        self.skep("deploy", "rerun", "--at-once", "--lease", "rerun")
        self.assertRegex(self.url_of("rerun"), ":8701/$")
        self.end(process)

    def test_the_same_weights_get_the_stored_layers(self):
        def layers(function):
            return set(re.findall(r"sha256:\w+", self.rows("function", "show", function)[0]["layers"]))

        process = self.serve(BIN)
        self.environ["XDG_CACHE_HOME"] = os.path.join(self.folder, "cache")
        os.makedirs(os.path.join(self.folder, "twin/tuned"))
        self.write("twin/tuned/weights", "1 2 3")
        self.write("twin/skep.yaml", "name: twin\ncommand: [cat]\npackages: {models: [./tuned]}\n")
        self.skep("deploy", "twin", "--at-once", "--rebuild")
        self.assertEqual((len(layers("twin")), layers("twin")), (2, layers("zinc")))
        self.end(process)

    def test_the_backup_without_images_is_read(self):
        summary = self.rows("backup", "verify", "backup", "--cluster-key", f"file:{self.folder}/cluster.key", "--ca", "backup-ca.crt")
        self.assertEqual(summary["functions"], len(self.FUNCTIONS))
        self.assertIn("stand-in", summary["incomplete"])
