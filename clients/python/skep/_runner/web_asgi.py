"""ASGI 3. One event loop runs the lifespan and all requests.

An invocation ends with its response, or at once when it is canceled. The application's task may go on: for background work
after a response (web_background.py), and for DISCONNECT_GRACE_S after a cancel, so that it can act on `http.disconnect`.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Callable

from . import base, lazy, web_http as http
from .async_runner import AsyncRunner
from .current import invocation as current
from .web import Application
from .web_background import Background

if base.TYPE_CHECKING:
    from typing import Any

    from .channel import Channel
    from .handler import Context
    from .web_upload import Upload

DISCONNECT_GRACE_S = 2.0
DROPS_PER_PAUSE = 256
VERSION = {"version": "3.0", "spec_version": "2.3"}


class Lifespan:
    """An application that raises or returns before it answers the startup has no lifespan."""

    def __init__(self, application: Callable[..., Any]) -> None:
        self.application = application
        self.state: dict[str, Any] = {}
        self.events: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        self.answers: asyncio.Queue[dict[str, Any]] = asyncio.Queue()
        self.task: asyncio.Task[None] | None = None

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


def scope_of(request: http.Request, context: Context, state: dict[str, Any]) -> dict[str, Any]:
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

    def __init__(self, runner: AsgiRunner, request: http.Request, context: Context) -> None:
        self.runner, self.context, self.reply = runner, context, http.Reply(request, context)
        self.over = asyncio.Event()  # the invocation has its result
        self.has_returned = False  # the application

    def finish(self, value: Any = None, error: BaseException | None = None) -> None:
        if not self.over.is_set():
            self.over.set()
            if not self.has_returned:
                self.runner.background.begin(self.context)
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
    dropped = 0  # messages that were sent after the end

    async def receive(self) -> dict[str, Any]:
        if not self.received and not self.over.is_set():
            if (upload := self.context._http.upload) is not None:
                return await self.receive_part(upload)
            self.received = True
            return {"type": "http.request", "body": self.context._http.body, "more_body": False}
        await self.over.wait()
        return {"type": "http.disconnect"}

    async def receive_part(self, upload: Upload) -> dict[str, Any]:
        try:
            data = await upload.aread()
        except lazy.stream.Closed:
            return {"type": "http.disconnect"}
        self.received = not data
        return {"type": "http.request", "body": data, "more_body": bool(data)}

    async def send(self, message: dict[str, Any]) -> None:
        kind, reply = message["type"], self.reply
        if self.over.is_set():
            await self.drop_message()
        elif kind == "http.response.start" and reply.status is None:
            reply.start(message["status"], message.get("headers", ()))
            if reply.has_type(b"text/event-stream"):  # A browser's EventSource opens with the head, and the first event may be far off.
                await self.send_body(b"", True)
        elif kind == "http.response.body" and reply.status is not None:
            await self.send_body(bytes(message.get("body", b"")), message.get("more_body", False))
        else:
            raise RuntimeError(f"unexpected ASGI message {kind!r}")

    async def drop_message(self) -> None:
        """A cancel that arrives in `send` leaves the response's generator open until the next garbage collection.

        So this method suspends rarely, and only because a loop that does nothing but send must not keep its cancel out.
        """
        self.dropped += 1
        if self.dropped % DROPS_PER_PAUSE == 0:
            await asyncio.sleep(0)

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


class AsgiRunner(AsyncRunner):
    handler: AsgiHandler

    def __init__(self, channel: Channel, handler: AsgiHandler, concurrency: int) -> None:
        super().__init__(channel, handler, concurrency)
        self.connections: dict[int, Connection] = {}
        self.background = Background(channel)

    def connect(self, context: Context, data: bytes) -> tuple[HttpConnection | lazy.web_socket.WebSocket, dict[str, Any]]:
        request = context._http = http.Request(data, context)
        scope = scope_of(request, context, self.handler.lifespan.state)
        if not any(name == b"upgrade" and value.lower() == b"websocket" for name, value in request.raw_headers):
            return HttpConnection(self, request, context), scope
        connection = lazy.web_socket.WebSocket(self, request, context)
        return connection, connection.scope_from(scope)

    async def run_async(self, ident: int, context: Context, data: bytes) -> None:
        if self.handler.is_plain(context):
            return await super().run_async(ident, context, data)
        current.set((ident, context))
        connection = error = None
        try:
            if context._flags & base.FLAGS_UPLOAD == base.FLAG_INPUT_IN_PARTS:
                data = await lazy.large.ainput_of(self.handler, context, data)
            connection, scope = self.connect(context, data)
            self.connections[ident] = connection
            await self.handler.function(scope, connection.receive, connection.send)
        except BaseException as raised:
            error = raised
        if os.getpid() != self.pid:
            lazy.children.leave_child(error)
        try:
            if connection is None and context.canceled:
                self.end(ident, base.CANCELED, b"canceled")
            elif connection is None:
                self.finish(ident, context, error=error)
            elif not connection.over.is_set():
                connection.has_returned = True
                await connection.end(error)
            elif error is not None and not isinstance(error, (asyncio.CancelledError, lazy.stream.Closed)):
                lazy.failure.print_error(error)
        finally:
            self.connections.pop(ident, None)
            self.background.end(context)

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


class AsgiHandler(Application):
    """Starts the lifespan while the function loads, so that a memory snapshot contains its work."""

    runner_kind = AsgiRunner

    def __init__(self, function: Callable[..., Any], folder: str, module: object, name: str) -> None:
        super().__init__(function, folder, module, name)
        self.is_async, self.loop = True, lazy.loop.adopt()
        self.lifespan = Lifespan(function)
        self.loop.run_until_complete(self.lifespan.start())
        if os.environ.get("SKEP_SNAPSHOT") == "memory":
            from . import web_socket  # noqa: F401
