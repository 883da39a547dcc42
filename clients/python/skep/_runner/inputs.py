"""Input that is not plain JSON."""

from __future__ import annotations

import json


def decode_marked(data):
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


def blame(handler, data):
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
        if error.doc[error.pos : error.pos + 1] in ("}", "]") and before.endswith(","):
            error = json.JSONDecodeError("trailing comma", error.doc, len(before) - 1)
        why = f"line {error.lineno}, column {error.colno}: {error.msg}"
    except (ValueError, RecursionError) as error:
        why = str(error)
    else:
        return ""
    return f"\n  the input is not JSON: {why}"
