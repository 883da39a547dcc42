"""The client of Skep's HTTPS API. One file, standard library only; docs/guides/clients.md is its manual.

    import skep
    f = skep.function("thumbnail")
    small = f.call(picture)
    later = f.spawn(picture, key="order-7")
    small = later.result(timeout=30)
    for small in f.map(pictures, progress=True): ...
    for word in skep.function("chat").stream(prompt): ...
    with skep.function("tools").sandbox() as box: print(box.run(["ls", "/"]).stdout)

Methods with an `a` in front are the same for asyncio. Both kinds run the same coroutines over sockets that never block, and differ only in their
`_Waiter`. The blocking one never suspends, so `_run` takes a coroutine to its end in one step. A client serves any threads and event loops at once.
"""

from __future__ import annotations

import base64
import codecs
import collections
import contextlib
import dataclasses
import datetime
import errno
import functools
import io
import ipaddress
import itertools
import json
import math
import os
import random
import re
import selectors
import socket
import ssl
import sys
import threading
import time
import urllib.parse
import warnings
import weakref
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine, Iterable, Iterator, Mapping, Sequence, Sized
from typing import IO, TYPE_CHECKING, Any, Literal, NamedTuple, Protocol, TypedDict, TypeVar, Union

if TYPE_CHECKING:
    import asyncio  # else where it is used: it takes longer to load than all the rest

__version__ = "0.3.0"
__all__ = [
    "AsyncMap", "AsyncStream", "Busy", "Canceled", "Client", "Completed", "Context", "Crashed", "Denied", "Error", "Failed", "File", "Final", "Function",
    "Gone", "Held", "Invalid", "Invocation", "Map", "NotEnded", "Notice", "Process", "Progress", "Response", "Sandbox", "SandboxInfo", "Saved", "Stream",
    "Timeout", "Unknown", "Unreachable", "attach", "function", "invocation",
]

Duration = Union[float, str, datetime.timedelta]  # seconds, or a string such as "1h30m"
Output = Literal["auto", "bytes", "text", "json"]
Trace = Union[str, "_Headers"]  # a W3C traceparent, or headers with traceparent and tracestate
Command = Union[str, Sequence[Union[str, "os.PathLike[str]"]]]  # a line for sh, or a program and its arguments
_T = TypeVar("_T")
_Check = Callable[["_Waiter"], Coroutine[Any, Any, None]]
_H = TypeVar("_H", bound="_Hold")

# The API's limits.
_PAYLOAD_BYTES_MAX = 4 << 20  # also of a part
_LARGE_BYTES_MAX = 1 << 30
_BATCH_BYTES_MAX = 2 << 20  # of a batch before its last item: with that one it stays below the 8 MiB of a body
_BATCH_ITEMS_MAX = 256
_KEY_BYTES_MAX = 128
_TRACE_HEADER_CHARS_MAX = 4096  # so that no proxy refuses the request
_INLINE_BYTES_MAX = 16 << 10  # a larger output takes space in the payload stores
# A stream's frames: a byte with the kind, four with the size, and the data.
_ITEMS_TYPE = "application/skep-items"
_KIND_OUTPUTS: dict[int, Output] = {0: "auto", 1: "json", 4: "text"}  # other kinds are bytes
_KIND_END = 5
_KIND_MORE = 0x80  # the next frame continues the value
_EXEC_HEAD_BYTES_MAX = 1 << 20
_EXEC_DATA_BYTES = 512 << 10  # of a file or of input, in one request; proxies allow 1 MiB by default
_FORWARDED_MAX = 256  # connections to a forwarded port; more wait
_EXEC_TRIES_MAX = 5  # after a crash; one more try learns why the sandbox has ended
# What an answer may have.
_HEAD_BYTES_MAX = 64 << 10
_BODY_BYTES_MAX = _LARGE_BYTES_MAX
_INTERIM_ANSWERS_MAX = 100
# Connections of the whole process.
_CONNECTIONS_MAX = 4096
_HANDSHAKES_MAX = 64
_IDLE_CONNECTIONS_MAX = 64
_IDLE_S = 30.0  # skep-web closes a connection after 75 s, many proxies after 60
_CONNECT_S = 10.0
_OPTIONAL_PROXY_S = 2.0  # for a tunnel to loopback, before a direct connection is tried
_ANSWER_S = 30.0  # beyond the time that a request asks the server to wait
_GRACE_S = 1.0  # the silence that ends a request once the caller's timeout has passed
_WAIT_GRACE_S = 0.2  # the same for a wait for a result, where a missed answer does no harm
_RECONNECT_S = 10.0  # for a server that restarts, where `patience` does not apply
_RESTART_S = 30.0  # the same for a server that was reached before: it gives running calls 20 s before it restarts
_LONG_WAIT_S = 20.0
_FIRST_WAIT_S = 3.0  # Waits double from here, since the reason for a wait arrives at its end.
_EXEC_WAIT_S = 5.0  # A sandbox's notice arrives with a response.
_NOTICE_NEAR_S = 10.0
_SHARED_WAIT_S = 1.0  # on a connection that other waits may need
_SHORT_WAIT_S = 0.05
_MAP_WAIT_S = 3.0  # a map learns at the end of a wait that it is blocked
_BLOCKED_S = 12.0  # long enough for released outputs to be evicted, and for agents to send theirs again
_TURN_S = 0.25  # for the ends of some invocations, while others are not asked for
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_TIMER_S_MAX = 2_000_000  # poll() takes 31 bits of milliseconds


# ---- Errors ----


class Error(Exception):
    """All errors of this module. `code` is the status name, as `skep` prints it; the other fields are None where they do not apply."""

    code = "INTERNAL"
    invocation: str | None = None
    key: str | None = None  # with which a spawn can be made again without being done twice
    index: int | None = None  # of a map's input, from 0
    retry_after: float | None = None  # seconds
    _status = 0  # of the HTTP answer
    _unsent = False  # no connection was made
    _expired = False  # the caller's timeout passed without an answer


class Failed(Error):
    """The function failed. `output` is what its handler attached to the failure, if anything."""

    code = "FAILED"
    output: bytes | None = None


class Crashed(Failed):
    """The function's instance ended."""

    code = "CRASHED"


class Timeout(Error):
    """The invocation's time was up."""

    code = "TIMEOUT"


class NotEnded(Error):
    """The wait for a result is over, and the invocation goes on."""

    code = "TIMEOUT"


class Gone(Error):
    """The cluster does not know the invocation, or not any more; or the sandbox has ended."""

    code = "NOT_FOUND"


class Canceled(Error):
    """Somebody canceled the invocation."""

    code = "CANCELED"


class Busy(Error):
    """A limit is reached: the request was not done, or a map cannot go on."""

    code = "LIMIT"


class Denied(Error):
    """The token is unknown, has ended, or lacks the permission."""

    code = "DENIED"


class Invalid(Error):
    """The request or the client's settings are wrong, or there is no such function."""

    code = "INVALID"


class Unreachable(Error):
    """The cluster was not reached, and nothing was done."""

    code = "UNAVAILABLE"


class Unknown(Error):
    """The answer was lost: it may have been done."""

    code = "UNKNOWN"


class Final(Exception):
    """Raised by a function's handler: the invocation has failed for good, so no further attempt is made."""


for _class in (Error, *Error.__subclasses__(), Crashed, Final):
    _class.__module__ = __name__.removesuffix("._client")  # Tracebacks show the public name.

# In a function this module hides the runner's `skep`, and the runner knows only its own class.
if getattr(getattr(sys.modules.get("__main__"), "Final", None), "__module__", None) == "skep":
    globals()["Final"] = sys.modules["__main__"].Final
# In a function, `except skep.Failed` must catch the errors of nested calls and of a Client.
if __name__ == "skep._client" and sys.modules["skep"]._IN_RUNNER:
    globals().update({name: getattr(sys.modules["skep"], name) for name in sys.modules["skep"]._RUNNER_NAMES["errors"].split()})

_OF_WORK: dict[str, type[Error]] = {"FAILED": Failed, "CRASHED": Crashed, "TIMEOUT": Timeout, "CANCELED": Canceled}
_OF_REQUEST: dict[str, type[Error]] = {
    **_OF_WORK, "LIMIT": Busy, "DENIED": Denied, "UNAVAILABLE": Unreachable, "NOT_LEADER": Unreachable, "UNKNOWN": Unknown,
    **dict.fromkeys(("INVALID", "NOT_FOUND", "EXISTS", "CONFLICT", "UNSUPPORTED"), Invalid),
}


def _error(kind: type[Error], fields: dict[str, Any]) -> Error:
    """Of a problem, an item of a batch, or an outcome."""
    error = kind(fields.get("detail") or fields.get("message") or fields.get("code"))
    error.code = str(fields.get("code", kind.code))
    error.invocation = fields.get("invocation") or None
    if fields.get("retry_after_ms"):
        error.retry_after = fields["retry_after_ms"] / 1000
    if isinstance(error, Failed) and fields.get("output_base64"):
        error.output = base64.b64decode(fields["output_base64"])
    return error


def _refusal(fields: dict[str, Any], not_found: type[Error] = Invalid) -> Error:
    code = str(fields.get("code"))
    if code == "LIMIT" and fields.get("invocation"):
        return _error(Failed, fields)  # It has run, and its output is too large.
    return _error(not_found if code == "NOT_FOUND" else _OF_REQUEST.get(code, Error), fields)


def _passes(error: Error) -> bool:
    """Whether the same request may fare better later."""
    return isinstance(error, (Unreachable, Unknown)) or (isinstance(error, Busy) and error.retry_after is not None)


def _in_doubt(error: Error) -> Error:
    """What to raise when an earlier try may have been done: an error that says "nothing was done" would be wrong."""
    if not isinstance(error, (Unreachable, Busy, Denied)):
        return error
    doubt = Unknown(f"an answer was lost, and then: {error}")
    doubt.__cause__ = error
    return doubt


# ---- For handlers, so that type checkers and unit tests need no runner ----


class Context(Protocol):
    """The second parameter of a handler; see docs/guides/python-functions.md."""

    attempt: int | None
    deadline: float | None
    invocation_id: str | None
    remaining_ms: int | None
    canceled: bool
    trace: dict[str, str]
    queue_us: int | None
    cold: bool | None
    scheduled_time: datetime.datetime | None
    http: Any


class Response:
    """The result of a web function's handler, with a status and headers."""

    is_skep_response = True  # for the runner

    def __init__(self, body: object = None, status: int = 200, headers: Mapping[str, object] | Iterable[tuple[str, object]] = ()) -> None:
        self.body, self.status = body, status
        self.headers = list(headers.items() if isinstance(headers, Mapping) else headers)


def File(path: str | os.PathLike[str], *, delete: bool = False) -> IO[bytes]:
    """The content of the file at `path`, as a handler's result. With `delete`, the file's space is freed once it is sent."""
    file = open(path, "rb")
    if delete:
        os.unlink(path)
    return file


# ---- Values ----

_UNIT_S = {"ms": 0.001, "s": 1, "min": 60, "m": 60, "h": 3600, "d": 86400}
_AMOUNT = r"(\d+(?:\.\d+)?) ?(ms|s|min|m|h|d)"


def _seconds(name: str, value: Duration) -> float:
    if isinstance(value, datetime.timedelta):
        value = value.total_seconds()
    if isinstance(value, str) and re.fullmatch(f"(?:{_AMOUNT})+", value):
        return sum(float(number) * _UNIT_S[unit] for number, unit in re.findall(_AMOUNT, value))
    if isinstance(value, (int, float)) and 0 <= value < math.inf:
        return value
    raise Invalid(f'{name}: {value!r} is not a duration: give seconds, a timedelta, or a string such as "1h30m"')


def _milliseconds(name: str, value: Duration) -> int:
    """At least 1, since 0 means "not given" to the server."""
    return max(1, round(_seconds(name, value) * 1000))


class _Options(TypedDict):
    priority: int | None
    delay: Duration | None
    at: datetime.datetime | None
    deadline: Duration | None
    ttl: Duration | None
    timeout: Duration | None
    trace: Trace | None


def _spawn_options(given: _Options) -> dict[str, Any]:
    times = {"delay": given["delay"], "deadline": given["deadline"], "ttl": given["ttl"], "timeout": given["timeout"]}
    options = {f"{name}_ms": _milliseconds(name, value) for name, value in times.items() if value is not None}
    if given["at"] is not None:
        if not callable(getattr(given["at"], "timestamp", None)):
            raise Invalid(f"at: {given['at']!r} is not a datetime")
        options["at_ms"] = round(given["at"].timestamp() * 1000)
    if given["priority"] is not None:
        options["priority"] = given["priority"]
    return options


class _Headers(Protocol):
    """The headers of Flask and http.server are not mappings."""

    def items(self) -> Iterable[tuple[str, str]]: ...


def _current_span() -> dict[str, str]:
    """Empty unless the program has loaded OpenTelemetry and has a span."""
    current = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    span = current().get_span_context() if current else None
    if span is None or not span.is_valid:
        return {}
    return {"traceparent": f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}",
            "tracestate": span.trace_state.to_header() if span.trace_state else ""}


def _trace_headers(trace: Trace | None) -> str:
    """The server validates the values. A value that no header can hold is left out, since a trace context never fails a request."""
    carrier = _current_span() if trace is None else {"traceparent": trace} if isinstance(trace, str) else trace
    if not hasattr(carrier, "items"):
        raise Invalid(f"trace: {trace!r} is neither a traceparent nor a mapping of headers")
    lines = ""
    for name in ("traceparent", "tracestate"):
        value = ",".join(str(text) for key, text in carrier.items() if text and str(key).lower() == name).strip()
        if len(value) > _TRACE_HEADER_CHARS_MAX or not re.fullmatch(r"[\t -~]+", value):
            break
        lines += f"{name}: {value}\r\n"
    return lines


def _key(key: str | None, room: int = 0) -> str:
    if key is None:
        return os.urandom(16).hex()
    if not isinstance(key, str) or not key.isprintable() or key != key.strip() or not 1 <= len(key.encode()) <= _KEY_BYTES_MAX - room:
        raise Invalid(f"key: {key!r} is not 1 to {_KEY_BYTES_MAX - room} bytes of printable text without leading or trailing spaces")
    return key


_SURROGATE_PAIR = re.compile("[\ud800-\udbff][\udc00-\udfff]")


def _json_fault(value: object) -> str | None:
    """The path to the first member that JSON would change or cannot hold, and the reason."""
    if isinstance(value, str):
        return None if value.isascii() or not _SURROGATE_PAIR.search(value) else " has two surrogates that JSON would join into one character"
    if isinstance(value, float):
        return None if math.isfinite(value) else f" is {value}, which JSON cannot hold"
    if value is None or isinstance(value, int):
        return None
    if isinstance(value, dict):
        converted = set()
        for key, member in value.items():
            if not isinstance(key, str):
                if _json_fault(key) or isinstance(key, tuple):
                    return f" has the key {key!r}, which JSON cannot hold: convert it with str()"
                if (name := json.dumps(key)) in value or name in converted:
                    return f' has two keys that both become "{name}" in JSON'
                converted.add(name)
            if fault := _json_fault(key) or _json_fault(member):
                return f"[{key!r}]{fault}"
        return None
    if isinstance(value, (list, tuple)):
        for index, member in enumerate(value):
            if fault := _json_fault(member):
                return f"[{index}]{fault}"
        return None
    return f" has the type {type(value).__name__}, which JSON cannot hold: convert it, or pass bytes as the whole payload"


def _converted(payload: object) -> object:
    """Converts arrays, dataclasses and other types by the rules of a handler's result. A copy of this file lacks those rules."""
    from ._runner import encoding

    try:
        return encoding.plain(payload, "payload")
    except ValueError as error:
        raise Invalid(str(error)) from None


def _encode(payload: object) -> bytes:
    if payload is None:
        return b""
    if isinstance(payload, (bytes, bytearray, memoryview)):
        data = bytes(payload)
    else:
        try:
            if fault := _json_fault(payload):
                if __name__ != "skep._client" or isinstance(payload, os.PathLike):  # A spawn sends the content of a path.
                    raise Invalid(f"payload{fault}")
                payload = _converted(payload)
            # Python's escape for a lone surrogate is also JSON's.
            data = json.dumps(payload, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode(errors="backslashreplace")
        except RecursionError:
            raise Invalid("the payload contains itself, or is nested too deeply") from None
        except (TypeError, ValueError) as error:
            raise Invalid(f"the payload is neither bytes nor JSON: {error}") from None
    if len(data) > _LARGE_BYTES_MAX:
        raise Invalid(f"the payload has {len(data)} bytes, at most {_LARGE_BYTES_MAX} are allowed")
    return data


def _with_arrays(payload: object) -> bytes:
    if __name__ != "skep._client":
        raise Invalid("arrays=True needs the package skep; a copy of its file skep.py sends only JSON and bytes")
    from ._runner import encoding
    from .app import value_plain

    return value_plain.dumps(payload, encoding.convert, "payload")


def _finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text[:40]} is not a finite float")
    return number


def _decode(data: bytes, output: Output, invocation_id: str | None) -> Any:
    if output == "bytes":
        return data
    try:
        text = data.decode()
        if output == "text":
            return text
        return json.loads(text, parse_constant=_finite, parse_float=_finite) if text else None
    except (ValueError, RecursionError) as error:
        if output == "auto":
            return data
        raise _error(Failed, {"message": f"the output is not valid {output}: {error}", "invocation": invocation_id}) from None


class _InParts(NamedTuple):
    """An output over 4 MiB that is still to be fetched."""

    invocation: str
    size: int


def _value(outcome: dict[str, Any], output: Output) -> Any:
    """Of an outcome that has ended; raises what it ended with."""
    if outcome["state"] != "done":
        raise _error(_OF_WORK.get("CANCELED" if outcome["state"] == "canceled" else outcome["code"], Failed), outcome)
    if outcome.get("output_parts"):
        return _InParts(outcome["invocation"], outcome["output_bytes"])
    text = outcome.get("output")
    return _decode(base64.b64decode(outcome.get("output_base64", "")) if text is None else text.encode(), output, outcome["invocation"])


def _printable(text: str, stream: IO[str]) -> str:
    """A function's text without control characters, if the stream is a terminal."""
    if not hasattr(stream, "isatty") or not stream.isatty():  # A program's own stream may have only write and flush.
        return text
    return re.sub("[\x00-\x08\x0b-\x1f\x7f-\x9f]", "?", text.replace("\r\n", "\n"))


def _explain(text: str) -> None:
    """The cluster's explanations may quote a function."""
    if sys.stderr is not None:
        print(_printable(f"skep: {text}", sys.stderr), file=sys.stderr, flush=True)


# ---- Waiting ----


class _Waiter:
    """Blocks the thread."""

    def loop(self) -> object:
        """The event loop that has to run for this waiter's requests to advance."""
        return None

    def alarm(self) -> tuple[Callable[[], None], Callable[[float | None], Coroutine[Any, Any, None]]]:
        """A function that any thread may call, and a wait that this call ends."""
        event = threading.Event()

        async def wait(seconds: float | None) -> None:
            event.wait(seconds)

        return event.set, wait

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def resolve(self, host: str, port: int, seconds: float) -> Sequence[tuple[Any, ...]]:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def ready(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        # Either kind needs no descriptor of its own; poll has no limit on the descriptor's number.
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
            selector.register(sock, selectors.EVENT_WRITE if write else selectors.EVENT_READ)
            until = time.monotonic() + (math.inf if seconds is None else seconds)
            while os.name == "nt" and until - time.monotonic() > 0.5:  # There, Ctrl-C does not end a wait.
                if selector.select(0.5):
                    return True
            return bool(selector.select(None if seconds is None else max(0.0, until - time.monotonic())))


class _LoopWaiter(_Waiter):
    """Lets the event loop go on."""

    def loop(self) -> asyncio.AbstractEventLoop:
        import asyncio

        return asyncio.get_running_loop()

    def alarm(self) -> tuple[Callable[[], None], Callable[[float | None], Coroutine[Any, Any, None]]]:
        import asyncio

        loop = self.loop()
        rung: asyncio.Future[None] = loop.create_future()

        def ring() -> None:
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(rung.set_result, None)

        async def wait(seconds: float | None) -> None:
            await asyncio.wait([rung], timeout=seconds)

        return ring, wait

    async def sleep(self, seconds: float) -> None:
        import asyncio

        await asyncio.sleep(seconds)

    async def resolve(self, host: str, port: int, seconds: float) -> Sequence[tuple[Any, ...]]:
        import asyncio

        with contextlib.suppress(socket.gaierror):  # An IP address needs no thread.
            return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)
        try:
            return await asyncio.wait_for(self.loop().getaddrinfo(host, port, type=socket.SOCK_STREAM), seconds)
        except asyncio.TimeoutError:
            raise TimeoutError(f"no address for {host} in time") from None

    async def ready(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        import asyncio

        loop = asyncio.get_running_loop()
        woken: asyncio.Future[None] = loop.create_future()
        descriptor = sock.fileno()

        def wake() -> None:
            if not woken.done():
                woken.set_result(None)

        try:
            (loop.add_writer if write else loop.add_reader)(descriptor, wake)
        except NotImplementedError:  # the default loop on Windows
            twin = socket.fromfd(descriptor, sock.family, sock.type)  # A canceled caller closes `sock` while the other thread still watches.
            return await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(self.ready_once(twin, write, seconds), _selector_loop(os.getpid())))
        try:
            await asyncio.wait([woken], timeout=seconds)
            return woken.done()
        finally:
            (loop.remove_writer if write else loop.remove_reader)(descriptor)

    async def ready_once(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        with sock:
            return await self.ready(sock, write, seconds)


@functools.lru_cache(maxsize=1)
def _selector_loop(pid: int) -> asyncio.AbstractEventLoop:
    """Watches sockets in a thread, for event loops that cannot."""
    import asyncio

    loop = asyncio.SelectorEventLoop()
    threading.Thread(target=loop.run_forever, name="skep-selector", daemon=True).start()
    return loop


_BLOCKING = _Waiter()
_LOOP = _LoopWaiter()


def _run(coroutine: Coroutine[Any, Any, _T]) -> _T:
    """Runs a coroutine that waits by _BLOCKING alone."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        value: _T = end.value
        return value
    raise AssertionError("a blocking call was suspended")


# ---- HTTP/1.1 ----


@dataclasses.dataclass
class _Answer:
    status: int
    headers: dict[str, str]
    body: bytes
    doubted: bool = False  # the answer to an earlier try was lost
    json: dict[str, Any] = dataclasses.field(default_factory=dict)  # the body, if the request needs JSON
    source: _Connection | None = None  # of a stream, whose body is still to be read
    leave: Callable[[], None] = lambda: None  # gives that connection back to the pool

    def fields(self, *needed: str) -> dict[str, Any]:
        """The body as a JSON object with these keys. What else a proxy or another server says tells nothing of what was done."""
        with contextlib.suppress(ValueError, RecursionError):
            found = json.loads(self.body)
            if isinstance(found, dict) and all(name in found for name in needed):
                return found
        if self.status == 413:
            raise Invalid("the request body is too large for a proxy in front of Skep (status 413)")
        kind = Invalid if 300 <= self.status < 500 else Unknown
        raise kind(f"the answer is not from Skep: status {self.status}, {self.body[:200]!r}")


class _Deadline(NamedTuple):
    until: float  # the end of the caller's timeout
    grace: float  # the silence that ends a request after that


def _silence_s(limit: float, deadline: _Deadline, due: float = 0.0) -> float:
    """How long the server may stay silent: `limit` beyond the time when its answer is due, but only the grace beyond the caller's time."""
    now = time.monotonic()
    return math.inf if due == math.inf else max(0.0, due - now) + min(limit, max(0.0, deadline.until - max(now, due)) + deadline.grace)


class _Connection:
    """Raises OSError when it breaks or stays silent too long, and ValueError over an answer that is no HTTP. A slow transfer is not cut off."""

    def __init__(self, sock: socket.socket, owner: object, waiter: _Waiter, deadline: _Deadline) -> None:
        self.sock, self.owner, self.waiter = sock, owner, waiter
        self.limit, self.deadline, self.due = _CONNECT_S, deadline, 0.0  # for _silence_s
        self.unread = bytearray()
        self.pid = os.getpid()
        self.idle_since: float | None = None  # None: it cannot be used again
        self.when_late: _Check | None = None  # runs once, if the answer has not begun after _FIRST_WAIT_S

    async def wait(self, write: bool) -> None:
        if self.when_late and not write and _silence_s(self.limit, self.deadline, self.due) > _FIRST_WAIT_S:
            if await self.waiter.ready(self.sock, write, _FIRST_WAIT_S):
                return
            check, self.when_late = self.when_late, None
            await check(self.waiter)
        left = _silence_s(self.limit, self.deadline, self.due)
        if not await self.waiter.ready(self.sock, write, left if left < _TIMER_S_MAX else None):
            raise TimeoutError("no answer in time")

    async def step(self, action: Callable[[], _T], write: bool = False) -> _T:
        while True:
            try:
                return action()
            except ssl.SSLWantReadError:
                wants_write = False
            except ssl.SSLWantWriteError:
                wants_write = True
            except BlockingIOError:
                wants_write = write
            await self.wait(wants_write)

    async def connect(self, address: Any) -> None:
        self.sock.setblocking(False)
        if isinstance(address, str):  # A Unix socket connects at once, or not at all.
            self.sock.connect(address)
            return
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # A call may be silent for hours. These notice within a minute that the server's machine has gone.
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (("TCP_KEEPIDLE", 30), ("TCP_KEEPALIVE", 30), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 3)):  # macOS has the second name.
            if hasattr(socket, name):
                self.sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        with contextlib.suppress(BlockingIOError):
            self.sock.connect(address)
        await self.wait(write=True)
        number = self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if number:
            raise OSError(number, os.strerror(number))

    async def tunnel(self, proxy: _Proxy, authority: str) -> None:
        await self.send(f"CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{proxy.header}\r\n".encode())
        _, status, _ = await self.head()
        if 300 <= status < 500 and status not in (408, 429):
            hint = "check the user and password in its URL" if status == 407 else "to connect directly, add the host to NO_PROXY"
            raise Invalid(f"the proxy {proxy.name} refuses to connect to {authority} (status {status}); {hint}")
        if status >= 300 or self.unread:
            raise ConnectionError(f"no tunnel (status {status})")

    async def secure(self, tls: ssl.SSLContext, host: str) -> None:
        self.sock = secured = tls.wrap_socket(self.sock, server_hostname=host, do_handshake_on_connect=False)
        await self.step(secured.do_handshake)

    def usable(self) -> bool:
        """A server that has closed the connection, or is about to, has sent something."""
        if self.pid != os.getpid() or self.idle_since is None or time.monotonic() - self.idle_since > _IDLE_S:
            return False
        try:
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, (ssl.SSLWantReadError, BlockingIOError))
        return False

    async def fill(self) -> bool:
        data = await self.step(lambda: self.sock.recv(1 << 16))
        self.unread += data
        return bool(data)

    async def copy(self, size: int, body: io.BytesIO) -> None:
        """Appends so many bytes. The value of a BytesIO needs no further copy."""
        if not 0 <= size <= _BODY_BYTES_MAX - body.tell():
            raise ValueError(f"a body of {body.tell() + size} bytes")
        written = body.write(memoryview(self.unread)[:size])
        del self.unread[:written]
        while written < size:
            if not (data := await self.step(lambda: self.sock.recv(1 << 16))):
                raise ConnectionError("the connection was closed in the middle of the answer")
            self.unread += data[size - written:]
            written += body.write(data[:size - written])

    async def take(self, size: int) -> bytes:
        if not 0 <= size <= len(self.unread):
            await self.copy(size, body := io.BytesIO())
            return body.getvalue()
        data = bytes(memoryview(self.unread)[:size])
        del self.unread[:size]
        return data

    async def line(self, end: bytes) -> str:
        while (at := self.unread.find(end)) < 0:
            if len(self.unread) > _HEAD_BYTES_MAX:
                raise ValueError(f"headers of over {_HEAD_BYTES_MAX} bytes")
            if not await self.fill():
                raise ConnectionError("the connection was closed")
        return (await self.take(at + len(end)))[:at].decode("latin-1")

    async def copy_chunk(self, body: io.BytesIO) -> bool:
        """False at the body's end."""
        size = int((await self.line(b"\r\n")).partition(";")[0], 16)
        await self.copy(size, body)
        while await self.line(b"\r\n"):  # Only the last chunk has trailers.
            if size:
                raise ValueError("a chunk that is too long")
        return size > 0

    async def chunk(self) -> bytes:
        """Empty at the body's end."""
        await self.copy_chunk(data := io.BytesIO())
        return data.getvalue()

    async def chunks(self) -> bytes:
        body = io.BytesIO()
        while await self.copy_chunk(body):
            pass
        return body.getvalue()

    async def head(self) -> tuple[str, int, dict[str, str]]:
        """The HTTP version, status and headers of the final answer."""
        for _ in range(_INTERIM_ANSWERS_MAX + 1):
            first, *lines = (await self.line(b"\r\n\r\n")).split("\r\n")
            found = re.match(r"HTTP/(1\.[01]) ([1-5]\d\d)\b", first)
            if not found:
                raise ValueError(f"not an HTTP answer: {first[:80]!r}")
            if int(found[2]) >= 200:
                return found[1], int(found[2]), {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        raise ValueError(f"over {_INTERIM_ANSWERS_MAX} interim answers")

    async def answer(self, stream: bool) -> _Answer:
        version, status, headers = await self.head()
        self.when_late = None
        if stream and status == 200 and headers.get("content-type", "").startswith((_ITEMS_TYPE, "text/event-stream")):
            return _Answer(status, headers, b"", source=self)
        self.due = 0.0
        if headers.get("transfer-encoding", "").lower() == "chunked":
            body = await self.chunks()
        elif "content-length" in headers:
            body = await self.take(int(headers["content-length"]))
        else:
            raise ValueError("the answer has no length, so it may be incomplete")
        if version == "1.1" and "close" not in headers.get("connection", "").lower() and not self.unread:
            self.idle_since = time.monotonic()
        return _Answer(status, headers, body)

    async def send(self, data: bytes) -> bool:
        """Returns whether the peer took all of it. A server that refuses a request before its end has said why."""
        rest = memoryview(data)
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            while rest:
                rest = rest[await self.step(lambda: self.sock.send(rest), write=True):]
        return not rest

    async def upload(self, data: bytes) -> bool:
        """As `send`, for the input of a call, which the function reads when it likes. It may answer before it reads on, so that is read too."""
        rest, silent_at = memoryview(data), math.inf
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            while rest:
                try:
                    rest, silent_at = rest[self.sock.send(rest):], math.inf
                    continue
                except _WOULD_BLOCK:
                    silent_at = min(silent_at, time.monotonic() + _silence_s(self.limit, self.deadline, self.due))
                with contextlib.suppress(*_WOULD_BLOCK):
                    while len(self.unread) < _BODY_BYTES_MAX:
                        if not (answered := self.sock.recv(1 << 16)):
                            return False
                        self.unread += answered
                if re.match(rb"HTTP/1\.. [345]", self.unread):
                    return False
                if not await self.waiter.ready(self.sock, True, _SHORT_WAIT_S) and time.monotonic() > silent_at:
                    raise TimeoutError("no answer in time")
        return not rest

    async def exchange(self, head: bytes, body: bytes, waits: float, stream: bool) -> _Answer:
        self.idle_since, self.limit = None, _ANSWER_S
        if len(body) > _PAYLOAD_BYTES_MAX and waits:
            self.due = time.monotonic() + waits
            whole = await self.send(head) and await self.upload(body)
        else:
            whole = await self.send(head + body) if len(body) < 1 << 16 else await self.send(head) and await self.send(body)
            self.due = time.monotonic() + waits
        answer = await self.answer(stream)
        if not whole:
            self.idle_since = None
        return answer


# ---- The connection pool ----

# Each kind of request has a lane with its own queue, so that slow kinds cannot hold up the others. These are the most connections of a lane.
# Like _HANDSHAKES_MAX they count per event loop, since a loop that is stopped or blocked gives none back.
# A "wait" for outcomes moves to the lane "long" if that has room; otherwise it lasts only _SHARED_WAIT_S.
_LANES = {"cancel": 16, "poll": 32, "spawn": 64, "wait": 16, "call": _CONNECTIONS_MAX}
_LONG_WAITS_MAX = 64
_LANE_RESERVE = 4  # connections that a lane gets however busy the others are


def _connections_max() -> int:
    """What the limit on open files allows, less some descriptors for the rest of the program."""
    try:
        files = os.sysconf("SC_OPEN_MAX")
    except (AttributeError, ValueError, OSError):
        files = 512
    return _CONNECTIONS_MAX if files < 0 else min(_CONNECTIONS_MAX, files - max(32, files // 16))


def _lacks_descriptors(error: Exception) -> bool:
    return getattr(error, "errno", None) in (errno.EMFILE, errno.ENFILE)


class _Ticket:
    """A request's place in the pool.

        queued -> admitted -> left
        queued <-> riding -> left     an admitted wait asks for this ticket's outcome along with its own
    """

    def __init__(self, owner: object, lane: str, waiter: _Waiter, awaited: str | None) -> None:
        self.owner, self.lane, self.loop = owner, lane, waiter.loop()
        self.ring, self.wait = waiter.alarm()
        self.awaited = awaited  # the id of an invocation, if the ticket may ride or take riders
        self.state = "queued"
        self.queued_at = time.monotonic()
        self.connection: _Connection | None = None
        self.connecting = False
        self.riders: list[_Ticket] = []
        self.outcome: dict[str, Any] | None = None  # of a rider


class _Pool:
    """Bounds the connections of all clients, threads and event loops, since they share the process's descriptors."""

    def __init__(self) -> None:
        self.lock = threading.RLock()  # Finalizers and signal handlers may enter it again.
        self.limit = _connections_max()
        self.queues: dict[tuple[str, object], collections.OrderedDict[_Ticket, None]] = {}  # by lane and event loop; none is empty
        self.held: collections.Counter[object] = collections.Counter()  # admitted tickets by lane, and by lane and event loop
        self.connecting: collections.Counter[object] = collections.Counter()  # by event loop
        self.admitted = 0
        self.idle: dict[_Connection, None] = {}  # oldest first

    def enter(self, ticket: _Ticket) -> None:
        with self.lock:
            if not self.admitted and not self.queues:
                self.limit = _connections_max()
            self.enqueue(ticket)
            self.dispatch()

    def connected(self, ticket: _Ticket) -> None:
        with self.lock:
            if ticket.connecting:
                self.connecting -= collections.Counter([ticket.loop])  # This drops a count of 0.
            ticket.connecting = False
            self.dispatch()

    def leave(self, ticket: _Ticket, outcomes: dict[str, dict[str, Any]]) -> None:
        """For a ticket in any state. Its riders get their outcomes, or queue again."""
        with self.lock:
            if ticket.state == "queued":
                self.dequeue(ticket)
            if ticket.state == "admitted":
                self.count(ticket, -1)
            ticket.state = "left"
            for rider in (each for each in ticket.riders if each.state == "riding"):
                rider.outcome = outcomes.get(rider.awaited or "")
                if rider.outcome is None:
                    self.enqueue(rider)
                else:
                    rider.ring()
            # Closing is also what cancels the call of a caller who is interrupted.
            if ticket.connection is not None and ticket.connection.idle_since is None:
                ticket.connection.sock.close()
            elif ticket.connection is not None:
                self.idle[ticket.connection] = None
            self.connected(ticket)

    def shrink(self) -> bool:
        """For a process that is out of descriptors. Returns whether another request will give one back."""
        with self.lock:
            self.limit = min(self.limit, self.admitted - 1)
            return self.admitted > 1 or bool(self.idle)

    def close_idle(self, owner: object) -> None:
        with self.lock:
            for connection in list(self.idle):
                if connection.owner is owner:
                    self.drop(connection)

    # The caller of the following methods holds the lock.

    def drop(self, connection: _Connection) -> None:
        self.idle.pop(connection, None)
        connection.sock.close()

    def enqueue(self, ticket: _Ticket) -> None:
        ticket.state = "queued"
        self.queues.setdefault((ticket.lane, ticket.loop), collections.OrderedDict())[ticket] = None

    def dequeue(self, ticket: _Ticket) -> None:
        queue = self.queues.get((ticket.lane, ticket.loop), collections.OrderedDict())
        queue.pop(ticket, None)
        if not queue:
            self.queues.pop((ticket.lane, ticket.loop), None)

    def count(self, ticket: _Ticket, change: int) -> None:
        self.admitted += change
        for key in (ticket.lane, (ticket.lane, ticket.loop)):
            self.held[key] += change
            if not self.held[key]:
                del self.held[key]

    def idle_for(self, ticket: _Ticket) -> _Connection | None:
        return next((each for each in reversed(list(self.idle)) if each.owner is ticket.owner), None)

    def reserve(self) -> int:
        return min(_LANE_RESERVE, self.limit // 16)

    def has_spare(self) -> bool:
        return self.admitted < self.limit - (len(_LANES) - 1) * self.reserve()

    def may_wait_long(self, ticket: _Ticket) -> bool:
        return ticket.lane == "wait" and self.has_spare() and self.held["long"] < min(_LONG_WAITS_MAX, self.limit // 8)

    def may_admit(self, ticket: _Ticket) -> bool:
        # The lane's connections may all belong to an event loop that is stopped, or that is blocked by this very request.
        if not self.held[ticket.lane, ticket.loop]:
            return True
        within_lane = self.held[ticket.lane, ticket.loop] < _LANES[ticket.lane]
        has_room = self.may_wait_long(ticket) or self.held[ticket.lane] < self.reserve() or (within_lane and self.has_spare())
        return has_room and (self.connecting[ticket.loop] < _HANDSHAKES_MAX or self.idle_for(ticket) is not None)

    def admit(self, ticket: _Ticket) -> None:
        self.dequeue(ticket)
        if ticket.awaited:
            behind = list(itertools.islice(self.queues.get((ticket.lane, ticket.loop), ()), _BATCH_ITEMS_MAX - 1))
            ticket.riders = [each for each in behind if each.awaited and each.owner is ticket.owner]
        for rider in ticket.riders:
            self.dequeue(rider)
            rider.state = "riding"
        if self.may_wait_long(ticket):
            ticket.lane = "long"
        ticket.state, ticket.connection = "admitted", self.idle_for(ticket)
        self.count(ticket, 1)
        if ticket.connection is None:
            ticket.connecting = True
            self.connecting[ticket.loop] += 1
        else:
            self.idle.pop(ticket.connection, None)
        ticket.ring()

    def dispatch(self) -> None:
        while heads := [head for queue in list(self.queues.values()) if queue and self.may_admit(head := next(iter(queue)))]:
            self.admit(min(heads, key=lambda ticket: ticket.queued_at))
        while self.idle and len(self.idle) > min(_IDLE_CONNECTIONS_MAX, self.limit - self.admitted):
            self.drop(next(iter(self.idle)))


_pool = _Pool()


def _close_idle(owner: object) -> None:
    _pool.close_idle(owner)


def _reset_pool() -> None:
    """A forked child has neither the parent's threads nor its turn on the connections."""
    global _pool
    inherited, _pool = _pool, _Pool()
    for connection in inherited.idle:
        connection.sock.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_pool)


# ---- Settings ----


class _Settings(NamedTuple):
    url: str
    token: str
    ca: str | None
    ca_source: str  # for messages
    proxy: str | None
    local: str | None = None  # the path of the instance's socket, which needs no token


class _Given(NamedTuple):
    """The arguments of a Client."""

    url: str | None = None
    token: str | None = None
    token_file: str | None = None
    ca: str | None = None
    proxy: str | Literal[False] | None = None


class _Proxy(NamedTuple):
    name: str  # without the password
    host: str
    port: int
    header: str


def _web_file() -> str:
    contexts = os.environ.get("SKEP_CONTEXTS")
    folder = os.path.dirname(contexts) if contexts else os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "skep")
    return os.path.join(folder, "web.json")


def _read_text(path: str) -> str:
    """Accepts what editors and PowerShell write: UTF-8 or UTF-16, with or without a byte order mark."""
    try:
        with open(path, "rb") as f:
            data = f.read()
        encoding = "utf-16-le" if data[:2] == b"\xff\xfe" or data[1:2] == b"\0" else "utf-16-be" if data[:2] == b"\xfe\xff" or data[:1] == b"\0" else "utf-8"
        return data.decode(encoding).removeprefix("\ufeff")
    except OSError as error:
        raise Invalid(f"{path}: {error.strerror}") from error
    except UnicodeError:
        raise Invalid(f"{path}: the file is neither UTF-8 nor UTF-16") from None


def _saved(path: str) -> dict[str, str]:
    try:
        text = _read_text(path)
        saved = json.loads(text)
    except Invalid as error:
        if isinstance(error.__cause__, FileNotFoundError):
            return {}
        raise
    except (ValueError, RecursionError) as error:
        raise Invalid(f"{path}: not valid JSON: {error if text.strip() else 'the file is empty'}") from None
    if not isinstance(saved, dict):
        raise Invalid(f"{path}: not an object with the strings url, token and ca")
    for name in ("url", "token", "ca"):
        if not isinstance(saved.get(name) or "", str):
            raise Invalid(f"{path}: {name} is not a string")
    return {name: (saved.get(name) or "").strip() for name in ("url", "token", "ca")}


def _saved_ca(path: str, ca: str) -> str:
    """A relative path starts at web.json's directory, or else at the working directory."""
    ca = os.path.expanduser(ca)
    beside = os.path.join(os.path.dirname(path), ca)
    return ca if os.path.exists(ca) and not os.path.exists(beside) else beside


def _token_in(path: str | None) -> str | None:
    if path and not (token := _read_text(os.path.expanduser(path)).strip()):
        raise Invalid(f"{path}: the token file is empty")
    return token if path else None


def _settings(given: _Given) -> _Settings:
    """Arguments come first, then the environment, then web.json, then the socket of a `server` function."""
    url, ca, ca_source = given.url or os.environ.get("SKEP_URL"), given.ca or os.environ.get("SKEP_CA"), "ca"
    token = given.token or _token_in(given.token_file) or os.environ.get("SKEP_TOKEN") or _token_in(os.environ.get("SKEP_TOKEN_FILE"))
    path = _web_file()
    try:
        saved = _saved(path)
    except Invalid:
        if not (url and token):
            raise
        saved = {}
    # Another address may be another cluster: it does not get the file's token, and the file's authority says nothing of it.
    if not url or url.rstrip("/") == saved.get("url", "").rstrip("/"):
        url, token = url or saved.get("url"), token or saved.get("token")
        if not ca and saved.get("ca"):
            ca, ca_source = _saved_ca(path, saved["ca"]), f"{path}: ca"
    elif not token and saved.get("token"):
        raise Invalid(f"SKEP_TOKEN is not set, and the token in {path} is not for {url}")
    if not url and os.path.exists(local := os.environ.get("SKEP_API_SOCKET", "")):
        return _Settings(f"unix:{local}", "", None, ca_source, None, local)
    if not url or not token:
        raise Invalid(f"{'SKEP_TOKEN' if url else 'SKEP_URL'} is not set, and {path} does not have it: `skep dev` and `skep token create --save` write that file")
    if not re.fullmatch(r"[!-~]+", token.strip()):
        raise Invalid("the token has spaces or characters that are not ASCII")
    proxy = _environment_proxy(url) if given.proxy is None else given.proxy
    return _Settings(url, token.strip(), os.path.abspath(os.path.expanduser(ca)) if ca else None, ca_source, proxy or None)


def _address(url: str) -> tuple[urllib.parse.SplitResult, str, int]:
    """The URL's parts, host and port."""
    try:
        parts = urllib.parse.urlsplit(url)
        host, port = parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
    except ValueError as error:
        raise Invalid(f"url: {url!r}: {error}") from None
    if parts.scheme not in ("https", "http") or not host or not re.fullmatch(r"[!-~]+", url) or re.search("[?#@]", url):
        raise Invalid(f"url: {url!r} is not an address such as https://HOST:PORT")
    if parts.scheme == "http" and not _is_loopback(host):
        raise Invalid(f"url: {url} would send the token in the clear: http is allowed only for loopback")
    return parts, host, port


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _bypasses(entry: str, host: str, port: int) -> bool:
    """Whether an entry of NO_PROXY covers the server: *, a domain, an IP address or a CIDR range, with an optional port."""
    if found := re.fullmatch(r"(\[.*\]|[^:]*):([0-9]+)", entry):
        return int(found[2]) == port and _bypasses(found[1], host, port)
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return entry == "*" or f".{host.rstrip('.')}".endswith(f".{entry.lstrip('*.').rstrip('.')}")
    try:
        return entry == "*" or address in ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        return False


def _environment_proxy(url: str) -> str | None:
    parts, host, port = _address(url)
    proxy = (os.environ.get("https_proxy") or os.environ.get("HTTPS_PROXY") or "").strip()
    entries = (os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or "").lower().replace(",", " ").split()
    if not proxy or parts.scheme != "https" or any(_bypasses(entry, host, port) for entry in entries):
        return None
    try:
        _parse_proxy(proxy)
    except Invalid:
        warnings.warn("HTTPS_PROXY is not an address such as http://HOST:PORT, so skep connects directly", RuntimeWarning)
        return None
    return proxy


def _parse_proxy(url: str) -> _Proxy:
    with contextlib.suppress(ValueError, TypeError):
        parts = urllib.parse.urlsplit(url if "://" in url else f"http://{url}")
        if parts.scheme == "http" and parts.hostname and "@" not in parts.path + parts.query + parts.fragment:
            credentials = base64.b64encode(urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")).decode()
            header = "" if parts.username is None else f"Proxy-Authorization: Basic {credentials}\r\n"
            return _Proxy(parts.netloc.rpartition("@")[2], parts.hostname, parts.port or 80, header)
    raise Invalid("proxy: not an address such as http://USER:PASSWORD@HOST:PORT")


def _path_part(what: str, text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", text):
        raise Invalid(f"{text!r} is not a valid {what}")
    return text


# ---- The client ----


_INVOCATION_ID = re.compile(r"v-[0-7][0-9A-HJKMNP-TV-Z]{25}")  # A malformed id would fail a whole batch.


@dataclasses.dataclass
class _Request:
    method: str
    path: str
    lane: str
    parameters: dict[str, Any] = dataclasses.field(default_factory=dict)
    body: bytes = b""
    key: str | None = None
    waits: float = 0.0  # how long the server may think
    until: float = math.inf  # the end of the caller's timeout
    grace: float = _GRACE_S
    needs: tuple[str, ...] = ()  # keys of the answer, where that is JSON
    not_found: type[Error] = Invalid
    ids: list[str] = dataclasses.field(default_factory=list)  # the invocations whose outcomes it reads; such a request changes nothing
    repeatable: bool = True  # twice is harmless
    delayed: bool = False  # it has spent some of its timeout in the queue or on earlier tries
    stream: bool = False  # it asks for the output item by item
    trace: str = ""  # header lines
    when_late: _Check | None = None

    def fitted(self, ticket: _Ticket) -> _Request:
        """What to send now: the server gets the time that is left, and the ids of the riders."""
        waits = max(0.0, min(self.waits, self.until - time.monotonic(), _SHARED_WAIT_S if ticket.lane == "wait" else math.inf))
        if self.method == "GET" and self.ids and not ticket.riders:
            return dataclasses.replace(self, waits=waits, parameters={"wait_ms": math.ceil(waits * 1000)})
        if self.ids:
            ids = list(dict.fromkeys([*self.ids, *(rider.awaited for rider in ticket.riders)]))
            body = json.dumps({"ids": ids, "wait_ms": math.ceil(waits * 1000)}).encode()
            return _Request("POST", "/outcomes", self.lane, body=body, waits=waits, until=self.until, grace=self.grace, needs=("items", "errors"))
        if self.delayed and "timeout_ms" in self.parameters and self.lane == "call":
            return dataclasses.replace(self, waits=waits, parameters={**self.parameters, "timeout_ms": _milliseconds("timeout", waits)})
        return self


class Client:
    """A cluster's API. What is not given comes from SKEP_URL, SKEP_TOKEN, SKEP_TOKEN_FILE, SKEP_CA and HTTPS_PROXY, or from web.json.
    Without an address, a process of a `server` function uses its instance's socket.

    token_file: a file with the token. It is read again when the cluster refuses the token, and so are the environment and web.json.
    ca: a PEM file with the authority of the server's certificate; without one the system's authorities count.
    proxy: http://USER:PASSWORD@HOST:PORT, or False to connect directly.
    patience: for how long a request that may be repeated is repeated.

    on_wait(reason, kind), if you set that attribute, is called while work waits for an instance that does not come. `kind` is "start_failed" or
    "no_fit". An exception ends the wait. Without it, results and maps print each reason once.
    """

    on_wait: Callable[[str, str], object] | None = None

    def __init__(self, url: str | None = None, token: str | None = None, *, token_file: str | os.PathLike[str] | None = None,
                 ca: str | os.PathLike[str] | None = None, proxy: str | Literal[False] | None = None, patience: Duration = 60) -> None:
        given = _Given(url, token, os.fspath(token_file) if token_file else None, os.fspath(ca) if ca else None, proxy)
        self._open(given, _settings(given), _seconds("patience", patience))

    def _open(self, given: _Given, settings: _Settings, patience: float) -> None:
        self._given, self._settings, self._patience, self.url = given, settings, patience, settings.url
        parts, self._host, self._port = _address("http://localhost" if settings.local else self.url)
        if parts.scheme == "https" and not ssl.HAS_TLSv1_3:
            raise Invalid(f"Skep needs TLS 1.3, which this Python lacks ({ssl.OPENSSL_VERSION}); use a Python from python.org, Homebrew or uv")
        try:
            self._tls = ssl.create_default_context(cafile=settings.ca) if parts.scheme == "https" else None
        except OSError as error:
            reason = "the file has no certificate in PEM form" if isinstance(error, ssl.SSLError) else error.strerror
            raise Invalid(f"{settings.ca_source}: {settings.ca}: {reason}") from None
        self._proxy = _parse_proxy(settings.proxy) if settings.proxy else None
        if self._proxy and not self._tls:
            raise Invalid(f"proxy: {self.url} would show the token to the proxy: use https")
        self._base = parts.path.rstrip("/") + "/api/v1"
        self._headers = f"Host: {parts.netloc}\r\nUser-Agent: skep.py/{__version__}\r\nSkep-Parts: 1\r\n"
        self._owner = object()  # marks this client's connections in the pool, which must not keep the client alive
        self._printed: dict[str, str] = {}  # the last kind of stall, by function
        self._reached_at = -math.inf  # when the server last answered
        self._failed_at, self._failure = -math.inf, ""  # the last attempt to connect that failed
        weakref.finalize(self, _close_idle, self._owner)

    def __reduce__(self) -> tuple[object, ...]:
        return _restore_client, (self._given, self._settings, self._patience)

    def function(self, name: str, *, output: Output = "auto", arrays: bool = False) -> Function:
        """NAME or NS/NAME. Nothing is asked yet. output: "auto" gives the value of JSON, None for nothing, and else bytes."""
        return Function(self, name, output, arrays)

    def invocation(self, invocation_id: str, *, output: Output = "auto") -> Invocation:
        """A durable invocation that anybody has spawned."""
        return Invocation(self, invocation_id, output)

    def attach(self, sandbox_id: str, *, wait: Duration = "10m") -> Sandbox:
        """Your open sandbox with that ID. It never creates one. Gone: it has ended. Denied: it is not yours."""
        return _run(Sandbox._attach(self, _BLOCKING, sandbox_id, wait))

    async def aattach(self, sandbox_id: str, *, wait: Duration = "10m") -> Sandbox:
        return await Sandbox._attach(self, _LOOP, sandbox_id, wait)

    def attach_held(self, sandbox_id: str, *, wait: Duration = "10m") -> Held:
        """As `attach`, for the instance of Function.hold."""
        return _run(Held._attach(self, _BLOCKING, sandbox_id, wait))

    async def aattach_held(self, sandbox_id: str, *, wait: Duration = "10m") -> Held:
        return await Held._attach(self, _LOOP, sandbox_id, wait)

    def close(self) -> None:
        """Closes the idle connections. The client can still be used."""
        _close_idle(self._owner)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<skep.Client {self.url}>"

    def _note_stall(self, function: str, fields: dict[str, Any]) -> None:
        """fields: of an outcome, a batch of outcomes, or a function."""
        kind = fields.get("stalled")
        if kind and self.on_wait:
            self.on_wait(fields["stalled_why"], kind)
        elif kind and self._printed.get(function) != kind:
            self._printed[function] = kind
            _explain(f"still waiting: {fields['stalled_why']}")

    async def _dial(self, waiter: _Waiter, deadline: _Deadline, proxy: _Proxy | None, limit: float = _CONNECT_S) -> _Connection:
        host, port = (proxy.host, proxy.port) if proxy else (self._host, self._port)
        failure = OSError("no address")
        addresses: Sequence[tuple[Any, ...]]
        if self._settings.local:
            addresses = [(socket.AF_UNIX, socket.SOCK_STREAM, 0, "", self._settings.local)]
        else:
            addresses = await waiter.resolve(host, port, _silence_s(limit, deadline))
        for family, kind, protocol, _, address in addresses:
            with contextlib.ExitStack() as undo:
                try:
                    connection = _Connection(socket.socket(family, kind, protocol), self._owner, waiter, deadline)
                    undo.callback(lambda: connection.sock.close())
                    connection.limit = limit
                    await connection.connect(address)
                    if proxy:
                        await connection.tunnel(proxy, f"[{self._host}]:{self._port}" if ":" in self._host else f"{self._host}:{self._port}")
                    connection.limit = _CONNECT_S
                    if self._tls:
                        await connection.secure(self._tls, self._host)
                except ssl.SSLCertVerificationError as error:
                    where = "--ca" if self._settings.ca_source == "--ca" else "SKEP_CA"
                    raise Invalid(f"{self.url}: its certificate is not trusted: {error.verify_message}; set {where} to the CA certificate file") from None
                except OSError as error:
                    failure = error
                    continue
                undo.pop_all()
                return connection
        raise failure

    async def _reach(self, waiter: _Waiter, deadline: _Deadline) -> _Connection:
        """The environment's proxy is often on another machine, where loopback is not ours. A direct connection then takes its place for good."""
        proxy = self._proxy
        if not (proxy and self._given.proxy is None and _is_loopback(self._host)):
            return await self._dial(waiter, deadline, proxy)
        try:
            return await self._dial(waiter, deadline, proxy, _OPTIONAL_PROXY_S)
        except (OSError, ValueError, Invalid) as error:
            if _lacks_descriptors(error):
                raise
            try:
                connection = await self._dial(waiter, deadline, None)
            except OSError as direct:
                both = type(direct)(f"{error}; without the proxy: {direct}")
                both.errno = direct.errno
                raise both from None
        self._proxy = None
        return connection

    async def _connect(self, waiter: _Waiter, pool: _Pool, ticket: _Ticket, deadline: _Deadline) -> _Connection | None:
        """None: the process is out of descriptors, and the request should queue again."""
        if ticket.connection is not None:
            if ticket.connection.usable():
                return ticket.connection
            ticket.connection.sock.close()
            ticket.connection = None
        # Requests that queued behind a failed attempt share its failure, or each would wait for its own timeout in turn.
        failure = Unreachable(self._failure)
        failure._unsent = True
        if self._reached_at < ticket.queued_at < self._failed_at:
            raise failure
        try:
            ticket.connection = await self._reach(waiter, deadline)
        except (OSError, ValueError) as error:
            if _lacks_descriptors(error) and pool.shrink():
                return None
            failure.args = (f"{self.url}{f' through the proxy {self._proxy.name}' if self._proxy else ''}: {error}",)
            failure._unsent = not isinstance(error, (socket.gaierror, ValueError))
            failure._expired = isinstance(error, TimeoutError) and time.monotonic() >= deadline.until
            if failure._unsent and not failure._expired:
                self._failed_at, self._failure = time.monotonic(), str(failure)
            raise failure from None
        pool.connected(ticket)
        return ticket.connection

    async def _exchange(self, waiter: _Waiter, connection: _Connection, request: _Request, token: str) -> _Answer:
        query = "?" + urllib.parse.urlencode(request.parameters) if request.parameters else ""
        key = f"Idempotency-Key: {request.key}\r\n" if request.key else ""
        accept = f"Accept: {_ITEMS_TYPE}\r\n" if request.stream else ""
        authorization = f"Authorization: Bearer {token}\r\n" if token else ""
        head = (f"{request.method} {self._base}{request.path}{query} HTTP/1.1\r\n{self._headers}{authorization}{key}{accept}"
                f"{request.trace}Content-Length: {len(request.body)}\r\n\r\n")
        connection.waiter, connection.deadline, connection.when_late = waiter, _Deadline(request.until, request.grace), request.when_late
        try:
            answer = await connection.exchange(head.encode(), request.body, request.waits, request.stream)
        except (OSError, ValueError) as error:
            lost = Unknown(f"{self.url}: {error}")
            lost._expired = isinstance(error, TimeoutError) and time.monotonic() >= request.until
            raise lost from None
        self._reached_at = time.monotonic()
        try:
            if answer.status >= 300:
                raise _refusal(answer.fields("code"), request.not_found)
        except Error as error:
            error._status = answer.status
            raise
        if request.needs:
            answer.json = answer.fields(*request.needs)
        return answer

    async def _once(self, waiter: _Waiter, request: _Request, token: str) -> _Answer | None:
        """Queues for a connection and sends the request. None: nothing was sent, and it should queue again."""
        awaited = request.ids[0] if request.lane == "wait" and request.method == "GET" and _INVOCATION_ID.fullmatch(request.ids[0]) else None
        pool, ticket = _pool, _Ticket(self._owner, request.lane, waiter, awaited)
        outcomes: dict[str, dict[str, Any]] = {}
        streams = False
        try:
            pool.enter(ticket)
            if ticket.state != "admitted":
                request.delayed = True
                # A poll has no time of its own, but is still worth its turn.
                left = request.until - time.monotonic() + (_ANSWER_S if request.lane == "poll" else 0)
                await ticket.wait(max(0.0, left) if left < _TIMER_S_MAX else None)
            if ticket.state == "admitted":
                connection = await self._connect(waiter, pool, ticket, _Deadline(request.until, request.grace))
                if connection is None:
                    return None
                answer = await self._exchange(waiter, connection, request.fitted(ticket), token)
                if answer.source:
                    answer.leave, streams = functools.partial(pool.leave, ticket, outcomes), True
                if not ticket.riders:
                    return answer
                outcomes = {each["invocation"]: each for each in answer.json["items"] + answer.json["errors"]}
                ticket.outcome = outcomes.get(request.ids[0], {"state": "queued"})
        finally:
            if not streams:
                pool.leave(ticket, outcomes)
        if ticket.outcome is None:
            late = Timeout("the timeout passed while the request waited for a connection; it was not sent")
            late._unsent = late._expired = True
            raise late
        if "state" not in ticket.outcome:
            raise _refusal(ticket.outcome, Gone)
        return _Answer(200, {}, b"", json=ticket.outcome)

    def _renew_token(self, refused: str) -> bool:
        """Reads the token again from its source. Returns whether there is another token to try."""
        with contextlib.suppress(Invalid):
            fresh = _settings(self._given)
            if fresh.url.rstrip("/") == self.url.rstrip("/"):
                self._settings = self._settings._replace(token=fresh.token)
        return self._settings.token != refused

    def _retry_s(self, request: _Request, error: Error, doubt: bool) -> float:
        """For how long after its first failure a request is tried again. A server that was never reached may be a wrong address."""
        if not _passes(error):
            return 0.0
        if request.repeatable and (doubt or self._reached_at > -math.inf):
            return self._patience
        return min(self._patience, _RESTART_S if self._reached_at > -math.inf else _RECONNECT_S) if error._unsent else 0.0

    async def _request(self, waiter: _Waiter, request: _Request) -> _Answer:
        """Sends the request, and again while that is safe and may help."""
        doubt, renewed, pause, failed_at = False, False, 0.02, None
        while True:
            token, seconds = self._settings.token, pause * random.uniform(0.5, 1)
            try:
                if answer := await self._once(waiter, request, token):
                    answer.doubted = doubt
                    return answer
            except Error as error:
                if error._status == 401 and not error.invocation and not renewed and self._renew_token(token):
                    renewed = request.delayed = True
                    continue
                doubt = doubt or isinstance(error, Unknown)
                now = time.monotonic()
                failed_at = failed_at or now
                left = min(request.until, failed_at + self._retry_s(request, error, doubt)) - now
                seconds = min(left, error.retry_after or seconds)
                if left <= 0 or (request.lane == "call" and seconds >= request.until - now):
                    if request.ids:
                        raise Unreachable(str(error)) if isinstance(error, Unknown) and not error._expired else error
                    raise _in_doubt(error) if doubt else error
            request.delayed = True
            await waiter.sleep(seconds)
            pause = min(2 * pause, 2.0)


@functools.lru_cache(maxsize=16)
def _restore_client(given: _Given, settings: _Settings, patience: float) -> Client:
    """Unpickles a client. The tasks that a pool's worker receives share one, and so its connections."""
    client = Client.__new__(Client)
    client._open(given, settings, patience)
    return client


_shared: Client | None = None


def _shared_client() -> Client:
    global _shared
    if _shared is None or _shared._settings != _settings(_Given()):
        _shared = Client()
    return _shared


def function(name: str, *, output: Output = "auto", arrays: bool = False) -> Function:
    """Client().function(name), over connections that the process shares."""
    return _shared_client().function(name, output=output, arrays=arrays)


def invocation(invocation_id: str, *, output: Output = "auto") -> Invocation:
    """Client().invocation(invocation_id), over connections that the process shares."""
    return _shared_client().invocation(invocation_id, output=output)


def attach(sandbox_id: str, *, wait: Duration = "10m") -> Sandbox:
    """Client().attach(sandbox_id), over connections that the process shares."""
    return _shared_client().attach(sandbox_id, wait=wait)


def _output(output: Output) -> Output:
    if output not in ("auto", "bytes", "text", "json"):
        raise Invalid(f"output: {output!r} is not one of auto, bytes, text, json")
    return output


# ---- Payloads in parts ----


def _is_stream(payload: object) -> bool:
    return isinstance(payload, (os.PathLike, Iterator, AsyncIterable)) or (hasattr(payload, "read") and not isinstance(payload, (dict, list, tuple, str)))


class _Source:
    """Cuts a spawn's payload into parts: a path, a file, an iterator of bytes, or a value."""

    def __init__(self, payload: Any, waiter: _Waiter, stack: contextlib.ExitStack) -> None:
        self.rest, self.size = memoryview(b""), 0
        self.pieces: Any = None
        if isinstance(payload, os.PathLike):
            try:
                payload = stack.enter_context(open(payload, "rb"))
            except OSError as error:
                raise Invalid(f"the payload cannot be read: {error}") from error
            self.check(os.fstat(payload.fileno()).st_size)
        if not _is_stream(payload):
            self.rest = memoryview(_encode(payload))
        elif isinstance(payload, AsyncIterable):
            if waiter is _BLOCKING:
                raise Invalid("an async iterator as a payload needs aspawn")
            self.pieces = payload.__aiter__()
        else:
            self.pieces = iter(lambda: payload.read(1 << 20) or _END, _END) if hasattr(payload, "read") else payload

    @staticmethod
    def check(size: int) -> None:
        if size > _LARGE_BYTES_MAX:
            raise Invalid(f"the payload has more than the {_LARGE_BYTES_MAX} bytes that are allowed")

    async def has_more(self) -> bool:
        while not self.rest and self.pieces is not None:
            try:
                piece = await self.pieces.__anext__() if hasattr(self.pieces, "__anext__") else next(self.pieces)
            except (StopIteration, StopAsyncIteration):
                self.pieces = None
                break
            if not isinstance(piece, (bytes, bytearray, memoryview)):
                raise Invalid(f"the payload gives {type(piece).__name__}, not bytes; open a file with 'rb', and make other iterators a list")
            self.rest = memoryview(bytes(piece))
        return bool(self.rest)

    async def part(self) -> bytes:
        pieces, room = [], _PAYLOAD_BYTES_MAX
        while room and await self.has_more():
            pieces.append(self.rest[:room])
            self.rest, room = self.rest[room:], room - len(pieces[-1])
        self.size += _PAYLOAD_BYTES_MAX - room
        self.check(self.size)
        return b"".join(pieces)


async def _send_spawn(of: Function, waiter: _Waiter, request: _Request, payload: object) -> _Answer:
    """Sends the request with its payload, or after the upload of a large payload."""
    client, path, upload = of._client, of._path + "/parts", {"upload": os.urandom(16).hex()}
    with contextlib.closing(contextlib.ExitStack()) as stack:
        source = _Source(payload, waiter, stack)
        part = await source.part()
        if not await source.has_more():
            request.body = part
            return await client._request(waiter, request)
        try:
            for number in itertools.count(1):
                await client._request(waiter, _Request("PUT", path, "spawn", {**upload, "number": number}, part))
                if not (part := await source.part()):
                    break
            request.parameters.update(upload, upload_bytes=source.size)
            return await client._request(waiter, request)
        except Exception as error:
            if not isinstance(error, (Unreachable, Unknown)):
                with contextlib.suppress(Error):  # The upload also expires.
                    await client._request(waiter, _Request("DELETE", path, "cancel", upload, repeatable=False))
            if isinstance(error, Invalid) and str(error).startswith("no such path"):
                raise Invalid("a payload over 4 MiB needs cluster version 9: upgrade the cluster") from None
            raise


async def _fetch(client: Client, waiter: _Waiter, output: _InParts, write: Callable[[bytes], object]) -> None:
    for at in range(0, output.size, _PAYLOAD_BYTES_MAX):
        request = _Request("GET", f"/invocations/{output.invocation}/output", "spawn", {"number": at // _PAYLOAD_BYTES_MAX + 1}, not_found=Gone)
        try:
            part = (await client._request(waiter, request)).body
            if len(part) != min(_PAYLOAD_BYTES_MAX, output.size - at):
                raise Unreachable(f"the part of the output at byte {at} has the wrong size")
        except Error as error:
            error.invocation = output.invocation
            raise
        write(part)


async def _whole(client: Client, waiter: _Waiter, value: Any, output: Output) -> Any:
    """The value, fetched if it is in parts."""
    if not isinstance(value, _InParts):
        return value
    data = io.BytesIO()
    await _fetch(client, waiter, value, data.write)
    return _decode(data.getvalue(), output, value.invocation)


class Invocation:
    """A durable invocation. `existing`: its key was known, by an earlier spawn or by a try whose answer was lost."""

    def __init__(self, client: Client, invocation_id: str, output: Output = "auto") -> None:
        self._client, self._output = client, _output(output)
        self.id = _path_part("invocation id", invocation_id)
        self.key: str | None = None
        self.existing = False
        self._function: str | None = None  # known once it has ended
        self._is_own = False  # Its key was made up here, so no other spawn expects its output.

    def __repr__(self) -> str:
        return f"<skep.Invocation {self.id}>"

    def result(self, timeout: Duration | None = None) -> Any:
        """Waits for the end and returns the output, or raises what it ended with. NotEnded after `timeout`; 0 only looks."""
        return _run(self._result(_BLOCKING, timeout))

    async def aresult(self, timeout: Duration | None = None) -> Any:
        return await self._result(_LOOP, timeout)

    def save(self, to: str | os.PathLike[str] | IO[bytes], timeout: Duration | None = None) -> int:
        """As `result`, but writes the output's bytes to a path or a binary file, in bounded memory. Returns their number."""
        return _run(self._save(_BLOCKING, to, timeout))

    async def asave(self, to: str | os.PathLike[str] | IO[bytes], timeout: Duration | None = None) -> int:
        return await self._save(_LOOP, to, timeout)

    def cancel(self, reason: str = "") -> bool:
        """Whether it is canceled; False when it had ended in another way."""
        return _run(self._cancel(_BLOCKING, reason))

    async def acancel(self, reason: str = "") -> bool:
        return await self._cancel(_LOOP, reason)

    def release(self) -> None:
        """Deletes the output. The invocation keeps its key, so a repeated spawn does not run it again; `result` then raises Gone."""
        _run(self._release(_BLOCKING))

    async def arelease(self) -> None:
        await self._release(_LOOP)

    async def _release(self, waiter: _Waiter) -> None:
        await self._ask(waiter, _Request("DELETE", f"/invocations/{self.id}/result", "cancel", not_found=Gone))

    async def _ask(self, waiter: _Waiter, request: _Request) -> dict[str, Any]:
        try:
            return (await self._client._request(waiter, request)).json
        except Error as error:
            error.invocation = self.id
            raise

    async def _outcome(self, waiter: _Waiter, lane: str, until: float = math.inf, grace: float = _GRACE_S, waits: float = 0.0) -> dict[str, Any]:
        request = _Request("GET", f"/invocations/{self.id}/result", lane, waits=waits, until=until, needs=("state",), not_found=Gone, ids=[self.id],
                           grace=grace)
        try:
            return await self._ask(waiter, request)
        except Error as error:
            # Older schedulers answer NOT_FOUND when the token ends during a wait. A wait that got no turn may have missed the outcome.
            if lane != "wait" or not (isinstance(error, Gone) or (isinstance(error, Timeout) and error._unsent)):
                raise
        return await self._outcome(waiter, "poll", until)

    async def _result(self, waiter: _Waiter, timeout: Duration | None) -> Any:
        outcome = await self._end(waiter, timeout)
        value = await _whole(self._client, waiter, _value(outcome, self._output), self._output)
        await self._note_read(waiter, outcome)
        return value

    async def _note_read(self, waiter: _Waiter, outcome: dict[str, Any]) -> None:
        """Lets a full store evict the output. Reading does not depend on it, so no failure is raised."""
        if self._is_own and outcome.get("output_bytes", 0) > _INLINE_BYTES_MAX:
            self._is_own, body = False, json.dumps({"ids": [self.id]}).encode()
            with contextlib.suppress(Error):
                await self._client._request(waiter, _Request("POST", "/releases", "cancel", {"lazy": "true"}, body, repeatable=False,
                                                             until=time.monotonic() + _GRACE_S))

    async def _save(self, waiter: _Waiter, to: str | os.PathLike[str] | IO[bytes], timeout: Duration | None) -> int:
        outcome = await self._end(waiter, timeout)
        value = _value(outcome, "bytes")
        with contextlib.closing(contextlib.ExitStack()) as stack:
            file: IO[bytes] = stack.enter_context(open(to, "wb")) if isinstance(to, (str, os.PathLike)) else to

            def write(data: bytes) -> None:
                while (written := file.write(data)) is not None and written < len(data):  # An unbuffered file may take less.
                    data = data[written:]

            if isinstance(value, _InParts):
                await _fetch(self._client, waiter, value, write)
            else:
                write(value)
        await self._note_read(waiter, outcome)
        return value.size if isinstance(value, _InParts) else len(value)

    async def _end(self, waiter: _Waiter, timeout: Duration | None) -> dict[str, Any]:
        seconds = math.inf if timeout is None else _seconds("timeout", timeout)
        until, grace = time.monotonic() + seconds, max(_WAIT_GRACE_S, _GRACE_S - seconds)  # A short timeout still allows a round trip.
        waits, blocked = _FIRST_WAIT_S if seconds else 0.0, ""
        try:
            while (outcome := await self._outcome(waiter, "wait" if seconds else "poll", until, grace, waits))["state"] == "queued":
                self._client._note_stall(outcome.get("function", ""), outcome)
                waits = min(2 * waits, _LONG_WAIT_S)
                if outcome.get("blocked") and not blocked and time.monotonic() < until:
                    _explain(f"still waiting: {outcome['blocked']}")
                blocked = f": {outcome['blocked']}" if outcome.get("blocked") else blocked
                if time.monotonic() >= until:
                    raise _error(NotEnded, {"message": f"{self.id} has not finished yet{blocked}", "invocation": self.id})
        except Error as error:
            if error._expired:
                raise _error(NotEnded, {"message": f"the state of {self.id} is not known: {error}", "invocation": self.id}) from None
            raise
        self._function = outcome.get("function")
        return outcome

    async def _cancel(self, waiter: _Waiter, reason: str) -> bool:
        try:
            await self._ask(waiter, _Request("DELETE", f"/invocations/{self.id}", "cancel", {"reason": reason} if reason else {}, not_found=Gone))
        except Invalid as error:
            if error.code != "CONFLICT":
                raise
            # It has ended, perhaps by a try of this very request whose answer was lost.
            return bool((await self._outcome(waiter, "poll"))["state"] == "canceled")
        return True


class Function:
    """A function of the cluster. A payload is bytes as they are, None for nothing, and anything else as JSON.

    With `arrays`, the input and output of a call to a Python handler keep their numpy arrays and torch tensors, which travel as raw bytes.
    """

    def __init__(self, client: Client, name: str, output: Output = "auto", arrays: bool = False) -> None:
        self._client, self._output, self.name, self._arrays = client, _output(output), name, arrays
        space, slash, own = name.rpartition("/")
        self._space = space or "default"
        self._path = (f"/namespaces/{_path_part('namespace name', space)}" if slash else "") + f"/functions/{_path_part('function name', own)}"

    def __repr__(self) -> str:
        return f"<skep.Function {self.name}>"

    def call(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False, trace: Trace | None = None,
             revision: str | None = None) -> Any:
        """Runs it and returns the output. The call is sent once, unless `again` says that twice is harmless. An interrupt cancels it.

        `revision` sends it to the current revision or the canary, by the first digits of its digest.
        """
        return _run(self._call(_BLOCKING, payload, timeout, again, trace, revision))

    async def acall(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False, trace: Trace | None = None,
                    revision: str | None = None) -> Any:
        return await self._call(_LOOP, payload, timeout, again, trace, revision)

    def stream(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False, trace: Trace | None = None,
               revision: str | None = None) -> Stream:
        """Iterates over the output as the function sends it. The call begins with the first read, and closing the iterator cancels it."""
        return Stream(_Items(self, _BLOCKING, self._call_request(payload, timeout, again, trace, revision)))

    def astream(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False, trace: Trace | None = None,
                revision: str | None = None) -> AsyncStream:
        return AsyncStream(_Items(self, _LOOP, self._call_request(payload, timeout, again, trace, revision)))

    def spawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: Duration | None = None,
              at: datetime.datetime | None = None, deadline: Duration | None = None, ttl: Duration | None = None,
              timeout: Duration | None = None, trace: Trace | None = None) -> Invocation:
        """Returns once the cluster has promised to run it. The options are those of `skep spawn`; without a key one is made up.

        The payload may have 1 GiB. It may also be a pathlib.Path, a binary file or an iterator of bytes, which are read in bounded memory.
        """
        options = _Options(priority=priority, delay=delay, at=at, deadline=deadline, ttl=ttl, timeout=timeout, trace=trace)
        return _run(self._spawn(_BLOCKING, payload, key, options))

    async def aspawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: Duration | None = None,
                     at: datetime.datetime | None = None, deadline: Duration | None = None, ttl: Duration | None = None,
                     timeout: Duration | None = None, trace: Trace | None = None) -> Invocation:
        return await self._spawn(_LOOP, payload, key, _Options(priority=priority, delay=delay, at=at, deadline=deadline, ttl=ttl, timeout=timeout, trace=trace))

    def map(self, inputs: Iterable[object], *, ordered: bool = True, errors: Literal["raise", "return"] = "raise", window: int = 1000,
            key: str | None = None, progress: bool | Callable[[Progress], object] = False, priority: int | None = None,
            deadline: Duration | None = None, ttl: Duration | None = None, timeout: Duration | None = None, release: bool | None = None,
            trace: Trace | None = None) -> Map:
        """One durable invocation an input, and an iterator over their outputs. At most `window` are spawned and not yet read.

        Input N, from 1, has the key KEY-N, so a map with the same key and inputs goes on where an earlier one stopped. A map without a key
        releases the large outputs that were read, so that the cluster can reuse their space; a map with a key keeps them. `release` overrides that.
        """
        options = _Options(priority=priority, delay=None, at=None, deadline=deadline, ttl=ttl, timeout=timeout, trace=trace)
        return Map(_Mapper(self, _BLOCKING, _Inputs(inputs), _Plan(ordered, errors, window, key, progress, release, options)))

    def amap(self, inputs: Iterable[object] | AsyncIterable[object], *, ordered: bool = True, errors: Literal["raise", "return"] = "raise",
             window: int = 1000, key: str | None = None, progress: bool | Callable[[Progress], object] = False, priority: int | None = None,
             deadline: Duration | None = None, ttl: Duration | None = None, timeout: Duration | None = None, release: bool | None = None,
             trace: Trace | None = None) -> AsyncMap:
        options = _Options(priority=priority, delay=None, at=None, deadline=deadline, ttl=ttl, timeout=timeout, trace=trace)
        source: _Inputs | _AsyncInputs = _AsyncInputs(inputs) if isinstance(inputs, AsyncIterable) else _Inputs(inputs)
        return AsyncMap(_Mapper(self, _LOOP, source, _Plan(ordered, errors, window, key, progress, release, options)))

    def sandbox(self, *, timeout: Duration | None = None, key: str | None = None, wait: Duration = "10m", priority: int | None = None,
                saved: str | None = None, subdirectory: str | None = None, revision: str | None = None) -> Sandbox:
        """A new instance of the function for your commands and files. It ends when you close it, after `timeout` (1h), or after its sandbox.idle.

        With a key, you get your sandbox of that key if it still lives, and a `timeout` extends it. `wait` bounds the wait for capacity and for the start.
        A new sandbox starts with the files that you have `saved` under that name, and sees only its `subdirectory` of the function's volumes.
        `revision` is the first digits of the current revision, which is the default, or of the canary revision.
        """
        return _run(Sandbox(self)._open(_BLOCKING, timeout, key, wait, priority, saved=saved, subdirectory=subdirectory, revision=revision))

    async def asandbox(self, *, timeout: Duration | None = None, key: str | None = None, wait: Duration = "10m", priority: int | None = None,
                       saved: str | None = None, subdirectory: str | None = None, revision: str | None = None) -> Sandbox:
        return await Sandbox(self)._open(_LOOP, timeout, key, wait, priority, saved=saved, subdirectory=subdirectory, revision=revision)

    def hold(self, *, timeout: Duration | None = None, key: str | None = None, wait: Duration = "10m", priority: int | None = None,
             subdirectory: str | None = None, revision: str | None = None) -> Held:
        """As `sandbox`, but the instance runs the function's handler, which keeps its state between your calls."""
        return _run(Held(self)._open(_BLOCKING, timeout, key, wait, priority, subdirectory=subdirectory, revision=revision))

    async def ahold(self, *, timeout: Duration | None = None, key: str | None = None, wait: Duration = "10m", priority: int | None = None,
                    subdirectory: str | None = None, revision: str | None = None) -> Held:
        return await Held(self)._open(_LOOP, timeout, key, wait, priority, subdirectory=subdirectory, revision=revision)

    def sandboxes(self) -> list[SandboxInfo]:
        """Your open sandboxes and held handlers of this function, the oldest first."""
        return _run(self._sandboxes(_BLOCKING))

    async def asandboxes(self) -> list[SandboxInfo]:
        return await self._sandboxes(_LOOP)

    def saved(self) -> list[Saved]:
        """Your saved sandboxes in this function's namespace."""
        return _run(self._saved(_BLOCKING))

    async def asaved(self) -> list[Saved]:
        return await self._saved(_LOOP)

    def delete_saved(self, name: str) -> None:
        """Deletes one of those. Sandboxes that have started from it go on. Gone: there is none of that name."""
        _run(self._delete_saved(_BLOCKING, name))

    async def adelete_saved(self, name: str) -> None:
        await self._delete_saved(_LOOP, name)

    async def _own_rows(self, waiter: _Waiter, query: str, parameters: dict[str, Any]) -> list[dict[str, Any]]:
        async def page(**more: int) -> dict[str, Any]:
            return (await self._client._request(waiter, _Request("GET", f"/queries/{query}", "spawn", {**parameters, **more}, needs=("items",)))).json

        pages = [first := await page()]
        for number in range(1, first.get("pages") or 0):
            pages.append(await page(page=number, pages=first["pages"]))
        return [row for each in pages for row in each["items"] if row.get("own")]

    async def _sandboxes(self, waiter: _Waiter) -> list[SandboxInfo]:
        rows = await self._own_rows(waiter, "sandboxes", {"name": self.name.removeprefix("default/")})
        return sorted(SandboxInfo(row["invocation"], row["state"], row["sandbox"] == "handler", row["key"], row["saved"] or None, row["subdirectory"] or None,
                                  row["created_ms"] / 1000, row["left_ms"] / 1000) for row in rows)

    async def _saved(self, waiter: _Waiter) -> list[Saved]:
        rows = await self._own_rows(waiter, "saved", {"space": self._space})
        return sorted(Saved(row["name"], row["function"], row["bytes"], row["saved_ms"] / 1000) for row in rows)

    async def _delete_saved(self, waiter: _Waiter, name: str) -> None:
        body = json.dumps({"name": f"{self._space}/{name}"}).encode()
        await self._client._request(waiter, _Request("POST", "/actions/saved.delete", "spawn", body=body, not_found=Gone, repeatable=False))

    def _call_request(self, payload: object, timeout: Duration | None, again: bool, trace: Trace | None, revision: str | None) -> _Request:
        request = _Request("POST", self._path + "/call", "call", body=_encode(payload), waits=math.inf, repeatable=again, trace=_trace_headers(trace))
        if self._client.on_wait:
            request.when_late = self._check_fit
        if revision is not None:
            request.parameters["revision"] = revision
        if timeout is not None:
            request.parameters["timeout_ms"] = _milliseconds("timeout", timeout)
            request.waits = _seconds("timeout", timeout)
            request.until = time.monotonic() + request.waits
        return request

    async def _check_fit(self, waiter: _Waiter) -> None:
        """A call fails when starts fail, but it waits until its timeout for a node that fits."""
        try:
            request = _Request("GET", self._path, "cancel", until=time.monotonic() + _GRACE_S, needs=("name",), repeatable=False)
            fields = (await self._client._request(waiter, request)).json
        except Error:
            return
        if fields.get("stalled") == "no_fit":
            self._client._note_stall(self.name, fields)

    async def _call(self, waiter: _Waiter, payload: object, timeout: Duration | None, again: bool, trace: Trace | None, revision: str | None) -> Any:
        return self._output_of(await self._client._request(waiter, self._call_request(self._input_of(payload), timeout, again, trace, revision)))

    def _input_of(self, payload: object) -> object:
        return _with_arrays(payload) if self._arrays else payload

    def _output_of(self, answer: _Answer) -> Any:
        if self._arrays:
            from .app import value_plain

            if value_plain.is_message(answer.body):
                return value_plain.loads(answer.body)
        return _decode(answer.body, self._output, answer.headers.get("skep-invocation"))

    async def _spawn(self, waiter: _Waiter, payload: object, key: str | None, options: _Options) -> Invocation:
        request = _Request("POST", self._path + "/spawn", "spawn", _spawn_options(options), key=_key(key), needs=("invocation",),
                           trace=_trace_headers(options["trace"]))
        try:
            fields = (await _send_spawn(self, waiter, request, payload)).json
        except Error as error:
            error.key = request.key
            raise
        spawned = Invocation(self._client, fields["invocation"], self._output)
        spawned.key, spawned.existing, spawned._is_own = request.key, bool(fields.get("existing")), key is None
        return spawned


# ---- Sandboxes ----


class Notice(NamedTuple):
    """Why a sandbox is about to end, and in how many seconds it may."""

    reason: str
    seconds: float


class SandboxInfo(NamedTuple):
    """An open sandbox. `state` is waiting, running or ending. `created` is a Unix time, and `seconds` are left of its timeout."""

    id: str
    state: str
    handler: bool
    key: str
    saved: str | None
    subdirectory: str | None
    created: float
    seconds: float


class Saved(NamedTuple):
    """A saved sandbox of `function`. `size` is in bytes, and `created` is a Unix time."""

    name: str
    function: str
    size: int
    created: float


class _Hold:
    """An invocation that holds an instance. `id` is the invocation's, `revision` is the instance's, and `existing` says that its key was known.

    `on_notice` gets a Notice when a response brings a new one and when its end is near, and None when it is withdrawn. The default logs a warning.
    """

    _HANDLER = False

    def __init__(self, of: Function) -> None:
        self._function, self._client = of, of._client
        self.id = self.instance = ""
        self.revision: str | None = None
        self._canary: str | None = None  # of the function, when the instance was found
        self.existing = False
        self.on_notice: Callable[[Notice | None], object] | None = None
        self._told: tuple[str, bool] | None = None

    def __repr__(self) -> str:
        return f"<skep.{type(self).__name__} {self.id} of {self._function.name}>"

    def close(self) -> None:
        """Ends the instance, with its processes and files."""
        _run(self._close(_BLOCKING))

    async def aclose(self) -> None:
        await self._close(_LOOP)

    def renew(self, timeout: Duration = "1h") -> None:
        """Sets the timeout to that time from now. This does not keep the instance from becoming idle."""
        _run(self._renew(_BLOCKING, timeout))

    async def arenew(self, timeout: Duration = "1h") -> None:
        await self._renew(_LOOP, timeout)

    def notice(self) -> Notice | None:
        """Asks whether the instance is about to end. This does not keep it from becoming idle. Gone: it has ended."""
        return _run(self._notice(_BLOCKING))

    async def anotice(self) -> Notice | None:
        return await self._notice(_LOOP)

    def __enter__(self: _H) -> _H:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(Unreachable, Unknown):  # It ends by its idle time then.
            self.close()

    async def __aenter__(self: _H) -> _H:
        return self

    async def __aexit__(self, *_: object) -> None:
        with contextlib.suppress(Unreachable, Unknown):
            await self.aclose()

    async def _close(self, waiter: _Waiter) -> None:
        with contextlib.suppress(Gone):
            await Invocation(self._client, self.id)._cancel(waiter, "its owner closed it")

    async def _renew(self, waiter: _Waiter, timeout: Duration) -> None:
        parameters = {"timeout_ms": _milliseconds("timeout", timeout)}
        await self._client._request(waiter, _Request("POST", f"/invocations/{self.id}/sandbox/renew", "spawn", parameters, not_found=Gone))

    @staticmethod
    async def _outcome(client: Client, waiter: _Waiter, sandbox_id: str) -> dict[str, Any]:
        request = _Request("GET", f"/invocations/{sandbox_id}/sandbox", "call", {"wait_ms": 0}, needs=("state",), not_found=Gone)
        outcome = (await client._request(waiter, request)).json
        if outcome["state"] != "queued":
            raise _error(Gone, {"message": f"the sandbox has ended: {outcome['message']}", "invocation": sandbox_id})
        return outcome

    @classmethod
    async def _attach(cls: type[_H], client: Client, waiter: _Waiter, sandbox_id: str, wait: Duration) -> _H:
        until = time.monotonic() + _seconds("wait", wait)
        while True:
            outcome = await cls._outcome(client, waiter, _path_part("sandbox id", sandbox_id))
            if not outcome.get("sandbox"):
                raise Denied(f"{sandbox_id} is not a sandbox of yours; {outcome['tenant']} created it")
            if (outcome["sandbox"] == "handler") != cls._HANDLER:
                raise Invalid(f"{sandbox_id} " + ("runs commands; use attach" if cls._HANDLER else "holds a handler; use attach_held"))
            hold = cls(client.function(outcome["function"]))
            hold.id, hold.instance, hold.existing = sandbox_id, outcome.get("instance", ""), True
            hold.revision, hold._canary = outcome.get("revision"), outcome.get("canary")
            if not hold.instance:
                with contextlib.suppress(Canceled):  # The next outcome says why it has ended.
                    await hold._await(waiter, until)
            if hold.instance:
                return hold

    async def _notice(self, waiter: _Waiter) -> Notice | None:
        outcome = await self._outcome(self._client, waiter, self.id)
        return Notice(outcome["notice"], outcome["ends_in_ms"] / 1000) if outcome.get("notice") else None

    def _notice_text(self, notice: Notice | None) -> str:
        news = f"may end in {int(notice.seconds)} s: {notice.reason}" if notice else "continues for now; the notice may return"
        return f"your instance of {self._function.name} {news}"

    def _tell(self, headers: Mapping[str, str]) -> None:
        notice = Notice(headers["skep-notice"], int(headers.get("skep-ends-in-ms", 0)) / 1000) if "skep-notice" in headers else None
        before, self._told = self._told, (notice.reason, notice.seconds <= _NOTICE_NEAR_S) if notice else None
        if before != self._told and self.on_notice:
            self.on_notice(notice)
        elif before != self._told:
            import logging
            logging.getLogger("skep").warning("skep: %s (%s)", self._notice_text(notice), self.id)

    async def _open(self: _H, waiter: _Waiter, timeout: Duration | None, key: str | None, wait: Duration, priority: int | None, **chosen: str | None) -> _H:
        until = time.monotonic() + _seconds("wait", wait)
        options = {"timeout_ms": None if timeout is None else _milliseconds("timeout", timeout), "handler": str(self._HANDLER).lower(), "priority": priority}
        while not self.instance:
            await self._spawn(waiter, {name: value for name, value in {**options, **chosen}.items() if value is not None}, key, until)
            try:
                await self._await(waiter, until)
            except Gone:  # It has ended, and somebody else has used its key.
                if key is None or time.monotonic() >= until:
                    raise
            except BaseException:
                if key is None:  # Otherwise others may wait for it.
                    with contextlib.suppress(Error):
                        await self._close(waiter)
                raise
        return self

    async def _spawn(self, waiter: _Waiter, options: dict[str, Any], key: str | None, until: float) -> None:
        request = _Request("POST", self._function._path + "/sandboxes", "spawn", options, key=_key(key), until=max(until, time.monotonic() + _GRACE_S),
                           needs=("invocation",))
        try:
            fields = (await self._client._request(waiter, request)).json
        except Invalid as error:
            if str(error).startswith("no such path"):
                raise Invalid("sandboxes need cluster version 18, and cannot be created through the socket of a function") from None
            raise
        self.id, self.existing = _path_part("invocation id", fields["invocation"]), key is not None and bool(fields.get("existing"))

    async def _await(self, waiter: _Waiter, until: float) -> None:
        """Returns without an instance if a change of the leader has ended the hold."""
        while True:
            waits = min(_LONG_WAIT_S, max(0.0, until - time.monotonic()))
            request = _Request("GET", f"/invocations/{self.id}/sandbox", "call", {"wait_ms": math.ceil(waits * 1000)}, waits=waits, needs=("state",),
                               not_found=Gone)
            outcome = (await self._client._request(waiter, request)).json
            if outcome.get("instance"):
                self.instance, self.revision, self._canary = outcome["instance"], outcome.get("revision"), outcome.get("canary")
                return
            if outcome["state"] != "queued":
                if outcome["code"] == "UNAVAILABLE" and time.monotonic() < until:
                    return await waiter.sleep(_SHORT_WAIT_S)
                raise _error(_OF_WORK.get(outcome["code"], Failed), outcome)
            if time.monotonic() >= until:
                why = outcome.get("held") or outcome.get("message") or f"see skep why {self._function.name}"
                raise _error(Timeout, {"message": f"the sandbox got no instance in time: {why}", "invocation": self.id})
            await waiter.sleep(_TURN_S if outcome.get("held") else 0)

    async def _send(self, waiter: _Waiter, request: _Request) -> _Answer:
        """Unreachable means that the call has not begun, so it is sent again."""
        request.path, request.not_found = self._function._path + "/sandboxes/call", Gone
        request.parameters.update(sandbox=self.id, instance=self.instance)
        until = min(request.until, time.monotonic() + (0 if request.repeatable else self._client._patience))
        while True:
            try:
                answer = await self._client._request(waiter, request)
            except Unreachable:
                if time.monotonic() + _SHORT_WAIT_S >= until:
                    raise
            else:
                self._tell(answer.headers)
                return answer
            request.delayed = True
            await waiter.sleep(_SHORT_WAIT_S)


class Held(_Hold):
    """The instance of Function.hold."""

    _HANDLER = True

    def call(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False, trace: Trace | None = None) -> Any:
        """As Function.call. Gone: the instance has ended, and its state with it."""
        return _run(self._call(_BLOCKING, payload, timeout, again, trace))

    async def acall(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False, trace: Trace | None = None) -> Any:
        return await self._call(_LOOP, payload, timeout, again, trace)

    async def _call(self, waiter: _Waiter, payload: object, timeout: Duration | None, again: bool, trace: Trace | None) -> Any:
        of = self._function
        return of._output_of(await self._send(waiter, of._call_request(of._input_of(payload), timeout, again, trace, None)))


@dataclasses.dataclass(frozen=True)
class Completed:
    """A command that has ended. After a signal, `code` is 128 and the signal's number. `out_of_memory` says why one of its processes was killed."""

    code: int
    stdout: bytes
    stderr: bytes
    timed_out: bool = False
    out_of_memory: str | None = None


def _exec_encode(fields: Iterable[tuple[str, object]], data: bytes | memoryview) -> bytes:
    """docs/internals/holds.md describes the messages."""
    head = [f"{name}={int(value) if isinstance(value, bool) else value}".encode(errors="surrogateescape") for name, value in fields]
    if any(b"\0" in field for field in head):
        raise Invalid("a command, variable or path cannot contain a NUL")
    if sum(map(len, head)) + len(head) >= _EXEC_HEAD_BYTES_MAX:
        raise Invalid("the command and its variables have over 1 MiB")
    return b"".join([*(field + b"\0" for field in head), b"\0", data])


class _ExecResponse:
    def __init__(self, body: bytes) -> None:
        end = -1 if body[:1] == b"\0" else body.find(b"\0\0")
        self.fields = dict(field.decode(errors="replace").partition("=")[::2] for field in body[:max(end, 0)].split(b"\0"))
        self.data = body[end + 2:]
        if "error" in self.fields:
            raise OSError(getattr(errno, self.fields.get("error_name", ""), errno.EIO), self.fields["error"])

    def __getitem__(self, name: str) -> int:
        return int(self.fields.get(name, 0))


def _bytes(name: str, data: bytes | str) -> bytes:
    if not isinstance(data, (str, bytes, bytearray, memoryview)):
        raise Invalid(f"{name}: {type(data).__name__} is neither bytes nor text")
    return data.encode() if isinstance(data, str) else bytes(data)


class _Forwarder:
    """Joins each connection to a local port with one to skep-web, which checks the link of each request. Each has a thread."""

    def __init__(self, client: Client) -> None:
        self.client, self.places = client, threading.Semaphore(_FORWARDED_MAX)
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=socket.SOMAXCONN)
        self.port = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, name="skep-forward", daemon=True).start()

    def close(self) -> None:
        with self.listener, contextlib.suppress(OSError):
            self.listener.shutdown(socket.SHUT_RDWR)  # On Linux, closing alone does not end an accept.

    @staticmethod
    async def connect(client: Client, waiter: _Waiter) -> socket.socket:
        with contextlib.ExitStack() as undo:
            try:
                connection = await client._reach(waiter, _Deadline(math.inf, _GRACE_S))
                undo.enter_context(connection.sock)
                await connection.send(f"GET {client._base}/forward HTTP/1.1\r\n{client._headers}Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n".encode())
                head = await connection.line(b"\r\n\r\n")
            except (OSError, ValueError) as error:
                raise Unreachable(f"{client.url}: {error}") from None
            if not head.startswith("HTTP/1.1 101"):
                raise Invalid(f"{client.url} forwards no port; a proxy in front of it must pass WebSockets")
            undo.pop_all()
        return connection.sock

    def accept(self) -> None:
        while self.listener.fileno() >= 0:
            self.places.acquire()
            try:
                threading.Thread(target=self.serve, args=(self.listener.accept()[0],), name="skep-forward", daemon=True).start()
            except (OSError, RuntimeError):
                self.places.release()
                time.sleep(_SHORT_WAIT_S)

    def serve(self, local: socket.socket) -> None:
        with local, contextlib.suppress(OSError, Error), _run(self.connect(self.client, _BLOCKING)) as remote:
            local.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            local.setblocking(False)
            unsent = {local: b"", remote: b""}
            while self.step(unsent):
                pass
        self.places.release()

    @staticmethod
    def step(unsent: dict[socket.socket, bytes]) -> bool:
        """Moves bytes in both directions, or waits until it can. False: one side has closed."""
        waits, moved = dict.fromkeys(unsent, 0), False
        for source, sink in itertools.permutations(unsent):
            try:
                unsent[sink] = unsent[sink] or source.recv(1 << 16)
                if not unsent[sink]:
                    return False
                unsent[sink], moved = unsent[sink][sink.send(unsent[sink]):], True
            except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                waits[sink if unsent[sink] else source] |= selectors.EVENT_WRITE if unsent[sink] else selectors.EVENT_READ
        if not moved:
            with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
                for sock in filter(waits.get, waits):
                    selector.register(sock, waits[sock])
                selector.select()
        return True


class Sandbox(_Hold):
    """The instance of Function.sandbox. Its methods raise Gone once it has ended, and OSError for a program or file that cannot be used."""

    _forwarder: _Forwarder | None = None

    def run(self, command: Command, *, stdin: bytes | str = b"", env: Mapping[str, str] | None = None, cwd: str | None = None,
            timeout: Duration | None = None, check: bool = False) -> Completed:
        """Runs a command to its end. `timeout` kills its process group. With `check`, a code other than 0 raises Failed or Timeout."""
        return _run(Process(self, command, env, cwd, timeout)._run(_BLOCKING, _bytes("stdin", stdin), check))

    async def arun(self, command: Command, *, stdin: bytes | str = b"", env: Mapping[str, str] | None = None, cwd: str | None = None,
                   timeout: Duration | None = None, check: bool = False) -> Completed:
        return await Process(self, command, env, cwd, timeout)._run(_LOOP, _bytes("stdin", stdin), check)

    def start(self, command: Command, *, env: Mapping[str, str] | None = None, cwd: str | None = None, timeout: Duration | None = None,
              tty: bool = False, drop: bool = False) -> Process:
        """Starts a command. It blocks once 4 MiB of its output are unread, unless `drop` lets the oldest output go."""
        return _run(Process(self, command, env, cwd, timeout)._start(_BLOCKING, tty, drop))

    async def astart(self, command: Command, *, env: Mapping[str, str] | None = None, cwd: str | None = None, timeout: Duration | None = None,
                     tty: bool = False, drop: bool = False) -> Process:
        return await Process(self, command, env, cwd, timeout)._start(_LOOP, tty, drop)

    def read(self, path: str) -> bytes:
        """The content of a file."""
        return _run(self._read(_BLOCKING, path))

    async def aread(self, path: str) -> bytes:
        return await self._read(_LOOP, path)

    def write(self, path: str, data: bytes | str, *, mode: int = 0) -> None:
        """Creates or replaces a file, and creates its directories."""
        _run(self._write(_BLOCKING, path, _bytes("data", data), mode))

    async def awrite(self, path: str, data: bytes | str, *, mode: int = 0) -> None:
        await self._write(_LOOP, path, _bytes("data", data), mode)

    def save(self, name: str) -> None:
        """Saves the files outside volumes, and replaces your earlier save of that name. The sandbox goes on."""
        _run(self._save(_BLOCKING, name))

    async def asave(self, name: str) -> None:
        await self._save(_LOOP, name)

    async def _save(self, waiter: _Waiter, name: str) -> None:
        """The key makes each repetition wait for the same save."""
        request = _Request("POST", self._function._path + "/sandboxes/save", "call", {"sandbox": self.id, "instance": self.instance, "saved": name},
                           key=_key(None), waits=_LONG_WAIT_S, needs=("done",), not_found=Gone)
        while not (await self._client._request(waiter, request)).json["done"]:
            pass

    def url(self, port: int, path: str = "/", *, expires: Duration = "1h", forward: bool = False) -> str:
        """A link to an HTTP server in the sandbox. Anyone who has it can use that port until it expires or the sandbox ends.

        With `forward`, or if the cluster has no domain for sandboxes, it leads to a local port that this process serves.
        """
        return _run(self._url(_BLOCKING, port, path, expires, forward))

    async def aurl(self, port: int, path: str = "/", *, expires: Duration = "1h", forward: bool = False) -> str:
        return await self._url(_LOOP, port, path, expires, forward)

    async def _url(self, waiter: _Waiter, port: int, path: str, expires: Duration, forward: bool) -> str:
        if not isinstance(path, str) or not path.startswith("/"):
            raise Invalid("path: it must begin with /")
        body = json.dumps({"name": self.id, "args": {"port": str(port), "for": f"{_milliseconds('expires', expires)}ms"}}).encode()
        request = _Request("POST", "/actions/sandbox.url", "call", body=body, needs=("message", "detail"), not_found=Gone)
        answer = (await self._client._request(waiter, request)).json
        origin = answer["message"].partition("/?")[0]
        if forward or not origin:
            if self._forwarder is None:
                (await _Forwarder.connect(self._client, waiter)).close()
                self._forwarder = self._forwarder or _Forwarder(self._client)
            origin = f"http://127.0.0.1:{self._forwarder.port}"
        target, mark, fragment = path.partition("#")
        return f"{origin}{target}{'&' if '?' in target else '?'}skep-link={answer['detail']}{mark}{fragment}"

    async def _close(self, waiter: _Waiter) -> None:
        forwarder, self._forwarder = self._forwarder, None
        if forwarder:
            forwarder.close()
        await super()._close(waiter)

    async def _ask(self, waiter: _Waiter, fields: Iterable[tuple[str, object]], data: bytes | memoryview = b"", waits: float = 0.0) -> _ExecResponse:
        """Every request is safe to repeat."""
        body = _exec_encode([*fields, ("wait_ms", math.ceil(waits * 1000))], data)
        for _ in range(_EXEC_TRIES_MAX - 1):
            with contextlib.suppress(Crashed, Timeout, Canceled):
                return _ExecResponse((await self._send(waiter, _Request("POST", "", "call", body=body, waits=waits))).body)
        return _ExecResponse((await self._send(waiter, _Request("POST", "", "call", body=body, waits=waits))).body)

    async def _read(self, waiter: _Waiter, path: str) -> bytes:
        content = bytearray()
        while True:
            part = await self._ask(waiter, [("op", "read"), ("path", path), ("offset", len(content))])
            content += part.data
            if part["eof"] or not part.data:
                return bytes(content)

    async def _write(self, waiter: _Waiter, path: str, data: bytes, mode: int) -> None:
        for at in range(0, max(len(data), 1), _EXEC_DATA_BYTES):
            last = at + _EXEC_DATA_BYTES >= len(data)  # A mode without write permission would refuse further parts.
            await self._ask(waiter, [("op", "write"), ("path", path), ("offset", at), ("mode", mode if last or not mode else mode | 0o200)],
                            data[at:at + _EXEC_DATA_BYTES])


class Process:
    """A command of Sandbox.start. One thread or task may read or wait while another writes. `code` is None until a read has seen the end."""

    def __init__(self, sandbox: Sandbox, command: Command, env: Mapping[str, str] | None, cwd: str | None, timeout: Duration | None) -> None:
        words: Sequence[object] = ["sh", "-c", command] if isinstance(command, str) else list(command)
        if not words or not all(isinstance(word, (str, os.PathLike)) for word in words):
            raise Invalid(f"command: {command!r} is neither a string nor a list of strings")
        if wrong := [name for name in env or () if not name or "=" in name]:
            raise Invalid(f"env: {wrong[0]!r} is not the name of a variable")
        self._sandbox, self._key = sandbox, os.urandom(16).hex()
        self._first: list[tuple[str, object]] = [("op", "start"), *(("arg", word) for word in words), ("cwd", cwd or "")]
        self._first += [("env", f"{name}={value}") for name, value in (env or {}).items()]
        self._first += [] if timeout is None else [("timeout_ms", _milliseconds("timeout", timeout))]
        self._in = self._out = self._err = 0
        self._signals = itertools.count(1)
        self._drops = self._timed_out = self._writing = False
        self._unread = bytearray(), bytearray()  # what a wait that has timed out has collected
        self.code: int | None = None
        self.out_of_memory: str | None = None

    def read(self, timeout: Duration | None = None) -> tuple[bytes, bytes]:
        """Waits for new standard output and error. Both are empty at the end, and after `timeout`."""
        return _run(self._read(_BLOCKING, timeout))

    async def aread(self, timeout: Duration | None = None) -> tuple[bytes, bytes]:
        return await self._read(_LOOP, timeout)

    def write(self, data: bytes | str = b"", *, end: bool = False) -> None:
        """Writes to standard input; `end` closes it. BrokenPipeError: the command takes no more."""
        _run(self._write(_BLOCKING, _bytes("data", data), end))

    async def awrite(self, data: bytes | str = b"", *, end: bool = False) -> None:
        await self._write(_LOOP, _bytes("data", data), end)

    def signal(self, number: int = 15) -> None:
        """Sends a signal, by its number on Linux, to the command's process group."""
        _run(self._signal(_BLOCKING, number))

    async def asignal(self, number: int = 15) -> None:
        await self._signal(_LOOP, number)

    def wait(self, timeout: Duration | None = None) -> Completed:
        """Waits for the end, and returns the output that was not read. NotEnded after `timeout`; the command goes on."""
        return _run(self._wait(_BLOCKING, timeout))

    async def await_(self, timeout: Duration | None = None) -> Completed:
        return await self._wait(_LOOP, timeout)

    async def _ask(self, waiter: _Waiter, fields: dict[str, object], data: bytes | memoryview = b"", waits: float = 0.0) -> _ExecResponse:
        response = await self._sandbox._ask(waiter, [*(self._first or [("op", "io")]), ("key", self._key), *fields.items()], data, waits)
        self._first = []
        return response

    async def _start(self, waiter: _Waiter, tty: bool, drop: bool) -> Process:
        self._drops = drop
        await self._ask(waiter, {"tty": bool(tty), "drop": bool(drop), "rows": 24, "cols": 80})
        return self

    async def _collect(self, waiter: _Waiter, fields: dict[str, object], until: float, data: bytes | memoryview = b"") -> _ExecResponse:
        waits = min(_EXEC_WAIT_S, max(0.0, until - time.monotonic()))
        response = await self._ask(waiter, {"output": True, "out": self._out, "err": self._err, **fields}, data, waits)
        if (response["out"], response["err"]) != (self._out, self._err) and not self._drops:
            raise Unknown("an answer was lost, and the sandbox has dropped the command's output since")
        stdout, stderr = response.data[:response["out_size"]], response.data[response["out_size"]:]
        self._out, self._err = response["out"] + len(stdout), response["err"] + len(stderr)
        self._unread[0].extend(stdout)
        self._unread[1].extend(stderr)
        if response["exited"]:
            self.out_of_memory = response.fields.get("out_of_memory")
            self.code, self._timed_out = response["code"], bool(response["timed_out"])
        return response

    def _take(self) -> tuple[bytes, bytes]:
        (stdout, stderr), self._unread = self._unread, (bytearray(), bytearray())
        return bytes(stdout), bytes(stderr)

    async def _read(self, waiter: _Waiter, timeout: Duration | None) -> tuple[bytes, bytes]:
        until = time.monotonic() + (math.inf if timeout is None else _seconds("timeout", timeout))
        while self.code is None and not any(self._unread):
            await self._collect(waiter, {}, until)
            if time.monotonic() >= until:
                break
        return self._take()

    async def _wait(self, waiter: _Waiter, timeout: Duration | None) -> Completed:
        until = time.monotonic() + (math.inf if timeout is None else _seconds("timeout", timeout))
        while self.code is None:
            await self._collect(waiter, {"until_exit": True}, until)
            if self.code is None and time.monotonic() >= until:
                raise NotEnded("the command has not ended yet")
        return Completed(self.code, *self._take(), self._timed_out, self.out_of_memory)

    async def _write(self, waiter: _Waiter, data: bytes, end: bool) -> None:
        if self._writing:  # An interrupted write may have arrived.
            self._in = (await self._ask(waiter, {}))["in"]
        rest, self._writing = memoryview(data), True
        while rest:
            response = await self._ask(waiter, {"in": self._in}, rest[:_EXEC_DATA_BYTES], _EXEC_WAIT_S)
            rest, self._in = rest[response["in"] - self._in:], response["in"]
            if rest and response["closed"]:
                raise BrokenPipeError(errno.EPIPE, "the command takes no more input")
        self._writing = False
        if end:
            await self._ask(waiter, {"in": self._in, "eof": True})

    async def _signal(self, waiter: _Waiter, number: int) -> None:
        await self._ask(waiter, {"signal": int(number), "signals": next(self._signals)})

    async def _run(self, waiter: _Waiter, stdin: bytes, check: bool) -> Completed:
        """Each request carries input and fetches output, so that neither blocks the other."""
        try:
            while self.code is None:
                part = memoryview(stdin)[self._in:self._in + _EXEC_DATA_BYTES]
                fields: dict[str, object] = {"in": self._in, "eof": self._in + len(part) == len(stdin), "until_exit": True}
                response = await self._collect(waiter, fields, math.inf, part)
                self._in = response["in"]
                stdin = stdin[:self._in] if response["closed"] else stdin
        except BaseException as error:
            if not isinstance(error, (Error, OSError)):  # an interrupt
                with contextlib.suppress(Error, OSError):
                    self._first = []
                    await self._ask(waiter, {"signal": 9, "signals": next(self._signals), "drop": True})  # Nobody will read the rest.
            raise
        done = Completed(self.code, *self._take(), self._timed_out, self.out_of_memory)
        if check and done.code != 0:
            words = done.stderr[-1000:].decode(errors="replace").strip()
            why = f" (out of memory: {done.out_of_memory})" if done.out_of_memory else ""
            raise Timeout("the command was killed after its timeout") if done.timed_out else Failed(f"the command exited with {done.code}{why}: {words}")
        return done


# ---- Streams ----


class _Items:
    """Reads the frames of one streamed call. Only the last frame proves that the output is complete."""

    def __init__(self, of: Function, waiter: _Waiter, request: _Request) -> None:
        self.function, self.waiter, self.request = of, waiter, request
        self.answer: _Answer | None = None
        self.invocation: str | None = None
        self.unread = bytearray()
        self.text = codecs.getincrementaldecoder("utf-8")()  # A command's output is cut anywhere.
        self.closed = False

    def close(self) -> None:
        answer, self.answer, self.closed = self.answer, None, True
        if answer is not None:
            answer.leave()

    async def take(self, source: _Connection, chunked: bool, size: int) -> bytes:
        if not chunked:
            return await source.take(size)
        while len(self.unread) < size:
            if not (data := await source.chunk()):
                raise ValueError("its last frame is missing")
            self.unread += data
        data = bytes(self.unread[:size])
        del self.unread[:size]
        return data

    async def value(self, source: _Connection, chunked: bool) -> tuple[int, bytes]:
        """The kind and the data of a value, however many frames it has."""
        joined = bytearray()
        while True:
            head = await self.take(source, chunked, 5)
            size = int.from_bytes(head[1:], "big")
            if len(joined) + size > _BODY_BYTES_MAX:
                raise ValueError(f"an item of over {_BODY_BYTES_MAX} bytes")
            data = await self.take(source, chunked, size)
            if head[0] == _KIND_END:
                return _KIND_END, data
            joined += data
            if not head[0] & _KIND_MORE:
                return head[0], bytes(joined)

    def decoded(self, kind: int, data: bytes) -> Any:
        output = self.function._output
        if output != "text":
            return _decode(data, _KIND_OUTPUTS.get(kind, "bytes") if output == "auto" else output, self.invocation)
        try:
            return self.text.decode(data, kind == _KIND_END)
        except ValueError as error:
            raise _error(Failed, {"message": f"the output is not valid text: {error}", "invocation": self.invocation}) from None

    async def read(self) -> list[Any]:
        if self.answer is None:
            self.request.stream, self.request.until = True, time.monotonic() + self.request.waits
            self.answer = await self.function._client._request(self.waiter, self.request)
            self.invocation = self.answer.headers.get("skep-invocation")
        source, chunked = self.answer.source, self.answer.headers.get("transfer-encoding", "").lower() == "chunked"
        if source is None:  # An older skep-web sends the whole output.
            whole = self.answer.body
            self.close()
            return [_decode(whole, self.function._output, self.invocation)] if whole else []
        try:
            kind, data = await self.value(source, chunked)
        except (OSError, ValueError) as error:
            raise _error(Unknown, {"message": f"{self.function._client.url}: the stream broke off: {error}", "invocation": self.invocation}) from None
        if kind != _KIND_END:
            return [self.decoded(kind, data)]
        source.due = 0.0
        with contextlib.suppress(OSError, ValueError):
            if chunked and not await source.chunk() and not source.unread and "close" not in self.answer.headers.get("connection", "").lower():
                source.idle_since = time.monotonic()
        self.close()
        fields = _Answer(200, {}, data).fields("code")
        if fields["code"] != "OK":
            raise _refusal(fields)
        if self.function._output == "text":
            self.decoded(_KIND_END, b"")
        return []

    async def next(self) -> list[Any]:
        """The next value, or none at the end. Any exception, such as an interrupt, cancels the call."""
        try:
            return [] if self.closed else await self.read()
        except BaseException:
            self.close()
            raise


class _StreamBase:
    def __init__(self, items: _Items) -> None:
        self._items = items

    @property
    def invocation(self) -> str | None:
        """The id of the call, once its first item has come."""
        return self._items.invocation

    def close(self) -> None:
        """Cancels the call, unless it has ended."""
        self._items.close()

    def __del__(self) -> None:
        self.close()


class Stream(_StreamBase):
    """The items of Function.stream. A stream that breaks off raises an error after the items that arrived."""

    def __iter__(self) -> Stream:
        return self

    def __next__(self) -> Any:
        for value in _run(self._items.next()):
            return value
        raise StopIteration

    def __enter__(self) -> Stream:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream(_StreamBase):
    """The items of Function.astream, for one task at a time."""

    def __aiter__(self) -> AsyncStream:
        return self

    async def __anext__(self) -> Any:
        for value in await self._items.next():
            return value
        raise StopAsyncIteration

    async def aclose(self) -> None:
        self.close()

    async def __aenter__(self) -> AsyncStream:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


# ---- Maps ----


@dataclasses.dataclass(frozen=True)
class Progress:
    """How far a map is. `ended` includes `failed`; `total` is None while the number of inputs is not known."""

    spawned: int
    ended: int
    failed: int
    total: int | None


class _ProgressLine:
    """Writes to standard error: one line that changes on a terminal, else a line now and then."""

    def __init__(self, name: str) -> None:
        self.name, self.terminal, self.shown_at = name, sys.stderr.isatty(), time.monotonic()

    def __call__(self, now: Progress) -> None:
        last = now.ended == now.total
        if last or time.monotonic() - self.shown_at >= (0.1 if self.terminal else 10):
            self.shown_at = time.monotonic()
            line = f"{self.name}: {now.ended} of {'?' if now.total is None else now.total} ended, {now.failed} failed"
            print(line, end="\r" if self.terminal and not last else "\n", file=sys.stderr, flush=True)


_END, _NOT_YET = object(), object()


class _Inputs:
    def __init__(self, inputs: Iterable[object]) -> None:
        if isinstance(inputs, (str, bytes, bytearray, memoryview)):
            raise Invalid("inputs: map takes an iterable of payloads, not a single payload")
        self.total = len(inputs) if isinstance(inputs, Sized) else None
        self.iterator = iter(inputs)

    async def take(self, seconds: float | None) -> object:
        return next(self.iterator, _END)

    def close(self) -> None:
        pass


class _AsyncInputs:
    """The next input is awaited in a task, so that results come while it does not."""

    total = None

    def __init__(self, inputs: AsyncIterable[object]) -> None:
        self.iterator = inputs.__aiter__()
        self.coming: asyncio.Future[object] | None = None

    async def next(self) -> object:
        try:
            return await self.iterator.__anext__()
        except StopAsyncIteration:
            return _END

    async def take(self, seconds: float | None) -> object:
        import asyncio

        self.coming = coming = self.coming or asyncio.ensure_future(self.next())
        await asyncio.wait([coming], timeout=seconds)
        if not coming.done():
            return _NOT_YET
        self.coming = None
        return coming.result()

    def close(self) -> None:
        if self.coming is not None and not self.coming.get_loop().is_closed():
            self.coming.cancel()


@dataclasses.dataclass
class _Plan:
    ordered: bool
    errors: str
    window: int
    key: str | None
    progress: bool | Callable[[Progress], object]
    release: bool | None
    options: _Options


class _Mapper:
    """An input is in one of three places until its result is read: unsent -> pending -> ended. Each moves only after an answer, so an error or an
    interrupt between two steps loses nothing, and an id is asked for only once it is known."""

    def __init__(self, of: Function, waiter: _Waiter, inputs: _Inputs | _AsyncInputs, plan: _Plan) -> None:
        if plan.errors not in ("raise", "return"):
            raise Invalid(f"errors: {plan.errors!r} is neither raise nor return")
        if not isinstance(plan.window, int) or plan.window < 1:
            raise Invalid(f"window: {plan.window!r} is not a positive integer")
        self.function, self.client, self.waiter, self.inputs, self.plan = of, of._client, waiter, inputs, plan
        self.key = _key(plan.key, room=16)
        self.options, self.trace = _spawn_options(plan.options), _trace_headers(plan.options["trace"])
        self.report = _ProgressLine(of.name) if plan.progress is True else plan.progress or None
        self.reported: Progress | None = None
        self.unsent: dict[int, bytes] = {}  # payloads by index; only the last can be over the limit of a batch's item
        self.doubtful: set[int] = set()  # of the unsent: a try may have been done
        self.pending: dict[str, int] = {}  # indexes by id
        self.ended: dict[int, Any] = {}  # values and errors
        self.large: dict[int, str] = {}  # ids of the ended with a large output, by index
        self.read: list[str] = []  # ids of large outputs that are to be released
        self.keeps = ""  # why outputs are not released, if they are not
        if plan.release is None and plan.key is not None:
            self.keeps = "a map with a key keeps its outputs unless you pass release=True"
        elif plan.release is not None and not plan.release:
            self.keeps = "this map keeps its outputs because of release=False"
        self.blocked_since: float | None = None
        self.taken = self.given = self.spawned = self.failed = 0
        self.total: int | None = inputs.total
        self.begun = self.exhausted = False
        self.batch = 1  # grows while inputs come at once: one that was taken does not wait long for the next ones
        self.body_bytes_max = math.inf  # of a batch, once a proxy has refused one as too large
        self.send_at = 0.0
        self.stuck_since: float | None = None

    def progress(self) -> Progress:
        return Progress(self.spawned, self.given + len(self.ended), self.failed, self.total)

    def end(self, index: int, value: object) -> None:
        if isinstance(value, Error):
            value.index, value.key = index, f"{self.key}-{index + 1}"
            self.failed += 1
        self.ended[index] = value

    def has_room(self) -> bool:
        return not self.exhausted and not self.unsent and self.taken - self.given < self.plan.window

    async def gather(self) -> bool:
        """Takes a batch of inputs. Returns whether the next one is late."""
        until, size = time.monotonic() + _SHORT_WAIT_S, 0
        for _ in range(min(self.batch, self.plan.window - (self.taken - self.given))):
            idle = not (self.unsent or self.pending or self.ended)
            payload = await self.inputs.take(None if idle else max(0.0, until - time.monotonic()))
            if payload is _NOT_YET:
                return True
            if payload is _END:
                self.exhausted, self.total = True, self.taken
                break
            try:
                self.unsent[self.taken] = data = _encode(payload)
                size += len(data) * 4 // 3  # in base64
            except Invalid as error:
                self.end(self.taken, error)
            self.taken += 1
            if time.monotonic() > until:
                self.batch = 1
                break
            if size > _BATCH_BYTES_MAX:
                break
        else:
            self.batch = min(4 * self.batch, _BATCH_ITEMS_MAX)
        return False

    def next_batch(self) -> tuple[list[int], bytes]:
        """The indexes of the unsent inputs that fit into a body, and that body. There are none if the first input is large."""
        items: dict[int, str] = {}
        size = 0
        for index, payload in self.unsent.items():
            if len(payload) > _PAYLOAD_BYTES_MAX:
                break
            item = json.dumps({**self.options, "payload_base64": base64.b64encode(payload).decode(), "key": f"{self.key}-{index + 1}"})
            size += len(item) + 1
            if items and size > self.body_bytes_max:
                break
            items[index] = item
        return list(items), f'{{"items":[{",".join(items.values())}]}}'.encode()

    async def send_large(self, index: int) -> None:
        try:
            self.pending[(await self.function._spawn(self.waiter, self.unsent[index], f"{self.key}-{index + 1}", self.plan.options)).id] = index
            self.spawned += 1
        except (Busy, Invalid) as error:
            if isinstance(error, Busy) and self.pending:  # This map's own work frees its space.
                self.send_at = time.monotonic() + _MAP_WAIT_S
                return
            self.end(index, error)
        del self.unsent[index]

    async def send(self) -> None:
        indexes, body = self.next_batch()
        if not indexes:
            return await self.send_large(next(iter(self.unsent)))
        request = _Request("POST", self.function._path + "/spawns", "spawn", body=body, needs=("items",), trace=self.trace)
        try:
            answer = await self.client._request(self.waiter, request)
        except Invalid as refused:
            if refused._status != 413:
                raise
            if len(indexes) > 1:
                self.body_bytes_max = len(body) // 2
            else:
                del self.unsent[indexes[0]]
                self.end(indexes[0], refused)
            return
        fields = answer.json
        if len(fields["items"]) != len(indexes):
            raise Unknown(f"{len(indexes)} spawns got {len(fields['items'])} answers")
        now = time.monotonic()
        # A queue that is full of this map's own work empties.
        if self.stuck_since is None or self.pending or any(item["code"] == "OK" for item in fields["items"]):
            self.stuck_since = now
        for index, item in zip(indexes, fields["items"]):
            if item["code"] == "OK":
                self.pending[item["invocation"]] = index
                self.spawned += 1
            else:
                error = _refusal(item)
                if isinstance(error, Unknown) or answer.doubted:
                    self.doubtful.add(index)
                if _passes(error) and now - self.stuck_since <= self.client._patience:
                    self.send_at = now + (error.retry_after or 0.2)
                    continue
                self.end(index, _in_doubt(error) if index in self.doubtful else error)
            del self.unsent[index]
            self.doubtful.discard(index)
        if not self.unsent:
            self.stuck_since = None

    async def collect(self, wait: float) -> None:
        if self.plan.ordered:
            ids = sorted(self.pending, key=self.pending.__getitem__)[:_BATCH_ITEMS_MAX]
        else:
            ids = list(itertools.islice(self.pending, _BATCH_ITEMS_MAX))
            if len(self.pending) > len(ids):
                wait = min(wait, _TURN_S)
        request = _Request("POST", "/outcomes", "wait" if wait else "poll", waits=wait, ids=ids)
        fields = (await self.client._request(self.waiter, request)).json
        for outcome in fields["items"]:
            try:
                value = _value(outcome, self.function._output)
            except Error as error:
                value = error
            index = self.pending.pop(outcome["invocation"])
            self.end(index, value)
            if not self.keeps and outcome.get("output_bytes", 0) > _INLINE_BYTES_MAX:
                self.large[index] = outcome["invocation"]
        if fields["errors"] and (not wait or await self.is_refused(fields["errors"][0]["invocation"])):
            for item in fields["errors"]:
                self.end(self.pending.pop(item["invocation"]), _refusal(item, Gone))
        for asked in ids:
            if asked in self.pending:  # to the back: the others have their turn
                self.pending[asked] = self.pending.pop(asked)
        self.note_blocked(fields.get("blocked"), bool(fields["items"] or fields["errors"]))
        self.client._note_stall(self.function.name, fields)

    async def is_refused(self, invocation_id: str) -> bool:
        """Confirms the error of a wait: older schedulers answer NOT_FOUND when the token ends meanwhile."""
        try:
            await Invocation(self.client, invocation_id)._outcome(self.waiter, "poll")
        except Error as error:
            if error._status == 401 or _passes(error):
                raise
            return True
        return False

    def note_blocked(self, why: str | None, progressed: bool) -> None:
        """why: the reason why outputs cannot be stored."""
        if why:  # Outputs that wait for their turn to be read may fill the space that the next one needs.
            self.read += self.large.values()
            self.large.clear()
        now = time.monotonic()
        if not why or progressed:
            self.blocked_since = None
        elif self.blocked_since is None:
            self.blocked_since = now
        elif now - self.blocked_since >= min(_BLOCKED_S, self.client._patience):
            self.blocked_since = None
            raise Busy(f"{why}; {self.keeps}" if self.keeps else why)

    async def release(self) -> None:
        """Lets the cluster evict what was read. The map does not depend on it, so no failure is raised."""
        while self.read and not self.keeps:
            ids = self.read[:_BATCH_ITEMS_MAX]
            request = _Request("POST", "/releases", "cancel", {"lazy": "true"}, json.dumps({"ids": ids}).encode(), needs=("errors",), repeatable=False)
            try:
                for item in (await self.client._request(self.waiter, request)).json["errors"]:
                    if item["code"] == "DENIED":
                        raise _refusal(item)
            except (Unreachable, Unknown, Busy):
                return
            except Error as error:
                self.keeps = f"this map cannot release its outputs: {error}"
            del self.read[:len(ids)]

    async def advance(self) -> None:
        await self.release()
        late = self.has_room() and await self.gather()
        if self.unsent and time.monotonic() >= self.send_at:
            await self.send()
        if self.unsent:
            wait = min(max(0.0, self.send_at - time.monotonic()), _MAP_WAIT_S)
        elif self.has_room():
            wait = _SHORT_WAIT_S if late else 0.0
        else:
            wait = _MAP_WAIT_S
        if self.readable() is not None:
            return
        if self.pending:
            await self.collect(wait)
        elif self.unsent:
            await self.waiter.sleep(wait)

    def readable(self) -> int | None:
        if self.plan.ordered:
            return self.given if self.given in self.ended else None
        return next(iter(self.ended), None)

    async def next(self) -> tuple[int, Any] | None:
        self.begun = True
        while (index := self.readable()) is None:
            if self.exhausted and not self.unsent and not self.pending:
                await self.release()
                return None
            try:
                await self.advance()
            except Error as error:
                error.key = error.key or self.key
                raise
            if self.report is not None and self.progress() != self.reported:
                self.reported = self.progress()
                self.report(self.reported)
        try:
            value = await _whole(self.client, self.waiter, self.ended[index], self.function._output)
        except (Failed, Gone) as error:
            error.index, error.key, value = index, f"{self.key}-{index + 1}", error
        del self.ended[index]
        self.given += 1
        if index in self.large:
            self.read.append(self.large.pop(index))
        if isinstance(value, Error) and self.plan.errors == "raise":
            raise value
        return index, value

    async def cancel(self, reason: str) -> int:
        self.begun = self.exhausted = True
        self.inputs.close()
        self.unsent.clear()
        self.ended.clear()
        count = 0
        for pending in list(self.pending):
            with contextlib.suppress(Gone):
                count += await Invocation(self.client, pending)._cancel(self.waiter, reason)
            del self.pending[pending]
        return count


class _MapBase:
    def __init__(self, mapper: _Mapper) -> None:
        self._mapper = mapper

    @property
    def key(self) -> str:
        """With this key and the same inputs another map goes on where this one stopped."""
        return self._mapper.key

    @property
    def progress(self) -> Progress:
        return self._mapper.progress()

    def __del__(self) -> None:
        self._mapper.inputs.close()
        if not self._mapper.begun:
            warnings.warn(f"a map of {self._mapper.function.name} was never read, so nothing was spawned", RuntimeWarning, stacklevel=2)


class Map(_MapBase):
    """The outputs of Function.map. It works while it is read. What is spawned goes on when the reader stops."""

    def __iter__(self) -> Map:
        return self

    def __next__(self) -> Any:
        found = _run(self._mapper.next())
        if found is None:
            raise StopIteration
        return found[1]

    def numbered(self) -> Iterator[tuple[int, Any]]:
        """The outputs, each with the index of its input."""
        while (found := _run(self._mapper.next())) is not None:
            yield found

    def cancel(self, reason: str = "") -> int:
        """Ends the map and cancels what it has spawned; returns how many had not ended."""
        return _run(self._mapper.cancel(reason))


class AsyncMap(_MapBase):
    """The outputs of Function.amap, for one task at a time."""

    def __aiter__(self) -> AsyncMap:
        return self

    async def __anext__(self) -> Any:
        found = await self._mapper.next()
        if found is None:
            raise StopAsyncIteration
        return found[1]

    async def numbered(self) -> AsyncIterator[tuple[int, Any]]:
        while (found := await self._mapper.next()) is not None:
            yield found

    async def acancel(self, reason: str = "") -> int:
        return await self._mapper.cancel(reason)


if __name__ == "__main__":
    sys.exit("`python -m skep` found a copy of the client, skep.py, but needs the whole package skep-client; see docs/guides/clients.md")
