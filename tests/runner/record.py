"""Remembers which tests and commands have passed, so that a later run can continue.

Each outcome is a JSON file. Its name is a digest of the test's name, the files that the test depends on, the processor, the user and the SKEP_ variables,
which include the seed. So the records of several runs or machines merge by copying their files into one directory. A damaged file counts as absent.
"""

import contextlib
import dataclasses
import hashlib
import json
import os
import pathlib
from collections.abc import Mapping, Sequence

from tree import Tree, theme_file

DIRECTORY = pathlib.Path("build/passes")
FILES_MAX = 20000


@dataclasses.dataclass
class Outcome:
    passed: bool
    seconds: int = 0
    skips: list[str] = dataclasses.field(default_factory=list)  # as TEST:CASE
    flaky: bool = False  # it had failed before, with the same files and seed
    committed_tree: str = ""  # of a command, since some commands test a clone of HEAD
    unchecked: bool = False  # ctest has not ended, so nothing has looked for the test's leftovers

    def is_valid(self) -> bool:
        for field, default in vars(Outcome(passed=False)).items():
            if not isinstance(getattr(self, field), type(default)):
                return False
        return all(isinstance(skip, str) for skip in self.skips)


def read_outcome(path: pathlib.Path) -> tuple[str, Outcome] | None:
    try:
        row = json.loads(path.read_bytes())
        name, outcome = row["name"], Outcome(**row["outcome"])
    except (OSError, ValueError, LookupError, TypeError, RecursionError):
        return None
    return (name, outcome) if isinstance(name, str) and outcome.is_valid() else None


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


class Record:
    """The outcomes that hold for one tree, by names such as "e2e_web (asan)" for a test and "ci: lint" for a command."""

    def __init__(self, tree: Tree, pages: Mapping[str, Sequence[str]], again: bool) -> None:
        """pages: by test. again: ignores the earlier outcomes. Their seconds still order the tests."""
        self.tree = tree
        self._pages = pages
        self._conditions = (os.uname().machine, os.geteuid(), sorted(item for item in os.environ.items() if item[0].startswith("SKEP_")))
        self._has_warned = False
        rows = {path: row for path in recent_files() if (row := read_outcome(path))}
        self.seconds = {name: outcome.seconds for name, outcome in rows.values() if outcome.passed}  # of the latest pass on any tree
        self._outcomes = {} if again else {path: outcome for path, (_, outcome) in rows.items()}

    def find(self, name: str) -> Outcome | None:
        return self._outcomes.get(self._path(name))

    def find_pass(self, name: str) -> Outcome | None:
        outcome = self.find(name)
        return outcome if outcome and outcome.passed else None

    def add(self, outcomes: Mapping[str, Outcome]) -> None:
        """After an edit of a file that a test depends on, its outcome belongs to no known tree, and is dropped."""
        edited = self.tree.edited_files()
        for name, outcome in outcomes.items():
            if any(self.tree.depends_on(path, self._reads(name)) for path in edited):
                continue
            earlier = self.find(name)
            if earlier and earlier.committed_tree == outcome.committed_tree:
                outcome.flaky = earlier.flaky or not earlier.passed
            self._save(name, outcome)

    def withdraw(self, name: str) -> None:
        """Removes a pass, but not the failure before a flaky pass."""
        outcome = self.find(name)
        if outcome and (outcome.flaky or not outcome.passed):
            self._save(name, dataclasses.replace(outcome, passed=False))
        else:
            self._outcomes.pop(self._path(name), None)
            with contextlib.suppress(OSError):
                self._path(name).unlink()

    def _reads(self, name: str) -> list[str]:
        """A command, such as lint, may read any file."""
        if ": " in name:
            return ["*"]
        test = name.partition(" ")[0]
        return [*self._pages.get(test, ()), *([theme_file(test)] if test.startswith("e2e_") else [])]

    def _path(self, name: str) -> pathlib.Path:
        key = ascii((name, self.tree.digest(self._reads(name)), self._conditions))
        return DIRECTORY / f"{hashlib.sha256(key.encode()).hexdigest()}.json"

    def _save(self, name: str, outcome: Outcome) -> None:
        """The tests also run without a record, so a failure is only a warning."""
        path = self._path(name)
        self._outcomes[path] = outcome
        try:
            DIRECTORY.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)  # It may belong to root, and have a pass that no longer holds.
            path.write_text(json.dumps({"name": name, "outcome": vars(outcome)}), encoding="ascii")
        except OSError as error:
            if not self._has_warned:
                print(f"warning: cannot write to {DIRECTORY}, so this run cannot be continued: {error.strerror}")
            self._has_warned = True
