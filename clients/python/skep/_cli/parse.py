"""Turns a command line into Arguments, by the rules of cli/parse.c."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable

from .. import _client as skep
from . import commands, console, ids, project_path, usage
from .arguments import Arguments
from .syntax import Command, Option

_HELP_OPTIONS = ("--help", "-h", "-?", "--usage")
_NEGATIVE_NUMBER = re.compile(r"-\d*\.?\d+")


def parse(words: list[str]) -> Arguments:
    """Prints help and exits, if the words ask for that."""
    words = list(words)
    while (places := name_places(words)) and words[places[0]] == "help":
        words[places[0]] = "--help"

    names = [words[at] for at in places]
    wants_help = any(word in _HELP_OPTIONS for word in _before_end_of_options(words))
    if not names:
        raise SystemExit(_without_command(words, wants_help))
    is_group = names[0] not in commands.ALL and bool(commands.of_noun(names[0]))
    if is_group and len(names) == 1 and (wants_help or len(words) == 1):
        raise SystemExit(_show_help(usage.of_group(names[0]), wants_help))

    command, name_length = _find_command(names)
    if command.name == "init" and not wants_help:  # The full program cannot help with these.
        project_path.refuse_compose(names[1] if names[1:] else ".")
    if command.name not in commands.AVAILABLE:
        raise skep.Invalid(usage.needs_full_program(f"skep {command.name}"))
    rest = [word for at, word in enumerate(words) if at not in places[:name_length]]
    args = _read_options(command, rest)
    _check(args)
    _qualify_names(args)
    return args


def _before_end_of_options(words: list[str]) -> list[str]:
    if "--" in words:
        return words[: words.index("--")]
    return words


def _is_option(word: str) -> bool:
    return word.startswith("-") and word != "-"


def _find_option(options: Iterable[Option], spelling: str) -> Option | None:
    """An option's own name goes before the other name of another option."""
    by_other_name = None
    for option in options:
        if spelling in (f"--{option.name}", f"-{option.letter}"):
            return option
        if option.other_name and spelling == f"--{option.other_name}":
            by_other_name = by_other_name or option
    return by_other_name


def _suggestion(word: str, known: Iterable[str]) -> str | None:
    return next(iter(difflib.get_close_matches(word, list(known), n=1, cutoff=0.7)), None)


# ---- The command's name ----


def takes_value(word: str) -> bool:
    """Whether the word is an option of any command whose value is the next word."""
    all_options = (option for command in commands.ALL.values() for option in command.options)
    option = _find_option(all_options, word)
    return option is not None and bool(option.arg)


def name_places(words: list[str]) -> list[int]:
    """The places of the first two words that are not options or their values."""
    places: list[int] = []
    is_value = False
    for at, word in enumerate(_before_end_of_options(words)):
        if is_value:
            is_value = False
        elif _is_option(word):
            is_value = takes_value(word)
        else:
            places.append(at)
        if len(places) == 2:
            break
    return places


def _find_command(names: list[str]) -> tuple[Command, int]:
    """The command, and how many of the words are its name."""
    for length in range(len(names), 0, -1):
        name = " ".join(names[:length])
        name = commands.SPELLINGS.get(name, name)
        if name in commands.ALL:
            return commands.ALL[name], length

    noun, verb = names[0], "".join(names[1:])
    group = commands.of_noun(noun)
    if not group:
        nouns = {command.noun for command in commands.ALL.values()}
        raise _no_such_command(noun, _suggestion(noun, nouns), "skep")
    if not verb:
        raise SystemExit(_show_help(usage.of_group(noun), was_asked_for=False))
    meant = _suggestion(verb, (command.verb for command in group))
    raise _no_such_command(f"{noun} {verb}", meant and f"{noun} {meant}", f"skep {noun}")


def _no_such_command(name: str, meant: str | None, group: str) -> skep.Invalid:
    if meant:
        return skep.Invalid(f"no such command: {name}; did you mean skep {meant}?")
    return skep.Invalid(f"no such command: {name}; see {group} --help")


def _show_help(text: str, was_asked_for: bool) -> int:
    if was_asked_for:
        console.say(text)
        return 0
    console.warn(text)
    return console.USAGE


def _without_command(words: list[str], wants_help: bool) -> int:
    if wants_help or not words:
        return _show_help(usage.overview(), wants_help)
    if words[0] in ("--version", "-V"):
        console.say(f"skep-client {skep.__version__}")
        return 0
    raise skep.Invalid(f"{words[0]} needs a command; see skep --help")


# ---- Options ----


def _read_options(command: Command, words: list[str]) -> Arguments:
    args = Arguments(command, [], {})
    unread = list(words)
    while unread:
        word = unread.pop(0)
        if word == "--":
            args.words += unread
            break
        if word in _HELP_OPTIONS:
            raise SystemExit(_show_help(usage.of_command(command), was_asked_for=True))
        if _is_option(word) and not _is_dashed_argument(command, word):
            _read_option(args, word, unread)
        else:
            args.words.append(word)
    return args


def _is_dashed_argument(command: Command, word: str) -> bool:
    """This package has always taken `exec NAME head -5 FILE` and `exec NAME echo "- a"`."""
    if command.name != "exec":
        return False
    spelling = word.partition("=")[0] if word.startswith("--") else word[:2]
    if _find_option(command.options, spelling):
        return False
    return " " in word or _NEGATIVE_NUMBER.fullmatch(word) is not None


def _read_option(args: Arguments, word: str, unread: list[str]) -> None:
    """Reads --name, --name=VALUE, -n, -nVALUE or -abc, and takes a separate value from `unread`."""
    is_long = word.startswith("--")
    if is_long:
        spelling, equals, attached = word.partition("=")
        has_attached = bool(equals)
    else:
        spelling, attached = word[:2], word[2:]
        has_attached = bool(attached)
        attached = attached.removeprefix("=")

    option = _known_option(args.command, spelling)
    see_help = f"see skep {args.command.name} --help"
    value = ""
    if option.arg and has_attached:
        value = attached
    elif option.arg and unread:
        value = unread.pop(0)
    elif option.arg:
        raise skep.Invalid(f"{word}: missing argument; {see_help}")
    elif has_attached and is_long:
        raise skep.Invalid(f"{word}: option does not take an argument; {see_help}")
    elif has_attached:
        unread.insert(0, f"-{attached}")

    if option.bounds is not None:
        _check_number(option.name, value, *option.bounds)
    args.options.setdefault(option.name, []).append(value)


def _known_option(command: Command, spelling: str) -> Option:
    option = _find_option(command.options, spelling)
    available = commands.options_of(command)
    if option in available:
        assert option is not None
        return option
    if option is not None:
        raise skep.Invalid(usage.needs_full_program(f"the option --{option.name}"))
    see_help = f"skep {command.name} --help"
    if meant := _suggestion(spelling.lstrip("-"), (each.name for each in available)):
        raise skep.Invalid(f"{spelling}: unknown option; did you mean --{meant}? See {see_help}")
    raise skep.Invalid(f"{spelling}: unknown option; see {see_help}")


def _check_number(name: str, text: str, least: int, most: int) -> None:
    if not re.fullmatch("[0-9]{1,20}", text):
        raise skep.Invalid(f'--{name}: "{text}" is not a whole number')
    means_not_given = text == "0"
    if not means_not_given and not least <= int(text) <= most:
        raise skep.Invalid(f"--{name}: {text} is not between {least} and {most}")


# ---- Arguments ----


def _check(args: Arguments) -> None:
    command = args.command
    places = command.args.split()
    required = [place for place in places if not place.startswith("[")]
    has_too_many = len(args.words) > len(places) and "..." not in command.args
    if len(args.words) < len(required) or has_too_many:
        line = " ".join(["skep", command.name, *places])
        raise skep.Invalid(f"usage: {line}; see --help")

    if args.text("output") not in (None, "json", "table"):
        raise skep.Invalid(f"-o {args.text('output')}: not table or json")
    for option in command.options:
        if option.missing and not args.has(option.name):
            raise skep.Invalid(option.missing)


def _qualify_names(args: Arguments) -> None:
    """NAME --in NAMESPACE means NAMESPACE/NAME."""
    command = args.command
    if not command.is_qualified:
        return
    if args.namespace is not None:
        ids.check_name("--in: the namespace", args.namespace)

    if (function := args.text("function")) is not None:
        args.options["function"] = [_qualified(args, function)]
    is_id = command.takes_id and ids.is_meant_as_id(args.name)
    if args.words and not command.has_no_name and not is_id:
        args.words[0] = _qualified(args, args.name)
        args.has_name = True


def _qualified(args: Arguments, name: str) -> str:
    if args.namespace is not None and name:
        namespace, slash, _ = name.partition("/")
        if not slash:
            name = f"{args.namespace}/{name}"
        elif namespace != args.namespace:
            raise skep.Invalid(f"--in {args.namespace}: the name has the namespace {namespace}")
    if args.command.is_of_images:
        return name
    return name.removeprefix("default/")  # The cluster knows such a name without its namespace.
