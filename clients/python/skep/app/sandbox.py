"""Sandbox: a private instance for commands and files, which outlives its client until its timeout."""

from __future__ import annotations

import contextlib
import json
import os
import re
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Protocol, cast, overload

import skep

from .. import exception
from . import cluster, place
from .aio import Waits, dual, dual_static
from .process import ContainerProcess, StreamReader, StreamType, StreamWriter, waiter
from .refused import Refused
from .sandbox_files import FileIO, Filesystem

if TYPE_CHECKING:
    from .application import App
    from .image import Image
    from .secret import Secret
    from .volume import Volume

_SECONDS_MAX = 24 * 3600
_IDLE_SECONDS_MIN = 5
_UNREAD_SECONDS = 300  # A sandbox keeps the output of an entry point that has exited for this long.
# Tells from_id the variables, the working directory and the entry point. It has secrets, and /dev/shm is neither saved nor on a disk.
_SETTINGS_FILE = "/dev/shm/.skep-sandbox"
_OLD_SETTINGS_FILE = "/tmp/.skep-sandbox"  # Clients of release 0.2.0 use only this file. Newer clients write no secret to it.
_ENTRY_KEY = "entry-point"
_EXITED = "its entry point exited with "
_TIMED_OUT, _KILLED = 124, 137
_NO_PORTS = "use web_server, or skep.attach(sandbox.object_id).url(PORT)"


def _variables(secrets: Collection[Secret] | None, env: Mapping[str, str | None] | None) -> dict[str, str]:
    """Those whose values the client has. They are sent with each command, so they are neither stored in the cluster nor part of the function."""
    variables: dict[str, str | None] = {}
    for secret in secrets or ():
        if secret.read is not None and (data := secret.read()[1]):
            if not data.startswith(b"{"):
                raise skep.Invalid(f"{place.caller()}: Secret.from_dotenv for a sandbox needs the package python-dotenv")
            variables.update(json.loads(data))
    variables.update(env or {})
    if wrong := [name for name, value in variables.items() if not isinstance(value, (str, type(None)))]:
        raise skep.Invalid(f"{place.caller()}: the value of the variable {wrong[0]} is not a string")
    return {name: value for name, value in variables.items() if value is not None}


def _check_local(what: str) -> None:
    if not place.is_local():
        place.refuse(f"{what} inside a function", "create the sandbox in a local entrypoint, or run the command in the function with subprocess")


def _check_command(args: Sequence[object], workdir: str | None) -> None:
    if not all(isinstance(word, str) for word in args):
        raise skep.Invalid(f"{place.caller()}: pass the command's words as separate strings")
    if workdir is not None and not workdir.startswith("/"):
        raise skep.Invalid(f"{place.caller()}: workdir= must be an absolute path")


async def _read_settings(waits: Waits, box: skep.Sandbox) -> Any:
    try:
        return await waits.call(box, "read", _SETTINGS_FILE)
    except FileNotFoundError:
        return await waits.call(box, "read", _OLD_SETTINGS_FILE)


class _Exec(Protocol):
    """The type of Sandbox.exec, whose result depends on `text`."""

    @overload
    def __call__(self, *args: str, stdout: StreamType = ..., stderr: StreamType = ..., timeout: float | None = ..., workdir: str | None = ...,
                 env: Mapping[str, str | None] | None = ..., secrets: Collection[Secret] | None = ..., text: Literal[True] = ..., bufsize: int = ...,
                 pty: bool = ...) -> ContainerProcess[str]: ...

    @overload
    def __call__(self, *args: str, stdout: StreamType = ..., stderr: StreamType = ..., timeout: float | None = ..., workdir: str | None = ...,
                 env: Mapping[str, str | None] | None = ..., secrets: Collection[Secret] | None = ..., text: Literal[False], bufsize: int = ...,
                 pty: bool = ...) -> ContainerProcess[bytes]: ...

    async def aio(self, *args: str, stdout: StreamType = ..., stderr: StreamType = ..., timeout: float | None = ..., workdir: str | None = ...,
                  env: Mapping[str, str | None] | None = ..., secrets: Collection[Secret] | None = ..., text: bool = ..., bufsize: int = ...,
                  pty: bool = ...) -> ContainerProcess[Any]: ...


class Sandbox:
    """`object_id` is also the ID for `skep shell` and skep.attach. Once the sandbox has ended, commands and files raise skep.Gone."""

    def __init__(self, object_id: str, box: skep.Sandbox | None) -> None:
        self.object_id, self._box = object_id, box
        self.returncode: int | None = None  # known after wait or poll
        self.filesystem = Filesystem(self)
        self._env: dict[str, str] = {}
        self._workdir: str | None = None
        self._entry: ContainerProcess[str] | None = None
        self._end = ""  # why it has ended

    def __repr__(self) -> str:
        return f"<Sandbox {self.object_id}>"

    @dual_static
    @staticmethod
    async def create(waits: Waits, /, *args: str, app: App | None = None, image: Image | None = None, env: Mapping[str, str | None] | None = None,
                     secrets: Collection[Secret] | None = None, volumes: Mapping[Any, Volume] | None = None, timeout: float = 300,
                     idle_timeout: float | None = None, workdir: str | None = None, gpu: str | None = None, cpu: float | tuple[float, float] | None = None,
                     memory: int | tuple[int, int] | None = None, block_network: bool = False, pty: bool = False,
                     manifest: Mapping[str, Any] | None = None, **rest: None) -> Sandbox:
        """Returns when the sandbox runs. `args` is its entry point, whose exit ends it. `manifest` has any other keys of skep.yaml."""
        _check_local("Sandbox.create")
        for key in ("encrypted_ports", "unencrypted_ports", "h2_ports"):
            if rest.get(key):
                place.refuse(f"{key}= in Sandbox.create", _NO_PORTS)
        place.refuse_keywords("Sandbox.create", rest)
        _check_command(args, workdir)
        if not 0 < timeout <= _SECONDS_MAX or not (idle_timeout is None or _IDLE_SECONDS_MIN <= idle_timeout <= _SECONDS_MAX):
            raise skep.Invalid(f"{place.caller()}: timeout= and idle_timeout= are at most {_SECONDS_MAX} s, and idle_timeout= is at least {_IDLE_SECONDS_MIN} s")
        if pty and not args:
            place.refuse("pty= for a sandbox without an entry point", "pass it to exec")
        if args and idle_timeout:
            place.note(f"{place.caller()}: a sandbox is not idle while its entry point runs")
        from . import sandbox_function

        variables = _variables(secrets, env)
        options = {"image": image, "secrets": [secret for secret in secrets or () if secret.read is None], "volumes": dict(volumes or {}), "cpu": cpu,
                   "memory": memory, "gpu": gpu, "block_network": block_network}
        idle = idle_timeout or (_UNREAD_SECONDS if args else _SECONDS_MAX)
        box = await sandbox_function.open_sandbox(waits, app._title() if app else "skep", timeout, idle, options, manifest or {})
        made = Sandbox(box.id, box)
        try:
            await made._prepare(waits, args, variables, _variables(None, env), workdir, pty)
        except BaseException:
            with contextlib.suppress(skep.Error):
                await waits.call(box, "close")
            raise
        return made

    async def _prepare(self, waits: Waits, args: Sequence[str], variables: dict[str, str], plain: dict[str, str], workdir: str | None, pty: bool) -> None:
        """`plain` has the variables that are no secrets."""
        box = self._open()
        if workdir:
            await self.filesystem._make_directory(waits, workdir)
        self._env, self._workdir = variables, workdir
        if args or variables or workdir:
            await waits.call(box, "write", _SETTINGS_FILE, json.dumps([variables, workdir, bool(args)]), mode=0o600)
        if args or plain or workdir:
            await waits.call(box, "write", _OLD_SETTINGS_FILE, json.dumps([plain, workdir, bool(args)]), mode=0o600)
        if args:  # Nobody may ever read the output, so the oldest is dropped.
            entry = skep.Process(box, args, variables, workdir, None)
            entry._key = _ENTRY_KEY
            self._follow(await entry._start(waiter(waits), pty, True))

    def _follow(self, entry: skep.Process) -> None:
        self._entry = ContainerProcess(entry, StreamType.PIPE, StreamType.PIPE, True, True, self._entry_ended)

    async def _entry_ended(self, waits: Waits, end: int | skep.Gone) -> None:
        """The reason of the cancellation tells other clients the code."""
        if isinstance(end, int):
            with contextlib.suppress(skep.Gone):
                await waits.call(cluster.client().invocation(self.object_id), "cancel", f"{_EXITED}{end}")
        self._ended(f"{_EXITED}{end}" if isinstance(end, int) else str(end))

    def _ended(self, why: str) -> None:
        if not self._end:
            code = re.search(_EXITED + r"(\d+)", why)
            self._end = why.removeprefix("the sandbox has ended: ")
            self.returncode = int(code[1]) if code else _TIMED_OUT if "timeout has passed" in why or "was idle" in why else _KILLED

    async def _check(self, waits: Waits) -> None:
        """Asks whether it has ended. That does not keep it from becoming idle."""
        try:
            await waits.call(self._open(), "notice")
        except skep.Gone as gone:
            self._ended(str(gone))

    def _open(self) -> skep.Sandbox:
        if self._box is None or self._end:
            raise skep.Gone(f"the sandbox has ended: {self._end}")
        return self._box

    @dual_static
    @staticmethod
    async def from_id(waits: Waits, /, sandbox_id: str, **rest: None) -> Sandbox:
        """A sandbox that you have created, also in another process. One that has ended has only its return code."""
        _check_local("Sandbox.from_id")
        place.refuse_keywords("Sandbox.from_id", rest)
        made = Sandbox(sandbox_id, None)
        try:
            made._box = box = await waits.call(cluster.client(), "attach", sandbox_id)
            env, workdir, has_entry = json.loads(await _read_settings(waits, box))
            made._env, made._workdir = {str(name): str(value) for name, value in dict(env).items()}, str(workdir) if workdir else None
        except FileNotFoundError:
            return made
        except (ValueError, TypeError, RecursionError):
            raise skep.Invalid(f"a command of the sandbox has changed {_SETTINGS_FILE}; use skep.attach") from None
        except skep.Gone as gone:
            if "has ended" not in str(gone):
                raise exception.NotFoundError(f"the cluster knows no sandbox {sandbox_id}") from None
            made._ended(str(gone))
            return made
        if has_entry:
            entry = skep.Process(box, ["true"], None, None, None)
            entry._key, entry._first = _ENTRY_KEY, []  # It has started already.
            made._follow(entry)
        return made

    @dual
    async def _exec(self, waits: Waits, /, *args: str, stdout: StreamType = StreamType.PIPE, stderr: StreamType = StreamType.PIPE, timeout: float | None = None,
                    workdir: str | None = None, env: Mapping[str, str | None] | None = None, secrets: Collection[Secret] | None = None, text: bool = True,
                    bufsize: int = -1, pty: bool = False, **rest: None) -> ContainerProcess[Any]:
        place.refuse_keywords("Sandbox.exec", rest)
        _check_command(args, workdir)
        if any(secret.read is None for secret in secrets or ()):
            place.refuse("a stored secret in Sandbox.exec", "pass it to Sandbox.create")
        if bufsize not in (-1, 1) or (bufsize == 1 and not text):
            raise skep.Invalid(f"{place.caller()}: bufsize= is -1, or 1 for lines of text")
        stdout, stderr = StreamType(stdout), StreamType(stderr)
        started = await waits.call(self._open(), "start", args, env={**self._env, **_variables(secrets, env)}, cwd=workdir or self._workdir, timeout=timeout,
                                   tty=pty, drop=StreamType.PIPE not in (stdout, stderr))
        return ContainerProcess(started, stdout, stderr, text, bufsize == 1)

    @property
    def exec(self) -> _Exec:
        """Starts a command, whose words are the arguments. A missing program raises FileNotFoundError."""
        return cast(_Exec, self._exec)

    def _entry_point(self) -> ContainerProcess[str]:
        if self._entry is None:
            self._open()
            raise skep.Invalid(f"{place.caller()}: the sandbox has no entry point; use the streams of what exec returns")
        return self._entry

    @property
    def stdout(self) -> StreamReader[str]:
        return self._entry_point().stdout

    @property
    def stderr(self) -> StreamReader[str]:
        return self._entry_point().stderr

    @property
    def stdin(self) -> StreamWriter:
        return self._entry_point().stdin

    @dual
    async def poll(self, waits: Waits) -> int | None:
        """None while the sandbox runs. Then the entry point's code, 124 after a timeout, or 137."""
        if self._entry is not None:
            await self._entry._poll(waits)
        else:
            await self._check(waits)
        return self.returncode

    @dual
    async def wait(self, waits: Waits, raise_on_termination: bool = True) -> None:
        """Waits for the end. Raises SandboxTimeoutError after `timeout`, and SandboxTerminatedError if anything but the entry point has ended it."""
        if self._entry is not None:
            await self._entry._finish(waits)
        if not self._end:
            with contextlib.suppress(skep.Canceled, skep.Failed, skep.Timeout, skep.Gone):
                await waits.call(cluster.client().invocation(self.object_id), "result")
            await self._check(waits)
        if "timeout has passed" in self._end:
            raise exception.SandboxTimeoutError(f"the sandbox has ended: {self._end}")
        if raise_on_termination and _EXITED not in self._end:
            raise exception.SandboxTerminatedError(f"the sandbox has ended: {self._end}")

    @dual
    async def terminate(self, waits: Waits, *, wait: bool = False) -> int | None:
        """Ends the sandbox, with its processes and files. With `wait`, returns its return code."""
        if self._entry is not None:
            await self._entry._poll(waits)  # Its output so far stays readable.
        if not self._end:
            await waits.call(self._open(), "close")
            await self._check(waits)  # It may have ended earlier, for another reason.
        return self.returncode if wait else None

    @dual
    async def detach(self, waits: Waits) -> None:
        """Returns at once, since a client keeps no connection for a sandbox."""

    @dual
    async def reload_volumes(self, waits: Waits) -> None:
        """Returns at once, since a mounted volume is always current."""

    @dual
    async def open(self, waits: Waits, path: str, mode: str = "r") -> FileIO:
        return await FileIO(self.filesystem, os.fspath(path), mode)._load(waits)

    @dual
    async def ls(self, waits: Waits, path: str) -> Sequence[str]:
        return [info.name for info in await self.filesystem._list(waits, path)]

    @dual
    async def mkdir(self, waits: Waits, path: str, parents: bool = False) -> None:
        await self.filesystem._make_directory(waits, path, create_parents=parents)

    @dual
    async def rm(self, waits: Waits, path: str, recursive: bool = False) -> None:
        await self.filesystem._remove(waits, path, recursive=recursive)

    tunnels = Refused(_NO_PORTS)
    create_connect_token = Refused(_NO_PORTS)
    snapshot_filesystem = Refused("keep the files in a Volume, or use skep.function(NAME).sandbox(), which has save")
    snapshot_directory = Refused("keep the files in a Volume")
    from_name = Refused("keep its object_id, for example in a Dict, and use from_id")
    set_tags = Refused("keep its object_id in a Dict")
    get_tags = Refused("keep its object_id in a Dict")
    watch = Refused("poll with ls")
    list = Refused("use `skep sandbox list`")
