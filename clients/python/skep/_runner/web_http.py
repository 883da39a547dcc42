"""Requests and responses."""

from __future__ import annotations

import os
import time
from http import HTTPStatus
from urllib.parse import parse_qsl, unquote

from . import base, lazy

if base.TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any

    from .handler import Context

RESULT_BYTES_MAX = 32 << 10  # More leaves as items, under flow control.
BODY_QUOTED_BYTES_MAX = 512
CONNECTION_SECONDS_MAX = 24 * 3600
STATUS_LINES = {status.value: f"HTTP/1.1 {status.value} {status.phrase}".encode() for status in HTTPStatus}
HOP_BY_HOP = frozenset((b"connection", b"keep-alive", b"transfer-encoding"))
TEXT_PLAIN = b"text/plain; charset=utf-8"
ROOT = "/" + os.environ.get("SCRIPT_NAME", "").strip("/")


class StatusError(Exception):
    """The response to a call that is no HTTP request has a status other than 2xx."""

    __module__ = "skep"


class ClientError(StatusError, base.Final):
    """The same, for a status that a retry would get again."""

    __module__ = "skep"


class Request:
    """`context.http`."""

    __slots__ = ("method", "body", "raw_path", "raw_query", "raw_headers", "_headers", "upload")

    def __init__(self, data: bytes, context: Context) -> None:
        self._headers: dict[str, str] | None = None
        self.upload = lazy.web_upload.Upload(context) if context._flags & base.FLAGS_UPLOAD == base.FLAGS_UPLOAD else None
        if not context._flags & base.FLAG_HTTP:
            self.method, self.body, self.raw_path, self.raw_query = "POST" if data else "GET", data, b"/", b""
            self.raw_headers = [(b"host", b"localhost"), *((name.encode(), value.encode()) for name, value in context.trace.items())]
            if (scheduled := context.scheduled_time) is not None:
                self.raw_headers.append((b"skep-scheduled-time", scheduled.strftime("%Y-%m-%dT%H:%M:%SZ").encode()))
            if data:
                kind = b"application/json" if data.lstrip()[:1] in (b"{", b"[") else b"application/octet-stream"
                self.raw_headers += (b"content-type", kind), (b"content-length", b"%d" % len(data))
            return
        head, _, self.body = data.partition(b"\r\n\r\n")
        first, *lines = head.split(b"\r\n")
        method, target, _ = first.split(b" ")
        self.method = method.decode("ascii")
        self.raw_path, _, self.raw_query = target.partition(b"?")
        self.raw_headers = [(name.lower(), value.strip()) for name, _, value in (line.partition(b":") for line in lines)]

    @property
    def path(self) -> str:
        return unquote(self.raw_path.decode("utf-8", "replace"))

    @property
    def query(self) -> dict[str, str]:
        """Of a repeated key, the last value."""
        return dict(parse_qsl(self.raw_query.decode("utf-8", "replace"), keep_blank_values=True))

    @property
    def headers(self) -> dict[str, str]:
        """Names are in lower case, and the values of a repeated header are joined."""
        if self._headers is None:
            joined: dict[str, str] = {}
            for raw_name, raw_value in self.raw_headers:
                name, value = raw_name.decode("latin-1"), raw_value.decode("latin-1")
                joined[name] = f"{joined[name]}{'; ' if name == 'cookie' else ', '}{value}" if name in joined else value
            self._headers = joined
        return self._headers


def origin_of(request: Request) -> tuple[str, str, int, str]:
    """The scheme, host and port that the client asked for, and the address from which skep-web got the request."""
    headers = dict(request.raw_headers)
    scheme = "https" if headers.get(b"x-forwarded-proto") == b"https" else "http"
    whole = headers.get(b"host", b"localhost").decode("latin-1")
    host, _, port = whole.rpartition(":")
    client = headers.get(b"x-forwarded-for", b"127.0.0.1").rpartition(b",")[2].strip().decode("latin-1")
    return (scheme, host, int(port), client) if host and port.isdecimal() else (scheme, whole, 443 if scheme == "https" else 80, client)


def root_of(request: Request) -> str:
    """The path at which the application is mounted: SCRIPT_NAME if the request is below it, else ""."""
    return ROOT if ROOT != "/" and f"{request.path}/".startswith(f"{ROOT}/") else ""


def head_of(lines: list[bytes]) -> bytes:
    head = b"\r\n".join(lines)
    if head.count(b"\n") >= len(lines) or head.count(b"\r") >= len(lines):
        raise ValueError("a response header contains a line break")
    return head + b"\r\n\r\n"


def timeout_lift(context: Context) -> None:
    """The function's timeout does not apply to a WebSocket, or to an event stream from a GET."""
    context.deadline = time.monotonic() + CONNECTION_SECONDS_MAX
    if hasattr(context, "_limit"):
        try:
            context._limit.reschedule(None)
        except RuntimeError:  # It has expired, or the handler has returned.
            pass


class Reply:
    """Turns a response into the invocation's output. A body without a length ends with the invocation.

        start -> more* -> last
    """

    __slots__ = ("is_http", "has_body", "kind", "status", "length", "lines", "begun", "quoted", "get_context")

    def __init__(self, request: Request, context: Context) -> None:
        self.is_http, self.has_body = bool(context._flags & base.FLAG_HTTP), request.method != "HEAD"
        self.kind = base.KIND_HTTP if self.is_http else base.KIND_BYTES
        self.status: Any = None  # a number from `start` on
        self.length: int | None = None
        self.lines: list[bytes] = []
        self.begun = False  # `more` has been called, so the head is final
        self.quoted = b""
        self.get_context = context if request.method == "GET" else None

    def start(self, status: int, headers: Iterable[tuple[bytes, bytes]]) -> None:
        """headers: pairs of bytes."""
        if not isinstance(status, int) or not 200 <= status <= 599:
            raise ValueError(f"the status {status!r} is not a number from 200 to 599")
        self.status, self.length = status, None
        self.lines = lines = [STATUS_LINES.get(status) or b"HTTP/1.1 %d " % status]
        for name, value in headers:
            lower = bytes(name).lower()
            if lower == b"content-length":
                self.length = int(value)
            if lower not in HOP_BY_HOP:
                lines.append(b"%b: %b" % (lower, value))

    def has_type(self, content_type: bytes) -> bool:
        return any(line.startswith(b"content-type: " + content_type) for line in self.lines)

    def more(self, data: bytes) -> bytes:
        """What to send for a part of the body; may be empty."""
        if not self.is_http:
            self.begun = True
            if self.status < 300:
                return data
            self.quoted += data[: BODY_QUOTED_BYTES_MAX - len(self.quoted)]
            return b""
        data = data if self.has_body and self.status not in (204, 304) else b""
        if not self.begun:
            data = head_of(self.lines) + data
            self.begun = True
            if self.get_context is not None and self.has_type(b"text/event-stream"):
                timeout_lift(self.get_context)
        return data

    def last(self, data: bytes) -> bytes:
        """The same for the last part. Raises StatusError."""
        if not self.is_http and not self.begun and data and self.has_type(b"application/json"):
            self.kind = base.KIND_JSON if len(data) <= RESULT_BYTES_MAX else self.kind
        if not self.begun and self.length is None and self.status not in (204, 304) and (data or self.has_body):
            self.lines.append(b"content-length: %d" % len(data))
        data = self.more(data)
        if not self.is_http and self.status >= 300:
            raise (StatusError if self.status >= 500 or self.status in (408, 429) else ClientError)(
                f"HTTP status {self.status}; a call is POST / with its input, or GET / without. For other requests, use the URL in "
                f"`skep function show`\n{self.quoted.decode('utf-8', 'replace')}"
            )
        return data

    def send(self, context: Context, data: bytes) -> None:
        if data := self.more(data):
            lazy.stream.of(context).send(data, self.kind)

    async def asend(self, context: Context, data: bytes) -> None:
        if data := self.more(data):
            await lazy.stream.of(context).asend(data, self.kind)

    def end(self, context: Context, data: bytes) -> base.Output:
        """Returns the invocation's result."""
        data = self.last(data)
        if len(data) <= RESULT_BYTES_MAX:
            return base.Output(data, self.kind)
        lazy.stream.of(context).send(data, self.kind)
        return base.Output(b"", self.kind)

    async def aend(self, context: Context, data: bytes) -> base.Output:
        data = self.last(data)
        if len(data) <= RESULT_BYTES_MAX:
            return base.Output(data, self.kind)
        await lazy.stream.of(context).asend(data, self.kind)
        return base.Output(b"", self.kind)

    def server_error(self, error: BaseException) -> base.Output:
        """The result for an application's exception, which a client is not to read. Raises it where a 500 is no longer possible."""
        if self.begun or not self.is_http:
            raise error
        lazy.failure.print_error(error)
        self.start(500, [(b"content-type", TEXT_PLAIN)])
        return base.Output(self.last(b"Internal Server Error\n"), self.kind)
