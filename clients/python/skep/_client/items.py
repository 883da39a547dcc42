"""Reads a streamed call's output from its HTTP response.

The body consists of frames: one byte with the kind, four bytes with the size, and the data.
"""

from __future__ import annotations

import contextlib
import time
from typing import TYPE_CHECKING

from .._caller import errors
from .._caller.transport import Items
from .connection import Answer, Connection
from .limits import BODY_BYTES_MAX
from .request import Request, refusal_of

if TYPE_CHECKING:
    from .transport import HttpsTransport

KIND_END = 5  # Only this frame proves that the output is complete.
KIND_MORE = 0x80  # The next frame continues the item.


class HttpsItems(Items):
    def __init__(self, transport: HttpsTransport, request: Request) -> None:
        self.transport = transport
        self.request = request
        self.answer: Answer | None = None
        self.is_chunked = False
        self.is_closed = False
        self.unread = bytearray()

    def close(self) -> None:
        answer, self.answer, self.is_closed = self.answer, None, True
        if answer is not None:
            answer.leave()

    async def read(self) -> tuple[int, bytes] | None:
        if self.is_closed:
            return None
        answer = self.answer or await self.begin()
        if answer.source is None:
            self.close()
            message = f"{self.transport.client.url}: the answer is not a stream"
            raise errors.make(errors.Unknown, message, invocation=self.invocation)
        try:
            kind, data = await self.item(answer.source)
        except (OSError, ValueError) as error:
            message = f"{self.transport.client.url}: the stream broke off: {error}"
            raise errors.make(errors.Unknown, message, invocation=self.invocation) from None
        if kind != KIND_END:
            return kind, data
        await self.finish(answer, answer.source)
        fields = Answer(200, {}, data).fields("code")
        if fields["code"] != "OK":
            raise refusal_of(fields)
        return None

    async def begin(self) -> Answer:
        self.request.stream = True
        self.request.until = time.monotonic() + self.request.waits
        self.answer = answer = await self.transport.send(self.request)
        self.invocation = answer.headers.get("skep-invocation")
        self.is_chunked = answer.headers.get("transfer-encoding", "").lower() == "chunked"
        return answer

    async def take(self, source: Connection, size: int) -> bytes:
        if not self.is_chunked:
            return await source.take(size)
        while len(self.unread) < size:
            chunk = await source.chunk()
            if not chunk:
                raise ValueError("its last frame is missing")
            self.unread += chunk
        data = bytes(self.unread[:size])
        del self.unread[:size]
        return data

    async def item(self, source: Connection) -> tuple[int, bytes]:
        """The kind and the data of an item, however many frames it has."""
        joined = bytearray()
        while True:
            head = await self.take(source, 5)
            kind, size = head[0], int.from_bytes(head[1:], "big")
            if len(joined) + size > BODY_BYTES_MAX:
                raise ValueError(f"an item of over {BODY_BYTES_MAX} bytes")
            data = await self.take(source, size)
            if kind == KIND_END:
                return KIND_END, data
            joined += data
            if not kind & KIND_MORE:
                return kind, bytes(joined)

    async def finish(self, answer: Answer, source: Connection) -> None:
        """Reads the end of the body, so that the connection can serve another request."""
        source.due = 0.0
        stays_open = "close" not in answer.headers.get("connection", "").lower()
        with contextlib.suppress(OSError, ValueError):
            has_ended = self.is_chunked and not await source.chunk()
            if has_ended and stays_open and not source.unread:
                source.idle_since = time.monotonic()
        self.close()
