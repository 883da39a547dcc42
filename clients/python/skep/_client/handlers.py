"""What a handler uses of `skep`, so that type checkers and unit tests need no runner."""

from __future__ import annotations

import datetime
import sys
from typing import Any, Protocol


class Context(Protocol):
    """The second parameter of a handler; see docs/guides/python-functions.md.

    Example:
        def handle(payload, context: skep.Context):
            print(context.invocation_id, context.attempt, context.remaining_ms)
    """

    attempt: int | None
    deadline: float | None
    invocation_id: str | None
    remaining_ms: int | None
    canceled: bool
    trace: dict[str, str]
    queue_us: int | None
    cold: bool | None
    scheduled_time: datetime.datetime | None
    http: Any


class Final(Exception):
    """Raised by a handler: the invocation has failed for good, so no further attempt is made.

    Example:
        raise skep.Final("there is no such picture")
    """

    __module__ = "skep"


# A function may have its own copy of this package, but the runner knows only the runner's class.
_runners_final = getattr(sys.modules.get("__main__"), "Final", None)
if getattr(_runners_final, "__module__", None) == "skep":
    globals()["Final"] = _runners_final
