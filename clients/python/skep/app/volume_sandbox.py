"""A client's way to a shared volume: a sandbox that mounts only that volume, and runs file_calls.py for each operation."""

from __future__ import annotations

import atexit
import contextlib
import copy
import errno
import hashlib
import os
import shutil
import tempfile
import time
from pathlib import Path

import skep

from . import cluster, file_calls, leased
from .aio import Waits
from .process import waiter

ROOT = "/volume"
_IDLE_S = 30
_CLOSE_S = 1.0  # An unreachable cluster must not delay the program's exit.
_COMMANDS_MAX = 8
_TIMEOUT_S = 12 * 3600
_REPEATABLE = ("read", "names", "entries", "exists", "get", "get_many", "clear", "discard")
_CODE_DIGEST = hashlib.sha256(Path(file_calls.__file__).read_bytes()).hexdigest()


class VolumeSandbox:
    def __init__(self, volume: str) -> None:
        self._volume, self._key = volume, os.urandom(16).hex()  # With the key, concurrent calls open one sandbox.
        self._digest = hashlib.sha256(f"{_CODE_DIGEST} {volume} {self._key if volume == '*' else ''}".encode()).hexdigest()[:10]
        self._box: skep.Sandbox | None = None
        self._opened = self._used = 0.0
        self._pid = os.getpid()
        self._running: list[None] = []  # a count that threads can change without a lock

    def _name(self) -> str:
        return leased.function_name(self._digest, "skep-files", self._volume)

    def _deploy(self) -> None:
        keys = {**leased.function_keys(_IDLE_S), "resources": {"cpu": ["250m", "2"]}, "volumes": {ROOT: {"shared": self._volume}}}
        with tempfile.TemporaryDirectory(prefix="skep-") as stage:
            shutil.copyfile(file_calls.__file__, os.path.join(stage, "file_calls.py"))
            try:
                cluster.deploy({self._name(): keys}, Path(stage), lease=self._name(), detached=True)
            except skep.Invalid:
                if not cluster.has_gvisor():  # The namespace may require it.
                    raise
                cluster.deploy({self._name(): {**keys, "isolation": "gvisor"}}, Path(stage), lease=self._name(), detached=True)

    async def _open(self, waits: Waits) -> skep.Sandbox:
        box, now = self._box, time.time()  # The monotonic clock stands still while a laptop sleeps.
        if box is None or now - self._used > _IDLE_S / 2 or now - self._opened > _TIMEOUT_S / 2:
            box = await leased.open_sandbox(waits, await waits.thread(self._name), self._deploy, key=self._key, timeout=_TIMEOUT_S)
            self._box, self._opened = box, now
        self._used = time.time()
        return box

    async def _run(self, waits: Waits, box: skep.Sandbox, operation: str, request: bytes) -> skep.Completed:
        while not waits.blocks and len(self._running) >= _COMMANDS_MAX:  # A blocking caller could keep the loop from finishing them.
            await waits.sleep(0.05)
        self._running.append(None)
        try:
            while True:
                try:
                    done: skep.Completed = await waits.call(box, "run", ["python3", "-ISB", "file_calls.py", operation], stdin=request)
                    return done
                except OSError as error:
                    if error.errno != errno.EAGAIN:  # The sandbox refuses more commands at once.
                        raise skep.Failed(f"the volume {self._volume} needs python3 on the node: {error}") from None
                    await waits.sleep(0.1)
        finally:
            self._running.pop()

    async def _try(self, waits: Waits, operation: str, arguments: list[bytes]) -> list[bytes]:
        box = await self._open(waits)
        if operation in ("get", "exists"):  # A read needs no command, but only a single request is atomic.
            part = await box._ask(waiter(waits), [("op", "read"), ("path", os.fsdecode(arguments[0]))])
            if operation == "exists" or part["eof"]:
                return [b""] if operation == "exists" else file_calls.unpack(part.data)
        done = await self._run(waits, box, operation, file_calls.pack(arguments))
        if done.code != 0:
            raise skep.Failed(f"{operation} in the volume {self._volume} failed: {done.out_of_memory or done.stderr[-500:].decode(errors='replace')}")
        number, text, path, *results = file_calls.unpack(done.stdout)
        if text:
            raise OSError(int(number), os.fsdecode(text), path)
        return results

    async def call(self, waits: Waits, operation: str, arguments: list[bytes]) -> list[bytes]:
        try:
            return await self._try(waits, operation, arguments)
        except skep.Gone:
            self._box = None
            if operation not in _REPEATABLE:
                raise
        return await self._try(waits, operation, arguments)

    def close(self, *, for_good: bool = False) -> None:
        """`for_good` also ends the function at once, which is right only if no other client uses it."""
        box, self._box = self._box, None
        if box is not None and self._pid == os.getpid():
            with contextlib.suppress(skep.Error):  # Otherwise it ends when it is idle.
                client = copy.copy(cluster.client())
                client._patience = _CLOSE_S
                client.invocation(box.id).cancel("its client has finished")
                if for_good:
                    leased.end(self._name())


_open: dict[tuple[str, str], VolumeSandbox] = {}


def of(volume: str) -> VolumeSandbox:
    key = cluster.namespace(), volume
    return _open.get(key) or _open.setdefault(key, VolumeSandbox(volume))


async def delete(waits: Waits, volume: str) -> None:
    """Deletes an ephemeral volume, through a sandbox that mounts the directory of all volumes."""
    await waits.thread(of(volume).close, for_good=True)
    everything = VolumeSandbox("*")
    try:
        with contextlib.suppress(FileNotFoundError):
            await everything.call(waits, "remove", [f"{ROOT}/{volume}".encode(), b"recursive"])
    finally:
        await waits.thread(everything.close, for_good=True)


@atexit.register
def _close_all() -> None:
    for sandbox in list(_open.values()):
        sandbox.close()
