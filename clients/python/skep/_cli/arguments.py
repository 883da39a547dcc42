"""What a command gets: its arguments and options, after parse.py has checked their syntax."""

from __future__ import annotations

import dataclasses
import sys

from .. import _client as skep
from .._caller.options import seconds_of
from . import console
from .syntax import Command


@dataclasses.dataclass
class Arguments:
    command: Command
    words: list[str]  # the arguments; a name has the namespace of --in
    options: dict[str, list[str]]  # the values of each given option; that of a flag is empty
    has_name: bool = False  # The first argument is a name in a namespace.

    @property
    def name(self) -> str:
        """The first argument, or an empty text."""
        return self.word(0)

    @property
    def namespace(self) -> str | None:
        return self.text("in")

    @property
    def wants_json(self) -> bool:
        return self.text("output") == "json"

    def word(self, at: int, default: str = "") -> str:
        if at < len(self.words):
            return self.words[at]
        return default

    def has(self, option: str) -> bool:
        return option in self.options

    def text(self, option: str) -> str | None:
        """A repeated option has its last value."""
        if option not in self.options:
            return None
        return self.options[option][-1]

    def number(self, option: str) -> int | None:
        """0 means that the option is not given."""
        return int(self.text(option) or 0) or None

    def seconds(self, option: str) -> float | None:
        text = self.text(option)
        if text is None:
            return None
        if text == "0":  # No other duration may lack a unit.
            return 0
        try:
            return seconds_of(option, text)
        except skep.Invalid:
            raise skep.Invalid(
                f"--{option}: {text} is not a duration such as 30s or 1h30m"
            ) from None

    def positive_seconds(self, option: str) -> float | None:
        seconds = self.seconds(option)
        if seconds == 0:
            default = "the function's timeout" if option == "timeout" else "the default"
            raise skep.Invalid(f"--{option}: must be above 0; omit it for {default}")
        return seconds

    def option_words(self, without: tuple[str, ...]) -> list[str]:
        """The given options as a command line for the full program."""
        words = []
        for option in self.command.options:
            if option.name in without:
                continue
            for value in self.options.get(option.name, ()):
                words.append(f"--{option.name}={value}" if option.arg else f"--{option.name}")
        return words

    def confirm(self, question: str) -> None:
        """Returns only if the user agrees, by --yes or on a terminal."""
        if self.has("yes"):
            return
        if not sys.stdin.isatty():
            raise skep.Invalid("this cannot be undone: give --yes")
        console.Output(sys.stderr).write(f"{question} [y/N] ".encode(errors="replace"))
        if not sys.stdin.readline().startswith(("y", "Y")):
            raise SystemExit(console.USAGE)
