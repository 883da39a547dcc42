"""The vLLM guide with the real vLLM, behind the openai client. The driver is fake, and the GPU worker is a stand-in."""

import collections
import json
import re
from concurrent.futures import ThreadPoolExecutor

from cluster import ClusterCase, wait_for
from host_python import HostPython
from projects import write_files
from vllm_engine import DEPLOY_SECONDS, ENVIRONMENT, MODEL, START_SECONDS, Engines, common_keys, example, keys_of, server_manifest

GPUS = 4
NAMES = ("one", "two", "batch", "llm", "llm-serve", "llm-model")
DOWNLOAD_KERNELS = '.run_commands("vllm download-kernels")'
# Not every resolver knows the names under localhost.
HOST_HEADER = 'OpenAI(default_headers={"Host": __import__("sys").argv[1]})'
HANDLER = f"""
import vllm

llm = vllm.LLM({MODEL!r}, enable_sleep_mode=True)

def before_snapshot():
    llm.sleep()

def after_restore():
    llm.wake_up()

def handle(text):
    return list(llm.generate([text], vllm.SamplingParams(max_tokens=4), use_tqdm=False)[0].outputs[0].token_ids)
"""


class Vllm(ClusterCase):
    AGENTS = 1

    @classmethod
    def prepare(cls):
        cls.engines = Engines(cls.cluster, GPUS)
        cls.host = HostPython(cls.cluster)
        cls.host.install("openai")

    def tearDown(self):
        for row in self.cluster.rows("function", "list"):
            if row["name"].endswith(NAMES):
                self.cluster.skep("function", "delete", row["name"], "--yes")
        wait_for(lambda: not any(row["gpus"] for row in self.cluster.ps()), "the GPUs are free", START_SECONDS)

    def chat(self, client):
        """What the guide's program prints."""
        program = example("chat.py").replace("OpenAI()", HOST_HEADER)
        variables = [f"OPENAI_BASE_URL=http://127.0.0.1:{client.site.port}/v1", f"OPENAI_API_KEY={client.token}"]
        text = self.host.run("env", *variables, self.host.python, "-c", program, client.site.host)
        self.assertGreater(len(text), 16)
        return text

    def logs(self, name):
        return self.cluster.skep("logs", name).stdout.decode()

    def answers_of_each_instance(self, name):
        """By vLLM's own metrics."""
        text = self.cluster.skep("function", "metrics", name).stdout.decode()
        answers = collections.Counter()
        for section in text.split("# instance ")[1:]:
            counts = re.findall(r"(?m)^vllm:request_success_total\{.*\} (\S+)", section)
            answers[section.split()[0]] = sum(map(float, counts))
        return answers

    def restored_copies_answer(self, name, client, cold):
        """Each GPU has one instance, so at least one of two copies is on other GPUs than the snapshot was."""
        self.engines.scale(name, 0)
        self.assertEqual(self.chat(client), cold)
        self.assertEqual([row["origin"] for row in self.engines.scale(name, 2)], ["restored"] * 2)
        self.assertRegex(self.logs(name), "(?s)stand-in: discards.*stand-in: wakes")
        expected = client.complete("Bees make", 16)
        before = self.answers_of_each_instance(name)

        def both_have_served():
            with ThreadPoolExecutor(32) as pool:
                self.assertEqual(set(pool.map(lambda _: client.complete("Bees make", 16), range(32))), {expected})
            return len(self.answers_of_each_instance(name) - before) == 2

        wait_for(both_have_served, "both copies have served", 120)

    def server_restores(self, name, workers):
        self.engines.deploy_without_start(server_manifest(name, workers, snapshot=True))
        self.assertEqual([row["origin"] for row in self.engines.scale(name, 1)], ["cold"])
        client = self.engines.client(name)
        cold = self.chat(client)
        self.engines.snapshot(name)
        self.restored_copies_answer(name, client, cold)

    def test_a_server_with_one_worker_restores(self):
        self.server_restores("one", 1)

    def test_a_server_with_two_workers_restores(self):
        self.server_restores("two", 2)

    def test_an_engine_in_a_handler_restores(self):
        keys = {**common_keys("batch"), **keys_of("runtime: python\nhandler: main.py:handle\nresources: {gpu: {count: 1}}\nsnapshot: memory\n")}
        self.engines.deploy_without_start(keys, {"main.py": HANDLER})
        cold = self.cluster.call_json("batch", '"Bees make"', timeout=START_SECONDS)
        self.assertEqual((cold["origin"], len(json.loads(cold["output"]))), ("cold", 4))
        self.engines.snapshot("batch")
        self.engines.scale("batch", 0)
        restored = self.cluster.call_json("batch", '"Bees make"', timeout=START_SECONDS)
        self.assertEqual((restored["origin"], restored["output"]), ("restored", cold["output"]))

    def test_a_deploy_replaces_a_server_that_holds_all_gpus(self):
        keys = server_manifest("llm")
        keys.update(resources=keys["resources"].replace("count: 1", f"count: {GPUS}"), scaling=" {idle: 1h}")
        self.engines.deploy(keys)
        (old,) = self.engines.ready("llm", 1)
        client = self.engines.client("llm")
        text = self.chat(client)

        self.engines.deploy(keys, {"version": "2"})
        (new,) = self.cluster.ps("llm")
        self.assertEqual(new["state"], "ready")
        self.assertNotEqual(new["revision"], old["revision"])

        broken = {**keys, "server": keys["server"].replace("--port", "--no-such-option, --port")}
        failed = self.engines.deploy(broken, check=False)
        self.assertEqual(failed.returncode, 1, failed.stderr)
        self.assertIn(b"--no-such-option", failed.stderr)
        self.assertEqual(self.chat(client), text)

    def deploy_file(self, text):
        """`vllm download-kernels` would fetch from FlashInfer's site, so another command takes its place."""
        plugin = f'.run_commands("command -v vllm").env({{**{ENVIRONMENT}, "PYTHONPATH": "/plugin"}}).add_local_dir("{self.engines.folder}/plugin", "/plugin")'
        self.assertIn(DOWNLOAD_KERNELS, text)
        text = text.replace(DOWNLOAD_KERNELS, plugin).replace('gpu="H100"', 'gpu="L4", scaledown_window=2')
        write_files(self.engines.folder / "file", {"llm.py": text})
        self.cluster.skep("deploy", self.engines.folder / "file/llm.py", timeout=DEPLOY_SECONDS)

    def test_the_python_file_serves_and_restores(self):
        plain = example("llm.py")
        self.deploy_file(plain)
        cold = self.chat(self.engines.client("llm-serve"))
        self.deploy_file(plain.partition("@app.function")[0] + example("llm.py, with a snapshot"))
        self.engines.snapshot("llm-model")
        self.restored_copies_answer("llm-model", self.engines.client("llm-model"), cold)
