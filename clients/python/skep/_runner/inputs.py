"""Input that is not plain JSON."""

from __future__ import annotations

import json

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .handler import Handler


def decode_marked(data: bytes) -> Any:
    """The value of JSON with a byte-order mark, or in UTF-16, as editors and shells of Windows write it; else data.

    Without a mark UTF-16 is believed only of a list or an object: two bytes may be anything.
    """
    encoding = json.detect_encoding(data)
    if encoding == "utf-8":
        return data
    try:
        value = json.loads(data.decode(encoding))
    except (ValueError, RecursionError):
        return data
    marked = data.startswith((b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff", b"\0\0\xfe\xff"))
    return value if marked or isinstance(value, (dict, list)) else data


def blame(handler: Handler, data: bytes) -> str:
    """A line for the error of a handler that got bytes where JSON was probably meant; else ""."""
    if handler.wants_bytes or handler.payload_as is None or data.lstrip()[:1] not in (b"{", b"[", b'"'):
        return ""
    try:
        json.loads(data.decode("utf-8"))
    except UnicodeDecodeError as error:
        lines = data[: error.start].split(b"\n")
        why = f"line {len(lines)}, column {len(lines[-1]) + 1}: byte {data[error.start]:#x} is not UTF-8"
    except json.JSONDecodeError as error:
        before = error.doc[: error.pos].rstrip()
        has_comma = error.doc[error.pos : error.pos + 1] in ("}", "]") and before.endswith(",")
        fault = json.JSONDecodeError("trailing comma", error.doc, len(before) - 1) if has_comma else error
        why = f"line {fault.lineno}, column {fault.colno}: {fault.msg}"
    except (ValueError, RecursionError) as error:
        why = str(error)
    else:
        return ""
    return f"\n  the input is not JSON: {why}"
