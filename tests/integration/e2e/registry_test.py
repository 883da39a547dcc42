"""Images by reference, from Debian's registry on loopback through skopeo."""

import json
import os
import pathlib
import random
import re
import subprocess
import tempfile
import urllib.request

from cluster import FAILED, USAGE, free_ports, run, spawn, wait_for
from image_test import root_files, tar_of, write_layout
from projects import ProjectCase, write_files

UNPACKED = "/var/cache/skep-registry/usr/bin"
MIB = 1 << 20


def noise(folder, files, mib):
    """A layer that cannot be compressed."""
    source = random.Random(folder)
    return tar_of({f"{folder}/{number}": (source.randbytes(mib * MIB), 0o444) for number in range(files)})


class Registry(ProjectCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        home, (port,) = os.path.join(cls.cluster.folder, "home"), free_ports(1)
        cls.repository = f"docker://127.0.0.1:{port}/team/app"
        write_files(home, {".config/containers/policy.json": '{"default": [{"type": "insecureAcceptAnything"}]}',
                           "registry.yaml": f"version: 0.1\nstorage: {{filesystem: {{rootdirectory: {home}/store}}}}\nhttp: {{addr: '127.0.0.1:{port}'}}\n"})
        cls.cluster.environ.update(HOME=home, XDG_DATA_HOME=home, PATH=f"{UNPACKED}:{os.environ['PATH']}")
        cls.log = pathlib.Path(home, "requests.log")
        with cls.log.open("w") as log:
            cls.registry = spawn([f"{UNPACKED}/docker-registry", "serve", f"{home}/registry.yaml"], stdout=log, stderr=subprocess.DEVNULL)

        def answers():
            try:
                return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://127.0.0.1:{port}/v2/").read()
            except OSError:
                return None

        wait_for(answers, "the registry")

    @classmethod
    def tearDownClass(cls):
        cls.registry.kill()
        cls.registry.wait()
        super().tearDownClass()

    def push(self, tag, text, greeting):
        self.push_layers(tag, [tar_of(root_files({"/etc/only": text}))], Env=[f"GREETING={greeting}"])

    def push_layers(self, tag, layers, *options, **config):
        layout = tempfile.mkdtemp(dir=self.cluster.folder)
        write_layout(layout, layers, **config)
        done = run([f"{UNPACKED}/skopeo", "copy", "--dest-tls-verify=false", *options, f"oci:{layout}", f"{self.repository}:{tag}"], env=self.cluster.environ)
        self.assertEqual(done.returncode, 0, done.stderr)

    def downloaded(self):
        """The bytes of all blobs that the registry has sent."""
        return sum(map(int, re.findall(r'"GET /v2/\S*/blobs/\S* \S*" 200 (\d+)', self.log.read_text())))

    def app(self, name, tag):
        """A new project without a lock file."""
        folder = tempfile.mkdtemp(dir=self.cluster.folder)
        write_files(folder, {"skep.yaml": f"name: {name}\nimage: {self.repository}:{tag}\ncommand: [/bin/cat, /etc/only]\n"})
        return pathlib.Path(folder)

    def on_disk(self, mib):
        """The environment of an import whose temporary files get so much space."""
        disk = tempfile.mkdtemp(dir=self.cluster.folder)
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={mib}m", "disk", disk], check=True)
        self.addCleanup(subprocess.run, ["umount", disk], check=True)
        return {**self.cluster.environ, "TMPDIR": disk}

    def test_only_the_namespace_that_has_an_image_skips_its_download(self):
        self.push("v3", "three", "d")
        self.deploy(self.app("first", "v3"))
        self.forget_layers()
        before, second = self.downloaded(), self.app("second", "v3")
        self.deploy(second)
        self.assertEqual((self.cluster.call("second"), self.downloaded()), (b"three", before))
        self.assertIn("@sha256:", (second / "image.lock").read_text())
        self.cluster.skep("namespace", "create", "other")
        self.deploy(self.app("other/first", "v3"))
        self.assertGreater(self.downloaded(), before)

    def test_the_next_tag_downloads_only_its_new_layers(self):
        for form in "oci", "v2s2":
            with self.subTest(form):
                self.forget_layers()
                shared, empty = [tar_of(root_files({})), noise(form, 1, 2)], tar_of({})
                for tag in "old", "new", "last":
                    self.push_layers(tag, [empty, *shared, empty, tar_of({"etc/only": (f"{form} {tag}".encode(), 0o644)})], f"--format={form}")
                self.deploy(self.app("tags", "old"))
                before = self.downloaded()
                self.deploy(self.app("tags", "new"))
                self.assertLess(self.downloaded() - before, MIB // 8)
                wait_for(lambda form=form: self.cluster.call("tags") == f"{form} new".encode(), "the next tag")
                largest = max(pathlib.Path(self.cache, "skep/layers").glob("blob-*"), key=lambda path: path.stat().st_size)
                largest.write_bytes(bytes(largest.stat().st_size))
                self.deploy(self.app("tags", "last"))
                self.assertGreater(self.downloaded() - before, 2 * MIB, "a damaged layer is downloaded again")

    def test_a_failed_download_resumes(self):
        """skopeo downloads six layers at a time, so six are complete when it asks for the twelfth."""
        self.push_layers("flaky", [*(noise(f"part{number}", 1, 1) for number in range(11)), noise("last", 1, 2), tar_of(root_files({}))])
        last = max(pathlib.Path(self.log.parent, "store").glob("**/data"), key=lambda path: (path.stat().st_size // MIB == 2, path.stat().st_mtime))
        contents, app = last.read_bytes(), self.app("flaky", "flaky")
        last.write_bytes(bytes(len(contents)))
        self.fails(FAILED, "deploy", app, says="skopeo")
        last.write_bytes(contents)
        before = self.downloaded()
        self.deploy(app)
        self.assertLess(self.downloaded() - before, 11 * MIB)

    def test_sizes_are_checked_before_the_download(self):
        self.push_layers("large", [noise("large", 1, 8)])
        before = self.downloaded()
        self.fails(FAILED, "image", "import", "large", f"{self.repository}:large", env=self.on_disk(4),
                   says=r"needs at least 8(\.0)?Mi of disk, .* has 4(\.0)?Mi free")
        self.cluster.skep("namespace", "create", "small")
        self.cluster.skep("setting", "set", "namespace.small.images", "4Mi")
        self.fails(FAILED, "deploy", self.app("small/f", "large"), says="namespace.small.images")
        self.fails(FAILED, "image", "import", "small/large", f"{self.repository}:large", says="namespace.small.images")
        self.assertEqual(self.downloaded(), before)

    def test_the_early_check_accepts_what_fits(self):
        self.push_layers("same", [noise("same", 1, 3)])
        self.cluster.skep("namespace", "create", "tight")
        self.cluster.skep("setting", "set", "namespace.tight.images", "7Mi")
        self.cluster.skep("image", "import", "tight/same", f"{self.repository}:same")
        self.deploy(self.app("tight/first", "same"))
        self.cluster.skep("image", "import", "tight/same", f"{self.repository}:same")
        self.deploy(self.app("tight/second", "same"), "--rebuild")
        before = self.downloaded()
        self.fails(FAILED, "image", "import", "tight/other", f"{self.repository}:same", says="same: .* must be stored")
        self.assertEqual(self.downloaded(), before)

        self.push_layers("shrunk", [noise("gone", 1, 3), tar_of({".wh.gone": (b"", 0o644), "left": (b"left", 0o644)})])
        self.fails(FAILED, "image", "import", "tight/shrunk", f"{self.repository}:shrunk", says="shrunk: .* must be stored")
        self.assertEqual(self.downloaded(), before)
        self.cluster.skep("setting", "set", "namespace.tight.images", "8Mi")
        done = self.cluster.skep("image", "import", "tight/shrunk", f"{self.repository}:shrunk")
        self.assertRegex(done.stderr.decode(), "warning: the image will not fit, unless .* namespace.tight.images")

    def test_packing_needs_less_than_twice_the_size(self):
        self.push_layers("wide", [noise(f"layer{number}", 16, 1) for number in range(8)])
        arguments = "image", "import", "wide", f"{self.repository}:wide", "-o", "json"
        tight = json.loads(self.cluster.skep(*arguments, env=self.on_disk(220)).stdout)
        for source in "the registry", "the cache":
            self.assertEqual(tight["digest"], json.loads(self.cluster.skep(*arguments).stdout)["digest"], source)

    def test_a_deploy_pins_the_digest_of_a_tag(self):
        folder = pathlib.Path(self.cluster.folder, "app")
        write_files(folder, {"skep.yaml": f"name: f\nimage: {self.repository}:v1\ncommand: [/bin/sh, -c, 'echo -n $GREETING; cat /etc/only']\n"})
        self.fails(FAILED, "deploy", folder, says="image: .*manifest unknown")
        self.push("v1", "one", "a")
        revision, _ = self.deploy(folder)
        self.assertEqual(self.cluster.call("f"), b"aone")
        self.assertRegex((folder / "image.lock").read_text(), rf"\n{self.repository}@sha256:\w{{64}}\n$")
        self.assertEqual(self.cluster.rows("function", "show", "f")[0]["image_source"], f"{self.repository}:v1")

        self.push("v1", "one", "b")
        self.assertEqual(self.deploy(folder, "--locked", "--rebuild")[0], revision)
        pin = (folder / "image.lock").read_text().strip().rsplit("@", 1)[1]
        self.assertIn(f":v1 is pinned to {pin}; to follow the tag, delete image.lock", self.cluster.skep("deploy", folder).stderr.decode())
        self.assertEqual(self.cluster.rows("image", "show", "default/" + self.cluster.rows("function", "show", "f")[0]["image"])[0]["uid"], 0)
        self.forget_layers()
        done = self.cluster.skep("deploy", folder, "-o", "json", env={**self.cluster.environ, "PATH": "/nowhere"})
        self.assertEqual(json.loads(done.stdout)["revision"], revision, "the namespace has the image")
        (folder / "image.lock").unlink()
        self.deploy(folder)
        wait_for(lambda: self.cluster.call("f") == b"bone", "the image whose configuration alone has changed")

    def test_an_import_takes_a_reference(self):
        self.push("v2", "two", "c")
        done = self.cluster.skep("image", "import", "copied", f"{self.repository}:v2")
        self.assertRegex(done.stderr.decode(), rf"copied {self.repository}@sha256:\w{{64}}")
        self.cluster.deploy_files("g", {}, command="[/bin/cat, /etc/only]", image="copied")
        self.assertEqual(self.cluster.call("g"), b"two")
        said = self.fails(USAGE, "image", "import", "x", "docker://me:made-up@127.0.0.1/x", says="run skopeo login")
        self.assertNotIn("made-up", said)
