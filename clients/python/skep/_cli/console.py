"""Standard input and output: exit codes, and the cluster's UTF-8 on a console of any encoding."""

from __future__ import annotations

import codecs
import json
import re
import sys
from typing import Any, TextIO

from .. import _client as skep
from .._caller.console import printable

FAILED, USAGE, UNREACHABLE, DENIED, UNKNOWN = 1, 2, 3, 4, 5
_EXIT_CODES = {
    "INVALID": USAGE,
    "UNSUPPORTED": USAGE,
    "UNAVAILABLE": UNREACHABLE,
    "NOT_LEADER": UNREACHABLE,
    "DENIED": DENIED,
    "UNKNOWN": UNKNOWN,
}


def exit_code(error: skep.Error) -> int:
    return _EXIT_CODES.get(error.code, FAILED)


class Output:
    """Writes bytes to a stream, with control characters replaced if that is a terminal.

    kind "text" is for people, and gets the stream's encoding. "data" stays unchanged in a file or
    pipe. "terminal" is data that also keeps its control characters on a terminal.
    """

    def __init__(self, stream: TextIO, kind: str = "text") -> None:
        self._stream = stream
        self._is_raw = kind != "text" and not stream.isatty()
        self._keeps_controls = kind == "terminal"
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def write(self, data: bytes) -> None:
        if not self._is_raw:
            text = self._decoder.decode(data)
            if not self._keeps_controls:
                text = printable(text, self._stream)
            data = text.encode(self._stream.encoding or "utf-8", "replace")
        rest = memoryview(data)
        while rest:  # Without a buffer, a write may be short.
            rest = rest[self._stream.buffer.write(rest) :]
        self._stream.buffer.flush()


def _without_controls(text: str) -> str:
    """Messages and tables are for people, so they are filtered in files and pipes too."""
    return re.sub("[\x00-\x08\x0b-\x1f\x7f-\x9f]", "?", text.replace("\r\n", "\n"))


def one_line(text: str) -> str:
    return re.sub("[\t\n]", " ", _without_controls(text))


def counted(count: int, noun: str) -> str:
    return f"1 {noun}" if count == 1 else f"{count} {noun}s"


def say(text: str) -> None:
    """Prints a line of the command's result."""
    Output(sys.stdout).write(f"{text}\n".encode(errors="replace"))


def warn(text: str) -> None:
    Output(sys.stderr).write(f"{_without_controls(text)}\n".encode(errors="replace"))


def tell(text: str) -> None:
    """Prints a message of the program itself."""
    warn(f"skep: {text}")


def print_json(value: object, **layout: Any) -> None:
    text = json.dumps(value, ensure_ascii=False, **layout)
    Output(sys.stdout, "data").write(f"{text}\n".encode(errors="replace"))


def read(path: str, size_max: int) -> bytes:
    """The content of a file; - is standard input."""
    if path == "-":
        name, data = "standard input", sys.stdin.buffer.read(size_max + 1)
    else:
        with open(path, "rb") as file:
            name, data = path, file.read(size_max + 1)
    if len(data) > size_max:
        raise skep.Invalid(f"{name} has more than {size_max} bytes")
    return data
