"""Gives each Python process of a restored instance its own random numbers, its instance's name, and its secrets.

Beside the runner, a process has a thread for that until the restore, since its main thread may wait in native code, or have its own use for
signals. agent/runners/http/processes.h describes the files by which the runner directs these threads.

Any program in Python 3.8 or later imports this module, and with it snapshot_reseed.py, variables.py and imports.py, but no other of the runner.
"""

from __future__ import annotations

import os
import signal
import sys
from _thread import (
    allocate_lock,
    get_ident,
    get_native_id,
    start_new_thread,
)  # gevent replaces them later.

from . import snapshot_reseed as generators

VARIABLE = "SKEP_PROCESSES"
FOLDER_DEFAULT = "/tmp/.skep-processes"
RUNNERS = os.path.normpath(__file__ + "/../../../..")
SITE_FOLDER = f"{RUNNERS}/snapshot"
ENTROPY_BYTES = 48  # as in base.py

folder = ""  # empty unless the restore is still to come


def begin() -> None:
    """Called at the start of a Python program. A shell from the snapshot may also start one after the restore."""
    given = os.environ.get(VARIABLE)
    if given and os.path.exists(f"{given}/restored"):
        with open(f"{given}/restored", "rb") as file:
            adopt(file.read())
    elif given:
        expect(is_runner=False)
        join()


def expect(*, is_runner: bool) -> None:
    """Called before the function's code is loaded."""
    global folder
    folder = os.environ.setdefault(VARIABLE, FOLDER_DEFAULT)
    os.register_at_fork(after_in_child=join)
    generators.watch()
    if "SKEP_VARIABLES" in os.environ:
        from . import variables

        variables.watch(f"{folder}/uses", is_runner=is_runner)


def join() -> None:
    """Starts this process's thread. If that fails, the runner takes the process for one that it cannot reseed."""
    if not folder:
        return
    started = allocate_lock()
    ids: list[int] = []

    def run() -> None:
        ids.extend((get_ident(), get_native_id()))
        started.release()
        follow(f"{folder}/{os.getpid()}-{ids[1]}")

    started.acquire()
    mask = signal.pthread_sigmask(
        signal.SIG_BLOCK, signal.valid_signals()
    )  # The thread inherits this, and so takes no signal of the program.
    try:
        if not os.path.isdir(folder):
            os.makedirs(folder, exist_ok=True)
            os.chmod(folder, 0o777)  # Under gVisor, the processes may be of several users.
        start_new_thread(run, ())
        started.acquire()
        open(f"{folder}/{os.getpid()}-{ids[1]}", "wb").close()
        if is_near(folder):
            signal.pthread_kill(ids[0], signal.SIGURG)
    except (OSError, RuntimeError):
        pass
    finally:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def is_near(home: str) -> bool:
    """Whether the snapshot is about to be taken, or was taken. A runner without other processes does not announce it."""
    return os.path.exists(f"{home}/prepare") or os.path.exists(f"{home}/restored")


def follow(entry: str) -> None:
    home = os.path.dirname(entry)
    try:
        while not entry.endswith(".ready") or not os.path.exists(f"{home}/restored"):
            signal.sigwaitinfo((signal.SIGURG,))
            if not entry.endswith(".ready") and is_near(home):
                generators.prepare(is_runner=False)
                os.rename(entry, entry := f"{entry}.ready")
        with open(f"{home}/restored", "rb") as file:
            resume(file.read())
    except BaseException as error:
        with open(f"{home}/failed", "w", encoding="utf-8", errors="replace") as report:
            report.write(f"process {os.getpid()}: {type(error).__name__}: {error}")
    try:
        os.unlink(entry)
    except FileNotFoundError:
        pass  # The runner has given up on this process.


def resume(data: bytes) -> None:
    """data: that of the frame RESTORED."""
    adopt(data)
    generators.reseed(data[:ENTROPY_BYTES])
    generators.restored()


def adopt(data: bytes) -> None:
    """Makes the environment that of a cold instance. Behind its entropy, the data has the instance's id, its GPUs, and its node."""
    global folder
    folder = ""
    if "SKEP_VARIABLES" in os.environ:
        from . import variables

        variables.load()
    who, _, node = data[ENTROPY_BYTES:].decode("ascii").partition("\0")
    instance, _, gpus = who.partition(" ")
    if instance:
        os.environ["SKEP_INSTANCE"] = instance
    if node:
        os.environ["SKEP_NODE"] = node
    if gpus:
        if os.environ.get("NVIDIA_VISIBLE_DEVICES") == os.environ.get("SKEP_GPUS"):
            os.environ["NVIDIA_VISIBLE_DEVICES"] = gpus
        os.environ["SKEP_GPUS"] = gpus
    os.environ.pop(VARIABLE, None)
    if others := [
        path for path in os.environ.pop("PYTHONPATH", SITE_FOLDER).split(":") if path != SITE_FOLDER
    ]:
        os.environ["PYTHONPATH"] = ":".join(others)
    if SITE_FOLDER in sys.path:
        sys.path.remove(SITE_FOLDER)
