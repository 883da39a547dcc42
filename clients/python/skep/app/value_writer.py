"""Turns a value into a message."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterable

import skep

from .value_format import DEPTH_MAX, HEAD, MAGIC, NotSent, Unfit, class_name, handle_writers

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

DIGITS_MAX = 4300  # Python's default limit for a decimal number, which takes quadratic time to parse
_PLAIN: frozenset[type] = frozenset((str, int, float, bool, type(None)))
_TEXT = frozenset((str,))
_to_json = json.JSONEncoder(ensure_ascii=False, check_circular=False, separators=(",", ":")).encode


def limits_digits() -> bool:
    return 0 < getattr(sys, "get_int_max_str_digits", int)() <= DIGITS_MAX


def tag(*members: object) -> dict[str, object]:
    return {"$": members}


class Writer:
    """`walk` returns what JSON can hold, and collects the binary parts."""

    magic = MAGIC

    def __init__(self, pickle: bool, lenient: bool, checks_integers: bool) -> None:
        self.pickle, self.lenient = pickle, lenient
        self.plain = _PLAIN - {int} if checks_integers else _PLAIN
        self.parts: list[Any] = []
        self.depth = 0

    def attach(self, data: Any) -> int:
        """Takes a flat buffer of bytes without a copy. The reader takes parts when their tags close, so attach after walking a tag's members."""
        self.parts.append(data)
        return len(data)

    def each(self, items: Iterable[Any], places: Iterable[Any] | None = None, form: str = "[{!r}]") -> list[Any]:
        members = items if type(items) is list else list(items)
        if self.plain.issuperset(map(type, members)):
            return members
        self.depth += 1
        done: list[Any] = []
        try:
            if self.depth > DEPTH_MAX:
                raise RecursionError
            for member in members:
                done.append(member if type(member) in self.plain else self.walk(member))
        except Unfit as unfit:
            unfit.place = form.format(len(done) if places is None else list(places)[len(done)])[:80] + unfit.place
            raise
        finally:
            self.depth -= 1
        return done

    def pairs(self, mapping: Any) -> tuple[list[Any], list[Any]]:
        return self.each(mapping.keys(), form=".keys()[{}]"), self.each(mapping.values(), mapping.keys())

    def walk(self, value: Any) -> Any:
        kind = type(value)
        if kind in self.plain:
            return value
        if kind is list:
            return self.each(value)
        if kind is dict:
            if "$" in value or not _TEXT.issuperset(map(type, value)):
                return tag("dict", *self.pairs(value))
            return value if self.plain.issuperset(map(type, value.values())) else dict(zip(value, self.each(value.values(), value)))
        if kind in (tuple, set, frozenset):
            return tag(kind.__name__, self.each(value))
        if kind in (bytes, bytearray):
            return tag(kind.__name__, self.attach(value))
        if kind is int:
            return value if value.bit_length() <= 3 * DIGITS_MAX else tag("int", hex(value))
        if kind is NotSent:
            return tag("not sent", value._kind, value._reason)
        if kind in handle_writers:
            name, to_data = handle_writers[kind]
            return tag("handle", name, *self.each([to_data(value)]))
        return self._other(value)

    def _other(self, value: object) -> Any:
        from . import value_kinds

        attached = len(self.parts)
        try:
            return value_kinds.write(self, value)
        except (RecursionError, MemoryError):
            raise
        except Exception as error:  # A closed file or a truncated image fails only when it is read.
            unfit = error if isinstance(error, Unfit) else Unfit(f"reading it fails with {type(error).__name__}: {error}")
            del self.parts[attached:]
            name = ".".join(class_name(type(value))).removeprefix("builtins.")
            if self.lenient:
                return tag("not sent", name, unfit.args[0])
            if len(unfit.args) == 1:
                unfit.args += (name,)
            raise unfit from None


def write(value: object, pickle: bool, lenient: bool, what: str, kind: type[Writer] = Writer) -> bytes:
    try:
        try:
            writer = kind(pickle, lenient, not limits_digits())
            text = _to_json(writer.walk(value))
        except ValueError:  # An integer has too many digits for JSON.
            writer = kind(pickle, lenient, True)
            text = _to_json(writer.walk(value))
    except Unfit as unfit:
        raise skep.Invalid(f"{what}{unfit.place} is a {unfit.args[1]}, which cannot be sent: {unfit.args[0]}") from None
    except RecursionError:
        reason = f"it contains itself, or has more than {DEPTH_MAX} levels"
        if pickle:
            from . import value_kinds

            return write(value_kinds.Pickled(value), pickle, lenient, what)
        if lenient:
            return write(NotSent(type(value).__name__, reason), False, False, what)
        raise skep.Invalid(f"{what} cannot be sent: {reason}") from None
    data = text.encode("utf-8", "surrogatepass")
    return b"".join([HEAD.pack(writer.magic, len(data), sum(map(len, writer.parts))), data, *writer.parts])
