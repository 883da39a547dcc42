"""Upgrades: program by program, and back, while the cluster serves; then the cluster's version rises, and what the new version
brought may be used. The NEXT programs read one version more than this build. tests/upgrade starts from the real previous release."""

import contextlib
import json
import os
import re
import signal
import socket
import ssl
import struct
import threading

from cluster import BIN, DONE, FAILED, UNKNOWN, UNREACHABLE, USAGE, ClusterCase, cmdline, free_ports, pid_alive, run, wait_for
from formats_test import LATEST, OLDEST, VERSIONS, Files

NEXT = os.path.join(VERSIONS, "next")
SPEAKS = {BIN: f"{OLDEST}-{LATEST}", NEXT: f"{OLDEST}-{LATEST + 1}"}
SNAPSHOT_ENTRIES = 1024  # after how many entries (at the most half as many more) a snapshot is due
BATCH = 2 * SNAPSHOT_ENTRIES
CONNECTED_SECONDS = 30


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
            skep = os.path.join((BIN, NEXT)[number % 2], "skep")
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

    def write_code(self, name, programs):
        """Deploys a function that returns its name."""
        folder = os.path.join(self.cluster.folder, "code", name)
        os.makedirs(folder)
        for path, text in (("skep.yaml", f"name: {name}\nruntime: python\nhandler: main.py:handle\n"),
                           ("main.py", f"def handle(p):\n    return '{name}'\n")):
            with open(os.path.join(folder, path), "w", encoding="utf-8") as f:
                f.write(text)
        self.skep_of(programs, "deploy", "--no-trial", folder)

    def write(self, name, programs):
        """A function of that name, and a batch that makes snapshots due everywhere; returns the outputs to be, by id."""
        before = {scheduler: self.snapshots(scheduler) for scheduler in self.NAMES}
        self.write_code(name, programs)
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

    def refused(self, code, *args, says, env=None, programs=BIN):
        """A command line, which must end with that code and say something that matches."""
        done = run([os.path.join(programs, "skep"), *args], env=env or self.cluster.environ)
        self.assertEqual(done.returncode, code, done.stderr)
        self.assertRegex(done.stderr.decode(), re.compile(says))

    def has_results(self, expected):
        """Each id has its result, which the command line ends with a line's end of its own."""
        ids = "".join(f"{invocation}\n" for invocation in expected).encode()
        got = self.skep_of(BIN, "result", "-", "--wait", input=ids).decode()
        self.assertEqual([line for line in got.splitlines() if line], "".join(expected.values()).splitlines())

    def version(self, environ=None):
        """The cluster's version and the possible one; None without a leader."""
        row = next(iter(self.members(environ).values()), {})
        return (row["cluster_version"], row["cluster_version_possible"]) if row else None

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

    def test_up_and_back_and_up_and_then_the_switch(self):
        cluster = self.cluster
        # A new cluster has all that its founders read.
        self.assertEqual(wait_for(self.version, "the version"), (LATEST, LATEST))
        with Stream(cluster) as stream:
            # A leader that does not know a key would deploy the rest.
            self.refused(USAGE, "deploy", self.made_up(), programs=NEXT,
                         says=rf"env\.MADE_UP needs cluster version {LATEST + 1}, the leader reads version {LATEST} at most")
            # Two are upgraded: the new version is possible, and not yet there.
            leader, others = self.others()
            for name in others:
                self.replace_scheduler(name, NEXT)
            cluster.transfer(others[0])
            upgraded = cluster.context("upgraded", os.path.join(cluster.data, "user"), (others[0],))
            self.assertEqual(wait_for(lambda: self.version(upgraded), "the version"), (LATEST, LATEST + 1))
            older = rf"upgrade scheduler {leader} \(Skep \d\S+\)"
            self.refused(FAILED, "cluster", "finalize", says=rf"the cluster keeps version {LATEST}: {older} first")
            self.assertRegex(self.skep_of(BIN, "cluster", "status", env=upgraded).decode(),
                             rf"cluster version {LATEST}, {LATEST + 1} is possible: {older}, then run `skep cluster finalize`")
            needs = rf"env\.MADE_UP needs cluster version {LATEST + 1}, this cluster has {LATEST}: "
            self.refused(USAGE, "deploy", self.made_up(), says=rf"{needs}{older}, then run `skep cluster finalize`")
            # All are, and write log and snapshots; then all go back to the earlier programs, which read them.
            self.replace_scheduler(leader, NEXT)
            self.replace_agent(NEXT)
            self.refused(USAGE, "deploy", self.made_up(), says=rf"{needs}run `skep cluster finalize`")
            written = self.write("newer", NEXT)
            self.replace_schedulers(BIN, stream)
            self.replace_agent(BIN)
            stream.goes_on()
            self.has_results(written)
            self.assertEqual(cluster.call("newer"), b'"newer"')
            # Up again. The version rises by itself once all members have read more for a while.
            self.replace_schedulers(NEXT, stream)
            self.assertRegex(self.members()[leader]["cluster_version_why"], r"run `skep cluster finalize`; automatically in 23 h \d+ min")
            self.skep_of(BIN, "setting", "set", "cluster.finalize_after", "1s")
            wait_for(lambda: self.version() == (LATEST + 1, LATEST + 1), "the version rises by itself")
            self.assertEqual(self.skep_of(BIN, "cluster", "finalize"),
                             f"nothing to do: the cluster has version {LATEST + 1}, the highest that its schedulers support\n".encode())
            self.skep_of(BIN, "deploy", "--no-trial", self.made_up())
            # An earlier agent would leave out what it does not know: it is not given such functions.
            self.refused(FAILED, "call", "made-up", "--timeout", "1s", says="")
            self.assertIn("1 with an agent that is too old", self.skep_of(BIN, "why", "made-up").decode())
            self.replace_agent(NEXT)
            successor, name = self.others()[1]
            cluster.transfer(successor)
            self.assertEqual(cluster.call("made-up"), b'"yes"')
            self.assertEqual(cluster.metric("skep_cluster_version", successor), LATEST + 1)
            # Earlier agents and command lines go on. An earlier scheduler disturbs nobody, and catches up as soon as it is upgraded.
            self.replace_agent(BIN)
            others = self.comes_back_and_is_refused(name, BIN, stream)
            self.refused(FAILED, "cluster", "finalize", env=others, says=rf"the cluster keeps version {LATEST + 1}: .* scheduler {name} .*first")
            self.replace_scheduler(name, NEXT)
            written |= self.write("newest", NEXT)
            self.comes_back_and_is_refused(name, BIN, stream)
            wait_for(lambda: "a later version of Skep" in cluster.log(name), f"{name} does not read its snapshot")
            self.replace_scheduler(name, NEXT)
            cluster.transfer(name)
            self.skep_of(BIN, "deploy", "--no-trial", self.made_up())
            stream.goes_on()
        self.assertEqual(stream.wrong, [])
        self.has_results({**stream.spawned, **written})
        self.assertEqual(cluster.call("newest"), b'"newest"')
        self.an_earlier_scheduler_is_not_taken()

    def an_earlier_scheduler_is_not_taken(self):
        """It cannot join, which leaves the token as it was; nor be added, should it have joined as a later one."""
        cluster = self.cluster
        folder, address = os.path.join(cluster.data, "s7"), f"127.0.0.1:{free_ports(1)[0]}"
        token = cluster.skep("ca", "token", "--role", "scheduler", "--name", "s7").stdout

        def join(programs):
            return run([os.path.join(programs, "skep-scheduler"), "join", "--token-file", "-", "--name", "s7", "--address", address,
                        "--data", os.path.join(folder, "data"), "--config-out", os.path.join(folder, "config.yaml"),
                        "--cluster-key", f"file:{cluster.data}/cluster.key"], input=token)

        refused = join(BIN)
        self.assertNotEqual(refused.returncode, DONE)
        says = rf"upgrade scheduler s7 first: it speaks protocol versions {OLDEST} to {LATEST} \(Skep \d\S+\), and the cluster has version {LATEST + 1}"
        self.assertRegex(refused.stderr.decode(), says)
        joined = join(NEXT)
        self.assertEqual(joined.returncode, DONE, joined.stderr)
        cluster.programs_of["s7"] = BIN
        cluster.adopt("scheduler", "s7", cluster.spawn_daemon("scheduler", "s7"), address.rpartition(":")[2])
        wait_for(lambda: re.search(says, cluster.log(self.others()[0])), "the leader refuses s7")
        self.refused(USAGE, "cluster", "add", "s7", "--address", address, says=says)
        self.assertEqual(sorted(self.members()), list(self.NAMES))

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


def greet_as_release_0_2_0(link):
    """Sends the hello of that release, and returns all that the peer says until it is done."""
    hello = bytes([0x08, 1, 0x10, 20, 0x1a, 5]) + b"0.2.0"  # version_min, version_max and build
    envelope = bytes([0x08, 1, 0x82, 0x01, len(hello)]) + hello
    header, data, bye = struct.Struct("<IBxxxQ"), 2, 3  # common/net/frame.h
    link.sendall(header.pack(len(envelope), data, 1) + envelope)
    said, kind = b"", data
    with link.makefile("rb") as frames:
        while kind != bye and (head := frames.read(header.size)):
            size, kind, _ = header.unpack(head)
            said += frames.read(size)
    return said.decode(errors="replace")


class PeersBeforeTheOldestVersion(Files):
    VERSION, CLUSTER = 1, "old"

    def tls(self, protocol, folder):
        context = ssl.SSLContext(protocol)
        context.check_hostname = False
        context.load_verify_locations(f"{self.folder}/{folder}/ca.crt")
        context.load_cert_chain(f"{self.folder}/{folder}/cert.pem", f"{self.folder}/{folder}/key.pem")
        return context

    def test_a_scheduler_refuses_them_and_says_which_to_upgrade(self):
        self.prepare()
        process = self.serve()
        host, port = self.address.split(":")
        for role in "scheduler", "agent", "web", "user":
            name = f"old-{role}"
            self.skep("ca", "issue", role, name, "--out", name, "--cluster", self.CLUSTER, "--dir", "ca")
            with self.tls(ssl.PROTOCOL_TLS_CLIENT, name).wrap_socket(socket.create_connection((host, port), CONNECTED_SECONDS)) as link:
                self.assertRegex(greet_as_release_0_2_0(link), rf"upgrade {role} {name} first: scheduler s1 speaks protocol versions "
                                                               rf"{OLDEST} to {LATEST} .* versions 1 to 20 \(Skep 0\.2\.0\)")
        self.end(process)

    def test_the_cli_refuses_such_a_scheduler_and_names_both_ways(self):
        def answer():
            with contextlib.suppress(OSError):  # The test's end shuts the listener down.
                while True:
                    with self.tls(ssl.PROTOCOL_TLS_SERVER, "s1").wrap_socket(listener.accept()[0], server_side=True) as link:
                        greet_as_release_0_2_0(link)

        self.prepare()
        host, port = self.address.split(":")
        listener = self.enterContext(socket.create_server((host, int(port))))
        scheduler = threading.Thread(target=answer, daemon=True)
        scheduler.start()
        self.addCleanup(scheduler.join)
        self.addCleanup(listener.shutdown, socket.SHUT_RDWR)
        refused = self.ask("function", "list")
        self.assertNotEqual(refused.returncode, DONE)
        self.assertRegex(refused.stderr.decode(), r"\(Skep 0\.2\.0\) is older than 0\.3\.0: upgrade the cluster to 0\.3\.0 .* finalize it; "
                                                  "or stop all daemons and instances, copy the data directories")
