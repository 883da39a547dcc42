"""The data directories that releases have stored (version_N.tar.xz) open whole in this build, the older ones by the migration."""

import json
import os
import re
import shutil
import signal
import struct
import tarfile
import tempfile
import time
import unittest
from pathlib import Path

from cluster import BIN, BROKEN, DONE, FAILED, free_ports, run, spawn, wait_for
from seal_test import FAKETIME

VERSIONS = os.environ.get("SKEP_VERSIONS", "")
FAULTY = os.path.join(VERSIONS, "faulty")  # See migration_faults.c.
with open(os.path.join(os.path.dirname(__file__), "../../../proto/version.h"), encoding="utf-8") as header:
    OLDEST, LATEST = map(int, re.findall(r"VERSION_OLDEST = (\d+), VERSION_LATEST = (\d+)", header.read())[0])
PLACEMENT = ("gpu_share_millis", "prefer", "spread", "anti_affinity", "priority")
DAY_MS = 24 * 3600 * 1000


def member_id(name):
    """As member_id_of in the scheduler."""
    value = 0xcbf29ce484222325
    for byte in name.encode():
        value = (value ^ byte) * 0x100000001b3 % 2**64
    return value


def set_voters(meta, addresses):
    """Rewrites the list of members in libraft's description of a snapshot."""
    members = struct.pack("<BQ", 1, len(addresses))
    members += b"".join(struct.pack("<Q", member_id(name)) + address.encode() + b"\0\1" for name, address in addresses.items())
    members += bytes(-len(members) % 8)
    form, _, index = struct.unpack_from("<QQQ", meta.read_bytes())
    covered, crc = struct.pack("<QQ", index, len(members)) + members, 0
    for byte in covered:
        crc ^= byte << 24
        for _ in range(8):
            crc = crc << 1 ^ (0x104c11db7 if crc >> 31 else 0)
    meta.write_bytes(struct.pack("<QQ", form, crc) + covered)


class Files(unittest.TestCase):
    """The data folder of a cluster's only scheduler, with a state snapshot and a log behind it, as an earlier build kept it. Its clock was
    in 2090, so that the results in it do not expire."""

    VERSION, CLUSTER, SEAL, MADE_MS = 0, "", "", 0

    def setUp(self):
        self.folder = tempfile.mkdtemp(prefix="skep-e2e.")
        self.addCleanup(shutil.rmtree, self.folder)
        self.environ = {**os.environ, "SKEP_CONTEXTS": os.path.join(self.folder, "contexts.yaml")}
        with tarfile.open(os.path.join(os.path.dirname(os.path.abspath(__file__)), f"version_{self.VERSION}.tar.xz")) as tar:
            tar.extractall(self.folder)

    def set_clock(self, days):
        """For the programs that start from now on, so many days have passed since the fixture was made."""
        ahead = int((self.MADE_MS + days * DAY_MS) / 1000 - time.time())
        self.environ |= {"LD_PRELOAD": FAKETIME, "FAKETIME": f"{ahead:+}", "FAKETIME_DONT_FAKE_MONOTONIC": "1", "DONT_FAKE_MONOTONIC": "1",
                         "NO_FAKE_STAT": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0",
                         "ASAN_OPTIONS": f"{os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0"}

    def prepare(self, names=("s1",)):
        """Makes certificates and configurations. Each scheduler gets a copy of the data, in which all of them are voters."""
        addresses = {name: f"127.0.0.1:{port}" for name, port in zip(names, free_ports(len(names)))}
        self.address = addresses["s1"]
        peers = json.dumps([{"id": name, "address": address} for name, address in addresses.items()])
        for args in (("init",), ("issue", "user", "dev", "--out", "user"), *(("issue", "scheduler", name, "--out", name) for name in names)):
            self.skep("ca", *args, "--cluster", self.CLUSTER, "--dir", "ca")
        if len(names) > 1:
            for meta in Path(self.folder, "data/raft").glob("snapshot-*.meta"):
                set_voters(meta, addresses)
            Path(self.folder, f"data/raft/{1:016}-{1:016}").unlink(missing_ok=True)  # The first entry is an earlier list.
        for name, address in addresses.items():
            own = f"{self.folder}/{name}"
            shutil.copytree(f"{self.folder}/data", f"{own}/data")
            self.write(f"{name}.yaml", f"""{{cluster: {self.CLUSTER}, id: {name}, {self.SEAL.replace("FOLDER", self.folder)} listen: "{address}",
                data: {own}/data, ca: {own}/ca.crt, cert: {own}/cert.pem, key: {own}/key.pem,
                raft: {{free_min: 0B, ballast: 0B}}, peers: {peers}}}""")
        self.write("contexts.yaml", f"""{{current: old, contexts: [{{name: old, schedulers: {json.dumps(list(addresses.values()))},
            ca: {self.folder}/user/ca.crt, cert: {self.folder}/user/cert.pem, key: {self.folder}/user/key.pem}}]}}""")

    def write(self, name, text):
        with open(os.path.join(self.folder, name), "w", encoding="utf-8", opener=lambda p, f: os.open(p, f, 0o600)) as f:
            f.write(text)

    def ask(self, *args):
        return run([os.path.join(BIN, "skep"), *args], env=self.environ, cwd=self.folder)

    def skep(self, *args):
        done = self.ask(*args)
        self.assertEqual(done.returncode, DONE, done.stderr)
        return done.stdout.decode()

    def rows(self, *args):
        return json.loads(self.skep(*args, "-o", "json"))

    def shows(self, command, **fields):
        """One row of the command's output has these fields."""
        self.assertIn(fields, [{name: row.get(name) for name in fields} for row in self.rows(*command.split())], command)

    def start(self, name="s1", programs=BIN):
        with open(os.path.join(self.folder, "log"), "ab") as log:
            process = spawn([os.path.join(programs, "skep-scheduler"), "--config", os.path.join(self.folder, f"{name}.yaml")],
                            stdout=log, stderr=log, cwd=self.folder, env=self.environ)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def metric(self, name, scheduler):
        """None while the scheduler does not answer. `skep cluster status` would wait seconds for the gateway of the later fixtures."""
        found = re.search(rf"^{name} (\d+)$", self.ask("metrics", scheduler).stdout.decode(), re.M)
        return found and int(found[1])

    def leads(self, scheduler):
        return self.metric("skep_raft_leader", scheduler) == 1 and self.ask("setting", "list").returncode == DONE

    def serve(self):
        process = self.start()
        wait_for(lambda: process.poll() is not None or self.leads("s1"), "the scheduler leads")
        self.assertIsNone(process.returncode, self.log())
        return process

    def log(self):
        with open(os.path.join(self.folder, "log"), encoding="utf-8") as f:
            return f.read()

    def end(self, process):
        process.terminate()
        self.assertEqual(process.wait(60), 0, self.log())
        self.assertNotRegex(self.log(), BROKEN)

    def version(self, scheduler="s1"):
        return self.metric("skep_cluster_version", scheduler)

    def confirm_the_clock(self):
        """Cluster time jumps only once the nodes confirm the clock, or none is left."""
        for row in self.rows("node", "list"):
            self.skep("node", "remove", row["name"], "--yes")
        wait_for(lambda: "delayed" not in [row["state"] for row in self.rows("invocation", "list", "greet")], "the delays have passed")

    def deploy(self, name, keys, *options):
        os.makedirs(os.path.join(self.folder, name), exist_ok=True)
        self.write(f"{name}/skep.yaml", f"name: {name}\n{keys}\n")
        return self.skep("deploy", name, "--at-once", *options)

    def start_gateway(self):
        """Returns its URL. A function's URL has a port only while a gateway is connected, without a domain or single sign-on."""
        address = f"127.0.0.1:{free_ports(1)[0]}"
        if self.VERSION >= 10:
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


class FilesOfVersionOne(Files):
    """Of commit 3dd103e (0.1.0). The later fixtures have this content too, and inherit these tests."""

    VERSION, CLUSTER, MADE_MS = 1, "old", 3798107599721
    FUNCTIONS, SETTINGS, SCHEDULES = ("greet",), (), ("0 0 1 1 *",)
    STATES = ("done", "done", "done", "delayed")
    is_late = False  # Rights end by the scheduler's clock, even before cluster time follows it.

    def has_what_lasts(self):
        self.assertEqual([row["name"] for row in self.rows("function", "list")], list(self.FUNCTIONS))
        self.assertEqual([row["cron"] for row in self.rows("schedule", "list")], list(self.SCHEDULES))
        settings = {row["key"]: row["value"] for row in self.rows("setting", "list") if not row["key"].startswith("backup.")}
        migrated = {"functions.ports": "none"} if self.VERSION < 20 else {}
        self.assertEqual(settings, {"tenant.dev.weight": "3", "isolation.interval": "7m", **dict(self.SETTINGS), **migrated})

    def has_what_expires(self):
        """Within a month, the fixture's own release would have ended these things too, or they go with the nodes."""
        jobs = self.rows("invocation", "list")
        # A new leader takes some time to end a sandbox that has no instance.
        self.assertEqual(["canceled" if job["sandbox"] and not job["ended_ms"] else job["state"] for job in jobs], list(self.STATES))
        self.assertEqual([self.skep("result", job["invocation"]) for job in jobs[:3]], ['"hello, one"', '"hello, two"', '"hello, three"'])

    def is_whole(self):
        self.has_what_lasts()
        self.has_what_expires()
        # Its key still names the invocation.
        first = self.rows("invocation", "list")[0]
        self.assertEqual(self.skep("spawn", "greet", "--data", '{"name": "one"}', "--key", "key-one").strip(), first["invocation"])

    def migrated_version(self):
        return 22 if self.VERSION < 20 else 21

    def test_they_open_whole_and_again_after_a_restart(self):
        self.prepare()
        process = self.serve()
        self.assertEqual(self.version(), self.migrated_version())
        self.is_whole()
        self.skep("cluster", "finalize")
        self.end(process)
        process = self.serve()
        self.assertEqual(self.version(), LATEST)
        self.is_whole()
        self.has_a_backup()
        self.end(process)

    def has_a_backup(self):
        self.skep("backup", "create", "saved")
        self.assertEqual(self.rows("backup", "verify", "saved")["functions"], len(self.FUNCTIONS))

    @unittest.skipUnless(FAKETIME, "needs faketime's library")
    def test_they_open_whole_a_month_later(self):
        self.set_clock(31)
        self.is_late = True
        self.prepare()
        process = self.serve()
        self.assertEqual(self.version(), self.migrated_version())
        self.has_what_lasts()
        if self.VERSION > 1:  # The migration of version 1 takes the scheduler's clock, so that retention begins now.
            self.has_what_expires()
        self.confirm_the_clock()
        self.has_what_lasts()
        self.end(process)

    def test_three_schedulers_lose_their_leader_during_the_migration(self):
        """One leader pauses after its proposal. The next dies when it has applied the command, and then the first returns."""
        names = ("s1", "s2", "s3")
        self.prepare(names)
        faults = ["die-before-leading"] + ["pause-after-proposal"] * (self.VERSION < OLDEST)
        for fault in faults:
            self.write(fault, "")
        processes = {name: self.start(name, FAULTY) for name in names}
        (dead,) = wait_for(lambda: [name for name in names if processes[name].poll() is not None], "a leader dies")
        self.assertEqual(processes[dead].returncode, -signal.SIGKILL, self.log())
        self.assertEqual([fault for fault in faults if Path(self.folder, fault).exists()], [])
        for process in processes.values():
            process.send_signal(signal.SIGCONT)
        wait_for(lambda: self.ask("setting", "list").returncode == DONE, "another leader")
        processes[dead] = self.start(dead)
        for name in names:
            wait_for(lambda n=name: self.ask("cluster", "transfer", n) and self.leads(n), f"{name} leads")
            self.assertEqual(self.version(name), self.migrated_version())
            self.is_whole()
        for process in processes.values():
            self.end(process)

    def test_only_a_cluster_that_had_ports_opens_ports(self):
        self.prepare()
        process = self.serve()
        self.start_gateway()
        self.deploy("public", "server: [cat]\nweb: {login: none}")
        if self.VERSION < 20:
            wait_for(lambda: "functions.ports is none" in self.skep("why", "public"), "the function gets no port")
            self.assertNotRegex(self.skep("function", "list", "-o", "json"), r":8[5-9]\d\d/")
            self.skep("setting", "set", "functions.ports", "")
        self.assertRegex(self.url_of("public"), r":85\d\d/$")
        self.end(process)


class RulesOfVersionOne(Files):
    VERSION, CLUSTER, MADE_MS = 1, "old", FilesOfVersionOne.MADE_MS

    def test_a_rollback_reaches_a_revision_from_before_the_migration(self):
        self.prepare()
        process = self.serve()
        stored = self.rows("function", "show", "greet")[0]["revision"]
        for command in ("cat", "tac"):
            self.deploy("greet", f"command: [{command}]")
        self.end(process)
        process = self.serve()
        self.assertEqual([row["state"] for row in self.rows("function", "history", "greet")][-3:], ["unknown", "untried", "untried"])
        self.assertIn(stored, self.skep("function", "rollback", "greet"))
        self.end(process)

    @unittest.skipUnless(FAKETIME, "needs faketime's library")
    def test_retention_counts_from_the_migration(self):
        """Its own release keeps the results for 168 hours, and the waiting job for longer. Retention ends both within 162 hours."""
        self.set_clock(165 / 24)
        self.prepare()
        process = self.serve()
        self.confirm_the_clock()
        self.skep("spawn", "greet")
        jobs = self.rows("invocation", "list")
        self.assertEqual([job["state"] for job in jobs], ["done", "done", "done", "queued", "queued"])
        self.assertEqual(self.skep("result", jobs[0]["invocation"]), '"hello, one"')
        self.assertGreater(min(job["expires_ms"] for job in jobs[:3]), jobs[4]["created_ms"])
        self.assertEqual(jobs[3]["deadline_ms"], jobs[3]["created_ms"] + 13 * DAY_MS)
        self.end(process)


class FilesOfVersionFive(FilesOfVersionOne):
    """Made by version_files.py. They are sealed, and one input lies beside the log. They also have the keys of placement, access, secrets
    and an audit log."""

    VERSION, CLUSTER, SEAL, MADE_MS = 5, "dev", 'seal: {cluster_key: "file:FOLDER/cluster.key"},', 3816543941297
    FUNCTIONS, SETTINGS = ("greet", "placed", "team/keeper"), (("placement.policy", "best-fit"),)
    USERS = (("dev", "person", "active", "root@cluster"), ("olga", "person", "active", "owner@team"),
             ("sam", "person", "suspended", "support@team"), ("eve", "emergency", "active", ""))
    BOUND_FOR_30_DAYS = ("sam", "ida")
    TOKENS = (("dev", "cluster"), ("ci", "team"))

    def has_what_lasts(self):
        super().has_what_lasts()
        (shown,) = self.rows("function", "show", "placed")
        self.assertEqual([shown[key] for key in PLACEMENT], [250, "zone=a", "zone", "greet", 7])
        self.shows("whoami", mode="enforce")
        users = [(*user[:3], "") if self.is_late and user[0] in self.BOUND_FOR_30_DAYS else user for user in self.USERS]
        self.assertEqual([(row["user"], row["kind"], row["state"], row["roles"]) for row in self.rows("user", "list")], users)
        self.assertEqual(self.rows("role", "list")[-1]["may"], "function.read,log.read")
        self.assertEqual([(row["token"], row["scope"]) for row in self.rows("token", "list")], list(self.TOKENS))
        self.assertEqual([row["version"] for row in self.rows("secret", "list", "team/db")], [1, 2])
        with tempfile.TemporaryDirectory(dir=self.folder) as parent:
            self.skep("audit", "export", "--to", f"{parent}/export")
            self.skep("audit", "verify", f"{parent}/export", "--ca", "user/ca.crt")
        self.assertIn("access.grant", self.skep("audit", "list", "--object", "sam", "--since", "1000h"))

    def has_a_backup(self):
        """A backup takes each payload."""
        self.skep("backup", "create", "saved")
        self.assertIn("payloads               1\n", self.skep("backup", "verify", "saved", "--cluster-key", f"file:{self.folder}/cluster.key"))


class FilesOfVersionTen(FilesOfVersionFive):
    """They also have what the functions fill_version_6 to fill_version_10 of version_files.py add."""

    VERSION, MADE_MS = 10, 3816669565370
    IMAGES = ("team/base",)
    FUNCTIONS = (*FilesOfVersionFive.FUNCTIONS, "team/tuned", "team/weaver", "team/zine", "team/zoom", "team/model", "team/zulu", "tried", "undone")
    SCHEDULES = (*FilesOfVersionFive.SCHEDULES, "30 9 15 8 *")
    STATES = (*FilesOfVersionFive.STATES, "done", "done", "delayed", "done", "delayed")
    SETTINGS = (*FilesOfVersionFive.SETTINGS, ("namespaces.queued", "500"), ("namespace.team.weight", "4"), ("namespace.team.cpu", "8"),
                ("namespace.team.memory", "16Gi"), ("namespace.team.gpus", "2"), ("placement.reclaim_after", "1h"), ("schedulers.stop_timeout", "2m"),
                ("seal.required", "yes"), ("access.review_every", "720h"), ("vuln.high", "240h"), ("namespace.team.images", "1Gi"))
    USERS = (FilesOfVersionFive.USERS[0], ("olga", "person", "active", "owner@team,owner@clinic,owner@vault"), *FilesOfVersionFive.USERS[2:],
             ("rita", "person", "revoked", ""), ("pia", "person", "active", "log-reader@clinic"), ("group.ops", "group", "active", "viewer@team"))
    TOKENS = (*FilesOfVersionFive.TOKENS, ("ci", "default"))

    def has_what_lasts(self):
        super().has_what_lasts()
        (schedule,) = self.rows("backup", "schedule")
        self.assertEqual((schedule["to"], schedule["keep"]), ("file:/proc/self/cwd/backups", 3))
        self.assertIn("its name was revoked", self.skep("ca", "list"))
        (shown,) = self.rows("function", "show", "team/tuned")
        self.assertEqual([shown[key] for key in ("idle_setting", "warm", "scale_buffer", "effective_max")], ["auto", "high", 1, 7])
        self.assertEqual([row["token"] for row in self.rows("token", "list") if row.get("overlap_until_ms")], [] if self.is_late else ["ci"])
        history = self.rows("function", "history", "team/tuned")
        self.assertEqual([(row["current"], row["state"], row["rolled_back"]) for row in history], [(True, "untried", False), (False, "untried", True)])
        self.assertEqual([row["state"] for row in self.rows("function", "history", "greet")], ["served"])
        self.assertEqual(self.rows("schedule", "list")[-1]["timezone"], "Africa/Casablanca")
        self.assertEqual([(row["name"], row["kind"], row["max"]) for row in self.rows("pool", "list")], [("gpu", "managed", 4), ("group", "external", 9)])
        gpu = self.rows("pool", "show", "gpu")[0]
        self.assertEqual((gpu["state"], gpu["gpus"], gpu["options"]), ("paused", 2, "type=large"))
        spaces = [self.rows("namespace", "show", name)[0] for name in ("clinic", "vault")]
        self.assertEqual([(row["private"], row["gvisor"]) for row in spaces], [(True, False), (False, True)])
        self.assertIn("dev gave pia the role log-reader", self.skep("audit", "list", "--action", "namespace.opened", "--since", "1000h"))
        self.assertEqual([(row["user"], row["reviewed_by"]) for row in self.rows("access", "review") if row["reviewed_by"]], [("pia", "dev")])
        self.assertEqual(self.rows("sso", "show")[0]["issuer"], "https://id.example.com")
        self.assertEqual([(row["group"], row["role"], row["scope"]) for row in self.rows("sso", "groups")], [("group.ops", "viewer", "team")])
        self.assertEqual([(row["user"], row["subject"]) for row in self.rows("sso", "users")], [("pia", "id-pia")])
        self.assertEqual([row["name"] for row in self.rows("image", "list")], list(self.IMAGES))
        findings = {row["id"]: row for row in self.rows("vuln", "list", "--all")}
        self.assertEqual({cve: (row["namespace"], row["package"], row["severity"]) for cve, row in findings.items()},
                         {"CVE-2020-1": ("team", "shed", "high"), "CVE-2020-3": ("team", "moth-ball", "low")})
        wait_for(lambda: {row["encrypted"] for row in self.rows("key", "status") if row["kind"] == "scheduler"} == {True}, "the code is encrypted")
        self.assertLessEqual({"web_paths": "/zine", "web_idle_ms": 120000, "public": False}.items(), self.rows("function", "show", "team/zine")[0].items())
        self.assertIn("http.server", self.rows("function", "show", "team/zulu")[0]["server"])
        self.assertEqual([(row["name"], row["namespace"]) for row in self.rows("domain", "list")], [("zine.example.org", "team")])
        keys = {"python": "python3", "arguments": "named", "batch_max": 4, "batch_wait_ms": 5, "tmp_exec": True, "interfaces": True}
        self.assertLessEqual(keys.items(), self.rows("function", "show", "team/zoom")[0].items())
        model = self.rows("function", "show", "team/model")[0]
        self.assertEqual((model["volumes"], model["disk_bytes"], model["egress"]), ("/models (cache weights, 1Gi)", 1 << 30, "internet"))
        tried, undone = self.rows("release", "status")[:2]
        self.assertEqual((tried["steps"], tried["step"], tried["hold"], tried["by"]), ("0%,25%", 2, True, "user/dev"))
        self.assertIn((tried["state"], tried["cause"]), (("held", ""), ("rolled_back", "capacity")))  # No node runs here.
        self.assertEqual((undone["state"], undone["cause"], undone["calls"] + undone["old_calls"]), ("rolled_back", "user", 1))
        self.assertGreater(self.rows("function", "show", "undone")[0]["restarted_ms"], undone["moved_ms"])
        self.assertEqual([(row["action"], row["by"]) for row in self.rows("function", "changes", "undone")],
                         [(action, "user/dev") for action in ("restart", "abort", "deploy", "deploy")])

    def has_what_expires(self):
        super().has_what_expires()
        self.assertEqual(self.rows("function", "show", "team/tuned")[0]["effective_buffer"], 2)
        self.assertEqual([row["machines"] for row in self.rows("pool", "list")], [0, 2])
        tokens, _ = json.JSONDecoder().raw_decode(self.skep("ca", "list", "-o", "json"))  # The revocations follow as a second array.
        self.assertEqual([(row["uses"], row["uses_max"]) for row in tokens if row.get("pool") == "group"], [(2, 5)])
        self.assertIn("rack=3", self.rows("node", "show", "n1")[0]["labels"])
        self.assertEqual({row["kind"] for row in self.rows("vuln", "inventory") if row["packages"]}, {"node", "image", "function"})
        self.assertEqual({row["id"]: row["state"] for row in self.rows("vuln", "list", "--all")}, {"CVE-2020-1": "open", "CVE-2020-3": "excepted"})
        result = self.ask("result", self.rows("invocation", "list")[4]["invocation"])
        self.assertEqual(result.returncode, FAILED)
        self.assertIn(b"released", result.stderr)
        parent, child = (row["invocation"] for row in self.rows("invocation", "list")[5:7])
        (shown,) = self.rows("invocation", "show", child)
        self.assertEqual((shown["parent"], shown["parent_function"]), (parent, "team/weaver"))
        self.assertEqual([row["used"] for row in self.rows("namespace", "usage", "default") if row["resource"] == "uploads"], [1])
        done, delayed = self.rows("invocation", "list")[7:9]
        self.assertEqual((done["trace_id"], delayed["trace_id"]), ("7" * 32, "7" * 32))
        self.assertEqual([(row["state"], row["node"]) for row in self.rows("invocation", "attempts", done["invocation"])], [("done", "n1")])


class FilesOfVersionNineteen(FilesOfVersionTen):
    """They also have what the functions fill_version_11 to fill_version_19 add."""

    VERSION, MADE_MS = 19, 3816934466187
    IMAGES = (*FilesOfVersionTen.IMAGES, "default/packages.python")
    FUNCTIONS = (*FilesOfVersionTen.FUNCTIONS, "web", "yarn", "yard", "zebra", "zero", "zone", "zoo", "skep.deploy", "skep.build", "skep.install")
    STATES = (*FilesOfVersionTen.STATES, "dead", "done", "canceled", "canceled", "canceled", "canceled")
    SETTINGS = (*FilesOfVersionTen.SETTINGS, ("functions.domain", "fn.example.org"), ("pools.replace_before", "2027-01-31T08:30:00Z"),
                ("calls.offline_for", "20m"), ("namespaces.logs", "node"), ("volumes.shared", "/mnt/skep"), ("builder.disk", "256Mi"),
                ("builder.env.PIP_RETRIES", "1"))
    USERS = (*FilesOfVersionTen.USERS, ("function.zebra", "function", "active", "invoker@team/later"))

    def has_what_lasts(self):
        super().has_what_lasts()
        (row,) = self.rows("function", "show", "web")
        self.assertEqual([row[key] for key in ("web_ready", "web_affinity", "web_connections", "stream_grace_ms")], ["/index.html", True, 900, 45000])
        self.assertEqual(self.rows("function", "show", "yard")[0]["deployed_with"], "yarn")
        self.assertEqual([(row["state"], row["steps"]) for row in self.rows("release", "status")[2:]], [("promoted", "")] * 2)
        (group,) = self.rows("pool", "show", "group")
        self.assertEqual((group["cpu_millis"], group["disk_bytes"]), (3000, 100 << 20))
        self.assertIn("function.zebra", [row["user"] for row in self.rows("access", "who", "function.call", "team/later")])
        self.assertIn("dev", [row["user"] for row in self.rows("ca", "list", "certificates")])
        (zone,) = self.rows("function", "show", "zone")
        self.assertRegex(zone["layers"], "packages.python@sha256")
        self.assertRegex(zone["volumes"], "/data.*shared.data")
        (zoo,) = self.rows("function", "show", "zoo")
        self.assertEqual((zoo["sandbox_max"], zoo["sandbox_idle_ms"], zoo["terminal"]), (3, 60000, True))
        self.assertIn("yes", [row["built_in_cluster"] for row in self.rows("image", "list")])

    def has_what_expires(self):
        super().has_what_expires()
        self.assertIn("last words", self.skep("logs", self.rows("invocation", "list")[self.STATES.index("dead")]["invocation"]))
        self.assertEqual([row["sandbox"] for row in self.rows("invocation", "list", "zoo")], ["exec"])
        self.assertEqual([row["sandbox"] for row in self.rows("invocation", "list", "skep.install")], ["exec"])


class FilesOfVersionTwenty(FilesOfVersionNineteen):
    """Of release 0.2.0. They also have its manifest keys, a built image, a saved sandbox, a temporary function, a run's scheduled time, a
    function's port, a gateway, a webhook, a month's usage and a failed exercise."""

    VERSION, MADE_MS = 20, 3817302806104
    FUNCTIONS = ("page", *FilesOfVersionNineteen.FUNCTIONS, "zinc", "zipper", "zest")
    IMAGES = (*FilesOfVersionNineteen.IMAGES, "default/packages.files", "default/packages.files", "owned", "default/packages.step")
    STATES = (*FilesOfVersionNineteen.STATES, "dead", "canceled", "canceled", "delayed")
    SETTINGS = (*FilesOfVersionNineteen.SETTINGS, ("namespace.vault.nodes", "pool/gpu"))
    USERS = (("dev", "person", "active", "root@cluster,owner@exercises"), *FilesOfVersionNineteen.USERS[1:])
    # These differ in each run of version_files.py.
    USAGE, FAILED_MS, SCHEDULED_MS = {"cpu_reserved_ms": 85, "memory_reserved_mib_seconds": 219}, 3817302806104, 3817302787000

    def has_what_lasts(self):
        super().has_what_lasts()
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
        self.assertNotIn("the saved statistics are left out", self.log())

    def has_what_expires(self):
        super().has_what_expires()
        scheduled = self.rows("invocation", "list")[len(FilesOfVersionNineteen.STATES)]["invocation"]
        self.shows(f"invocation show {scheduled}", schedule="yearly", scheduled_ms=self.SCHEDULED_MS)

    def test_a_web_function_keeps_its_port(self):
        """A new assignment would begin at 8501."""
        self.prepare()
        process = self.serve()
        self.start_gateway()
        self.assertRegex(self.url_of("page"), ":8700/$")
        self.end(process)


class FilesOfVersionTwentyOne(FilesOfVersionTwenty):
    """Of release 0.3.0. They also have its manifest keys and settings, layers that their lists name, invited users, sandboxes with labels, a save
    that expires, the hours and logs of a deleted pool, a finished run's port, and a backup without images. A forgotten invocation is absent."""

    VERSION, MADE_MS = 21, 3817490479311
    FUNCTIONS = (*FilesOfVersionTwenty.FUNCTIONS, "zenith", "zeppelin", "zodiac", "zigzag")
    IMAGES = (*FilesOfVersionTwenty.IMAGES, "stand-in", "default/packages.step")
    STATES = (*FilesOfVersionTwenty.STATES, "canceled", "canceled", "done", "canceled", "canceled", "delayed")
    SETTINGS = (*FilesOfVersionTwenty.SETTINGS, ("gateway.w2.names", "w2.example.org"), ("volumes.size", "1Gi"), ("cluster.architecture", "x86-64"))
    USERS = (*FilesOfVersionTwenty.USERS, ("ann", "person", "active", "invoker@team"), ("ida", "person", "active", "invoker@team"))
    TOKENS = (*FilesOfVersionTwenty.TOKENS, ("ann", "team"), ("bob", "team"), ("ida", "team"))
    USAGE, FAILED_MS, SCHEDULED_MS = {"cpu_reserved_ms": 400, "memory_reserved_mib_seconds": 1025}, 3817490447555, 3817490416000

    def has_what_lasts(self):
        super().has_what_lasts()
        self.shows("function show zenith", before_snapshot="echo sleep", after_restore="echo wake", web_port=8871, web_metrics="/metrics",
                   ignore_errors=True, sized_by_gpus="memory,cpu")
        self.shows("function show zeppelin", runtime="command", build_context="parts", volumes="/etc/zeppelin (cache settings, 16Mi)", interfaces=True)
        self.shows("image list", step="skep.yaml:7: RUN install", used_by="zeppelin")
        self.shows("user list", user="ann", invited_by="dev")
        ends = [bool(row["until_ms"]) for name in ("ann", "ida") for row in self.rows("access", "list", name)]
        self.assertEqual(ends, [False] if self.is_late else [False, True])
        self.shows("usage --by pool --month 2090-12", pool="night", deleted=True, machine_ms=16582)

    def has_what_expires(self):
        super().has_what_expires()
        (week,) = [row for row in self.rows("saved", "list") if row["name"] == "week"]
        self.assertEqual(week["expires_ms"] - week["saved_ms"], 7 * 24 * 3600 * 1000)
        self.assertIn("last night", self.skep("logs", "zodiac"))

    def test_a_sandbox_keeps_its_labels_or_its_exit_code(self):
        self.prepare()
        process = self.serve()
        self.shows("sandbox list", state="waiting", application="agents", name="second", tags="run=3", ports="8000,8080")
        token = self.skep("token", "create", "reader", "--role", "payload-reader", "--in", "default").strip()
        url = self.start_gateway()
        self.url_of("page")
        ended = self.rows("invocation", "list", "zinc")[-1]["invocation"]
        answer = run(["curl", "-fsS", "--noproxy", "*", "--cacert", f"{self.folder}/w1/ca.crt", "--oauth2-bearer", token,
                      f"{url}/api/v1/invocations/{ended}/sandbox"])
        self.assertEqual(answer.returncode, DONE, answer.stderr)
        self.assertLessEqual({"ended_by": "exit", "exit_code": 7}.items(), json.loads(answer.stdout).items())
        wait_for(lambda: not self.rows("sandbox", "list"), "the new leader ends the sandbox that has no instance", 90)
        self.assertEqual([job["state"] for job in self.rows("invocation", "list")], list(self.STATES))
        self.end(process)

    def test_the_next_run_gets_the_port_of_the_finished_run(self):
        """Any other function would get 8702."""
        self.prepare()
        process = self.serve()
        self.skep("setting", "set", "functions.ports", "8700-8799")
        self.start_gateway()
        self.deploy("rerun", "server: [cat]", "--lease", "rerun")
        self.assertRegex(self.url_of("rerun"), ":8701/$")
        self.end(process)

    def test_the_same_weights_get_the_stored_layers(self):
        def layers(function):
            return set(re.findall(r"sha256:\w+", self.rows("function", "show", function)[0]["layers"]))

        self.prepare()
        process = self.serve()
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
