"""The operations on a shared volume's files. A function calls them directly; a client runs this file as a command in a sandbox.

Arguments and results are lists of bytes, and paths are absolute. The command starts for each call, so it imports little.
"""

from __future__ import annotations

import os
import stat
import sys

PIECE_BYTES = 8 << 20
_PARTIAL = b".skep-partial-"


def pack(parts: list[bytes]) -> bytes:
    return b"".join(piece for part in parts for piece in (len(part).to_bytes(8, "little"), part))


def unpack(data: bytes) -> list[bytes]:
    parts, at = [], 0
    while at < len(data):
        start = at + 8
        at = start + int.from_bytes(data[at:start], "little")
        if at > len(data):
            raise OSError("the data is incomplete")
        parts.append(data[start:at])
    return parts


def _partial(path: bytes, token: bytes) -> bytes:
    return os.path.join(os.path.dirname(path), _PARTIAL + token)


def read(path: bytes, offset: bytes) -> list[bytes]:
    """The file's version, and a piece. Opening a FIFO must not block."""
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        status = os.fstat(file.fileno())
        return [b"%d %d %d" % (status.st_ino, status.st_size, status.st_mtime_ns), os.pread(file.fileno(), PIECE_BYTES, int(offset))]


def write(token: bytes, replaces: bytes, *pieces: bytes) -> list[bytes]:
    """Each piece is a path, a mode and data. Only a file's last piece has the mode, and gives the file its name, so nobody reads a part."""
    for path, mode, data in zip(pieces[::3], pieces[1::3], pieces[2::3]):
        partial = _partial(path, token)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        try:
            with open(partial, "ab") as file:
                file.write(data)
                if not mode:
                    continue
                file.flush()
                os.fchmod(file.fileno(), int(mode))
                os.fsync(file.fileno())
            if replaces:
                os.replace(partial, path)
            else:
                os.link(partial, path)
                discard(token, path)
        except OSError as error:
            discard(token, path)
            raise OSError(error.errno, error.strerror, path) from None
    return []


def discard(token: bytes, path: bytes) -> list[bytes]:
    if os.path.lexists(_partial(path, token)):
        os.unlink(_partial(path, token))
    return []


def names(directory: bytes) -> list[bytes]:
    return sorted(name for name in os.listdir(directory) if not name.startswith(_PARTIAL))


def entries(path: bytes, recursive: bytes) -> list[bytes]:
    """"MODE MTIME SIZE PATH" for a file, or for each entry of a directory."""
    found: list[bytes] = []
    pending = [os.path.join(path, name) for name in reversed(names(path))] if stat.S_ISDIR(os.stat(path).st_mode) else [path]
    while pending:
        path = pending.pop()
        try:
            status = os.lstat(path)
            if recursive and stat.S_ISDIR(status.st_mode):
                pending += [os.path.join(path, name) for name in reversed(names(path))]
        except FileNotFoundError:
            continue
        found.append(b"%d %d %d %s" % (status.st_mode, status.st_mtime, status.st_size, path))
    return found


def remove(path: bytes, recursive: bytes) -> list[bytes]:
    if recursive and stat.S_ISDIR(os.lstat(path).st_mode):
        import shutil

        shutil.rmtree(os.fsdecode(path))
    else:
        os.unlink(path)
    return []


def copy(recursive: bytes, target: bytes, *sources: bytes) -> list[bytes]:
    """A target that ends with a slash is a directory."""
    import shutil

    for source in sources:
        path = os.path.join(target, os.path.basename(source)) if target.endswith(b"/") or os.path.isdir(target) else target
        os.makedirs(os.path.dirname(path), exist_ok=True)
        if not (recursive and os.path.isdir(source)):
            shutil.copy(os.fsdecode(source), os.fsdecode(path))
        elif path.startswith(os.path.join(source, b"")):
            raise OSError(22, "a directory cannot be copied into itself", source)
        else:
            shutil.copytree(os.fsdecode(source), os.fsdecode(path), symlinks=True, dirs_exist_ok=True)
    return []


# A Dict is a directory. Each file is the packed key and value.


def exists(path: bytes) -> list[bytes]:
    """Raises FileNotFoundError otherwise."""
    os.lstat(path)
    return [b""]


def get(path: bytes) -> list[bytes]:
    with open(path, "rb") as file:
        return unpack(file.read())


def take(path: bytes) -> list[bytes]:
    """Only one of several renames succeeds."""
    os.rename(path, mine := _partial(path, os.urandom(16).hex().encode()))
    try:
        return get(mine)
    finally:
        os.unlink(mine)


def get_many(with_values: bytes, *paths: bytes) -> list[bytes]:
    """A key and a value for each path, until a piece is full. The key is empty if the entry has gone."""
    found: list[bytes] = []
    size = 0
    for path in paths:
        try:
            with open(path, "rb") as file:
                head = file.read(8)
                key, *value = unpack(head + file.read(-1 if with_values else min(int.from_bytes(head, "little"), os.fstat(file.fileno()).st_size)))
        except FileNotFoundError:
            key, value = b"", []
        found += [key, b"".join(value)]
        if (size := size + len(key) + len(found[-1])) >= PIECE_BYTES:
            break
    return found


def clear(directory: bytes) -> list[bytes]:
    """The directory stays, since another process may be about to write."""
    for name in names(directory):
        try:
            os.unlink(os.path.join(directory, name))
        except FileNotFoundError:
            pass
    return []


def main() -> None:
    """The output begins with an error's number, text and path; the text is empty after a success."""
    try:
        answer = [b"", b"", b"", *globals()[sys.argv[1]](*unpack(sys.stdin.buffer.read()))]
    except OSError as error:
        answer = [b"%d" % (error.errno or 0), os.fsencode(error.strerror or str(error)), os.fsencode(error.filename or "")]
    sys.stdout.buffer.write(pack(answer))


if __name__ == "__main__":
    main()
