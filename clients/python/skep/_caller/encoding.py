"""Results and payloads that are more than JSON's own types. A value is encoded exactly, or the
error names its place.
"""

from __future__ import annotations

import json
import math
import os
import sys
from collections import abc

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

PLACE_KEY_CHARS_MAX = 60
ITEMS_MAX = 4 << 20


class Unfit(Exception):
    """A value that JSON cannot hold. The text continues a sentence that begins with the value's
    place.
    """


def is_a(value: Any, module: str, *names: str) -> bool:
    """isinstance without an import: no value is of a module that is not loaded."""
    kinds = (getattr(sys.modules.get(module), name, None) for name in names)
    return any(isinstance(kind, type) and isinstance(value, kind) for kind in kinds)


def duration(value: Any) -> str:
    """A timedelta as ISO 8601 writes it."""
    size = abs(value)
    fraction = f".{size.microseconds:06}".rstrip("0") if size.microseconds else ""
    return f"{'-' if value.days < 0 else ''}PT{size.days * 86400 + size.seconds}{fraction}S"


def from_numpy(value: Any) -> Any:
    kind = value.dtype.kind
    if kind not in "MmV" and (kind != "f" or value.dtype.itemsize <= 8):
        return value.tolist()
    # For the other kinds, tolist() loses units, field names or digits.
    if value.ndim > 0:
        return list(value)
    if value.dtype.names:
        return {name: value[name] for name in value.dtype.names}
    if value != value:
        raise Unfit(f"is {value}, which JSON cannot hold; use None")
    if kind == "M":
        return str(value)
    if kind == "m" and is_a(value.item(), "datetime", "timedelta"):
        return value.item()
    if kind == "f" and float(value) == value:
        return float(value)
    raise Unfit(f"has the type {value.dtype}, which JSON cannot hold exactly")


def convert(value: Any) -> Any:
    """Takes one step from a value that json does not know to a value that it knows."""
    if is_a(value, "numpy", "ndarray", "generic"):
        return from_numpy(value)
    if is_a(value, "enum", "Enum"):
        return value.value
    if is_a(value, "datetime", "date", "time", "timedelta"):
        if value != value:
            raise Unfit(f"is {value}, which JSON cannot hold; use None")
        return value.isoformat() if hasattr(value, "isoformat") else duration(value)
    if (
        is_a(value, "decimal", "Decimal")  # As a number, most readers would round it.
        or is_a(value, "uuid", "UUID")
        or is_a(value, "fractions", "Fraction")
        or is_a(value, "ipaddress", "IPv4Address", "IPv6Address", "IPv4Network", "IPv6Network")
        or is_a(value, "bson", "ObjectId")
    ):
        return str(value)
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if isinstance(value, (bytes, bytearray, memoryview)):
        raise Unfit(
            "is bytes, which can only be the whole value; decode it, or encode it with base64"
        )
    if hasattr(type(value), "__dataclass_fields__"):
        return {
            field.name: getattr(value, field.name)
            for field in sys.modules["dataclasses"].fields(value)
        }
    if hasattr(type(value), "__attrs_attrs__"):
        return {field.name: getattr(value, field.name) for field in value.__attrs_attrs__}
    if is_a(value, "pydantic.main", "BaseModel"):
        return value.model_dump(mode="json") if hasattr(value, "model_dump") else value.dict()
    if is_a(value, "types", "SimpleNamespace"):
        return vars(value)
    if is_a(value, "pandas", "DataFrame") or (
        is_a(value, "pandas", "Series") and list(value.index) != list(range(len(value)))
    ):
        raise Unfit(f"is a {type(value).__name__} with labels; choose a layout with to_dict()")
    if hasattr(type(value), "tolist"):
        return value.tolist()
    return from_collection(value)


def from_collection(value: Any) -> Any:
    if isinstance(value, abc.Mapping):
        return dict(value)
    if isinstance(value, abc.Set) and not isinstance(value, abc.MappingView):
        try:
            return sorted(value)
        except TypeError:
            return sorted(value, key=repr)
    if is_a(value, "collections", "UserString"):
        return str(value)
    if isinstance(value, (abc.Sequence, abc.KeysView, abc.ValuesView, abc.ItemsView)):
        if len(value) > ITEMS_MAX:
            raise Unfit(f"has {len(value)} items, which is over the limit of a payload")
        return list(value)
    advice = "; make it a list" if isinstance(value, (abc.Iterator, abc.AsyncIterator)) else ""
    raise Unfit(f"has the type {type(value).__qualname__}{advice}")


def check_keys(text: str) -> None:
    """Raises if an object of that JSON has a key twice, as {1: ..., "1": ...} has. Readers would
    drop a value.
    """

    def check(pairs: list[Any]) -> None:
        if len(dict(pairs)) < len(pairs):
            raise Unfit("has a key twice")

    json.loads(text, object_pairs_hook=check)


class Walk:
    """Converts a whole result, keys too. After an exception, `place` leads to the value that caused
    it.
    """

    def __init__(self) -> None:
        self.place: list[object] = []
        self.around: set[int] = set()  # ids of the values that contain the current one

    def plain(self, value: Any) -> Any:
        if isinstance(value, str):
            value.encode("utf-8")
        elif isinstance(value, float):
            if not math.isfinite(value):
                raise Unfit(f"is {float(value)}, which JSON cannot hold; use None")
        elif isinstance(value, int):
            int.__repr__(value)  # Python limits the number of digits.
        elif value is not None:
            if id(value) in self.around:
                raise Unfit("contains itself")
            self.around.add(id(value))
            inside = self.inside(value)
            self.around.remove(id(value))
            return inside
        return value

    def inside(self, value: Any) -> Any:
        if isinstance(value, (list, tuple)):
            return [self.at(index, item) for index, item in enumerate(value)]
        if not isinstance(value, dict):
            return self.plain(convert(value))
        out = {}
        for key, item in value.items():
            text = self.key(key)
            if text in out:
                raise Unfit(
                    f"has two keys that are both {json.dumps(text[:PLACE_KEY_CHARS_MAX])} in JSON"
                )
            out[text] = self.at(key, item)
        return out

    def key(self, key: object) -> str:
        try:
            text = Walk().plain(key)
        except Unfit as error:
            raise Unfit(f"has a key that {error}") from None
        if isinstance(text, (list, dict)):
            raise Unfit(f"has a key of the type {type(key).__qualname__}; JSON's keys are strings")
        return text if isinstance(text, str) else json.dumps(text)

    def at(self, key: object, value: Any) -> Any:
        self.place.append(key)
        value = self.plain(value)
        self.place.pop()
        return value


def plain(value: Any, name: str) -> Any:
    """The value in JSON's own types. ValueError names the place, which starts with `name`."""
    walk = Walk()
    try:
        return walk.plain(value)
    except RecursionError:
        raise ValueError(f"{name} is nested too deeply") from None
    except Exception as error:
        place = "".join(f"[{repr(key)[:PLACE_KEY_CHARS_MAX]}]" for key in walk.place)
        why = (
            error
            if isinstance(error, Unfit)
            else f"cannot be encoded: {type(error).__name__}: {error}"
        )
        raise ValueError(f"{name}{place} {why}") from None
