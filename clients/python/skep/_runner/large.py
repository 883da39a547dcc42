"""A large payload travels in parts, which the runner asks for or sends one by one (docs/reference/runner-protocol.md).

The waits block, so an event loop leaves them to a thread. They end at the invocation's cancel, timeout or end.
"""

from __future__ import annotations

import collections
import contextlib
import io
import os
import struct
import threading

from .._caller import errors
from .._caller.waiting import run
from . import asks, base, lazy

if base.TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .base import T
    from .handler import Context, Handler

PART_BYTES = base.FRAME_BYTES_MAX
SIZE = struct.Struct("<Q")
PUTS_MAX = 2  # in flight, of one payload

getting = threading.BoundedSemaphore(2)  # The agent queues only a few parts for one runner.


def answer_of(request: asks.Request) -> asks.Answer:
    return run(asks.answer_of(asks.Blocking, request))


def start(thread: threading.Thread) -> None:
    """Where a limit allows no further thread, the caller does the thread's work."""
    try:
        thread.start()
    except RuntimeError:
        thread.run()


async def waiting(how: asks.How, transfer: Callable[..., T], *args: Any) -> T:
    """Returns transfer(*args). how: asks.Blocking or asks.Looping."""
    if how is asks.Blocking:
        return transfer(*args)
    import asyncio
    from concurrent.futures import Future

    def work() -> None:
        try:
            future.set_result(transfer(*args))
        except BaseException as error:
            future.set_exception(error)

    future: Future[T] = Future()
    future.set_running_or_notify_cancel()
    start(threading.Thread(target=work, name="transfer"))
    return await asyncio.wrap_future(future)


class Parts(io.RawIOBase):
    """A large payload as a file. It holds one part, and fetches the next part ahead if no other invocation runs."""

    def __init__(self, parent: asks.Asker, size: int, invocation: str | None = None) -> None:
        self.parent, self.size, self.invocation = parent, size, invocation
        self.at, self.number, self.data = 0, 0, memoryview(b"")
        self.ahead: asks.Request | None = None  # the request for the part behind `number`

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        at = offset + (0, self.at, self.size)[whence]
        if at < 0:
            raise OSError(22, "negative seek position")
        self.at = at
        return at

    def request(self, number: int) -> asks.Request:
        return asks.Request(self.parent, asks.PART_GET, timeout_ms=number, invocation=self.invocation)

    def drop_ahead(self) -> None:
        """Also runs in a finalizer, whose thread may hold the channel's lock."""
        if self.ahead is not None:
            asks.abandoned.append(self.ahead)
        self.ahead = None

    def load(self, number: int) -> None:
        in_order = number == self.number + 1
        if not in_order:
            self.drop_ahead()
        request, self.ahead, self.number, self.data = self.ahead, None, -1, memoryview(b"")
        with getting:
            data = answer_of(request or self.request(number)).data
        if len(data) != min(PART_BYTES, self.size - (number - 1) * PART_BYTES):
            raise errors.Error(f"part {number} of the payload has the wrong size")
        self.number, self.data = number, memoryview(data)
        if in_order and number * PART_BYTES < self.size and getattr(base.state.runner, "concurrency", 1) == 1:
            self.ahead = self.request(number + 1)

    def readinto(self, buffer: Any) -> int:
        if self.at >= self.size:
            return 0
        index, offset = divmod(self.at, PART_BYTES)
        if index + 1 != self.number:
            self.load(index + 1)
        piece = self.data[offset : offset + len(buffer)]
        buffer[: len(piece)] = piece
        self.at += len(piece)
        return len(piece)

    def readall(self) -> bytes:
        """BufferedReader.read(size) fills the bytes object in place, so the payload is in memory only once."""
        reader = io.BufferedReader(self)
        try:
            return reader.read(max(0, self.size - self.at))
        finally:
            reader.detach()

    def close(self) -> None:
        self.drop_ahead()
        self.data = memoryview(b"")
        super().close()


def input_of(handler: Handler, context: Context, data: bytes) -> Any:
    """What the handler decodes, given the data of an INVOKE: bytes, or a file if the handler wants a file. A call's large input follows as items."""
    if not context._flags & base.FLAG_INPUT_IN_PARTS:
        return lazy.files.reader_of(data)
    parts = Parts(asks.parent_for(context), *SIZE.unpack(data)) if data else lazy.web_upload.Upload(context)
    if handler.wants_file:
        return io.BufferedReader(parts, 64 << 10)
    return b"" if handler.payload_as is None else parts.readall()


async def ainput_of(handler: Handler, context: Context, data: bytes) -> Any:
    if not data and not handler.wants_file and handler.payload_as is not None:
        return await lazy.web_upload.Upload(context).whole(blocking=False)
    return await waiting(asks.Blocking if handler.wants_file else asks.Looping, input_of, handler, context, data)


class Writer:
    """Sends a payload as its parts fill. Without a function, the payload is the output of the parent."""

    def __init__(self, parent: asks.Asker, function: str = "", upload: str = "", fails_fast: bool = False) -> None:
        self.parent, self.function, self.upload = parent, function, upload
        self.fails_fast = fails_fast
        self.size = self.parts = 0
        self.held = bytearray()
        self.open: collections.deque[asks.Request] = collections.deque()

    def write(self, data: bytes) -> None:
        view = memoryview(data).cast("B")
        if self.size + len(view) > base.LARGE_BYTES_MAX:
            raise errors.Invalid(f"the {'payload' if self.function else 'output'} is over the limit of {base.LARGE_BYTES_MAX} bytes (1 GiB)")
        self.size += len(view)
        while view:
            if len(self.held) == PART_BYTES:
                self.put()
            room = PART_BYTES - len(self.held)
            self.held += view[:room]
            view = view[room:]

    def put(self) -> None:
        if len(self.open) == PUTS_MAX:
            answer_of(self.open.popleft())
        self.parts += 1
        self.open.append(asks.Request(self.parent, asks.PART_PUT, function=self.function, text=self.upload, timeout_ms=self.parts, payload=self.held,
                                      fails_fast=self.fails_fast))
        self.held = bytearray()

    def end(self) -> bytearray | None:
        """Returns a payload that fits one frame. Otherwise it returns None, once all parts are stored."""
        if self.parts == 0:
            return self.held
        self.put()
        while self.open:
            answer_of(self.open.popleft())
        return None

    def __del__(self) -> None:
        asks.abandoned.extend(self.open)


def upload(parent: asks.Asker, function: str, data: bytes, fails_fast: bool) -> bytes:
    """Stores the large input of a child. Returns what its SPAWN has in place of the payload."""
    writer = Writer(parent, function, os.urandom(16).hex(), fails_fast)
    writer.write(data)
    writer.end()
    return SIZE.pack(len(data)) + writer.upload.encode()


class Output:
    """An invocation's output, of any size that its caller takes. A failure is kept for `end`."""

    def __init__(self, context: Context) -> None:
        self.writer = Writer(asks.parent_for(context))
        self.is_spawned = bool(context._flags & base.FLAG_OUTPUT_IN_PARTS)
        self.failure: tuple[int, bytes] | None = None  # (status, text)

    def attempt(self, step: Callable[..., T], *args: Any) -> T | None:
        try:
            return None if self.failure else step(*args)
        except errors.Error as error:
            status = {errors.Invalid: base.LIMIT, errors.Canceled: base.CANCELED, errors.Timeout: base.TIMEOUT}.get(type(error), base.FAILED)
            text = str(error)
            self.failure = status, base.cut(text if text.startswith("the output ") else f"the output cannot be stored: {text}")
            return None

    def write(self, data: bytes) -> None:
        if not self.is_spawned and self.writer.size + len(data) > PART_BYTES:
            self.failure = base.LIMIT, f"the output is over the limit of {PART_BYTES} bytes{base.SPAWN_ADVICE}".encode()
        self.attempt(self.writer.write, data)

    def end(self, kind: int) -> tuple[int, bytes, int]:
        """The status, data and arg of the RESULT."""
        data = self.attempt(self.writer.end)
        if self.failure:
            return *self.failure, base.ARG_FINAL if self.failure[0] == base.LIMIT else 0
        return (base.OK, data, kind) if data is not None else (base.OK, b"", self.writer.size << 8 | base.KIND_IN_PARTS)


class Overflow:
    """The same for a call that takes a large output as items."""

    def __init__(self, context: Context) -> None:
        self.stream, self.held = lazy.stream.of(context), bytearray()

    @property
    def failure(self) -> tuple[int, bytes] | None:
        return self.stream.failure

    def write(self, data: bytes) -> None:
        self.held += data
        if self.stream.has_output or len(self.held) > PART_BYTES:
            data, self.held = self.held, bytearray()
            with contextlib.suppress(lazy.stream.Closed):
                self.stream.send(data, base.KIND_BYTES)

    def end(self, kind: int) -> tuple[int, bytes, int]:
        return self.stream.end(base.OK, self.held, kind)


def copy(file: Any, to: Output | Overflow) -> None:
    for data in lazy.files.pieces_of(file, 1 << 20):
        to.write(data.encode() if isinstance(data, str) else data)
        if to.failure:
            return


def result_of(context: Context, value: Any, kind: int) -> tuple[int, bytes, int]:
    """The status, data and arg of the RESULT for large bytes, or for a file, which is closed."""
    output: Output | Overflow = Overflow(context) if context._flags & base.FLAGS_OVERFLOW else Output(context)
    if isinstance(value, base.BINARY):
        output.write(value)
        return output.end(kind)
    try:
        try:
            copy(value, output)
        finally:
            getattr(value, "close", bool)()
    except Exception as error:
        advice = "; return the file open, outside `with`" if "closed file" in str(error) else ""
        return base.FAILED, base.cut(f"the returned file cannot be read: {type(error).__name__}: {error}{advice}"), 0
    return output.end(base.KIND_BYTES)
