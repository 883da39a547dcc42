"""A virtual environment on the host, which runs a function's code outside Skep for comparison."""

import json
import os
from pathlib import Path

from cluster import run

INSTALL_SECONDS = 1800
NO_TELEMETRY = {"HF_HUB_DISABLE_TELEMETRY": "1", "ORT_DISABLE_TELEMETRY": "1", "DO_NOT_TRACK": "1"}
HUB_TIMEOUT = {"HF_HUB_ETAG_TIMEOUT": "86400"}  # The hub's client overflows with the decades that some machines set.
CALL = "import json, sys, main; print(json.dumps(main.handle(json.loads(sys.argv[1]))))"


class HostPython:
    def __init__(self, cluster):
        self.uv, self.folder = Path(cluster.programs).resolve().parent / "lib/skep/uv", Path(cluster.folder, "host")
        self.python = self.folder / "bin/python"
        self.environ = {**os.environ, **NO_TELEMETRY, **HUB_TIMEOUT, "HF_HOME": str(self.folder / "hub"),
                        "UV_CACHE_DIR": f"{self.folder}.cache", "TMPDIR": str(self.folder), "OMP_NUM_THREADS": "1"}  # as in an instance with the default CPU request
        self.run(self.uv, "venv", "--python", "/usr/bin/python3", self.folder)

    def run(self, *words, **options):
        done = run(words, timeout=INSTALL_SECONDS, env=self.environ, **options)
        if done.returncode != 0:
            raise AssertionError(f"{words}: {done.stderr.decode()}")
        return done.stdout.decode()

    def install(self, *words):
        self.run(self.uv, "pip", "install", "--python", self.python, *words)

    def download(self, model):
        self.run(self.python, "-c", "import sys, huggingface_hub as hub; hub.snapshot_download(sys.argv[1], allow_patterns=sys.argv[2:])",
                 model, "*.json", "*.txt", "*.md", "*.safetensors", "onnx/model.onnx")

    def call(self, folder, payload):
        """Runs main.py's `handle` without a network."""
        said = self.run("unshare", "--net", "env", "HF_HUB_OFFLINE=1", self.python, "-B", "-c", CALL, json.dumps(payload), cwd=folder)
        return json.loads(said.splitlines()[-1])
