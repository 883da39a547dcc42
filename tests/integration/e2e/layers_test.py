"""packages in the manifest, with uv: layers are built, locked, cached, owned by a namespace, and collected."""

import json
import os
import py_compile

import markers
from cluster import DENIED, FAILED, wait_for
from projects import ProjectCase, write_files, write_wheel


class MarkedCase(ProjectCase):
    def daemons_with_the_marker(self):
        """Runs a function with a marked package. Returns the daemons whose data directories give the marker away."""
        marks = markers.make("layer")
        write_wheel(self.wheels, "marked", "1.0", files={"marked/mark.txt": marks["layer"]})
        self.deploy(self.project("marked", "{python: [marked]}"))
        self.assertEqual(self.value("marked", "open('/opt/packages/marked/mark.txt').read()"), marks["layer"])
        found = markers.find(marks, self.cluster.data).get("layer", [])
        return {os.path.relpath(path, self.cluster.data).split("/")[0] for path in found}


class WithKey(MarkedCase):
    def test_a_layer_leaves_no_marker(self):
        self.assertEqual(self.daemons_with_the_marker(), set())


class WithoutKey(MarkedCase):
    ENCRYPTED = False

    def test_the_search_finds_the_marker(self):
        self.assertEqual(self.daemons_with_the_marker(), {"s1", "n1"})


class Layers(ProjectCase):
    def test_requirements_are_locked_cached_and_kept_for_a_rollback(self):
        folder = self.project("f", "{python: requirements.txt}", {"requirements.txt": "top\n"}, "import top, base")
        lock = os.path.join(folder, "requirements.lock")
        plan = self.cluster.skep("deploy", folder, "--plan").stdout
        self.assertIn(b"packages.python: build a layer with uv, and write requirements.lock", plan)
        self.fails(FAILED, "deploy", folder, "--locked", says="requirements.lock is missing")
        self.assertFalse(os.path.exists(lock))

        first, _ = self.deploy(folder)
        found = self.value("f", "[os.path.realpath(top.__file__), output('top'), sys.base_was_here, [c for c in compiled if c.startswith('/opt')]]")
        self.assertEqual(found, ["/opt/packages/top/__init__.py", "1.0", True, []])
        with open(lock, encoding="utf-8") as f:
            self.assertRegex(f.read(), r"(?m)^base==1.0 --hash=sha256:\w{64}$")
        revision, said = self.deploy(folder, "--locked")
        self.assertEqual(revision, first)
        self.assertNotIn("packages.python", said)

        write_wheel(self.wheels, "top", "2.0")
        self.assertEqual(self.deploy(folder, "--rebuild")[0], first, "the lock file gives the same layer again")

        before = os.stat(lock).st_mtime_ns, self.cluster.rows("image", "list")
        write_files(folder, {"requirements.txt": "top>=3\n"})
        self.fails(FAILED, "deploy", folder, says="(?s)you require top>=3.*packages.python: uv failed.*Python 3.*python-version")
        self.assertEqual((os.stat(lock).st_mtime_ns, self.cluster.rows("image", "list")), before)

        write_files(folder, {"requirements.txt": "top>=2\nbase\n"})
        self.deploy(folder)
        self.assertEqual(self.value("f", "top.VERSION"), "2.0")
        self.cluster.skep("image", "gc")
        self.cluster.skep("function", "rollback", "f")
        wait_for(lambda: self.value("f", "top.VERSION") == "1.0", "the first layer serves again")
        self.cluster.skep("function", "delete", "f", "--yes")
        puts = [row["index"] for row in self.cluster.rows("image", "list")]
        self.deploy(folder)
        self.assertEqual([row["index"] for row in self.cluster.rows("image", "list")], puts, "an unused layer is not put again")
        self.cluster.skep("function", "delete", "f", "--yes")
        self.cluster.skep("image", "gc")
        self.assertEqual([i for i in self.cluster.rows("image", "list") if i["namespace"] == "default"], [])

    def test_layers_and_images_belong_to_their_namespace(self):
        for user, space in (("dana", "shop"), ("erin", "lab")):
            self.cluster.skep("namespace", "create", space)
            token = self.cluster.skep("ca", "token", "--role", "user", "--name", user, "--grant", f"developer@{space}").stdout
            self.cluster.skep("join", "--token-file", "-", "--name", user, "--context", user, input=token)
            self.cluster.skep("context", "use", "dev")
        dana, erin = ("--context", "dana"), ("--context", "erin")
        folder = self.project("shop/f", "{python: [base==1.0]}", imports="import base")
        self.cluster.skep("setting", "set", "namespace.shop.images", "1Ki")
        self.fails(FAILED, "deploy", folder, *dana, says="must be stored, but the quota of namespace shop is 1Ki")
        self.cluster.skep("setting", "set", "namespace.shop.images", "1Gi")
        self.deploy(folder, *dana)
        self.assertEqual(self.value("shop/f", "base.VERSION"), "1.0")

        self.fails(DENIED, "image", "import", "ml", folder, *dana, says="skep image import NAMESPACE/ml")
        self.fails(DENIED, "image", "import", "lab/ml", folder, *dana, says="function.deploy")
        digest = self.cluster.rows("image", "import", "shop/ml", folder, *dana)[0]["digest"]
        self.assertEqual({i["name"] for i in self.cluster.rows("image", "list", *dana)}, {"shop/packages.python", "shop/ml"})
        self.assertEqual([i for i in self.cluster.rows("image", "list", *erin) if i["namespace"]], [])
        for name in ("ml", "shop/ml", f"ml@sha256:{digest}", f"shop/ml@sha256:{digest}"):
            self.fails(FAILED, "image", "show", name, *erin, says="no image is named")
            self.fails(FAILED, "deploy", self.project("lab/f", "{}", more=f"image: {name}\n"), *erin, says="no image is named")
        self.fails(DENIED, "image", "delete", "shop/ml", "--yes", *erin)
        self.cluster.skep("image", "delete", "shop/ml", "--yes", *dana)

    def test_an_import_keeps_valid_bytecode_valid_and_stale_bytecode_stale(self):
        digests = []
        for made, now in ((1000, 1000), (2000, 2000), (1000, 2000)):
            root = os.path.join(self.cluster.folder, f"root-{made}-{now}")
            source = os.path.join(root, "m.py")
            write_files(root, {"m.py": "X = 1\n"})
            os.utime(source, (made, made))
            py_compile.compile(source, dfile="/m.py", invalidation_mode=py_compile.PycInvalidationMode.TIMESTAMP)
            os.utime(source, (now, now))
            digests.append(json.loads(self.cluster.skep("image", "import", "default/code", root, "-o", "json").stdout)["digest"])
        self.cluster.skep("image", "delete", "default/code", "--yes")
        self.assertEqual(digests[0], digests[1])
        self.assertNotEqual(digests[0], digests[2])
