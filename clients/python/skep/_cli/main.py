"""The entry point: chooses the command, and turns errors into messages and exit codes."""

from __future__ import annotations

import errno
import os
import signal
import sys
import time

from .. import _client as skep
from . import console
from .arguments import Arguments

_APPLICATION_COMMANDS = ("run", "serve", "deploy")
_WATCH_S = 2.0
_INTERRUPTED = 130
_PIPE_CLOSED = 141


def _with_command_first(words: list[str]) -> list[str]:
    """Moves run, serve, deploy or as-modal before the options that precede it."""
    if not words or not words[0].startswith("-"):
        return words

    from . import parse

    places = parse.name_places(words)
    if not places or words[places[0]] not in (*_APPLICATION_COMMANDS, "as-modal"):
        return words
    at = places[0]
    return [words[at], *words[:at], *words[at + 1 :]]


def _application_at(words: list[str]) -> int | None:
    """The position of a Python file or module among the words of run, serve or deploy."""
    if not words or words[0] not in _APPLICATION_COMMANDS:
        return None
    has_manifest = any(os.path.exists(os.path.join(word, "skep.yaml")) for word in words[1:])
    for at in range(1, len(words)):
        word, previous = words[at], words[at - 1]
        if previous == "-m":
            return at
        is_python = word.partition("::")[0].endswith(".py") and not word.startswith("-")
        is_option_value = has_manifest and previous.startswith("-")
        if is_python and not os.path.isdir(word) and not is_option_value:
            return at
    return None


def _run_once(args: Arguments) -> int:
    from . import commands

    if args.command.confirm:
        args.confirm(args.command.confirm.replace("%s", args.name))
    return commands.AVAILABLE[args.command.name](args)


def _watch(args: Arguments) -> int:
    """Repeats the command until Ctrl-C. A passing failure, such as an election, does not end it."""
    clears = sys.stdout.isatty() and os.environ.get("TERM") != "dumb"
    is_first = True
    while True:
        if clears:
            console.Output(sys.stdout, "terminal").write(b"\033[H\033[J")
        elif not is_first:
            console.say("")
        try:
            _run_once(args)
        except skep.Error as error:
            code = console.exit_code(error)
            if code == console.USAGE or (is_first and code != console.FAILED):
                raise
            console.tell(str(error))
        is_first = False
        time.sleep(_WATCH_S)


def _run(words: list[str]) -> int:
    words = _with_command_first(words)
    # Each of the two ways needs few of the other's modules, and starts sooner without them.
    if (at := _application_at(words)) is not None:
        from . import apps

        return apps.run(words, at)

    from . import as_modal, parse

    if words[:1] == ["as-modal"]:
        own, program = as_modal.split(words)
        return as_modal.run(parse.parse(own), program)
    args = parse.parse(words)
    if args.has("watch"):
        return _watch(args)
    return _run_once(args)


def _exit_by(number: int, _: object) -> None:
    raise SystemExit(128 + number)


def _raise_on_signals() -> None:
    """An exception also ends the instance that a command holds."""
    for name in ("SIGTERM", "SIGHUP"):
        number = getattr(signal, name, None)
        if number is not None and signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, _exit_by)


def _is_closed_pipe(error: OSError) -> bool:
    if os.name == "nt" and error.errno == errno.EINVAL and not error.filename:
        return True
    return isinstance(error, BrokenPipeError)


def main(words: list[str]) -> int:
    _raise_on_signals()
    try:
        return _run(words)
    except KeyboardInterrupt:
        return _INTERRUPTED
    except UnicodeEncodeError:
        console.tell("an argument is not valid UTF-8")
        return console.USAGE
    except skep.Error as error:
        console.tell(str(error))
        return console.exit_code(error)
    except OSError as error:
        if _is_closed_pipe(error):
            os.dup2(os.open(os.devnull, os.O_WRONLY), 1)  # Python would flush it again at its exit.
            return _PIPE_CLOSED
        console.tell(f"{error.filename}: {error.strerror}" if error.filename else str(error))
        return console.FAILED
