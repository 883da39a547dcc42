"""Sets the variables of the function's secrets, from the file that SKEP_VARIABLES names (common/runner/runner_variables.h)."""

from __future__ import annotations

import os
from typing import Any

PATH_VARIABLE = "SKEP_VARIABLES"

names_read: set[str] = set()


class WatchedEnviron(os._Environ):  # type: ignore[type-arg]
    """Notes the names that are read, also by `get` and `in`."""

    def __getitem__(self, name: str) -> Any:
        names_read.add(name)
        return super().__getitem__(name)


def watch() -> None:
    """Called before the code of a snapshot is loaded. That instance has no values."""
    os.environ.__class__ = WatchedEnviron


def load() -> list[str]:
    """Sets the variables, unless that is done. Returns the names of those that were read since `watch`."""
    path = os.environ.pop(PATH_VARIABLE, None)
    if path is None:
        return []
    if os.environ.__class__ is WatchedEnviron:
        os.environ.__class__ = os._Environ
    with open(path, "rb") as file:
        variables = dict(os.fsdecode(entry).split("=", 1) for entry in file.read().split(b"\0") if entry)
    os.environ.update(variables)
    return sorted(names_read.intersection(variables))
