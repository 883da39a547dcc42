"""Why a sandbox has ended, from the outcome of its invocation."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from typing import Any, NamedTuple

# The values of an outcome's `ended_by`.
EXIT = "exit"
TIMEOUT = "timeout"
IDLE = "idle"
OTHER = ""

_TIMED_OUT = 124  # as of the command `timeout`
KILLED = 137  # as of a process after SIGKILL


class End(NamedTuple):
    cause: str
    returncode: int
    message: str
    output: bytes = b""  # after EXIT: the last response of the entry point, if its node kept that
    lacks_output: bool = False  # The cluster has no such response, and this client saw no exit.


def exited(code: int) -> End:
    return End(EXIT, code, f"the sandbox has ended: {exit_reason(code)}")


def exit_reason(code: int) -> str:
    return f"its entry point exited with {code}"


def unexplained(message: str) -> End:
    return End(OTHER, KILLED, message)


def _output_of(outcome: Mapping[str, Any]) -> bytes:
    if outcome.get("output") is not None:
        return str(outcome["output"]).encode()
    return base64.b64decode(outcome.get("output_base64", ""))


def of(outcome: Mapping[str, Any]) -> End:
    """For an outcome whose state is not `queued`."""
    cause = outcome.get("ended_by", TIMEOUT if outcome["code"] == "TIMEOUT" else OTHER)
    message = f"the sandbox has ended: {outcome['message']}"
    if cause == EXIT:
        output = _output_of(outcome)
        return End(EXIT, outcome["exit_code"], message, output, lacks_output=not output)
    if cause in (TIMEOUT, IDLE):
        return End(cause, _TIMED_OUT, message)
    return unexplained(message)
