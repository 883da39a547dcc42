"""Copies files and directories into and out of a volume, as cli/volume/volume_copy.c does.

A link to a file becomes a copy of the file. Other links and special files are left out.
"""

from __future__ import annotations

import contextlib
import io
import os
import posixpath
import re
import shutil
import stat
import sys
import time
from collections.abc import Iterator
from typing import IO, cast

from ..app import volume_command
from ..app.volume import Volume
from ..app.volume_files import PIECE_BYTES
from ..app.volume_upload import Upload
from . import api, console
from .api import Row

_DEPTH_MAX = 64
_PROGRESS_S = 10.0
_IS_WINDOWS = os.name == "nt"
_WINDOWS_SPECIAL = re.compile(r'[\x00-\x1f<>:"\\|?*]')
_WINDOWS_DEVICE = re.compile(r"CON|CONIN\$|CONOUT\$|PRN|AUX|NUL|(COM|LPT)[0-9\xb9\xb2\xb3]")


def _is_local_name(name: str) -> bool:
    """Whether the name of a volume's entry means an ordinary entry of the local directory."""
    if name in ("", ".", "..") or "/" in name or "\0" in name:
        return False
    if not _IS_WINDOWS:
        return True
    # Windows has drives, streams and devices such as the console, and drops a final dot or space.
    if _WINDOWS_SPECIAL.search(name) or name.endswith((".", " ")):
        return False
    return not _WINDOWS_DEVICE.fullmatch(name.partition(".")[0].rstrip(" ").upper())


class _Source(io.RawIOBase):
    """A file to upload, whose bytes are counted. It is open only while it is read."""

    def __init__(self, copy: Copy, path: str) -> None:
        self._pieces = self._read(copy, path)

    @staticmethod
    def _read(copy: Copy, path: str) -> Iterator[bytes]:
        is_stdin = path == "-"
        with open(sys.stdin.fileno() if is_stdin else path, "rb", closefd=not is_stdin) as file:
            while piece := file.read(PIECE_BYTES):
                copy.count(len(piece))
                yield piece

    def read(self, size: int = -1) -> bytes:
        assert size == PIECE_BYTES
        return next(self._pieces, b"")


class Copy:
    def __init__(self, volume: Volume) -> None:
        self.volume = volume
        self.files = 0
        self.size = 0
        self.left_out = 0
        self._told_at = time.monotonic()

    def count(self, size: int) -> None:
        self.size += size
        if time.monotonic() - self._told_at >= _PROGRESS_S:
            self._told_at = time.monotonic()
            console.warn(f"copied {self.size >> 20} MiB")

    def _leave_out(self, path: str, why: str) -> None:
        console.warn(console.one_line(f"warning: {path} is left out: {why}"))
        self.left_out += 1

    # ---- Into the volume ----

    def put(self, local: str, remote: str) -> None:
        """`local` may be -, for standard input."""
        directories: list[str] = []
        with self.volume.batch_upload(force=True) as upload:
            if local != "-" and os.path.isdir(local):
                directories = self._put_directory(upload, local, remote, depth=0)
            else:
                self._put_file(upload, local, remote)
        if directories:
            volume_command.make_directories(self.volume, directories)

    def _put_file(self, upload: Upload, local: str, remote: str) -> None:
        is_executable = local != "-" and os.stat(local).st_mode & stat.S_IXUSR
        source = cast(IO[bytes], _Source(self, local))
        upload.put_file(source, remote, mode=0o755 if is_executable else 0o644)
        self.files += 1

    def _put_directory(self, upload: Upload, local: str, remote: str, depth: int) -> list[str]:
        """Returns the directories, since the upload does not create empty directories."""
        if depth == _DEPTH_MAX:
            raise api.error("LIMIT", f"{local}: more than {_DEPTH_MAX} levels")
        directories = [remote]
        with os.scandir(local) as entries:
            ordered = sorted(entries, key=lambda entry: entry.name)
        for entry in ordered:
            target = posixpath.join(remote, entry.name)
            if entry.is_dir(follow_symlinks=False):
                directories += self._put_directory(upload, entry.path, target, depth + 1)
            elif os.path.isfile(entry.path):
                self._put_file(upload, entry.path, target)
            else:
                self._leave_out(entry.path, "it is not a file, or a link to a file")
        return directories

    # ---- Out of the volume ----

    def get(self, remote: str, local: str) -> None:
        entry = volume_command.describe(self.volume, remote)
        if entry["type"] == "directory":
            self._get_directory(remote, local, depth=0)
        else:
            self._get_file(remote, local, entry)

    def _get_content(self, remote: str, file: IO[bytes]) -> None:
        for piece in self.volume.read_file(remote):
            file.write(piece)
            self.count(len(piece))
        self.files += 1

    def _get_file(self, remote: str, local: str, entry: Row) -> None:
        """A file gets its name only when it is complete."""
        exists = os.path.lexists(local)
        if exists and not stat.S_ISREG(os.lstat(local).st_mode):  # such as a link or a device
            with open(local, "wb") as file:
                self._get_content(remote, file)
            return

        mode = 0o777 if entry["executable"] else 0o666
        draft = os.path.join(os.path.dirname(local), f".skep-download-{os.urandom(8).hex()}")
        try:
            with open(draft, "xb", opener=lambda path, flags: os.open(path, flags, mode)) as file:
                if exists:
                    shutil.copymode(local, draft)
                self._get_content(remote, file)
            os.replace(draft, local)
        except OSError as error:
            if error.filename == draft:
                error.filename = local
            raise
        finally:
            with contextlib.suppress(FileNotFoundError):
                os.remove(draft)

    def _followed(self, remote: str, entry: Row) -> Row:
        """The entry to which a link leads in the volume, if there is such an entry."""
        if entry["type"] == "link":
            with contextlib.suppress(OSError):
                return volume_command.describe(self.volume, remote)
        return entry

    def _get_directory(self, remote: str, local: str, depth: int) -> None:
        if depth == _DEPTH_MAX:
            raise api.error("LIMIT", f"{remote}: more than {_DEPTH_MAX} levels")
        with contextlib.suppress(FileExistsError):
            os.mkdir(local)
        for entry in volume_command.entries(self.volume, remote):
            name = entry["name"]
            source, target = posixpath.join(remote, name), os.path.join(local, name)
            if not _is_local_name(name):
                self._leave_out(source, "its name is not valid on this system")
            elif entry["misnamed"]:
                self._leave_out(source, "its name is not valid UTF-8")
            elif entry["type"] == "directory":
                self._get_directory(source, target, depth + 1)
            elif (file := self._followed(source, entry))["type"] == "file":
                self._get_file(source, target, file)
            else:
                self._leave_out(source, "it is not a file, or a link to a file in the volume")
