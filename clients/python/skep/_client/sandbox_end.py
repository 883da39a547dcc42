"""Why a sandbox has ended, from the outcome of its invocation."""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from typing import Any, NamedTuple

# The values of an outcome's `ended_by`.
EXIT = "exit"
TIMEOUT = "timeout"
IDLE = "idle"
OTHER = ""

_TIMED_OUT = 124  # as of the command `timeout`
KILLED = 137  # as of a process after SIGKILL
_EXIT_REASON = "its entry point exited with "


class End(NamedTuple):
    cause: str
    returncode: int
    message: str
    output: bytes = b""  # after EXIT: the last response of the entry point, if its node kept that
    lacks_output: bool = False  # The cluster has no such response, and this client saw no exit.


def exited(code: int) -> End:
    return End(EXIT, code, f"the sandbox has ended: {exit_reason(code)}")


def exit_reason(code: int) -> str:
    return f"{_EXIT_REASON}{code}"


def unexplained(message: str) -> End:
    return End(OTHER, KILLED, message)


def _fields_of_release_0_2(outcome: Mapping[str, Any]) -> dict[str, Any]:
    """The outcomes that this release has stored name their cause only in the message.

    Its wording cannot change any more.
    """
    if outcome["code"] == "TIMEOUT":
        is_idle = outcome["message"].startswith("it was idle")
        return {"ended_by": IDLE if is_idle else TIMEOUT}
    code = re.fullmatch(f"canceled: {_EXIT_REASON}([0-9]+)", outcome["message"])
    if code is not None:
        return {"ended_by": EXIT, "exit_code": int(code[1])}
    return {"ended_by": OTHER}


def _output_of(outcome: Mapping[str, Any]) -> bytes:
    if outcome.get("output") is not None:
        return str(outcome["output"]).encode()
    return base64.b64decode(outcome.get("output_base64", ""))


def of(outcome: Mapping[str, Any]) -> End:
    """For an outcome whose state is not `queued`."""
    fields = outcome if "ended_by" in outcome else _fields_of_release_0_2(outcome)
    message = f"the sandbox has ended: {outcome['message']}"
    if fields["ended_by"] == EXIT:
        output = _output_of(outcome)
        return End(EXIT, fields["exit_code"], message, output, lacks_output=not output)
    if fields["ended_by"] in (TIMEOUT, IDLE):
        return End(fields["ended_by"], _TIMED_OUT, message)
    return unexplained(message)
