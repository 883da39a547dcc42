"""What a CI run takes from the source tree: its seed from the content, and its heavy suite from the recent changes."""

import hashlib
import os
import pathlib
import subprocess
from collections.abc import Iterable, Mapping

from tiers import Tier, suite_of

RECENT_COMMITS = 20  # A fresh clone does not say where the submitted work begins.

Files = Mapping[str, str]  # the digest of each file, by path


def read() -> Files:
    """All files but the manual, so that editing a page changes no seed."""
    paths = subprocess.run(["tests/lint/files.sh", "all"], stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
    return {path: hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest() for path in paths if not path.endswith(".md")}


def seed(files: Files) -> int:
    lines = (f"{path} {files[path]}\n" for path in sorted(files))
    return int(hashlib.sha256("".join(lines).encode()).hexdigest()[:8], 16)


def changed_paths() -> list[str]:
    """The files that differ from the commit SKEP_BASE, or that the recent commits changed. Empty where git has no such history."""
    base = os.environ.get("SKEP_BASE")
    command = ["git", "diff", "--name-only", "--no-renames", base or f"HEAD~{RECENT_COMMITS}", "--"]
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.splitlines()
    except (FileNotFoundError, subprocess.CalledProcessError) as error:
        if base:
            raise SystemExit(f"tests/run.sh: git cannot compare the tree with SKEP_BASE={base}") from error
        return []


def choose_suite(tiers: Mapping[str, Tier], files: Files, paths: Iterable[str]) -> tuple[Tier, list[Tier]]:
    """The heavy suite of a CI run, and the suites of all changed paths. The seed decides between several."""
    suites = [tier for tier in tiers.values() if tier.directories]
    owners = [suite_of(tiers, path) for path in paths]
    changed = [suite for suite in suites if suite in owners]
    candidates = changed or suites
    return candidates[seed(files) % len(candidates)], changed
