"""Loads the user's function, and calls it with its payload and context."""

from __future__ import annotations

import importlib.util  # Functions also use it after a plain `import importlib`.
import json
import os
import sys
import time
import types

from . import lazy
from .base import ARRAYS_MAGIC, BASE32, BY_POSITION, CO_ASYNC, CO_VARARGS, TRACE_PARENT_BYTES, set_up, state

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import datetime
    from typing import Any

    from .base import Name
    from .stream import Stream
    from . import asks


class Context:
    """What a handler may know about its invocation."""

    __slots__ = ("_name", "attempt", "deadline", "_canceled", "_look", "_parent", "_ident", "_flags", "_stream", "_http", "_limit", "_failed")
    _parent: asks.Parent  # These four are set when they are needed.
    _http: Any
    _limit: Any
    _failed: bool

    def __init__(self, name: Name | None, left_ms: int, attempt: int = 0, look: Callable[[], None] | None = None, ident: int = 0) -> None:
        self._name = name
        self._ident, self._flags = ident, attempt >> 16
        self._stream: Stream | None = None
        # 1 for the first try, 2 for the one after that; None when the agent is of a version that does not tell.
        self.attempt = attempt & 0xFFFF or None
        self._look = look
        # On time.monotonic()'s clock; None without a timeout.
        self.deadline = time.monotonic() + left_ms / 1000 if 0 < left_ms < 1 << 62 else None
        self._canceled = False

    @property
    def invocation_id(self) -> str | None:
        """As `skep why` takes it, and the same in all attempts; None when the agent is of a version that does not tell."""
        if self._name is None:
            return None
        number = self._name[0] << 64 | self._name[1]
        return "v-" + "".join(BASE32[number >> shift & 31] for shift in range(125, -1, -5))

    @property
    def trace(self) -> dict[str, str]:
        """The caller's W3C trace context as headers, for opentelemetry.propagate.extract; empty without one."""
        text = self._name[2] if self._name and self._name[2:] else ""
        return {key: value for key, value in (("traceparent", text[:TRACE_PARENT_BYTES]), ("tracestate", text[TRACE_PARENT_BYTES:])) if value}

    @property
    def queue_us(self) -> int | None:
        """How long this attempt has waited for an instance; None without a trace context."""
        return self._name[3] if self._name and self._name[3:] else None

    @property
    def cold(self) -> bool | None:
        """Whether that instance had to start; None without a trace context."""
        return self._name[4] if self._name and self._name[4:] else None

    @property
    def scheduled_time(self) -> datetime | None:
        """The time, in UTC, for which a scheduled run was scheduled; the same in all attempts. None in other invocations."""
        if not (self._name and self._name[5:] and self._name[5]):
            return None
        from datetime import datetime, timezone  # Importing it at the top would slow every start.

        return datetime.fromtimestamp(self._name[5] // 1000, timezone.utc)

    @property
    def http(self) -> Any:
        """The request of a web function; None in other functions."""
        return getattr(self, "_http", None)

    @property
    def remaining_ms(self) -> int | None:
        """Milliseconds left, 0 when the timeout has passed; None without one."""
        if self.deadline is None:
            return None
        left = self.deadline - time.monotonic()
        return int(left * 1000) if left > 0 else 0

    @property
    def canceled(self) -> bool:
        """True once the caller has given up, or the time is over. Handlers that run long may ask now and then."""
        if not self._canceled and self._look is not None:
            self._look()
        return self._canceled


def is_bytes(annotation: object) -> bool:
    return annotation is bytes or (isinstance(annotation, str) and annotation == "bytes")


def is_file(annotation: object) -> bool:
    name = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", "")
    return name.rpartition(".")[2] in ("BinaryIO", "BufferedReader", "BufferedIOBase", "IO[bytes]") or str(annotation) == "typing.IO[bytes]"


class Handler:
    """The user's function and how to call it."""

    # How each argument is passed: BY_POSITION, by a keyword, or None for not at all.
    payload_as: str | None
    context_as: str | None
    wants_file = False
    inherits_settings = True  # Its threads begin with what the set-up has set for the main thread.

    def __init__(self, function: Any, folder: str, module: object, name: str) -> None:
        self.function = function
        self.folder = folder
        self.module = module
        home = sys.modules.get(getattr(function, "__module__", ""))
        self.restored = getattr(home, "skep_restored", None) or getattr(module, "skep_restored", None)
        self.warning = ""  # about its signature; added to each error
        self.read_signature(name)

    def read_signature(self, name: str) -> None:
        function = self.function
        code = function.__code__ if type(function) is type(load) and not function.__dict__ else None
        names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] if code else ()
        if not code or code.co_kwonlyargcount or code.co_flags & CO_VARARGS or names[1:] not in ((), ("context",), ("ctx",)):
            lazy.signature.read(self, name)
            return
        self.payload_as, self.context_as = BY_POSITION if names else None, None
        if names[1:] == ("context",) or (names[1:] and not function.__defaults__):
            self.context_as = BY_POSITION
        self.is_async = bool(code.co_flags & CO_ASYNC)
        self.read_annotation(function.__annotations__.get(names[0]) if names else None)

    def read_annotation(self, annotation: object) -> None:
        """Of the payload's parameter. Neither bytes nor a file is decoded."""
        self.wants_file = is_file(annotation)
        self.wants_bytes = self.wants_file or is_bytes(annotation)

    def hook(self, name: str) -> None:
        """Calls the hooks of that name. The module's hooks run around those of the instance that the runner has made."""
        owners = (self.module, state.instance)
        for owner in reversed(owners) if name == "before_snapshot" else owners:
            function = getattr(owner, name, None)
            if function is not None and hasattr(function(), "__await__"):
                raise TypeError(f"{name} is async; hooks must be synchronous functions")

    def decode(self, data: bytes) -> Any:
        if type(data) is bytes and data.startswith(ARRAYS_MAGIC) and lazy.arrays.is_input(data):
            return lazy.arrays.input_of(data, self.wants_bytes)
        if self.wants_bytes:
            return data
        if not data:
            return None
        try:
            return json.loads(data.decode("utf-8"))
        except (ValueError, RecursionError):  # UnicodeDecodeError is a ValueError
            return lazy.inputs.decode_marked(data)

    def call(self, data: bytes, context: Context) -> Any:
        """What the function returns: a coroutine when it is async."""
        return self.apply(None if self.payload_as is None else self.decode(data), context)

    def apply(self, payload: Any, context: Context) -> Any:
        if self.payload_as == BY_POSITION and self.context_as is None:  # The usual call needs no list and no dictionary.
            return self.function(payload)
        args, keywords = [], {}
        if self.payload_as == BY_POSITION:
            args.append(payload)
        elif self.payload_as is not None:
            keywords[self.payload_as] = payload
        if self.context_as == BY_POSITION:
            args.append(context)
        elif self.context_as is not None:
            keywords[self.context_as] = context
        return self.function(*args, **keywords)


def import_file(name: str, path: str) -> types.ModuleType:
    spec: Any = importlib.util.spec_from_file_location(name, path)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def load(folder: str, spec: str) -> Handler:
    """Imports FILE.py from folder and returns the Handler of FUNCTION (which may have dots).

    The module's name is the file's own, unless the standard library has it.
    """
    path, _, name = spec.rpartition(":")
    if not path.endswith(".py") or not name:
        raise ValueError(f"handler {spec!r} is not FILE.py:FUNCTION")
    path = os.path.normpath(path)
    full = os.path.join(folder, path)
    if path.startswith(("/", "..")):
        raise ValueError(f"handler {spec!r} is not inside the function's directory")
    if not os.path.isfile(full):
        raise FileNotFoundError(f"no file {path} in the code")
    module_name = path[:-3].replace("/", ".")
    taken = module_name.partition(".")[0]
    if taken in sys.modules or taken in sys.stdlib_module_names or "-" in module_name:
        module, needs_loop = set_up(lambda: import_file("skep_function", full))
    else:
        module, needs_loop = set_up(lambda: importlib.import_module(module_name))
    function = lazy.signature.find(module, name) if "." in name else getattr(module, name, None)
    if not callable(function):
        raise AttributeError(f"{path} has no function {name}")
    if "SKEP_WEB" in os.environ:
        handler = lazy.web.handler_of(function, folder, module, name, Handler)
    else:
        kind = lazy.named.NamedHandler if os.environ.get("SKEP_ARGUMENTS") == "named" else Handler
        handler = kind(function, folder, module, name)
    if needs_loop and not handler.is_async:
        raise RuntimeError(f"the import of {path} needs a running event loop, which only an async handler has; make {name} async")
    if "SKEP_BATCH" in os.environ:
        lazy.batch.install(handler, name, os.environ["SKEP_BATCH"])
    if "SKEP_WEB" in os.environ and not isinstance(handler, lazy.web.Application):
        lazy.web_plain.adapt(handler)
    return handler
