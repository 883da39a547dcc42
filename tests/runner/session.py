"""One run of tests/run.sh: its steps with their times, and the count of what passed, failed and was skipped."""

import contextlib
import os
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence

import machine
import presets
import tiers
from tiers import Test, Tier

SLOWEST_SHOWN = 10

# A failure that may be a fault of the product is never retried: a sanitizer's report, a failed CHECK, or a theme that looks for lost work.
PRODUCT_FAULT = re.compile(r"Sanitizer|runtime error:|: check failed: |event=fatal")
LOST_WORK_THEMES = {"e2e_backup", "e2e_disaster", "e2e_durable", "e2e_failover", "e2e_formats", "e2e_hold", "e2e_payloads", "e2e_upgrade"}


def may_retry(test: Test, output: str) -> bool:
    return "e2e" in test.labels and test.name not in LOST_WORK_THEMES and not PRODUCT_FAULT.search(output)


class Session:
    def __init__(self, all_tiers: Mapping[str, Tier], retries: bool, only: str | None) -> None:
        """retries: as in CI, a failed end-to-end theme runs once more, alone. only: a pattern; other tests and all commands are left out."""
        self.tiers = all_tiers
        self.retries = retries
        self.only = only
        self.measured: dict[tuple[str, str], int] = {}  # seconds, by preset and test
        self.times: list[tuple[str, float]] = []
        self.passed = 0
        self.failed: list[str] = []
        self.skipped: list[str] = []
        self.flaky: list[str] = []

    def step(self, name: str, action: Callable[[], bool]) -> bool:
        print(f"\n=== {name}")
        start = time.monotonic()
        try:
            good = action()
        except subprocess.CalledProcessError as error:
            print(f"{shlex.join(error.cmd)}: exit status {error.returncode}\n{error.stderr or ''}", end="")
            good = False
        self.times.append((name, time.monotonic() - start))
        print(f"=== {name}: {'passed in' if good else 'FAILED after'} {self.times[-1][1]:.0f} s")
        return good

    def prepare(self, name: str, action: Callable[[], bool]) -> bool:
        """A step that is no test: it counts only when it fails."""
        good = self.step(name, action)
        if not good:
            self.failed.append(name)
        return good

    def install(self, options: Sequence[str]) -> bool:
        return self.prepare("install packages", lambda: subprocess.run(["deploy/install-deps.sh", *options], check=False).returncode == 0)

    def command(self, name: str, line: str) -> None:
        self.passed += self.prepare(name, lambda: subprocess.run(shlex.split(line), check=False).returncode == 0)

    def selected(self, tier: Tier, preset: str) -> list[Test]:
        tests = tiers.members(self.tiers, tier, preset, presets.tests_of(preset))
        return [test for test in tests if self.only is None or test.matches(self.only)]

    def test(self, preset: str, tests: Sequence[Test]) -> bool:
        results = presets.run_tests(preset, tests)
        for test in tests:
            if self.retries and test.name in results.failed and may_retry(test, results.failed[test.name]):
                print(f"{test.name} failed; it runs once more, alone")
                again = presets.run_tests(preset, [test])
                if again.passed and not again.failed:
                    del results.failed[test.name]
                    self.flaky.append(f"{test.name} ({preset})")
                    self.passed += 1
        self.passed += len(results.passed)
        self.failed += [f"{name} ({preset})" for name in results.failed]
        self.skipped += [f"{name} ({preset})" for name in results.skipped]
        self.measured.update({(preset, name): seconds for name, seconds in results.passed.items()})
        return not results.failed

    def prepare_preset(self, tier: Tier, preset: str) -> list[Test]:
        """Builds, runs the tier's commands, and returns the tests that can run."""
        commands = tier.commands if preset == "release" and self.only is None else {}
        tests: list[Test] = []

        def build() -> bool:
            tests.extend(self.selected(tier, preset))
            if not tests and preset in tier.patterns and self.only is None:
                print(f"the tier {tier.name} selects no test in the preset {preset}")
                return False
            return not (tests or commands) or presets.build(preset, tier.build.get(preset), tests)

        if not self.prepare(f"{tier.name}: build {preset}", build):
            return []
        for name, line in commands.items():
            self.command(f"{tier.name}: {name}", line)
        return tests

    def runnable(self, preset: str, tests: Sequence[Test]) -> list[Test]:
        """The summary names the others. CI leaves out nothing."""
        obstacles = {test: None if self.retries else machine.obstacle(preset, test) for test in tests}
        self.skipped += [f"{test.name} ({preset}): {obstacle}" for test, obstacle in obstacles.items() if obstacle]
        return [test for test in tests if not obstacles[test]]

    def run_preset(self, together: Sequence[Tier], preset: str) -> None:
        tests = self.runnable(preset, [test for tier in together for test in self.prepare_preset(tier, preset)])
        asan_follows = preset == "release" and self.only is None and any("asan" in tier.patterns for tier in together)

        def run() -> bool:
            with presets.building_ahead("asan") if asan_follows else contextlib.nullcontext():
                return self.test(preset, tests)

        if tests:
            self.step(f"{' and '.join(tier.name for tier in together)}: test {preset}", run)

    def run_tiers(self, together: Sequence[Tier]) -> bool:
        """The tiers share one run of ctest in each preset, so the waits of one overlap the work of another. A step that fails does not stop the others.
        Returns whether all of them passed."""
        failed_before = len(self.failed)
        for preset in tiers.PRESETS:
            self.run_preset([tier for tier in together if preset in tier.patterns or (preset == "release" and tier.commands)], preset)
        return len(self.failed) == failed_before

    def finish(self) -> int:
        """Prints the summary, and returns the exit status."""
        if not self.passed and not self.failed:
            self.failed.append("no test ran")
        if self.measured:
            print("\nThe slowest tests, in seconds:")
            for (preset, name), seconds in sorted(self.measured.items(), key=lambda row: -row[1])[:SLOWEST_SHOWN]:
                print(f"{seconds:6}  {name} ({preset})")
        print("\nSteps, in seconds:")
        for name, took in [*self.times, ("total", sum(took for _, took in self.times))]:
            print(f"{took:6.0f}  {name}")
        print()
        for word, names in (("SKIPPED", self.skipped), ("FLAKY", self.flaky), ("FAILED", self.failed)):
            for name in names:
                print(f"{word}: {name}")
        if self.failed and "SKEP_NEW_SEED" in os.environ:
            print(f"To repeat the random inputs, set SKEP_NEW_SEED={os.environ['SKEP_NEW_SEED']}")
        print(f"{self.passed} passed, {len(self.failed)} failed, {len(self.skipped)} skipped")
        return 1 if self.failed else 0
