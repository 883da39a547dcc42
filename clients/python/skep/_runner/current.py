"""Tells the invocations of one instance apart."""

from __future__ import annotations

import contextvars

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .handler import Context

invocation: contextvars.ContextVar[tuple[int, Context] | None] = contextvars.ContextVar("skep invocation", default=None)
