"""Parts of skep_runner.py (see read_parts there) for web functions: HTTP messages, plain handlers and WSGI.

The input of an invocation with FLAG_HTTP is an HTTP/1.1 request that skep-web has written, and its output is the response. Any other
invocation counts as `POST /` with its input, or as `GET /` without one, and its output is the response's body.
"""

# ==== http
"""Requests and responses."""

import os
import time
from http import HTTPStatus
from urllib.parse import parse_qsl, unquote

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

    def __init__(self, data: bytes, context: object) -> None:
        self._headers = None
        self.upload = base.part("upload").Upload(context) if context._flags & base.FLAGS_UPLOAD == base.FLAGS_UPLOAD else None
        if not context._flags & base.FLAG_HTTP:
            self.method, self.body, self.raw_path, self.raw_query = "POST" if data else "GET", data, b"/", b""
            self.raw_headers = [(b"host", b"localhost"), *((name.encode(), value.encode()) for name, value in context.trace.items())]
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
            self._headers = joined = {}
            for raw_name, raw_value in self.raw_headers:
                name, value = raw_name.decode("latin-1"), raw_value.decode("latin-1")
                joined[name] = f"{joined[name]}{'; ' if name == 'cookie' else ', '}{value}" if name in joined else value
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


def timeout_lift(context: object) -> None:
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

    def __init__(self, request: Request, context: object) -> None:
        self.is_http, self.has_body = bool(context._flags & base.FLAG_HTTP), request.method != "HEAD"
        self.kind = base.KIND_HTTP if self.is_http else base.KIND_BYTES
        self.status = self.length = self.lines = None
        self.begun = False  # `more` has been called, so the head is final
        self.quoted = b""
        self.get_context = context if request.method == "GET" else None

    def start(self, status: int, headers: object) -> None:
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

    def send(self, context: object, data: bytes) -> None:
        if data := self.more(data):
            base.part("stream").of(context).send(data, self.kind)

    async def asend(self, context: object, data: bytes) -> None:
        if data := self.more(data):
            await base.part("stream").of(context).asend(data, self.kind)

    def end(self, context: object, data: bytes) -> object:
        """Returns the invocation's result."""
        data = self.last(data)
        if len(data) <= RESULT_BYTES_MAX:
            return base.Output(data, self.kind)
        base.part("stream").of(context).send(data, self.kind)
        return base.Output(b"", self.kind)

    async def aend(self, context: object, data: bytes) -> object:
        data = self.last(data)
        if len(data) <= RESULT_BYTES_MAX:
            return base.Output(data, self.kind)
        await base.part("stream").of(context).asend(data, self.kind)
        return base.Output(b"", self.kind)

    def server_error(self, error: BaseException) -> object:
        """The result for an application's exception, which a client is not to read. Raises it where a 500 is no longer possible."""
        if self.begun or not self.is_http:
            raise error
        base.print_error(error)
        self.start(500, [(b"content-type", TEXT_PLAIN)])
        return base.Output(self.last(b"Internal Server Error\n"), self.kind)


# ==== upload
"""A request body that follows its head as items (common/runner/upload.h). The first read asks for it."""

import io
import os

streams = base.part("stream")

# Of all bodies of a plain handler together, which the runner holds in memory and may decode into copies.
WHOLE_BYTES_MAX = int(os.environ.get("SKEP_MEMORY") or 4 * base.LARGE_BYTES_MAX) // 4


class Upload(io.RawIOBase):
    """A read raises streams.Closed if the body breaks off. The invocation then fails, even if the application catches the error."""

    def __init__(self, context: object) -> None:
        self.context, self.stream = context, streams.of(context)
        self.asked = False
        self.gathered = 0  # bytes, for a plain handler
        self.rest = memoryview(b"")

    def ask(self) -> None:
        if not self.asked:
            self.asked = True
            self.stream.runner.channel.send(base.CREDIT, self.context._ident, streams.WINDOW_BYTES)

    def checked(self, data: bytes) -> bytes:
        if not data and (self.stream.input or not self.stream.input_ended):
            status = base.TIMEOUT if self.context.remaining_ms == 0 else base.CANCELED
            raise self.stream.fail(status, b"the request's body is incomplete")
        return data

    def next(self) -> bytes:
        """The next piece; b"" at the end."""
        self.ask()
        return self.checked(self.stream.receive())

    async def aread(self) -> bytes:
        self.ask()
        return self.checked(await self.stream.areceive())

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: memoryview) -> int:
        if not self.rest:
            self.rest = memoryview(self.next())
        size = min(len(buffer), len(self.rest))
        buffer[:size], self.rest = self.rest[:size], self.rest[size:]
        return size

    def readall(self) -> bytes:
        """Unlike the inherited method, it never holds the body twice."""
        whole = io.BytesIO()
        whole.write(self.rest)
        self.rest = memoryview(b"")
        while data := self.next():
            whole.write(data)
        return whole.getvalue()


def gathered_bytes() -> int:
    requests = (getattr(context, "_http", None) for context in list(base.PARTS["runner"].running.values()))
    return sum(request.upload.gathered for request in requests if request is not None and request.upload is not None)


async def gather(request: object, blocking: bool) -> int:
    """Reads the upload into request.body. Returns 0, or the status that refuses the request."""
    upload = request.upload
    if int(request.headers.get("content-length", 0)) > WHOLE_BYTES_MAX:
        return 413
    whole = io.BytesIO()
    while data := upload.next() if blocking else await upload.aread():
        upload.gathered += len(data)
        if gathered_bytes() > WHOLE_BYTES_MAX:
            upload.gathered, status = 0, 413 if upload.gathered > WHOLE_BYTES_MAX else 503
            return status
        whole.write(data)
    request.body = whole.getvalue()
    return 0


# ==== web
"""Finds out what kind of web handler a function has."""

import os
import sys
from collections.abc import Callable

KINDS = {"wsgi": ("a WSGI application", "environ, start_response"), "asgi": ("an ASGI application", "scope, receive, send")}
START_RESPONSE_NAMES = ("start", "start_resp", "start_fn", "respond", "sr")


class Application(base.Handler):
    """A handler whose signature is that of its protocol."""

    inherits_settings = False  # As in other servers: all requests would share an application context that Flask has pushed on import.

    def __init__(self, function: Callable, folder: str, module: object, name: str) -> None:
        super().__init__(lambda payload: None, folder, module, name)
        self.function, self.wants_bytes = function, True


def kind_of(layers: list) -> str | None:
    layer = next((layer for layer in layers if layer.open), None)
    names = [] if layer is None else layer.positional
    if names[1:3] == ["receive", "send"] or (len(names) == 3 and layer.required == names and layer.is_async):
        return "asgi"
    if names[1:2] == ["start_response"] or (names[:1] == ["environ"] and names[1:]):
        return "wsgi"
    return "wsgi" if names[1:] and names[0].startswith("env") and names[1] in START_RESPONSE_NAMES else None


def check(name: str, layers: list, wanted: str, found: str | None) -> None:
    what, parameters = KINDS[wanted]
    if found not in (None, wanted):
        raise TypeError(f"{name} is {KINDS[found][0]}, but web.as is {wanted}; set web.as to {found}, or remove the key")
    count = parameters.count(",") + 1
    if layers and (len(layers[0].required) > count or (len(layers[0].positional) < count and not layers[0].more_positional)):
        raise TypeError(f"web.as is {wanted}, but {name} takes ({', '.join(layers[0].open)}); {what} takes ({parameters})")


def preload() -> None:
    """Puts into the snapshot what the first request would load."""
    for name in ("stream", "asks", "input", "threads", "upload"):
        base.part(name)
    for name in ("encodings.idna", *(("anyio._backends._asyncio",) if "anyio" in sys.modules else ())):
        try:
            __import__(name)
        except ImportError:
            pass  # The application would not get it either.


def handler_of(function: Callable, folder: str, module: object, name: str, plain: Callable) -> object:
    """plain: makes the Handler of a function that is no application, from the other arguments."""
    layers, wanted = base.part("signature").layers_of(function), os.environ["SKEP_WEB"]
    kind = kind_of(layers)
    if wanted in KINDS:
        check(name, layers, wanted, kind)
        kind = wanted
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        preload()
    if kind is None:
        handler = plain(function, folder, module, name)
        if handler.warning:  # Its second parameter does not look like the context.
            hint = f"if {name} is a WSGI application, set web.as to wsgi"
            base.log(hint)
            handler.warning += f"\n  {hint}"
        return base.part("request").adapt(handler)
    return base.part(kind).Handler(function, folder, module, name)


# ==== request
"""Plain handlers. The payload is the request's body, `context.http` the request, and the result the response."""

import io
import re
from collections.abc import Callable, Iterator, Mapping

http = base.part("http")

TYPES = {base.KIND_BYTES: b"application/octet-stream", base.KIND_TEXT: http.TEXT_PLAIN, base.KIND_JSON: b"application/json"}
STREAM_TYPES = {**TYPES, base.KIND_JSON: b"application/x-ndjson"}
LINE_END = re.compile(rb"\r\n|\r|\n")


class Response:
    """A result with a status and headers. body: text, bytes, a generator, a file, None for no body, or a value for JSON.
    headers: a mapping, or a list of pairs, in which a name may repeat."""

    __module__ = "skep"

    def __init__(self, body: object = None, status: int = 200, headers: Mapping | list = ()) -> None:
        self.body, self.status = body, status
        self.headers = list(headers.items() if isinstance(headers, Mapping) else headers)


def read_and_close(file: object) -> Iterator:
    with file:
        yield from base.part("files").pieces_of(file, http.RESULT_BYTES_MAX)


class Exchange:
    def __init__(self, context: object, value: object) -> None:
        self.context, self.reply = context, http.Reply(context._http, context)
        self.explicit = isinstance(value, Response)
        response = value if self.explicit else Response(value)
        self.body, self.status = response.body, response.status
        self.headers = [(name.lower().encode("latin-1"), v if isinstance(v, bytes) else str(v).encode("latin-1")) for name, v in response.headers]
        self.has_type = any(name == b"content-type" for name, _ in self.headers)
        self.as_events = not self.has_type and "text/event-stream" in context._http.headers.get("accept", "")
        if type(self.body) not in base.FINISHED and hasattr(type(self.body), "__enter__") and hasattr(self.body, "read"):
            self.body, self.as_events = read_and_close(self.body), False

    def start(self, content_type: bytes | None) -> None:
        self.reply.start(self.status, self.headers if self.has_type or content_type is None else [*self.headers, (b"content-type", content_type)])

    def whole(self) -> bytes:
        """Starts the reply for a body that is no generator. A bare str or None is JSON, as in a call."""
        if self.explicit and self.body is None:
            data, kind = b"", None
        elif self.explicit and isinstance(self.body, str):
            data, kind = self.body.encode("utf-8"), base.KIND_TEXT
        elif isinstance(self.body, base.BINARY):
            data, kind = bytes(self.body), base.KIND_BYTES
        else:
            (status, data), kind = base.encode(self.body, base.LARGE_BYTES_MAX), base.KIND_JSON
            if status != base.OK:
                raise ValueError(data.decode("utf-8", "replace"))
        self.start(TYPES.get(kind))
        return data

    def piece(self, value: object) -> bytes:
        """The first item starts the reply, so an earlier exception can still be an error status."""
        stream = base.part("stream")
        data, kind = stream.item_of(stream.of(self.context), value)
        if self.reply.status is None:
            self.start(b"text/event-stream" if self.as_events else STREAM_TYPES[kind])
        if self.as_events:
            return b"".join(b"data: %b\n" % line for line in LINE_END.split(data[:-1] if kind == base.KIND_JSON else data)) + b"\n"
        return data

    def rest(self) -> bytes:
        if self.reply.status is None:
            self.start(b"text/event-stream" if self.as_events else None)
        return b""

    def run(self) -> object:
        if not isinstance(self.body, Iterator):
            return self.reply.end(self.context, self.whole())
        try:
            for value in self.body:
                self.reply.send(self.context, self.piece(value))
                if not self.reply.has_body:
                    break
        except base.part("stream").Closed:
            if not base.part("stream").of(self.context).is_closed():
                raise
        finally:
            getattr(self.body, "close", lambda: None)()
        return self.reply.end(self.context, self.rest())

    async def values(self) -> object:
        if isinstance(self.body, Iterator):
            for value in self.body:
                yield value
        else:
            async for value in self.body:
                yield value

    async def arun(self) -> object:
        if not isinstance(self.body, (Iterator, base.ASYNC_GENERATOR)):
            return await self.reply.aend(self.context, self.whole())
        try:
            async for value in self.values():
                await self.reply.asend(self.context, self.piece(value))
                if not self.reply.has_body:
                    break
        except base.part("stream").Closed:
            if not base.part("stream").of(self.context).is_closed():
                raise
        finally:
            if isinstance(self.body, Iterator):
                getattr(self.body, "close", lambda: None)()
            else:
                await self.body.aclose()
        return await self.reply.aend(self.context, self.rest())


def needs_response(value: object, context: object) -> bool:
    return bool(context._flags & base.FLAG_HTTP) or isinstance(value, Response)


async def resolve(value: object, context: object) -> object:
    while base.is_awaitable(value):
        value = await value
    return await Exchange(context, value).arun() if needs_response(value, context) else value


def too_large(status: int) -> Response:
    limit = base.part("upload").WHOLE_BYTES_MAX
    return Response(f"{'the body has' if status == 413 else 'the open uploads have'} more than {limit} bytes, "
                    "which is a quarter of the function's resources.memory\n", status)


def adapt(handler: object) -> object:
    inner: Callable = handler.call
    wants_file, handler.wants_file = handler.wants_file, False  # The file is the request's body, not the whole input.

    def call(data: bytes, context: object) -> object:
        context._http = http.Request(data, context)
        if context._http.upload is None:
            return respond(context, apply(context))
        if handler.is_async:
            return after_upload(context)
        refusal = base.part("stream").complete(base.part("upload").gather(context._http, blocking=True))
        return respond(context, too_large(refusal) if refusal else apply(context))

    async def after_upload(context: object) -> object:
        refusal = await base.part("upload").gather(context._http, blocking=False)
        return await resolve(too_large(refusal) if refusal else apply(context), context)

    def apply(context: object) -> object:
        return inner(io.BufferedReader(io.BytesIO(context._http.body)) if wants_file else context._http.body, context)

    def respond(context: object, value: object) -> object:
        body = value.body if isinstance(value, Response) else value
        if handler.is_async or base.is_awaitable(value) or type(body) is base.ASYNC_GENERATOR:
            return resolve(value, context)
        return Exchange(context, value).run() if needs_response(value, context) else value

    handler.call = call
    return handler


# ==== wsgi
"""WSGI applications (PEP 3333). Each request has a thread."""

import io
import os
import sys
from collections.abc import Callable
from urllib.parse import unquote_to_bytes

http = base.part("http")

CONSTANTS = {
    "SERVER_PROTOCOL": "HTTP/1.1",
    "wsgi.version": (1, 0),
    "wsgi.multithread": base.concurrency_of(os.environ) > 1,
    "wsgi.multiprocess": True,
    "wsgi.run_once": False,
    "wsgi.input_terminated": True,
}
KEYS = {"content-type": "CONTENT_TYPE", "content-length": "CONTENT_LENGTH"}


def environ_of(request: object, context: object) -> dict:
    scheme, host, port, client = http.origin_of(request)
    root = http.root_of(request).encode().decode("latin-1")
    environ = {
        **CONSTANTS,
        "REQUEST_METHOD": request.method,
        "SCRIPT_NAME": root,
        "PATH_INFO": unquote_to_bytes(request.raw_path).decode("latin-1")[len(root) :],
        "QUERY_STRING": request.raw_query.decode("latin-1"),
        "SERVER_NAME": host,
        "SERVER_PORT": str(port),
        "REMOTE_ADDR": client,
        "wsgi.url_scheme": scheme,
        "wsgi.input": io.BytesIO(request.body) if request.upload is None else io.BufferedReader(request.upload),
        "wsgi.errors": sys.stderr,
        "skep.context": context,
    }
    for name, value in request.headers.items():
        if "_" not in name:  # x_forwarded_for would pass for x-forwarded-for.
            environ[KEYS.get(name) or "HTTP_" + name.upper().replace("-", "_")] = value
    return environ


class Exchange:
    def __init__(self, request: object, context: object) -> None:
        self.context, self.reply = context, http.Reply(request, context)
        self.whole = None  # the body, if one part is all of it
        self.is_single = False

    def start_response(self, status: str, headers: list, exc_info: tuple | None = None) -> Callable:
        if exc_info is not None and self.reply.begun:
            raise exc_info[1].with_traceback(exc_info[2])
        self.reply.start(int(status[:3]), [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers])
        self.whole = None
        return self.write

    def write(self, data: bytes) -> None:
        if not isinstance(data, base.BINARY):
            raise TypeError(f"a WSGI application must give bytes, not {type(data).__name__}")
        if self.reply.status is None and data:
            raise RuntimeError("the WSGI application gave a body before it called start_response")
        if not self.reply.begun and self.whole is None and (self.is_single or len(data) == self.reply.length):
            self.whole = bytes(data)
        elif data and self.whole is None:
            self.reply.send(self.context, bytes(data))

    def run(self, application: Callable, environ: dict) -> object:
        body = application(environ, self.start_response)
        try:
            self.is_single = type(body) in (list, tuple) and len(body) == 1
            for data in body:
                self.write(data)
                if self.reply.begun and not self.reply.has_body:
                    break
        finally:
            if hasattr(body, "close"):
                body.close()
        if self.reply.status is None:
            raise RuntimeError("the WSGI application never called start_response")
        return self.reply.end(self.context, self.whole or b"")


class Handler(base.part("web").Application):
    def call(self, data: bytes, context: object) -> object:
        request = context._http = http.Request(data, context)
        exchange = Exchange(request, context)
        try:
            return exchange.run(self.function, environ_of(request, context))
        except Exception as error:
            if context._stream is not None and context._stream.failure is not None:
                return base.Output(b"", exchange.reply.kind)  # The stream's failure is the result.
            return exchange.reply.server_error(error)
