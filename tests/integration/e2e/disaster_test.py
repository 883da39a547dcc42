"""Disks are lost, damaged and wiped: what a majority had is never lost, and there is a way back from each."""

import contextlib
import glob
import os
import re
import shutil
import socket

from cluster import BIN, DONE, FAILED, UNREACHABLE, ClusterCase, free_ports, run, wait_for

REJOINS_SECONDS = 60


class Disaster(ClusterCase):
    SCHEDULERS = 3

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_example("hello")
        cls.cluster.call("hello")

    def setUp(self):
        wait_for(lambda: len(self.voters()) == 3 and self.cluster.leader(), "three voters, one of which leads",
                 REJOINS_SECONDS)
        wait_for(lambda: {row["connected"] for row in self.cluster.status()} == {True}, "all connected", REJOINS_SECONDS)

    def voters(self):
        return [row["name"] for row in self.cluster.status() if row["role"] == "voter"]

    def follower(self):
        return self.cluster.followers()[-1]

    def config(self, name):
        return os.path.join(self.cluster.data, name, "config.yaml")

    def raft(self, name):
        return os.path.join(self.cluster.data, name, "data", "raft")

    def scheduler(self, verb, name, *options):
        """Runs skep-scheduler VERB on a scheduler's configuration."""
        return run([os.path.join(BIN, "skep-scheduler"), verb, "--config", self.config(name), *options])

    def wipe(self, name, *options):
        done = self.scheduler("wipe", name, "--yes", *options)
        self.assertEqual(done.returncode, DONE, done.stderr)

    def await_start(self, address):
        """The leader gives a new member only a few seconds to answer, and a start can take longer."""
        host, port = address.split(":")

        def serves():
            """The port opens before the log does. Only the event loop closes a connection."""
            with contextlib.suppress(OSError), socket.create_connection((host, port), REJOINS_SECONDS) as probe:
                probe.shutdown(socket.SHUT_WR)
                probe.recv(1)
                return True
            return False

        wait_for(serves, f"a scheduler serves at {address}", REJOINS_SECONDS)

    def add(self, name, address=None):
        address = address or self.cluster.address(name)
        self.await_start(address)
        self.cluster.skep("cluster", "add", name, "--address", address, timeout=120)

    def dies(self, name):
        """Starts a scheduler that cannot run; returns what it says."""
        done = run([os.path.join(BIN, "skep-scheduler"), "--config", self.config(name)])
        self.assertEqual(done.returncode, FAILED, done.stderr)
        return done.stderr.decode(errors="replace")

    def test_a_wiped_member_is_removed_and_added_again(self):
        cluster = self.cluster
        name = self.follower()
        data = os.path.dirname(self.raft(name))

        def payloads() -> set[str]:
            return set(glob.glob(f"{data}/payloads/??/*"))

        waiting = cluster.skep("spawn", "hello", "--data", "x" * 40000, "--delay", "1h").stdout.decode().strip()
        large = wait_for(lambda: {p for p in payloads() if os.path.getsize(p) >= 40000}, "the input is there", REJOINS_SECONDS)
        self.assertIn(b"in use by another process", self.scheduler("wipe", name, "--payloads", "--yes").stderr)
        cluster.kill(name)
        cluster.skep("cluster", "remove", name, "--yes")
        self.wipe(name)
        self.assertLessEqual(large, payloads())
        planted = [f"{data}/{path}" for path in ("stats", "payloads/new.7", "payloads/lost+found/other", "audit/evidence.damaged")]
        for path in planted:
            os.makedirs(os.path.dirname(path), exist_ok=True)
            with open(path, "wb"):
                pass
        self.wipe(name, "--payloads")
        self.assertEqual(payloads(), set())
        self.assertEqual([path for path in planted if os.path.exists(path)], planted[2:])
        for path in planted[2:]:
            os.unlink(path)
        os.rmdir(f"{data}/payloads/lost+found")
        cluster.restart(name)
        # It founds nothing of its own and is nobody until it is added.
        self.assertEqual(len(self.voters()), 2)
        self.add(name)
        wait_for(lambda: len(self.voters()) == 3, "three voters", REJOINS_SECONDS)
        self.assertEqual(cluster.call("hello"), b"hello, world\n")
        wait_for(lambda: large <= payloads(), "the input is fetched again", REJOINS_SECONDS)
        cluster.skep("cancel", waiting)

    def test_one_that_was_removed_sends_on_to_the_members(self):
        cluster = self.cluster
        name = self.follower()
        others = sorted({"s1", "s2", "s3"} - {name})
        environ = cluster.context("removed", os.path.join(cluster.data, "user"), (name,))
        cluster.skep("cluster", "remove", name, "--yes")

        def said():
            return cluster.skep("cluster", "status", env=environ, check=False).stdout.decode()

        wait_for(lambda: f"{cluster.address(name)}: this scheduler was removed" in said(), f"{name} knows that it was removed")
        self.assertEqual(sorted(row["name"] for row in cluster.rows("cluster", "status", env=environ)), others)
        self.assertEqual(cluster.skep("call", "hello", env=environ).stdout, b"hello, world\n")
        cluster.kill(name)
        self.wipe(name)
        cluster.restart(name)
        self.add(name)

    def test_a_live_member_stays_while_another_is_dead(self):
        """A slip of a name must not take the majority away."""
        cluster = self.cluster
        dead = self.follower()
        cluster.kill(dead)
        live = next(name for name in cluster.followers() if name != dead)
        self.fails(FAILED, "cluster", "remove", live, "--yes", says=f"no answer comes from {dead}")
        self.assertEqual(len(self.voters()), 3)
        self.assertEqual(cluster.call("hello"), b"hello, world\n")
        cluster.restart(dead)

    def test_one_of_another_cluster_is_wiped_and_added(self):
        """Both had the same cluster key, and data keys of the same numbers."""
        cluster, folder = self.cluster, os.path.join(self.cluster.data, "s9")
        port, keys = free_ports(1)[0], os.path.join(folder, "data", "keys")
        cluster.skep("ca", "issue", "scheduler", "s9", "--cluster", "dev", "--dir", os.path.join(cluster.data, "ca"), "--out", folder)

        def configure(founder, address):
            with open(self.config("s9"), "w", encoding="utf-8") as f:
                f.write(f"""{{cluster: dev, id: s9, listen: "127.0.0.1:{port}", data: {folder}/data, ca: {folder}/ca.crt,
                    cert: {folder}/cert.pem, key: {folder}/key.pem, seal: {{cluster_key: "file:{cluster.data}/cluster.key"}},
                    access: {{root: [dev]}}, raft: {{free_min: 0B, ballast: 0B}}, peers: [{{id: {founder}, address: "{address}"}}]}}""")

        configure("s9", f"127.0.0.1:{port}")
        cluster.adopt("scheduler", "s9", cluster.spawn_daemon("scheduler", "s9"), port)
        wait_for(lambda: os.path.exists(keys), "s9 has made a data key")
        cluster.kill("s9")
        self.wipe("s9")
        leader = cluster.elected()
        configure(leader, cluster.address(leader))
        cluster.restart("s9")
        self.add("s9", f"127.0.0.1:{port}")
        wait_for(lambda: "s9" in self.voters(), "s9 votes", REJOINS_SECONDS)
        cluster.skep("cluster", "remove", "s9", "--yes")
        cluster.kill("s9")

    def test_a_dead_member_is_removed_by_itself_and_promoted_when_it_is_back(self):
        cluster = self.cluster
        name = self.follower()
        cluster.skep("setting", "set", "schedulers.dead_after", "10s")
        cluster.kill(name)
        wait_for(lambda: sorted(self.voters()) == sorted({"s1", "s2", "s3"} - {name}), "two voters remain", REJOINS_SECONDS)
        self.assertEqual(cluster.call("hello"), b"hello, world\n")
        cluster.skep("setting", "set", "schedulers.dead_after", "0s")
        self.wipe(name)
        self.fails(UNREACHABLE, "cluster", "add", name, "--address", cluster.address(name), timeout=90, says="does not catch up")
        self.assertEqual(len(self.voters()), 2)
        cluster.restart(name)
        self.await_start(cluster.address(name))
        cluster.skep("cluster", "promote", name, timeout=120)
        wait_for(lambda: name in self.voters(), f"{name} votes again", REJOINS_SECONDS)

    def test_a_damaged_segment_on_a_follower(self):
        cluster = self.cluster
        name = self.follower()
        for i in range(20):
            cluster.skep("setting", "set", "tenant.nobody.running", str(i + 1))
        cluster.kill(name, 15)  # its open segment is closed
        segments = sorted(glob.glob(f"{self.raft(name)}/0*-0*"))
        self.assertTrue(segments, os.listdir(self.raft(name)))
        damaged = segments[-1]
        with open(damaged, "r+b") as f:
            f.seek(os.path.getsize(damaged) // 2)
            byte = f.read(1)
            f.seek(-1, os.SEEK_CUR)
            f.write(bytes([byte[0] ^ 0x55]))
        said = self.dies(name)
        self.assertIn(os.path.basename(damaged), said)
        self.assertIn("skep-scheduler wipe", said)
        self.assertEqual(cluster.call("hello"), b"hello, world\n")
        cluster.skep("cluster", "remove", name, "--yes")
        self.wipe(name)
        cluster.restart(name)
        self.add(name)
        wait_for(lambda: len(self.voters()) == 3, "three voters", REJOINS_SECONDS)
        cluster.transfer(name)
        self.assertIn("hello", [row["name"] for row in cluster.rows("function", "list")])

    def test_an_empty_majority_does_not_overwrite_the_survivor(self):
        cluster = self.cluster
        cluster.transfer("s3")
        (before,) = {row["cluster_id"] for row in cluster.status()}
        self.assertIn(f"cluster id {before}", cluster.skep("cluster", "status").stdout.decode())
        for name in ("s1", "s2", "s3"):
            cluster.kill(name)
        for name in ("s1", "s2"):
            shutil.rmtree(self.raft(name))
            cluster.restart(name)
        # A leader that has committed nothing yet would wait for s3 instead.
        wait_for(lambda: {row["log"] for row in cluster.status() if row["name"] != "s3"} == {"member"}, "a second bootstrap")
        cluster.restart("s3")

        def refused():
            return [row for row in cluster.status() if row["log"] == "foreign"]

        self.assertEqual([(row["name"], row["cluster_id"]) for row in wait_for(refused, "s3 is refused")], [("s3", before)])
        for name in ("s1", "s2", "s3"):
            cluster.kill(name)
        cluster.skep("cluster", "recover", "--config", self.config("s3"), "--yes")
        cluster.restart("s3")
        wait_for(lambda: cluster.leader() == "s3", "the survivor leads alone")
        cluster.restart("s1")
        alerts = wait_for(lambda: [row for row in cluster.rows("alerts") if row["kind"] == "foreign_scheduler"], "an alert about s1")
        self.assertEqual([row["command"] for row in alerts], ["skep cluster remove s1"])
        cluster.kill("s1")
        for name in ("s1", "s2"):
            self.wipe(name)
            cluster.restart(name)
            self.add(name)
        self.assertEqual({row["cluster_id"] for row in cluster.status()}, {before})
        wait_for(lambda: cluster.skep("call", "hello", check=False).stdout == b"hello, world\n", "calls go on", REJOINS_SECONDS)

    def test_the_majority_is_lost(self):
        cluster = self.cluster
        survivor = wait_for(cluster.leader, "a leader")
        others = [name for name in ("s1", "s2", "s3") if name != survivor]
        functions = cluster.rows("function", "list")
        running = self.scheduler("recover", survivor)
        self.assertEqual(running.returncode, FAILED)
        self.assertIn(b"in use by another process", running.stderr)
        for name in ("s1", "s2", "s3"):
            cluster.kill(name)
        for name, lost in zip(others, (self.raft(others[0]), os.path.dirname(self.raft(others[1])))):
            shutil.rmtree(lost)
            self.wipe(name)
        looked = cluster.skep("cluster", "recover", "--config", self.config(survivor)).stdout.decode()
        self.assertRegex(looked, r"the last entry is \d+ of term \d+")
        self.assertGreater(int(re.search(r"last entry is (\d+)", looked).group(1)), 1)
        cluster.skep("cluster", "recover", "--config", self.config(survivor), "--yes")
        cluster.restart(survivor)
        wait_for(lambda: cluster.leader() == survivor, "the survivor leads alone")
        self.assertEqual([row["name"] for row in cluster.rows("function", "list")],
                         [row["name"] for row in functions])
        wait_for(lambda: "no_redundancy" in [row["kind"] for row in cluster.rows("alerts")], "the alert", REJOINS_SECONDS)
        # The catalog still has its name, which Raft has forgotten.
        cluster.skep("cluster", "remove", others[0], "--yes")
        self.fails(FAILED, "cluster", "remove", others[0], "--yes", says=f"no scheduler is named {others[0]}")
        for name in others:
            cluster.restart(name)
            self.add(name)
        wait_for(lambda: len(self.voters()) == 3, "three voters", REJOINS_SECONDS)
        wait_for(lambda: cluster.skep("call", "hello", check=False).stdout == b"hello, world\n", "calls go on",
                 REJOINS_SECONDS)

    def test_what_root_recovers_and_wipes_stays_the_services(self):
        cluster, uid = self.cluster, 12345
        name = self.follower()
        folder = os.path.join(cluster.folder, "service")
        data = os.path.join(folder, "data")
        cluster.kill(name, 15)
        shutil.copytree(os.path.dirname(self.raft(name)), data, ignore=shutil.ignore_patterns("ballast"))
        with open(self.config(name), encoding="utf-8") as f:
            text = re.sub(r"^data: .*", f"data: {data}", f.read(), flags=re.M)
        cluster.restart(name)
        config = os.path.join(folder, "config.yaml")
        with open(config, "w", encoding="utf-8") as f:
            f.write(text)
        for parent in (cluster.folder, folder):
            os.chmod(parent, 0o711)

        def inside():
            return [data] + [os.path.join(at, n) for at, folders, files in os.walk(data) for n in folders + files]

        for path in inside():
            os.chown(path, uid, uid)
        for verb in ("recover", "wipe"):
            before = inside()
            done = run([os.path.join(BIN, "skep-scheduler"), verb, "--config", config, "--yes"])
            self.assertEqual(done.returncode, DONE, done.stderr)
            self.assertNotEqual(inside(), before)
            self.assertEqual([path for path in inside() if os.stat(path).st_uid != uid or os.stat(path).st_gid != uid], [])

    def test_recover_without_a_configuration_prints_the_steps(self):
        said = self.cluster.skep("cluster", "recover").stdout.decode()
        self.assertIn("skep-scheduler wipe", said)
        self.assertIn("skep cluster add", said)
