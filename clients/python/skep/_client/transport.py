"""Calls, spawns and outcomes over the HTTPS API."""

from __future__ import annotations

import contextlib
import functools
import itertools
import json
import math
import os
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from .._caller import errors, payloads
from .._caller.console import explain
from .._caller.errors import Error, Gone, Invalid, NotEnded, Timeout, Unknown, Unreachable
from .._caller.function import Function
from .._caller.invocation import Invocation
from .._caller.options import SpawnOptions, key_or_random, milliseconds_of
from .._caller.source import Source
from .._caller.transport import Call, Outcome, Transport
from .children import HttpsChildren
from .connection import Answer
from .forgetting import forget_request
from .items import HttpsItems
from .limits import FIRST_WAIT_S, GRACE_S, INLINE_BYTES_MAX, LONG_WAIT_S, PAYLOAD_BYTES_MAX
from .request import Request, outcome_of, trace_headers
from .waiting import BLOCKING, Waiter

if TYPE_CHECKING:
    from .client import Client

# GRACE_S of a call. Before the leader reports a timeout, it waits up to 1.5 s for the instance.
CALL_GRACE_S = GRACE_S + 1.5
WAIT_GRACE_S = 0.2  # GRACE_S of a wait for a result, where a missed answer does no harm


class HttpsTransport(Transport):
    """The transport of a Client. _caller/transport.py describes the methods."""

    def __init__(self, client: Client, waiter: Waiter) -> None:
        self.client = client
        self.waiter = waiter

    async def send(self, request: Request) -> Answer:
        return await self.client._request(self.waiter, request)

    def encode(self, function: Function, payload: object) -> bytes:
        if isinstance(payload, os.PathLike):
            raise Invalid(
                f"payload has the type {type(payload).__name__}, whose file only a spawn reads: "
                "pass str(path) for the name, or path.read_bytes() for the content"
            )
        return payloads.encode(payload)

    # Calls

    async def call(self, call: Call) -> tuple[bytes, str | None]:
        answer = await self.send(self.call_request(call))
        return answer.body, answer.headers.get("skep-invocation")

    def stream(self, call: Call) -> HttpsItems:
        return HttpsItems(self, self.call_request(call))

    def call_request(self, call: Call) -> Request:
        request = Request(
            "POST",
            call.function._path + "/call",
            "call",
            body=call.payload,
            waits=call.timeout,
            until=time.monotonic() + call.timeout,
            grace=CALL_GRACE_S,
            repeatable=call.again,
            trace=trace_headers(call.trace),
        )
        if self.client.on_wait:
            request.when_late = functools.partial(self.check_fit, call.function)
        if call.revision is not None:
            request.parameters["revision"] = call.revision
        if call.timeout < math.inf:
            request.parameters["timeout_ms"] = milliseconds_of("timeout", call.timeout)
        return request

    async def check_fit(self, function: Function, waiter: Waiter) -> None:
        """A call fails when starts fail, but it waits until its timeout for a node that fits."""
        until = time.monotonic() + GRACE_S
        request = Request(
            "GET", function._path, "cancel", until=until, needs=("name",), repeatable=False
        )
        try:
            fields = (await self.client._request(waiter, request)).json
        except Error:
            return
        if fields.get("stalled") == "no_fit":
            self.client._note_stall(function.name, fields)

    # Spawns

    async def spawn(
        self, function: Function, payload: object, key: str | None, options: SpawnOptions
    ) -> Invocation:
        request = Request(
            "POST",
            function._path + "/spawn",
            "spawn",
            dict(options.fields),
            key=key_or_random(key),
            needs=("invocation",),
            trace=trace_headers(options.trace),
            fails_fast=options.fails_fast,
        )
        if options.once:
            request.parameters["once"] = "true"
        try:
            if not payloads.is_stream(payload):
                payload = payloads.encode(payload)
            with contextlib.closing(Source(payload, blocks=self.waiter is BLOCKING)) as source:
                answer = await self.send_with_payload(function, request, source)
        except Error as error:
            error.key = request.key
            raise
        fields = answer.json
        spawned = Invocation(self.client, fields["invocation"], function._output)
        spawned.key = request.key
        spawned.existing = bool(fields.get("existing"))
        spawned._was_resent = answer.doubted
        spawned._has_private_key = key is None
        return spawned

    def children(
        self, function: Function, key: str | None, release: bool | None, options: SpawnOptions
    ) -> HttpsChildren:
        return HttpsChildren(self, function, key, release, options)

    async def send_with_payload(
        self, function: Function, request: Request, source: Source
    ) -> Answer:
        """A small payload is the request's body. A large payload is uploaded first, in parts."""
        part = await source.part(PAYLOAD_BYTES_MAX)
        if not await source.has_more():
            request.body = part
            return await self.send(request)
        path, upload = function._path + "/parts", {"upload": os.urandom(16).hex()}
        try:
            for number in itertools.count(1):
                put = Request("PUT", path, "spawn", {**upload, "number": number}, part)
                put.fails_fast = request.fails_fast
                await self.send(put)
                part = await source.part(PAYLOAD_BYTES_MAX)
                if not part:
                    break
            request.parameters.update(upload, upload_bytes=source.size)
            return await self.send(request)
        except Exception as error:
            if not isinstance(error, (Unreachable, Unknown)):
                with contextlib.suppress(Error):  # The upload also expires.
                    await self.send(Request("DELETE", path, "cancel", upload, repeatable=False))
            raise

    # Invocations

    async def ask(self, invocation: str, request: Request) -> Answer:
        """Sends a request that concerns one invocation."""
        request.not_found = Gone
        try:
            return await self.send(request)
        except Error as error:
            error.invocation = invocation
            raise

    async def state(
        self,
        invocation: str,
        lane: str = "poll",
        until: float = math.inf,
        grace: float = GRACE_S,
        waits: float = 0.0,
    ) -> dict[str, Any]:
        """The fields of the invocation, which may still be queued."""
        request = Request(
            "GET",
            f"/invocations/{invocation}/result",
            lane,
            waits=waits,
            until=until,
            grace=grace,
            needs=("state",),
            ids=[invocation],
        )
        try:
            return (await self.ask(invocation, request)).json
        except Timeout as error:
            # A wait that got no connection may have missed the outcome.
            if lane != "wait" or not error._unsent:
                raise
        return await self.state(invocation, "poll", until)

    async def outcome(self, invocation: str, seconds: float) -> Outcome:
        try:
            return outcome_of(await self.wait_for_end(invocation, seconds))
        except Error as error:
            if not error._expired:
                raise
            message = f"the state of {invocation} is not known: {error}"
            raise errors.make(NotEnded, message, invocation=invocation) from None

    async def wait_for_end(self, invocation: str, seconds: float) -> dict[str, Any]:
        until = time.monotonic() + seconds
        grace = max(WAIT_GRACE_S, GRACE_S - seconds)  # A short timeout still allows a round trip.
        lane, waits = ("wait", FIRST_WAIT_S) if seconds else ("poll", 0.0)
        blocked = ""  # why its output cannot be stored
        while True:
            fields = await self.state(invocation, lane, until, grace, waits)
            if fields["state"] != "queued":
                return fields
            self.client._note_stall(fields.get("function", ""), fields)
            is_over = time.monotonic() >= until
            if fields.get("blocked"):
                if not blocked and not is_over:
                    explain(f"still waiting: {fields['blocked']}")
                blocked = f": {fields['blocked']}"
            if is_over:
                message = f"{invocation} has not finished yet{blocked}"
                raise errors.make(NotEnded, message, invocation=invocation)
            waits = min(2 * waits, LONG_WAIT_S)

    async def fetch(self, outcome: Outcome, write: Callable[[bytes], object]) -> None:
        path = f"/invocations/{outcome.invocation}/output"
        for number, at in enumerate(range(0, outcome.size, PAYLOAD_BYTES_MAX), 1):
            request = Request("GET", path, "spawn", {"number": number})
            part = (await self.ask(outcome.invocation, request)).body
            if len(part) != min(PAYLOAD_BYTES_MAX, outcome.size - at):
                message = f"the part of the output at byte {at} has the wrong size"
                raise errors.make(Unreachable, message, invocation=outcome.invocation)
            write(part)

    async def cancel(self, invocation: str, reason: str) -> bool:
        parameters = {"reason": reason} if reason else {}
        request = Request("DELETE", f"/invocations/{invocation}", "cancel", parameters)
        try:
            await self.ask(invocation, request)
        except Invalid as error:
            if error.code != "CONFLICT":
                raise
            # It has ended, perhaps by a try of this very request whose answer was lost.
            return bool((await self.state(invocation))["state"] == "canceled")
        return True

    async def release(self, invocation: str) -> None:
        await self.ask(invocation, Request("DELETE", f"/invocations/{invocation}/result", "cancel"))

    async def forget(self, invocation: str, waits_for_it: bool) -> None:
        if waits_for_it:
            await self.send(forget_request([invocation]))
        else:
            self.client._forgetter.add(self.client, invocation)

    async def note_read(self, outcome: Outcome) -> None:
        """Lets a full store evict the output. The result does not depend on that request."""
        if outcome.size <= INLINE_BYTES_MAX:
            return
        body = json.dumps({"ids": [outcome.invocation]}).encode()
        until = time.monotonic() + GRACE_S
        request = Request(
            "POST", "/releases", "cancel", {"lazy": "true"}, body, repeatable=False, until=until
        )
        with contextlib.suppress(Error):
            await self.send(request)
