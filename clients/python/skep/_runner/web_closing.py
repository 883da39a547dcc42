"""Sends a WSGI response whose close() takes long, as with Flask's call_on_close.

The invocation lasts until close() returns, since that call needs the request's thread. Usually
close() returns at once, and the response then costs only one frame, as the invocation's result.
"""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterator

PATIENCE_S = 0.01

_lock = threading.Lock()  # also held while a response is sent
_senders: set[Callable[[], None]] = set()
_has_senders = threading.Event()
_thread: threading.Thread | None = None


def _watch() -> None:
    while True:
        _has_senders.wait()
        with _lock:
            _has_senders.clear()
            waiting = list(_senders)
        time.sleep(PATIENCE_S)
        with _lock:
            for send in _senders.intersection(waiting):
                _senders.remove(send)
                with contextlib.suppress(Exception):  # The request's thread finds the same error.
                    send()


def _start_thread() -> None:
    global _thread
    thread = threading.Thread(target=_watch, name="responses", daemon=True)
    with contextlib.suppress(RuntimeError):  # At the limit of threads, the response waits.
        thread.start()
        _thread = thread


@contextlib.contextmanager
def if_slow(send: Callable[[], None]) -> Iterator[None]:
    """Another thread calls `send` once if the block takes long. `send` must not wait."""
    with _lock:
        if _thread is None:
            _start_thread()
        _senders.add(send)
        _has_senders.set()
    try:
        yield
    finally:
        with _lock:
            _senders.discard(send)
