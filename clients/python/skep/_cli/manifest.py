"""Finds the namespace in skep.yaml, so that the directory goes to no other namespace's builder, and the Dockerfiles.

Python has no YAML parser, and the builder validates the file. So this module follows only the nesting of keys.
"""

from __future__ import annotations

import json
import pathlib
import posixpath
import re
from collections.abc import Iterator
from typing import NamedTuple

from .. import _client as skep

_QUOTED = r'''"(?:[^"\\]|\\[\s\S])*"|'(?:[^']|'')*\''''
_SPACE = re.compile(r"(?:\s|#.*|(?<![^\n])(?:---(?!\S)|%.*)|[-?](?=\s))*")
_BLOCK_TOKEN = re.compile(rf"({_QUOTED}|[\[{{]|.(?:(?!:\s|\s#).)*)([ \t]*:)?")
_FLOW_TOKEN = re.compile(rf"({_QUOTED}|[][{{}},]|.(?:(?!:[][{{}},\s]|\s#)[^][{{}},\n])*)(\s*:)?")
_NAME = re.compile(r"(?![&*!])(?:[a-z0-9][a-z0-9._-]*/)?[^/\\]+")  # not an anchor, an alias or a tag


def _scalars(text: str) -> Iterator[tuple[list[str], str]]:
    """Yields each key and each value, after the keys above it."""
    block: list[tuple[int, str]] = []  # with their columns
    flow: list[str] = []
    at = 0
    while (space := _SPACE.match(text, at)) and (token := (_FLOW_TOKEN if flow else _BLOCK_TOKEN).match(text, space.end())):
        word, at, column = token[1].strip(), token.end(), token.start() - text.rfind("\n", 0, token.start()) - 1
        if word in ("[", "{", ",", "]", "}"):
            flow = flow + [""] if word in "[{" else flow[:-1] + [""] * (word == ",")
            continue
        if token[2] and not flow:
            block = [key for key in block if key[0] < column]
        elif block and not flow and (rest := re.compile(rf".*((?:\n(?: {{{block[-1][0] + 1}}}.*| *(?=\n)))*)").match(text, at)):
            word, at = rest[1].strip() if word.startswith(("|", ">")) else word, rest.end()  # The deeper lines continue the value.
        word = word.strip("\"'").replace("\\/", "/")
        yield [key for _, key in block] + list(filter(None, flow)), word
        if token[2] and flow:
            flow[-1] = word
        elif token[2]:
            block.append((column, word))


def _read(directory: str) -> list[tuple[list[str], str]]:
    data = pathlib.Path(directory, "skep.yaml").read_bytes()
    text = data.decode(json.detect_encoding(data), "replace")
    return list(_scalars(re.sub(r"\r\n?", "\n", text) + "\n"))


class Builds(NamedTuple):
    """What the functions do with the directory, as cli/deploy/build_context.c decides."""

    dockerfiles: set[tuple[str, str]]  # with their contexts
    has_code: bool  # A function gets the directory as its code.
    context_suffices: bool  # A builder reads only what the Dockerfiles name.


def builds(directory: str) -> Builds:
    scalars, images, contexts = _read(directory), {}, {}
    has_code = reads_more = False
    for above, word in scalars:
        function, keys = (above[1], above[2:]) if above[:1] == ["functions"] and above[1:] else ("", above)
        if keys in (["handler"], ["packages", "npm"]) or (keys == ["packages", "models"] and word.startswith("./")):
            has_code = True
        if keys == ["code"] or (keys, word) in ((["packages"], "python"), (["packages"], "conda"), (["build"], "steps")):
            reads_more = True
        if keys == ["image"]:
            images[function] = word
        if keys == ["build", "context"]:
            path = posixpath.normpath(word)
            contexts[function] = "" if path == "." else path
    names = [word for above, word in scalars if above == ["functions"]] or [""]
    used = {(images.get(name, images.get("", "")), contexts.get(name, contexts.get("", ""))) for name in names}
    dockerfiles = {pair for pair in used if pair[0].startswith("./")}
    has_code = has_code or dockerfiles != used
    return Builds(dockerfiles, has_code, context_suffices=not has_code and not reads_more)


def namespace(directory: str, given: str | None, function: str | None) -> str:
    """`given` and `function` are the options --in and --function."""
    scalars = _read(directory)
    names = [word.removeprefix("default/") for above, word in scalars if above in (["name"], ["functions"]) and _NAME.fullmatch(word)]
    if given is not None:
        for name in names:
            if name.rpartition("/")[0] not in ("", given):
                raise skep.Invalid(f"--in {given}: skep.yaml names the function {name}")
        return given
    if not names:
        raise skep.Invalid("skep.yaml: cannot find a valid name; write `name: NAME` or `name: NAMESPACE/NAME`, or give the namespace with --in")
    wanted = (function or "").removeprefix("default/")
    return min(names, key=lambda name: (name != wanted, name.rpartition("/")[2] != wanted)).rpartition("/")[0] or "default"
