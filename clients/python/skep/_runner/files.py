"""Files that handlers take and return."""

from __future__ import annotations

import io
from collections.abc import Iterator

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def reader_of(data: bytes) -> Any:
    return io.BufferedReader(io.BytesIO(data))  # type: ignore[arg-type]


def pieces_of(file: Any, size: int) -> Iterator[Any]:
    """A file that is open for writing is read from its start, and any other file from its position."""
    if all(getattr(file, name, bool)() for name in ("writable", "seekable")):
        file.seek(0)
    while data := file.read(size):
        yield data
