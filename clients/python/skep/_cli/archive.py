"""A function's directory as the tar archive that a builder takes. The builder checks everything again."""

from __future__ import annotations

import contextlib
import fnmatch
import hashlib
import io
import json
import os
import pathlib
import posixpath
import stat
import tarfile
from collections.abc import Iterator
from typing import Any

from .. import _client as skep
from ..app import credential_file
from . import console, ignore, manifest

BYTES_MAX = 256 << 20
LARGE_BYTES = 8 << 20  # cli/common/large_files.h has the same number.
LARGE_BYTES_MAX = 256 << 30
ENTRIES_MAX = 50000
DEPTH_MAX = 64
HAS_MODES = os.name != "nt"
# A deploy reads these even if .skepignore leaves them out of the code. cli/common/builder_files.c has the same list.
READ_IF_IGNORED = (".skepignore", "skep.yaml", "*.lock", "package-lock.json", "npm-shrinkwrap.json", "pnpm-lock.yaml", "pnpm-workspace.yaml", "package.json",
                   "pyproject.toml", "pylock.toml", ".python-version", "requirements*.txt", "environment*.yml", "environment*.yaml", "constraints*.txt",
                   "uv.toml", "poetry.toml", "pdm.toml", "bun.lockb", ".npmrc", ".yarnrc", ".yarnrc.yml", ".pnpmfile.cjs", ".gitignore", "*.dockerignore")
# cli/common/workspace_roots.c has the same lists.
ROOT_PROJECTS = ("pyproject.toml", "package.json", "pnpm-workspace.yaml")
ROOT_LOCKS = ("uv.lock", "pylock.toml", "poetry.lock", "pdm.lock", "package-lock.json", "pnpm-lock.yaml", "yarn.lock", "bun.lock", "bun.lockb",
              "npm-shrinkwrap.json")
_PROJECT_BYTES_MAX = 1 << 20
_PIECE_BYTES = 4 << 20
_SLOW_BYTES = 256 << 20
_JUNCTION = 0xA0000003
_ADVICE = f"{ignore.FILE} can exclude"


def _status(path: str) -> os.stat_result:
    """Windows reports a junction as a directory, but it may lead anywhere, as a symbolic link does."""
    status = os.lstat(path)
    return os.stat_result((stat.S_IFLNK, *status[1:])) if getattr(status, "st_reparse_tag", 0) == _JUNCTION else status


def _is_read_by_deploy(name: str) -> bool:
    return any(fnmatch.fnmatchcase(name, each) for each in READ_IF_IGNORED)


def _root_files(directory: pathlib.Path) -> dict[str, str]:
    """The project files and the names of the lock files, if the directory may be the root of a workspace."""
    files = {}
    for name in ROOT_PROJECTS:
        with contextlib.suppress(OSError, UnicodeError):
            if (directory / name).is_file() and (directory / name).stat().st_size <= _PROJECT_BYTES_MAX:
                data = (directory / name).read_bytes()
                files[name] = data.decode(json.detect_encoding(data))
    files = {name: text for name, text in files.items() if "\0" not in text}
    if "pnpm-workspace.yaml" not in files and not any("workspace" in text for text in files.values()):
        return {}
    return files | {name: "" for name in ROOT_LOCKS if os.path.exists(directory / name)}


def _roots_above(directory: str) -> list[dict[str, object]]:
    """With these files, the builder recognizes a member of a workspace as a local deploy does."""
    own, roots = pathlib.Path(directory), list[dict[str, object]]()
    for child in reversed([own, *own.parents][:-1]):
        files = _root_files(child.parent)
        if files or roots:
            roots.append({"files": files, "child": child.name})
    return roots


class Archive:
    """A builder's input. Without `with_modules`, each node_modules is sent empty, since packages.npm usually replaces it.

    With `withholds`, each large file is empty in `data`, and `files` describes it. With `paths`, which builders have asked for, the archive has only
    those and what a plan needs. The attribute is None if it has all files anyway.
    """

    def __init__(self, directory: str, with_modules: bool, withholds: bool = True, paths: list[str] | None = None) -> None:
        self.files: dict[str, dict[str, Any]] = {}
        self.credentials: list[str] = []  # left out, since no rule names them
        self._withholds = withholds
        self._lacks_modules = False
        self._root = os.path.realpath(directory)
        self._entries = self._bytes = 0
        if not os.path.isfile(os.path.join(self._root, "skep.yaml")):
            raise skep.Invalid(f"{os.path.join(directory, 'skep.yaml')}: no such file")
        builds = manifest.builds(self._root)
        contexts = [ignore.DockerRules(self._root, *pair) for pair in builds.dockerfiles]
        self._contexts = [] if builds.has_code else contexts
        first = ["skep.yaml"]  # These suffice for a plan, together with READ_IF_IGNORED.
        for dockerfile, context in builds.dockerfiles:
            first += [dockerfile.removeprefix("./"), dockerfile.removeprefix("./") + ".dockerignore", posixpath.join(context, ".dockerignore")]
        self.paths = paths if builds.context_suffices and self._are_plain(first) else None
        self._reads = [""] if self.paths is None else first + self.paths
        self._with_modules = with_modules or self.paths is not None
        self._originals: dict[str, int | str | None] = {}  # the permissions and link targets that the archive does not keep
        data = io.BytesIO()
        with tarfile.open(fileobj=data, mode="w", format=tarfile.GNU_FORMAT, encoding="utf-8", errors="strict") as self._tar:
            self._walk("", ignore.parse(ignore.ALWAYS) + [rule for each in contexts for rule in each.restored])
        self._originals.update(dict.fromkeys(self.credentials))
        head = {"without_modules": self._lacks_modules, "above": _roots_above(self._root), "originals": self._originals}
        head["own_secrets"] = os.environ.get("_SKEP_OWN_SECRETS", "")  # cli/deploy/remote_deploy.h
        line = head if self.paths is None else [head | {"paths": self.paths}]
        self.data = json.dumps(line).encode() + b"\n" + data.getvalue()

    def _are_plain(self, names: list[str]) -> bool:
        """Whether a builder can plan without the targets of links, and each name is a pattern for itself."""
        paths = [os.path.join(self._root, *name.split("/")) for name in names]
        return all(os.path.realpath(path) == path for path in paths) and not any("[" in name for name in names)

    def _is_unused(self, path: str, mode: int) -> bool:
        """Docker leaves sockets out too."""
        if not self._contexts:
            return False
        is_read = any(ignore.reaches(pattern, path, stat.S_ISDIR(mode) or stat.S_ISLNK(mode)) for pattern in self._reads)
        return not is_read or stat.S_ISSOCK(mode) or all(each.excludes(path, stat.S_ISDIR(mode)) for each in self._contexts)

    def _is_credential(self, path: str, mode: int) -> bool:
        if stat.S_ISREG(mode):
            return credential_file.holds_credentials(path, os.path.join(self._root, path))
        return stat.S_ISLNK(mode) and credential_file.holds_credentials(path, None)

    def pieces(self, variables: list[str], needed: set[str]) -> Iterator[bytes]:
        """The whole input, with those large files that a builder has asked for."""
        if self.files or variables:
            files = {path: file | {"sent": path in needed} for path, file in self.files.items()}
            size = len(self.data) - self.data.index(b"\n") - 1
            yield json.dumps([{"archive_bytes": size, "files": files, "variables": variables}]).encode() + b"\n"
        yield self.data
        for path, file in self.files.items():
            if path in needed:
                yield from self._read(path, file["bytes"])

    def _read(self, path: str, size: int) -> Iterator[bytes]:
        with open(os.path.join(self._root, path), "rb") as file:
            for at in range(0, size, _PIECE_BYTES):
                piece = file.read(_PIECE_BYTES)
                if len(piece) != min(_PIECE_BYTES, size - at) or os.fstat(file.fileno()).st_size != size:
                    raise skep.Invalid(f"{path}: changed while it was read")
                yield piece

    def _withhold(self, path: str, size: int) -> None:
        if size > LARGE_BYTES_MAX:
            raise skep.Invalid(f"{path}: is larger than a layer can be ({LARGE_BYTES_MAX >> 30} GiB); use a volume")
        if size >= _SLOW_BYTES:
            console.warn(f"reading {path} ({size >> 20} MiB)")
        digest = hashlib.sha256()
        for piece in self._read(path, size):
            digest.update(piece)
        self.files[path] = {"bytes": size, "sha256": digest.hexdigest()}

    def _walk(self, base: str, rules: list[ignore.Rule]) -> None:
        directory = os.path.join(self._root, base)
        rules = rules + ignore.load(self._root, base)
        for name in sorted(os.listdir(directory)):
            path = base + name
            status = _status(os.path.join(self._root, path))
            rule = ignore.decides(rules, path, stat.S_ISDIR(status.st_mode))
            is_file = stat.S_ISREG(status.st_mode) or (stat.S_ISLNK(status.st_mode) and name == ignore.FILE)
            is_forced = is_file and _is_read_by_deploy(name)
            is_wanted = (rule is None or rule.includes) and not self._is_unused(path, status.st_mode)
            if is_wanted and not is_forced and not (rule and rule.names_one_file) and self._is_credential(path, status.st_mode):
                self.credentials.append(path)
            elif is_wanted or is_forced:
                is_emptied = name == "node_modules" and not self._with_modules
                self._lacks_modules = self._lacks_modules or is_emptied
                self._add(path, os.stat_result((stat.S_IFDIR, *status[1:])) if is_emptied and not is_file else status)
                if stat.S_ISDIR(status.st_mode) and not is_emptied:
                    self._walk(path + "/", rules)

    def _add(self, path: str, status: os.stat_result) -> None:
        self._entries += 1
        is_large = self._withholds and status.st_size >= LARGE_BYTES and not _is_read_by_deploy(path.rpartition("/")[2])
        self._bytes += status.st_size if stat.S_ISREG(status.st_mode) and not is_large else 0
        if self._entries > ENTRIES_MAX:
            raise skep.Invalid(f"{path}: there are more than {ENTRIES_MAX} files and directories; {_ADVICE} some")
        if self._bytes > BYTES_MAX:
            raise skep.Invalid(f"{path}: the directory holds more than {BYTES_MAX >> 20} MiB; {_ADVICE} some, and a volume can hold data")
        if path.count("/") >= DEPTH_MAX or any(c < " " or "\ud800" <= c <= "\udfff" for c in path):
            raise skep.Invalid(f"{ascii(path)}: a path must be printable UTF-8 of at most {DEPTH_MAX} levels")
        entry, content = tarfile.TarInfo(path), b""
        if stat.S_ISREG(status.st_mode):
            with open(os.path.join(self._root, path), "rb") as file:
                content = file.read(4 if is_large else BYTES_MAX + 1)
            is_program = status.st_mode & 0o111 if HAS_MODES else content.startswith((b"#!", b"\x7fELF"))
            if is_large:
                self._withhold(path, status.st_size)
                content = b""
            entry.size, entry.mode = len(content), 0o755 if is_program else 0o644
        elif stat.S_ISDIR(status.st_mode):
            entry.type = tarfile.DIRTYPE
        elif stat.S_ISLNK(status.st_mode):
            entry.type, entry.linkname = tarfile.SYMTYPE, self._target(path)
        else:
            raise skep.Invalid(f"{path}: a device, socket or named pipe cannot be packed; {_ADVICE} it")
        if HAS_MODES and entry.issym():
            self._originals[path] = os.fsencode(os.readlink(os.path.join(self._root, path))).decode(errors="replace")
        elif HAS_MODES and stat.S_IMODE(status.st_mode) != (0o755 if entry.isdir() else entry.mode):
            self._originals[path] = stat.S_IMODE(status.st_mode)
        self._tar.addfile(entry, io.BytesIO(content))

    def _target(self, path: str) -> str:
        """Only the file system knows where a target leads that is absolute, or has .. after a name."""
        link = os.path.join(self._root, path)
        target = os.readlink(link).removeprefix("\\\\?\\")
        parts = [part for part in target.replace(os.sep, "/").split("/") if part not in ("", ".")]
        climbs = parts.count("..")
        if not os.path.isabs(target) and parts[:climbs] == [".."] * climbs and climbs <= path.count("/"):
            return "/".join(parts) or "."
        real = os.path.realpath(os.path.join(os.path.dirname(link), target))
        if not is_inside(real, self._root):
            if self._contexts and HAS_MODES:
                return "."
            raise skep.Invalid(f"{path}: a symbolic link that points outside the directory; {_ADVICE} it")
        return os.path.relpath(real, os.path.dirname(link)).replace(os.sep, "/")


def is_inside(path: str, directory: str) -> bool:
    """Both are absolute, and without links."""
    return os.path.normcase(os.path.join(path, "")).startswith(os.path.normcase(os.path.join(directory, "")))
