"""What schedulers keep on disk is sealed: no plaintext of a payload, only with the right key, through rotation, a change of
the cluster key, snapshots and restarts."""

import glob
import os
import re
import shutil
import tempfile
import unittest

from cluster import BIN, DONE, FAILED, USAGE, ClusterCase, free_ports, run, wait_for
from disk import files_holding

FAKETIME = next(iter(glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")), "")
ECHO = "def handle(p):\n    return p\n"
# Over the log's inline limit, so that it becomes a file of its own.
LARGE = 64 << 10
# More entries than a snapshot waits for.
MANY = 9000


class SealCase(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    def schedulers(self):
        return [f"s{i + 1}" for i in range(self.SCHEDULERS)]

    def holding(self, *marks):
        """Files of the schedulers' data directories that hold any of the texts."""
        return [path for name in self.schedulers() for path in files_holding(os.path.join(self.cluster.data, name, "data"), *marks)]

    def config(self, name):
        return os.path.join(self.cluster.data, name, "config.yaml")

    def configure(self, name, seal):
        """Replaces the line of the configuration that says how it seals."""
        with open(self.config(name), encoding="utf-8") as f:
            lines = [line for line in f.read().split("\n") if not line.startswith("seal:")]
        with open(self.config(name), "w", encoding="utf-8") as f:
            f.write("\n".join([*seal, *lines]))

    def key_path(self, name="cluster.key"):
        return os.path.join(self.cluster.data, name)

    def kill_all(self):
        for name in self.schedulers():
            self.cluster.kill(name)

    def restart_all(self):
        for name in self.schedulers():
            self.cluster.restart(name)
        wait_for(self.cluster.leader, "a leader")

    def spawn(self, data, *args):
        """Spawns the function echo with the payload; returns the invocation's id."""
        path = os.path.join(self.cluster.folder, "payload")
        with open(path, "w", encoding="utf-8") as f:
            f.write(data)
        return self.cluster.skep("spawn", "echo", "--file", path, *args).stdout.decode().split()[0]

    def result(self, invocation):
        return self.cluster.skep("result", invocation, "--wait").stdout.decode()

    def catches_up(self, name):
        def applied(scheduler):
            text = self.cluster.skep("metrics", scheduler, check=False).stdout.decode()
            return int(next((line.split()[1] for line in text.splitlines() if line.startswith("skep_raft_applied_index ")), 0))

        wanted = wait_for(lambda: applied(self.cluster.elected()), "the leader's index")
        wait_for(lambda: applied(name) >= wanted, f"{name} applied {wanted}")

    def start_fails(self, name, says):
        """The scheduler does not start, and its log's new part says why."""
        before = len(self.cluster.log(name))
        pid = self.cluster.spawn_daemon("scheduler", name)
        wait_for(lambda: not os.path.exists(f"/proc/{pid}"), f"{name} ended")
        self.assertRegex(self.cluster.log(name)[before:], says)
        os.truncate(os.path.join(self.cluster.data, name, "log"), before)  # it was meant to


class Seal(SealCase):
    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("echo", ECHO)

    def setUp(self):
        wait_for(self.cluster.leader, "a leader")

    def test_no_payload_is_on_any_disk_in_plain(self):
        mark = "inline-mark-7c1e"
        large = "large-mark-93ab"
        delayed = "delayed-mark-55d0"
        setting = "setting-mark-41f7"
        self.cluster.skep("setting", "set", "tenant.marked.weight", "7")
        self.cluster.skep("ca", "revoke", "user/nobody", "--reason", setting, "--yes")
        small = self.spawn(f'"{mark}"')
        big = self.spawn('"' + (large * (LARGE // len(large))) + '"')
        waits = self.spawn(f'"{delayed}"', "--delay", "1h", "--ttl", "2h")
        self.assertIn(mark, self.result(small))
        self.assertIn(large, self.result(big))
        marks = (mark, large, delayed, setting)
        self.assertEqual(self.holding(*marks), [])
        self.kill_all()
        self.assertEqual(self.holding(*marks), [])
        # What is there is not just absent: it comes back.
        self.restart_all()
        self.assertIn(mark, self.result(small))
        self.assertIn(large, self.result(big))
        shown = self.cluster.rows("invocation", "show", waits)[0]
        self.assertEqual(shown["state"], "delayed", shown)
        self.assertIn(setting, self.cluster.skep("ca", "list", "-o", "json").stdout.decode())
        self.assertEqual(self.holding("def handle(p)"), [])
        # The search sees the schedulers' files: the fingerprint of the cluster key is not encrypted.
        fingerprint = self.cluster.rows("key", "list")[0]["wrapped_by"]
        self.assertEqual(len({p.rsplit("/data/", 1)[0] for p in self.holding(fingerprint)}), 3)

    def test_snapshots_are_sealed(self):
        mark = "snapshot-mark-b8e2"
        self.kill_all()
        for name in self.schedulers():
            self.cluster.configure_raft(name, "snapshot_entries: 4096")
        self.restart_all()
        lines = "".join(f'"{mark} {i}"\n' for i in range(MANY)).encode()
        spawned = self.cluster.skep("spawn", "echo", "--each", "--delay", "1h", "--ttl", "2h", input=lines,
                                    timeout=120).stdout.decode().split()
        self.assertEqual(len(spawned), MANY)

        def snapshots():
            found = {}
            for name in self.schedulers():
                raft = os.path.join(self.cluster.data, name, "data", "raft")
                found[name] = [f for f in os.listdir(raft) if re.fullmatch(r"snapshot-\d+-\d+-\d+", f)]
            return all(found.values()) and found

        wait_for(snapshots, "each scheduler has a snapshot", 60)
        self.assertEqual(self.holding(mark), [])
        self.kill_all()
        self.assertEqual(self.holding(mark), [])
        self.restart_all()
        shown = self.cluster.rows("invocation", "show", spawned[0])[0]
        self.assertEqual(shown["state"], "delayed", shown)

    def test_rotation_needs_no_restart(self):
        before = self.spawn('"under the old key"')
        keys = self.cluster.rows("key", "list")
        said = self.cluster.skep("key", "rotate").stdout.decode()
        self.assertIn(f"data key {len(keys) + 1} encrypts from now on", said)
        after = self.spawn('"under the new key"')
        rows = self.cluster.rows("key", "list")
        self.assertEqual(len(rows), len(keys) + 1)
        self.assertEqual([row["seals"] for row in rows], [False] * len(keys) + [True])
        self.kill_all()
        self.restart_all()
        self.assertIn("under the old key", self.result(before))
        self.assertIn("under the new key", self.result(after))

    def test_no_key_no_start(self):
        name = self.cluster.followers()[0]
        key, aside = self.key_path(), self.key_path("aside.key")
        self.cluster.kill(name)
        own = self.cluster.rows("key", "list")[0]["wrapped_by"]
        os.rename(key, aside)
        try:
            self.start_fails(name, rf"cannot start.*cluster key: read {re.escape(key)}: No such file")
            self.cluster.skep("key", "create", key)
            self.start_fails(name, rf"cannot start.*the state was encrypted with cluster key {own}, this scheduler has [0-9a-f]+")
            self.fails(FAILED, "key", "create", key, says="already exists")
            os.chmod(key, 0o644)
            self.start_fails(name, r"is open to others \(mode 0644\)")
            os.unlink(key)
        finally:
            os.rename(aside, key)
        sealed = f'seal: {{cluster_key: "file:{key}"}}'
        self.configure(name, [])
        self.start_fails(name, rf"was encrypted with cluster key {own}, this scheduler has none: set seal.cluster_key")
        # Nor when it knows of the key by the log alone.
        os.rename(os.path.join(self.cluster.data, name, "data", "keys"), aside)
        self.start_fails(name, rf"encrypted with cluster key {own}, this scheduler has none|the log is encrypted")
        self.configure(name, [sealed])
        self.cluster.restart(name)
        self.catches_up(name)
        # Written by the scheduler's maintenance, not by the apply.
        wait_for(lambda: os.path.exists(os.path.join(self.cluster.data, name, "data", "keys")), "the keys' file")
        os.unlink(aside)

    def test_the_cluster_key_is_replaced_online(self):
        """New and old key in the configuration, one scheduler after the other; rewrap; then without the old one."""
        old, new = self.key_path(), self.key_path("second.key")
        self.cluster.skep("key", "create", new)
        kept = self.spawn('"sealed before"')
        for name in self.schedulers():
            self.configure(name, [f'seal: {{cluster_key: "file:{new}", cluster_key_old: "file:{old}"}}'])
            self.cluster.kill(name)
            self.cluster.restart(name)
            wait_for(self.cluster.leader, "a leader")
            self.catches_up(name)
        self.assertFalse(any(row["cluster_key_current"] for row in self.cluster.rows("key", "list")))
        count = len(self.cluster.rows("key", "list"))
        said = self.cluster.skep("key", "rewrap", "--yes").stdout.decode()
        self.assertIn(f"{count} of {count} data keys wrapped by cluster key", said)
        self.assertIn(f"0 of {count} data keys", self.cluster.skep("key", "rewrap", "--yes").stdout.decode())
        self.assertTrue(all(row["cluster_key_current"] for row in self.cluster.rows("key", "list")))
        self.cluster.skep("key", "rotate")
        self.kill_all()
        for name in self.schedulers():
            self.configure(name, [f'seal: {{cluster_key: "file:{new}"}}'])
        self.restart_all()
        self.assertIn("sealed before", self.result(kept))
        # One with an empty disk may read the log from its beginning, which the old key wrapped.
        name = self.cluster.followers()[0]
        self.cluster.kill(name)
        self.cluster.skep("cluster", "remove", name, "--yes")
        wiped = run([os.path.join(BIN, "skep-scheduler"), "wipe", "--config", self.config(name), "--yes"])
        self.assertEqual(wiped.returncode, DONE, wiped.stderr)
        os.unlink(os.path.join(self.cluster.data, name, "data", "keys.wiped"))
        self.cluster.restart(name)
        self.cluster.skep("cluster", "add", name, "--address", self.cluster.address(name), timeout=120)
        self.catches_up(name)
        # For the tests that follow.
        os.replace(new, old)
        for name in self.schedulers():
            self.configure(name, [f'seal: {{cluster_key: "file:{old}"}}'])

    def test_a_new_scheduler_needs_the_key(self):
        cluster = self.cluster
        folder = os.path.join(cluster.data, "s4")
        os.mkdir(folder)
        token = cluster.skep("ca", "token", "--role", "scheduler", "--name", "s4").stdout
        (port,) = free_ports(1)
        joined = run([os.path.join(BIN, "skep-scheduler"), "join", "--token-file", "-", "--name", "s4", "--address",
                      f"127.0.0.1:{port}", "--data", os.path.join(folder, "data"), "--config-out", self.config("s4")],
                     input=token)
        self.assertEqual(joined.returncode, DONE, joined.stderr)
        self.assertIn(b"configure the cluster key", joined.stdout)
        with open(os.path.join(folder, "log"), "wb"):
            pass
        self.start_fails("s4", "was encrypted with cluster key [0-9a-f]{16}, this scheduler has none: set seal.cluster_key")
        self.configure("s4", [f'seal: {{cluster_key: "file:{self.key_path()}"}}'])
        cluster.adopt("scheduler", "s4", cluster.spawn_daemon("scheduler", "s4"), port)
        cluster.skep("cluster", "add", "s4", "--address", f"127.0.0.1:{port}")
        self.catches_up("s4")
        cluster.skep("cluster", "remove", "s4", "--yes")


class Rotated(SealCase):
    """More data keys than a cluster holds."""

    SCHEDULERS, AGENTS, KEYS = 1, 1, 64

    def keys(self):
        return [row["key"] for row in self.cluster.rows("key", "list")]

    @unittest.skipUnless(FAKETIME, "needs faketime's library")
    def test_old_keys_make_room_and_all_is_read(self):
        cluster = self.cluster
        cluster.deploy_python("echo", ECHO)
        for count in range(len(self.keys()) + 1, self.KEYS + 1):
            cluster.skep("key", "rotate")
            cluster.skep("setting", "set", "tenant.rotated.weight", count)
        self.assertEqual(len(self.keys()), self.KEYS)
        self.fails(FAILED, "key", "rotate", says="data key 2 may still be needed for 192 hours; rotate again then")
        cluster.environ |= {"LD_PRELOAD": FAKETIME, "FAKETIME": "+9d", "FAKETIME_DONT_FAKE_MONOTONIC": "1",
                            "DONT_FAKE_MONOTONIC": "1", "NO_FAKE_STAT": "1", "FAKETIME_FORCE_MONOTONIC_FIX": "0",
                            "ASAN_OPTIONS": f"{os.environ.get('ASAN_OPTIONS', '')}:verify_asan_link_order=0"}
        # The node restarts with the same clock, and confirms the jump.
        cluster.kill("n1")
        self.kill_all()
        self.restart_all()
        cluster.restart("n1")
        wait_for(lambda: cluster.skep("key", "rotate", check=False).returncode == DONE, "the oldest key makes room")
        cluster.skep("key", "rotate")
        self.assertEqual(self.keys(), [1, *range(4, self.KEYS + 3)])
        kept = self.spawn('"sealed by the newest"')
        # The log has the keys as the old cluster key wrapped them.
        old, new = self.key_path(), os.path.join(cluster.folder, "second.key")
        cluster.skep("key", "create", new)
        for seal in (f'seal: {{cluster_key: "file:{new}", cluster_key_old: "file:{old}"}}', f'seal: {{cluster_key: "file:{new}"}}'):
            self.configure("s1", [seal])
            self.kill_all()
            self.restart_all()
            cluster.skep("key", "rewrap", "--yes")
        self.assertIn("sealed by the newest", self.result(kept))
        address = f"127.0.0.1:{free_ports(1)[0]}"
        token = cluster.skep("ca", "token", "--role", "scheduler", "--name", "s2").stdout
        joined = run([os.path.join(BIN, "skep-scheduler"), "join", "--token-file", "-", "--name", "s2", "--address", address,
                      "--data", os.path.join(cluster.data, "s2", "data"), "--config-out", self.config("s2"),
                      "--cluster-key", f"file:{new}"], input=token, env=cluster.environ)
        self.assertEqual(joined.returncode, DONE, joined.stderr)
        cluster.adopt("scheduler", "s2", cluster.spawn_daemon("scheduler", "s2"), address.rpartition(":")[2])
        cluster.skep("cluster", "add", "s2", "--address", address)
        self.catches_up("s2")


class Unsealed(SealCase):
    """The control: what the search finds when nothing is sealed, and sealing what was not."""

    SCHEDULERS, AGENTS = 1, 1

    def test_the_search_finds_what_is_not_sealed_until_it_is(self):
        cluster, mark = self.cluster, "plain-mark-6d2a"
        cluster.kill("s1")
        data = os.path.join(cluster.data, "s1", "data")
        os.rename(data, data + ".sealed")
        os.mkdir(data, 0o700)
        self.configure("s1", ["seal: {cluster_key: none}"])
        cluster.restart("s1")
        wait_for(cluster.leader, "a leader")
        self.assertEqual(len(re.findall("data on disk is not encrypted", cluster.log("s1"))), 1)
        cluster.deploy_python("echo", ECHO)
        first = self.spawn(f'"{mark}"')
        self.assertIn(mark, self.result(first))
        self.assertNotEqual(self.holding(mark), [])
        self.fails(USAGE, "key", "rotate", says="is not encrypted")
        # From here on it is sealed; what was written before can still be read.
        cluster.kill("s1")
        self.configure("s1", [f'seal: {{cluster_key: "file:{self.key_path()}"}}'])
        cluster.restart("s1")
        wait_for(lambda: cluster.leader() and cluster.rows("key", "list"), "a data key")
        sealed = "sealed-mark-2f19"
        second = self.spawn(f'"{sealed}"')
        self.assertIn(sealed, self.result(second))
        self.assertIn(mark, self.result(first))
        self.assertEqual(self.holding(sealed), [])


class Token(SealCase):
    """The cluster key is an RSA key on a PKCS#11 token, which it never leaves."""

    SCHEDULERS, AGENTS = 1, 1
    MODULE = "/usr/lib/softhsm/libsofthsm2.so"

    @classmethod
    def setUpClass(cls):
        if shutil.which("softhsm2-util") is None:
            raise unittest.SkipTest("no softhsm2")
        cls.folder = tempfile.mkdtemp(prefix="skep-token.")
        cls.addClassCleanup(shutil.rmtree, cls.folder)
        os.mkdir(os.path.join(cls.folder, "tokens"))
        conf = os.path.join(cls.folder, "softhsm2.conf")
        with open(conf, "w", encoding="ascii") as f:
            f.write(f"directories.tokendir = {cls.folder}/tokens\nobjectstore.backend = file\nlog.level = ERROR\n")
        os.environ["SOFTHSM2_CONF"] = conf
        cls.addClassCleanup(os.environ.pop, "SOFTHSM2_CONF")
        pem = os.path.join(cls.folder, "key.pem")
        for args in (["openssl", "genpkey", "-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048", "-out", pem],
                     ["softhsm2-util", "--init-token", "--free", "--label", "skep", "--pin", "4821", "--so-pin", "9377"],
                     ["softhsm2-util", "--import", pem, "--token", "skep", "--label", "cluster", "--id", "01", "--pin", "4821"]):
            made = run(args)
            if made.returncode != DONE:
                raise AssertionError(f"{args[0]}: {made.stderr}")
        os.unlink(pem)
        super().setUpClass()

    def seal(self, pin, more=""):
        path = os.path.join(self.folder, "pin")
        with open(path, "w", encoding="ascii") as f:
            f.write(pin)
        return [f'seal: {{cluster_key: "{self.uri()}", pkcs11_module: {self.MODULE}{more}}}']

    def uri(self):
        return f"pkcs11:token=skep;object=cluster?pin-source=file:{self.folder}/pin"

    def test_a_token_wraps_the_data_keys(self):
        cluster = self.cluster
        cluster.kill("s1")
        data = os.path.join(cluster.data, "s1", "data")
        os.rename(data, data + ".before")
        os.mkdir(data, 0o700)
        self.configure("s1", self.seal("4821"))
        cluster.restart("s1")
        wait_for(lambda: cluster.leader() and cluster.rows("key", "list"), "a data key")
        cluster.deploy_python("echo", ECHO)
        cluster.skep("key", "rotate")
        mark = "token-mark-0b77"
        kept = self.spawn(f'"{mark}"')
        self.assertIn(mark, self.result(kept))
        self.assertEqual(self.holding(mark), [])
        cluster.kill("s1")
        self.configure("s1", self.seal("wrong-pin-5c19"))
        self.start_fails("s1", "cannot start.*cluster key: the PKCS#11 token has no such key pair, or needs its PIN")
        self.assertNotIn("wrong-pin-5c19", cluster.log("s1"))
        # From the token to a file.
        self.configure("s1", self.seal("4821"))
        key = self.key_path()
        self.configure("s1", [f'seal: {{cluster_key: "file:{key}", cluster_key_old: "{self.uri()}", '
                              f'pkcs11_module: {self.MODULE}}}'])
        cluster.restart("s1")
        wait_for(cluster.leader, "a leader")
        self.assertIn("2 of 2 data keys", cluster.skep("key", "rewrap", "--yes").stdout.decode())
        cluster.kill("s1")
        self.configure("s1", [f'seal: {{cluster_key: "file:{key}"}}'])
        cluster.restart("s1")
        wait_for(cluster.leader, "a leader")
        self.assertIn(mark, self.result(kept))


if __name__ == "__main__":
    unittest.main()
