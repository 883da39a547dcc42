"""Finds skipped tests, and decides whether this machine may skip them.

ctest's log has the skipped cases: cmocka's skip(), Python's unittest, lines that start with "SKIP". ctest's JUnit report has the tests that
ctest itself counts as skipped or disabled. tests/skips.txt says which may be skipped, where, and why.
"""

import fnmatch
import functools
import re
import subprocess
import sys
from collections.abc import Iterable, Sequence
from xml.etree.ElementTree import Element

TEST = re.compile(r"^\d+/\d+ Test: (.*)$")
CASES = [
    re.compile(r"^\[  SKIPPED \] ([A-Za-z_]\w*)$"),
    re.compile(r"^(\w+) \([\w.]+\)(?:.*)? \.\.\. skipped "),
    re.compile(r"^SKIP:? +([^ :]+)"),
]
UNNAMED = re.compile(r"\(.*\bskipped=\d+\)$")


def skipped_cases(log: Iterable[str]) -> list[str]:
    """The skipped cases as "test:case", in order, once each."""
    found: dict[str, None] = {}
    named = set()
    test = "?"
    for line in log:
        line = line.rstrip("\n")
        start = TEST.match(line)
        if start:
            test = start.group(1)
            continue
        for pattern in CASES:
            case = pattern.match(line)
            if case:
                found[f"{test}:{case.group(1)}"] = None
                named.add(test)
        if UNNAMED.search(line) and test not in named:
            found[f"{test}:*"] = None
    return list(found)


def skipped_tests(report: Element) -> list[str]:
    """The tests that ctest did not run or that said so by their exit status, as "test:*"."""
    return [f"{case.get('name')}:*" for case in report.iter("testcase") if case.get("status") in ("notrun", "disabled")]


def read_allowed(path: str) -> list[list[str]]:
    rows = []
    with open(path, encoding="utf-8") as f:
        for number, line in enumerate(f, 1):
            if not line.strip() or line.startswith("#"):
                continue
            fields = [field.strip() for field in line.split(" | ")]
            if len(fields) != 3 or not all(fields):
                sys.exit(f"{path}:{number}: not of the form TEST:CASE | COMMAND | REASON")
            rows.append(fields)
    return rows


@functools.cache
def machine_lacks(command: str) -> bool:
    return subprocess.run(["bash", "-c", command], stdin=subprocess.DEVNULL, capture_output=True, check=False).returncode == 0


def is_allowed(case: str, allowed: Sequence[Sequence[str]]) -> bool:
    return any(fnmatch.fnmatchcase(case, pattern) and machine_lacks(command) for pattern, command, _ in allowed)
