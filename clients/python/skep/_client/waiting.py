"""The two ways to wait for a socket: blocking the thread, and on an event loop."""

from __future__ import annotations

import contextlib
import functools
import math
import os
import selectors
import socket
import threading
import time
from collections.abc import Callable, Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Optional

if TYPE_CHECKING:
    import asyncio  # Loading it takes longer than all the rest, so each use imports it.

    from .._caller.aio import Waits

    Alarm = tuple[Callable[[], None], Callable[[Optional[float]], Coroutine[Any, Any, None]]]


class Waiter:
    """Blocks the thread."""

    def loop(self) -> object:
        """The event loop that has to run for this waiter's requests to advance."""
        return None

    def alarm(self) -> Alarm:
        """A function that any thread may call, and a wait that this call ends."""
        event = threading.Event()

        async def wait(seconds: float | None) -> None:
            event.wait(seconds)

        return event.set, wait

    async def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    async def resolve(self, host: str, port: int, seconds: float) -> Sequence[tuple[Any, ...]]:
        return socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)

    async def ready(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        # Either kind needs no descriptor of its own; poll has no limit on the descriptor's number.
        with getattr(selectors, "PollSelector", selectors.SelectSelector)() as selector:
            selector.register(sock, selectors.EVENT_WRITE if write else selectors.EVENT_READ)
            until = time.monotonic() + (math.inf if seconds is None else seconds)
            # On Windows, Ctrl-C does not end a wait.
            while os.name == "nt" and until - time.monotonic() > 0.5:
                if selector.select(0.5):
                    return True
            return bool(
                selector.select(None if seconds is None else max(0.0, until - time.monotonic()))
            )


class LoopWaiter(Waiter):
    """Lets the event loop go on."""

    def loop(self) -> asyncio.AbstractEventLoop:
        import asyncio

        return asyncio.get_running_loop()

    def alarm(self) -> Alarm:
        import asyncio

        loop = self.loop()
        rung: asyncio.Future[None] = loop.create_future()

        def ring() -> None:
            with contextlib.suppress(RuntimeError):  # The loop is closed.
                loop.call_soon_threadsafe(rung.set_result, None)

        async def wait(seconds: float | None) -> None:
            await asyncio.wait([rung], timeout=seconds)

        return ring, wait

    async def sleep(self, seconds: float) -> None:
        import asyncio

        await asyncio.sleep(seconds)

    async def resolve(self, host: str, port: int, seconds: float) -> Sequence[tuple[Any, ...]]:
        import asyncio

        with contextlib.suppress(socket.gaierror):  # An IP address needs no thread.
            return socket.getaddrinfo(
                host, port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST
            )
        try:
            return await asyncio.wait_for(
                self.loop().getaddrinfo(host, port, type=socket.SOCK_STREAM), seconds
            )
        except asyncio.TimeoutError:
            raise TimeoutError(f"no address for {host} in time") from None

    async def ready(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        import asyncio

        loop = asyncio.get_running_loop()
        woken: asyncio.Future[None] = loop.create_future()
        descriptor = sock.fileno()

        def wake() -> None:
            if not woken.done():
                woken.set_result(None)

        try:
            (loop.add_writer if write else loop.add_reader)(descriptor, wake)
        except NotImplementedError:  # the default loop on Windows
            # A canceled caller closes `sock` while the other thread still watches.
            twin = socket.fromfd(descriptor, sock.family, sock.type)
            return await asyncio.wrap_future(
                asyncio.run_coroutine_threadsafe(
                    self.ready_once(twin, write, seconds), _selector_loop(os.getpid())
                )
            )
        try:
            await asyncio.wait([woken], timeout=seconds)
            return woken.done()
        finally:
            (loop.remove_writer if write else loop.remove_reader)(descriptor)

    async def ready_once(self, sock: socket.socket, write: bool, seconds: float | None) -> bool:
        with sock:
            return await self.ready(sock, write, seconds)


@functools.lru_cache(maxsize=1)
def _selector_loop(pid: int) -> asyncio.AbstractEventLoop:
    """Watches sockets in a thread, for event loops that cannot."""
    import asyncio

    loop = asyncio.SelectorEventLoop()
    threading.Thread(target=loop.run_forever, name="skep-selector", daemon=True).start()
    return loop


BLOCKING = Waiter()
LOOP = LoopWaiter()


def waiter_of(waits: Waits) -> Waiter:
    """The waiter for the requests of a dual method."""
    return BLOCKING if waits.blocks else LOOP
