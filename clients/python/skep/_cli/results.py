"""result: waits for the outcomes of durable invocations, and prints them.

An output goes to standard output unchanged, and the reason for a missing output to standard error.
"""

from __future__ import annotations

import base64
import contextlib
import json
import math
import sys
import time
from collections.abc import Iterator, Sequence
from typing import IO, cast

from .. import _client as skep
from . import api, console, ids
from .api import Row
from .arguments import Arguments

_LONG_POLL_S = 10.0
_AGAIN_S = 0.1
_BATCH_MAX = 256
_JSON_KEYS = (
    "invocation function tenant state code message attempts crashes priority key created_ms "
    "not_before_ms deadline_at_ms ended_ms expires_ms run_us node held"
).split()


def _is_awaited(outcome: Row) -> bool:
    """Work that an operator has paused does not end by itself."""
    return outcome["state"] == "queued" and not outcome.get("held")


def _outcome(invocation: str, until: float) -> Row:
    has_told = False
    while True:
        seconds = max(0.0, min(until - time.monotonic(), _LONG_POLL_S))
        outcome = api.request(
            api.client(),
            "GET",
            f"/invocations/{invocation}/result",
            {"wait_ms": round(seconds * 1000)},
            needs=("state",),
            waits=seconds,
        )
        if not _is_awaited(outcome) or time.monotonic() >= until:
            return outcome
        if outcome.get("blocked") and not has_told:
            console.tell(f"still waiting: {outcome['blocked']}")
            has_told = True
        time.sleep(_AGAIN_S)


def _output(outcome: Row) -> bytes | None:
    """None: the output is too large to come with the outcome."""
    if "output_parts" in outcome:
        return None
    if outcome["output"] is None:
        return base64.b64decode(outcome["output_base64"])
    return str(outcome["output"]).encode()


def _as_json(outcome: Row, empty_output: str | None) -> Row:
    """The full program prints an empty output as null for one ID, and as "" for several."""
    output, text = _output(outcome), None
    with contextlib.suppress(UnicodeDecodeError):
        if output is not None:
            text = output.decode() or empty_output
    fields = {key: outcome.get(key, "") for key in _JSON_KEYS}
    return fields | {"output": text, "output_bytes": outcome["output_bytes"]}


def _exit_code(outcome: Row) -> int:
    return {"done": 0, "queued": console.UNKNOWN}.get(outcome["state"], console.FAILED)


def _explain_missing_output(outcome: Row) -> None:
    invocation, state = outcome["invocation"], outcome["state"]
    attempts = console.counted(outcome["attempts"], "attempt")
    if state == "queued" and outcome.get("held"):
        console.tell(f"{invocation} has not started: {outcome['held']}")
    elif state == "queued":
        console.tell(f"{invocation} has not finished; {attempts} so far")
    else:
        end = "a dead letter" if state == "dead" else state
        why = outcome["message"] or outcome["code"].lower()
        console.tell(f"{invocation} is {end} after {attempts}: {why}")


def print_one(args: Arguments, invocation: skep.Invocation, until: float) -> int:
    outcome = _outcome(invocation.id, until)
    if args.wants_json:
        console.print_json(_as_json(outcome, empty_output=None), indent=2)
    elif outcome["state"] == "done":
        invocation.save(cast(IO[bytes], console.Output(sys.stdout, "data")))
    else:
        _explain_missing_output(outcome)
    return _exit_code(outcome)


# ---- Many invocations, with one line each ----


def _output_line(outcome: Row) -> bytes | None:
    """The output without its last line end, and as a JSON string if it has several lines."""
    invocation, output = outcome["invocation"], _output(outcome)
    if output is None:
        console.tell(f"{invocation} has an output over 4 MiB: skep result {invocation}")
        return None
    if output.endswith(b"\n"):
        output = output[:-1].removesuffix(b"\r")
    if b"\n" not in output:
        return output
    try:
        return json.dumps(output.decode(), ensure_ascii=False).encode()
    except UnicodeDecodeError:
        console.tell(
            f"{invocation} has several lines that are not UTF-8 text: skep result {invocation}"
        )
        return None


def _print_line(args: Arguments, outcome: Row | None) -> int:
    if outcome is None:
        console.say("null" if args.wants_json else "-")
        return console.FAILED
    if args.wants_json:
        console.print_json(_as_json(outcome, empty_output=""), separators=(",", ":"))
        return _exit_code(outcome)
    if outcome["state"] != "done":
        _explain_missing_output(outcome)
        console.say("-")
        return _exit_code(outcome)
    line = _output_line(outcome)
    if line is None:
        return _print_line(args, None)
    console.Output(sys.stdout, "data").write(line + b"\n")
    return 0


def _finished(invocations: Sequence[str | None]) -> dict[str, Row]:
    """The outcomes that the cluster has now, in one request."""
    body = {"ids": list(dict.fromkeys(filter(None, invocations)))}
    if not body["ids"]:
        return {}
    answer = api.request(api.client(), "POST", "/outcomes", body=body, needs=("items",))
    return {item["invocation"]: item for item in answer["items"] if not _is_awaited(item)}


def _outcome_or_none(invocation: str, until: float) -> Row | None:
    try:
        return _outcome(invocation, until)
    except (skep.Unreachable, skep.Unknown):
        raise
    except skep.Error as error:
        console.tell(f"{invocation}: {error}")
        return None


def _outcomes(invocations: Sequence[str | None], until: float) -> Iterator[Row | None]:
    for start in range(0, len(invocations), _BATCH_MAX):
        batch = invocations[start : start + _BATCH_MAX]
        finished = _finished(batch)
        for invocation in batch:
            if invocation is None:
                yield None
            else:
                yield finished.get(invocation) or _outcome_or_none(invocation, until)


def print_many(args: Arguments, invocations: Sequence[str | None], until: float) -> int:
    """None stands for a line that was not spawned."""
    codes = {_print_line(args, outcome) for outcome in _outcomes(invocations, until)}
    if console.FAILED in codes:  # A failure says more than a wait that has ended.
        return console.FAILED
    return max(codes, default=0)


def run(args: Arguments) -> int:
    timeout = args.seconds("timeout")
    if timeout is not None and not args.has("wait"):
        raise skep.Invalid("--timeout requires --wait")
    if timeout is None:
        timeout = math.inf if args.has("wait") else 0.0

    if args.name == "-":
        return print_many(args, ids.read_invocations(args.namespace), time.monotonic() + timeout)
    invocation = api.client().invocation(ids.find_invocation(args.name, args.namespace))
    return print_one(args, invocation, time.monotonic() + timeout)
