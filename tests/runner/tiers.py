"""The tiers of tests/tiers.toml: which tests each selects, and what they cost by tests/costs.txt."""

import fnmatch
import math
import pathlib
import tomllib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field

PRESETS = ("release", "asan", "tsan", "fuzz")
JOBS = 3  # as in CMakePresets.json
SHORT_TEST_S = 1  # what a unit test or a corpus counts for until it is measured
COSTS_HEAD = "# PRESET TEST SECONDS, on 2 cores with 3 tests at a time. `tests/run.sh --record-costs` writes this file from your last runs.\n"

Costs = dict[tuple[str, str], int]  # by preset and test


@dataclass(frozen=True)
class Test:
    name: str
    labels: tuple[str, ...] = ()
    jobs: int = 1  # how many of the JOBS it occupies

    def matches(self, pattern: str) -> bool:
        return set(pattern[1:].split("+")) <= set(self.labels) if pattern.startswith("@") else fnmatch.fnmatchcase(self.name, pattern)

    def is_short(self) -> bool:
        return "unit" in self.labels or "fuzz" in self.labels


@dataclass
class Tier:
    name: str
    about: str
    patterns: dict[str, list[str]]  # by preset
    budget_s: int = 0
    rest: bool = False
    paths: list[str] = field(default_factory=list)
    install: list[str] = field(default_factory=lambda: ["--dev"])
    build: list[str] | None = None
    commands: dict[str, str] = field(default_factory=dict)

    def selects(self, preset: str, test: Test) -> bool:
        patterns = self.patterns.get(preset, [])
        return any(test.matches(p) for p in patterns) and not any(test.matches(p[1:]) for p in patterns if p.startswith("!"))


def parse(text: str) -> dict[str, Tier]:
    tiers = {}
    for name, row in tomllib.loads(text).items():
        patterns = {preset: row.pop(preset) for preset in PRESETS if preset in row}
        try:
            tiers[name] = Tier(name=name, patterns=patterns, **row)
        except TypeError as error:
            raise SystemExit(f"tests/tiers.toml: [{name}]: {str(error).partition('() ')[2]}") from error
    return tiers


def load() -> dict[str, Tier]:
    return parse(pathlib.Path("tests/tiers.toml").read_text(encoding="utf-8"))


def tier_of(tiers: Mapping[str, Tier], preset: str, test: Test) -> Tier | None:
    return next((tier for tier in tiers.values() if tier.selects(preset, test)), None)


def members(tiers: Mapping[str, Tier], tier: Tier, preset: str, tests: Sequence[Test]) -> list[Test]:
    return [test for test in tests if tier_of(tiers, preset, test) is tier]


def read_costs(path: str) -> Costs:
    file = pathlib.Path(path)
    lines = file.read_text(encoding="utf-8").splitlines() if file.exists() else []
    rows = (line.split() for line in lines if line and not line.startswith("#"))
    return {(preset, test): int(seconds) for preset, test, seconds in rows}


def write_costs(path: str, costs: Costs) -> None:
    rows = "".join(f"{preset} {test} {seconds}\n" for (preset, test), seconds in sorted(costs.items()))
    pathlib.Path(path).write_text(COSTS_HEAD + rows, encoding="utf-8")


def estimate_s(preset: str, tests: Sequence[Test], costs: Costs) -> int:
    """The wall time of these tests when they share the jobs evenly; never less than the longest test."""
    seconds = [costs.get((preset, test.name), SHORT_TEST_S) for test in tests]
    shared = sum(each * test.jobs for each, test in zip(seconds, tests)) / JOBS
    return max([math.ceil(shared), *seconds])


def problems(tiers: Mapping[str, Tier], tests: Mapping[str, Sequence[Test]], costs: Costs) -> Iterator[str]:
    """What lint refuses. tests: the tests that each preset has."""
    placed = {test.name for preset in tests for test in tests[preset] if (tier := tier_of(tiers, preset, test)) and not tier.rest}
    for name in sorted({test.name for each in tests.values() for test in each} - placed):
        yield f"tests/tiers.toml: the test {name} has no tier"
    for tier in tiers.values():
        total = 0
        for preset, patterns in tier.patterns.items():
            for pattern in patterns:
                if not any(test.matches(pattern.lstrip("!")) for test in tests[preset]):
                    yield f"tests/tiers.toml: [{tier.name}]: {pattern} matches no test of the preset {preset}"
            selected = members(tiers, tier, preset, tests[preset])
            total += estimate_s(preset, selected, costs)
            for test in selected:
                if not tier.rest and not test.is_short() and (preset, test.name) not in costs:
                    yield (f"tests/costs.txt: {test.name} is not measured in the preset {preset}: "
                           f"run `tests/run.sh --full {tier.name} --only {test.name}`, then `tests/run.sh --record-costs`")
        if total > tier.budget_s:
            yield f"tests/tiers.toml: [{tier.name}] takes {total} s by tests/costs.txt, over its budget of {tier.budget_s} s"
