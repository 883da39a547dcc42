"""The types of the command table, as cli/syntax.h has them for the full program."""

from __future__ import annotations

from typing import NamedTuple


class Option(NamedTuple):
    name: str
    arg: str = ""  # the value's name in help; empty for a flag
    help: str = ""
    letter: str = ""
    other_name: str = ""  # works, but appears in no help
    send: str = ""  # "or_empty", "if_given" or "each" if the option is an argument of the action
    flag_value: str = ""  # what a flag sends
    missing: str = ""  # the usage error without this option; empty if it is optional
    bounds: tuple[int, int] | None = None  # of a number


class Command(NamedTuple):
    name: str  # one or two words
    args: str = ""  # a word for each argument; an optional word begins with [
    summary: str = ""
    example: str = ""
    details: str = ""
    section: str = ""
    confirm: str = ""  # the prompt; %s stands for the first argument
    alias: str = ""
    has_code: bool = False  # It does more than send its query or action.
    is_qualified: bool = False  # The first argument and --function are names in a namespace.
    has_no_name: bool = False  # The first argument is something else, such as an ID.
    takes_id: bool = False  # The first argument is a name or an ID.
    is_of_images: bool = False  # A plain name is the cluster's, and not the default namespace's.
    query: str = ""
    columns: tuple[str, ...] = ()  # see tables.Column; without columns, a record is shown as lines
    none: str = ""  # what a terminal gets for a table without rows
    has_computed_cells: bool = False  # see cells.py
    action: str = ""
    done: str = ""  # what is printed after the action
    timeout_ms: int = 0
    options: tuple[Option, ...] = ()

    @property
    def noun(self) -> str:
        return self.name.partition(" ")[0]

    @property
    def verb(self) -> str:
        return self.name.partition(" ")[2]
