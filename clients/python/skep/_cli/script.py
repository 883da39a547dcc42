"""The command `skep` that pip installs. The full program has the same name and more commands, so it runs instead if it is on PATH."""

from __future__ import annotations

import os
import sys


def _is_program(path: str) -> bool:
    """Tells the full program from this script, and from the scripts of other environments."""
    try:
        with open(path, "rb") as file:
            return file.read(4) == b"\x7fELF" and os.access(path, os.X_OK)
    except OSError:
        return False


def run() -> int:
    for directory in filter(os.path.isabs, os.get_exec_path()):
        path = os.path.join(directory, "skep")
        if _is_program(path):
            os.execv(path, [path, *sys.argv[1:]])
    from .main import main

    return main(sys.argv[1:])
