"""as-modal: runs any program so that its `import modal` gives Skep."""

from __future__ import annotations

import os
import signal
import subprocess

from .. import _client as skep
from . import console, parse
from .arguments import Arguments


def split(words: list[str]) -> tuple[list[str], list[str]]:
    """The words of skep, and those of the program. cli/python_app.c has the same rule."""
    at = 1
    while at < len(words) and words[at].startswith("-"):
        if words[at] == "--":
            return words[:at], words[at + 1 :]
        at += 2 if parse.takes_value(words[at]) else 1
    return words[:at], words[at:]


def run(args: Arguments, program: list[str] | None = None) -> int:
    from ..app import cluster, place
    from . import apps

    if not program:
        console.say(place.ALIAS)
        return 0
    if args.namespace:
        os.environ[cluster.NAMESPACE_VARIABLE] = args.namespace
    place.enable_alias()
    apps.connect()
    try:
        if os.name == "nt":  # Its exec starts another process, and does not wait.
            return subprocess.call(program)
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
        os.execvp(program[0], program)
    except OSError as error:
        raise skep.Invalid(f"cannot run {program[0]}: {error.strerror}") from None
