"""Upload: the files of Volume.batch_upload."""

from __future__ import annotations

import contextlib
import errno
import os
from collections.abc import Iterator
from typing import IO, Union

import skep

from .._caller.aio import BLOCKING, LOOP, Waits, complete
from . import place
from .volume_files import PIECE_BYTES, Files, Request, new_token, next_batch

PathName = Union[str, "os.PathLike[str]"]
_STREAM_MODE = 0o644


def _pieces(file: IO[bytes]) -> Iterator[tuple[bytes, bool]]:
    """Each piece of a file, and whether it is the last. An empty file has one piece."""
    if file.seekable():
        file.seek(0)
    piece = file.read(PIECE_BYTES)
    while following := file.read(PIECE_BYTES):
        yield piece, False
        piece = following
    yield piece, True


class Upload:
    """The files of `Volume.batch_upload`.

    They are read and sent when the block ends without an exception. Each file appears whole or not
    at all. If a file fails, the earlier files stay.

    Example:
        with volume.batch_upload() as batch:
            batch.put_file("config.json", "/v1/config.json")
            batch.put_directory("weights", "/v1/weights")
    """

    def __init__(self, files: Files, force: bool) -> None:
        self._files = files
        self._force = force
        self._token = new_token()
        self._sources: dict[str, tuple[PathName | IO[bytes], int]] = {}

    def put_file(
        self, local_file: PathName | IO[bytes], remote_path: PathName, mode: int | None = None
    ) -> None:
        """Adds a local file, or an open binary file, which is read from its beginning.

        `mode` gives the permissions. The default is those of the local file, or 0o644.
        """
        if os.fspath(remote_path).endswith("/"):
            raise skep.Invalid(
                f"{place.caller()}: {os.fspath(remote_path)!r} must name a file, not a directory"
            )
        own_mode = _STREAM_MODE
        if isinstance(local_file, (str, os.PathLike)):
            own_mode = os.stat(local_file).st_mode
        if mode is None:
            mode = own_mode
        self._sources[self._files.path(remote_path)] = local_file, mode & 0o777

    def put_directory(
        self, local_path: PathName, remote_path: PathName, recursive: bool = True
    ) -> None:
        """Adds the files of a local directory, and with `recursive` those of its subdirectories.

        A link to a file is copied as that file. Other links and empty directories are left out.
        """
        with os.scandir(local_path) as entries:
            for entry in entries:
                target = os.path.join(remote_path, entry.name)
                if entry.is_file():
                    self.put_file(entry.path, target)
                elif recursive and entry.is_dir(follow_symlinks=False):
                    self.put_directory(entry.path, target)

    def _requests(self) -> Iterator[Request]:
        for path, (source, mode) in self._sources.items():
            fields = {"upload": self._token, "mode": mode, "exclusive": not self._force}
            with contextlib.ExitStack() as opened:
                if isinstance(source, (str, os.PathLike)):
                    source = opened.enter_context(open(source, "rb"))
                offset = 0
                for piece, is_last in _pieces(source):
                    yield Request(
                        "write", path, {**fields, "offset": offset, "last": is_last}, piece
                    )
                    offset += len(piece)

    async def _send(self, waits: Waits) -> None:
        requests = self._requests()
        paths: list[str] = []  # those that may have an unfinished file
        try:
            while batch := await waits.thread(next_batch, requests):
                paths = [batch[0].path, batch[-1].path]
                await self._files.do_all(waits, batch)
        except BaseException as error:
            for path in paths:
                with contextlib.suppress(OSError, skep.Error):
                    await self._files.ask(waits, Request("abort", path, {"upload": self._token}))
            if isinstance(error, FileExistsError):
                advice = "the file exists; batch_upload(force=True) replaces it"
                raise FileExistsError(errno.EEXIST, advice, error.filename) from None
            raise

    def __enter__(self) -> Upload:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure is None:
            complete(self._send(BLOCKING))

    async def __aenter__(self) -> Upload:
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        if failure is None:
            await self._send(LOOP)
