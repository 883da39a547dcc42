"""Skep for Python. docs/guides/clients.md is the manual.

    _client.py   the client of the HTTPS API, which also works alone, as a copy named skep.py
    _runner/     runs a function's handler in an instance, and gives it nested calls
    app/         applications in one Python file
    _cli/        `python -m skep`

Every name is loaded at its first use, because each start of an instance imports this file.
"""

from __future__ import annotations

import importlib
import importlib.util

TYPE_CHECKING = False  # Importing typing would slow the start.

__all__ = [  # noqa: F405
    "AsyncMap", "AsyncStream", "Busy", "Canceled", "Client", "Completed", "Context", "Crashed", "Denied", "Error", "Failed", "File", "Final", "Function",
    "Gone", "Held", "Invalid", "Invocation", "Map", "NotEnded", "Notice", "Process", "Progress", "Response", "Sandbox", "SandboxInfo", "Saved", "Stream",
    "Timeout", "Unknown", "Unreachable", "attach", "function", "invocation",
]
_TYPE_ALIASES = ("Command", "Duration", "Output", "Trace")
_RUNNER_NAMES = {
    "api": "AsyncMap Function Invocation Map Progress function invocation",
    "base": "Final",
    "errors": "Busy Canceled Crashed Denied Error Failed Gone Invalid NotEnded Timeout Unknown Unreachable",
    "files": "File Response",
    "handler": "Context",
    "items": "AsyncStream Stream",
}
_IN_RUNNER = getattr(globals()["__spec__"], "loader_state", None) == "runner"  # set by _runner/imports.py
_HOMES = dict.fromkeys([*__all__, *_TYPE_ALIASES, "__version__"], "skep._client")
if _IN_RUNNER:
    _HOMES.update({name: f"skep_runner.{module}" for module, names in _RUNNER_NAMES.items() for name in names.split()})
    globals()["__all__"] = [name for name in __all__ if _HOMES[name] != "skep._client"]  # The client takes long to load.
_CONSTRUCTORS = {"Function": ("from_name", "lookup", "from_id"), "Sandbox": ("create", "from_id", "from_name", "list")}


class _Constructor:
    """Forwards to the class of the same name in skep.app."""

    def __init__(self, owner: str, name: str) -> None:
        self.owner, self.name = owner, name

    def __get__(self, *_: object) -> object:
        return getattr(getattr(importlib.import_module("skep.app"), self.owner), self.name)


def _has_module(name: str) -> bool:
    """Of skep/app, a node has only the codec of values, without an __init__.py."""
    return name.isidentifier() and getattr(importlib.util.find_spec(f"skep.{name}"), "origin", None) is not None


def _find(name: str) -> object:
    if name in _HOMES and not (name == "Sandbox" and _IN_RUNNER and _has_module("app")):
        found = getattr(importlib.import_module(_HOMES[name]), name)
        for each in _CONSTRUCTORS.get(name, ()):
            setattr(found, each, _Constructor(name, each))
    elif not name.startswith("__") and _has_module(name):
        found = importlib.import_module(f"skep.{name}")
    elif not name.startswith("_") and _has_module("app"):
        found = getattr(importlib.import_module("skep.app"), name)
    elif name.startswith("_") and not name.startswith("__") and not _IN_RUNNER:
        return getattr(importlib.import_module("skep._client"), name)  # It may be a variable, so it is not kept.
    else:
        raise AttributeError(f"module 'skep' has no attribute {name!r}")
    globals()[name] = found
    return found


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})


if TYPE_CHECKING:
    from ._client import *  # noqa: F403
    from .app.application import App as App  # noqa: F401
    from .app.classes import Cls as Cls, parameter as parameter  # noqa: F401
    from .app.dictionary import Dict as Dict  # noqa: F401
    from .app.function import FunctionCall as FunctionCall  # noqa: F401
    from .app.image import Image as Image  # noqa: F401
    from .app.local_files import FilePatternMatcher as FilePatternMatcher  # noqa: F401
    from .app.marks import (  # noqa: F401
        asgi_app as asgi_app, batched as batched, concurrent as concurrent, enter as enter, exit as exit, fastapi_endpoint as fastapi_endpoint,
        method as method, web_endpoint as web_endpoint, web_server as web_server, wsgi_app as wsgi_app,
    )
    from .app.options import Cron as Cron, Period as Period, Retries as Retries  # noqa: F401
    from .app.output import enable_output as enable_output  # noqa: F401
    from .app.place import is_local as is_local, scheduled_time as scheduled_time  # noqa: F401
    from .app.secret import Secret as Secret  # noqa: F401
    from .app.volume import Volume as Volume  # noqa: F401
    from . import exception as exception  # noqa: F401
    from ._client import Command as Command, Duration as Duration, Output as Output, Trace as Trace, __version__ as __version__  # noqa: F401
else:
    __getattr__ = _find
