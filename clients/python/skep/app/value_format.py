"""What the writer and the reader of values share: the layout, the limits, and how classes are named."""

from __future__ import annotations

import struct
import sys
from collections.abc import Callable

import skep

TYPE_CHECKING = False  # Importing typing would slow the start of an instance.
if TYPE_CHECKING:
    from typing import Any

MAGIC = b"\xffSK1"  # Neither JSON nor UTF-8 begins like this.
HEAD = struct.Struct("<4sQQ")
DEPTH_MAX = 100
ERROR_BYTES_MAX = 16 << 10
ADVICE = "send plain data or a dataclass, or choose App(pickle=True)"

handle_writers: dict[type, tuple[str, Callable[[Any], Any]]] = {}
handle_readers: dict[str, Callable[[Any], Any]] = {}


class Unfit(Exception):
    """Why a value cannot be sent. `place` grows on the way out of the containers."""

    place = ""


class RemoteError(Exception):
    """A function's exception whose class the caller has not imported. It also inherits the nearest built-in class."""


class RemoteTraceback(Exception):
    """The cause of a function's exception: the traceback in the instance."""


class NotSent:
    """The placeholder for a result that cannot be sent. It can be printed; any other use raises."""

    def __init__(self, kind: str, reason: str) -> None:
        self._kind, self._reason = kind, reason

    def __repr__(self) -> str:
        return f"<{self._kind} that was not sent: {self._reason}>"

    def _refuse(self, *_: object, **__: object) -> Any:
        raise skep.Invalid(f"a {self._kind} cannot leave its function: {self._reason}")

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):  # Debuggers and the copy module probe for such names.
            raise AttributeError(name)
        return self._refuse()

    def __hash__(self) -> int:
        return id(self)

    __iter__ = __getitem__ = __bool__ = __eq__ = __len__ = __call__ = __contains__ = __float__ = __index__ = _refuse


def register(name: str, kind: type, to_data: Callable[[Any], Any], from_data: Callable[[Any], Any]) -> None:
    """Lets the objects of a class be sent as handles. `from_data` gets whatever the other side sends, and must check it."""
    handle_writers[kind], handle_readers[name] = (name, to_data), from_data


def main_name() -> str | None:
    from . import values

    return values.main_name


def class_name(kind: type) -> list[str]:
    """The module and the name under which the other side finds a class."""
    return [main_name() or "__main__" if kind.__module__ == "__main__" else kind.__module__, kind.__qualname__]


def imported_class(module: str, name: str) -> type | None:
    """Imports nothing, and runs no lazy attribute. A class with a finalizer is not found, since a forged object would run it."""
    found: object = sys.modules.get(module) or (sys.modules.get("__main__") if module == main_name() else None)
    for part in name.split("."):
        if not issubclass(type(found), (type, type(sys))):
            return None
        found = vars(found).get(part)
    return found if isinstance(found, type) and not hasattr(found, "__del__") else None


def library(name: str, kind: str) -> Any:
    """Imports a library that a kind of value needs. The name never comes from a message."""
    try:
        __import__(name)
    except ImportError as error:
        raise Unfit(f"{kind} needs the package {name.partition('.')[0]} on both sides ({error})") from None
    return sys.modules[name]


def expect(value: Any, *kinds: type) -> Any:
    """Checks a member of a message before a constructor sees it: bytes(10**12) or list(range(10**12)) would exhaust the memory."""
    if type(value) not in kinds:
        raise ValueError(f"expected {kinds[0].__name__}, found {type(value).__name__}")
    return value
