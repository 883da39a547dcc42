"""Parts of skep_runner.py (see read_parts there) by which a function calls other functions."""

# ==== current
"""Tells the invocations of one instance apart."""

import contextvars

invocation = contextvars.ContextVar("skep invocation", default=None)  # (id, Context)


# ==== errors
"""The errors of the client (clients/python/skep.py)."""

__name__ = "skep"


class Error(Exception):
    """All errors of this module. `code` is the status name, as `skep` prints it; the other fields are None where they do not apply."""

    code = "INTERNAL"
    invocation = key = index = retry_after = None


def _kind(name: str, code: str, meaning: str, parent: type = Error) -> type:
    return type(name, (parent,), {"code": code, "__doc__": meaning, "__module__": "skep"})


Failed = _kind("Failed", "FAILED", "The function failed.")
Crashed = _kind("Crashed", "CRASHED", "The function's instance ended.", Failed)
Timeout = _kind("Timeout", "TIMEOUT", "The invocation's time was up.")
NotEnded = _kind("NotEnded", "TIMEOUT", "The wait for a result is over, and the invocation goes on.")
Gone = _kind("Gone", "NOT_FOUND", "The invocation is not known, or this function may not read it.")
Canceled = _kind("Canceled", "CANCELED", "The invocation, or the invocation that waits for it, was canceled.")
Busy = _kind("Busy", "LIMIT", "A limit is reached, or waiting parents keep the child from starting.")
Denied = _kind("Denied", "DENIED", "The manifest does not allow the call.")
Invalid = _kind("Invalid", "INVALID", "The request is wrong, or there is no such function.")
Unreachable = _kind("Unreachable", "UNAVAILABLE", "The leader was not reached, and nothing was done.")
Unknown = _kind("Unknown", "UNKNOWN", "The answer was lost: it may have been done.")

# By wire number (common/status.h).
CODES = ("OK INVALID NOT_FOUND EXISTS LIMIT DENIED UNAVAILABLE TIMEOUT CANCELED UNKNOWN IO NOMEM CORRUPT NOT_LEADER FAILED CRASHED "
         "UNSUPPORTED CONFLICT INTERNAL").split()
OF_WORK = {"FAILED": Failed, "CRASHED": Crashed, "TIMEOUT": Timeout, "CANCELED": Canceled}
OF_REQUEST = {
    **OF_WORK, "LIMIT": Busy, "DENIED": Denied, "UNAVAILABLE": Unreachable, "NOT_LEADER": Unreachable, "UNKNOWN": Unknown,
    **dict.fromkeys(("INVALID", "NOT_FOUND", "EXISTS", "CONFLICT", "UNSUPPORTED"), Invalid),
}


def code_name(number: int) -> str:
    return CODES[number] if number < len(CODES) else "INTERNAL"


def make(kind: type, text: str, **fields: object) -> Error:
    error = kind(text)
    error.__dict__.update(fields)
    return error


# ==== asks
"""Requests over the channel (docs/reference/runner-protocol.md). The agent repeats nothing, so a request is sent again from here."""

import collections
import itertools
import math
import os
import select
import socket
import struct
import threading
import time

errors = base.part("errors")

CALL, SPAWN, RESULT, CANCEL, RELEASE, DROP, CHECK, PART_GET, PART_PUT, _, CREDIT = range(1, 12)
DETACH, SMALL, IN_PARTS, TRACED, STREAM = 1, 2, 4, 8, 16
EXISTING, RAN, OMITTED, OUTPUT_IN_PARTS, ITEM, MORE = 1, 2, 4, 8, 16, 64
ANSWER_FLAGS_AT = 17
QUEUED, DONE, DEAD, CANCELED = range(1, 5)
ASK_HEAD = struct.Struct("<IBBBBQQQQQQ")
FLAGS_AT = 4
ANSWER_HEAD = struct.Struct("<QQBBH")
PATIENCE_S = 60.0  # for an election, or for a limit that passes
CHECK_S = 3.0
BACKOFF_S, BACKOFF_S_MAX = 0.02, 1.0
WAIT_S = 60.0  # of one request for a result
READ_S = 0.1  # another thread may take the frame that a reading thread waits for
LOOP_S = 0.02  # after which a thread reads in place of the event loop, which may be waiting for that thread
POOL_MODULES = ("concurrent.futures.thread", "multiprocessing.pool")  # Their threads work for whoever submits.
SNAPSHOT_TEXT = "an instance that prepares a memory snapshot cannot call functions; call on first use"

numbers = itertools.count(1)
sent = {}  # id -> Request
abandoned = collections.deque()  # to be dropped later: a finalizer's thread may hold the channel's lock


def on_answer(frame: tuple) -> None:
    """Called by the thread that reads the channel."""
    is_item = frame[1] == base.OK and frame[4][ANSWER_FLAGS_AT] & ITEM
    request = sent.get(frame[2]) if is_item else sent.pop(frame[2], None)
    if request is None:
        return
    if is_item:
        request.items.append(frame)
    else:
        request.frame = frame
    request.wake()


def take_answers() -> None:
    """Reads answers while the runner does not: during set-up, and in hooks. Other frames stay in the channel for the runner."""
    channel = base.PARTS["channel"]
    if not channel.reading.acquire(blocking=False):
        return
    try:
        while (kind := channel.sock.recv(1, socket.MSG_PEEK | socket.MSG_DONTWAIT)) == bytes([base.ANSWER]):
            if frame := channel.frames.take(memoryview(channel.sock.recv(len(channel.packet)))):
                on_answer(frame)
        INSTANCE.is_stopping |= kind in (b"", bytes([base.STOP]))
    except ConnectionError:
        INSTANCE.is_stopping = True
    except BlockingIOError:
        pass
    except base.ProtocolError as error:
        base.log(f"packet ignored: {error}")
    finally:
        channel.reading.release()


def drop_abandoned() -> None:
    try:
        while True:
            abandoned.popleft().drop()
    except IndexError:
        pass


def id_text(high: int, low: int) -> str | None:
    return base.Context((high, low), 0).invocation_id if high or low else None


def id_parts(text: str) -> tuple[int, int]:
    digits = text[2:].upper() if isinstance(text, str) and text.startswith("v-") else ""
    if len(digits) != 26 or digits[0] > "7" or not set(digits) <= set(base.BASE32):
        raise errors.Invalid(f"{text!r} is not an invocation id")
    return divmod(sum(base.BASE32.index(digit) << 5 * at for at, digit in enumerate(reversed(digits))), 1 << 64)


class Instance:
    """Asks for code that belongs to no running invocation."""

    ident, context = 0, None
    is_stopping = False  # known here only before the runner reads the channel

    def check(self) -> None:
        if os.environ.get("SKEP_SNAPSHOT") == "memory" and "restored" not in base.PARTS:
            raise errors.make(errors.Invalid, SNAPSHOT_TEXT, code="UNSUPPORTED")
        if self.is_stopping or None in getattr(base.PARTS.get("runner"), "ahead", ()):
            raise errors.Canceled("the calling instance is stopping")

    def has_returned(self) -> bool:
        return False

    def key_of(self, name: str, data: bytes) -> str:
        return os.urandom(16).hex()


INSTANCE = Instance()


def input_tag(prefix: str, data: bytes) -> str:
    import hashlib

    tag = hashlib.blake2b(prefix.encode(), digest_size=10)
    tag.update(data)
    return tag.hexdigest()


class Parent:
    """The invocation that asks."""

    def __init__(self, ident: int, context: object) -> None:
        self.ident, self.context = ident, context
        self.counters = {}
        self.timed_out = False

    def check(self) -> None:
        """The agent refuses the requests of an invocation that has returned."""
        if self.timed_out or (self.context.remaining_ms == 0 and is_running(self.context)):
            self.timed_out = True
            raise errors.Timeout("the calling invocation has timed out")
        if self.context._canceled or None in base.PARTS["runner"].ahead:
            raise errors.Canceled("the calling invocation was canceled or has finished")

    def has_returned(self) -> bool:
        return not (is_running(self.context) or self.context._canceled or self.timed_out or has_failed(self.context))

    def key_of(self, name: str, data: bytes) -> str:
        """The same in each attempt of the parent, in whatever order its threads or tasks spawn. The id is in the hash, so
        that equal inputs of two parents cannot be told by their keys."""
        own = self.context.invocation_id
        tag = input_tag(f"{own} {name} ", data)
        return f"{own}.{tag}.{next(self.counters.setdefault(tag, itertools.count()))}"


parents_lock = threading.Lock()


def parent_for(context: object) -> Parent:
    with parents_lock:
        if not hasattr(context, "_parent"):
            context._parent = Parent(context._ident, context)
        return context._parent


def is_running(context: object) -> bool:
    return base.PARTS["runner"].running.get(context._ident) is context


def is_open(context: object) -> bool:
    """The task of a canceled ASGI request goes on after its result, and must not start new work."""
    return is_running(context) or (context._canceled and context._ident in getattr(base.PARTS["runner"], "tasks", ()))


def works_for(runner: object, ident: int) -> bool:
    """Whether this thread counts as part of the only invocation, though no context variable says so."""
    thread = threading.current_thread()
    if thread is threading.main_thread():
        return not runner.handler.is_async  # Otherwise this is a task that no handler has created.
    is_pooled = getattr(getattr(thread, "_target", None), "__module__", None) in POOL_MODULES
    return is_pooled or ident in getattr(thread, "_skep_during", (ident,))


def context_now() -> object:
    """The Context of the invocation that the calling code belongs to, which may have ended. None for background code."""
    runner = base.PARTS.get("runner")
    if runner is None:
        return None
    if found := base.part("current").invocation.get():
        return found[1]
    only = list(runner.running.values()) if runner.concurrency == 1 else ()
    return only[0] if only and works_for(runner, only[0]._ident) else None


def has_failed(context: object) -> bool:
    """What a failed invocation has left running must start no work, which its retry would start again. A web app's tasks serve later requests."""
    return hasattr(context, "_failed") and "SKEP_WEB" not in os.environ


def parent_of(made_in: object, spawns: bool = False) -> Parent | Instance:
    """made_in: the Context in which the asking object was made. A handler's thread has no other when several invocations run.
    spawns: a worker thread or task may do that for the only invocation, whose retry must find the same children."""
    if base.PARTS.get("pid") != os.getpid():
        raise errors.Invalid("a process that a handler has started cannot call functions; use a thread, or a `server` function")
    if "SKEP_BATCH" in os.environ:  # The end of one member must not cancel the calls of its whole batch.
        return INSTANCE
    context, runner = context_now(), base.PARTS.get("runner")
    if context is not None and has_failed(context):
        raise errors.Canceled("the calling invocation was canceled or has failed")
    is_worker = context is None or (not is_running(context) and "SKEP_WEB" not in os.environ)
    if is_worker and spawns and runner is not None and runner.concurrency == 1:
        context = next(iter(list(runner.running.values())), None)
    context = context or made_in
    return parent_for(context) if context is not None and is_open(context) else INSTANCE


class Answer:
    def __init__(self, frame: tuple) -> None:
        _, status, _, retry_ms, data, _ = frame
        high, low, self.state, self.flags, result = ANSWER_HEAD.unpack_from(data)
        self.code, self.result_code = errors.code_name(status), errors.code_name(result)
        self.invocation, self.data, self.retry_after = id_text(high, low), data[ANSWER_HEAD.size:], retry_ms / 1000 or None

    def error(self, kind: type, code: str) -> Exception:
        text = self.data.decode(errors="replace") or code
        return errors.make(kind, text, code=code, invocation=self.invocation, retry_after=self.retry_after)


class Request:
    """One request with its repeats. It has ended when `answer` or `error` is set."""

    def __init__(self, parent: Parent | Instance, kind: int, *, function: str = "", text: str = "", payload: bytes = b"", invocation: str | None = None,
                 flags: int = 0, repeatable: bool = True, timeout_ms: int = 0, priority: int = 0, delay_ms: int = 0, at_ms: int = 0,
                 deadline_ms: int = 0, ttl_ms: int = 0, trace: bytes = b"") -> None:
        parent.check()
        drop_abandoned()
        try:
            names = function.encode(), text.encode()
            head = ASK_HEAD.pack(timeout_ms, flags | (TRACED if trace else 0), priority, *map(len, names), delay_ms, at_ms, deadline_ms, ttl_ms,
                                 *(id_parts(invocation) if invocation else (0, 0)))
        except (struct.error, UnicodeError) as error:
            raise errors.Invalid(f"a name or an option is out of range: {error}") from None
        front, trace = b"".join((head, *names)), trace and struct.pack("<H", len(trace)) + trace
        self.parent, self.kind, self.data = parent, kind, b"".join((front, trace, payload))
        self.trace = slice(len(front), len(front) + len(trace)) if trace else None  # its place in the data
        self.repeatable, self.waits = repeatable, kind == RESULT and timeout_ms > 0
        self.frame = self.answer = self.error = self.failing_since = None
        self.items = collections.deque() if flags & STREAM else ()  # the frames that precede the last answer
        self.wake = lambda: None
        self.is_output = kind == PART_PUT and not function
        self.outlives_parent = repeatable and bool(function or invocation) and not flags & STREAM
        self.backoff, self.in_doubt, self.has_streamed = BACKOFF_S, False, False
        self.send()

    def tell(self, kind: int, data: bytes = b"") -> None:
        base.PARTS["channel"].send(base.ASK, self.number, self.parent.ident, kind, data)

    def send(self) -> None:
        self.number, self.due = next(numbers), time.monotonic() + CHECK_S
        sent[self.number] = self
        self.tell(self.kind, self.data)

    def drop(self) -> None:
        if sent.pop(self.number, None) is not None:
            self.tell(DROP)

    def repeat(self, now: float, least: float = 0.0) -> None:
        self.number, self.due = None, now + max(self.backoff, least)
        self.backoff = min(2 * self.backoff, BACKOFF_S_MAX)

    def drop_trace(self) -> None:
        data = bytearray(self.data)
        del data[self.trace]
        data[FLAGS_AT] &= ~TRACED
        self.data, self.trace = bytes(data), None

    def take(self, answer: Answer, now: float) -> None:
        if answer.code == "INVALID" and self.trace is not None and not answer.flags & RAN:
            self.drop_trace()  # An older agent refuses the flag. Any other reason comes again.
            self.send()
            return
        if answer.code == "CANCELED" and not answer.flags & RAN and self.outlives_parent and self.parent.has_returned():
            self.parent = INSTANCE
            self.send()
            return
        if answer.code == "OK":
            self.failing_since = None
            if self.waits and answer.state == QUEUED:
                self.repeat(now)
            else:
                self.answer = answer
            return
        if answer.flags & RAN and answer.code != "UNKNOWN":
            kind = errors.OF_WORK.get(answer.code, errors.Failed)
        elif answer.code == "NOT_FOUND" and self.kind not in (CALL, SPAWN, PART_PUT):
            kind = errors.Gone
        else:
            kind = errors.OF_REQUEST.get(answer.code, errors.Error)
        passes = kind is errors.Unreachable or (kind is errors.Unknown and self.repeatable) or (kind is errors.Busy and answer.retry_after)
        if self.is_output and kind is errors.Busy:
            self.failing_since = None  # An output waits for space until the attempt's timeout.
        self.failing_since = self.failing_since or now
        self.in_doubt |= kind is errors.Unknown and self.kind != RESULT
        if passes and not self.has_streamed and now - self.failing_since < PATIENCE_S:
            self.repeat(now, answer.retry_after or 0.0)
        elif self.in_doubt and kind in (errors.Unreachable, errors.Busy, errors.Denied):
            self.error = errors.Unknown(f"an answer was lost, and then: {answer.error(kind, answer.code)}")
        else:
            self.error = answer.error(kind, answer.code)

    def advance(self, now: float) -> bool:
        """Does what is due, and returns whether the request has ended, or has an item."""
        frame = self.frame  # Another thread may add the items that precede it.
        if self.items:
            self.has_streamed, self.trace = True, None
            return True
        if frame is not None:
            self.frame = None
            self.take(Answer(frame), now)
        if self.answer is not None or self.error is not None:
            return True
        if now >= self.due and self.number is None:
            self.send()
        elif now >= self.due:
            self.due = now + CHECK_S
            self.tell(CHECK)
        return False


def is_read_by_waiters() -> bool:
    """With one plain invocation at a time, the runner's only thread is in the handler."""
    runner = base.PARTS.get("runner")
    return runner is not None and runner.concurrency == 1 and not runner.handler.is_async


def may_be_unread() -> bool:
    """Whether the runner may be in set-up or in a hook."""
    runner = base.PARTS.get("runner")
    return runner is None or (runner.loop is None if runner.handler.is_async else not runner.running)


class Blocking:
    """Waits without ever suspending its coroutine, so `run` takes that to its end in one step."""

    reading = threading.Lock()
    others = set()  # the events of threads that wait while another reads

    def __init__(self) -> None:
        self.event = threading.Event()
        self.wake = self.event.set

    @staticmethod
    def read(seconds: float, take: object) -> None:
        poller = select.poll()
        poller.register(base.PARTS["channel"].sock, select.POLLIN)
        if poller.poll(min(seconds, READ_S) * 1000):
            take()

    async def pause(self, seconds: float) -> None:
        runner, is_main = base.PARTS.get("runner"), threading.current_thread() is threading.main_thread()
        if may_be_unread():
            if is_main:
                self.read(min(seconds, LOOP_S), take_answers)
            else:
                self.event.wait(min(seconds, LOOP_S)) or take_answers()
        elif runner.handler.is_async and threading.get_ident() == getattr(runner, "loop_thread", threading.main_thread().ident):
            self.read(seconds, runner.read_ahead)
        elif runner.handler.is_async:
            self.event.wait(min(seconds, LOOP_S)) or runner.read_ahead()
        elif not is_read_by_waiters():
            self.event.wait(seconds)
        else:
            self.others.add(self.event)
            if self.reading.acquire(blocking=False):
                try:
                    self.event.is_set() or self.read(seconds, runner.look)
                finally:
                    self.reading.release()
            else:
                self.event.wait(min(seconds, READ_S))
        self.event.clear()

    def close(self) -> None:
        self.others.discard(self.event)
        for event in list(self.others)[:1]:
            event.set()  # That thread reads now.


class Looping:
    """Waits on the running event loop."""

    readers = {}  # loop -> how many wait on it

    def __init__(self) -> None:
        import asyncio

        self.loop, self.event = asyncio.get_running_loop(), asyncio.Event()
        self.reads = False

    def wake(self) -> None:
        try:
            self.loop.call_soon_threadsafe(self.event.set)
        except RuntimeError:
            pass  # The loop is closed.

    async def pause(self, seconds: float) -> None:
        if may_be_unread():
            take_answers()
            seconds = min(seconds, LOOP_S)
        elif is_read_by_waiters() and not self.reads:
            self.reads, self.readers[self.loop] = True, self.readers.get(self.loop, 0) + 1
            self.loop.add_reader(base.RUNNER_FD, base.PARTS["runner"].look)
        timer = self.loop.call_later(seconds, self.event.set)
        try:
            await self.event.wait()
        finally:
            timer.cancel()
        self.event.clear()

    def close(self) -> None:
        if self.reads:
            self.readers[self.loop] -= 1
            if self.readers[self.loop] == 0:
                del self.readers[self.loop]
                self.loop.remove_reader(base.RUNNER_FD)


def run(coroutine: object) -> object:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return stop.value
    raise RuntimeError("a blocking wait was suspended")


async def wait_any(how: type, requests: list, until: float = math.inf) -> None:
    """Returns when one of the requests has ended, or at `until`."""
    waiter = how()
    try:
        for request in requests:
            request.wake = waiter.wake
        while (now := time.monotonic()) < until and not any([request.advance(now) for request in requests]):
            requests[0].parent.check()
            await waiter.pause(max(0.0, min(until, *(request.due for request in requests)) - now))
    finally:
        waiter.close()


async def answer_of(how: type, request: Request, until: float = math.inf) -> Answer | None:
    """None: `until` has come. That, or an interrupt, drops the request."""
    try:
        await wait_any(how, [request], until)
    finally:
        request.drop()
    if request.error is not None:
        raise request.error
    return request.answer


# ==== trace
"""The trace context of a nested call or spawn."""

import sys

errors = base.part("errors")

STATE_CHARS_MAX = 4096  # The agent validates the context, and shortens it further.


def of_current_span() -> dict[str, str]:
    """Empty unless the function has loaded OpenTelemetry and has a span."""
    library = sys.modules.get("opentelemetry.trace")
    span = library.get_current_span().get_span_context() if hasattr(library, "get_current_span") else None
    if span is None or not span.is_valid:
        return {}
    return {"traceparent": f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}",
            "tracestate": span.trace_state.to_header() if span.trace_state else ""}


def header_of(carrier: object, name: str) -> str:
    return ",".join(str(value) for key, value in carrier.items() if value and str(key).lower() == name).strip()


def encode(given: object, context: object) -> bytes:
    """given: the option `trace`; context: of the invocation that asks, or None."""
    carrier = of_current_span() or getattr(context, "trace", {}) if given is None else {"traceparent": given} if isinstance(given, str) else given
    if not hasattr(carrier, "items"):  # The headers of Flask are not a Mapping.
        raise errors.Invalid(f"trace: {given!r} is neither a traceparent nor a mapping of headers")
    parent, state = header_of(carrier, "traceparent"), header_of(carrier, "tracestate")
    if parent[base.TRACE_PARENT_BYTES :].startswith("-") and not parent.startswith("00"):
        parent = parent[: base.TRACE_PARENT_BYTES]  # Later versions may add fields.
    if len(parent) != base.TRACE_PARENT_BYTES or not parent.isascii():
        return b""
    return (parent + state if len(state) <= STATE_CHARS_MAX and state.isascii() else parent).encode()


# ==== items
"""The output of a call, item by item (common/runner/item_kind.h)."""

import codecs
import math
import time

__name__ = "skep"
asks, errors = base.part("asks"), base.part("errors")

OVERHEAD_BYTES, WINDOW_BYTES = 128, 64 << 10
OUTPUTS = {base.KIND_JSON: "json", base.KIND_TEXT: "text", base.KIND_NONE: "auto"}


class StreamBase:
    def __init__(self, begin: object, decode: object, output: str, seconds: float) -> None:
        self._begin, self._decode, self._output, self._seconds = begin, decode, output, seconds
        self._request, self._is_closed, self._until = None, False, math.inf
        self._offset = self._credited = 0
        self._text = codecs.getincrementaldecoder("utf-8")()  # A command's output is cut anywhere.
        self.invocation = None  # the id of the call, once its first item has come

    def close(self) -> None:
        """Cancels the call, unless it has ended."""
        self._is_closed = True
        if self._request is not None:
            self._request.drop()

    def __del__(self) -> None:
        if self._request is not None and not self._is_closed:
            asks.abandoned.append(self._request)
            if not base.PARTS["channel"].lock.locked():
                asks.drop_abandoned()

    async def _answer(self, how: type) -> object:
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

    async def _read(self, how: type) -> list:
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

    async def _next(self, how: type) -> list:
        """The next value, or none at the end. Any exception, such as an interrupt, cancels the call."""
        try:
            return [] if self._is_closed else await self._read(how)
        except BaseException:
            self.close()
            raise


class Stream(StreamBase):
    """The items of Function.stream. A stream that breaks off raises an error after the items that arrived."""

    def __iter__(self) -> "Stream":
        return self

    def __next__(self) -> object:
        for value in asks.run(self._next(asks.Blocking)):
            return value
        raise StopIteration

    def __enter__(self) -> "Stream":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class AsyncStream(StreamBase):
    """The items of Function.astream, for one task at a time."""

    def __aiter__(self) -> "AsyncStream":
        return self

    async def __anext__(self) -> object:
        for value in await self._next(asks.Looping):
            return value
        raise StopAsyncIteration

    async def aclose(self) -> None:
        self.close()

    async def __aenter__(self) -> "AsyncStream":
        return self

    async def __aexit__(self, *_: object) -> None:
        self.close()


# ==== skep
"""What `import skep` has in a function: the names of the client (clients/python/skep.py) that need no address and no token."""

import collections
import json
import math
import os
import re
import sys
import time
from collections.abc import AsyncIterator, Iterator

__name__ = "skep"
asks, errors, traces = base.part("asks"), base.part("errors"), base.part("trace")
ERRORS = ["Busy", "Canceled", "Crashed", "Denied", "Error", "Failed", "Gone", "Invalid", "NotEnded", "Timeout", "Unknown", "Unreachable"]
globals().update({name: getattr(errors, name) for name in ERRORS})
Final = base.Final
__all__ = [*ERRORS, "AsyncMap", "File", "Final", "Function", "Invocation", "Map", "Progress", "function", "invocation"]

KEY_BYTES_MAX = 128
GRACE_S = 1.0  # for the leader's own answer that a timeout has passed
MAP_SPAWNS_MAX, MAP_WAITS_MAX = 64, 192  # open requests of one map
PROGRESS_S = 10.0
UNIT_S = {"ms": 0.001, "s": 1, "min": 60, "m": 60, "h": 3600, "d": 86400}
AMOUNT = r"(\d+(?:\.\d+)?) ?(ms|s|min|m|h|d)"
END = object()

Progress = collections.namedtuple("Progress", "spawned ended failed total")


def seconds_of(name: str, value: object) -> float:
    if hasattr(value, "total_seconds"):
        value = value.total_seconds()
    if isinstance(value, str) and re.fullmatch(f"(?:{AMOUNT})+", value):
        return sum(float(number) * UNIT_S[unit] for number, unit in re.findall(AMOUNT, value))
    if isinstance(value, (int, float)) and 0 <= value < math.inf:
        return value
    raise errors.Invalid(f'{name}: {value!r} is not a duration: give seconds, a timedelta, or a string such as "1h30m"')


def options_of(priority: int | None = None, at: object = None, detach: bool = False, **durations: object) -> dict:
    """The arguments of asks.Request. A duration is at least 1 ms, since 0 means "not given"."""
    options = {f"{name}_ms": max(1, round(seconds_of(name, value) * 1000)) for name, value in durations.items() if value is not None}
    if at is not None:
        if not callable(getattr(at, "timestamp", None)):
            raise errors.Invalid(f"at: {at!r} is not a datetime")
        options["at_ms"] = round(at.timestamp() * 1000)
    return {**options, "priority": priority or 0, "flags": asks.DETACH if detach else 0}


def key_check(key: object, room: int = 0) -> str:
    if not isinstance(key, str) or not key.isprintable() or key != key.strip() or not 1 <= len(key.encode()) <= KEY_BYTES_MAX - room:
        raise errors.Invalid(f"key: {key!r} is not 1 to {KEY_BYTES_MAX - room} bytes of printable text without leading or trailing spaces")
    return key


def output_check(output: str) -> str:
    if output not in ("auto", "bytes", "text", "json"):
        raise errors.Invalid(f"output: {output!r} is not one of auto, bytes, text, json")
    return output


def File(path: object, *, delete: bool = False) -> object:
    """The content of the file at `path`, as a handler's result. With `delete`, the file's space is freed once it is sent."""
    file = open(path, "rb")
    if delete:
        os.unlink(path)
    return file


def encode(payload: object, limit: int = base.FRAME_BYTES_MAX) -> bytes:
    status, data = (base.OK, b"") if payload is None else base.encode(payload, limit)
    if status != base.OK:
        raise errors.Invalid(re.sub(r"^the (result|output)", "the payload", data.decode()))
    return data


def finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text[:40]} is not a finite float")
    return number


def decode(answer: object, output: str) -> object:
    if output == "bytes":
        return answer.data
    try:
        text = answer.data.decode()
        if output == "text":
            return text
        return json.loads(text, parse_constant=finite, parse_float=finite) if text else None
    except (ValueError, RecursionError) as error:
        if output == "auto":
            return answer.data
        raise errors.make(errors.Failed, f"the output is not valid {output}: {error}", invocation=answer.invocation) from None


def value_of(outcome: object, output: str) -> object:
    """Of an invocation that has ended; raises what it ended with."""
    if outcome.state != asks.DONE:
        code = "CANCELED" if outcome.state == asks.CANCELED else outcome.result_code
        raise outcome.error(errors.OF_WORK.get(code, errors.Failed), code)
    return decode(outcome, output)


class Invocation:
    """A durable invocation that this function has spawned. `existing`: its key was known, as in a retry of the parent."""

    def __init__(self, invocation_id: str, output: str = "auto") -> None:
        self.id, self._output, self._made_in = asks.id_text(*asks.id_parts(invocation_id)), output_check(output), asks.context_now()
        self.key, self.existing = None, False

    def __repr__(self) -> str:
        return f"<skep.Invocation {self.id}>"

    def result(self, timeout: object = None) -> object:
        """Waits for the end and returns the output, or raises what it ended with. NotEnded after `timeout`; 0 only looks."""
        return asks.run(self._result(asks.Blocking, timeout))

    async def aresult(self, timeout: object = None) -> object:
        return await self._result(asks.Looping, timeout)

    def cancel(self, reason: str = "") -> bool:
        """Whether it is canceled; False when it had ended in another way."""
        return asks.run(self._cancel(asks.Blocking, reason))

    async def acancel(self, reason: str = "") -> bool:
        return await self._cancel(asks.Looping, reason)

    def release(self) -> None:
        """Deletes the output; `result` then raises Gone, also in a retry of the parent."""
        asks.run(self._ask(asks.Blocking, asks.RELEASE))

    async def arelease(self) -> None:
        await self._ask(asks.Looping, asks.RELEASE)

    def _request(self, kind: int, **fields: object) -> object:
        if kind == asks.RESULT:
            fields["flags"] = fields.get("flags", 0) | asks.IN_PARTS
        return asks.Request(asks.parent_of(self._made_in), kind, invocation=self.id, **fields)

    async def _ask(self, how: type, kind: int, until: float = math.inf, **fields: object) -> object:
        try:
            answer = await asks.answer_of(how, self._request(kind, **fields), until)
            if answer is not None and answer.flags & asks.OUTPUT_IN_PARTS:
                large = base.part("large")
                parts = large.Parts(asks.parent_of(self._made_in), *large.SIZE.unpack(answer.data), self.id)
                answer.data = await large.waiting(how, parts.readall)
            return answer
        except errors.Error as error:
            error.invocation = self.id
            raise

    async def _result(self, how: type, timeout: object) -> object:
        seconds = math.inf if timeout is None else seconds_of("timeout", timeout)
        outcome = await self._ask(how, asks.RESULT, time.monotonic() + seconds, timeout_ms=int(asks.WAIT_S * 1000)) if seconds else None
        outcome = outcome or await self._ask(how, asks.RESULT, time.monotonic() + GRACE_S)
        if outcome is None or outcome.state == asks.QUEUED:
            raise errors.make(errors.NotEnded, f"{self.id} has not finished yet", invocation=self.id)
        return value_of(outcome, self._output)

    async def _cancel(self, how: type, reason: str) -> bool:
        try:
            await self._ask(how, asks.CANCEL, text=" ".join(reason.split()).encode()[:200].decode(errors="ignore"))
        except errors.Invalid as error:
            if error.code != "CONFLICT":
                raise
            return (await self._ask(how, asks.RESULT, flags=asks.SMALL)).state == asks.CANCELED
        return True


class Function:
    """A function that `calls` in the manifest names. A payload is bytes as they are, None for nothing, and anything else as JSON."""

    def __init__(self, name: str, output: str = "auto") -> None:
        if not isinstance(name, str):
            raise errors.Invalid(f"{name!r} is not a function's name")
        self.name, self._output, self._made_in = name, output_check(output), asks.context_now()

    def __repr__(self) -> str:
        return f"<skep.Function {self.name}>"

    def call(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> object:
        """Runs it and returns the output. The call is sent once, unless `again` says that twice is harmless."""
        return asks.run(self._call(asks.Blocking, payload, timeout, again, trace))

    async def acall(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> object:
        return await self._call(asks.Looping, payload, timeout, again, trace)

    def stream(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> Iterator:
        """Iterates over the output as the function sends it. The call begins with the first read, and closing the iterator cancels it."""
        return self._stream(base.part("items").Stream, payload, timeout, again, trace)

    def astream(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> AsyncIterator:
        return self._stream(base.part("items").AsyncStream, payload, timeout, again, trace)

    def spawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: object = None, at: object = None,
              deadline: object = None, ttl: object = None, timeout: object = None, detach: bool = False, trace: object = None) -> Invocation:
        """Returns once the cluster has promised to run it. With `detach`, a cancel or timeout of this invocation does not reach it."""
        options = options_of(priority, at, detach, delay=delay, deadline=deadline, ttl=ttl, timeout=timeout)
        return asks.run(self._spawn(asks.Blocking, payload, key, options, trace))

    async def aspawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: object = None, at: object = None,
                     deadline: object = None, ttl: object = None, timeout: object = None, detach: bool = False, trace: object = None) -> Invocation:
        return await self._spawn(asks.Looping, payload, key, options_of(priority, at, detach, delay=delay, deadline=deadline, ttl=ttl, timeout=timeout), trace)

    def map(self, inputs: object, **options: object) -> "Map":
        """One durable invocation an input, and an iterator over their outputs. MapBase has the options."""
        return Map(self, iter(inputs), **options)

    def amap(self, inputs: object, **options: object) -> "AsyncMap":
        return AsyncMap(self, aiter(inputs) if hasattr(inputs, "__aiter__") else iter(inputs), **options)

    def _request(self, data: bytes, timeout: object, again: bool, trace: object, flags: int = 0) -> object:
        parent = asks.parent_of(self._made_in)
        return asks.Request(parent, asks.CALL, function=self.name, payload=data, repeatable=again, trace=traces.encode(trace, parent.context),
                            **{**options_of(timeout=timeout), "flags": flags})

    def _stream(self, kind: type, payload: object, timeout: object, again: bool, trace: object) -> object:
        data, seconds = encode(payload), math.inf if timeout is None else seconds_of("timeout", timeout) + GRACE_S
        return kind(lambda: self._request(data, timeout, again, trace, asks.STREAM), decode, self._output, seconds)

    async def _call(self, how: type, payload: object, timeout: object, again: bool, trace: object) -> object:
        until = math.inf if timeout is None else time.monotonic() + seconds_of("timeout", timeout) + GRACE_S
        answer = await asks.answer_of(how, self._request(encode(payload), timeout, again, trace), until)
        if answer is None:
            raise errors.Timeout(f"the call of {self.name} was not answered within its timeout")
        return decode(answer, self._output)

    def _spawned(self, parent: object, answer: object, key: str) -> Invocation:
        spawned = Invocation(answer.invocation, self._output)
        spawned.key, spawned.existing, spawned._made_in = key, bool(answer.flags & asks.EXISTING), parent.context
        return spawned

    async def _find_large(self, how: type, parent: object, key: str, size: int, options: dict) -> Invocation | None:
        """The child of an earlier attempt, unless it has failed. To upload its input again could fail, because the outputs that this
        attempt must read may fill the store. A spawn of an unknown upload compares only the key and the size."""
        payload = base.part("large").SIZE.pack(size) + os.urandom(16).hex().encode()
        request = asks.Request(parent, asks.SPAWN, function=self.name, text=key, payload=payload, **{**options, "flags": options["flags"] | asks.IN_PARTS})
        try:
            child = self._spawned(parent, await asks.answer_of(how, request), key)
            look = asks.Request(parent, asks.RESULT, invocation=child.id, flags=asks.SMALL | asks.IN_PARTS)
            return child if (await asks.answer_of(how, look)).state in (asks.QUEUED, asks.DONE) else None
        except (errors.Invalid, errors.Gone):
            return None

    async def _spawn(self, how: type, payload: object, key: str | None, options: dict, trace: object) -> Invocation:
        parent, data = asks.parent_of(self._made_in, True), encode(payload, base.LARGE_BYTES_MAX)
        repeats = key is None and parent.context is not None and (parent.context.attempt or 1) > 1  # A derived key covers the input.
        key = parent.key_of(self.name, data) if key is None else key_check(key)
        options["trace"] = traces.encode(trace, parent.context)
        try:
            if len(data) > base.FRAME_BYTES_MAX:
                if repeats and (child := await self._find_large(how, parent, key, len(data), options)) is not None:
                    return child
                large = base.part("large")
                data, options = await large.waiting(how, large.upload, parent, self.name, data), {**options, "flags": options["flags"] | asks.IN_PARTS}
            answer = await asks.answer_of(how, asks.Request(parent, asks.SPAWN, function=self.name, text=key, payload=data, **options))
        except errors.Error as error:
            error.key = key
            raise
        return self._spawned(parent, answer, key)


def function(name: str, *, output: str = "auto") -> Function:
    """`name` is of this function's namespace, unless it is NAMESPACE/NAME."""
    return Function(name, output)


def invocation(invocation_id: str, *, output: str = "auto") -> Invocation:
    return Invocation(invocation_id, output)


class MapBase:
    """A map works while it is read. At most `window` inputs are spawned and not yet read, and a large output is fetched when it is read.
    Outputs are kept for a retry of the parent, unless `release` is true."""

    def __init__(self, callee: Function, inputs: object, *, ordered: bool = True, errors: str = "raise", window: int = 1000, key: str | None = None,
                 progress: object = False, priority: int | None = None, deadline: object = None, ttl: object = None, timeout: object = None,
                 release: bool | None = None, detach: bool = False, trace: object = None) -> None:
        if errors not in ("raise", "return") or not isinstance(window, int) or window < 1:
            raise base.part("errors").Invalid('errors must be "raise" or "return", and window at least 1')
        self.key = None if key is None else key_check(key, room=20)
        self._callee, self._inputs, self._parent = callee, inputs, asks.parent_of(callee._made_in, True)
        self._ordered, self._raises, self._window, self._release = ordered, errors == "raise", window, release
        self._options = options_of(priority, None, detach, deadline=deadline, ttl=ttl, timeout=timeout)
        self._options["trace"] = traces.encode(trace, self._parent.context)
        self._report = progress if callable(progress) else self._print if progress else None
        self._total = inputs.__length_hint__() if hasattr(inputs, "__length_hint__") else None
        self._prefix, self._reported, self._printed = None, None, time.monotonic()
        self._taken = self._spawned = self._finished = self._failed = self._given = 0
        # An input moves through these four, by its index.
        self._spawning = {}  # (Request, key)
        self._queued = {}  # Invocation
        self._waiting = {}  # (Request, Invocation)
        self._ended = {}  # (outcome or Error, Invocation)

    @property
    def progress(self) -> Progress:
        return Progress(self._spawned, self._finished, self._failed, self._total)

    def __del__(self) -> None:
        asks.abandoned.extend(request for request, _ in getattr(self, "_waiting", {}).values())

    def _print(self, now: Progress) -> None:
        if now.ended == now.total or time.monotonic() - self._printed >= PROGRESS_S:
            self._printed = time.monotonic()
            print(f"{self._callee.name}: {now.ended} of {'?' if now.total is None else now.total} ended, {now.failed} failed", file=sys.stderr)

    def _key(self, index: int, data: bytes) -> str:
        if self.key is not None:
            return f"{self.key}-{index + 1}"
        self._prefix = self._prefix or self._parent.key_of(self._callee.name, data)
        return f"{self._prefix}.{index}.{asks.input_tag(self._prefix, data)}"

    def _end(self, index: int, outcome: object, child: Invocation | None) -> None:
        self._ended[index] = outcome, child
        self._finished += 1
        self._failed += isinstance(outcome, errors.Error) or outcome.state != asks.DONE

    async def _spawn_more(self) -> None:
        while self._inputs is not None and self._taken - self._given < self._window and len(self._spawning) < MAP_SPAWNS_MAX:
            payload = await anext(self._inputs, END) if hasattr(self._inputs, "__anext__") else next(self._inputs, END)
            if payload is END:
                self._inputs, self._total = None, self._taken
                return
            index, self._taken = self._taken, self._taken + 1
            try:
                data = encode(payload)
            except errors.Invalid as error:
                self._end(index, error, None)
                continue
            key = self._key(index, data)
            self._spawning[index] = asks.Request(self._parent, asks.SPAWN, function=self._callee.name, text=key, payload=data, **self._options), key

    def _collect(self) -> None:
        """An error of a request, unlike the failure of an invocation, ends the whole map."""
        for index, (request, key) in list(self._spawning.items()):
            if request.error is not None:
                request.error.index, request.error.key = index, key
                raise request.error
            if request.answer is not None:
                del self._spawning[index]
                self._queued[index] = self._callee._spawned(self._parent, request.answer, key)
                self._spawned += 1
        for index, (request, child) in list(self._waiting.items()):
            if request.error is not None and not isinstance(request.error, errors.Gone):
                request.error.index = index
                raise request.error
            if request.answer is not None or request.error is not None:
                del self._waiting[index]
                self._end(index, request.answer or request.error, child)
                for spawn, _ in self._spawning.values():
                    spawn.failing_since = None  # A full queue empties.
        while self._queued and len(self._waiting) < MAP_WAITS_MAX:
            index = next(iter(self._queued))
            self._waiting[index] = self._queued[index]._request(asks.RESULT, flags=asks.SMALL, timeout_ms=int(asks.WAIT_S * 1000)), self._queued[index]
            del self._queued[index]

    async def _read(self, how: type, outcome: object, child: Invocation | None) -> object:
        if isinstance(outcome, errors.Error):
            raise outcome
        value = value_of(await child._ask(how, asks.RESULT) if outcome.flags & asks.OMITTED else outcome, child._output)
        if self._release and outcome.flags & asks.OMITTED:
            await child._ask(how, asks.RELEASE)
        return value

    async def _next(self, how: type) -> tuple[int, object] | None:
        while (index := self._given if self._ordered else next(iter(self._ended), None)) not in self._ended:
            await self._spawn_more()
            requests = [request for request, _ in (*self._spawning.values(), *self._waiting.values())]
            if requests:
                await asks.wait_any(how, requests)
            elif not self._ended and not self._queued:
                return None
            self._collect()
            if self._report is not None and self.progress != self._reported:
                self._reported = self.progress
                self._report(self._reported)
        outcome, child = self._ended.pop(index)
        self._given += 1
        try:
            return index, await self._read(how, outcome, child)
        except errors.Error as error:
            error.index, error.key = index, child and child.key
            if self._raises:
                raise
            return index, error

    async def _cancel(self, how: type, reason: str) -> int:
        self._inputs = None
        children = list(self._queued.values())
        for request, child in self._waiting.values():
            request.drop()
            children.append(child)
        for request, key in self._spawning.values():
            if request.error is None:
                children.append(self._callee._spawned(self._parent, await asks.answer_of(how, request), key))
        self._spawning, self._queued, self._waiting, self._ended = {}, {}, {}, {}
        return sum([await child._cancel(how, reason) for child in reversed(children)])


class Map(MapBase):
    """The outputs of Function.map. What is spawned goes on when the reader stops."""

    def __iter__(self) -> "Map":
        return self

    def __next__(self) -> object:
        found = asks.run(self._next(asks.Blocking))
        if found is None:
            raise StopIteration
        return found[1]

    def numbered(self) -> Iterator[tuple[int, object]]:
        """The outputs, each with the index of its input."""
        while (found := asks.run(self._next(asks.Blocking))) is not None:
            yield found

    def cancel(self, reason: str = "") -> int:
        """Ends the map and cancels what it has spawned; returns how many had not ended."""
        return asks.run(self._cancel(asks.Blocking, reason))


class AsyncMap(MapBase):
    """The outputs of Function.amap, for one task at a time."""

    def __aiter__(self) -> "AsyncMap":
        return self

    async def __anext__(self) -> object:
        found = await self._next(asks.Looping)
        if found is None:
            raise StopAsyncIteration
        return found[1]

    async def numbered(self) -> AsyncIterator[tuple[int, object]]:
        while (found := await self._next(asks.Looping)) is not None:
            yield found

    async def acancel(self, reason: str = "") -> int:
        return await self._cancel(asks.Looping, reason)
