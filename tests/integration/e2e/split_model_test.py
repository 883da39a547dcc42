"""A model that needs several layers, from a mock hub and from a directory. The layers are small; large_model_test.py has the real size."""

import json
import os
import pathlib
import re

from cluster import FAILED
from host_python import NO_TELEMETRY
from mock_hub import MockHub, Weights
from projects import ProjectCase

SHARDS = 10
DIGESTS = """
import hashlib, pathlib
def digests(folder):
    found = {}
    for path in pathlib.Path(folder).rglob("*.safetensors"):
        with path.open("rb") as file:
            found[path.name] = hashlib.file_digest(file, "sha256").hexdigest()
    return found
"""


def shards_of(mib: int, seed: str) -> dict[str, Weights]:
    return {f"model-{n:05}-of-{SHARDS:05}.safetensors": Weights(f"{seed} {n}", (mib << 20) // SHARDS) for n in range(1, SHARDS + 1)}


class ModelCase(ProjectCase):
    """A layer has 16/34 of the model's size, and so four shards."""

    MIB = 34
    SECONDS = 280

    @classmethod
    def prepare(cls):
        cls.cache = os.path.join(cls.cluster.folder, "cache")
        cls.cluster.environ.update(NO_TELEMETRY, XDG_CACHE_HOME=cls.cache, HF_HOME=os.path.join(cls.cache, "hub"), HF_TOKEN="")
        cls.cluster.environ["SKEPTEST_LAYER_BYTES"] = str((cls.MIB << 20) * 16 // 34)

    def cached_bytes(self) -> int:
        return sum(path.lstat().st_blocks * 512 for path in pathlib.Path(self.cache, "skep/layers").rglob("*"))

    def assert_answers(self, function: str, folder: str, shards: dict[str, Weights]) -> None:
        expression = json.dumps(f"digests({folder!r})")
        answer = self.cluster.skep("call", function, "--data", expression, "--timeout", f"{self.SECONDS}s", timeout=self.SECONDS)
        self.assertEqual(json.loads(answer.stdout), {name: shard.sha256 for name, shard in shards.items()})

    def check_download(self, *options: str) -> None:
        """The hub refuses the last layer's shards at first."""
        hub, shards = MockHub(), shards_of(self.MIB, "hub")
        hub.commit("team/large", {"config.json": "{}", **shards})
        paths = [f"team/large/{name}" for name in shards]
        folder = self.project("hub", "{models: [team/large]}", imports=DIGESTS, more=f"timeout: {self.SECONDS}s\n")
        deploy = ["deploy", folder, "--no-trial", *options, f"--build-env=HF_ENDPOINT={self.serve(self.cache, hub.handler())}"]
        hub.instead = dict.fromkeys(paths[8:])
        self.fails(FAILED, *deploy, says="(?s)layer 4 of 4.*team/large: cannot download", timeout=self.SECONDS)
        hub.instead = {}
        self.assertEqual(re.findall(rb"layer \d+ of \d+", self.cluster.skep(*deploy, timeout=self.SECONDS).stderr), [b"layer 4 of 4"])
        self.assertEqual(sorted(path for path in hub.downloads if path.endswith(".safetensors")), paths)
        self.assertLess(self.cached_bytes(), 1 << 20)
        self.assert_answers("hub", "/opt/models", shards)


class SplitModel(ModelCase):
    def test_a_developer_resumes_a_download_that_leaves_no_copy(self) -> None:
        token = self.cluster.skep("ca", "token", "--role", "user", "--name", "dana", "--grant", "developer@default").stdout
        self.cluster.skep("join", "--token-file", "-", "--name", "dana", "--context", "dana", input=token)
        self.cluster.skep("context", "use", "dev")
        self.check_download("--context", "dana")

    def test_a_directory_is_split(self) -> None:
        shards = shards_of(self.MIB, "directory")
        folder = self.project("directory", "{models: [./m]}", {"m/empty": ""}, imports=DIGESTS)
        for name, shard in shards.items():
            pathlib.Path(folder, "m", name).write_bytes(b"".join(shard.pieces()))
        said = self.deploy(folder)[1]
        self.assertIn("layer 4 of 4: m-4 (6.8Mi)", said)
        self.assertNotIn("(0B)", said)
        self.assertLess(self.cached_bytes(), 1 << 20)
        self.assert_answers("directory", "m", shards)

    def test_a_model_over_the_quota_is_not_downloaded(self) -> None:
        self.cluster.skep("namespace", "create", "small")
        self.cluster.skep("setting", "set", "namespace.small.images", f"{self.MIB - 1}Mi")
        hub = MockHub()
        hub.commit("team/other", shards_of(self.MIB, "other"))
        endpoint = f"--build-env=HF_ENDPOINT={self.serve(self.cache, hub.handler())}"
        self.fails(FAILED, "deploy", self.project("other", "{models: [team/other]}"), "--in", "small", endpoint, says="namespace.small.images")
        self.assertEqual(hub.downloads, [])
