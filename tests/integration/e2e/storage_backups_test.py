"""Backups share their code and images, need no space on the leader, and are made although data is lost."""

import os
import pathlib
import shutil
import unittest

from cluster import FAILED, Cluster, ClusterCase, wait_for
from s3_server import WEED, RealBucket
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
