"""What the package's `skep volume` needs beyond the methods of Volume.

As in the full program, a command has a temporary function of its own (proto/volume_command.h). That
function can change every user's files, does not count as a user of the volume, and creates the
volume only for `put`. The audit log has the command's name.
"""

from __future__ import annotations

import contextlib
import errno
import os
import time
from collections.abc import Iterable, Iterator

import skep

from .._caller.aio import BLOCKING, complete
from .volume import Volume
from .volume_files import Files, Request, Table
from .volume_sandbox import ALL_VOLUMES, VolumeSandbox, mount_point

_WRITING_COMMANDS = ("put", "delete")


@contextlib.contextmanager
def _sandbox(command: str, volume: str, deleted: str = "") -> Iterator[VolumeSandbox]:
    name = f"skep-vol-{int(time.time()):08x}{os.urandom(3).hex()}"
    mount = {"shared": volume, "write": command in _WRITING_COMMANDS}
    keys = {
        "env": {"VOLUME_COMMAND": command, "VOLUME_DELETED": deleted},
        "volumes": {mount_point(volume): mount},
    }
    sandbox = VolumeSandbox(volume, name, keys)
    try:
        yield sandbox
    finally:
        sandbox.delete_function()


@contextlib.contextmanager
def access(command: str, name: str) -> Iterator[Volume]:
    """The volume for `ls`, `get`, `put` or `delete`. Raises FileNotFoundError if it is missing."""
    volume = Volume(name)
    with _sandbox(command, volume.name) as sandbox:
        try:
            complete(sandbox.open(BLOCKING))
        except skep.Failed:  # Without its volume, the instance cannot start.
            if command == "put" or volume.name in [entry["name"] for entry in list_volumes()]:
                raise
            raise FileNotFoundError(errno.ENOENT, os.strerror(errno.ENOENT), name) from None
        volume._server = sandbox
        yield volume


def describe(volume: Volume, path: str) -> Table:
    """The entry of volume_tool.py for a path. Links are followed."""
    files = volume._files()
    return complete(files.describe(BLOCKING, files.path(path)))


def entries(volume: Volume, path: str) -> list[Table]:
    """The entries of a directory. Links are not followed."""
    files = volume._files()
    return list(complete(files.entries(BLOCKING, [files.path(path)])).values())


def make_directories(volume: Volume, paths: Iterable[str]) -> None:
    files = volume._files(writes=True)
    complete(files.do_all(BLOCKING, [Request("mkdir", files.path(path)) for path in paths]))


def list_volumes() -> list[Table]:
    """An entry for each shared volume of the namespace."""
    with _sandbox("list", ALL_VOLUMES) as sandbox:
        found = complete(Files(ALL_VOLUMES, sandbox).entries(BLOCKING, [""]))
    return [entry for name, entry in found.items() if not name.startswith(".")]


def delete_volume(name: str) -> None:
    """Deletes a volume with its files, also if it is in use. Raises FileNotFoundError."""
    name = Volume(name).name
    with _sandbox("delete", ALL_VOLUMES, deleted=name) as sandbox:
        complete(Files(ALL_VOLUMES, sandbox).delete_tree(BLOCKING, name))
