"""What the code of a function or class reaches by global names. Python does not declare that, so the result is a guess."""

from __future__ import annotations

import ast
import inspect
import os
import textwrap
import types
from collections.abc import Mapping
from typing import Any

from .application import Unit
from .classes import Cls, Obj
from .function import Function

_CONSTANTS = (str, bytes, int, float, bool, type(None), os.PathLike)


def _is_constant(value: object) -> bool:
    if isinstance(value, dict):
        return _is_constant(list(value.items()))
    return all(map(_is_constant, value)) if isinstance(value, (list, tuple)) else isinstance(value, _CONSTANTS)


class Reach:
    def __init__(self, raw: Any, modules: set[str]) -> None:
        """Follows functions and classes of `modules`, which are the program's own."""
        self.units: list[Unit] = []
        self.names: set[str] = set()  # of globals and attributes
        self.functions: list[types.FunctionType] = []
        self.constants: list[str] = []
        todo, seen = [raw], set()
        while todo:
            if id(item := todo.pop()) in seen:
                continue
            seen.add(id(item))
            kind = type(item)
            if issubclass(kind, (Function, Cls, Obj)):
                self.units.append(item._unit)
                todo += [item._unit.raw] if "local" in self.names else []
            elif issubclass(kind, (staticmethod, classmethod)):
                todo.append(item.__func__)
            elif issubclass(kind, type) and item.__module__ in modules:
                todo += [*self._keep(item.__qualname__, vars(item)), *item.__bases__]
            elif kind.__module__ in modules:
                todo += [*self._keep(f"{kind.__qualname__}()", getattr(item, "__dict__", {})), kind]
            elif issubclass(kind, property):
                todo.append(item.fget)
            elif issubclass(kind, types.FunctionType):
                todo += [getattr(item, "__wrapped__", None), *(self._read(item, modules) if item.__module__ in modules else ())]

    def _read(self, function: types.FunctionType, modules: set[str]) -> list[object]:
        codes, names = [function.__code__], list[str]()
        for code in codes:
            codes += [const for const in code.co_consts if isinstance(const, types.CodeType)]
            names += code.co_names
        self.functions.append(function)
        self.names.update(names)
        found = {name: function.__globals__[name] for name in names if name in function.__globals__}
        for module in [value for value in found.values() if issubclass(type(value), types.ModuleType) and value.__name__ in modules]:
            found.update({f"{module.__name__}.{name}": vars(module)[name] for name in names if name in vars(module)})
        found.update({f"default {name}": value for name, value in (*enumerate(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).items())})
        return self._keep(function.__qualname__, found)

    def _keep(self, owner: str, found: Mapping[str, object]) -> list[object]:
        """Notes the constants, and returns all values."""
        for name, value in found.items():
            if not name.startswith("__") and _is_constant(list(value) if isinstance(value, (set, frozenset)) else value):
                self.constants.append(f"{owner} {name} {sorted(map(repr, value)) if isinstance(value, (set, frozenset)) else value!r}")
        return list(found.values())

    def sources(self) -> list[str]:
        """Generated methods, such as those of a dataclass, have no source."""
        return [textwrap.dedent(inspect.getsource(function.__code__)) for function in self.functions if os.path.isfile(function.__code__.co_filename)]

    def looked_up(self) -> list[Unit]:
        """The deployed functions that the code finds with from_name, if the names are constants."""
        units = [unit for unit in self.units if unit.raw is None]
        for function in self.functions if self.names & {"from_name", "lookup"} else ():
            try:
                tree = ast.parse(textwrap.dedent(inspect.getsource(function)))
            except (OSError, SyntaxError):
                continue
            for call in (node for node in ast.walk(tree) if isinstance(node, ast.Call)):
                if ast.unparse(call.func).endswith(("Function.from_name", "Cls.from_name", "Function.lookup", "Cls.lookup")):
                    given = {**dict(zip(("app_name", "name"), call.args)), **{str(keyword.arg): keyword.value for keyword in call.keywords}}
                    words = {key: node.value if isinstance(node, ast.Constant) else function.__globals__.get(ast.unparse(node)) for key, node in given.items()}
                    if isinstance(app := words.get("app_name"), str) and isinstance(name := words.get("name"), str):
                        units.append(Unit.deployed(app, name.partition(".")[0], words.get("environment_name")))
        return units
