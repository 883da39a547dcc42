"""PyTorch and onnxruntime from PyPI, with weights from Hugging Face and no `resources` key. The answers must equal the host's."""

import json
import os
import re
import shutil
from pathlib import Path

import readme_model_test
from cluster import ClusterCase, wait_for
from host_python import INSTALL_SECONDS, NO_TELEMETRY, HostPython
from projects import write_files
from tutorials_test import OwnCluster
from web_apps import Site

PROGRAMS = Path(__file__).resolve().parent / "real_models"
GUIDE = Path(__file__).resolve().parents[3] / "docs/guides/models.md"
TEXTS = ["Hello, world", "A skep is a beehive of straw."]
CALL_SECONDS = 600
# torch.compile needs a compiler. A newer g++ on PATH can be a link into a directory that cells lack.
PROGRAM_ENV = {**NO_TELEMETRY, "CXX": "/usr/bin/g++"}
# Not every resolver knows the names under localhost.
CHAT = """
import sys, openai
port, host, token = sys.argv[1:]
client = openai.OpenAI(base_url=f"http://127.0.0.1:{port}/v1", default_headers={"Host": host}, api_key=token)
messages = [{"role": "user", "content": "What is the capital of France?"}]
for chunk in client.chat.completions.create(model="HuggingFaceTB/SmolLM2-135M-Instruct", messages=messages, max_tokens=16, temperature=0, stream=True):
    print(chunk.choices and chunk.choices[0].delta.content or "")
"""


class Guides(OwnCluster):
    EVERY_STEP, RETURN_SECONDS = False, INSTALL_SECONDS
    VARIABLES = readme_model_test.Readme.VARIABLES

    def test_the_guides_on_packages_and_models(self):
        self.check("skep dev --detach", "...\n")
        self.follow("docs/guides/packages.md")
        self.follow("docs/guides/models.md")
        self.check("skep dev stop", "...\n")
        self.assert_nothing_is_left()


class RealModels(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.cluster.environ.update(NO_TELEMETRY, XDG_CACHE_HOME=os.path.join(cls.cluster.folder, "cache"))
        cls.cluster.stop_seconds = CALL_SECONDS
        cls.host = HostPython(cls.cluster)
        cls.host.install("sentence-transformers", "onnxruntime", "openai")

    def deploy(self, folder, *options):
        """The function stays, so that later tests reuse its layers."""
        self.cluster.skep("deploy", folder, *options, timeout=INSTALL_SECONDS)

    def answers_like_the_host(self, name, folder, payload):
        """Also from the snapshot, if the function has a snapshot."""
        c, expected = self.cluster, self.host.call(folder, payload)
        self.assertEqual(json.loads(c.call(name, json.dumps(payload), timeout=CALL_SECONDS)), expected)
        if "snapshot: memory" in (folder / "skep.yaml").read_text():
            self.assertIn("offered", [row["state"] for row in c.rows("snapshot", "list", name)])
            wait_for(lambda: not c.ps(name), "the function is scaled to zero", CALL_SECONDS, pause=1)
            answer = c.call_json(name, json.dumps(payload))
            self.assertIn(answer["origin"], ("restored", "standby"))
            self.assertEqual(json.loads(answer["output"]), expected)

    def program(self, module, packages, models, payload):
        name, folder = module.replace("_", "-"), Path(self.cluster.folder, module)
        manifest = f"name: {name}\nruntime: python\nhandler: main.py:handle\nenv: {PROGRAM_ENV}\nscaling: {{idle: 5s}}\npackages:\n  python: {packages}\n"
        manifest += f"  models: {models}\nsnapshot: memory\n" if models else ""
        write_files(folder, {"skep.yaml": manifest, "main.py": (PROGRAMS / f"{module}.py").read_text()})
        for model in models:
            self.host.download(model)
        self.deploy(folder)
        self.answers_like_the_host(name, folder, payload)

    def example(self, space, *options):
        folder = shutil.copytree(GUIDE.parents[1] / "examples/embed", Path(self.cluster.folder, space))
        manifest = folder / "skep.yaml"
        manifest.write_text(manifest.read_text().replace("name: embed", f"name: {space}/embed") + "scaling: {idle: 5s}\n")
        self.host.download("sentence-transformers/all-MiniLM-L6-v2")
        self.deploy(folder, *options)
        self.answers_like_the_host(f"{space}/embed", folder, TEXTS)

    def test_the_example_deploys_from_this_machine(self):
        self.example("default")

    def test_a_remote_deploy_of_the_example(self):
        """It runs first, since the builders need disk space that the other tests fill."""
        self.cluster.skep("namespace", "create", "team")
        self.example("team", "--remote")

    def test_whisper(self):
        self.program("whisper_tiny", ["sentence-transformers"], ["openai/whisper-tiny"], 440)

    def test_torch_compile(self):
        self.program("compiled", ["sentence-transformers"], [], [[0.5, 1.5], [2.5, 3.5]])

    def test_onnx_with_a_batch_of_64(self):
        self.program("onnx_embed", ["onnxruntime", "transformers"], ["Xenova/all-MiniLM-L6-v2"], TEXTS * 32)

    def test_the_openai_client_streams_from_a_chat_model(self):
        folder = Path(self.cluster.folder, "chat")
        write_files(folder, {"skep.yaml": re.search(r"(?s)# chat/skep.yaml\n(.*?)```", GUIDE.read_text())[1] + f"env: {NO_TELEMETRY}\n"})
        token = self.cluster.rows("token", "create", "chat", "--role", "invoker", "--in", "default")[0]["token"]
        self.deploy(folder)
        site = Site(self.cluster, "chat")
        chunks = self.host.run(self.host.python, "-c", CHAT, site.port, site.host, token).splitlines()
        self.assertIn("Paris", "".join(chunks))
        self.assertGreater(len(list(filter(None, chunks))), 3)
