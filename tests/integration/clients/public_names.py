"""Lists the public names, members and parameters of the package `skep` that is imported.

    PYTHONPATH=clients/python python3 public_names.py

As the handler module of a Python runner, it lists what a function sees. compat_test.py compares
both lists with those of release 0.3.0, which this program has printed from that release's files.
"""

from __future__ import annotations

import ast
import enum
import importlib
import inspect
import pkgutil
import re
import sys
import textwrap
from collections.abc import Iterator
from typing import Any

import skep

MODULES = "cls container_process exception functions image sandbox secret stream_type volume"
# Classes that have no public name, but whose objects public methods return.
RETURNED = "FileInfo FileIO Filesystem FileType StreamReader StreamWriter Upload"
ALIASES = "Command Duration Output Trace __version__"
SPECIAL = "__aenter__ __aiter__ __anext__ __call__ __enter__ __getitem__ __iter__ __next__"


def parameters_of(function: Any) -> list[str] | None:
    """Each is NAME, *NAME for a keyword, *, or **. A default appends =."""
    inner = getattr(function, "_function", function)  # of a method with the form .aio
    try:
        signature = inspect.signature(inner)
    except (TypeError, ValueError):
        return None
    found = []
    for each in signature.parameters.values():
        if each.name == "_target":  # It catches a decorator without parentheses.
            continue
        default = "" if each.default is each.empty else "="
        if each.kind is each.VAR_KEYWORD:
            found += [f"*{name}=" for name in keywords_of(inner, each.annotation)] or ["**"]
        elif each.kind is each.VAR_POSITIONAL:
            found.append("*")
        elif each.kind is each.KEYWORD_ONLY:
            found.append(f"*{each.name}{default}")
        elif each.name not in ("self", "cls") and each.annotation != "Waits":
            found.append(f"{each.name}{default}")
    return None if found == ["*", "**"] else found  # A wrapper hides the parameters.


def keywords_of(function: Any, annotation: object) -> list[str]:
    """The keys of the TypedDict in `**options: Unpack[TypedDict]`."""
    table = re.fullmatch(r"Unpack\[(.+)\]", str(annotation))
    return list(eval(table[1], function.__globals__).__annotations__) if table else []


def attributes_of(kind: type) -> set[str]:
    """Those that the class declares, and those that its methods assign to `self`."""
    names = set(dir(kind))
    for base in kind.__mro__:
        names.update(vars(base).get("__annotations__", ()))
        for method in filter(inspect.isfunction, vars(base).values()):
            if not method.__code__.co_filename.endswith(".py"):
                continue
            for node in ast.walk(ast.parse(textwrap.dedent(inspect.getsource(method.__code__)))):
                is_assigned = isinstance(node, ast.Attribute) and isinstance(node.ctx, ast.Store)
                if is_assigned and ast.unparse(node.value) == "self":
                    names.add(node.attr)
    inherited = {
        name for base in (Exception, tuple, int) if issubclass(kind, base) for name in dir(base)
    }
    return {name for name in names - inherited if name[0] != "_" or name in SPECIAL.split()}


def describe(path: str, value: Any) -> Iterator[str]:
    is_plain_class = isinstance(value, type) and not issubclass(value, (BaseException, enum.Enum))
    is_function = callable(value) and not isinstance(value, type)
    parameters = parameters_of(value) if is_plain_class or is_function else None
    yield path if parameters is None else f"{path}({' '.join(parameters)})"


def describe_with_members(path: str, value: Any, is_constructed: bool = True) -> Iterator[str]:
    yield from describe(path, value) if is_constructed else [path]
    if not isinstance(value, type) or value.__module__ == "builtins":
        return
    for name in sorted(attributes_of(value)):
        member = getattr(value, name, None)
        if name == "__call__" and not inspect.isfunction(member):
            continue
        yield from describe(f"{path}.{name}", member)
        is_supported = type(member).__name__ != "Refused"
        if is_supported and hasattr(member, "aio"):
            yield f"{path}.{name}.aio"


def returned_class(name: str) -> type:
    for module in pkgutil.walk_packages(skep.__path__, "skep."):
        if module.name.startswith(("skep.app.", "skep._client.")):
            found = vars(importlib.import_module(module.name)).get(name)
            if isinstance(found, type):
                return found
    raise LookupError(name)


def lines() -> Iterator[str]:
    library = importlib.import_module("skep.app")
    client = importlib.import_module("skep._client")
    names = {*client.__all__, *" ".join(library._HOMES.values()).split()} - set(ALIASES.split())
    # The constructors of other classes take private objects.
    constructed = (
        "App Client Cron FilePatternMatcher Function Invocation Period Progress Response Retries"
    )
    for name in sorted(name for name in names if name[0] != "_"):
        value = getattr(skep, name)
        is_constructed = not isinstance(value, type) or name in constructed.split()
        yield from describe_with_members(f"skep.{name}", value, is_constructed)
    yield from (f"skep.{name}" for name in ALIASES.split() if hasattr(skep, name))
    yield from (f"skep.__all__.{name}" for name in sorted(skep.__all__))
    for module in map(importlib.import_module, (f"skep.{name}" for name in MODULES.split())):
        for name in sorted(name for name in dir(module) if name[0] != "_"):
            value, path = getattr(module, name), f"{module.__name__}.{name}"
            if module.__name__ == "skep.exception":
                yield from [path] if isinstance(value, type) else []
            elif isinstance(value, type):
                yield from describe_with_members(path, value, is_constructed=False)
    for name in RETURNED.split():
        yield from describe_with_members(name, returned_class(name), is_constructed=False)


def handle() -> None:
    """The runner needs a handler."""


print("\n".join(lines()), flush=True)
if __name__ != "__main__":
    sys.exit(0)
