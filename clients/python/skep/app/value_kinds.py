"""The kinds of values beyond the built-in containers: those of the standard library, and the choice of a module for the others."""

from __future__ import annotations

import collections
import collections.abc
import functools
import io
import re
import sys
import types
from collections.abc import Callable

from .value_format import ADVICE, Unfit, expect, library, main_name
from .value_reader import Source, mapping
from .value_writer import Writer, tag

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_FACTORIES = {kind.__name__: kind for kind in (list, set, dict, int, float, str, bool, tuple, collections.Counter, collections.deque)}
_TERM_BITS_MAX = 1 << 14  # Fractions and ranges divide their terms, which takes quadratic time.


class Pickled:
    """Makes the writer pickle a whole value."""

    def __init__(self, value: object) -> None:
        self.value = value


def is_a(value: object, module: str, name: str) -> bool:
    """A module that is not imported has no objects."""
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


def _write_moment(name: str, value: Any) -> object:
    if value != value or getattr(value, "nanosecond", 0):
        raise Unfit("a datetime can hold neither NaT nor nanoseconds; use to_datetime64()")
    zone = getattr(value.tzinfo, "key", None) or getattr(value.tzinfo, "zone", None)  # zoneinfo, pytz
    return tag(name, getattr(sys.modules["datetime"], name).isoformat(value), zone, value.fold)


@functools.lru_cache(maxsize=1024)
def _zone(key: str) -> Any:
    if not re.fullmatch(r"[\w+-]{1,32}(/[\w+-]{1,32}){0,2}", key, re.ASCII):
        return None
    try:
        return library("zoneinfo", "a time zone").ZoneInfo(key)
    except (KeyError, OSError, ValueError):
        return None


def _read_moment(name: str, text: str, key: str | None, fold: int) -> object:
    """The offset stays, without the zone, if this side lacks the zone or has other rules for it."""
    fixed = _class("datetime", name).fromisoformat(text).replace(fold=fold)
    zone = None if key is None else _zone(expect(key, str))
    zoned = fixed.replace(tzinfo=zone)
    return zoned if zone and zoned.utcoffset() == fixed.utcoffset() else fixed


def _write_fraction(writer: Writer, value: Any) -> object:
    if max(value.numerator.bit_length(), value.denominator.bit_length()) > _TERM_BITS_MAX:
        raise Unfit(f"its terms have more than {_TERM_BITS_MAX} bits")
    return tag("Fraction", *writer.each((value.numerator, value.denominator)))


def _read_fraction(*terms: int) -> object:
    if any(expect(term, int).bit_length() > _TERM_BITS_MAX for term in terms):
        raise ValueError("a fraction is too long")
    return _class("fractions", "Fraction")(*terms)


def _write_defaults(writer: Writer, value: Any) -> object:
    name = getattr(value.default_factory, "__name__", "")
    if _FACTORIES.get(name) is value.default_factory:
        return tag("defaultdict", name, *writer.pairs(value))
    return _write_pickle(writer, value) if writer.pickle else tag("dict", *writer.pairs(value))


def _write_span(writer: Writer, value: Any) -> object:
    if getattr(value, "nanoseconds", 0):  # Only the Timedelta of pandas can hold them.
        return tag("Timedelta", value.value)
    return tag("timedelta", value.days, value.seconds, value.microseconds)


def _at(file: Any, position: int, size: int) -> object:
    file.seek(min(expect(position, int), size))
    return file


def _class(module: str, name: str) -> Any:
    return getattr(library(module, name), name)


# A subclass comes before its base.
_WRITERS: list[tuple[str, str, Callable[[Writer, Any], object]]] = [
    ("datetime", "datetime", lambda w, v: _write_moment("datetime", v)),
    ("datetime", "time", lambda w, v: _write_moment("time", v)),
    ("datetime", "date", lambda w, v: tag("date", v.isoformat())),
    ("datetime", "timedelta", _write_span),
    ("decimal", "Decimal", lambda w, v: tag("Decimal", str(v))),
    ("fractions", "Fraction", _write_fraction),
    ("uuid", "UUID", lambda w, v: tag("UUID", v.hex)),
    ("pathlib", "Path", lambda w, v: tag("Path", v.as_posix())),
    ("pathlib", "PurePosixPath", lambda w, v: tag("PurePosixPath", str(v))),
    ("pathlib", "PureWindowsPath", lambda w, v: tag("PureWindowsPath", str(v))),
    ("collections", "Counter", lambda w, v: tag("Counter", *w.pairs(v))),
    ("collections", "OrderedDict", lambda w, v: tag("OrderedDict", *w.pairs(v))),
    ("collections", "defaultdict", _write_defaults),
    ("collections", "deque", lambda w, v: tag("deque", w.each(v), v.maxlen)),
    ("types", "SimpleNamespace", lambda w, v: tag("namespace", *w.pairs(vars(v)))),
    ("builtins", "complex", lambda w, v: tag("complex", v.real, v.imag)),
    ("builtins", "range", lambda w, v: tag("range", *w.each((v.start, v.stop, v.step)))),
    ("builtins", "slice", lambda w, v: tag("slice", *w.each((v.start, v.stop, v.step)))),
    ("builtins", "memoryview", lambda w, v: tag("bytes", w.attach(v.tobytes()))),
    ("io", "BytesIO", lambda w, v: tag("BytesIO", w.walk(v.getvalue()), v.tell())),
    ("io", "StringIO", lambda w, v: tag("StringIO", v.getvalue(), v.tell())),
    ("array", "array", lambda w, v: tag("array", v.typecode, w.walk(v.tobytes()))),
]
_READERS: dict[str, Callable[..., object]] = {
    "datetime": functools.partial(_read_moment, "datetime"),
    "time": functools.partial(_read_moment, "time"),
    "date": lambda text: _class("datetime", "date").fromisoformat(text),
    "timedelta": lambda *parts: _class("datetime", "timedelta")(*(expect(part, int) for part in parts)),
    "Timedelta": lambda nanoseconds: _class("pandas", "Timedelta")(expect(nanoseconds, int)),
    "Decimal": lambda text: _class("decimal", "Decimal")(expect(text, str)),
    "Fraction": _read_fraction,
    "UUID": lambda text: _class("uuid", "UUID")(expect(text, str)),
    "Path": lambda text: _class("pathlib", "Path")(expect(text, str)),
    "PurePosixPath": lambda text: _class("pathlib", "PurePosixPath")(expect(text, str)),
    "PureWindowsPath": lambda text: _class("pathlib", "PureWindowsPath")(expect(text, str)),
    "Counter": lambda *pairs: collections.Counter(mapping(*pairs)),
    "OrderedDict": lambda *pairs: collections.OrderedDict(mapping(*pairs)),
    "defaultdict": lambda factory, *pairs: collections.defaultdict(_FACTORIES.get(expect(factory, str)), mapping(*pairs)),
    "deque": lambda members, limit: collections.deque(expect(members, list), limit),
    "namespace": lambda *pairs: types.SimpleNamespace(**mapping(*pairs)),
    "complex": lambda real, imaginary: complex(expect(real, float), expect(imaginary, float)),
    "range": lambda *limits: range(*(_short(limit) for limit in limits)),
    "slice": slice,
    "BytesIO": lambda data, position: _at(io.BytesIO(expect(data, bytes)), position, len(data)),
    "StringIO": lambda text, position: _at(io.StringIO(expect(text, str)), position, len(text)),
    "array": lambda code, data: _class("array", "array")(code, expect(data, bytes)),
}
# Without pickle, an object of another class arrives as the built-in type that it resembles.
_BASES: list[tuple[Any, Callable[[Any], object]]] = [
    (collections.abc.Mapping, dict), (tuple, tuple), ((list, collections.UserList), list), (frozenset, frozenset), (set, set),
    (str, str.__str__), (int, int.__int__), (float, float.__float__), (bytes, bytes), (bytearray, bytearray),
]


def _short(number: int) -> int:
    """The length of a range is a quotient, which takes quadratic time."""
    if expect(number, int).bit_length() > _TERM_BITS_MAX:
        raise ValueError("a range is too long")
    return number


def _write_pickle(writer: Writer, value: object) -> object:
    import pickle

    try:
        # pickle refers to a class by its name, so isinstance works on the other side; but that side must know the module.
        data = pickle.dumps(value, 5)
        if main_name() or b"__main__" not in data:
            return tag("pickle", main_name(), writer.attach(data))
        reason = "it belongs to the main program"
    except Exception as error:
        reason = str(error)
    try:
        return tag("pickle", main_name(), writer.attach(library("cloudpickle", "it").dumps(value, 5)))
    except Exception as error:
        raise Unfit(f"pickle fails ({reason}), and so does cloudpickle: {error}") from None


def _read_pickle(source: Source, senders_main: str | None, size: int) -> object:
    if not source.pickle:
        raise Unfit("it is pickled, which needs App(pickle=True) on both sides, and is refused if it may come from another namespace")
    import pickle

    class Unpickler(pickle.Unpickler):
        def find_class(self, module: str, name: str) -> Any:
            module = senders_main or module if module == "__main__" else module
            return super().find_class("__main__" if module == main_name() and module not in sys.modules else module, name)

    try:
        return Unpickler(io.BytesIO(source.take(size))).load()
    except Exception as error:
        raise Unfit(f"pickle fails with {type(error).__name__}: {error}") from None


def _write_data(writer: Writer, value: Any) -> object:
    """None if the value has no kind of its own."""
    kind = type(value)
    if isinstance(value, BaseException):
        from . import value_errors

        return value_errors.write(writer, value)
    if is_a(value, "enum", "Enum") or any(hasattr(kind, mark) for mark in ("_fields", "__dataclass_fields__", "__pydantic_fields_set__", "__fields_set__")):
        from . import value_records

        if record := value_records.write(writer, value):
            return record
    packages = {base.__module__.partition(".")[0] for base in kind.__mro__}
    if packages & {"numpy", "torch", "PIL"}:
        from . import value_arrays

        if array := value_arrays.write(writer, value):
            return array
    if packages & {"pandas", "polars", "pyarrow"}:
        from . import value_tables

        if table := value_tables.write(writer, value):
            return table
    for module, name, write_kind in _WRITERS:
        if is_a(value, module, name) and (not writer.pickle or kind.__module__.lstrip("_").partition(".")[0] == module):
            return write_kind(writer, value)
    return writer.each(value) if issubclass(kind, collections.abc.MappingView) else None


def write(writer: Writer, value: Any) -> object:
    if type(value) is Pickled:
        return _write_pickle(writer, value.value)
    attached = len(writer.parts)
    try:
        if (data := _write_data(writer, value)) is not None:
            return data
    except Unfit:
        if not writer.pickle:
            raise
        del writer.parts[attached:]
    if writer.pickle:
        return _write_pickle(writer, value)
    for base, convert in _BASES:
        if isinstance(value, base):
            return writer.walk(convert(value))
    if is_a(value, "argparse", "Namespace") or is_a(value, "subprocess", "CompletedProcess"):
        return writer.walk(types.SimpleNamespace(**vars(value)))  # Older receivers know this kind.
    raise Unfit(ADVICE)


def read(source: Source, kind: str, members: list[Any]) -> object:
    if kind in _READERS:
        return _READERS[kind](*members)
    if kind == "pickle":
        return _read_pickle(source, *members)
    if kind == "error":
        from . import value_errors

        return value_errors.read(*members)
    if kind == "record":
        from . import value_records

        return value_records.read(*members)
    if kind in ("ndarray", "objects", "tensor", "image"):
        from . import value_arrays

        return value_arrays.READERS[kind](source, *members)
    if kind in ("arrow", "pandas"):
        from . import value_tables

        return value_tables.READERS[kind](source, *members)
    raise Unfit(f"this version of the library does not know the kind {kind[:40]!r}")
