"""Changes a module as it is imported, and finds the package skep."""

from __future__ import annotations

import importlib.util
import os
import sys
import types
from collections.abc import Callable
from importlib.machinery import ModuleSpec, PathFinder

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

INSTALLED = ("-packages", "/opt/packages", "/opt/skep/clients")  # the ends of such entries of sys.path


def choose_skep(built_in: ModuleSpec) -> ModuleSpec:
    """A module among the function's own files wins. An installed client wins only if it has an address; otherwise it adds its other modules."""
    own = PathFinder.find_spec("skep", [path for path in sys.path if not str(path).endswith(INSTALLED)])
    if own is not None and own.loader is not None:
        return own
    found = PathFinder.find_spec("skep")
    if found is not None and found.loader is not None and os.environ.get("SKEP_URL"):
        return found
    built_in.submodule_search_locations = [*(built_in.submodule_search_locations or ()), *(found and found.submodule_search_locations or ())]
    built_in.loader_state = "runner"  # for skep/__init__.py
    return built_in


def find_spec(name: str, change: Callable[..., Any]) -> ModuleSpec | None:
    spec = importlib.util.find_spec(name)
    if spec is not None and spec.loader is not None:
        spec.loader = Loader(spec.loader, change)  # type: ignore[assignment]
    return spec


class Loader:
    def __init__(self, loader: Any, change: Callable[..., Any]) -> None:
        self.loader = loader
        self.change = change

    def __getattr__(self, name: str) -> Any:
        return getattr(self.loader, name)

    def exec_module(self, module: Any) -> None:
        module.__spec__.loader = module.__loader__ = self.loader
        self.loader.exec_module(module)
        self.change(module)


class Finder:
    """Calls change(module) after the import of a module. Libraries also ask for its spec without importing it."""

    def __init__(self, name: str, change: Callable[..., Any]) -> None:
        self.name = name
        self.change = change
        self.busy = False
        sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name != self.name or self.busy or name in sys.modules:
            return None
        self.busy = True
        try:
            return find_spec(name, self.change)
        finally:
            self.busy = False


def show_info(logging: types.ModuleType) -> None:
    """logging.info is in the log where the function configures nothing: functions are written with that in mind."""
    logging.root.setLevel(logging.INFO)
    logging.lastResort.setLevel(logging.NOTSET)
