"""`batch`: the handler gets a list of inputs, and returns a list of results.

Each invocation is a task on the event loop, as for an async handler, so it is canceled and answered on its own. It joins the
queue and waits for its result. A batch starts when it is full or its oldest member has waited long enough, and while fewer than
concurrency / max batches run. With one batch at a time, a plain handler runs on the main thread and the loop on another thread.

The last member of a running batch is not answered before the batch has ended, even after a cancel or a timeout. So the agent
sees a handler that hangs, and replaces the instance.

An exception that several members share may quote any of their inputs, so none of them gets its text. They run again in halves,
until an input fails alone. If the function has no retries, no input may run twice, and they fail.

A crash or a timeout cannot be traced to an input either, so a later attempt runs alone. It must not pay for the attempt in front
of it: BEGUN tells the agent whom a crash concerns, and an attempt that waits too long is handed back.
"""

from __future__ import annotations

import asyncio
import collections
import contextvars
import math
import os
import queue
import re
import struct
import threading
from collections import abc
from concurrent.futures import Future

from . import base, lazy
from .async_runner import AsyncRunner

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context

LIST_OF = re.compile(r"(?:\w+\.)*(?:list|List|Sequence|Iterable)\[(.*)\]")
BEGUN, UNKNOWN = 14, 9  # a type of frame, and a status
PATIENCE = 0.25  # the part of its time for which a later attempt waits
SPENT = object()
SHARED_TEXT = (b"skep.BatchError: the batch of this input failed, and the input is not run twice. The error may quote other inputs, so only the "
               b"function's log has it. To fail one input, the handler returns an exception in the place of its result")


class Verdict(Exception):
    """The runner's own answer to a member. The arguments are the status, data and arg of the RESULT."""


class Member:
    def __init__(self, data: bytes, value: Any, context: Context, due: float) -> None:
        """due: when its batch starts without being full, or when a later attempt is handed back."""
        self.data, self.value, self.context, self.due = data, value, context, due
        self.outcome = asyncio.get_running_loop().create_future()  # (result, error, its traceback)
        self.batch: Batch | None = None

    def settle(self, result: object) -> None:
        if not self.outcome.done():
            self.outcome.set_result((None, result, result.__traceback__) if isinstance(result, BaseException) else (result, None, None))


class Batch:
    def __init__(self, members: list[Member]) -> None:
        self.members, self.waiting = members, len(members)
        self.task: asyncio.Task[None]


def is_durable(context: Context) -> bool:
    return bool(context._flags & base.FLAG_OUTPUT_IN_PARTS)


def misfit(error: Exception) -> Exception:
    """Marks an error about the shape of the results, which quotes no input."""
    vars(error)["skep_is_misfit"] = True
    return error


class Batcher:
    """Takes the place of a Handler's `call`."""

    def __init__(self, handler: Any, name: str, size: int, wait_ms: int, concurrency: int) -> None:
        self.handler, self.name, self.size, self.wait = handler, name, size, wait_ms / 1000
        self.is_async, self.named = handler.is_async, hasattr(handler, "keywords_of")
        self.has_retries = os.environ.get("SKEP_RETRIES", "0") != "0"
        self.slots = max(concurrency // size, 1)
        self.queue: list[Member] = []  # first attempts
        self.retries: list[Member] = []  # later attempts
        self.halves: collections.deque[list[Member]] = collections.deque()  # from failed batches
        self.running: set[Batch] = set()
        self.retry_was_last = False
        self.timer: asyncio.TimerHandle | None = None
        self.executor: Any = None
        self.new_executor: Any = None  # set by the Runner of a plain handler
        self.pid = os.getpid()

    def value_of(self, data: bytes, context: Context) -> Any:
        if self.handler.wants_file:
            return lazy.large.input_of(self.handler, context, data)
        return self.handler.keywords_of(data) if self.named else self.handler.decode(data)

    async def join(self, data: bytes, context: Context) -> Any:
        is_retry, wait = is_durable(context) and (context.attempt or 1) > 1, self.wait
        if is_retry:
            wait = math.inf if context.deadline is None or context._flags & base.FLAG_INPUT_IN_PARTS else PATIENCE * (context.remaining_ms or 0) / 1000
        member = Member(data, self.value_of(data, context), context, asyncio.get_running_loop().time() + wait)
        (self.retries if is_retry else self.queue).append(member)
        if self.wait == 0 and len(self.queue) == 1 and not is_retry:  # The invocations that arrived together with this one join first.
            asyncio.get_running_loop().call_soon(self.advance)
        elif is_retry or len(self.queue) == 1 or len(self.queue) >= self.size:
            self.advance()
        try:
            result, error, traceback = await member.outcome
        except asyncio.CancelledError:
            context._canceled = True
            await self.leave(member)
            raise
        if error is not None:
            raise error.with_traceback(traceback)
        return result

    async def leave(self, member: Member) -> None:
        batch = member.batch
        if batch is None:
            for line in (self.queue, self.retries):
                if member in line:
                    line.remove(member)
            self.advance()
            return
        batch.waiting -= 1
        if batch.waiting == 0 and self.is_async:
            batch.task.cancel()
        while batch.waiting == 0 and not batch.task.done():
            try:
                await asyncio.wait([batch.task])
            except asyncio.CancelledError:
                pass  # The timeout has followed the cancel.

    def take_due(self, now: float) -> list[Any] | None:
        """The members of the next batch. Later attempts take turns with first attempts, so that neither starve."""
        if self.halves:
            return self.halves.popleft()
        is_due = len(self.queue) >= self.size or (self.queue and now >= self.queue[0].due)
        if self.retries and not (is_due and self.retry_was_last):
            self.retry_was_last = True
            return [self.retries.pop(0)]
        if not is_due:
            return None
        members, self.queue, self.retry_was_last = self.queue[: self.size], self.queue[self.size :], False
        return members

    def advance(self) -> None:
        """Starts the batches that are due, and sets the timer for what is due next."""
        loop = asyncio.get_running_loop()
        if self.timer is not None:
            self.timer.cancel()
        while len(self.running) < self.slots and (members := self.take_due(loop.time())) is not None:
            if members := [member for member in members if not member.outcome.done()]:
                self.start(Batch(members))
        dues = [member.due for member in (self.queue[:1] if len(self.running) < self.slots else self.retries)]
        if (due := min(dues, default=math.inf)) < math.inf:
            self.timer = loop.call_at(due, self.on_timer)

    def on_timer(self) -> None:
        if any(not batch.task.done() for batch in self.running):  # Only then does the agent take an attempt back.
            now = asyncio.get_running_loop().time()
            for member in [member for member in self.retries if now >= member.due]:
                self.retries.remove(member)
                member.settle(Verdict(UNKNOWN, b"it waited for another batch, and did not begin", 0))
        self.advance()

    def start(self, batch: Batch) -> None:
        def done(_: object) -> None:
            self.running.remove(batch)
            self.advance()

        for member in batch.members:
            member.batch = batch
        base.state.channel.send(BEGUN, data=b"".join(struct.pack("<Q", member.context._ident) for member in batch.members))
        self.running.add(batch)
        batch.task = asyncio.get_running_loop().create_task(self.run(batch.members))
        batch.task.add_done_callback(done)

    async def run(self, members: list[Member]) -> None:
        try:
            if self.is_async:
                results = await self.attempt(members)
            else:
                self.executor = self.executor or self.new_executor()
                results = await asyncio.get_running_loop().run_in_executor(self.executor, self.attempt_on_thread, members)
        except RuntimeError as failure:  # No thread can start.
            self.executor = None
            for member in members:
                member.settle(failure)
            return
        counts = collections.Counter(id(result) for result in results if isinstance(result, BaseException))
        sharing: dict[int, tuple[BaseException, list[Member]]] = {}  # by the exception's id
        for member, result in zip(members, results):
            if counts[id(result)] < 2:
                member.settle(result)
            elif not member.outcome.done():
                sharing.setdefault(id(result), (result, []))[1].append(member)
        for error, sharers in sharing.values():
            self.separate(error, sharers)

    def separate(self, error: BaseException, members: list[Member]) -> None:
        """Queues the members of a shared exception again, or fails them without its text."""
        again = []
        for member in members:
            if self.has_retries:
                member.batch = None
                again.append(member)
            elif "skep_is_misfit" in vars(error):
                member.settle(error)
            else:  # Nothing is retried, so the flag only tells the leader that the instance is not at fault.
                member.settle(Verdict(base.FAILED, SHARED_TEXT, lazy.failure.final_arg(error)))
        lazy.failure.print_error(error)
        base.log(f"{len(members)} inputs of a batch share this error; {len(again)} of them run again in smaller batches")
        middle = len(again) // 2
        self.halves.extendleft((again[middle:], again[:middle]))

    def take_value(self, member: Member) -> Any:
        """The handler may change or close what it gets, so each run decodes the input again."""
        value, member.value = member.value, SPENT
        return self.value_of(member.data, member.context) if value is SPENT else value

    def apply(self, members: list[Member]) -> Any:
        handler, values, contexts = self.handler, [self.take_value(member) for member in members], [member.context for member in members]
        if self.named:
            return handler.apply({key: [value.get(key, default) for value in values] for key, default in handler.defaults.items()}, contexts)
        return handler.apply(values, contexts)

    async def attempt(self, members: list[Member]) -> list[Any]:
        """A result or an exception for each member."""
        try:
            return self.outcome(await resolve(self.apply(members)), len(members))
        except BaseException as error:
            return self.failure(error, len(members))

    def attempt_on_thread(self, members: list[Member]) -> list[Any]:
        try:
            value = self.apply(members)
            return self.outcome(lazy.loop.run(resolve(value)) if base.is_awaitable(value) else value, len(members))
        except BaseException as error:
            return self.failure(error, len(members))

    def failure(self, error: BaseException, count: int) -> list[Any]:
        if os.getpid() != self.pid:
            lazy.children.leave_child(error)
        return [error] * count

    def outcome(self, value: Any, count: int) -> list[Any]:
        if os.getpid() != self.pid:
            lazy.children.leave_child(None)
        kind = type(value)
        if not hasattr(kind, "__len__") or hasattr(kind, "keys") or issubclass(kind, (str, bytes, bytearray, memoryview, abc.Set)):
            raise misfit(TypeError(f"{self.name} returned {kind.__name__}; with batch, return a list with one result for each input"))
        results = list(value)
        if len(results) != count:
            raise misfit(ValueError(f"{self.name} returned a list of {len(results)} for a batch of {count}; return one result for each input"))
        return results


class MainThread:
    """An executor whose only thread is the one that calls `work`."""

    def __init__(self) -> None:
        self.jobs: queue.SimpleQueue[abc.Callable[[], None] | None] = queue.SimpleQueue()

    def submit(self, function: abc.Callable[..., Any], *args: Any) -> Future[Any]:
        future: Future[Any] = Future()
        future.set_running_or_notify_cancel()
        self.jobs.put(lambda: future.set_result(function(*args)))
        return future

    def work(self) -> None:
        while (job := self.jobs.get()) is not None:
            job()
            del job  # It holds the inputs and the results.

    def stop(self) -> None:
        self.jobs.put(None)


class BatchRunner(AsyncRunner):
    handler: Any  # with the attributes that `install` adds

    async def input_of(self, context: Context, data: bytes) -> Any:
        """The Batcher opens a file for each run. A large input can exhaust the memory before its batch begins, so it counts as begun."""
        if context._flags & base.FLAG_INPUT_IN_PARTS:
            base.state.channel.send(BEGUN, data=struct.pack("<Q", context._ident))
            if not data:  # The input of a call arrives only once, but it may have to run again.
                context._flags &= ~base.FLAG_INPUT_IN_PARTS
                return await lazy.web_upload.Upload(context).whole(blocking=False)
        return data if self.handler.wants_file else await super().input_of(context, data)

    def finish(self, ident: int, context: Context, value: Any = None, error: BaseException | None = None, data: bytes = b"") -> None:
        if type(error) is Verdict:
            self.answer(ident, context, *error.args)
        else:
            super().finish(ident, context, value, error, data)

    def serve(self) -> None:
        batcher = self.handler.batcher
        if batcher.is_async:
            super().serve()
            return
        if self.is_parked:
            lazy.snapshot.wait_until_restored(self)
        if batcher.slots == 1:
            self.serve_beside(batcher)
            return
        settings = contextvars.copy_context()
        batcher.new_executor = lambda: settings.run(lazy.threads.executor_for, self.handler, batcher.slots, "batch")
        asyncio.run(self.main())

    def serve_beside(self, batcher: Batcher) -> None:
        """Leaves the main thread, and the set-up's event loop, to the handler."""
        main = MainThread()
        ended: Future[None] = Future()

        def run_loop() -> None:
            try:
                ended.set_result(asyncio.run(self.main()))
            except BaseException as error:
                ended.set_exception(error)
            main.stop()

        batcher.executor = main
        threading.Thread(target=contextvars.copy_context().run, args=[run_loop], name="batcher", daemon=True).start()
        main.work()
        ended.result()


async def resolve(value: Any) -> Any:
    while base.is_awaitable(value):
        value = await value
    return value


def install(handler: Any, name: str, setting: str) -> None:
    """setting: SKEP_BATCH, which is "MAX WAIT_MS"."""
    size, wait_ms = map(int, setting.split())
    batcher = Batcher(handler, name, size, wait_ms, int(os.environ.get("SKEP_CONCURRENCY", "1")))
    if not (handler.defaults if batcher.named else handler.payload_as is not None):
        raise TypeError(f"{name} has no parameter for its inputs; with batch, it gets them as a list")
    if batcher.named:
        handler.takes_any = False
    elif layers := [layer for layer in lazy.signature.layers_of(handler.function) if layer.open]:
        annotation = getattr(layers[-1].function, "__annotations__", {}).get(layers[-1].open[0])
        element = LIST_OF.fullmatch(str(annotation))
        handler.read_annotation(element[1] if element else None)
    handler.batcher, handler.runner_kind = batcher, BatchRunner
    handler.call, handler.is_async = batcher.join, True
