"""Turns a message into a value. The message may come from any invoker, so it chooses neither code nor more work than its size pays for."""

from __future__ import annotations

import collections
import itertools
import json
import sys
from collections.abc import Callable, Iterable

import skep

from .value_format import DEPTH_MAX, HEAD, NotSent, Unfit, expect, handle_readers
from .value_writer import DIGITS_MAX, limits_digits

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_BRACKETS_MAX = 4 * DEPTH_MAX + 16  # A level of a value takes up to four levels of JSON.
_COLLISIONS_MAX = 256  # for each key, on average
_COMPARED_BITS_MAX = 2048
_STEPS = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
_OTHER_BYTES = bytes(set(range(256)) - set(b'[]{}"'))
_LIBRARY_HANDLES = ("Dict", "FunctionCall", "Function", "Sandbox", "Volume")
_plain_json = json.JSONDecoder()


def _check_depth(text: bytes) -> None:
    """The JSON parser recurses in C, so it would overflow the stack of a program that has raised its recursion limit."""
    if len(text) <= _BRACKETS_MAX:
        return
    if b"\\" in text:
        text = text.replace(b"\\\\", b"").replace(b'\\"', b"")
    steps = b"".join(text.translate(_STEPS, _OTHER_BYTES).replace(b'""', b"").split(b'"')[::2])
    if max(itertools.accumulate(memoryview(steps).cast("b")), default=0) > _BRACKETS_MAX:
        raise RecursionError


def _integer(digits: str) -> int:
    if len(digits) > DIGITS_MAX + 1:
        raise ValueError(f"a number has more than {DIGITS_MAX} digits")
    return int(digits)


def _parts(key: Any) -> Iterable[tuple[object, object]]:
    """The members that == compares, with their places."""
    if isinstance(key, (tuple, slice)):
        return enumerate(key if isinstance(key, tuple) else (key.start, key.stop, key.step))
    if isinstance(key, frozenset):
        return ((hash(member), member) for member in key)
    if hasattr(type(key), "__private_attributes__"):  # a pydantic model
        return list(vars(key).items())
    fields = sys.modules["dataclasses"].fields(key) if hasattr(type(key), "__dataclass_fields__") else ()
    return ((field.name, getattr(key, field.name, None)) for field in fields if field.compare)


def check_comparable(members: list[Any]) -> None:
    """To compare itself, a Decimal converts an integer in quadratic time, and a numpy scalar expands a range or a tuple into an array."""
    def has(module: str, *names: str) -> list[Any]:
        kinds = tuple(getattr(sys.modules.get(module), name, ()) for name in names)
        return [member for member in members if isinstance(member, kinds)]

    ratios = has("builtins", "int") + has("fractions", "Fraction")
    if has("decimal", "Decimal") and any(max(ratio.numerator.bit_length(), ratio.denominator.bit_length()) > _COMPARED_BITS_MAX for ratio in ratios):
        raise Unfit("its keys compare a Decimal with a very long number")
    if has("numpy", "generic") and has("builtins", "range", "tuple"):
        raise Unfit("its keys compare a numpy scalar with a range or a tuple")
    _check_groups(part for member in members for part in _parts(member))


def _check_groups(pairs: Iterable[tuple[object, object]]) -> None:
    groups = collections.defaultdict(list)
    for place, member in pairs:
        groups[place].append(member)
    for group in groups.values():
        if len(group) > 1:
            check_comparable(group)


def keys(members: Any) -> list[Any]:
    """Numbers can be chosen to have one hash, which makes a set or a dict take quadratic time."""
    found: list[Any] = expect(members, list)
    if len(set(map(hash, found))) < len(found):
        counts = collections.Counter(hashes := list(map(hash, found)))
        if sum(n * n for n in counts.values()) > _COLLISIONS_MAX * len(found):
            raise ValueError("too many keys have the same hash")
        _check_groups(pair for pair in zip(hashes, found) if counts[pair[0]] > 1)
    return found


def mapping(names: Any, members: Any) -> dict[Any, Any]:
    if len(keys(names)) != len(expect(members, list)):
        raise ValueError("the numbers of keys and values differ")
    return dict(zip(names, members))


def _handle(name: str, data: object) -> object:
    if name not in handle_readers and name in _LIBRARY_HANDLES:
        getattr(__import__("skep.app").app, name)  # Its module registers it.
    if name not in handle_readers:
        raise ValueError("unknown kind of handle")
    return handle_readers[name](data)


_BUILT_IN: dict[str, Callable[..., object]] = {
    "tuple": lambda members: tuple(expect(members, list)),
    "set": lambda members: set(keys(members)),
    "frozenset": lambda members: frozenset(keys(members)),
    "dict": mapping,
    "int": lambda digits: int(digits, 16),
    "not sent": lambda kind, reason: NotSent(expect(kind, str), expect(reason, str)),
    "handle": _handle,
}


class Source:
    """The binary parts of a message. Each byte is taken once."""

    def __init__(self, binary: memoryview, pickle: bool) -> None:
        self.rest, self.pickle = binary, pickle

    def take(self, size: Any) -> memoryview:
        if not 0 <= expect(size, int) <= len(self.rest):
            raise ValueError("a binary part is missing")
        part, self.rest = self.rest[:size], self.rest[size:]
        return part

    def convert(self, found: dict[str, Any]) -> object:
        if "$" not in found:
            return found
        kind, *members = expect(found["$"], list)
        if expect(kind, str) in _BUILT_IN:
            return _BUILT_IN[kind](*members)
        if kind in ("bytes", "bytearray"):
            return bytes(self.take(*members)) if kind == "bytes" else bytearray(self.take(*members))
        from . import value_kinds

        return value_kinds.read(self, kind, members)


def read(data: bytes, pickle: bool, kind: type[Source] = Source) -> Any:
    """The caller has checked the header."""
    end = HEAD.size + HEAD.unpack_from(data)[1]
    text = data[HEAD.size:end]
    try:
        _check_depth(text)
        source, parser = kind(memoryview(data)[end:], pickle), _plain_json
        if b'{"$":' in text or not limits_digits():  # By default, each NaN is the same object, and so the same key.
            parser = json.JSONDecoder(object_hook=source.convert, parse_constant=float, parse_int=None if limits_digits() else _integer)
        characters = text.decode("utf-8", "surrogatepass")
        value, used = parser.raw_decode(characters)
        if source.rest or used != len(characters):
            raise ValueError("some bytes belong to no value")
        return value
    except Unfit as unfit:
        raise skep.Invalid(f"a value cannot be received: {unfit}") from None
    except RecursionError:
        raise skep.Invalid(f"the value has more than {DEPTH_MAX} levels") from None
    except Exception as error:  # Each constructor has its own errors for wrong members.
        raise skep.Invalid(f"the value is damaged: {type(error).__name__}: {str(error)[:200]}") from None
