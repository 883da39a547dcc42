"""Process: a command in a sandbox.

Each request names its input and output by offsets, so any request can be repeated.
"""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import itertools
import math
import os
import time
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from .._caller.aliases import Command, Duration
from .._caller.errors import Error, Failed, Invalid, NotEnded, Timeout, Unknown
from .._caller.options import milliseconds_of, seconds_of
from .._caller.waiting import run
from .exec_messages import ExecResponse
from .limits import EXEC_DATA_BYTES
from .waiting import BLOCKING, LOOP, Waiter

if TYPE_CHECKING:
    from .sandbox import Sandbox

EXEC_WAIT_S = 5.0  # A sandbox's notice arrives with a response.
_SIGKILL = 9  # on Linux; the client's system may lack it


@dataclasses.dataclass(frozen=True)
class Completed:
    """A command that has ended.

    After a signal, `code` is 128 plus the signal's number. `out_of_memory` says why one of the
    command's processes was killed.

    Example:
        done = box.run("make test", timeout="10m")
        if done.code != 0:
            print(done.stderr.decode())
    """

    code: int
    stdout: bytes
    stderr: bytes
    timed_out: bool = False
    out_of_memory: str | None = None


def bytes_of(name: str, data: bytes | str) -> bytes:
    if not isinstance(data, (str, bytes, bytearray, memoryview)):
        raise Invalid(f"{name}: {type(data).__name__} is neither bytes nor text")
    return data.encode() if isinstance(data, str) else bytes(data)


def _start_fields(
    command: Command, env: Mapping[str, str], cwd: str | None, timeout: Duration | None
) -> list[tuple[str, object]]:
    words: Sequence[object] = ["sh", "-c", command] if isinstance(command, str) else list(command)
    if not words or not all(isinstance(word, (str, os.PathLike)) for word in words):
        raise Invalid(f"command: {command!r} is neither a string nor a list of strings")
    fields: list[tuple[str, object]] = [("op", "start")]
    fields += [("arg", word) for word in words]
    fields.append(("cwd", cwd or ""))
    for name, value in env.items():
        if not name or "=" in name:
            raise Invalid(f"env: {name!r} is not the name of a variable")
        fields.append(("env", f"{name}={value}"))
    if timeout is not None:
        fields.append(("timeout_ms", milliseconds_of("timeout", timeout)))
    return fields


def _deadline(timeout: Duration | None) -> float:
    return math.inf if timeout is None else time.monotonic() + seconds_of("timeout", timeout)


def _failure(done: Completed) -> Error:
    if done.timed_out:
        return Timeout("the command was killed after its timeout")
    why = f" (out of memory: {done.out_of_memory})" if done.out_of_memory else ""
    last_words = done.stderr[-1000:].decode(errors="replace").strip()
    return Failed(f"the command exited with {done.code}{why}: {last_words}")


class Process:
    """A command of `Sandbox.start`. `code` is None until a read or a wait has seen its end.

    One thread or task may read or wait while another writes.

    Example:
        process = box.start(["sort"])
        process.write("wax\\nbee\\n", end=True)
        print(process.wait().stdout)
    """

    def __init__(
        self,
        sandbox: Sandbox,
        command: Command,
        env: Mapping[str, str] | None,
        cwd: str | None,
        timeout: Duration | None,
    ) -> None:
        self.code: int | None = None
        self.out_of_memory: str | None = None
        self._sandbox = sandbox
        self._key = os.urandom(16).hex()
        self._first = _start_fields(command, env or {}, cwd, timeout)  # empty once it has started
        self._in = 0  # the offsets in the three streams
        self._out = 0
        self._err = 0
        self._signals = itertools.count(1)
        self._drops = False
        self._timed_out = False
        self._writing = False
        self._unread = bytearray(), bytearray()  # what a wait that has timed out has collected

    @staticmethod
    def _started(sandbox: Sandbox, key: str) -> Process:
        """The command that another client has started with this key."""
        process = Process(sandbox, ["true"], None, None, None)
        process._key = key
        process._first = []
        return process

    def read(self, timeout: Duration | None = None) -> tuple[bytes, bytes]:
        """Waits for new standard output and error. Both are empty at the end or after `timeout`."""
        return run(self._read(BLOCKING, timeout))

    async def aread(self, timeout: Duration | None = None) -> tuple[bytes, bytes]:
        """`read` for asyncio."""
        return await self._read(LOOP, timeout)

    def write(self, data: bytes | str = b"", *, end: bool = False) -> None:
        """Writes to standard input, and closes it with `end`.

        Raises BrokenPipeError if the command takes no more input.
        """
        run(self._write(BLOCKING, bytes_of("data", data), end))

    async def awrite(self, data: bytes | str = b"", *, end: bool = False) -> None:
        """`write` for asyncio."""
        await self._write(LOOP, bytes_of("data", data), end)

    def signal(self, number: int = 15) -> None:
        """Sends a signal, by its number on Linux, to the command's process group."""
        run(self._signal(BLOCKING, number))

    async def asignal(self, number: int = 15) -> None:
        """`signal` for asyncio."""
        await self._signal(LOOP, number)

    def wait(self, timeout: Duration | None = None) -> Completed:
        """Waits for the end, and returns it with the output that was not read.

        Raises NotEnded after `timeout`. The command then goes on.
        """
        return run(self._wait(BLOCKING, timeout))

    async def await_(self, timeout: Duration | None = None) -> Completed:
        """`wait` for asyncio."""
        return await self._wait(LOOP, timeout)

    async def _ask(
        self,
        waiter: Waiter,
        fields: dict[str, object],
        data: bytes | memoryview = b"",
        waits: float = 0.0,
    ) -> ExecResponse:
        """The first request also starts the command."""
        operation = self._first or [("op", "io")]
        all_fields = [*operation, ("key", self._key), *fields.items()]
        response = await self._sandbox._ask(waiter, all_fields, data, waits)
        self._first = []
        return response

    async def _start(self, waiter: Waiter, tty: bool, drop: bool, **more: object) -> Process:
        self._drops = drop
        fields: dict[str, object] = {"tty": bool(tty), "drop": bool(drop), "rows": 24, "cols": 80}
        await self._ask(waiter, {**fields, **more})
        return self

    async def _collect(
        self,
        waiter: Waiter,
        fields: dict[str, object],
        until: float,
        data: bytes | memoryview = b"",
    ) -> ExecResponse:
        waits = min(EXEC_WAIT_S, max(0.0, until - time.monotonic()))
        wanted: dict[str, object] = {"output": True, "out": self._out, "err": self._err, **fields}
        response = await self._ask(waiter, wanted, data, waits)
        has_gap = (response["out"], response["err"]) != (self._out, self._err)
        if has_gap and not self._drops:
            raise Unknown(
                "an answer was lost, and the sandbox has dropped the command's output since"
            )
        stdout = response.data[: response["out_size"]]
        stderr = response.data[response["out_size"] :]
        self._out = response["out"] + len(stdout)
        self._err = response["err"] + len(stderr)
        self._unread[0].extend(stdout)
        self._unread[1].extend(stderr)
        if response["exited"]:
            self.out_of_memory = response.fields.get("out_of_memory")
            self._timed_out = bool(response["timed_out"])
            self.code = response["code"]
        return response

    def _take(self) -> tuple[bytes, bytes]:
        stdout, stderr = self._unread
        self._unread = bytearray(), bytearray()
        return bytes(stdout), bytes(stderr)

    async def _read(self, waiter: Waiter, timeout: Duration | None) -> tuple[bytes, bytes]:
        until = _deadline(timeout)
        while self.code is None and not any(self._unread):
            await self._collect(waiter, {}, until)
            if time.monotonic() >= until:
                break
        return self._take()

    async def _wait(self, waiter: Waiter, timeout: Duration | None) -> Completed:
        until = _deadline(timeout)
        while self.code is None:
            await self._collect(waiter, {"until_exit": True}, until)
            if self.code is None and time.monotonic() >= until:
                raise NotEnded("the command has not ended yet")
        return Completed(self.code, *self._take(), self._timed_out, self.out_of_memory)

    async def _write(self, waiter: Waiter, data: bytes, end: bool) -> None:
        if self._writing:  # An interrupted write may have arrived.
            self._in = (await self._ask(waiter, {}))["in"]
        self._writing = True
        rest = memoryview(data)
        while rest:
            response = await self._ask(
                waiter, {"in": self._in}, rest[:EXEC_DATA_BYTES], EXEC_WAIT_S
            )
            rest = rest[response["in"] - self._in :]
            self._in = response["in"]
            if rest and response["closed"]:
                raise BrokenPipeError(errno.EPIPE, "the command takes no more input")
        self._writing = False
        if end:
            await self._ask(waiter, {"in": self._in, "eof": True})

    async def _converse(self, waiter: Waiter, question: bytes) -> tuple[bytes, bytes]:
        """Writes, and then reads as `read` does, in one request if the question is small."""
        rest = memoryview(question)
        while rest and self.code is None:
            is_last = len(rest) <= EXEC_DATA_BYTES
            fields: dict[str, object] = {"in": self._in, "until_output": is_last}
            response = await self._collect(waiter, fields, math.inf, rest[:EXEC_DATA_BYTES])
            rest = rest[response["in"] - self._in :]
            self._in = response["in"]
            if response["closed"]:
                break
        return await self._read(waiter, None)

    async def _signal(self, waiter: Waiter, number: int) -> None:
        await self._ask(waiter, {"signal": int(number), "signals": next(self._signals)})

    async def _kill(self, waiter: Waiter) -> None:
        """For a command whose output nobody will read. It may not have started."""
        self._first = []
        with contextlib.suppress(Error, OSError):
            await self._ask(
                waiter, {"signal": _SIGKILL, "signals": next(self._signals), "drop": True}
            )

    async def _run(self, waiter: Waiter, stdin: bytes, check: bool) -> Completed:
        """Each request carries input and fetches output, so that neither blocks the other."""
        try:
            while self.code is None:
                part = memoryview(stdin)[self._in : self._in + EXEC_DATA_BYTES]
                is_last = self._in + len(part) == len(stdin)
                fields: dict[str, object] = {"in": self._in, "eof": is_last, "until_exit": True}
                response = await self._collect(waiter, fields, math.inf, part)
                self._in = response["in"]
                if response["closed"]:
                    stdin = stdin[: self._in]
        except (Error, OSError):
            raise
        except BaseException:  # an interrupt, or the cancellation of a task
            await self._kill(waiter)
            raise
        done = Completed(self.code, *self._take(), self._timed_out, self.out_of_memory)
        if check and done.code != 0:
            raise _failure(done)
        return done
