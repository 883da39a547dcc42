"""Which tests this machine cannot run at all, as in a container without namespaces."""

import functools
import os
import pathlib
import subprocess

from tiers import Test


@functools.cache
def has_sandboxes() -> bool:
    """If not, the script prints the reason and the remedy."""
    return subprocess.run(["deploy/check-sandbox.sh"], check=False).returncode == 0


def has_proc() -> bool:
    """deploy/debian-tree.sh has no /proc in a container that allows no mounts."""
    return os.path.exists("/proc/self")


def may_read_proc(preset: str, test: Test) -> bool:
    """A script may read anything. A program must have the path among its strings."""
    for directory in "tests", "fuzz":
        program = pathlib.Path("build", preset, directory, test.name)
        if program.is_file():
            content = program.read_bytes()
            return any(path in content for path in (b"/proc/", b"/sys/", b"/dev/fd", b"/dev/std", b"/dev/ptmx"))
    return True


def obstacle(preset: str, test: Test) -> str | None:
    """The test must be built. Unit tests skip their cases that need namespaces themselves."""
    if not has_proc() and may_read_proc(preset, test):
        return "may need /proc"
    if "sandbox" in test.labels and "unit" not in test.labels and not has_sandboxes():
        return "needs namespaces"
    return None
