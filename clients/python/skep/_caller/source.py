"""Reads a spawn's payload from a path, a file or an iterator of bytes."""

from __future__ import annotations

import os

from .errors import Invalid
from .payloads import BINARY, BYTES_MAX

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import IO, Any

_READ_BYTES = 1 << 20


def _check_size(size: int) -> None:
    if size > BYTES_MAX:
        raise Invalid(f"the payload has more than the {BYTES_MAX} bytes that are allowed")


def _pieces_of(file: IO[bytes]) -> Iterator[bytes]:
    while piece := file.read(_READ_BYTES):
        yield piece


class Source:
    """Cuts a payload into parts. `size` counts the bytes of the parts that were taken."""

    def __init__(self, payload: Any, blocks: bool) -> None:
        """payload: bytes, or what payloads.is_stream accepts."""
        self.size = 0
        self._rest = memoryview(b"")
        self._opened: IO[bytes] | None = None
        self._pieces: Any = None  # an iterator of either kind, until its end
        if isinstance(payload, bytes):
            self._rest = memoryview(payload)
        elif isinstance(payload, os.PathLike):
            self._open(payload)
        elif hasattr(type(payload), "__aiter__"):
            if blocks:
                raise Invalid("an async iterator as a payload needs aspawn")
            self._pieces = payload.__aiter__()
        elif hasattr(payload, "read"):
            self._pieces = _pieces_of(payload)
        else:
            self._pieces = payload

    def _open(self, path: os.PathLike[str]) -> None:
        try:
            _check_size(os.stat(path).st_size)
            self._opened = open(path, "rb")
        except OSError as error:
            raise Invalid(f"the payload cannot be read: {error}") from error
        self._pieces = _pieces_of(self._opened)

    def close(self) -> None:
        """Closes the file of a path. A file that the caller has opened stays open."""
        if self._opened is not None:
            self._opened.close()

    async def has_more(self) -> bool:
        while not self._rest and self._pieces is not None:
            try:
                if hasattr(self._pieces, "__anext__"):
                    piece = await self._pieces.__anext__()
                else:
                    piece = next(self._pieces)
            except (StopIteration, StopAsyncIteration):
                self._pieces = None
                break
            if not isinstance(piece, BINARY):
                raise Invalid(
                    f"the payload gives {type(piece).__name__}, not bytes; "
                    "open a file with 'rb', and make other iterators a list"
                )
            self._rest = memoryview(bytes(piece))
        return bool(self._rest)

    async def part(self, size_max: int) -> bytes:
        """The next bytes. There are fewer than `size_max` only at the end."""
        pieces, room = [], size_max
        while room and await self.has_more():
            piece, self._rest = self._rest[:room], self._rest[room:]
            pieces.append(piece)
            room -= len(piece)
        self.size += size_max - room
        _check_size(self.size)
        return b"".join(pieces)
