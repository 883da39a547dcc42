"""The files of a Sandbox. Errors are OSError, such as FileNotFoundError."""

from __future__ import annotations

import enum
import errno
import io
import os
import posixpath
import stat
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

import skep

from . import place
from .aio import Waits, dual
from .refused import Refused

if TYPE_CHECKING:
    from .sandbox import Sandbox

# The tools of any image with a shell can do this. Each entry is three fields, each followed by a NUL.
_DESCRIBE = """show() { s=$(stat -c '%f %s %Y %U %G' -- "$1") && printf '%s\\0%s\\0%s\\0' "$s" "$1" "$(readlink -- "$1")"; }\n"""
_STAT = _DESCRIBE + 'show "$1"'
_LIST = _DESCRIBE + 'ls -d -- "$1/." >/dev/null && for f in "$1"/* "$1"/.[!.]* "$1"/..?*; do if [ -e "$f" ] || [ -L "$f" ]; then show "$f" || :; fi; done'
_ERRORS = {"No such file": errno.ENOENT, "File exists": errno.EEXIST, "Not a directory": errno.ENOTDIR, "not empty": errno.ENOTEMPTY,
           "Permission denied": errno.EACCES, "Read-only": errno.EROFS, "Is a directory": errno.EISDIR}
_FLUSH_POLL_SECONDS = 0.005


class FileType(enum.Enum):
    FILE = "file"
    DIRECTORY = "directory"
    SYMLINK = "symlink"


class FileInfo(NamedTuple):
    name: str
    path: str
    type: FileType
    size: int
    mode: int
    permissions: str
    owner: str
    group: str
    modified_time: float
    symlink_target: str | None

    def is_file(self) -> bool:
        return self.type is FileType.FILE

    def is_dir(self) -> bool:
        return self.type is FileType.DIRECTORY

    def is_symlink(self) -> bool:
        return self.type is FileType.SYMLINK


def _infos(output: bytes) -> Iterator[FileInfo]:
    fields = os.fsdecode(output).split("\0")
    for status, path, target in zip(fields[::3], fields[1::3], fields[2::3]):
        digits, size, modified, owner, group = status.split(" ", 4)
        mode = int(digits, 16)
        kind = FileType.DIRECTORY if stat.S_ISDIR(mode) else FileType.SYMLINK if stat.S_ISLNK(mode) else FileType.FILE
        yield FileInfo(posixpath.basename(path), posixpath.normpath(path.replace("//", "/")), kind, int(size), mode, f"{stat.S_IMODE(mode):04o}", owner, group,
                       float(modified), target or None)


class Filesystem:
    """A relative path begins in the sandbox's working directory."""

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox

    watch = Refused("poll with list_files")

    def _path(self, path: str) -> str:
        return posixpath.join(self._sandbox._workdir or ".", path)

    async def _shell(self, waits: Waits, script: str, path: str, data: bytes = b"") -> bytes:
        words = ["sh", "-c", script, "sh", self._path(path)]
        done: skep.Completed = await waits.call(self._sandbox._open(), "run", words, env={"LC_ALL": "C"}, stdin=data)
        if done.code != 0:
            text = done.stderr[-500:].decode(errors="replace").strip()
            raise OSError(next((number for words, number in _ERRORS.items() if words in text), errno.EIO), text, path)
        return done.stdout

    async def _read(self, waits: Waits, remote_path: str) -> bytes:
        data: bytes = await waits.call(self._sandbox._open(), "read", self._path(remote_path))
        return data

    async def _write(self, waits: Waits, data: bytes | bytearray | memoryview | str, remote_path: str) -> None:
        """Creates or replaces a file, and creates its directories."""
        await waits.call(self._sandbox._open(), "write", self._path(remote_path), data if isinstance(data, str) else bytes(data))

    async def _list(self, waits: Waits, remote_path: str) -> list[FileInfo]:
        return sorted(_infos(await self._shell(waits, _LIST, remote_path)), key=lambda info: info.name)

    async def _make_directory(self, waits: Waits, remote_path: str, *, create_parents: bool = True) -> None:
        await self._shell(waits, 'mkdir -p -- "$1"' if create_parents else 'mkdir -- "$1"', remote_path)

    async def _remove(self, waits: Waits, remote_path: str, *, recursive: bool = False) -> None:
        if not remote_path:  # It would name the working directory.
            raise FileNotFoundError(errno.ENOENT, "the path is empty", remote_path)
        await self._shell(waits, 'rm -r -- "$1"' if recursive else 'if [ -d "$1" ] && [ ! -L "$1" ]; then rmdir -- "$1"; else rm -- "$1"; fi', remote_path)

    read_bytes, write_bytes, write_text = dual(_read), dual(_write), dual(_write)
    list_files, make_directory, remove = dual(_list), dual(_make_directory), dual(_remove)

    @dual
    async def read_text(self, waits: Waits, remote_path: str) -> str:
        return (await self._read(waits, remote_path)).decode()

    @dual
    async def stat(self, waits: Waits, remote_path: str) -> FileInfo:
        return list(_infos(await self._shell(waits, _STAT, remote_path)))[0]

    @dual
    async def copy_from_local(self, waits: Waits, local_path: str | os.PathLike[str], remote_path: str) -> None:
        await self._write(waits, await waits.thread(Path(local_path).read_bytes), remote_path)

    @dual
    async def copy_to_local(self, waits: Waits, remote_path: str, local_path: str | os.PathLike[str]) -> None:
        data = await self._read(waits, remote_path)
        Path(local_path).parent.mkdir(parents=True, exist_ok=True)
        await waits.thread(Path(local_path).write_bytes, data)


class FileIO:
    """The file of Sandbox.open. Its content is in the client's memory, and `flush` and `close` replace the whole file, or append to it."""

    def __init__(self, files: Filesystem, path: str, mode: str) -> None:
        if sum(map(mode.count, "rwax")) != 1 or set(mode) - set("rwaxbt+"):
            raise ValueError(f"{place.caller()}: {mode!r} is not a mode of open")
        self._files, self._path, self._mode, self._changed = files, path, mode, False
        self._appended: list[bytes] = []
        self._flushing = threading.Lock()
        self._flusher: int | None = None  # the thread that holds the lock
        self._content: Any = io.BytesIO() if "b" in mode else io.StringIO(newline="\n")

    async def _load(self, waits: Waits) -> FileIO:
        if "a" in self._mode:
            await self._files._shell(waits, 'mkdir -p -- "${1%/*}/" && : >>"$1"', self._path)
            if "+" not in self._mode:
                return self
        data = None
        try:
            data = None if "w" in self._mode else await self._files._read(waits, self._path)
        except FileNotFoundError:
            if "r" in self._mode:
                raise
        if data is None:
            await self._files._write(waits, b"", self._path)
        elif "x" in self._mode:
            raise FileExistsError(errno.EEXIST, "the file exists", self._path)
        else:
            self._content.write(data if "b" in self._mode else data.decode())
            self._content.seek(0, os.SEEK_END if "a" in self._mode else os.SEEK_SET)
        return self

    def _readable(self) -> Any:
        if not set(self._mode) & set("r+"):
            raise io.UnsupportedOperation("not readable")
        return self._content

    @dual
    async def read(self, waits: Waits, n: int | None = None) -> Any:
        return self._readable().read(n)

    @dual
    async def readline(self, waits: Waits) -> Any:
        return self._readable().readline()

    @dual
    async def readlines(self, waits: Waits) -> Any:
        return self._readable().readlines()

    @dual
    async def seek(self, waits: Waits, offset: int, whence: int = 0) -> None:
        self._content.seek(offset, whence)

    @dual
    async def write(self, waits: Waits, data: bytes | str) -> None:
        if not set(self._mode) & set("wax+"):
            raise io.UnsupportedOperation("not writable")
        if "a" in self._mode:
            self._content.seek(0, os.SEEK_END)
        self._content.write(data)
        if "a" in self._mode:
            self._appended.append(data.encode() if isinstance(data, str) else bytes(data))
        self._changed = True

    async def _flush(self, waits: Waits) -> None:
        """One flush runs at a time. Threads and tasks share the lock, and waiting for it must not block an event loop."""
        while not self._flushing.acquire(blocking=False):
            if waits.blocks and self._flusher == threading.get_ident():
                raise skep.Invalid(f"{place.caller()}: a task of this thread is flushing the file; use flush.aio() or close.aio()")
            await waits.sleep(_FLUSH_POLL_SECONDS)
        try:
            self._flusher = threading.get_ident()
            changed, self._changed = self._changed, False  # A write during the flush sets it again.
            if pieces := self._appended[:]:  # A process of the sandbox may append to the same file.
                await self._files._shell(waits, 'cat >>"$1"', self._path, b"".join(pieces))
                del self._appended[:len(pieces)]
            elif changed and "a" not in self._mode:
                await self._files._write(waits, self._content.getvalue(), self._path)
        except BaseException:
            self._changed = True
            raise
        finally:
            self._flusher = None
            self._flushing.release()

    flush = dual(_flush)

    @dual
    async def close(self, waits: Waits) -> None:
        await self._flush(waits)
        while self._changed:
            await self._flush(waits)
        self._content.close()

    def __iter__(self) -> Iterator[Any]:
        return iter(self._readable())

    def __enter__(self) -> FileIO:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    async def __aenter__(self) -> FileIO:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close.aio()
