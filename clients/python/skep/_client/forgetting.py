"""Deletes invocations whose outcomes have been read, in batches, so that no caller waits for it."""

from __future__ import annotations

import collections
import contextlib
import json
import threading
import time
from typing import TYPE_CHECKING

from .._caller.errors import Error
from .._caller.waiting import run
from .limits import BATCH_ITEMS_MAX, GRACE_S
from .request import Request
from .waiting import BLOCKING

if TYPE_CHECKING:
    from .session import Session

GATHER_S = 0.01


def forget_request(ids: list[str]) -> Request:
    """Nothing depends on its success, because the invocations also expire."""
    body = json.dumps({"ids": ids}).encode()
    until = time.monotonic() + GRACE_S
    return Request("POST", "/releases", "cancel", {"forget": "true"}, body, until=until)


class Forgetter:
    """For any number of threads. It has no lock, which a fork could copy while it is held."""

    def __init__(self) -> None:
        self._ids: collections.deque[str] = collections.deque()
        self._sends_at = 0.0

    def add(self, session: Session, invocation: str) -> None:
        self._ids.append(invocation)
        now = time.monotonic()
        if now < self._sends_at:
            return
        self._sends_at = now + GATHER_S
        timer = threading.Timer(GATHER_S, self._send, [session])
        timer.daemon = False  # The process ends only after the last batch.
        try:
            timer.start()
        except RuntimeError:  # The interpreter is exiting, or may start no more threads.
            self._send(session)

    def _send(self, session: Session) -> None:
        while ids := self._take_batch():
            with contextlib.suppress(Error):
                run(session._request(BLOCKING, forget_request(ids)))

    def _take_batch(self) -> list[str]:
        ids: list[str] = []
        with contextlib.suppress(IndexError):
            while len(ids) < BATCH_ITEMS_MAX:
                ids.append(self._ids.popleft())
        return ids
