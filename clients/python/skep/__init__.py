"""Skep for Python. docs/guides/clients.md is the manual.

A directory imports only from those above it, and _client/ and _runner/ not from each other:

    _caller/    calls, spawns, maps, streams and their errors, over any transport
    _client/    the client of the HTTPS API, and sandboxes
    _runner/    runs a function's handler in an instance, and carries its nested calls
    app/        applications in one Python file
    _cli/       `python -m skep`
    _as_modal/  modal.py, which makes `import modal` give Skep when the directory is on the path

Each name is loaded at its first use, so that an instance starts without what it does not need.
"""

from __future__ import annotations

import importlib
import importlib.util

TYPE_CHECKING = False  # Importing typing would slow the start.

__all__ = [
    "AsyncMap",
    "AsyncStream",
    "Busy",
    "Canceled",
    "Client",
    "Completed",
    "Context",
    "Crashed",
    "Denied",
    "Error",
    "Failed",
    "File",
    "Final",
    "Function",
    "Gone",
    "Held",
    "Invalid",
    "Invocation",
    "Map",
    "NotEnded",
    "Notice",
    "Process",
    "Progress",
    "Response",
    "Sandbox",
    "SandboxInfo",
    "Saved",
    "Stream",
    "Timeout",
    "Tunnel",
    "Unknown",
    "Unreachable",
    "attach",
    "function",
    "invocation",
]
_CLIENT_NAMES = {*__all__, "Command", "Duration", "Output", "Trace", "__version__"}

# In a function, these names come from the modules of the node's runner. The client that an
# application of release 0.2.0 has brought along reads _IN_RUNNER and _RUNNER_NAMES["errors"].
_IN_RUNNER = getattr(globals()["__spec__"], "loader_state", None) == "runner"  # _runner/imports.py
_RUNNER_NAMES = {
    "errors": "Busy Canceled Crashed Denied Error Failed Gone Invalid NotEnded Timeout Unknown "
    "Unreachable",
    "map": "AsyncMap Map",
    "results": "File Response",
    "stream": "AsyncStream Stream",
}
_RUNNER_HOMES: dict[str, str] = {}
if _IN_RUNNER:
    _RUNNER_HOMES = {
        **dict.fromkeys(("Function", "Invocation", "function", "invocation"), "_runner.api"),
        "Context": "_runner.handler",
        "Final": "_runner.base",
        "Progress": "_runner.map_children",
    }
    for _module, _names in _RUNNER_NAMES.items():
        _RUNNER_HOMES.update(dict.fromkeys(_names.split(), f"_caller.{_module}"))
    globals()["__all__"] = sorted(_RUNNER_HOMES)  # The client takes long to load.


def _has_module(name: str) -> bool:
    """Of skep/app, a node has only the codec of values, without an __init__.py."""
    if not name.isidentifier() or name.startswith("__"):
        return False
    return getattr(importlib.util.find_spec(f"skep.{name}"), "origin", None) is not None


def _load(name: str) -> object:
    if name in _RUNNER_HOMES:
        return getattr(importlib.import_module(f"skep_runner.{_RUNNER_HOMES[name]}"), name)
    # In a function of release 0.2.0, only the application's library has Sandbox.create.
    is_of_library = name == "Sandbox" and _IN_RUNNER and _has_module("app")
    if name in _CLIENT_NAMES and not is_of_library:
        return getattr(importlib.import_module("skep._client"), name)
    if _has_module(name):
        return importlib.import_module(f"skep.{name}")
    if not name.startswith("_") and _has_module("app"):
        return getattr(importlib.import_module("skep.app"), name)
    raise AttributeError(f"module 'skep' has no attribute {name!r}")


def _library_names() -> list[str]:
    if not _has_module("app"):
        return []
    homes: dict[str, str] = importlib.import_module("skep.app")._HOMES
    return ["exception", *" ".join(homes.values()).split()]


def __dir__() -> list[str]:
    special = [name for name in globals() if name.startswith("__")]
    return sorted({*special, *_CLIENT_NAMES, *_library_names()})


if TYPE_CHECKING:
    from . import exception as exception
    from ._client import (
        AsyncMap as AsyncMap,
        AsyncStream as AsyncStream,
        Busy as Busy,
        Canceled as Canceled,
        Client as Client,
        Command as Command,
        Completed as Completed,
        Context as Context,
        Crashed as Crashed,
        Denied as Denied,
        Duration as Duration,
        Error as Error,
        Failed as Failed,
        File as File,
        Final as Final,
        Function as Function,
        Gone as Gone,
        Held as Held,
        Invalid as Invalid,
        Invocation as Invocation,
        Map as Map,
        NotEnded as NotEnded,
        Notice as Notice,
        Output as Output,
        Process as Process,
        Progress as Progress,
        Response as Response,
        Sandbox as Sandbox,
        SandboxInfo as SandboxInfo,
        Saved as Saved,
        Stream as Stream,
        Timeout as Timeout,
        Trace as Trace,
        Tunnel as Tunnel,
        Unknown as Unknown,
        Unreachable as Unreachable,
        __version__ as __version__,
        attach as attach,
        function as function,
        invocation as invocation,
    )
    from .app.application import App as App
    from .app.classes import Cls as Cls, parameter as parameter
    from .app.dictionary import Dict as Dict
    from .app.function import FunctionCall as FunctionCall
    from .app.image import Image as Image
    from .app.local_files import FilePatternMatcher as FilePatternMatcher
    from .app.marks import (
        asgi_app as asgi_app,
        batched as batched,
        concurrent as concurrent,
        enter as enter,
        exit as exit,
        fastapi_endpoint as fastapi_endpoint,
        method as method,
        web_endpoint as web_endpoint,
        web_server as web_server,
        wsgi_app as wsgi_app,
    )
    from .app.options import Cron as Cron, Period as Period, Retries as Retries
    from .app.output import enable_output as enable_output
    from .app.place import (
        current_function_call_id as current_function_call_id,
        current_input_id as current_input_id,
        is_local as is_local,
        scheduled_time as scheduled_time,
    )
    from .app.secret import Secret as Secret
    from .app.volume import Volume as Volume
else:

    def __getattr__(name: str) -> object:
        found = globals()[name] = _load(name)
        return found
