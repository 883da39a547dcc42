"""Processes that the function starts, and others that become children of process 1."""

from __future__ import annotations

import errno
import os
import signal
import sys
import threading
import time

from . import base, lazy

if base.TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, NoReturn

SIGTERM_WAIT_S = 1  # for the signal that follows a STOP
OWN_CHILDREN = 64  # from so many on those are looked for that have been waited for
ORPHANS_LOOK_S = 1


class Orphans:
    """Whatever loses its parent in the cell becomes a child of process 1, and counts as a process until that has
    waited for it. Whom the function has started itself is left to whoever waits for it there.
    """

    own: set[int] = set()  # process numbers
    starting: set[int] = set()  # threads that are about to learn one
    seen: set[int] = set()  # at the last look while an invocation ran
    looked = 0.0

    @classmethod
    def note(cls, start: Callable[..., Any], pid_of: Callable[[Any], int], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        thread = threading.get_ident()
        cls.starting.add(thread)
        try:
            try:
                started = start(*args, **kwargs)
            except OSError as error:
                cls.starting.discard(thread)
                if error.errno != errno.EAGAIN or not cls.reap(True):
                    raise
                cls.starting.add(thread)
                started = start(*args, **kwargs)  # There is room now.
            cls._own(pid_of(started))
        finally:
            cls.starting.discard(thread)
        return started

    @classmethod
    def _own(cls, pid: int) -> None:
        if len(cls.own) >= OWN_CHILDREN:
            cls.own = {old for old in cls.own if cls._ended(old) is not None}
        if pid > 0:
            cls.own.add(pid)

    @staticmethod
    def _ended(pid: int) -> bool | None:
        """Whether a child has ended and is not waited for yet; None: there is no such child."""
        try:
            return os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        except ChildProcessError:
            return None

    @classmethod
    def _zombies(cls) -> set[int]:
        """Those that have ended and are not the function's."""
        try:
            if os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
                return set()
        except ChildProcessError:
            return set()
        there = {int(name) for name in os.listdir("/proc") if name.isdigit()}
        return {pid for pid in there - cls.own if cls._ended(pid)}

    @classmethod
    def reap(cls, idle: bool) -> int:
        """Returns how many are gone. While an invocation runs a library may wait for a process that it has started
        past Python: then only those go that were there a while ago.
        """
        if os.getpid() != 1 or cls.starting:
            return 0
        if not idle:
            now = time.monotonic()
            if now - cls.looked < ORPHANS_LOOK_S:
                return 0
            cls.looked = now
        zombies = cls._zombies()
        gone = zombies if idle else zombies & cls.seen
        cls.seen = zombies - gone
        for pid in gone:
            try:
                os.waitpid(pid, os.WNOHANG)
            except ChildProcessError:
                pass  # Another thread was quicker.
        return len(gone)


def begin(start: Callable[..., Any], pid_of: Callable[[Any], int], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
    """Starts a process by a function of the standard library."""
    return Orphans.note(start, pid_of, args, kwargs)


def end_by_default(number: int) -> None:
    """Lets the signal do what it does to any program."""
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)


def part_at_fork() -> None:
    """Has processes that the function forks begin without the channel, and with usual signals in place of handlers."""
    masks = {}  # of the threads that fork: no signal is to meet a child before it is ready

    def before() -> None:
        masks[threading.get_ident()] = signal.pthread_sigmask(
            signal.SIG_BLOCK, (signal.SIGTERM, signal.SIGINT)
        )

    def after() -> None:
        signal.pthread_sigmask(signal.SIG_SETMASK, masks.pop(threading.get_ident()))

    def in_child() -> None:
        for number in (signal.SIGTERM, signal.SIGINT):
            if signal.getsignal(number) in base.state.signal_handlers:
                signal.signal(number, signal.default_int_handler if number == signal.SIGINT else signal.SIG_DFL)
        base.state.channel.sock.close()
        after()

    os.register_at_fork(before=before, after_in_parent=after, after_in_child=in_child)


def leave_child(error: BaseException | None) -> NoReturn:
    """Ends a process that the function has forked and that came back from the handler: the answer is its parent's."""
    code: Any = 0
    if isinstance(error, SystemExit):
        code = error.code
        if code is not None and not isinstance(code, int):
            sys.stderr.write(f"{code}\n")
            code = 1
    elif error is not None:
        lazy.failure.print_error(error)
        code = 1
    base.leave((code or 0) & 0xFF)


def hear_sigterm() -> None:
    """The agent says STOP, then sends the signal: a function's own handler is called before the end."""
    handler = signal.getsignal(signal.SIGTERM)
    if callable(handler) and handler not in base.state.signal_handlers:
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM,))
        if signal.sigtimedwait((signal.SIGTERM,), SIGTERM_WAIT_S) is not None:
            handler(signal.SIGTERM, None)


part_at_fork()
