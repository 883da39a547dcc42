"""The program that serves the files of shared volumes, and thereby the entries of Dicts.

    who                         how                                         entry point
    the program `skep volume`   deploys this file as a function's handler   handle
    the library, in a client    runs this file in a sandbox                 serve
    the library, in a function  imports it, for the function's own mounts   perform

So it uses only the standard library, and cli/volume/programs has a link to it. In the first two
cases, the volumes are mounted in /volumes, and a path is VOLUME/FILE.

A request is a table with `op` and `path`. A request and an answer may each have data, such as a
piece of a file. As a message, each is a line of JSON followed by its data. `skep volume` repeats a
request whose answer was lost, and uses only operations for which that is harmless.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import select
import signal
import stat
import sys
import time
from typing import IO, Any, Callable

Table = dict[str, Any]
Answer = tuple[Table, bytes]
# Gives the absolute path of a request's path. The flag says whether its last link is followed.
Locate = Callable[[str, bool], str]

ENTRIES_MAX = 2000
DELETE_SECONDS = 5
BATCH_SECONDS = 5
OUTPUT_BYTES_MAX = 3584 << 10
IDLE_SECONDS = 10
TRANSFER_SECONDS = 3600
LENGTH_BYTES = 8
PARTIAL_PREFIX = ".skep-partial-"  # The library hides such files, also in release 0.2.0.

held: list[IO[str]] = []
# The last upload that was completed and the last deletion that was begun, by operation.
latest: dict[str, tuple[str, str]] = {}


def identity(path: str, request: Table) -> tuple[str, str]:
    """Equal for a request and its repetition. A client that reuses a path sends another `id`."""
    return request.get("id", ""), path


# ---- Reading ----


def type_of(mode: int) -> str:
    if stat.S_ISDIR(mode):
        return "directory"
    if stat.S_ISLNK(mode):
        return "link"
    return "file" if stat.S_ISREG(mode) else "other"


def entry_of(path: str, status: os.stat_result) -> Table:
    stored_name = os.fsencode(os.path.basename(path))
    name = stored_name.decode(errors="replace")
    is_file = stat.S_ISREG(status.st_mode)
    entry = {
        "name": name,
        "misnamed": name.encode() != stored_name,
        "type": type_of(status.st_mode),
        "mode": status.st_mode,
        "bytes": status.st_size if is_file else 0,
        "size": status.st_size,  # also of a directory or a link
        "modified_ms": status.st_mtime_ns // 1000000,
        "executable": is_file and bool(status.st_mode & stat.S_IXUSR),
        "version": f"{status.st_size} {status.st_mtime_ns}",
        "inode": str(status.st_ino),  # As a number, it may be too large for a reader of JSON.
    }
    if entry["misnamed"]:
        entry["name_hex"] = stored_name.hex()
    return entry


def describe(path: str, request: Table, _data: bytes) -> Answer:
    return entry_of(path, os.stat(path, follow_symlinks=request.get("follow", True))), b""


def list_entries(path: str, request: Table, _data: bytes) -> Answer:
    """Answers with at most `count` entries. The answer's `after` asks for the next entries."""
    after = request.get("after", "")
    names = [name for name in os.listdir(path) if os.fsencode(name).hex() > after]
    page = sorted(names, key=os.fsencode)[: request.get("count", ENTRIES_MAX)]
    entries = []
    for name in page:
        try:
            entries.append(entry_of(name, os.lstat(os.path.join(path, name))))
        except FileNotFoundError:
            pass
    has_more = len(names) > len(page)
    return {"entries": entries, "after": os.fsencode(page[-1]).hex() if has_more else ""}, b""


def list_names(path: str, _request: Table, _data: bytes) -> Answer:
    """Much faster than list_entries on a network filesystem."""
    return {"names": sorted(os.listdir(path))}, b""


def read(path: str, request: Table, _data: bytes) -> Answer:
    """Without `size`, reads the whole file. Opening a FIFO must not block."""
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        if "size" in request:
            data = os.pread(file.fileno(), request["size"], request["offset"])
        else:
            data = file.read()
        return entry_of(path, os.fstat(file.fileno())), data


# ---- Writing ----


def partial(path: str, request: Table) -> str:
    return os.path.join(os.path.dirname(path), PARTIAL_PREFIX + request["upload"])


def make_directory(path: str, _request: Table, _data: bytes) -> Answer:
    os.makedirs(path, exist_ok=True)
    return {}, b""


def write_piece(name: str, request: Table, data: bytes) -> None:
    offset = request["offset"]
    flags = os.O_WRONLY
    if offset == 0:
        flags |= os.O_CREAT
        if os.path.lexists(name):
            os.unlink(name)  # A repeated batch finds the first piece of a later file here.
    with open(os.open(name, flags, 0o777 if request.get("executable") else 0o666), "wb") as file:
        if os.fstat(file.fileno()).st_size < offset:
            raise OSError(errno.EIO, "an earlier piece is missing")
        file.seek(offset)
        file.write(data)
        file.flush()
        if not request["last"]:
            return
        if "mode" in request:
            os.fchmod(file.fileno(), request["mode"])
        os.fsync(file.fileno())


def write(path: str, request: Table, data: bytes) -> Answer:
    """The file gets its name with its last piece, so that no function reads a part of it.

    With `exclusive`, an existing file is an error, so only one of several writers succeeds.
    """
    if request["last"] and latest.get("write") == identity(path, request):
        return {}, b""
    name = partial(path, request)
    os.makedirs(os.path.dirname(path), exist_ok=True)
    try:
        write_piece(name, request, data)
        if not request["last"]:
            return {}, b""
        if request.get("exclusive"):
            os.link(name, path)
            os.unlink(name)
        else:
            os.replace(name, path)
    except OSError:
        if os.path.lexists(name):
            os.unlink(name)
        raise
    latest["write"] = identity(path, request)
    return {}, b""


def link(path: str, request: Table, _data: bytes) -> Answer:
    """A repeated rename leaves both names, since they are of the same file."""
    name = partial(path, request) + "-link"
    try:
        os.link(request["to"], name, follow_symlinks=False)
        os.replace(name, path)
    finally:
        if os.path.lexists(name):
            os.unlink(name)
    return {}, b""


def abort(path: str, request: Table, _data: bytes) -> Answer:
    os.unlink(partial(path, request))
    return {}, b""


def copy(path: str, request: Table, _data: bytes) -> Answer:
    """Copies to the path `to`, or into it if it is a directory or `into` says so."""
    import shutil  # It takes long to import.

    target = request["to"]
    if request["into"] or os.path.isdir(target):
        target = os.path.join(target, os.path.basename(path))
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if not (request["recursive"] and os.path.isdir(path)):
        shutil.copy(path, target)
    elif target.startswith(os.path.join(path, "")):
        raise OSError(errno.EINVAL, "a directory cannot be copied into itself")
    else:
        shutil.copytree(path, target, symlinks=True, dirs_exist_ok=True)
    return {}, b""


# ---- Deleting ----


def unlink(path: str, _request: Table, _data: bytes) -> Answer:
    os.unlink(path)
    return {}, b""


def take(path: str, request: Table, _data: bytes) -> Answer:
    """Deletes a file and answers with its content. Only one of several renames succeeds."""
    name = partial(path, request)
    os.rename(path, name)
    try:
        return read(name, {}, b"")
    finally:
        os.unlink(name)


def delete(path: str, request: Table, _data: bytes) -> Answer:
    """Deletes a file or a tree. If the answer has `more`, the client asks again."""
    try:
        is_directory = stat.S_ISDIR(os.lstat(path).st_mode)
    except FileNotFoundError:
        if request["first"] and latest.get("delete") != identity(path, request):
            raise
        return {"more": False}, b""
    latest["delete"] = identity(path, request)
    if not is_directory:
        os.unlink(path)
        return {"more": False}, b""
    pending = [path]
    end = time.monotonic() + DELETE_SECONDS
    while pending and time.monotonic() < end:
        if not os.access(pending[-1], os.R_OK | os.W_OK | os.X_OK):
            os.chmod(pending[-1], 0o700)
        with os.scandir(pending[-1]) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    pending.append(entry.path)
                    break
                os.unlink(entry.path)
                if time.monotonic() >= end:
                    break
            else:
                os.rmdir(pending.pop())
    return {"more": bool(pending)}, b""


# ---- skep volume check ----


def put(path: str, text: str, mode: str = "w") -> None:
    with open(path, mode, encoding="ascii") as file:
        file.write(text)


def expect(path: str, text: str) -> None:
    with open(path, encoding="ascii") as file:
        if file.read() != text:
            raise OSError(errno.ESTALE, "the other node reads old content")


def lock(path: str) -> None:
    held.append(open(path, "a", encoding="ascii"))
    fcntl.flock(held[-1], fcntl.LOCK_EX | fcntl.LOCK_NB)


def check(path: str, request: Table, _data: bytes) -> Answer:
    """Two instances take these steps in turn (cli/volume/verb_volume_check.c)."""
    step, file = request["step"], f"{path}/file"
    if step == "begin":
        os.makedirs(f"{path}/old", exist_ok=True)
    elif step == "miss":
        os.path.exists(file)
        os.listdir(path)
    elif step in ("create", "overwrite"):
        put(file, step)
    elif step in ("see create", "see overwrite"):
        expect(file, step.split()[1])
    elif step == "append":
        put(file, "", "a")
        put(f"{path}/old/other", "")
    elif step == "own":
        if any(os.stat(name).st_uid != os.geteuid() for name in (file, f"{path}/old/other")):
            raise OSError(errno.EPERM, "a function sees another user as the owner of its files")
    elif step == "rename":
        put(f"{path}/old/part", step)
        os.replace(f"{path}/old/part", f"{path}/old/file")
        os.rename(f"{path}/old", f"{path}/new")
    elif step == "see rename":
        expect(f"{path}/new/file", "rename")
    elif step == "link":
        put(f"{path}/target", step)
        os.symlink("target", f"{path}/symbolic")
        os.link(f"{path}/target", f"{path}/hard")
    elif step == "see link":
        expect(f"{path}/symbolic", "link")
        expect(f"{path}/hard", "link")
    elif step == "lock":
        lock(f"{path}/lock")
    elif step == "see lock":
        try:
            lock(f"{path}/lock")
        except BlockingIOError:
            return {}, b""
        raise OSError(errno.ENOLCK, "both instances got an exclusive lock")
    else:
        import shutil

        while held:
            held.pop().close()
        shutil.rmtree(path, ignore_errors=True)
    return {}, b""


# ---- Requests ----

OPERATIONS: dict[str, Callable[[str, Table, bytes], Answer]] = {
    "describe": describe,
    "list": list_entries,
    "names": list_names,
    "read": read,
    "mkdir": make_directory,
    "write": write,
    "link": link,
    "abort": abort,
    "copy": copy,
    "unlink": unlink,
    "take": take,
    "delete": delete,
    "check": check,
}
# These act on a symbolic link itself.
NOT_FOLLOWING = ("write", "link", "abort", "unlink", "take", "delete")


def confined(given: str, follows: bool) -> str:
    """A function that mounts one volume may have put links to the others there."""
    path = os.path.normpath(f"/volumes/{given}")
    volume = os.path.normpath(f"/volumes/{given.split('/')[0]}")
    followed = path if follows else os.path.dirname(path)
    if followed == "/volumes":
        return path
    if os.path.commonpath([volume, os.path.realpath(followed)]) != volume:
        raise OSError(errno.EXDEV, "a symbolic link leads out of the volume")
    return path


def perform(request: Table, data: bytes, locate: Locate = confined) -> Answer:
    """A failure is an answer with `error` and `errno`."""
    if request["op"] == "batch":
        return batch(request["requests"], data, locate)
    try:
        path = locate(request["path"], request["op"] not in NOT_FOLLOWING)
        if "to" in request:
            request = {**request, "to": locate(request["to"], True)}
        return OPERATIONS[request["op"]](path, request, data)
    except OSError as error:
        return {"error": error.strerror or str(error), "errno": error.errno or errno.EIO}, b""


def batch(requests: list[Table], data: bytes, locate: Locate) -> Answer:
    """Answers the first request, and the next until one fails or the time or output is used up.

    `length` divides the data among the requests, and among the answers.
    """
    answers: list[Table] = []
    pieces: list[bytes] = []
    offset = 0
    size = 0
    end = time.monotonic() + BATCH_SECONDS
    for request in requests:
        answer, piece = perform(request, data[offset : offset + request["length"]], locate)
        offset += request["length"]
        answer["length"] = len(piece)
        size += len(json.dumps(answer)) + len(piece)
        if answers and size > OUTPUT_BYTES_MAX:
            break
        answers.append(answer)
        pieces.append(piece)
        has_failed = "error" in answer and request["op"] != "describe"
        if has_failed or time.monotonic() >= end:
            break
    return {"answers": answers}, b"".join(pieces)


def decode(message: bytes) -> Answer:
    line, _, data = message.partition(b"\n")
    return json.loads(line), data


def encode(table: Table, data: bytes) -> bytes:
    return json.dumps(table).encode() + b"\n" + data


def handle(payload: bytes) -> bytes:
    """Others may be allowed to call this function, but only its deployer has the key."""
    import hashlib

    request, data = decode(payload)
    if hashlib.sha256(request["key"].encode()).hexdigest() != os.environ["KEY_DIGEST"]:
        raise PermissionError("only skep volume can call this function")
    return encode(*perform(request, data))


def serve(source: IO[bytes], sink: IO[bytes]) -> None:
    """Answers one message at a time. Its length precedes each message.

    A running command keeps its sandbox open, so the program returns when it is idle, and an alarm
    kills it if its client stops in a message. A return always means that no request was begun.
    """
    while select.select([source], [], [], IDLE_SECONDS)[0]:
        signal.alarm(TRANSFER_SECONDS)
        length = int.from_bytes(source.read(LENGTH_BYTES), "little")
        message = source.read(length)
        if length == 0 or len(message) < length:
            return
        signal.alarm(0)
        answer = encode(*perform(*decode(message)))
        signal.alarm(TRANSFER_SECONDS)
        sink.write(len(answer).to_bytes(LENGTH_BYTES, "little") + answer)
        sink.flush()
        signal.alarm(0)


if __name__ == "__main__":
    serve(sys.stdin.buffer, sys.stdout.buffer)
