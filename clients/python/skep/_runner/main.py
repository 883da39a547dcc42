"""Prepares the process, loads the handler and serves."""

from __future__ import annotations

import os
import signal
import sys
import threading

from . import lazy
from .base import EXIT_CHANNEL, EXIT_LOAD, EXIT_STOPPED, EXIT_USAGE, FEATURES, READY, RUNNER_FD, SITE_FOLDER, VERSION, concurrency_of, flush, leave, log, state
from .channel import Channel
from .handler import load
from .runner import Runner

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from importlib.machinery import ModuleSpec
    from typing import Any


def starter(start: Callable[..., Any], pid_of: Callable[[Any], Any] = lambda started: started) -> Callable[..., Any]:
    """Has a function that starts a process go through children.py."""

    def begin(*args: Any, **kwargs: Any) -> Any:
        return lazy.children.begin(start, pid_of, args, kwargs)

    begin.__name__, begin.__doc__ = start.__name__, start.__doc__
    return begin


def expect_children() -> None:
    """Before the function's code is loaded, subprocess above all."""
    import _posixsubprocess

    _posixsubprocess.fork_exec = starter(_posixsubprocess.fork_exec)
    os.forkpty = starter(os.forkpty, lambda started: started[0])
    os.system = starter(os.system, lambda _: 0)  # It waits itself.
    for name in ("fork", "posix_spawn", "posix_spawnp"):
        setattr(os, name, starter(getattr(os, name)))


def expect_threads() -> None:
    """Notes the invocation during which a thread starts. That tells a handler's threads from background threads."""
    plain = threading.Thread.start

    def start(thread: threading.Thread) -> None:
        thread._skep_during = tuple(getattr(state.runner, "running", ()))[:1]  # type: ignore[attr-defined]
        plain(thread)

    start.__doc__ = plain.__doc__
    threading.Thread.start = start  # type: ignore[assignment]


class LoggingFinder:
    @classmethod
    def find_spec(cls, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        if name != "logging":
            return None
        sys.meta_path.remove(cls)
        return lazy.imports.find_spec(name, lazy.imports.show_info)


def open_log() -> None:
    """Lines go to the log at once, whatever they hold."""
    for stream in (sys.stdout, sys.stderr):
        if stream is not None:
            stream.reconfigure(encoding="utf-8", errors="backslashreplace", line_buffering=True)  # type: ignore[attr-defined]
    import faulthandler

    try:
        faulthandler.enable()
    except (RuntimeError, ValueError, OSError):
        pass  # without a standard error there is nobody to tell


def main(argv: list[str]) -> int:
    open_log()
    if len(argv) != 3:
        log("usage: skep_runner.py DIR FILE.py:FUNCTION")
        return EXIT_USAGE
    try:
        channel = Channel(RUNNER_FD)
    except OSError as error:
        log(f"no runner channel, an agent starts this program: {error}")
        return EXIT_USAGE
    folder = os.path.abspath(argv[1])
    sys.path[:0] = [folder, *filter(None, os.environ.get("PYTHONPATH", "").split(":"))]
    sys.argv = [os.path.join(folder, argv[2].rpartition(":")[0])]
    pid = os.getpid()

    def interrupt(*_: object) -> None:
        channel.interrupt()

    # Process 1 of a pid namespace gets no signal that it has no handler for.
    signal.signal(signal.SIGTERM, interrupt)
    signal.signal(signal.SIGINT, interrupt)
    handlers: list[object] = [interrupt]
    state.channel, state.signal_handlers, state.pid = channel, handlers, pid
    expect_children()
    expect_threads()
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        lazy.snapshot.expect()
    elif "SKEP_VARIABLES" in os.environ:
        lazy.variables.load()
    sys.meta_path.insert(0, LoggingFinder)
    try:
        notice = lazy.layer.enter() if SITE_FOLDER in sys.path else ""
        loaded = set(sys.modules)
        handler = load(folder, argv[2])
    except BaseException as error:
        if os.getpid() != pid:
            lazy.children.leave_child(error)
        lazy.failure.print_error(error)
        log(lazy.failure.advised(f"load {argv[2]}: {type(error).__name__}: {error}"))
        leave(EXIT_LOAD)  # The agent quotes the last line, and freeing the error may print warnings.
    if os.getpid() != pid:
        lazy.children.leave_child(None)
    concurrency = concurrency_of(os.environ)
    kind: Any = getattr(handler, "runner_kind", lazy.async_runner.AsyncRunner) if handler.is_async else Runner
    runner = state.runner = kind(channel, handler, concurrency)
    handlers.append(runner.on_sigterm)
    if signal.getsignal(signal.SIGTERM) is interrupt:
        signal.signal(signal.SIGTERM, runner.on_sigterm)
    flush()
    others = {name for name in set(sys.modules) - loaded if isinstance(name, str) and not name.startswith("skep_runner.")}
    names = {name for name in others if name.partition(".")[0] not in sys.stdlib_module_names}
    if not notice and len(names) > 1 and "SKEP_NODE_PACKAGES" not in os.environ:
        notice = lazy.borrowed.notice(names)
    channel.send(READY, VERSION, concurrency, FEATURES, notice.encode("ascii", "replace"))
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        lazy.snapshot.park(runner)  # Nothing has run and no thread was made: the moment for it.
    try:
        runner.serve()
        if runner.stopped_by_agent:
            lazy.children.hear_sigterm()
    except SystemExit:  # of the function's own handler of SIGTERM
        return EXIT_STOPPED
    except BaseException as error:
        lazy.failure.print_error(error)
        return EXIT_CHANNEL
    return EXIT_STOPPED
