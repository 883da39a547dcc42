"""logs and app logs: print the log of an application, a function, an instance or an invocation."""

from __future__ import annotations

import contextlib
import json
import sys
import time
from collections.abc import Iterator
from typing import Any

from .. import _client as skep
from .._client.events import events
from .._client.request import function_path, is_transient, refusal_of
from . import api, console, dates, ids
from .api import Row
from .arguments import Arguments

_BREAKS_MAX = 5  # without an event between them


def _path(name: str) -> str:
    if not ids.is_meant_as_id(name):
        return function_path(name) + "/logs"
    if name.startswith("i"):
        return f"/instances/{name}/logs"
    return f"/invocations/{name}/logs"


def _lines(path: str, parameters: dict[str, Any]) -> Iterator[Row]:
    """Resumes after a lost connection, and says on standard error what is left out."""
    last_id, breaks = "", 0
    while breaks < _BREAKS_MAX:
        for event in events(api.client(), path, parameters, last_id):
            last_id, breaks = event.get("id", last_id), 0
            kind, fields = event.get("event"), json.loads(event.get("data", "{}"))
            if kind == "line":
                yield fields
            elif kind == "missed":
                lost = f"{fields.get('bytes')} bytes of the log are no longer available"
                console.tell(fields.get("message") or lost)
            elif kind == "end" and fields["code"] == "OK":
                if fields.get("message"):
                    console.tell(fields["message"])
                return
            elif kind == "end" and not is_transient(error := refusal_of(fields)):
                raise error
        breaks += 1
        time.sleep(0.2 * breaks)
    raise skep.Unreachable("the log keeps breaking off")


def last_lines(name: str, count: int) -> list[str]:
    return [line["text"] for line in _lines(_path(name), {"tail_lines": count})]


class _Screen:
    """Shows the last state of a line with carriage returns.

    A terminal redraws such a line, and a file gets a line for each state.
    """

    def __init__(self) -> None:
        self._output = console.Output(sys.stdout, "data")
        self._controls = console.Output(sys.stdout, "terminal")
        self._open = ""  # the instance whose line the terminal may redraw
        self._redrawn: set[str] = set()  # instances whose last text ended with a carriage return

    def show(self, line: Row) -> None:
        instance, text, goes_on = line["instance"], line["text"], "end" in line
        is_redrawn = goes_on or instance in self._redrawn
        if goes_on:
            self._redrawn.add(instance)
        else:
            self._redrawn.discard(instance)

        if is_redrawn:
            text = text.rstrip("\r").rpartition("\r")[2]
        if is_redrawn and not text:
            if not goes_on:
                self.close()
            return

        if self._open == instance:
            self._controls.write(b"\r\x1b[K")
        else:
            self.close()
        self._open = instance if goes_on and sys.stdout.isatty() else ""
        end = "" if self._open else "\n"
        source = f"{line['function']} {instance}" if "function" in line else instance
        self._output.write(f"{line['time'] or '-'} {source} {text}{end}".encode(errors="replace"))

    def close(self) -> None:
        if self._open:
            self._output.write(b"\n")
        self._open = ""


def _since_ms(args: Arguments, since: str) -> int:
    is_date = since.startswith("@") or "-" in since[1:]
    if is_date:
        return round(dates.parse("since", since).timestamp() * 1000)
    return round((time.time() - (args.seconds("since") or 0)) * 1000)


def _parameters(args: Arguments) -> dict[str, Any]:
    parameters: dict[str, Any] = {
        "tail_lines": args.number("lines"),
        "tail_bytes": args.number("tail"),
        "attempt": args.number("attempt"),
        "grep": args.text("grep"),
    }
    if args.has("follow"):
        parameters["follow"] = "true"
    if (since := args.text("since")) is not None:
        parameters["since_ms"] = _since_ms(args, since)
        parameters["tail_bytes"] = args.number("tail") or 0  # 0 asks for all.
    return {name: value for name, value in parameters.items() if value is not None}


def _matches(path: str, parameters: dict[str, Any]) -> Iterator[Row]:
    """As `_lines`, but says so if a search finds nothing."""
    has_lines = False
    for line in _lines(path, parameters):
        has_lines = True
        yield line
    if parameters.get("grep") and not has_lines:
        console.tell("no line contains that text")


def _print(args: Arguments, lines: Iterator[Row]) -> int:
    if args.wants_json:
        for line in lines:
            console.say(json.dumps(line))
        return 0
    with contextlib.closing(_Screen()) as screen:
        for line in lines:
            screen.show(line)
    return 0


def run(args: Arguments) -> int:
    name, parameters = args.name, _parameters(args)
    if ids.is_meant_as_id(name) and not ids.is_whole(name):
        name = ids.find_subject(name, args.namespace)
    return _print(args, _matches(_path(name), parameters))


def run_of_application(args: Arguments) -> int:
    path = function_path(args.name, "application") + "/logs"
    return _print(args, _matches(path, _parameters(args)))
