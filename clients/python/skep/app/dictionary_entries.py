"""How a Dict stores an entry. Stored Dicts depend on every byte of this format.

An entry is a file. Its name is the SHA-256 digest of the key's canonical form, and its content is
the key and the value as messages of values.py, each after its length.
"""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Iterable, Mapping
from typing import Any

import skep

from . import place, values
from .value_format import class_name

_LENGTH_BYTES = 8


def _pack(parts: Iterable[bytes]) -> bytes:
    return b"".join(len(part).to_bytes(_LENGTH_BYTES, "little") + part for part in parts)


def _is_of_imported(key: object, module: str, kind: str) -> bool:
    """A key cannot be of a class whose module nobody has imported."""
    return isinstance(key, getattr(sys.modules.get(module), kind, ()))


def _canonical_numpy(key: Any) -> bytes:
    if key.dtype.str.endswith("[ns]"):
        coarse = key.astype(key.dtype.str.replace("[ns]", "[us]"))
        if coarse == key:
            key = coarse
    plain = key.item()
    # A datetime can hold neither nanoseconds nor NaT.
    is_unconverted_time = key.dtype.kind in "mM" and type(plain) in (int, type(None))
    if is_unconverted_time or type(plain) is type(key):
        return values.dumps(key)
    return _canonical(plain)


def _canonical_dataclass(key: Any) -> bytes:
    import dataclasses

    compared = [getattr(key, field.name) for field in dataclasses.fields(key) if field.compare]
    return b"r" + _canonical((class_name(type(key)), compared))


def _canonical(key: Any) -> bytes:
    """The same bytes for equal keys, in any process: 1 and 1.0, or two sets in different orders."""
    import numbers

    if isinstance(key, str):
        return b"s" + str.encode(key, "utf-8", "surrogatepass")
    if type(key).__module__ == "__main__" and hasattr(sys.modules["__main__"], "__file__"):
        from . import local_files

        # The class has the same name before and after app.run().
        local_files.import_name("__main__")
    if _is_of_imported(key, "numpy", "generic"):
        return _canonical_numpy(key)
    if isinstance(key, complex) and not key.imag:
        return _canonical(key.real)
    if isinstance(key, numbers.Number) and hasattr(key, "as_integer_ratio"):
        with contextlib.suppress(OverflowError, ValueError):  # infinity, NaN
            return b"n%x/%x" % key.as_integer_ratio()
    if isinstance(key, (bytes, bytearray)):
        return b"b" + key
    if isinstance(key, tuple):
        return b"t" + _pack([_canonical(member) for member in key])
    if isinstance(key, list):
        return b"l" + _pack([_canonical(member) for member in key])
    if isinstance(key, (set, frozenset)):
        return b"e" + _pack(sorted(map(_canonical, key)))
    if isinstance(key, Mapping):
        return b"m" + _pack(sorted(map(_canonical, key.items())))
    if hasattr(type(key), "__dataclass_fields__"):
        return _canonical_dataclass(key)
    if _is_of_imported(key, "datetime", "datetime") and key.tzinfo:
        key = key.astimezone(sys.modules["datetime"].timezone.utc)
    return values.dumps(key, what="the key")


def file_name(key: object) -> str:
    import hashlib

    try:
        return hashlib.sha256(_canonical(key)).hexdigest()
    except RecursionError:
        raise skep.Invalid("the key contains itself") from None


def content(key: object, value: object) -> bytes:
    key_message = values.dumps(key, what="the key")
    value_message = values.dumps(value, pickle=place.pickle_allowed(), what="the Dict's value")
    return _pack([key_message, value_message])


def key_end(data: bytes) -> int:
    """How much of an entry's content `key_of` needs. `data` is at least its beginning."""
    return _LENGTH_BYTES + int.from_bytes(data[:_LENGTH_BYTES], "little")


def _load(data: bytes, offset: int) -> Any:
    start = offset + _LENGTH_BYTES
    end = start + int.from_bytes(data[offset:start], "little")
    if end > len(data):
        raise OSError("the data is incomplete")
    return values.loads(data[start:end], pickle=place.pickle_allowed())


def key_of(data: bytes) -> Any:
    return _load(data, 0)


def value_of(data: bytes) -> Any:
    return _load(data, key_end(data))
