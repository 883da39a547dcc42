"""A request's body, or the large input of a call, that follows as items (common/runner/upload.h). The first read asks for it."""

from __future__ import annotations

import io
import os

from . import base, stream as streams

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context

# Of all bodies of a plain handler together, which the runner holds in memory and may decode into copies.
WHOLE_BYTES_MAX = int(os.environ.get("SKEP_MEMORY") or 4 * base.LARGE_BYTES_MAX) // 4


class Upload(io.RawIOBase):
    """A read raises streams.Closed if the body breaks off. The invocation then fails, even if the application catches the error."""

    def __init__(self, context: Context) -> None:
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

    def readinto(self, buffer: Any) -> int:
        if not self.rest:
            self.rest = memoryview(self.next())
        size = min(len(buffer), len(self.rest))
        buffer[:size], self.rest = self.rest[:size], self.rest[size:]
        return size

    def readall(self) -> bytes:
        """Unlike the inherited method, it never holds the body twice."""
        return streams.complete(self.whole(blocking=True))

    async def whole(self, blocking: bool) -> bytes:
        whole = io.BytesIO()
        whole.write(self.rest)
        self.rest, self.stream.drains = memoryview(b""), True
        while data := self.next() if blocking else await self.aread():
            whole.write(data)
        return whole.getvalue()


def gathered_bytes() -> int:
    requests = (getattr(context, "_http", None) for context in list(base.state.serving().running.values()))
    return sum(request.upload.gathered for request in requests if request is not None and request.upload is not None)


async def gather(request: Any, blocking: bool) -> int:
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
