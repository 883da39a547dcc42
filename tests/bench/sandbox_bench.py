#!/usr/bin/env python3
"""How long a Python program waits for a new sandbox and its first command, beside bwrap and runsc on the same machine.

    tests/bench/sandbox_bench.py BUILD [--runs N]

Prints `name value unit` lines of medians. The peers run `true` without a cluster, limits or a system call filter.
"""
import argparse
import json
import pathlib
import shutil
import statistics
import sys
import time

import benchlib

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "clients/python"))
import skep  # noqa: E402

PEERS = {"bwrap": ["--unshare-all", "--ro-bind", "/", "/", "true"], "runsc": ["--ignore-cgroups", "--network=none", "do", "true"]}
PAUSE_SECONDS = 0.2  # in which the agent replaces its pre-warmed cell


def timed(name, runs, work, after=lambda _: None, pause=PAUSE_SECONDS):
    times = []
    for _ in range(runs):
        time.sleep(pause)  # lint: allow sleep-in-test: an idle node is what is measured
        start = time.monotonic()
        result = work()
        times.append(time.monotonic() - start)
        after(result)
    benchlib.show(name, statistics.median(times) * 1000, "ms")


def first_command(function):
    box = function.sandbox()
    box.run(["true"], check=True)
    return box


def first_call(function):
    held = function.hold()
    held.call()
    return held


def measure(dev, client, isolation, runs):
    dev.deploy_python(isolation, "import numpy\ndef handle(p):\n    return 1\n", isolation=isolation, sandbox="{max: 10}", snapshot="memory")
    benchlib.wait_for(lambda: any(row["state"] == "offered" for row in dev.rows("snapshot", "list", isolation)), "a snapshot", 120)
    function = client.function(isolation)
    timed(f"{isolation}_first_command_ms", runs, lambda: first_command(function), skep.Sandbox.close)
    timed(f"{isolation}_back_to_back_ms", runs, lambda: first_command(function), skep.Sandbox.close, pause=0)
    timed(f"{isolation}_first_call_ms", runs, lambda: first_call(function), skep.Held.close)
    with function.sandbox() as box:
        timed(f"{isolation}_next_command_ms", runs, lambda: box.run(["true"], check=True))
        timed(f"{isolation}_output_64_mib_ms", 3, lambda: box.run("head -c 64M /dev/zero", check=True))
    timed(f"{isolation}_skep_exec_ms", runs, lambda: dev.skep("exec", isolation, "true"))


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=30)
    options = parser.parse_args()
    with benchlib.Cluster(options.build) as dev, skep.Client(**json.loads(pathlib.Path(dev.contexts).with_name("web.json").read_text())) as client:
        if shutil.which("runsc"):
            benchlib.wait_for(lambda: dev.rows("node", "show", "n1")[0]["gvisor"] != "none", "gVisor")
        for isolation in ("cell", "gvisor") if shutil.which("runsc") else ("cell",):
            measure(dev, client, isolation, options.runs)
        for peer, words in PEERS.items():
            if shutil.which(peer):
                timed(f"{peer}_ms", options.runs, lambda: benchlib.run([peer, *words]))


if __name__ == "__main__":
    main()
