"""An instance that runs its handler for one caller."""

from __future__ import annotations

from typing import Any

from .._caller.aliases import Duration, Trace
from .._caller.waiting import run
from .connection import Answer
from .hold import Hold
from .request import Request
from .transport import HttpsTransport
from .waiting import BLOCKING, LOOP, Waiter


class Held(Hold):
    """The instance of `Function.hold`, whose handler keeps its state between your calls.

    Example:
        with skep.function("notebook").hold() as kernel:
            kernel.call("x = 6")
            print(kernel.call("x * 7"))
    """

    _HANDLER = True

    def call(
        self,
        payload: object = None,
        *,
        timeout: Duration | None = None,
        again: bool = False,
        trace: Trace | None = None,
    ) -> Any:
        """As `Function.call`. Raises Gone once the instance has ended, and its state with it."""
        transport = _HeldTransport(self, BLOCKING)
        return run(self._function._call(transport, payload, timeout, again, trace, None))

    async def acall(
        self,
        payload: object = None,
        *,
        timeout: Duration | None = None,
        again: bool = False,
        trace: Trace | None = None,
    ) -> Any:
        """`call` for asyncio."""
        transport = _HeldTransport(self, LOOP)
        return await self._function._call(transport, payload, timeout, again, trace, None)


class _HeldTransport(HttpsTransport):
    """Sends a call to the held instance."""

    def __init__(self, held: Held, waiter: Waiter) -> None:
        super().__init__(held._client, waiter)
        self.held = held

    async def send(self, request: Request) -> Answer:
        return await self.held._send(self.waiter, request)
