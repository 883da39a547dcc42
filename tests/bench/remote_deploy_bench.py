#!/usr/bin/env python3
"""How long a deploy in the cluster takes, beside a local deploy of the same project.

    tests/bench/remote_deploy_bench.py BUILD [--runs N]

Prints `name value unit` lines of medians. Each deploy changes the code and waits for a trial instance. The one package is a wheel in the directory.
"""
import argparse
import os
import pathlib
import statistics
import sys
import tempfile
import time

import benchlib
from laptop import Laptop
from projects import write_files, write_wheel


def timed(name, runs, folder, deploy):
    times = []
    for run in range(runs):
        (folder / "main.py").write_text(f"import small\ndef handle(p):\n    return '{name} {run}'\n")
        start = time.monotonic()
        deploy()
        times.append(time.monotonic() - start)
    benchlib.show(name, statistics.median(times) * 1000, "ms")


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=15)
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit(77)  # Only root mounts layers.
    with benchlib.Cluster(options.build) as dev, tempfile.TemporaryDirectory(dir=dev.folder) as home:
        dev.environ["XDG_CACHE_HOME"] = home
        dev.skep("setting", "set", "builder.disk", "256Mi")
        laptop, folder = Laptop(home), pathlib.Path(home, "app")
        laptop.environ["SKEP_CONTEXTS"] = dev.contexts
        write_files(folder, {"requirements.txt": "--no-index\n--find-links wheels\nsmall\n",
                             "skep.yaml": "name: app\nruntime: python\nhandler: main.py:handle\nresources: {cpu: 100m}\n"
                                          "packages: {python: requirements.txt}\n"})
        write_wheel(folder / "wheels", "small", "1.0")
        for case, flags in ("build", ["--rebuild"]), ("unchanged_packages", []):
            timed(f"{case}_local_ms", options.runs, folder, lambda: dev.skep("deploy", folder, *flags))
            timed(f"{case}_remote_ms", options.runs, folder, lambda: dev.skep("deploy", folder, "--remote", *flags))
            timed(f"{case}_python_ms", options.runs, folder, lambda: laptop.skep("deploy", folder, *flags))


if __name__ == "__main__":
    main()
