"""Backups share their code and images, need no space on the leader, and are made although data is lost."""

import contextlib
import os
import pathlib
import re
import shutil
import signal
import subprocess
import unittest
from unittest import mock

from cluster import FAILED, Cluster, ClusterCase, wait_for
from s3_server import WEED, RealBucket
from seal_test import FAKETIME
from small_disk import MIB, SmallDisk

ECHO = "def handle(p):\n    return p\n"


class BackupCase(ClusterCase):
    SCHEDULERS, AGENTS = 1, 0

    def setUp(self) -> None:
        self.home = pathlib.Path(self.cluster.folder)
        self.opens = ["--cluster-key", f"{self.cluster.data}/cluster.key", "--ca", f"{self.cluster.data}/ca/ca.crt"]
        self.directory = self.home / "target"
        self.directory.mkdir()
        self.target = [f"file:{self.directory}"]
        self.cluster.deploy_python("echo", ECHO)

    def image_import(self, name: str, weights: bytes) -> None:
        (self.home / name).mkdir(exist_ok=True)
        (self.home / name / "weights").write_bytes(weights)
        self.cluster.skep("image", "import", name, self.home / name)

    def back_up(self, keep: int = 1, every: str = "1s") -> list[str]:
        """Has the schedule store a further backup and then rest. Returns the names of the kept backups."""
        cluster, leader = self.cluster, self.cluster.elected()
        stored = cluster.metric("skep_backups_stored_total", leader)
        cluster.skep("backup", "schedule", *self.target, "--keep", keep, "--every", every)
        wait_for(lambda: cluster.metric("skep_backups_stored_total", leader) > stored, "a backup", 120)
        cluster.skep("backup", "schedule", *self.target, "--keep", keep, "--every", "1h")
        return [row["name"] for row in cluster.rows("backup", "list")]

    def verify(self, *backup: object) -> dict:
        return self.cluster.rows("backup", "verify", *backup, *self.opens)[0]

    def rehearse(self, source: object, check: bool = True) -> str:
        exercise = self.home / "exercise.yaml"
        exercise.write_text("exercise: restore\nprocedure: restore-backup\nguards: {healthy: false}\ncriteria: {lost: 0}\n", "ascii")
        done = self.cluster.skep("exercise", "run", exercise, "--out", self.home, "--file", source, *self.opens[:2], timeout=120, check=check)
        return f"exit {done.returncode}: {done.stdout.decode()}"

    def objects(self) -> dict[pathlib.Path, int]:
        return {path: path.stat().st_size for path in self.directory.glob("dev.objects/*")}

    def restored(self, *backup: object) -> dict:
        """Restores into a new cluster, and returns what a backup of that cluster holds."""
        other = Cluster(schedulers=1, agents=0, gvisor=False)
        self.addClassCleanup(other.remove)
        other.start()
        if backup == ("latest",):
            other.skep("backup", "schedule", *self.target)
        other.skep("backup", "restore", *backup, "--yes", *self.opens)
        other.skep("backup", "create", f"{other.folder}/again")
        (found,) = other.rows("backup", "verify", f"{other.folder}/again", "--cluster-key", f"{other.data}/cluster.key")
        other.skep("dev", "stop", "--data", other.data)
        return found


class Directory(BackupCase):
    def test_objects_are_shared_replaced_and_removed(self) -> None:
        cluster, weights = self.cluster, os.urandom(4 * MIB)
        self.back_up()
        self.assertFalse(self.objects())
        self.image_import("model", weights)
        self.back_up()
        first = self.objects()
        self.assertFalse([path for path in first if weights[MIB:MIB + 32] in path.read_bytes()])
        self.image_import("tuned", weights + b"more")
        (name,) = self.back_up()
        self.assertLess(first.items(), self.objects().items())
        self.assertLess(sum(self.objects().values()), 6 * MIB)

        whole = self.verify(self.directory / name)
        cluster.skep("backup", "download", name, self.home / "downloaded")
        self.assertEqual(self.verify(self.home / "downloaded"), whole)
        self.fails(FAILED, "backup", "verify", shutil.copy(self.directory / name, self.home), says="needs the directory dev.objects beside it")
        for source in ("latest", self.directory / name):
            self.rehearse(source)
        self.assertLess((self.directory / name).stat().st_size, len(weights) // 100)

        for harm, says in ((os.remove, "missing"), (lambda path: os.truncate(path, 9), "damaged")):
            path = min(self.objects())
            # The leader may repair its own directory at any time.
            copy = shutil.copytree(self.directory, self.home / says)
            harm(copy / path.relative_to(self.directory))
            self.fails(FAILED, "backup", "verify", copy / name, *self.opens, says=f"{path.name} is {says}")
            harm(path)
            (name,) = self.back_up()
            self.assertEqual(self.verify("latest")["chunks"], whole["chunks"])

        # A new schedule, like each hour, makes the leader check the kept backups.
        os.remove(min(self.objects()))
        cluster.skep("backup", "schedule", *self.target, "--keep", 2, "--every", "1h")
        wait_for(lambda: b"kept backups are damaged" in cluster.skep("alerts", check=False).stdout, "the alert")
        wait_for(lambda: len(cluster.rows("backup", "list")) == 2, "a backup before it is due")
        self.verify("latest")
        self.back_up()
        wait_for(lambda: not cluster.rows("backup", "schedule")[0]["failure"], "the alert ends")

        before = self.objects()
        cluster.skep("key", "rotate")
        for name in self.back_up(keep=100):
            self.verify(name)
        self.back_up()
        self.assertFalse(before.keys() & self.objects().keys())
        self.assertEqual(self.restored("latest")["data_bytes"], whole["data_bytes"])


class Damaged(BackupCase):
    AGENTS = 1
    NAMES = {"echo", "ml/model", "shop/ledger", "tools"}
    LEDGER = 'def handle(p):\n    with open("/v/rows", "a+") as f:\n        f.write(p)\n        f.seek(0)\n        return f.read()\n'

    def upload(self, name: str, cache: str) -> None:
        words = ("image", "import", name, self.home / name) if name == "tools" else ("deploy", "--no-trial", self.home / "code" / name)
        self.cluster.skep(*words, env={**self.cluster.environ, "XDG_CACHE_HOME": str(self.home / cache)})

    def lose_cluster(self) -> None:
        self.cluster.kill("s1")
        shutil.rmtree(f"{self.cluster.data}/s1/data")
        self.cluster.restart("s1")
        self.cluster.elected()

    def held(self) -> dict:
        """What a new backup of the cluster holds."""
        (self.home / "again").unlink(missing_ok=True)
        self.cluster.skep("backup", "create", self.home / "again")
        return self.verify(self.home / "again")

    def test_without_any_one_object_the_rest_is_restored_and_an_upload_repairs_it(self) -> None:
        cluster = self.cluster
        for space in ("ml", "shop"):
            cluster.skep("namespace", "create", space)
        self.image_import("tools", os.urandom(1000))
        cluster.deploy_python("shop/ledger", self.LEDGER, volumes="{/v: {shared: books}}")
        self.assertEqual(cluster.call("shop/ledger", '"a"').strip(), b'"a"')
        cluster.deploy_files("ml/model", {"weights": bytes(8 * MIB)}, command="[/usr/bin/wc, -c, weights]")
        cluster.skep("secret", "set", "shop/db", "--file", "-", input=b"password")
        cluster.skep("spawn", "echo", "--data", "1", "--delay", "1h")
        shared = pathlib.Path(cluster.skep("setting", "get", "volumes.shared").stdout.decode().strip())
        cluster.kill("n1", signal.SIGTERM)
        self.back_up(every="1h")
        backup = wait_for(lambda: list(self.directory.glob("dev-*.since-*")), "a complete backup")[0]
        whole, named, layers = self.verify(backup), set(), 0
        # An ended schedule repairs nothing, and the restored schedule finds no target.
        cluster.skep("backup", "unschedule", "--yes")
        original = self.directory.rename(self.home / "original")
        for number, path in enumerate(sorted(original.glob("dev.objects/[0-9a-f]*"))):
            copy = shutil.copytree(original, self.home / f"copy{number}")
            victim, lacking = copy / "dev.objects" / path.name, set()
            harms = [lambda p: p.write_bytes(bytes(path.stat().st_size)), lambda p: p.write_bytes(b"short"), os.remove]
            for harm in harms[number % 3:] + harms[:number % 3]:
                harm(victim)
                lacking.add(cluster.rows("backup", "verify", copy / backup.name, *self.opens, check=False)[0]["incomplete"])
            self.lose_cluster()
            cluster.skep("namespace", "create", "shop")
            restore = ("backup", "restore", copy / backup.name, "--yes", *self.opens)
            self.fails(FAILED, *restore, says=f"(?s){path.name}.*--partial")
            incomplete = cluster.rows(*restore, "--partial")[0]["incomplete"]
            self.assertEqual(lacking, {incomplete})
            (name,) = self.NAMES & set(re.split("[ @]", incomplete))
            named.add(name)
            found = self.held()
            self.assertIn(found["incomplete"], incomplete)
            self.assertEqual([found[key] for key in ("functions", "secrets", "queued")], [whole["functions"], 1, 1])
            wait_for(lambda: b"data_lost" in cluster.skep("alerts", check=False).stdout, "the alert")
            if name != "tools":
                self.assertIn(b"deploy the same files again", cluster.skep("why", name).stdout)
            layers += "image ml/" in incomplete
            self.upload(name, f"cache{number}")
            found = self.held()
            self.assertEqual((found["incomplete"], found["data_bytes"]), ("none", whole["data_bytes"]))
        self.assertEqual(named, self.NAMES)
        self.assertGreater(layers, 0)

        (shared / ".skep").write_text(cluster.status()[0]["cluster_id"], "ascii")
        cluster.restart("n1")
        self.assertEqual(cluster.call("shop/ledger", '"b"').strip(), b'"ab"')
        self.assertIn(str(8 * MIB).encode(), cluster.call("ml/model"))


class DamagedTarget(BackupCase):
    SCHEDULERS = 3

    def test_verify_finds_all_damage_and_the_leader_replaces_it(self) -> None:
        cluster = self.cluster
        for number in range(10):
            cluster.deploy_python(f"f{number}", ECHO)
        self.image_import("model", os.urandom(3 * MIB))
        (name,) = self.back_up(keep=5, every="1h")
        victims = sorted(self.objects())[::2]
        for path in victims:
            path.write_bytes(bytes(path.stat().st_size))
        found = cluster.rows("backup", "verify", name, *self.opens, check=False)
        self.assertEqual(found[0]["objects_damaged"], len(victims))
        self.assertEqual(cluster.rows("backup", "verify", self.directory / name, *self.opens, check=False), found)
        wait_for(lambda: len(cluster.rows("backup", "list")) > 1, "a backup before it is due")
        self.assertEqual(self.verify("latest")["incomplete"], "none")
        cluster.transfer(cluster.followers()[0])
        wait_for(lambda: b"kept backups are damaged" in cluster.skep("alerts", check=False).stdout, "the next leader's alert")


class FullTarget(BackupCase):
    def test_a_lower_keep_frees_a_target_without_a_free_block(self) -> None:
        cluster = self.cluster
        subprocess.run(["mount", "-t", "tmpfs", "-o", "size=1m", "none", self.directory], check=True)
        self.addCleanup(subprocess.run, ["umount", "--lazy", self.directory], check=True)
        cluster.skep("backup", "schedule", *self.target, "--every", "1s")
        wait_for(lambda: len(cluster.rows("backup", "list")) >= 4, "four backups")
        with contextlib.suppress(OSError):
            (self.directory / "filler").write_bytes(bytes(MIB))
        wait_for(lambda: "lower --keep" in cluster.rows("backup", "schedule")[0]["failure"], "the failure")
        stored = cluster.metric("skep_backups_stored_total")
        cluster.skep("backup", "schedule", "--keep", 1)
        wait_for(lambda: cluster.metric("skep_backups_stored_total") > stored and not cluster.rows("backup", "schedule")[0]["failure"], "backups resume")
        cluster.skep("backup", "unschedule", "--yes")


class Resumed(BackupCase):
    def test_the_default_of_keep_covers_the_backups_of_an_ended_schedule(self) -> None:
        self.cluster.skep("setting", "set", "backup.since", "2020-01-01T00:00:00Z")
        for year in range(2010, 2022):
            for day in range(1, 21):
                (self.directory / f"dev-{year}02{day:02}T000000Z-7.no-payloads.skepbackup").touch()
        self.cluster.skep("backup", "schedule", *self.target)
        self.assertEqual(self.cluster.rows("backup", "schedule")[0]["keep"], 40)
        self.cluster.skep("backup", "schedule", f"file:{self.home}", "--keep", 2)
        self.cluster.skep("backup", "schedule", *self.target)
        self.assertGreaterEqual(self.cluster.rows("backup", "schedule")[0]["keep"], 40)


@unittest.skipUnless(FAKETIME, "needs faketime's library")
class WrongClock(BackupCase):
    SCHEDULERS = 3

    def test_a_follower_with_a_clock_ahead_removes_only_what_has_expired(self) -> None:
        cluster, follower = self.cluster, self.cluster.followers()[0]
        cluster.skep("setting", "set", "backup.since", "2020-01-01T00:00:00Z")
        self.back_up(keep=100)
        fresh = self.back_up(keep=100)
        cluster.kill(follower, signal.SIGTERM)
        expired, upload = self.directory / "dev-20200102T000000Z-7.skepbackup", self.directory / f".new.{fresh[0]}"
        expired.touch()
        upload.touch()
        with mock.patch.dict(cluster.environ, LD_PRELOAD=FAKETIME, FAKETIME="+8d", DONT_FAKE_MONOTONIC="1", NO_FAKE_STAT="1", FAKETIME_FORCE_MONOTONIC_FIX="0"):
            cluster.restart(follower)
        wait_for(lambda: "old backups removed" in cluster.log(follower), "the follower removes a backup")
        self.assertEqual([row["name"] for row in cluster.rows("backup", "list")], fresh)
        self.assertTrue(upload.exists())


class Lost(BackupCase):
    def test_a_backup_names_what_no_scheduler_has(self) -> None:
        cluster = self.cluster
        chunks = pathlib.Path(cluster.data, "s1/data/chunks")
        self.image_import("model", os.urandom(MIB))
        lost = list(chunks.glob("??/*"))
        cluster.deploy_python("echo", f"{ECHO}# The next revision.\n")
        for path in lost:
            path.write_bytes(bytes(path.stat().st_size))
        names = r"image model@sha256:\w+, function echo \(revision \w+\)$"
        self.assertRegex(cluster.skep("backup", "create", self.home / "saved").stderr.decode(), f"lacks lost data of {names}")
        self.back_up()
        for found in (self.verify("latest"), self.restored(self.home / "saved")):
            self.assertRegex(found["incomplete"], names)
            self.assertEqual((found["revisions"], found["chunks"]), (2, 1))
        self.assertRegex(self.rehearse("latest", check=False), f"(?s)^exit {FAILED}: .*the data of image model")


class WithoutImages(BackupCase):
    def test_such_a_backup_restores_everything_else(self) -> None:
        self.image_import("model", os.urandom(4 * MIB))
        saved = self.home / "saved"
        self.assertIn(b"omits the data of images", self.cluster.skep("backup", "create", "--no-images", saved).stderr)
        self.assertLess(saved.stat().st_size, MIB)
        for found in (self.verify(saved), self.restored(saved)):
            self.assertRegex(found["incomplete"], r"^image model@sha256:\w+$")
            self.assertEqual((found["revisions"], found["chunks"]), (1, 1))


class Forged(BackupCase):
    def test_verify_notices_an_object_with_other_chunks(self) -> None:
        self.image_import("model", os.urandom(MIB))
        (name,) = self.back_up()
        # The smallest object takes the ID of an object of the image, and the marker of a run makes it reusable.
        small, *_, image = sorted(self.objects(), key=os.path.getsize)
        _, run, digest = small.name.split("-")
        shutil.copy(small, image.with_name(f"{image.name.split('-')[0]}-{run}-{digest}"))
        image.rename(image.with_name(f"writing-{run}{'f' * 48}"))
        os.remove(self.directory / name)
        self.back_up()
        self.fails(FAILED, "backup", "verify", "latest", *self.opens, says="lacks data of image model@")


class LittleSpace(BackupCase):
    def test_the_leader_needs_no_space_for_a_copy(self) -> None:
        self.image_import("model", os.urandom(8 * MIB))
        self.cluster.skep("backup", "create", self.home / "before")
        with SmallDisk(self.cluster, "s1", 512) as disk:
            self.cluster.leave_enforce()
            os.mkdir(f"{disk.path}/backups")
            disk.fill(leave_mib=212)
            self.cluster.skep("backup", "schedule", f"file:{disk.path}/backups")
            wait_for(lambda: "must stay free" in self.cluster.rows("backup", "schedule")[0]["failure"], "the backup stops at the floor")
            disk.fill(leave_mib=4)
            self.cluster.skep("backup", "create", self.home / "saved", "--stale")
        self.assertEqual(self.verify(self.home / "saved")["data_bytes"], self.verify(self.home / "before")["data_bytes"])


@unittest.skipUnless(os.path.exists(WEED), "no SeaweedFS")
class InBucket(BackupCase):
    SCHEDULERS = 3

    def test_the_next_leader_reuses_the_objects_and_streams_a_large_file(self) -> None:
        cluster, bucket = self.cluster, self.enterContext(RealBucket("backups"))
        self.target = ["s3://backups/skep", *bucket.options]
        self.image_import("model", os.urandom(2 * MIB))
        (first,) = self.back_up()
        objects = bucket.sizes("skep/dev.objects/")
        cluster.transfer(cluster.followers()[0])
        (second,) = self.back_up()
        self.assertNotEqual(first, second)
        self.assertEqual(bucket.sizes("skep/dev.objects/"), objects)
        self.assertLess(bucket.sizes()[f"skep/{second}"], sum(objects.values()) // 100)

        # The bucket would delete reused objects before the schedule deletes their backup.
        rule = "<Rule><ID>r</ID><Status>Enabled</Status><Filter><Prefix>skep/</Prefix></Filter><Expiration><Days>1</Days></Expiration></Rule>"
        bucket.request("PUT", query={"lifecycle": ""}, body=f"<LifecycleConfiguration>{rule}</LifecycleConfiguration>".encode())
        self.back_up(keep=10000, every="10s")
        self.assertGreaterEqual(len(bucket.sizes("skep/dev.objects/")), 2 * len(objects))

        # The inputs exceed one part of a multipart upload.
        cluster.deploy_files("raw", {"empty": ""}, command="[/bin/cat]")
        for _ in range(11):
            (self.home / "input").write_bytes(os.urandom(4_000_000))
            cluster.skep("spawn", "raw", "--file", self.home / "input", "--delay", "1h")
        self.back_up()
        found = self.restored("s3://backups/skep/latest", *bucket.options)
        self.assertEqual((found["payloads"], found["data_bytes"]), (11, self.verify("latest")["data_bytes"]))


if __name__ == "__main__":
    unittest.main()
