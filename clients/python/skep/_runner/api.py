"""What `import skep` has in a function: the client's calls, spawns and maps, which need no address and no token here."""

from __future__ import annotations

import collections
import json
import math
import os
import re
import sys
import time
from collections.abc import AsyncIterator, Iterator

from . import asks, base, errors, lazy, traces
from .errors import Error, Invalid

if base.TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .base import T

KEY_BYTES_MAX = 128
GRACE_S = 1.0  # for the leader's own answer that a timeout has passed
MAP_SPAWNS_MAX, MAP_WAITS_MAX = 64, 192  # open requests of one map
PROGRESS_S = 10.0
LOOK_S = 0.005  # for outputs, between two uploads
UNIT_S = {"ms": 0.001, "s": 1, "min": 60, "m": 60, "h": 3600, "d": 86400}
AMOUNT = r"(\d+(?:\.\d+)?) ?(ms|s|min|m|h|d)"
END = object()

Progress = collections.namedtuple("Progress", "spawned ended failed total")


def seconds_of(name: str, value: Any) -> float:
    if hasattr(value, "total_seconds"):
        value = value.total_seconds()
    if isinstance(value, str) and re.fullmatch(f"(?:{AMOUNT})+", value):
        return sum(float(number) * UNIT_S[unit] for number, unit in re.findall(AMOUNT, value))
    if isinstance(value, (int, float)) and 0 <= value < math.inf:
        return value
    raise errors.Invalid(f'{name}: {value!r} is not a duration: give seconds, a timedelta, or a string such as "1h30m"')


def options_of(priority: int | None = None, at: Any = None, detach: bool = False, **durations: object) -> dict[str, Any]:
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


def encode(payload: object) -> bytes:
    status, data = (base.OK, b"") if payload is None else base.encode(payload, base.LARGE_BYTES_MAX)
    if status != base.OK:
        raise errors.Invalid(re.sub(r"^the (result|output)", "the payload", data.decode()))
    return data


def finite(text: str) -> float:
    if not math.isfinite(number := float(text)):
        raise ValueError(f"{text[:40]} is not a finite float")
    return number


def decode(answer: asks.Answer, output: str) -> Any:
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


def value_of(outcome: asks.Answer, output: str) -> Any:
    """Of an invocation that has ended; raises what it ended with."""
    if outcome.state != asks.DONE:
        code = "CANCELED" if outcome.state == asks.CANCELED else outcome.result_code
        raise outcome.error(errors.OF_WORK.get(code, errors.Failed), code)
    return decode(outcome, output)


class Invocation:
    """A durable invocation that this function has spawned. `existing`: its key was known, as in a retry of the parent."""

    def __init__(self, invocation_id: str, output: str = "auto") -> None:
        self.id, self._output, self._made_in = asks.id_text(*asks.id_parts(invocation_id)), output_check(output), asks.context_now()
        self.key: str | None = None
        self.existing = False
        self._in_own_namespace = False  # known once it has ended

    def __repr__(self) -> str:
        return f"<skep.Invocation {self.id}>"

    def result(self, timeout: object = None) -> Any:
        """Waits for the end and returns the output, or raises what it ended with. NotEnded after `timeout`; 0 only looks."""
        return asks.run(self._result(asks.Blocking, timeout))

    async def aresult(self, timeout: object = None) -> Any:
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

    def _request(self, kind: int, **fields: Any) -> asks.Request:
        if kind == asks.RESULT:
            fields["flags"] = fields.get("flags", 0) | asks.IN_PARTS
        return asks.Request(asks.parent_of(self._made_in), kind, invocation=self.id, **fields)

    async def _ask(self, how: asks.How, kind: int, until: float = math.inf, **fields: Any) -> Any:
        try:
            answer = await asks.answer_by(how, self._request(kind, **fields), until)
            if answer is not None and answer.flags & asks.OUTPUT_IN_PARTS:
                large = lazy.large
                parts = large.Parts(asks.parent_of(self._made_in), large.SIZE.unpack(answer.data)[0], self.id)
                answer.data = await large.waiting(how, parts.readall)
            return answer
        except errors.Error as error:
            error.invocation = self.id
            raise

    async def _result(self, how: asks.How, timeout: object) -> Any:
        seconds = math.inf if timeout is None else seconds_of("timeout", timeout)
        outcome = await self._ask(how, asks.RESULT, time.monotonic() + seconds, timeout_ms=int(asks.WAIT_S * 1000)) if seconds else None
        outcome = outcome or await self._ask(how, asks.RESULT, time.monotonic() + GRACE_S)
        if outcome is None or outcome.state == asks.QUEUED:
            raise errors.make(errors.NotEnded, f"{self.id} has not finished yet", invocation=self.id)
        self._in_own_namespace = bool(outcome.flags & asks.OWN_NAMESPACE)
        return value_of(outcome, self._output)

    async def _cancel(self, how: asks.How, reason: str) -> bool:
        try:
            await self._ask(how, asks.CANCEL, text=" ".join(reason.split()).encode()[:200].decode(errors="ignore"))
        except errors.Invalid as error:
            if error.code != "CONFLICT":
                raise
            return bool((await self._ask(how, asks.RESULT, flags=asks.SMALL)).state == asks.CANCELED)
        return True


class Function:
    """A function that `calls` in the manifest names. A payload is bytes as they are, None for nothing, and anything else as JSON."""

    def __init__(self, name: str, output: str = "auto", arrays: bool = False) -> None:
        if not isinstance(name, str):
            raise errors.Invalid(f"{name!r} is not a function's name")
        self._arrays = arrays
        self.name, self._output, self._made_in = name, output_check(output), asks.context_now()

    def __repr__(self) -> str:
        return f"<skep.Function {self.name}>"

    def call(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> Any:
        """Runs it and returns the output. The call is sent once, unless `again` says that twice is harmless."""
        return asks.run(self._call(asks.Blocking, payload, timeout, again, trace))

    async def acall(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> Any:
        return await self._call(asks.Looping, payload, timeout, again, trace)

    def stream(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> Iterator[Any]:
        """Iterates over the output as the function sends it. The call begins with the first read, and closing the iterator cancels it."""
        return self._stream(lazy.items.Stream, payload, timeout, again, trace)

    def astream(self, payload: object = None, *, timeout: object = None, again: bool = False, trace: object = None) -> AsyncIterator[Any]:
        return self._stream(lazy.items.AsyncStream, payload, timeout, again, trace)

    def spawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: object = None, at: Any = None,
              deadline: object = None, ttl: object = None, timeout: object = None, detach: bool = False, trace: object = None) -> Invocation:
        """Returns once the cluster has promised to run it. With `detach`, a cancel or timeout of this invocation does not reach it."""
        options = options_of(priority, at, detach, delay=delay, deadline=deadline, ttl=ttl, timeout=timeout)
        return asks.run(self._spawn(asks.Blocking, payload, key, options, trace))

    async def aspawn(self, payload: object = None, *, key: str | None = None, priority: int | None = None, delay: object = None, at: Any = None,
                     deadline: object = None, ttl: object = None, timeout: object = None, detach: bool = False, trace: object = None) -> Invocation:
        return await self._spawn(asks.Looping, payload, key, options_of(priority, at, detach, delay=delay, deadline=deadline, ttl=ttl, timeout=timeout), trace)

    def map(self, inputs: Any, **options: Any) -> Map:
        """One durable invocation an input, and an iterator over their outputs. MapBase has the options."""
        return Map(self, iter(inputs), **options)

    def amap(self, inputs: Any, **options: Any) -> AsyncMap:
        return AsyncMap(self, aiter(inputs) if hasattr(inputs, "__aiter__") else iter(inputs), **options)

    def _request(self, data: bytes, timeout: object, again: bool, trace: object, flags: int = 0) -> asks.Request:
        parent, options = asks.parent_of(self._made_in), options_of(timeout=timeout)
        options.update(flags=flags | asks.IN_PARTS, trace=traces.encode(trace, parent.context))
        return asks.Request(parent, asks.CALL, function=self.name, payload=data, repeatable=again, **options)

    def _stream(self, kind: Callable[..., T], payload: object, timeout: object, again: bool, trace: object) -> T:
        data, seconds = encode(payload), math.inf if timeout is None else seconds_of("timeout", timeout) + GRACE_S
        return kind(lambda: self._request(data, timeout, again, trace, asks.STREAM), decode, self._output, seconds)

    async def _call(self, how: asks.How, payload: object, timeout: object, again: bool, trace: object) -> Any:
        until = math.inf if timeout is None else time.monotonic() + seconds_of("timeout", timeout) + GRACE_S
        request = self._request(encode(lazy.arrays.dumps(payload, "payload") if self._arrays else payload), timeout, again, trace)
        try:
            await asks.wait_any(how, [request], until)
            answer = await lazy.items.joined(how, request, until) if request.has_streamed else request.answer
        finally:
            request.drop()
        if answer is None:
            raise request.error or errors.Timeout(f"the call of {self.name} was not answered within its timeout")
        for value in lazy.arrays.output_of(answer.data) if self._arrays else ():
            return value
        return decode(answer, self._output)

    def _spawned(self, parent: asks.Asker, answer: asks.Answer, key: str) -> Invocation:
        spawned = Invocation(answer.invocation or "", self._output)
        spawned.key, spawned.existing, spawned._made_in = key, bool(answer.flags & asks.EXISTING), parent.context
        return spawned

    async def _find_large(self, how: asks.How, parent: asks.Asker, key: str, size: int, options: dict[str, Any]) -> Invocation | None:
        """The child of an earlier attempt, unless it has failed. To upload its input again could fail, because the outputs that this
        attempt must read may fill the store. A spawn of an unknown upload compares only the key and the size."""
        payload = lazy.large.SIZE.pack(size) + os.urandom(16).hex().encode()
        request = asks.Request(parent, asks.SPAWN, function=self.name, text=key, payload=payload, **{**options, "flags": options["flags"] | asks.IN_PARTS})
        try:
            child = self._spawned(parent, await asks.answer_of(how, request), key)
            look = asks.Request(parent, asks.RESULT, invocation=child.id, flags=asks.SMALL | asks.IN_PARTS)
            return child if (await asks.answer_of(how, look)).state in (asks.QUEUED, asks.DONE) else None
        except (errors.Invalid, errors.Gone):
            return None

    async def _spawn(self, how: asks.How, payload: object, key: str | None, options: dict[str, Any], trace: object) -> Invocation:
        parent, data = asks.parent_of(self._made_in, True), encode(payload)
        is_derived, key = key is None, parent.key_of(self.name, data) if key is None else key_check(key)
        return await self._submit(how, parent, data, key, is_derived, {**options, "trace": traces.encode(trace, parent.context)})

    async def _submit(self, how: asks.How, parent: asks.Asker, data: bytes, key: str, is_derived: bool, options: dict[str, Any]) -> Invocation:
        """is_derived: the key covers the input."""
        repeats = is_derived and parent.context is not None and (parent.context.attempt or 1) > 1
        try:
            if len(data) > base.FRAME_BYTES_MAX:
                if repeats and (child := await self._find_large(how, parent, key, len(data), options)) is not None:
                    return child
                large = lazy.large
                data, options = await large.waiting(how, large.upload, parent, self.name, data), {**options, "flags": options["flags"] | asks.IN_PARTS}
            answer = await asks.answer_of(how, asks.Request(parent, asks.SPAWN, function=self.name, text=key, payload=data, **options))
        except errors.Error as error:
            error.key = key
            raise
        return self._spawned(parent, answer, key)


def function(name: str, *, output: str = "auto", arrays: bool = False) -> Function:
    """`name` is of this function's namespace, unless it is NAMESPACE/NAME."""
    return Function(name, output, arrays)


def invocation(invocation_id: str, *, output: str = "auto") -> Invocation:
    return Invocation(invocation_id, output)


class MapBase:
    """A map works while it is read. At most `window` inputs are spawned and not yet read, and a large output is fetched when it is read.
    Outputs are kept for a retry of the parent, unless `release` is true."""

    def __init__(self, callee: Function, inputs: Any, *, ordered: bool = True, errors: str = "raise", window: int = 1000, key: str | None = None,
                 progress: Any = False, priority: int | None = None, deadline: object = None, ttl: object = None, timeout: object = None,
                 release: bool | None = None, detach: bool = False, trace: object = None) -> None:
        if errors not in ("raise", "return") or not isinstance(window, int) or window < 1:
            raise Invalid('errors must be "raise" or "return", and window at least 1')
        self.key = None if key is None else key_check(key, room=20)
        self._callee, self._inputs, self._parent = callee, inputs, asks.parent_of(callee._made_in, True)
        self._ordered, self._raises, self._window, self._release = ordered, errors == "raise", window, release
        self._options = options_of(priority, None, detach, deadline=deadline, ttl=ttl, timeout=timeout)
        self._options["trace"] = traces.encode(trace, self._parent.context)
        self._report = progress if callable(progress) else self._print if progress else None
        self._total = inputs.__length_hint__() if hasattr(inputs, "__length_hint__") else None
        self._reported: Progress | None = None
        self._prefix, self._printed = "", time.monotonic()
        self._taken = self._spawned = self._finished = self._failed = self._given = 0
        self._large: tuple[int, bytes, str] | None = None  # the index, data and key of the input that is being uploaded
        # An input moves through these four, by its index.
        self._spawning: dict[int, tuple[asks.Request, str]] = {}  # with the key
        self._queued: dict[int, Invocation] = {}
        self._waiting: dict[int, tuple[asks.Request, Invocation]] = {}
        self._ended: dict[int, tuple[asks.Answer | Error, Invocation | None]] = {}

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

    def _end(self, index: int, outcome: asks.Answer | Error, child: Invocation | None) -> None:
        self._ended[index] = outcome, child
        self._finished += 1
        self._failed += isinstance(outcome, errors.Error) or outcome.state != asks.DONE

    async def _spawn_more(self, how: asks.How) -> bool:
        """Returns True after a large input, so that outputs are read between the uploads."""
        while not self._large and self._inputs is not None and self._taken - self._given < self._window and len(self._spawning) < MAP_SPAWNS_MAX:
            payload = await anext(self._inputs, END) if hasattr(self._inputs, "__anext__") else next(self._inputs, END)
            if payload is END:
                self._inputs, self._total = None, self._taken
                break
            index, self._taken = self._taken, self._taken + 1
            try:
                data = encode(payload)
            except errors.Invalid as error:
                self._end(index, error, None)
                continue
            key = self._key(index, data)
            if len(data) > base.FRAME_BYTES_MAX:
                self._large = index, data, key
            else:
                self._spawning[index] = asks.Request(self._parent, asks.SPAWN, function=self._callee.name, text=key, payload=data, **self._options), key
        if not self._large:
            return False
        index, data, key = self._large
        try:
            self._queued[index] = await self._callee._submit(how, self._parent, data, key, self.key is None, self._options)
        except errors.Error as error:
            error.index = index
            raise
        self._large, self._spawned = None, self._spawned + 1
        return True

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
            if (outcome := request.answer or request.error) is not None:
                del self._waiting[index]
                self._end(index, outcome, child)
                for spawn, _ in self._spawning.values():
                    spawn.failing_since = None  # A full queue empties.
        while self._queued and len(self._waiting) < MAP_WAITS_MAX:
            index = next(iter(self._queued))
            self._waiting[index] = self._queued[index]._request(asks.RESULT, flags=asks.SMALL, timeout_ms=int(asks.WAIT_S * 1000)), self._queued[index]
            del self._queued[index]

    async def _read(self, how: asks.How, outcome: asks.Answer | Error, child: Invocation | None) -> Any:
        if isinstance(outcome, errors.Error):
            raise outcome
        assert child is not None
        value = value_of(await child._ask(how, asks.RESULT) if outcome.flags & asks.OMITTED else outcome, child._output)
        if self._release and outcome.flags & asks.OMITTED:
            await child._ask(how, asks.RELEASE)
        return value

    async def _next(self, how: asks.How) -> tuple[int, Any] | None:
        while (index := self._given if self._ordered else next(iter(self._ended), -1)) not in self._ended:
            has_more = await self._spawn_more(how)
            requests = [request for request, _ in (*self._spawning.values(), *self._waiting.values())]
            if requests:
                await asks.wait_any(how, requests, time.monotonic() + LOOK_S if has_more else math.inf)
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
            error.index, error.key = index, child.key if child else None
            if self._raises:
                raise
            return index, error

    async def _cancel(self, how: asks.How, reason: str) -> int:
        self._inputs = self._large = None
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

    def __iter__(self) -> Map:
        return self

    def __next__(self) -> Any:
        found = asks.run(self._next(asks.Blocking))
        if found is None:
            raise StopIteration
        return found[1]

    def numbered(self) -> Iterator[tuple[int, Any]]:
        """The outputs, each with the index of its input."""
        while (found := asks.run(self._next(asks.Blocking))) is not None:
            yield found

    def cancel(self, reason: str = "") -> int:
        """Ends the map and cancels what it has spawned; returns how many had not ended."""
        return asks.run(self._cancel(asks.Blocking, reason))


class AsyncMap(MapBase):
    """The outputs of Function.amap, for one task at a time."""

    def __aiter__(self) -> AsyncMap:
        return self

    async def __anext__(self) -> Any:
        found = await self._next(asks.Looping)
        if found is None:
            raise StopAsyncIteration
        return found[1]

    async def numbered(self) -> AsyncIterator[tuple[int, Any]]:
        while (found := await self._next(asks.Looping)) is not None:
            yield found

    async def acancel(self, reason: str = "") -> int:
        return await self._cancel(asks.Looping, reason)
