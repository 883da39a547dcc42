"""Schedulers come and go while the cluster serves."""

import json
import os
import pathlib
import signal
import subprocess
import threading
import unittest

from cluster import DONE, FAILED, UNREACHABLE, USAGE, Caller, Cluster, ClusterCase, free_ports, wait_for


class JoiningCase(ClusterCase):
    """A cluster that grows by schedulers that join with a token."""

    def join(self, name, machine=None):
        return self.cluster.join_scheduler(name, machine)

    def add(self, name, address):
        self.cluster.skep("cluster", "add", name, "--address", address)
        wait_for(lambda: [r for r in self.cluster.status() if r["name"] == name and r["role"] == "voter" and r["connected"]],
                 f"{name} votes")


class Membership(JoiningCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")
        cls.cluster.call("hello")
        # Deployed and never called: no agent has its code yet.
        cls.cluster.deploy_python("early", "def handle(p):\n    return 'from long ago'\n")

    def members(self):
        return sorted(row["name"] for row in self.cluster.status())

    def test_a_cluster_moves_to_a_new_scheduler(self):
        cluster = self.cluster
        with Caller(cluster, "hello", "m", b"hello, m\n") as caller:
            wait_for(lambda: caller.good > 0, "calls succeed")
            address = self.join("s4")
            cluster.skep("cluster", "add", "s4", "--address", address)
            self.assertEqual(self.members(), ["s1", "s2", "s3", "s4"])
            wait_for(lambda: [r for r in cluster.status() if r["name"] == "s4" and r["role"] == "voter" and r["connected"]],
                     "s4 votes")
            wait_for(lambda: os.listdir(os.path.join(cluster.data, "s4", "data", "chunks")), "s4 has chunks")
            cluster.transfer("s4")
            for name in ("s1", "s2", "s3"):
                cluster.skep("cluster", "remove", name, "--yes")
            environ = cluster.context("moved", os.path.join(cluster.data, "user"), ("s4",))
            status = cluster.rows("cluster", "status", env=environ)
            self.assertEqual([(row["name"], row["leader"]) for row in status], [("s4", True)])
            for name in ("s1", "s2", "s3"):
                cluster.kill(name)
            self.assertEqual(cluster.skep("call", "early", env=environ).stdout, b'"from long ago"')
        self.assertEqual(caller.wrong, [])
        self.assertEqual([code for _, code, _ in caller.failed if code not in (3, 5)], [], caller.failed)


class Signing(JoiningCase):
    SCHEDULERS, AGENTS = 1, 1

    def test_the_authority_key_is_for_members(self):
        """Whoever leads must sign; whoever has only joined must not be able to."""
        cluster = self.cluster
        address, key = self.join("s2"), os.path.join(cluster.data, "s2", "data", "pki", "ca.key")
        wait_for(lambda: "connected" in cluster.log("s2"), "s2 is connected")
        self.assertFalse(os.path.exists(key))
        self.add("s2", address)
        wait_for(lambda: os.path.exists(key), "s2 has the key")
        self.assertRegex(cluster.log("s1"), "CA key handed over.*s2")
        cluster.transfer("s2")
        cluster.skep("cluster", "remove", "s1", "--yes")
        environ = cluster.context("signed", os.path.join(cluster.data, "user"), ("s2",))
        self.assertIn(b"skep-join-v1.", cluster.skep("ca", "token", "--role", "user", env=environ).stdout)


class Replaced(JoiningCase):
    SCHEDULERS, AGENTS = 1, 1

    def test_a_removed_scheduler_makes_way_for_its_successor(self):
        """It still runs, and would speak for the same member."""
        cluster = self.cluster
        self.add("s2", self.join("s2"))
        cluster.skep("cluster", "remove", "s2", "--yes")
        self.add("s2", self.join("s2", "successor"))
        wait_for(lambda: "revoked (removed from the cluster" in cluster.log("s2"), "the old s2 reads why it is refused")
        self.assertEqual(sorted(row["name"] for row in cluster.status() if row["connected"]), ["s1", "s2"])


class Grown(JoiningCase):
    SCHEDULERS, AGENTS = 1, 1

    def power_fails(self, names):
        """All of them end at once and start again; then one leads and the cluster serves."""
        cluster = self.cluster
        for name in names:
            cluster.kill(name)
        for name in names:
            cluster.restart(name)
        environ = cluster.context("grown", os.path.join(cluster.data, "user"), names)

        def are_back():
            """A scheduler learns the names of the others when it has applied the log, or when they connect."""
            answer = cluster.skep("cluster", "status", "-o", "json", env=environ, check=False)
            rows = json.loads(answer.stdout) if answer.returncode == DONE else []
            return any(row["leader"] for row in rows) and sorted(row["name"] for row in rows) == sorted(names)

        wait_for(are_back, f"one of {names} leads them all")
        # A scheduler that was added a moment ago may lead before it has fetched the code from the others.
        wait_for(lambda: cluster.skep("call", "hello", env=environ, check=False).stdout == b"hello, world\n", "hello answers")

    def test_a_grown_cluster_has_a_leader_after_a_power_failure(self):
        cluster = self.cluster
        cluster.deploy_example("hello")
        for name in ("s2", "s3", "s4"):
            self.add(name, self.join(name))
        self.power_fails(["s1", "s2", "s3", "s4"])
        # Nobody that the configuration of s2 names is left.
        cluster.transfer("s4")
        cluster.skep("cluster", "remove", "s1", "--yes")
        cluster.kill("s1")
        self.power_fails(["s2", "s3", "s4"])


class Followed(JoiningCase):
    SCHEDULERS, AGENTS = 1, 1

    def restarted(self, environ):
        """The agent restarts, and its node is ready again."""
        cluster = self.cluster
        cluster.kill("n1")
        wait_for(lambda: cluster.rows("node", "list", env=environ)[0]["state"] == "lost", "n1 is lost")
        cluster.restart("n1")
        wait_for(lambda: cluster.rows("node", "list", env=environ)[0]["state"] == "ready", "n1 is ready")

    def test_an_agent_finds_a_leader_that_its_configuration_does_not_name(self):
        cluster = self.cluster
        learnt = os.path.join(cluster.data, "n1", "data", "schedulers")
        self.add("s2", self.join("s2"))
        environ = cluster.context("followed", os.path.join(cluster.data, "user"), ("s2",))
        wait_for(lambda: os.path.exists(learnt), "n1 has learnt who the schedulers are")
        cluster.transfer("s2")
        # Told by the scheduler that it knows.
        os.unlink(learnt)
        self.restarted(environ)
        # Told by the agent before it.
        cluster.skep("cluster", "remove", "s1", "--yes")
        cluster.kill("s1")
        self.restarted(environ)


class Configured(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    def test_a_configured_address_outlives_the_one_that_the_leader_names(self):
        cluster = self.cluster
        path = os.path.join(cluster.data, "n1", "config.yaml")
        with open(path, encoding="utf-8") as f:
            text = f.read()
        with open(path, "w", encoding="utf-8") as f:
            f.write(text.replace("127.0.0.1:", "localhost:"))
        down = cluster.followers()[0]
        cluster.kill(down)
        cluster.kill("n1")
        before = len(cluster.log("n1"))
        cluster.restart("n1")
        wait_for(lambda: "event=leader" in cluster.log("n1")[before:], "n1 knows the leader")
        cluster.restart(down)
        cluster.transfer(down)
        wait_for(lambda: f"event=leader scheduler={down}" in cluster.log("n1")[before:], "n1 knows the next one")
        self.assertNotIn('event="scheduler dropped from the address list" address=localhost', cluster.log("n1")[before:])


class Mistakes(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    def test_adding_without_an_address(self):
        self.fails(USAGE, "cluster", "add", "s9", says="--address")

    def test_adding_with_a_wrong_address(self):
        self.fails(USAGE, "cluster", "add", "s9", "--address", "nowhere", says="HOST:PORT")

    def test_removing_one_that_is_not_there(self):
        self.fails(FAILED, "cluster", "remove", "s9", "--yes", says="no scheduler is named s9")

    def test_removing_a_node_that_is_not_there_revokes_nothing(self):
        self.fails(FAILED, "node", "remove", "n11", "--yes", says="no node is named n11")
        self.assertNotIn(b"n11", self.cluster.skep("ca", "list").stdout)

    def test_transfer_to_one_that_is_not_there(self):
        self.fails(FAILED, "cluster", "transfer", "s9", says="no scheduler is named s9")

    def test_removing_the_only_one(self):
        self.fails(USAGE, "cluster", "remove", "s1", "--yes", says="the last voter cannot be removed")
        self.assertEqual(self.cluster.leader(), "s1")

    def test_adding_one_that_does_not_answer_gives_it_no_vote(self):
        cluster = self.cluster
        self.fails(UNREACHABLE, "cluster", "add", "s9", "--address", f"127.0.0.1:{free_ports(1)[0]}", timeout=90,
                   says="does not catch up")
        self.assertEqual(cluster.leader(), "s1")
        self.assertEqual([row["name"] for row in cluster.status() if row["role"] == "voter"], ["s1"])
        cluster.deploy_example("hello")
        self.assertEqual(cluster.call("hello"), b"hello, world\n")
        cluster.skep("cluster", "remove", "s9", "--yes")
        self.assertEqual([row["name"] for row in cluster.status()], ["s1"])

    def test_a_refused_add_changes_no_address(self):
        cluster = self.cluster
        self.fails(FAILED, "cluster", "add", "s1", "--address", f"127.0.0.1:{free_ports(1)[0]}", says="s1 is a member at")
        self.fails(FAILED, "cluster", "add", "s8", "--address", cluster.address("s1"), says="is the address of scheduler s1")
        cluster.skep("ca", "token", "--role", "user", "--name", "bob")
        cluster.skep("key", "list")
        self.fails(FAILED, "cluster", "remove", "s8", "--yes", says="no scheduler is named s8")

    def test_a_second_cluster_in_the_same_folder(self):
        self.fails(FAILED, "dev", "--data", self.cluster.data, "--detach", says="skep dev stop")


class Beside(ClusterCase):
    """Another cluster of skep dev, under the same contexts."""

    SCHEDULERS, AGENTS = 1, 1

    def setUp(self):
        self.other = os.path.join(self.cluster.folder, "it's #2: {other}")
        self.before = self.cluster.rows("context", "list")

    def test_it_takes_what_it_brought_and_no_more(self):
        cluster, kept = self.cluster, os.path.join(self.other, "kept")
        web = pathlib.Path(cluster.contexts).with_name("web.json")
        first = web.read_text("utf-8")
        cluster.skep("dev", "--data", self.other, "--detach")
        self.assertNotEqual(web.read_text("utf-8"), first)
        # The first keeps its context; the second has its folder's name.
        self.assertEqual([row["name"] for row in cluster.rows("context", "list")], ["dev", "its2other"])
        self.assertEqual(len(cluster.rows("node", "list", "--context", "dev")), 1)
        with open(kept, "w", encoding="ascii"):
            pass
        cluster.skep("dev", "stop", "--data", self.other)
        self.assertEqual(os.listdir(self.other), ["kept"])
        self.assertEqual(cluster.rows("context", "list"), self.before)
        self.assertEqual(web.read_text("utf-8"), first)
        os.unlink(kept)
        os.rmdir(self.other)

    def test_one_that_was_stopped_does_not_take_the_next_with_it(self):
        cluster = self.cluster
        first = cluster.start_skep("dev", "--data", self.other, stdout=subprocess.PIPE)
        while b"until Ctrl-C" not in first.stdout.readline():
            self.assertIsNone(first.poll())
        cluster.skep("dev", "stop", "--data", self.other)
        cluster.skep("dev", "--data", self.other, "--detach")
        first.send_signal(signal.SIGINT)
        self.assertIn(b"the cluster was stopped by skep dev stop", first.communicate(timeout=60)[0])
        cluster.skep("dev", "status", "--data", self.other)
        cluster.skep("dev", "stop", "--data", self.other)
        self.assertFalse(os.path.exists(self.other))


class OneDaemon(unittest.TestCase):
    def test_dev_stop_twice(self):
        cluster = Cluster(1, 1)
        self.addCleanup(cluster.remove)
        cluster.start()
        cluster.skep("dev", "status", "--data", cluster.data)
        cluster.stop()
        again = cluster.skep("dev", "stop", "--data", cluster.data, check=False)
        self.assertEqual(again.returncode, FAILED)
        self.assertIn(b"no development cluster", again.stderr)

    def test_dev_restarts_daemons_from_the_first_exercise_on(self):
        cluster = Cluster(1, 1)
        self.addCleanup(cluster.remove)
        cluster.start()
        agent, scheduler = cluster.pid("n1"), cluster.pid("s1")
        cluster.kill("n1")
        cluster.kill("s1")
        pathlib.Path(cluster.data, "s1", "data", "killed-by-exercise").touch()
        wait_for(lambda: cluster.pid("s1") != scheduler, "s1 was restarted")
        cluster.skep("cluster", "status", "--wait")
        self.assertEqual(cluster.pid("n1"), agent)
        pathlib.Path(cluster.data, "s1", "data", "exercised").touch()
        scheduler = cluster.pid("s1")
        os.kill(scheduler, signal.SIGKILL)
        wait_for(lambda: cluster.pid("s1") != scheduler, "s1 was restarted again")
        self.assertEqual(cluster.pid("n1"), agent)
        supervisor = cluster.start_skep("dev", "supervise", "--restart", "--data", cluster.data)
        wait_for(lambda: cluster.pid("n1") != agent, "n1 was restarted")
        threading.Thread(target=supervisor.communicate).start()
        cluster.stop()

    def test_dev_stop_where_the_disk_is_full(self):
        """The folder takes the room that the contexts need."""
        if os.geteuid() != 0:
            self.skipTest("a disk of its own needs root")
        cluster = Cluster(1, 1)
        self.addCleanup(cluster.remove)
        disk = os.path.join(cluster.folder, "disk")
        os.mkdir(disk)
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=600m", "disk", disk], check=True)
        cluster.data, contexts = os.path.join(disk, "data"), os.path.join(disk, "contexts.yaml")
        cluster.environ["SKEP_CONTEXTS"] = contexts
        with open(contexts, "w", encoding="utf-8") as f:
            f.write('contexts: [{name: prod, schedulers: ["127.0.0.1:7400"], ca: /ca, cert: /cert, key: /key}]\n')
        cluster.start()
        cluster.kill("n1")
        cluster.kill("s1")  # it would make room
        with open(os.path.join(cluster.data, "n1", "data", "much"), "wb", buffering=0) as f, self.assertRaises(OSError):
            while True:
                f.write(bytes(1 << 16))
        cluster.skep("dev", "stop", "--data", cluster.data)
        self.assertEqual(os.listdir(disk), ["contexts.yaml"])
        self.assertEqual([row["name"] for row in cluster.rows("context", "list")], ["prod"])

    def test_dev_stop_gives_the_current_context_back(self):
        cluster = Cluster(1, 1)
        self.addCleanup(cluster.remove)
        os.makedirs(os.path.dirname(cluster.contexts))
        with open(cluster.contexts, "w", encoding="utf-8") as f:
            f.write("current: prod\ncontexts:\n")
            for name in ("prod", "test"):
                f.write(f'  - {{name: {name}, schedulers: ["127.0.0.1:7400"], ca: /ca, cert: /cert, key: /key}}\n')
        os.chmod(cluster.contexts, 0o600)
        web, ca = pathlib.Path(cluster.contexts).with_name("web.json"), pathlib.Path(cluster.folder, "user", "ca.crt")
        ca.parent.mkdir()
        ca.touch()  # named as in a development cluster
        saved = f'{{"url": "https://prod.invalid", "token": "the only copy", "ca": "{ca}"}}'
        web.write_text(saved, "utf-8")
        cluster.start()
        self.assertEqual([row["name"] for row in cluster.rows("context", "list") if row["current"]], ["dev"])
        cluster.skep("dev", "stop", "--data", cluster.data)
        self.assertEqual(web.read_text("utf-8"), saved)
        self.assertEqual([(row["name"], row["current"]) for row in cluster.rows("context", "list")],
                         [("prod", True), ("test", False)])
