"""What all modules of the runner share: the protocol's constants, the state of the process, the log, and the encoding of results."""

from __future__ import annotations

import json
import os
import re
import struct
import sys
import types

from . import lazy

TYPE_CHECKING = False  # Importing typing would slow the start.
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from typing import Any, NoReturn, TypeVar

    from .channel import Channel
    from .runner import Runner

    T = TypeVar("T")
    Name = tuple[Any, ...]  # of an invocation; see Frames.take
    Frame = tuple[int, int, int, int, bytes, Name | None]  # type, status, id, arg, data, name
    Outcome = tuple[int, bytes, int]  # the status, data and arg of a RESULT

READY, INVOKE, RESULT, CANCEL, PARK, RESTORED, STOP, WARM, ASK, ANSWER, ITEM, CREDIT = range(1, 13)
BUSY = 15
INVOKE_TRACED = 0x42
FLAG_FIRST, FLAG_MORE, FLAG_NAMED, FLAG_ITEMS, FLAG_HTTP, FLAG_EXPLICIT = 1, 2, 4, 8, 16, 32
FLAG_OUTPUT_IN_PARTS, FLAG_INPUT_IN_PARTS = 64, 128
INVOKE_FLAGS = FLAG_ITEMS | FLAG_HTTP | FLAG_EXPLICIT | FLAG_OUTPUT_IN_PARTS | FLAG_INPUT_IN_PARTS
FLAGS_UPLOAD = FLAG_HTTP | FLAG_INPUT_IN_PARTS  # together: the input is a request's head, and its body follows as items
FLAGS_OVERFLOW = FLAG_ITEMS | FLAG_EXPLICIT  # either: an output that exceeds a frame may be sent as items
KIND_NONE, KIND_JSON, KIND_BYTES, KIND_HTTP, KIND_TEXT, KIND_END = range(6)  # common/runner/item_kind.h
KIND_IN_PARTS = 0x80
# Wire numbers of enum status_code (common/status.h).
OK, INVALID, LIMIT, TIMEOUT, CANCELED, FAILED, UNSUPPORTED = 0, 1, 4, 7, 8, 14, 16

SITE_FOLDER = "/opt/skep/site"  # on PYTHONPATH if the function has Python packages, or hides the node's
RUNNER_FD = 3
ARG_FINAL = 1  # of a RESULT that is an error: another attempt would fail as well
KIND_BITS = 8  # of the arg of a RESULT; above them is an offset, or the size of a failure's output
HEADER = struct.Struct("<BBHIQQ")
NAME = struct.Struct("<QQ")
TRACE_HEAD = struct.Struct("<HQB")  # the size of what follows it; queue_us; flags
TRACE_COLD, TRACE_SCHEDULED = 1, 2
TRACE_PARENT_BYTES = 55
VERSION = 1
FEATURES = 127 if "SKEP_WEB" in os.environ else 119  # items, parts, trace, uploads (8), input beyond the credit, large inputs of calls, scheduled time
PACKET_DATA_MAX = 32 << 10
FRAME_BYTES_MAX = 4 << 20
LARGE_BYTES_MAX = 1 << 30
SPAWN_ADVICE = "; a spawn can return up to 1 GiB"
ARRAYS_MAGIC = b"\xffSKA"  # as in app/value_plain.py
ASK_EXTRA_BYTES = 9 << 10
FRAMES_OPEN_MAX = 8
CONCURRENCY_MAX = 1024
ENTROPY_BYTES = 48
ERROR_BYTES_MAX = 4096
ERROR_LINES_MAX = 5
EXIT_STOPPED, EXIT_CHANNEL, EXIT_USAGE, EXIT_LOAD = 0, 1, 2, 3

BASE32 = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"  # Crockford's, as common/ids.c has it

CO_VARARGS, CO_VARKEYWORDS, CO_ASYNC = 0x04, 0x08, 0x80 | 0x200  # a coroutine, or an async generator
GENERATOR, ASYNC_GENERATOR = types.GeneratorType, types.AsyncGeneratorType
GENERATORS = GENERATOR, ASYNC_GENERATOR
BINARY = (bytes, bytearray, memoryview)
FINISHED = frozenset((*BINARY, dict, list, str, int, float, bool, type(None)))  # the usual results, which need no closer look
BY_POSITION = ""  # in place of a parameter's name


class State:
    """What the process has set up so far."""

    channel: Channel
    signal_handlers: list[object] = []  # the runner's own
    pid = 0  # of the process that has the channel
    runner: Runner | None = None  # once the handler is loaded
    instance: object = None  # of a handler CLASS.METHOD
    is_restored = False  # from a memory snapshot

    def serving(self) -> Runner:
        """For code that runs only after the handler is loaded."""
        assert self.runner is not None
        return self.runner


state = State()


def log(text: str) -> None:
    """One line on standard error, which is the instance's log."""
    try:
        sys.stderr.write(f"skep-runner: {text}\n")
        sys.stderr.flush()
    except (OSError, ValueError):
        pass  # A log that cannot be written has nobody to be told.


class Final(Exception):
    """Raised by a handler: the invocation has failed for good, so no further attempt is made."""

    __module__ = "skep"


class Output:
    """A result that is sent as it is, with its kind."""

    __slots__ = ("data", "kind")

    def __init__(self, data: bytes, kind: int) -> None:
        self.data, self.kind = data, kind


class ProtocolError(Exception):
    """A packet that cannot be used; the text says why."""


def is_awaitable(value: object) -> bool:
    """Asks the type, as `await` does: a dictionary with attribute access may answer to any name."""
    return hasattr(type(value), "__await__")


def is_readable(value: object) -> bool:
    """The wrappers of tempfile get `read` from __getattr__."""
    return hasattr(type(value), "read") or (hasattr(type(value), "__enter__") and hasattr(value, "read"))


def cut(text: str) -> bytes:
    """The text's bytes, at most ERROR_BYTES_MAX."""
    data = text.encode("utf-8", "backslashreplace")
    if len(data) <= ERROR_BYTES_MAX:
        return data
    return data[: ERROR_BYTES_MAX - 3].decode("utf-8", "ignore").encode() + b"..."


def json_text(value: object) -> str:
    """Raises for what only encoding.py can encode or explain."""
    text = ENCODER.encode(value)
    if CONVERTED_KEY.search(text):
        lazy.encoding.check_keys(text)
    return text


ENCODER = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=lambda value: lazy.encoding.convert(value)
)
CONVERTED_KEY = re.compile(r'"(?:[-0-9][-+.0-9e]*|true|false|null)":')  # may equal a key that was a string


def encode(value: Any, limit: int = FRAME_BYTES_MAX) -> tuple[int, bytes]:
    """The output's bytes, or an error (status, text)."""
    if isinstance(value, memoryview):
        value = value.tobytes()
    if not isinstance(value, (bytes, bytearray)):
        try:
            value = json_text(value).encode("utf-8")
        except Exception:
            try:
                value = ENCODER.encode(lazy.encoding.plain(value, "result")).encode("utf-8")
            except Exception as error:
                return FAILED, cut(f"the result is neither bytes nor JSON: {error}")
    if len(value) > limit:
        return LIMIT, cut(f"the output of {len(value)} bytes is over the limit of {limit} bytes")
    return OK, value


def flush() -> None:
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except (OSError, ValueError, AttributeError):
            pass


def reap(idle: bool) -> None:
    """Waits for what has lost its parent in the cell, when there is anything."""
    if os.getpid() == 1:
        try:
            found = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            return
        if found is not None:
            lazy.children.Orphans.reap(idle)


def set_up(step: Callable[[], T]) -> tuple[T, bool]:
    """What step() returns, and whether it had to be repeated in a running event loop."""
    try:
        return step(), False
    except RuntimeError as error:
        if str(error) != "no running event loop":
            raise
        failed = [error]
    return lazy.loop.repeat(step, failed), True


def concurrency_of(environ: Mapping[str, str]) -> int:
    try:
        wanted = int(environ.get("SKEP_CONCURRENCY", "1")) + int(environ.get("SKEP_CONNECTIONS", "0"))
    except ValueError:
        wanted = 1
    return min(max(wanted, 1), CONCURRENCY_MAX)


def leave(code: int) -> NoReturn:
    """Ends without waiting for threads that a function left behind."""
    import atexit

    try:
        atexit._run_exitfuncs()
    except BaseException as error:
        lazy.failure.print_error(error)
    flush()
    os._exit(code)
