"""The output and the large input of a nested call, item by item (common/runner/item_kind.h)."""

from __future__ import annotations

import io
import math
import time

from .._caller import errors
from .._caller.transport import Items
from . import asks, base

if base.TYPE_CHECKING:
    from collections.abc import Callable

OVERHEAD_BYTES, WINDOW_BYTES = 128, 64 << 10


def _head(kind: int, offset: int) -> bytes:
    return asks.ASK_HEAD.pack(0, 0, kind, 0, 0, offset, 0, 0, 0, 0, 0)


def send_input(request: asks.Request) -> None:
    """Sends as much as the credit allows."""
    while (
        request.unsent is not None
        and request.offset < request.credit
        and request.number in asks.sent
    ):
        piece = request.unsent[: base.PACKET_DATA_MAX - asks.ASK_HEAD.size]
        kind = base.KIND_BYTES if piece else base.KIND_END
        request.tell(asks.INPUT, _head(kind, request.offset) + piece)
        request.unsent = request.unsent[len(piece) :] if piece else None
        request.offset += len(piece) + OVERHEAD_BYTES


async def joined(how: asks.How, request: asks.Request, until: float) -> tuple[bytes, str | None]:
    """The output and the ID of a plain call whose large output has begun to arrive."""
    items, whole = ChannelItems(how, lambda: request, until - time.monotonic()), io.BytesIO()
    while not items.has_ended:
        whole.write((await items.answer()).data)
    return whole.getvalue(), items.invocation


class ChannelItems(Items):
    """begin: sends the call. seconds: for how long its items may arrive."""

    def __init__(self, how: asks.How, begin: Callable[[], asks.Request], seconds: float) -> None:
        self.how = how
        self.begin = begin
        self.seconds = seconds
        self.request: asks.Request | None = None
        self.until = math.inf
        self.has_ended = False
        self.offset = self.credited = 0

    def close(self) -> None:
        if self.request is not None:
            self.request.drop()

    def abandon(self) -> None:
        if self.request is not None and not self.has_ended:
            asks.abandoned.append(self.request)
            if not base.state.channel.lock.locked():
                asks.drop_abandoned()

    async def read(self) -> tuple[int, bytes] | None:
        if self.has_ended:
            return None
        pieces = []
        while (answer := await self.answer()).flags & asks.MORE:
            pieces.append(answer.data)
        data = b"".join((*pieces, answer.data))
        if self.has_ended and not data:  # The last answer has an output only if nothing streamed.
            return None
        return answer.state, data

    async def answer(self) -> asks.Answer:
        """The next piece of an item, or the call's last answer."""
        if self.request is None:
            self.request, self.until = self.begin(), time.monotonic() + self.seconds
        request = self.request
        await asks.wait_any(self.how, [request], self.until)
        if request.items:
            answer = asks.Answer(request.items.popleft())
            self.give_credit(request, len(answer.data))
        elif request.answer is not None:
            answer, self.has_ended = request.answer, True
        else:
            raise request.error or errors.Timeout("the stream has not ended within its timeout")
        self.invocation = answer.invocation
        return answer

    def give_credit(self, request: asks.Request, size: int) -> None:
        self.offset += size + OVERHEAD_BYTES
        if self.offset >= self.credited + WINDOW_BYTES // 4 and request.number in asks.sent:
            self.credited = self.offset
            request.tell(asks.CREDIT, _head(0, self.offset + WINDOW_BYTES))
