"""Files and responses that handlers return."""

from __future__ import annotations

import io
import os
from collections.abc import Iterator, Mapping

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterable
    from typing import Any, IO


def reader_of(data: bytes) -> Any:
    return io.BufferedReader(io.BytesIO(data))  # type: ignore[arg-type]


def pieces_of(file: Any, size: int) -> Iterator[Any]:
    """A file that is open for writing is read from its start, and any other file from its position."""
    if all(getattr(file, name, bool)() for name in ("writable", "seekable")):
        file.seek(0)
    while data := file.read(size):
        yield data


def File(path: str | os.PathLike[str], *, delete: bool = False) -> IO[bytes]:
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

    def __init__(self, body: object = None, status: int = 200, headers: Mapping[str, Any] | Iterable[tuple[str, Any]] = ()) -> None:
        self.body, self.status = body, status
        self.headers = list(headers.items() if isinstance(headers, Mapping) else headers)
