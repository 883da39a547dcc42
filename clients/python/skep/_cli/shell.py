"""shell and exec: one command in a new or open sandbox. Without termios, as on Windows, the terminal works line by line."""

from __future__ import annotations

import contextlib
import os
import re
import select
import shutil
import signal
import sys
import threading
import time
from collections.abc import Iterator

from .. import _client as skep
from .._caller import waiting
from .._client.waiting import BLOCKING
from . import api, console, ids
from .arguments import Arguments

try:
    import termios
    import tty
    HAS_TERMIOS = True
except ImportError:
    HAS_TERMIOS = False

_SHELL = "command -v bash >/dev/null && exec bash --norc {}; exec sh"
_INPUT_BYTES = 512 << 10
_INTERRUPTS_S = 2.0  # A second interrupt within this time ends the instance.
_KEEP_ALIVE_S = 2.0
_READ_S = 1.0  # Windows runs a signal's handler only after a wait.


class _Keyboard:
    """Sends standard input to the command. The main thread raises `failure`, since the command would wait for the lost input."""

    def __init__(self, process: skep.Process, is_terminal: bool) -> None:
        self._process, self._is_terminal, self._lock = process, is_terminal, threading.Lock()
        self.interrupted = threading.Event()
        self.failure: skep.Error | None = None

    def _write(self, data: bytes, end: bool = False) -> None:
        with self._lock:
            self._process.write(data, end=end)

    def interrupt(self) -> None:
        self.interrupted.set()
        with contextlib.suppress(skep.Error, OSError):
            self._write(b"\x03") if self._is_terminal else self._process.signal(2)

    def forward(self, by_line: bool) -> None:
        """A thread that waits in sys.stdin would hold a lock that Python needs for its exit."""
        try:
            with contextlib.suppress(OSError), open(0, "rb", buffering=0, closefd=False) as source:
                while (data := source.read(_INPUT_BYTES)) != b"" or (by_line and self._was_interrupted()):
                    if data is None:  # Another program has made the descriptor non-blocking.
                        select.select([source], [], [])
                    else:
                        self._write(data.replace(b"\r\n", b"\n") if by_line else data)
            with contextlib.suppress(OSError):
                self._write(b"", end=True)
        except skep.Error as error:
            self.failure = error

    def _was_interrupted(self) -> bool:
        """On Windows, Ctrl-C also ends a read of the console as if the input had ended."""
        interrupted = self.interrupted.wait(_READ_S + 0.5)
        self.interrupted.clear()
        return interrupted


def _tell(process: skep.Process, fields: dict[str, object]) -> None:
    with contextlib.suppress(skep.Error, OSError):
        waiting.run(process._ask(BLOCKING, fields))


def _announce(text: str) -> None:
    """A terminal may be raw, and show a prompt."""
    exact = console.Output(sys.stderr, "terminal")
    exact.write(b"\r\n" if os.isatty(2) else b"")
    console.warn(f"skep: {text}")
    exact.write(b"\r" if os.isatty(2) else b"")


def _size() -> dict[str, object]:
    size = shutil.get_terminal_size()
    return {"rows": size.lines, "cols": size.columns}


def _keep_alive(process: skep.Process, writing: threading.Event) -> None:
    """While a full standard output blocks the main thread, the instance would count as idle."""
    while process.code is None:
        time.sleep(_KEEP_ALIVE_S)
        if writing.is_set():
            _tell(process, {})


@contextlib.contextmanager
def _raw_terminal(process: skep.Process) -> Iterator[None]:
    before = termios.tcgetattr(0)
    signal.signal(signal.SIGWINCH, lambda *_: threading.Thread(target=_tell, args=(process, _size()), daemon=True).start())
    tty.setraw(0, termios.TCSADRAIN)
    try:
        yield
    finally:
        termios.tcsetattr(0, termios.TCSADRAIN, before)


def _follow(process: skep.Process, keyboard: _Keyboard) -> int:
    """Interrupts go to the command from another thread, so that none breaks into a request of this one."""
    outputs = console.Output(sys.stdout, "terminal"), console.Output(sys.stderr, "terminal")
    writing, interrupted_at = threading.Event(), -_INTERRUPTS_S

    def interrupt(*_: object) -> None:
        nonlocal interrupted_at
        if time.monotonic() - interrupted_at < _INTERRUPTS_S:
            raise KeyboardInterrupt
        interrupted_at = time.monotonic()
        threading.Thread(target=keyboard.interrupt, daemon=True).start()

    if signal.getsignal(signal.SIGINT) != signal.SIG_IGN:
        signal.signal(signal.SIGINT, interrupt)
    threading.Thread(target=_keep_alive, args=(process, writing), daemon=True).start()
    while process.code is None:
        if keyboard.failure:
            raise keyboard.failure
        parts = process.read(_READ_S)
        writing.set()
        for output, part in zip(outputs, parts):
            output.write(part)
        writing.clear()
    return process.code


def _sandbox(args: Arguments) -> skep.Sandbox:
    if args.has("save-as") and not re.fullmatch(r"[a-z0-9][a-z0-9._-]{0,62}", args.text("save-as") or ""):
        raise skep.Invalid("--save-as: use up to 63 lowercase letters, digits and ._-, and start with a letter or digit")
    if not ids.is_meant_as_id(args.name):
        function = api.client().function(args.name)
        return function.sandbox(timeout=args.seconds("timeout") or "12h", saved=args.text("saved"), subdirectory=args.text("subdirectory"),
                                revision=args.text("revision"))
    if args.has("revision"):
        raise skep.Invalid("--revision needs a function's name, not an open sandbox")
    if any(map(args.has, ("saved", "subdirectory", "timeout"))):
        raise skep.Invalid("--saved, --subdirectory and --timeout need a function's name, not an open sandbox")
    if ids.is_whole(args.name):
        return api.client().attach(args.name)
    return api.client().attach(ids.find_invocation(args.name, args.namespace))


def _tell_release(box: skep.Sandbox) -> None:
    if box._canary is not None and box.revision is not None:
        other = "" if box.revision == box._canary else f"revision {box.revision[:12]}, not "
        console.warn(f"skep: {box._function.name} has a release in progress; running {other}its canary revision {box._canary[:12]}")


def _hang_up(process: skep.Process) -> None:
    """Ends the command of a sandbox that stays open. Nobody reads its further output."""
    if process.code is None:
        with contextlib.suppress(skep.Error, OSError):
            waiting.run(process._sandbox._ask(BLOCKING, [("op", "io"), ("key", process._key), ("signal", 1), ("signals", 0xFFFFFFFF), ("drop", True)]))


def _save(box: skep.Sandbox, name: str, cleanup: contextlib.ExitStack) -> None:
    """After a failure, the sandbox has the only copy of the files."""
    try:
        box.save(name)
    except skep.Error as error:
        if not isinstance(error, skep.Gone):
            cleanup.pop_all()
            console.warn(f"skep: the sandbox stays open until it is idle; try python -m skep exec {box.id} --save-as {name} true")
        raise


def _command(words: list[str], args: Arguments, variables: dict[str, str]) -> int:
    has_terminal = args.has("tty") or all(map(os.isatty, (0, 1, 2)))
    by_line = os.isatty(0) and not HAS_TERMIOS
    if has_terminal:
        variables = {**variables, "TERM": "dumb" if by_line else os.environ.get("TERM", "xterm")}
    if has_terminal and by_line:  # This console has shown the line already.
        words = ["sh", "-c", 'stty -echo 2>/dev/null; exec "$@"', "sh", *words]
    with contextlib.ExitStack() as cleanup:
        box = _sandbox(args)
        _tell_release(box)
        box.on_notice = lambda notice: _announce(box._notice_text(notice))
        process = skep.Process(box, words, variables if has_terminal else None, None, None)
        if box.existing:
            cleanup.callback(_hang_up, process)
        else:
            cleanup.enter_context(box)
        try:
            waiting.run(process._ask(BLOCKING, {"tty": has_terminal, "attached": True, **_size()}))
        except OSError as error:
            console.warn(f"skep: {error.strerror}")
            return 127 if isinstance(error, FileNotFoundError) else 126
        with _raw_terminal(process) if has_terminal and HAS_TERMIOS and os.isatty(0) else contextlib.nullcontext():
            keyboard = _Keyboard(process, has_terminal)
            threading.Thread(target=keyboard.forward, args=(by_line,), daemon=True).start()
            code = _follow(process, keyboard)
        if process.out_of_memory:
            console.warn(f"skep: the command ran out of memory ({process.out_of_memory}); raise resources.memory")
        if (save_as := args.text("save-as")) is not None and (code == 0 or "PS1" in variables):  # A shell exits with the code of its last command.
            _save(box, save_as, cleanup)
    return code


def run_exec(args: Arguments) -> int:
    return _command(args.words[1:], args, {})


def run_shell(args: Arguments) -> int:
    return _command(["sh", "-c", _SHELL.format("" if HAS_TERMIOS else "--noediting")], args, {"PS1": "$SKEP_FUNCTION:$PWD$ "})
