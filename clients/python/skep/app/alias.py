"""Makes the module `modal` and its submodules out of Skep's objects, for _as_modal/modal.py.

alias_names.py says which names each module has. A name is Skep's object of that name if there is
one. Otherwise it is a class that refuses when it is used.
"""

from __future__ import annotations

import builtins
import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import NoReturn

from .. import app
from . import alias_names, place


def _exception(name: str) -> type:
    known = {**vars(builtins), **vars(importlib.import_module("skep.exception"))}
    for base, names in alias_names.NEVER_RAISED.items():
        if name in names.split():
            return type(name, (known[base],), {"__module__": "modal.exception"})
    found: type = known[name]
    return found


def _object(module: str, name: str) -> object:
    if name == "Error" or (module == "exception" and name[0].isupper()):
        return _exception(name)
    for home, names in alias_names.HOMES.items():
        if name in names.split():
            own_name = alias_names.RENAMED.get(name, name)
            return getattr(importlib.import_module(f"skep.{home}"), own_name)
    if name in " ".join(app._HOMES.values()).split():
        return app._find(name)
    return app._unsupported(name, module)


def _advice_for_removed(name: str) -> str:
    return f"Modal has removed modal.{name}, and Skep lacks it too; {app._REFUSED[name]}"


def _fill(module: ModuleType) -> None:
    """Each name is loaded at its first use, as in skep itself."""
    inner = module.__name__.partition(".")[2]
    names = alias_names.MODULES[inner].split()
    prefix = f"{inner}." if inner else ""

    def find(name: str) -> object:
        if prefix + name in alias_names.MODULES:
            return importlib.import_module(f"{module.__name__}.{name}")
        if name in names:
            return vars(module).setdefault(name, _object(inner, name))
        if prefix + name in alias_names.CONSTANTS:
            return alias_names.CONSTANTS[prefix + name]
        if prefix + name in alias_names.REMOVED:
            raise AttributeError(_advice_for_removed(name))
        raise AttributeError(f"module {module.__name__!r}, which is Skep, has no {name!r}")

    vars(module).update(
        __getattr__=find,
        __dir__=lambda: sorted(names),
        __all__=[name for name in names if not name.startswith("_")],
        __path__=[],
    )


class _Importer:
    """Finds and loads the submodules."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        top, _, inner = name.partition(".")
        if top != "modal" or not inner:
            return None
        if inner in alias_names.REMOVED:  # `from modal import Stub` hides an AttributeError.
            raise ImportError(_advice_for_removed(inner), name=name)
        if inner not in alias_names.MODULES:
            return None
        return ModuleSpec(name, self, is_package=True)  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        _fill(module)


_IMPORTER = _Importer()


def install(module: ModuleType) -> None:
    """Makes `module` the package modal."""
    _fill(module)
    vars(module)["__version__"] = alias_names.VERSION
    if _IMPORTER not in sys.meta_path:
        sys.meta_path.insert(0, _IMPORTER)
    if place.is_local():
        place.set_modal_tokens()


def main() -> NoReturn:
    """`python -m modal`, and the command `modal` of an installed client, are `python -m skep`."""
    # lint: allow upward-import: libraries start these commands to deploy their own applications.
    from .._cli.main import main as run

    sys.exit(run(sys.argv[1:]))
