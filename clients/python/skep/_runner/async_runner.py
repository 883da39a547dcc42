"""Handlers that are `async def`."""

from __future__ import annotations

import asyncio
import os
import socket
import threading
import time

from . import base, lazy, loop as loops
from .current import invocation as current
from .runner import Runner

if base.TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .base import Name, Outcome
    from .channel import Channel
    from .handler import Context, Handler

FRAMES_PER_TURN = 1024  # of the event loop


class AsyncRunner(Runner):
    """Runs `async def` handlers on one event loop, on the main thread."""

    def __init__(self, channel: Channel, handler: Handler, concurrency: int) -> None:
        super().__init__(channel, handler, concurrency)
        self.tasks: dict[int, asyncio.Task[None]] = {}
        self.senders: dict[Context, threading.Thread] = {}  # Each thread sends an output, and then answers.
        self.stopped: Any = None  # These two are set once the loop runs.
        self.loop: Any = None
        self.reading = threading.Lock()
        self.is_parked = os.environ.get("SKEP_SNAPSHOT") == "memory"  # and no frame has been read yet

    def on_invoke(self, ident: int, name: Name | None, left_ms: int, data: bytes, attempt: int) -> None:
        context = self.begin(ident, name, left_ms, attempt)
        if context is None or self.refuse(ident, context):
            return
        if len(self.running) > self.concurrency:
            del self.running[ident]
            self.result(ident, base.LIMIT, b"more concurrent invocations than the runner offered")
            return
        task = asyncio.get_running_loop().create_task(self.run_async(ident, context, data))
        self.tasks[ident] = task
        task.add_done_callback(lambda _: self.on_done(ident, context, task))  # type: ignore[arg-type]

    def on_done(self, ident: int, context: Context, task: asyncio.Task[None]) -> None:
        if self.tasks.get(ident) is task:
            del self.tasks[ident]
        if context not in self.senders and self.running.get(ident) is context:  # canceled before its first step
            self.end(ident, base.CANCELED, b"canceled before it began")

    def answer_after(self, ident: int, context: Context, transfer: Callable[..., Outcome], *args: Any) -> None:
        def send() -> None:
            try:
                outcome = transfer(*args)
            except BaseException as error:
                lazy.failure.print_error(error)
                outcome = base.FAILED, lazy.failure.describe(self.handler, error), 0
            self.answer(ident, context, *outcome)
            del self.senders[context]

        thread = self.senders[context] = threading.Thread(target=send, name="transfer")
        lazy.large.start(thread)

    async def input_of(self, context: Context, data: bytes) -> Any:
        return await lazy.large.ainput_of(self.handler, context, data)

    async def run_async(self, ident: int, context: Context, data: bytes) -> None:
        current.set((ident, context))
        try:
            left = None if context.deadline is None else context.deadline - time.monotonic()
            async with (getattr(asyncio, "timeout", None) or lazy.timeout.Timeout)(left) as limit:
                context._limit = limit
                if context._flags & base.FLAGS_UPLOAD == base.FLAG_INPUT_IN_PARTS or self.handler.wants_file:
                    data = await self.input_of(context, data)
                value = self.handler.call(data, context)
                while base.is_awaitable(value):  # A decorator may answer without the coroutine, or return it.
                    value = await value
                if type(value) in base.GENERATORS:
                    value = await lazy.stream.adrain(context, value)
        except BaseException as error:
            if os.getpid() != self.pid:
                lazy.children.leave_child(error)
            if context.canceled and isinstance(error, asyncio.CancelledError):
                self.end(ident, base.CANCELED, b"canceled")
            elif isinstance(error, TimeoutError) and limit.expired():
                self.end(ident, base.TIMEOUT, b"deadline exceeded")
            else:
                self.finish(ident, context, error=error, data=data)
        else:
            self.finish(ident, context, value, data=data)

    def end(self, ident: int, status: int, text: bytes) -> None:
        context = self.running.pop(ident, None)
        if context is not None:
            context._failed = True
            if context._stream is not None:
                context._stream.end(status, text, 0)
        self.result(ident, status, text)

    def on_cancel(self, ident: int) -> None:
        super().on_cancel(ident)
        task = self.tasks.get(ident)
        if task is not None:
            task.cancel()

    def on_readable(self) -> None:
        for _ in range(FRAMES_PER_TURN):
            try:
                with self.reading:
                    frame = self.ahead.pop(0) if self.ahead else self.channel.receive(socket.MSG_DONTWAIT)
            except BlockingIOError:
                return
            if frame is None or not self.dispatch(frame):
                self.loop.remove_reader(self.channel.sock)
                self.stop_reading()
                self.stopped.set()
                return

    def read_ahead(self) -> None:
        """For a blocking wait for another function, during which the loop may stand still."""
        with self.reading:
            try:
                self.ahead.append(self.channel.receive(socket.MSG_DONTWAIT))
            except BlockingIOError:
                return
        self.loop.call_soon_threadsafe(self.on_readable)

    async def main(self) -> None:
        self.stopped, self.loop, self.loop_thread = asyncio.Event(), asyncio.get_running_loop(), threading.get_ident()
        if self.is_parked:
            lazy.snapshot.wait_under_gvisor(self.channel)
        if self.ahead:
            self.loop.call_soon(self.on_readable)
        asyncio.get_running_loop().add_reader(self.channel.sock, self.on_readable)
        await self.stopped.wait()
        while self.tasks:
            await asyncio.wait(list(self.tasks.values()))
            await asyncio.sleep(0)  # let on_done run
        for thread in list(self.senders.values()):
            thread.join()

    def serve(self) -> None:
        loop = loops.adopt()
        if self.is_parked and asyncio.all_tasks(loop):
            with loops.entered(loop):
                lazy.snapshot.wait_until_restored(self)
        loops.complete(loop, self.main(), set())
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.run_until_complete(loop.shutdown_default_executor())
