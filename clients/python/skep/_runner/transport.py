"""Calls, spawns and outcomes over the runner's channel (docs/reference/nested-calls.md)."""

from __future__ import annotations

import math
import os
import time

from .._caller import errors, payloads, trace
from .._caller.options import checked_key, milliseconds_of
from .._caller.transport import Caller, Outcome, Transport
from . import asks, base, lazy

if base.TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    from .._caller.aliases import Trace
    from .._caller.function import Function
    from .._caller.invocation import Invocation
    from .._caller.options import SpawnOptions
    from .._caller.transport import Call, Children, Items
    from .handler import Context

GRACE_S = 1.0  # for the leader's own answer that a timeout has passed
REASON_BYTES_MAX = 200


def encode_trace(given: Trace | None, parent: asks.Asker) -> bytes:
    """The agent validates the context, and shortens it further."""
    inherited = None if parent.context is None else parent.context.trace
    head, state = trace.context_of(given, inherited)
    if head[base.TRACE_PARENT_BYTES :].startswith("-") and not head.startswith("00"):
        head = head[: base.TRACE_PARENT_BYTES]  # Later versions may add fields.
    if len(head) != base.TRACE_PARENT_BYTES or not head.isascii():
        return b""
    if len(state) > trace.HEADER_CHARS_MAX or not state.isascii():
        return head.encode()
    return (head + state).encode()


def outcome_of(invocation: str, answer: asks.Answer) -> Outcome:
    """From the answer to a RESULT, for an invocation that has ended."""
    outcome = Outcome(invocation)
    outcome.in_own_namespace = bool(answer.flags & asks.OWN_NAMESPACE)
    if answer.state != asks.DONE:
        code = "CANCELED" if answer.state == asks.CANCELED else answer.result_code
        outcome.error = answer.error(errors.OF_WORK.get(code, errors.Failed), code)
    elif answer.flags & asks.OUTPUT_IN_PARTS and not answer.flags & asks.OMITTED:
        (outcome.size,) = lazy.large.SIZE.unpack(answer.data)
    elif not answer.flags & asks.OMITTED:
        outcome.data = answer.data
    return outcome


class NestedCaller(Caller):
    """The code of a function. `made_in` is the invocation in which the asking object was made."""

    def __init__(self, made_in: Context | None) -> None:
        self.made_in = made_in

    def _transport(self, blocks: bool) -> ChannelTransport:
        return ChannelTransport(self.made_in, asks.Blocking if blocks else asks.Looping)

    def _function_path(self, name: str) -> str:
        return name  # The cluster checks it.

    def _invocation_id(self, text: str) -> str:
        return asks.id_text(*asks.id_parts(text)) or text


class Spawner:
    """Spawns children of one parent, for one function and with the same options."""

    def __init__(self, transport: ChannelTransport, name: str, options: SpawnOptions) -> None:
        self.name = name
        self.how = transport.how
        self.parent = asks.parent_of(transport.made_in, spawns=True)
        self.flags = (asks.DETACH if options.detach else 0) | (asks.ONCE if options.once else 0)
        self.fails_fast = options.fails_fast
        self.fields: dict[str, Any] = {
            **options.fields,
            "trace": encode_trace(options.trace, self.parent),
        }

    def request(self, payload: bytes, key: str, flags: int = 0) -> asks.Request:
        return asks.Request(
            self.parent,
            asks.SPAWN,
            function=self.name,
            text=key,
            payload=payload,
            flags=self.flags | flags,
            fails_fast=self.fails_fast,
            **self.fields,
        )

    async def spawn(self, data: bytes, key: str, is_derived: bool) -> asks.Answer:
        """is_derived: the key covers the input."""
        try:
            if len(data) <= base.FRAME_BYTES_MAX:
                return await asks.answer_of(self.how, self.request(data, key))
            context = self.parent.context
            is_retry = context is not None and (context.attempt or 1) > 1
            if is_derived and is_retry and (earlier := await self.find_large(key, len(data))):
                return earlier
            large = lazy.large
            upload = await large.waiting(
                self.how, large.upload, self.parent, self.name, data, self.fails_fast
            )
            return await asks.answer_of(self.how, self.request(upload, key, asks.IN_PARTS))
        except errors.Error as error:
            error.key = key
            raise

    async def find_large(self, key: str, size: int) -> asks.Answer | None:
        """The child of an earlier attempt, unless that child has failed.

        Uploading its input again could fail, because the outputs that this attempt must read may
        fill the store. A spawn of an unknown upload compares only the key and the size.
        """
        upload = lazy.large.SIZE.pack(size) + os.urandom(16).hex().encode()
        try:
            child = await asks.answer_of(self.how, self.request(upload, key, asks.IN_PARTS))
            look = asks.Request(
                self.parent,
                asks.RESULT,
                invocation=child.invocation,
                flags=asks.SMALL | asks.IN_PARTS,
            )
            state = (await asks.answer_of(self.how, look)).state
        except (errors.Invalid, errors.Gone):
            return None
        return child if state in (asks.QUEUED, asks.DONE) else None


class ChannelTransport(Transport):
    """The transport of a function. _caller/transport.py describes the methods."""

    def __init__(self, made_in: Context | None, how: asks.How) -> None:
        self.made_in = made_in
        self.how = how

    def encode(self, function: Function, payload: object) -> bytes:
        if isinstance(payload, os.PathLike):
            raise errors.Invalid(
                f"payload has the type {type(payload).__name__}, whose file only a client's spawn "
                "reads: pass str(path) for the name, or path.read_bytes() for the content"
            )
        return payloads.encode(payload)

    # Calls

    def call_request(self, call: Call, flags: int) -> asks.Request:
        if call.revision is not None:
            raise errors.Invalid("revision: only a client can choose the revision of a call")
        parent = asks.parent_of(self.made_in)
        timeout_ms = milliseconds_of("timeout", call.timeout) if call.timeout < math.inf else 0
        return asks.Request(
            parent,
            asks.CALL,
            function=call.function.name,
            payload=call.payload,
            flags=flags | asks.IN_PARTS,
            repeatable=call.again,
            timeout_ms=timeout_ms,
            trace=encode_trace(call.trace, parent),
        )

    async def call(self, call: Call) -> tuple[bytes, str | None]:
        until = time.monotonic() + call.timeout + GRACE_S
        request = self.call_request(call, 0)
        try:
            await asks.wait_any(self.how, [request], until)
            if request.has_streamed:
                return await lazy.items.joined(self.how, request, until)
        finally:
            request.drop()
        if request.answer is not None:
            return request.answer.data, request.answer.invocation
        message = f"the call of {call.function.name} was not answered within its timeout"
        raise request.error or errors.Timeout(message)

    def stream(self, call: Call) -> Items:
        def begin() -> asks.Request:
            return self.call_request(call, asks.STREAM)

        return lazy.items.ChannelItems(self.how, begin, call.timeout + GRACE_S)

    # Spawns

    async def spawn(
        self, function: Function, payload: object, key: str | None, options: SpawnOptions
    ) -> Invocation:
        spawner = Spawner(self, function.name, options)
        data = await self.read_payload(function, payload)
        is_derived = key is None
        key = spawner.parent.key_of(function.name, data) if key is None else checked_key(key)
        answer = await spawner.spawn(data, key, is_derived)
        spawned = lazy.api.Invocation(answer.invocation or "", function._output)
        spawned._client = NestedCaller(spawner.parent.context)
        spawned.key = key
        spawned.existing = bool(answer.flags & asks.EXISTING)
        return spawned

    async def read_payload(self, function: Function, payload: object) -> bytes:
        """A file or an iterator is read into memory, because the child's key covers the input."""
        try:
            return self.encode(function, payload)
        except errors.Invalid:
            if isinstance(payload, os.PathLike) or not payloads.is_stream(payload):
                raise
        from .._caller.source import Source

        source = Source(payload, blocks=self.how is asks.Blocking)
        return await source.part(payloads.BYTES_MAX + 1)

    def children(
        self, function: Function, key: str | None, release: bool | None, options: SpawnOptions
    ) -> Children:
        spawner = Spawner(self, function.name, options)
        reader = ChannelTransport(spawner.parent.context, self.how)
        return lazy.map_children.ChannelChildren(reader, spawner, key, bool(release))

    # Invocations

    def request(self, invocation: str, kind: int, **fields: Any) -> asks.Request:
        return asks.Request(asks.parent_of(self.made_in), kind, invocation=invocation, **fields)

    def result_request(self, invocation: str, *, waits: bool, small: bool = False) -> asks.Request:
        """small: the answer omits an output over 4 KiB."""
        flags = asks.IN_PARTS | asks.SMALL if small else asks.IN_PARTS
        timeout_ms = int(asks.WAIT_S * 1000) if waits else 0
        return self.request(invocation, asks.RESULT, flags=flags, timeout_ms=timeout_ms)

    async def outcome(self, invocation: str, seconds: float) -> Outcome:
        answer = None
        with _Concerning(invocation):
            if seconds:
                request = self.result_request(invocation, waits=True)
                answer = await asks.answer_by(self.how, request, time.monotonic() + seconds)
            if answer is None:
                request = self.result_request(invocation, waits=False)
                answer = await asks.answer_by(self.how, request, time.monotonic() + GRACE_S)
            if answer is None or answer.state == asks.QUEUED:
                raise errors.NotEnded(f"{invocation} has not finished yet")
        return outcome_of(invocation, answer)

    async def output(self, outcome: Outcome) -> bytes:
        if outcome.data is None and not outcome.size:  # A map has asked only for small outputs.
            with _Concerning(outcome.invocation):
                request = self.result_request(outcome.invocation, waits=False)
                outcome = outcome_of(outcome.invocation, await asks.answer_of(self.how, request))
        if outcome.error is not None:
            raise outcome.error
        if outcome.data is not None:
            return outcome.data
        with _Concerning(outcome.invocation):
            return await lazy.large.waiting(self.how, self.parts_of(outcome).readall)

    async def fetch(self, outcome: Outcome, write: Callable[[bytes], object]) -> None:
        def copy(parts: lazy.large.Parts) -> None:
            while part := parts.read(base.FRAME_BYTES_MAX):
                write(part)

        with _Concerning(outcome.invocation):
            await lazy.large.waiting(self.how, copy, self.parts_of(outcome))

    def parts_of(self, outcome: Outcome) -> lazy.large.Parts:
        return lazy.large.Parts(asks.parent_of(self.made_in), outcome.size, outcome.invocation)

    async def cancel(self, invocation: str, reason: str) -> bool:
        text = " ".join(reason.split()).encode()[:REASON_BYTES_MAX].decode(errors="ignore")
        with _Concerning(invocation):
            try:
                await asks.answer_of(self.how, self.request(invocation, asks.CANCEL, text=text))
            except errors.Invalid as error:
                if error.code != "CONFLICT":
                    raise
                request = self.result_request(invocation, waits=False, small=True)
                return bool((await asks.answer_of(self.how, request)).state == asks.CANCELED)
        return True

    async def release(self, invocation: str) -> None:
        with _Concerning(invocation):
            await asks.answer_of(self.how, self.request(invocation, asks.RELEASE))

    async def forget(self, invocation: str, waits_for_it: bool) -> None:
        """The leader gets this request before the parent's next request, or its result."""
        request = self.request(invocation, asks.RELEASE, flags=asks.FORGET)
        asks.sent.pop(request.number, None)

    async def note_read(self, outcome: Outcome) -> None:
        """The output stays, because a retry of the parent reads it again."""


class _Concerning:
    """Names the invocation in the errors of a `with` block."""

    def __init__(self, invocation: str) -> None:
        self.invocation = invocation

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if isinstance(error, errors.Error):
            error.invocation = self.invocation
