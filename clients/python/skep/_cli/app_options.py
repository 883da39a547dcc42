"""The options of run, serve and deploy for a Python file.

These commands use argparse, because `run` shares its command line with the program's parameters.
"""

from __future__ import annotations

import argparse
import os
import sys
from typing import NoReturn

from .. import _client as skep
from ..app import cluster, deploy_tool, session
from .command_table import COMMANDS
from .syntax import Option

_SUMMARIES = {
    "run": "Deploy the file's functions to your current cluster under temporary names, run its "
    "local entry point or one function, and delete them.",
    "serve": "Deploy the file's functions under temporary names, and again after each edit, until "
    "Ctrl-C.",
    "deploy": "Deploy the file's functions, and delete those that the application no longer has.",
}
_DEPLOY_OPTIONS = next(command.options for command in COMMANDS if command.name == "deploy")
_OF_ALL_COMMANDS = ("remote", "rebuild", "locked", "build-env", "verbose")
# The full program has taken --context, and --in has another default here.
_NOT_PASSED = ("context", "in")
# The library acts on these options itself. All others go to the deploy as they are.
_INTERPRETED = ("build-env", "function", "lease", "check-index", "output")


def _add_deploy_option(parser: argparse.ArgumentParser, option: Option) -> None:
    spellings = [f"--{option.name}"]
    if option.letter:
        spellings.insert(0, f"-{option.letter}")
    text = option.help.replace("%", "%%")
    if not option.arg:
        parser.add_argument(*spellings, dest=option.name, action="store_true", help=text)
        return
    choices = ("table", "json") if option.name == "output" else None
    parser.add_argument(
        *spellings,
        dest=option.name,
        action="append",
        metavar=option.arg,
        choices=choices,
        help=text,
    )


def parser(command: str) -> argparse.ArgumentParser:
    usage = f"skep {command} [OPTION...] FILE.py[::NAME]"
    if command == "run":
        usage += " [--PARAMETER VALUE...]"
    made = argparse.ArgumentParser(
        prog=f"skep {command}", usage=usage, description=_SUMMARIES[command], allow_abbrev=False
    )
    add = made.add_argument
    add("-m", dest="is_module", action="store_true", help="Take a module's name for the file")
    add(
        "--in",
        "--namespace",
        dest="namespace",
        metavar="NAMESPACE",
        help="Namespace (default: $SKEP_NAMESPACE, your only namespace, or default)",
    )
    add("--name", help="The application's name, instead of that in App()")
    add(
        "--public",
        action="store_true",
        help="Let anybody use the URLs that do not state requires_proxy_auth=",
    )
    add(
        "--as-modal",
        action="store_true",
        help="Make `import modal` give Skep, here and in the instances",
    )
    add("--context", help=argparse.SUPPRESS)
    for option in _DEPLOY_OPTIONS:
        applies = command == "deploy" or option.name in _OF_ALL_COMMANDS
        if applies and option.name not in _NOT_PASSED:
            _add_deploy_option(made, option)
    if command == "run":
        add(
            "-d",
            "--detach",
            action="store_true",
            help="Keep the functions after this command ends, until their calls have finished",
        )
    if command == "serve":
        add("--reload-to", help=argparse.SUPPRESS)
    return made


def _passed_words(args: argparse.Namespace) -> list[str]:
    words = []
    for option in _DEPLOY_OPTIONS:
        given = getattr(args, option.name, None)
        if not given or option.name in _INTERPRETED:
            continue
        if option.arg:
            words += [f"--{option.name}={value}" for value in given]
        else:
            words.append(f"--{option.name}")
    return words


def _variable_words(args: argparse.Namespace) -> list[str]:
    """Moves the values of --build-env into the environment, so that no command line shows them."""
    words = []
    for variable in getattr(args, "build-env") or ():
        name, equals, value = variable.partition("=")
        if equals:
            os.environ[name] = value
        words.append(f"--build-env={name}")
    return words


def _last(args: argparse.Namespace, option: str) -> str | None:
    values: list[str] | None = getattr(args, option, None)
    return values[-1] if values else None


def _refuse_context() -> NoReturn:
    from . import usage

    if deploy_tool.program():
        raise skep.Invalid("put --context before the file")
    raise skep.Invalid(usage.needs_full_program("the option --context"))


def choices(args: argparse.Namespace) -> session.Choices:
    """Also makes --in the namespace of the library."""
    if args.context is not None:
        _refuse_context()
    if args.namespace:
        os.environ[cluster.NAMESPACE_VARIABLE] = args.namespace
    return session.Choices(
        name=args.name,
        detach=getattr(args, "detach", False),
        public=args.public,
        function=_last(args, "function"),
        lease=_last(args, "lease"),
        check_index=_last(args, "check-index"),
        json_to=sys.stdout if _last(args, "output") == "json" else None,
        words=_passed_words(args) + _variable_words(args),
    )
