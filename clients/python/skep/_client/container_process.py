"""ContainerProcess: a command of Sandbox.exec, and its three streams."""

from __future__ import annotations

import codecs
import enum
import errno
import functools
import sys
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from typing import Any, Generic, TypeVar

from .._caller.aio import Waits, dual, dual_iter
from .._caller.console import explain, show
from .._caller.errors import Gone, Invalid
from .._caller.refusals import Refused, caller
from .exec_messages import ExecResponse
from .limits import EXEC_DATA_BYTES
from .process import Process
from .sandbox_end import KILLED
from .waiting import waiter_of

T = TypeVar("T", str, bytes)
TIMED_OUT = -1  # the code of a command that was killed after its timeout
_WAIT_S = 1.0  # Another reader may fetch the output for which a request waits.
_RETRY_S = 0.01
_POLL_REQUESTS_MAX = 4


@functools.lru_cache(maxsize=100)
def _explain_once(text: str) -> None:
    explain(text)


class StreamType(enum.Enum):
    """What becomes of a command's output. The constants of the subprocess module also work.

    PIPE keeps the output for you to read, STDOUT prints it in your process, and DEVNULL drops it.

    Example:
        box.exec("make", stdout=StreamType.STDOUT, stderr=StreamType.DEVNULL).wait()
    """

    PIPE = -1
    STDOUT = -2
    DEVNULL = -3


class StreamReader(Generic[T]):
    """A command's standard output or error, for `for`, `async for` or `read`.

    A loop gets lines if the command has `bufsize=1`, and otherwise the pieces as they arrive.

    Example:
        for line in box.exec("make", bufsize=1).stdout:
            print(line, end="")
    """

    def __init__(
        self,
        process: ContainerProcess[T],
        descriptor: int,
        kind: StreamType,
        text: bool,
        by_line: bool,
    ) -> None:
        self._process: ContainerProcess[T] = process
        self.file_descriptor = descriptor
        self._kind = kind
        self._by_line = by_line
        self._decoder: codecs.IncrementalDecoder | None = None
        if text or kind is StreamType.STDOUT:
            self._decoder = codecs.getincrementaldecoder("utf-8")("replace")
        self._unread = bytearray()
        self._offset = 0  # of the next byte from the sandbox

    def _add(self, offset: int, data: bytes) -> None:
        if offset > self._offset and self._kind is not StreamType.DEVNULL:
            _explain_once("a sandbox has dropped old output that was not read in time")
        fresh = data[max(0, self._offset - offset) :]  # Concurrent requests may overlap.
        self._offset = max(self._offset, offset + len(data))
        if self._kind is StreamType.PIPE:
            self._unread += fresh
        elif self._kind is StreamType.STDOUT and self._decoder:
            terminal = sys.stdout if self.file_descriptor == 1 else sys.stderr
            show(terminal, self._decoder.decode(fresh))

    def _take(self, by_line: bool) -> Any:
        with self._process._lock:
            ended = self._process._ended
            size = len(self._unread)
            if by_line:
                line_size = self._unread.find(b"\n") + 1
                if line_size > 0 or not ended:  # Only the last line may lack its newline.
                    size = line_size
            data = bytes(self._unread[:size])
            del self._unread[:size]
            if self._decoder is None:
                return data
            return self._decoder.decode(data, final=ended and not self._unread)

    def _check(self) -> None:
        if self._kind is not StreamType.PIPE:
            raise Invalid(f"{caller()}: only a stream with StreamType.PIPE can be read")

    @dual
    async def read(self, waits: Waits) -> T:
        """Waits for the command's end, and returns what was not read yet."""
        self._check()
        await waits.run(self._process.wait)
        rest: T = self._take(False)
        return rest

    async def aclose(self) -> None:
        """Returns at once, since a stream keeps no connection."""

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
    """A command's standard input. `drain` sends what `write` and `write_eof` have collected.

    Example:
        process = box.exec("sort")
        process.stdin.write("wax\\nbee\\n")
        process.stdin.write_eof()
        process.stdin.drain()
    """

    def __init__(self, process: ContainerProcess[Any]) -> None:
        self._process = process
        self._unsent = bytearray()
        self._closed = False
        self._close_sent = False
        self._sent = 0
        self._sending = threading.Lock()

    def write(self, data: bytes | bytearray | memoryview | str) -> None:
        """Adds to the input that `drain` sends. Text is encoded as UTF-8."""
        if self._closed:
            raise ValueError("the input is closed")
        self._unsent += data.encode() if isinstance(data, str) else data

    def write_eof(self) -> None:
        """Marks the end of the input, which `drain` then closes."""
        self._closed = True

    @dual
    async def drain(self, waits: Waits) -> None:
        """Sends the collected input. Raises BrokenPipeError if the command takes no more."""
        while not self._sending.acquire(blocking=False):
            await waits.sleep(_RETRY_S)
        try:
            while self._unsent or self._closed != self._close_sent:
                await self._send_piece(waits)
        finally:
            self._sending.release()

    async def _send_piece(self, waits: Waits) -> None:
        piece = bytes(self._unsent[:EXEC_DATA_BYTES])
        closes = self._closed and len(piece) == len(self._unsent)
        seconds = _WAIT_S if piece and not closes else 0
        # The request also fetches output, since a command that cannot write stops reading.
        fields: dict[str, object] = {"in": self._sent, "eof": closes}
        try:
            answer = await self._process._exchange(waits, fields, piece, seconds)
        except Gone as gone:
            if not await self._process._end_with_sandbox(waits, gone):
                raise
            if piece:
                raise BrokenPipeError(errno.EPIPE, "the command takes no more input") from None
            self._close_sent = closes
            return
        taken = answer["in"] - self._sent
        self._sent = answer["in"]
        del self._unsent[:taken]
        self._close_sent = closes and taken >= len(piece)
        if taken < len(piece) and answer["closed"]:
            raise BrokenPipeError(errno.EPIPE, "the command takes no more input")
        if taken == 0 and piece:
            await waits.sleep(_RETRY_S)


class ContainerProcess(Generic[T]):
    """The command of `Sandbox.exec`, with the streams `stdin`, `stdout` and `stderr`.

    Any threads and tasks may use the streams at once. The command blocks while 4 MiB of its output
    are unread, until you read or wait.

    Example:
        process = box.exec("python3", "-c", "print(6 * 7)")
        if process.wait() == 0:
            print(process.stdout.read())
    """

    def __init__(
        self,
        started: Process,
        stdout: StreamType,
        stderr: StreamType,
        text: bool,
        by_line: bool,
        on_end: Callable[[Waits, int | Gone], Awaitable[bytes]] | None = None,
    ) -> None:
        # `on_end` is for an entry point. After Gone, it returns the last response, or nothing.
        self._started = started  # It allows only one reader, so this class has its own offsets.
        self._on_end = on_end
        self._lock = threading.Lock()
        self._ended = False
        self._code = KILLED  # This stays if the sandbox ends before the command.
        self.stdout: StreamReader[T] = StreamReader(self, 1, stdout, text, by_line)
        self.stderr: StreamReader[T] = StreamReader(self, 2, stderr, text, by_line)
        self.stdin = StreamWriter(self)

    attach = Refused("use `skep shell ID` with the sandbox's object_id")

    def _take_in(self, answer: ExecResponse) -> None:
        with self._lock:
            self.stdout._add(answer["out"], answer.data[: answer["out_size"]])
            self.stderr._add(answer["err"], answer.data[answer["out_size"] :])
        if not answer["exited"]:
            return
        self._code = TIMED_OUT if answer["timed_out"] else answer["code"]
        if reason := answer.fields.get("out_of_memory"):
            _explain_once(f"a sandbox's command ran out of memory: {reason}")

    async def _end_with_sandbox(self, waits: Waits, gone: Gone) -> bool:
        """Returns whether the command has exited by itself, as the sandbox's entry point."""
        last = await self._on_end(waits, gone) if self._on_end else b""
        if last:
            self._take_in(ExecResponse(last))
        self._ended = True
        return bool(last)

    async def _exchange(
        self, waits: Waits, fields: dict[str, object], data: bytes, seconds: float
    ) -> ExecResponse:
        wanted: dict[str, object] = {
            "output": True,
            "out": self.stdout._offset,
            "err": self.stderr._offset,
            **fields,
        }
        answer = await self._started._ask(waiter_of(waits), wanted, data, seconds)
        self._take_in(answer)
        if answer["exited"] and not self._ended:
            if self._on_end:
                await self._on_end(waits, answer["code"])
            self._ended = True
        return answer

    async def _fetch(self, waits: Waits, seconds: float) -> bool:
        """Returns whether output has arrived. The end of the sandbox ends the streams."""
        if self._ended:
            return False
        try:
            return bool((await self._exchange(waits, {}, b"", seconds)).data)
        except Gone as gone:
            await self._end_with_sandbox(waits, gone)
            return False

    @property
    def returncode(self) -> int:
        """The exit code, once `wait` or `poll` has seen the end. It is -1 after the timeout."""
        if not self._ended:
            raise Invalid(f"{caller()}: the command has no return code yet; call wait() or poll()")
        return self._code

    @dual
    async def poll(self, waits: Waits) -> int | None:
        """Returns the return code, or None while the command runs."""
        # The end is reported after the output, which may take several responses.
        for _ in range(_POLL_REQUESTS_MAX):
            if not await self._fetch(waits, 0):
                break
        return self.returncode if self._ended else None

    @dual
    async def wait(self, waits: Waits) -> int:
        """Waits for the end, and returns the return code. The output stays readable."""
        while not self._ended:
            await self._fetch(waits, _WAIT_S)
        return self.returncode
