"""The files of a shared volume, wherever the code runs."""

from __future__ import annotations

import os
import posixpath
import re

import skep

from . import file_calls, place
from .aio import Waits


def stored_name(what: str, name: object) -> str:
    """The name itself if the cluster allows it. Otherwise a checksum keeps names apart that differ only in case."""
    if not isinstance(name, str) or not name:
        raise skep.Invalid(f"{place.caller()}: {name!r} is not the name of a {what}")
    if re.fullmatch(r"[a-z0-9][a-z0-9._-]{0,62}", name):
        return name
    import binascii

    return f"{place.slug(name, limit=54)}-{binascii.crc32(name.encode()):08x}"


def flag(value: bool) -> bytes:
    return b"yes" if value else b""


def new_token() -> bytes:
    return os.urandom(16).hex().encode()


class Files:
    """`mount` is where this function has the volume, if it does. `advice` says how to mount it."""

    def __init__(self, volume: str, mount: str | None, advice: str) -> None:
        self._volume = volume
        if place.is_local():
            from . import volume_sandbox

            mount = volume_sandbox.ROOT
        elif mount is None:
            raise skep.Invalid(f"{place.caller()}: this function does not mount the volume {volume}; {advice}")
        self._root = os.fsencode(mount.rstrip("/") + "/")

    def path(self, path: str | os.PathLike[str]) -> bytes:
        """Paths begin at the top of the volume, with or without a slash."""
        inner = posixpath.normpath(os.fspath(path).replace(os.sep, "/").lstrip("/"))
        if inner.partition("/")[0] == ".." or "\0" in inner:
            raise skep.Invalid(f"{place.caller()}: {os.fspath(path)!r} is not a path in the volume {self._volume}")
        return self._root + (b"" if inner == "." else os.fsencode(inner))

    def inner(self, path: bytes) -> str:
        return os.fsdecode(path.removeprefix(self._root))

    async def call(self, waits: Waits, operation: str, *arguments: bytes) -> list[bytes]:
        """Raises OSError with the path in the volume."""
        try:
            if place.is_local():
                from . import volume_sandbox

                return await volume_sandbox.of(self._volume).call(waits, operation, list(arguments))
            results: list[bytes] = await waits.thread(getattr(file_calls, operation), *arguments)
            return results
        except OSError as error:
            if not error.filename:
                raise
            raise OSError(error.errno, error.strerror, self.inner(os.fsencode(error.filename))) from None
