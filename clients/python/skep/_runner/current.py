"""Tells the invocations of one instance apart."""

from __future__ import annotations

import contextvars

invocation = contextvars.ContextVar("skep invocation", default=None)  # (id, Context)
