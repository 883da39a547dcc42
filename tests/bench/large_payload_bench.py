#!/usr/bin/env python3
"""How long a large payload takes through a spawn of `cat`, and the peak memory of each process.

    tests/bench/large_payload_bench.py BUILD [--mib N] [--schedulers N]

Prints `name value unit` lines. The floor hashes the same bytes and writes them to disk once for each scheduler, with an fsync after every 4 MiB.
The peak of the CLI is never below the size of this script, from which it is forked.
"""
import argparse
import hashlib
import os
import re
import subprocess
import sys
import time

import benchlib
from benchlib import show

PART = 4 << 20


def floor_s(source: str, copies: int) -> float:
    start = time.monotonic()
    with open(source, "rb") as f, open(source + ".floor", "wb", buffering=0) as out:
        while part := f.read(PART):
            for _ in range(copies):
                hashlib.sha256(part).digest()
                out.write(part)
                os.fsync(out.fileno())
    seconds = time.monotonic() - start
    os.unlink(source + ".floor")
    return seconds


def peak_mib(pid: int) -> float:
    with open(f"/proc/{pid}/status", encoding="ascii") as f:
        return int(re.findall(r"VmHWM:\s*(\d+)", f.read())[0]) / 1024


def timed(dev: benchlib.Cluster, name: str, to: str, *args: str) -> float:
    """Runs skep with its output in a file."""
    start = time.monotonic()
    with open(to, "wb") as out, subprocess.Popen([os.path.join(dev.programs, "skep"), *args], env=dev.environ, stdout=out) as process:
        _, status, usage = os.wait4(process.pid, 0)
    if status != 0:
        sys.exit(f"skep {args[0]} failed")
    seconds = time.monotonic() - start
    show(f"{name}_s", seconds, "s")
    show(f"{name}_cli_peak", usage.ru_maxrss / 1024, "MiB")
    return seconds


def digest(path: str) -> bytes:
    with open(path, "rb") as f:
        return hashlib.file_digest(f, "sha256").digest()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--mib", type=int, default=256)
    parser.add_argument("--schedulers", type=int, default=1)
    options = parser.parse_args()
    with benchlib.Cluster(options.build, schedulers=options.schedulers) as dev:
        source, result = os.path.join(dev.folder, "input"), os.path.join(dev.folder, "output")
        with open(source, "wb") as f:
            for _ in range(options.mib):
                f.write(os.urandom(1 << 20))
        # The first byte makes each part of the output differ from those of the input, which would be stored already.
        dev.deploy_files("cat", {}, command='[/bin/sh, -c, "printf x; cat"]', timeout="1h", resources="{cpu: 1, memory: 64Mi}")
        dev.call("cat")
        floor = floor_s(source, options.schedulers)
        show("floor_s", floor, "s")
        show("upload_to_floor", timed(dev, "upload", result, "spawn", "cat", "--file", source) / floor, "times")
        with open(result, encoding="ascii") as f:
            invocation = f.read().strip()
        timed(dev, "run", result, "result", invocation, "--wait", "-o", "json")
        timed(dev, "download", result, "result", invocation)
        with open(result, "rb") as f:
            if f.read(1) != b"x" or hashlib.file_digest(f, "sha256").digest() != digest(source):
                sys.exit("the output differs from the input")
        for name in (*(f"s{n + 1}" for n in range(options.schedulers)), "n1"):
            show(f"{name}_peak", peak_mib(dev.pid(name)), "MiB")


if __name__ == "__main__":
    main()
