"""What follows from the content of the source tree alone: the seed of a CI run, and its heavy suite."""

import hashlib
import pathlib
import subprocess
from collections.abc import Mapping, Sequence

from tiers import Tier

PASSED = "tests/passed.txt"
PASSED_HEAD = "# SUITE DIGEST: the content of each heavy suite's paths when it last passed. `tests/run.sh --full SUITE` writes its line.\n"
RECORDS = (PASSED, "tests/costs.txt")

Files = Mapping[str, str]  # the digest of each file, by path


def read() -> Files:
    """All files but the manual and the records of earlier runs: to edit those changes no seed."""
    paths = subprocess.run(["tests/lint/files.sh", "all"], stdout=subprocess.PIPE, text=True, check=True).stdout.splitlines()
    return {path: hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest() for path in paths if not path.endswith(".md") and path not in RECORDS}


def digest(files: Files, prefixes: Sequence[str] = ("",)) -> str:
    lines = (f"{path} {files[path]}\n" for path in sorted(files) if path.startswith(tuple(prefixes)))
    return hashlib.sha256("".join(lines).encode()).hexdigest()[:16]


def seed(files: Files) -> int:
    return int(digest(files)[:8], 16)


def read_passed() -> dict[str, str]:
    lines = pathlib.Path(PASSED).read_text(encoding="utf-8").splitlines()
    return {suite: content for suite, content in (line.split() for line in lines if line and not line.startswith("#"))}


def record_passed(suite: Tier, files: Files) -> None:
    passed = {**read_passed(), suite.name: digest(files, suite.paths)}
    pathlib.Path(PASSED).write_text(PASSED_HEAD + "".join(f"{name} {passed[name]}\n" for name in sorted(passed)), encoding="utf-8")


def choose_suite(tiers: Mapping[str, Tier], files: Files, passed: Mapping[str, str]) -> tuple[Tier, list[Tier]]:
    """The heavy suite of a CI run, and all suites whose paths changed since they last passed. The seed decides between several."""
    suites = [tier for tier in tiers.values() if tier.paths]
    changed = [suite for suite in suites if passed.get(suite.name) != digest(files, suite.paths)]
    candidates = changed or suites
    return candidates[seed(files) % len(candidates)], changed
