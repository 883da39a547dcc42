"""A request to the API, and the errors that the API's answers describe."""

from __future__ import annotations

import base64
import dataclasses
import json
import math
import re
import time
from typing import Any

from .._caller import trace
from .._caller.aliases import Trace
from .._caller.errors import (
    OF_REQUEST,
    OF_WORK,
    Busy,
    Canceled,
    Denied,
    Error,
    Failed,
    Invalid,
    Unknown,
    Unreachable,
)
from .._caller.options import milliseconds_of
from .._caller.transport import Outcome
from .connection import Deadline, LateCheck
from .limits import ANSWER_S, GRACE_S, TIMER_S_MAX
from .pool import Ticket

SHARED_WAIT_S = 1.0  # on a connection that other waits may need
# A malformed id would fail a whole batch.
INVOCATION_ID = re.compile(r"v-[0-7][0-9A-HJKMNP-TV-Z]{25}")


@dataclasses.dataclass
class Request:
    """`path` follows /api/v1, and `lane` is one of pool.LANES."""

    method: str
    path: str
    lane: str
    parameters: dict[str, Any] = dataclasses.field(default_factory=dict)
    body: bytes = b""
    key: str | None = None
    waits: float = 0.0  # how long the server may think
    until: float = math.inf  # the end of the caller's timeout
    grace: float = GRACE_S
    needs: tuple[str, ...] = ()  # keys of the answer, where that is JSON
    not_found: type[Error] = Invalid
    # the invocations whose outcomes it reads; such a request changes nothing
    ids: list[str] = dataclasses.field(default_factory=list)
    repeatable: bool = True  # twice is harmless
    fails_fast: bool = False  # as in SpawnOptions
    delayed: bool = False  # it has spent some of its timeout in the queue or on earlier tries
    stream: bool = False  # it asks for the output item by item
    trace: str = ""  # header lines
    when_late: LateCheck | None = None

    @property
    def deadline(self) -> Deadline:
        return Deadline(self.until, self.grace)

    @property
    def awaited(self) -> str | None:
        """The ID in a wait for one outcome, which can share its connection with other waits."""
        is_single_wait = self.lane == "wait" and self.method == "GET"
        if is_single_wait and INVOCATION_ID.fullmatch(self.ids[0]):
            return self.ids[0]
        return None

    def queue_s(self) -> float | None:
        """For how long the request may wait for a connection. None: without a limit."""
        left = self.until - time.monotonic()
        if self.lane == "poll":
            left += ANSWER_S  # A poll has no time of its own, but is still worth its turn.
        return max(0.0, left) if left < TIMER_S_MAX else None

    def fitted(self, ticket: Ticket) -> Request:
        """What to send now: the server gets the time that is left, and the IDs of the riders."""
        waits = max(0.0, min(self.waits, self.until - time.monotonic()))
        if ticket.lane == "wait":
            waits = min(waits, SHARED_WAIT_S)
        if self.ids:
            return self._for_outcomes(ticket.riders, waits)
        if self.delayed and self.lane == "call" and "timeout_ms" in self.parameters:
            parameters = {**self.parameters, "timeout_ms": milliseconds_of("timeout", waits)}
            return dataclasses.replace(self, waits=waits, parameters=parameters)
        return self

    def _for_outcomes(self, riders: list[Ticket], waits: float) -> Request:
        wait_ms = math.ceil(waits * 1000)
        if self.method == "GET" and not riders:
            return dataclasses.replace(self, waits=waits, parameters={"wait_ms": wait_ms})
        ids = list(dict.fromkeys([*self.ids, *(rider.awaited for rider in riders)]))
        body = json.dumps({"ids": ids, "wait_ms": wait_ms}).encode()
        return Request(
            "POST",
            "/outcomes",
            self.lane,
            body=body,
            waits=waits,
            until=self.until,
            grace=self.grace,
            needs=("items", "errors"),
        )


def path_part(what: str, text: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9._-]*", text):
        raise Invalid(f"{text!r} is not a valid {what}")
    return text


def error_of(kind: type[Error], fields: dict[str, Any]) -> Error:
    """Of a problem, an item of a batch, or an outcome."""
    error = kind(fields.get("detail") or fields.get("message") or fields.get("code"))
    error.code = str(fields.get("code", kind.code))
    error.invocation = fields.get("invocation") or None
    if fields.get("retry_after_ms"):
        error.retry_after = fields["retry_after_ms"] / 1000
    if isinstance(error, Failed) and fields.get("output_base64"):
        error.output = base64.b64decode(fields["output_base64"])
    return error


def refusal_of(fields: dict[str, Any], not_found: type[Error] = Invalid) -> Error:
    code = str(fields.get("code"))
    if code == "LIMIT" and fields.get("invocation"):
        return error_of(Failed, fields)  # It has run, and its output is too large.
    return error_of(not_found if code == "NOT_FOUND" else OF_REQUEST.get(code, Error), fields)


def is_transient(error: Error) -> bool:
    """Whether the same request may fare better later."""
    if isinstance(error, Busy):
        return error.retry_after is not None
    return isinstance(error, (Unreachable, Unknown))


def in_doubt(error: Error) -> Error:
    """What to raise when an earlier try may have had its effect, which `error` would deny."""
    if not isinstance(error, (Unreachable, Busy, Denied)):
        return error
    doubt = Unknown(f"an answer was lost, and then: {error}")
    doubt.__cause__ = error
    return doubt


def function_path(name: str, kind: str = "function") -> str:
    """The API's path of NAME or NAMESPACE/NAME. `kind` may also be "application"."""
    namespace, slash, own = name.rpartition("/")
    prefix = f"/namespaces/{path_part('namespace name', namespace)}" if slash else ""
    return f"{prefix}/{kind}s/{path_part(f'{kind} name', own)}"


def trace_headers(given: Trace | None) -> str:
    """A value that no header can hold is left out, since a trace context never fails a request."""
    lines = ""
    for name, value in zip(("traceparent", "tracestate"), trace.context_of(given)):
        if len(value) > trace.HEADER_CHARS_MAX or not re.fullmatch(r"[\t -~]+", value):
            break
        lines += f"{name}: {value}\r\n"
    return lines


def outcome_of(fields: dict[str, Any]) -> Outcome:
    """From the fields of an invocation that has ended."""
    outcome = Outcome(fields["invocation"])
    outcome.function = fields.get("function")
    outcome.size = fields.get("output_bytes", 0)
    if fields["state"] == "canceled":
        outcome.error = error_of(Canceled, fields)
    elif fields["state"] != "done":
        outcome.error = error_of(OF_WORK.get(fields["code"], Failed), fields)
    elif fields.get("output_parts"):
        outcome.data = None
    elif fields.get("output") is not None:
        outcome.data = fields["output"].encode()
    else:
        outcome.data = base64.b64decode(fields.get("output_base64", ""))
    return outcome
