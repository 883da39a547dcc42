"""Each struct's name has one definition in the product, so that a search for the name, or a debugger, finds one thing.

usage: structs.py

Each message of skep.proto is a struct too. A second implementation of an opaque type says so on its line or in the comment above:
`lint: allow second-struct: reason`. Tests may use any name.
"""

import os
import re
import sys
from collections.abc import Iterator, Mapping

import folders
import rules
import texts

PROTO = "proto/skep.proto"
# These messages only hold one of the others. Their structs are written by hand, in proto/message.h.
WRAPPERS = ("Envelope", "Command")
ATTRIBUTE = r"\[\[[^{};]*?\]\]|__attribute__\s*\(\([^{};]*?\)\)"
DEFINITION = re.compile(rf"\bstruct\b\s*(?:(?:{ATTRIBUTE})\s*)*(\w+)\s*\{{")


def generated_structs(proto: str) -> Iterator[tuple[str, str]]:
    """The name and the place of each struct that the build generates from a message."""
    for match in re.finditer(r"^message (\w+)", proto, re.M):
        if match[1] not in WRAPPERS:
            yield re.sub(r"\B(?=[A-Z])", "_", match[1]).lower(), f"{PROTO}:{texts.line_at(proto, match.start())}"


def written_structs(path: str, text: str) -> Iterator[tuple[str, str]]:
    """The name and the place of each struct that a C file defines without an excuse."""
    code, lines = rules.strip_c(text), text.split("\n")
    for match in DEFINITION.finditer(code):
        line = texts.line_at(code, match.start())
        if not rules.allowed(lines, line, "second-struct"):
            yield match[1], f"{path}:{line}"


def check(sources: Mapping[str, str], proto: str) -> Iterator[str]:
    """sources: the content of each C file by its path. A message or a header counts as the owner before a .c file does."""
    owners = dict(generated_structs(proto))
    for path in sorted(sources, key=lambda path: (path.endswith(".c"), path)):
        for name, place in written_structs(path, sources[path]):
            if name in owners:
                yield f"{place}: second-struct: {owners[name]} also defines struct {name}: give one of them a more specific name"
            owners.setdefault(name, place)


def main() -> None:
    os.chdir(texts.ROOT)
    wrong = list(check(folders.product_files(), texts.read(PROTO)))
    print("\n".join(wrong), end="\n" if wrong else "")
    sys.exit(1 if wrong else 0)


if __name__ == "__main__":
    main()
