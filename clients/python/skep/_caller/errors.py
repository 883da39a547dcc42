"""The errors of calls, spawns, maps and streams."""

from __future__ import annotations

import sys


class Error(Exception):
    """The base of Skep's errors.

    `code` is the status name, as `skep` prints it. The other fields are None where they do not
    apply.

    Example:
        try:
            skep.function("thumbnail").call(picture)
        except skep.Error as error:
            print(error.code, error.invocation)
    """

    code = "INTERNAL"
    invocation: str | None = None
    key: str | None = None  # with which a spawn can be repeated without running twice
    index: int | None = None  # of a map's input, from 0
    retry_after: float | None = None  # seconds
    _status = 0  # of the HTTP response
    _unsent = False  # No connection was made.
    _leaderless = False  # The gateway has no leader, and did nothing.
    _doubted = False  # An earlier try of the request may have had its effect.
    _refused_at_once = False  # The cluster refused the first try, so the request had no effect.
    _expired = False  # The caller's timeout passed without a response.


class Failed(Error):
    """The function failed. `output` is what its handler attached to the failure, if anything."""

    code = "FAILED"
    output: bytes | None = None


class Crashed(Failed):
    """The function's instance ended."""

    code = "CRASHED"


class Timeout(Error):
    """The invocation ran out of time."""

    code = "TIMEOUT"


class NotEnded(Error):
    """The wait for a result is over, but the invocation continues."""

    code = "TIMEOUT"


class Gone(Error):
    """The invocation is unknown, has expired or may not be read; or the sandbox has ended."""

    code = "NOT_FOUND"


class Canceled(Error):
    """The invocation, or the invocation that waits for it, was canceled."""

    code = "CANCELED"


class Busy(Error):
    """A limit is reached: the request had no effect, or a map cannot continue."""

    code = "LIMIT"


class Denied(Error):
    """The token, or the manifest of the calling function, does not allow the request."""

    code = "DENIED"


class Invalid(Error):
    """The request or the client's settings are wrong, or there is no such function."""

    code = "INVALID"


class Unreachable(Error):
    """The cluster was not reached, and the request had no effect."""

    code = "UNAVAILABLE"


class Unknown(Error):
    """The response was lost, so the request may have had its effect."""

    code = "UNKNOWN"


_CLASSES = (Error, *Error.__subclasses__(), Crashed)
for _class in _CLASSES:
    _class.__module__ = "skep"  # Tracebacks show the public name.

# In a function, the runner has its own copy of this module, perhaps of another version.
# `except skep.Failed` must also catch the errors of a Client there.
if __name__ == "skep._caller.errors" and sys.modules["skep"]._IN_RUNNER:
    for _class in _CLASSES:
        globals()[_class.__name__] = getattr(sys.modules["skep"], _class.__name__)

# By the status with which an invocation has ended.
OF_WORK: dict[str, type[Error]] = {
    "FAILED": Failed,
    "CRASHED": Crashed,
    "TIMEOUT": Timeout,
    "CANCELED": Canceled,
}
# By the status with which a request was refused.
OF_REQUEST: dict[str, type[Error]] = {
    **OF_WORK,
    "LIMIT": Busy,
    "DENIED": Denied,
    "UNAVAILABLE": Unreachable,
    "NOT_LEADER": Unreachable,
    "UNKNOWN": Unknown,
    **dict.fromkeys(("INVALID", "NOT_FOUND", "EXISTS", "CONFLICT", "UNSUPPORTED"), Invalid),
}


def make(kind: type[Error], message: str, **fields: object) -> Error:
    """An error with these attributes."""
    error = kind(message)
    vars(error).update(fields)
    return error
