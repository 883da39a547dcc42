"""Large packages get layers of their own, which later deploys reuse."""

import hashlib
import os
import random
import signal
import subprocess
from pathlib import Path

from builders import BuilderCase
from cluster import COMMAND_SECONDS, FAILED, wait_for
from projects import npm_archive

REUSES = r"packing the layer \([\d.]+ ?Ki?B?\), and reusing 1 \(16"


class LargeLayers(BuilderCase):
    def add_large(self, name: str) -> None:
        self.mirrors.add_wheel(name, "1.0", files={f"{name}/data": random.Random(name).randbytes(16 << 20)})

    def needing(self, name: str, *packages: str) -> Path:
        return self.project(name, f"{{python: [{', '.join(packages)}]}}", imports=f"import {', '.join(packages)}")

    def layer(self, function: str, key: str) -> str:
        shown = self.cluster.rows("function", "show", function)[0]["layers"]
        return shown.split(f"{key}=")[1].split("@sha256:")[1][:64]

    def test_a_large_package_is_built_once(self) -> None:
        self.add_large("large")
        self.assertRegex(self.deploy(self.needing("one", "large"))[1], r"packing 2 layers \(16")
        more = self.needing("one", "large", "base")
        self.assertNotIn(b"python.large", self.cluster.skep("deploy", "--plan", more).stdout)
        revision, said = self.deploy(more)
        self.assertRegex(said, REUSES)
        self.assertRegex(said, r"uploaded \d of \d chunks")
        self.assertEqual(self.value("one", "[base.VERSION, output('large'), os.path.getsize(large.__path__[0] + '/data'), compiled]"),
                         ["1.0", "1.0", 16 << 20, []])

        for _ in "from the cache", "from the namespace":
            again, said = self.deploy(more)
            self.assertEqual((again, "packages.python" in said), (revision, False))
            self.forget_layers()
        self.assertRegex(self.deploy(self.needing("two", "large", "top"))[1], REUSES)
        self.assertEqual(self.layer("two", "python.large"), self.layer("one", "python.large"))

    def test_the_cluster_builds_the_same_layer_once(self) -> None:
        self.add_large("wide")
        self.assertIn("packing 2 layers", self.remote(self.needing("far", "wide"))[1])
        self.assertRegex(self.remote(self.needing("far", "wide", "base"))[1], REUSES)
        self.assertEqual(self.value("far", "[wide.VERSION, base.VERSION, compiled]"), ["1.0", "1.0", []])
        self.assertIn("packing 2 layers", self.deploy(self.needing("near", "wide", "top"))[1], "an installer's word serves only its function")
        self.assertEqual(self.layer("near", "python.wide"), self.layer("far", "python.wide"))

    def test_a_huge_wheel_is_not_copied_into_its_layer(self) -> None:
        data = random.Random(2).randbytes(1 << 10) * (128 << 10)
        self.mirrors.add_wheel("huge", "1.0", files={"huge/data": data})
        self.forget_layers()
        self.deploy(self.needing("huge", "huge"))
        written = sum(path.stat().st_blocks * 512 for path in Path(self.cache).glob("skep/layers/*/image"))
        self.assertLess(written, len(data) // 10)
        digest = "__import__('hashlib').file_digest(open(huge.__path__[0] + '/data', 'rb'), 'sha256').hexdigest()"
        self.assertEqual(self.value("huge", f"[huge.VERSION, output('huge'), {digest}, compiled]"), ["1.0", "1.0", hashlib.sha256(data).hexdigest(), []])

    def test_a_large_npm_package_gets_a_layer(self) -> None:
        folder = self.project("js", "{npm: package.json}", {"package.json": '{"dependencies": {"heavy": "file:heavy.tgz"}}'})
        (folder / "heavy.tgz").write_bytes(npm_archive("heavy", "1.0.0", more={"data": random.Random(1).randbytes(8 << 20).hex()}))
        self.assertIn("packing 2 layers", self.deploy(folder, f"--build-env=npm_config_cache={self.cache}/npm")[1])
        self.assertEqual(self.value("js", "sorted(os.listdir('/node_modules/heavy'))"), ["data", "index.js", "package.json"])

    def test_a_damaged_layer_is_removed_from_the_cache(self) -> None:
        self.add_large("frail")
        self.forget_layers()
        folder = self.needing("frail", "frail")
        self.cluster.skep("setting", "set", "namespace.default.images", "1Mi")
        refused = self.cluster.skep("deploy", folder, check=False)
        self.cluster.skep("setting", "set", "namespace.default.images", "1Gi")
        self.assertIn(b"quota", refused.stderr)
        with max(Path(self.cache).glob("skep/layers/*/image"), key=os.path.getsize).open("r+b") as image:
            image.seek(1 << 20)
            image.write(b"damage")
        done = self.cluster.skep("deploy", folder, check=False)
        self.assertEqual((done.returncode, b"was damaged and is removed" in done.stderr), (FAILED, True), done.stderr)
        self.deploy(folder)
        self.assertEqual(self.value("frail", "frail.VERSION"), "1.0")

    def test_a_terminated_deploy_leaves_no_files_and_no_tool(self) -> None:
        self.mirrors.requests.clear()
        self.mirrors.gate.clear()
        self.addCleanup(self.mirrors.gate.set)
        process = self.enterContext(self.cluster.start_skep("deploy", self.needing("cut", "absent"), "--verbose", stderr=subprocess.PIPE))
        self.addCleanup(process.kill)
        wait_for(lambda: self.mirrors.requests, "the installer asks the mirror")
        self.assertTrue(list(Path(self.cache).glob("skep/layers/work.*")))
        process.terminate()
        process.communicate(timeout=COMMAND_SECONDS)  # A surviving tool would keep the pipe open.
        self.assertEqual((process.returncode, list(Path(self.cache).glob("skep/layers/work.*"))), (-signal.SIGTERM, []))
