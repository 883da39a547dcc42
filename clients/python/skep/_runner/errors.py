"""The errors of the client (_client.py)."""

from __future__ import annotations


class Error(Exception):
    """All errors of this module. `code` is the status name, as `skep` prints it; the other fields are None where they do not apply."""

    code = "INTERNAL"
    invocation: str | None = None
    key: str | None = None
    index: int | None = None
    retry_after: float | None = None
    _status, _unsent, _expired = 0, False, False  # for skep.Client, which raises these classes in a function


class Failed(Error):
    """The function failed. `output` is what its handler attached to the failure, if anything."""

    code = "FAILED"
    output: bytes | None = None


class Crashed(Failed):
    """The function's instance ended."""

    code = "CRASHED"


class Timeout(Error):
    """The invocation's time was up."""

    code = "TIMEOUT"


class NotEnded(Error):
    """The wait for a result is over, and the invocation goes on."""

    code = "TIMEOUT"


class Gone(Error):
    """The invocation is not known, or this function may not read it."""

    code = "NOT_FOUND"


class Canceled(Error):
    """The invocation, or the invocation that waits for it, was canceled."""

    code = "CANCELED"


class Busy(Error):
    """A limit is reached, or waiting parents keep the child from starting."""

    code = "LIMIT"


class Denied(Error):
    """The manifest does not allow the call."""

    code = "DENIED"


class Invalid(Error):
    """The request is wrong, or there is no such function."""

    code = "INVALID"


class Unreachable(Error):
    """The leader was not reached, and nothing was done."""

    code = "UNAVAILABLE"


class Unknown(Error):
    """The answer was lost: it may have been done."""

    code = "UNKNOWN"


for _class in (Error, *Error.__subclasses__(), Crashed):
    _class.__module__ = "skep"

# By wire number (common/status.h).
CODES = ("OK INVALID NOT_FOUND EXISTS LIMIT DENIED UNAVAILABLE TIMEOUT CANCELED UNKNOWN IO NOMEM CORRUPT NOT_LEADER FAILED CRASHED "
         "UNSUPPORTED CONFLICT INTERNAL").split()
OF_WORK: dict[str, type[Error]] = {"FAILED": Failed, "CRASHED": Crashed, "TIMEOUT": Timeout, "CANCELED": Canceled}
OF_REQUEST: dict[str, type[Error]] = {
    **OF_WORK, "LIMIT": Busy, "DENIED": Denied, "UNAVAILABLE": Unreachable, "NOT_LEADER": Unreachable, "UNKNOWN": Unknown,
    **dict.fromkeys(("INVALID", "NOT_FOUND", "EXISTS", "CONFLICT", "UNSUPPORTED"), Invalid),
}


def code_name(number: int) -> str:
    return CODES[number] if number < len(CODES) else "INTERNAL"


def make(kind: type[Error], text: str, **fields: object) -> Error:
    error = kind(text)
    error.__dict__.update(fields)
    return error
