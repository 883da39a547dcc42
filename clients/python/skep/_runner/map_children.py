"""Spawns a map's inputs and collects their outcomes, with one request on the channel for each."""

from __future__ import annotations

import collections
import time

from .._caller import errors
from .._caller.transport import Children, Outcome
from . import asks, base
from .transport import outcome_of

if base.TYPE_CHECKING:
    from typing import Any

    from .transport import ChannelTransport, Spawner

SPAWNS_MAX, WAITS_MAX = 64, 192  # open requests of one map
LOOK_S = 0.005  # the wait for outcomes while there is more to send

# In a function, skep.Progress has always been a tuple, which a handler's result encodes as a list.
Progress = collections.namedtuple("Progress", "spawned ended failed total")
Progress.__doc__ = "How far a map is. `ended` includes `failed`; `total` may be None."


class ChannelChildren(Children):
    """An input moves through `unsent`, `spawning`, `queued`, `waiting` and `ended`."""

    transport: ChannelTransport
    sends_batches = False

    def __init__(
        self, transport: ChannelTransport, spawner: Spawner, key: str | None, releases: bool
    ) -> None:
        super().__init__(transport, key)
        self.spawner = spawner
        self.releases = releases  # Otherwise outputs are kept for a retry of the parent.
        self.prefix = ""  # of the derived keys
        # These five are by index.
        self.derived_keys: dict[int, str] = {}
        self.spawning: dict[int, asks.Request] = {}
        self.queued: dict[int, str] = {}  # IDs
        self.waiting: dict[int, tuple[str, asks.Request]] = {}
        self.large: dict[int, str] = {}  # IDs of the large outputs that are unread

    def progress(self, ended: int, failed: int, total: int | None) -> Any:
        return Progress(self.spawned, ended, failed, total)

    def key_of(self, index: int) -> str | None:
        return self.derived_keys.get(index) or super().key_of(index)

    def key_for(self, index: int, data: bytes) -> str:
        """Without the map's key, each attempt of the parent derives the same key from the input."""
        if key := self.key_of(index):
            return key
        self.prefix = self.prefix or self.spawner.parent.key_of(self.spawner.name, data)
        self.derived_keys[index] = f"{self.prefix}.{index}.{asks.input_tag(self.prefix, data)}"
        return self.derived_keys[index]

    def can_send(self) -> bool:
        return bool(self.unsent) and len(self.spawning) < SPAWNS_MAX

    async def send(self) -> None:
        while self.can_send():
            index, data = next(iter(self.unsent.items()))
            key = self.key_for(index, data)
            if len(data) > base.FRAME_BYTES_MAX:
                await self.send_large(index, data, key)
                return  # Outputs are read between the uploads.
            self.spawning[index] = self.spawner.request(data, key)
            del self.unsent[index]

    async def send_large(self, index: int, data: bytes, key: str) -> None:
        try:
            answer = await self.spawner.spawn(data, key, is_derived=self.key is None)
        except errors.Error as error:
            error.index = index
            raise
        del self.unsent[index]
        self.note_spawned(index, answer)

    def note_spawned(self, index: int, answer: asks.Answer) -> None:
        assert answer.invocation is not None
        self.queued[index] = answer.invocation
        self.spawned += 1

    async def collect(self, seconds: float, in_order: bool) -> None:
        self.begin_waits()
        requests = [*self.spawning.values(), *(request for _, request in self.waiting.values())]
        if not requests:
            return
        seconds = LOOK_S if self.can_send() else max(seconds, LOOK_S)
        await asks.wait_any(self.transport.how, requests, time.monotonic() + seconds)
        self.take_spawns()
        self.take_outcomes()
        self.begin_waits()

    def begin_waits(self) -> None:
        while self.queued and len(self.waiting) < WAITS_MAX:
            index, invocation = next(iter(self.queued.items()))
            request = self.transport.result_request(invocation, waits=True, small=True)
            self.waiting[index] = invocation, request
            del self.queued[index]

    def take_spawns(self) -> None:
        """The error of a request, unlike the failure of an invocation, ends the whole map."""
        for index, request in list(self.spawning.items()):
            if request.error is not None:
                request.error.index, request.error.key = index, self.key_of(index)
                raise request.error
            if request.answer is not None:
                del self.spawning[index]
                self.note_spawned(index, request.answer)

    def take_outcomes(self) -> None:
        for index, (invocation, request) in list(self.waiting.items()):
            if request.answer is not None:
                self.note_ended(index, outcome_of(invocation, request.answer))
            elif isinstance(request.error, errors.Gone):
                self.note_ended(index, request.error)
            elif request.error is not None:
                request.error.index = index
                raise request.error

    def note_ended(self, index: int, ended: Outcome | errors.Error) -> None:
        del self.waiting[index]
        self.ended[index] = ended
        is_large = isinstance(ended, Outcome) and ended.error is None and ended.data is None
        if self.releases and is_large:
            self.large[index] = str(ended.invocation)
        for spawn in self.spawning.values():
            spawn.failing_since = None  # A full queue empties.

    async def note_read(self, index: int) -> None:
        if index in self.large:
            try:
                await self.transport.release(self.large[index])
            except errors.Gone:
                pass
            del self.large[index]
        self.derived_keys.pop(index, None)

    async def cancel(self, reason: str) -> int:
        children = list(self.queued.values())
        for invocation, request in self.waiting.values():
            request.drop()
            children.append(invocation)
        for request in self.spawning.values():
            if request.error is None:
                children.append(str((await asks.answer_of(self.transport.how, request)).invocation))
        self.spawning, self.queued, self.waiting = {}, {}, {}
        return sum([await self.transport.cancel(child, reason) for child in reversed(children)])

    def abandon(self) -> None:
        asks.abandoned.extend(request for _, request in self.waiting.values())
