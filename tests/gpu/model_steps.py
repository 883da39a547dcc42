"""PyTorch and vLLM with real weights' sizes: cold, and from a snapshot."""

import hashlib
import http.client
import json
import statistics
import subprocess
import sys
from contextlib import closing

from dev_cluster import timed, wait_for
from lab import OFFLINE
from report import MEASURED, NotYet

RESTORES = 3
HOST_PORT = 8101
# Shorter than a block of vLLM's prefix cache, so that each answer is computed anew.
PROMPT = list(range(100, 110))


# ---- Snapshots ----


def deploy_cold(cluster, name, keys, files=()):
    """The first instance stays until scale_to_zero. Returns the seconds until it is ready."""
    cluster.wait_for_free_gpu()
    cluster.deploy(name, {**keys, "scaling": {"min": 1, "idle": "1s"}}, ["--no-wait"], files)

    def is_ready():
        (function,) = cluster.rows("function", "show", name)
        assert not function.get("failed_starts"), f"{name} does not start: {cluster.run('why', name, check=False).stdout[-1500:]}"
        return any(row["state"] == "ready" for row in cluster.instances(name))

    return timed(lambda: wait_for(is_ready, f"{name} is ready", 280))[1]


def restore_several_times(cluster, report, name, ask, may_be_too_large):
    """ask() returns an answer that depends on all weights, and the seconds until its first part."""
    cold, _ = ask()
    cluster.scale_to_zero(name)
    snapshot, seconds = timed(lambda: cluster.snapshot(name))
    if snapshot["state"] != "offered" and may_be_too_large:
        raise NotYet("a large snapshot", f"{snapshot['state']}: {snapshot['why']}")
    assert snapshot["state"] == "offered", f"the snapshot is {snapshot['state']}: {snapshot['why']}"
    report.add("the snapshot", MEASURED, seconds=seconds, gb=snapshot["memory_bytes"] / 1e9)
    answers, waits, origins = [], [], []
    for _ in range(RESTORES):
        cluster.wait_for_free_gpu()
        answer, seconds = ask()
        answers.append(answer)
        waits.append(seconds)
        origins += [row["origin"] for row in cluster.instances(name)]
        cluster.scale_to_zero(name)
    report.expect("each start is a restore", origins == ["restored"] * RESTORES, " ".join(origins))
    report.expect("restored equals cold", answers == [cold] * RESTORES, " ".join([cold, *answers]))
    report.add("first answer, restored", MEASURED, seconds=statistics.median(waits), least=min(waits), most=max(waits))


# ---- PyTorch ----


def torch_model(lab, report, size, may_be_too_large):
    variables = {**OFFLINE, "MODEL": lab.model(size)}
    cluster = lab.skep()
    keys = {"runtime": "python", "python": sys.executable, "handler": "torch_model.py:handle", "snapshot": "memory", "env": variables}
    report.add("cold start", MEASURED, seconds=deploy_cold(cluster, "torch", keys, [lab.program("torch_model.py")]))

    def ask():
        (answer, record), seconds = timed(lambda: cluster.call("torch"))
        report.keep(f"call-{record['invocation']}.json", json.dumps(record))
        assert answer["device"] == "cuda" or lab.is_rehearsal, "the model is not on the GPU"
        return answer["digest"], seconds

    restore_several_times(cluster, report, "torch", ask, may_be_too_large)


def torch_small(lab, report):
    """a handler with transformers and 2 GB of weights: cold, and from a snapshot"""
    torch_model(lab, report, lab.small_size, may_be_too_large=False)


def torch_large(lab, report):
    """the same with the large model"""
    torch_model(lab, report, lab.large_size, may_be_too_large=True)


# ---- vLLM ----


class Engine:
    """A client of vLLM, directly or through the gateway."""

    def __init__(self, port, headers=None):
        self.port, self.headers = port, {"Content-Type": "application/json", **(headers or {})}

    def request(self, method, path, body=None):
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=200)) as connection:
            connection.request(method, path, body and json.dumps(body), self.headers)
            response = connection.getresponse()
            text = response.read()
        assert response.status == 200, f"{path}: {response.status} {text[:500]}"
        return text

    def complete(self, tokens, copies=1, **options):
        body = {"prompt": [PROMPT] * copies, "max_tokens": tokens, "temperature": 0, "ignore_eos": True, **options}
        answer = json.loads(self.request("POST", "/v1/completions", body))
        assert answer["usage"]["completion_tokens"] == tokens * copies, answer
        return answer

    def ask(self):
        _, seconds = timed(lambda: self.complete(1))
        probabilities = self.complete(32, logprobs=1)["choices"][0]["logprobs"]
        return hashlib.sha256(json.dumps(probabilities).encode()).hexdigest()[:8], seconds

    def rates(self):
        def rate(tokens, copies):
            self.complete(8, copies)
            return statistics.median(tokens * copies / timed(lambda: self.complete(tokens, copies))[1] for _ in range(3))

        return {"alone": rate(256, 1), "of_64": rate(128, 64)}


def vllm_command(lab):
    words, variables = lab.vllm()
    model = "model" if lab.is_rehearsal else lab.model(lab.large_size)
    return [*words, "serve", model], {**OFFLINE, **variables}


def vllm_host(lab, report):
    """the peer: vLLM on the host, with its cold start, its rates and its own sleep mode"""
    words, variables = vllm_command(lab)
    words += ["--port", str(HOST_PORT), "--enable-sleep-mode"]
    engine = Engine(HOST_PORT)
    log = report.path_of("vllm.log")

    def is_ready():
        assert server.poll() is None, f"vLLM has exited: {log.read_text()[-1500:]}"
        try:
            return engine.request("GET", "/health") is not None
        except OSError:
            return False

    with log.open("w") as output, lab.user_process(words, {**variables, "VLLM_SERVER_DEV_MODE": "1"}, stdout=output, stderr=subprocess.STDOUT) as server:
        report.add("cold start", MEASURED, seconds=timed(lambda: wait_for(is_ready, "vLLM is ready", 280))[1])
        cold, _ = engine.ask()
        report.add("tokens a second", MEASURED, cold, **engine.rates())
        sleeps, wakes = [], []
        for _ in range(RESTORES):
            sleeps.append(timed(lambda: engine.request("POST", "/sleep?level=1"))[1])
            wakes.append(timed(lambda: engine.request("POST", "/wake_up"))[1] + engine.ask()[1])
        report.add("sleep mode", MEASURED, sleep_seconds=statistics.median(sleeps), first_token_seconds=statistics.median(wakes))


def vllm_deploy(lab, report, name, options=(), **keys):
    """Deploys the guide's manifest, with vLLM's packages as a volume."""
    words, variables = vllm_command(lab)
    cluster = lab.skep()
    manifest = {"server": [*words, "--port", "$PORT", *options], "web": {"ready": "/health"}, "volumes": {"/cache": {"cache": "kernels", "size": "2Gi"}},
                **keys, "env": {**variables, **keys.get("env", {})}}
    report.add("cold start", MEASURED, seconds=deploy_cold(cluster, name, manifest))
    return Engine(*cluster.endpoint(name))


def vllm_cell(lab, report):
    """an unchanged `vllm serve` behind the gateway: its cold start and its rates"""
    engine = vllm_deploy(lab, report, "vllm")
    first, second = engine.ask()[0], engine.ask()[0]
    report.expect("it answers", first == second, f"{first} {second}")
    rates, on_host = engine.rates(), report.figures_of("vllm-host", "tokens a second")
    report.add("tokens a second", MEASURED, **rates, **{f"{name}_ratio": rates[name] / rate for name, rate in on_host.items()})


def vllm_hooks(lab, report):
    """vLLM from a snapshot, with hooks that let it drop its empty cache"""
    post = [sys.executable, "-S", lab.program("post.py")]
    engine = vllm_deploy(lab, report, "vllm-hooks", ["--enable-sleep-mode"], snapshot="memory", env={"VLLM_SERVER_DEV_MODE": "1"},
                         before_snapshot=[*post, "/sleep?level=1"], after_restore=[*post, "/wake_up"])
    restore_several_times(lab.cluster, report, "vllm-hooks", engine.ask, may_be_too_large=True)


def vllm_snapshot(lab, report):
    """an unchanged `vllm serve` from a snapshot"""
    # The driver copies the whole card to the host. With this limit, that ends the instance and not the host.
    engine = vllm_deploy(lab, report, "vllm-snapshot", snapshot="memory", resources={"memory": "1Gi" if lab.is_rehearsal else "24Gi"})
    restore_several_times(lab.cluster, report, "vllm-snapshot", engine.ask, may_be_too_large=True)
