"""Sets the variables of the function's secrets, from the file that SKEP_VARIABLES names (common/runner/runner_variables.h).

The instance that becomes a snapshot has neither their values nor their names, so it notes what could have seen them. snapshot_process.py says
what this module may import.
"""

from __future__ import annotations

import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

PATH_VARIABLE = "SKEP_VARIABLES"
ALL = "*"  # A use is this, a name, the start of names and a star, or a star and their end.
# These modules act for their callers.
GO_BETWEENS = ("os", "subprocess", "collections", "_collections_abc", "copy", "contextlib", "skep_runner", "_skep_snapshot")
# What these libraries look for if they go through all variables, or start a program.
LIBRARY_USES = {
    "ctypes": (),
    "multiprocessing": (),  # Its processes note their own uses.
    "platform": (),
    "uuid": (),
    "urllib": ("*_proxy", "*_PROXY"),
    "joblib": ("JOBLIB_*", "LOKY_*"),
    "matplotlib": ("MPL*",),
    "numpy": ("NPY_*",),
    "torch": ("TORCH*", "PYTORCH_*", "NCCL_*"),
    "tqdm": ("TQDM_*",),
    "triton": ("TRITON_*",),
    "vllm": ("VLLM_*", "NCCL_*"),
}

uses: dict[str, str] = {}  # with what the code has done
loaded: list[str] = []  # the names that `load` has set
shared_path = ""  # of the file for the uses of other processes than the runner; empty unless they are watched
runner_pid = 0


def note(use: str, deed: str = "") -> None:
    if use in uses:
        return
    uses[use] = deed
    if os.getpid() != runner_pid:  # That process has made the directory.
        with open(shared_path, "ab") as file:
            file.write(os.fsencode(f"{use}\0{deed}\0"))


def package_of(frame: Any) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def note_all(deed: str) -> None:
    frame: Any = sys._getframe(1)
    while frame is not None and package_of(frame) in GO_BETWEENS:
        frame = frame.f_back
    if frame is None or frame.f_code.co_filename.endswith("/skep_runner.py"):
        return  # The runner itself has done it.
    place = "/".join(frame.f_code.co_filename.split("/")[-2:])
    for use in LIBRARY_USES.get(package_of(frame), (ALL,)):
        note(use, f"{place}:{frame.f_lineno} {deed}")


class WatchedEnviron(os._Environ):  # type: ignore[type-arg]
    """`get` and `in` come here too. In a cold instance, an assignment would replace the secret's value."""

    def __getitem__(self, name: Any) -> Any:
        note(os.fsdecode(self.encodekey(name)))
        return super().__getitem__(name)

    def __setitem__(self, name: Any, value: Any) -> None:
        super().__setitem__(name, value)
        note(os.fsdecode(name))

    def __iter__(self) -> Iterator[Any]:
        note_all("reads all variables")
        return super().__iter__()


def watched(start: Callable[..., Any]) -> Callable[..., Any]:
    def begin(*args: Any, **kwargs: Any) -> Any:
        if shared_path:
            note_all("starts a program")
        return start(*args, **kwargs)

    begin.__name__, begin.__doc__ = start.__name__, start.__doc__
    return begin


def watch(path: str, *, is_runner: bool) -> None:
    """Called before the code of a snapshot is loaded."""
    import _posixsubprocess

    global shared_path, runner_pid
    shared_path, runner_pid = path, os.getpid() if is_runner else 0
    os.environ.__class__ = os.environb.__class__ = WatchedEnviron
    _posixsubprocess.fork_exec = watched(_posixsubprocess.fork_exec)
    subprocess: Any = sys.modules.get("subprocess")
    if hasattr(subprocess, "_fork_exec"):  # A .pth file or a sitecustomize has imported it, and it keeps the plain function.
        subprocess._fork_exec = _posixsubprocess.fork_exec
    for name in ("system", "posix_spawn", "posix_spawnp", "execv", "execve"):
        setattr(os, name, watched(getattr(os, name)))


def all_uses(path: str) -> dict[str, str]:
    """Those of all processes, for the runner."""
    try:
        with open(path, "rb") as file:
            words = os.fsdecode(file.read()).split("\0")
    except FileNotFoundError:
        return uses
    return {**dict(zip(words[::2], words[1::2])), **uses}


def first_used(path: str) -> str | None:
    """Returns a variable of the secrets that the code has missed before `load`."""
    missed = all_uses(path)
    starts = tuple(use[:-1] for use in missed if use.endswith(ALL))
    ends = tuple(use[1:] for use in missed if use.startswith(ALL))
    return next((name for name in loaded if name in missed or name.startswith(starts) or name.endswith(ends)), None)


def load() -> None:
    """Sets the variables, unless that is done."""
    global shared_path
    if os.environ.__class__ is WatchedEnviron:
        os.environ.__class__ = os.environb.__class__ = os._Environ
    shared_path = ""
    path = os.environ.pop(PATH_VARIABLE, None)
    if path is not None:
        with open(path, "rb") as file:
            variables = dict(os.fsdecode(entry).split("=", 1) for entry in file.read().split(b"\0") if entry)
        os.environ.update(variables)
        loaded[:] = sorted(variables)
