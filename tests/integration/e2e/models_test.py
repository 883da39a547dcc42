"""packages.models with the hub's real client: locks, tokens and errors against a mock hub."""

import functools
import os
import pathlib
import sys
import tempfile
import unittest

from builders import BUILD_SECONDS, BuilderCase
from cluster import FAILED, USAGE, run
from host_python import NO_TELEMETRY
from mirrors import PUBLIC
from mock_hub import TOKEN, MockHub
from projects import ProjectCase, QuietFiles

READS = """
import pathlib
def files(name, revision="main"):
    home = pathlib.Path(os.environ["HF_HUB_CACHE"], "models--" + name.replace("/", "--"))
    return {path.name: path.read_text() for path in (home / "snapshots" / (home / "refs" / revision).read_text()).iterdir()}
"""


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


class Remote(BuilderCase):
    """Runs after Local, since the mirrors take the machine's network away."""

    @classmethod
    def setUpClass(cls) -> None:
        wheels = pathlib.Path(unittest.enterModuleContext(tempfile.TemporaryDirectory()))
        done = run([sys.executable, "-m", "pip", "download", "--no-cache-dir", "--dest", wheels, "huggingface_hub<3"], timeout=BUILD_SECONDS)
        assert done.returncode == 0, done.stderr
        super().setUpClass()
        for wheel in wheels.iterdir():
            cls.mirrors._put(f"simple/{wheel.name.split('-')[0].replace('_', '-').lower()}/{wheel.name}", wheel.read_bytes())

    def test_a_token_serves_one_download_for_one_namespace(self) -> None:
        hub, server, command_lines = MockHub(), self.mirrors.servers[0], []
        cluster = self.cluster

        class Both(hub.handler(), QuietFiles):
            def do_GET(self) -> None:
                if self.path.startswith("/simple/"):
                    return QuietFiles.do_GET(self)
                command_lines.append(run(["pgrep", "--count", "--full", f"[{TOKEN[0]}]{TOKEN[1:]}"]).stdout)
                return super().do_GET()

            def do_HEAD(self) -> None:
                return QuietFiles.do_HEAD(self) if self.path.startswith("/simple/") else super().do_HEAD()

        server.RequestHandlerClass = functools.partial(Both, directory=self.mirrors.folder)
        hub.commit("gated/model", {"model.safetensors": "licensed"})
        cluster.skep("setting", "set", "builder.env.HF_ENDPOINT", f"http://{PUBLIC}")
        cluster.skep("namespace", "create", "other")
        self.mac.environ["HF_TOKEN"] = TOKEN
        cluster.environ.update(HF_TOKEN=TOKEN, HF_ENDPOINT=f"http://{PUBLIC}")
        folder = self.project("gated", "{models: [gated/model]}", imports=READS)
        revision, said = self.remote(folder, "--build-env", "HF_TOKEN")
        self.assertEqual(self.value("gated", "files('gated/model')"), {"model.safetensors": "licensed"})
        self.refused(FAILED, folder, "--in", "other", says="gated/model: is gated; .* --build-env HF_TOKEN")
        self.assertEqual(self.deploy(folder, "--remote", "--rebuild", "--build-env", "HF_TOKEN")[0], revision)
        self.assertEqual(self.deploy(folder, "--rebuild")[0], revision)
        self.assertEqual(set(command_lines), {b"0\n"})
        self.assertNotIn(TOKEN, said + (folder / "models.lock").read_text() + self.value("gated", "str(os.environ)"))
        self.assertNotIn(TOKEN.encode(), self.layer_bytes())
