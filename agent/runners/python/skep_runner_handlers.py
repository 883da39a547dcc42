"""Parts of skep_runner.py (see read_parts there) for the manifest's other ways to call a handler."""

# ==== named
"""`arguments: named`: the input is a JSON object, and its keys are the handler's parameters."""

import inspect
import json
import re

Parameter = inspect.Parameter
KEY_CHARS_MAX = 60
JSON_KINDS = {list: "an array", str: "a string", bool: "a boolean", bytes: "not JSON"}


class ArgumentError(base.Final, TypeError):
    """The input does not fit the handler's parameters, so no retry can succeed."""

    __module__ = "skep"


def parameters_of(function: object) -> list:
    """The outermost signature counts, unless it passes keywords on to a function that it wraps."""
    own = inspect.signature(function, follow_wrapped=False).parameters.values()
    if any(p.kind is Parameter.VAR_KEYWORD for p in own):
        return list(inspect.signature(function).parameters.values())
    return list(own)


def is_context(parameter: Parameter) -> bool:
    """`context: str` and `context: QAContext` are ordinary parameters, as in question answering."""
    annotation = parameter.annotation
    return parameter.name == "context" and (annotation in (Parameter.empty, object, "object") or bool(re.search(r"\bContext\b", str(annotation))))


class NamedHandler(base.Handler):
    def read_signature(self, name: str) -> None:
        signature = base.part("signature")
        parameters = parameters_of(self.function)
        for p in parameters:
            if p.kind is Parameter.POSITIONAL_ONLY and p.default is Parameter.empty:
                raise TypeError(f"the parameter {p.name} of {name} is positional-only, but the manifest has arguments: named")
        by_name = [p for p in parameters if p.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)]
        self.name = name
        self.defaults = {p.name: p.default for p in by_name if not is_context(p)}
        self.takes_any = any(p.kind is Parameter.VAR_KEYWORD for p in parameters)
        self.payload_as, self.context_as = base.BY_POSITION, "context" if any(map(is_context, by_name)) else None
        self.is_async, self.wants_bytes = signature.is_async(signature.layers_of(self.function)), False

    def keywords_of(self, data: bytes) -> dict:
        given = self.decode(data)
        given = {} if given is None else given
        takes = f"{self.name} takes a JSON object with {', '.join(self.defaults) or ('any keys' if self.takes_any else 'no keys')}"
        if not isinstance(given, dict):
            raise ArgumentError(f"the input is {JSON_KINDS.get(type(given), 'a number')}; {takes}")
        if self.context_as in given:
            raise ArgumentError(f'the parameter context of {self.name} gets the invocation\'s context; to get the input\'s "context", '
                                "annotate the parameter with a type that is not named Context")
        for key in given:
            if key not in self.defaults and not self.takes_any:
                raise ArgumentError(f"the input has the unknown key {json.dumps(key[:KEY_CHARS_MAX])}; {takes}")
        if missing := [key for key, default in self.defaults.items() if default is Parameter.empty and key not in given]:
            raise ArgumentError(f"the input lacks {', '.join(missing)}; {takes}")
        return given

    def apply(self, keywords: dict, context: object) -> object:
        return self.function(**keywords, context=context) if self.context_as else self.function(**keywords)

    def call(self, data: bytes, context: object) -> object:
        return self.apply(self.keywords_of(data), context)


# ==== batch
"""`batch`: the handler gets a list of inputs, and returns a list of results.

Each invocation is a task on the event loop, as for an async handler, so it is canceled and answered on its own. It joins the
queue and waits for its result. A batch starts when it is full or its oldest member has waited long enough, and while fewer than
concurrency / max batches run. A plain handler runs on a thread.

The last member of a running batch is not answered before the batch has ended, even after a cancel or a timeout. So the agent
sees a handler that hangs, and replaces the instance.
"""

import asyncio
import os
import re
from collections import abc
from concurrent.futures import ThreadPoolExecutor

LIST_OF = re.compile(r"(?:\w+\.)*(?:list|List|Sequence|Iterable)\[(.*)\]")


class Member:
    def __init__(self, value: object, context: object, due: float) -> None:
        self.value, self.context, self.due = value, context, due
        self.outcome = asyncio.get_running_loop().create_future()  # (result, error, its traceback)
        self.batch = None


class Batch:
    def __init__(self, members: list) -> None:
        self.members, self.waiting = members, len(members)
        self.task = None


class Batcher:
    """Takes the place of a Handler's `call`."""

    def __init__(self, handler: object, name: str, size: int, wait_ms: int, concurrency: int) -> None:
        self.handler, self.name, self.size, self.wait = handler, name, size, wait_ms / 1000
        self.is_async, self.named = handler.is_async, hasattr(handler, "keywords_of")
        self.slots = max(concurrency // size, 1)
        self.queue, self.running = [], set()
        self.timer = self.threads = None
        self.pid = os.getpid()

    async def join(self, data: bytes, context: object) -> object:
        value = self.handler.keywords_of(data) if self.named else self.handler.decode(data)
        member = Member(value, context, asyncio.get_running_loop().time() + self.wait)
        self.queue.append(member)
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
            if member in self.queue:
                self.queue.remove(member)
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

    def advance(self) -> None:
        """Starts the batches that are due, and sets the timer for the next batch."""
        loop = asyncio.get_running_loop()
        if self.timer is not None:
            self.timer.cancel()
        while self.queue and len(self.running) < self.slots:
            if len(self.queue) < self.size and loop.time() < self.queue[0].due:
                self.timer = loop.call_at(self.queue[0].due, self.advance)
                return
            members = [member for member in self.queue[: self.size] if not member.outcome.cancelled()]
            del self.queue[: self.size]
            if members:
                self.start(Batch(members))

    def start(self, batch: Batch) -> None:
        def done(_: object) -> None:
            self.running.remove(batch)
            self.advance()

        for member in batch.members:
            member.batch = batch
        self.running.add(batch)
        batch.task = asyncio.get_running_loop().create_task(self.run(batch.members))
        batch.task.add_done_callback(done)

    async def run(self, members: list) -> None:
        try:
            if self.is_async:
                results, error = await self.attempt(members)
            else:
                self.threads = self.threads or ThreadPoolExecutor(self.slots, "batch")
                results, error = await asyncio.get_running_loop().run_in_executor(self.threads, self.attempt_on_thread, members)
        except RuntimeError as failure:  # No thread can start.
            self.threads, results, error = None, None, failure
        for at, member in enumerate(members):
            own = error if error is not None else results[at]
            if not member.outcome.done():
                member.outcome.set_result((None, own, own.__traceback__) if isinstance(own, BaseException) else (own, None, None))

    def apply(self, members: list) -> object:
        handler, contexts = self.handler, [member.context for member in members]
        if self.named:
            columns = {key: [member.value.get(key, default) for member in members] for key, default in handler.defaults.items()}
            return handler.apply(columns, contexts)
        return handler.apply([member.value for member in members], contexts)

    async def attempt(self, members: list) -> tuple:
        """(results, None) or (None, error)."""
        try:
            return self.outcome(await resolve(self.apply(members)), len(members))
        except BaseException as error:
            return self.failure(error)

    def attempt_on_thread(self, members: list) -> tuple:
        try:
            value = self.apply(members)
            return self.outcome(asyncio.run(resolve(value)) if base.is_awaitable(value) else value, len(members))
        except BaseException as error:
            return self.failure(error)

    def failure(self, error: BaseException) -> tuple:
        if os.getpid() != self.pid:
            base.part("children").leave_child(error)
        return None, error

    def outcome(self, value: object, count: int) -> tuple:
        if os.getpid() != self.pid:
            base.part("children").leave_child(None)
        kind = type(value)
        if not hasattr(kind, "__len__") or hasattr(kind, "keys") or issubclass(kind, (str, bytes, bytearray, memoryview, abc.Set)):
            raise TypeError(f"{self.name} returned {kind.__name__}; with batch, return a list with one result for each input")
        results = list(value)
        if len(results) != count:
            raise ValueError(f"{self.name} returned a list of {len(results)} for a batch of {count}; return one result for each input")
        return results, None


async def resolve(value: object) -> object:
    while base.is_awaitable(value):
        value = await value
    return value


def install(handler: object, name: str, setting: str) -> None:
    """setting: SKEP_BATCH, which is "MAX WAIT_MS"."""
    size, wait_ms = map(int, setting.split())
    batcher = Batcher(handler, name, size, wait_ms, base.concurrency_of(os.environ))
    if not (handler.defaults if batcher.named else handler.payload_as is not None):
        raise TypeError(f"{name} has no parameter for its inputs; with batch, it gets them as a list")
    if batcher.named:
        handler.takes_any = False
    elif layers := [layer for layer in base.part("signature").layers_of(handler.function) if layer.open]:
        annotation = getattr(layers[-1].function, "__annotations__", {}).get(layers[-1].open[0])
        element = LIST_OF.fullmatch(str(annotation))
        handler.read_annotation(element[1] if element else None)
    handler.call, handler.is_async = batcher.join, True


# ==== timeout
"""asyncio.timeout for Python 3.10, as far as the runner uses it."""

import asyncio


class Timeout:
    def __init__(self, seconds: float | None) -> None:
        self.seconds, self.timer, self.fired = seconds, None, False

    def expired(self) -> bool:
        return self.fired

    def reschedule(self, _: None) -> None:
        """Only turns the timeout off."""
        if self.timer is not None:
            self.timer.cancel()

    def fire(self, task: asyncio.Task) -> None:
        self.fired = True
        task.cancel()

    async def __aenter__(self) -> "Timeout":
        if self.seconds is not None:
            self.timer = asyncio.get_running_loop().call_later(self.seconds, self.fire, asyncio.current_task())
        return self

    async def __aexit__(self, kind: type | None, *_: object) -> None:
        if self.timer is not None:
            self.timer.cancel()
        if self.fired and kind is asyncio.CancelledError:
            raise TimeoutError
