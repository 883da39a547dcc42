"""Remembers which tests and commands have passed on a tree, so that a later run can continue.

The directory has one JSON file for each combination of tree, user and SKEP_ variables, which
include the seed. Each change replaces the file atomically. A damaged file counts as empty.
"""

import contextlib
import dataclasses
import hashlib
import json
import os
import pathlib
import secrets
from collections.abc import Iterable, Mapping

from tree import Tree

DIRECTORY = pathlib.Path("build/passes")
FILES_MAX = 100
FIXED_SEED = "1"


@dataclasses.dataclass
class Outcome:
    passed: bool
    seconds: int = 0
    skips: list[str] = dataclasses.field(default_factory=list)  # as TEST:CASE
    flaky: bool = False  # it had failed before, with the same tree and seed
    committed_tree: str = ""  # of a command, since some commands test a clone of HEAD
    unchecked: bool = False  # ctest has not ended, so nothing has looked for the test's leftovers

    def is_valid(self) -> bool:
        for field, default in vars(Outcome(passed=False)).items():
            if not isinstance(getattr(self, field), type(default)):
                return False
        return all(isinstance(skip, str) for skip in self.skips)


def read_outcomes(path: pathlib.Path) -> dict[str, Outcome]:
    try:
        rows = json.loads(path.read_bytes())["outcomes"]
        outcomes = {name: Outcome(**row) for name, row in rows.items()}
    except (OSError, ValueError, LookupError, TypeError, AttributeError, RecursionError):
        return {}
    if not all(outcome.is_valid() for outcome in outcomes.values()):
        return {}
    return outcomes


def replace_file(path: pathlib.Path, text: str) -> bool:
    """The tests also run without a record, so a failure is only a warning."""
    partial = path.with_suffix(f".{os.getpid()}.partial")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        partial.write_text(text, encoding="ascii")
        partial.replace(path)
    except OSError as error:
        print(f"warning: cannot write {path}, so this run cannot be continued: {error.strerror}")
        with contextlib.suppress(OSError):
            path.unlink()  # It may have passes that no longer hold.
        return False
    return True


def recent_files() -> list[pathlib.Path]:
    """The newest files of the directory, oldest first. Removes the others."""
    try:
        paths = sorted(DIRECTORY.iterdir(), key=lambda path: path.lstat().st_mtime_ns)
    except OSError:
        return []
    for path in paths[:-FILES_MAX]:
        with contextlib.suppress(OSError):
            path.unlink()
    return paths[-FILES_MAX:]


def random_seed(tree: Tree, again: bool) -> int:
    """The seed that an earlier run drew for this tree, or else a new seed."""
    path = DIRECTORY / f"{tree.digest}.seed"
    seed = secrets.randbits(32)
    if not again:
        with contextlib.suppress(OSError, ValueError):
            seed = int(path.read_bytes()) % 2**32
    replace_file(path, f"{seed}\n")
    return seed


class Record:
    """The outcomes on one tree, by names such as "e2e_web (asan)" and "ci: lint"."""

    def __init__(self, tree: Tree, again: bool) -> None:
        """again: discards the earlier outcomes. Their seconds still order the tests."""
        self.tree = tree
        # Tests read SKEP_ variables. SKEP_BASE matters only to --plan.
        variables = sorted(item for item in os.environ.items()
                           if item[0].startswith("SKEP_") and item[0] != "SKEP_BASE")
        conditions = ascii((tree.digest, os.geteuid(), variables))
        self._path = DIRECTORY / f"{hashlib.sha256(conditions.encode()).hexdigest()}.json"
        self._is_writable = True
        self.seconds = {name: outcome.seconds  # of the latest pass on any tree
                        for path in recent_files()
                        for name, outcome in read_outcomes(path).items() if outcome.passed}
        self._outcomes: dict[str, Outcome] = {}
        if not again:
            self._outcomes = read_outcomes(self._path)
        self._save()

    def find_pass(self, name: str) -> Outcome | None:
        outcome = self._outcomes.get(name)
        if outcome is None or not outcome.passed:
            return None
        return outcome

    def failures(self) -> list[str]:
        return [name for name, outcome in self._outcomes.items() if not outcome.passed]

    def add(self, outcomes: Mapping[str, Outcome]) -> None:
        """After an edit of the tree, an outcome belongs to no known tree, and is dropped."""
        if self.tree.edited_file():
            return
        for name, outcome in outcomes.items():
            earlier = self._outcomes.get(name)
            if earlier and earlier.committed_tree == outcome.committed_tree:
                outcome.flaky = earlier.flaky or not earlier.passed
            self._outcomes[name] = outcome
        self._save()

    def withdraw(self, names: Iterable[str]) -> None:
        """Removes the passes of these names, but not the failure before a flaky pass."""
        for name in names:
            outcome = self.find_pass(name)
            if outcome is None:
                continue
            if outcome.flaky:
                outcome.passed = False
            else:
                del self._outcomes[name]
        self._save()

    def _save(self) -> None:
        if self._is_writable:
            rows = {name: vars(outcome) for name, outcome in self._outcomes.items()}
            text = json.dumps({"tree": self.tree.digest, "outcomes": rows})
            self._is_writable = replace_file(self._path, text)
