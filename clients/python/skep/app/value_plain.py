"""The messages of a plain call with `arrays=True`: built-in containers, bytes, arrays and tensors.

Any invoker can send such a message to any Python handler, so it names no class. The writer converts other values as for JSON.
"""

from __future__ import annotations

from collections.abc import Callable

from . import value_reader, value_writer
from .value_format import HEAD, Unfit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

MAGIC = b"\xffSKA"
_KINDS = ("tuple", "set", "frozenset", "dict", "int", "bytes", "bytearray", "ndarray", "tensor")
_SCALARS: dict[type, Callable[[Any], object]] = {str: str.__str__, int: int.__int__, float: float.__float__, bytes: bytes, memoryview: bytes}


def _is_array(value: Any) -> bool:
    names = {(base.__module__, base.__name__) for base in type(value).__mro__}
    return ("torch", "Tensor") in names or (("numpy", "ndarray") in names and value.dtype.kind not in "OT")


class _Source(value_reader.Source):
    def convert(self, found: dict[str, Any]) -> object:
        if "$" in found and found["$"][0] not in _KINDS:
            raise ValueError("a call with arrays takes only plain data")
        return super().convert(found)


def is_message(data: bytes) -> bool:
    return len(data) >= HEAD.size and data.startswith(MAGIC) and HEAD.size + sum(HEAD.unpack_from(data)[1:]) == len(data)


def loads(data: bytes) -> Any:
    """For data that is_message has accepted. Raises skep.Invalid."""
    return value_reader.read(data, False, _Source)


def dumps(value: object, convert: Callable[[object], object], what: str) -> bytes:
    """convert: takes a step from another value towards plain data. Raises skep.Invalid."""

    class Writer(value_writer.Writer):
        magic = MAGIC

        def _other(self, value: object) -> Any:
            if _is_array(value):
                return super()._other(value)
            try:
                plain = next((to_base for base, to_base in _SCALARS.items() if isinstance(value, base)), convert)(value)
            except Exception as error:
                raise Unfit(f"it {error}", type(value).__name__) from None
            return self.walk(plain)

    return value_writer.write(value, False, False, what, Writer)
