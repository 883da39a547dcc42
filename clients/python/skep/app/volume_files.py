"""The files of a shared volume, wherever the code runs. volume_tool.py describes the requests."""

from __future__ import annotations

import os
import posixpath
import re
import sys
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterator, Sequence
from typing import Any, NamedTuple, Protocol

import skep

from .._caller.aio import Waits
from . import place

Table = dict[str, Any]

PIECE_BYTES = 3 << 20  # of a file, in one request
_BATCH_REQUESTS_MAX = 500
_PARTIAL_PREFIX = ".skep-partial-"  # as in volume_tool.py, which not every client can import


def stored_name(what: str, name: object) -> str:
    """The name itself if the cluster allows it. Otherwise a checksum keeps similar names apart."""
    if not isinstance(name, str) or not name:
        raise skep.Invalid(f"{place.caller()}: {name!r} is not the name of a {what}")
    if re.fullmatch(r"[a-z0-9][a-z0-9._-]{0,62}", name):
        return name
    import binascii

    return f"{place.slug(name, limit=54)}-{binascii.crc32(name.encode()):08x}"


def new_token() -> str:
    return os.urandom(16).hex()


def name_of(entry: Table) -> str:
    """The name of an entry as Python's own functions give it, also if it is not UTF-8."""
    if entry["misnamed"]:
        return bytes.fromhex(entry["name_hex"]).decode(errors="surrogateescape")
    return str(entry["name"])


class Request(NamedTuple):
    """`path` is a result of Files.path."""

    op: str
    path: str
    fields: Table = {}
    data: bytes = b""


class Answer(NamedTuple):
    fields: Table
    data: bytes


def next_batch(requests: Iterator[Request]) -> list[Request]:
    """Takes requests until a batch is full, so that their data needs little memory."""
    batch = []
    size = 0
    for request in requests:
        batch.append(request)
        size += len(request.data)
        if size >= PIECE_BYTES or len(batch) == _BATCH_REQUESTS_MAX:
            break
    return batch


class Server(Protocol):
    """A way to volume_tool.py."""

    def locate(self, path: str) -> str:
        """The path of a request, for a path in the volume."""

    async def perform(self, waits: Waits, request: Table, data: bytes) -> Answer: ...


class Mount:
    """The server of a function that mounts the volume: the function's own process."""

    def __init__(self, directory: str) -> None:
        self._directory = directory

    def locate(self, path: str) -> str:
        return posixpath.join(self._directory, path)

    async def perform(self, waits: Waits, request: Table, data: bytes) -> Answer:
        from . import volume_tool

        # The function's own code can follow any link, so no path is confined.
        answer = await waits.thread(volume_tool.perform, request, data, lambda path, _: path)
        return Answer(*answer)


class Checked:
    """A server whose requests each wait for a check."""

    def __init__(self, server: Server, check: Callable[[Waits], Awaitable[None]]) -> None:
        self._server = server
        self._check = check

    def locate(self, path: str) -> str:
        return self._server.locate(path)

    async def perform(self, waits: Waits, request: Table, data: bytes) -> Answer:
        await self._check(waits)
        return await self._server.perform(waits, request, data)


def server_of(volume: str, mount: str | None, advice: str) -> Server:
    """`mount` is where this function has the volume, if it does. `advice` says how to mount it."""
    if place.is_local():
        from . import volume_sandbox

        return volume_sandbox.of(volume)
    if mount is None:
        raise skep.Invalid(
            f"{place.caller()}: this function does not mount the volume {volume}; {advice}"
        )
    return Mount(mount)


class Files:
    """The operations on one volume. A failure is an OSError with the path in the volume."""

    def __init__(self, volume: str, server: Server) -> None:
        self._volume = volume
        self._server = server

    def path(self, path: str | os.PathLike[str]) -> str:
        """Normalizes a user's path, which may begin with a slash. The top directory is ""."""
        inner = posixpath.normpath(os.fspath(path).replace(os.sep, "/").lstrip("/"))
        if inner.partition("/")[0] == ".." or "\0" in inner:
            raise skep.Invalid(
                f"{place.caller()}: {os.fspath(path)!r} is not a path in the volume {self._volume}"
            )
        return "" if inner == "." else inner

    def _table(self, request: Request) -> Table:
        table: Table = {
            **request.fields,
            "op": request.op,
            "path": self._server.locate(request.path),
            "id": new_token(),
            "length": len(request.data),
        }
        if "to" in table:
            table["to"] = self._server.locate(table["to"])
        return table

    @staticmethod
    def _check(request: Request, answer: Table) -> None:
        if "error" in answer:
            raise OSError(answer["errno"], answer["error"], request.path or "/")

    async def ask(self, waits: Waits, request: Request) -> Answer:
        answer = await self._server.perform(waits, self._table(request), request.data)
        self._check(request, answer.fields)
        return answer

    async def _ask_batch(self, waits: Waits, requests: Sequence[Request]) -> list[Answer]:
        """The answers to at least the first request."""
        table = {"op": "batch", "requests": [self._table(request) for request in requests]}
        data = b"".join(request.data for request in requests)
        whole = await self._server.perform(waits, table, data)
        answers = []
        offset = 0
        for fields in whole.fields["answers"]:
            answers.append(Answer(fields, whole.data[offset : offset + fields["length"]]))
            offset += fields["length"]
        return answers

    async def ask_each(
        self, waits: Waits, requests: Sequence[Request]
    ) -> AsyncIterator[tuple[Request, Answer]]:
        """Asks in batches. Leaves out the requests whose file has been deleted meanwhile."""
        done = 0
        while done < len(requests):
            batch = requests[done : done + _BATCH_REQUESTS_MAX]
            answers = await self._ask_batch(waits, batch)
            done += len(answers)
            for request, answer in zip(batch, answers):
                try:
                    self._check(request, answer.fields)
                except FileNotFoundError:
                    continue
                yield request, answer

    async def do_all(self, waits: Waits, requests: Sequence[Request]) -> None:
        """Makes changes in their order, until one of them fails."""
        done = 0
        while done < len(requests):
            batch = requests[done : done + _BATCH_REQUESTS_MAX]
            answers = await self._ask_batch(waits, batch)
            done += len(answers)
            for request, answer in zip(batch, answers):
                self._check(request, answer.fields)

    async def describe(self, waits: Waits, path: str) -> Table:
        return (await self.ask(waits, Request("describe", path))).fields

    async def names(self, waits: Waits, directory: str) -> list[str]:
        """Without the files that are being written."""
        names = (await self.ask(waits, Request("names", directory))).fields["names"]
        return [name for name in names if not name.startswith(_PARTIAL_PREFIX)]

    async def entries(self, waits: Waits, directories: Collection[str]) -> dict[str, Table]:
        """The entries of these directories by their paths, without files that are being written."""
        requests = [Request("list", path, {"count": sys.maxsize}) for path in directories]
        found = {}
        async for request, answer in self.ask_each(waits, requests):
            for entry in answer.fields["entries"]:
                if not entry["name"].startswith(_PARTIAL_PREFIX):
                    found[posixpath.join(request.path, name_of(entry))] = entry
        return found

    async def delete_tree(self, waits: Waits, path: str) -> None:
        answer = await self.ask(waits, Request("delete", path, {"first": True}))
        while answer.fields["more"]:
            answer = await self.ask(waits, Request("delete", path, {"first": False}))
