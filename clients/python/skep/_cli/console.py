"""Writes the cluster's UTF-8 to a console of any encoding."""

from __future__ import annotations

import codecs
import sys
from typing import TextIO

from .._client import _printable


class Output:
    """kind "text" is for people, "data" stays unchanged unless it goes to a terminal, and "terminal" also keeps its control characters there."""

    def __init__(self, stream: TextIO, kind: str = "text") -> None:
        self._stream = stream
        self._raw = kind != "text" and not stream.isatty()
        self._safe = kind != "terminal"
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace")

    def write(self, data: bytes) -> None:
        if not self._raw:
            text = self._decoder.decode(data)
            data = (_printable(text, self._stream) if self._safe else text).encode(self._stream.encoding or "utf-8", "replace")
        rest = memoryview(data)
        while rest:  # Without a buffer, a write may be short.
            rest = rest[self._stream.buffer.write(rest):]
        self._stream.buffer.flush()


def say(text: str) -> None:
    Output(sys.stdout).write(f"{text}\n".encode(errors="replace"))


def warn(text: str) -> None:
    Output(sys.stderr).write(f"{text}\n".encode(errors="replace"))
