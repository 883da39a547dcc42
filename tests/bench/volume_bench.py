#!/usr/bin/env python3
"""How long `skep volume` takes on the local directory of skep dev.

    tests/bench/volume_bench.py BUILD [--mib N]

Prints `name value unit` lines. The floor copies the same file and syncs it.
"""
import argparse
import filecmp
import os
import sys
import time

import benchlib


def timed(name, command, environ=None):
    start = time.monotonic()
    benchlib.run(command, env=environ)
    benchlib.show(name, time.monotonic() - start, "s")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--mib", type=int, default=256)
    options = parser.parse_args()
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        source, target = os.path.join(dev.folder, "source"), os.path.join(dev.folder, "target")
        with open(source, "wb") as file:
            for _ in range(options.mib):
                file.write(os.urandom(1 << 20))
        timed("floor_s", ["dd", f"if={source}", f"of={source}.floor", "bs=3M", "conv=fsync"])
        for words in (["put", "bench", source, "/file"], ["get", "bench", "/file", target], ["ls", "bench"], ["check"]):
            timed(f"{words[0]}_s", [os.path.join(dev.programs, "skep"), "volume", *words], dev.environ)
        if not filecmp.cmp(source, target, shallow=False):
            sys.exit("the copy differs")


if __name__ == "__main__":
    main()
