"""Spawns a map's inputs and collects their outcomes, in batches over the HTTPS API."""

from __future__ import annotations

import base64
import contextlib
import itertools
import json
import math
import time
from typing import TYPE_CHECKING, Any

from .._caller.errors import Busy, Error, Gone, Invalid, Unknown, Unreachable
from .._caller.function import Function
from .._caller.options import SpawnOptions, key_or_random
from .._caller.payloads import BINARY
from .._caller.progress import Progress
from .._caller.transport import Children
from .connection import Answer
from .limits import BATCH_ITEMS_MAX, INLINE_BYTES_MAX, PAYLOAD_BYTES_MAX, TURN_S
from .request import Request, in_doubt, is_transient, outcome_of, refusal_of, trace_headers

if TYPE_CHECKING:
    from .transport import HttpsTransport

WAIT_S = 3.0  # A map learns at the end of a wait that it is blocked.
RETRY_S = 0.2
# Long enough for released outputs to be evicted, and for agents to send theirs again.
BLOCKED_S = 12.0


def _reason_to_keep(key: str | None, release: bool | None) -> str:
    if release is None and key is not None:
        return "a map with a key keeps its outputs unless you pass release=True"
    if release is not None and not release:
        return "this map keeps its outputs because of release=False"
    return ""


class HttpsChildren(Children):
    """An input moves from `unsent` to `pending` to `ended`, each time only after an answer."""

    transport: HttpsTransport
    sends_batches = True

    def __init__(
        self,
        transport: HttpsTransport,
        function: Function,
        key: str | None,
        release: bool | None,
        options: SpawnOptions,
    ) -> None:
        super().__init__(transport, key_or_random(key))
        self.client = transport.client
        self.function = function
        self.options = options
        self.trace = trace_headers(options.trace)
        self.doubtful: set[int] = set()  # unsent inputs that an earlier try may have spawned
        self.pending: dict[str, int] = {}  # indexes by ID
        self.large: dict[int, str] = {}  # IDs of the large outputs that are unread, by index
        self.read: list[str] = []  # IDs of the large outputs that are to be released
        self.keeps = _reason_to_keep(key, release)  # why outputs are not released, if they are not
        self.body_bytes_max = math.inf  # of a batch, once a proxy has refused a batch as too large
        self.send_at = 0.0
        self.stuck_since: float | None = None  # The cluster refuses the spawns.
        self.blocked_since: float | None = None  # The cluster cannot store the outputs.

    def progress(self, ended: int, failed: int, total: int | None) -> Progress:
        return Progress(self.spawned, ended, failed, total)

    def check_inputs(self, inputs: object) -> None:
        if isinstance(inputs, (str, *BINARY)):
            raise Invalid("inputs: map takes an iterable of payloads, not a single payload")

    # Spawns

    async def send(self) -> None:
        if not self.unsent or time.monotonic() < self.send_at:
            return
        indexes, body = self.next_batch()
        if not indexes:
            await self.send_large(next(iter(self.unsent)))
            return
        path = self.function._path + "/spawns"
        request = Request("POST", path, "spawn", body=body, needs=("items",), trace=self.trace)
        try:
            answer = await self.transport.send(request)
        except Invalid as refused:
            if refused._status != 413:
                raise
            if len(indexes) > 1:
                self.body_bytes_max = len(body) // 2
            else:
                del self.unsent[indexes[0]]
                self.ended[indexes[0]] = refused
            return
        self.take_answer(indexes, answer)

    def next_batch(self) -> tuple[list[int], bytes]:
        """The indexes of the unsent inputs that fit into a body, and that body.

        There are none if the first input is large.
        """
        items: dict[int, str] = {}
        size = 0
        for index, payload in self.unsent.items():
            if len(payload) > PAYLOAD_BYTES_MAX:
                break
            fields = {
                "payload_base64": base64.b64encode(payload).decode(),
                "key": self.key_of(index),
            }
            item = json.dumps({**self.options.fields, **fields})
            size += len(item) + 1
            if items and size > self.body_bytes_max:
                break
            items[index] = item
        return list(items), f'{{"items":[{",".join(items.values())}]}}'.encode()

    async def send_large(self, index: int) -> None:
        payload, key = self.unsent[index], self.key_of(index)
        try:
            spawned = await self.transport.spawn(self.function, payload, key, self.options)
            self.has_resent |= spawned._was_resent
            self.pending[spawned.id] = index
            self.spawned += 1
        except (Busy, Invalid) as error:
            if isinstance(error, Busy) and self.pending:  # This map's own work frees its space.
                self.send_at = time.monotonic() + WAIT_S
                return
            self.ended[index] = error
        del self.unsent[index]

    def take_answer(self, indexes: list[int], answer: Answer) -> None:
        items: list[dict[str, Any]] = answer.json["items"]
        if len(items) != len(indexes):
            raise Unknown(f"{len(indexes)} spawns got {len(items)} answers")
        self.has_resent |= answer.doubted or any(item["code"] == "UNKNOWN" for item in items)
        now = time.monotonic()
        # A queue that is full of this map's own work empties.
        is_moving = bool(self.pending) or any(item["code"] == "OK" for item in items)
        if self.stuck_since is None or is_moving:
            self.stuck_since = now
        is_patient = now - self.stuck_since <= self.client._patience
        for index, item in zip(indexes, items):
            if item["code"] == "OK":
                self.pending[item["invocation"]] = index
                self.spawned += 1
            else:
                error = refusal_of(item)
                if isinstance(error, Unknown) or answer.doubted:
                    self.doubtful.add(index)
                if is_transient(error) and is_patient:
                    self.send_at = now + (error.retry_after or RETRY_S)
                    continue
                self.ended[index] = in_doubt(error) if index in self.doubtful else error
            del self.unsent[index]
            self.doubtful.discard(index)
        if not self.unsent:
            self.stuck_since = None

    # Outcomes

    async def collect(self, seconds: float, in_order: bool) -> None:
        seconds = min(seconds, WAIT_S)
        if self.unsent:
            seconds = min(seconds, max(0.0, self.send_at - time.monotonic()))
        if not self.pending:
            if self.unsent:
                await self.transport.waiter.sleep(seconds)
            return
        if in_order:
            ids = sorted(self.pending, key=self.pending.__getitem__)[:BATCH_ITEMS_MAX]
        else:
            ids = list(itertools.islice(self.pending, BATCH_ITEMS_MAX))
            if len(self.pending) > len(ids):
                seconds = min(seconds, TURN_S)
        await self.ask_for(ids, seconds)

    async def ask_for(self, ids: list[str], seconds: float) -> None:
        request = Request(
            "POST", "/outcomes", "wait" if seconds else "poll", waits=seconds, ids=ids
        )
        fields = (await self.transport.send(request)).json
        for outcome in map(outcome_of, fields["items"]):
            index = self.pending.pop(outcome.invocation)
            self.ended[index] = outcome
            if not self.keeps and outcome.size > INLINE_BYTES_MAX:
                self.large[index] = outcome.invocation
        refusals = fields["errors"]
        for item in refusals:
            self.ended[self.pending.pop(item["invocation"])] = refusal_of(item, Gone)
        for asked in ids:
            if asked in self.pending:  # It moves to the back, so that the others get their turn.
                self.pending[asked] = self.pending.pop(asked)
        self.note_blocked(fields.get("blocked"), progressed=bool(fields["items"] or refusals))
        self.client._note_stall(self.function.name, fields)

    def note_blocked(self, why: str | None, progressed: bool) -> None:
        """why: the reason why outputs cannot be stored."""
        if why:  # Unread outputs may fill the space that the next output needs.
            self.read += self.large.values()
            self.large.clear()
        now = time.monotonic()
        if not why or progressed:
            self.blocked_since = None
        elif self.blocked_since is None:
            self.blocked_since = now
        elif now - self.blocked_since >= min(BLOCKED_S, self.client._patience):
            self.blocked_since = None
            raise Busy(f"{why}; {self.keeps}" if self.keeps else why)

    async def note_read(self, index: int) -> None:
        if index in self.large:
            self.read.append(self.large.pop(index))

    async def release(self) -> None:
        """Lets the cluster evict what was read. The map does not depend on these requests."""
        while self.read and not self.keeps:
            ids = self.read[:BATCH_ITEMS_MAX]
            body = json.dumps({"ids": ids}).encode()
            request = Request(
                "POST",
                "/releases",
                "cancel",
                {"lazy": "true"},
                body,
                needs=("errors",),
                repeatable=False,
            )
            try:
                for item in (await self.transport.send(request)).json["errors"]:
                    if item["code"] == "DENIED":
                        raise refusal_of(item)
            except (Unreachable, Unknown, Busy):
                return
            except Error as error:
                self.keeps = f"this map cannot release its outputs: {error}"
            del self.read[: len(ids)]

    async def cancel(self, reason: str) -> int:
        count = 0
        for invocation in list(self.pending):
            with contextlib.suppress(Gone):
                count += await self.transport.cancel(invocation, reason)
            del self.pending[invocation]
        return count
