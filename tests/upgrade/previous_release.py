"""Builds the programs of the previous release from the git history, in build/previous.

A later run reuses the build, or continues it after an interruption. To build ahead of the test:

    deploy/install-deps.sh --previous
    python3 tests/upgrade/previous_release.py
"""

import os
import shutil
import subprocess
from pathlib import Path

COMMIT = "ee1da187a383ef68f461ed8ccf018365dcab3936"

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "build/previous" / COMMIT[:8]
BUILD = SOURCE / "build"
PROGRAMS = str(BUILD / "bin")
TARGETS = ("skep", "skep-scheduler", "skep-web", "agent/all")
# -gtoggle omits the debug information. With -w, a newer compiler's warnings do not stop the build.
OPTIONS = ("-GNinja", "-DCMAKE_BUILD_TYPE=Release", "-DCMAKE_C_COMPILER=gcc",
           "-DCMAKE_C_FLAGS=-gtoggle -w")


def run(*command: str | Path, advice: str = "", data: bytes = b"") -> bytes:
    done = subprocess.run(command, cwd=ROOT, input=data, capture_output=True, check=False)
    if done.returncode != 0:
        output = (done.stdout + done.stderr)[-4000:].decode(errors="replace")
        raise SystemExit(f"{output}Cannot build the previous release, {COMMIT[:8]}. {advice}")
    return done.stdout


def extract() -> None:
    """Replaces the trees of other commits. SOURCE appears only when it is complete."""
    archive = run("git", "archive", COMMIT,
                  advice="This needs the git history. In a shallow clone, run "
                         "`git fetch --unshallow`.")
    shutil.rmtree(SOURCE.parent, ignore_errors=True)
    partial = SOURCE.with_suffix(".partial")
    partial.mkdir(parents=True)
    run("tar", "--extract", "--touch", "--directory", partial, data=archive)
    partial.rename(SOURCE)


def build() -> None:
    if not SOURCE.exists():
        extract()
    if not (BUILD / "build.ninja").exists():
        run("cmake", "--fresh", "-S", SOURCE, "-B", BUILD, *OPTIONS,
            advice="`deploy/install-deps.sh --previous` installs its libraries.")
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or str(len(os.sched_getaffinity(0)))
    run("cmake", "--build", BUILD, "--parallel", jobs, "--target", *TARGETS)


if __name__ == "__main__":
    build()
