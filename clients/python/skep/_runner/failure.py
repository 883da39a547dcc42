"""Describes a handler's exception for the caller and for the log."""

from __future__ import annotations

import os
import sys
import traceback

from .base import ARG_FINAL, ERROR_LINES_MAX, Final, cut, log

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

    from .handler import Handler

RUNNER_FILES = os.path.dirname(os.path.dirname(__file__)) + "/"
HIDDEN_FILES = (RUNNER_FILES, "/app/_skep_", "/opt/code/_skep_")  # also the library of an application in one file
OUTPUT_BYTES_MAX = 16 << 10


def attribute_of(error: BaseException, name: str) -> Any:
    try:
        return getattr(error, name)
    except Exception:  # A class with __getattr__ may raise anything.
        return None


def final_arg(error: BaseException) -> int:
    return ARG_FINAL if isinstance(error, Final) or attribute_of(error, "skep_final") is True else 0


def output_of(error: BaseException) -> bytes:
    output = attribute_of(error, "skep_output")
    if isinstance(output, bytes) and len(output) <= OUTPUT_BYTES_MAX:
        return output
    if output is not None:
        log(f"the exception's skep_output is dropped: it must be bytes, and at most {OUTPUT_BYTES_MAX} of them")
    return b""


def advised(text: str) -> str:
    """Adds the remedy to a failed import of a package in src/."""
    missing = text.partition("No module named '")[2].partition("'")[0]
    if missing.isidentifier() and os.path.isdir(f"/app/src/{missing}"):
        return f"{text}; to import from src/, set env: {{PYTHONPATH: /app/src}}"
    return text


def print_error(error: BaseException) -> None:
    try:
        whole = traceback.TracebackException.from_exception(error)
        parts = [whole]
        for part in parts:
            own = [f for f in part.stack if not f.filename.startswith((*HIDDEN_FILES, "<frozen importlib")) and f.name != "import_module"]
            if own or isinstance(error, (ImportError, SyntaxError)):  # Otherwise the runner itself may be at fault.
                part.stack[:] = own
            parts += filter(None, (part.__cause__, part.__context__, *(getattr(part, "exceptions", None) or ())))
        sys.stderr.write("".join(whole.format()))
    except Exception as second:  # a traceback that cannot be printed is no reason to end
        log(f"the traceback cannot be printed: {second!r}")


def describe(handler: Handler, error: BaseException, more: str = "") -> bytes:
    """The error text: type and message, the innermost lines of the function's own code, and more."""
    text = "".join(traceback.format_exception_only(type(error), error)).strip()
    frames = [
        f for f in traceback.extract_tb(error.__traceback__) if not f.filename.startswith(HIDDEN_FILES)
    ]
    own = [f for f in frames if f.filename.startswith(handler.folder + "/")] or frames
    lines = [
        f"  {f.filename.removeprefix(handler.folder + '/')}:{f.lineno} in {f.name}: {f.line or ''}"
        for f in own[-ERROR_LINES_MAX:]
    ]
    return cut("\n".join([advised(text), *lines]) + more + handler.warning)
