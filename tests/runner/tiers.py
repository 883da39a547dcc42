"""The tiers of tests/tiers.toml: which tests each selects, and which pages each test reads."""

import fnmatch
import pathlib
import tomllib
import zlib
from collections.abc import Iterator, Mapping, Sequence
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


@dataclass(frozen=True)
class Selection:
    """What --only and --shard leave of a tier."""

    patterns: Sequence[str] = ()
    shard: int = 1
    shards: int = 1

    def has_test(self, test: Test) -> bool:
        return self._in_shard(test.name) and (not self.patterns or any(map(test.matches, self.patterns)))

    def has_command(self, name: str) -> bool:
        return self._in_shard(name) and not self.patterns

    def _in_shard(self, name: str) -> bool:
        """The name alone decides, so machines agree even if one has a test that the other lacks."""
        return zlib.crc32(name.encode()) % self.shards == self.shard - 1


@dataclass
class Tier:
    """A tier, a part of the tier platforms, or the search."""

    name: str
    about: str
    patterns: dict[str, list[str]]  # by preset
    is_part: bool = False
    install: list[str] = field(default_factory=lambda: ["--dev"])
    build: dict[str, list[str]] = field(default_factory=dict)  # by preset
    commands: dict[str, str] = field(default_factory=dict)

    def selects(self, preset: str, test: Test) -> bool:
        patterns = self.patterns.get(preset, [])
        return any(test.matches(p) for p in patterns) and not any(test.matches(p[1:]) for p in patterns if p.startswith("!"))


def parse(text: str) -> tuple[dict[str, Tier], dict[str, list[str]]]:
    """The tiers and parts in their order, and the pages by test."""
    tables = tomllib.loads(text)
    pages = tables.pop("pages", {})
    tiers = {}
    for title, table in tables.items():
        is_part = title == "platforms"
        for name, row in table.items() if is_part else [(title, table)]:
            patterns = {preset: row.pop(preset) for preset in PRESETS if preset in row}
            try:
                tiers[name] = Tier(name=name, patterns=patterns, is_part=is_part, **row)
            except TypeError as error:
                raise SystemExit(f"tests/tiers.toml: [{name}]: {str(error).partition('() ')[2]}") from error
    return tiers, pages


def load() -> tuple[dict[str, Tier], dict[str, list[str]]]:
    return parse(pathlib.Path("tests/tiers.toml").read_text(encoding="utf-8"))


def tier_of(tiers: Mapping[str, Tier], preset: str, test: Test) -> Tier | None:
    return next((tier for tier in tiers.values() if tier.selects(preset, test)), None)


def members(tiers: Mapping[str, Tier], tier: Tier, preset: str, tests: Sequence[Test]) -> list[Test]:
    if tier.name == "search":
        return [test for test in tests if tier.selects(preset, test)]
    return [test for test in tests if tier_of(tiers, preset, test) is tier]


def problems(tiers: Mapping[str, Tier], tests: Mapping[str, Sequence[Test]]) -> Iterator[str]:
    """What lint refuses. tests: the tests that each preset has."""
    placed = {test.name for preset in tests for test in tests[preset] if tier_of(tiers, preset, test)}
    for name in sorted({test.name for each in tests.values() for test in each} - placed):
        yield f"tests/tiers.toml: the test {name} has no tier"
    for tier in tiers.values():
        for preset, patterns in tier.patterns.items():
            for pattern in patterns:
                if not any(test.matches(pattern.lstrip("!")) for test in tests[preset]):
                    yield f"tests/tiers.toml: [{tier.name}]: {pattern} matches no test of the preset {preset}"


def page_problems(pages: Mapping[str, Sequence[str]], tests: Sequence[Test], files: Sequence[str]) -> Iterator[str]:
    """What lint refuses."""
    for name, patterns in pages.items():
        if not any(test.name == name for test in tests):
            yield f"tests/tiers.toml: [pages]: there is no test {name}"
        yield from (f"tests/tiers.toml: [pages]: there is no {pattern}" for pattern in patterns if not fnmatch.filter(files, pattern))
