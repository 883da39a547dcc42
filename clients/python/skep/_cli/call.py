"""call, and the options that it shares with spawn."""

from __future__ import annotations

import os
import re
import stat
import sys

from .. import _client as skep
from .._client.limits import PAYLOAD_BYTES_MAX
from . import api, console
from .arguments import Arguments

_TRACEPARENT = re.compile("00-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}")


def payload_path(args: Arguments) -> str | None:
    """The file with the payload, or - for standard input. None: the payload is that of --data."""
    if args.word(1, "-") != "-":
        raise skep.Invalid(f"{args.word(1)}: give the payload with --data, --file or -")
    reads_stdin = len(args.words) > 1
    if [args.has("data"), args.has("file"), reads_stdin].count(True) > 1:
        raise skep.Invalid("give only one of --data, --file and -")
    if reads_stdin:
        return "-"
    return args.text("file")


def inline_payload(args: Arguments) -> bytes:
    return (args.text("data") or "").encode(errors="surrogateescape")


def stdin_has_forgotten_data() -> bool:
    """Whether a file or pipe with data was given to this very command. Only Linux can tell."""
    try:
        own, parents = os.fstat(0), os.stat(f"/proc/{os.getppid()}/fd/0")
    except OSError:
        return False
    if os.path.samestat(own, parents):
        return False
    if stat.S_ISREG(own.st_mode):
        return own.st_size > 0 and os.lseek(0, 0, os.SEEK_CUR) == 0
    if not stat.S_ISFIFO(own.st_mode):
        return False

    import fcntl
    import termios

    return any(fcntl.ioctl(0, termios.FIONREAD, bytes(4)))


def trace(args: Arguments) -> dict[str, str]:
    """The W3C trace context of --traceparent or the environment."""
    inherited, given = os.environ.get("TRACEPARENT", ""), args.text("traceparent")
    if given is not None and not _TRACEPARENT.fullmatch(given):
        raise skep.Invalid(
            "--traceparent: expected 00-TRACE-PARENT-FLAGS, with 32, 16 and 2 lowercase "
            "hexadecimal digits and no ID of only zeros"
        )
    is_other_trace = given and inherited and given.split("-")[:2] != inherited.split("-")[:2]
    state = "" if is_other_trace else os.environ.get("TRACESTATE", "")
    return {"traceparent": given or inherited, "tracestate": state}


def run(args: Arguments) -> int:
    timeout = args.seconds("timeout")
    path = payload_path(args)
    if path is None:
        payload = inline_payload(args)
    else:
        payload = console.read(path, PAYLOAD_BYTES_MAX)

    function = api.client().function(args.name, output="bytes")
    result = function.call(
        payload, timeout=timeout, revision=args.text("revision"), trace=trace(args)
    )
    if sys.stdout.isatty() and not result.endswith(b"\n"):
        result += b"\n"
    console.Output(sys.stdout, "data").write(result)
    return 0
