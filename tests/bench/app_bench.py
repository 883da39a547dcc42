#!/usr/bin/env python3
"""How long the author of a Python application waits after an edit, and what `.remote()` and `.map()` cost beside the plain client.

    tests/bench/app_bench.py BUILD [--runs N] [--package NAME]

Prints `name value unit` lines of medians. --package, such as torch, also measures an image with that package, which the function does not import.
"""
import argparse
import pathlib
import statistics
import subprocess
import sys
import time

import benchlib

LIBRARY = pathlib.Path(__file__).resolve().parents[2] / "clients/python"
PROGRAM = """
import statistics, time
import skep
app = skep.App("bench", image=%s)

@app.function()
def echo(value):
    return value or %d

@app.local_entrypoint()
def first():
    print(echo.remote(0))

@app.local_entrypoint()
def calls(count: int):
    ways, times = {"remote": echo.remote, "plain": skep.Client().function("plain").call}, {}
    for name, call in [*ways.items()] * (count + 1):
        start = time.perf_counter()
        call("x" * 256)
        times.setdefault(name, []).append(time.perf_counter() - start)
    print(*(statistics.median(each[1:]) * 1e6 for each in times.values()))

@app.local_entrypoint()
def maps(rounds: int):
    ways, times = {"app": echo.map, "plain": skep.Client().function("plain").map}, {}
    for name, run in [*ways.items()] * (rounds + 1):
        start = time.perf_counter()
        assert sum(run(range(1, 10001))) == 50005000
        times.setdefault(name, []).append(time.perf_counter() - start)
    print(*(statistics.median(each[1:]) * 1e3 for each in times.values()))
"""


def first_result_ms(dev, command, program, image, runs):
    times = []
    for edit in range(1, runs + 2):
        program.write_text(PROGRAM % (image, edit))
        start = time.monotonic()
        with benchlib.spawn([*command, "run", f"{program}::first"], env=dev.environ, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            line = process.stdout.readline()
            times.append(time.monotonic() - start)
            said = process.communicate(timeout=benchlib.SECONDS)[1]
        if line != b"%d\n" % edit:
            sys.exit(said.decode())
    return statistics.median(times[1:]) * 1000  # The first run builds the image.


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=9)
    parser.add_argument("--package")
    options = parser.parse_args()
    with benchlib.Cluster(options.build) as dev:
        program = pathlib.Path(dev.folder, "program.py")
        dev.environ.update(PYTHONPATH=str(LIBRARY), PYTHONPYCACHEPREFIX=f"{dev.folder}/bytecode", PYTHONDONTWRITEBYTECODE="", XDG_CACHE_HOME=f"{dev.folder}/cache")
        images = {"no_image": "None", **({"package": f"skep.Image.debian_slim().pip_install({options.package!r})"} if options.package else {})}
        for name, image in images.items():
            for how, command in (("skep", [f"{dev.programs}/skep"]), ("python", [sys.executable, "-m", "skep"])):
                benchlib.show(f"{name}_{how}_run_ms", first_result_ms(dev, command, program, image, options.runs), "ms")
        dev.deploy_python("plain", "def handle(value):\n    return value\n")
        program.write_text(PROGRAM % ("None", 0))
        for name, value in zip(("remote_us", "plain_call_us"), dev.skep("run", f"{program}::calls", "--count", 200 * options.runs).stdout.split()):
            benchlib.show(name, float(value), "us")
        for name, value in zip(("map_10000_ms", "plain_map_10000_ms"), dev.skep("run", f"{program}::maps", "--rounds", min(options.runs, 3)).stdout.split()):
            benchlib.show(name, float(value), "ms")


if __name__ == "__main__":
    main()
