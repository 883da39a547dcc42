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
from .connection import LateCheck
from .limits import GRACE_S
from .pool import Ticket

SHARED_WAIT_S = 1.0  # on a connection that other waits may need
# A malformed id would fail a whole batch.
INVOCATION_ID = re.compile(r"v-[0-7][0-9A-HJKMNP-TV-Z]{25}")


@dataclasses.dataclass
class Request:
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
    delayed: bool = False  # it has spent some of its timeout in the queue or on earlier tries
    stream: bool = False  # it asks for the output item by item
    trace: str = ""  # header lines
    when_late: LateCheck | None = None

    def fitted(self, ticket: Ticket) -> Request:
        """What to send now: the server gets the time that is left, and the ids of the riders."""
        waits = max(
            0.0,
            min(
                self.waits,
                self.until - time.monotonic(),
                SHARED_WAIT_S if ticket.lane == "wait" else math.inf,
            ),
        )
        if self.method == "GET" and self.ids and not ticket.riders:
            return dataclasses.replace(
                self, waits=waits, parameters={"wait_ms": math.ceil(waits * 1000)}
            )
        if self.ids:
            ids = list(dict.fromkeys([*self.ids, *(rider.awaited for rider in ticket.riders)]))
            body = json.dumps({"ids": ids, "wait_ms": math.ceil(waits * 1000)}).encode()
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
        if self.delayed and "timeout_ms" in self.parameters and self.lane == "call":
            return dataclasses.replace(
                self,
                waits=waits,
                parameters={**self.parameters, "timeout_ms": milliseconds_of("timeout", waits)},
            )
        return self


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
    return isinstance(error, (Unreachable, Unknown)) or (
        isinstance(error, Busy) and error.retry_after is not None
    )


def in_doubt(error: Error) -> Error:
    """What to raise when an earlier try may have been done: an error that says "nothing was done"
    would be wrong.
    """
    if not isinstance(error, (Unreachable, Busy, Denied)):
        return error
    doubt = Unknown(f"an answer was lost, and then: {error}")
    doubt.__cause__ = error
    return doubt


def function_path(name: str) -> str:
    """The API's path of NAME or NAMESPACE/NAME."""
    namespace, slash, own = name.rpartition("/")
    prefix = f"/namespaces/{path_part('namespace name', namespace)}" if slash else ""
    return f"{prefix}/functions/{path_part('function name', own)}"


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
