"""Configures and builds a CMake preset, and runs some of its tests with ctest."""

import contextlib
import functools
import json
import math
import os
import pathlib
import re
import subprocess
import sys
import xml.etree.ElementTree
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

import machine
import skips
from tiers import Test

NOISE = re.compile(r"^ *Start +\d+: |^Label Time Summary|sec\*proc|^Test project |^$")
VERDICT = re.compile(r"^ *\d+/\d+ +Test +#\d+: (?P<name>\S+) \.* *(?P<verdict>\S.*?) +(?P<seconds>[\d.]+) sec$")

# Failures of a whole run of ctest, for which any of its tests may be to blame.
LEFT_BEHIND = "processes, files or mounts left behind"
CTEST_FAILED = "ctest"


@dataclass
class Results:
    passed: dict[str, int] = field(default_factory=dict)  # seconds, by test
    failed: dict[str, str] = field(default_factory=dict)  # output, by test or check
    skipped: list[str] = field(default_factory=list)  # TEST:CASE

    def add_skips(self, cases: Sequence[str], allowed: Sequence[Sequence[str]]) -> None:
        for skip in dict.fromkeys(cases):
            if skips.is_allowed(skip, allowed):
                self.skipped.append(skip)
            else:
                self.failed[f"{skip} (skipped, and no reason in tests/skips.txt holds here)"] = ""

    def is_clean_pass(self, name: str) -> bool:
        """Whether the test passed, and cannot be the cause of a forbidden skip or of a failure of the whole run."""
        if name not in self.passed or LEFT_BEHIND in self.failed or CTEST_FAILED in self.failed:
            return False
        return not any(failure.startswith(f"{name}:") for failure in self.failed)


@functools.cache
def configure(preset: str) -> None:
    subprocess.run(["cmake", "--preset", preset, "--log-level=WARNING"], stdout=subprocess.DEVNULL, check=True)


@functools.cache
def tests_of(preset: str) -> list[Test]:
    configure(preset)
    listing = subprocess.run(["ctest", "--test-dir", f"build/{preset}", "--show-only=json-v1"], capture_output=True, text=True, check=True)
    tests = []
    for row in json.loads(listing.stdout)["tests"]:
        properties = {each["name"]: each["value"] for each in row.get("properties", [])}
        tests.append(Test(row["name"], tuple(properties.get("LABELS", ())), int(properties.get("TIMEOUT", 0)), int(properties.get("PROCESSORS", 1))))
    return tests


def build(preset: str, targets: Sequence[str] | None, tests: Sequence[Test]) -> bool:
    """Builds the targets and the programs of the tests; with targets None, the whole preset."""
    configure(preset)
    command = ["cmake", "--build", "--preset", preset]
    if targets is not None:
        listing = subprocess.run(["ninja", "-C", f"build/{preset}", "-t", "targets", "all"], stdout=subprocess.PIPE, text=True, check=True)
        known = {line.partition(":")[0] for line in listing.stdout.splitlines()}
        command += ["--target", *targets, *(test.name for test in tests if test.name in known)]
    log = pathlib.Path(f"build/{preset}/ccache.log").absolute()
    log.unlink(missing_ok=True)
    environment = {**os.environ, "CCACHE_STATSLOG": str(log)}
    built = subprocess.run([*command, "--", "--quiet"], env=environment, check=False).returncode == 0
    if log.exists():
        stats = subprocess.run(["ccache", "--show-log-stats"], env=environment, stdout=subprocess.PIPE, text=True, check=False).stdout
        if hits := re.search(r"Hits: *(\d+) */ *(\d+)", stats):
            print(f"ccache had {hits[1]} of {hits[2]} compilations")
    return built


@contextlib.contextmanager
def building_ahead(preset: str) -> Iterator[None]:
    """Builds the preset with the CPU time that the block leaves idle. A later build() does the rest, and reports the errors."""
    configure(preset)
    command = ["chrt", "--idle", "0", "ninja", "-j2", "-C", f"build/{preset}"]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as ninja:
        try:
            yield
        finally:
            ninja.terminate()


def launcher(preset: str) -> list[str]:
    """gcc 12's thread sanitizer does not know the address layout of kernels that randomize more than 28 bits."""
    if preset == "tsan" and int(pathlib.Path("/proc/sys/vm/mmap_rnd_bits").read_text(encoding="ascii")) > 28:
        return ["setarch", "--addr-no-randomize"]
    return []


def outputs(log: str) -> dict[str, str]:
    """What each test wrote, from ctest's LastTest.log."""
    parts = re.split(r"^\d+/\d+ Test: (.*)$", log, flags=re.M)
    return dict(zip(parts[1::2], parts[2::2]))


def read_results(log: str, report: xml.etree.ElementTree.Element, allowed_skips: Sequence[Sequence[str]]) -> Results:
    results = Results()
    written = outputs(log)
    for case in report.iter("testcase"):
        name = case.attrib["name"]
        if case.get("status") == "run":
            results.passed[name] = math.ceil(float(case.attrib["time"]))
        elif case.get("status") == "fail":
            results.failed[name] = written.get(name, "")
    results.add_skips(skips.skipped_cases(log.splitlines()) + skips.skipped_tests(report), allowed_skips)
    return results


class RunningLog:
    """ctest's log under its temporary name. ctest writes a test's output there before it prints the verdict."""

    def __init__(self, directory: pathlib.Path) -> None:
        self.directory = directory
        self.offset = 0
        self.unread = ""
        for stale in directory.glob("LastTest.log*"):
            stale.unlink()

    def take(self, name: str) -> str | None:
        """The part of the log for the next test that has ended. None if ctest has ended too, and has renamed the log."""
        for path in self.directory.glob("LastTest.log.tmp*"):
            with contextlib.suppress(FileNotFoundError), path.open("rb") as file:
                file.seek(self.offset)
                self.unread += file.read().decode(errors="replace")
                self.offset = file.tell()
        part = re.search(rf"^\d+/\d+ Test: {re.escape(name)}$.*?<end of output>$", self.unread, flags=re.M | re.S)
        if not part:
            return None
        self.unread = self.unread[part.end():]
        return part[0]


def read_verdict(line: str, log: RunningLog, allowed_skips: Sequence[Sequence[str]]) -> Results | None:
    """The result of one test, if this line of ctest announces it."""
    match = VERDICT.match(line)
    if not match:
        return None
    name = match["name"]
    written = log.take(name)
    if written is None or match["verdict"].startswith(("***Skipped", "***Not Run")):
        return None
    if match["verdict"] != "Passed":
        return Results(failed={name: written})
    results = Results(passed={name: math.ceil(float(match["seconds"]))})
    results.add_skips(skips.skipped_cases(written.splitlines()), allowed_skips)
    return results


def run_tests(preset: str, tests: Sequence[Test], seconds: Mapping[str, int], on_verdict: Callable[[Results], None]) -> Results:
    """A skip that tests/skips.txt does not allow is a failure, and so is anything that the tests leave behind.
    seconds: the known durations, by test. on_verdict gets each test's result as the test ends; the returned results overrule those."""
    directory = pathlib.Path(f"build/{preset}/Testing").absolute()
    (directory / "Temporary").mkdir(parents=True, exist_ok=True)
    # ctest starts the longest tests first, by this file.
    known = "".join(f"{test.name} 1 {test.cost(seconds.get(test.name))}\n" for test in tests)
    (directory / "Temporary/CTestCostData.txt").write_text(known + "---\n", encoding="utf-8")
    running_log = RunningLog(directory / "Temporary")
    allowed_skips = skips.read_allowed("tests/skips.txt")
    report = directory / "junit.xml"
    report.unlink(missing_ok=True)
    container = [sys.executable, "tests/runner/contained.py"] if machine.has_proc() else []
    command = [*container, *launcher(preset), "ctest", "--preset", preset, "--output-junit", str(report),
               "-R", "^(" + "|".join(test.name for test in tests) + ")$"]
    left_behind = False
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace") as ctest:
        try:
            for line in ctest.stdout or ():
                left_behind |= line.startswith("contained: left behind")
                if verdict := read_verdict(line, running_log, allowed_skips):
                    on_verdict(verdict)
                if not NOISE.search(line):
                    print(line, end="")
        except KeyboardInterrupt:
            print("\nStopping the tests and removing what they started.")
            ctest.communicate()
            raise
    if not report.exists():
        return Results(failed={CTEST_FAILED: ""})
    log = (directory / "Temporary/LastTest.log").read_text(encoding="utf-8", errors="replace")
    results = read_results(log, xml.etree.ElementTree.parse(report).getroot(), allowed_skips)
    if left_behind:
        results.failed[LEFT_BEHIND] = ""
    elif ctest.returncode != 0 and not results.failed:
        results.failed[CTEST_FAILED] = ""
    return results
