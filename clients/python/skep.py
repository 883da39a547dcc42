"""The client of Skep's HTTPS API. One file, standard library only; docs/guides/clients.md is its manual.

    import skep
    f = skep.function("thumbnail")
    small = f.call(picture)
    later = f.spawn(picture, key="order-7")
    small = later.result(timeout=30)
    for small in f.map(pictures, progress=True): ...

Methods with an `a` in front are the same for asyncio. Both kinds run the same coroutines over sockets that never block, and differ only in their
`_Waiter`. The blocking one never suspends, so `_run` takes a coroutine to its end in one step. A client serves any threads and event loops at once.
"""

from __future__ import annotations

import base64
import collections
import contextlib
import dataclasses
import datetime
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
import time
import urllib.parse
import warnings
import weakref
from collections.abc import AsyncIterable, AsyncIterator, Callable, Coroutine, Iterable, Iterator, Sequence, Sized
from typing import TYPE_CHECKING, Any, Literal, TypedDict, TypeVar, Union

if TYPE_CHECKING:
    import asyncio  # else where it is used: it takes longer to load than all the rest

__version__ = "0.1.0"
__all__ = [
    "AsyncMap", "Busy", "Canceled", "Client", "Crashed", "Denied", "Error", "Failed", "Final", "Function", "Gone", "Invalid", "Invocation", "Map",
    "NotEnded", "Progress", "Timeout", "Unknown", "Unreachable", "function", "invocation",
]

Duration = Union[float, str, datetime.timedelta]  # seconds, or a string such as "1h30m"
Output = Literal["auto", "bytes", "text", "json"]
_T = TypeVar("_T")

# The API's limits.
_PAYLOAD_BYTES_MAX = 4 << 20
_BATCH_BYTES_MAX = 2 << 20  # of a batch before its last item: with that one it stays below the 8 MiB of a body
_BATCH_ITEMS_MAX = 256
_KEY_BYTES_MAX = 128
_INLINE_BYTES_MAX = 16 << 10  # a larger output takes space in the payload stores
# What an answer may have.
_HEAD_BYTES_MAX = 64 << 10
_BODY_BYTES_MAX = 256 << 20
_IDLE_CONNECTIONS_MAX = 64
_IDLE_S = 30.0  # skep-web closes a connection after 75 s, many proxies after 60
_CONNECT_S = 10.0
_ANSWER_S = 30.0  # beyond the time that a request asks the server to wait
_LONG_WAIT_S = 20.0
_SHORT_WAIT_S = 0.05
_MAP_WAIT_S = 3.0  # a map learns at the end of a wait that it is blocked
_BLOCKED_S = 12.0  # long enough for released outputs to be evicted, and for agents to send theirs again
_TURN_S = 0.25  # for the ends of some invocations, while others are not asked for


# ---- Errors ----


class Error(Exception):
    """All errors of this module. `code` is the status name, as `skep` prints it; the other fields are None where they do not apply."""

    code = "INTERNAL"
    invocation: str | None = None
    key: str | None = None  # with which a spawn can be made again without being done twice
    index: int | None = None  # of a map's input, from 0
    retry_after: float | None = None  # seconds


class Failed(Error):
    """The function failed."""

    code = "FAILED"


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
    """The cluster does not know the invocation, or not any more."""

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


# In a function this module hides the runner's `skep`, and the runner knows only its own class.
if getattr(getattr(sys.modules.get("__main__"), "Final", None), "__module__", None) == "skep":
    globals()["Final"] = sys.modules["__main__"].Final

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


def _spawn_options(given: _Options) -> dict[str, Any]:
    times = {"delay": given["delay"], "deadline": given["deadline"], "ttl": given["ttl"], "timeout": given["timeout"]}
    options = {f"{name}_ms": _milliseconds(name, value) for name, value in times.items() if value is not None}
    if given["at"] is not None:
        options["at_ms"] = round(given["at"].timestamp() * 1000)
    if given["priority"] is not None:
        options["priority"] = given["priority"]
    return options


def _key(key: str | None, room: int = 0) -> str:
    if key is None:
        return os.urandom(16).hex()
    if not isinstance(key, str) or not key.isprintable() or key != key.strip() or not 1 <= len(key.encode()) <= _KEY_BYTES_MAX - room:
        raise Invalid(f"key: {key!r} is not 1 to {_KEY_BYTES_MAX - room} bytes of printable text without leading or trailing spaces")
    return key


def _encode(payload: object) -> bytes:
    if payload is None:
        return b""
    if isinstance(payload, (bytes, bytearray, memoryview)):
        data = bytes(payload)
    else:
        try:
            data = json.dumps(payload, ensure_ascii=False, allow_nan=False, separators=(",", ":")).encode()
        except (TypeError, ValueError, RecursionError) as error:
            raise Invalid(f"the payload is neither bytes nor JSON: {error}") from None
    if len(data) > _PAYLOAD_BYTES_MAX:
        raise Invalid(f"the payload has {len(data)} bytes, at most {_PAYLOAD_BYTES_MAX} are allowed")
    return data


def _no_constant(word: str) -> None:
    raise ValueError(f"{word} is not valid JSON")


def _decode(data: bytes, output: Output, invocation_id: str | None) -> Any:
    if output == "bytes":
        return data
    try:
        text = data.decode()
        if output == "text":
            return text
        return json.loads(text, parse_constant=_no_constant) if text else None
    except (ValueError, RecursionError) as error:
        if output == "auto":
            return data
        raise _error(Failed, {"message": f"the output is not valid {output}: {error}", "invocation": invocation_id}) from None


def _value(outcome: dict[str, Any], output: Output) -> Any:
    """Of an outcome that has ended; raises what it ended with."""
    if outcome["state"] != "done":
        raise _error(_OF_WORK.get("CANCELED" if outcome["state"] == "canceled" else outcome["code"], Failed), outcome)
    text = outcome.get("output")
    return _decode(base64.b64decode(outcome.get("output_base64", "")) if text is None else text.encode(), output, outcome["invocation"])


# ---- Waiting ----


class _Waiter:
    """Blocks the thread."""

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def resolve(self, host: str, port: int) -> Sequence[tuple[Any, ...]]:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def ready(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        # Either kind needs no descriptor of its own; poll has no limit on the descriptor's number.
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
            selector.register(sock, selectors.EVENT_WRITE if write else selectors.EVENT_READ)
            return bool(selector.select(seconds))


class _LoopWaiter(_Waiter):
    """Lets the event loop go on."""

    async def sleep(self, seconds: float) -> None:
        import asyncio

        await asyncio.sleep(seconds)

    async def resolve(self, host: str, port: int) -> Sequence[tuple[Any, ...]]:
        import asyncio

        return await asyncio.get_running_loop().getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def ready(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        import asyncio

        loop = asyncio.get_running_loop()
        woken: asyncio.Future[None] = loop.create_future()
        descriptor = sock.fileno()

        def wake() -> None:
            if not woken.done():
                woken.set_result(None)

        (loop.add_writer if write else loop.add_reader)(descriptor, wake)
        try:
            await asyncio.wait([woken], timeout=seconds)
            return woken.done()
        finally:
            (loop.remove_writer if write else loop.remove_reader)(descriptor)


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

    def fields(self, *needed: str) -> dict[str, Any]:
        """The body as a JSON object with these keys. What else a proxy or another server says tells nothing of what was done."""
        with contextlib.suppress(ValueError, RecursionError):
            found = json.loads(self.body)
            if isinstance(found, dict) and all(name in found for name in needed):
                return found
        kind = Invalid if 300 <= self.status < 500 else Unknown
        raise kind(f"the answer is not from Skep: status {self.status}, {self.body[:200]!r}")


class _Connection:
    """Raises OSError when it breaks or the deadline passes, and ValueError over an answer that is no HTTP."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.waiter = _BLOCKING
        self.deadline: float | None = None
        self.unread = bytearray()
        self.pid = os.getpid()
        self.idle_since: float | None = None  # None: it cannot be used again

    async def wait(self, write: bool) -> None:
        left = None if self.deadline is None else max(0.0, self.deadline - time.monotonic())
        if not await self.waiter.ready(self.sock, write, left):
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

    async def connect(self, address: Any, tls: ssl.SSLContext | None, host: str) -> None:
        self.sock.setblocking(False)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        # A call may be silent for hours. These notice within a minute that the server's machine has gone.
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in (("TCP_KEEPIDLE", 30), ("TCP_KEEPINTVL", 10), ("TCP_KEEPCNT", 3)):
            if hasattr(socket, name):
                self.sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        with contextlib.suppress(BlockingIOError):
            self.sock.connect(address)
        await self.wait(write=True)
        number = self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if number:
            raise OSError(number, os.strerror(number))
        if tls is not None:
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

    async def take(self, size: int) -> bytes:
        if not 0 <= size <= _BODY_BYTES_MAX:
            raise ValueError(f"a body of {size} bytes")
        while len(self.unread) < size:
            if not await self.fill():
                raise ConnectionError("the connection was closed in the middle of the answer")
        data = bytes(self.unread[:size])
        del self.unread[:size]
        return data

    async def until(self, end: bytes) -> str:
        while (at := self.unread.find(end)) < 0:
            if len(self.unread) > _HEAD_BYTES_MAX:
                raise ValueError(f"headers of over {_HEAD_BYTES_MAX} bytes")
            if not await self.fill():
                raise ConnectionError("the connection was closed")
        return (await self.take(at + len(end)))[:at].decode("latin-1")

    async def chunks(self) -> bytes:
        body = bytearray()
        while size := int((await self.until(b"\r\n")).partition(";")[0], 16):
            body += await self.take(size)
            if await self.until(b"\r\n") or len(body) > _BODY_BYTES_MAX:
                raise ValueError("a chunk that is too long")
        while await self.until(b"\r\n"):
            pass
        return bytes(body)

    async def answer(self) -> _Answer:
        first, *lines = (await self.until(b"\r\n\r\n")).split("\r\n")
        status = re.match(r"HTTP/1\.[01] ([2-5]\d\d)\b", first)
        if not status:
            raise ValueError(f"not an HTTP answer: {first[:80]!r}")
        headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        if headers.get("transfer-encoding", "").lower() == "chunked":
            body = await self.chunks()
        elif "content-length" in headers:
            body = await self.take(int(headers["content-length"]))
        else:
            raise ValueError("the answer has no length, so it may be incomplete")
        if first.startswith("HTTP/1.1") and "close" not in headers.get("connection", "").lower() and not self.unread:
            self.idle_since = time.monotonic()
        return _Answer(int(status[1]), headers, body)

    async def exchange(self, request: bytes) -> _Answer:
        self.idle_since = None
        rest = memoryview(request)
        try:
            while rest:
                rest = rest[await self.step(lambda: self.sock.send(rest), write=True):]
        except (ConnectionError, ssl.SSLError):
            pass  # A server that refuses a request before its end has said why.
        answer = await self.answer()
        if rest:
            self.idle_since = None
        return answer


def _close_all(connections: collections.deque[_Connection]) -> None:
    with contextlib.suppress(IndexError):
        while True:
            connections.pop().sock.close()


# ---- Settings ----


def _web_file() -> str:
    contexts = os.environ.get("SKEP_CONTEXTS")
    folder = os.path.dirname(contexts) if contexts else os.path.join(os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config"), "skep")
    return os.path.join(folder, "web.json")


def _saved(path: str) -> dict[str, Any]:
    try:
        with open(path, encoding="utf-8") as f:
            saved = json.load(f)
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        raise Invalid(f"{path}: {error}") from None
    if not isinstance(saved, dict) or not all(isinstance(saved.get(name) or "", str) for name in ("url", "token", "ca")):
        raise Invalid(f"{path}: not an object with the strings url, token and ca")
    return saved


def _settings(url: str | None, token: str | None, ca: str | None) -> tuple[str, str, str | None]:
    """Arguments come first, then the environment, then web.json."""
    url, token, ca = url or os.environ.get("SKEP_URL"), token or os.environ.get("SKEP_TOKEN"), ca or os.environ.get("SKEP_CA")
    path = _web_file()
    try:
        saved = _saved(path)
    except Invalid:
        if not (url and token):
            raise
        saved = {}
    # Another address may be another cluster: it does not get the file's token, and the file's authority says nothing of it.
    if not url or url.rstrip("/") == (saved.get("url") or "").rstrip("/"):
        url, token, ca = url or saved.get("url"), token or saved.get("token"), ca or saved.get("ca")
    elif not token and saved.get("token"):
        raise Invalid(f"SKEP_TOKEN is not set, and the token in {path} is not for {url}")
    if not url or not token:
        raise Invalid(f"{'SKEP_TOKEN' if url else 'SKEP_URL'} is not set, and {path} does not have it: `skep dev` and `skep token create --save` write that file")
    return url, token.strip(), ca or None


def _is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _path_part(what: str, text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", text):
        raise Invalid(f"{text!r} is not a valid {what}")
    return text


# ---- The client ----


@dataclasses.dataclass
class _Request:
    method: str
    path: str
    parameters: dict[str, Any] = dataclasses.field(default_factory=dict)
    body: bytes = b""
    key: str | None = None
    waits: float | None = 0.0  # how long the server may think; None: for ever
    needs: tuple[str, ...] = ()  # keys of the answer, where that is JSON
    not_found: type[Error] = Invalid
    changes: bool = True


class Client:
    """A cluster's API, and the connections to it. What is not given comes from SKEP_URL, SKEP_TOKEN and SKEP_CA, or from web.json.

    ca: a PEM file with the authority of the server's certificate; without one the system's authorities count.
    patience: for how long a request that may be repeated is repeated.
    """

    def __init__(self, url: str | None = None, token: str | None = None, *, ca: str | os.PathLike[str] | None = None, patience: Duration = 60) -> None:
        self._settings = self.url, token, ca = _settings(url, token, os.fspath(ca) if ca else None)
        self._patience = _seconds("patience", patience)
        try:
            parts = urllib.parse.urlsplit(self.url)
            self._host, self._port = parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
        except ValueError as error:
            raise Invalid(f"url: {self.url!r}: {error}") from None
        if parts.scheme not in ("https", "http") or not self._host or not re.fullmatch(r"[!-~]+", self.url) or re.search("[?#@]", self.url):
            raise Invalid(f"url: {self.url!r} is not an address such as https://HOST:PORT")
        if parts.scheme == "http" and not _is_loopback(self._host):
            raise Invalid(f"url: {self.url} would send the token in the clear: http is allowed only for loopback")
        if not re.fullmatch(r"[!-~]+", token):
            raise Invalid("the token has spaces or characters that are not ASCII")
        try:
            self._tls = ssl.create_default_context(cafile=ca) if parts.scheme == "https" else None
        except OSError as error:
            raise Invalid(f"ca: {ca}: {error}") from None
        self._base = parts.path.rstrip("/") + "/api/v1"
        self._headers = f"Host: {parts.netloc}\r\nAuthorization: Bearer {token}\r\nUser-Agent: skep.py/{__version__}\r\n"
        self._idle: collections.deque[_Connection] = collections.deque()
        self._reached = False
        weakref.finalize(self, _close_all, self._idle)

    def function(self, name: str, *, output: Output = "auto") -> Function:
        """NAME or NS/NAME. Nothing is asked yet. output: "auto" gives the value of JSON, None for nothing, and else bytes."""
        return Function(self, name, output)

    def invocation(self, invocation_id: str, *, output: Output = "auto") -> Invocation:
        """A durable invocation that anybody has spawned."""
        return Invocation(self, invocation_id, output)

    def close(self) -> None:
        """Closes the idle connections. The client can still be used."""
        _close_all(self._idle)

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<skep.Client {self.url}>"

    async def _connect(self, waiter: _Waiter) -> _Connection:
        with contextlib.suppress(IndexError):
            while not (connection := self._idle.pop()).usable():
                connection.sock.close()
            return connection
        failure = OSError("no address")
        for family, kind, protocol, _, address in await waiter.resolve(self._host, self._port):
            with contextlib.ExitStack() as undo:
                try:
                    connection = _Connection(socket.socket(family, kind, protocol))
                    undo.callback(lambda: connection.sock.close())
                    connection.waiter, connection.deadline = waiter, time.monotonic() + _CONNECT_S
                    await connection.connect(address, self._tls, self._host)
                except ssl.SSLCertVerificationError as error:
                    raise Invalid(f"{self.url}: its certificate is not trusted: {error.verify_message}; set SKEP_CA to the CA certificate file") from None
                except OSError as error:
                    failure = error
                    continue
                undo.pop_all()
                return connection
        raise failure

    async def _once(self, waiter: _Waiter, request: _Request) -> _Answer:
        query = "?" + urllib.parse.urlencode(request.parameters) if request.parameters else ""
        key = f"Idempotency-Key: {request.key}\r\n" if request.key else ""
        head = f"{request.method} {self._base}{request.path}{query} HTTP/1.1\r\n{self._headers}{key}Content-Length: {len(request.body)}\r\n\r\n"
        try:
            connection = await self._connect(waiter)
        except (OSError, UnicodeError) as error:
            raise Unreachable(f"{self.url}: {error}") from None
        connection.waiter = waiter
        connection.deadline = None if request.waits is None else time.monotonic() + request.waits + _ANSWER_S
        try:
            answer = await connection.exchange(head.encode() + request.body)
        except (OSError, ValueError) as error:
            raise Unknown(f"{self.url}: {error}") from None
        finally:
            # Closing is also what cancels the call of a caller who is interrupted.
            if connection.idle_since is not None and len(self._idle) < _IDLE_CONNECTIONS_MAX:
                self._idle.append(connection)
            else:
                connection.sock.close()
        self._reached = True
        if answer.status >= 300:
            raise _refusal(answer.fields("code"), request.not_found)
        return answer

    async def _repeat(self, waiter: _Waiter, request: _Request, until: float = math.inf) -> tuple[_Answer, dict[str, Any]]:
        """For a request that is harmless twice. A server that was never reached is taken for a wrong address, and is not waited for."""
        doubt, pause, give_up = False, 0.02, None
        while True:
            if request.method == "GET":  # for a result; each try waits for what is left of the time
                request.parameters["wait_ms"] = math.ceil(max(0.0, min(request.waits or 0.0, until - time.monotonic())) * 1000)
            try:
                answer = await self._once(waiter, request)
                answer.doubted = doubt
                return answer, answer.fields(*request.needs) if request.needs else {}
            except Error as error:
                doubt = doubt or isinstance(error, Unknown)
                give_up = give_up or min(until, time.monotonic() + self._patience)
                left = give_up - time.monotonic()
                if left <= 0 or not _passes(error) or not (self._reached or doubt):
                    if request.changes:
                        raise _in_doubt(error) if doubt else error
                    raise Unreachable(str(error)) if isinstance(error, Unknown) else error
                seconds = min(left, error.retry_after or pause * random.uniform(0.5, 1))
            await waiter.sleep(seconds)
            pause = min(2 * pause, 2.0)


_shared: Client | None = None


def _shared_client() -> Client:
    global _shared
    if _shared is None or _shared._settings != _settings(None, None, None):
        _shared = Client()
    return _shared


def function(name: str, *, output: Output = "auto") -> Function:
    """Client().function(name), over connections that the process shares."""
    return _shared_client().function(name, output=output)


def invocation(invocation_id: str, *, output: Output = "auto") -> Invocation:
    """Client().invocation(invocation_id), over connections that the process shares."""
    return _shared_client().invocation(invocation_id, output=output)


def _output(output: Output) -> Output:
    if output not in ("auto", "bytes", "text", "json"):
        raise Invalid(f"output: {output!r} is not one of auto, bytes, text, json")
    return output


class Invocation:
    """A durable invocation. `existing`: its key was known, by an earlier spawn or by a try whose answer was lost."""

    def __init__(self, client: Client, invocation_id: str, output: Output = "auto") -> None:
        self._client, self._output = client, _output(output)
        self.id = _path_part("invocation id", invocation_id)
        self.key: str | None = None
        self.existing = False

    def __repr__(self) -> str:
        return f"<skep.Invocation {self.id}>"

    def result(self, timeout: Duration | None = None) -> Any:
        """Waits for the end and returns the output, or raises what it ended with. NotEnded after `timeout`; 0 only looks."""
        return _run(self._result(_BLOCKING, timeout))

    async def aresult(self, timeout: Duration | None = None) -> Any:
        return await self._result(_LOOP, timeout)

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
        await self._ask(waiter, _Request("DELETE", f"/invocations/{self.id}/result", not_found=Gone))

    async def _ask(self, waiter: _Waiter, request: _Request, until: float = math.inf) -> dict[str, Any]:
        try:
            return (await self._client._repeat(waiter, request, until))[1]
        except Error as error:
            error.invocation = self.id
            raise

    async def _outcome(self, waiter: _Waiter, wait: float, until: float) -> dict[str, Any]:
        request = _Request("GET", f"/invocations/{self.id}/result", waits=wait, needs=("state",), not_found=Gone, changes=False)
        return await self._ask(waiter, request, until)

    async def _result(self, waiter: _Waiter, timeout: Duration | None) -> Any:
        until = math.inf if timeout is None else time.monotonic() + _seconds("timeout", timeout)
        while (outcome := await self._outcome(waiter, _LONG_WAIT_S, until))["state"] == "queued":
            if time.monotonic() >= until:
                raise _error(NotEnded, {"message": f"{self.id} has not finished yet", "invocation": self.id})
        return _value(outcome, self._output)

    async def _cancel(self, waiter: _Waiter, reason: str) -> bool:
        try:
            await self._ask(waiter, _Request("DELETE", f"/invocations/{self.id}", {"reason": reason} if reason else {}, not_found=Gone))
        except Invalid as error:
            if error.code != "CONFLICT":
                raise
            # It has ended, perhaps by a try of this very request whose answer was lost.
            return bool((await self._outcome(waiter, 0, math.inf))["state"] == "canceled")
        return True


class Function:
    """A function of the cluster. A payload is bytes as they are, None for nothing, and anything else as JSON."""

    def __init__(self, client: Client, name: str, output: Output = "auto") -> None:
        self._client, self._output, self.name = client, _output(output), name
        space, slash, own = name.rpartition("/")
        self._path = (f"/namespaces/{_path_part('namespace name', space)}" if slash else "") + f"/functions/{_path_part('function name', own)}"

    def __repr__(self) -> str:
        return f"<skep.Function {self.name}>"

    def call(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False) -> Any:
        """Runs it and returns the output. The call is sent once, unless `again` says that twice is harmless. An interrupt cancels it."""
        return _run(self._call(_BLOCKING, payload, timeout, again))

    async def acall(self, payload: object = None, *, timeout: Duration | None = None, again: bool = False) -> Any:
        return await self._call(_LOOP, payload, timeout, again)

    def spawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: Duration | None = None,
              at: datetime.datetime | None = None, deadline: Duration | None = None, ttl: Duration | None = None,
              timeout: Duration | None = None) -> Invocation:
        """Returns once the cluster has promised to run it. The options are those of `skep spawn`; without a key one is made up."""
        return _run(self._spawn(_BLOCKING, payload, key, _Options(priority=priority, delay=delay, at=at, deadline=deadline, ttl=ttl, timeout=timeout)))

    async def aspawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: Duration | None = None,
                     at: datetime.datetime | None = None, deadline: Duration | None = None, ttl: Duration | None = None,
                     timeout: Duration | None = None) -> Invocation:
        return await self._spawn(_LOOP, payload, key, _Options(priority=priority, delay=delay, at=at, deadline=deadline, ttl=ttl, timeout=timeout))

    def map(self, inputs: Iterable[object], *, ordered: bool = True, errors: Literal["raise", "return"] = "raise", window: int = 1000,
            key: str | None = None, progress: bool | Callable[[Progress], object] = False, priority: int | None = None,
            deadline: Duration | None = None, ttl: Duration | None = None, timeout: Duration | None = None, release: bool = True) -> Map:
        """One durable invocation an input, and an iterator over their outputs. At most `window` are spawned and not yet read.

        Input N, from 1, has the key KEY-N, so a map with the same key and inputs goes on where an earlier one stopped. Large outputs that
        were read are released lazily: if the cluster has needed their space since, such a map gets Gone for them. release=False keeps them
        for their ttl.
        """
        options = _Options(priority=priority, delay=None, at=None, deadline=deadline, ttl=ttl, timeout=timeout)
        return Map(_Mapper(self, _BLOCKING, _Inputs(inputs), _Plan(ordered, errors, window, key, progress, release, options)))

    def amap(self, inputs: Iterable[object] | AsyncIterable[object], *, ordered: bool = True, errors: Literal["raise", "return"] = "raise",
             window: int = 1000, key: str | None = None, progress: bool | Callable[[Progress], object] = False, priority: int | None = None,
             deadline: Duration | None = None, ttl: Duration | None = None, timeout: Duration | None = None, release: bool = True) -> AsyncMap:
        options = _Options(priority=priority, delay=None, at=None, deadline=deadline, ttl=ttl, timeout=timeout)
        source: _Inputs | _AsyncInputs = _AsyncInputs(inputs) if isinstance(inputs, AsyncIterable) else _Inputs(inputs)
        return AsyncMap(_Mapper(self, _LOOP, source, _Plan(ordered, errors, window, key, progress, release, options)))

    async def _call(self, waiter: _Waiter, payload: object, timeout: Duration | None, again: bool) -> Any:
        request = _Request("POST", self._path + "/call", body=_encode(payload), waits=None)
        until = math.inf
        if timeout is not None:
            request.parameters["timeout_ms"] = _milliseconds("timeout", timeout)
            request.waits = _seconds("timeout", timeout)
            until = time.monotonic() + request.waits
        answer = (await self._client._repeat(waiter, request, until))[0] if again else await self._client._once(waiter, request)
        return _decode(answer.body, self._output, answer.headers.get("skep-invocation"))

    async def _spawn(self, waiter: _Waiter, payload: object, key: str | None, options: _Options) -> Invocation:
        request = _Request("POST", self._path + "/spawn", _spawn_options(options), _encode(payload), _key(key), needs=("invocation",))
        try:
            _, fields = await self._client._repeat(waiter, request)
        except Error as error:
            error.key = request.key
            raise
        spawned = Invocation(self._client, fields["invocation"], self._output)
        spawned.key, spawned.existing = request.key, bool(fields.get("existing"))
        return spawned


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
        if isinstance(inputs, (str, bytes)):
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
    release: bool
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
        self.options = _spawn_options(plan.options)
        self.report = _ProgressLine(of.name) if plan.progress is True else plan.progress or None
        self.reported: Progress | None = None
        self.unsent: dict[int, str] = {}  # payloads in base64, by index
        self.doubtful: set[int] = set()  # of the unsent: a try may have been done
        self.pending: dict[str, int] = {}  # indexes by id
        self.ended: dict[int, Any] = {}  # values and errors
        self.large: dict[int, str] = {}  # ids of the ended with a large output, by index
        self.read: list[str] = []  # ids of large outputs that are to be released
        self.releases = plan.release  # also False once the server has refused to release
        self.blocked_since: float | None = None
        self.taken = self.given = self.spawned = self.failed = 0
        self.total: int | None = inputs.total
        self.begun = self.exhausted = False
        self.batch = 1  # grows while inputs come at once: one that was taken does not wait long for the next ones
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
                self.unsent[self.taken] = text = base64.b64encode(_encode(payload)).decode()
                size += len(text)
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

    async def send(self) -> None:
        indexes = list(self.unsent)
        items = [{**self.options, "payload_base64": self.unsent[index], "key": f"{self.key}-{index + 1}"} for index in indexes]
        request = _Request("POST", self.function._path + "/spawns", body=json.dumps({"items": items}).encode(), needs=("items",))
        answer, fields = await self.client._repeat(self.waiter, request)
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
        body = json.dumps({"ids": ids, "wait_ms": math.ceil(wait * 1000)}).encode()
        request = _Request("POST", "/outcomes", body=body, waits=wait, needs=("items", "errors"), changes=False)
        _, fields = await self.client._repeat(self.waiter, request)
        for outcome in fields["items"]:
            try:
                value = _value(outcome, self.function._output)
            except Error as error:
                value = error
            index = self.pending.pop(outcome["invocation"])
            self.end(index, value)
            if self.releases and outcome.get("output_bytes", 0) > _INLINE_BYTES_MAX:
                self.large[index] = outcome["invocation"]
        for item in fields["errors"]:
            self.end(self.pending.pop(item["invocation"]), _refusal(item, Gone))
        for asked in ids:
            if asked in self.pending:  # to the back: the others have their turn
                self.pending[asked] = self.pending.pop(asked)
        self.note_blocked(fields.get("blocked"), bool(fields["items"] or fields["errors"]))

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
            raise Busy(why)

    async def release(self) -> None:
        """Lets the cluster evict what was read. The map does not depend on it, so no failure is raised."""
        while self.read and self.releases:
            ids = self.read[:_BATCH_ITEMS_MAX]
            try:
                await self.client._once(self.waiter, _Request("POST", "/releases", {"lazy": "true"}, json.dumps({"ids": ids}).encode()))
            except (Unreachable, Unknown, Busy):
                return
            except Error:
                self.releases = False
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
        value = self.ended.pop(index)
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
