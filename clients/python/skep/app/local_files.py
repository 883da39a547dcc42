"""Chooses the program's local files, and puts them into the directory that is deployed."""

from __future__ import annotations

import contextlib
import fnmatch
import importlib.util
import json
import os
import re
import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path, PurePath

import skep

from . import credential_file, place, values
from .image import FilePath, Ignore

# What a deploy of any directory leaves out.
NEVER = frozenset(
    ".git .hg .svn .venv __pycache__ .pytest_cache .mypy_cache .ruff_cache .tox .nox .DS_Store "
    ".skepignore".split()
)
RULES_FILE = ".skepignore"
LOCKS_SUFFIX = ".skep-locks"
Files = dict[str, str]  # the local file for each relative path
_LINK_BYTES_MIN = 1 << 20


def _matches(pattern: list[str], parts: tuple[str, ...]) -> bool:
    """A pattern that matches a directory also matches what is below it."""
    if not pattern:
        return True
    first, rest = pattern[0], pattern[1:]
    if first.startswith("**"):
        if first != "**":  # **.py is **/*.py
            rest = [first[1:], *rest]
        return any(_matches(rest, parts[at:]) for at in range(len(parts)))
    if not parts or not fnmatch.fnmatchcase(parts[0], first.replace("[^", "[!")):
        return False
    return _matches(rest, parts[1:])


class FilePatternMatcher:
    """Matches relative paths with patterns as in .dockerignore. `~matcher` matches the others.

    Example:
        only_python = ~skep.FilePatternMatcher("**/*.py")
        image = skep.Image.debian_slim().add_local_dir("src", "/root/src", ignore=only_python)
    """

    def __init__(self, *pattern: str) -> None:
        self._rules: list[tuple[bool, list[str]]] = []  # whether it matches, and a pattern's parts
        self._unread_file: str | None = None
        for line in pattern:
            rule = line.strip()
            if rule and not line.startswith("#"):
                parts = [part for part in rule.lstrip("!").split("/") if part not in ("", ".")]
                self._rules.append((not rule.startswith("!"), parts))

    @staticmethod
    def from_file(file_path: FilePath) -> FilePatternMatcher:
        """Takes a pattern from each line of a file, which is read at the matcher's first use."""
        matcher = FilePatternMatcher()
        matcher._unread_file = os.path.abspath(file_path)
        return matcher

    def _loaded(self) -> list[tuple[bool, list[str]]]:
        if self._unread_file is not None:
            data = Path(self._unread_file).read_bytes()
            lines = data.decode(json.detect_encoding(data)).splitlines()
            self._rules = FilePatternMatcher(*lines)._rules
            self._unread_file = None
        return self._rules

    def _has_exceptions(self) -> bool:
        return not all(matches for matches, _ in self._loaded())

    def _names_exception(self, path: PurePath) -> bool:
        """Whether an exception names the path itself, as !.git and !.git/HEAD name .git."""
        return any(
            part.strip("*")
            and fnmatch.fnmatchcase(path.name, part)
            and _matches(pattern[: at + 1], path.parts)
            for matches, pattern in self._loaded()
            if not matches
            for at, part in enumerate(pattern)
        )

    def _names_file(self, path: PurePath, *, as_exception: bool) -> bool:
        """Whether a pattern matches the file, and ends in its very name."""
        return any(
            matches != as_exception
            and pattern[-1:] == [path.name]
            and _matches(pattern, path.parts)
            for matches, pattern in self._loaded()
        )

    def _may_match_below(self, directory: PurePath) -> bool:
        return any(_may_reach(pattern, directory.parts) for _, pattern in self._loaded())

    def __call__(self, path: PurePath) -> bool:
        for matches, pattern in reversed(self._loaded()):
            if pattern and _matches(pattern, path.parts):
                return matches
        return False

    def __invert__(self) -> Callable[[PurePath], bool]:
        return lambda path: not self(path)


def _may_reach(pattern: list[str], parts: tuple[str, ...]) -> bool:
    """Whether the pattern matches the directory, or may match something below it."""
    if any(part.startswith("**") for part in pattern):
        return True
    return _matches(pattern[: len(parts)], parts)


def _holds_credentials(path: str, source: str) -> bool:
    """The upload has the content of a link's target, so the target's name counts too."""
    names = [path]
    if os.path.islink(source):
        names.append("/".join(Path(source).resolve().parts[-2:]))
    return any(credential_file.holds_credentials(name, source) for name in names)


def walk(folder: str, ignore: Ignore, sources: FilePatternMatcher | None = None) -> Files:
    """Follows links, except into a directory that contains the link.

    With the `sources` of a Dockerfile, only those are listed, and an exception in `ignore` can
    include a name of NEVER. Credentials are left out unless an exception or a source names them.
    """
    skips: Callable[[Path], bool]
    if callable(ignore):
        skips = ignore
    else:
        skips = FilePatternMatcher(*([ignore] if isinstance(ignore, str) else ignore))
    # An exception or a function may keep a file below a directory that it leaves out.
    prunes = isinstance(skips, FilePatternMatcher) and not skips._has_exceptions()

    def is_wanted(path: Path, is_directory: bool) -> bool:
        if sources is None:
            return path.name not in NEVER
        is_restored = isinstance(skips, FilePatternMatcher) and skips._names_exception(path)
        if path.name == RULES_FILE or (path.name in NEVER and not is_restored):
            return False
        return sources._may_match_below(path) if is_directory else sources(path)

    def below(relative: Path, above: tuple[str, ...]) -> Iterator[tuple[str, str]]:
        for entry in sorted(os.scandir(os.path.join(folder, relative)), key=lambda each: each.name):
            path = relative / entry.name
            if not is_wanted(path, entry.is_dir()) or entry.name.endswith(LOCKS_SUFFIX):
                continue
            if entry.is_file() and not skips(path):
                yield path.as_posix(), entry.path
            elif entry.is_dir() and not (prunes and skips(path)):
                real = os.path.realpath(entry.path)
                if real not in above:
                    yield from below(path, (*above, real))

    def is_named(path: PurePath) -> bool:
        if isinstance(skips, FilePatternMatcher) and skips._names_file(path, as_exception=True):
            return True
        return sources is not None and sources._names_file(path, as_exception=False)

    files = dict(below(Path(), (os.path.realpath(folder),)))
    credentials = [
        path
        for path, source in files.items()
        if _holds_credentials(path, source) and not is_named(PurePath(path))
    ]
    if credentials:
        place.note(
            f"{folder}: {credential_file.left_out(credentials)}; use a Secret, "
            f'or add "!{credentials[0]}" to ignore= to upload that file'
        )
    for path in credentials:
        del files[path]
    return files


def _rule_for(path: str) -> str:
    """A rule may not have a backslash or an invisible character, so a wildcard stands for those."""
    parts = re.split("[\\\\\xa0\ufeff\u200b]+", path)
    return "/" + "*".join(re.sub(r"""[][*?#'" ]""", r"\\\g<0>", part) for part in parts)


def restore_names(files: Files, folder: Path) -> None:
    """Lets the deploy keep all the files in that directory, since the program has chosen them."""
    rules = sorted(NEVER.intersection(name for path in files for name in path.split("/")))
    rules += [
        _rule_for(path)
        for path, source in files.items()
        if credential_file.holds_credentials(path, source)
    ]
    if rules:
        (folder / RULES_FILE).write_bytes("".join(f"!{rule}\n" for rule in rules).encode())


def import_name(module: str) -> str:
    """The name under which an instance imports the module. A script becomes a module."""
    if module != "__main__":
        return module
    main = sys.modules[module]
    spec = getattr(main, "__spec__", None)
    name: str = spec.name if spec else Path(main.__file__ or "").stem
    values.main_name = name
    return name


def _is_not_python(path: Path) -> bool:
    return path.suffix != ".py"


def of_module(name: str, ignore: Ignore | None = None) -> Files:
    """The files of the top-level module or package, by their paths below an entry of sys.path."""
    top = import_name(name).partition(".")[0]
    is_script = name == "__main__" and "." not in import_name(name)
    if loaded := sys.modules.get("__main__" if is_script else top):
        folders, origin = getattr(loaded, "__path__", None), getattr(loaded, "__file__", None)
    elif spec := importlib.util.find_spec(top):
        folders, origin = spec.submodule_search_locations, spec.origin
    else:
        folders = origin = None
    if folders:
        files = {}
        for folder in folders:
            found = walk(folder, _is_not_python if ignore is None else ignore)
            files.update({f"{top}/{path}": source for path, source in found.items()})
        return files
    if not origin or not os.path.isfile(origin):
        raise skep.Invalid(f"there is no module {top} with a file on this machine")
    path = top + ".py" if name == "__main__" else os.path.basename(origin)
    return {path: os.path.abspath(origin)}


def of_siblings(name: str) -> Files:
    """The modules that the program has imported from its own directory."""
    own_path, own_source = next(iter(of_module(name).items()))
    folder = own_source[: -len(own_path)]
    if os.path.basename(os.path.dirname(folder)) in ("site-packages", "dist-packages"):
        return {}  # The neighbors of an installed module would hide the image's packages.
    found = {}
    for key, module in list(sys.modules.items()):
        source = os.path.abspath(getattr(module, "__dict__", {}).get("__file__") or "")
        expected = folder + key.replace(".", os.sep)
        is_sibling = source in (expected + ".py", os.path.join(expected, "__init__.py"))
        if is_sibling and key.partition(".")[0] != "skep":
            found[source[len(folder) :].replace(os.sep, "/")] = source
    return found


def locks_of(program: str) -> Path | None:
    """The directory for the lock files of the program in that file."""
    return Path(program).resolve().with_suffix(LOCKS_SUFFIX) if program else None


def put(files: Files, folder: Path, *, link: bool = True) -> None:
    """A hard link costs no space, and keeps the time by which a deploy recognizes a large file."""
    folder.mkdir(parents=True, exist_ok=True)
    for path, source in files.items():
        target = folder / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.unlink(missing_ok=True)
        with contextlib.suppress(OSError):
            if link and os.path.getsize(source) > _LINK_BYTES_MIN:
                os.link(os.path.realpath(source), target)
                continue
        shutil.copy2(source, target)
