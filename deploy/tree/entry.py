"""Runs a program with a directory as its root. The caller is root, and no mount outlasts the program.

The root changes by pivot_root, because a process under chroot cannot create user namespaces, which the tests need. A container that allows
no mounts leaves only chroot: there the program has no /proc, and sees no directory of the host.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import os
import signal
import stat
import sys
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

CLONE_NEWNS, CLONE_NEWUSER = 0x20000, 0x10000000
MS_REMOUNT, MS_BIND, MS_REC, MS_SLAVE, MNT_DETACH = 0x20, 0x1000, 0x4000, 0x80000, 2
SYS_PIVOT_ROOT = {"x86_64": 155, "aarch64": 41}[os.uname().machine]
DEVICES = {"null": (1, 3), "zero": (1, 5), "full": (1, 7), "random": (1, 8), "urandom": (1, 9), "tty": (5, 0)}

libc = ctypes.CDLL(None, use_errno=True)


@dataclass(frozen=True)
class User:
    uid: int = 0
    gid: int = 0
    groups: tuple[int, ...] = ()
    umask: int = 0o022


def check(result: int, what: str) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), f"{what}: {os.strerror(ctypes.get_errno())}")


def mount(source: str | Path, target: str | Path, flags: int) -> None:
    check(libc.mount(os.fsencode(source), os.fsencode(target), None, ctypes.c_ulong(flags), None), f"mount {target}")


def start(action: Callable[[], object], quiet: bool = False) -> int:
    """Calls the action in a child process."""
    pid = os.fork()
    if pid == 0:
        status = 1
        try:
            action()
            status = 0
        except OSError as error:
            if not quiet:
                print(f"debian-tree: {error}", file=sys.stderr)
        finally:
            os._exit(status)
    return pid


def wait(pid: int) -> int:
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    return status if status >= 0 else 128 - status


def enter_user_namespace() -> None:
    """Gives the root of a container the right to mount. Each user stays who they are; only a process outside can write such a map."""
    reader, writer = os.pipe()

    def write_maps() -> None:
        os.close(writer)
        os.read(reader, 1)
        for name in "uid_map", "gid_map":
            ranges = (line.split() for line in Path("/proc/self", name).read_text().splitlines())
            Path(f"/proc/{os.getppid()}", name).write_text("".join(f"{first} {first} {count}\n" for first, _, count in ranges))

    helper = start(write_maps, quiet=True)
    result = libc.unshare(CLONE_NEWUSER | CLONE_NEWNS)
    os.close(writer)
    if wait(helper) != 0 or result != 0:
        raise OSError("cannot create a user namespace")


def enter_mount_namespace() -> None:
    if libc.unshare(CLONE_NEWNS) != 0:
        enter_user_namespace()
    mount("none", "/", MS_REC | MS_SLAVE)


@functools.cache
def can_mount() -> bool:
    return wait(start(enter_mount_namespace, quiet=True)) == 0


def pivot(root: Path, mounts: Sequence[Path]) -> None:
    enter_mount_namespace()
    mount(root, root, MS_BIND)
    with contextlib.suppress(OSError):
        mount("none", root, MS_BIND | MS_REMOUNT)  # in case /var has noexec
    for path in sorted({Path("/proc"), Path("/sys"), Path("/dev"), *mounts}):
        target = root / path.relative_to("/")
        target.mkdir(parents=True, exist_ok=True)
        mount(path, target, MS_BIND | MS_REC)
    os.chdir(root)
    check(libc.syscall(SYS_PIVOT_ROOT, b".", b"."), "pivot_root")
    check(libc.umount2(b".", MNT_DETACH), "unmount the host's root")


def chroot(root: Path) -> None:
    os.chroot(root)
    os.makedirs("/dev/shm", exist_ok=True)
    os.chmod("/dev/shm", 0o1777)
    for name, numbers in DEVICES.items():
        if not os.path.exists(f"/dev/{name}"):
            os.mknod(f"/dev/{name}", stat.S_IFCHR, os.makedev(*numbers))
        os.chmod(f"/dev/{name}", 0o666)


def run(root: Path, mounts: Sequence[Path], directory: Path, user: User, environment: Mapping[str, str], command: Sequence[str]) -> int:
    """Returns the exit status as a shell does. mounts: directories of the host, which keep their paths."""
    def become_command() -> None:
        if can_mount():
            pivot(root, mounts)
        else:
            chroot(root)
        os.chdir(directory)
        if user.uid != 0:
            os.setgroups(user.groups)
            os.setgid(user.gid)
            os.setuid(user.uid)
        os.umask(user.umask)
        for ignored in signal.SIGPIPE, signal.SIGXFSZ:  # by Python
            signal.signal(ignored, signal.SIG_DFL)
        os.execve("/usr/bin/env", ["env", "--", *command], environment)

    can_mount()  # Once, and not in each child.
    pid = start(become_command)
    # Ctrl-C reaches the command from the terminal.
    before = signal.signal(signal.SIGINT, lambda *_: None), signal.signal(signal.SIGTERM, lambda *_: os.kill(pid, signal.SIGTERM))
    status = wait(pid)
    signal.signal(signal.SIGINT, before[0])
    signal.signal(signal.SIGTERM, before[1])
    return status
