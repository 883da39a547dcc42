"""A map: one durable invocation for each input, and an iterator over their outputs."""

from __future__ import annotations

import math
import time
import warnings
from collections.abc import AsyncIterable, Sized

from . import payloads
from .console import ProgressLine
from .errors import Error, Failed, Gone, Invalid
from .options import checked_key
from .transport import Outcome
from .waiting import run

TYPE_CHECKING = False
if TYPE_CHECKING:
    import asyncio
    from collections.abc import AsyncIterator, Callable, Iterable, Iterator
    from typing import Any

    from .function import Function
    from .options import SpawnOptions
    from .progress import Progress
    from .transport import Transport

_KEY_SUFFIX_BYTES = 16
_BATCH_ITEMS_MAX = 256
# Before a batch's last item. With that item, and in base64, a batch fits the 8 MiB of a request.
_BATCH_BYTES_MAX = 3 << 19
_GATHER_S = 0.05  # An input that was taken waits so long for the next inputs.
_END, _NOT_YET = object(), object()


class _Inputs:
    """The inputs of an iterable."""

    def __init__(self, inputs: Iterable[object]) -> None:
        self.total = len(inputs) if isinstance(inputs, Sized) else None
        self.iterator = iter(inputs)

    async def take(self, seconds: float | None) -> object:
        return next(self.iterator, _END)

    def close(self) -> None:
        pass


class _AsyncInputs:
    """The next input is awaited in a task, so that results arrive while that input is late."""

    total = None

    def __init__(self, inputs: AsyncIterable[object]) -> None:
        self.iterator = inputs.__aiter__()
        self.coming: asyncio.Future[object] | None = None

    async def next(self) -> object:
        try:
            return await self.iterator.__anext__()
        except StopAsyncIteration:
            return _END

    async def take(self, seconds: float | None) -> object:
        """The next input, _END, or _NOT_YET after `seconds`."""
        import asyncio

        self.coming = coming = self.coming or asyncio.ensure_future(self.next())
        await asyncio.wait([coming], timeout=seconds)
        if not coming.done():
            return _NOT_YET
        self.coming = None
        return coming.result()

    def close(self) -> None:
        if self.coming is not None and not self.coming.get_loop().is_closed():
            self.coming.cancel()


class Mapper:
    """Takes inputs within the window, hands them to the transport, and orders the results."""

    def __init__(
        self,
        function: Function,
        inputs: Any,
        options: SpawnOptions,
        *,
        blocks: bool,
        ordered: bool,
        errors: str,
        window: int,
        key: str | None,
        progress: bool | Callable[[Progress], object],
        release: bool | None,
    ) -> None:
        if errors not in ("raise", "return"):
            raise Invalid(f"errors: {errors!r} is neither raise nor return")
        if not isinstance(window, int) or window < 1:
            raise Invalid(f"window: {window!r} is not a positive integer")
        if key is not None:
            checked_key(key, room=_KEY_SUFFIX_BYTES)
        transport: Transport = function._client._transport(blocks)
        self.children = transport.children(function, key, release, options)
        self.children.check_inputs(inputs)
        is_async = not blocks and isinstance(inputs, AsyncIterable)
        self.inputs: _Inputs | _AsyncInputs = _AsyncInputs(inputs) if is_async else _Inputs(inputs)
        self.function = function
        self.ordered = ordered
        self.raises = errors == "raise"
        self.window = window
        self.report = _reporter(function.name, progress)
        self.reported: Progress | None = None
        self.results: dict[int, Any] = {}  # unread values, errors, and outcomes of large outputs
        self.taken = self.given = self.failed = 0
        self.total: int | None = self.inputs.total
        self.has_begun = self.is_exhausted = False
        self.forgets_failures = False  # A failure that the reader gets leaves no dead letter.
        self.batch = 1  # grows while inputs come without delay

    def progress(self) -> Progress:
        ended = self.given + len(self.results)
        return self.children.progress(ended, self.failed, self.total)

    def label(self, error: Error, index: int) -> Error:
        error.index, error.key = index, self.children.key_of(index)
        return error

    def result_of(self, ended: Outcome | Error) -> Any:
        if not isinstance(ended, Outcome):
            return ended
        if ended.error is not None:
            return ended.error
        if ended.data is None:
            return ended
        try:
            return payloads.decode(ended.data, self.function._output, ended.invocation)
        except Error as error:
            return error

    def take_ended(self) -> None:
        for index, ended in list(self.children.ended.items()):
            self.results[index] = result = self.result_of(ended)
            del self.children.ended[index]
            if isinstance(result, Error):
                self.label(result, index)
                self.failed += 1

    def room(self) -> int:
        """How many inputs may be taken now."""
        if self.is_exhausted or self.children.unsent:
            return 0
        return self.window - (self.taken - self.given)

    def add(self, payload: object) -> int:
        """Returns the size of the encoded input."""
        index, data = self.taken, b""
        try:
            data = self.children.transport.encode(self.function, payload)
            self.children.unsent[index] = data
        except Invalid as error:
            self.children.ended[index] = error
        self.taken += 1
        return len(data)

    async def gather(self) -> bool:
        """Takes a batch of inputs. Returns whether the next input is late."""
        until, size = time.monotonic() + _GATHER_S, 0
        for _ in range(min(self.batch, self.room())):
            is_idle = self.taken == self.given
            seconds = None if is_idle else max(0.0, until - time.monotonic())
            payload = await self.inputs.take(seconds)
            if payload is _NOT_YET:
                return True
            if payload is _END:
                self.is_exhausted, self.total = True, self.taken
                return False
            size += self.add(payload)
            if not self.children.sends_batches:
                await self.children.send()  # The next input may block for long.
                if self.children.unsent:
                    return False
            if time.monotonic() > until:
                self.batch = 1
                return False
            if size > _BATCH_BYTES_MAX:
                return False
        self.batch = min(4 * self.batch, _BATCH_ITEMS_MAX)
        return False

    def readable(self) -> int | None:
        """The index of the result that the reader gets next, if that result is there."""
        if not self.ordered:
            return next(iter(self.results), None)
        return self.given if self.given in self.results else None

    async def advance(self) -> None:
        await self.children.release()
        is_late = self.room() > 0 and await self.gather()
        await self.children.send()
        self.take_ended()
        if self.readable() is not None:
            return
        if self.room() == 0:
            await self.children.collect(math.inf, self.ordered)
        else:
            await self.children.collect(_GATHER_S if is_late else 0.0, self.ordered)

    async def wait(self) -> int | None:
        """Works until a result is readable, and returns its index. None at the end."""
        while (index := self.readable()) is None:
            if self.is_exhausted and self.taken == self.given:
                await self.children.release()
                return None
            try:
                await self.advance()
            except Error as error:
                error.key = error.key or self.children.key
                raise
            finally:
                self.take_ended()
            if self.report is not None and self.progress() != self.reported:
                self.reported = self.progress()
                self.report(self.reported)
        return index

    async def fetch(self, index: int, outcome: Outcome) -> Any:
        try:
            data = await self.children.transport.output(outcome)
            return payloads.decode(data, self.function._output, outcome.invocation)
        except (Failed, Gone) as error:
            return self.label(error, index)

    async def forget(self, failure: Error) -> None:
        """Without its key, a late try of the spawn would run the function again."""
        if not self.forgets_failures or self.children.has_resent or not failure.invocation:
            return
        try:
            await self.children.transport.forget(failure.invocation, waits_for_it=False)
        except Error:
            pass  # It also expires.

    async def next(self) -> tuple[int, Any] | None:
        self.has_begun = True
        index = await self.wait()
        if index is None:
            return None
        result = self.results[index]
        if isinstance(result, Outcome):
            self.results[index] = result = await self.fetch(index, result)
        await self.children.note_read(index)
        if isinstance(result, Error):
            await self.forget(result)
        del self.results[index]
        self.given += 1
        if isinstance(result, Error) and self.raises:
            raise result
        return index, result

    async def cancel(self, reason: str) -> int:
        self.has_begun = self.is_exhausted = True
        self.taken = self.given
        self.inputs.close()
        self.children.unsent.clear()
        self.results.clear()
        return await self.children.cancel(reason)


def _reporter(
    name: str, progress: bool | Callable[[Progress], object]
) -> Callable[[Progress], object] | None:
    if callable(progress):
        return progress
    if not progress:
        return None
    return ProgressLine(name)


class _Outputs:
    """What the two kinds of map share."""

    def __init__(self, mapper: Mapper) -> None:
        self._mapper = mapper

    @property
    def key(self) -> str:
        """With this key and the same inputs, another map continues where this map stopped.

        In a function, a map without `key=` has None: a retry of the parent finds its children.
        """
        return self._mapper.children.key  # type: ignore[return-value]

    @property
    def progress(self) -> Progress:
        """How many invocations are spawned, have ended and have failed."""
        return self._mapper.progress()

    def _forget_failures(self) -> None:
        self._mapper.forgets_failures = True

    def __del__(self) -> None:
        self._mapper.inputs.close()
        self._mapper.children.abandon()
        if not self._mapper.has_begun:
            name = self._mapper.function.name
            message = f"a map of {name} was never read, so nothing was spawned"
            warnings.warn(message, RuntimeWarning, stacklevel=2)


class Map(_Outputs):
    """The outputs of `Function.map`.

    A map spawns while it is read. What it has spawned continues when the reader stops.

    Example:
        outputs = skep.function("thumbnail").map(pictures, ordered=False)
        for index, small in outputs.numbered():
            print(index, len(small))
    """

    def __iter__(self) -> Map:
        return self

    def __next__(self) -> Any:
        found = run(self._mapper.next())
        if found is None:
            raise StopIteration
        return found[1]

    def numbered(self) -> Iterator[tuple[int, Any]]:
        """The outputs, each with the index of its input."""
        while (found := run(self._mapper.next())) is not None:
            yield found

    def cancel(self, reason: str = "") -> int:
        """Ends the map and cancels its invocations. Returns how many had not ended."""
        return run(self._mapper.cancel(reason))


class AsyncMap(_Outputs):
    """The outputs of `Function.amap`, for one task at a time.

    Example:
        async for small in skep.function("thumbnail").amap(pictures):
            print(len(small))
    """

    def __aiter__(self) -> AsyncMap:
        return self

    async def __anext__(self) -> Any:
        found = await self._mapper.next()
        if found is None:
            raise StopAsyncIteration
        return found[1]

    async def numbered(self) -> AsyncIterator[tuple[int, Any]]:
        """The outputs, each with the index of its input."""
        while (found := await self._mapper.next()) is not None:
            yield found

    async def acancel(self, reason: str = "") -> int:
        """Ends the map and cancels its invocations. Returns how many had not ended."""
        return await self._mapper.cancel(reason)
