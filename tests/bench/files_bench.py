#!/usr/bin/env python3
"""The CPU time of untar, `git status` and `grep -r` on the host and in cells, in the same run.

    tests/bench/files_bench.py BUILD [--runs N] [--limit RATIO]

The files are the sources of Python's library. The cells have them in memory: in /tmp with a read-only root, and in a writable root. The host
has them in memory, in an overlay on memory (as a writable root is), and on its disk.

All places run at the same time on one CPU, so that changes of the machine's speed affect them alike. A cell's figures include its sentry and its supervisor.
Prints `name value unit` lines of medians, and fails if a cell's ratio to the host on the same kind of filesystem is above the limit.
"""
import argparse
import collections
import itertools
import json
import os
import pathlib
import statistics
import subprocess
import sys
import sysconfig
import tarfile

import benchlib

SAME_FILESYSTEM = {"read_only": "memory", "writable": "overlay"}
IN_OVERLAY = 'cd "$0" && mkdir lower upper work root && mount -t overlay -o lowerdir=lower,upperdir=upper,workdir=work none root && exec "$@" root'
WORKER = """
import json, os, resource, subprocess, sys, tempfile
def cpu(who=resource.RUSAGE_CHILDREN):
    return sum(resource.getrusage(who)[:2])
def run(command):
    before = cpu()
    subprocess.run(command.split(), check=True, stdout=subprocess.PIPE, env={"PATH": "/usr/bin:/bin", "GIT_CONFIG_NOSYSTEM": "1"})
    return cpu() - before
os.chdir(tempfile.mkdtemp(dir=sys.argv[2]))
untar = f"tar --no-same-owner --no-same-permissions -xf {sys.argv[1]}"
for command in (untar, "git init -q -b main", "git -c core.compression=0 add .", "git -c user.name=a -c user.email=a@example.org commit -qm a"):
    run(command)
times = {"untar": 0, "git_status": 0, "grep": 0}
for _ in range(4):
    times["git_status"] += run("git status") / 4
    times["grep"] += run("grep -r getrusage tree") / 4
    run("mkdir copy")
    times["untar"] += run(untar + " -C copy") / 4
    run("rm -r copy")
print(json.dumps([times, cpu() + cpu(resource.RUSAGE_SELF)]))
"""


def prepare(folder: pathlib.Path) -> None:
    """Writes the archive, and an image that gets the host's /usr."""
    folder.chmod(0o755)
    library = pathlib.Path(sysconfig.get_path("stdlib"))
    with tarfile.open(folder / "tree.tar", "w", dereference=True) as archive:
        for path in sorted(library.rglob("*.py"))[:2000]:
            archive.add(path, f"tree/{path.relative_to(library)}")
    (folder / "image/usr").mkdir(parents=True)
    for name in ("bin", "lib", "lib64"):
        (folder / "image" / name).symlink_to(f"usr/{name}")


def finish(process: subprocess.Popen[bytes]) -> dict[str, float]:
    """Returns the worker's times, each with its share of the CPU time that was spent outside the worker."""
    assert process.stdout is not None
    with process.stdout:
        output = process.stdout.read().decode()
    _, process.returncode, usage = os.wait4(process.pid, 0)
    if process.returncode != 0:
        sys.exit(f"the worker failed: {output}")
    times, inside = json.loads(output.splitlines()[-1])
    return {name: seconds * (usage.ru_utime + usage.ru_stime) / inside for name, seconds in times.items()}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--limit", type=float, default=1.2)
    options = parser.parse_args()
    if os.geteuid() != 0:
        print("SKIP bench: cells need root")
        sys.exit(77)
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    figures = collections.defaultdict(list)
    with benchlib.folder("/dev/shm") as folder:
        prepare(pathlib.Path(folder))
        worker = ["/usr/bin/python3", "-I", "-c", WORKER]
        cell = [f"{options.build}/tests/cell_exec", "-M", "1024", "-T", "512", "-s", "250", "-m", f"{folder}/tree.tar:/tree.tar"]
        for _ in range(options.runs):
            with benchlib.folder(folder) as scratch, benchlib.folder("/var/tmp") as disk:
                places = {"memory": [*worker, f"{folder}/tree.tar", scratch],
                          "overlay": ["unshare", "--mount", "sh", "-c", IN_OVERLAY, scratch, *worker, f"{folder}/tree.tar"],
                          "disk": [*worker, f"{folder}/tree.tar", disk],
                          "read_only": [*cell, *worker, "/tree.tar", "/tmp"],
                          "writable": [*cell, "-W", "-r", f"{folder}/image", "-m", "/usr:/usr", *worker, "/tree.tar", "/"]}
                started = {place: benchlib.spawn(command, stdout=subprocess.PIPE) for place, command in places.items()}
                times = {place: finish(process) for place, process in started.items()}
            for work, host in itertools.product(times["memory"], ("memory", "overlay", "disk")):
                figures[f"{work}_host_{host}", "ms"].append(times[host][work] * 1000)
                for root in SAME_FILESYSTEM:
                    figures[f"{work}_{root}_to_{host}", "times"].append(times[root][work] / times[host][work])
    for (name, unit), values in figures.items():
        benchlib.show(name, statistics.median(values), unit)
    judged = tuple(f"{root}_to_{host}" for root, host in SAME_FILESYSTEM.items())
    if slow := [name for (name, _), values in figures.items() if name.endswith(judged) and statistics.median(values) > options.limit]:
        sys.exit(f"above {options.limit}: {', '.join(slow)}")


if __name__ == "__main__":
    main()
