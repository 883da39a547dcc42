"""Runs a web_server: its enter methods around the memory snapshot, and then its function.

The port may open during an enter method, so a file tells the instance's runner how far the start
is. agent/runners/http/start_file.h describes the file.
"""

from __future__ import annotations

import os
import signal
import sys
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from .handlers import Served

_VARIABLE = "SKEP_START_FILE"
_LOOK_S = 1.0  # in case the program takes the runner's signal for itself


def begin() -> None:
    """Keeps requests away until `serve`. Call it before the program is imported."""
    _write(b"")


def serve(served: Served) -> NoReturn:
    """Does what follows enter(snap=True). The runner then waits for the port."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    if not served.is_ready:
        _wait_for_restore(b"parked with a hook" if served.has_enter() else b"parked")
        served.after_restore()
    os.unlink(os.environ[_VARIABLE])
    served.function_of(served.members[0], served.own)()
    while True:
        signal.pause()


def _write(content: bytes) -> None:
    with open(os.environ[_VARIABLE], "wb") as file:
        file.write(content)


def _read() -> bytes:
    with open(os.environ[_VARIABLE], "rb") as file:
        return file.read()


def _wait_for_restore(content: bytes) -> None:
    """Asks for the snapshot. Returns in a restored instance, which the runner has reseeded."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGURG})
    _write(content)
    while _read():
        signal.sigtimedwait({signal.SIGURG}, _LOOK_S)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
