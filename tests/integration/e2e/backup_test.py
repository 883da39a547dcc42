"""Backups: made, verified, restored into an empty cluster; on a schedule into a folder or a bucket."""

import contextlib
import datetime
import glob
import json
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import socketserver
import subprocess
import threading
import unittest

from cluster import BIN, COMMAND_SECONDS, DENIED, DONE, FAILED, STABLE_ELECTION_TIMEOUT, UNREACHABLE, USAGE
from cluster import Cluster, ClusterCase, free_ports, run, spawn, wait_for
from s3_server import Bucket

MARK = "this-is-a-marked-payload"
RCLONE = "/var/cache/skep-rclone/usr/bin/rclone"
S3_PARTS = os.path.join(BIN, "..", "tests", "s3_parts")
SECRET = "a/secret+key"
ECHO = "def handle(p):\n    return p\n"
SESSION_TOKEN = "to/k+en=" * 2048  # as long as one may be


def keys(cluster, folder):
    """Copies what opens a backup out of a cluster that will be gone. Returns options for skep backup."""
    options = []
    for option, path in (("--ca", "ca/ca.crt"), ("--cluster-key", "cluster.key")):
        copy = os.path.join(folder, os.path.basename(path))
        with open(os.path.join(cluster.data, path), "rb") as source, open(copy, "wb") as to:
            to.write(source.read())
        os.chmod(copy, 0o600)
        options += [option, copy]
    return options


def backup_alerts(cluster):
    return {row["kind"]: row["text"] for row in cluster.rows("alerts") if row["kind"].startswith("backup_")}


class Saved(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    @classmethod
    def prepare(cls):
        cluster = cls.cluster
        cluster.deploy_python("echo", ECHO)
        cls.large = os.path.join(cluster.folder, "large")
        with open(cls.large, "w", encoding="ascii") as f:
            f.write(json.dumps(MARK * 4000))
        done = cluster.skep("spawn", "echo", "--data", json.dumps(MARK)).stdout.decode().strip()
        cluster.skep("spawn", "echo", "--file", cls.large, "--delay", "1h")
        cluster.skep("result", done, "--wait")
        cls.key = f"{cluster.data}/cluster.key"
        cls.file = os.path.join(cluster.folder, "saved")
        cluster.skep("backup", "create", cls.file)

    def path(self, name):
        return os.path.join(self.cluster.folder, name)

    def test_verify_says_what_would_come_back(self):
        said = json.loads(self.cluster.skep("backup", "verify", self.file, "--cluster-key", self.key, "-o", "json").stdout)
        wanted = {"cluster": "dev", "functions": 1, "revisions": 1, "queued": 1, "done": 1, "dead": 0, "payloads": 1,
                  "payloads_dropped": 0, "nodes": 1, "schedulers": 3, "keys": 1}
        self.assertEqual({k: said[k] for k in wanted}, wanted)
        self.assertGreater(said["index"], 0)
        self.assertIn(said["signed_by"], ("s1", "s2", "s3"))

    def test_a_sealed_backup_needs_its_key_and_hides_payloads(self):
        self.fails(FAILED, "backup", "verify", self.file, says="content is encrypted: give the cluster key")
        other = self.path("other.key")
        self.cluster.skep("key", "create", other)
        self.fails(DENIED, "backup", "verify", self.file, "--cluster-key", other, says="the given key is")
        with open(self.file, "rb") as f:
            self.assertNotIn(MARK.encode(), f.read())

    def test_a_changed_backup_is_refused(self):
        with open(self.file, "rb") as f:
            content = bytearray(f.read())
        content[len(content) // 2] ^= 1
        with open(self.path("changed"), "wb") as f:
            f.write(content)
        content[len(content) // 2] ^= 1
        self.fails(FAILED, "backup", "verify", self.path("changed"), "--cluster-key", self.key)
        with open(self.path("cut"), "wb") as f:
            f.write(content[:-10])
        self.fails(FAILED, "backup", "verify", self.path("cut"), "--cluster-key", self.key)

    def test_damaged_code_is_fetched_again(self):
        cluster = self.cluster
        chunks = os.path.join(cluster.data, wait_for(cluster.leader, "a leader"), "data", "chunks")
        for path in glob.glob(f"{chunks}/??/*"):
            with open(path, "r+b") as f:
                byte = f.read(1)
                f.seek(0)
                f.write(bytes([byte[0] ^ 1]))
        cluster.skep("backup", "create", self.path("mended"))
        self.assertEqual(cluster.rows("backup", "verify", self.path("mended"), "--cluster-key", self.key)[0]["incomplete"], "none")

    def test_another_ca_does_not_vouch_for_it(self):
        self.cluster.skep("ca", "init", "--cluster", "dev", "--dir", self.path("ca2"))
        self.fails(DENIED, "backup", "verify", self.file, "--ca", self.path("ca2/ca.crt"), "--cluster-key", self.key,
                   says="not signed by a certificate that the given CA vouches for")

    def test_a_cluster_that_is_not_empty_refuses_a_restore(self):
        self.fails(FAILED, "backup", "restore", self.file, "--yes", "--cluster-key", self.key,
                   says="this cluster has 1 functions and 2 durable invocations; a backup can be restored only into an empty cluster")

    def test_a_file_that_is_there_is_not_overwritten(self):
        self.fails(USAGE, "backup", "create", self.file, says="already exists")

    def test_without_a_schedule_the_list_says_so(self):
        self.fails(FAILED, "backup", "list", says="no scheduled backups are configured")

    def test_a_follower_gives_a_stale_one(self):
        self.cluster.leave_enforce()  # in mode enforce a follower sends the asker to the leader
        follower = self.cluster.followers()[0]
        env = self.cluster.context("follower", os.path.join(self.cluster.data, "user"), [follower])
        index = self.cluster.metric("skep_raft_applied_index", self.cluster.elected())
        wait_for(lambda: self.cluster.metric("skep_raft_applied_index", follower) >= index, "the follower knows the mode")
        answer = self.cluster.skep("backup", "create", self.path("stale"), "--stale", "-o", "json", env=env)
        self.assertEqual(json.loads(answer.stdout)["cluster"], "dev")
        said = self.cluster.rows("backup", "verify", self.path("stale"), "--cluster-key", self.key)[0]
        self.assertEqual(said["made_by"], follower)


class Restored(unittest.TestCase):
    def test_everything_comes_back_in_a_new_cluster(self):
        first = Cluster(schedulers=1, agents=1, gvisor=False)
        self.addCleanup(first.remove)
        first.start()
        first.deploy_python("echo", ECHO)
        first.skep("setting", "set", "tenant.default.weight", "2")
        # The backup then takes its oldest audit records from a file, and the newest from the state.
        first.skep("setting", "set", "audit.sign_every", "1s")
        wait_for(lambda: glob.glob(f"{first.data}/s1/data/audit/0*"), "a file of the audit log")
        first.skep("setting", "set", "audit.sign_every", "")
        done = first.skep("spawn", "echo", "--data", '"before"').stdout.decode().strip()
        self.assertEqual(json.loads(first.skep("result", done, "--wait").stdout), "before")
        large = os.path.join(first.folder, "large")
        with open(large, "w", encoding="ascii") as f:
            f.write(json.dumps("x" * 100000))
        first.kill("n1")
        queued = [first.skep("spawn", "echo", "--data", '"small"').stdout.decode().strip(),
                  first.skep("spawn", "echo", "--file", large).stdout.decode().strip()]

        second = Cluster(schedulers=3, agents=1, gvisor=False, election_timeout=STABLE_ELECTION_TIMEOUT)
        self.addCleanup(second.remove)
        saved = os.path.join(second.folder, "saved")
        first.skep("backup", "create", saved)
        options = keys(first, second.folder)
        first.stop()

        second.start()
        answer = second.skep("backup", "restore", saved, "--yes", "--no-hold", *options).stdout.decode()
        self.assertIn("restored 1 function (1 revision) and 3 invocations, 2 of them queued, from cluster dev", answer)
        self.assertEqual(json.loads(second.call("echo", '"after"')), "after")
        self.assertEqual(json.loads(second.skep("result", done).stdout), "before")
        self.assertEqual(json.loads(second.skep("result", queued[0], "--wait").stdout), "small")
        self.assertEqual(json.loads(second.skep("result", queued[1], "--wait").stdout), "x" * 100000)
        settings = {row["key"]: row["value"] for row in second.rows("setting", "list")}
        self.assertEqual(settings.get("tenant.default.weight"), "2")
        audit = pathlib.Path(second.folder, "audit")
        self.assertRegex(second.skep("audit", "export", "--backup", saved, "--to", str(audit), *options).stdout, rb"records 1 to \d+ of cluster dev are intact")
        self.assertIn("tenant.default.weight", (audit / "records.jsonl").read_text("ascii"))
        # Code and payloads are not the leader's alone: the next one has them too.
        second.kill(second.elected())
        self.assertEqual(json.loads(second.call("echo", '"still"')), "still")
        self.assertEqual(json.loads(second.skep("result", queued[1], "--wait").stdout), "x" * 100000)
        second.stop()


class Leaderless(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    def test_stale_works_without_a_leader(self):
        cluster = self.cluster
        cluster.deploy_python("echo", ECHO)
        cluster.call("echo", '"x"')
        left = "s1"
        index = cluster.metric("skep_raft_applied_index", cluster.elected())
        wait_for(lambda: cluster.metric("skep_raft_applied_index", left) >= index, "s1 has applied everything")
        for name in ("s2", "s3"):
            cluster.kill(name)
        wait_for(lambda: cluster.metric("skep_raft_leader", left) == 0, "nobody leads")
        saved = os.path.join(cluster.folder, "saved")
        self.fails(UNREACHABLE, "backup", "create", saved)
        cluster.skep("backup", "create", saved, "--stale")
        said = cluster.rows("backup", "verify", saved, "--cluster-key", f"{cluster.data}/cluster.key")[0]
        self.assertEqual((said["made_by"], said["functions"]), (left, 1))
        for name in ("s2", "s3"):
            cluster.restart(name)
        wait_for(cluster.leader, "a leader")


class Relay(socketserver.ThreadingTCPServer):
    """Passes connections on to a scheduler, and counts how often the scheduler sends more than a heartbeat."""

    HEARTBEAT_BYTES_MAX = 200

    def __init__(self, target):
        super().__init__(("127.0.0.1", 0), None)
        self.target, self.address, self.large_answers = target.split(":"), f"127.0.0.1:{self.server_address[1]}", 0
        self.daemon_threads = True
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        with socket.create_connection(tuple(self.target)) as scheduler, contextlib.suppress(ConnectionError):
            while data := (source := select.select([request, scheduler], [], [])[0][0]).recv(1 << 16):
                self.large_answers += source is scheduler and len(data) > self.HEARTBEAT_BYTES_MAX
                (request if source is scheduler else scheduler).sendall(data)


class ThreeFounders(ClusterCase):
    SCHEDULERS, AGENTS = 3, 1

    def test_a_restore_waits_for_the_last_founder(self):
        """A new cluster has the previous release's version until all its founders are connected."""
        cluster = self.cluster
        cluster.deploy_python("echo", ECHO)
        wait_for(lambda: any(row["cluster_version"] > 1 for row in cluster.status()), "the cluster's version")
        saved = os.path.join(cluster.folder, "saved")
        cluster.skep("backup", "create", saved)
        names = ("s1", "s2", "s3")
        for name in names:
            cluster.kill(name)
        for name in names:
            shutil.rmtree(os.path.join(cluster.data, name, "data"))
        for name in names[:2]:
            cluster.restart(name)
        leader = cluster.elected()
        with Relay(cluster.address(leader)) as relay:
            environ = cluster.context("relayed", os.path.join(cluster.data, "user"), [leader])
            context = pathlib.Path(environ["SKEP_CONTEXTS"])
            context.write_text(context.read_text("utf-8").replace(cluster.address(leader), relay.address), "utf-8")
            restore = cluster.start_skep("backup", "restore", saved, "--yes", "--cluster-key", f"{cluster.data}/cluster.key", env=environ)
            # Each answer about the members is larger than a heartbeat, and a restore that does not wait needs only a few.
            wait_for(lambda: relay.large_answers >= 15 or restore.poll() is not None, "the restore polls the cluster's version")
            self.assertIsNone(restore.poll())
            self.assertEqual({row["cluster_version"] for row in cluster.status()}, {21})
            cluster.restart("s3")
            self.assertEqual(restore.wait(COMMAND_SECONDS), DONE)
        self.assertEqual([row["name"] for row in cluster.rows("function", "list")], ["echo"])


class SchedulingCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 1

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("echo", ECHO)

    def configure(self, section):
        """Gives the scheduler this backup section."""
        cluster = self.cluster
        path = os.path.join(cluster.data, "s1", "config.yaml")
        with open(path, encoding="utf-8") as f:
            text = re.sub(r"^backup:.*\n", "", f.read(), flags=re.M)
        with open(path, "w", encoding="utf-8") as f:
            f.write(f"{text}backup: {section}\n")
        cluster.kill("s1", signal.SIGTERM)
        cluster.restart("s1")
        wait_for(cluster.leader, "a leader")

    def listed(self):
        answer = self.cluster.skep("backup", "list", "-o", "json", check=False)
        return json.loads(answer.stdout) if answer.returncode == DONE else []

    def verify(self, path):
        return self.cluster.rows("backup", "verify", path, "--cluster-key", f"{self.cluster.data}/cluster.key")[0]


class InFoldersOfTheirOwn(ClusterCase):
    SCHEDULERS, AGENTS = 3, 0

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("echo", ECHO)
        cls.cluster.skep("setting", "set", "backup.since", "2020-01-01T00:00:00Z")

    def configure(self, name):
        """Gives the scheduler, which does not run, a folder for backups; returns it. The folder does not exist yet."""
        folder = os.path.join(self.cluster.folder, f"backups-of-{name}")
        with open(os.path.join(self.cluster.data, name, "config.yaml"), "a", encoding="utf-8") as f:
            f.write(f'backup: {{every: 48h, to: "file:{folder}"}}\n')
        return folder

    def test_the_last_one_stays_until_the_leader_has_a_newer_one(self):
        cluster = self.cluster
        follower, others = "s1", ("s2", "s3")
        for name in (follower, *others):
            cluster.kill(name, signal.SIGTERM)
        folder, *missing = (self.configure(name) for name in (follower, *others))
        os.makedirs(folder)
        for name in others:
            cluster.restart(name)
        wait_for(lambda: cluster.leader() and "backup_fails" in backup_alerts(cluster), "the leader cannot store backups")
        day = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days=8)
        old = os.path.join(folder, f"dev-{day:%Y%m%dT%H%M%SZ}-7.skepbackup")
        with open(old, "wb"):
            pass
        cluster.restart(follower)
        wait_for(lambda: os.path.exists(os.path.join(folder, f".used-by-{follower}")), "it looks for old ones")
        cluster.kill(follower, signal.SIGTERM)
        self.assertTrue(os.path.exists(old))
        for name, own in zip(others, missing):
            cluster.kill(name, signal.SIGTERM)
            os.makedirs(own)
            cluster.restart(name)
            wait_for(cluster.leader, "a leader")
        wait_for(lambda: [row for row in cluster.rows("setting", "list") if row["key"] == "backup.stored"], "one is stored")
        cluster.restart(follower)
        wait_for(lambda: not os.path.exists(old), "the old one is removed")


class Replicated(ClusterCase):
    SCHEDULERS, AGENTS = 3, 0

    @classmethod
    def prepare(cls):
        cls.cluster.deploy_python("echo", ECHO)

    def write(self, name, text):
        path = pathlib.Path(self.cluster.folder, name)
        path.write_text(text, "ascii")
        path.chmod(0o600)
        return str(path)

    def shown(self):
        answer = self.cluster.skep("backup", "schedule", "-o", "json", check=False)
        return self.cluster.rows("backup", "schedule")[0] if answer.returncode == DONE else {}

    def restart(self, name, config):
        self.cluster.kill(name, signal.SIGTERM)
        pathlib.Path(self.cluster.data, name, "config.yaml").write_text(config, "utf-8")
        self.cluster.restart(name)

    def test_a_leader_without_the_section_follows_that_of_another_scheduler(self):
        cluster = self.cluster
        follower = cluster.followers()[0]
        config = pathlib.Path(cluster.data, follower, "config.yaml").read_text("utf-8")
        credentials = os.path.join(cluster.folder, "late")
        with Bucket("backups", "AKIATEST", "right") as bucket:
            def section(every):
                return f'{config}backup: {{every: {every}, to: "s3://backups", endpoint: "{bucket.endpoint}", credentials: "{credentials}"}}\n'

            self.restart(follower, section("1h"))
            wait_for(lambda: self.shown().get("set_by") == f"scheduler/{follower}", "the section is replicated")
            cluster.transfer(follower)
            wait_for(lambda: "late: No such file" in backup_alerts(cluster).get("backup_fails", ""), "it serves without credentials, and alerts")
            self.fails(FAILED, "backup", "unschedule", "--yes", says=f"scheduler {follower} has a backup section")
            cluster.transfer(cluster.followers()[0])
            self.restart(follower, section("1s"))
            wait_for(lambda: self.shown().get("every_ms") == 1000, "the edit reaches the leader")
            wait_for(lambda: "backup_fails" in backup_alerts(cluster), "the next leader alerts too")

            # To the cluster, a replacement under the same name differs from an edit only by this file.
            marker = pathlib.Path(cluster.data, follower, "data/raft/had-backup-section")
            marker.unlink()
            self.restart(follower, config)
            wait_for(lambda: follower in cluster.followers() or cluster.leader() == follower, "it is back")
            self.write("late", "aws_access_key_id = AKIATEST\naws_secret_access_key = right\n")
            wait_for(lambda: len(cluster.skep("backup", "list", check=False).stdout.splitlines()) > 2 and not backup_alerts(cluster),
                     "backups are stored, and the alerts end", 60)
            marker.touch()
            self.restart(follower, config)
            wait_for(lambda: b"no scheduled backups" in cluster.skep("backup", "list", check=False).stderr, "removing the last section ends backups")
            wait_for(lambda: b"backup.unschedule" in cluster.skep("audit", "list", check=False).stdout, "the audit record")

    def test_a_change_keeps_the_other_options(self) -> None:
        cluster = self.cluster

        def after(*options: str) -> tuple:
            cluster.skep("backup", "schedule", *options)
            (row,) = cluster.rows("backup", "schedule")
            return row["every_ms"] // 3600000, row["keep"], row["payloads"], row["region"]

        def rotate(secret: str) -> str:
            bucket.secret_key = secret
            return self.write("s3.keys", f"aws_access_key_id = AKIATEST\naws_secret_access_key = {secret}\n")

        self.fails(USAGE, "backup", "schedule", "--keep", "5", says="name the target")
        with Bucket("backups", "AKIATEST", "", "eu-test-1") as bucket:
            first = after("s3://backups", "--endpoint", bucket.endpoint, "--region", bucket.region, "--credentials", rotate("one"),
                          "--every", "2h", "--keep", "500", "--no-payloads")
            self.addCleanup(cluster.skep, "backup", "unschedule", "--yes")
            self.assertEqual(first, (2, 500, "no", "eu-test-1"))
            self.assertEqual(after("s3://backups", "--credentials", rotate("two")), first)
            with Bucket("backups", "AKIATEST", "two", "eu-test-1") as other:
                self.fails(USAGE, "backup", "schedule", "--endpoint", other.endpoint, says="--credentials FILE or --instance-role")
            self.assertEqual(after("--endpoint", bucket.endpoint), first)
            rotate("three")
            text = 'cluster: dev\nbackup: {to: "s3://backups", %s}\n'
            file = self.write("dev.yaml", text % "credentials: s3.keys")
            self.assertIn(b"credentials stored ->", cluster.skep("cluster", "up", file).stdout)
            self.assertEqual(cluster.rows("cluster", "up", file, "--plan"), [])
            cluster.skep("cluster", "up", self.write("dev.yaml", text % "no_payloads: no"))
            bucket.region = "us-east-1"
            self.assertEqual(after("--region", "", "--every", ""), (6, 500, "yes", "us-east-1"))
            self.assertEqual(after(f"file:{cluster.folder}"), (6, 500, "yes", ""))
            self.assertEqual(after("--keep", ""), (6, 28, "yes", ""))

    def serve_s3(self):
        """Starts rclone with the bucket `backups`, over HTTPS. Returns its process, the bucket's directory and the options that reach it."""
        folder, port = self.cluster.folder, free_ports(1)[0]
        os.makedirs(f"{folder}/s3/backups")
        made = run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=s3",
                    "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", f"{folder}/s3.key", "-out", f"{folder}/s3.crt"])
        self.assertEqual(made.returncode, DONE, made.stderr)
        log = pathlib.Path(folder, "rclone.log")
        with log.open("wb") as out:
            server = spawn([RCLONE, "serve", "s3", f"{folder}/s3", "--addr", f"127.0.0.1:{port}", "--auth-key", f"AKIATEST,{SECRET}",
                            "--cert", f"{folder}/s3.crt", "--key", f"{folder}/s3.key", "--config", "", "--cache-dir", f"{folder}/cache"],
                           env={"HOME": folder}, stdin=subprocess.DEVNULL, stdout=out, stderr=out)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_for(lambda: f"127.0.0.1:{port}" in log.read_text("utf-8"), "rclone listens")
        return server, pathlib.Path(folder, "s3/backups/skep"), ["--endpoint", f"https://127.0.0.1:{port}", "--endpoint-ca", f"{folder}/s3.crt"]

    def test_a_multipart_upload_repeats_a_part_and_is_aborted_after_a_failure(self):
        credentials = self.write("parts.keys", f"aws_access_key_id = AKIATEST\naws_secret_access_key = {SECRET}\n")
        text = os.urandom(1250).hex()
        source = self.write("parts", text)
        with Bucket("backups", "AKIATEST", SECRET) as bucket:
            for bucket.failing_parts, bucket.failing_completion, says in ((100, False, "part 1.*503"), (0, True, "InternalError"), (1, False, "^$")):
                self.assertEqual(bucket.objects, {})
                self.assertRegex(run([S3_PARTS, bucket.endpoint, credentials, source, 1000]).stderr.decode(), says)
                self.assertEqual(bucket.uploads, {})
            self.assertEqual(bucket.objects, {"parts": text.encode()})

    @unittest.skipUnless(os.path.exists(RCLONE), "no rclone")
    def test_a_real_s3_server_takes_backups_and_gives_them_back(self):
        cluster, target = self.cluster, "s3://backups/skep"
        server, stored, endpoint = self.serve_s3()
        wrong, right = ([*endpoint, "--credentials", self.write(name, f"aws_access_key_id = AKIATEST\naws_secret_access_key = {secret}\n")]
                        for name, secret in (("wrong", f"{SECRET}x"), ("right", SECRET)))
        opens = keys(cluster, cluster.folder)
        large = pathlib.Path(cluster.folder, "large")
        large.write_bytes(os.urandom(6 << 20))
        self.assertEqual(run([S3_PARTS, endpoint[1], right[-1], large, 5 << 20, endpoint[3]]).stderr, b"")
        self.assertEqual((stored.parent / "parts").read_bytes(), large.read_bytes())

        def plant(source, *names):
            for planted in names:
                shutil.copy(stored / source, stored / planted)
            server.send_signal(signal.SIGHUP)  # rclone forgets its cached directories.
            wait_for(lambda: names[-1] in listed(), "rclone lists the copy")

        def listed():
            return [row["name"] for row in cluster.rows("backup", "list")]

        self.fails(FAILED, "backup", "schedule", target, *wrong, says="schedule is unchanged.*SignatureDoesNotMatch")
        cluster.skep("backup", "schedule", target, *right, "--every", "1s", "--keep", "1")
        wait_for(listed, "a backup", 60)
        leader = cluster.followers()[0]
        cluster.transfer(leader)
        wait_for(lambda: cluster.metric("skep_backups_removed_total", leader) >= 2, "the next leader replaces backups", 60)
        cluster.skep("backup", "schedule", "--every", "6h", "--keep", "28")
        name = listed()[0]
        wait_for(lambda: not backup_alerts(cluster) and cluster.metric("skep_backup_last_time_seconds", leader) > 1e9, "all is well")

        for backup in ("latest", name, f"{target}/{name}"):
            self.assertEqual(cluster.rows("backup", "verify", backup, *opens)[0]["index"], int(name.split("-")[2].split(".")[0]))
        cluster.skep("backup", "download", "latest", f"{cluster.folder}/downloaded")
        self.assertEqual(pathlib.Path(cluster.folder, "downloaded").read_bytes(), (stored / name).read_bytes())
        self.fails(USAGE, "backup", "verify", "s3://other/latest", says="give --credentials")
        self.fails(DENIED, "backup", "verify", f"{target}/{name}", *wrong, says="SignatureDoesNotMatch")
        self.fails(FAILED, "backup", "restore", "latest", "--yes", *opens, says="cannot restore into cluster dev .*only into an empty cluster")

        # A backup from before the cluster is not deleted, but the scan names it. Its name does not pass for its content.
        earlier = "dev-20200102T000000Z-7.since-20200101T000000Z.skepbackup"
        self.fails(FAILED, "backup", "verify", earlier, says="HTTP 404")
        plant(name, earlier)
        self.fails(FAILED, "backup", "verify", earlier, *opens, says="contains a different backup")
        foreign, future = name.replace("dev", "prod", 1), "dev-29990101T000000Z-7.skepbackup"
        plant(name, foreign, future)
        self.fails(FAILED, "backup", "verify", f"{target}/{foreign}", *right, *opens, says="contains a different backup.* of cluster dev")
        self.assertIn(f"ignoring {future}".encode(), cluster.skep("backup", "verify", "latest", *opens).stderr)
        self.fails(FAILED, "retention", "verify", says=f"{earlier} .before backup.since")

        shown = [cluster.skep(*args, "-o", "json").stdout for args in (("backup", "schedule"), ("setting", "list"), ("audit", "list"))]
        self.assertIn(b"backup.schedule", shown[2])
        files = [path.read_bytes() for path in pathlib.Path(cluster.data, leader, "data", "raft").iterdir() if path.is_file()]
        self.assertFalse([text for text in (*shown, *files, cluster.log(leader).encode()) if SECRET.encode() in text])
        cluster.skep("backup", "unschedule", "--yes")

        cluster.skep("function", "delete", "echo", "--yes")
        cluster.skep("backup", "restore", f"{target}/latest", "--yes", *right, *opens)
        self.assertEqual([row["name"] for row in cluster.rows("function", "list")], ["echo"])
        wait_for(lambda: "have not resumed since the restore" in backup_alerts(cluster).get("backup_overdue", ""), "the reminder")


class Scheduled(SchedulingCase):
    def test_a_folder_keeps_the_newest(self):
        cluster = self.cluster
        folder = os.path.join(cluster.folder, "backups")
        os.makedirs(folder)
        other = os.path.join(folder, "not-ours.txt")
        with open(other, "w", encoding="ascii"):
            pass
        self.configure(f'{{every: 1s, keep: 2, to: "file:{folder}"}}')
        wait_for(lambda: cluster.metric("skep_backups_removed_total") >= 2, "old backups were removed", 60)
        rows = wait_for(self.listed, "a list")
        self.assertLessEqual(len(rows), 3)
        self.assertEqual([r["name"] for r in rows], sorted((r["name"] for r in rows), reverse=True))
        self.assertTrue(os.path.exists(other))
        self.assertGreaterEqual(cluster.metric("skep_backups_stored_total"), 4)
        self.assertGreater(cluster.metric("skep_backup_stored_time_seconds"), 1e9)
        self.configure(f'{{every: 1h, keep: 2, to: "file:{folder}"}}')
        newest = sorted(n for n in os.listdir(folder) if n.endswith(".skepbackup"))[-1]
        self.assertEqual(self.verify(os.path.join(folder, newest))["functions"], 1)
        self.assertIn('event="scheduled backup stored"', cluster.log("s1"))

    def test_backups_with_payloads_go_after_seven_days(self):
        cluster = self.cluster
        folder = os.path.join(cluster.folder, "old")
        os.makedirs(folder)
        now = datetime.datetime.now(datetime.timezone.utc)
        names = {days: f"dev-{now - datetime.timedelta(days=days):%Y%m%dT%H%M%SZ}-7.skepbackup" for days in (1, 6, 8, 9, 300)}
        for name in names.values():
            with open(os.path.join(folder, name), "wb"):
                pass
        without = names[300].replace("-7.", "-7.no-payloads.")
        os.rename(os.path.join(folder, names.pop(300)), os.path.join(folder, without))
        cluster.skep("setting", "set", "backup.since", "2020-01-01T00:00:00Z")
        self.configure(f'{{every: 48h, to: "file:{folder}"}}')
        wait_for(lambda: cluster.metric("skep_backups_removed_total") >= 2, "old backups were removed")
        made_before = f"dev-{now:%Y%m%dT%H%M%SZ}"

        def backups():
            return [n for n in os.listdir(folder) if n.endswith(".skepbackup")]

        # The planted files are empty, so the leader finds them damaged and does not wait 48 hours.
        wait_for(lambda: [n for n in backups() if n > made_before and ".no-payloads." not in n], "a backup replaces the damaged backups", 60)
        left = [n for n in backups() if n < made_before]
        self.assertEqual(sorted(left), sorted([names[1], names[6], without]))
        self.assertIn('event="backups are kept for 7 days only"', cluster.log("s1"))

    def test_backups_without_payloads_bring_back_functions_alone(self):
        cluster = self.cluster
        folder = os.path.join(cluster.folder, "without")
        os.makedirs(folder)
        done = cluster.skep("spawn", "echo", "--data", json.dumps(MARK)).stdout.decode().strip()
        cluster.skep("result", done, "--wait")
        self.configure(f'{{every: 1h, payloads: no, to: "file:{folder}"}}')
        row = wait_for(self.listed, "a backup")[0]
        self.assertEqual(row["payloads"], "no")
        said = self.verify(os.path.join(folder, row["name"]))
        self.assertEqual([said[k] for k in ("functions", "queued", "done", "dead", "payloads")], [1, 0, 0, 0, 0])

    def test_a_name_of_the_future_stops_nothing(self):
        cluster = self.cluster
        folder = os.path.join(cluster.folder, "future")
        os.makedirs(folder)
        future = os.path.join(folder, "dev-20990131T083005Z-7.skepbackup")
        with open(future, "wb"):
            pass
        self.configure(f'{{every: 1s, keep: 1, to: "file:{folder}"}}')
        wait_for(lambda: cluster.metric("skep_backups_removed_total") >= 1, "one was stored, another removed", 60)
        self.assertFalse(os.path.exists(future))
        self.configure(f'{{every: 1h, keep: 1, to: "file:{folder}"}}')
        self.assertTrue(glob.glob(f"{folder}/*.skepbackup"))

    def test_a_folder_that_cannot_be_written_is_told_at_the_start(self):
        self.configure('{every: 1h, to: "file:/proc/self"}')
        wait_for(lambda: 'event="backups cannot be stored"' in self.cluster.log("s1"), "the log tells")
        self.assertGreater(self.cluster.metric("skep_backup_store_failures_total"), 0)

    def test_a_bucket_keeps_the_newest(self):
        cluster = self.cluster
        credentials = os.path.join(cluster.folder, "credentials")
        with open(credentials, "w", encoding="ascii") as f:
            f.write("[default]\naws_access_key_id = AKIATEST\naws_secret_access_key = se/cret+key=\n")
            f.write(f"aws_session_token = {SESSION_TOKEN}\n")
        os.chmod(credentials, 0o600)
        with Bucket("backups", "AKIATEST", "se/cret+key=", "eu-test-1") as bucket:
            bucket.token, bucket.checksums = SESSION_TOKEN, "required"
            bucket.objects["skep/other-20270131T083005Z-7.skepbackup"] = b"of another cluster"
            self.configure(f'{{every: 1s, keep: 3, to: "s3://backups/skep", endpoint: "{bucket.endpoint}", '
                           f'region: eu-test-1, credentials: "{credentials}"}}')
            wait_for(lambda: cluster.metric("skep_backups_removed_total") >= 2, "old backups were removed", 60)
            rows = wait_for(self.listed, "a list")
            self.assertLessEqual(len(rows), 4)
            self.assertEqual(cluster.metric("skep_backup_store_failures_total"), 0)
            bucket.checksums = "unknown"
            # A bucket that fails for a while is tried again.
            bucket.failing = True
            wait_for(lambda: cluster.metric("skep_backup_store_failures_total") >= 1, "a failure was counted", 60)
            stored = cluster.metric("skep_backups_stored_total")
            bucket.failing = False
            wait_for(lambda: cluster.metric("skep_backups_stored_total") > stored, "stored again", 60)
            self.assertEqual(bucket.refused, [])
            self.configure(f'{{every: 1h, keep: 3, to: "file:{cluster.folder}"}}')
            with bucket.lock:
                names = sorted(k for k in bucket.objects if k.startswith("skep/dev-"))
                content = bucket.objects[names[-1]]
                self.assertIn("skep/other-20270131T083005Z-7.skepbackup", bucket.objects)
            saved = os.path.join(cluster.folder, "from-bucket")
            with open(saved, "wb") as f:
                f.write(content)
            self.assertEqual(self.verify(saved)["cluster"], "dev")

    def test_a_bucket_takes_signed_heads_and_names_that_tell_the_oldest_spawn(self) -> None:
        cluster = self.cluster
        credentials, export = os.path.join(cluster.folder, "locked"), os.path.join(cluster.folder, "export")
        with open(credentials, "w", encoding="ascii") as f:
            f.write("aws_access_key_id = AKIATEST\naws_secret_access_key = right\n")
        os.chmod(credentials, 0o600)
        waiting = cluster.skep("spawn", "echo", "--data", "1", "--delay", "1h").stdout.decode().strip()
        cluster.skep("setting", "set", "audit.sign_every", "1s")
        with Bucket("backups", "AKIATEST", "right") as bucket:
            def objects(pattern: str) -> dict[str, bytes]:
                with bucket.lock:
                    return {key.removeprefix("skep/"): data for key, data in bucket.objects.items() if re.fullmatch(f"skep/{pattern}", key)}

            bucket.checksums = "required"
            # As a founding sets it: the first backup must count as this cluster's, too.
            founded = datetime.datetime.now(datetime.timezone.utc) + datetime.timedelta(seconds=1)
            cluster.skep("setting", "set", "backup.since", f"{founded:%Y-%m-%dT%H:%M:%SZ}")
            self.configure(f'{{every: 1s, keep: 1, to: "s3://backups/skep", endpoint: "{bucket.endpoint}", credentials: "{credentials}"}}')
            since = r"dev-\d{8}T\d{6}Z-\d+\.since-\d{8}T\d{6}Z\.skepbackup"
            first = min(wait_for(lambda: objects(since), "a backup with an invocation", 60))
            heads = wait_for(lambda: objects(r"audit\.dev-\d{8}T\d{6}Z-\d+\.skephead"), "a signed head", 60)
            wait_for(lambda: first not in objects(since), "a newer backup has replaced it", 60)
            names = [row["name"] for row in wait_for(self.listed, "a list")]
            self.assertEqual([name for name in names if not name.endswith(".skepbackup")], [])
            self.assertTrue([name for name in names if re.fullmatch(since, name)], names)
            self.assertLessEqual(heads.items(), objects(".*").items())
            self.assertEqual((bucket.refused, cluster.metric("skep_audit_head_failures_total")), ([], 0))
            cluster.skep("setting", "set", "audit.sign_every", "1h")
            cluster.skep("cancel", waiting)
            cluster.skep("audit", "export", "--to", export)
            self.configure(f'{{every: 1h, to: "file:{cluster.folder}"}}')
        for name, head in heads.items():
            with open(os.path.join(export, name), "wb") as out:
                out.write(head)
        self.assertEqual(cluster.rows("audit", "verify", export)[0]["heads"], len(heads) + 1)

    def test_a_wrong_secret_is_told(self):
        cluster = self.cluster
        credentials = os.path.join(cluster.folder, "wrong")
        with open(credentials, "w", encoding="ascii") as f:
            f.write("aws_access_key_id = AKIATEST\naws_secret_access_key = wrong\n")
        os.chmod(credentials, 0o600)
        with Bucket("backups", "AKIATEST", "right") as bucket:
            self.configure(f'{{every: 1s, to: "s3://backups", endpoint: "{bucket.endpoint}", credentials: "{credentials}"}}')
            self.fails(DENIED, "backup", "list", says="the bucket returned HTTP 403 SignatureDoesNotMatch")
            self.assertIn("SignatureDoesNotMatch", bucket.refused)
            self.assertEqual(bucket.objects, {})


class FoundedAnew(SchedulingCase):
    def found_anew(self):
        """The disk is lost, and the same configuration founds a cluster."""
        cluster = self.cluster
        cluster.kill("s1")
        shutil.rmtree(os.path.join(cluster.data, "s1", "data"))
        cluster.restart("s1")
        wait_for(cluster.leader, "a leader")
        self.assertEqual(cluster.rows("function", "list"), [])

    def test_backups_of_the_lost_cluster_stay_until_it_is_restored(self):
        cluster = self.cluster
        folder = os.path.join(cluster.folder, "backups")
        os.makedirs(folder)

        def stored():
            return {name for name in os.listdir(folder) if name.endswith(".skepbackup")}

        def empty_looked():
            return cluster.log("s1").count('event="no scheduled backup"')

        def removed():
            return cluster.metric("skep_backups_removed_total", check=False)

        self.configure(f'{{every: 1s, keep: 1, to: "file:{folder}"}}')
        wait_for(lambda: removed() >= 1, "one was stored and replaced")
        self.assertEqual(empty_looked(), 0)

        self.found_anew()
        good = stored()
        self.assertTrue(good)
        wait_for(lambda: empty_looked() == 1, "the schedule has looked")
        self.assertEqual(stored(), good)

        # Nor does another cluster with work of its own remove them.
        cluster.deploy_python("other", ECHO)
        wait_for(lambda: removed() >= 2, "two of the new cluster were replaced")
        self.assertLess(good, stored())

        # A restore continues the lost cluster.
        self.found_anew()
        saved = os.path.join(folder, max(good))
        cluster.skep("backup", "restore", saved, "--yes", "--cluster-key", f"{cluster.data}/cluster.key")
        wait_for(lambda: not good & stored(), "the lost cluster's are replaced")
        self.assertEqual([row["name"] for row in cluster.rows("function", "list")], ["echo"])


if __name__ == "__main__":
    unittest.main()
