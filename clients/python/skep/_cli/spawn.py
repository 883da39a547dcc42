"""spawn: queues durable invocations, and prints their IDs or results.

Every spawn has an idempotency key, the user's or a random one. So a spawn whose answer was lost
can be sent again.
"""

from __future__ import annotations

import base64
import codecs
import math
import os
import pathlib
import re
import sys
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from .. import _client as skep
from .._client.limits import PAYLOAD_BYTES_MAX
from . import api, call, console, dates, results
from .arguments import Arguments

_KEY_BYTES_MAX = 128
_LINE_SUFFIX_BYTES = 21  # of a line's key: a hyphen and the line's number
_TTL_MAX_S = 168 * 3600
_PAST_S = 60  # Clocks differ, and scripts write the present time.
_UNIX_TIME_MIN_S = 10**8  # in 1973
_READ_BYTES = 512 << 10  # A batch stays below the 1 MiB that proxies allow by default.
_BATCH_MAX = 256
_DURATIONS = ("deadline", "ttl", "timeout")


def _options(args: Arguments) -> dict[str, Any]:
    """The keywords of Function.spawn, without the key."""
    options: dict[str, Any] = {name: args.positive_seconds(name) for name in _DURATIONS}
    options["delay"] = args.seconds("delay")
    if (options["ttl"] or 0) > _TTL_MAX_S:
        raise skep.Invalid("--ttl: at most 168h, 7 days, is allowed")
    if args.has("at") and args.has("delay"):
        raise skep.Invalid("give one of --delay and --at")

    if (at := args.text("at")) is not None:
        options["at"] = dates.parse("at", at)
        if at.startswith("@") and 0 < options["at"].timestamp() < _UNIX_TIME_MIN_S:
            raise skep.Invalid(
                "--at takes a date or Unix time in @SECONDS, not a delay (--delay): the time is "
                f"{options['at']:%Y-%m-%dT%H:%M:%SZ}, decades ago"
            )
        if options["at"].timestamp() + _PAST_S < time.time():
            console.tell(f"--at {at} has passed: it runs immediately")
    options["priority"] = args.number("priority")
    options["trace"] = call.trace(args)
    return {name: value for name, value in options.items() if value}


def _check_key(args: Arguments) -> None:
    key, size_max = args.text("key"), _KEY_BYTES_MAX
    if args.has("each"):
        size_max -= _LINE_SUFFIX_BYTES
    if key is not None and not 1 <= len(key.encode()) <= size_max:
        raise skep.Invalid(f"--key: 1 to {size_max} bytes are allowed")


class _Spawned(NamedTuple):
    id: str
    existing: bool


def _print_id(args: Arguments, spawned: _Spawned | None) -> None:
    if not args.wants_json:
        console.say(spawned.id if spawned else "-")
    elif spawned:
        console.print_json({"invocation": spawned.id, "existing": spawned.existing})
    else:
        console.print_json({"invocation": None})


# ---- One invocation ----


def _payload(args: Arguments) -> object:
    path = call.payload_path(args)
    if path == "-":
        return sys.stdin.buffer
    if path is not None:
        return pathlib.Path(path)
    if not args.has("data") and call.stdin_has_forgotten_data():
        raise skep.Invalid(
            f"standard input has data, but no payload option is given: write - after {args.name} "
            "to send it, or </dev/null to send none"
        )
    return call.inline_payload(args)


def _spawn_one(args: Arguments, options: dict[str, Any]) -> int:
    payload = _payload(args)
    try:
        invocation = (
            api.client().function(args.name).spawn(payload, key=args.text("key"), **options)
        )
    except skep.Invalid as error:
        if isinstance(error.__cause__, OSError):  # An unreadable file is no usage error.
            raise error.__cause__ from None
        raise
    except skep.Unknown as error:
        console.tell(str(error))
        console.tell(
            f"spawn it again with --key {error.key}: if it was accepted, that prints its id"
        )
        return console.UNKNOWN

    if not args.has("wait"):
        _print_id(args, _Spawned(invocation.id, invocation.existing))
        return 0
    try:
        return results.print_one(args, invocation, math.inf)
    except (skep.Error, KeyboardInterrupt):
        console.tell(f"it was accepted: skep result {invocation.id} --wait")
        raise


# ---- One invocation for each line ----


def _line_batches() -> Iterator[list[bytes]]:
    """The lines of standard input as soon as they arrive, without their line ends."""
    unfinished = b""
    has_line_feed = False
    while data := os.read(sys.stdin.fileno(), _READ_BYTES):
        *lines, unfinished = (unfinished + data).split(b"\n")
        has_line_feed = has_line_feed or bool(lines)
        lines = [line.removesuffix(b"\r") for line in lines]
        for start in range(0, len(lines), _BATCH_MAX):
            yield lines[start : start + _BATCH_MAX]
        if len(unfinished) > PAYLOAD_BYTES_MAX:
            raise skep.Invalid("a line of standard input has more than 4 MiB")
    last = unfinished.removesuffix(b"\r")
    if b"\r" in last and not has_line_feed:
        raise skep.Invalid(
            "the lines of standard input end with CR alone; convert them with tr '\\r' '\\n'"
        )
    if unfinished:
        yield [last]


def _opens_json(line: bytes) -> bool:
    """Whether the line begins an array or an object that must go on in the next line."""
    text = re.sub(rb'"[^"\\]*(?:\\.[^"\\]*)*"?', b'""', line.strip())
    depth = text.count(b"[") + text.count(b"{") - text.count(b"]") - text.count(b"}")
    return depth > 0 and text.startswith((b"[", b"{")) and text.endswith((b"[", b"{", b","))


def _checked_batches() -> Iterator[list[bytes]]:
    """Refuses input of the wrong form before any line is spawned, as cli/common/payload_lines.c."""
    batches = _line_batches()
    lines = next(batches, None)
    if lines is None:
        return
    lines[0] = lines[0].removeprefix(codecs.BOM_UTF8)
    if lines[0].startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        raise skep.Invalid("standard input is UTF-16; convert it to UTF-8")

    following: list[bytes] = []
    if _opens_json(lines[0]):
        if len(lines) == 1:
            following = next(batches, [])
        second = b"".join([*lines, *following][1:2])
        if len(second) > 1 and second.startswith((b" ", b"\t", b"[", b"{", b'"')):
            raise skep.Invalid(
                "standard input is JSON that spans several lines, but --each takes one payload per "
                "line; convert an array with jq -c '.[]', and objects with jq -c ."
            )
    yield lines
    if following:
        yield following
    yield from batches


class _Lines:
    """Spawns the lines of standard input. Line N gets the key KEY-N."""

    def __init__(self, args: Arguments, options: dict[str, Any]) -> None:
        self.function = api.client().function(args.name)
        self.options = options
        self.key = args.text("key") or "cli-" + os.urandom(13).hex()

    def _try_batch(self, lines: list[bytes], first: int) -> list[_Spawned | None]:
        items = [
            {"payload_base64": base64.b64encode(line).decode(), "key": f"{self.key}-{number}"}
            for number, line in enumerate(lines, first)
        ]
        try:
            answers = api.spawn_many(self.function, items, self.options)
        except (skep.Invalid, skep.Busy):
            return [None] * len(lines)
        return [
            _Spawned(answer["invocation"], answer["existing"]) if answer["code"] == "OK" else None
            for answer in answers
        ]

    def _spawn_alone(self, line: bytes, number: int) -> _Spawned | None:
        """Waits if the cluster asks for that, and says why a line is refused."""
        try:
            invocation = self.function.spawn(line, key=f"{self.key}-{number}", **self.options)
        except (skep.Unreachable, skep.Unknown):
            raise
        except skep.Error as error:
            console.tell(f"line {number}: {error}")
            return None
        return _Spawned(invocation.id, invocation.existing)

    def __iter__(self) -> Iterator[_Spawned | None]:
        """None stands for a line that was refused."""
        first = 1
        for lines in _checked_batches():
            for at, spawned in enumerate(self._try_batch(lines, first)):
                yield spawned or self._spawn_alone(lines[at], first + at)
            first += len(lines)


def _spawn_each(args: Arguments, options: dict[str, Any]) -> int:
    if args.has("data") or args.has("file"):
        raise skep.Invalid(
            "--each reads one payload a line from standard input; --data and --file do not go "
            "with it"
        )
    lines = _Lines(args, options)
    invocations: list[str | None] = []
    try:
        for spawned in lines:
            invocations.append(spawned.id if spawned else None)
            if not args.has("wait"):
                _print_id(args, spawned)
        refused = invocations.count(None)
        console.tell(f"{len(invocations) - refused} accepted, {refused} refused")
        if args.has("wait"):
            return results.print_many(args, invocations, math.inf)
        return console.FAILED if refused else 0
    except BaseException as error:
        if invocations or not isinstance(error, (skep.Invalid, skep.Denied)):
            console.tell(
                f"give the same lines again with --key {lines.key} to continue; accepted lines "
                "are not spawned twice"
            )
        raise


def run(args: Arguments) -> int:
    _check_key(args)
    if args.has("each"):
        return _spawn_each(args, _options(args))
    return _spawn_one(args, _options(args))
