"""Runs the invocations of a plain handler, and answers them."""

from __future__ import annotations

import _socket
import os
import signal
import threading

from . import lazy
from .base import (
    ARG_FINAL, ARRAYS_MAGIC, ASYNC_GENERATOR, BINARY, CANCEL, CANCELED, FAILED, FINISHED, FLAGS_OVERFLOW, FLAGS_UPLOAD, FLAG_INPUT_IN_PARTS,
    FLAG_OUTPUT_IN_PARTS, FRAME_BYTES_MAX, GENERATOR, GENERATORS, INVOKE, KIND_BITS, KIND_BYTES, KIND_JSON, LARGE_BYTES_MAX, LIMIT, OK, Output, RESTORED,
    RESULT, SPAWN_ADVICE, STOP, TIMEOUT, WARM, cut, encode, flush, is_awaitable, is_readable, leave, log, reap,
)
from .handler import Context

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .base import Frame, Name, Outcome
    from .channel import Channel
    from .handler import Handler
    from .threads import Pool


class Runner:
    def __init__(self, channel: Channel, handler: Handler, concurrency: int) -> None:
        self.channel = channel
        self.handler = handler
        self.concurrency = concurrency
        self.running: dict[int, Context] = {}  # by id
        self.lock = threading.Lock()
        self.pool: Pool | None = None
        self.pid = os.getpid()
        self.stopped_by_agent = False
        self.handling = False  # the main thread is in the handler, and reads no frames
        self.ahead: list[Frame | None] = []  # frames that were read meanwhile

    def result(self, ident: int, status: int, data: bytes = b"", arg: int = 0) -> None:
        flush()
        self.channel.send(RESULT, ident, arg, status, data)
        reap(not self.running)

    def finish(self, ident: int, context: Context, value: Any = None, error: BaseException | None = None, data: bytes = b"") -> None:
        """Answers: a result on success, the error's text otherwise. data: the input."""
        if os.getpid() != self.pid:
            lazy.children.leave_child(error)
        stream, large = context._stream, None  # large: a file, or more bytes than a frame takes
        if error is None:
            if type(value) is Output:
                arg, value = value.kind, value.data
            elif type(data) is bytes and data.startswith(ARRAYS_MAGIC):
                return self.finish(ident, context, *lazy.arrays.result_of(data, value))
            else:
                arg = KIND_BYTES if isinstance(value, BINARY) else KIND_JSON
            may_be_large = context._flags & (FLAG_OUTPUT_IN_PARTS | FLAGS_OVERFLOW)
            status, text = encode(value, LARGE_BYTES_MAX if may_be_large else FRAME_BYTES_MAX)
            if status == LIMIT:
                text, arg = text + (b"" if may_be_large else SPAWN_ADVICE.encode()), ARG_FINAL
            elif status != OK:
                large, arg = value if (stream is None or not stream.has_output) and is_readable(value) else None, 0
            elif context._flags & FLAGS_OVERFLOW and len(text) + len(stream and stream.joined or b"") > FRAME_BYTES_MAX:
                return self.answer_after(ident, context, lazy.stream.of(context).end_with, text, arg)
            elif len(text) > FRAME_BYTES_MAX and stream is None:
                large = text
        else:
            lazy.failure.print_error(error)
            try:
                status, text = FAILED, lazy.failure.describe(self.handler, error, lazy.inputs.blame(self.handler, data))
            except Exception as second:
                status, text = FAILED, cut(f"{type(error).__name__} (no text: {second!r})")
            output = lazy.failure.output_of(error)
            text, arg = text + output, len(output) << KIND_BITS | lazy.failure.final_arg(error)
        if large is not None:
            self.answer_after(ident, context, lazy.large.result_of, context, large, arg)
        elif stream is None:
            self.answer(ident, context, status, text, arg)
        elif status == OK and (stream.large is not None or stream.fills_a_part(text)):
            self.answer_after(ident, context, stream.end, status, text, arg)
        else:
            self.answer(ident, context, *stream.end(status, text, arg))

    def answer_after(self, ident: int, context: Context, transfer: Callable[..., Outcome], *args: Any) -> None:
        """transfer(*args) blocks while it sends the output's parts, and returns the status, data and arg of the RESULT."""
        self.answer(ident, context, *transfer(*args))

    def answer(self, ident: int, context: Context, status: int, text: bytes, arg: int) -> None:
        if status != OK:
            context._failed = True
        with self.lock:
            if self.running.get(ident) is context:
                del self.running[ident]
        self.result(ident, status, text, arg)

    def look(self) -> None:
        """Reads what has arrived while the main thread is in the handler, for the sake of a CANCEL."""
        if not self.lock.acquire(blocking=False):
            return
        try:
            known = len(self.ahead)
            while self.handling and None not in self.ahead and os.getpid() == self.pid:
                try:
                    self.ahead.append(self.channel.receive(_socket.MSG_DONTWAIT))
                except BlockingIOError:
                    break
            for frame in self.ahead:
                if frame is not None and frame[0] == CANCEL and frame[2] in self.running:
                    self.running[frame[2]]._canceled = True
            if len(self.ahead) > known:
                self.wake_streams()
        finally:
            self.lock.release()

    def on_sigterm(self, *_: object) -> None:
        """Takes no more; ends a handler that goes on though its invocation is over."""
        if os.getpid() != self.pid:
            lazy.children.end_by_default(signal.SIGTERM)
            return
        self.look()
        self.channel.interrupt()
        running = list(self.running.values())
        if running and all(context._canceled or context.remaining_ms == 0 for context in running):
            if not self.handling:
                leave(128 + signal.SIGTERM)  # Threads cannot be ended one by one.
            raise SystemExit("the invocation is over and the instance is stopping")

    def begin(self, ident: int, name: Name | None, left_ms: int, attempt: int = 0) -> Context | None:
        """The invocation's Context, or None when it is running already."""
        context = Context(name, left_ms, attempt, self.look if self.concurrency == 1 else None, ident)
        with self.lock:
            if ident in self.running:
                log(f"invocation {ident} is already running")
                return None
            self.running[ident] = context
        return context

    def refuse(self, ident: int, context: Context) -> bool:
        """Answers an invocation that need not begin; False when it must run."""
        if context._canceled:
            status, text = CANCELED, b"canceled before it began"
        elif context.remaining_ms == 0:
            status, text = TIMEOUT, b"the deadline passed before it began"
        else:
            return False
        with self.lock:
            self.running.pop(ident, None)
        self.result(ident, status, text)
        return True

    def run_sync(self, ident: int, context: Context, data: bytes) -> None:
        """Runs one invocation on the calling thread."""
        if self.refuse(ident, context):
            return
        try:
            if context._flags & FLAGS_UPLOAD == FLAG_INPUT_IN_PARTS or self.handler.wants_file:
                data = lazy.large.input_of(self.handler, context, data)
            value = self.handler.call(data, context)
            if type(value) not in FINISHED:
                value = self._complete(value, context)
        except BaseException as error:  # SystemExit ends an invocation, not the runner
            self.finish(ident, context, error=error, data=data)
        else:
            self.finish(ident, context, value, data=data)

    def _complete(self, value: Any, context: Context) -> Any:
        """Runs a coroutine or a generator that the handler has returned."""
        if is_awaitable(value) or type(value) is ASYNC_GENERATOR:
            return lazy.loop.run(self._await(value, context))
        return lazy.stream.drain(context, value) if type(value) is GENERATOR else value

    @staticmethod
    async def _await(value: Any, context: Context) -> Any:
        while is_awaitable(value):
            value = await value
        return await lazy.stream.adrain(context, value) if type(value) in GENERATORS else value

    def on_invoke(self, ident: int, name: Name | None, left_ms: int, data: bytes, attempt: int) -> None:
        context = self.begin(ident, name, left_ms, attempt)
        if context is None:
            return
        if self.concurrency == 1:
            self.handling = True
            self.run_sync(ident, context, data)
            with self.lock:  # Nobody reads the channel but this thread from here on.
                self.handling = False
            return
        if self.pool is None:
            self.pool = lazy.threads.Pool(self)
        if len(self.running) > self.concurrency:
            with self.lock:
                del self.running[ident]
            self.result(ident, LIMIT, b"more concurrent invocations than the runner offered")
            return
        self.pool.submit(ident, context, data)

    def on_cancel(self, ident: int) -> None:
        if self.channel.frames.drop(INVOKE, ident):
            self.result(ident, CANCELED, b"canceled before it began")
            return
        with self.lock:
            context = self.running.get(ident)
        if context is not None:
            context._canceled = True
            if context._stream is not None:
                context._stream.wake()

    def stop_reading(self) -> None:
        """Ends the waits of streams, since no credit and no input can arrive any more."""
        self.ahead.append(None)
        self.wake_streams()

    def wake_streams(self) -> None:
        for context in list(self.running.values()):
            if context._stream is not None:
                context._stream.wake()

    def dispatch(self, frame: Frame) -> bool:
        """Handles one frame; False when it says stop."""
        kind, status, ident, arg, data, name = frame
        if kind == INVOKE:
            self.on_invoke(ident, name, arg, data, status)
        elif kind == CANCEL:
            self.on_cancel(ident)
        elif kind == RESTORED:
            lazy.snapshot.on_restored(self, ident, arg, data, status)
        elif kind == WARM:
            lazy.snapshot.on_warm(self, ident)
        elif kind == STOP:
            self.stopped_by_agent = True
            return False
        else:
            log(f"frame of type {kind} ignored")
        return True

    def serve(self) -> None:
        while True:
            frame = self.ahead.pop(0) if self.ahead else self.channel.receive()
            if frame is None or not self.dispatch(frame):
                break
        self.stop_reading()
        if self.pool is not None:
            self.pool.executor.shutdown(wait=True)
