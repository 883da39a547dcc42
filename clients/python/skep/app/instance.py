"""Starts an instance or a build step: puts the local files at their paths, imports the program, and finds its function."""

from __future__ import annotations

import importlib
import os
import resource
import sys
from typing import Any

from .place import ALIAS, INSTANCE, enable_alias, set_modal_variables

_HOME = "/root"
_COPY_BYTES_MAX = 8 << 20  # A larger file gets a link, so that it takes no memory.
_PIECE_BYTES = 1 << 20


def _needs_copy(source: str, size: int, folder: str) -> bool:
    """A link leads to a read-only layer, and programs open a database for writing even to read it. Half of the whole space stays for the program."""
    if size < _COPY_BYTES_MAX:
        return True
    with open(source, "rb") as file:
        head = file.read(16)
    if head != b"SQLite format 3\0" and head[8:12] != b"DUCK":
        return False
    space = os.statvfs(folder)
    return space.f_bavail * space.f_frsize - size >= space.f_blocks * space.f_frsize // 2


def _place_files(source: str, target: str, is_mounted: set[str]) -> None:
    """A program expects real files beside its own, and may write there."""
    os.makedirs(target, exist_ok=True)
    for entry in os.scandir(source):
        path = os.path.join(target, entry.name)
        if entry.is_dir():
            if path not in is_mounted:
                _place_files(entry.path, path, is_mounted)
            continue
        if os.path.lexists(path):
            os.unlink(path)
        if not _needs_copy(entry.path, (status := entry.stat()).st_size, target):
            os.symlink(entry.path, path)
            continue
        with open(entry.path, "rb") as reader, open(os.open(path, os.O_WRONLY | os.O_CREAT, status.st_mode & 0o777 | 0o200), "wb") as writer:
            while piece := reader.read(_PIECE_BYTES):
                writer.write(piece)


def _link_volume(path: str, mount: str) -> None:
    """The sandbox keeps that path for itself, so the volume is mounted elsewhere."""
    os.makedirs(os.path.dirname(path), exist_ok=True)
    if os.path.isdir(path) and not os.path.islink(path):
        os.rmdir(path)
    os.symlink(mount, path)


def _allow_many_files() -> None:
    """Crawlers and data loaders exceed the usual 1,024, which containers do not have."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def _enter(code: str) -> None:
    files, workdir = os.path.join(code, INSTANCE["files"]), INSTANCE.get("workdir", _HOME)
    home = _HOME
    if os.access(_HOME, os.W_OK) or os.access("/", os.W_OK):
        with open("/proc/self/mounts", encoding="utf-8", errors="replace") as mounts:  # A volume hides the files below it, and must not get them.
            _place_files(files, "/", {line.split()[1] for line in mounts} - {"/tmp"})
    elif others := [name for name in os.listdir(files) if "/" + name != _HOME]:
        raise OSError(f"the local files in /{others[0]} need a writable root, which this node does not offer")
    else:
        home, workdir = "/tmp" + _HOME, workdir if workdir.startswith("/tmp") or os.path.ismount(workdir) else "/tmp" + workdir
        _place_files(files, "/tmp", set())
    for path, mount in INSTANCE.get("links", {}).items():
        _link_volume(path, mount)
    os.makedirs(workdir := os.path.expandvars(workdir), exist_ok=True)
    os.chdir(workdir)
    # Other Python processes find the program's modules, and this library before the node's partial package. Those of multiprocessing get sys.path.
    library = os.path.join(code, "_skep_library")
    sys.path[:] = [*dict.fromkeys((workdir, home)), library, *(path for path in sys.path if path not in (code, library))]
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (home, library, os.environ.get("PYTHONPATH"))))
    os.environ["PWD"] = workdir
    if base := os.environ.get("PYTHONUSERBASE"):  # The runner's Python ignores the variable.
        import site

        before = list(sys.path)
        site.addsitedir(f"{base}/lib/python3.{sys.version_info[1]}/site-packages")
        added = [path for path in sys.path if path not in before]
        at = next((at for at, path in enumerate(before) if path.endswith("site-packages")), len(before))
        sys.path[:] = before[:at] + added + before[at:]


def _import(name: str) -> Any:
    """A file may have the name of a module that the runner has loaded, or a dot in its name."""
    path = next((path for folder in sys.path[:2] if os.path.isfile(path := os.path.join(folder, name + ".py"))), None)
    if path is None:
        return importlib.import_module(name)
    from importlib import util

    spec = util.spec_from_file_location(name, path)
    assert spec is not None and spec.loader is not None
    module = sys.modules[name] = util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def _run_step(folder: str) -> None:
    from . import values

    with open(os.path.join(folder, "call"), "rb") as file:
        data = file.read()
    with open(os.path.join(folder, "module"), encoding="utf-8") as file:
        sys.path[:0] = [folder, os.getcwd(), _HOME]
        found = _import(file.read())
    name, args, kwargs = values.loads(data)
    for word in name.split("."):
        found = getattr(found, word)
    result = (found.local if hasattr(found, "get_raw_f") else found)(*args, **kwargs)
    if hasattr(result, "__await__"):
        import asyncio

        asyncio.run(result)


def open_sibling_urls() -> None:
    if "siblings" in INSTANCE:
        from . import siblings

        siblings.open_urls(INSTANCE["urls"], INSTANCE["siblings"])


def start(code: str) -> dict[str, Any]:
    """Returns the handler and the hooks of _skep_start.py. A web_server does not return."""
    if os.path.isdir(ALIAS):  # A deploy adds it only on request.
        enable_alias()
    if "step" in INSTANCE:
        _run_step(code)
        return {}
    is_server = "SKEP_READY" in os.environ  # Only a server's runner has a test of readiness.
    if is_server:
        from . import server_start

        server_start.begin()
    _allow_many_files()
    _enter(code)
    set_modal_variables()
    if os.environ.get("SKEP_SNAPSHOT") != "memory":  # Otherwise, the restored instance does that.
        open_sibling_urls()
    try:
        _import(INSTANCE["module"])
    except Exception as error:  # A failed start quotes only the log's last line, which names the file of the handler.
        import traceback

        own = [frame for frame in traceback.extract_tb(error.__traceback__) if frame.filename.startswith((_HOME, "/tmp" + _HOME))]
        at = f"{os.path.basename(own[-1].filename)}:{own[-1].lineno}" if own else INSTANCE["module"]
        raise ImportError(f"{at}: {type(error).__name__}: {error}") from error
    from . import application, handlers, image

    units = [app._units[INSTANCE["unit"]] for app in application.APPS if INSTANCE["unit"] in app._units]
    if not units:
        raise LookupError(f"the import of {INSTANCE['module']} does not define {INSTANCE['unit']} in an instance; is it under a condition?")
    unit = max(reversed(units), key=lambda each: bool(each.raw.__module__ == INSTANCE["module"]))
    steps = (unit.options.get("image") or unit.app.image).steps
    for failed, failure in image.FAILED_IMPORTS:
        if failed.steps == steps:
            raise failure
    served = handlers.Served(unit, INSTANCE["members"])
    if is_server:
        server_start.serve(served)
    return {"handle": served.handler(), "after_restore": served.after_restore, "_skep_has_enter": served.has_enter()}
