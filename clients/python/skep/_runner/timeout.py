"""asyncio.timeout for Python 3.10, as far as the runner uses it."""

from __future__ import annotations

import asyncio

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


class Timeout:
    def __init__(self, seconds: float | None) -> None:
        self.seconds, self.fired = seconds, False
        self.timer: asyncio.TimerHandle | None = None

    def expired(self) -> bool:
        return self.fired

    def reschedule(self, _: None) -> None:
        """Only turns the timeout off."""
        if self.timer is not None:
            self.timer.cancel()

    def fire(self, task: asyncio.Task[Any]) -> None:
        self.fired = True
        task.cancel()

    async def __aenter__(self) -> Timeout:
        if self.seconds is not None:
            self.timer = asyncio.get_running_loop().call_later(self.seconds, self.fire, asyncio.current_task())
        return self

    async def __aexit__(self, kind: type | None, *_: object) -> None:
        if self.timer is not None:
            self.timer.cancel()
        if self.fired and kind is asyncio.CancelledError:
            raise TimeoutError
