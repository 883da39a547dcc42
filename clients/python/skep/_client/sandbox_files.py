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

from .._caller.aio import Waits, dual
from .._caller.errors import Invalid
from .._caller.refusals import Refused, caller
from .._caller.sandbox_errors import SandboxFilesystemDirectoryNotEmptyError
from .waiting import waiter_of

if TYPE_CHECKING:
    from .sandbox import Sandbox

# The tools of any image with a shell can run these scripts. `show` prints three fields, each
# followed by a NUL: the status, the path, and the target of a link.
_SHOW = r"""
show() {
    status=$(stat -c '%f %s %Y %U %G' -- "$1") || return
    printf '%s\0%s\0%s\0' "$status" "$1" "$(readlink -- "$1")"
}
"""
_STAT = _SHOW + 'show "$1"'
_LIST = (
    _SHOW
    + """
ls -d -- "$1/." >/dev/null || exit
for file in "$1"/* "$1"/.[!.]* "$1"/..?*; do
    if [ -e "$file" ] || [ -L "$file" ]; then show "$file" || :; fi
done
"""
)
_REMOVE = 'if [ -d "$1" ] && [ ! -L "$1" ]; then rmdir -- "$1"; else rm -- "$1"; fi'
# These tools report an error's number only as the C library's text, in the locale C.
_ERRORS = {
    "No such file": errno.ENOENT,
    "File exists": errno.EEXIST,
    "Not a directory": errno.ENOTDIR,
    "not empty": errno.ENOTEMPTY,
    "Permission denied": errno.EACCES,
    "Read-only": errno.EROFS,
    "Is a directory": errno.EISDIR,
}
_FLUSH_POLL_SECONDS = 0.005


class FileType(enum.Enum):
    """The kind of a `FileInfo`. Devices, pipes and sockets count as files.

    Example:
        print(box.filesystem.stat("/etc").type.value)  # directory
    """

    FILE = "file"
    DIRECTORY = "directory"
    SYMLINK = "symlink"


class FileInfo(NamedTuple):
    """A file of a sandbox. `permissions` is like "0644", and `modified_time` is a Unix time.

    Example:
        for info in box.filesystem.list_files("/tmp"):
            if info.is_file():
                print(info.name, info.size)
    """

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
        """Returns whether it is neither a directory nor a symbolic link."""
        return self.type is FileType.FILE

    def is_dir(self) -> bool:
        """Returns whether it is a directory, and not a link to a directory."""
        return self.type is FileType.DIRECTORY

    def is_symlink(self) -> bool:
        """Returns whether it is a symbolic link."""
        return self.type is FileType.SYMLINK


def _type_of(mode: int) -> FileType:
    if stat.S_ISDIR(mode):
        return FileType.DIRECTORY
    return FileType.SYMLINK if stat.S_ISLNK(mode) else FileType.FILE


def _infos(output: bytes) -> Iterator[FileInfo]:
    fields = os.fsdecode(output).split("\0")
    for status, path, target in zip(fields[::3], fields[1::3], fields[2::3]):
        digits, size, modified, owner, group = status.split(" ", 4)
        mode = int(digits, 16)
        yield FileInfo(
            name=posixpath.basename(path),
            path=posixpath.normpath(path.replace("//", "/")),
            type=_type_of(mode),
            size=int(size),
            mode=mode,
            permissions=f"{stat.S_IMODE(mode):04o}",
            owner=owner,
            group=group,
            modified_time=float(modified),
            symlink_target=target or None,
        )


def _error_number(text: str) -> int:
    for words, number in _ERRORS.items():
        if words in text:
            return number
    return errno.EIO


class Filesystem:
    """The files of a sandbox. A relative path begins in the sandbox's working directory.

    A file that cannot be used raises OSError, such as FileNotFoundError.

    Example:
        box.filesystem.copy_from_local("train.py", "/tmp/train.py")
        print([info.name for info in box.filesystem.list_files("/tmp")])
    """

    def __init__(self, sandbox: Sandbox) -> None:
        self._sandbox = sandbox

    watch = Refused("poll with list_files")

    async def _path(self, waits: Waits, path: str) -> str:
        await self._sandbox._load(waiter_of(waits))
        return posixpath.join(self._sandbox._workdir or ".", path)

    async def _shell(self, waits: Waits, script: str, path: str, data: bytes = b"") -> bytes:
        words = ["sh", "-c", script, "sh", await self._path(waits, path)]
        done = await self._sandbox._run_tool(waits, words, {"LC_ALL": "C"}, data)
        if done.code != 0:
            text = done.stderr[-500:].decode(errors="replace").strip()
            number = _error_number(text)
            if number == errno.ENOTEMPTY:  # Python has no class for it.
                raise SandboxFilesystemDirectoryNotEmptyError(number, text, path)
            raise OSError(number, text, path)
        return done.stdout

    async def _write_at(self, waits: Waits, path: str, data: bytes, start: int) -> None:
        whole_path = await self._path(waits, path)
        await self._sandbox._write_at(waiter_of(waits), whole_path, data, start=start)

    @dual
    async def read_bytes(self, waits: Waits, remote_path: str) -> bytes:
        """Returns the content of a file."""
        data: bytes = await waits.call(self._sandbox, "read", await self._path(waits, remote_path))
        return data

    @dual
    async def read_text(self, waits: Waits, remote_path: str) -> str:
        """Returns the content of a file in UTF-8."""
        return (await waits.run(self.read_bytes, remote_path)).decode()

    @dual
    async def write_bytes(
        self, waits: Waits, data: bytes | bytearray | memoryview | str, remote_path: str
    ) -> None:
        """Creates or replaces a file, and creates its directories."""
        content = data if isinstance(data, str) else bytes(data)
        await waits.call(self._sandbox, "write", await self._path(waits, remote_path), content)

    @dual
    async def write_text(
        self, waits: Waits, data: bytes | bytearray | memoryview | str, remote_path: str
    ) -> None:
        """Creates or replaces a file in UTF-8, and creates its directories."""
        await waits.run(self.write_bytes, data, remote_path)

    @dual
    async def list_files(self, waits: Waits, remote_path: str) -> list[FileInfo]:
        """Returns the entries of a directory, in the order of their names."""
        output = await self._shell(waits, _LIST, remote_path)
        return sorted(_infos(output), key=lambda info: info.name)

    @dual
    async def stat(self, waits: Waits, remote_path: str) -> FileInfo:
        """Describes a file, a directory or a link. A link is not followed."""
        return list(_infos(await self._shell(waits, _STAT, remote_path)))[0]

    @dual
    async def make_directory(
        self, waits: Waits, remote_path: str, *, create_parents: bool = True
    ) -> None:
        """Creates a directory. With `create_parents`, as `mkdir -p` does."""
        script = 'mkdir -p -- "$1"' if create_parents else 'mkdir -- "$1"'
        await self._shell(waits, script, remote_path)

    @dual
    async def remove(self, waits: Waits, remote_path: str, *, recursive: bool = False) -> None:
        """Removes a file or an empty directory, or with `recursive` any directory."""
        if not remote_path:  # It would name the working directory.
            raise FileNotFoundError(errno.ENOENT, "the path is empty", remote_path)
        await self._shell(waits, 'rm -r -- "$1"' if recursive else _REMOVE, remote_path)

    @dual
    async def copy_from_local(
        self, waits: Waits, local_path: str | os.PathLike[str], remote_path: str
    ) -> None:
        """Copies a file into the sandbox, and creates its directories."""
        data = await waits.thread(Path(local_path).read_bytes)
        await waits.run(self.write_bytes, data, remote_path)

    @dual
    async def copy_to_local(
        self, waits: Waits, remote_path: str, local_path: str | os.PathLike[str]
    ) -> None:
        """Copies a file out of the sandbox, and creates its local directories."""
        data = await waits.run(self.read_bytes, remote_path)
        Path(local_path).parent.mkdir(parents=True, exist_ok=True)
        await waits.thread(Path(local_path).write_bytes, data)


class FileIO:
    """The file of `Sandbox.open`.

    Its content is in your process's memory. Each `write` reaches the sandbox before it returns.

    Example:
        with box.open("notes.txt", "a") as file:
            file.write("one more line\\n")
    """

    def __init__(self, files: Filesystem, path: str, mode: str) -> None:
        if sum(map(mode.count, "rwax")) != 1 or set(mode) - set("rwaxbt+"):
            raise ValueError(f"{caller()}: {mode!r} is not a mode of open")
        self._files = files
        self._path = path
        self._mode = mode
        self._length = 0  # of the content, in characters or bytes
        self._size = 0  # of the sandbox's file, in bytes
        # What the sandbox lacks: pieces at the end, or any other change.
        self._appended: list[bytes] = []
        self._changed = False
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
            if "w" not in self._mode:
                data = await waits.run(self._files.read_bytes, self._path)
        except FileNotFoundError:
            if "r" in self._mode:
                raise
        if data is None:
            await waits.run(self._files.write_bytes, b"", self._path)
        elif "x" in self._mode:
            raise FileExistsError(errno.EEXIST, "the file exists", self._path)
        else:
            self._length = self._content.write(data if "b" in self._mode else data.decode())
            self._size = len(data)
            self._content.seek(0, os.SEEK_END if "a" in self._mode else os.SEEK_SET)
        return self

    def _readable(self) -> Any:
        if not set(self._mode) & set("r+"):
            raise io.UnsupportedOperation("not readable")
        return self._content

    @dual
    async def read(self, waits: Waits, n: int | None = None) -> Any:
        """Returns the next `n` bytes or characters, by default all the rest."""
        return self._readable().read(n)

    @dual
    async def readline(self, waits: Waits) -> Any:
        """Returns the next line with its newline. It is empty at the end."""
        return self._readable().readline()

    @dual
    async def readlines(self, waits: Waits) -> Any:
        """Returns a list of the remaining lines."""
        return self._readable().readlines()

    @dual
    async def seek(self, waits: Waits, offset: int, whence: int = 0) -> None:
        """Sets the position, as `seek` of a built-in file does."""
        self._content.seek(offset, whence)

    @dual
    async def write(self, waits: Waits, data: bytes | str) -> None:
        """Writes at the position. A write before the end sends the whole file again."""
        if not set(self._mode) & set("wax+"):
            raise io.UnsupportedOperation("not writable")
        if "a" in self._mode:
            self._content.seek(0, os.SEEK_END)
        is_at_end = self._content.tell() == self._length
        self._content.write(data)
        self._length = max(self._length, self._content.tell()) if data else self._length
        if is_at_end:
            self._appended.append(data.encode() if isinstance(data, str) else bytes(data))
        else:
            self._changed = True
        await waits.run(self.flush)

    async def _send_content(self, waits: Waits) -> None:
        content = self._content.getvalue()
        data = content.encode() if isinstance(content, str) else content
        self._changed = False  # A write in the meantime sets it again.
        self._appended.clear()
        try:
            await waits.run(self._files.write_bytes, data, self._path)
        except BaseException:
            self._changed = True
            raise
        self._size = len(data)

    async def _send_appended(self, waits: Waits) -> None:
        count, data = len(self._appended), b"".join(self._appended)
        if "a" in self._mode:  # A process of the sandbox may append to the same file.
            await self._files._shell(waits, 'cat >>"$1"', self._path, data)
        else:
            await self._files._write_at(waits, self._path, data, self._size)
        self._size += len(data)
        del self._appended[:count]

    @dual
    async def flush(self, waits: Waits) -> None:
        """Waits for the writes of other tasks and threads, and repeats a write that has failed."""
        # Threads and tasks share the lock, so waiting for it must not block an event loop.
        while not self._flushing.acquire(blocking=False):
            if waits.blocks and self._flusher == threading.get_ident():
                raise Invalid(
                    f"{caller()}: a task of this thread is flushing the file; "
                    "use write.aio(), flush.aio() or close.aio()"
                )
            await waits.sleep(_FLUSH_POLL_SECONDS)
        try:
            self._flusher = threading.get_ident()
            if self._changed:
                await self._send_content(waits)
            elif self._appended:
                await self._send_appended(waits)
        finally:
            self._flusher = None
            self._flushing.release()

    @dual
    async def close(self, waits: Waits) -> None:
        """Flushes and closes the file, as the end of a `with` block does."""
        await waits.run(self.flush)
        while self._changed or self._appended:
            await waits.run(self.flush)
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
