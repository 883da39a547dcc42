"""The items of one invocation, in both directions. common/runner/item_kind.h has the flow control."""

from __future__ import annotations

import collections
import threading
import time
from collections.abc import AsyncGenerator, Callable, Generator

from . import base, lazy

if base.TYPE_CHECKING:
    from collections.abc import Coroutine
    from typing import Any

    from .base import Frame, T
    from .handler import Context
    from . import asks

DATA_MAX = 32 << 10
OVERHEAD_BYTES = 128
WINDOW_BYTES = 64 << 10
MORE = 0x100
PAUSE_S = 60.0
# The agent holds the items of a burst for up to 5 ms (agent/core/core_streams.c). Merging them here instead saves a packet for each.
BURST_ITEMS, BURST_GAP_S = 16, 0.0003
HOLD_S, SMALL_BYTES_MAX, HELD_BYTES_MAX = 0.002, 1 << 10, WINDOW_BYTES // 4

creating = threading.Lock()


class Closed(BrokenPipeError):
    """The invocation takes no more output. It fails, even if the handler catches this error."""


def of(context: Context) -> Stream:
    if context._stream is None:
        with creating:
            context._stream = context._stream or Stream(context)
    return context._stream


def on_frame(frame: Frame) -> None:
    """Takes an ITEM or a CREDIT, on the thread that reads the channel."""
    kind, status, ident, arg, data, _ = frame
    stream = getattr(base.state.serving().running.get(ident), "_stream", None)
    if stream is None:
        return
    if kind == base.CREDIT:
        stream.until = max(stream.until, arg)
    elif status == base.KIND_END:
        stream.input_ended = True
    else:
        stream.received_at = time.monotonic()
        stream.input.append((data, arg + len(data) + OVERHEAD_BYTES))
    stream.wake()


def complete(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine whose waits all block."""
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value  # type: ignore[no-any-return]
    raise RuntimeError("a blocking wait was suspended")


class Stream:
    """Any thread or task may use it. Each send is whole: the items of two sends do not interleave."""

    def __init__(self, context: Context) -> None:
        self.context = context
        self.runner = base.state.serving()
        self.joined: Any = None if context._flags & base.FLAG_ITEMS else bytearray()
        self.large: lazy.large.Output | None = None  # takes the joined items of a spawn once they exceed a frame
        self.may_overflow = self.joined is not None and bool(context._flags & base.FLAG_EXPLICIT)  # Joined items that exceed a frame are sent.
        self.has_output, self.output_bytes = False, 0
        self.kinds: set[int] = set()  # of the joined items
        self.offset, self.until = 0, WINDOW_BYTES
        self.senders: collections.deque[object] = collections.deque()  # the first has its turn
        self.input: collections.deque[tuple[bytes, int]] = collections.deque()  # (data, the offset behind it)
        self.input_ended = False
        self.drains = False  # The reader takes all input at once, so one credit can cover many items.
        self.credited = 0  # the offset of the input for which credit was last given
        self.sent_at = self.received_at = 0.0  # of the last item, on time.monotonic()'s clock
        self.failure: tuple[int, bytes] | None = None  # (status, text) once output was lost
        self.ended = False  # the RESULT is made
        self.waiters: set[asks.Blocking | asks.Looping] = set()
        self.burst = 0  # how many items have followed each other quickly
        self.held = bytearray()  # an item of an HTTP response that is counted in `offset`, and may still grow
        self.holding = threading.Lock()
        self.has_timer = False

    def send(self, data: bytes, kind: int) -> None:
        """Sends one item of any size, and blocks while the caller is behind. Raises Closed."""
        if not self._merge(data, kind):
            complete(self._send("Blocking", data, kind))

    async def asend(self, data: bytes, kind: int) -> None:
        if not self._merge(data, kind):
            await self._send("Looping", data, kind)

    def receive(self) -> bytes:
        """The next input of an upload or an upgraded HTTP request; b"" at its end, and once the stream is closed."""
        return complete(self._receive("Blocking"))

    async def areceive(self) -> bytes:
        return await self._receive("Looping")

    def is_closed(self) -> bool:
        return self.ended or self.failure is not None or self._is_canceled() or self.context.remaining_ms == 0

    def would_wait(self) -> bool:
        """Whether the next item has to wait for credit, or for another send."""
        return bool(self.senders) or self.offset >= self.until

    async def closed(self) -> None:
        await self._wait("Looping", lambda: False)

    def wake(self) -> None:
        for waiter in list(self.waiters):
            waiter.wake()

    def fail(self, status: int, text: bytes) -> Closed:
        self.failure = self.failure or (status, text)
        self.wake()
        return Closed(self.failure[1].decode(errors="replace"))

    def end(self, status: int, data: bytes, arg: int) -> tuple[int, bytes, int]:
        """Completes the status, data and arg of the RESULT."""
        if self.senders:
            self.fail(base.FAILED, b"the handler returned while it was still sending output")
        self.ended = True
        self._flush()
        if self.context._flags & base.FLAGS_UPLOAD == base.FLAGS_UPLOAD and self.context.http is not None:
            self.context.http.body = b""  # The context is in a reference cycle, which may outlive the next upload.
        self.wake()
        if status == base.OK and self.joined is not None and self.failure is None:
            self._join(data, arg)
            kinds = self.kinds
            arg = base.KIND_HTTP if base.KIND_HTTP in kinds else base.KIND_BYTES if base.KIND_BYTES in kinds else base.KIND_TEXT
            data = self.joined
            if self.large is not None:
                return self.large.end(arg)
        if status != base.OK:
            return status, data, arg
        if self.failure:
            return *self.failure, base.ARG_FINAL if self.failure[0] == base.LIMIT else 0
        return status, data, self.offset << base.KIND_BITS | arg

    def end_with(self, data: bytes, kind: int) -> tuple[int, bytes, int]:
        """As `end`, for a result that does not fit the RESULT. It blocks."""
        try:
            self.send(data, kind)
        except Closed:
            pass  # `end` returns the failure.
        return self.end(base.OK, b"", base.KIND_NONE)

    def fills_a_part(self, data: bytes) -> bool:
        """Whether joining the data sends a part of a spawn's output, which blocks."""
        if self.joined is None or not self.context._flags & base.FLAG_OUTPUT_IN_PARTS:
            return False
        return len(self.joined if self.large is None else self.large.writer.held) + len(data) > base.FRAME_BYTES_MAX

    def _is_canceled(self) -> bool:
        """The frames that were read ahead count too: their thread may be the one that waits here."""
        ident, ahead = self.context._ident, self.runner.ahead
        return self.context.canceled or bool(ahead) and any(f and f[0] == base.CANCEL and f[2] == ident for f in list(ahead))

    def _refusal(self) -> Closed:
        if self.context.remaining_ms == 0:
            return self.fail(base.TIMEOUT, b"deadline exceeded")
        return self.fail(base.CANCELED, b"the invocation was canceled or has finished")

    def _join(self, data: bytes, kind: int) -> None:
        is_over = len(self.joined) + len(data) > base.FRAME_BYTES_MAX
        if is_over and self.large is None and self.context._flags & base.FLAG_OUTPUT_IN_PARTS:
            self.large = lazy.large.Output(self.context)
            self.large.write(self.joined)
            self.joined.clear()
        if self.large is not None:
            self.large.write(data)
            if self.large.failure:
                self.fail(*self.large.failure)
        elif is_over:
            text = f"the joined items are over the limit of {base.FRAME_BYTES_MAX} bytes; only a spawn or a call that streams can take more"
            self.fail(base.LIMIT, text.encode())
        else:
            self.joined += data
            self.kinds.add(kind)

    async def _wait(self, how: str, is_ready: Callable[[], object]) -> bool:
        """False: the stream has closed, or what it waits for cannot arrive."""
        waiter = getattr(lazy.asks, how)()
        self.waiters.add(waiter)
        try:
            while not self.is_closed():
                if is_ready():
                    return True
                if None in self.runner.ahead:
                    break
                deadline = self.context.deadline
                await waiter.pause(PAUSE_S if deadline is None else max(0.0, min(PAUSE_S, deadline - time.monotonic())))
            return False
        finally:
            self.waiters.discard(waiter)
            waiter.close()

    async def _add(self, how: str, data: bytes, kind: int) -> None:
        if self.fills_a_part(data):
            await lazy.large.waiting(getattr(lazy.asks, how), self._join, data, kind)
        else:
            self._join(data, kind)
        if self.failure is not None:
            raise self._refusal()

    def _merge(self, data: bytes, kind: int) -> bool:
        """Appends the data to the held item, if that is possible."""
        with self.holding:
            if not self.held or kind != base.KIND_HTTP or self.senders or len(self.held) + len(data) > HELD_BYTES_MAX:
                return False
            self.held += data
            self.offset += len(data)
            self.sent_at = time.monotonic()
            return True

    def _flush(self) -> None:
        with self.holding:
            if self.held:
                self.runner.channel.send(base.ITEM, self.context._ident, self.offset - len(self.held) - OVERHEAD_BYTES, base.KIND_HTTP, bytes(self.held))
                self.held.clear()

    def _on_timer(self) -> None:
        self.has_timer = False
        self._flush()

    def _start_timer(self) -> None:
        """A thread sends the held item, since the handler may block the event loop."""
        self.has_timer = True
        try:
            threading.Timer(HOLD_S, self._on_timer).start()
        except RuntimeError:  # No thread can start.
            self._on_timer()

    def _put(self, data: memoryview, status: int, is_small: bool) -> None:
        """Sends an item, or holds it in a burst."""
        self._flush()
        self.burst = self.burst + 1 if time.monotonic() - self.sent_at < BURST_GAP_S else 0
        if self.burst < BURST_ITEMS or status != base.KIND_HTTP or not is_small:
            self.runner.channel.send(base.ITEM, self.context._ident, self.offset, status, data)
            self.offset += len(data) + OVERHEAD_BYTES
        else:
            with self.holding:
                self.held += data
                self.offset += len(data) + OVERHEAD_BYTES
            if not self.has_timer:
                self._start_timer()
        self.sent_at = time.monotonic()

    async def _send(self, how: str, data: bytes, kind: int) -> None:
        if self.is_closed():
            raise self._refusal()
        turn, view, at = object(), memoryview(data), 0
        self.has_output, self.output_bytes = True, self.output_bytes + len(view)
        if self.may_overflow and self.output_bytes > base.LARGE_BYTES_MAX:
            raise self.fail(base.LIMIT, f"the output is over the limit of {base.LARGE_BYTES_MAX} bytes (1 GiB)".encode())

        def may_send() -> bool:
            return self.senders[0] is turn and self.offset < self.until

        self.senders.append(turn)
        try:
            while True:
                if not may_send() and not await self._wait(how, may_send):
                    raise self._refusal()
                if self.may_overflow and self.joined is not None and len(self.joined) + len(view) > base.FRAME_BYTES_MAX:
                    view, self.joined = memoryview(self.joined + view) if self.joined else view, None
                if self.joined is not None:
                    at = len(view)
                    await self._add(how, data, kind)
                    return
                piece = view[at : at + DATA_MAX]
                at += len(piece)
                self._put(piece, kind | (MORE if at < len(view) else 0), 0 < len(view) <= SMALL_BYTES_MAX)
                if at == len(view):
                    return
        except BaseException:
            if at > 0:
                self.fail(base.FAILED, b"the handler was interrupted in the middle of an item")
            raise
        finally:
            self.senders.remove(turn)
            if self.senders:
                self.wake()

    async def _receive(self, how: str) -> bytes:
        while True:
            try:
                data, offset = self.input.popleft()
            except IndexError:
                if not await self._wait(how, lambda: self.input or self.input_ended) or (self.input_ended and not self.input):
                    return b""
                continue
            if offset >= self.credited + WINDOW_BYTES // 4 and not (self.drains and self.input):
                self.credited = offset
                self.runner.channel.send(base.CREDIT, self.context._ident, offset + WINDOW_BYTES)
            if data:
                return data


def item_of(stream: Stream, value: Any) -> tuple[bytes, int]:
    """The data and kind of what a handler has yielded."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value), base.KIND_BYTES
    if isinstance(value, str):
        return value.encode("utf-8"), base.KIND_TEXT
    status, data = base.encode(value)
    if status != base.OK:
        raise stream.fail(status, data.replace(b"the result", b"a yielded value", 1))
    return data + b"\n", base.KIND_JSON


def drain(context: Context, generator: Generator[Any, Any, Any]) -> base.Output:
    """Sends what the generator yields, and closes it however that ends, so that its `finally` runs."""
    stream = of(context)
    try:
        for value in generator:
            stream.send(*item_of(stream, value))
    except Closed:
        if stream.failure is None:
            raise
    finally:
        generator.close()
    return base.Output(b"", base.KIND_NONE)


async def adrain(context: Context, generator: Generator[Any, Any, Any] | AsyncGenerator[Any, Any]) -> base.Output:
    """The same on an event loop."""
    import asyncio

    stream = of(context)

    async def send(value: Any) -> None:
        await stream.asend(*item_of(stream, value))
        await asyncio.sleep(0)  # A generator that never awaits would keep the loop from other invocations, and from a CANCEL.

    try:
        if isinstance(generator, Generator):
            for value in generator:
                await send(value)
        else:
            async for value in generator:
                await send(value)
    except Closed:
        if stream.failure is None:
            raise
    finally:
        if isinstance(generator, Generator):
            generator.close()
        else:
            await generator.aclose()
    return base.Output(b"", base.KIND_NONE)
