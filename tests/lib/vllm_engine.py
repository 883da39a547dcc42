"""The examples of the vLLM guide on a cluster without GPUs: the real vLLM from PyPI, the fake driver, and the worker of vllm_standin/.

vLLM reports its use by default. That is turned off, and its functions have no egress.
"""

import json
import re
import signal
from pathlib import Path

from cluster import wait_for
from gpus import FakeDriver
from host_python import NO_TELEMETRY
from projects import write_files
from web_apps import Site

HERE = Path(__file__).resolve().parent
GUIDE = HERE.parents[1] / "docs/guides/vllm.md"
GUIDE_MODEL, MODEL = "Qwen/Qwen2.5-7B-Instruct", "HuggingFaceTB/SmolLM2-135M-Instruct"
REQUIREMENT = "vllm==0.36.0"
ENVIRONMENT = {**NO_TELEMETRY, "VLLM_NO_USAGE_STATS": "1"}
DEPLOY_SECONDS, START_SECONDS = 3600, 900
# The model has 9 attention heads, which two workers cannot divide.
TWO_WORKERS = ["--tensor-parallel-size", "2", "--hf-overrides", json.dumps({"num_attention_heads": 8, "num_key_value_heads": 8})]


def example(title):
    """The guide's block that begins with this comment, for the small model."""
    block = re.search(rf"(?s)\n# {re.escape(title)}\n(.*?)```", GUIDE.read_text())[1]
    return block.replace(GUIDE_MODEL, MODEL)


def write_plugin(folder):
    """vLLM finds the plugin if this directory is on PYTHONPATH."""
    files = {path.name: path.read_text() for path in (HERE / "vllm_standin").glob("*.py")}
    files["standin-1.0.dist-info/METADATA"] = "Metadata-Version: 2.1\nName: standin\nVersion: 1.0\n"
    files["standin-1.0.dist-info/entry_points.txt"] = "[vllm.platform_plugins]\nstandin = standin_entry:platform\n"
    write_files(folder, files)


def keys_of(manifest):
    """The text of each top-level key."""
    return dict(re.findall(r"(?ms)^(\w+):(.*?)\n(?=\w|\Z)", manifest))


def common_keys(name):
    return {"name": f" {name}", "scaling": " {idle: 2s}",
            "packages": " " + json.dumps({"python": [REQUIREMENT], "models": [MODEL]}),
            "env": " " + json.dumps({**ENVIRONMENT, "PYTHONPATH": "/app/plugin"})}


def server_manifest(name, workers=1, snapshot=False):
    """The keys of the guide's manifest, with vLLM's package in place of its image."""
    keys = keys_of(example("llm/skep.yaml"))
    if snapshot:
        keys.update(keys_of(example("llm/skep.yaml, with a snapshot")))
    del keys["image"]
    keys.update(common_keys(name))
    if workers == 2:
        keys["resources"] = keys["resources"].replace("count: 1", "count: 2")
        keys["server"] = keys["server"].removesuffix("]") + ", " + json.dumps(TWO_WORKERS).removeprefix("[")
    return keys


class Engines:
    """Gives the node n1 of a cluster fake GPUs, and deploys functions with vLLM there."""

    def __init__(self, cluster, gpus):
        self.cluster = cluster
        self.driver = FakeDriver(Path(cluster.folder, "driver"), gpus)
        cluster.environ.update(ENVIRONMENT, **self.driver.environ, XDG_CACHE_HOME=f"{cluster.folder}/cache")
        cluster.stop_seconds = START_SECONDS
        cluster.kill("n1", signal.SIGTERM)
        with open(Path(cluster.data, "n1/config.yaml"), "a", encoding="utf-8") as config:
            config.write(self.driver.config)
        cluster.restart("n1")
        wait_for(lambda: cluster.rows("node", "show", "n1")[0]["gpu_count"] == gpus, "the node has its GPUs")
        self.folder = Path(cluster.folder, "engines")  # All functions share the lock files there.
        write_plugin(self.folder / "plugin")

    def deploy(self, keys, files=None, options=(), check=True):
        manifest = "".join(f"{key}:{text}\n" for key, text in keys.items())
        write_files(self.folder, {"skep.yaml": manifest, **(files or {})})
        return self.cluster.skep("deploy", self.folder, *options, timeout=DEPLOY_SECONDS, check=check)

    def deploy_without_start(self, keys, files=None):
        """The function's first instance will be cold, and its snapshot is taken afterwards."""
        with self.cluster.first_start_by_call(keys["name"].strip()):
            self.deploy(keys, files, ["--no-trial"])

    def snapshot(self, name):
        """Waits until the function's snapshot is offered and on the disk, and returns its row."""
        def stored():
            if not self.cluster.rows("snapshot", "list", name):  # `show` fails until a node has begun the snapshot.
                return None
            rows = self.cluster.rows("snapshot", "show", name)
            failed = [row for row in rows if row["state"] in ("refused", "quarantined")]
            assert not failed, failed
            return next((row for row in rows if row["state"] == "offered" and row["stored_bytes"]), None)

        return wait_for(stored, f"{name} has a snapshot", START_SECONDS, pause=1)

    def ready(self, name, count):
        """Waits until the function has that many instances, all of them ready, and returns their rows."""
        def rows():
            found = self.cluster.ps(name)
            return [found] if [row["state"] for row in found] == ["ready"] * count else None

        return wait_for(rows, f"{name} has {count} ready instances", START_SECONDS, pause=0.2)[0]

    def scale(self, name, count):
        self.cluster.skep("function", "scale", name, "--min", count)
        return self.ready(name, count)

    def client(self, name):
        return Client(self.cluster, name)


class Client:
    """Requests to a server, with a token that may only invoke that function."""

    def __init__(self, cluster, name):
        qualified = name if "/" in name else f"default/{name}"
        self.site = Site(cluster, name)
        self.token = cluster.rows("token", "create", qualified.replace("/", "-"), "--role", "invoker", "--in", qualified)[0]["token"]

    def complete(self, prompt, tokens):
        body = json.dumps({"model": MODEL, "prompt": prompt, "max_tokens": tokens})
        response = self.site.request("POST", "/v1/completions", body, Authorization=f"Bearer {self.token}", Content_Type="application/json")
        assert response.status == 200, (response.status, response.body)
        return json.loads(response.body)["choices"][0]["text"]
