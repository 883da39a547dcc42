"""Chooses the program's local files, and puts them into the directory that is deployed."""

from __future__ import annotations

import fnmatch
import importlib.util
import json
import os
import re
import shlex
import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path, PurePath
from typing import Any

import skep

from . import values
from .image import FilePath, Ignore

NEVER = frozenset(".git .hg .svn .venv __pycache__ .pytest_cache .mypy_cache .ruff_cache .tox .nox .DS_Store .skepignore".split())  # as in a deploy
LOCKS_SUFFIX = ".skep-locks"
Files = dict[str, str]  # the local file for each relative path
_COPY = re.compile(r"^(?<!\\\n)([ \t]*(?:COPY|ADD)[ \t]+(?:--\S+[ \t]+)*)(.*)$", re.I | re.M)
_CONTINUED_COPY = re.compile(r"^(?<!\\\n)[ \t]*(?:COPY|ADD)[ \t](?:.*\\[ \t]*\n)+", re.I | re.M)
_BIND = re.compile(r"--mount=(?=\S*type=bind)(?!\S*from=)\S+")


def _matches(pattern: list[str], parts: tuple[str, ...]) -> bool:
    """A pattern that matches a directory also matches what is below it."""
    if not pattern:
        return True
    if pattern[0].startswith("**"):  # **.py is **/*.py
        rest = pattern[1:] if pattern[0] == "**" else [pattern[0][1:], *pattern[1:]]
        return any(_matches(rest, parts[at:]) for at in range(len(parts)))
    return bool(parts) and fnmatch.fnmatchcase(parts[0], pattern[0].replace("[^", "[!")) and _matches(pattern[1:], parts[1:])


class FilePatternMatcher:
    """Patterns as in .dockerignore. `~matcher` matches the other paths."""

    def __init__(self, *pattern: str) -> None:
        lines = [line.strip() for line in pattern if line.strip() and not line.startswith("#")]
        self._rules = [(not line.startswith("!"), [part for part in line.lstrip("!").split("/") if part not in ("", ".")]) for line in lines]
        self._read: str | None = None

    @staticmethod
    def from_file(file_path: FilePath) -> FilePatternMatcher:
        matcher = FilePatternMatcher()
        matcher._read = os.path.abspath(file_path)
        return matcher

    def _loaded(self) -> list[tuple[bool, list[str]]]:
        if self._read is not None:
            self._rules, self._read = FilePatternMatcher(*Path(self._read).read_text("utf-8-sig").splitlines())._rules, None
        return self._rules

    def __call__(self, path: PurePath) -> bool:
        return next((excludes for excludes, pattern in reversed(self._loaded()) if pattern and _matches(pattern, path.parts)), False)

    def __invert__(self) -> Callable[[PurePath], bool]:
        return lambda path: not self(path)


def walk(folder: str, ignore: Ignore) -> Files:
    """Follows links, except into a directory that contains the link."""
    skips: Any = ignore if callable(ignore) else FilePatternMatcher(*([ignore] if isinstance(ignore, str) else ignore))
    prunes = isinstance(skips, FilePatternMatcher) and all(excludes for excludes, _ in skips._loaded())

    def below(relative: Path, above: tuple[str, ...]) -> Iterator[tuple[str, str]]:
        for entry in sorted(os.scandir(os.path.join(folder, relative)), key=lambda each: each.name):
            path = relative / entry.name
            if entry.name in NEVER or entry.name.endswith(LOCKS_SUFFIX):
                continue
            if entry.is_file() and not skips(path):
                yield path.as_posix(), entry.path
            elif entry.is_dir() and not (prunes and skips(path)) and (real := os.path.realpath(entry.path)) not in above:
                yield from below(path, (*above, real))

    return dict(below(Path(), (os.path.realpath(folder),)))


def import_name(module: str) -> str:
    """The name under which an instance imports the module. A script becomes a module."""
    if module != "__main__":
        return module
    main = sys.modules[module]
    name = values.main_name = main.__spec__.name if getattr(main, "__spec__", None) and main.__spec__ else Path(main.__file__ or "").stem
    return name


def of_module(name: str, ignore: Ignore | None = None) -> Files:
    """The files of the top-level module or package, by their paths below a directory of sys.path."""
    top = import_name(name).partition(".")[0]
    loaded = sys.modules.get("__main__" if name == "__main__" and "." not in import_name(name) else top)
    spec = None if loaded else importlib.util.find_spec(top)
    folders = list(getattr(loaded, "__path__", None) or getattr(spec, "submodule_search_locations", None) or ())
    origin = getattr(loaded, "__file__", None) or getattr(spec, "origin", None)
    if not folders and not (origin and os.path.isfile(origin)):
        raise skep.Invalid(f"there is no module {top} with a file on this machine")
    if not folders:
        return {top + ".py" if name == "__main__" else os.path.basename(origin or ""): os.path.abspath(origin or "")}
    chosen = (lambda path: path.suffix != ".py") if ignore is None else ignore
    return {f"{top}/{path}": source for folder in folders for path, source in walk(folder, chosen).items()}


def of_siblings(name: str) -> Files:
    """The modules that the program has imported from its own directory."""
    own = next(iter(of_module(name).items()))
    folder, found = own[1][:-len(own[0])], {}
    is_installed = os.path.basename(os.path.dirname(folder)) in ("site-packages", "dist-packages")  # Its neighbors would hide the image's packages.
    for key, module in () if is_installed else list(sys.modules.items()):
        path = getattr(module, "__dict__", {}).get("__file__") or ""
        expected = folder + key.replace(".", os.sep)
        if key.partition(".")[0] != "skep" and os.path.abspath(path) in (expected + ".py", os.path.join(expected, "__init__.py")):
            found[os.path.abspath(path)[len(folder):].replace(os.sep, "/")] = os.path.abspath(path)
    return found


def put(files: Files, folder: Path, *, link: bool = True) -> None:
    """A hard link costs no space, and keeps the file's time, by which a deploy recognizes a large file."""
    folder.mkdir(parents=True, exist_ok=True)
    for path, source in files.items():
        target = folder / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.unlink(missing_ok=True)
        try:
            if link and os.path.getsize(source) > 1 << 20:
                os.link(os.path.realpath(source), target)
                continue
        except OSError:
            pass
        shutil.copy2(source, target)


def context_of(text: str, folder: str, ignore: Ignore | None, prefix: str, dockerfile: str = "") -> tuple[str, Files]:
    """Dockerfile instructions whose sources are below `prefix`, and the files of the context that they name."""
    patterns = []

    def moved(source: str) -> str:
        if "://" in source:
            return source
        patterns.append("**" if "$" in source or not source.strip("./") else source)
        return f"{prefix}/{source.lstrip('/')}"

    def copy(found: re.Match[str]) -> str:
        if "--from" in found[1] or found[2].startswith("<<"):
            return found[0]
        words = json.loads(found[2]) if found[2].startswith("[") else shlex.split(found[2])
        return found[1] + json.dumps([*map(moved, words[:-1]), *words[-1:]])

    def bind(found: re.Match[str]) -> str:
        fields = dict(field.partition("=")[::2] for field in found[0].removeprefix("--mount=").split(","))
        fields["source"] = moved(fields.pop("src", fields.get("source", ".")))
        return "--mount=" + ",".join(f"{key}={value}" if value else key for key, value in fields.items())

    joined = _CONTINUED_COPY.sub(lambda found: re.sub(r"\\[ \t]*\n", " ", found[0]), text)
    rewritten = _BIND.sub(bind, _COPY.sub(copy, joined))
    if ignore is None:
        beside = [dockerfile + ".dockerignore", os.path.join(os.path.dirname(dockerfile), ".dockerignore")] if dockerfile else []
        ignore = next((FilePatternMatcher.from_file(path) for path in (*beside, os.path.join(folder, ".dockerignore")) if os.path.isfile(path)), ())
    wanted = FilePatternMatcher(*patterns)
    return rewritten, {path: source for path, source in (walk(folder, ignore) if patterns else {}).items() if wanted(PurePath(path))}
