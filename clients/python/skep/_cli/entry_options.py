"""Turns the parameters of what `skep run` calls into options."""

from __future__ import annotations

import argparse
import datetime
import inspect
import pathlib
import re
from collections.abc import Callable
from typing import Any

from ..app.application import Unit
from ..app.classes import REQUIRED

_TYPES: dict[str, Callable[[str], object]] = {"int": int, "float": float, "datetime": datetime.datetime.fromisoformat, "date": datetime.date.fromisoformat,
                                              "Path": pathlib.Path, "bytes": str.encode}


def _add(parser: argparse.ArgumentParser, name: str, annotation: object, default: object) -> None:
    """An annotation may be a string, so its text decides. Without an annotation, the default's type does."""
    if annotation is inspect.Parameter.empty:
        annotation = type(default)
    words = re.findall(r"\w+", annotation.__name__ if isinstance(annotation, type) else str(annotation))
    kind = next((word for word in words if word in ("str", "bool", "list", "dict", "Literal", *_TYPES)), "str")
    how: dict[str, Any] = {"action": "store_true"} if kind == "bool" else {"type": _TYPES.get(kind, str)}
    if kind == "Literal" and (choices := getattr(annotation, "__args__", None)) and isinstance(choices[0], (str, int)):
        how = {"type": type(choices[0]), "choices": choices}
    elif kind in ("list", "dict"):
        how = {"type": __import__("json").loads, "metavar": "JSON"}
    is_required = default is inspect.Parameter.empty or default is REQUIRED
    spellings = dict.fromkeys(("--" + name.replace("_", "-").lower(), "--" + name))
    group = parser.add_mutually_exclusive_group(required=is_required) if kind == "bool" else parser
    group.add_argument(*spellings, dest=name, required=is_required and group is parser, default=argparse.SUPPRESS, **how,
                       help="" if is_required else f"default: {default!r}".replace("%", "%%"))
    if kind == "bool":  # BooleanOptionalAction would take --no-cache as False for the parameter no_cache.
        group.add_argument(*("--no-" + spelling[2:] for spelling in spellings), dest=name, default=argparse.SUPPRESS, action="store_false")


def parse(title: str, raw: Callable[..., Any], words: list[str], owner: Unit | None = None) -> tuple[list[str], dict[str, Any], list[str]]:
    """The args, the kwargs, and the other words. A function with *args gets all words. A method also takes the parameters of its class."""
    parameters = list(inspect.signature(raw).parameters.values())[owner is not None:]
    declared = owner.parameters if owner else {}
    if any(each.kind == each.VAR_POSITIONAL for each in parameters) and not declared:
        return words, {}, []
    parser = argparse.ArgumentParser(prog=title, description=raw.__doc__, allow_abbrev=False)
    for name, default in declared.items():
        _add(parser, name, getattr(owner and owner.raw, "__annotations__", {}).get(name, inspect.Parameter.empty), default)
    for each in parameters:
        if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD):
            _add(parser, each.name, each.annotation, each.default)
    given, rest = parser.parse_known_args(words)
    return [], {**declared, **vars(given)}, rest
