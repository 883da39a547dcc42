"""Reads a stream of server-sent events, such as a log."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from .._caller.waiting import run
from .client import Client
from .connection import Connection
from .request import Request
from .waiting import BLOCKING

_EVENT_BYTES_MAX = 1 << 20


def events(
    client: Client, path: str, parameters: dict[str, Any], last_id: str
) -> Iterator[dict[str, str]]:
    """The fields of each event after that with `last_id`, until the stream ends or breaks."""
    headers = f"Last-Event-ID: {last_id}\r\n" if last_id else ""
    request = Request("GET", path, "call", parameters, stream=True, trace=headers)
    answer = run(client._request(BLOCKING, request))
    is_chunked = answer.headers.get("transfer-encoding", "").lower() == "chunked"
    unread = answer.body
    try:
        while True:
            *whole, unread = unread.split(b"\n\n")
            yield from map(_fields, whole)
            if answer.source is None or len(unread) > _EVENT_BYTES_MAX:
                return
            part = _read(answer.source, is_chunked)
            if not part:
                return
            unread += part
    finally:
        answer.leave()


def _fields(event: bytes) -> dict[str, str]:
    lines = (line.partition(": ") for line in event.decode(errors="replace").split("\n"))
    return {name: value for name, _, value in lines}


def _read(source: Connection, is_chunked: bool) -> bytes:
    """Empty at the end of the stream, and if it breaks."""
    try:
        if is_chunked:
            return run(source.chunk())
        if source.unread or run(source.fill()):
            return run(source.take(len(source.unread)))
    except (OSError, ValueError):
        pass
    return b""
