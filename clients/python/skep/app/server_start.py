"""Runs a web_server: its enter methods around the memory snapshot, and then its function.

The port may open during an enter method, so a file tells the instance's runner how far the start
is. agent/runners/http/start_file.h describes the file.
"""

from __future__ import annotations

import os
import random
import signal
import sys
from typing import TYPE_CHECKING, NoReturn

if TYPE_CHECKING:
    from .handlers import Served

_VARIABLE = "SKEP_START_FILE"
_PARKED = b"parked"
_LOOK_S = 1.0  # in case the program takes the runner's signal for itself


def begin() -> None:
    """Keeps requests away until `serve`. Call it before the program is imported."""
    _write(b"")


def serve(served: Served) -> NoReturn:
    """Does what follows enter(snap=True). The runner then waits for the port."""
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(0))
    if not served.is_ready:
        os.environ.update(_wait_for_restore())
        _reseed()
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


def _wait_for_restore() -> dict[str, str]:
    """Asks for the snapshot. Returns in a restored instance, with its variables."""
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGURG})
    _write(_PARKED)
    while (content := _read()) == _PARKED:
        signal.sigtimedwait({signal.SIGURG}, _LOOK_S)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    entries = [os.fsdecode(entry).partition("=") for entry in content.split(b"\0") if entry]
    return {name: value for name, _, value in entries}


def _reseed() -> None:
    """All instances of a snapshot would draw the same numbers."""
    random.seed()
    numpy_random = sys.modules.get("numpy.random")
    if numpy_random is not None:
        numpy_random.seed()
