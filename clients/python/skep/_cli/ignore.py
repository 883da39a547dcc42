"""The rules of .skepignore, as common/function/ignore.c reads them. Files that they leave out must stay on this machine."""

from __future__ import annotations

import fnmatch
import json
import pathlib
import posixpath
import re
from typing import NamedTuple

from .. import _client as skep

FILE = ".skepignore"
ALWAYS = b".git\n.hg\n.svn\n.venv/\n__pycache__/\n.pytest_cache/\n.mypy_cache/\n.ruff_cache/\n.tox/\n.nox/\n.DS_Store\n.skepignore\n"

_CLASSES = {b"alnum": b"0-9A-Za-z", b"alpha": b"A-Za-z", b"blank": b" \t", b"cntrl": b"\x00-\x1f\x7f", b"digit": b"0-9", b"graph": b"!-~", b"lower": b"a-z",
            b"print": b" -~", b"punct": rb"!-/:-@\[-`{-~", b"space": b" \t-\r", b"upper": b"A-Z", b"xdigit": b"0-9A-Fa-f"}
_TOKEN = re.compile(rb"\\(.)|\[([!^]?)((?:\[:[a-z]+:\]|\\.|.)(?:\[:[a-z]+:\]|\\.|[^\]])*)\]|(\*+|.)", re.S)
_MEMBER = re.compile(rb"\[:([a-z]+):\]|\\?(.)(?:-\\?(.))?", re.S)
_NOTHING = b"(?!)"
# Git reads these patterns literally, so they match nothing that their author meant.
_MISTAKES = {rb"\\([0-9A-Za-z.]|\Z)": "has a backslash; separate directories with /",
             rb"\A[ \t]|\t\Z": "starts with a blank or ends with a tab; remove it, or write ? for it",
             rb"\xc2\xa0|\xef\xbb\xbf|\xe2\x80\x8b": "has a no-break space or an invisible character; remove it, or write * for it",
             rb"\A\./": "starts with ./ and matches nothing; start it with / instead",
             rb"""\A(["']).*\1\Z""": "is in quotes, which would be part of the name; remove them",
             rb"[ \t]#": "has a #; give a comment its own line, or write \\# in a name"}


class Rule(NamedTuple):
    pattern: re.Pattern[bytes]
    base: int  # the length of the path of its file's directory, with the slash
    includes: bool
    only_directories: bool
    anchored: bool  # it matches the path below the base, and not the name alone
    names_one_file: bool  # the file's own name has no wildcard


def _members(text: bytes) -> bytes:
    ranges = b"".join(_CLASSES.get(name, b"") if name else re.escape(first) + b"-" + re.escape(last or first)
                      for name, first, last in _MEMBER.findall(text) if name or first <= (last or first))
    return b"[" + ranges + b"]" if ranges else _NOTHING


def _part(pattern: bytes) -> bytes:
    """The expression for a name, as fnmatch(3) matches it."""
    pieces = []
    for escaped, negated, members, other in _TOKEN.findall(pattern):
        if members:
            pieces.append((b"(?!%s)[^/]" if negated else b"(?!/)%s") % _members(members))
        else:
            pieces.append(b"[^/]*" if other[:1] == b"*" else b"[^/]" if other == b"?" else _NOTHING if other == b"\\" else re.escape(escaped or other))
    return b"".join(pieces)


def _path(pattern: bytes) -> bytes:
    """** stands for any number of directories, and at the end for at least one name."""
    *directories, last = [None if re.fullmatch(rb"\*\*+", part) else _part(part) for part in pattern.removesuffix(b"/").split(b"/")]
    return b"".join(b"(?:[^/]+/)*" if part is None else part + b"/" for part in directories) + (b".+" if last is None else last)


def _mistake_in(pattern: bytes) -> str | None:
    if pattern.lstrip(b" \t").startswith(b"#"):
        return None
    if pattern.decode(errors="ignore").encode() != pattern:
        return "is not UTF-8; save the file as UTF-8"
    return next((text for mistake, text in _MISTAKES.items() if re.search(mistake, pattern, re.S)), None)


def load(root: str, base: str) -> list[Rule]:
    """The rules of the directory `base` below `root`. A mistake raises Invalid, since the files that were meant would be sent."""
    file = pathlib.Path(root, base, FILE)
    if not base and pathlib.Path(root, f"{FILE}.txt").exists():
        raise skep.Invalid(f"{FILE}.txt is not read; rename it to {FILE}")
    return parse(file.read_bytes(), base, is_written=True) if file.is_file() else []


def parse(text: bytes, base: str = "", is_written: bool = False) -> list[Rule]:
    """`base` is the path of the file's directory with its slash, and empty at the top. `is_written`: by a user."""
    if b"\0" in text:
        raise skep.Invalid(f"{base}{FILE}: is UTF-16 or not a text file; save it as UTF-8")
    rules = []
    for number, line in enumerate(re.split(rb"\n|\r(?!\r*[\]\n])", text.removeprefix(b"\xef\xbb\xbf")), 1):
        line = re.sub(rb"(\\.)| +$", rb"\1", line.removesuffix(b"\r"), flags=re.S)
        pattern = line.removeprefix(b"!").removesuffix(b"/")
        anchored = b"/" in pattern
        if pattern.removeprefix(b"/") and not line.startswith(b"#"):
            if is_written and (mistake := _mistake_in(pattern.removeprefix(b"/"))):
                raise skep.Invalid(f"{base}{FILE}:{number}: the rule {mistake}")
            expression = _path(pattern.removeprefix(b"/")) if anchored else _part(pattern)
            names_one_file = not re.search(rb"[*?[]", re.sub(rb"\\.", b"", pattern.rpartition(b"/")[2]))
            rules.append(Rule(re.compile(expression, re.S), len(base.encode()), line.startswith(b"!"), line.endswith(b"/"), anchored, names_one_file))
    return rules


def decides(rules: list[Rule], path: str, is_directory: bool) -> Rule | None:
    """The last rule that matches."""
    whole = path.encode(errors="surrogatepass")
    for rule in reversed(rules):
        if (is_directory or not rule.only_directories) and rule.pattern.fullmatch(whole[rule.base:] if rule.anchored else whole.rpartition(b"/")[2]):
            return rule
    return None


def _names_default(pattern: str) -> bool:
    return any(re.fullmatch(_part(pattern.encode()), name.rstrip(b"/")) for name in ALWAYS.split())


def reaches(pattern: str, path: str, may_lead_on: bool) -> bool:
    """Whether the path is a match of a builder's pattern, is below one, or may lead to one."""
    parts, names = pattern.split("/") if pattern else [], path.split("/")
    return (may_lead_on or len(names) >= len(parts)) and all(map(fnmatch.fnmatchcase, names, parts))


class DockerRules:
    """The rules of a Dockerfile's .dockerignore, translated as in cli/deploy/build_context.c."""

    def __init__(self, directory: str, dockerfile: str, context: str = "") -> None:
        self._rules: list[Rule] = []
        self._parents: list[Rule] = []  # the directories below which a path may be included again
        self.restored: list[Rule] = []  # These override Skep's defaults.
        name = next((name for name in (f"{dockerfile}.dockerignore", posixpath.join(context, ".dockerignore")) if pathlib.Path(directory, name).is_file()), "")
        data = pathlib.Path(directory, name).read_bytes() if name else b""
        text = data.decode(json.detect_encoding(data), "replace")
        if "\0" in text:
            raise skep.Invalid(f"{name}: is not a text file in UTF-8 or UTF-16")
        for line in re.split(r"[\r\n]", text):
            pattern = posixpath.normpath(line.strip().removeprefix("!").lstrip().lstrip("/"))
            if not line.startswith("#") and pattern != ".":
                self._add("!" * line.lstrip().startswith("!"), posixpath.join(context, pattern))
        for needed in filter(None, (dockerfile, name)):
            self._add("!", posixpath.normpath(needed))

    def _add(self, sign: str, pattern: str) -> None:
        path = re.sub(r"/(?=\*\*[^/])", "/**/", f"/{pattern}")
        self._rules += parse(f"{sign}{path}\n{sign}{path}/**".encode())
        self._parents += parse("\n".join(path[:slash.end()] for slash in re.finditer("/", path) if sign).encode())
        for part in re.finditer("[^/]+", path):
            may_name_credential = part.end() == len(path) and not re.search(r"[*?[]", part[0])
            if sign and (may_name_credential or (part[0].strip("*") and _names_default(part[0]))):
                self.restored += parse(f"!{path[:part.end()]}".encode())

    def excludes(self, path: str, is_directory: bool) -> bool:
        rule = decides(self._rules, path, is_directory)
        return rule is not None and not rule.includes and decides(self._parents, path, is_directory) is None
