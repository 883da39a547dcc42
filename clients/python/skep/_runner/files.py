"""Files and responses that handlers return."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping


def pieces_of(file: object, size: int) -> Iterator:
    """A file that is open for writing is read from its start, and any other file from its position."""
    if all(getattr(file, name, bool)() for name in ("writable", "seekable")):
        file.seek(0)
    while data := file.read(size):
        yield data


def File(path: object, *, delete: bool = False) -> object:
    """The content of the file at `path`, as a handler's result. With `delete`, the file's space is freed once it is sent."""
    file = open(path, "rb")
    if delete:
        os.unlink(path)
    return file


class Response:
    """A result with a status and headers. body: text, bytes, a generator, a file, None for no body, or a value for JSON.
    headers: a mapping, or a list of pairs, in which a name may repeat."""

    __module__ = "skep"
    is_skep_response = True  # A copy of the client has its own class.

    def __init__(self, body: object = None, status: int = 200, headers: Mapping | list = ()) -> None:
        self.body, self.status = body, status
        self.headers = list(headers.items() if isinstance(headers, Mapping) else headers)
