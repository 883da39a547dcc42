"""Parts of skep_runner.py (see read_parts there) for ASGI applications: HTTP, lifespan and WebSockets."""

# ==== asgi
"""ASGI 3. One event loop runs the lifespan and all requests.

An invocation ends with its response, or at once when it is canceled. The application's task may go on: for background work
after a response, and for DISCONNECT_GRACE_S after a cancel, so that it can act on `http.disconnect`.
"""

import asyncio
import os
import sys
from collections.abc import Callable

http = base.part("http")
current = base.part("current").invocation

DISCONNECT_GRACE_S = 2.0
VERSION = {"version": "3.0", "spec_version": "2.3"}


class Lifespan:
    """An application that raises or returns before it answers the startup has no lifespan."""

    def __init__(self, application: Callable) -> None:
        self.state, self.events, self.answers = {}, asyncio.Queue(), asyncio.Queue()
        self.application, self.task = application, None

    async def run(self) -> None:
        try:
            await self.application({"type": "lifespan", "asgi": VERSION, "state": self.state}, self.events.get, self.answers.put)
        except Exception as error:
            self.answers.put_nowait({"type": "raised", "error": error})
        else:
            self.answers.put_nowait({"type": "returned"})

    async def start(self) -> None:
        self.task = asyncio.create_task(self.run())
        self.events.put_nowait({"type": "lifespan.startup"})
        answer = await self.answers.get()
        if answer["type"] == "lifespan.startup.failed":
            raise RuntimeError(f"the application's startup failed: {answer.get('message', '').strip()}")
        if answer["type"] != "lifespan.startup.complete":
            self.task.cancel()
            self.task = None
        if answer["type"] == "raised":
            base.log(f"the application runs without a lifespan: {answer['error']!r}")

    async def stop(self) -> None:
        if self.task is not None:
            self.events.put_nowait({"type": "lifespan.shutdown"})
            answer = await self.answers.get()
            if answer["type"] in ("lifespan.shutdown.failed", "raised"):
                base.log(f"the application's shutdown failed: {answer.get('message') or repr(answer.get('error'))}")


def wants_relative_path() -> bool:
    """In ASGI, `path` includes `root_path`. Starlette routes by the whole `path` before version 0.33."""
    major, _, rest = getattr(sys.modules.get("starlette"), "__version__", "").partition(".")
    minor = rest.partition(".")[0]
    return major == "0" and minor.isdecimal() and int(minor) < 33


def scope_of(request: object, context: object, state: dict) -> dict:
    scheme, host, port, client = http.origin_of(request)
    root = http.root_of(request)
    return {
        "type": "http",
        "asgi": VERSION,
        "http_version": "1.1",
        "method": request.method,
        "scheme": scheme,
        "path": (request.path[len(root) :] or "/") if root and wants_relative_path() else request.path,
        "raw_path": request.raw_path,
        "query_string": request.raw_query,
        "root_path": root,
        "headers": request.raw_headers,
        "client": (client, 0),
        "server": (host, port),
        "state": state.copy(),
        "skep.context": context,
    }


class Connection:
    """What HTTP and WebSocket connections share. Subclasses have receive, send, and end for when the application has returned."""

    def __init__(self, runner: object, request: object, context: object) -> None:
        self.runner, self.context, self.reply = runner, context, http.Reply(request, context)
        self.over = asyncio.Event()  # the invocation has its result

    def finish(self, value: object = None, error: BaseException | None = None) -> None:
        if not self.over.is_set():
            self.over.set()
            self.runner.finish(self.context._ident, self.context, value, error)

    def disconnect(self) -> None:
        self.over.set()

    def fail(self, error: BaseException) -> None:
        try:
            self.finish(self.reply.server_error(error))
        except BaseException:
            self.finish(error=error)


class HttpConnection(Connection):
    received = False

    async def receive(self) -> dict:
        if not self.received and not self.over.is_set():
            if (upload := self.context._http.upload) is not None:
                return await self.receive_part(upload)
            self.received = True
            return {"type": "http.request", "body": self.context._http.body, "more_body": False}
        await self.over.wait()
        return {"type": "http.disconnect"}

    async def receive_part(self, upload: object) -> dict:
        try:
            data = await upload.aread()
        except base.part("stream").Closed:
            return {"type": "http.disconnect"}
        self.received = not data
        return {"type": "http.request", "body": data, "more_body": bool(data)}

    async def send(self, message: dict) -> None:
        kind, reply = message["type"], self.reply
        if self.over.is_set():
            await asyncio.sleep(0)  # A loop that only sends must not keep its cancel out.
        elif kind == "http.response.start" and reply.status is None:
            reply.start(message["status"], message.get("headers", ()))
            if reply.has_type(b"text/event-stream"):  # A browser's EventSource opens with the head, and the first event may be far off.
                await self.send_body(b"", True)
        elif kind == "http.response.body" and reply.status is not None:
            await self.send_body(bytes(message.get("body", b"")), message.get("more_body", False))
        else:
            raise RuntimeError(f"unexpected ASGI message {kind!r}")

    async def send_body(self, data: bytes, more: bool) -> None:
        try:
            if not more:
                self.finish(await self.reply.aend(self.context, data))
                return
            await self.reply.asend(self.context, data)
            if not self.reply.has_body:
                self.runner.abandon(self.context._ident)
                self.finish(base.Output(b"", self.reply.kind))
        except http.StatusError as error:
            self.finish(error=error)
        except OSError:
            if self.context._stream is None or not self.context._stream.is_closed():
                raise
            if not self.over.is_set():
                self.runner.abandon(self.context._ident)
                self.finish(base.Output(b"", self.reply.kind))  # The stream's failure is the result.

    async def end(self, error: BaseException | None) -> None:
        self.fail(error or RuntimeError("the ASGI application returned without a complete response"))


class Runner(base.part("async").AsyncRunner):
    def __init__(self, channel: object, handler: object, concurrency: int) -> None:
        super().__init__(channel, handler, concurrency)
        self.connections = {}

    def connect(self, context: object, data: bytes) -> tuple[Connection, dict]:
        request = context._http = http.Request(data, context)
        scope = scope_of(request, context, self.handler.lifespan.state)
        if not any(name == b"upgrade" and value.lower() == b"websocket" for name, value in request.raw_headers):
            return HttpConnection(self, request, context), scope
        connection = base.part("websocket").WebSocket(self, request, context)
        return connection, connection.scope_from(scope)

    async def run_async(self, ident: int, context: object, data: bytes) -> None:
        current.set((ident, context))
        connection = error = None
        try:
            if context._flags & base.FLAGS_UPLOAD == base.FLAG_INPUT_IN_PARTS:
                data = await base.part("large").ainput_of(self.handler, context, data)
            connection, scope = self.connect(context, data)
            self.connections[ident] = connection
            await self.handler.function(scope, connection.receive, connection.send)
        except BaseException as raised:
            error = raised
        if os.getpid() != self.pid:
            base.part("children").leave_child(error)
        try:
            if connection is None and context.canceled:
                self.end(ident, base.CANCELED, b"canceled")
            elif connection is None:
                self.finish(ident, context, error=error)
            elif not connection.over.is_set():
                await connection.end(error)
            elif error is not None and not isinstance(error, (asyncio.CancelledError, base.part("stream").Closed)):
                base.print_error(error)
        finally:
            self.connections.pop(ident, None)

    def abandon(self, ident: int) -> None:
        """Nobody takes the rest of the response."""
        self.loop.call_later(DISCONNECT_GRACE_S, self.tasks[ident].cancel)

    def on_cancel(self, ident: int) -> None:
        connection = self.connections.get(ident)
        if connection is None:
            super().on_cancel(ident)
        elif not connection.over.is_set():
            connection.context._canceled = True
            connection.disconnect()
            self.abandon(ident)
            self.end(ident, base.CANCELED, b"canceled")

    def stop_reading(self) -> None:
        super().stop_reading()
        for ident, connection in self.connections.items():
            if connection.context._canceled:
                self.tasks[ident].cancel()

    def serve(self) -> None:
        loop = self.handler.loop
        loop.run_until_complete(self.main())
        loop.run_until_complete(self.handler.lifespan.stop())


class Handler(base.part("web").Application):
    """Starts the lifespan while the function loads, so that a memory snapshot contains its work."""

    runner_kind = Runner

    def __init__(self, function: Callable, folder: str, module: object, name: str) -> None:
        super().__init__(function, folder, module, name)
        self.is_async, self.loop = True, base.part("loop").adopt()
        self.lifespan = Lifespan(function)
        self.loop.run_until_complete(self.lifespan.start())
        if os.environ.get("SKEP_SNAPSHOT") == "memory":
            base.part("websocket")


# ==== websocket
"""WebSockets (RFC 6455) over the items of an upgraded request, without extensions."""

import asyncio
import base64
import hashlib
import os
import struct
import time
from collections.abc import Callable

http = base.part("http")
streams = base.part("stream")

CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG = 0, 1, 2, 8, 9, 10
NORMAL, PROTOCOL_ERROR, NO_CODE, ABNORMAL, BAD_TEXT, TOO_BIG, SERVER_ERROR = 1000, 1002, 1005, 1006, 1007, 1009, 1011
ACCEPT_SUFFIX = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
FINAL = MASKED = 0x80
CONTROL_BYTES_MAX = 125
MESSAGE_BYTES_MAX = 4 << 20
UNREAD_MESSAGES_MAX, UNREAD_BYTES_MAX = 32, 64 << 10
CLOSE_WAIT_S = 1.0
IDLE_S = int(os.environ.get("SKEP_WEB_IDLE_MS", 60_000)) / 1000  # web.idle


class Violation(Exception):
    """The client has broken the protocol; the arguments are the close code and the reason."""


def frame_of(opcode: int, data: bytes) -> bytes:
    size = len(data)
    if size < 126:
        return struct.pack("!BB", FINAL | opcode, size) + data
    return (struct.pack("!BBH", FINAL | opcode, 126, size) if size < 1 << 16 else struct.pack("!BBQ", FINAL | opcode, 127, size)) + data


def unmask(data: bytes, mask: bytes) -> bytes:
    size = len(data)
    return (int.from_bytes(data, "little") ^ int.from_bytes((mask * (size // 4 + 1))[:size], "little")).to_bytes(size, "little")


def text_of(data: bytes) -> str:
    try:
        return data.decode("utf-8")
    except UnicodeDecodeError:
        raise Violation(BAD_TEXT, "text is not UTF-8") from None


def close_of(data: bytes) -> tuple[int, str]:
    if not data:
        return NO_CODE, ""
    code = int.from_bytes(data[:2], "big")
    if not (1000 <= code <= 1003 or 1007 <= code <= 1014 or 3000 <= code <= 4999):
        raise Violation(PROTOCOL_ERROR, "invalid close code")
    return code, text_of(data[2:])


class KeepAlive:
    """Sends a ping after a third of web.idle without output. skep-web counts pings as traffic, so the limit is applied here instead:
    `expire` is called after web.idle without input, and without output other than pings."""

    def __init__(self, stream: object, expire: Callable[[], None]) -> None:
        self.stream, self.expire = stream, expire
        self.active_at, self.pinged_at = stream.sent_at, None
        self.timer = asyncio.get_running_loop().call_later(IDLE_S / 3, self.check)

    def check(self) -> None:
        stream, now = self.stream, time.monotonic()
        if stream.is_closed():
            return
        self.active_at = max(self.active_at, stream.received_at, 0.0 if stream.sent_at == self.pinged_at else stream.sent_at)
        if stream.would_wait():  # No ping passes, so skep-web notices a client that has stopped reading.
            due = now + IDLE_S / 3
        elif now >= self.active_at + IDLE_S:
            self.expire()
            return
        else:
            if now >= stream.sent_at + IDLE_S / 3:
                stream.send(frame_of(PING, b""), base.KIND_HTTP)
                self.pinged_at = stream.sent_at
            due = min(stream.sent_at + IDLE_S / 3, self.active_at + IDLE_S)
        self.timer = asyncio.get_running_loop().call_later(due - now, self.check)

    def stop(self) -> None:
        self.timer.cancel()


class WebSocket(base.part("asgi").Connection):
    """A task reads the client's frames from the handshake on, so pings are answered while the application is busy."""

    def __init__(self, runner: object, request: object, context: object) -> None:
        super().__init__(runner, request, context)
        self.request, self.stream = request, streams.of(context)
        self.input = bytearray()
        self.messages = asyncio.Queue()  # (event, its size)
        self.messages.put_nowait(({"type": "websocket.connect"}, 0))
        self.unread_bytes, self.taken = 0, asyncio.Event()
        self.reader = self.farewell = None  # the task; the disconnect event
        self.close_sent = False
        self.keep_alive = None

    def scope_from(self, scope: dict) -> dict:
        offered = self.request.headers.get("sec-websocket-protocol", "").split(",")
        del scope["method"]
        scheme = "wss" if scope["scheme"] == "https" else "ws"
        subprotocols = [name.strip() for name in offered if name.strip()]
        return {**scope, "type": "websocket", "scheme": scheme, "subprotocols": subprotocols, "extensions": {"websocket.http.response": {}}}

    # ---- From the client ----

    async def take(self, size: int) -> bytes:
        while len(self.input) < size:
            data = await self.stream.areceive()
            if not data:
                raise EOFError
            self.input += data
        data = bytes(self.input[:size])
        del self.input[:size]
        return data

    async def read_frame(self, room: int) -> tuple[bool, int, bytes]:
        first, second = await self.take(2)
        final, opcode, size = bool(first & FINAL), first & 0x7F, second & 0x7F
        if opcode not in (CONTINUATION, TEXT, BINARY, CLOSE, PING, PONG) or not second & MASKED:
            raise Violation(PROTOCOL_ERROR, "invalid frame")
        if opcode >= CLOSE and (size > CONTROL_BYTES_MAX or not final):
            raise Violation(PROTOCOL_ERROR, "invalid control frame")
        if size > CONTROL_BYTES_MAX:
            size = int.from_bytes(await self.take(2 if size == 126 else 8), "big")
        if opcode < CLOSE and size > room:
            raise Violation(TOO_BIG, f"a message has at most {MESSAGE_BYTES_MAX} bytes")
        mask = await self.take(4)
        return final, opcode, unmask(await self.take(size), mask)

    async def read_messages(self) -> tuple[int, str]:
        """Returns the code and reason of the client's close frame."""
        kind, message = None, bytearray()
        while True:
            final, opcode, data = await self.read_frame(MESSAGE_BYTES_MAX - len(message))
            if opcode == CLOSE:
                return close_of(data)
            if opcode == PING and not self.close_sent:
                await self.stream.asend(frame_of(PONG, data), base.KIND_HTTP)
            if opcode >= CLOSE:
                continue
            if (opcode == CONTINUATION) == (kind is None):
                raise Violation(PROTOCOL_ERROR, "fragments are out of order")
            kind = kind or opcode
            message += data
            if final:
                await self.deliver(kind, bytes(message))
                kind, message = None, bytearray()

    async def deliver(self, kind: int, data: bytes) -> None:
        event = {"type": "websocket.receive", "text": text_of(data)} if kind == TEXT else {"type": "websocket.receive", "bytes": data}
        if not self.close_sent:
            self.messages.put_nowait((event, len(data)))
            self.unread_bytes += len(data)
        while not self.close_sent and (self.unread_bytes > UNREAD_BYTES_MAX or self.messages.qsize() > UNREAD_MESSAGES_MAX):
            self.taken.clear()
            await self.taken.wait()

    async def read(self) -> None:
        code, reason = ABNORMAL, ""
        try:
            try:
                code, reason = await self.read_messages()
            except Violation as violation:
                code, reason = violation.args
            await self.close(code, reason)
        except (EOFError, streams.Closed):
            pass  # The client has left without a close frame.
        self.finish(base.Output(b"", base.KIND_HTTP))
        self.say_farewell(code, reason)

    def say_farewell(self, code: int, reason: str = "") -> None:
        if self.farewell is None:
            self.farewell = {"type": "websocket.disconnect", "code": code, "reason": reason}
            self.messages.put_nowait((self.farewell, 0))

    def disconnect(self) -> None:
        super().disconnect()
        self.say_farewell(ABNORMAL)
        if self.reader is not None:
            self.reader.cancel()

    async def receive(self) -> dict:
        if self.farewell is not None and self.messages.empty():
            return self.farewell
        event, size = await self.messages.get()
        self.unread_bytes -= size
        self.taken.set()
        return event

    # ---- To the client ----

    async def close(self, code: int, reason: str = "") -> None:
        if not self.close_sent:
            self.close_sent = True
            self.keep_alive.stop()
            self.taken.set()
            text = reason.encode("utf-8")[: CONTROL_BYTES_MAX - 2].decode("utf-8", "ignore").encode("utf-8")
            await self.stream.asend(frame_of(CLOSE, b"" if code == NO_CODE else struct.pack("!H", code) + text), base.KIND_HTTP)

    def refuse(self, status: int, headers: tuple = ()) -> None:
        self.reply.start(status, headers)
        self.finish(base.Output(self.reply.last(b""), base.KIND_HTTP))
        self.say_farewell(ABNORMAL)

    async def deny(self, data: bytes, more: bool) -> None:
        """Sends the body of the application's own refusal, such as FastAPI's for an HTTPException."""
        if more:
            await self.reply.asend(self.context, data)
        else:
            self.finish(await self.reply.aend(self.context, data))
            self.say_farewell(ABNORMAL)

    async def accept(self, message: dict) -> None:
        key = self.request.headers.get("sec-websocket-key")
        if key is None or self.request.headers.get("sec-websocket-version") != "13":
            self.refuse(400, ((b"sec-websocket-version", b"13"),))
            return
        digest = hashlib.sha1(key.encode("latin-1") + ACCEPT_SUFFIX, usedforsecurity=False).digest()
        lines = [http.STATUS_LINES[101], b"connection: upgrade", b"upgrade: websocket", b"sec-websocket-accept: " + base64.b64encode(digest)]
        if message.get("subprotocol"):
            lines.append(b"sec-websocket-protocol: " + message["subprotocol"].encode("latin-1"))
        head = http.head_of([*lines, *(b"%b: %b" % (name, value) for name, value in message.get("headers") or ())])
        http.timeout_lift(self.context)
        await self.stream.asend(head, base.KIND_HTTP)
        self.reader = asyncio.create_task(self.read())
        self.keep_alive = KeepAlive(self.stream, self.expire)
        self.reader.add_done_callback(lambda _: self.keep_alive.stop())

    def expire(self) -> None:
        """Ends the connection as if the client had left."""
        self.stream.send(frame_of(CLOSE, struct.pack("!H", SERVER_ERROR) + b"no answer to pings within web.idle"), base.KIND_HTTP)
        self.finish(base.Output(b"", base.KIND_HTTP))
        self.disconnect()
        self.runner.abandon(self.context._ident)

    async def send(self, message: dict) -> None:
        kind, undecided = message["type"], self.reader is None and self.reply.status is None
        if self.over.is_set() or self.close_sent:
            if kind != "websocket.close":
                raise streams.Closed("the WebSocket is closed")
        elif kind == "websocket.accept" and undecided:
            await self.accept(message)
        elif kind == "websocket.close" and undecided:
            self.refuse(403)
        elif kind == "websocket.http.response.start" and undecided:
            self.reply.start(message["status"], message.get("headers", ()))
        elif kind == "websocket.http.response.body" and self.reply.status is not None:
            await self.deny(bytes(message.get("body", b"")), message.get("more_body", False))
        elif kind == "websocket.close" and self.reader is not None:
            await self.close(message.get("code") or NORMAL, message.get("reason") or "")
        elif kind == "websocket.send" and self.reader is not None:
            text = message.get("text")
            await self.stream.asend(frame_of(BINARY, bytes(message["bytes"])) if text is None else frame_of(TEXT, text.encode("utf-8")), base.KIND_HTTP)
        else:
            raise RuntimeError(f"unexpected ASGI message {kind!r}")

    async def end(self, error: BaseException | None) -> None:
        if error is None and self.reply.status is not None:
            error = RuntimeError("the ASGI application returned without a complete response")
        if self.reader is None:
            self.refuse(403) if error is None else self.fail(error)
            return
        if error is not None and not isinstance(error, streams.Closed):
            base.print_error(error)
        try:
            await self.close(NORMAL if error is None else SERVER_ERROR)
            await asyncio.wait([self.reader], timeout=CLOSE_WAIT_S)
        except streams.Closed:
            pass  # The stream's failure is the result.
        self.reader.cancel()
        await asyncio.wait([self.reader])
        self.finish(base.Output(b"", base.KIND_HTTP))
