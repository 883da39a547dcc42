"""The messages that carry arguments, results and exceptions. They hold data only, unless both sides allow pickle.

A message is MAGIC, two sizes, JSON, and the binary parts in the order of the JSON. {"$": [KIND, ...]} stands for a value that JSON lacks.
value_writer.py and value_reader.py handle the built-in kinds, and load the module of any other kind when a value needs it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import skep

from . import value_reader, value_writer
from .value_format import HEAD, MAGIC, NotSent, RemoteError, RemoteTraceback, register

TYPE_CHECKING = False  # Importing typing would slow the start of an instance.
if TYPE_CHECKING:
    from typing import Any

__all__ = ["MAGIC", "NotSent", "Reader", "RemoteError", "RemoteTraceback", "dump_error", "dumps", "frame", "load_error", "loads", "register"]

main_name: str | None = None  # the module name under which the other side knows __main__


def dumps(value: object, *, pickle: bool = False, lenient: bool = False, what: str = "value") -> bytes:
    """Raises skep.Invalid for a member that cannot be sent, and names it after `what`. With `lenient`, that member becomes a NotSent."""
    return value_writer.write(value, pickle, lenient, what)


def loads(data: bytes, *, pickle: bool = False) -> Any:
    """Raises skep.Invalid. Time and memory are proportional to the size of the message."""
    if len(data) < HEAD.size or _size(data) != len(data):
        raise skep.Invalid("the value is damaged: its size is wrong")
    return value_reader.read(data, pickle)


def _size(data: bytes, at: int = 0) -> int:
    magic, text, binary = HEAD.unpack_from(data, at)
    if magic != MAGIC:
        raise skep.Invalid("the data is not a value of this library; is the function part of an App?")
    return int(HEAD.size + text + binary)


def frame(data: bytes) -> bytes:
    """A message as an item for a Reader. A message begins with its size, so nothing is added."""
    return data


class Reader:
    """Decodes a sequence of messages that may be cut or joined anywhere."""

    def __init__(self, pickle: bool = False) -> None:
        self._pickle = pickle
        self._pieces: list[bytes] = []
        self._have, self._need = 0, HEAD.size

    def feed(self, piece: bytes) -> Iterator[Any]:
        """The values that this piece completes."""
        self._pieces.append(piece)
        self._have += len(piece)
        if self._have < self._need:
            return iter(())
        data, at, messages = b"".join(self._pieces), 0, []
        while True:
            self._need = _size(data, at) if len(data) - at >= HEAD.size else HEAD.size
            if len(data) - at < self._need:
                break
            messages.append(data[at:at + self._need])
            at += self._need
        self._have = len(data) - at
        self._pieces = [data[at:]] if self._have else []
        return (value_reader.read(message, self._pickle) for message in messages)

    def close(self) -> None:
        if self._have:
            raise skep.Invalid("the stream ended in the middle of a value")


def dump_error(error: BaseException, *, pickle: bool = False, hide: Sequence[str] = ()) -> bytes:
    """At most 16 KiB, with the traceback. Frames of the files and directories in `hide` are left out."""
    from . import value_errors

    return value_errors.dump(error, pickle, hide)


def load_error(data: bytes, *, pickle: bool = False) -> BaseException:
    """The exception of dump_error, with a RemoteTraceback as its cause. Raises skep.Invalid for other data."""
    from . import value_errors

    return value_errors.load(data, pickle)
