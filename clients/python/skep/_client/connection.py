"""One HTTP/1.1 connection, over a socket that never blocks."""

from __future__ import annotations

import contextlib
import dataclasses
import io
import json
import math
import os
import re
import socket
import ssl
import time
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple, TypeVar

from .._caller.errors import Invalid, Unknown
from .gateways import Gateway
from .limits import (
    ANSWER_S,
    BODY_BYTES_MAX,
    CONNECT_S,
    FIRST_WAIT_S,
    ITEMS_TYPE,
    PAYLOAD_BYTES_MAX,
    QUIET_S,
    SHORT_WAIT_S,
    TIMER_S_MAX,
)
from .settings import Proxy
from .waiting import Waiter

HEAD_BYTES_MAX = 64 << 10
INTERIM_ANSWERS_MAX = 100
IDLE_S = 30.0  # skep-web closes a connection after 75 s, many proxies after 60
WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
# A call may be silent for hours. With these options, the loss of the server's machine is noticed
# within a minute. macOS has the second name instead of the first.
KEEPALIVE = {"TCP_KEEPIDLE": 30, "TCP_KEEPALIVE": 30, "TCP_KEEPINTVL": 10, "TCP_KEEPCNT": 3}
T = TypeVar("T")
LateCheck = Callable[[Waiter], Coroutine[Any, Any, None]]


@dataclasses.dataclass
class Answer:
    status: int
    headers: dict[str, str]
    body: bytes
    doubted: bool = False  # the answer to an earlier try was lost
    # the body, if the request needs JSON
    json: dict[str, Any] = dataclasses.field(default_factory=dict)
    source: Connection | None = None  # of a stream, whose body is still to be read
    leave: Callable[[], None] = lambda: None  # gives that connection back to the pool

    def fields(self, *needed: str) -> dict[str, Any]:
        """The body as a JSON object with these keys.

        Any other body is from a proxy or another server, and says nothing of the request's effect.
        """
        with contextlib.suppress(ValueError, RecursionError):
            found = json.loads(self.body)
            if isinstance(found, dict) and all(name in found for name in needed):
                return found
        if self.status == 413:
            raise Invalid("the request body is too large for a proxy in front of Skep (status 413)")
        kind = Invalid if 300 <= self.status < 500 else Unknown
        raise kind(f"the answer is not from Skep: status {self.status}, {self.body[:200]!r}")


class Deadline(NamedTuple):
    until: float  # the end of the caller's timeout
    grace: float  # the silence that ends a request after that


def silence_s(limit: float, deadline: Deadline, due: float = 0.0) -> float:
    """How long the server may stay silent.

    That is `limit` beyond the time when its answer is due, but only the grace beyond the deadline.
    """
    if due == math.inf:
        return math.inf
    now = time.monotonic()
    until_due = max(0.0, due - now)
    left_then = max(0.0, deadline.until - max(now, due))
    return until_due + min(limit, left_then + deadline.grace)


class Connection:
    """A connection to the server, for one request at a time.

    Its methods raise OSError when it breaks or stays silent too long, and ValueError for an answer
    that is not HTTP. A slow transfer is not cut off.
    """

    def __init__(
        self,
        sock: socket.socket,
        owner: object,
        gateway: Gateway,
        waiter: Waiter,
        deadline: Deadline,
    ) -> None:
        self.sock = sock
        self.owner = owner
        self.gateway = gateway
        self.waiter = waiter
        # The arguments of silence_s.
        self.limit = CONNECT_S
        self.deadline = deadline
        self.due = 0.0
        self.unread = bytearray()
        self.pid = os.getpid()
        self.idle_since: float | None = None  # None: it cannot be used again
        # runs once, if the answer has not begun after FIRST_WAIT_S
        self.when_late: LateCheck | None = None
        # runs after each QUIET_S of silence, and raises OSError to end the wait
        self.when_quiet: LateCheck | None = None

    def silence_s(self) -> float:
        return silence_s(self.limit, self.deadline, self.due)

    async def wait(self, write: bool) -> None:
        if self.when_late and not write and self.silence_s() > FIRST_WAIT_S:
            if await self.waiter.ready(self.sock, write, FIRST_WAIT_S):
                return
            check, self.when_late = self.when_late, None
            await check(self.waiter)
        left = self.silence_s()
        until = time.monotonic() + left
        while self.when_quiet and left > QUIET_S:
            if await self.waiter.ready(self.sock, write, QUIET_S):
                return
            await self.when_quiet(self.waiter)
            left = max(0.0, until - time.monotonic())
        if not await self.waiter.ready(self.sock, write, left if left < TIMER_S_MAX else None):
            raise TimeoutError("no answer in time")

    async def step(self, action: Callable[[], T], write: bool = False) -> T:
        while True:
            try:
                return action()
            except ssl.SSLWantReadError:
                wants_write = False
            except ssl.SSLWantWriteError:
                wants_write = True
            except BlockingIOError:
                wants_write = write
            await self.wait(wants_write)

    async def connect(self, address: Any) -> None:
        self.sock.setblocking(False)
        if isinstance(address, str):  # A Unix socket connects at once, or not at all.
            self.sock.connect(address)
            return
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        for name, value in KEEPALIVE.items():
            if hasattr(socket, name):
                self.sock.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        with contextlib.suppress(BlockingIOError):
            self.sock.connect(address)
        await self.wait(write=True)
        number = self.sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        if number:
            raise OSError(number, os.strerror(number))

    async def tunnel(self, proxy: Proxy, host: str, port: int) -> None:
        authority = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
        head = f"CONNECT {authority} HTTP/1.1\r\nHost: {authority}\r\n{proxy.header}\r\n"
        await self.send(head.encode())
        _, status, _ = await self.head()
        refusal = f"the proxy {proxy.name} refuses to connect to {authority} (status {status})"
        if status == 407:
            raise Invalid(f"{refusal}; check the user and password in its URL")
        if 300 <= status < 500 and status not in (408, 429):
            raise Invalid(f"{refusal}; to connect directly, add the host to NO_PROXY")
        if status >= 300 or self.unread:
            raise ConnectionError(f"no tunnel (status {status})")

    async def secure(self, tls: ssl.SSLContext, host: str) -> None:
        self.sock = secured = tls.wrap_socket(
            self.sock, server_hostname=host, do_handshake_on_connect=False
        )
        await self.step(secured.do_handshake)

    def usable(self) -> bool:
        """A server that has closed the connection, or is about to, has sent something."""
        if self.pid != os.getpid() or self.idle_since is None:
            return False
        if time.monotonic() - self.idle_since > IDLE_S:
            return False
        try:
            self.sock.recv(1)
        except OSError as error:
            return isinstance(error, (ssl.SSLWantReadError, BlockingIOError))
        return False

    async def fill(self) -> bool:
        data = await self.step(lambda: self.sock.recv(1 << 16))
        self.unread += data
        return bool(data)

    async def copy(self, size: int, body: io.BytesIO) -> None:
        """Appends so many bytes. The value of a BytesIO needs no further copy."""
        if not 0 <= size <= BODY_BYTES_MAX - body.tell():
            raise ValueError(f"a body of {body.tell() + size} bytes")
        written = body.write(memoryview(self.unread)[:size])
        del self.unread[:written]
        while written < size:
            if not (data := await self.step(lambda: self.sock.recv(1 << 16))):
                raise ConnectionError("the connection was closed in the middle of the answer")
            self.unread += data[size - written :]
            written += body.write(data[: size - written])

    async def take(self, size: int) -> bytes:
        if not 0 <= size <= len(self.unread):
            await self.copy(size, body := io.BytesIO())
            return body.getvalue()
        data = bytes(memoryview(self.unread)[:size])
        del self.unread[:size]
        return data

    async def line(self, end: bytes) -> str:
        while (at := self.unread.find(end)) < 0:
            if len(self.unread) > HEAD_BYTES_MAX:
                raise ValueError(f"headers of over {HEAD_BYTES_MAX} bytes")
            if not await self.fill():
                raise ConnectionError("the connection was closed")
        return (await self.take(at + len(end)))[:at].decode("latin-1")

    async def copy_chunk(self, body: io.BytesIO) -> bool:
        """False at the body's end."""
        size = int((await self.line(b"\r\n")).partition(";")[0], 16)
        await self.copy(size, body)
        while await self.line(b"\r\n"):  # Only the last chunk has trailers.
            if size:
                raise ValueError("a chunk that is too long")
        return size > 0

    async def chunk(self) -> bytes:
        """Empty at the body's end."""
        await self.copy_chunk(data := io.BytesIO())
        return data.getvalue()

    async def chunks(self) -> bytes:
        body = io.BytesIO()
        while await self.copy_chunk(body):
            pass
        return body.getvalue()

    async def head(self) -> tuple[str, int, dict[str, str]]:
        """The HTTP version, status and headers of the final answer."""
        for _ in range(INTERIM_ANSWERS_MAX + 1):
            first, *lines = (await self.line(b"\r\n\r\n")).split("\r\n")
            found = re.match(r"HTTP/(1\.[01]) ([1-5]\d\d)\b", first)
            if not found:
                raise ValueError(f"not an HTTP answer: {first[:80]!r}")
            version, status = found[1], int(found[2])
            if status >= 200:
                fields = (line.partition(":") for line in lines)
                return version, status, {name.lower(): value.strip() for name, _, value in fields}
        raise ValueError(f"over {INTERIM_ANSWERS_MAX} interim answers")

    async def answer(self, stream: bool) -> Answer:
        version, status, headers = await self.head()
        self.when_late = None
        has_items = headers.get("content-type", "").startswith((ITEMS_TYPE, "text/event-stream"))
        if stream and status == 200 and has_items:
            return Answer(status, headers, b"", source=self)
        self.due = 0.0
        if headers.get("transfer-encoding", "").lower() == "chunked":
            body = await self.chunks()
        elif "content-length" in headers:
            body = await self.take(int(headers["content-length"]))
        else:
            raise ValueError("the answer has no length, so it may be incomplete")
        stays_open = version == "1.1" and "close" not in headers.get("connection", "").lower()
        if stays_open and not self.unread:
            self.idle_since = time.monotonic()
        return Answer(status, headers, body)

    async def send(self, data: bytes) -> bool:
        """Returns whether the peer took all of it. A server that stops reading has answered."""
        rest = memoryview(data)
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            while rest:
                rest = rest[await self.step(lambda: self.sock.send(rest), write=True) :]
        return not rest

    async def upload(self, data: bytes) -> bool:
        """As `send`, for the input of a call, which the function reads at its own pace.

        The function may answer before it reads on, so its answer is received meanwhile.
        """
        rest, silent_at = memoryview(data), math.inf
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            while rest:
                try:
                    rest, silent_at = rest[self.sock.send(rest) :], math.inf
                    continue
                except WOULD_BLOCK:
                    silent_at = min(silent_at, time.monotonic() + self.silence_s())
                with contextlib.suppress(*WOULD_BLOCK):
                    while len(self.unread) < BODY_BYTES_MAX:
                        if not (answered := self.sock.recv(1 << 16)):
                            return False
                        self.unread += answered
                if re.match(rb"HTTP/1\.. [345]", self.unread):
                    return False
                is_writable = await self.waiter.ready(self.sock, True, SHORT_WAIT_S)
                if not is_writable and time.monotonic() > silent_at:
                    raise TimeoutError("no answer in time")
        return not rest

    async def exchange(self, head: bytes, body: bytes, waits: float, stream: bool) -> Answer:
        self.idle_since, self.limit = None, ANSWER_S
        if len(body) > PAYLOAD_BYTES_MAX and waits:
            self.due = time.monotonic() + waits
            whole = await self.send(head) and await self.upload(body)
        else:
            if len(body) < 1 << 16:  # One write is worth a copy.
                whole = await self.send(head + body)
            else:
                whole = await self.send(head) and await self.send(body)
            self.due = time.monotonic() + waits
        answer = await self.answer(stream)
        if not whole:
            self.idle_since = None
        return answer
