"""The source tree as a test run sees it: the digest of what a test depends on, and edits during the run."""

import fnmatch
import hashlib
import os
import pathlib
import re
import subprocess
from collections.abc import Iterable, Sequence

THEMES = "tests/integration/e2e"


def list_files() -> list[str]:
    listing = subprocess.run(["tests/lint/files.sh", "all"], stdout=subprocess.PIPE, check=True)
    return sorted(os.fsdecode(line) for line in listing.stdout.splitlines())


def change_times(paths: Iterable[str]) -> dict[str, int]:
    """Unlike the modification time, no program can set this time back. A missing file has none."""
    times = {}
    for path in paths:
        try:
            times[path] = os.stat(path).st_ctime_ns
        except OSError:
            continue
    return times


def is_page(path: str) -> bool:
    return path.endswith(".md") and ("/" not in path or path.startswith("docs/") and not path.startswith("docs/examples/"))


def theme_file(test: str) -> str:
    return f"{THEMES}/{test.removeprefix('e2e_')}_test.py"


def unshared_themes(paths: Sequence[str]) -> set[str]:
    """The files of the end-to-end themes that no other script imports or names."""
    themes = set(fnmatch.filter(paths, theme_file("*")))
    for path in paths:
        if path.startswith("tests/") and path.endswith((".py", ".sh")):
            names = re.findall(r"\b(\w+)_test\b", pathlib.Path(path).read_text(encoding="utf-8", errors="replace"))
            themes -= {f"{THEMES}/{name}_test.py" for name in names} - {path}
    return themes


class Tree:
    """All files that git does not ignore. Each test depends on all of them, except for the separate files: the pages, the unshared themes and the list
    of tiers. `reads` has the patterns of the separate files that a test depends on."""

    def __init__(self) -> None:
        paths = list_files()
        directories = {str(parent) for path in paths for parent in pathlib.PurePath(path).parents}
        self._files = change_times(paths)
        self._directories = change_times(directories)
        self._edited: set[str] = set()
        states = {path: (os.access(path, os.X_OK), hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()) for path in self._files}
        separate = {"tests/tiers.toml", *filter(is_page, paths), *unshared_themes(paths)}
        self._separate = {path: states.pop(path) for path in self._files if path in separate}
        self._shared_digest = hashlib.sha256(ascii(states).encode()).hexdigest()

    def digest(self, reads: Sequence[str]) -> str:
        own = [(path, self._separate[path]) for pattern in reads for path in fnmatch.filter(self._separate, pattern)]
        return hashlib.sha256(ascii((self._shared_digest, own)).encode()).hexdigest()

    def depends_on(self, path: str, reads: Sequence[str]) -> bool:
        is_separate = path in self._separate or is_page(path)
        return not is_separate or any(fnmatch.fnmatchcase(path, pattern) for pattern in reads)

    def edited_files(self) -> list[str]:
        """The files that are new since the digests, or were written or removed, even if only briefly."""
        now = change_times(self._files)
        self._edited.update(path for path, time in self._files.items() if now.get(path) != time)
        now = change_times(self._directories)
        if now != self._directories:
            self._directories = now
            self._edited.update(path for path in list_files() if path not in self._files)
        return sorted(self._edited)


def committed_tree() -> str:
    """The ID of the files in HEAD. Empty without git."""
    try:
        return subprocess.run(["git", "rev-parse", "HEAD^{tree}"], capture_output=True, text=True, check=True).stdout.strip()
    except (FileNotFoundError, subprocess.CalledProcessError):
        return ""
