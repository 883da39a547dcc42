"""Generates the table of docs/reference/isolation-checks.md from the probe's table of checks.

usage: isolation_page.py [--write]

Without --write it fails if the page is out of date. The text above the table is written by hand.
"""

import re
import sys

import texts

PAGE = "docs/reference/isolation-checks.md"
SOURCE = "agent/probe/check_table.h"
HEAD = "| check | what the probe does |\n|---|---|\n"

CHECK = re.compile(r'\bX\(\w+,\s*"([^"]+)",((?:\s*"[^"]*")+)\)')
CODE = re.compile(r"(?<!\S)(?:/[\w/-]*|\.\.|\w+(?:[_.]\w+)+)")  # paths, addresses, keys and symbols


def sentence(strings: str) -> str:
    """The descriptions in the source are adjacent C strings. They lack their subject, which is the probe."""
    description = "".join(re.findall(r'"([^"]*)"', strings))
    verb = "does " if description.startswith("the same") else ""
    return "It " + verb + CODE.sub(r"`\g<0>`", description) + "."


def generated(page: str, code: str) -> str:
    """The page with a row for each check in `code`."""
    table = code[code.index("#define PROBE_CHECKS(X)") :].replace("\\\n", "\n")
    rows = [f"| `{name}` | {sentence(strings)} |\n" for name, strings in CHECK.findall(table)]
    if len(rows) != len(re.findall(r"\bX\(", table)):
        raise ValueError(f'{SOURCE}: a row is not of the form X(function, "name", "description")')
    return page.split(HEAD)[0] + HEAD + "".join(rows)


if __name__ == "__main__":
    sys.exit(texts.update_page(PAGE, lambda page: generated(page, texts.read(SOURCE)), sys.argv))
