"""systemctl for `skep host` with SKEP_HOST_ROOT: runs the daemons of one host as plain processes.

    fake_systemctl.py VERB --quiet UNIT

As with Type=notify, `start` returns when the daemon has sent READY=1, and fails if it exits first. ROOT/UNIT.pid, UNIT.log and
UNIT.enabled hold the state. Units other than the three daemons are accepted and ignored.
Run it with Debian's Python, since portable builds of Python lack os.pidfd_open.
"""

import contextlib
import os
import select
import signal
import socket
import sys
from pathlib import Path

ROOT = Path(os.environ["SKEP_HOST_ROOT"])
DAEMONS = ("skep-scheduler", "skep-agent", "skep-web")


def running(unit):
    """A pidfd, or None."""
    with contextlib.suppress(OSError):
        process = os.pidfd_open(int((ROOT / f"{unit}.pid").read_text()))
        return None if select.select([process], [], [], 0)[0] else process
    return None


def start(unit):
    if running(unit) is not None:
        return True
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as ready:
        ready.bind("")
        program = f"{os.environ['SKEP_BIN']}/{unit}"
        files = [(os.POSIX_SPAWN_OPEN, 2, ROOT / f"{unit}.log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o600), (os.POSIX_SPAWN_DUP2, 2, 1)]
        environ = {**os.environ, "NOTIFY_SOCKET": "@" + ready.getsockname()[1:].decode()}
        pid = os.posix_spawn(program, [program, "--config", f"{ROOT}/etc/skep/{unit[5:]}.yaml"], environ, file_actions=files, setsid=True)
        (ROOT / f"{unit}.pid").write_text(str(pid))
        if ready in select.select([ready, os.pidfd_open(pid)], [], [])[0]:
            return ready.recv(100) == b"READY=1"
    (ROOT / f"{unit}.pid").unlink()
    return False


def stop(unit):
    process = running(unit)
    if process is not None:
        signal.pidfd_send_signal(process, signal.SIGTERM)
        select.select([process], [], [])
    (ROOT / f"{unit}.pid").unlink(missing_ok=True)
    return True


VERBS = {
    "start": start,
    "stop": stop,
    "is-active": lambda unit: running(unit) is not None,
    "enable": lambda unit: (ROOT / f"{unit}.enabled").touch() is None,
    "disable": lambda unit: (ROOT / f"{unit}.enabled").unlink(missing_ok=True) is None,
}

if __name__ == "__main__":
    sys.exit(0 if sys.argv[-1] not in DAEMONS or VERBS[sys.argv[1]](sys.argv[-1]) else 1)
