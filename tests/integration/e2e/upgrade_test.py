"""Upgrades: program by program, and back, while the cluster serves; then the cluster's version rises, and what the new version
brought may be used. The earlier programs (BEFORE) read version 1 alone, those of this build one more, and the NEXT ones yet another one."""

import contextlib
import glob
import json
import os
import random
import re
import signal
import subprocess
import threading

import formats_test
from cluster import BIN, DENIED, DONE, FAILED, UNKNOWN, UNREACHABLE, USAGE, ClusterCase, cmdline, free_ports, pid_alive, run, spawn, wait_for
from formats_test import BEFORE, LATEST, NEXT, PLACEMENT, Files

SPEAKS = {BEFORE: "1", BIN: f"1-{LATEST}", NEXT: f"1-{LATEST + 1}"}
SNAPSHOT_ENTRIES = 1024  # after how many entries (at the most half as many more) a snapshot is due
BATCH = 2 * SNAPSHOT_ENTRIES
CONNECTED_SECONDS = 30
# Only a login would contact the issuer.
OF_VERSION_8 = (("namespace", "create", "clinic", "--private"), ("namespace", "set", "clinic", "--gvisor", "yes"),
                ("sso", "set", "--issuer", "https://id.example.com", "--client", "skep"),
                ("setting", "set", "seal.required", "yes"), ("setting", "set", "access.review_every", "720h"))


class Stream:
    """Spawns and calls in turn on a thread, with the command lines of all versions in turn."""

    def __init__(self, cluster):
        self.cluster, self.spawned, self.calls, self.wrong = cluster, {}, 0, []
        self._ends = threading.Event()
        self._thread = threading.Thread(target=self._run, daemon=True)

    def _run(self):
        number = 0
        while not self._ends.is_set():
            number += 1
            skep = os.path.join((BEFORE, BIN, NEXT)[number % 3], "skep")
            try:
                self._spawn(skep, number)
                self._call(skep, number)
            except AssertionError as late:
                self.wrong.append(str(late))

    def _spawn(self, skep, number):
        done = run([skep, "spawn", "hello", "--data", f"s{number}", "--key", f"stream-{number}"], env=self.cluster.environ)
        if done.returncode == DONE:
            self.spawned[done.stdout.decode().strip()] = f"hello, s{number}\n"
        else:
            self.wrong.append(f"{skep} spawn: {done.returncode}: {done.stderr!r}")

    def _call(self, skep, number):
        """A call is not durable: one that loses its leader or its agent may end with that; it is never wrong."""
        done = run([skep, "call", "hello", "--data", f"c{number}"], env=self.cluster.environ)
        if done.returncode == DONE and done.stdout == f"hello, c{number}\n".encode():
            self.calls += 1
        elif done.returncode not in (UNKNOWN, UNREACHABLE):
            self.wrong.append(f"{skep} call: {done.returncode}: {done.stdout!r} {done.stderr!r}")

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._ends.set()
        self._thread.join()

    def goes_on(self):
        """Waits for another spawn and another successful call."""
        spawned, calls = len(self.spawned), self.calls
        wait_for(lambda: self.wrong or (len(self.spawned) > spawned + 1 and self.calls > calls + 1), "spawns and calls go on", 40)
        if self.wrong:
            raise AssertionError(self.wrong)


class Rolling(ClusterCase):
    """Three schedulers and an agent, whose programs are replaced one by one."""

    SCHEDULERS, AGENTS = 3, 1
    NAMES = ("s1", "s2", "s3")

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")
        for name in cls.NAMES:
            cls.cluster.configure_raft(name, f"snapshot_entries: {SNAPSHOT_ENTRIES}")

    # -- What an operator does --

    def replace(self, name, programs):
        """Stops a daemon, unless it has ended, and starts it from another folder."""
        pid = self.cluster.pid(name)
        # A scheduler that cannot read its snapshot may be exiting now. It loses its command line before it has ended.
        if self.cluster.data in cmdline(pid):
            with contextlib.suppress(ProcessLookupError):
                self.cluster.kill(name, signal.SIGTERM)
        wait_for(lambda: cmdline(pid) or not pid_alive(pid), f"{name} has ended")
        self.cluster.programs_of[name] = programs
        self.cluster.restart(name)

    def members(self, environ=None):
        """The schedulers by name, as the one that answers sees them; empty without a leader."""
        answer = run([os.path.join(BIN, "skep"), "cluster", "status", "-o", "json"], env=environ or self.cluster.environ)
        rows = json.loads(answer.stdout) if answer.returncode == DONE else []
        return {row["name"]: row for row in rows} if any(row["leader"] for row in rows) else {}

    def is_back(self, name, programs):
        members = self.members()
        return members and all(row["connected"] for row in members.values()) and members[name]["protocol"] == SPEAKS[programs]

    def replace_scheduler(self, name, programs):
        self.replace(name, programs)
        wait_for(lambda: self.is_back(name, programs), f"{name} is back", CONNECTED_SECONDS)

    def replace_schedulers(self, programs, stream):
        """As docs/operate/upgrade.md says: the leader last, after a transfer; and each is back before the next one goes."""
        leader = wait_for(self.cluster.leader, "a leader")
        order = sorted(self.NAMES, key=lambda name: name == leader)
        for name in order:
            if name == leader:
                self.cluster.transfer(order[0])
                stream.goes_on()
            self.replace_scheduler(name, programs)
            stream.goes_on()

    def replace_agent(self, programs):
        self.replace("n1", programs)
        wait_for(lambda: "n1" in self.ready_nodes(), "n1 is back", CONNECTED_SECONDS)

    def ready_nodes(self):
        answer = self.cluster.skep("node", "list", "-o", "json", check=False)
        rows = json.loads(answer.stdout) if answer.returncode == DONE else []
        return [row["name"] for row in rows if row["state"] == "ready"]

    def snapshots(self, name):
        folder = os.path.join(self.cluster.data, name, "data", "raft")
        return {f for f in os.listdir(folder) if re.fullmatch(r"snapshot-\d+-\d+-\d+", f)}

    def write_code(self, name, keys, programs):
        """Deploys a function that returns its name, with further manifest keys."""
        folder = os.path.join(self.cluster.folder, "code", name)
        os.makedirs(folder)
        for path, text in (("skep.yaml", f"name: {name}\nruntime: python\nhandler: main.py:handle\n{keys}"),
                           ("main.py", f"def handle(p):\n    return '{name}'\n")):
            with open(os.path.join(folder, path), "w", encoding="utf-8") as f:
                f.write(text)
        self.skep_of(programs, "deploy", "--no-trial", folder)

    def write(self, name, programs):
        """A function of that name, and a batch that makes snapshots due everywhere; returns the outputs to be, by id."""
        before = {scheduler: self.snapshots(scheduler) for scheduler in self.NAMES}
        # With every size stated, the function has the same revision in every cluster version.
        self.write_code(name, "resources: {cpu: 500m, memory: 256Mi, tmp: 64Mi, tmp_exec: no, processes: 64}\nstartup_timeout: 1m\n", programs)
        lines = "".join(f"{name}{i}\n" for i in range(BATCH)).encode()
        ids = self.skep_of(programs, "spawn", "hello", "--each", input=lines).decode().split()
        self.assertEqual(len(set(ids)), BATCH)
        for scheduler in self.NAMES:
            wait_for(lambda s=scheduler: self.snapshots(s) - before[s], f"{scheduler} has written a snapshot")
        return {invocation: f"hello, {name}{i}\n" for i, invocation in enumerate(ids)}

    def skep_of(self, programs, *args, env=None, **options):
        done = run([os.path.join(programs, "skep"), *args], env=env or self.cluster.environ, **options)
        self.assertEqual(done.returncode, DONE, done.stderr)
        return done.stdout

    def refused(self, code, *args, says, env=None):
        """This build's command line, which must end with that code and say something that matches."""
        done = run([os.path.join(BIN, "skep"), *args], env=env or self.cluster.environ)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertRegex(done.stderr.decode(), re.compile(says))

    def has_results(self, expected):
        """Each id has its result, which the command line ends with a line's end of its own."""
        ids = "".join(f"{invocation}\n" for invocation in expected).encode()
        got = self.skep_of(BIN, "result", "-", "--wait", input=ids).decode()
        self.assertEqual([line for line in got.splitlines() if line], "".join(expected.values()).splitlines())

    def version(self, environ=None):
        """The cluster's version and the possible one; None without a leader, or by a scheduler that does not tell."""
        row = next(iter(self.members(environ).values()), {})
        return (row["cluster_version"], row["cluster_version_possible"]) if "cluster_version" in row else None

    def others(self):
        leader = wait_for(self.cluster.leader, "a leader")
        return leader, [name for name in self.NAMES if name != leader]

    def comes_back_and_is_refused(self, name, programs, stream):
        """A scheduler of an earlier build returns: the others refuse it, or it finds what it cannot read in its own snapshot. It is
        as good as down for the others. Returns an environment that asks those."""
        leader = self.others()[0]
        others = [other for other in self.NAMES if other != name]
        environ = self.cluster.context("others", os.path.join(self.cluster.data, "user"), others)
        self.replace(name, programs)
        says = rf"upgrade scheduler {name} first: it speaks protocol versions? .*, and the cluster has version \d"
        wait_for(lambda: "a later version of Skep" in self.cluster.log(name) or
                 all(re.search(says, self.cluster.log(other)) for other in others), f"{name} is refused")
        stream.goes_on()
        members = self.members(environ)
        self.assertFalse(members[name]["connected"])
        self.assertTrue(members[leader]["leader"])
        return environ


class FromTheVersionBefore(Rolling):
    PROGRAMS = BEFORE

    def patient(self):
        """The folder of a function with a key that version 3 brought."""
        folder = os.path.join(self.cluster.folder, "code", "patient")
        os.makedirs(folder, exist_ok=True)
        with open(os.path.join(folder, "skep.yaml"), "w", encoding="utf-8") as f:
            f.write("name: patient\ncommand: [cat]\nstop_grace: 10s\n")
        return folder

    def placed(self, line):
        """The folder of a function with that line, which has keys that version 4 brought."""
        folder = os.path.join(self.cluster.folder, "code", "placed")
        os.makedirs(folder, exist_ok=True)
        with open(os.path.join(folder, "skep.yaml"), "w", encoding="utf-8") as f:
            f.write(f"name: placed\ncommand: [cat]\n{line}\n")
        return folder

    def test_up_and_back_and_up_and_then_the_switch(self):
        cluster = self.cluster
        with Stream(cluster) as stream:
            # A leader that does not know a key would deploy the rest.
            self.refused(USAGE, "deploy", self.placed("placement: {spread: zone}"),
                         says="placement.spread needs cluster version 4, the leader reads version 1 at most")
            secret = ("secret", "set", "db", "--file", os.path.join(self.placed(""), "skep.yaml"))
            self.refused(USAGE, *secret, says="a secret needs cluster version 5, the leader reads version 1 at most")
            # One is upgraded: the new version is possible, and not yet there.
            leader, others = self.others()
            self.replace_scheduler(others[0], BIN)
            cluster.transfer(others[0])
            upgraded = cluster.context("upgraded", os.path.join(cluster.data, "user"), (others[0],))
            self.assertEqual(wait_for(lambda: self.version(upgraded), "the version"), (1, LATEST))
            older = rf"upgrade scheduler ({leader}|{others[1]}) \(Skep \d\S+\), upgrade scheduler ({leader}|{others[1]}) \(Skep \d\S+\)"
            self.refused(FAILED, "cluster", "finalize", says=rf"the cluster keeps version 1: {older} first")
            self.assertRegex(self.skep_of(BIN, "cluster", "status", env=upgraded).decode(),
                             rf"cluster version 1, {LATEST} is possible: {older}, then run `skep cluster finalize`")
            # All are, and write log and snapshots; then all go back to the earlier programs, which read them.
            self.replace_schedulers(BIN, stream)
            self.replace_agent(BIN)
            stream.goes_on()
            written = self.write("newer", BIN)
            self.assertEqual(self.version(), (1, LATEST))
            self.replace_schedulers(BEFORE, stream)
            self.replace_agent(BEFORE)
            stream.goes_on()
            self.has_results(written)
            self.assertEqual(cluster.call("newer"), b'"newer"')
            # Up again, and the switch: asked for once, it holds for every leader.
            self.replace_schedulers(BIN, stream)
            named = ("ca", "token", "--role", "user", "--name", "gone")
            self.skep_of(BIN, "ca", "revoke", "user/gone", "--yes")
            self.refused(DENIED, *named, says="was removed or revoked: .* needs cluster version 3")
            self.refused(USAGE, "deploy", self.patient(), says=r"stop_grace needs cluster version 3, this cluster has 1: ")
            zoned = os.path.join(cluster.folder, "zoned")
            os.makedirs(zoned)
            with open(os.path.join(zoned, "skep.yaml"), "w", encoding="ascii") as f:
                f.write("name: zoned\ncommand: [cat]\nlimits: {rate: 7/h}\n"
                        "schedules: [{name: s, cron: '0 9 * * *', timezone: Europe/Berlin, overlap: skip}]\n")
            self.refused(USAGE, "deploy", zoned, says="needs cluster version 3, this cluster has 1")
            share = "resources: {gpu: {share: 250m}}"
            keys = ("prefer: {zone: a}", "spread: zone", "anti_affinity: [hello]", "priority: 7")
            needs = "needs cluster version 4, this cluster has 1: run `skep cluster finalize`"
            for key in keys:
                self.refused(USAGE, "deploy", self.placed(f"placement: {{{key}}}"), says=f"placement.{key.split(':')[0]} {needs}")
            self.refused(USAGE, "deploy", self.placed(share), says=f"resources.gpu.share {needs}")
            self.refused(USAGE, "setting", "set", "placement.policy", "fgd", says=f"placement.policy {needs}")
            self.refused(USAGE, *secret, says="a secret needs cluster version 5, this cluster has 1")
            released, _ = written.popitem()
            os.makedirs(f"{cluster.folder}/backups", exist_ok=True)
            of_version_6 = (("backup", "schedule", f"file:{cluster.folder}/backups"), ("release", released),
                            ("user", "remove", "leaver", "--yes"), ("setting", "set", "namespaces.queued", "100000"))
            for command in of_version_6:
                self.refused(USAGE, *command, says="needs cluster version 6.*skep cluster (finalize|status)")
            of_version_7 = (("function", "scale", "newer", "--max", "5"), ("setting", "set", "placement.reclaim_after", "1h"),
                            ("setting", "set", "namespace.default.weight", "2"), ("setting", "set", "namespace.default.memory", "64GiB"),
                            ("pool", "set", "group", "--external"), ("node", "label", "n1", "rack=3"))
            for command in of_version_7:
                self.refused(USAGE, *command, says="needs cluster version 7.*skep cluster (finalize|status)")
            for command in OF_VERSION_8:
                self.refused(USAGE, *command, says="needs cluster version 8.*skep cluster (finalize|status)")
            self.refused(USAGE, "deploy", self.placed("calls: [hello]"), says="calls needs cluster version 8, this cluster has 1")
            for key, value in (("warm", "high"), ("buffer", 1)):
                self.refused(USAGE, "deploy", self.placed(f"scaling: {{{key}: {value}}}"),
                             says=f"scaling.{key} needs cluster version 7, this cluster has 1: run `skep cluster finalize`")
            self.refused(USAGE, "token", "rotate", "turned", says="needs cluster version")
            self.refused(USAGE, "exec", "hello", "true", says="a sandbox or shell needs cluster version 18, this cluster has 1")
            self.refused(USAGE, "deploy", "--remote", self.patient(), says="a deploy in the cluster needs cluster version 19")
            traced = ("spawn", "hello", "--delay", "1h", "--traceparent", f"00-{'1' * 32}-{'2' * 16}-01")
            spawns = [self.skep_of(BIN, *traced).decode().strip()]
            newer = os.path.join(cluster.folder, "code", "newer")
            self.assertIn(b"no changes", self.skep_of(BIN, "deploy", newer, "--plan"))
            (fixed,) = cluster.rows("function", "show", "newer")
            self.assertEqual(json.loads(self.skep_of(BIN, "cluster", "finalize", "-o", "json")), [{"cluster_version": LATEST, "raised": True}])
            self.assertIn(b"scaling.idle: 1m -> auto", self.skep_of(BIN, "deploy", newer, "--plan"))
            self.skep_of(BIN, "deploy", "--no-trial", newer)
            (auto,) = cluster.rows("function", "show", "newer")
            self.assertEqual((fixed["idle_setting"], auto["idle_setting"], auto["revision"]), ("1m", "auto", fixed["revision"]))
            self.skep_of(BIN, "token", "create", "turned")
            self.skep_of(BIN, "token", "rotate", "turned")
            cluster.deploy_python("tuned", "def handle(): return 7", scaling="{warm: high, buffer: 1}")
            self.assertEqual(cluster.call("tuned"), b"7")
            cluster.transfer(self.others()[1][0])
            self.assertEqual(wait_for(self.version, "the version"), (LATEST, LATEST))
            self.skep_of(BIN, "deploy", "--no-trial", self.patient())
            self.assertRegex(self.skep_of(BIN, "function", "show", "patient").decode(), r"stop_grace +10s\n")
            self.skep_of(BIN, "deploy", "--no-trial", zoned)
            self.skep_of(BIN, "deploy", "--no-trial", self.placed(f"{share}\nplacement: {{{', '.join(keys)}}}"))
            self.skep_of(BIN, "setting", "set", "placement.policy", "fgd")
            self.skep_of(BIN, *secret)
            self.skep_of(BIN, "access", "grant", "leaver", "invoker", "--in", "default")
            for command in of_version_6 + of_version_7 + OF_VERSION_8:
                self.skep_of(BIN, *command)
            spawns.append(self.skep_of(BIN, *traced).decode().strip())
            # A name that was revoked before is given anew.
            gone = {**cluster.environ, "SKEP_CONTEXTS": os.path.join(cluster.folder, "gone", "contexts.yaml")}
            self.skep_of(BIN, "join", "--token-file", "-", "--name", "gone", input=self.skep_of(BIN, *named), env=gone)
            cluster.transfer(self.others()[1][0])
            self.assertEqual(self.skep_of(BIN, "call", "hello", "--data", "back", env=gone), b"hello, back\n")
            (shown,) = json.loads(self.skep_of(BIN, "function", "show", "placed", "-o", "json"))
            self.assertEqual([shown[key] for key in PLACEMENT], [250, "zone=a", "zone", "hello", 7])
            self.assertEqual([row["name"] for row in json.loads(self.skep_of(BIN, "secret", "list", "-o", "json"))], ["db"])
            self.assertEqual(cluster.rows("backup", "schedule")[0]["to"], f"file:{cluster.folder}/backups")
            self.refused(FAILED, "result", released, says="released")
            self.assertEqual([cluster.rows("invocation", "show", each)[0]["trace_id"] for each in spawns], ["", "1" * 32])
            self.assertIn("turned", [row["token"] for row in cluster.rows("token", "list") if row["overlap_until_ms"]])
            self.assertEqual(cluster.rows("function", "show", "newer")[0]["effective_max"], 5)
            (space,) = cluster.rows("namespace", "show", "default")
            self.assertEqual((space["weight"], space["memory_quota_bytes"]), (2, 64 << 30))
            wait_for(lambda: [row["state"] for row in cluster.rows("function", "history", "tuned")] == ["served"], "it has served")
            self.assertEqual([(row["private"], row["gvisor"]) for row in cluster.rows("namespace", "show", "clinic")], [(True, True)])
            self.assertTrue(cluster.rows("sso", "show")[0]["enabled"])
            self.assertNotIn("leaver", [row["user"] for row in cluster.rows("access", "list")])
            self.assertRegex(cluster.skep("setting", "list").stdout.decode(), r"namespaces\.queued +100000")
            self.assertEqual(self.skep_of(BIN, "cluster", "finalize"),
                             f"nothing to do: the cluster has version {LATEST}, the highest that its schedulers support\n".encode())
            # An earlier one comes back. It disturbs nobody, and catches up as soon as it is upgraded.
            name = self.others()[1][0]
            others = self.comes_back_and_is_refused(name, BEFORE, stream)
            self.refused(FAILED, "cluster", "finalize", env=others, says=rf"the cluster keeps version {LATEST}: .* scheduler {name} .*first")
            self.replace_scheduler(name, BIN)
            written |= self.write("newest", BIN)
            self.comes_back_and_is_refused(name, BEFORE, stream)
            wait_for(lambda: "a later version of Skep" in cluster.log(name), f"{name} does not read its snapshot")
            self.replace_scheduler(name, BIN)
            cluster.transfer(name)
            stream.goes_on()
        self.assertEqual(stream.wrong, [])
        self.has_results({**stream.spawned, **written})
        self.assertEqual(cluster.call("newest"), b'"newest"')
        self.replace_agent(BIN)
        self.assertEqual(self.skep_of(BIN, "exec", "hello", "echo", "in"), b"in\n")


class ToTheNextVersion(Rolling):
    def made_up(self):
        """The folder of a function that uses what the next version brings."""
        folder = os.path.join(self.cluster.folder, "code", "made-up")
        os.makedirs(folder, exist_ok=True)
        for path, text in (("skep.yaml", "name: made-up\nruntime: python\nhandler: main.py:handle\nenv: {MADE_UP: yes}\n"),
                           ("main.py", "import os\ndef handle(p):\n    return os.environ['MADE_UP']\n")):
            with open(os.path.join(folder, path), "w", encoding="utf-8") as f:
                f.write(text)
        return folder

    def test_a_feature_waits_for_the_switch(self):
        cluster = self.cluster
        # A new cluster has all that its founders read.
        self.assertEqual(wait_for(self.version, "the version"), (LATEST, LATEST))
        with Stream(cluster) as stream:
            leader, others = self.others()
            for name in others:
                self.replace_scheduler(name, NEXT)
            cluster.transfer(others[0])
            needs = rf"env\.MADE_UP needs cluster version {LATEST + 1}, this cluster has {LATEST}: "
            self.refused(USAGE, "deploy", self.made_up(),
                         says=rf"{needs}upgrade scheduler {leader} \(Skep \d\S+\), then run `skep cluster finalize`")
            self.replace_scheduler(leader, NEXT)
            self.refused(USAGE, "deploy", self.made_up(), says=rf"{needs}run `skep cluster finalize`")
            # The version rises by itself once all members have read more for a while.
            self.assertRegex(self.members()[leader]["cluster_version_why"], r"run `skep cluster finalize`; automatically in 23 h \d+ min")
            self.skep_of(BIN, "setting", "set", "cluster.finalize_after", "1s")
            wait_for(lambda: self.version() == (LATEST + 1, LATEST + 1), "the version rises by itself")
            self.skep_of(BIN, "deploy", "--no-trial", self.made_up())
            # An earlier agent would leave out what it does not know: it is not given such functions.
            self.refused(FAILED, "call", "made-up", "--timeout", "1s", says="")
            self.assertIn("1 with an agent that is too old", self.skep_of(BIN, "why", "made-up").decode())
            self.replace_agent(NEXT)
            cluster.transfer(others[1])
            self.assertEqual(cluster.call("made-up"), b'"yes"')
            self.assertEqual(cluster.metric("skep_cluster_version", others[1]), LATEST + 1)
            # Earlier agents and command lines go on; an earlier scheduler does not.
            self.replace_agent(BEFORE)
            self.comes_back_and_is_refused(leader, BIN, stream)
            self.replace_scheduler(leader, NEXT)
            cluster.transfer(leader)
            self.skep_of(BIN, "deploy", "--no-trial", self.made_up())
        self.assertEqual(stream.wrong, [])
        self.has_results(stream.spawned)

    def test_an_absent_scheduler_prevents_the_switch_at_once(self):
        """The operator may have stopped the scheduler to roll it back."""
        cluster = self.cluster
        for _ in range(4):
            leader, (name, _other) = self.others()
            environ = cluster.context("leader", os.path.join(cluster.data, "user"), (leader,))
            cluster.kill(name)
            wait_for(lambda n=name, e=environ: not self.members(e)[n]["connected"], f"{name} is disconnected")
            self.refused(FAILED, "cluster", "finalize", env=environ, says=f"check that scheduler {name} is connected")
            self.replace_scheduler(name, cluster.programs_of.get(name, BIN))

    def test_an_earlier_scheduler_is_not_taken(self):
        """It cannot join, which leaves the token as it was; nor be added, should it have joined as a later one."""
        cluster = self.cluster
        wait_for(self.version, "the version")
        folder, address = os.path.join(cluster.data, "s7"), f"127.0.0.1:{free_ports(1)[0]}"
        token = cluster.skep("ca", "token", "--role", "scheduler", "--name", "s7").stdout

        def join(programs):
            return run([os.path.join(programs, "skep-scheduler"), "join", "--token-file", "-", "--name", "s7", "--address", address,
                        "--data", os.path.join(folder, "data"), "--config-out", os.path.join(folder, "config.yaml"),
                        "--cluster-key", f"file:{cluster.data}/cluster.key"], input=token)

        refused = join(BEFORE)
        self.assertNotEqual(refused.returncode, DONE)
        says = r"upgrade scheduler s7 first: it speaks protocol version 1 \(Skep \d\S+\), and the cluster has version \d"
        self.assertRegex(refused.stderr.decode(), says)
        joined = join(NEXT)
        self.assertEqual(joined.returncode, DONE, joined.stderr)
        cluster.programs_of["s7"] = BEFORE
        cluster.adopt("scheduler", "s7", cluster.spawn_daemon("scheduler", "s7"), address.rpartition(":")[2])
        wait_for(lambda: re.search(says, cluster.log(self.others()[0])), "the leader refuses s7")
        self.refused(USAGE, "cluster", "add", "s7", "--address", address, says=says)
        self.assertEqual(sorted(self.members()), list(self.NAMES))


def fixture_of(files):
    return files.VERSION, files.CLUSTER, files.SEAL


class FromVersionTwenty(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionTwenty)

    def test_a_steps_read_only_volume_waits_for_version_21(self) -> None:
        def plan(write: str) -> subprocess.CompletedProcess:
            step = f"{{run: ls, volumes: {{/v: {{shared: v, write: {write}}}}}}}"
            self.write("reader/skep.yaml", f"name: reader\nimage: owned\ncommand: [cat]\nbuild: {{steps: [{step}]}}\n")
            return run([os.path.join(BIN, "skep"), "deploy", "reader", "--plan"], env=self.environ, cwd=self.folder, text=True)

        os.mkdir(os.path.join(self.folder, "reader"))
        process = self.serve(BIN)
        refused, writable = plan("no"), plan("yes")
        self.assertEqual(refused.returncode, USAGE, refused.stderr)
        self.assertRegex(refused.stderr, "read-only volume of a build step needs cluster version 21.*skep cluster finalize")
        self.assertEqual(writable.returncode, DONE, writable.stderr)
        self.skep("cluster", "finalize")
        accepted = plan("no")
        self.assertEqual(accepted.returncode, DONE, accepted.stderr)
        self.end(process)

    def test_ignore_errors_waits_for_version_21_and_outlives_its_leader(self) -> None:
        os.mkdir(os.path.join(self.folder, "tolerant"))
        self.write("tolerant/skep.yaml", "name: tolerant\ncommand: [cat]\nscaling: {ignore_errors: yes}\n")
        process = self.serve(BIN)
        refused = run([os.path.join(BIN, "skep"), "deploy", "tolerant", "--at-once"], env=self.environ, cwd=self.folder, text=True)
        self.assertEqual(refused.returncode, USAGE, refused.stderr)
        self.assertRegex(refused.stderr, "scaling.ignore_errors needs cluster version 21.*skep cluster finalize")
        self.skep("cluster", "finalize")
        self.skep("deploy", "tolerant", "--at-once")
        self.end(process)
        process = self.serve(BIN)
        self.assertIn("no changes", self.skep("deploy", "tolerant", "--plan"))
        self.end(process)

    def test_layers_are_named_by_their_lists_from_version_21_on(self) -> None:
        def deploy(*args: str) -> set[str]:
            self.skep("deploy", "model", "--at-once", *args)
            return {row["digest"] for row in self.rows("image", "list") if "packages.files" in row["name"]}

        os.makedirs(os.path.join(self.folder, "model", "tuned"))
        self.environ["XDG_CACHE_HOME"] = os.path.join(self.folder, "cache")
        self.write("model/tuned/weights", random.Random(1).randbytes(1 << 20).hex())
        self.write("model/skep.yaml", "name: model\ncommand: [cat]\npackages: {models: [./tuned]}\n")
        process = self.serve(BIN)
        self.write("model/table", "0" * (8 << 20))
        without_tool = run([os.path.join(BIN, "skep"), "deploy", "model", "--at-once"], env={**self.environ, "PATH": "/nowhere"}, cwd=self.folder)
        self.assertIn(b"sent with the code: mkfs.erofs is not installed", without_tool.stderr)
        packed = deploy()
        self.skep("image", "import", "plain", "model")
        imported = self.rows("image", "show", "plain")[0]["digest"]
        self.skep("cluster", "finalize")
        self.assertEqual(deploy(), packed)
        self.assertEqual(deploy("--rebuild"), packed)  # The machines of a pool have agents of version 20.
        self.skep("pool", "delete", "group", "--yes")
        self.assertLess(packed, deploy("--rebuild"))
        self.skep("image", "import", "again", "model")
        self.assertEqual(self.rows("image", "show", "again")[0]["digest"], imported)
        self.end(process)


class FromVersionNineteen(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionNineteen)

    def test_usage_and_saved_statistics_wait_for_version_20(self) -> None:
        saved = os.path.join(self.folder, "data", "stats")
        process = self.serve(BIN)
        done = run([os.path.join(BIN, "skep"), "usage"], env=self.environ, cwd=self.folder)
        self.assertEqual(done.returncode, USAGE, done.stderr)
        self.assertRegex(done.stderr.decode(), "monthly usage needs cluster version 20.*skep cluster finalize")
        self.end(process)
        self.assertFalse(os.path.exists(saved))
        process = self.serve(BIN)
        self.skep("cluster", "finalize")
        self.assertEqual(self.rows("usage"), [])
        self.end(process)
        self.assertTrue(os.path.exists(saved))


class FromVersionTwelve(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionTwelve)

    def test_functions_become_an_application_only_after_the_switch(self) -> None:
        def deploy(program):
            self.write("pair/skep.yaml", f"command: [{program}]\nfunctions: {{left: {{}}, right: {{}}}}\n")
            self.skep("deploy", "pair", "--at-once")
            return [self.rows("function", "show", name)[0]["revision"] for name in ("left", "right")]

        os.mkdir(os.path.join(self.folder, "pair"))
        process = self.serve(BIN)
        deploy("cat")
        before = deploy("tac")
        done = run([os.path.join(BIN, "skep"), "function", "rollback", "left", "--application"], env=self.environ, cwd=self.folder)
        self.assertIn(b"roll back each function on its own", done.stderr)
        self.skep("cluster", "finalize")
        self.assertNotEqual(deploy("rev"), before)
        self.end(process)
        process = self.serve(BIN)
        self.skep("function", "rollback", "left", "--application")
        self.assertEqual([self.rows("function", "show", name)[0]["revision"] for name in ("left", "right")], before)
        self.end(process)


class FromVersionEleven(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionEleven)

    def test_the_keys_of_version_12_wait_for_the_switch_and_its_defaults_refuse_nothing(self) -> None:
        os.mkdir(os.path.join(self.folder, "site"))
        process = self.serve(BIN)
        for key in ("web: {ready: /health}", "web: {affinity: yes}", "web: {connections: 9}", "stream_grace: 1m"):
            self.write("site/skep.yaml", f"name: site\nserver: [httpd]\n{key}\n")
            done = run([os.path.join(BIN, "skep"), "deploy", "site", "--at-once"], env=self.environ, cwd=self.folder)
            self.assertRegex(done.stderr.decode(), "needs cluster version 12.*skep cluster finalize")
        self.write("site/skep.yaml", "name: site\nserver: [httpd]\n")
        self.skep("deploy", "site", "--at-once")
        self.assertIn("no changes", self.skep("deploy", "site", "--plan"))
        self.skep("cluster", "finalize")
        self.assertRegex(self.skep("deploy", "site", "--plan"), "(?s)web.ready.*web.connections")
        self.skep("deploy", "site", "--at-once")
        self.end(process)
        process = self.serve(BIN)
        self.assertIn("no changes", self.skep("deploy", "site", "--plan"))
        self.end(process)


class FromVersionTen(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionTen)

    def test_version_11_waits_for_the_switch_and_both_kinds_of_backup_verify(self) -> None:
        commands = (("setting", "set", "functions.domain", "fn.example.org"), ("key", "reencrypt"))
        objects = os.path.join(self.folder, "backups", "dev.objects")
        os.mkdir(os.path.dirname(objects))
        process = self.serve(BIN)
        for command in commands:
            done = run([os.path.join(BIN, "skep"), *command], env=self.environ, cwd=self.folder)
            self.assertRegex(done.stderr.decode(), "needs cluster version 11.*skep cluster finalize")
        self.skep("backup", "schedule", f"file:{self.folder}/backups", "--every", "1s", "--keep", "100", "--no-payloads")
        old = wait_for(lambda: self.rows("backup", "list"), "a backup")[0]["name"]
        self.assertFalse(os.path.exists(objects))
        self.skep("cluster", "finalize")
        for command in commands:
            self.skep(*command)
        self.end(process)
        # Old Raft snapshots make a new snapshot due, which carries the new key.
        snapshots = set(glob.glob(f"{self.folder}/data/raft/snapshot-*"))
        for path in snapshots:
            os.utime(path, (1, 1))
        process = self.serve(BIN)
        wait_for(lambda: set(glob.glob(f"{self.folder}/data/raft/snapshot-*")) - snapshots, "a Raft snapshot")
        count = len(self.rows("backup", "list"))
        wait_for(lambda: len(self.rows("backup", "list")) > count, "another backup")
        self.assertTrue(os.listdir(objects))
        before, after = (self.rows("backup", "verify", name, "--cluster-key", "cluster.key") for name in (old, "latest"))
        self.assertEqual(before["data_bytes"], after["data_bytes"])
        self.end(process)


class RestartFromVersionNine(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionNine)

    def test_a_restart_waits_for_the_switch_and_outlives_its_leader(self) -> None:
        restart = ("function", "restart", "greet", "--at-once")
        process = self.serve(BIN)
        done = run([os.path.join(BIN, "skep"), *restart], env=self.environ, cwd=self.folder)
        self.assertEqual(done.returncode, USAGE, done.stderr)
        self.assertRegex(done.stderr.decode(), "needs cluster version 10.*skep cluster finalize")
        self.skep("cluster", "finalize")
        self.skep(*restart)
        restarted_ms = self.rows("function", "show", "greet")[0]["restarted_ms"]
        self.end(process)
        process = self.serve(BIN)
        self.assertEqual(self.rows("function", "show", "greet")[0]["restarted_ms"], restarted_ms)
        self.end(process)


class FromVersionNine(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionNine)

    def test_a_canary_release_waits_for_the_switch_and_outlives_its_leader(self) -> None:
        os.mkdir(os.path.join(self.folder, "next"))
        self.write("next/skep.yaml", "name: greet\ncommand: [cat]\nrelease: {steps: [5%]}\n")
        process = self.serve(BIN)
        old = self.rows("function", "show", "greet")[0]["revision"]
        done = run([os.path.join(BIN, "skep"), "deploy", "next"], env=self.environ, cwd=self.folder)
        self.assertEqual(done.returncode, USAGE, done.stderr)
        self.assertRegex(done.stderr.decode(), "needs cluster version 10.*skep cluster finalize")
        self.assertEqual(self.rows("function", "show", "greet")[0]["revision"], old)
        self.skep("deploy", "next", "--at-once")
        old = self.rows("function", "show", "greet")[0]["revision"]
        self.write("next/skep.yaml", "name: greet\ncommand: [tac]\nrelease: {steps: [5%]}\n")
        self.skep("cluster", "finalize")
        # The cluster has no node, so the deploy would wait for capacity.
        deploy = spawn([os.path.join(BIN, "skep"), "deploy", "next"], env=self.environ, cwd=self.folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(deploy.wait)
        self.addCleanup(deploy.kill)
        (begun,) = wait_for(lambda: self.rows("release", "status"), "the release begins")
        self.assertEqual((begun["steps"], begun["current_revision"]), ("5%", old))
        self.end(process)
        process = self.serve(BIN)
        self.assertEqual(self.rows("release", "status", "greet")[0]["revision"], begun["revision"])
        self.skep("release", "abort", "greet")
        self.assertEqual(deploy.wait(60), FAILED)
        self.end(process)


class FromVersionEight(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionEight)
    KEYS = ("web: {}", "volumes: {/weights: {cache: weights, size: 1Gi}}", "resources: {disk: 1Gi}", "resources: {tmp_exec: true}",
            "network: {egress: internet}", "network: {interfaces: true}", "arguments: named", "batch: {max: 4}")

    def test_a_gpu_implies_tmp_exec_only_from_version_9_on(self) -> None:
        os.mkdir(os.path.join(self.folder, "gpu"))
        process = self.serve(BIN)
        self.write("gpu/skep.yaml", "name: gpu\ncommand: [cat]\nresources: {gpu: {count: 1}, tmp_exec: yes}\n")
        self.assertEqual(run([os.path.join(BIN, "skep"), "deploy", "gpu"], env=self.environ, cwd=self.folder).returncode, USAGE)
        self.write("gpu/skep.yaml", "name: gpu\ncommand: [cat]\nresources: {gpu: {count: 1}}\n")
        self.skep("deploy", "gpu", "--at-once")
        self.assertIn("no changes", self.skep("deploy", "gpu", "--plan"))
        self.skep("cluster", "finalize")
        self.assertIn("resources.tmp_exec", self.skep("deploy", "gpu", "--plan"))
        self.end(process)

    def test_limits_above_requests_wait_for_version_20(self) -> None:
        os.mkdir(os.path.join(self.folder, "sized"))
        process = self.serve(BIN)
        self.write("sized/skep.yaml", "name: sized\ncommand: [cat]\nresources: {memory: [1Gi, 2Gi]}\n")
        done = run([os.path.join(BIN, "skep"), "deploy", "sized"], env=self.environ, cwd=self.folder)
        self.assertRegex(done.stderr.decode(), "memory limit above the request needs cluster version 20")
        self.write("sized/skep.yaml", "name: sized\ncommand: [cat]\n")
        self.skep("deploy", "sized", "--at-once")
        self.skep("cluster", "finalize")
        self.assertEqual(self.rows("function", "show", "sized")[0]["memory_limit_bytes"], 256 << 20)
        self.assertIn("resources.memory.limit", self.skep("deploy", "sized", "--plan"))
        self.skep("deploy", "sized", "--at-once")
        self.assertEqual(self.rows("function", "show", "sized")[0]["memory_limit_bytes"], 4 << 30)
        self.end(process)

    def test_models_and_layers_of_large_files_wait_for_version_20(self) -> None:
        os.makedirs(os.path.join(self.folder, "model", "tuned"))
        self.environ["XDG_CACHE_HOME"] = os.path.join(self.folder, "cache")
        process = self.serve(BIN)
        self.write("model/tuned/weights", "x" * (8 << 20))
        self.write("model/skep.yaml", "name: model\ncommand: [cat]\npackages: {models: [./tuned]}\n")
        done = run([os.path.join(BIN, "skep"), "deploy", "model"], env=self.environ, cwd=self.folder)
        self.assertIn("packages.models needs cluster version 20", done.stderr.decode())
        self.write("model/skep.yaml", "name: model\ncommand: [cat]\n")
        self.skep("deploy", "model", "--at-once")
        self.assertNotIn("packages.files", self.skep("image", "list"))
        self.skep("cluster", "finalize")
        self.skep("deploy", "model", "--at-once")
        self.assertIn("packages.files", self.skep("image", "list"))
        self.end(process)

    def test_version_9_waits_for_the_switch(self) -> None:
        commands = [("spawn", "greet", "--file", "large", "--delay", "144h"), ("domain", "add", "shop.example.org")]
        self.write("large", "x" * (5 << 20))
        for number, key in enumerate(self.KEYS):
            os.mkdir(os.path.join(self.folder, f"f{number}"))
            self.write(f"f{number}/main.py", "def handle(p): return p\n")
            self.write(f"f{number}/skep.yaml", f"name: f{number}\nruntime: python\nhandler: main.py:handle\n{key}\n")
            commands.append(("deploy", f"f{number}", "--at-once"))
        process = self.serve(BIN)
        for command in commands:
            done = run([os.path.join(BIN, "skep"), *command], env=self.environ, cwd=self.folder)
            self.assertEqual(done.returncode, USAGE, done.stderr)
            self.assertRegex(done.stderr.decode(), "needs cluster version 9.*skep cluster finalize")
        # An import works before, in fixed-size chunks, and the same image takes the newer form afterwards.
        self.write("f0/weights", random.Random(1).randbytes(1 << 20).hex())
        self.skep("image", "import", "model", "f0")
        (fixed,) = self.rows("image", "show", "model")
        self.assertEqual(fixed["chunks"], -(-fixed["bytes"] // (256 << 10)))
        self.skep("cluster", "finalize")
        self.skep("image", "import", "model", "f0")
        self.assertGreater(self.rows("image", "show", "model")[0]["chunks"], fixed["chunks"])
        self.assertEqual([row["keeps_owners"] for row in (fixed, *self.rows("image", "show", "model"))], [False, True])
        for command in commands:
            self.skep(*command)
        self.end(process)
        process = self.serve(BIN)
        for number in range(len(self.KEYS)):
            self.assertIn("no changes", self.skep("deploy", f"f{number}", "--plan"))
        self.end(process)


class FromVersionSeven(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionSeven)

    def test_version_8_waits_for_the_switch_and_a_custom_role_keeps_its_name(self) -> None:
        os.mkdir(os.path.join(self.folder, "caller"))
        self.write("caller/skep.yaml", "name: caller\ncommand: [cat]\ncalls: [greet]\n")
        commands = (*OF_VERSION_8, ("deploy", "caller", "--at-once"), ("image", "import", "team/base", "caller"))
        process = self.serve(BIN)
        for command in (*commands, ("vuln", "rate", "CVE-2020-1", "low", "--reason", "unused")):
            done = run([os.path.join(BIN, "skep"), *command], env=self.environ, cwd=self.folder)
            self.assertEqual(done.returncode, USAGE, done.stderr)
            self.assertRegex(done.stderr.decode(), "needs cluster version 8.*skep cluster finalize")
        self.skep("role", "put", "log-reader", "--may", "function.read")
        self.skep("cluster", "finalize")
        for command in commands:
            self.skep(*command)
        self.end(process)
        process = self.serve(BIN)
        self.assertEqual([row["may"] for row in self.rows("role", "list") if row["role"] == "log-reader"], ["function.read"])
        self.assertTrue(self.rows("namespace", "show", "clinic")[0]["private"])
        self.end(process)


class FromVersionSix(Files):
    VERSION, CLUSTER, SEAL = fixture_of(formats_test.FilesOfVersionSix)

    def test_a_rollback_reaches_a_revision_from_before_the_switch(self) -> None:
        os.mkdir(os.path.join(self.folder, "next"))
        process = self.serve(BIN)
        stored = self.rows("function", "show", "greet")[0]["revision"]
        self.skep("cluster", "finalize")
        for command in ("cat", "tac"):
            self.write("next/skep.yaml", f"name: greet\ncommand: [{command}]\n")
            self.skep("deploy", "next", "--at-once")
        self.end(process)
        process = self.serve(BIN)
        self.assertEqual([row["state"] for row in self.rows("function", "history", "greet")][-3:], ["unknown", "untried", "untried"])
        self.assertIn(stored, self.skep("function", "rollback", "greet"))
        self.end(process)

    def test_an_irregular_time_zone_deploys_before_the_switch_and_whole_after_it(self) -> None:
        os.mkdir(os.path.join(self.folder, "zoned"))
        self.write("zoned/skep.yaml", "name: zoned\ncommand: [cat]\nschedules: [{name: s, cron: '@yearly', timezone: Africa/Casablanca}]\n")
        process = self.serve(BIN)
        self.skep("deploy", "zoned", "--at-once")
        self.assertIn("no changes", self.skep("deploy", "zoned", "--plan"))
        self.skep("cluster", "finalize")
        self.assertIn("schedules[0].zone_exceptions: added", self.skep("deploy", "zoned", "--plan"))
        self.skep("deploy", "zoned", "--at-once")
        self.end(process)
        process = self.serve(BIN)
        self.assertIn("no changes", self.skep("deploy", "zoned", "--plan"))
        self.end(process)
