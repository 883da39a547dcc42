#!/usr/bin/env python3
"""The same model and the same calls on Skep, Ray Serve, Ray Core, BentoML and uvicorn.

    sudo tests/bench/peers/peers.py build/release
    sudo tests/bench/peers/peers.py build/release --rows tokens --systems skep,uvicorn --rounds 1

It installs the pinned peers and downloads the models, unless the cache has them. Then the systems take turns. Each runs alone, in network and PID
namespaces with only loopback, because Ray and onnxruntime contact outside addresses by default.

Each figure goes to standard error when it is measured, and the tables go to standard output at the end, also after Ctrl-C. The output directory has
table.md and results.json, which are current after each figure, and the logs. The exit code is 1 if a row has failed, but not for a missed bound.
"""

import argparse
import contextlib
import fcntl
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

sys.dont_write_bytecode = True

import table  # noqa: E402

HERE = Path(__file__).resolve().parent
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "skep-peers")
WEIGHTS = {"onnx": ["Xenova/all-MiniLM-L6-v2", "onnx/model.onnx", "tokenizer.json"],
           "torch": ["sentence-transformers/all-MiniLM-L6-v2", "*.json", "*.txt", "*.safetensors"]}
DOWNLOAD = "import sys, huggingface_hub as hub; hub.snapshot_download(sys.argv[2], allow_patterns=sys.argv[3:], local_dir=sys.argv[1])"
# The model's variables also go into Skep's manifests.
MODEL_ENVIRONMENT = {"ORT_DISABLE_TELEMETRY": "1", "HF_HUB_DISABLE_TELEMETRY": "1", "DO_NOT_TRACK": "1", "TOKENIZERS_PARALLELISM": "false"}
ENVIRONMENT = {**MODEL_ENVIRONMENT, "RAY_USAGE_STATS_ENABLED": "0", "BENTOML_DO_NOT_TRACK": "True", "AWS_EC2_METADATA_DISABLED": "true",
               "NO_GCE_CHECK": "true", "OMP_NUM_THREADS": "1", "UV_CACHE_DIR": str(CACHE / "uv")}


def say(text):
    print(text, file=sys.stderr, flush=True)


def prepare(model, build):
    """The only step with a network. It runs no peer and no model."""
    venv, weights, pins = CACHE / f"venv-{model}", CACHE / f"model-{model}", HERE / f"{model}.txt"
    installed, python, uv = venv / "pins.txt", venv / "bin/python", build / "lib/skep/uv"
    if not installed.exists() or installed.read_text() != pins.read_text():
        say(f"installing the packages of {pins.name} and the model into {CACHE}")
        for command in ([uv, "venv", "--clear", "--python", "/usr/bin/python3", venv],
                        [uv, "pip", "install", "--quiet", "--compile-bytecode", "--python", python, "-r", pins],
                        [python, "-c", DOWNLOAD, weights, *WEIGHTS[model]]):
            subprocess.run(command, env={**os.environ, **ENVIRONMENT, "HF_HUB_ETAG_TIMEOUT": "86400"}, stdout=sys.stderr, check=True)
        shutil.copy(pins, installed)
    return {"model": model, "venv": str(venv), "weights": str(weights), "environment": MODEL_ENVIRONMENT}


def run_isolated(plan, build, log):
    """Yields the lines of measure.py. Whatever happens, the namespaces' processes have ended afterwards."""
    folder = CACHE / "run"
    shutil.rmtree(folder, ignore_errors=True)
    (folder / "tmp").mkdir(parents=True)
    environment = {**{key: value for key, value in os.environ.items() if key.startswith("UV_")}, **ENVIRONMENT, "LANG": "C.UTF-8", "HF_HUB_OFFLINE": "1",
                   "PATH": f"{build}/bin:{plan['venv']}/bin:{os.environ['PATH']}", "HOME": folder, "TMPDIR": folder / "tmp", "XDG_CACHE_HOME": CACHE}
    # /run has the sockets of name resolvers, which are a way out. Skep needs its locks there, which it shares with other clusters.
    private = ["/dev/shm"] + ["/run"] * (plan["system"] != "skep")
    setup = " && ".join(["ip link set lo up", "hostname localhost", *(f"mount -t tmpfs none {path}" for path in private)])
    # bash stays as process 1, and reaps orphans.
    command = ["unshare", "--net", "--pid", "--uts", "--kill-child", "--mount-proc", "bash", "-c", f'{setup} && "$@"; exit $?', "bash",
               f"{plan['venv']}/bin/python", "-B", HERE / "measure.py", json.dumps(plan)]
    with open(log, "w") as errors, subprocess.Popen(command, cwd=folder, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=errors,
                                                    start_new_session=True) as process:
        try:
            yield from map(json.loads, process.stdout)
        except BaseException:
            os.killpg(process.pid, signal.SIGINT)  # measure.py then stops Skep's cluster, which has cgroups outside the namespaces.
            raise
        finally:
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(plan["wait"])
            process.kill()
    shutil.rmtree(folder, ignore_errors=True)


class Run:
    def __init__(self, options):
        self.options, self.results, self.errors, self.begin = options, {}, [], time.monotonic()
        options.output.mkdir(parents=True, exist_ok=True)

    def record(self, plan, number, figure, value=None, error=None):
        self.results.setdefault(plan["model"], {}).setdefault(plan["system"], {}).setdefault(figure, []).append(value)
        line = f"{plan['model']} round {number} {plan['system']} {figure}: {'FAILED: ' + error if error else table.number(value)}"
        say(f"[{time.monotonic() - self.begin:4.0f} s] {line}")
        self.errors += [line] if error else []
        rows = table.report(self.results)
        (self.options.output / "table.md").write_text(table.markdown(rows))
        (self.options.output / "results.json").write_text(json.dumps({"smoke": self.options.smoke, "rows": rows, "errors": self.errors}, indent=1) + "\n")

    def turn(self, plan, number):
        log = self.options.output / f"{plan['model']}-{number}-{plan['system']}.log"
        left = [figure for group in plan["groups"] for figure in table.figures_of(group)]
        for line in run_isolated(plan, self.options.build, log):
            left.remove(line["figure"])
            self.record(plan, number, **line)
        for figure in left:
            self.record(plan, number, figure, error=f"the system has stopped; see {log}")

    def all(self):
        options, plans = self.options, []
        for model in options.models:
            groups = table.GROUPS if model == "onnx" else table.TORCH_GROUPS
            chosen = {system: [group for group in groups if group in options.rows and system in groups[group].split()] for system in options.systems}
            if any(chosen.values()):
                common = {**prepare(model, options.build), "seconds": 0.3 if options.smoke else options.seconds, "smoke": options.smoke,
                          "wait": options.wait * (1 if model == "onnx" else 10)}
                rounds = 1 if options.smoke else options.rounds if model == "onnx" else options.torch_rounds
                plans.append((rounds, [{**common, "system": system, "groups": own} for system, own in chosen.items() if own]))
        for rounds, turns in plans:
            for number in range(rounds):
                first = number % len(turns)  # Each round begins with another system.
                for plan in turns[first:] + turns[:first]:
                    self.turn(plan, number + 1)


def some_of(parser, option, names):
    def parse(text):
        if unknown := set(text.split(",")) - set(names):
            raise argparse.ArgumentTypeError(f"{', '.join(sorted(unknown))} is not among {', '.join(names)}")
        return [name for name in names if name in text.split(",")]

    parser.add_argument(option, type=parse, default=list(names), metavar="A,B", help=f"some of: {', '.join(names)}")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build", type=lambda text: Path(text).resolve())
    some_of(parser, "--rows", table.GROUPS)
    some_of(parser, "--systems", table.SYSTEMS)
    some_of(parser, "--models", table.MODELS)
    parser.add_argument("--rounds", type=int, default=3, help="with ONNX (default 3)")
    parser.add_argument("--torch-rounds", type=int, default=1, help="with PyTorch (default 1)")
    parser.add_argument("--seconds", type=float, default=3, help="duration of each steady measurement (default 3)")
    parser.add_argument("--wait", type=int, default=60, help="seconds until a wait fails its row; ten times as many with PyTorch (default 60)")
    parser.add_argument("--smoke", action="store_true", help="one round with tiny sizes, whose figures mean nothing")
    parser.add_argument("--output", type=Path, default=CACHE / "results", help="directory for the results and logs (default %(default)s)")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("The namespaces need root.")
    CACHE.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with open(CACHE / "lock", "w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            sys.exit(f"Another run is using {CACHE}.")
        run = Run(options)
        try:
            run.all()
        except KeyboardInterrupt:
            run.errors.append("interrupted, so the tables are partial")
    print(table.markdown(table.report(run.results)), end="", flush=True)
    say("\n".join([*run.errors, f"the results and logs are in {options.output}"]))
    sys.exit(1 if run.errors or not run.results else 0)


if __name__ == "__main__":
    main()
