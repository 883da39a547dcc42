"""Volume: a shared volume of the namespace, and its files."""

from __future__ import annotations

import contextlib
import enum
import errno
import os
import stat
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Iterable, Sequence
from typing import IO, Any, NamedTuple

import skep

from .._caller.aio import Scope, Waits, dual, dual_iter, scope, scope_static
from .._caller.refusals import Refused
from . import cluster, place, values
from .cluster import check_environment
from .volume_files import (
    PIECE_BYTES,
    Checked,
    Files,
    Request,
    Server,
    Table,
    server_of,
    stored_name,
)
from .volume_upload import PathName, Upload

__all__ = ["FileEntry", "FileEntryType", "Upload", "Volume"]

_TOOL_PREFIXES = ("skep-vol-", "skep-files-")  # of the functions that reach a volume for a client
_creatable: set[str] = set()  # This program has named these volumes with create_if_missing.
_found: set[tuple[str, str]] = set()  # namespace and name


class FileEntryType(enum.IntEnum):
    """The kind of a `FileEntry`.

    Example:
        files = [entry for entry in volume.iterdir("/") if entry.type == FileEntryType.FILE]
    """

    UNSPECIFIED = 0
    FILE = 1
    DIRECTORY = 2
    SYMLINK = 3
    FIFO = 4
    SOCKET = 5


_ENTRY_TYPES = {
    stat.S_IFREG: FileEntryType.FILE,
    stat.S_IFDIR: FileEntryType.DIRECTORY,
    stat.S_IFLNK: FileEntryType.SYMLINK,
    stat.S_IFIFO: FileEntryType.FIFO,
    stat.S_IFSOCK: FileEntryType.SOCKET,
}


class FileEntry(NamedTuple):
    """A file or directory of a volume.

    `path` begins at the top of the volume, `mtime` is a Unix time, and `size` is in bytes.

    Example:
        for entry in volume.listdir("/v1"):
            print(entry.path, entry.size)
    """

    path: str
    type: FileEntryType
    mtime: int
    size: int


def _file_entry(path: str, entry: Table) -> FileEntry:
    kind = _ENTRY_TYPES.get(stat.S_IFMT(entry["mode"]), FileEntryType.UNSPECIFIED)
    return FileEntry(path, kind, entry["modified_ms"] // 1000, entry["size"])


def _missing(error: FileNotFoundError) -> FileNotFoundError:
    from ..exception import NotFoundError

    class Missing(FileNotFoundError, NotFoundError):
        """Programs for Modal catch either class."""

    return Missing(error.errno, error.strerror, error.filename)


def _delete(name: str) -> None:
    from . import volume_command, volume_sandbox

    volume_sandbox.of(name).delete_function()
    with contextlib.suppress(FileNotFoundError):  # Nothing has used the volume.
        volume_command.delete_volume(name)


def _existing(names: set[str]) -> set[str]:
    """A volume exists once a function mounts it. Only a sandbox can list the other volumes."""
    from . import volume_command

    mounted = {
        row["volume"]
        for row in cluster.query("shared_volumes")
        if row["namespace"] == cluster.namespace()
        and not row["function"].rpartition("/")[2].startswith(_TOOL_PREFIXES)
    }
    if names <= mounted:
        return names
    try:
        listed = volume_command.list_volumes()
    except skep.Error as error:
        raise skep.Failed(
            f"cannot check that the volume {min(names - mounted)} exists: {error}; "
            "create_if_missing=True needs no check"
        ) from error
    return names & mounted.union(entry["name"] for entry in listed)


def require(volumes: Iterable[Volume]) -> None:
    """Raises NotFoundError if the first use would create a volume that should exist already."""
    from ..exception import NotFoundError

    doubted = {volume.name: volume for volume in volumes if volume._needs_check()}
    if not doubted:
        return
    existing = _existing(set(doubted))
    _found.update((cluster.namespace(), name) for name in existing)
    for name in sorted(doubted.keys() - existing):
        raise NotFoundError(
            f"{doubted[name]._required_at}: there is no volume {name}; check its name with "
            "`skep volume list`, or pass create_if_missing=True"
        )


class Volume:
    """A directory that the namespace's functions share on all nodes.

    A function mounts it with `volumes=`, and then uses ordinary files. The methods work in such a
    function, and in a client that may deploy. Their paths begin at the top of the volume, and a
    file that cannot be used raises OSError. `name` is the volume's name for `skep volume`.

    Example:
        models = skep.Volume.from_name("models", create_if_missing=True)

        with models.batch_upload() as batch:
            batch.put_directory("weights", "/v1")

        @app.function(volumes={"/models": models})
        def versions() -> list[str]:
            return os.listdir("/models")
    """

    _required_at = ""  # the place of a lookup without create_if_missing; a pickle may lack it

    def __init__(self, name: str, read_only: bool = False) -> None:
        self.name = stored_name("Volume", name)
        self.read_only_mount = bool(read_only)
        self._server: Server | None = None  # None chooses it by where the code runs.

    def __repr__(self) -> str:
        suffix = ".read_only()" if self.read_only_mount else ""
        return f"Volume.from_name({self.name!r}){suffix}"

    @staticmethod
    def from_name(
        name: str,
        *,
        environment_name: str | None = None,
        create_if_missing: bool = False,
        version: int | None = None,
        **rest: object,
    ) -> Volume:
        """Returns the volume of that name, without a request to the cluster.

        If there is no such volume, its first use or deploy raises NotFoundError, or creates it with
        `create_if_missing`. `version` may be 1 or 2, and makes no difference. `environment_name`
        must be the current namespace.
        """
        place.refuse_keywords("Volume.from_name", rest)
        check_environment("Volume", environment_name)
        if version not in (None, 1, 2):
            place.refuse(f"version={version!r} in Volume.from_name")
        volume = Volume(name)
        if create_if_missing:
            _creatable.add(volume.name)
        else:
            volume._required_at = place.caller()
        return volume

    @staticmethod
    def from_id(volume_id: str, client: object = None) -> Volume:
        """Returns the volume that has this `object_id`. It must exist at its first use."""
        place.refuse_keywords("Volume.from_id", {"client": client})
        volume = Volume(volume_id)
        volume._required_at = place.caller()
        return volume

    @scope_static
    @staticmethod
    def ephemeral(
        *, environment_name: str | None = None, version: int | None = None, **rest: object
    ) -> Scope[Volume]:
        """Gives a new volume to a `with` block, and deletes it when the block ends.

        If your program is killed, the volume stays until you run `skep volume delete`.
        """
        if not place.is_local():
            place.refuse("Volume.ephemeral inside a function", "use a temporary directory")
        name = "ephemeral-" + os.urandom(8).hex()
        volume = Volume.from_name(
            name, environment_name=environment_name, create_if_missing=True, version=version
        )
        place.refuse_keywords("Volume.ephemeral", rest)

        async def steps(waits: Waits) -> AsyncGenerator[Volume, None]:
            try:
                yield volume
            finally:
                await waits.thread(_delete, name)

        return Scope(steps)

    objects = Refused("use `skep volume list` and `skep volume delete`")
    delete = Refused("use `skep volume delete`")
    rename = Refused("copy the files with `skep volume get` and `skep volume put`")
    info = Refused("use `skep volume list`")

    @property
    def object_id(self) -> str:
        """The ID for `from_id`, which is the volume's name."""
        return self.name

    def read_only(self) -> Volume:
        """Returns the same volume for a mount that cannot be written."""
        return self.with_mount_options(read_only=True)

    def with_mount_options(self, *, read_only: bool | None = None, **rest: object) -> Volume:
        """Returns the same volume with other options for its mount. None keeps an option."""
        place.refuse_keywords("Volume.with_mount_options", rest)
        volume = Volume(self.name, self.read_only_mount if read_only is None else read_only)
        volume._required_at = self._required_at
        return volume

    def _needs_check(self) -> bool:
        """A function reaches only the volumes that its deploy has checked."""
        if not self._required_at or self.name in _creatable or not place.is_local():
            return False
        return (cluster.namespace(), self.name) not in _found

    async def _check(self, waits: Waits) -> None:
        if self._needs_check():
            await waits.thread(require, [self])

    def _files(self, writes: bool = False) -> Files:
        if writes and self.read_only_mount:
            raise skep.Invalid(f"{place.caller()}: the volume {self.name} is read-only here")
        mounts = place.INSTANCE.get("volumes", {})
        mount = next((path for path, name in mounts.items() if name == self.name), None)
        server = self._server or server_of(self.name, mount, "add it to volumes=")
        return Files(self.name, Checked(server, self._check))

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Volume:
        """Finds or creates the volume now, and not at its first use. Returns this object."""
        place.refuse_keywords("hydrate", {"client": client})
        await self._files().describe(waits, "")
        return self

    @dual
    async def commit(self, waits: Waits) -> None:
        """Returns at once, since others see a file as soon as it is closed."""

    @dual
    async def reload(self, waits: Waits) -> None:
        """Returns at once, since a mounted volume is always current."""

    @dual
    async def listdir(
        self, waits: Waits, path: PathName, *, recursive: bool = False
    ) -> list[FileEntry]:
        """Returns the entries of a directory in the order of their names, or the entry of a file.

        With `recursive`, each directory is followed by its own entries. Links are not followed.
        """
        files = self._files()
        top = files.path(path)
        try:
            top_entry = await files.describe(waits, top)
        except FileNotFoundError as error:
            raise _missing(error) from None
        if top_entry["type"] != "directory":
            own_entry, _ = await files.ask(waits, Request("describe", top, {"follow": False}))
            return [_file_entry(top, own_entry)]
        found: dict[str, Table] = {}
        directories = [top]
        while directories:
            level = await files.entries(waits, directories)
            found.update(level)
            if not recursive:
                break
            directories = [name for name, entry in level.items() if entry["type"] == "directory"]
        in_order = sorted(found, key=lambda name: name.split("/"))
        return [_file_entry(name, found[name]) for name in in_order]

    @dual_iter
    async def iterdir(
        self, waits: Waits, path: PathName, *, recursive: bool = True
    ) -> AsyncIterator[FileEntry]:
        """Yields the entries of `listdir`, by default with those of the subdirectories."""
        for entry in await waits.run(self.listdir, path, recursive=recursive):
            yield entry

    async def _pieces(self, waits: Waits, path: PathName) -> AsyncIterator[bytes]:
        files = self._files()
        inner = files.path(path)
        offset = 0
        first_version = None
        while True:
            request = Request("read", inner, {"offset": offset, "size": PIECE_BYTES})
            entry, data = await files.ask(waits, request)
            version = entry["inode"], entry["version"]
            if offset == 0:
                first_version = version
            elif version != first_version:
                raise OSError(errno.ESTALE, "the file changed while it was read", os.fspath(path))
            if data:
                yield data
            if len(data) < PIECE_BYTES:
                return
            offset += len(data)

    @dual_iter
    async def read_file(self, waits: Waits, path: PathName) -> AsyncIterator[bytes]:
        """Yields the content of a file in pieces. Raises OSError if the file changes meanwhile.

        Example:
            data = b"".join(volume.read_file("/v1/config.json"))
        """
        async for piece in self._pieces(waits, path):
            yield piece

    @dual
    async def read_file_into_fileobj(
        self,
        waits: Waits,
        path: PathName,
        fileobj: IO[bytes],
        progress_cb: Callable[..., Any] | None = None,
    ) -> int:
        """Writes the content of a file to an open binary file, and returns the number of bytes.

        `progress_cb` is not supported.
        """
        place.refuse_keywords("Volume.read_file_into_fileobj", {"progress_cb": progress_cb})
        size = 0
        async for piece in self._pieces(waits, path):
            fileobj.write(piece)
            size += len(piece)
        return size

    @dual
    async def remove_file(self, waits: Waits, path: PathName, recursive: bool = False) -> None:
        """Deletes a file, or with `recursive` also a directory with all its files."""
        files = self._files(writes=True)
        inner = files.path(path)
        if not recursive:
            await files.ask(waits, Request("unlink", inner))
        elif inner:
            await files.delete_tree(waits, inner)
        else:  # The top directory is the mount itself.
            for name in await files.names(waits, inner):
                await files.delete_tree(waits, name)

    @dual
    async def copy_files(
        self,
        waits: Waits,
        src_paths: Sequence[PathName],
        dst_path: PathName,
        recursive: bool = False,
    ) -> None:
        """Copies within the volume, as `cp` does. Directories need `recursive`.

        `dst_path` is a directory if it exists as one, ends with a slash, or has several sources.
        """
        if isinstance(src_paths, str):
            raise skep.Invalid(f"{place.caller()}: src_paths must be a list of paths")
        files = self._files(writes=True)
        fields = {
            "to": files.path(dst_path),
            "into": len(src_paths) > 1 or os.fspath(dst_path).endswith("/"),
            "recursive": bool(recursive),
        }
        await files.do_all(waits, [Request("copy", files.path(path), fields) for path in src_paths])

    @scope
    def batch_upload(self, force: bool = False) -> Upload:
        """Collects files in a `with` block, and uploads them when the block ends.

        Without `force`, a file that exists already raises FileExistsError.

        Example:
            with volume.batch_upload(force=True) as batch:
                batch.put_file("config.json", "/v1/config.json")
        """
        return Upload(self._files(writes=True), force)


values.register(
    "Volume",
    Volume,
    lambda volume: [volume.name, volume.read_only_mount],
    lambda data: Volume(data[0], data[1] is True),
)
