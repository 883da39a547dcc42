"""Adds this library to a deploy, with its bytecode and the program that starts an instance.

An instance cannot keep bytecode, because its code is read-only. Without shipped bytecode, each
start would compile the library. A deploy leaves out every __pycache__, so the files are in
directories named _bytecode, and the start program redirects Python's loader there. A Python of
another version finds no file with its tag, and compiles the sources.
"""

from __future__ import annotations

import contextlib
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from pathlib import Path

from . import deploy_tool, local_files, place

START = "_skep_start.py"
FOLDER = "_skep_library"
OWN_PYTHON = f"3.{sys.version_info[1]}"
_START_PROGRAM = """\
import os
import sys
from importlib.machinery import FileFinder, SourceFileLoader

library = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_skep_library")


class Loader(SourceFileLoader):
    def get_data(self, path):
        return super().get_data(path.replace("/__pycache__/", "/_bytecode/"))


def finder_of(path):
    if not path.startswith(library):
        raise ImportError(path)
    return FileFinder(path, (Loader, [".py"]))


sys.path_hooks.insert(0, finder_of)
if __name__ == "__main__":
    sys.path.insert(0, library)
import skep

skep.__path__.insert(0, os.path.join(library, "skep"))
from skep.app import instance

if __name__ != "__mp_main__":  # A child of multiprocessing imports its parent's main module.
    globals().update(instance.start(os.path.dirname(library)))
"""
# Takes the directories of the sources and of the result, and the sources' relative paths.
_COMPILE_PROGRAM = """\
import os, py_compile, sys

sources, result, *paths = sys.argv[1:]
for path in paths:
    parent, name = os.path.split(path.removesuffix(".py"))
    target = os.path.join(result, parent, "_bytecode", f"{name}.{sys.implementation.cache_tag}.pyc")
    mode = py_compile.PycInvalidationMode.UNCHECKED_HASH
    py_compile.compile(os.path.join(sources, path), target, path, True, 0, mode)
"""
_COMPILE_S = 300


def _sources() -> local_files.Files:
    """Without the commands and the runner, which comes from the agent.

    The alias comes along if this process has it, and its directory then turns it on in an instance.
    """
    left_out = ["_runner", "_cli", "__main__.py", "py.typed"]
    if not place.has_alias():
        left_out += [os.path.basename(place.ALIAS), "app/alias*.py"]
    return local_files.walk(place.LIBRARY, left_out)


def _interpreter(version: str) -> str | None:
    if version == OWN_PYTHON and sys.implementation.name == "cpython":
        return sys.executable
    return shutil.which(f"python{version}")


def _compile(interpreter: str, paths: Iterable[str], result: Path) -> None:
    """What a process has done before can change its bytecode, and so the revision.

    So a new process compiles, with a fixed hash seed and without this process's settings.
    `result` appears only when it is complete.
    """
    environ = {name: value for name, value in os.environ.items() if not name.startswith("PYTHON")}
    result.parent.mkdir(exist_ok=True)
    partial = tempfile.mkdtemp(dir=result.parent)
    try:
        subprocess.run(
            [interpreter, "-BS", "-c", _COMPILE_PROGRAM, place.LIBRARY, partial, *paths],
            env={**environ, "PYTHONHASHSEED": "0"},
            cwd=partial,  # No module of the author's directory may replace a standard one.
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=_COMPILE_S,
            check=True,
        )
        with contextlib.suppress(OSError):  # Another deploy was faster.
            os.rename(partial, result)
    finally:
        shutil.rmtree(partial, ignore_errors=True)


def _bytecode(version: str, sources: local_files.Files) -> local_files.Files:
    """The files for that version of Python. There are none if this machine cannot make them."""
    interpreter = _interpreter(version)
    if interpreter is None:
        return {}
    modules = {path: source for path, source in sources.items() if path.endswith(".py")}
    digest = hashlib.sha256()
    for path, source in modules.items():
        digest.update(path.encode() + b"\0" + Path(source).read_bytes() + b"\0")
    try:
        cached = deploy_tool.cache() / "bytecode" / f"{version}-{digest.hexdigest()[:16]}"
        if not cached.exists():
            _compile(interpreter, modules, cached)
        return local_files.walk(str(cached), ())
    except (OSError, subprocess.SubprocessError):  # The cache may be read-only.
        return {}


def put(folder: Path, pythons: Iterable[str] = ()) -> None:
    """Writes the library and the start program. `pythons` are the versions that get bytecode."""
    sources = _sources()
    files = dict(sources)
    for version in pythons:
        files.update(_bytecode(version, sources))
    local_files.put(files, folder / FOLDER / "skep", link=False)
    (folder / START).write_bytes(_START_PROGRAM.encode())
