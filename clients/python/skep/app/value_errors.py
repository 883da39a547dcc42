"""Exceptions as values, and as the output of a failed invocation. No constructor runs but that of a built-in class."""

from __future__ import annotations

import builtins
import contextlib
import functools
import json
import os
from collections.abc import Sequence

import skep

from . import values
from .value_format import ERROR_BYTES_MAX, NotSent, RemoteError, RemoteTraceback, class_name, expect, imported_class
from .value_reader import mapping
from .value_writer import Writer, tag

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_TEXT_BYTES_MAX = 2 << 10
_TRACEBACK_BYTES_MAX = 6 << 10
_MEMBER_BYTES = (13 << 10, 10 << 10, 6 << 10, 4096, 512, 64)  # the sizes to which arguments and attributes are cut, until the exception fits
_SECRET_CHARS_MIN = 8  # The agent masks no shorter value.
_SLOTS = ((ImportError, "name"), (ImportError, "path"), (AttributeError, "name"), (NameError, "name"))  # attributes that vars() lacks


def _names(error: BaseException) -> list[str]:
    """The module, the class, and the nearest built-in class. The client and the runner define Skep's errors in different modules."""
    kind = type(error)
    module, name = class_name(kind)
    base = next(base for base in kind.__mro__ if getattr(builtins, base.__name__, None) is base)
    return ["skep" if module.startswith("skep._") else module, name, base.__name__]


def _text(error: BaseException) -> str:
    try:
        return str(error)
    except Exception:
        return "(its __str__ fails)"


def _members(error: BaseException) -> tuple[list[Any], dict[str, Any]]:
    arguments = OSError.__reduce__(error)[1] if isinstance(error, OSError) else error.args  # The former include the file names.
    slots = {name: getattr(error, name) for owner, name in _SLOTS if isinstance(error, owner) and type(getattr(error, name, None)) is str}
    return list(arguments), {**slots, **{name: member for name, member in vars(error).items() if not name.startswith("skep_")}}


def write(writer: Writer, error: BaseException) -> object:
    arguments, state = _members(error)
    lenient, writer.lenient = writer.lenient, True
    try:
        return tag("error", *_names(error), _text(error), writer.each(arguments), *writer.pairs(state))
    finally:
        writer.lenient = lenient


def _built_in(name: str) -> type[Exception]:
    """SystemExit and KeyboardInterrupt would end the receiver."""
    base = vars(builtins).get(name)
    return base if isinstance(base, type) and issubclass(base, Exception) else Exception


@functools.lru_cache(maxsize=None)
def _remote_class(name: str) -> Any:
    base = _built_in(name)
    if base is Exception or base.__name__ == "ExceptionGroup":
        return RemoteError
    return type("RemoteError", (RemoteError, base), {"__module__": RemoteError.__module__, "__init__": Exception.__init__, "__str__": Exception.__str__})


def _stand_in(module: str, name: str, base: str, text: str) -> Exception:
    made: Exception = _remote_class(_built_in(base).__name__)(f"{module}.{name}".removeprefix("builtins.") + (f": {text}" if text else ""))
    return made


def _fits_masked(masked: str, name: str) -> bool:
    return len(masked) == len(name) and all(shown in ("*", char) for shown, char in zip(masked, name))


def _unmasked_class(module: str, name: str, base: type) -> type | None:
    """The agent also masks a secret that is part of a class's name, such as APP=billing_api. Finds the only imported class that fits."""
    found, pending = set(), [base]
    while pending:
        kind = pending.pop()
        pending += type.__subclasses__(kind)
        own_module, own_name = class_name(kind)
        if _fits_masked(f"{module}:{name}", f"{own_module}:{own_name}"):
            found.add(imported_class(own_module, own_name))
    return found.pop() if len(found) == 1 else None


def _rebuild(names: Sequence[str], arguments: list[Any], state: dict[Any, Any], is_masked: bool = False) -> Exception | None:
    module, name, base = names[0], names[1], _built_in(names[2])
    kind = getattr(skep, name, None) if module == "skep" and name.isidentifier() else imported_class(module, name)
    if kind is None and is_masked and "*" in module + name:
        kind = _unmasked_class(module, name, base)
    if not isinstance(kind, type) or not issubclass(kind, base):
        return None
    if (issubclass(base, SyntaxError) or base.__name__ == "ExceptionGroup") and any(type(one) not in (list, tuple) for one in arguments[1:]):
        return None  # These constructors iterate their second argument, which could be a range.
    try:
        made = base.__new__(kind, *arguments)
        base.__init__(made, *arguments)
    except (TypeError, ValueError):  # The class is written in C, or the arguments were cut.
        return None
    for owner, key in _SLOTS:
        if isinstance(made, owner) and key in vars(owner) and type(state.get(key)) is str:
            vars(owner)[key].__set__(made, state.pop(key))
    for key, member in state.items():  # No attribute may hide a method. Printing a traceback iterates the notes.
        if type(key) is str and (type(member) is list if key == "__notes__" else not key.startswith("__")) and not callable(getattr(kind, key, None)):
            vars(made)[key] = member
    return made


def read(module: str, name: str, base: str, text: str, arguments: Any, *state: Any) -> Exception:
    names = [expect(part, str) for part in (module, name, base, text)]
    made = _rebuild(names, expect(arguments, list), mapping(*state))
    return _stand_in(*names) if made is None else made


def _variable_around(text: str | bytes, at: int) -> tuple[int, int]:
    """Where the variable's value lies that a cut at this offset would divide. The agent's mask knows only whole secrets."""
    start = end = at
    for value in os.environ.values():
        if len(value) < _SECRET_CHARS_MIN:
            continue
        for form in {value, repr(value)[1:-1], json.dumps(value)[1:-1]}:
            sought: Any = form if isinstance(text, str) else os.fsencode(form)
            found = text.find(sought, max(0, at - len(sought) + 1), at + len(sought) - 1)
            if found >= 0:
                start, end = min(start, found), max(end, found + len(sought))
    return start, end


def _without_middle(text: str, keep: int) -> str:
    head_end, _ = _variable_around(text, keep // 4)
    _, tail_start = _variable_around(text, len(text) - keep * 3 // 4)
    return f"{text[:head_end]} [...] {text[tail_start:]}"


def _cut(text: str, size: int) -> str:
    """Keeps the start and the end, within `size` bytes of JSON."""
    keep = size
    while len(values.dumps(short := text if len(text) <= keep else _without_middle(text, keep))) > size + 32:
        keep = keep * 3 // 4
    return short


def _traceback(error: BaseException, hide: Sequence[str]) -> str:
    import traceback

    top = traceback.TracebackException.from_exception(error)
    directories = tuple(os.path.join(path, "") for path in hide)
    pending = [top]
    while pending:
        one = pending.pop()
        one.stack[:] = [frame for frame in one.stack if frame.filename not in hide and not frame.filename.startswith(directories)]
        pending += [other for other in (one.__cause__, one.__context__, *(getattr(one, "exceptions", None) or ())) if other is not None]
    return "".join(top.format()).rstrip()


def _small(member: object, size: int, pickle: bool) -> bytes:
    """Each member is a message, so that a member which the receiver cannot decode does not cost the whole exception."""
    if type(member) is str:
        member = _cut(member, size)
    elif type(member) is bytes and len(member) > size:
        member = member[:_variable_around(member, size)[0]]
    with contextlib.suppress(Exception):
        if len(data := values.dumps(member, pickle=pickle, lenient=True)) <= size + 64:
            return data
    return values.dumps(NotSent(type(member).__name__, "it is too large for an exception"))


def dump(error: BaseException, pickle: bool, hide: Sequence[str]) -> bytes:
    head = [*(_cut(name, 256) for name in _names(error)), _cut(_text(error), _TEXT_BYTES_MAX), _cut(_traceback(error, hide), _TRACEBACK_BYTES_MAX)]
    arguments, state = _members(error)
    for size in _MEMBER_BYTES:
        data = values.dumps([head, [_small(member, size, pickle) for member in arguments], {key: _small(state[key], size, pickle) for key in state}])
        if len(data) <= ERROR_BYTES_MAX:
            return data
    return values.dumps([head, [values.dumps(head[3])], {}])


def load(data: bytes, pickle: bool) -> BaseException:
    def member(message: object) -> object:
        try:
            return values.loads(expect(message, bytes), pickle=pickle)
        except skep.Invalid as error:
            return NotSent("value", str(error))

    try:
        head, arguments, state = expect(values.loads(data), list)
        module, name, base, text, trace = (expect(part, str) for part in expect(head, list))
        made = _rebuild((module, name, base), [member(one) for one in expect(arguments, list)], {key: member(state[key]) for key in expect(state, dict)},
                        is_masked=True)
    except ValueError as error:
        raise skep.Invalid(f"the exception is damaged: {error}") from None
    try:
        str(made)
    except Exception:  # Its text needs something that was not sent.
        made = None
    made = _stand_in(module, name, base, text) if made is None else made
    BaseException.__setattr__(made, "__cause__", RemoteTraceback("\n" + trace))  # A frozen dataclass refuses plain assignment.
    return made
