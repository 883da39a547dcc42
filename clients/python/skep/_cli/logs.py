"""logs: prints the log of a function, an instance or an invocation, and resumes it after a lost connection."""

from __future__ import annotations

import argparse
import contextlib
import json
import re
import sys
import time
from collections.abc import Iterator
from typing import Any

from .. import _client as skep
from . import api, console

_BREAKS_MAX = 5  # without an event between them
_EVENT_BYTES_MAX = 1 << 20


def events(client: skep.Client, path: str, parameters: dict[str, Any], last_id: str) -> Iterator[dict[str, str]]:
    """The fields of each server-sent event, until the stream ends or breaks."""
    request = skep._Request("GET", path, "call", parameters, stream=True, trace=f"Last-Event-ID: {last_id}\r\n" if last_id else "")
    answer = skep._run(client._request(skep._BLOCKING, request))
    is_chunked = answer.headers.get("transfer-encoding", "").lower() == "chunked"
    unread = answer.body
    try:
        while True:
            *whole, unread = unread.split(b"\n\n")
            for event in whole:
                yield dict(line.partition(": ")[::2] for line in event.decode(errors="replace").split("\n"))
            try:
                part = b"" if answer.source is None else _read(answer.source, is_chunked)
            except (OSError, ValueError):
                return
            if not part or len(unread) > _EVENT_BYTES_MAX:
                return
            unread += part
    finally:
        answer.leave()


def _read(source: skep._Connection, is_chunked: bool) -> bytes:
    if is_chunked:
        return skep._run(source.chunk())
    return skep._run(source.take(len(source.unread))) if source.unread or skep._run(source.fill()) else b""


def is_id(name: str) -> bool:
    return re.fullmatch(r"[iv]-[0-9A-Z]{26}", name) is not None


def _path(client: skep.Client, name: str) -> str:
    if is_id(name):
        return f"/{'instances' if name[0] == 'i' else 'invocations'}/{name}/logs"
    return client.function(api.plain_name(name))._path + "/logs"


class _Lines:
    """Shows the last state of a line with carriage returns. A terminal redraws such a line, and a file gets a line for each state."""

    def __init__(self) -> None:
        self._output, self._controls = console.Output(sys.stdout, "data"), console.Output(sys.stdout, "terminal")
        self._open = ""  # the instance whose line the terminal may redraw
        self._redrawn: set[str] = set()  # instances whose last text ended with a carriage return

    def show(self, fields: dict[str, Any]) -> None:
        instance, text, goes_on = fields["instance"], fields["text"], "end" in fields
        if goes_on or instance in self._redrawn:
            (self._redrawn.add if goes_on else self._redrawn.discard)(instance)
            text = text.rstrip("\r").rpartition("\r")[2]
            if not text:
                return None if goes_on else self.close()
        if self._open:
            self._controls.write(b"\r\x1b[K" if self._open == instance else b"\n")
        self._open = instance if goes_on and sys.stdout.isatty() else ""
        self._output.write(f"{fields['time'] or '-'} {instance} {text}".encode(errors="replace") + (b"" if self._open else b"\n"))

    def close(self) -> None:
        self._output.write(b"\n" if self._open else b"")
        self._open = ""


def run(args: argparse.Namespace) -> int:
    with contextlib.closing(_Lines()) as lines:
        return _print(args, lines)


def _print(args: argparse.Namespace, lines: _Lines) -> int:
    client, output = api.client(), console.Output(sys.stdout, "data")
    since_ms = args.since and round((time.time() - skep._seconds("--since", args.since)) * 1000)
    given = {"follow": "true" if args.follow else None, "tail_lines": args.lines, "grep": args.grep, "since_ms": since_ms, "tail_bytes": since_ms and 0}
    parameters, last_id, breaks = {name: value for name, value in given.items() if value is not None}, "", 0
    while breaks < _BREAKS_MAX:
        for event in events(client, _path(client, args.name), parameters, last_id):
            fields, last_id, breaks = json.loads(event.get("data", "{}")), event.get("id", last_id), 0
            if event.get("event") == "line" and args.output == "json":
                output.write(json.dumps(fields).encode() + b"\n")
            elif event.get("event") == "line":
                lines.show(fields)
            elif event.get("event") == "missed":
                console.warn("skep: " + (fields.get("message") or f"{fields.get('bytes')} bytes of the log are no longer available"))
            elif event.get("event") == "end" and fields["code"] == "OK":
                if fields.get("message"):
                    console.warn(f"skep: {fields['message']}")
                return 0
            elif event.get("event") == "end" and not skep._passes(error := skep._refusal(fields)):
                raise error
        breaks += 1
        time.sleep(0.2 * breaks)
    raise skep.Unreachable("the log keeps breaking off")
