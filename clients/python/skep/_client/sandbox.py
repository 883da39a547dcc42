"""An instance for commands and files."""

from __future__ import annotations

import contextlib
import json
import math
from collections.abc import Iterable, Mapping

from .._caller.aliases import Command, Duration
from .._caller.errors import Canceled, Crashed, Gone, Invalid, Timeout
from .._caller.options import key_or_random, milliseconds_of
from .._caller.waiting import run
from .forward import Forwarder
from .hold import Hold
from .limits import EXEC_DATA_BYTES, LONG_WAIT_S
from .process import Completed, ExecResponse, Process, bytes_of, exec_encode
from .request import Request
from .waiting import BLOCKING, LOOP, Waiter

EXEC_TRIES_MAX = 5  # after a crash; one more try learns why the sandbox has ended


class Sandbox(Hold):
    """The instance of Function.sandbox. Its methods raise Gone once it has ended, and OSError for a
    program or file that cannot be used.
    """

    _forwarder: Forwarder | None = None

    def run(
        self,
        command: Command,
        *,
        stdin: bytes | str = b"",
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        check: bool = False,
    ) -> Completed:
        """Runs a command to its end. `timeout` kills its process group. With `check`, a code other
        than 0 raises Failed or Timeout.
        """
        return run(
            Process(self, command, env, cwd, timeout)._run(
                BLOCKING, bytes_of("stdin", stdin), check
            )
        )

    async def arun(
        self,
        command: Command,
        *,
        stdin: bytes | str = b"",
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        check: bool = False,
    ) -> Completed:
        return await Process(self, command, env, cwd, timeout)._run(
            LOOP, bytes_of("stdin", stdin), check
        )

    def start(
        self,
        command: Command,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        tty: bool = False,
        drop: bool = False,
    ) -> Process:
        """Starts a command. It blocks once 4 MiB of its output are unread, unless `drop` lets the
        oldest output go.
        """
        return run(Process(self, command, env, cwd, timeout)._start(BLOCKING, tty, drop))

    async def astart(
        self,
        command: Command,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        tty: bool = False,
        drop: bool = False,
    ) -> Process:
        return await Process(self, command, env, cwd, timeout)._start(LOOP, tty, drop)

    def read(self, path: str) -> bytes:
        """The content of a file."""
        return run(self._read(BLOCKING, path))

    async def aread(self, path: str) -> bytes:
        return await self._read(LOOP, path)

    def write(self, path: str, data: bytes | str, *, mode: int = 0) -> None:
        """Creates or replaces a file, and creates its directories."""
        run(self._write(BLOCKING, path, bytes_of("data", data), mode))

    async def awrite(self, path: str, data: bytes | str, *, mode: int = 0) -> None:
        await self._write(LOOP, path, bytes_of("data", data), mode)

    def save(self, name: str) -> None:
        """Saves the files outside volumes, and replaces your earlier save of that name. The sandbox
        goes on.
        """
        run(self._save(BLOCKING, name))

    async def asave(self, name: str) -> None:
        await self._save(LOOP, name)

    async def _save(self, waiter: Waiter, name: str) -> None:
        """The key makes each repetition wait for the same save."""
        request = Request(
            "POST",
            self._function._path + "/sandboxes/save",
            "call",
            {"sandbox": self.id, "instance": self.instance, "saved": name},
            key=key_or_random(None),
            waits=LONG_WAIT_S,
            needs=("done",),
            not_found=Gone,
        )
        while not (await self._client._request(waiter, request)).json["done"]:
            pass

    def url(
        self, port: int, path: str = "/", *, expires: Duration = "1h", forward: bool = False
    ) -> str:
        """A link to an HTTP server in the sandbox. Anyone who has it can use that port until it
        expires or the sandbox ends.

        With `forward`, or if the cluster has no domain for sandboxes, it leads to a local port that
        this process serves.
        """
        return run(self._url(BLOCKING, port, path, expires, forward))

    async def aurl(
        self, port: int, path: str = "/", *, expires: Duration = "1h", forward: bool = False
    ) -> str:
        return await self._url(LOOP, port, path, expires, forward)

    async def _url(
        self, waiter: Waiter, port: int, path: str, expires: Duration, forward: bool
    ) -> str:
        if not isinstance(path, str) or not path.startswith("/"):
            raise Invalid("path: it must begin with /")
        body = json.dumps(
            {
                "name": self.id,
                "args": {"port": str(port), "for": f"{milliseconds_of('expires', expires)}ms"},
            }
        ).encode()
        request = Request(
            "POST",
            "/actions/sandbox.url",
            "call",
            body=body,
            needs=("message", "detail"),
            not_found=Gone,
        )
        answer = (await self._client._request(waiter, request)).json
        origin = answer["message"].partition("/?")[0]
        if forward or not origin:
            if self._forwarder is None:
                (await Forwarder.connect(self._client, waiter)).close()
                self._forwarder = self._forwarder or Forwarder(self._client)
            origin = f"http://127.0.0.1:{self._forwarder.port}"
        target, mark, fragment = path.partition("#")
        joint = "&" if "?" in target else "?"
        return f"{origin}{target}{joint}skep-link={answer['detail']}{mark}{fragment}"

    async def _close(self, waiter: Waiter) -> None:
        forwarder, self._forwarder = self._forwarder, None
        if forwarder:
            forwarder.close()
        await super()._close(waiter)

    async def _ask(
        self,
        waiter: Waiter,
        fields: Iterable[tuple[str, object]],
        data: bytes | memoryview = b"",
        waits: float = 0.0,
    ) -> ExecResponse:
        """Every request is safe to repeat."""
        body = exec_encode([*fields, ("wait_ms", math.ceil(waits * 1000))], data)
        for _ in range(EXEC_TRIES_MAX - 1):
            with contextlib.suppress(Crashed, Timeout, Canceled):
                return ExecResponse(
                    (
                        await self._send(
                            waiter, Request("POST", "", "call", body=body, waits=waits)
                        )
                    ).body
                )
        return ExecResponse(
            (await self._send(waiter, Request("POST", "", "call", body=body, waits=waits))).body
        )

    async def _read(self, waiter: Waiter, path: str) -> bytes:
        content = bytearray()
        while True:
            part = await self._ask(
                waiter, [("op", "read"), ("path", path), ("offset", len(content))]
            )
            content += part.data
            if part["eof"] or not part.data:
                return bytes(content)

    async def _write(self, waiter: Waiter, path: str, data: bytes, mode: int) -> None:
        for at in range(0, max(len(data), 1), EXEC_DATA_BYTES):
            # A mode without write permission would refuse further parts.
            last = at + EXEC_DATA_BYTES >= len(data)
            await self._ask(
                waiter,
                [
                    ("op", "write"),
                    ("path", path),
                    ("offset", at),
                    ("mode", mode if last or not mode else mode | 0o200),
                ],
                data[at : at + EXEC_DATA_BYTES],
            )
