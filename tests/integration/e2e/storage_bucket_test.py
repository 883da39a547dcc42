"""Backups in buckets: refused schedules, versioning, a slow server, and an instance role from a mock metadata service."""

import concurrent.futures
import http.server
import json
import os
import pathlib
import signal
import threading
import time
import unittest
from unittest import mock
from xml.etree import ElementTree

from cluster import DONE, FAILED, USAGE, ClusterCase, wait_for
from s3_server import WEED, Bucket, RealBucket
from web import Api

TARGET = "s3://backups/skep"
LEADER_WAIT_S = 10  # CLIENT_CONNECT_MS
GATEWAY_WAIT_S = 30  # UPSTREAM_ANSWER_MS
LISTINGS_MAX = 16
FAILURES = "skep_backup_store_failures_total"
ROLES = "/latest/meta-data/iam/security-credentials/"


class BucketCase(ClusterCase):
    AGENTS = 0

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.deploy_python("echo", "def handle(p):\n    return p\n")
        cls.cluster.skep("spawn", "echo", "--data", "1", "--delay", "1h")

    def alert(self, kind: str) -> str:
        return "".join(row["text"] for row in self.cluster.rows("alerts", check=False) if row["kind"] == kind)

    def schedule(self) -> dict[str, str]:
        return self.cluster.rows("backup", "schedule")[0]

    def expect_versions(self, says: str) -> None:
        self.fails(FAILED, "retention", "verify", says=says)
        wait_for(lambda: says in self.alert("backup_versions_kept"), f"the alert says {says}")
        self.assertIn(says, self.schedule()["old_versions"])

    def expect_no_versions(self) -> None:
        wait_for(lambda: self.cluster.skep("retention", "verify", check=False).returncode == DONE, "the scan passes")
        wait_for(lambda: not self.alert("backup_versions_kept"), "the alert ends")
        self.assertNotIn("old_versions", self.schedule())


@unittest.skipUnless(os.path.exists(WEED), "no SeaweedFS")
class RealServer(BucketCase):
    SCHEDULERS = 3

    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.bucket = RealBucket("backups").__enter__()

    @classmethod
    def tearDownClass(cls) -> None:
        cls.bucket.__exit__()
        super().tearDownClass()

    def set_rule(self, days: int) -> None:
        rule = f"<Filter><Prefix>skep/</Prefix></Filter><NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays></NoncurrentVersionExpiration>"
        self.bucket.request("PUT", query={"lifecycle": ""},
                            body=f"<LifecycleConfiguration><Rule><ID>r</ID><Status>Enabled</Status>{rule}</Rule></LifecycleConfiguration>".encode())

    def keys_with_versions(self) -> set[str]:
        listing = ElementTree.fromstring(self.bucket.request("GET", query={"versions": "", "prefix": "skep/dev-2"}))
        return {row.findtext("{*}Key", "") for row in listing.findall("{*}Version")}

    def test_a_schedule_that_cannot_write_is_refused(self) -> None:
        bucket = self.bucket
        self.cluster.skep("backup", "schedule", "s3://backups/first", *bucket.options)
        keys = pathlib.Path(self.cluster.folder, "keys")
        for key, secret, says in ((bucket.access_key, "wrong", "SignatureDoesNotMatch"), (bucket.READER, bucket.secret_key, "PUT .*AccessDenied")):
            keys.write_text(f"aws_access_key_id = {key}\r\naws_secret_access_key = '{secret}'\r\n", "utf-16")
            self.fails(FAILED, "backup", "schedule", TARGET, "--endpoint", bucket.endpoint, "--credentials", str(keys), says=f"unchanged.*{says}")
        self.fails(FAILED, "backup", "schedule", "s3://missing", *bucket.options, says="NoSuchBucket")
        self.fails(FAILED, "backup", "schedule", f"file:{self.cluster.folder}/missing", says="No such file")
        self.assertEqual(self.schedule()["to"], "s3://backups/first")
        wait_for(lambda: self.cluster.rows("backup", "list"), "a backup")
        self.assertNotIn("first/.skep-write-test", bucket.sizes())
        self.expect_no_versions()

    def test_old_versions_are_deleted_or_else_reported_until_they_are_gone_or_expire_in_time(self) -> None:
        cluster, bucket = self.cluster, self.bucket
        bucket.enable_versioning()
        # Skep deletes the versions of what it deletes itself, and only reports this one.
        stamp = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime(time.time() - 3600))
        kept = f"skep/dev-{stamp}-7.since-{stamp}.skepbackup"
        bucket.request("PUT", kept, body=b"x")
        bucket.request("DELETE", kept)
        cluster.skep("backup", "schedule", TARGET, *bucket.options, "--every", "1s", "--keep", "1")
        first = wait_for(lambda: cluster.rows("backup", "list"), "a backup")[0]["name"]
        wait_for(lambda: f"skep/{first}" not in self.keys_with_versions(), "no version of the first backup is left")
        self.assertIn(kept, self.keys_with_versions())
        wait_for(lambda: self.alert("backup_versions_kept"), "the alert")
        cluster.skep("backup", "schedule", "--every", "6h", "--keep", "28")
        cluster.transfer(cluster.followers()[0])
        wait_for(lambda: self.alert("backup_versions_kept"), "the next leader's alert")
        self.expect_versions("add a lifecycle rule")
        self.set_rule(1)
        self.expect_no_versions()
        self.set_rule(30)
        self.expect_versions("too late")

        # These objects put the expired version on the listing's second page.
        for number in range(1000):
            bucket.request("PUT", f"skep/dev-1-{number}")
        expired = "dev-20200102T000000Z-7.since-20200101T000000Z.skepbackup"
        bucket.request("PUT", f"skep/{expired}", body=b"x")
        bucket.request("DELETE", f"skep/{expired}")
        self.fails(FAILED, "retention", "verify", says=f"past the retention limit.*{expired}.*old version")
        for row in ElementTree.fromstring(bucket.request("GET", query={"versions": "", "prefix": "skep/dev-2"})).findall("{*}Version"):
            if row.findtext("{*}IsLatest") == "false":
                bucket.request("DELETE", row.findtext("{*}Key"), {"versionId": row.findtext("{*}VersionId")})
        self.expect_no_versions()


class SlowServer(BucketCase):
    def setUp(self) -> None:
        super().setUp()
        self.bucket = self.enterContext(Bucket("backups", "AKIATEST", "secret"))
        keys = pathlib.Path(self.cluster.folder, "keys")
        keys.write_text("aws_access_key_id = AKIATEST\naws_secret_access_key = secret\n", "utf-8")
        self.options = ["--endpoint", self.bucket.endpoint, "--credentials", str(keys)]
        self.cluster.skep("backup", "schedule", TARGET, *self.options)
        self.addCleanup(self.cluster.skep, "backup", "unschedule", "--yes")
        wait_for(lambda: b".since-" in self.cluster.skep("backup", "list").stdout, "a backup with invocations")
        web = json.loads(pathlib.Path(self.cluster.contexts).with_name("web.json").read_text("utf-8"))
        self.gateway = {"SKEP_URL": web["url"], "SKEP_TOKEN": web["token"], "SKEP_CA": f"{self.cluster.data}/ca/ca.crt"}

    def expect_waiting(self, requests, seconds: int) -> None:
        ended = concurrent.futures.wait(requests, seconds, concurrent.futures.FIRST_COMPLETED).done
        self.assertEqual([request.result() for request in ended], [], "a request ended before the bucket answered")

    def test_commands_wait_longer_for_the_bucket_than_for_a_leader(self) -> None:
        cluster = self.cluster
        with concurrent.futures.ThreadPoolExecutor(8) as pool, self.bucket.lock:
            # `retention status` waits because this cluster has had no scan yet.
            commands = [pool.submit(cluster.skep, *words.split(), env=env) for words in ("retention verify", "retention status", "backup list")
                        for env in (cluster.environ, {**cluster.environ, **self.gateway})]
            exported = pool.submit(cluster.skep, "evidence", "export", "--to", f"{cluster.folder}/export")
            self.expect_waiting([*commands, exported], LEADER_WAIT_S + 3)
        for command in commands:
            with self.subTest():
                self.assertIn(b".skepbackup", command.result().stdout)
        self.assertNotIn(b"left out", exported.result().stderr)

    def test_the_gateway_waits_for_a_slow_query(self) -> None:
        api = Api(*self.gateway.values())
        with concurrent.futures.ThreadPoolExecutor() as pool, self.bucket.lock:
            lists = [pool.submit(api.ok, "GET", path) for path in ("/queries/backups", "/cluster/backups")]
            self.expect_waiting(lists, GATEWAY_WAIT_S + 3)
        self.assertEqual([len(listed.result()["items"]) for listed in lists], [2, 2])

    def test_a_list_names_a_target_that_does_not_answer(self) -> None:
        with self.bucket.lock:
            answer = self.cluster.skep("backup", "list", check=False, timeout=100)
        self.assertNotEqual(answer.returncode, DONE)
        self.assertIn(b"the backup target did not respond in time", answer.stderr)

    def hold(self, is_held) -> tuple[threading.Event, threading.Event]:
        """Holds the requests that is_held(method, path) selects. Returns the events that a request arrived, and that releases them."""
        arrived, released = threading.Event(), threading.Event()

        def before_request(method: str, path: str) -> None:
            if is_held(method, path):
                arrived.set()
                released.wait(120)

        self.bucket.before_request = before_request
        self.addCleanup(released.set)
        return arrived, released

    def hold_backup(self, held_method: str) -> threading.Event:
        arrived, released = self.hold(lambda method, path: method == held_method and path.endswith(".skepbackup"))
        self.cluster.skep("backup", "schedule", TARGET, *self.options, "--every", "3s", "--keep", "1")
        wait_for(arrived.is_set, f"the next backup's {held_method}")
        return released

    def names(self) -> set[str]:
        return {row["name"] for row in self.cluster.rows("backup", "list")}

    def test_a_long_upload_blocks_no_list_and_follows_a_new_keep(self) -> None:
        before = self.names()
        released = self.hold_backup("PUT")
        self.assertEqual(self.names(), before)
        self.cluster.skep("backup", "schedule", "--every", "6h", "--keep", "5")
        self.assertEqual(self.names(), before)
        stored = self.logged("stored")
        released.set()
        wait_for(lambda: self.logged("stored") > stored, "the upload ends")
        self.assertGreater(self.names(), before)
        self.assertFalse(self.alert("backup_fails"))

    def logged(self, outcome: str) -> int:
        return self.cluster.log("s1").count(f"scheduled backup {outcome}")

    def test_a_long_removal_blocks_no_list_and_ends_for_a_higher_keep(self) -> None:
        before, failures = self.names(), self.cluster.metric(FAILURES)
        self.hold_backup("DELETE")
        self.assertGreater(self.names(), before)
        stored = self.logged("stored")
        self.cluster.skep("backup", "schedule", "--every", "6h", "--keep", "5")
        wait_for(lambda: self.logged("stored") > stored, "the removal ends")
        self.assertEqual(self.cluster.metric(FAILURES), failures)

    def test_a_new_target_cancels_the_upload(self) -> None:
        failures = self.cluster.metric(FAILURES)
        self.hold_backup("PUT")
        directory = pathlib.Path(self.cluster.folder, "new")
        directory.mkdir()
        answer = self.cluster.skep("backup", "schedule", f"file:{directory}", "--every", "6h", "--keep", "28", "-o", "json")
        self.assertIs(json.loads(answer.stdout)[0]["reachable"], True)
        wait_for(lambda: len(self.names()) == 2, "backups in the new target")
        self.assertEqual(self.names(), {path.name for path in directory.glob("*.skepbackup")})
        self.assertEqual(self.cluster.metric(FAILURES), failures)

    def test_unschedule_cancels_the_upload(self) -> None:
        self.hold_backup("PUT")
        canceled = self.logged("canceled")
        self.cluster.skep("backup", "unschedule", "--yes")
        self.fails(FAILED, "backup", "list", says="no scheduled backups are configured")
        wait_for(lambda: self.logged("canceled") > canceled, "the upload ends")
        self.cluster.skep("backup", "schedule", TARGET, *self.options)  # The cleanup needs a schedule.

    def test_abandoned_lists_free_their_slots(self) -> None:
        before = self.names()
        arrived, _ = self.hold(lambda method, path: "list-type" in path)
        for _ in range(LISTINGS_MAX):
            arrived.clear()
            with self.cluster.start_skep("backup", "list") as client:
                try:
                    wait_for(arrived.is_set, "the listing")
                finally:
                    client.kill()
        self.hold(lambda method, path: False)
        wait_for(lambda: self.cluster.skep("backup", "list", check=False).returncode == DONE, "a free slot")
        self.assertEqual(self.names(), before)


class Metadata(http.server.BaseHTTPRequestHandler):
    """Speaks IMDSv2 only, and counts the credentials that it gives out."""

    fetches, lifetime_s, token = 0, 3600, "first"

    def log_message(self, *_: object) -> None:
        pass

    def answer(self, status: int, body: str = "") -> None:
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())

    def do_PUT(self) -> None:
        self.answer(200 if self.path == "/latest/api/token" and self.headers["X-aws-ec2-metadata-token-ttl-seconds"] else 400, "session")

    def do_GET(self) -> None:
        if self.headers["X-aws-ec2-metadata-token"] != "session":
            self.answer(401)
        elif self.path == ROLES and self.token:
            self.answer(200, "backups\n")
        elif self.path == f"{ROLES}backups":
            Metadata.fetches += 1
            expires = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + self.lifetime_s))
            self.answer(200, json.dumps({"AccessKeyId": "ASIATEST", "SecretAccessKey": "secret", "Token": self.token, "Expiration": expires}))
        else:
            self.answer(404)


class InstanceRole(BucketCase):
    @classmethod
    def setUpClass(cls) -> None:
        server = cls.enterClassContext(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Metadata))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        cls.addClassCleanup(server.shutdown)
        cls.enterClassContext(mock.patch.dict(os.environ, AWS_EC2_METADATA_SERVICE_ENDPOINT=f"http://127.0.0.1:{server.server_port}"))
        super().setUpClass()

    def setUp(self) -> None:
        super().setUp()
        self.bucket = self.enterContext(Bucket("backups", "ASIATEST", "secret"))
        self.bucket.token = Metadata.token = "first"
        self.role = ["--endpoint", self.bucket.endpoint, "--instance-role"]

    def restart(self, config: str) -> None:
        self.cluster.kill("s1", signal.SIGTERM)
        pathlib.Path(self.cluster.data, "s1", "config.yaml").write_text(config, "utf-8")
        self.cluster.restart("s1")
        wait_for(self.cluster.leader, "a leader")

    def test_commands_use_the_role_on_request_and_refresh_it(self) -> None:
        cluster = self.cluster
        self.fails(USAGE, "backup", "schedule", TARGET, *self.role[:2], says="--credentials FILE or --instance-role")
        self.assertEqual(Metadata.fetches, 0)
        Metadata.token = ""
        self.fails(FAILED, "backup", "schedule", TARGET, *self.role, says="attach a role")
        Metadata.token = "first"
        cluster.skep("backup", "schedule", TARGET, *self.role)
        self.assertEqual(self.schedule()["credentials"], "(instance role)")
        wait_for(lambda: self.schedule()["stored_ms"], "a backup")
        self.expect_no_versions()
        self.bucket.token = Metadata.token = "second"
        self.bucket.delete_markers = True
        self.expect_versions("allow s3:ListBucketVersions")
        cluster.skep("backup", "unschedule", "--yes")

        cluster.kill("s1", signal.SIGTERM)
        for Metadata.lifetime_s, compare in ((30, self.assertGreater), (3600, self.assertEqual)):
            Metadata.fetches = 0
            cluster.skep("backup", "verify", f"{TARGET}/latest", *self.role, "--cluster", "dev", "--ca", f"{cluster.data}/ca/ca.crt",
                         "--cluster-key", f"{cluster.data}/cluster.key")
            compare(Metadata.fetches, 1)
        cluster.restart("s1")
        wait_for(cluster.leader, "a leader")

    def test_production_alerts_until_a_section_with_the_role_schedules_backups(self) -> None:
        self.assertFalse(self.alert("backup_overdue"))
        config = pathlib.Path(self.cluster.data, "s1", "config.yaml").read_text("utf-8")
        port = config.partition("listen: 127.0.0.1:")[2].split()[0]
        config = config.replace("listen: 127.0.0.1:", f"listen: 0.0.0.0:{port}\nadvertise: 127.0.0.1:", 1)
        self.restart(config)
        wait_for(lambda: "no backup schedule" in self.alert("backup_overdue"), "the alert")
        self.restart(f'{config}backup: {{to: "{TARGET}", endpoint: "{self.bucket.endpoint}", instance_role: yes}}\n')
        wait_for(lambda: self.cluster.rows("backup", "list") and not self.alert("backup_overdue"), "a backup")
