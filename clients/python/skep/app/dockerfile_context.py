"""Moves the context of Dockerfile instructions into a subdirectory of the deploy.

A deploy has one context, its own directory, but each Dockerfile of a program has its own. So the
instructions are rewritten to name their sources below a prefix.
"""

from __future__ import annotations

import json
import os
import posixpath
import re
import shlex
from collections import Counter

from . import local_files
from .image import Ignore
from .local_files import FilePatternMatcher

_COPY = re.compile(r"^(?<!\\\n)([ \t]*(?:COPY|ADD)[ \t]+(?:--\S+[ \t]+)*)(.*)$", re.I | re.M)
_CONTINUED_COPY = re.compile(r"^(?<!\\\n)[ \t]*(?:COPY|ADD)[ \t](?:.*\\[ \t]*\n)+", re.I | re.M)
_BIND = re.compile(r"--mount=(?!\S*type=(?!bind))(?!\S*from=)\S+")
_FROM = re.compile(r"^\s*FROM\s", re.I | re.M)
_STAGE = re.compile(r"^(?<!\\\n)(?=[ \t]*FROM\s)", re.I | re.M)
_SETTING = re.compile(r"^[ \t]*(ARG|ENV)[ \t]((?:.*\\[ \t]*\n)*.*)", re.I | re.M)
_PLAIN_ARG = re.compile(r"""\s*(\w+)(?:=(["']?)([^\s"'$\\]*)\2)?\s*""")
_VARIABLE = re.compile(r"\$(\w+)|\$\{(\w+)\}")
_WORKDIR = re.compile(r'^\s*WORKDIR\s+"?([^"\n]+)', re.I | re.M)


def _known_arguments(
    stage: str, given: dict[str, str], inherited: dict[str, str]
) -> dict[str, str]:
    """The values of the arguments that one plain ARG declares, and nothing else mentions."""
    values: dict[str, str] = {}
    mentions: Counter[str] = Counter()
    for instruction, words in _SETTING.findall(stage):
        mentions.update(re.findall(r"(?<![\w${])\w+(?==)|^\s*\w+", words.strip()))
        plain = _PLAIN_ARG.fullmatch(words)
        if instruction.upper() != "ARG" or plain is None:
            continue
        name, default = plain[1], plain[3]
        value = given.get(name, inherited.get(name) if default is None else default)
        if value is not None:
            values[name] = str(value)
    return {name: value for name, value in values.items() if mentions[name] == 1}


class Rewritten:
    """`text` has the instructions with their sources below the prefix."""

    def __init__(self, instructions: str, prefix: str, args: dict[str, str]) -> None:
        self._prefix = prefix
        self._patterns: list[str] = []  # of the files that the instructions name
        joined = _CONTINUED_COPY.sub(self._join_lines, instructions)
        stages = _STAGE.split(joined)
        before_first_from = _known_arguments(stages[0], args, {})
        self.text = ""
        for stage in stages:
            self._arguments = _known_arguments(stage, args, before_first_from)
            self.text += _BIND.sub(self._move_bind, _COPY.sub(self._move_copy, stage))

    @staticmethod
    def _join_lines(found: re.Match[str]) -> str:
        return re.sub(r"\\[ \t]*\n", " ", found[0])

    def _expand(self, found: re.Match[str]) -> str:
        return self._arguments.get(found[1] or found[2], found[0])

    def _move(self, source: str) -> str:
        if "://" in source:
            return source
        pattern = _VARIABLE.sub(self._expand, source)
        if "$" in pattern:  # The name with an unknown variable may be any name.
            pattern = posixpath.dirname(pattern.partition("$")[0])
        pattern = posixpath.normpath("/" + pattern).lstrip("/")
        self._patterns.append(pattern or "**")
        return f"{self._prefix}/{source.lstrip('/')}"

    def _move_copy(self, found: re.Match[str]) -> str:
        instruction, arguments = found[1], found[2]
        if "--from" in instruction or arguments.startswith("<<"):
            return found[0]
        words = json.loads(arguments) if arguments.startswith("[") else shlex.split(arguments)
        return instruction + json.dumps([*map(self._move, words[:-1]), *words[-1:]])

    def _move_bind(self, found: re.Match[str]) -> str:
        fields = {}
        for field in found[0].removeprefix("--mount=").split(","):
            key, _, value = field.partition("=")
            fields[key] = value
        fields["source"] = self._move(fields.pop("src", fields.get("source", ".")))
        words = [f"{key}={value}" if value else key for key, value in fields.items()]
        return "--mount=" + ",".join(words)

    def files(self, context: str, ignore: Ignore) -> local_files.Files:
        """The files of the context that the instructions name."""
        if not self._patterns:
            return {}
        return local_files.walk(context, ignore, FilePatternMatcher(*self._patterns))


def default_ignore(context: str, dockerfile: str | None) -> Ignore:
    """The patterns of the first .dockerignore file that exists."""
    candidates = [os.path.join(context, ".dockerignore")]
    if dockerfile is not None:
        beside = os.path.join(os.path.dirname(dockerfile), ".dockerignore")
        candidates = [dockerfile + ".dockerignore", beside, *candidates]
    for path in candidates:
        if os.path.isfile(path):
            return FilePatternMatcher.from_file(path)
    return ()


def workdir_after(instructions: str, workdir: str | None) -> str | None:
    """Follows the WORKDIR instructions of the last stage."""
    last_stage = _FROM.split(instructions)[-1]
    for path in _WORKDIR.findall(last_stage):
        workdir = posixpath.join(workdir or "/", path.strip())
    return workdir
