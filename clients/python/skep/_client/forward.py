"""Forwards a local port to a sandbox."""

from __future__ import annotations

import contextlib
import itertools
import math
import selectors
import socket
import ssl
import threading
import time
from typing import TYPE_CHECKING

from .._caller.errors import Error, Invalid, Unreachable
from .._caller.waiting import run
from .connection import Deadline
from .limits import GRACE_S, SHORT_WAIT_S
from .local_peer import is_own_user
from .session import common_headers
from .waiting import BLOCKING, Waiter

if TYPE_CHECKING:
    from .client import Client

FORWARDED_MAX = 256  # connections to a forwarded port; more wait
REFUSAL = (
    b"HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain\r\nConnection: close\r\n\r\n"
    b"A tunnel on loopback admits only the user who opened it. "
    b"Give other users a link from Sandbox.url().\n"
)
REFUSAL_S = 1.0


class Forwarder:
    """Joins each connection to a local port with a connection to skep-web, on a thread of its own.

    The gateway checks the link of each request, or the `label` of a tunnel in place of links.
    A tunnel's clients show no credential, so they must be processes of this user.
    """

    def __init__(self, client: Client, label: str = "") -> None:
        self.client = client
        self.label = label
        self.places = threading.Semaphore(FORWARDED_MAX)
        self.listener = socket.create_server(("127.0.0.1", 0), backlog=socket.SOMAXCONN)
        self.port: int = self.listener.getsockname()[1]
        threading.Thread(target=self.accept, name="skep-forward", daemon=True).start()

    def close(self) -> None:
        with self.listener, contextlib.suppress(OSError):
            # On Linux, closing alone does not end an accept.
            self.listener.shutdown(socket.SHUT_RDWR)

    @staticmethod
    async def connect(client: Client, waiter: Waiter, label: str = "") -> socket.socket:
        tunnel = f"Skep-Tunnel: {label}\r\n" if label else ""
        with contextlib.ExitStack() as undo:
            try:
                connection = await client._reach_patiently(waiter, Deadline(math.inf, GRACE_S))
                undo.enter_context(connection.sock)
                headers = common_headers(connection) + tunnel
                await connection.send(
                    f"GET {client._base}/forward HTTP/1.1\r\n{headers}"
                    "Connection: Upgrade\r\nUpgrade: websocket\r\n\r\n".encode()
                )
                head = await connection.line(b"\r\n\r\n")
            except (OSError, ValueError) as error:
                raise Unreachable(f"{client.url}: {error}") from None
            if not head.startswith("HTTP/1.1 101"):
                raise Invalid(
                    f"{client.url} forwards no port; a proxy in front of it must pass WebSockets"
                )
            undo.pop_all()
        return connection.sock

    def accept(self) -> None:
        while self.listener.fileno() >= 0:
            self.places.acquire()
            try:
                threading.Thread(
                    target=self.serve,
                    args=(self.listener.accept()[0],),
                    name="skep-forward",
                    daemon=True,
                ).start()
            except (OSError, RuntimeError):
                self.places.release()
                time.sleep(SHORT_WAIT_S)

    def serve(self, local: socket.socket) -> None:
        with local, contextlib.suppress(OSError, Error):
            if not self.label or is_own_user(local):
                self.relay(local)
            else:
                local.settimeout(REFUSAL_S)
                local.recv(1 << 16)  # A close with unread bytes would reset the connection.
                local.sendall(REFUSAL)
        self.places.release()

    def relay(self, local: socket.socket) -> None:
        with run(self.connect(self.client, BLOCKING, self.label)) as remote:
            local.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            local.setblocking(False)
            unsent = {local: b"", remote: b""}
            while self.step(unsent):
                pass

    @staticmethod
    def step(unsent: dict[socket.socket, bytes]) -> bool:
        """Moves bytes in both directions, or waits until it can. False: one side has closed."""
        waits = dict.fromkeys(unsent, 0)
        moved = False
        for source, sink in itertools.permutations(unsent):
            try:
                if not unsent[sink]:
                    unsent[sink] = source.recv(1 << 16)
                if not unsent[sink]:
                    return False
                sent = sink.send(unsent[sink])
                unsent[sink] = unsent[sink][sent:]
                moved = True
            except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError):
                if unsent[sink]:
                    waits[sink] |= selectors.EVENT_WRITE
                else:
                    waits[source] |= selectors.EVENT_READ
        if not moved:
            with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
                for sock in filter(waits.get, waits):
                    selector.register(sock, waits[sock])
                selector.select()
        return True
