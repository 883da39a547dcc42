"""A command in a Sandbox, and its three streams."""

from __future__ import annotations

import codecs
import enum
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, Generic, TypeVar

import skep

from . import output, place
from .aio import Waits, dual, dual_iter
from .refused import Refused

T = TypeVar("T", str, bytes)
TIMED_OUT = -1  # the code of a command that was killed after its timeout
_WAIT_S = 1.0  # Another reader may fetch the output for which a request waits.
_INPUT_PIECE_BYTES = 512 << 10


def waiter(waits: Waits) -> Any:
    """The client's own kind of Waits."""
    from .. import _client

    return _client._BLOCKING if waits.blocks else _client._LOOP


class StreamType(enum.Enum):
    """The values are those of the subprocess module."""

    PIPE = -1
    STDOUT = -2
    DEVNULL = -3


class StreamReader(Generic[T]):
    """Standard output or error. Iteration gives lines if the command has bufsize=1, and otherwise the pieces as they arrive."""

    def __init__(self, process: ContainerProcess[T], descriptor: int, kind: StreamType, text: bool, by_line: bool) -> None:
        self._process: ContainerProcess[T] = process
        self.file_descriptor, self._kind, self._by_line = descriptor, kind, by_line
        self._decoder = codecs.getincrementaldecoder("utf-8")("replace") if text or kind is StreamType.STDOUT else None
        self._unread = bytearray()
        self._offset = 0  # of the next byte from the sandbox

    def _add(self, offset: int, data: bytes) -> None:
        if offset > self._offset and self._kind is not StreamType.DEVNULL:
            place.note("a sandbox has dropped old output that was not read in time")
        fresh, self._offset = data[max(0, self._offset - offset):], max(self._offset, offset + len(data))
        if self._kind is StreamType.PIPE:
            self._unread += fresh
        elif self._kind is StreamType.STDOUT and self._decoder:
            terminal = sys.stdout if self.file_descriptor == 1 else sys.stderr
            output.show(terminal, self._decoder.decode(fresh))

    def _take(self, by_line: bool) -> Any:
        with self._process._lock:
            ended = self._process._ended
            size = (self._unread.find(b"\n") + 1 or ended * len(self._unread)) if by_line else len(self._unread)
            data = bytes(self._unread[:size])
            del self._unread[:size]
            return self._decoder.decode(data, ended and not self._unread) if self._decoder else data

    def _check(self) -> None:
        if self._kind is not StreamType.PIPE:
            raise skep.Invalid(f"{place.caller()}: only a stream with StreamType.PIPE can be read")

    @dual
    async def read(self, waits: Waits) -> T:
        """Waits for the command's end, and returns what was not read yet."""
        self._check()
        await self._process._finish(waits)
        rest: T = self._take(False)
        return rest

    @dual_iter
    async def _pieces(self, waits: Waits) -> AsyncIterator[T]:
        self._check()
        while True:
            ended = self._process._ended
            if piece := self._take(self._by_line):
                yield piece
            elif ended:
                return
            else:
                await self._process._fetch(waits, _WAIT_S)

    def __iter__(self) -> Iterator[T]:
        return self._pieces()

    def __next__(self) -> T:
        return next(self._pieces())

    def __aiter__(self) -> StreamReader[T]:
        return self

    async def __anext__(self) -> T:
        pieces = self._pieces.aio()
        try:
            return await pieces.__anext__()
        finally:
            await pieces.aclose()


class StreamWriter:
    """Standard input. `drain` sends what `write` and `write_eof` have collected."""

    def __init__(self, process: ContainerProcess[Any]) -> None:
        self._process = process
        self._unsent = bytearray()
        self._closed = self._close_sent = False
        self._sent = 0
        self._sending = threading.Lock()

    def write(self, data: bytes | bytearray | memoryview | str) -> None:
        if self._closed:
            raise ValueError("the input is closed")
        self._unsent += data.encode() if isinstance(data, str) else data

    def write_eof(self) -> None:
        self._closed = True

    @dual
    async def drain(self, waits: Waits) -> None:
        """Raises BrokenPipeError if the command takes no more input."""
        while not self._sending.acquire(blocking=False):
            await waits.sleep(0.01)
        try:
            while self._unsent or self._closed != self._close_sent:
                piece = bytes(self._unsent[:_INPUT_PIECE_BYTES])
                closes = self._closed and len(piece) == len(self._unsent)
                # The request also fetches output, since a command that cannot write stops reading.
                answer = await self._process._exchange(waits, {"in": self._sent, "eof": closes}, piece, _WAIT_S if piece and not closes else 0)
                taken, self._sent = answer["in"] - self._sent, answer["in"]
                del self._unsent[:taken]
                self._close_sent = closes and taken >= len(piece)
                if taken < len(piece) and answer["closed"]:
                    raise BrokenPipeError(32, "the command takes no more input")
                if taken == 0 and piece:
                    await waits.sleep(0.01)
        finally:
            self._sending.release()


class ContainerProcess(Generic[T]):
    """The command of Sandbox.exec. Any threads and tasks may use its streams at once.

    skep.Process allows one reader, so this class sends that object's requests itself. Requests name their bytes by offsets, so they may overlap.
    """

    def __init__(self, started: skep.Process, stdout: StreamType, stderr: StreamType, text: bool, by_line: bool,
                 on_end: Callable[[Waits, int | skep.Gone], Awaitable[None]] | None = None) -> None:
        self._started, self._on_end, self._lock = started, on_end, threading.Lock()
        self._ended = False
        self._code: int | None = None
        self.stdout: StreamReader[T] = StreamReader(self, 1, stdout, text, by_line)
        self.stderr: StreamReader[T] = StreamReader(self, 2, stderr, text, by_line)
        self.stdin = StreamWriter(self)

    attach = Refused("use `skep shell ID` with the sandbox's object_id")

    async def _exchange(self, waits: Waits, fields: dict[str, object], data: bytes, seconds: float) -> Any:
        wanted: dict[str, object] = {"output": True, "out": self.stdout._offset, "err": self.stderr._offset, **fields}
        answer = await self._started._ask(waiter(waits), wanted, data, seconds)
        with self._lock:
            self.stdout._add(answer["out"], answer.data[:answer["out_size"]])
            self.stderr._add(answer["err"], answer.data[answer["out_size"]:])
        if answer["exited"] and not self._ended:
            self._code = TIMED_OUT if answer["timed_out"] else answer["code"]
            if reason := answer.fields.get("out_of_memory"):
                place.note(f"a sandbox's command ran out of memory: {reason}")
            if self._on_end:
                await self._on_end(waits, answer["code"])
            self._ended = True
        return answer

    async def _fetch(self, waits: Waits, seconds: float) -> bool:
        """Returns whether output has arrived. The end of the sandbox ends the streams."""
        try:
            return not self._ended and bool((await self._exchange(waits, {}, b"", seconds)).data)
        except skep.Gone as gone:
            if self._on_end:
                await self._on_end(waits, gone)
            self._ended = True
            return False

    async def _finish(self, waits: Waits) -> None:
        while not self._ended:
            await self._fetch(waits, _WAIT_S)

    @property
    def returncode(self) -> int:
        if not self._ended:
            raise skep.Invalid(f"{place.caller()}: the command has no return code yet; call wait() or poll()")
        return 137 if self._code is None else self._code  # The sandbox's end has killed it.

    async def _poll(self, waits: Waits) -> int | None:
        """The return code, or None while the command runs."""
        for _ in range(4):  # The end is reported after the output, which may take several responses.
            if not await self._fetch(waits, 0):
                break
        return self.returncode if self._ended else None

    poll = dual(_poll)

    @dual
    async def wait(self, waits: Waits) -> int:
        await self._finish(waits)
        return self.returncode
