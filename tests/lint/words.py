"""The wording of the manual and of the product's messages: the field's standard terms.

usage: words.py [PATH...]

Prints `FILE:LINE: WORD -> REPLACEMENT` for each refused word in the prose of a page or in a string literal of the product. A PATH is a file or a
directory. Without a PATH it checks all pages and sources.

Names that are part of an interface are not prose: code spans, strings of one token, and tokens such as `cells.pool` or `--walls-not-needed`. Any other
string that must stay, such as a cryptographic label, has `lint: allow words: REASON` on its first line or in the comment above.
"""

import os
import re
import sys
from typing import Iterator

import rules
import texts

GLOSSARY = "docs/concepts/glossary.md"  # may name the refused words

# A pattern, and what to write instead.
REFUSED = (
    ("walls?", "isolation layer"),
    ("(?:makes?|made|making) room", "preempt, evict, free disk space"),
    ("room", "capacity, free space"),
    ("(?:gives?|gave|given|giving) way", "is preempted, is evicted"),
    ("(?:un)?seal(?:s|ed|ing)?", "encrypt, decrypt, unencrypted"),
    ("authority|authorities", "CA"),
    ("founders?", "initial member"),
    ("founded|founding|founds", "bootstrap"),
    ("(?:sub)?folders?", "directory"),
    ("(?:made|tried) again", "retried"),
    ("made ahead|blank cells?", "pre-warmed cell"),
    ("judge[sd]?|judging", "authorize, validate"),
    ("the gate", "authorization"),
    ("for good", "permanently"),
    ("anew", "again"),
    ("last words", "last log lines"),
    ("cure[sd]?", "fix"),
    ("surveys?", "retention scan"),
    ("markers?", "tracer record"),
    ("twins?", "backup without invocations"),
    ("emergency users?", "break-glass user"),
    ("needs you", "Alerts"),
    ("front door", "HTTP gateway"),
    ("handovers?", "rolling update"),
    ("errands?", "upstream request"),
    ("(?:cell|address|warm) pools?", "pre-warmed cells, address range"),
    ("he|him|his|himself", "you, they"),
)

# Standard terms and names that contain a refused word.
STANDARD = (
    "wall (?:clocks?|time)",
    "certificate authorit(?:y|ies)",
    "(?:memfd|file) seals?|seal the memory file",
    "delete markers?",
    "(?:node|connection|thread|process|worker) pools?",
    f"(?:skep-agent|^{texts.GAP}) walls",  # the command
    "room,? (?:or )?fgd",  # the values of placement.policy
)

# A word that touches one of these is part of a name: a key, flag, path or symbol, or an optional JSON field in a list such as "walls? gvisor?".
NAME_BEFORE = r"(?<![\w/=$-])(?<!\w\.)"
NAME_AFTER = r"(?![\w/=]|[.-]\w|: ?\{|\? \w+\?)"
PHRASES = "|".join([*STANDARD, *(f"({pattern})" for pattern, _ in REFUSED)]).replace(" ", r"\s+")
WORD = re.compile(f"{NAME_BEFORE}(?:{PHRASES}){NAME_AFTER}", re.I)


def refused_words(path: str, text: texts.Text) -> Iterator[str]:
    for match in WORD.finditer(text.text):
        if match.lastindex:
            line = text.line + text.text.count("\n", 0, match.start())
            yield f"{path}:{line}: {' '.join(match.group().split())} -> {REFUSED[match.lastindex - 1][1]}"


def check_words(path: str, content: str) -> Iterator[str]:
    if path.endswith(".md") and path != GLOSSARY:
        yield from refused_words(path, texts.Text(1, texts.prose(content)))
    lines = content.split("\n")
    for line, text in texts.literals(path, content):
        if " " in text and not rules.allowed(lines, line, "words"):
            yield from refused_words(path, texts.Text(line, re.sub(r"`[^`]*`", texts.gap, text)))


def selected(paths: list[str], argument: str) -> list[str]:
    """The paths that a command line argument names."""
    name = os.path.relpath(argument, texts.ROOT)
    return [path for path in paths if name in (".", path) or path.startswith(name + "/")]


def main(arguments: list[str]) -> int:
    paths = texts.page_paths() + texts.source_paths()
    for argument in arguments:
        if not selected(paths, argument):
            print(f"words.py: {argument} names no page and no source of the product\nusage: words.py [PATH...]", file=sys.stderr)
            return 2
    if arguments:
        paths = sorted({path for argument in arguments for path in selected(paths, argument)})
    wrong = [finding for path in paths for finding in check_words(path, texts.read(path))]
    print("\n".join(wrong), end="\n" if wrong else "")
    return 1 if wrong else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
