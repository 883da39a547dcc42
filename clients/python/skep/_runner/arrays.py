"""Calls with `arrays=True`. Their input and output are messages of app/value_plain.py, in which arrays are raw bytes."""

from __future__ import annotations

import os

# lint: allow upward-import: the codec of values needs nothing else of app/.
from skep.app import value_plain

from . import base, encoding


def is_input(data: bytes) -> bool:
    """The body of an HTTP request is never decoded in this way."""
    return "SKEP_WEB" not in os.environ and value_plain.is_message(data)


def input_of(data: bytes, wants_bytes: bool) -> object:
    value = value_plain.loads(data)
    if not wants_bytes or type(value) is bytes:
        return value
    if value is None:
        return b""
    raise TypeError(f"the handler takes bytes, but the input has the type {type(value).__name__}")


def dumps(value: object, what: str) -> bytes:
    return value_plain.dumps(value, encoding.convert, what)


def result_of(data: bytes, value: object) -> tuple[object, Exception | None]:
    """The handler's result in the form of its input, or an error."""
    try:
        return dumps(value, "result") if is_input(data) and not base.is_readable(value) else value, None
    except Exception as error:
        return None, error
