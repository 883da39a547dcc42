#!/usr/bin/env python3
"""What encryption at rest costs: a cluster with a key and a cluster without, measured in turns.

    tests/bench/encryption_bench.py BUILD [--runs N] [--mib N]

Each cluster has one scheduler and one agent. `deploy` uploads a package of --mib MiB that is new to the cluster, and `first` is its first call,
for which the node fetches and unpacks the package. `cold` and `restored` are calls of the function of start_bench.py, scaled to zero, without
and with a memory snapshot. Prints medians as `name value unit` lines, and the time with a key in percent of the time without.
"""

import argparse
import os
import statistics
import sys
import time
from collections.abc import Callable

from benchlib import Cluster, show, wait_for
from start_bench import PROGRAM, config_set, gone, offered

TRIES = 3


def prepare(dev: Cluster) -> None:
    config_set(dev, "standby: 0")
    dev.deploy_python("cold", PROGRAM, scaling="{idle: 200ms}")
    dev.deploy_python("restored", PROGRAM, scaling="{idle: 200ms}", snapshot="memory")
    for name in ("cold", "restored"):
        dev.call(name)
    wait_for(lambda: offered(dev, "restored", "n1"), "the memory snapshot")


def start(dev: Cluster, origin: str) -> dict[str, float]:
    for _ in range(TRIES):
        gone(dev, origin)
        answer = dev.call_json(origin)
        if answer["origin"] == origin:
            return {origin: answer["answer_us"] / 1000}
    sys.exit(f"no call was started {origin}")


def new_code(dev: Cluster, mib: int) -> dict[str, float]:
    files = {"main.py": "def handle(p):\n    return p\n", **{f"data{number}": os.urandom(1 << 20) for number in range(mib)}}
    gone(dev, "cold")
    begin = time.monotonic()
    dev.deploy_files("large", files, runtime="python", handler="main.py:handle")
    took = {"deploy": (time.monotonic() - begin) * 1000, "first": dev.call_json("large")["answer_us"] / 1000}
    dev.skep("function", "delete", "large", "--yes")
    return took


def in_turns(keyed: Cluster, plain: Cluster, runs: int, measure: Callable[[Cluster], dict[str, float]]) -> None:
    taken: dict[Cluster, list[dict[str, float]]] = {keyed: [], plain: []}
    for run in range(runs):
        for dev in (keyed, plain) if run % 2 == 0 else (plain, keyed):
            taken[dev].append(measure(dev))
    for name in taken[keyed][0]:
        with_key, without = (statistics.median(row[name] for row in taken[dev]) for dev in (keyed, plain))
        show(f"{name}_key_p50", with_key, "ms")
        show(f"{name}_no_key_p50", without, "ms")
        show(f"{name}_ratio", 100 * with_key / without, "%")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=15)
    parser.add_argument("--mib", type=int, default=32)
    args = parser.parse_args()
    keyed, plain = Cluster(args.build, schedulers=1), Cluster(args.build, schedulers=1)
    keyed.gvisor = plain.gvisor = plain.encrypted = False
    try:
        with keyed:
            plain.start()
            try:
                for dev in (keyed, plain):
                    prepare(dev)
                in_turns(keyed, plain, args.runs, lambda dev: start(dev, "cold"))
                in_turns(keyed, plain, args.runs, lambda dev: start(dev, "restored"))
                in_turns(keyed, plain, args.runs, lambda dev: new_code(dev, args.mib))
            finally:
                plain.skep("dev", "stop", "--data", plain.data, check=False)
    finally:
        plain.remove()


if __name__ == "__main__":
    main()
