"""WebSockets (RFC 6455) over the items of an upgraded request, without extensions."""

from __future__ import annotations

import asyncio
import base64
import hashlib
import os
import struct
import time
from collections.abc import Callable

from . import base, lazy, stream as streams, web_http as http
from .web_asgi import Connection

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context
    from .web_asgi import AsgiRunner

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

    def __init__(self, stream: streams.Stream, expire: Callable[[], None]) -> None:
        self.stream, self.expire = stream, expire
        self.active_at, self.pinged_at = stream.sent_at, -1.0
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


class WebSocket(Connection):
    """A task reads the client's frames from the handshake on, so pings are answered while the application is busy."""

    def __init__(self, runner: AsgiRunner, request: http.Request, context: Context) -> None:
        super().__init__(runner, request, context)
        self.request, self.stream = request, streams.of(context)
        self.input = bytearray()
        self.messages: asyncio.Queue[tuple[dict[str, Any], int]] = asyncio.Queue()  # (event, its size)
        self.messages.put_nowait(({"type": "websocket.connect"}, 0))
        self.unread_bytes, self.taken = 0, asyncio.Event()
        self.reader: asyncio.Task[None] | None = None
        self.farewell: dict[str, Any] | None = None  # the disconnect event
        self.close_sent = False
        self.keep_alive: KeepAlive  # from the handshake on

    def scope_from(self, scope: dict[str, Any]) -> dict[str, Any]:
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
        event: dict[str, Any] = {"type": "websocket.receive", "text": text_of(data)} if kind == TEXT else {"type": "websocket.receive", "bytes": data}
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

    async def receive(self) -> dict[str, Any]:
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

    def refuse(self, status: int, headers: tuple[Any, ...] = ()) -> None:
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

    async def accept(self, message: dict[str, Any]) -> None:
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

    async def send(self, message: dict[str, Any]) -> None:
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
            lazy.failure.print_error(error)
        try:
            await self.close(NORMAL if error is None else SERVER_ERROR)
            await asyncio.wait([self.reader], timeout=CLOSE_WAIT_S)
        except streams.Closed:
            pass  # The stream's failure is the result.
        self.reader.cancel()
        await asyncio.wait([self.reader])
        self.finish(base.Output(b"", base.KIND_HTTP))
