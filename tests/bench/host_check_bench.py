#!/usr/bin/env python3
"""Measures `skep host check` without GPUs. The floor is `skep-agent walls`, which the check includes and which starts no cell.

usage: host_check_bench.py BUILD [RUNS]
"""

import statistics
import subprocess
import sys
import tempfile
import time


def main() -> None:
    build, runs = sys.argv[1], int(sys.argv[2]) if len(sys.argv) > 2 else 20
    with tempfile.NamedTemporaryFile("w", suffix=".yaml") as config:
        print("gpu: {discovery: off}", file=config, flush=True)
        check = [f"{build}/bin/skep", "host", "check", "--config", config.name]
        commands = {"floor": [f"{build}/bin/skep-agent", "walls"], "host_check_quick": [*check, "--quick"], "host_check": check}
        times: dict[str, list[float]] = {name: [] for name in commands}
        for _ in range(runs):
            for name, command in commands.items():
                began = time.monotonic()
                subprocess.run(command, stdout=subprocess.DEVNULL, check=True)
                times[name].append(time.monotonic() - began)
    for name, seconds in times.items():
        print(f"{name}_p50 {statistics.median(seconds) * 1000:.0f} ms")


if __name__ == "__main__":
    main()
