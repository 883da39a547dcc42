"""The output of a call, item by item."""

from __future__ import annotations

import codecs

from . import payloads
from .waiting import run

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .aliases import Output
    from .transport import Items

# How "auto" decodes each kind of common/runner/item_kind.h. Other kinds are bytes.
_OUTPUT_OF_KIND: dict[int, Output] = {0: "auto", 1: "json", 4: "text"}
_END = object()


class _Reader:
    """What the two kinds of stream share."""

    def __init__(self, items: Items, output: Output) -> None:
        self._items = items
        self._output = output
        self._is_closed = False
        self._text = codecs.getincrementaldecoder("utf-8")()  # A command's output is cut anywhere.

    def __del__(self) -> None:
        if not self._is_closed:
            self._items.abandon()

    @property
    def invocation(self) -> str | None:
        """The ID of the call, once its first item has arrived."""
        return self._items.invocation

    def close(self) -> None:
        """Cancels the call, unless it has ended."""
        self._is_closed = True
        self._items.close()

    def _decode_text(self, data: bytes, is_last: bool) -> str:
        try:
            return self._text.decode(data, is_last)
        except ValueError as error:
            raise payloads.invalid_output("text", error, self.invocation) from None

    def _decode(self, kind: int, data: bytes) -> Any:
        if self._output == "text":
            return self._decode_text(data, is_last=False)
        if self._output == "auto":
            return payloads.decode(data, _OUTPUT_OF_KIND.get(kind, "bytes"), self.invocation)
        return payloads.decode(data, self._output, self.invocation)

    async def _next(self) -> Any:
        """The next value, or _END. Any exception, such as an interrupt, cancels the call."""
        if self._is_closed:
            return _END
        try:
            item = await self._items.read()
            if item is not None:
                return self._decode(*item)
        except BaseException:
            self.close()
            raise
        self.close()
        self._decode_text(b"", is_last=True)  # Raises if the text ends within a character.
        return _END


class Stream(_Reader):
    """The items of `Function.stream`. If the call fails, an error follows the items that arrived.

    Example:
        with skep.function("chat").stream(prompt) as words:
            for word in words:
                print(word, end="")
    """

    def __iter__(self) -> Stream:
        return self

    def __next__(self) -> Any:
        value = run(self._next())
        if value is _END:
            raise StopIteration
        return value

    def __enter__(self) -> Stream:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream(_Reader):
    """The items of `Function.astream`, for one task at a time.

    Example:
        async with skep.function("chat").astream(prompt) as words:
            async for word in words:
                print(word, end="")
    """

    def __aiter__(self) -> AsyncStream:
        return self

    async def __anext__(self) -> Any:
        value = await self._next()
        if value is _END:
            raise StopAsyncIteration
        return value

    async def aclose(self) -> None:
        """`close` for asyncio."""
        self.close()

    async def __aenter__(self) -> AsyncStream:
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()
