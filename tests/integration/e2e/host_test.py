"""skep host without systemd: each host is a directory (SKEP_HOST_ROOT) with tests/lib/fake_systemctl.py as its systemctl."""

import json
import os
import shutil
import tempfile
import unittest
from pathlib import Path

import cluster
from cluster import BIN, BROKEN, DENIED, DONE, FAILED, USAGE, reserve_port, run, wait_for

NOBODY = 65534
UNITS = ("skep-web", "skep-agent", "skep-scheduler")


class HostsCase(unittest.TestCase):
    def setUp(self):
        if os.geteuid() != 0:
            raise unittest.SkipTest("cells need root")
        self.folder = Path(tempfile.mkdtemp(prefix="skep-e2e."))
        self.folder.chmod(0o755)
        self.addCleanup(shutil.rmtree, self.folder)
        self.environ = {**os.environ, "SKEP_CONTEXTS": str(self.folder / "contexts.yaml")}
        self.recovery = self.folder / "prod.recovery"

    def host(self, name):
        root = self.folder / name
        (root / "etc/skep").mkdir(parents=True)
        (root / "systemctl").write_text(f'#!/bin/sh\nexec /usr/bin/python3 -IS {Path(cluster.__file__).with_name("fake_systemctl.py")} "$@"\n')
        (root / "systemctl").chmod(0o755)
        self.addCleanup(self.power_off, root)
        return root

    def systemctl(self, host, verb, unit):
        return run([host / "systemctl", verb, unit], env={**self.environ, "SKEP_HOST_ROOT": str(host)}).returncode

    def power_off(self, host):
        for unit in UNITS:
            self.systemctl(host, "stop", unit)
        run([f"{BIN}/skep-agent", "stop-instances", "--data", host / "var/lib/skep/agent"])
        for log in host.glob("*.log"):
            self.assertNotRegex(log.read_text(errors="replace"), BROKEN)

    def skep(self, *args, on="", code=DONE, stdin=None, **environ):
        done = run([f"{BIN}/skep", *args], env={**self.environ, "SKEP_HOST_ROOT": str(on), **environ}, cwd=self.folder, input=stdin, timeout=300)
        self.assertEqual(done.returncode, code, done.stderr.decode() + done.stdout.decode())
        return done.stdout if code == DONE else done.stdout + done.stderr

    def json(self, *args, **options):
        return json.loads(self.skep(*args, "-o", "json", **options))

    def init(self, host, *args):
        made = self.json("host", "init", "--cluster", "prod", "--root", "alice", *args, on=host)
        self.skep("join", "--token-file", "-", "--name", "alice", stdin=made["token"].encode())
        return made

    def first(self, name, *args):
        host = self.host(name)
        self.init(host, "--name", name, "--address", address(), *args)
        return host

    def token(self, role, *args):
        return self.skep("ca", "token", "--role", role, *args)

    def join(self, host, token, *args, code=DONE):
        said = self.skep("host", "join", "--token-file", "-", "-o", "json", *args, on=host, stdin=token, code=code)
        return json.loads(said) if code == DONE else said

    def node(self):
        row, = self.json("node", "list")
        return row["state"], row["reason"]

    def members(self):
        return {row["name"]: row["role"] for row in self.json("cluster", "status", "--wait")}


class Hosts(HostsCase):
    def test_a_node_joins_drains_returns_and_leaves(self):
        h1 = self.first("s1")
        self.assertEqual(self.recovery.stat().st_mode & 0o777, 0o600)
        status, = self.json("cluster", "status")
        self.assertEqual((status["access_mode"], status["encrypted"]), ("enforce", True))
        self.assertTrue(self.json("key", "status")[0]["required"])
        self.assertFalse(self.init(h1)["changed"])
        self.assertIn(b"first run skep host leave", self.skep("host", "init", "--cluster", "other", "--root", "alice", on=h1, code=FAILED))

        (h1 / "etc/skep/agent.yaml").write_text("gvisor: {enabled: off}\nlabels: {disk: nvme}\n")
        token, name = self.token("agent"), f"host{os.getpid()}"
        options = ["--name", name, "--address", address(), "--label", "zone=a", "--label", "rack=3"]
        self.assertIn(b"only schedulers", self.join(h1, token, *options, "--recovery-file", self.recovery, code=USAGE))
        self.assertEqual(self.join(h1, token, *options)["role"], "agent")
        self.assertEqual(self.node(), ("ready", ""))
        self.assertRegex(self.skep("node", "show", name).decode(), "disk=nvme.*rack=3.*zone=a")
        agent = (h1 / "skep-agent.pid").read_text()
        self.assertFalse(self.join(h1, token, *options)["changed"])
        self.assertFalse(self.join(h1, self.token("agent"), *options)["changed"])
        self.assertEqual((h1 / "skep-agent.pid").read_text(), agent)
        self.join(self.host("late"), token, "--name", "late", "--address", address(), code=DENIED)
        self.join(h1, self.token("web", "--name", "localhost"), "--address", address())
        check = self.json("host", "check", on=h1)
        self.assertEqual([(r["role"], r["state"]) for r in check["roles"]], [("scheduler", "voter"), ("agent", "ready"), ("web", "accepted")])
        config = h1 / "etc/skep/scheduler.yaml"
        usual = config.read_text()
        config.write_text(usual + "raft: {free_min: 64Ti}\n")
        self.assertRegex(self.skep("host", "check", "--quick", on=h1, code=FAILED), rb"problem: scheduler s1: the disk has only \d+ MiB free at /")
        config.write_text(usual)

        for cordon, back in ([], ("ready", "")), (["--reason", "disk swap"], ("cordoned", "disk swap")):
            if cordon:
                self.skep("node", "cordon", name, *cordon)
            self.assertEqual(self.json("host", "drain", on=h1)["state"], "drained")
            self.skep("host", "resume", on=h1)
            self.assertEqual(self.node(), back)
        self.skep("node", "drain", name)
        self.skep("host", "drain", on=h1)
        self.skep("host", "resume", on=h1)
        self.assertEqual(self.node()[0], "draining")

        other = self.host("other")
        stranger = self.json("host", "init", "--cluster", "prod", "--root", "bob", "--name", "s1", "--address", address(),
                             "--recovery-file", "other.recovery", on=other)["token"]
        refused = run([f"{BIN}/skep-agent", "join", "--token-file", "-", "--name", "n9", "--data", h1 / "var/lib/skep/agent",
                       "--config-out", self.folder / "n9.yaml"], input=stranger.encode())
        self.assertIn(b"belongs to a running agent", refused.stderr)

        self.assertEqual(self.json("gateway", "list"), [{"name": "localhost", "state": "ready"}])
        self.assertIn(b"last scheduler", self.skep("host", "leave", "--yes", on=h1, code=FAILED))
        self.assertEqual(self.json("gateway", "list"), [])
        self.assertEqual(self.json("node", "list"), [])
        self.assertEqual(list((h1 / "var/lib/skep/agent").iterdir()), [])
        self.assertEqual([path.name for path in h1.glob("*.enabled")], ["skep-scheduler.enabled"])
        self.assertEqual((h1 / "run/skep-host.lock").stat().st_mode & 0o777, 0o600)
        config = h1 / "etc/skep/scheduler.yaml"
        text = config.read_text()
        config.write_text(text.replace('/var/lib/skep/scheduler"', '/etc"'))
        os.chown(config, NOBODY, NOBODY)
        self.assertIn(b"does not belong to root", self.skep("host", "leave", "--yes", "--force", on=h1, code=DENIED))
        config.write_text(text)
        self.assertEqual(self.json("host", "leave", "--yes", "--force", on=h1), {"left": ["scheduler"], "changed": True})
        self.assertEqual(len(list(h1.rglob("*.key"))), 2, "the only copy of a cluster's keys stays")
        self.assertEqual(self.json("host", "leave", "--yes", on=h1), {"left": [], "changed": False})

    def test_schedulers_add_and_remove_themselves_and_a_recovery_file_restores(self):
        h1, h2 = self.first("s1"), self.host("s2")
        token, options = self.token("scheduler", "--name", "s2"), ["--address", address()]
        self.assertIn(b"needs the cluster key", self.join(h2, token, *options, code=USAGE))
        self.skep("key", "create", "wrong.key")
        self.join(h2, token, *options, "--cluster-key", "wrong.key", code=FAILED)
        self.join(h2, token, *options, "--recovery-file", self.recovery)
        self.assertEqual(self.members(), {"s1": "voter", "s2": "voter"})
        options[1] = address()
        self.assertTrue(self.join(h2, token, *options)["changed"])
        wait_for(lambda: options[1].encode() in self.skep("cluster", "status", "--wait"), "the cluster has the new address")
        spent, data, token = token, self.folder / "s4", self.token("scheduler")
        data.mkdir()
        os.chown(data, NOBODY, NOBODY)
        join = [f"{BIN}/skep-scheduler", "join", "--token-file", "-", "--name", "s4", "--address", address(), "--data", data,
                "--config-out", self.folder / "s4.yaml"]
        self.assertEqual(run(join, input=token).returncode, DONE)
        self.assertEqual({path.stat().st_uid for path in data.rglob("*")}, {NOBODY})
        self.assertIn(b"joined already", run(join, input=token).stdout)
        shutil.rmtree(data / "pki")
        (elsewhere := self.folder / "elsewhere").mkdir()
        (data / "pki").symlink_to(elsewhere)
        self.assertIn(b"nor a link to a directory of the same user", run(join, input=self.token("scheduler", "--name", "s4")).stderr)
        self.assertEqual(list(elsewhere.iterdir()), [])
        self.skep("secret", "set", "db", "--file", "-", stdin=b"hunter2")
        self.skep("backup", "create", "prod.skepbackup")

        self.assertIn("may_bootstrap: no", (h1 / "etc/skep/scheduler.yaml").read_text())
        self.skep("cluster", "remove", "s2", "--yes")
        self.assertIn(b"was removed", self.join(h2, spent, *options, code=DENIED))
        self.join(h2, self.token("scheduler", "--name", "s2"), *options)
        self.skep("cluster", "transfer", "s2")
        self.skep("host", "leave", "--yes", on=h2)
        self.assertEqual(self.members(), {"s1": "voter"})
        self.assertEqual([path for path in h2.rglob("*.key")], [])

        self.systemctl(h1, "stop", "skep-scheduler")
        shutil.rmtree(h1 / "var/lib/skep/scheduler/raft")
        self.assertEqual(self.systemctl(h1, "start", "skep-scheduler"), DONE)
        self.assertEqual((h1 / "skep-scheduler.log").read_text().count("empty data directory: bootstrapping"), 1)
        self.systemctl(h1, "stop", "skep-scheduler")
        h3 = self.host("s3")
        self.assertIn(b"--restore", self.skep("host", "init", "--cluster", "prod", "--root", "alice", "--address", address(), "--name", "s3",
                                              on=h3, code=FAILED))
        at = self.init(h3, "--address", address(), "--name", "s3", "--restore")["address"]
        self.skep("ca", "unpack", self.recovery, "--dir", "keys", "--address", at)
        self.skep("backup", "restore", "prod.skepbackup", "--cluster-key", "keys/cluster.key", "--yes")
        self.skep("access", "emergency", "--reason", "test", SKEP_CONTEXTS="keys/contexts.yaml")
        wait_for(lambda: b"db" in self.skep("secret", "list", SKEP_CONTEXTS="keys/contexts.yaml"), "the restored secret")


def address():
    return f"127.0.0.1:{reserve_port()}"
