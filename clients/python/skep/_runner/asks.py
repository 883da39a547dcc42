"""Requests over the channel (docs/reference/runner-protocol.md). The agent repeats nothing, so a request is sent again from here."""

from __future__ import annotations

import _socket
import collections
import itertools
import math
import os
import select
import struct
import threading
import time

from .._caller import errors
from . import base, lazy
from .handler import Context

if base.TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    from .base import Frame
    from .runner import Runner

CALL, SPAWN, RESULT, CANCEL, RELEASE, DROP, CHECK, PART_GET, PART_PUT, _, CREDIT, INPUT = range(1, 13)
DETACH, SMALL, IN_PARTS, TRACED, STREAM, UPLOAD = 1, 2, 4, 8, 16, 64
ONCE, FORGET = 2, 1  # flags of a spawn, and of a release
EXISTING, RAN, OMITTED, OUTPUT_IN_PARTS, ITEM, INPUT_CREDIT, MORE, OWN_NAMESPACE = 1, 2, 4, 8, 16, 32, 64, 128
ANSWER_FLAGS_AT = 17
TAKES_FAILURE_OUTPUT = 1  # in place of a priority
QUEUED, DONE, DEAD, CANCELED = range(1, 5)
ASK_HEAD = struct.Struct("<IBBBBQQQQQQ")
ANSWER_HEAD = struct.Struct("<QQBBH")
PATIENCE_S = 60.0  # for an election, or for a limit that passes
CHECK_S = 3.0
BACKOFF_S, BACKOFF_S_MAX = 0.02, 1.0
WAIT_S = 60.0  # of one request for a result
READ_S = 0.1  # another thread may take the frame that a reading thread waits for
LOOP_S = 0.02  # after which a thread reads in place of the event loop, which may be waiting for that thread
POOL_MODULES = ("concurrent.futures.thread", "multiprocessing.pool")  # Their threads work for whoever submits.
SNAPSHOT_TEXT = "an instance that prepares a memory snapshot cannot call functions; call on first use"
# By wire number (common/status.h).
CODES = ("OK INVALID NOT_FOUND EXISTS LIMIT DENIED UNAVAILABLE TIMEOUT CANCELED UNKNOWN IO NOMEM CORRUPT NOT_LEADER FAILED CRASHED "
         "UNSUPPORTED CONFLICT INTERNAL").split()

numbers = itertools.count(1)
sent: dict[int, Request] = {}  # by id
abandoned: collections.deque[Request] = collections.deque()  # to be dropped later: a finalizer's thread may hold the channel's lock


def on_answer(frame: Frame) -> None:
    """Called by the thread that reads the channel."""
    interim = frame[1] == base.OK and frame[4][ANSWER_FLAGS_AT] & (ITEM | INPUT_CREDIT)
    request = sent.get(frame[2]) if interim else sent.pop(frame[2], None)
    if request is None:
        return
    if interim == INPUT_CREDIT:
        request.credit = max(request.credit, int.from_bytes(frame[4][ANSWER_HEAD.size:], "little"))
    elif interim:
        request.items.append(frame)
    else:
        request.frame = frame
    request.wake()


def take_answers() -> None:
    """Reads answers while the runner does not: during set-up, and in hooks. Other frames stay in the channel for the runner."""
    channel = base.state.channel
    if not channel.reading.acquire(blocking=False):
        return
    try:
        while (kind := channel.sock.recv(1, _socket.MSG_PEEK | _socket.MSG_DONTWAIT)) == bytes([base.ANSWER]):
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


def code_name(number: int) -> str:
    return CODES[number] if number < len(CODES) else "INTERNAL"


def id_text(high: int, low: int) -> str | None:
    return Context((high, low), 0).invocation_id if high or low else None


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
        if os.environ.get("SKEP_SNAPSHOT") == "memory" and not base.state.is_restored:
            raise errors.make(errors.Invalid, SNAPSHOT_TEXT, code="UNSUPPORTED")
        if self.is_stopping or None in getattr(base.state.runner, "ahead", ()):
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

    def __init__(self, ident: int, context: Context) -> None:
        self.ident, self.context = ident, context
        self.counters: dict[str, Iterator[int]] = {}
        self.timed_out = False

    def check(self) -> None:
        """The agent refuses the requests of an invocation that has returned."""
        if self.timed_out or (self.context.remaining_ms == 0 and is_running(self.context)):
            self.timed_out = True
            raise errors.Timeout("the calling invocation has timed out")
        if self.context._canceled or None in base.state.serving().ahead:
            raise errors.Canceled("the calling invocation was canceled or has finished")

    def has_returned(self) -> bool:
        return not (is_running(self.context) or self.context._canceled or self.timed_out or has_failed(self.context))

    def key_of(self, name: str, data: bytes) -> str:
        """The same in each attempt of the parent, in whatever order its threads or tasks spawn. The id is in the hash, so
        that equal inputs of two parents cannot be told by their keys."""
        own = self.context.invocation_id
        tag = input_tag(f"{own} {name} ", data)
        return f"{own}.{tag}.{next(self.counters.setdefault(tag, itertools.count()))}"


Asker = Parent | Instance
parents_lock = threading.Lock()


def parent_for(context: Context) -> Parent:
    with parents_lock:
        if not hasattr(context, "_parent"):
            context._parent = Parent(context._ident, context)
        return context._parent


def is_running(context: Context) -> bool:
    return base.state.serving().running.get(context._ident) is context


def is_open(context: Context) -> bool:
    """The task of a canceled ASGI request goes on after its result, and must not start new work."""
    return is_running(context) or (context._canceled and context._ident in getattr(base.state.serving(), "tasks", ()))


def works_for(runner: Runner, ident: int) -> bool:
    """Whether this thread counts as part of the only invocation, though no context variable says so."""
    thread = threading.current_thread()
    if thread is threading.main_thread():
        return not runner.handler.is_async  # Otherwise this is a task that no handler has created.
    is_pooled = getattr(getattr(thread, "_target", None), "__module__", None) in POOL_MODULES
    return is_pooled or ident in getattr(thread, "_skep_during", (ident,))


def context_now() -> Context | None:
    """The Context of the invocation that the calling code belongs to, which may have ended. None for background code."""
    runner = base.state.runner
    if runner is None:
        return None
    if found := lazy.current.invocation.get():
        return found[1]
    only = list(runner.running.values()) if runner.concurrency == 1 else ()
    return only[0] if only and works_for(runner, only[0]._ident) else None


def has_failed(context: Context) -> bool:
    """What a failed invocation has left running must start no work, which its retry would start again. A web app's tasks serve later requests."""
    return hasattr(context, "_failed") and "SKEP_WEB" not in os.environ


def parent_of(made_in: Context | None, spawns: bool = False) -> Asker:
    """made_in: the Context in which the asking object was made. A handler's thread has no other when several invocations run.
    spawns: a worker thread or task may do that for the only invocation, whose retry must find the same children."""
    if base.state.pid != os.getpid():
        raise errors.Invalid("a process that a handler has started cannot call functions; use a thread, or a `server` function")
    if "SKEP_BATCH" in os.environ:  # The end of one member must not cancel the calls of its whole batch.
        return INSTANCE
    context, runner = context_now(), base.state.runner
    if context is not None and has_failed(context):
        raise errors.Canceled("the calling invocation was canceled or has failed")
    is_worker = context is None or (not is_running(context) and "SKEP_WEB" not in os.environ)
    if is_worker and spawns and runner is not None and runner.concurrency == 1:
        context = next(iter(list(runner.running.values())), None)
    context = context or made_in
    return parent_for(context) if context is not None and is_open(context) else INSTANCE


class Answer:
    def __init__(self, frame: Frame) -> None:
        _, status, _, arg, data, _ = frame
        output_bytes, retry_ms = divmod(arg, 1 << 32)
        end = len(data) - output_bytes
        self.failure_output = bytes(data[end:])
        high, low, self.state, self.flags, result = ANSWER_HEAD.unpack_from(data)
        self.code, self.result_code = code_name(status), code_name(result)
        self.invocation, self.data, self.retry_after = id_text(high, low), data[ANSWER_HEAD.size:end], retry_ms / 1000 or None

    def error(self, kind: type[errors.Error], code: str) -> errors.Error:
        text = self.data.decode(errors="replace") or code
        more = {"output": self.failure_output} if self.failure_output else {}
        return errors.make(kind, text, code=code, invocation=self.invocation, retry_after=self.retry_after, **more)


class Request:
    """One request with its repeats. It has ended when `answer` or `error` is set."""

    def __init__(self, parent: Asker, kind: int, *, function: str = "", text: str = "", payload: bytes = b"", invocation: str | None = None,
                 flags: int = 0, repeatable: bool = True, timeout_ms: int = 0, priority: int = 0, delay_ms: int = 0, at_ms: int = 0,
                 deadline_ms: int = 0, ttl_ms: int = 0, trace: bytes = b"", fails_fast: bool = False) -> None:
        parent.check()
        drop_abandoned()
        priority = TAKES_FAILURE_OUTPUT if kind in (CALL, RESULT) else priority
        self.unsent: memoryview | None = None  # of a call's large input
        self.offset = self.credit = 0  # likewise
        if kind == CALL and len(payload) > base.FRAME_BYTES_MAX:
            self.unsent, payload, flags = memoryview(payload), b"", flags | UPLOAD
        try:
            names = function.encode(), text.encode()
            head = ASK_HEAD.pack(timeout_ms, flags | (TRACED if trace else 0), priority, *map(len, names), delay_ms, at_ms, deadline_ms, ttl_ms,
                                 *(id_parts(invocation) if invocation else (0, 0)))
        except (struct.error, UnicodeError) as error:
            raise errors.Invalid(f"a name or an option is out of range: {error}") from None
        trace = trace and struct.pack("<H", len(trace)) + trace
        self.parent, self.kind, self.data = parent, kind, b"".join((head, *names, trace, payload))
        self.repeatable, self.waits = repeatable, kind == RESULT and timeout_ms > 0
        self.fails_fast = fails_fast  # as in SpawnOptions
        self.number = 0  # while it is not sent
        self.frame: Frame | None = None
        self.answer: Answer | None = None
        self.error: errors.Error | None = None
        self.failing_since: float | None = None
        self.items: Any = collections.deque() if kind == CALL else ()  # the frames that precede the last answer
        self.wake: Callable[[], None] = lambda: None
        self.is_output = kind == PART_PUT and not function
        self.outlives_parent = repeatable and bool(function or invocation) and not flags & STREAM
        self.backoff, self.in_doubt, self.has_streamed = BACKOFF_S, False, False
        self.send()

    def tell(self, kind: int, data: bytes = b"") -> None:
        base.state.channel.send(base.ASK, self.number, self.parent.ident, kind, data)

    def send(self) -> None:
        self.number, self.due = next(numbers), time.monotonic() + CHECK_S
        sent[self.number] = self
        self.tell(self.kind, self.data)

    def drop(self) -> None:
        if sent.pop(self.number, None) is not None:
            self.tell(DROP)

    def repeat(self, now: float, least: float = 0.0) -> None:
        self.number, self.due = 0, now + max(self.backoff, least)
        self.backoff = min(2 * self.backoff, BACKOFF_S_MAX)

    def take(self, answer: Answer, now: float) -> None:
        if answer.code == "CANCELED" and not answer.flags & RAN and self.outlives_parent and not self.has_streamed and self.parent.has_returned():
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
        if self.fails_fast and not self.in_doubt and kind is not errors.Canceled:
            self.error = answer.error(kind, answer.code)
            self.error._refused_at_once = True
        elif passes and not self.has_streamed and now - self.failing_since < PATIENCE_S:
            self.repeat(now, answer.retry_after or 0.0)
        elif self.in_doubt and kind in (errors.Unreachable, errors.Busy, errors.Denied):
            self.error = errors.Unknown(f"an answer was lost, and then: {answer.error(kind, answer.code)}")
        else:
            self.error = answer.error(kind, answer.code)

    def advance(self, now: float) -> bool:
        """Does what is due, and returns whether the request has ended, or has an item."""
        frame = self.frame  # Another thread may add the items that precede it.
        if self.credit:
            self.has_streamed = True
            lazy.items.send_input(self)
        if self.items:
            self.has_streamed = True
            return True
        if frame is not None:
            self.frame = None
            self.take(Answer(frame), now)
        if self.answer is not None or self.error is not None:
            return True
        if now >= self.due and not self.number:
            self.send()
        elif now >= self.due:
            self.due = now + CHECK_S
            self.tell(CHECK)
        return False


def is_read_by_waiters() -> bool:
    """With one plain invocation at a time, the runner's only thread is in the handler."""
    runner = base.state.runner
    return runner is not None and runner.concurrency == 1 and not runner.handler.is_async


def may_be_unread() -> bool:
    """Whether the runner may be in set-up or in a hook."""
    runner = base.state.runner
    return runner is None or (getattr(runner, "loop") is None if runner.handler.is_async else not runner.running)


class Blocking:
    """Waits without ever suspending its coroutine, so `run` takes that to its end in one step."""

    reading = threading.Lock()
    others: set[threading.Event] = set()  # the events of threads that wait while another reads

    def __init__(self) -> None:
        self.event = threading.Event()
        self.wake = self.event.set

    @staticmethod
    def read(seconds: float, take: Callable[[], object]) -> None:
        poller = select.poll()
        poller.register(base.state.channel.sock, select.POLLIN)
        if poller.poll(min(seconds, READ_S) * 1000):
            take()

    async def pause(self, seconds: float) -> None:
        runner: Any = base.state.runner
        is_main = threading.current_thread() is threading.main_thread()
        if may_be_unread():
            if is_main:
                self.read(min(seconds, LOOP_S), take_answers)
            elif not self.event.wait(min(seconds, LOOP_S)):
                take_answers()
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

    readers: dict[object, int] = {}  # how many wait on each loop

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
            self.loop.add_reader(base.RUNNER_FD, base.state.serving().look)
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


How = type[Blocking] | type[Looping]


async def wait_any(how: How, requests: list[Request], until: float = math.inf) -> None:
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


async def answer_by(how: How, request: Request, until: float) -> Answer | None:
    """None: `until` has come. That, or an interrupt, drops the request."""
    try:
        await wait_any(how, [request], until)
    finally:
        request.drop()
    if request.error is not None:
        raise request.error
    return request.answer


async def answer_of(how: How, request: Request) -> Answer:
    answer = await answer_by(how, request, math.inf)
    assert answer is not None
    return answer
