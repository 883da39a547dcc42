#!/usr/bin/env python3
"""How often the outputs of a `map` cross the connection from the leader to skep-web, and how long the map takes.

    tests/bench/outputs_bench.py BUILD [--mib N] [--items N]

Prints `name value unit` lines, for outputs of each size: N MiB of them, in at most N items. *_running_* is a map whose outputs finish while it waits,
*_finished_* the same map again by its key. *_floor_* reads each finished output by a request of its own, one after the other: each crosses once.
*_sent is what the leader sent, agents included, divided by the size of the outputs. The benchmark fails above 1.2 for outputs of 4 KB or more.
"""
import argparse
import json
import os
import re
import sys
import time
from collections.abc import Callable

import benchlib
from benchlib import show

sys.path.insert(0, os.path.join(benchlib.HERE, "..", "..", "clients", "python"))
import skep  # noqa: E402

SIZES = (100, 4_000, 100_000, 2_000_000, 4_000_000)
SENT_MAX = 1.2
CHECKED_BYTES_MIN = 4_000  # below, an outcome's other fields count
CODE = "import os\n\ndef handle(payload, context):\n    return os.urandom(int(payload))\n"


def sent_bytes(dev: benchlib.Cluster) -> int:
    return int(re.findall(r"^skep_link_sent_bytes_total (\d+)", dev.skep("metrics").stdout.decode(), re.M)[0])


def measure(dev: benchlib.Cluster, name: str, total: int, read: Callable[[], int]) -> float:
    first = sent_bytes(dev)
    before = sent_bytes(dev)
    start = time.monotonic()
    if read() != total:
        sys.exit(f"{name}: outputs are missing")
    show(f"{name}_ms", (time.monotonic() - start) * 1000, "ms")
    times = (sent_bytes(dev) - before - (before - first)) / total  # less the metrics themselves
    show(f"{name}_sent", times, "times")
    return times


def measure_size(dev: benchlib.Cluster, function: skep.Function, size: int, count: int) -> float:
    key, payload = f"k{size}", str(size).encode()

    def mapped() -> int:
        return sum(map(len, function.map([payload] * count, key=key)))

    times = [measure(dev, f"b{size}_{state}", size * count, mapped) for state in ("running", "finished")]
    finished = [function.spawn(payload, key=f"{key}-{n + 1}") for n in range(count)]
    measure(dev, f"b{size}_floor", size * count, lambda: sum(len(invocation.result()) for invocation in finished))
    return max(times)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--mib", type=int, default=152)
    parser.add_argument("--items", type=int, default=4000)
    options = parser.parse_args()
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        dev.skep("setting", "set", "isolation.interval", "0s")
        dev.deploy_python("outputs", CODE, scaling="{min: 1, max: 1, concurrency: 8}", resources="{cpu: 1, memory: 512Mi}")
        with open(os.path.join(os.path.dirname(dev.contexts), "web.json"), encoding="utf-8") as f:
            function = skep.Client(**json.load(f)).function("outputs", output="bytes")
        function.call(b"1")
        times = {size: measure_size(dev, function, size, min(options.items, -(-(options.mib << 20) // size))) for size in SIZES}
    if over := [size for size in SIZES if size >= CHECKED_BYTES_MIN and times[size] > SENT_MAX]:
        sys.exit(f"outputs of {over} bytes crossed the connection more than {SENT_MAX} times")


if __name__ == "__main__":
    main()
