"""Plain handlers. The payload is the request's body, `context.http` the request, and the result the response."""

from __future__ import annotations

import re
from collections.abc import Iterator

from .._caller.results import Response
from . import base, lazy, web_http as http
from .files import pieces_of, reader_of

if base.TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from typing import Any

    from .handler import Context, Handler

TYPES = {base.KIND_BYTES: b"application/octet-stream", base.KIND_TEXT: http.TEXT_PLAIN, base.KIND_JSON: b"application/json"}
STREAM_TYPES = {**TYPES, base.KIND_JSON: b"application/x-ndjson"}
LINE_END = re.compile(rb"\r\n|\r|\n")


def is_response(value: Any) -> bool:
    return hasattr(type(value), "is_skep_response")


def read_and_close(file: Any) -> Iterator[Any]:
    with file:
        yield from pieces_of(file, http.RESULT_BYTES_MAX)


class Exchange:
    def __init__(self, context: Context, value: Any) -> None:
        self.context, self.reply = context, http.Reply(context._http, context)
        self.explicit = is_response(value)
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
            data, kind = b"", base.KIND_NONE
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

    def piece(self, value: Any) -> bytes:
        """The first item starts the reply, so an earlier exception can still be an error status."""
        stream = lazy.stream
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

    def run(self) -> Any:
        if not isinstance(self.body, Iterator):
            return self.reply.end(self.context, self.whole())
        try:
            for value in self.body:
                self.reply.send(self.context, self.piece(value))
                if not self.reply.has_body:
                    break
        except lazy.stream.Closed:
            if not lazy.stream.of(self.context).is_closed():
                raise
        finally:
            getattr(self.body, "close", lambda: None)()
        return self.reply.end(self.context, self.rest())

    async def values(self) -> AsyncIterator[Any]:
        if isinstance(self.body, Iterator):
            for value in self.body:
                yield value
        else:
            async for value in self.body:
                yield value

    async def arun(self) -> Any:
        if not isinstance(self.body, (Iterator, base.ASYNC_GENERATOR)):
            return await self.reply.aend(self.context, self.whole())
        try:
            async for value in self.values():
                await self.reply.asend(self.context, self.piece(value))
                if not self.reply.has_body:
                    break
        except lazy.stream.Closed:
            if not lazy.stream.of(self.context).is_closed():
                raise
        finally:
            if isinstance(self.body, Iterator):
                getattr(self.body, "close", lambda: None)()
            else:
                await self.body.aclose()
        return await self.reply.aend(self.context, self.rest())


def needs_response(value: Any, context: Context) -> bool:
    return bool(context._flags & base.FLAG_HTTP) or is_response(value)


async def resolve(value: Any, context: Context) -> Any:
    while base.is_awaitable(value):
        value = await value
    return await Exchange(context, value).arun() if needs_response(value, context) else value


def too_large(status: int) -> Response:
    limit = lazy.web_upload.WHOLE_BYTES_MAX
    return Response(f"{'the body has' if status == 413 else 'the open uploads have'} more than {limit} bytes, "
                    "which is a quarter of the function's resources.memory\n", status)


def adapt(handler: Handler) -> None:
    inner = handler.call
    if handler.wants_file:  # The file is the request's body, not the whole input.
        handler.wants_file, handler.decode = False, reader_of  # type: ignore[assignment]

    def call(data: bytes, context: Context) -> Any:
        context._http = http.Request(data, context)
        if context._http.upload is None:
            return respond(context, apply(context))
        if handler.is_async:
            return after_upload(context)
        refusal = lazy.stream.complete(lazy.web_upload.gather(context._http, blocking=True))
        return respond(context, too_large(refusal) if refusal else apply(context))

    async def after_upload(context: Context) -> Any:
        refusal = await lazy.web_upload.gather(context._http, blocking=False)
        return await resolve(too_large(refusal) if refusal else apply(context), context)

    def apply(context: Context) -> Any:
        return inner(context._http.body, context)

    def respond(context: Context, value: Any) -> Any:
        body = value.body if is_response(value) else value
        if handler.is_async or base.is_awaitable(value) or type(body) is base.ASYNC_GENERATOR:
            return resolve(value, context)
        return Exchange(context, value).run() if needs_response(value, context) else value

    handler.call = call  # type: ignore[assignment]
