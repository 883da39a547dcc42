"""Builds the programs of the previous release from the git history, in build/previous.

A later run reuses the build, or continues it after an interruption. To build ahead of the test:

    deploy/install-deps.sh --previous
    python3 tests/upgrade/previous_release.py
"""

import os
import shutil
import subprocess
from pathlib import Path

COMMIT = "61a24791c3f3267c5ddd0fcbe6cea64fa04ee479"  # release 0.3.0

ROOT = Path(__file__).resolve().parents[2]
SOURCE = ROOT / "build/previous" / COMMIT[:8]
# With the release's own preset and directory, ccache has what a checkout of that commit compiled.
BUILD = SOURCE / "build/release"
PROGRAMS = str(BUILD / "bin")
TARGETS = ("skep", "skep-scheduler", "skep-web", "agent/all", "cli/all")


def run(*command: str | Path, advice: str = "", data: bytes = b"") -> bytes:
    done = subprocess.run(command, cwd=ROOT, input=data, capture_output=True, check=False)
    if done.returncode != 0:
        output = (done.stdout + done.stderr)[-4000:].decode(errors="replace")
        raise SystemExit(f"{output}Cannot build the previous release, {COMMIT[:8]}. {advice}")
    return done.stdout


def unpack(commit: str, directory: Path, *paths: str) -> None:
    """Writes these paths of the commit, or all its files, into the directory."""
    archive = run("git", "archive", commit, *paths,
                  advice="This needs the git history. In a shallow clone, run "
                         "`git fetch --unshallow`.")
    run("tar", "--extract", "--touch", "--directory", directory, data=archive)


def extract() -> None:
    """Replaces the trees of other commits. SOURCE appears only when it is complete."""
    shutil.rmtree(SOURCE.parent, ignore_errors=True)
    partial = SOURCE.with_suffix(".partial")
    partial.mkdir(parents=True)
    unpack(COMMIT, partial)
    partial.rename(SOURCE)


def build() -> None:
    if not SOURCE.exists():
        extract()
    if not (BUILD / "build.ninja").exists():
        run("cmake", "--fresh", "-S", SOURCE, "--preset", "release",
            advice="`deploy/install-deps.sh --previous` installs its libraries.")
    jobs = os.environ.get("CMAKE_BUILD_PARALLEL_LEVEL") or str(len(os.sched_getaffinity(0)))
    run("cmake", "--build", BUILD, "--parallel", jobs, "--target", *TARGETS)


if __name__ == "__main__":
    build()
