"""The texts of --help, laid out as by cli/help.c, with only what this package can run."""

from __future__ import annotations

import itertools
import textwrap

from . import commands
from .command_table import EXIT_CODES
from .syntax import Command, Option

_SCREEN_COLUMNS = 80
_EVERYDAY_COLUMN = 28
_OPTION_COLUMN = 26
_GROUP_COLUMN = 34
_NOUN_COLUMNS = 11
_JOB_COLUMNS = 26
_FIRST_COMMANDS = """\
Get started with a Python file that declares a skep.App:
  skep login URL|INVITATION
  skep deploy app.py
  skep app list
"""


def needs_full_program(what: str) -> str:
    return (
        f"{what} needs the full program skep, which runs on Linux and comes with Skep's release "
        "archive and Debian packages; this skep is that of the Python package"
    )


def _wrapped(text: str, label: str = "", column: int = 0) -> list[str]:
    """The text begins at the column: beside the label, or below a label that is too long."""
    indent = " " * column
    lines = textwrap.wrap(
        text,
        _SCREEN_COLUMNS,
        initial_indent=indent,
        subsequent_indent=indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    if not label:
        return lines
    if len(label) + 2 > column:
        return [label, *lines]
    return [label + lines[0][len(label) :], *lines[1:]]


def _command_lines(command: Command, column: int) -> list[str]:
    return _wrapped(command.summary, f"  skep {command.name} {command.args}".rstrip(), column)


def _option_lines(option: Option) -> list[str]:
    short = f"-{option.letter}," if option.letter else ""
    label = f"  {short:3} --{option.name} {option.arg}".rstrip()
    return _wrapped(option.help, label, _OPTION_COLUMN)


def _job_lines(nouns: list[str]) -> list[str]:
    cells = [f"  {noun:{_NOUN_COLUMNS}} {commands.JOBS[noun]:{_JOB_COLUMNS}}" for noun in nouns]
    return ["".join(cells[at : at + 2]).rstrip() for at in range(0, len(cells), 2)]


def overview() -> str:
    available = [each for each in commands.ALL.values() if each.name in commands.AVAILABLE]
    by_section = itertools.groupby(available, lambda command: command.section)
    heading, everyday = next(by_section)
    lines = ["Usage: skep COMMAND [OPTION...] [ARGUMENT...]", "", _FIRST_COMMANDS, f"{heading}:"]
    for command in everyday:
        lines += _command_lines(command, _EVERYDAY_COLUMN)

    lines.append("")
    for section, members in by_section:
        nouns = dict.fromkeys(command.noun for command in members)
        lines += [f"{section}:", *_job_lines(list(nouns))]
    lines += ["", "skep help NAME describes a command, or lists the commands of a group."]

    scope = (
        "This skep is that of the Python package, and uses HTTPS. The full program has more "
        "commands, such as those that install and back up a cluster."
    )
    return "\n".join([*lines, "", *_wrapped(scope), "", *_wrapped(EXIT_CODES)])


def of_group(noun: str) -> str:
    lines = [f"Usage: skep {noun} COMMAND [OPTION...] [ARGUMENT...]", ""]
    group = commands.of_noun(noun)
    available = [command for command in group if command.name in commands.AVAILABLE]
    if available:
        lines.append("Commands:")
        for command in available:
            lines += _command_lines(command, _GROUP_COLUMN)
        lines += ["", f"skep {noun} COMMAND --help shows the options and an example."]
    if others := [command.verb for command in group if command not in available]:
        lines += _wrapped(f"Only in the full program skep: {', '.join(others)}.")
    return "\n".join(lines)


def of_command(command: Command) -> str:
    options = commands.options_of(command)
    line = f"Usage: skep {command.name}"
    if options:
        line += " [OPTION...]"
    lines = [f"{line} {command.args}".rstrip(), "", f"{command.summary}."]
    lines += _wrapped(command.details)
    if options:
        lines += ["", "Options:"]
    for option in options:
        lines += _option_lines(option)

    example = command.example
    if example.startswith("--context"):
        example = ""
    lines += ["", "Example:", f"  skep {command.name} {example}".rstrip()]
    if command.alias:
        lines += ["", f"Alias: skep {command.alias}"]
    return "\n".join(lines)
