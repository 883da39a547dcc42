"""call, and the options that it shares with spawn."""

from __future__ import annotations

import os
import re
import stat
import sys
import time
from collections.abc import Mapping

from .. import _client as skep
from .._client.limits import PAYLOAD_BYTES_MAX
from . import api, console
from .api import Row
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


def _print_output(output: bytes) -> None:
    if sys.stdout.isatty() and not output.endswith(b"\n"):
        output += b"\n"
    console.Output(sys.stdout, "data").write(output)


def _print_json(fields: Row, output: bytes) -> None:
    try:
        text = output.decode()
    except UnicodeDecodeError:
        text = None
    console.print_json(fields | {"output": text, "output_bytes": len(output)}, indent=2)


def _run_fields(headers: Mapping[str, str]) -> Row:
    return {
        "invocation": headers.get("skep-invocation", ""),
        "instance": headers.get("skep-instance", ""),
        "node": headers.get("skep-node", ""),
        "cold": headers.get("skep-cold") == "true",
        "queue_us": int(headers.get("skep-queue-us", 0)),
        "run_us": int(headers.get("skep-run-us", 0)),
    }


def _tell_time(what: str, us: float) -> None:
    console.warn(f"{what:14} {us / 1000:10.1f} ms")


def _call(args: Arguments, function: skep.Function, payload: bytes, options: Row) -> int:
    began = time.monotonic()
    try:
        answer = api.call(function, payload, options)
    except skep.Error as error:
        if not args.wants_json:
            raise
        fields: Row = {
            "code": error.code,
            "message": str(error),
            "invocation": error.invocation or "",
        }
        _print_json(fields, getattr(error, "output", None) or b"")
        return console.exit_code(error)

    answer_us = round((time.monotonic() - began) * 1e6)
    fields = {"code": "OK", "message": "", **_run_fields(answer.headers), "answer_us": answer_us}
    if args.wants_json:
        _print_json(fields, answer.body)
    else:
        _print_output(answer.body)
    if args.has("time"):
        for what in ("queue", "run", "answer"):
            _tell_time(what, fields[f"{what}_us"])
    return 0


def _stream(function: skep.Function, payload: bytes, options: Row) -> int:
    output = console.Output(sys.stdout, "data")
    with function.stream(payload, **options) as items:
        for item in items:
            output.write(item)
    return 0


def run(args: Arguments) -> int:
    if args.has("stream") and args.wants_json:
        raise skep.Invalid("--stream prints the output as it is; leave out -o json")
    options = {
        "timeout": args.positive_seconds("timeout"),
        "revision": args.text("revision"),
        "trace": trace(args),
    }
    path = payload_path(args)
    if path is None:
        payload = inline_payload(args)
    else:
        payload = console.read(path, PAYLOAD_BYTES_MAX)

    function = api.client().function(args.name, output="bytes")
    began = time.monotonic()
    if args.has("stream"):
        code = _stream(function, payload, options)
    else:
        code = _call(args, function, payload, options)
    if args.has("time"):
        _tell_time("total", (time.monotonic() - began) * 1e6)
    return code
