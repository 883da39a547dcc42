"""The output and the large input of a call, item by item (common/runner/item_kind.h)."""

from __future__ import annotations

import codecs
import io
import math
import time

from . import asks, base, errors

if base.TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

OVERHEAD_BYTES, WINDOW_BYTES = 128, 64 << 10
OUTPUTS = {base.KIND_JSON: "json", base.KIND_TEXT: "text", base.KIND_NONE: "auto"}


def send_input(request: asks.Request) -> None:
    """Sends as much as the credit allows."""
    while request.unsent is not None and request.offset < request.credit and request.number in asks.sent:
        piece = request.unsent[: base.PACKET_DATA_MAX - asks.ASK_HEAD.size]
        request.tell(asks.INPUT, asks.ASK_HEAD.pack(0, 0, base.KIND_BYTES if piece else base.KIND_END, 0, 0, request.offset, 0, 0, 0, 0, 0) + piece)
        request.unsent = request.unsent[len(piece) :] if piece else None
        request.offset += len(piece) + OVERHEAD_BYTES


async def joined(how: asks.How, request: asks.Request, until: float) -> asks.Answer:
    """The answer to a plain call whose large output has begun to arrive."""
    reader, data = StreamBase(lambda: request, lambda answer, _: answer, "bytes", until - time.monotonic()), io.BytesIO()
    try:
        while not reader._is_closed:
            answer = await reader._answer(how)
            data.write(answer.data)
    finally:
        reader.close()
    answer.data = data.getvalue()
    return answer


class StreamBase:
    def __init__(self, begin: Callable[[], asks.Request], decode: Callable[[asks.Answer, str], Any], output: str, seconds: float) -> None:
        self._begin, self._decode, self._output, self._seconds = begin, decode, output, seconds
        self._request: asks.Request | None = None
        self._is_closed, self._until = False, math.inf
        self._offset = self._credited = 0
        self._text = codecs.getincrementaldecoder("utf-8")()  # A command's output is cut anywhere.
        self.invocation: str | None = None  # the id of the call, once its first item has come

    def close(self) -> None:
        """Cancels the call, unless it has ended."""
        self._is_closed = True
        if self._request is not None:
            self._request.drop()

    def __del__(self) -> None:
        if self._request is not None and not self._is_closed:
            asks.abandoned.append(self._request)
            if not base.state.channel.lock.locked():
                asks.drop_abandoned()

    async def _answer(self, how: asks.How) -> asks.Answer:
        if self._request is None:
            self._request, self._until = self._begin(), time.monotonic() + self._seconds
        request = self._request
        await asks.wait_any(how, [request], self._until)
        if not request.items:
            if request.answer is None:
                raise request.error or errors.Timeout("the stream has not ended within its timeout")
            self._is_closed = True
            return request.answer
        answer = asks.Answer(request.items.popleft())
        self._offset += len(answer.data) + OVERHEAD_BYTES
        if self._offset >= self._credited + WINDOW_BYTES // 4 and request.number in asks.sent:
            self._credited = self._offset
            request.tell(asks.CREDIT, asks.ASK_HEAD.pack(0, 0, 0, 0, 0, self._offset + WINDOW_BYTES, 0, 0, 0, 0, 0))
        return answer

    async def _read(self, how: asks.How) -> list[Any]:
        pieces = []
        while (answer := await self._answer(how)).flags & asks.MORE:
            pieces.append(answer.data)
        self.invocation, answer.data = answer.invocation, b"".join((*pieces, answer.data))
        if self._output != "text":
            output = OUTPUTS.get(answer.state, "bytes") if self._output == "auto" else self._output
            return [self._decode(answer, output)] if answer.data or not self._is_closed else []
        try:
            text = self._text.decode(answer.data, self._is_closed)
        except ValueError as error:
            raise errors.make(errors.Failed, f"the output is not valid text: {error}", invocation=self.invocation) from None
        return [text] if text or not self._is_closed else []

    async def _next(self, how: asks.How) -> list[Any]:
        """The next value, or none at the end. Any exception, such as an interrupt, cancels the call."""
        try:
            return [] if self._is_closed else await self._read(how)
        except BaseException:
            self.close()
            raise


class Stream(StreamBase):
    """The items of Function.stream. A stream that breaks off raises an error after the items that arrived."""

    def __iter__(self) -> Stream:
        return self

    def __next__(self) -> Any:
        for value in asks.run(self._next(asks.Blocking)):
            return value
        raise StopIteration

    def __enter__(self) -> Stream:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream(StreamBase):
    """The items of Function.astream, for one task at a time."""

    def __aiter__(self) -> AsyncStream:
        return self

    async def __anext__(self) -> Any:
        for value in await self._next(asks.Looping):
            return value
        raise StopAsyncIteration

    async def aclose(self) -> None:
        self.close()

    async def __aenter__(self) -> AsyncStream:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
