#!/usr/bin/env python3
"""How long a Dockerfile takes to build, and an edit of its last file to answer, beside buildah with overlayfs and cached layers.

    tests/bench/dockerfile_bench.py BUILD [--runs N]

Prints `name value unit` lines of medians. Both have the base image already. Instead of downloading packages, a step copies and compiles Python's library.
It also counts the commands that run again after an edit behind COPY --from, and fails if Skep repeats one that buildah keeps.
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
# As with cargo-chef, a stage derives the dependencies from the code. Each command leaves its time in a file.
STAGED = """FROM base AS plan
COPY main.py /
RUN grep ^# /main.py >/needs && date +%s%N >/plan.ran

FROM base AS dependencies
COPY --from=plan /needs /needs
RUN cp -r /usr/lib/python3.11 /packages && python3 -m compileall -q -f /packages && date +%s%N >/packages/install.ran

FROM base
COPY --from=dependencies /packages /opt/packages
RUN date +%s%N >/opt/check.ran
COPY --from=plan /main.py /plan.ran /opt/
WORKDIR /opt
"""
STAGED_CODE = "# needs {run}\nimport glob\nprint(*(name + ':' + open(name).read() for name in glob.glob('**/*.ran', recursive=True)))  # {version}\n"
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


def measure_staged(folder: pathlib.Path, run: int, build: Callable[[], object], ask: Callable[[], str]) -> tuple[float, set[str]]:
    """Returns the seconds from the edit to the answer, and the commands that ran again."""
    write_files(folder, {"Dockerfile": STAGED, "main.py": STAGED_CODE.format(run=run, version="old")})
    build()
    answers = [ask()]
    write_files(folder, {"main.py": STAGED_CODE.format(run=run, version="new")})
    edit = seconds(build) + seconds(lambda: answers.append(ask()))
    repeated = {word.partition(":")[0] for word in set(answers[1].split()) - set(answers[0].split())}
    if "plan.ran" not in repeated:
        sys.exit(f"the edit was lost: {answers}")
    return edit, repeated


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
        repeated: dict[str, set[str]] = {tool: set() for tool in tools}
        for run in range(options.runs):
            for tool, (build, ask) in tools.items():
                for case, value in measure(folder, run, build, ask).items():
                    times[f"{case}_{tool}_ms"].append(value * 1000)
                edit, commands = measure_staged(folder, run, build, ask)
                times[f"staged_edit_to_answer_{tool}_ms"].append(edit * 1000)
                repeated[tool] |= commands
        for name, values in sorted(times.items()):
            benchlib.show(name, statistics.median(values), "ms")
        for tool, commands in repeated.items():
            benchlib.show(f"staged_edit_repeats_{tool}", len(commands), "commands")
        if needless := repeated["skep"] - repeated.get("buildah", {"plan.ran"}):
            sys.exit(f"Skep ran these commands again, which buildah keeps: {sorted(needless)}")


if __name__ == "__main__":
    main()
