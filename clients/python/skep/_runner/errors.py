"""The errors of the client (_client.py)."""

from __future__ import annotations


class Error(Exception):
    """All errors of this module. `code` is the status name, as `skep` prints it; the other fields are None where they do not apply."""

    __module__ = "skep"
    code = "INTERNAL"
    invocation = key = index = retry_after = None
    _status, _unsent, _expired = 0, False, False  # for skep.Client, which raises these classes in a function


def _kind(name: str, code: str, meaning: str, parent: type = Error) -> type:
    return type(name, (parent,), {"code": code, "__doc__": meaning, "__module__": "skep"})


Failed = _kind("Failed", "FAILED", "The function failed. `output` is what its handler attached to the failure, if anything.")
Failed.output = None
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
