"""Prints records as a table, as lines or as JSON, as cli/common/output.c does."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Any, NamedTuple

from .. import _client as skep
from . import console, readable
from .api import Row
from .arguments import Arguments

_DIGEST_SHOWN = 12
_ALIGNED_WIDTH_MAX = 80  # A longer cell does not widen its column.
_LABEL_WIDTH = 22

_BOLD, _GREEN, _YELLOW, _RED, _RESET = "\033[1m", "\033[32m", "\033[33m", "\033[31m", "\033[0m"
_COLORED_KEYS = ("state", "checks", "health", "verdict")
_COLORS = {
    **dict.fromkeys(("ready", "healthy", "held", "done", "offered"), _GREEN),
    **dict.fromkeys(
        ("starting", "stopping", "joining", "suspect", "cordoned", "draining"), _YELLOW
    ),
    **dict.fromkeys(("lost", "dead", "breached", "failed", "too_old", "marker"), _RED),
}


class Column(NamedTuple):
    heading: str
    key: str
    is_optional: bool  # It is left out if all its cells are empty or zero.

    @staticmethod
    def parse(text: str) -> Column:
        """The text is KEY or HEADING=KEY, after a ? if the column is optional."""
        heading, _, key = text.removeprefix("?").partition("=")
        return Column(heading, key or heading, text.startswith("?"))


def _is_number(value: object) -> bool:
    return isinstance(value, int) and not isinstance(value, bool)


def cell(row: Row, key: str) -> str:
    """A field for people, without control characters."""
    value = row.get(key, "")
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, int):
        return readable.number(key, value)
    return console.one_line(str(value))


def _table_cell(row: Row, key: str) -> str:
    if key in ("revision", "digest"):
        return cell(row, key)[:_DIGEST_SHOWN]
    return cell(row, key)


def _has_colors() -> bool:
    is_capable = os.environ.get("TERM", "dumb") != "dumb"
    return sys.stdout.isatty() and is_capable and not os.environ.get("NO_COLOR")


def _colored(key: str, text: str) -> str:
    if key in _COLORED_KEYS and text in _COLORS and _has_colors():
        return _COLORS[text] + text + _RESET
    return text


def _write(lines: list[str]) -> None:
    """The only control characters in the lines are the colors of this module."""
    output = console.Output(sys.stdout, "terminal" if _has_colors() else "text")
    output.write("".join(line + "\n" for line in lines).encode(errors="replace"))


def print_record(row: Row) -> None:
    lines = []
    for key, value in row.items():
        label = key
        if _is_number(value) and readable.label(key) not in row:
            label = readable.label(key)
        lines.append(f"{console.one_line(label):{_LABEL_WIDTH}} {_colored(key, cell(row, key))}")
    _write(lines)


def print_table(rows: Sequence[Row], columns: Sequence[str]) -> None:
    shown: list[tuple[Column, list[str], int]] = []
    for column in map(Column.parse, columns):
        cells = [_table_cell(row, column.key) for row in rows]
        if column.is_optional and all(text in ("", "0", "0B") for text in cells):
            continue
        widths = [len(text) for text in cells if len(text) <= _ALIGNED_WIDTH_MAX]
        shown.append((column, cells, max([len(column.heading), *widths])))

    heading, lines = "", [""] * len(rows)
    for number, (column, cells, width) in enumerate(shown, 1):
        is_last = number == len(shown)
        heading += column.heading if is_last else column.heading.ljust(width + 2)
        for at, text in enumerate(cells):
            lines[at] += _colored(column.key, text)
            if not is_last:
                lines[at] += " " * (width - len(text)) + "  "
    if _has_colors():
        heading = _BOLD + heading + _RESET
    _write([heading, *lines])


def print_rows(args: Arguments, rows: Sequence[Row], columns: Sequence[str], none: str) -> None:
    """Without columns, each row is shown as lines. A terminal gets `none` for an empty table."""
    if args.wants_json:
        console.print_json(rows, indent=2)
    elif not columns:
        for row in rows:
            print_record(row)
    elif not rows and sys.stdout.isatty():
        console.say(none)
    else:
        print_table(rows, columns)


def print_done(args: Arguments, fields: Row, text: str) -> None:
    """What a command has done: the fields for -o json, and otherwise the text."""
    if args.wants_json:
        console.print_json([fields], indent=2)
    else:
        console.say(console.one_line(text))


def _sort_key(row: Row, columns: Sequence[str], name: str) -> str | None:
    """The key that a column's name means: its heading, or its key with or without the unit."""
    for column in map(Column.parse, columns):
        if name in (column.heading, column.key):
            return column.key
    return next((key for key in row if name in (key, readable.label(key))), None)


def sorted_rows(rows: list[Row], columns: Sequence[str], by: str | None) -> list[Row]:
    """`by` is the value of --sort."""
    if by is None or not rows:
        return rows
    key = _sort_key(rows[0], columns, by.removeprefix("-"))
    if key is None:
        raise skep.Invalid(f"--sort {by}: there is no such column; -o json shows all")

    def rank(row: Row) -> tuple[int, Any]:
        if key not in row:
            return 0, ""
        if _is_number(row[key]):
            return 2, row[key]
        return 1, str(row[key])

    return sorted(rows, key=rank, reverse=by.startswith("-"))
