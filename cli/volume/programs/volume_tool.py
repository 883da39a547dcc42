"""The function behind `skep volume`. The shared volumes that the command needs are in /volumes.

An input and an output are each a line of JSON, followed by a piece of a file. Every request may be repeated.
"""

from __future__ import annotations

import errno
import fcntl
import hashlib
import json
import os
import shutil
import stat
import time
from typing import IO, Any, Callable

Table = dict[str, Any]
Answer = tuple[Table, bytes]

ENTRIES_MAX = 2000
DELETE_SECONDS = 5
BATCH_SECONDS = 5
OUTPUT_BYTES_MAX = 3584 << 10
held: list[IO[str]] = []
# By operation, the path of the last upload that was completed and of the last deletion that was begun.
latest: dict[str, str] = {}


def entry_of(path: str, status: os.stat_result) -> Table:
    kind = "directory" if stat.S_ISDIR(status.st_mode) else "link" if stat.S_ISLNK(status.st_mode) else "file" if stat.S_ISREG(status.st_mode) else "other"
    name = os.fsencode(os.path.basename(path)).decode(errors="replace")
    return {"name": name, "misnamed": name != os.path.basename(path), "type": kind, "bytes": status.st_size if kind == "file" else 0,
            "modified_ms": status.st_mtime_ns // 1000000, "executable": kind == "file" and bool(status.st_mode & stat.S_IXUSR),
            "version": f"{status.st_size} {status.st_mtime_ns}"}


def describe(path: str, _request: Table, _data: bytes) -> Answer:
    return entry_of(path, os.stat(path)), b""


def list_entries(path: str, request: Table, _data: bytes) -> Answer:
    names = [name for name in os.listdir(path) if os.fsencode(name).hex() > request.get("after", "")]
    page, entries = sorted(names, key=os.fsencode)[:ENTRIES_MAX], []
    for name in page:
        try:
            entries.append(entry_of(name, os.lstat(os.path.join(path, name))))
        except FileNotFoundError:
            pass
    return {"entries": entries, "after": os.fsencode(page[-1]).hex() if len(names) > len(page) else ""}, b""


def read(path: str, request: Table, _data: bytes) -> Answer:
    with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
        data = os.pread(file.fileno(), request["size"], request["offset"])
        return entry_of(path, os.fstat(file.fileno())), data


def partial(path: str, request: Table) -> str:
    return os.path.join(os.path.dirname(path), f".skep-upload-{request['upload']}")


def make_directory(path: str, _request: Table, _data: bytes) -> Answer:
    os.makedirs(path, exist_ok=True)
    return {}, b""


def write(path: str, request: Table, data: bytes) -> Answer:
    """The file gets its name with its last piece, so that no function reads a part of it."""
    name, offset = partial(path, request), request["offset"]
    if request["last"] and latest.get("write") == path:
        return {}, b""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    if offset == 0 and os.path.lexists(name):
        os.unlink(name)  # A repeated batch finds the first piece of a later file here.
    with open(os.open(name, os.O_WRONLY | (os.O_CREAT if offset == 0 else 0), 0o777 if request["executable"] else 0o666), "wb") as file:
        if os.fstat(file.fileno()).st_size < offset:
            raise OSError(errno.EIO, "an earlier piece is missing")
        file.seek(offset)
        file.write(data)
        file.flush()
        if request["last"]:
            os.fsync(file.fileno())
    if request["last"]:
        os.replace(name, path)
        latest["write"] = path
    return {}, b""


def link(path: str, request: Table, _data: bytes) -> Answer:
    """A repeated rename leaves both names, since they are of the same file."""
    name = partial(path, request) + "-link"
    try:
        os.link(confined({"op": "read", "path": request["to"]}), name, follow_symlinks=False)
        os.replace(name, path)
    finally:
        if os.path.lexists(name):
            os.unlink(name)
    return {}, b""


def abort(path: str, request: Table, _data: bytes) -> Answer:
    os.unlink(partial(path, request))
    return {}, b""


def delete(path: str, request: Table, _data: bytes) -> Answer:
    try:
        pending = [path] if stat.S_ISDIR(os.lstat(path).st_mode) else []
    except FileNotFoundError:
        if request["first"] and latest.get("delete") != path:
            raise
        return {"more": False}, b""
    latest["delete"], end = path, time.monotonic() + DELETE_SECONDS
    if not pending:
        os.unlink(path)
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
        while held:
            held.pop().close()
        shutil.rmtree(path, ignore_errors=True)
    return {}, b""


OPERATIONS: dict[str, Callable[[str, Table, bytes], Answer]] = {
    "describe": describe, "list": list_entries, "read": read, "mkdir": make_directory, "write": write, "abort": abort, "delete": delete, "check": check,
    "link": link,
}


def confined(request: Table) -> str:
    """A function that mounts one volume may have put links to the others there."""
    path, volume = os.path.normpath(f"/volumes/{request['path']}"), os.path.normpath(f"/volumes/{request['path'].split('/')[0]}")
    followed = os.path.dirname(path) if request["op"] in ("write", "link", "abort", "delete") else path
    if followed != "/volumes" and os.path.commonpath([volume, os.path.realpath(followed)]) != volume:
        raise OSError(errno.EXDEV, "a symbolic link leads out of the volume")
    return path


def perform(request: Table, data: bytes) -> Answer:
    try:
        return OPERATIONS[request["op"]](confined(request), request, data)
    except OSError as error:
        return {"error": error.strerror, "errno": error.errno}, b""


def batch(requests: list[Table], data: bytes) -> Answer:
    """Answers the first request, and the next ones until one fails or the time or the output is used up. `length` divides the data among them."""
    answers: list[Table] = []
    pieces: list[bytes] = []
    offset, size, end = 0, 0, time.monotonic() + BATCH_SECONDS
    for request in requests:
        answer, piece = perform(request, data[offset:offset + request["length"]])
        offset += request["length"]
        answer["length"] = len(piece)
        size += len(json.dumps(answer)) + len(piece)
        if answers and size > OUTPUT_BYTES_MAX:
            break
        answers.append(answer)
        pieces.append(piece)
        if ("error" in answer and request["op"] != "describe") or time.monotonic() >= end:
            break
    return {"answers": answers}, b"".join(pieces)


def handle(payload: bytes) -> bytes:
    """Others may have the right to call this function, but only the command that deployed it has the key."""
    line, _, data = payload.partition(b"\n")
    request = json.loads(line)
    if hashlib.sha256(request["key"].encode()).hexdigest() != os.environ["KEY_DIGEST"]:
        raise PermissionError("only skep volume can call this function")
    answer, data = batch(request["requests"], data) if request["op"] == "batch" else perform(request, data)
    return json.dumps(answer).encode() + b"\n" + data
