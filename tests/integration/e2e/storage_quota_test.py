"""A full quota drops the layers of a function's oldest revisions, locally and in a remote deploy."""

import os
import pathlib

from builders import BuilderCase
from cluster import DENIED, FAILED, wait_for

MIB = 1 << 20


class FullQuota(BuilderCase):
    def train(self, folder: pathlib.Path, mib: int, version: int) -> None:
        (folder / "weights").mkdir(exist_ok=True)
        (folder / "weights/model.bin").write_bytes(bytes([version]) + os.urandom(mib * MIB))

    def uses(self) -> list[str]:
        return sorted(row["use"] for row in self.cluster.rows("image", "list") if row["bytes"] > 8 * MIB)

    def serves(self, version: int) -> None:
        wait_for(lambda: set(self.uses()) <= {"current", "old"}, "the rollout ends")
        self.assertEqual(self.value("tuned", "open('weights/model.bin', 'rb').read(1)[0]"), version)

    def test_old_revisions_make_way_only_for_a_deploy_that_then_fits(self) -> None:
        self.cluster.skep("setting", "set", "namespace.default.images", "40Mi")
        folder = self.project("tuned", "{models: [./weights]}")
        revisions = []
        for version in 1, 2:
            self.train(folder, 14, version)
            revision, said = self.remote(folder)
            revisions.append(revision)
            self.assertNotIn("dropped", said)
            self.serves(version)
        (folder / "notes.txt").write_text("a change of the code alone")
        sharer, revisions[1] = revisions[1], self.remote(folder)[0]
        self.serves(2)
        self.assertRegex(self.cluster.skep("image", "list").stdout.decode(), r"tuned +old")

        self.train(folder, 30, 0)
        self.fails(FAILED, "deploy", folder, says=r"quota of namespace default is 40Mi.*skep setting set namespace.default.images")
        self.assertEqual(self.uses(), ["current", "old"])

        self.train(folder, 14, 0)
        self.cluster.skep("setting", "set", "images.builder", "required")
        self.fails(DENIED, "deploy", folder, says="images.builder")
        self.cluster.skep("setting", "set", "images.builder", "")
        self.assertEqual(self.uses(), ["current", "old"])

        for version, deploy in (3, self.deploy), (4, self.remote):
            self.train(folder, 14, version)
            revision, said = deploy(folder)
            revisions.append(revision)
            self.assertIn(f"dropped the layers of revision {revisions[-3][:12]}", said)
            self.serves(version)
        self.assertIn(f"no longer available either: {sharer[:12]} of tuned", said)

        self.fails(FAILED, "function", "rollback", "tuned", "--revision", revisions[0][:12], says="quota was full")
        self.cluster.skep("function", "rollback", "tuned")
        self.serves(3)
