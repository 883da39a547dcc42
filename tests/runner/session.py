"""One run of tests/run.sh: its steps with their times, and the count of what passed, failed and was skipped."""

import contextlib
import math
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence

import machine
import presets
import skips
import tiers
import tree
from record import Outcome, Record
from tiers import Selection, Test, Tier

SLOWEST_SHOWN = 10

# A failure that may be a fault of the product is never retried: a sanitizer's report, a failed CHECK, or a theme that looks for lost work.
PRODUCT_FAULT = re.compile(r"Sanitizer|runtime error:|: check failed: |event=fatal")
LOST_WORK_THEMES = {"e2e_backup", "e2e_disaster", "e2e_durable", "e2e_failover", "e2e_formats", "e2e_hold", "e2e_payloads", "e2e_upgrade"}


def may_retry(test: Test, output: str) -> bool:
    return "e2e" in test.labels and test.name not in LOST_WORK_THEMES and not PRODUCT_FAULT.search(output)


def full_name(preset: str, name: str) -> str:
    return f"{name} ({preset})"


class Session:
    def __init__(self, all_tiers: Mapping[str, Tier], record: Record, retries: bool, selection: Selection) -> None:
        """retries: as in CI, a failed end-to-end theme runs once more, alone."""
        self.tiers = all_tiers
        self.record = record
        self.retries = retries
        self.selection = selection
        self.measured: dict[tuple[str, str], int] = {}  # seconds, by preset and test
        self.times: list[tuple[str, float]] = []
        self.required: set[str] = set()  # the tests and commands of this run, and the steps that failed
        self.parts: dict[str, set[str]] = {}  # what each part of the tier platforms added to required
        self.passed = 0
        self.passed_earlier = 0  # included in passed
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
            self.required.add(name)
        return good

    def install(self, options: Sequence[str], name: str = "install packages") -> bool:
        return self.prepare(name, lambda: subprocess.run(["deploy/install-deps.sh", *options], check=False).returncode == 0)

    def reuse_pass(self, name: str, preset: str = "") -> bool:
        """Counts the pass of an earlier run, if it still holds. name: a command, or a test of the preset."""
        if preset:
            name = full_name(preset, name)
        self.required.add(name)
        outcome = self.record.find_pass(name)
        if outcome is None:
            return False
        has_other_commit = not preset and outcome.committed_tree != tree.committed_tree()
        # The machine may have got what a skipped case needs.
        allowed = skips.read_allowed("tests/skips.txt")
        may_skip = all(skips.is_allowed(skip, allowed) for skip in outcome.skips)
        if has_other_commit or not may_skip:
            self.record.withdraw(name)
            return False
        self.passed += 1
        self.passed_earlier += 1
        self.skipped += [full_name(preset, skip) for skip in outcome.skips]
        return True

    def command(self, name: str, line: str) -> None:
        committed_tree = tree.committed_tree()
        good = self.prepare(name, lambda: subprocess.run(shlex.split(line), check=False).returncode == 0)
        self.record.add({name: Outcome(good, seconds=math.ceil(self.times[-1][1]), committed_tree=committed_tree)})
        self.passed += good

    def record_results(self, preset: str, results: presets.Results, unchecked: bool) -> None:
        outcomes = {full_name(preset, name): Outcome(passed=False) for name in results.failed}
        for name, seconds in results.passed.items():
            if results.is_clean_pass(name):
                skipped = [skip for skip in results.skipped if skip.startswith(f"{name}:")]
                outcomes[full_name(preset, name)] = Outcome(True, seconds, skipped, unchecked=unchecked)
            else:
                self.record.withdraw(full_name(preset, name))
        self.record.add(outcomes)

    def run_ctest(self, preset: str, tests: Sequence[Test]) -> presets.Results:
        known = self.record.seconds
        seconds = {test.name: known[name] for test in tests if (name := full_name(preset, test.name)) in known}
        brief = {test.name for test in tests if {"unit", "fuzz"} & set(test.labels)}

        def on_verdict(result: presets.Results) -> None:
            """Looking for edits takes longer than most unit tests, so their passes are recorded together, when ctest ends."""
            if result.failed or not brief.issuperset(result.passed):
                self.record_results(preset, result, unchecked=True)

        results = presets.run_tests(preset, tests, seconds, on_verdict)
        self.record_results(preset, results, unchecked=False)
        return results

    def test(self, preset: str, tests: Sequence[Test]) -> bool:
        results = self.run_ctest(preset, tests)
        for test in tests:
            if self.retries and test.name in results.failed and may_retry(test, results.failed[test.name]):
                print(f"{test.name} failed; it runs once more, alone")
                again = self.run_ctest(preset, [test])
                if again.passed and not again.failed:
                    del results.failed[test.name]
                    self.flaky.append(full_name(preset, test.name))
                    self.passed += 1
        self.passed += len(results.passed)
        self.failed += [full_name(preset, name) for name in results.failed]
        self.skipped += [full_name(preset, name) for name in results.skipped]
        self.measured.update({(preset, name): seconds for name, seconds in results.passed.items()})
        return not results.failed

    def prepare_preset(self, tier: Tier, preset: str) -> list[Test]:
        """Builds, runs the tier's commands, and returns the tests that can run. Leaves out what has passed on this tree."""
        commands = {}
        if preset == "release":
            named = {f"{tier.name}: {name}": line for name, line in tier.commands.items()}
            commands = {name: line for name, line in named.items() if self.selection.has_command(name) and not self.reuse_pass(name)}
        tests: list[Test] = []

        def build() -> bool:
            selected = tiers.members(self.tiers, tier, preset, presets.tests_of(preset))
            if not selected and preset in tier.patterns and not self.selection.patterns:
                print(f"the tier {tier.name} selects no test in the preset {preset}")
                return False
            selected = list(filter(self.selection.has_test, selected))
            tests.extend(test for test in selected if not self.reuse_pass(test.name, preset))
            if len(tests) < len(selected):
                print(f"{len(selected) - len(tests)} of {len(selected)} tests passed in an earlier run")
            return not (tests or commands) or presets.build(preset, tier.build.get(preset), tests)

        if not self.prepare(f"{tier.name}: build {preset}", build):
            return []
        for name, line in commands.items():
            self.command(name, line)
        return tests

    def runnable(self, preset: str, tests: Sequence[Test]) -> list[Test]:
        """The summary names the others. CI leaves out nothing."""
        obstacles = {test: None if self.retries else machine.obstacle(preset, test) for test in tests}
        self.skipped += [f"{test.name} ({preset}): {obstacle}" for test, obstacle in obstacles.items() if obstacle]
        return [test for test in tests if not obstacles[test]]

    def run_preset(self, tier: Tier, preset: str) -> None:
        tests = self.runnable(preset, self.prepare_preset(tier, preset))
        asan_follows = preset == "release" and not self.selection.patterns and "asan" in tier.patterns

        def run() -> bool:
            with presets.building_ahead("asan") if asan_follows else contextlib.nullcontext():
                return self.test(preset, tests)

        if tests:
            self.step(f"{tier.name}: test {preset}", run)

    def run_tier(self, tier: Tier) -> None:
        """A step that fails does not stop the others."""
        for preset in tiers.PRESETS:
            if preset in tier.patterns or (preset == "release" and tier.commands):
                self.run_preset(tier, preset)

    def run_part(self, part: Tier) -> None:
        """Each part installs its own packages, so that one that cannot get them stops no other."""
        before = set(self.required)
        if self.install(part.install, f"{part.name}: install packages"):
            self.run_tier(part)
        self.parts[part.name] = self.required - before

    def recorded_passes(self) -> dict[str, Outcome]:
        """Of the tests and commands of this run."""
        outcomes = {name: self.record.find_pass(name) for name in self.required}
        return {name: outcome for name, outcome in outcomes.items() if outcome}

    def flaky_names(self) -> list[str]:
        """Includes the leftovers of an earlier run that this run did not see."""
        names = set(self.flaky)
        names.update(name for name, outcome in self.recorded_passes().items() if outcome.flaky)
        leftovers = (full_name(preset, presets.LEFT_BEHIND) for preset in tiers.PRESETS)
        names.update(name for name in leftovers if self.record.find(name) and name not in self.failed)
        return sorted(names)

    def state_of_the_tree(self) -> str:
        if paths := self.record.tree.edited_files():
            return f"{paths[0]} changed during the run, so not all results hold for this tree"
        shard = f", in shard {self.selection.shard}/{self.selection.shards}" if self.selection.shards > 1 else ""
        return f"{len(self.recorded_passes())} of {len(self.required)} passed on this tree{shard}"

    def print_times(self) -> None:
        if self.measured:
            print("\nThe slowest tests, in seconds:")
            for (preset, name), seconds in sorted(self.measured.items(), key=lambda row: -row[1])[:SLOWEST_SHOWN]:
                print(f"{seconds:6}  {name} ({preset})")
        print("\nSteps, in seconds:")
        for name, took in [*self.times, ("total", sum(took for _, took in self.times))]:
            print(f"{took:6.0f}  {name}")
        print()

    def finish_search(self, seed: str) -> int:
        """Prints the findings. The exit status says only whether the search could run."""
        if not self.passed and not self.failed:
            self.failed.append("no test ran")
        self.print_times()
        found = [name for name in self.failed if name in self.required and self.record.find(name)]
        for name in self.failed:
            print(f"{'FOUND' if name in found else 'FAILED'}: {name}")
        print(f"{len(found)} found, which is no verdict on this tree. To repeat the seeds, set SKEP_NEW_SEED={seed}")
        return 0 if found == self.failed else 1

    def finish(self) -> int:
        """Prints the summary, and returns the exit status."""
        if not self.passed and not self.failed:
            self.failed.append("no test ran")
        self.print_times()
        for word, names in (("SKIPPED", self.skipped), ("FLAKY", self.flaky_names()), ("FAILED", self.failed)):
            for name in names:
                print(f"{word}: {name}")
        if unchecked := sum(outcome.unchecked for outcome in self.recorded_passes().values()):
            print(f"An interruption kept {unchecked} of the passed tests from the check for leftovers.")
        if self.passed_earlier:
            print(f"An earlier run gave {self.passed_earlier} of the passes. To run everything again, add --again.")
        for part, names in self.parts.items():
            if names:
                print(f"{part}: {len(names & self.recorded_passes().keys())} of {len(names)} passed")
        print(f"{self.passed} passed, {len(self.failed)} failed, {len(self.skipped)} skipped")
        print(self.state_of_the_tree())
        return 1 if self.failed else 0
