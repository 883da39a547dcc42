"""Keeps docs/reference/http-parameters.md in agreement with the gateway's tables of routes and parameters.

usage: http_page.py [--write]

Without --write it fails if the page is out of date. The table of requests and the values of each parameter come from the code. The meaning of a
parameter is written by hand, because it differs between requests: each parameter needs a row, and no other name may have one.
"""

import glob
import re
import sys
from collections.abc import Iterator
from typing import NamedTuple

import rules
import texts

PAGE = "docs/reference/http-parameters.md"
API = "scheduler/web/api"
REQUESTS_HEAD = "| request | parameters |\n|---|---|\n"

# The start of a path, and how the manual abbreviates it. The first that matches counts.
PREFIXES = {"/api/v1/functions/{function}": "F", "/api/v1/applications/{application}": "A", "/api/v1/invocations/{invocation}": "I", "/api/v1/": ""}
PLACEHOLDERS = {"namespace": "NS", "instance": "ID", "vuln": "ID"}  # the others are NAME
ANY_NUMBER = (2**32 - 1, 2**53 - 1)  # bounds of a type, which mean nothing to a user


class Parameter(NamedTuple):
    name: str
    values: str


def definition(name: str, code: str) -> str:
    """The replacement of a macro, or the value of a constant."""
    match = re.search(rf"^#define {name} +(.*?) *(?:/\*.*)?$|\b{name} =\s*([^,;}}]+)", code, re.M)
    if not match:
        raise ValueError(f"cannot find the definition of {name}")
    return match[1] or match[2]


def number(expression: str, code: str) -> int:
    """The value of a constant expression of C."""
    plain = re.sub(r"\bUINT64_C\b|\(\w+_t\)|(?<=\d)[uUlL]+\b", "", expression)
    plain = re.sub(r"\b[A-Z]\w+", lambda name: str(2**32 - 1 if name[0] == "UINT32_MAX" else number(definition(name[0], code), code)), plain)
    if not re.fullmatch(r"[\d\s()*/+<-]+", plain):
        raise ValueError(f"cannot compute {expression}")
    return int(eval(f"({plain.replace('/', '//')})"))


def values(kind: str, low: int, high: int) -> str:
    if kind == "BOOL":
        return "`true`, `false`"
    if kind == "TEXT":
        return f"up to {high:,} bytes"
    return f"{low:,} or more" if high in ANY_NUMBER else f"{low:,} to {high:,}"


def parameters(code: str) -> dict[str, Parameter]:
    """The rows of param_rows in their order, by the end of their constant's name. A header has its usual spelling."""
    found = {}
    for key, row in re.findall(r"\[PARAM_(\w+)\] =\s*\{(.*?)\},\n", code, re.S):
        match = re.fullmatch(r'"([\w-]+)",\s*PARAM_IS_(\w+),([^,]+),([^,]+),.*,\s*(?:\w+|"([\w-]+)")', row, re.S)
        if not match:
            raise ValueError(f"cannot read the row of PARAM_{key}")
        name, kind, low, high, header = match.groups()
        found[key] = Parameter(header.title() if header and header != name else name, values(kind, number(low, code), number(high, code)))
    return found


def keys_in(expression: str, code: str) -> Iterator[str]:
    for key, macro in re.findall(r"PARAM_BIT\((\w+)\)|(\w+)", expression):
        yield from [key] if key else keys_in(definition(macro, code), code)


def path_of(expression: str, code: str) -> str:
    return "".join(path_of(definition(macro, code), code) if macro else text for text, macro in re.findall(r'"([^"]*)"|(\w+)', expression))


def abbreviated(path: str) -> str:
    path = next((short + path.removeprefix(prefix) for prefix, short in PREFIXES.items() if path.startswith(prefix)), path)
    return re.sub(r"\{(\w+)\}", lambda name: PLACEHOLDERS.get(name[1], "NAME"), path)


def request_rows(code: str, known: dict[str, Parameter]) -> Iterator[str]:
    """A row for each route that takes parameters."""
    for method, path, rest in re.findall(r'\bROUTE\("(\w+)",([^,]+),(.*?)(?=\bROUTE\(|^\};)', code, re.S | re.M):
        if taken := re.search(r"\.params =\s*((?:[\s|]*\w+(?:\(\w+\))?)+)", rest):
            names = ", ".join(f"`{known[key].name}`" for key in keys_in(taken[1], code))
            yield f"| `{method} {abbreviated(path_of(path, code))}` | {names} |\n"


def generated(page: str, code: str) -> str:
    """The page with the values and the requests of `code`, which has both tables and all constants that they use."""
    code = code.replace("\\\n", "")
    known = parameters(code)
    by_name = dict(known.values())
    meanings = page.split(REQUESTS_HEAD)[0]
    row = re.compile(r"^\| `([\w-]+)` \|[^|]*\|(?= \S.* \|$)", re.M)
    described = row.findall(meanings)
    faults = [f"describe `{name}` in one row" for name in by_name if described.count(name) != 1]
    faults += [f"the gateway has no parameter `{name}`" for name in described if name not in by_name]
    if faults:
        raise ValueError("; ".join(faults))
    return row.sub(lambda match: f"| `{match[1]}` | {by_name[match[1]]} |", meanings) + REQUESTS_HEAD + "".join(request_rows(code, known))


def gateway_code() -> str:
    """The two tables and the headers that may define their constants, nearest first, without comments."""
    patterns = (f"{API}/params.c", f"{API}/routes.c", "scheduler/web/**/*.h", "proto/*.h", "common/**/*.h")
    paths = [path for pattern in patterns for path in sorted(glob.glob(pattern, root_dir=texts.ROOT, recursive=True))]
    return rules.C_TOKEN.sub(lambda token: "" if token[0].startswith("/") else token[0], "".join(map(texts.read, paths)))


if __name__ == "__main__":
    sys.exit(texts.update_page(PAGE, lambda page: generated(page, gateway_code()), sys.argv))
