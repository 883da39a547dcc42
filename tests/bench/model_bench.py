#!/usr/bin/env python3
"""Deploys and starts of docs/examples/embed, with PyTorch from PyPI, beside uv and a cold start on the host.

    tests/bench/model_bench.py BUILD [--runs N] [--check]

Prints `name value unit` lines. Both sides begin with empty caches. It downloads 6 GiB and needs 35 GiB of disk.
"""
import argparse
import json
import re
import shutil
import statistics
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import benchlib
from host_python import INSTALL_SECONDS, NO_TELEMETRY, HostPython

EXAMPLE = Path(benchlib.HERE, "../../docs/examples/embed")
TEXTS = ["Hello, world"]
MIB = 1 << 20


def timed(work):
    start = time.monotonic()
    result = work()
    return time.monotonic() - start, result


def disk_mib(folder):
    return int(benchlib.run(["du", "-sxm", folder], check=False).split()[0])


def floor(dev):
    """Returns the seconds of an installation and a first answer on the host, and that answer."""
    host = HostPython(dev)
    installed, _ = timed(lambda: host.install("--compile-bytecode", "-r", EXAMPLE / "requirements.txt"))
    host.download("sentence-transformers/all-MiniLM-L6-v2")
    answered, answer = timed(lambda: host.call(EXAMPLE, TEXTS))
    benchlib.show("uv_install_s", installed, "s")
    benchlib.show("host_cold_start_s", answered, "s")
    for folder in host.folder, host.environ["UV_CACHE_DIR"]:
        shutil.rmtree(folder)
    return installed + answered, answer


def deploy(dev, folder):
    with dev.start_skep("deploy", "--no-trial", folder, stdout=sys.stderr) as command:
        try:
            seconds, code = timed(lambda: command.wait(INSTALL_SECONDS))
        finally:
            command.kill()
    return seconds if code == 0 else sys.exit("the deploy has failed")


def call(dev, name, expected):
    seconds, answer = timed(lambda: dev.call_json(name, json.dumps(TEXTS), timeout=benchlib.COMMAND_SECONDS))
    if json.loads(answer["output"]) != expected:
        sys.exit(f"the answer of {name} differs from the host's")
    return seconds


def from_zero(dev, name, expected, runs):
    times = []
    for _ in range(runs):
        benchlib.wait_for(lambda: not dev.ps(name), f"{name} is scaled to zero")
        times.append(call(dev, name, expected))
    return statistics.median(times)


def tree_bytes(pid):
    """The proportional set size of a process and its descendants, without shared memory, which holds the snapshot."""
    sizes = re.findall(r"(?m)^Pss_(?:Anon|File): +(\d+)", Path(f"/proc/{pid}/smaps_rollup").read_text())
    children = [child for path in Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]
    return sum(map(int, sizes)) * 1024 + sum(map(tree_bytes, children))


def four_instances_mib(dev):
    dev.skep("function", "scale", "embed", "--min", "4")
    benchlib.wait_for(lambda: [row["state"] for row in dev.ps("embed")] == ["ready"] * 4, "four instances")
    served = set()

    def all_have_served():
        served.update(answer["instance"] for answer in pool.map(lambda _: dev.call_json("embed", json.dumps(TEXTS * 8)), range(8)))
        return len(served) >= 4

    with ThreadPoolExecutor(8) as pool:
        benchlib.wait_for(all_have_served, "each instance has answered")
    snapshot = dev.rows("snapshot", "list", "embed")[0]["memory_bytes"]
    benchlib.show("snapshot_mib", snapshot / MIB, "MiB")
    total = snapshot + sum(tree_bytes(dev.cell_pid("n1", instance)) for instance in served)
    dev.skep("function", "scale", "embed", "--min", "0")
    return total / MIB


def sizes_mib(dev):
    node = dev.rows("node", "show", "n1")[0]
    return {"built": disk_mib(Path(dev.folder, "cache/skep/layers")), "uploaded": disk_mib(Path(dev.data, "s1")), "on_node": node["disk_image_bytes"] / MIB}


def measure(dev, runs):
    """Yields each figure with its unit, and whether the figure is within its bound."""
    floor_s, expected = floor(dev)
    dev.environ.update(NO_TELEMETRY, XDG_CACHE_HOME=str(Path(dev.folder, "cache")))
    dev.skep("function", "delete", "echo", "--yes")
    folder = shutil.copytree(EXAMPLE, Path(dev.folder, "embed"))
    manifest = (folder / "skep.yaml").read_text() + "scaling: {idle: 2s, max: 4}\n"
    (folder / "skep.yaml").write_text(manifest)
    first_s = deploy(dev, folder) + call(dev, "embed", expected)
    yield "first_deploy_and_answer_s", first_s, "s", True
    yield "first_deploy_over_floor", first_s / floor_s, "x", True
    benchlib.wait_for(lambda: b"offered" in dev.skep("snapshot", "list", "embed").stdout, "a snapshot", benchlib.COMMAND_SECONDS)
    restored_s = from_zero(dev, "embed", expected, runs)
    yield "from_snapshot_ms", restored_s * 1000, "ms", True
    memory = four_instances_mib(dev)
    yield "four_instances_and_snapshot_mib", memory, "MiB", memory <= 1.2 * 1024

    before = sizes_mib(dev)
    yield "layers_mib", before["on_node"], "MiB", True
    (folder / "skep.yaml").write_text(manifest.replace("name: embed", "name: second").replace("snapshot: memory\n", ""))
    (folder / "requirements.txt").write_text("sentence-transformers\ntabulate\n")
    yield "small_package_deploy_s", deploy(dev, folder), "s", True
    call(dev, "second", expected)
    cold_s = from_zero(dev, "second", expected, runs)
    for name, after in sizes_mib(dev).items():
        percent = (after - before[name]) * 100 / before["on_node"]
        yield f"small_package_{name}_percent", percent, "%", percent <= 5
    yield "cold_start_s", cold_s, "s", True
    yield "cold_over_snapshot", cold_s / restored_s, "x", cold_s >= 50 * restored_s


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--check", action="store_true", help="fail if a figure is outside its bound")
    options = parser.parse_args()
    missed = []
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        dev.stop_seconds = benchlib.COMMAND_SECONDS
        for name, value, unit, holds in measure(dev, options.runs):
            benchlib.show(name, value, unit)
            missed += [] if holds else [name]
    if options.check and missed:
        sys.exit(f"outside their bounds: {', '.join(missed)}")


if __name__ == "__main__":
    main()
