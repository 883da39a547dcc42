"""Finds the references in a .env file, which the cluster does not expand."""

from __future__ import annotations

import re

# An assignment, after any comments. common/function/variable_set.c has the whole syntax.
_ENV_LINE = re.compile(
    r"(?:\s|#[^\r\n]*[\r\n])*(?:export[ \t]+)?(?P<name>[\w.-]+)[ \t]*=[ \t]*"
    r"""(?:'[^']*'|"(?P<quoted>(?:\\.|[^"\\])*)"|(?P<plain>(?:[^\r\n#]|(?<![ \t])#)*))""",
    re.ASCII | re.DOTALL,
)


def referring_variables(value: bytes) -> list[str]:
    """The variables of a .env file whose values have ${NAME}, or $NAME of an earlier variable."""
    text = value.decode("utf-8-sig", "replace")
    known: set[str] = set()
    names = []
    at = 0
    while line := _ENV_LINE.match(text, at):
        at = line.end()
        content = re.sub(r"\\.", "", line["quoted"] or "") + (line["plain"] or "")
        if re.search(r"\$\{\w", content) or known.intersection(re.findall(r"\$(\w+)", content)):
            names.append(line["name"])
        known.add(line["name"])
    is_env_file = all(rest.strip()[:1] in ("", "#") for rest in text[at:].splitlines())
    return names if is_env_file else []
