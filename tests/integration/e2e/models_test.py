"""packages.models with the hub's real client: locks, tokens and errors against a mock hub."""

import functools
import hashlib
import os
import pathlib
import re
import tempfile
import unittest

from buildah import busybox_files
from builders import BUILD_SECONDS, BuilderCase
from cluster import FAILED, USAGE, run, wait_for
from debian_images import write_image
from host_python import NO_TELEMETRY
from mirrors import PUBLIC
from mock_hub import TOKEN, MockHub, Weights
from projects import ProjectCase, QuietFiles, write_files

READS = """
import pathlib
def files(name, revision="main"):
    home = pathlib.Path(os.environ["HF_HUB_CACHE"], "models--" + name.replace("/", "--"))
    return {path.name: path.read_text() for path in (home / "snapshots" / (home / "refs" / revision).read_text()).iterdir()}
def digests(name):
    home = pathlib.Path(os.environ["HF_HUB_CACHE"], "models--" + name.replace("/", "--"))
    snapshot = home / "snapshots" / (home / "refs/main").read_text()
    return {str(path.relative_to(snapshot)): output("sha256sum", path).split()[0] for path in snapshot.rglob("*.safetensors")}
"""
# What the hub's client writes for a data set, and for a further file of a model.
DOWNLOADS = """
restores = []
def after_restore():
    restores.append(1)
def download():
    cache = pathlib.Path(os.environ["HF_HUB_CACHE"])
    (cache / "datasets--team--chats").mkdir()
    ref = cache / "models--team--base/refs/main"
    ref.write_text(ref.read_text())
    (cache / "models--team--base/snapshots" / ref.read_text() / "extra.json").write_text("{}")
    return str(cache)
"""
MIB = 1 << 20
SMALL_LAYERS = f"--build-env=SKEPTEST_LAYER_BYTES={2 * MIB}"


def shards(count, size=MIB):
    return {f"shards/{number}.safetensors": Weights(number, size) for number in range(count)}


def digests(files):
    return {path: file.sha256 for path, file in files.items()}


def replace(path: pathlib.Path, old: str, new: str) -> None:
    path.write_text(path.read_text().replace(old, new))


class Local(ProjectCase):
    @classmethod
    def prepare(cls) -> None:
        cls.cache = os.path.join(cls.cluster.folder, "cache")
        cls.cluster.environ.update(NO_TELEMETRY, XDG_CACHE_HOME=cls.cache, HF_HOME=os.path.join(cls.cache, "hub"), HF_TOKEN="")
        cls.hub = MockHub()
        cls.mock = f"--build-env=HF_ENDPOINT={cls.serve(cls.cache, cls.hub.handler())}"

    def test_the_lock_keeps_each_commit_until_it_is_deleted(self) -> None:
        commit = self.hub.commit("team/a", {"config.json": "1", "model.safetensors": "old", "pytorch_model.bin": "old bin"})
        self.hub.commit("team/b", {"b.gguf": "b"}, branch="refs/pr/1")
        folder = pathlib.Path(self.project("locks", "{models: [team/a]}", imports=READS))
        self.fails(FAILED, "deploy", folder, self.mock, "--locked", says="models.lock is missing")
        self.assertIn(b"and write models.lock", self.cluster.skep("deploy", folder, self.mock, "--plan").stdout)
        first, said = self.deploy(folder, self.mock)
        self.assertIn("left out pytorch_model.bin", said)
        self.assertIn(f"team/a\n  commit {commit}\n", (folder / "models.lock").read_text())

        self.hub.commit("team/a", {"pytorch_model.bin": "new bin"})
        self.hub.downloads.clear()
        self.forget_layers()
        self.assertEqual((self.deploy(folder, self.mock, "--locked")[0], self.hub.downloads), (first, []))
        self.assertEqual((self.deploy(folder, self.mock, "--rebuild")[0], len(self.hub.downloads)), (first, 2))

        replace(folder / "skep.yaml", "team/a", "team/b@refs/pr/1, team/a")
        self.fails(FAILED, "deploy", folder, self.mock, "--locked", says="models.lock is out of date")
        self.deploy(folder, self.mock)
        self.assertEqual(self.hub.downloads[2:], ["team/b/b.gguf"])
        replace(folder / "skep.yaml", "team/a", "team/a *.bin")
        self.deploy(folder, self.mock)
        self.assertEqual(self.value("locks", "files('team/a'), files('team/b'), files('team/b', 'refs/pr/1')"),
                         [{"config.json": "1", "pytorch_model.bin": "old bin"}, {"b.gguf": "b"}, {"b.gguf": "b"}])

        replace(folder / "models.lock", commit, "main")
        self.fails(USAGE, "deploy", folder, self.mock, says="models.lock does not pin team/a")
        (folder / "models.lock").unlink()
        self.deploy(folder, self.mock)
        self.assertNotIn(commit, (folder / "models.lock").read_text())

    def test_functions_share_the_download_of_a_model(self) -> None:
        for name in "one", "two":
            self.hub.commit(f"both/{name}", {"model.onnx": name})
        manifest = "runtime: python\nhandler: main.py:handle\nfunctions:\n"
        manifest += "  a: {packages: {models: [both/one]}}\n  b: {packages: {models: [both/one, both/two]}}\n"
        folder = pathlib.Path(self.project("", "", {"skep.yaml": manifest}))
        self.cluster.skep("deploy", folder, self.mock, "--no-trial", timeout=BUILD_SECONDS)
        self.assertEqual(sorted(path.name for path in folder.glob("*.lock")), ["b.models.lock", "models.lock"])
        self.assertEqual(self.hub.downloads.count("both/one/model.onnx"), 1)
        self.assertEqual([self.value(name, "os.path.exists('/opt/models/models--both--two')") for name in "ab"], [False, True])

    def test_the_images_own_models_are_found_beside_the_packaged_ones(self) -> None:
        self.hub.commit("team/new", {"config.json": "packaged "})
        own = {"srv/hub/models--team--old/refs/main": "1", "srv/hub/models--team--old/snapshots/1/config.json": "own ",
               "srv/hub/models--team--new/refs/main": "2", "srv/hub/models--team--new/snapshots/2/config.json": "outdated "}
        script = 'cd $HF_HUB_CACHE; for model in models--*; do cat $model/snapshots/$(cat $model/refs/main)/config.json; done; pwd'
        folder = pathlib.Path(self.cluster.folder, "joins")
        write_files(folder, {"skep.yaml": f"name: joins\nimage: joins\npackages: {{models: [team/new]}}\ncommand: [sh, -c, '{script}']\n"})
        both = b"packaged own /tmp/huggingface-hub\n"
        for variable, expected in ("HF_HOME=/srv", both), ("HF_HUB_CACHE=/srv/hub", both), ("HF_HOME=/var", b"packaged /opt/models\n"):
            image = write_image(f"{tempfile.mkdtemp(dir=self.cluster.folder)}/image", None, busybox_files(), own, Env=["PATH=/bin", variable])
            self.cluster.skep("image", "import", "joins", image)
            self.deploy(folder, self.mock)
            self.assertEqual(self.cluster.skep("call", "joins").stdout, expected, variable)

    def test_without_offline_mode_the_cache_is_writable_and_has_the_models(self) -> None:
        self.hub.commit("team/base", {"model.safetensors": "weights"})
        folder = pathlib.Path(self.project("tune", "{models: [team/base]}", imports=READS + DOWNLOADS))
        self.deploy(folder, self.mock)
        self.fails(FAILED, "call", "tune", "--data", '"download()"', says="HF_HUB_OFFLINE: 0")
        manifest = (folder / "skep.yaml").read_text() + "env: {HF_HUB_OFFLINE: 0}\nscaling: {idle: 1s}\n"
        for more, cache in ("snapshot: memory", "/tmp/huggingface-hub"), ("resources: {disk: 64Mi}", "/scratch/huggingface-hub"):
            (folder / "skep.yaml").write_text(manifest + more)
            self.deploy(folder, self.mock)
            if "snapshot" in more:
                self.value("tune", "1")
                wait_for(lambda: any(row.get("stored_bytes") for row in self.cluster.rows("snapshot", "list")), "the snapshot is stored")
                wait_for(lambda: not self.cluster.ps("tune"), "the cold instance has ended")
                self.assertEqual(self.value("tune", "len(restores)"), 1)
            self.assertEqual(self.value("tune", "download(), files('team/base')"), [cache, {"model.safetensors": "weights", "extra.json": "{}"}])

    def shards_downloaded(self):
        """Since the last call."""
        numbers = sorted(int(found) for found in re.findall(r"shards/(\d+)", str(self.hub.downloads)))
        self.hub.downloads.clear()
        return numbers

    def test_an_error_names_the_model_and_writes_no_lock(self) -> None:
        self.hub.commit("team/odd", {"../model.onnx": ""})
        for code, entry, says in [(FAILED, "team/none", "team/none: the hub has no such model"), (FAILED, "team/odd@v9", "has no revision v9"),
                                  (FAILED, "team/odd", "is not the path of a file in a model"), (USAGE, "team/odd, team/odd@v1", "listed twice"),
                                  (USAGE, "own", "write ./own for that"), (USAGE, "./none", "./none is not a directory"),
                                  (USAGE, "./own/../..", "is not a directory below"), (USAGE, "a/b/c", "is neither"), (USAGE, "'hf://a/b'", "is a URL")]:
            with self.subTest(entry):
                folder = self.project("bad", f"{{models: [{entry}]}}", {"own/weights": ""})
                self.fails(code, "deploy", folder, self.mock, says=says)
                self.assertNotIn("models.lock", os.listdir(folder))

    def test_a_split_model_resumes_and_keeps_its_unchanged_layers(self) -> None:
        weights = shards(6)
        self.hub.commit("team/split", {"config.json": "{}", **weights})
        folder = pathlib.Path(self.project("split", "{models: [team/split]}", imports=READS))
        self.hub.downloads.clear()
        cached = []
        self.hub.on_download = lambda _: cached.append(len(list(pathlib.Path(self.cache, "skep/layers").glob("models-*"))))
        self.forget_layers()
        self.cluster.skep("deploy", folder, self.mock, SMALL_LAYERS, "--plan")
        self.assertEqual(cached, [])
        self.hub.instead["team/split/shards/4.safetensors"] = Weights("wrong", MIB)
        self.fails(FAILED, "deploy", folder, self.mock, SMALL_LAYERS, says=f"4.safetensors with the SHA-256 digest .* expects {Weights(4, MIB).sha256}")
        self.assertEqual(self.shards_downloaded()[:5], [0, 1, 2, 3, 4])
        self.hub.instead["team/split/shards/4.safetensors"] = Weights(4, MIB - 1)
        self.fails(FAILED, "deploy", folder, self.mock, SMALL_LAYERS, says=f"sent {MIB - 1} bytes for shards/4.safetensors")
        self.hub.instead.clear()
        self.assertEqual(re.findall(r"layer \d+ of \d+", self.deploy(folder, self.mock, SMALL_LAYERS)[1]), ["layer 4 of 4"])
        self.assertEqual(set(self.shards_downloaded()), {4, 5})
        self.assertEqual(set(cached), {0})
        self.assertEqual(self.value("split", "digests('team/split')"), digests(weights))
        self.assertIn(f"  content {MIB} {Weights(0, MIB).sha256} shards/0.safetensors\n", (folder / "models.lock").read_text())

        weights["shards/2.safetensors"] = Weights("tuned", MIB)
        self.hub.commit("team/split", {"config.json": "[]", **weights})
        (folder / "models.lock").unlink()
        self.deploy(folder, self.mock, SMALL_LAYERS)
        self.assertEqual(self.shards_downloaded(), [2, 3])
        self.assertEqual(self.value("split", "digests('team/split')"), digests(weights))

    def test_more_models_and_shards_than_layers(self) -> None:
        weights = shards(30)
        self.hub.commit("many/large", {**weights, "model.onnx_data": Weights("data", MIB)})
        for number in range(9):
            self.hub.commit(f"many/m{number}", {"model.onnx": str(number)})
        folder = self.project("many", f"{{models: ['many/large *', {', '.join(f'many/m{number}' for number in range(9))}]}}", imports=READS)
        self.assertIn("layer 12 of 12", self.deploy(folder, self.mock, SMALL_LAYERS)[1])
        self.assertEqual(self.value("many", "digests('many/large'), ''.join(files(f'many/m{n}')['model.onnx'] for n in range(9))"),
                         [digests(weights), "012345678"])
        self.assertEqual(self.value("many", "[path.is_symlink() for path in pathlib.Path('/opt/models').rglob('*.onnx_data')]"), [False])

    def cache_entry(self, entry: str, lock: str) -> pathlib.Path:
        """Earlier releases have stored their layers under this key too."""
        sections = re.sub(r"(?m)^#.*\n", "", lock)
        key = hashlib.sha256(f"2 models {os.uname().machine} {len(entry) + 1} 0 parts\n{entry}\0{sections}".encode()).hexdigest()
        return pathlib.Path(self.cache, f"skep/layers/models-{key[:32]}-lists")

    def test_a_lock_without_sizes_serves_only_while_its_layers_exist(self) -> None:
        weights = shards(4)
        self.hub.commit("mirrored/old", weights)
        folder = pathlib.Path(self.project("old", "{models: [mirrored/old]}", imports=READS))
        self.deploy(folder, self.mock, SMALL_LAYERS)
        whole = (folder / "models.lock").read_text()
        old = re.sub(r"  content .*\n", "", whole)
        (folder / "models.lock").write_text(old)
        self.hub.commit("mirrored/old", shards(1))
        self.hub.downloads.clear()
        self.fails(FAILED, "deploy", folder, self.mock, SMALL_LAYERS, "--locked", says="lacks digests of mirrored/old; deploy once with --rebuild")
        self.assertEqual((self.shards_downloaded(), (folder / "models.lock").read_text()), ([], old))

        self.cache_entry("mirrored/old", whole).rename(self.cache_entry("mirrored/old", old))  # as if an earlier release had built it
        revision = self.deploy(folder, self.mock, "--locked")[0]
        self.assertEqual((self.deploy(folder, self.mock)[0], self.shards_downloaded(), (folder / "models.lock").read_text()), (revision, [], old))
        self.assertEqual(self.value("old", "digests('mirrored/old')"), digests(weights))
        self.deploy(folder, self.mock, SMALL_LAYERS, "--rebuild")
        self.assertEqual(self.value("old", "digests('mirrored/old')"), digests(weights))
        self.assertEqual((folder / "models.lock").read_text(), whole)

    def test_weights_without_a_digest_on_the_hub_are_locked_by_their_first_download(self) -> None:
        weights = shards(1, 11 * MIB)
        commit = self.hub.commit("modern/model", weights)
        folder = pathlib.Path(self.project("modern", "{models: [modern/model]}", imports=READS))
        self.hub.downloads.clear()
        self.hub.limited = 1
        self.deploy(folder, self.mock)
        self.assertEqual((self.hub.limited, self.shards_downloaded(), len(commit)), (0, [0], 64))
        self.assertEqual(self.value("modern", "digests('modern/model')"), digests(weights))

        lock, digest = (folder / "models.lock").read_text(), weights["shards/0.safetensors"].sha256
        replace(folder / "models.lock", digest, "-")  # as release 0.3.0 wrote it
        self.fails(FAILED, "deploy", folder, self.mock, "--locked", says="models.lock lacks digests of modern/model")
        self.deploy(folder, self.mock, "--rebuild")
        self.assertEqual((folder / "models.lock").read_text(), lock)

        self.hub.instead["modern/model/shards/0.safetensors"] = Weights("other", 11 * MIB)
        self.fails(FAILED, "deploy", folder, self.mock, "--rebuild", says=f"the lock file expects {digest}")
        replace(folder / "skep.yaml", "modern/model", "modern/model shards")
        self.fails(FAILED, "deploy", folder, self.mock, "--rebuild", says=f"the lock file expects {digest}")


class Remote(BuilderCase):
    """Runs after Local, since the mirrors take the machine's network away."""

    @classmethod
    def setUpClass(cls) -> None:
        wheels = pathlib.Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
        # The wheels are for the builder's Python, which is the node's.
        done = run(["/usr/bin/python3", "-m", "pip", "download", "--no-cache-dir", "--dest", wheels, "huggingface_hub<3"], timeout=BUILD_SECONDS)
        assert done.returncode == 0, done.stderr
        super().setUpClass()
        for wheel in wheels.iterdir():
            cls.mirrors._put(f"simple/{wheel.name.split('-')[0].replace('_', '-').lower()}/{wheel.name}", wheel.read_bytes())

    def hub_serve(self) -> MockHub:
        hub = MockHub()

        class Both(hub.handler(), QuietFiles):
            def do_GET(self) -> None:
                return QuietFiles.do_GET(self) if self.path.startswith("/simple/") else super().do_GET()

            def do_HEAD(self) -> None:
                return QuietFiles.do_HEAD(self) if self.path.startswith("/simple/") else super().do_HEAD()

        self.mirrors.servers[0].RequestHandlerClass = functools.partial(Both, directory=self.mirrors.folder)
        self.cluster.skep("setting", "set", "builder.env.HF_ENDPOINT", f"http://{PUBLIC}")
        return hub

    def test_a_builder_resumes_a_model_that_is_larger_than_its_disk(self) -> None:
        hub, weights = self.hub_serve(), shards(7, 40 * MIB)
        layers = f"--build-env=SKEPTEST_LAYER_BYTES={40 * MIB}"
        hub.commit("team/large", weights)
        hub.instead["team/large/shards/2.safetensors"] = None
        folder = self.project("large", "{models: [team/large]}", imports=READS)
        self.refused(FAILED, folder, layers, says="team/large: cannot download")
        hub.instead.clear()
        self.remote(folder, layers)
        self.assertEqual(sorted(hub.downloads), [f"team/large/{path}" for path in weights])
        self.assertEqual(self.value("large", "digests('team/large')"), digests(weights))

        hub.commit("team/wide", shards(1, 200 * MIB))
        self.refused(FAILED, self.project("wide", "{models: [team/wide]}"), says="a layer needs 400.* builder.disk")
        self.assertEqual(len(hub.downloads), len(weights))

    def test_a_token_serves_one_download_for_one_namespace(self) -> None:
        hub, cluster, command_lines = self.hub_serve(), self.cluster, []
        hub.on_download = lambda _: command_lines.append(run(["pgrep", "--count", "--full", f"[{TOKEN[0]}]{TOKEN[1:]}"]).stdout)
        hub.commit("gated/model", {"model.safetensors": "licensed"})
        cluster.skep("namespace", "create", "other")
        self.mac.environ["HF_TOKEN"] = TOKEN
        cluster.environ.update(HF_TOKEN=TOKEN, HF_ENDPOINT=f"http://{PUBLIC}", HF_HUB_ETAG_TIMEOUT="1500000000")  # as some mirrors advise
        folder = self.project("gated", "{models: [gated/model]}", imports=READS)
        revision, said = self.remote(folder, "--build-env", "HF_TOKEN")
        self.assertEqual(self.value("gated", "files('gated/model')"), {"model.safetensors": "licensed"})
        self.refused(FAILED, folder, "--in", "other", says="gated/model: is gated; .* --build-env HF_TOKEN")
        self.assertEqual(self.deploy(folder, "--remote", "--rebuild", "--build-env", "HF_TOKEN")[0], revision)
        self.assertEqual(self.deploy(folder, "--rebuild")[0], revision)
        self.assertEqual(set(command_lines), {b"0\n"})
        self.assertNotIn(TOKEN, said + (folder / "models.lock").read_text() + self.value("gated", "str(os.environ)"))
        self.assertNotIn(TOKEN.encode(), self.layer_bytes())
