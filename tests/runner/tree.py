"""The source tree as a test run sees it: its digest, edits during the run, and recent changes."""

import hashlib
import os
import pathlib
import subprocess
from collections.abc import Iterable

DEFAULT_BASES = ("origin/main", "main")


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


class Tree:
    """All files that git does not ignore. That includes the manual, which many tests read."""

    def __init__(self) -> None:
        paths = list_files()
        directories = {str(parent) for path in paths for parent in pathlib.PurePath(path).parents}
        self._files = change_times(paths)
        self._directories = change_times(directories)
        self._edited: str | None = None
        digest = hashlib.sha256()
        for path in self._files:
            content = hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()
            digest.update(ascii((path, os.access(path, os.X_OK), content)).encode())
        self.digest = digest.hexdigest()

    def edited_file(self) -> str | None:
        """A file that is new since the digest, or was written or removed, even if only briefly."""
        if self._edited is None:
            self._edited = self._written_file() or self._added_file()
        return self._edited

    def _written_file(self) -> str | None:
        now = change_times(self._files)
        return next((path for path, time in self._files.items() if now.get(path) != time), None)

    def _added_file(self) -> str | None:
        now = change_times(self._directories)
        if now == self._directories:
            return None
        self._directories = now
        return next((path for path in list_files() if path not in self._files), None)


def git(*arguments: str) -> list[str] | None:
    """The lines that git prints, or None if it fails."""
    try:
        done = subprocess.run(["git", *arguments], capture_output=True, text=True, check=True)
    except (FileNotFoundError, subprocess.CalledProcessError):
        return None
    return done.stdout.splitlines()


def committed_tree() -> str:
    """The ID of the files in HEAD. Empty without git."""
    return "".join(git("rev-parse", "HEAD^{tree}") or [])


def changes_since(base: str) -> list[str] | None:
    """The files that changed since HEAD branched off from the base, committed or not."""
    fork = git("merge-base", base, "HEAD")
    if not fork:
        return None
    changed = git("diff", "--name-only", "--no-renames", fork[0], "--")
    added = git("ls-files", "--others", "--exclude-standard")
    if changed is None or added is None:
        return None
    return changed + added


def changes() -> tuple[str, list[str]] | None:
    """The base, and the files that changed since. None if git knows no default base."""
    if base := os.environ.get("SKEP_BASE"):
        paths = changes_since(base)
        if paths is None:
            raise SystemExit(f"tests/run.sh: git cannot compare the tree with SKEP_BASE={base}")
        return base, paths
    for base in DEFAULT_BASES:
        paths = changes_since(base)
        if paths is not None:
            return base, paths
    return None
