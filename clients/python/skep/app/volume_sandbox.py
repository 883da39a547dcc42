"""A client's way to a shared volume: a sandbox that mounts the volume, and runs volume_tool.py.

The tool stays for the next requests. It answers one request at a time, so concurrent callers start
further copies. A command's input is never delivered twice, so each request is performed once.
If the sandbox has ended, another gets the request, unless that may repeat a change.
"""

from __future__ import annotations

import atexit
import contextlib
import copy
import errno
import hashlib
import json
import os
import posixpath
import tempfile
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import skep

from .._caller.aio import Waits
from .._client.waiting import waiter_of
from . import cluster, leased
from .volume_files import Answer, Table

if TYPE_CHECKING:
    import asyncio

ALL_VOLUMES = "*"
_IDLE_S = 30
_CLOSE_S = 1.0  # An unreachable cluster must not delay the program's exit.
_TOOLS_MAX = 8  # that the tasks of an event loop use at once
_TIMEOUT_S = 12 * 3600
_LENGTH_BYTES = 8
_READING = ("describe", "list", "names", "read")
_TOOL_FILE = "volume_tool.py"


def _tool_source() -> bytes:
    return Path(__file__).with_name(_TOOL_FILE).read_bytes()


def _only_reads(request: Table) -> bool:
    return all(each["op"] in _READING for each in request.get("requests", [request]))


class _Undelivered(skep.Gone):
    """The sandbox had ended before the tool got the whole request."""


class _Tool:
    """One running copy of volume_tool.py."""

    def __init__(self, box: skep.Sandbox) -> None:
        self.box = box
        self._process = skep.Process(box, ["python3", "-ISB", _TOOL_FILE], None, None, None)

    async def exchange(self, waits: Waits, message: bytes) -> bytes | None:
        """Returns the answer, or None if the tool has ended while it was idle."""
        unsent = len(message).to_bytes(_LENGTH_BYTES, "little") + message
        received = bytearray()
        errors = b""
        message_end = self._process._in + len(unsent)
        while self._process.code is None:
            try:
                stdout, stderr = await self._process._converse(waiter_of(waits), unsent)
            except skep.Gone as error:
                if error._doubted or self._process._in == message_end:
                    raise
                raise _Undelivered(error) from None
            unsent = b""
            received += stdout
            errors += stderr
            length = int.from_bytes(received[:_LENGTH_BYTES], "little")
            if len(received) >= _LENGTH_BYTES + length:
                return bytes(received[_LENGTH_BYTES:])
        if self._process.code == 0:
            return None
        why = self._process.out_of_memory or errors[-500:].decode(errors="replace")
        raise skep.Failed(f"the tool for volumes exited with {self._process.code}: {why}")

    async def kill(self, waits: Waits) -> None:
        await self._process._kill(waiter_of(waits))


class VolumeSandbox:
    """Opens its sandbox at the first request, and again after that sandbox has ended.

    By default, the clients of a volume share one function. `name` and `more_keys` make another.
    """

    def __init__(
        self, volume: str, name: str = "", more_keys: dict[str, Any] | None = None
    ) -> None:
        self._volume = volume
        self._function_name = name
        self._more_keys = more_keys or {}
        self._key = os.urandom(16).hex()  # With the key, concurrent calls open one sandbox.
        self._box: skep.Sandbox | None = None
        self._opened = 0.0
        self._used = 0.0
        self._pid = os.getpid()
        # Threads share this list without a lock, since append and pop are atomic.
        self._idle_tools: list[tuple[int, _Tool]] = []  # each with the ID of its own process
        self._of_thread = threading.local()  # its event loop, and that loop's semaphore

    def locate(self, path: str) -> str:
        return path if self._volume == ALL_VOLUMES else posixpath.join(self._volume, path)

    def _name(self) -> str:
        if not self._function_name:
            digest = hashlib.sha256(_tool_source() + self._volume.encode()).hexdigest()[:10]
            self._function_name = leased.function_name(digest, "skep-files", self._volume)
        return self._function_name

    def _deploy(self) -> None:
        name = self._name()
        keys = {
            **leased.function_keys(_IDLE_S),
            "env": {"VOLUME_COMMAND": "files"},  # Tables hide only a function that states this.
            "resources": {"cpu": ["250m", "2"]},
            "volumes": {mount_point(self._volume): {"shared": self._volume}},
            **self._more_keys,
        }
        with tempfile.TemporaryDirectory(prefix="skep-") as folder:
            stage = Path(folder)
            (stage / _TOOL_FILE).write_bytes(_tool_source())
            try:
                cluster.deploy({name: keys}, stage, lease=name, detached=True)
            except skep.Invalid:
                if not cluster.has_gvisor():  # The namespace may require gVisor.
                    raise
                keys["isolation"] = "gvisor"
                cluster.deploy({name: keys}, stage, lease=name, detached=True)

    async def open(self, waits: Waits) -> skep.Sandbox:
        now = time.time()  # The monotonic clock stands still while a laptop sleeps.
        may_have_ended = now - self._used > _IDLE_S / 2 or now - self._opened > _TIMEOUT_S / 2
        box = self._box
        if box is None or may_have_ended:
            name = await waits.thread(self._name)
            box = await leased.open_sandbox(
                waits, name, self._deploy, key=self._key, timeout=_TIMEOUT_S
            )
            self._box = box
            self._opened = now
        self._used = time.time()
        return box

    def _take_tool(self, box: skep.Sandbox) -> _Tool:
        """A forked child must leave the tools of its parent alone."""
        with contextlib.suppress(IndexError):
            while True:
                pid, tool = self._idle_tools.pop()
                if pid == os.getpid() and tool.box.id == box.id:
                    return tool
        return _Tool(box)

    async def _exchange(self, waits: Waits, message: bytes) -> bytes:
        box = await self.open(waits)
        while True:
            tool = self._take_tool(box)
            try:
                answer = await tool.exchange(waits, message)
            except ProcessLookupError:  # The sandbox has forgotten a tool that ended long ago.
                continue
            except OSError as error:
                if error.errno == errno.EAGAIN:  # The sandbox refuses more commands at once.
                    await waits.sleep(0.1)
                    continue
                raise skep.Failed(
                    f"the volume {self._volume} needs python3 on the node: {error}"
                ) from None
            except skep.Error:
                raise
            except BaseException:  # an interrupt, or the cancellation of a task
                await tool.kill(waits)
                raise
            if answer is not None:
                self._idle_tools.append((os.getpid(), tool))
                return answer

    def _semaphore_of_loop(self) -> asyncio.Semaphore:
        """Each loop has its own, so that no task waits for other threads or for a stopped loop."""
        import asyncio

        loop = asyncio.get_running_loop()
        if getattr(self._of_thread, "loop", None) is not loop:
            self._of_thread.loop = loop
            self._of_thread.semaphore = asyncio.Semaphore(_TOOLS_MAX)
        semaphore: asyncio.Semaphore = self._of_thread.semaphore
        return semaphore

    async def perform(self, waits: Waits, request: Table, data: bytes) -> Answer:
        if waits.blocks:
            return await self._perform(waits, request, data)
        async with self._semaphore_of_loop():
            return await self._perform(waits, request, data)

    async def _perform(self, waits: Waits, request: Table, data: bytes) -> Answer:
        message = json.dumps(request).encode() + b"\n" + data
        try:
            answer = await self._exchange(waits, message)
        except skep.Gone as error:
            self._box = None
            if not isinstance(error, _Undelivered) and not _only_reads(request):
                raise skep.Gone(
                    f"volume {self._volume}: the instance that served the request has ended, and "
                    "the change may be incomplete; repeat it"
                ) from None
            answer = await self._exchange(waits, message)
        line, _, data = answer.partition(b"\n")
        return Answer(json.loads(line), data)

    def close(self) -> None:
        """Ends the sandbox. After a failure, the sandbox ends when it is idle."""
        box, self._box = self._box, None
        if box is None or self._pid != os.getpid():
            return
        with contextlib.suppress(skep.Error):
            client = copy.copy(cluster.client())
            client._patience = _CLOSE_S
            client.invocation(box.id).cancel("its client has finished")

    def delete_function(self) -> None:
        """Also ends other clients' sandboxes. After a failure, the lease ends by itself."""
        self.close()
        if self._function_name:
            with contextlib.suppress(skep.Error):
                leased.end(self._function_name)


def mount_point(volume: str) -> str:
    return "/volumes" if volume == ALL_VOLUMES else f"/volumes/{volume}"


_open: dict[tuple[str, str], VolumeSandbox] = {}


def of(volume: str) -> VolumeSandbox:
    """This process's sandbox for a volume of the current namespace."""
    key = cluster.namespace(), volume
    return _open.get(key) or _open.setdefault(key, VolumeSandbox(volume))


@atexit.register
def _close_all() -> None:
    for sandbox in list(_open.values()):
        sandbox.close()
