"""Prints a map's progress, and text that may come from a function."""

from __future__ import annotations

import re
import sys
import time

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import IO

    from .progress import Progress

_TERMINAL_PERIOD_S = 0.1
_LOG_PERIOD_S = 10.0


def is_terminal(stream: IO[str]) -> bool:
    """A program's own stream may have only `write` and `flush`."""
    return hasattr(stream, "isatty") and stream.isatty()


def printable(text: str, stream: IO[str]) -> str:
    """The text without control characters, if the stream is a terminal."""
    if not is_terminal(stream):
        return text
    return re.sub("[\x00-\x08\x0b-\x1f\x7f-\x9f]", "?", text.replace("\r\n", "\n"))


def explain(text: str) -> None:
    """Prints a line to standard error."""
    if sys.stderr is not None:
        print(printable(f"skep: {text}", sys.stderr), file=sys.stderr, flush=True)


class ProgressLine:
    """Writes to standard error: one line that changes on a terminal, else a line now and then."""

    def __init__(self, name: str) -> None:
        self.name = name
        self.on_terminal = is_terminal(sys.stderr)
        self.shown_at = time.monotonic()

    def __call__(self, now: Progress) -> None:
        is_last = now.ended == now.total
        period = _TERMINAL_PERIOD_S if self.on_terminal else _LOG_PERIOD_S
        if not is_last and time.monotonic() - self.shown_at < period:
            return
        self.shown_at = time.monotonic()
        total = "?" if now.total is None else now.total
        line = f"{self.name}: {now.ended} of {total} ended, {now.failed} failed"
        end = "\r" if self.on_terminal and not is_last else "\n"
        print(line, end=end, file=sys.stderr, flush=True)


def show(stream: IO[str], text: str) -> None:
    """Prints a function's output as it is, with its colors and progress bars.

    A terminal gets no other control character, since a function must not be able to type into it.
    """
    if is_terminal(stream):
        controls = "\x1b\\[[0-9;]*[mKA]|[\t\n\r\b]|([\x00-\x1f\x7f-\x9f])"
        text = re.sub(controls, lambda found: "?" if found[1] else found[0], text)
    encoding = getattr(stream, "encoding", None) or "utf-8"
    print(text.encode(encoding, "replace").decode(encoding), end="", file=stream, flush=True)
