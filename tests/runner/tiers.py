"""The tiers of tests/tiers.toml: which tests each selects, and which heavy suite a directory has."""

import fnmatch
import pathlib
import tomllib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field

PRESETS = ("release", "asan", "tsan", "fuzz")


@dataclass(frozen=True)
class Test:
    name: str
    labels: tuple[str, ...] = ()
    timeout_s: int = 0
    processors: int = 1

    def matches(self, pattern: str) -> bool:
        return set(pattern[1:].split("+")) <= set(self.labels) if pattern.startswith("@") else fnmatch.fnmatchcase(self.name, pattern)

    def cost(self, seconds: int | None = None) -> int:
        """Without measured seconds, the timeout stands in for the duration.
        A test that needs several of ctest's slots gets them only at the beginning, or alone at the end."""
        if seconds is not None:
            return seconds * self.processors
        return 1 if "unit" in self.labels else 2 if "fuzz" in self.labels else self.timeout_s * self.processors


@dataclass
class Tier:
    name: str
    about: str
    patterns: dict[str, list[str]]  # by preset
    rest: bool = False
    directories: list[str] = field(default_factory=list)
    install: list[str] = field(default_factory=lambda: ["--dev"])
    build: dict[str, list[str]] = field(default_factory=dict)  # by preset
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


def members(tiers: Mapping[str, Tier], tier: Tier, preset: str, tests: Sequence[Test], only: str | None) -> list[Test]:
    """only: a pattern that the tests must also match."""
    return [test for test in tests if tier_of(tiers, preset, test) is tier and (only is None or test.matches(only))]


def suite_of(tiers: Mapping[str, Tier], path: str) -> Tier | None:
    """The heavy suite that lists the nearest directory above a file."""
    listed = {directory: tier for tier in tiers.values() for directory in tier.directories}
    return next((listed[str(parent)] for parent in pathlib.PurePath(path).parents if str(parent) in listed), None)


def touched_suites(tiers: Mapping[str, Tier], paths: Iterable[str]) -> list[str]:
    owners = [suite_of(tiers, path) for path in paths]
    return [tier.name for tier in tiers.values() if tier in owners]


def problems(tiers: Mapping[str, Tier], tests: Mapping[str, Sequence[Test]]) -> Iterator[str]:
    """What lint refuses. tests: the tests that each preset has."""
    placed = {test.name for preset in tests for test in tests[preset] if (tier := tier_of(tiers, preset, test)) and not tier.rest}
    for name in sorted({test.name for each in tests.values() for test in each} - placed):
        yield f"tests/tiers.toml: the test {name} has no tier"
    for tier in tiers.values():
        for preset, patterns in tier.patterns.items():
            for pattern in patterns:
                if not any(test.matches(pattern.lstrip("!")) for test in tests[preset]):
                    yield f"tests/tiers.toml: [{tier.name}]: {pattern} matches no test of the preset {preset}"


def directory_problems(tiers: Mapping[str, Tier], sources: Iterable[str], exists: Callable[[str], bool]) -> Iterator[str]:
    """What lint refuses. sources: the files of the product."""
    for tier in tiers.values():
        yield from (f"tests/tiers.toml: [{tier.name}]: there is no directory {name}" for name in tier.directories if not exists(name))
    for name in sorted({str(pathlib.PurePath(path).parent) for path in sources if not suite_of(tiers, path)}):
        yield f"tests/tiers.toml: the directory {name} has no heavy suite"
