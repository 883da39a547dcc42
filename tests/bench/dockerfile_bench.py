#!/usr/bin/env python3
"""How long a Dockerfile takes to build, and an edit of its last file to answer, beside buildah with overlayfs and cached layers.

    tests/bench/dockerfile_bench.py BUILD [--runs N]

Prints `name value unit` lines of medians. Both have the base image already. Instead of downloading packages, a step copies and compiles Python's library.
"""
import argparse
import collections
import pathlib
import statistics
import sys
import time
from collections.abc import Callable

import benchlib
from buildah import MISSING, Buildah
from debian_images import debian_root, write_image
from projects import write_files

DOCKERFILE = """FROM base AS packages
RUN cp -r /usr/lib/python3.11 /packages && cp -r /usr/lib/python3/dist-packages /packages && echo {run} >/packages/run
RUN python3 -m compileall -q -f -o 0 -o 1 -o 2 /packages && date +%s%N >/packages/built

FROM base
RUN useradd --create-home --comment {run} app
COPY --from=packages /packages /opt/packages
WORKDIR /app
COPY --chown=app main.py .
USER app
"""
MANIFEST = "name: app\nimage: ./Dockerfile\ncommand: [python3, main.py]\n"


def seconds(work: Callable[[], object]) -> float:
    start = time.monotonic()
    work()
    return time.monotonic() - start


def measure(folder: pathlib.Path, run: int, build: Callable[[], object], ask: Callable[[], str]) -> dict[str, float]:
    code = "print('{}', open('/opt/packages/built').read())\n"
    write_files(folder, {"Dockerfile": DOCKERFILE.format(run=run), "main.py": code.format("old")})
    first, answers = seconds(build), [ask()]
    write_files(folder, {"main.py": code.format("new")})
    edit = seconds(build) + seconds(lambda: answers.append(ask()))
    if answers[1] != answers[0].replace("old", "new"):
        sys.exit(f"the edit was lost, or an earlier step ran again: {answers}")
    return {"first_build": first, "edit_to_answer": edit}


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=5)
    options = parser.parse_args()
    with benchlib.Cluster(options.build) as dev:
        top, times = pathlib.Path(dev.folder), collections.defaultdict(list)
        folder, saved = top / "app", write_image(top / "base", debian_root())
        dev.environ["XDG_CACHE_HOME"] = str(top / "cache")
        dev.skep("image", "import", "base", saved)
        write_files(folder, {"skep.yaml": MANIFEST, "Dockerfile": "FROM base\nRUN true\n"})
        dev.skep("deploy", folder, "--no-trial")  # The node fetches the base.
        tools = {"skep": (lambda: dev.skep("deploy", folder), lambda: dev.call("app").decode())}
        if MISSING:
            print(MISSING, file=sys.stderr)
        else:
            peer = Buildah(top / "buildah", "overlay")
            peer.load("base", saved)
            tools["buildah"] = (lambda: peer.build("app", folder, "--layers"), lambda: peer.run("run", peer.container("app"), "python3", "main.py"))
        for run in range(options.runs):
            for tool, (build, ask) in tools.items():
                for case, value in measure(folder, run, build, ask).items():
                    times[f"{case}_{tool}_ms"].append(value * 1000)
        for name, values in sorted(times.items()):
            benchlib.show(name, statistics.median(values), "ms")


if __name__ == "__main__":
    main()
