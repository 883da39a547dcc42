"""Turns values into payloads, and outputs into values."""

from __future__ import annotations

import json
import math
import os
import re

from . import errors

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .aliases import Output

BYTES_MAX = 1 << 30
BINARY = (bytes, bytearray, memoryview)
_CONVERTED_KEY = r'"(?:[-0-9][-+.0-9e]*|true|false|null)":'  # may equal a key that was a string
_SURROGATE_PAIR = "[\ud800-\udbff][\udc00-\udfff]"  # JSON would join them into one character.


def _convert(value: object) -> object:
    from . import encoding

    return encoding.convert(value)


_ENCODER = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=_convert
)


def _json_directly(value: object) -> bytes:
    """Fast, but raises for what only encoding.py can encode or explain."""
    text = _ENCODER.encode(value)
    if re.search(_CONVERTED_KEY, text):
        from . import encoding

        encoding.check_keys(text)
    try:
        return text.encode()
    except UnicodeError:
        if re.search(_SURROGATE_PAIR, text):
            raise
    return text.encode(errors="backslashreplace")  # the same escape of a surrogate as in JSON


def _json_converted(value: object) -> bytes:
    from . import encoding

    try:
        return _ENCODER.encode(encoding.plain(value, "payload")).encode()
    except (ValueError, RecursionError) as error:
        raise errors.Invalid(str(error)) from None


def encode(payload: object) -> bytes:
    """Bytes as they are, nothing for None, and JSON for any other value."""
    if payload is None:
        return b""
    if isinstance(payload, BINARY):
        data = bytes(payload)
    else:
        try:
            data = _json_directly(payload)
        except Exception:
            data = _json_converted(payload)
    if len(data) > BYTES_MAX:
        raise errors.Invalid(f"the payload has {len(data)} bytes, at most {BYTES_MAX} are allowed")
    return data


def encode_arrays(payload: object) -> bytes:
    """The message of a call with `arrays=True`."""
    # lint: allow upward-import: the codec of values needs nothing else of app/.
    from skep.app import value_plain

    return value_plain.dumps(payload, _convert, "payload")


def is_stream(payload: object) -> bool:
    """Whether a spawn reads its bytes from the payload: a path, a file or an iterator."""
    if isinstance(payload, (dict, list, tuple, str)):
        return False
    is_iterator = hasattr(type(payload), "__next__") or hasattr(type(payload), "__aiter__")
    is_file = callable(getattr(payload, "read", None))
    return is_iterator or is_file or isinstance(payload, os.PathLike)


def _finite(text: str) -> float:
    number = float(text)
    if not math.isfinite(number):
        raise ValueError(f"{text[:40]} is not a finite float")
    return number


def invalid_output(output: str, reason: Exception, invocation: str | None) -> errors.Error:
    message = f"the output is not valid {output}: {reason}"
    return errors.make(errors.Failed, message, invocation=invocation)


def decode(data: bytes, output: Output, invocation: str | None) -> Any:
    """The value of an output. "auto" gives the value of JSON, None for nothing, and else bytes."""
    if output == "bytes":
        return data
    try:
        text = data.decode()
        if output == "text":
            return text
        if not text:
            return None
        return json.loads(text, parse_constant=_finite, parse_float=_finite)
    except (ValueError, RecursionError) as error:
        if output == "auto":
            return data
        raise invalid_output(output, error, invocation) from None


def decode_arrays(data: bytes, output: Output, invocation: str | None) -> Any:
    """As `decode`, for a call with `arrays=True`."""
    # lint: allow upward-import: the codec of values needs nothing else of app/.
    from skep.app import value_plain

    if value_plain.is_message(data):
        return value_plain.loads(data)
    return decode(data, output, invocation)
