"""Uploads are admitted by their size, and deletions and failed uploads free their space on every scheduler."""

import base64
import hashlib
import json
import os
import pathlib
import signal
import ssl
import subprocess
import urllib.error
import urllib.request

from cluster import DONE, ClusterCase, wait_for
from small_disk import MIB, SmallDisk

DISK_MIB = 440
FLOOR_MIB = 204  # raft.free_min, and 1/32 of the filesystem


class UploadCase(ClusterCase):
    AGENTS = 0

    def image(self, name: str, mib: int, **options: object) -> subprocess.CompletedProcess:
        """Imports random bytes. An image that is imported again keeps its files, and gains a file."""
        root = pathlib.Path(self.cluster.folder, "images", name)
        root.mkdir(parents=True, exist_ok=True)
        (root / f"part{len(os.listdir(root))}").write_bytes(os.urandom(mib * MIB))
        return self.cluster.skep("image", "import", name, root, **options)

    def deploy(self, name: str, mib: int) -> None:
        self.cluster.deploy_files(name, {"data": os.urandom(mib * MIB)}, command="[/bin/cat]")

    def files(self) -> set[pathlib.Path]:
        return set(pathlib.Path(self.cluster.data).glob("s*/data/chunks/??/*"))

    def limit(self, scheduler: str, mib: int) -> None:
        with open(os.path.join(self.cluster.data, scheduler, "config.yaml"), "a", encoding="utf-8") as f:
            f.write(f"limits: {{chunks: {mib}Mi}}\n")
        self.cluster.kill(scheduler, signal.SIGTERM)
        self.cluster.restart(scheduler)
        self.cluster.elected()
        self.cluster.skep("cluster", "status", "--wait")

    def refused(self, result: subprocess.CompletedProcess, pattern: str) -> None:
        self.assertNotEqual(result.returncode, DONE)
        self.assertRegex(result.stderr.decode(), pattern)

    def web(self) -> dict[str, str]:
        return json.loads(pathlib.Path(self.cluster.contexts).with_name("web.json").read_text())


class Limit(UploadCase):
    def test_only_new_bytes_count_and_deletions_free_them(self) -> None:
        cluster, web = self.cluster, self.web()
        https = {**cluster.environ, "SKEP_URL": web["url"], "SKEP_TOKEN": web["token"], "SKEP_CA": web["ca"]}
        self.limit("s1", 8)
        for env in (cluster.environ, https):
            self.refused(self.image("large", 9, check=False, env=env), r"the upload needs \d{7,} bytes.*limits.chunks")
            self.assertEqual(self.files(), set())
        self.assertEqual(cluster.metric("skep_chunks_collected_bytes_total"), 0)
        self.image("model", 5, env=https)
        self.image("model", 1)
        self.assertEqual(cluster.metric("skep_chunks_limit_bytes"), 8 * MIB)
        self.assertGreater(cluster.metric("skep_chunks_bytes"), 6 * MIB)
        self.assertEqual(cluster.metric("skep_chunks_reserved_bytes"), 0)
        cluster.skep("image", "delete", "model", "--yes")
        cluster.skep("namespace", "create", "shop")
        for name in ("shop/first", "shop/second"):
            self.deploy(name, 5)
            cluster.skep("function", "delete", name, "--yes")
        wait_for(lambda: not self.files(), "an empty store")


class Disk(UploadCase):
    def put_undeclared(self) -> None:
        web, data = self.web(), os.urandom(MIB // 4)
        body = {"digest": hashlib.sha256(data).hexdigest(), "data_base64": base64.b64encode(data).decode()}
        request = urllib.request.Request(f"{web['url']}/api/v1/messages/chunk_put", json.dumps(body).encode(),
                                         {"Authorization": f"Bearer {web['token']}", "Content-Type": "application/json"})
        urllib.request.urlopen(request, context=ssl.create_default_context(cafile=web["ca"])).close()

    def test_no_upload_takes_the_space_of_the_log(self) -> None:
        cluster = self.cluster
        with SmallDisk(cluster, "s1", DISK_MIB) as disk:
            cluster.elected()
            self.deploy("job", 0)
            kept = self.files()
            disk.fill(FLOOR_MIB + 4)
            self.refused(self.image("large", 8, check=False), "the disk of scheduler s1 is too full")
            self.assertEqual(self.files(), kept)
            disk.free()  # Raft allocates its segments in the background after a start.
            disk.fill(FLOOR_MIB + 4)
            with self.assertRaises(urllib.error.HTTPError) as refusal:
                for _ in range(32):
                    self.put_undeclared()
            self.assertIn(b"the disk of scheduler s1 is too full", refusal.exception.read())
            self.assertGreater(self.files(), kept)
            cluster.skep("spawn", "job", "-d", "1")
            wait_for(lambda: self.files() == kept, "the chunks of the refused upload are removed")
            disk.free()
            self.image("large", 0)


class Followers(UploadCase):
    SCHEDULERS = 3

    def test_an_import_needs_space_on_a_quorum(self) -> None:
        cluster = self.cluster
        first, second = cluster.followers()
        self.limit(first, 2)
        self.image("fits", 4)
        cluster.skep("image", "delete", "fits", "--yes")
        wait_for(lambda: not self.files(), "empty stores after the deletion")
        self.limit(second, 2)
        self.refused(self.image("large", 4, check=False), "no quorum of schedulers has space for the image; scheduler s.*limits.chunks")
        wait_for(lambda: not self.files(), "empty stores after the refusal")
        self.image("small", 1)
