#!/usr/bin/env python3
"""What the Python package costs from a cold start to the first call.

    tests/bench/python_start_bench.py BUILD [--only handler|app] [--runs N] [--baseline COMMIT]

Prints `name value unit` lines, and fails if a figure is over its limit.

handler: the instructions of a plain handler's runner, with this tree's package and with that of the
baseline in the git history. This needs valgrind, but neither a build nor a cluster.

app: the median CPU time of a trivial function of an App, and of a plain handler, in a cluster.
"""

import argparse
import json
import os
import statistics
import sys
from pathlib import Path

import benchlib
import instructions_bench
from search_path import without_micromamba

ROOT = Path(__file__).resolve().parents[2]
BASELINE = "61a24791c3f3267c5ddd0fcbe6cea64fa04ee479"  # release 0.3.0
RUNNER = "agent/runners/python"
LIBRARY = "clients/python"
HANDLER_GROWTH_MAX = 1.03
APP_RATIO_MAX = 1.5

# Both functions answer with the CPU time of their process at each call so far.
HANDLER = """
import time
calls = []

def handle(payload):
    calls.append(time.process_time())
    return calls
"""
APP = """
import time
import skep
app = skep.App("bench")
calls = []

@app.function()
def trivial():
    calls.append(time.process_time())
    return calls
"""
CALL_APP = "import skep; print(*skep.Function.from_name('bench', 'trivial').remote())"


def start_instructions(tree: Path, folder: Path) -> int:
    """Of a runner that starts, answers one call and stops."""
    runner = tree / RUNNER / "skep_runner.py"
    command = ["/usr/bin/python3", "-B", "-s", str(runner), str(folder), "echo.py:handle"]
    return instructions_bench.runner_total(command, 1, str(folder))


def measure_handler(baseline: str) -> bool:
    """Returns whether the figure is within its limit."""
    with benchlib.folder(None) as name:
        folder = Path(name)
        (folder / "echo.py").write_text("def handle(payload):\n    return payload\n")
        archive, old_tree = folder / "baseline.tar", folder / "baseline"
        old_tree.mkdir()
        benchlib.run(["git", "-C", ROOT, "archive", "--output", archive, baseline, RUNNER, LIBRARY])
        benchlib.run(["tar", "--extract", "--file", archive, "--directory", old_tree])
        before, now = start_instructions(old_tree, folder), start_instructions(ROOT, folder)
    benchlib.show("baseline_handler_start", before, "instructions")
    benchlib.show("handler_start", now, "instructions")
    benchlib.show("handler_start_growth", (now / before - 1) * 100, "%")
    return now <= before * HANDLER_GROWTH_MAX


def first_call_ms(calls: list[float]) -> float:
    if len(calls) != 1:
        sys.exit("the instance had been called before")
    return calls[0] * 1000


def measure_app(build: str, runs: int) -> bool:
    """Returns whether the figure is within its limit."""
    handler_ms, app_ms = [], []
    with benchlib.Cluster(build, schedulers=1) as dev:
        dev.environ.update(PYTHONPATH=str(ROOT / LIBRARY), XDG_CACHE_HOME=f"{dev.folder}/cache")
        # With micromamba, the App would get this program's version of Python, and the handler the node's.
        dev.environ["PATH"] = without_micromamba(dev.environ["PATH"])
        program = Path(dev.folder, "bench.py")
        program.write_text(APP)
        dev.skep("deploy", program)
        dev.deploy_python("plain", HANDLER)
        for _ in range(runs):
            dev.skep("function", "restart", "plain")
            handler_ms.append(first_call_ms(json.loads(dev.call("plain"))))
            dev.skep("function", "restart", "bench-trivial")
            answer = benchlib.run([sys.executable, "-B", "-c", CALL_APP], env=dev.environ)
            app_ms.append(first_call_ms([float(word) for word in answer.split()]))
    ratio = statistics.median(app_ms) / statistics.median(handler_ms)
    benchlib.show("handler_start_cpu", statistics.median(handler_ms), "ms")
    benchlib.show("app_start_cpu", statistics.median(app_ms), "ms")
    benchlib.show("app_start_ratio", ratio, "times")
    return ratio <= APP_RATIO_MAX


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("build")
    parser.add_argument("--only", choices=("handler", "app"))
    parser.add_argument("--runs", type=int, default=15)
    parser.add_argument("--baseline", default=BASELINE)
    parser.add_argument("--no-limits", action="store_true", help="only print the figures")
    options = parser.parse_args()
    faults = []
    if options.only != "app" and not measure_handler(options.baseline):
        faults.append(f"a handler's start takes over {HANDLER_GROWTH_MAX} times the baseline's")
    if options.only != "handler" and not measure_app(os.path.abspath(options.build), options.runs):
        faults.append(f"an App's start takes over {APP_RATIO_MAX} times a handler's")
    if faults and not options.no_limits:
        sys.exit("\n".join(faults))


if __name__ == "__main__":
    main()
