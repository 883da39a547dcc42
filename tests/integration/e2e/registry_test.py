"""Images by reference, from Debian's registry on loopback through skopeo."""

import json
import os
import pathlib
import subprocess
import urllib.request

from cluster import FAILED, USAGE, free_ports, run, spawn, wait_for
from image_test import root_files, tar_of, write_layout
from projects import ProjectCase, write_files

UNPACKED = "/var/cache/skep-registry/usr/bin"


class Registry(ProjectCase):
    @classmethod
    def prepare(cls):
        super().prepare()
        home, (port,) = os.path.join(cls.cluster.folder, "home"), free_ports(1)
        cls.repository = f"docker://127.0.0.1:{port}/team/app"
        write_files(home, {".config/containers/policy.json": '{"default": [{"type": "insecureAcceptAnything"}]}',
                           "registry.yaml": f"version: 0.1\nstorage: {{filesystem: {{rootdirectory: {home}/store}}}}\nhttp: {{addr: '127.0.0.1:{port}'}}\n"})
        cls.cluster.environ.update(HOME=home, XDG_DATA_HOME=home, PATH=f"{UNPACKED}:{os.environ['PATH']}")
        cls.registry = spawn([f"{UNPACKED}/docker-registry", "serve", f"{home}/registry.yaml"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)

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
        layout = os.path.join(self.cluster.folder, f"layout-{tag}-{text}-{greeting}")
        write_layout(layout, [tar_of(root_files({"/etc/only": text}))], Env=[f"GREETING={greeting}"])
        done = run([f"{UNPACKED}/skopeo", "copy", "--dest-tls-verify=false", f"oci:{layout}", f"{self.repository}:{tag}"], env=self.cluster.environ)
        self.assertEqual(done.returncode, 0, done.stderr)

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
