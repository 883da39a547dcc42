"""Volume: a shared volume of the namespace, and its files."""

from __future__ import annotations

import contextlib
import enum
import errno
import os
import stat
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterator, Sequence
from typing import IO, Any, NamedTuple, Union

import skep

from . import place, values
from .aio import Scope, Waits, dual, dual_iter, scope_static
from .cluster import check_environment
from .file_calls import PIECE_BYTES
from .refused import Refused
from .volume_files import Files, flag, new_token, stored_name

PathName = Union[str, "os.PathLike[str]"]
_BATCH_FILES_MAX = 500


class FileEntryType(enum.IntEnum):
    UNSPECIFIED = 0
    FILE = 1
    DIRECTORY = 2
    SYMLINK = 3
    FIFO = 4
    SOCKET = 5


_ENTRY_TYPES = {stat.S_IFREG: 1, stat.S_IFDIR: 2, stat.S_IFLNK: 3, stat.S_IFIFO: 4, stat.S_IFSOCK: 5}


class FileEntry(NamedTuple):
    path: str
    type: FileEntryType
    mtime: int
    size: int


class Upload:
    """The files of Volume.batch_upload. They are read and sent when the block ends without an exception."""

    def __init__(self, volume: Volume, force: bool) -> None:
        self._files, self._force = volume._files(writes=True), force
        self._sources: dict[bytes, tuple[PathName | IO[bytes], int]] = {}

    def put_file(self, local_file: PathName | IO[bytes], remote_path: PathName, mode: int | None = None) -> None:
        if os.fspath(remote_path).endswith("/"):
            raise skep.Invalid(f"{place.caller()}: {os.fspath(remote_path)!r} must name a file, not a directory")
        found = os.stat(local_file).st_mode if isinstance(local_file, (str, os.PathLike)) else 0o644
        self._sources[self._files.path(remote_path)] = local_file, (found if mode is None else mode) & 0o777

    def put_directory(self, local_path: PathName, remote_path: PathName, recursive: bool = True) -> None:
        with os.scandir(local_path) as entries:
            for entry in entries:
                if entry.is_file():
                    self.put_file(entry.path, os.path.join(remote_path, entry.name))
                elif recursive and entry.is_dir(follow_symlinks=False):
                    self.put_directory(entry.path, os.path.join(remote_path, entry.name))

    def _batches(self) -> Iterator[list[bytes]]:
        """The pieces for file_calls.write."""
        batch: list[bytes] = []
        size = 0
        for path, (source, mode) in self._sources.items():
            with contextlib.ExitStack() as opened:
                file = opened.enter_context(open(source, "rb")) if isinstance(source, (str, os.PathLike)) else source
                if file.seekable():
                    file.seek(0)
                data, more = file.read(PIECE_BYTES), True
                while more:
                    following = file.read(PIECE_BYTES)
                    batch += [path, b"" if following else b"%d" % mode, data]
                    size, data, more = size + len(data), following, bool(following)
                    if size >= PIECE_BYTES or len(batch) >= 3 * _BATCH_FILES_MAX:
                        yield batch
                        batch, size = [], 0
        if batch:
            yield batch

    async def _send(self, waits: Waits) -> None:
        token, batches, unfinished = new_token(), self._batches(), None
        try:
            while batch := await waits.thread(lambda: next(batches, None)):
                unfinished = batch[-3]
                await self._files.call(waits, "write", token, flag(self._force), *batch)
        except BaseException as error:
            if unfinished:
                with contextlib.suppress(OSError, skep.Error):
                    await self._files.call(waits, "discard", token, unfinished)
            if isinstance(error, FileExistsError):
                raise FileExistsError(errno.EEXIST, "the file exists; batch_upload(force=True) replaces it", error.filename) from None
            raise

    def __enter__(self) -> Upload:
        return self

    def __exit__(self, failure: object, *_: object) -> None:
        if failure is None:
            self._finish()

    async def __aenter__(self) -> Upload:
        return self

    async def __aexit__(self, failure: object, *_: object) -> None:
        if failure is None:
            await self._finish.aio()

    _finish = dual(_send)


class _BatchUpload:
    """Volume.batch_upload. Its `aio` form is the same, since an Upload serves `with` and `async with`."""

    def __init__(self, volume: Volume) -> None:
        self._volume = volume

    def __call__(self, force: bool = False) -> Upload:
        return Upload(self._volume, force)

    aio = __call__


def _ephemeral(*, environment_name: str | None = None, version: int | None = None, **rest: object) -> Scope[Volume]:
    if not place.is_local():
        place.refuse("Volume.ephemeral inside a function", "use a temporary directory")
    volume = Volume.from_name("ephemeral-" + os.urandom(8).hex(), environment_name=environment_name, version=version)
    place.refuse_keywords("Volume.ephemeral", rest)

    async def steps(waits: Waits) -> AsyncGenerator[Volume, None]:
        from . import volume_sandbox

        try:
            yield volume
        finally:
            await volume_sandbox.delete(waits, volume.name)

    return Scope(steps)


class Volume:
    """A directory that the namespace's functions share on all nodes. Mount it with `volumes={"/data": volume}`."""

    def __init__(self, name: str, read_only: bool = False) -> None:
        self.name, self.read_only_mount = stored_name("Volume", name), bool(read_only)

    def __repr__(self) -> str:
        return f"Volume.from_name({self.name!r})" + ".read_only()" * self.read_only_mount

    @staticmethod
    def from_name(name: str, *, environment_name: str | None = None, create_if_missing: bool = False, version: int | None = None, **rest: object) -> Volume:
        """A volume is created at its first use, whatever `create_if_missing` says. Both of Modal's versions are the same kind of volume."""
        place.refuse_keywords("Volume.from_name", rest)
        check_environment("Volume", environment_name)
        if version not in (None, 1, 2):
            place.refuse(f"version={version!r} in Volume.from_name")
        return Volume(name)

    ephemeral = scope_static(_ephemeral)
    objects = Refused("use `skep volume list` and `skep volume delete`")
    delete = Refused("use `skep volume delete`")
    rename = Refused("copy the files with `skep volume get` and `skep volume put`")
    info = Refused("use `skep volume list`")

    @property
    def object_id(self) -> str:
        return self.name

    @staticmethod
    def from_id(volume_id: str) -> Volume:
        return Volume(volume_id)

    def read_only(self) -> Volume:
        return Volume(self.name, True)

    def with_mount_options(self, *, read_only: bool | None = None, **rest: object) -> Volume:
        place.refuse_keywords("Volume.with_mount_options", rest)
        return Volume(self.name, self.read_only_mount if read_only is None else read_only)

    def _files(self, writes: bool = False) -> Files:
        if writes and self.read_only_mount:
            raise skep.Invalid(f"{place.caller()}: the volume {self.name} is read-only here")
        mount = next((path for path, name in place.INSTANCE.get("volumes", {}).items() if name == self.name), None)
        return Files(self.name, mount, "add it to volumes=")

    @dual
    async def hydrate(self, waits: Waits) -> Volume:
        """Creates the volume now."""
        files = self._files()
        await files.call(waits, "names", files.path("/"))
        return self

    @dual
    async def commit(self, waits: Waits) -> None:
        """Returns at once, since others see a file as soon as it is closed."""

    @dual
    async def reload(self, waits: Waits) -> None:
        """Returns at once, since a mounted volume is always current."""

    async def _entries(self, waits: Waits, path: PathName, recursive: bool) -> list[FileEntry]:
        files = self._files()
        try:
            rows = [line.split(b" ", 3) for line in await files.call(waits, "entries", files.path(path), flag(recursive))]
        except FileNotFoundError as error:
            from ..exception import NotFoundError

            class Missing(FileNotFoundError, NotFoundError):
                """Programs for Modal catch either class."""

            raise Missing(error.errno, error.strerror, error.filename) from None
        return [FileEntry(files.inner(name), FileEntryType(_ENTRY_TYPES.get(stat.S_IFMT(int(mode)), 0)), int(mtime), int(size)) for mode, mtime, size, name in rows]

    @dual
    async def listdir(self, waits: Waits, path: PathName, *, recursive: bool = False) -> list[FileEntry]:
        """The entries of a directory, or that of a file. Their paths begin at the top of the volume."""
        return await self._entries(waits, path, recursive)

    @dual_iter
    async def iterdir(self, waits: Waits, path: PathName, *, recursive: bool = True) -> AsyncIterator[FileEntry]:
        for entry in await self._entries(waits, path, recursive):
            yield entry

    async def _pieces(self, waits: Waits, path: PathName) -> AsyncIterator[bytes]:
        files, offset, first = self._files(), 0, None
        while True:
            version, data = await files.call(waits, "read", files.path(path), b"%d" % offset)
            if version != (first := first or version):
                raise OSError(errno.ESTALE, "the file changed while it was read", os.fspath(path))
            if data:
                yield data
            offset += len(data)
            if len(data) < PIECE_BYTES:
                return

    read_file = dual_iter(_pieces)

    @dual
    async def read_file_into_fileobj(self, waits: Waits, path: PathName, fileobj: IO[bytes], progress_cb: Callable[..., Any] | None = None) -> int:
        place.refuse_keywords("Volume.read_file_into_fileobj", {"progress_cb": progress_cb})
        size = 0
        async for piece in self._pieces(waits, path):
            fileobj.write(piece)
            size += len(piece)
        return size

    @dual
    async def remove_file(self, waits: Waits, path: PathName, recursive: bool = False) -> None:
        files = self._files(writes=True)
        if files.path(path) == files.path("/") and recursive:  # The top directory is the mount itself.
            for name in await files.call(waits, "names", files.path("/")):
                await files.call(waits, "remove", files.path("/") + name, flag(True))
        else:
            await files.call(waits, "remove", files.path(path), flag(recursive))

    @dual
    async def copy_files(self, waits: Waits, src_paths: Sequence[PathName], dst_path: PathName, recursive: bool = False) -> None:
        """Copies within the volume, as cp does."""
        if isinstance(src_paths, str):
            raise skep.Invalid(f"{place.caller()}: src_paths must be a list of paths")
        files = self._files(writes=True)
        target = files.path(dst_path) + (b"/" if len(src_paths) > 1 or os.fspath(dst_path).endswith("/") else b"")
        await files.call(waits, "copy", flag(recursive), target, *map(files.path, src_paths))

    @property
    def batch_upload(self) -> _BatchUpload:
        """`with volume.batch_upload(force=False) as batch:` collects files to upload. Without `force`, an existing file raises FileExistsError."""
        return _BatchUpload(self)


values.register("Volume", Volume, lambda volume: [volume.name, volume.read_only_mount], lambda data: Volume(data[0], data[1] is True))
