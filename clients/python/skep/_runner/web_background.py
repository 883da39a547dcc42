"""Tells the agent of ASGI applications that go on after their responses.

The agent then keeps the instance: see agent/core/core_background.c. Whether an application goes on
is not known when it sends its last message, and afterward it may block the event loop. So each
response counts as such work until its application returns. To spare a frame for each request, an
announcement covers a little more than is needed, and is withdrawn with a delay.
"""

from __future__ import annotations

import asyncio
import time

from . import base, web_http

if base.TYPE_CHECKING:
    from .channel import Channel
    from .handler import Context

MARGIN_S = 1.0
WITHDRAW_S = 0.02
REPEAT_S = 1.0  # for an agent that has restarted


class Background:
    """Use it only on the event loop."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._deadlines: dict[Context, float] = {}
        self._announced = 0.0  # on time.monotonic()'s clock
        self._timer: asyncio.TimerHandle | None = None
        self._is_withdrawing = False  # The timer is due within WITHDRAW_S.

    def begin(self, context: Context) -> None:
        """Call it before the invocation's result is sent."""
        deadline = context.deadline or time.monotonic() + web_http.CONNECTION_SECONDS_MAX
        self._deadlines[context] = deadline
        if deadline > self._announced:
            self._announce(deadline + MARGIN_S)
        if self._timer is None:
            self._review_after(REPEAT_S)

    def end(self, context: Context) -> None:
        """The application has returned."""
        if self._deadlines.pop(context, None) is not None and not self._is_withdrawing:
            self._is_withdrawing = True
            self._review_after(WITHDRAW_S)

    def _announce(self, until: float) -> None:
        self._announced = until
        left_ms = max(0, round((until - time.monotonic()) * 1000))
        self._channel.send(base.BUSY, arg=left_ms)

    def _review_after(self, seconds: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(seconds, self._review)

    def _review(self) -> None:
        self._timer = None
        self._is_withdrawing = False
        now = time.monotonic()
        for context, deadline in list(self._deadlines.items()):
            if deadline <= now:
                del self._deadlines[context]
                base.log(
                    f"the work after the response to {context.invocation_id} has passed the "
                    "function's timeout, so the instance may stop before that work ends"
                )
        self._announce(max(self._deadlines.values(), default=0.0))
        if self._deadlines:
            self._review_after(REPEAT_S)
