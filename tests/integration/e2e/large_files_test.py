"""Large files beside the code, and directories in packages.models, in local and remote deploys."""

import hashlib
import json
import os
import pathlib
import re
import shutil
import signal
from unittest import mock

from builders import BuilderCase
from cluster import FAILED, wait_for
from projects import write_wheel

LARGE = 8 << 20


def write_large(path: pathlib.Path) -> str:
    """Returns the file's digest."""
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(os.urandom(LARGE))
    return hashlib.sha256(path.read_bytes()).hexdigest()


def edit(folder: pathlib.Path) -> None:
    (folder / "main.py").write_text((folder / "main.py").read_text() + "# one more line\n" * 50)


class LargeFiles(BuilderCase):
    def digest(self, function: str, path: str) -> str:
        return self.value(function, f"output('sha256sum', '{path}')").split()[0]

    def code_bytes(self, folder: pathlib.Path, *args: str) -> int:
        plan = json.loads(self.cluster.skep("deploy", folder, "--plan", "-o", "json", *args).stdout)
        self.assertFalse(plan["changed"])
        return plan["package_bytes"]

    def test_a_file_is_sent_once_by_any_client(self) -> None:
        folder = self.project("once", "{}", {"sub/small": "small"})
        kept = write_large(folder / "sub/naïve model.onnx")
        write_large(folder / "table")
        (folder / "table").chmod(0o600)
        (folder / "link").symlink_to("sub/naïve model.onnx")
        revision, said = self.remote(folder)
        self.assertEqual(said.count("sending"), 2)
        self.assertEqual(self.deploy(folder, "--rebuild")[0], revision)
        self.assertLess(self.code_bytes(folder), LARGE // 100)
        for deploy, args in (self.remote, []), (self.deploy, ["--remote"]), (self.deploy, []):
            edit(folder)
            self.assertNotRegex(deploy(folder, *args)[1], "sending|packages.files")

        before = (folder / "table").stat()
        changed = write_large(folder / "table")
        os.utime(folder / "table", ns=(before.st_atime_ns, before.st_mtime_ns))
        self.assertEqual([line for line in self.deploy(folder, "--remote")[1].splitlines() if "sending" in line], ["sending table (8 MiB)"])
        self.assertEqual([self.digest("once", "link"), self.digest("once", "table")], [kept, changed])
        self.assertEqual(self.value("once", "open('sub/small').read()"), "small")

    def test_files_may_exceed_the_size_of_code_and_the_number_of_layers(self) -> None:
        folder = self.project("huge", "{}")
        for number in range(10):
            with open(folder / f"shard{number}", "wb") as file:
                file.truncate(26 << 20)
        self.deploy(folder)
        self.assertEqual(self.value("huge", "sum(os.path.getsize(f'shard{n}') for n in range(10)) >> 20"), 260)
        edit(folder)
        self.assertNotIn("sending", self.remote(folder)[1])

    def test_a_changed_shard_replaces_only_its_layer(self) -> None:
        layers = f"--build-env=SKEPTEST_LAYER_BYTES={2 * LARGE}"
        folder = self.project("split", "{models: [./m]}", {"m/config.json": "{}"})
        digests = [write_large(folder / f"m/shard{number}") for number in range(6)]
        self.assertIn("layer 4 of 4", self.deploy(folder, layers)[1])
        digests[3] = write_large(folder / "m/shard3")
        self.assertEqual(re.findall(r"layer \d+ of \d+: \S+", self.deploy(folder, layers)[1]), ["layer 3 of 4: m-3"])
        digests[4] = write_large(folder / "m/shard4")
        self.assertEqual(re.findall(r"sending (\S+)", self.remote(folder, layers)[1]), ["m/shard4", "m/shard5"])
        self.assertEqual([self.digest("split", f"m/shard{number}") for number in range(6)], digests)

    def test_a_builder_takes_a_directory_that_is_larger_than_its_disk(self) -> None:
        for name, deploy, args in ("python", self.remote, []), ("native", self.deploy, ["--remote"]):
            folder = self.project(name, "{models: [./m]}", {f"m/shard{number}": f"{name} {number}" for number in range(7)})
            for shard in (folder / "m").iterdir():
                os.truncate(shard, 40 << 20)
            deploy(folder, f"--build-env=SKEPTEST_LAYER_BYTES={40 << 20}", *args)
            self.assertEqual(self.digest(name, "m/shard6"), hashlib.sha256((folder / "m/shard6").read_bytes()).hexdigest())

    def test_only_the_function_that_names_a_directory_gets_it(self) -> None:
        manifest = "runtime: python\nhandler: main.py:handle\nfunctions:\n  with: {packages: {models: [./m/tuned/]}}\n  without: {}\n"
        folder = self.project("", "", {"skep.yaml": manifest, "m/tuned/deep/config.json": "{}", "m/tuned/a.log": "", "m/tuned.txt": "", ".skepignore": "*.log"})
        weights = write_large(folder / "m/tuned/weights")
        self.cluster.skep("deploy", folder, "--no-trial", "--remote")
        self.assertEqual(self.value("with", "sorted(output('find', 'm', '-type', 'f').split())"),
                         ["m/tuned.txt", "m/tuned/deep/config.json", "m/tuned/weights"])
        self.assertEqual(self.digest("with", "m/tuned/weights"), weights)
        self.assertEqual(self.value("without", "os.listdir('m')"), ["tuned.txt"])

    def test_weights_are_not_packed_and_a_node_repairs_them(self) -> None:
        cluster, folder = self.cluster, self.project("loose", "{models: [./tuned]}")
        weights = write_large(folder / "tuned/weights")
        cache = pathlib.Path(cluster.folder, "own cache")
        with mock.patch.dict(cluster.environ, PATH="/nowhere", XDG_CACHE_HOME=str(cache)):
            self.deploy(folder)
        self.assertLess(sum(path.stat().st_blocks for path in cache.rglob("*")) * 512, LARGE // 8)
        self.assertEqual(self.digest("loose", "tuned/weights"), weights)

        cluster.kill("n1", signal.SIGKILL)
        start = (folder / "tuned/weights").read_bytes()[:64]
        (layer,) = (path for path in pathlib.Path(cluster.vault("n1"), "images").glob("*.erofs") if start in path.read_bytes())
        with layer.open("r+b") as file:
            file.seek(file.read().index(start))
            file.write(b"broken")
        cluster.restart("n1")
        wait_for(lambda: "an image is damaged on the disk" in cluster.log("n1"), "the scrub finds the damage")
        self.assertEqual(self.digest("loose", "tuned/weights"), weights)

    def test_a_builder_gets_a_large_wheel_and_a_large_program(self) -> None:
        folder = self.project("wheel", "{python: [./big-1.0-py3-none-any.whl]}", imports="import big")
        write_wheel(folder, "big", "1.0", files={"big/data": bytes(LARGE)})
        revision, _ = self.remote(folder)
        self.assertEqual(self.value("wheel", "big.VERSION"), "1.0")
        again, said = self.remote(folder, "--locked")
        self.assertEqual((again, "sending" in said), (revision, False))

        folder = self.project("", "", {"skep.yaml": "name: program\ncommand: [./cat]\n"})
        os.truncate(shutil.copy("/bin/cat", folder), LARGE)
        self.remote(folder)
        self.assertGreater(self.code_bytes(folder), LARGE)

    def test_a_builder_gets_a_large_tool_for_an_image(self) -> None:
        manifest = "name: tool\ncommand: [cat]\n"
        folder = self.project("", "", {"skep.yaml": manifest, "skopeo": "#!/bin/sh\necho my own tool >&2\nexit 1\n" + "#" * LARGE})
        (folder / "skopeo").chmod(0o755)
        self.deploy(folder, "--no-trial")
        (folder / "skep.yaml").write_text(manifest + "image: docker://127.0.0.1/app:v1\n")
        self.refused(FAILED, folder, "--build-env=PATH=/scratch/source:/usr/bin", says="my own tool")

    def test_without_layers_the_files_stay_in_the_code(self) -> None:
        self.cluster.skep("namespace", "create", "closed")
        self.cluster.skep("setting", "set", "namespace.closed.images", "1Mi")
        folder = self.project("stays", "{}")
        weights = write_large(folder / "weights")
        for deploy, args in (self.remote, []), (self.deploy, ["--remote"]), (self.deploy, []):
            self.assertIn("sent with the code: the namespace's quota", deploy(folder, "--in", "closed", *args)[1])
            self.assertGreater(self.code_bytes(folder, "--in", "closed"), LARGE)
        self.assertEqual(self.digest("closed/stays", "weights"), weights)
        with mock.patch.dict(self.cluster.environ, XDG_CACHE_HOME=str(folder / "weights")):
            self.assertIn("Not a directory", self.deploy(folder)[1])
            self.assertGreater(self.code_bytes(folder), LARGE)
