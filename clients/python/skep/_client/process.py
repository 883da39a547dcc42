"""A command in a sandbox, and the messages that control it."""

from __future__ import annotations

import contextlib
import dataclasses
import errno
import itertools
import math
import os
import time
from collections.abc import Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from .._caller.aliases import Command, Duration
from .._caller.errors import Error, Failed, Invalid, NotEnded, Timeout, Unknown
from .._caller.options import milliseconds_of, seconds_of
from .._caller.waiting import run
from .limits import EXEC_DATA_BYTES
from .waiting import BLOCKING, LOOP, Waiter

if TYPE_CHECKING:
    from .sandbox import Sandbox

EXEC_HEAD_BYTES_MAX = 1 << 20
EXEC_WAIT_S = 5.0  # A sandbox's notice arrives with a response.


@dataclasses.dataclass(frozen=True)
class Completed:
    """A command that has ended. After a signal, `code` is 128 and the signal's number.
    `out_of_memory` says why one of its processes was killed.
    """

    code: int
    stdout: bytes
    stderr: bytes
    timed_out: bool = False
    out_of_memory: str | None = None


def exec_encode(fields: Iterable[tuple[str, object]], data: bytes | memoryview) -> bytes:
    """docs/internals/holds.md describes the messages."""
    head = [
        f"{name}={int(value) if isinstance(value, bool) else value}".encode(
            errors="surrogateescape"
        )
        for name, value in fields
    ]
    if any(b"\0" in field for field in head):
        raise Invalid("a command, variable or path cannot contain a NUL")
    if sum(map(len, head)) + len(head) >= EXEC_HEAD_BYTES_MAX:
        raise Invalid("the command and its variables have over 1 MiB")
    return b"".join([*(field + b"\0" for field in head), b"\0", data])


class ExecResponse:
    def __init__(self, body: bytes) -> None:
        end = -1 if body[:1] == b"\0" else body.find(b"\0\0")
        self.fields = dict(
            field.decode(errors="replace").partition("=")[::2]
            for field in body[: max(end, 0)].split(b"\0")
        )
        self.data = body[end + 2 :]
        if "error" in self.fields:
            raise OSError(
                getattr(errno, self.fields.get("error_name", ""), errno.EIO), self.fields["error"]
            )

    def __getitem__(self, name: str) -> int:
        return int(self.fields.get(name, 0))


def bytes_of(name: str, data: bytes | str) -> bytes:
    if not isinstance(data, (str, bytes, bytearray, memoryview)):
        raise Invalid(f"{name}: {type(data).__name__} is neither bytes nor text")
    return data.encode() if isinstance(data, str) else bytes(data)


class Process:
    """A command of Sandbox.start. One thread or task may read or wait while another writes. `code`
    is None until a read has seen the end.
    """

    def __init__(
        self,
        sandbox: Sandbox,
        command: Command,
        env: Mapping[str, str] | None,
        cwd: str | None,
        timeout: Duration | None,
    ) -> None:
        words: Sequence[object] = (
            ["sh", "-c", command] if isinstance(command, str) else list(command)
        )
        if not words or not all(isinstance(word, (str, os.PathLike)) for word in words):
            raise Invalid(f"command: {command!r} is neither a string nor a list of strings")
        if wrong := [name for name in env or () if not name or "=" in name]:
            raise Invalid(f"env: {wrong[0]!r} is not the name of a variable")
        self._sandbox, self._key = sandbox, os.urandom(16).hex()
        self._first: list[tuple[str, object]] = [
            ("op", "start"),
            *(("arg", word) for word in words),
            ("cwd", cwd or ""),
        ]
        self._first += [("env", f"{name}={value}") for name, value in (env or {}).items()]
        self._first += (
            [] if timeout is None else [("timeout_ms", milliseconds_of("timeout", timeout))]
        )
        self._in = self._out = self._err = 0
        self._signals = itertools.count(1)
        self._drops = self._timed_out = self._writing = False
        self._unread = bytearray(), bytearray()  # what a wait that has timed out has collected
        self.code: int | None = None
        self.out_of_memory: str | None = None

    def read(self, timeout: Duration | None = None) -> tuple[bytes, bytes]:
        """Waits for new standard output and error. Both are empty at the end or the timeout."""
        return run(self._read(BLOCKING, timeout))

    async def aread(self, timeout: Duration | None = None) -> tuple[bytes, bytes]:
        return await self._read(LOOP, timeout)

    def write(self, data: bytes | str = b"", *, end: bool = False) -> None:
        """Writes to standard input; `end` closes it. BrokenPipeError: the command takes no more."""
        run(self._write(BLOCKING, bytes_of("data", data), end))

    async def awrite(self, data: bytes | str = b"", *, end: bool = False) -> None:
        await self._write(LOOP, bytes_of("data", data), end)

    def signal(self, number: int = 15) -> None:
        """Sends a signal, by its number on Linux, to the command's process group."""
        run(self._signal(BLOCKING, number))

    async def asignal(self, number: int = 15) -> None:
        await self._signal(LOOP, number)

    def wait(self, timeout: Duration | None = None) -> Completed:
        """Waits for the end, and returns the output that was not read. NotEnded after `timeout`;
        the command goes on.
        """
        return run(self._wait(BLOCKING, timeout))

    async def await_(self, timeout: Duration | None = None) -> Completed:
        return await self._wait(LOOP, timeout)

    async def _ask(
        self,
        waiter: Waiter,
        fields: dict[str, object],
        data: bytes | memoryview = b"",
        waits: float = 0.0,
    ) -> ExecResponse:
        response = await self._sandbox._ask(
            waiter,
            [*(self._first or [("op", "io")]), ("key", self._key), *fields.items()],
            data,
            waits,
        )
        self._first = []
        return response

    async def _start(self, waiter: Waiter, tty: bool, drop: bool) -> Process:
        self._drops = drop
        await self._ask(waiter, {"tty": bool(tty), "drop": bool(drop), "rows": 24, "cols": 80})
        return self

    async def _collect(
        self,
        waiter: Waiter,
        fields: dict[str, object],
        until: float,
        data: bytes | memoryview = b"",
    ) -> ExecResponse:
        waits = min(EXEC_WAIT_S, max(0.0, until - time.monotonic()))
        response = await self._ask(
            waiter, {"output": True, "out": self._out, "err": self._err, **fields}, data, waits
        )
        if (response["out"], response["err"]) != (self._out, self._err) and not self._drops:
            raise Unknown(
                "an answer was lost, and the sandbox has dropped the command's output since"
            )
        stdout, stderr = (
            response.data[: response["out_size"]],
            response.data[response["out_size"] :],
        )
        self._out, self._err = response["out"] + len(stdout), response["err"] + len(stderr)
        self._unread[0].extend(stdout)
        self._unread[1].extend(stderr)
        if response["exited"]:
            self.out_of_memory = response.fields.get("out_of_memory")
            self.code, self._timed_out = response["code"], bool(response["timed_out"])
        return response

    def _take(self) -> tuple[bytes, bytes]:
        (stdout, stderr), self._unread = self._unread, (bytearray(), bytearray())
        return bytes(stdout), bytes(stderr)

    async def _read(self, waiter: Waiter, timeout: Duration | None) -> tuple[bytes, bytes]:
        until = time.monotonic() + (math.inf if timeout is None else seconds_of("timeout", timeout))
        while self.code is None and not any(self._unread):
            await self._collect(waiter, {}, until)
            if time.monotonic() >= until:
                break
        return self._take()

    async def _wait(self, waiter: Waiter, timeout: Duration | None) -> Completed:
        until = time.monotonic() + (math.inf if timeout is None else seconds_of("timeout", timeout))
        while self.code is None:
            await self._collect(waiter, {"until_exit": True}, until)
            if self.code is None and time.monotonic() >= until:
                raise NotEnded("the command has not ended yet")
        return Completed(self.code, *self._take(), self._timed_out, self.out_of_memory)

    async def _write(self, waiter: Waiter, data: bytes, end: bool) -> None:
        if self._writing:  # An interrupted write may have arrived.
            self._in = (await self._ask(waiter, {}))["in"]
        rest, self._writing = memoryview(data), True
        while rest:
            response = await self._ask(
                waiter, {"in": self._in}, rest[:EXEC_DATA_BYTES], EXEC_WAIT_S
            )
            rest, self._in = rest[response["in"] - self._in :], response["in"]
            if rest and response["closed"]:
                raise BrokenPipeError(errno.EPIPE, "the command takes no more input")
        self._writing = False
        if end:
            await self._ask(waiter, {"in": self._in, "eof": True})

    async def _signal(self, waiter: Waiter, number: int) -> None:
        await self._ask(waiter, {"signal": int(number), "signals": next(self._signals)})

    async def _run(self, waiter: Waiter, stdin: bytes, check: bool) -> Completed:
        """Each request carries input and fetches output, so that neither blocks the other."""
        try:
            while self.code is None:
                part = memoryview(stdin)[self._in : self._in + EXEC_DATA_BYTES]
                fields: dict[str, object] = {
                    "in": self._in,
                    "eof": self._in + len(part) == len(stdin),
                    "until_exit": True,
                }
                response = await self._collect(waiter, fields, math.inf, part)
                self._in = response["in"]
                stdin = stdin[: self._in] if response["closed"] else stdin
        except BaseException as error:
            if not isinstance(error, (Error, OSError)):  # an interrupt
                with contextlib.suppress(Error, OSError):
                    self._first = []
                    # Nobody will read the rest.
                    await self._ask(
                        waiter, {"signal": 9, "signals": next(self._signals), "drop": True}
                    )
            raise
        done = Completed(self.code, *self._take(), self._timed_out, self.out_of_memory)
        if check and done.code != 0:
            words = done.stderr[-1000:].decode(errors="replace").strip()
            why = f" (out of memory: {done.out_of_memory})" if done.out_of_memory else ""
            raise (
                Timeout("the command was killed after its timeout")
                if done.timed_out
                else Failed(f"the command exited with {done.code}{why}: {words}")
            )
        return done
