"""Sandbox: a private instance for commands and files.

It has two sets of methods. `run`, `start`, `read` and `write` have twins for asyncio such as
`arun`. `exec`, `open`, `wait` and the others of programs for Modal have `.aio`.
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import posixpath
import time
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Literal, Protocol, cast, overload

from .._caller import aio
from .._caller.aio import Waits, dual, dual_iter_static, dual_static
from .._caller.aliases import Command, Duration
from .._caller.console import explain
from .._caller.errors import Canceled, Crashed, Failed, Gone, Invalid, Timeout
from .._caller.function import Function
from .._caller.options import key_or_random, milliseconds_of
from .._caller.refusals import Refused, caller, refuse, refuse_keywords
from .._caller.sandbox_errors import SandboxTerminatedError, SandboxTimeoutError
from .._caller.waiting import run
from . import sandbox_end, sandbox_labels, sandbox_settings
from .connection import Answer
from .container_process import ContainerProcess, StreamReader, StreamType, StreamWriter
from .exec_arguments import check_command, variables_of
from .exec_messages import ExecResponse, exec_encode
from .forward import Forwarder
from .hold import Hold
from .limits import EXEC_DATA_BYTES, LONG_WAIT_S
from .process import Completed, Process, bytes_of
from .request import Request, error_of
from .sandbox_files import FileIO, Filesystem
from .tunnels import Tunnel, on_domain, on_loopback, ports_of, stop_forwarding
from .waiting import BLOCKING, LOOP, Waiter, waiter_of

if TYPE_CHECKING:
    from ..app.application import App
    from ..app.image import Image
    from ..app.sandbox import SandboxMaker
    from ..app.sandbox_lookup import SandboxFinder
    from ..app.secret import Secret
    from ..app.volume import Volume

EXEC_TRIES_MAX = 5  # after a crash; one more try learns why the sandbox has ended
USE_URL = "use url(PORT)"
ENTRY_KEY = "entry-point"
_ATTACH_WAIT = "10m"  # for a sandbox that has no instance yet
_SNAPSHOT_SECONDS = 30 * 24 * 3600


class _Exec(Protocol):
    """The type of Sandbox.exec, whose result depends on `text`."""

    @overload
    def __call__(
        self,
        *args: str,
        stdout: StreamType = ...,
        stderr: StreamType = ...,
        timeout: float | None = ...,
        workdir: str | None = ...,
        env: Mapping[str, str | None] | None = ...,
        secrets: Collection[Secret] | None = ...,
        text: Literal[True] = ...,
        bufsize: int = ...,
        pty: bool = ...,
    ) -> ContainerProcess[str]: ...

    @overload
    def __call__(
        self,
        *args: str,
        stdout: StreamType = ...,
        stderr: StreamType = ...,
        timeout: float | None = ...,
        workdir: str | None = ...,
        env: Mapping[str, str | None] | None = ...,
        secrets: Collection[Secret] | None = ...,
        text: Literal[False],
        bufsize: int = ...,
        pty: bool = ...,
    ) -> ContainerProcess[bytes]: ...

    async def aio(
        self,
        *args: str,
        stdout: StreamType = ...,
        stderr: StreamType = ...,
        timeout: float | None = ...,
        workdir: str | None = ...,
        env: Mapping[str, str | None] | None = ...,
        secrets: Collection[Secret] | None = ...,
        text: bool = ...,
        bufsize: int = ...,
        pty: bool = ...,
    ) -> ContainerProcess[Any]: ...


def _typed_by_text(method: object) -> _Exec:
    """A dual method cannot have overloads of its own."""
    return cast(_Exec, method)


def _maker(waits: Waits) -> SandboxMaker:
    """Images and deploys belong to the library, which a node does not have without an App."""
    # lint: allow upward-import: Sandbox.create builds an image and deploys a function.
    from skep.app.sandbox import SandboxMaker

    return SandboxMaker(waits)


def _finder(waits: Waits) -> SandboxFinder:
    # lint: allow upward-import: The library knows the namespace, and the names of applications.
    from skep.app.sandbox_lookup import SandboxFinder

    return SandboxFinder(waits)


class Sandbox(Hold):
    """A private instance for commands and files.

    `Sandbox.create` makes it from an image, and `Function.sandbox` from a deployed function. It
    outlives your program until its timeout, unless you end it, as a `with` block does. Its methods
    then raise Gone. A program or file that cannot be used raises OSError.

    `id` is for `from_id`, `skep.attach` and `skep shell`. `returncode` is None until `wait` or
    `poll` has seen the end.

    Example:
        image = skep.Image.debian_slim().pip_install("numpy")

        with skep.Sandbox.create(image=image, timeout=600) as box:
            box.write("pi.py", "import numpy; print(numpy.pi)")
            print(box.run("python pi.py").stdout)

            for line in box.exec("ls", "/", bufsize=1).stdout:
                print(line, end="")
    """

    def __init__(self, of: Function) -> None:
        super().__init__(of)
        self.returncode: int | None = None
        self._forwarder: Forwarder | None = None
        self._end: sandbox_end.End | None = None
        # These three come from Sandbox.create.
        self._env: dict[str, str] = {}
        self._workdir: str | None = None
        self._entry: ContainerProcess[str] | None = None
        self._is_loaded = True  # False until a sandbox of `list` has its instance and those three.

    # ---- Getting a sandbox ----

    @dual_static
    @staticmethod
    async def create(
        waits: Waits,
        /,
        *args: str,
        app: App | None = None,
        name: str | None = None,
        tags: Mapping[str, str] | None = None,
        image: Image | None = None,
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        timeout: float | None = 300,
        idle_timeout: float | None = None,
        workdir: str | None = None,
        gpu: str | None = None,
        cpu: float | tuple[float, float] | None = None,
        memory: int | tuple[int, int] | None = None,
        block_network: bool = False,
        outbound_cidr_allowlist: Sequence[str] | None = None,
        pty: bool = False,
        encrypted_ports: Sequence[int] = (),
        unencrypted_ports: Sequence[int] = (),
        h2_ports: Sequence[int] = (),
        saved: str | None = None,
        manifest: Mapping[str, Any] | None = None,
        **rest: None,
    ) -> Sandbox:
        """Creates a sandbox, and returns it when it runs. You need the permission to deploy.

        It runs under gVisor, and raises Invalid with a GPU or if no node offers gVisor. For code
        that you trust, `manifest={"isolation": "cell"}` shares the node's kernel instead.

        Example:
            box = skep.Sandbox.create("python3", "-m", "http.server", "8000", timeout=600)
            print(box.url(8000))

        Args:
            args: The words of an entry point, whose exit ends the sandbox. The default is the
                image's `cmd`. Without any, the sandbox waits for commands.
            app: The application for `list` and `from_name`. Its name begins the name of the
                sandbox's function.
            name: For `from_name`. Raises AlreadyExistsError while you have an open sandbox of that
                name in the application.
            tags: Strings by which `list` selects sandboxes.
            image: The files. The default is `Image.debian_slim()`.
            env: Environment variables of all commands.
            secrets: Secrets, which become such variables.
            volumes: A Volume for each path to mount.
            timeout: The seconds after which the sandbox ends. None and 0 give the most, 24 hours.
            idle_timeout: The seconds without a command after which it ends, at least 5.
            workdir: The absolute path in which commands and relative paths begin. It is created.
            gpu: A model such as "L4", with a count as in "H100:2", or "any".
            cpu: The CPUs to reserve, or a pair of that request and a limit.
            memory: The same for memory, in MiB.
            block_network: Allows no outbound connection.
            outbound_cidr_allowlist: Allows connections only to these ranges, such as "10.1.0.0/16".
            pty: Gives the entry point a terminal.
            encrypted_ports: The ports of HTTP servers that `tunnels` opens.
            unencrypted_ports: The same. A tunnel carries no other protocol than HTTP.
            h2_ports: The same. The server gets HTTP/1.1.
            saved: Starts with the files that `save` has stored under this name.
            manifest: Any other keys of skep.yaml.
        """
        maker = _maker(waits)
        args = args or maker.default_command(image)
        timeout, idle_timeout = timeout or maker.SECONDS_MAX, idle_timeout or None
        more = maker.more_keys(manifest, block_network, outbound_cidr_allowlist, rest)
        maker.check(args, rest, timeout, idle_timeout, workdir, pty)
        ports = ports_of(
            encrypted_ports=encrypted_ports, unencrypted_ports=unencrypted_ports, h2_ports=h2_ports
        )
        labels = await maker.labels(app, name, tags)
        image, saved = await waits.thread(maker.root, image, saved)
        variables = variables_of(secrets, env)
        options = {
            "image": image,
            "secrets": [secret for secret in secrets or () if secret.read is None],
            "volumes": dict(volumes or {}),
            "cpu": cpu,
            "memory": memory,
            "gpu": gpu,
            "block_network": block_network,
        }
        idle_seconds = idle_timeout or maker.SECONDS_MAX
        box = await maker.open(
            app, options, more, idle_seconds, labels, timeout=timeout, saved=saved, ports=ports
        )
        box._env = variables
        box._workdir = workdir
        await maker.prepare(box, args, pty)
        return box

    @dual_static
    @staticmethod
    async def from_id(
        waits: Waits, /, sandbox_id: str, client: object = None, **rest: None
    ) -> Sandbox:
        """Returns a sandbox that you have created, also in another process.

        Unlike `skep.attach`, it knows the variables, the working directory and the entry point of
        `create`, and also returns a sandbox that has ended, for its `returncode` and the entry
        point's unread output.
        """
        refuse_keywords("Sandbox.from_id", {"client": client, **rest})
        return await _finder(waits).by_id(sandbox_id)

    @dual_static
    @staticmethod
    async def from_name(
        waits: Waits,
        /,
        app_name: str,
        name: str,
        *,
        environment_name: str | None = None,
        **rest: None,
    ) -> Sandbox:
        """Returns your open sandbox of that application and name, or raises NotFoundError.

        `environment_name` is the namespace.
        """
        refuse_keywords("Sandbox.from_name", rest)
        return await _finder(waits).by_name(app_name, name, environment_name)

    @dual_iter_static
    @staticmethod
    async def list(
        waits: Waits,
        /,
        *,
        app_id: str | None = None,
        tags: Mapping[str, str] | None = None,
        **rest: None,
    ) -> AsyncIterator[Sandbox]:
        """Yields the open sandboxes that you have made with `create`, the newest first.

        Listing does not keep a sandbox from becoming idle.

        Example:
            for box in skep.Sandbox.list(tags={"run": "7"}):
                box.terminate()

        Args:
            app_id: Only those of the App with this `app_id`.
            tags: Only those that have all of these tags.
        """
        refuse_keywords("Sandbox.list", rest)
        for box in await _finder(waits).select(app_id, tags):
            yield box

    async def _load(self, waiter: Waiter) -> None:
        """Learns the instance, and what `create` was given. Raises Gone."""
        if self._is_loaded:
            return
        if not self.instance:
            attached = await Sandbox._attach(self._client, waiter, self.id, _ATTACH_WAIT)
            self.instance, self.revision = attached.instance, attached.revision
        self._env, self._workdir, has_entry = await sandbox_settings.read(self, waiter)
        if has_entry and self._entry is None:
            self._follow(Process._started(self, ENTRY_KEY))
        self._is_loaded = True

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Sandbox:
        """Returns the sandbox itself, which needs no further lookup."""
        refuse_keywords("Sandbox.hydrate", {"client": client})
        return self

    @dual
    async def wait_until_ready(self, waits: Waits, *, timeout: float = 300) -> None:
        """Waits at most `timeout` seconds until the sandbox runs. Raises Gone if it has ended."""
        await Sandbox._attach(self._client, waiter_of(waits), self.id, timeout)

    @dual
    async def _get_task_id(self, waits: Waits) -> str:
        """SWE-ReX calls this private method of Modal's client at each start."""
        return self.instance

    @property
    def object_id(self) -> str:
        """The same as `id`."""
        return self.id

    @dual
    async def get_tags(self, waits: Waits) -> dict[str, str]:
        """Returns the sandbox's tags, also after its end."""
        outcome = await self._outcome(self._client, waiter_of(waits), self.id)
        return sandbox_labels.decode_tags(outcome.get("tags", ""))

    @dual
    async def set_tags(self, waits: Waits, /, tags: Mapping[str, str], **rest: None) -> None:
        """Replaces all tags of an open sandbox."""
        refuse_keywords("Sandbox.set_tags", rest)
        await self._act(waiter_of(waits), "sandbox.tag", {"tags": sandbox_labels.encode_tags(tags)})

    # ---- Commands ----

    async def _process(
        self,
        waiter: Waiter,
        command: Command,
        env: Mapping[str, str] | None,
        cwd: str | None,
        timeout: Duration | None,
    ) -> Process:
        await self._load(waiter)
        directory = await self._path(waiter, cwd) if cwd else self._workdir
        return Process(self, command, {**self._env, **(env or {})}, directory, timeout)

    def run(
        self,
        command: Command,
        *,
        stdin: bytes | str = b"",
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        check: bool = False,
    ) -> Completed:
        """Runs a command to its end: a list of words, or a line for `sh`.

        `timeout` kills its process group. With `check`, a code other than 0 raises Failed or
        Timeout.

        Example:
            done = box.run(["wc", "-w"], stdin="two words", check=True)
            print(done.stdout)
        """
        process = run(self._process(BLOCKING, command, env, cwd, timeout))
        return run(process._run(BLOCKING, bytes_of("stdin", stdin), check))

    async def arun(
        self,
        command: Command,
        *,
        stdin: bytes | str = b"",
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        check: bool = False,
    ) -> Completed:
        """`run` for asyncio."""
        process = await self._process(LOOP, command, env, cwd, timeout)
        return await process._run(LOOP, bytes_of("stdin", stdin), check)

    def start(
        self,
        command: Command,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        tty: bool = False,
        drop: bool = False,
    ) -> Process:
        """Starts a command as `run` does, and returns at once. `tty` gives it a terminal.

        The command blocks once 4 MiB of its output are unread, unless `drop` lets the oldest output
        go. So start a server with `drop=True`.
        """
        process = run(self._process(BLOCKING, command, env, cwd, timeout))
        return run(process._start(BLOCKING, tty, drop))

    async def astart(
        self,
        command: Command,
        *,
        env: Mapping[str, str] | None = None,
        cwd: str | None = None,
        timeout: Duration | None = None,
        tty: bool = False,
        drop: bool = False,
    ) -> Process:
        """`start` for asyncio."""
        process = await self._process(LOOP, command, env, cwd, timeout)
        return await process._start(LOOP, tty, drop)

    @_typed_by_text
    @dual
    async def exec(
        self,
        waits: Waits,
        /,
        *args: str,
        stdout: StreamType = StreamType.PIPE,
        stderr: StreamType = StreamType.PIPE,
        timeout: float | None = None,
        workdir: str | None = None,
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        text: bool = True,
        bufsize: int = -1,
        pty: bool = False,
        **rest: None,
    ) -> ContainerProcess[Any]:
        """Starts a command, and returns a process with three streams.

        A missing program raises FileNotFoundError.

        Example:
            process = box.exec("python3", "-c", "print(6 * 7)")
            print(process.stdout.read(), process.wait())

        Args:
            args: The command's words.
            stdout: PIPE keeps the output for you to read, STDOUT prints it, and DEVNULL drops it.
            stderr: The same for standard error.
            timeout: The seconds after which the command is killed. Its return code is then -1.
                0 is no limit.
            workdir: An absolute path that replaces the sandbox's working directory.
            env: Further environment variables.
            secrets: Further secrets, except those of `Secret.from_name`.
            text: Whether the streams give text. Otherwise they give bytes.
            bufsize: With 1, iterating over a stream gives lines.
            pty: Gives the command a terminal.
        """
        refuse_keywords("Sandbox.exec", rest)
        check_command(args, workdir)
        if any(secret.read is None for secret in secrets or ()):
            refuse("a stored secret in Sandbox.exec", "pass it to Sandbox.create")
        by_line = bufsize == 1
        if bufsize not in (-1, 1) or (by_line and not text):
            raise Invalid(f"{caller()}: bufsize= is -1, or 1 for lines of text")
        stdout, stderr = StreamType(stdout), StreamType(stderr)
        is_unread = StreamType.PIPE not in (stdout, stderr)
        variables = variables_of(secrets, env)
        process = await self._process(waiter_of(waits), args, variables, workdir, timeout or None)
        await process._start(waiter_of(waits), tty=pty, drop=is_unread)
        return ContainerProcess(process, stdout, stderr, text, by_line)

    async def _run_tool(
        self, waits: Waits, words: Sequence[str], env: Mapping[str, str], stdin: bytes
    ) -> Completed:
        """Runs a command without the variables and the directory of `create`, such as its PATH."""
        return await Process(self, words, env, None, None)._run(waiter_of(waits), stdin, False)

    async def _ask(
        self,
        waiter: Waiter,
        fields: Iterable[tuple[str, object]],
        data: bytes | memoryview = b"",
        waits: float = 0.0,
    ) -> ExecResponse:
        """Every request is safe to repeat."""
        body = exec_encode([*fields, ("wait_ms", math.ceil(waits * 1000))], data)

        async def send(is_repeat: bool) -> Answer:
            try:
                self._check_open()
                return await self._send(waiter, Request("POST", "", "call", body=body, waits=waits))
            except Gone as error:
                error._doubted = error._doubted or is_repeat
                raise

        for tries in range(EXEC_TRIES_MAX - 1):
            with contextlib.suppress(Crashed, Timeout, Canceled):
                return ExecResponse((await send(is_repeat=tries > 0)).body)
        return ExecResponse((await send(is_repeat=True)).body)

    # ---- Files ----

    async def _path(self, waiter: Waiter, path: str) -> str:
        await self._load(waiter)
        return posixpath.join(self._workdir, path) if self._workdir else path

    def read(self, path: str) -> bytes:
        """Returns the content of a file."""
        return run(self._read(BLOCKING, path))

    async def aread(self, path: str) -> bytes:
        """`read` for asyncio."""
        return await self._read(LOOP, path)

    async def _read(self, waiter: Waiter, path: str) -> bytes:
        return await self._read_at(waiter, await self._path(waiter, path))

    async def _read_at(self, waiter: Waiter, path: str) -> bytes:
        content = bytearray()
        while True:
            fields = [("op", "read"), ("path", path), ("offset", len(content))]
            part = await self._ask(waiter, fields)
            content += part.data
            if part["eof"] or not part.data:
                return bytes(content)

    def write(self, path: str, data: bytes | str, *, mode: int = 0) -> None:
        """Creates or replaces a file, and creates its directories. `mode` sets its permissions."""
        run(self._write(BLOCKING, path, bytes_of("data", data), mode))

    async def awrite(self, path: str, data: bytes | str, *, mode: int = 0) -> None:
        """`write` for asyncio."""
        await self._write(LOOP, path, bytes_of("data", data), mode)

    async def _write(self, waiter: Waiter, path: str, data: bytes, mode: int) -> None:
        await self._write_at(waiter, await self._path(waiter, path), data, mode)

    async def _write_at(
        self, waiter: Waiter, path: str, data: bytes, mode: int = 0, start: int = 0
    ) -> None:
        """A `start` of 0 replaces the file."""
        for offset in range(0, max(len(data), 1), EXEC_DATA_BYTES):
            end = offset + EXEC_DATA_BYTES
            part_mode = mode
            if mode and end < len(data):
                part_mode |= 0o200  # A mode without write permission would refuse further parts.
            fields = {"op": "write", "path": path, "offset": start + offset, "mode": part_mode}
            await self._ask(waiter, fields.items(), data[offset:end])

    @property
    def filesystem(self) -> Filesystem:
        """Lists, describes, copies and removes the sandbox's files."""
        return Filesystem(self)

    @dual
    async def open(self, waits: Waits, path: str, mode: str = "r") -> FileIO:
        """Opens a file with a mode of the built-in `open`. Its content is held in your process."""
        return await FileIO(self.filesystem, os.fspath(path), mode)._load(waits)

    @dual
    async def ls(self, waits: Waits, path: str) -> Sequence[str]:
        """Returns the names in a directory, in order."""
        return [info.name for info in await waits.run(self.filesystem.list_files, path)]

    @dual
    async def mkdir(self, waits: Waits, path: str, parents: bool = False) -> None:
        """Creates a directory. With `parents`, as `mkdir -p` does."""
        await waits.run(self.filesystem.make_directory, path, create_parents=parents)

    @dual
    async def rm(self, waits: Waits, path: str, recursive: bool = False) -> None:
        """Removes a file or an empty directory, or with `recursive` any directory."""
        await waits.run(self.filesystem.remove, path, recursive=recursive)

    @dual
    async def reload_volumes(self, waits: Waits, *, timeout: float = 55) -> None:
        """Returns at once, within any `timeout`, since a mounted volume is always current."""

    def save(self, name: str) -> None:
        """Saves the files outside volumes, and replaces your earlier save of that name.

        The sandbox goes on. `saved=NAME` starts a new sandbox with these files.

        Example:
            box.run("apt-get update && apt-get install -y gcc", check=True)
            box.save("compiler")
            other = skep.Sandbox.create(saved="compiler")
        """
        run(self._save(BLOCKING, name))

    async def asave(self, name: str) -> None:
        """`save` for asyncio."""
        await self._save(LOOP, name)

    @dual
    async def snapshot_filesystem(
        self, waits: Waits, timeout: float | None = None, *, ttl: float | None = _SNAPSHOT_SECONDS
    ) -> Image:
        """Saves the files outside volumes, and returns an image for `Sandbox.create`.

        The sandbox goes on. `Image.from_id` finds the image by its `object_id`, for you alone.

        Example:
            image = box.snapshot_filesystem()
            other = skep.Sandbox.create(image=skep.Image.from_id(image.object_id))

        Args:
            timeout: The seconds after which it gives up, and raises Timeout.
            ttl: The seconds for which the image is kept. None gives the most, 365 days.
        """
        return await _maker(waits).snapshot(self, timeout, ttl)

    async def _save(
        self, waiter: Waiter, name: str, timeout: float | None = None, **more: int
    ) -> None:
        self._check_open()
        await self._load(waiter)
        until = time.monotonic() + (timeout or math.inf)
        request = Request(
            "POST",
            self._function._path + "/sandboxes/save",
            "call",
            {"sandbox": self.id, "instance": self.instance, "saved": name, **more},
            key=key_or_random(None),  # It makes each repetition wait for the same save.
            waits=LONG_WAIT_S,
            needs=("done",),
            not_found=Gone,
        )
        while not (await self._client._request(waiter, request)).json["done"]:
            if time.monotonic() >= until:
                raise Timeout(f"the sandbox's files were not saved within {timeout} s")

    # ---- Ports ----

    def url(
        self, port: int, path: str = "/", *, expires: Duration = "1h", forward: bool = False
    ) -> str:
        """Returns a link to an HTTP server in the sandbox.

        Anyone who has the link can use that port until it expires or the sandbox ends. With
        `forward`, or if the cluster has no domain for sandboxes, the link leads to a local port
        that this process serves.
        """
        return run(self._url(BLOCKING, port, path, expires, forward))

    async def aurl(
        self, port: int, path: str = "/", *, expires: Duration = "1h", forward: bool = False
    ) -> str:
        """`url` for asyncio."""
        return await self._url(LOOP, port, path, expires, forward)

    async def _url(
        self, waiter: Waiter, port: int, path: str, expires: Duration, forward: bool
    ) -> str:
        if not isinstance(path, str) or not path.startswith("/"):
            raise Invalid("path: it must begin with /")
        arguments = {"port": str(port), "for": f"{milliseconds_of('expires', expires)}ms"}
        answer = await self._act(waiter, "sandbox.url", arguments, needs=("message", "detail"))
        origin = answer["message"].partition("/?")[0]
        if forward or not origin:
            origin = f"http://127.0.0.1:{await self._forwarded_port(waiter)}"
        target, mark, fragment = path.partition("#")
        separator = "&" if "?" in target else "?"
        return f"{origin}{target}{separator}skep-link={answer['detail']}{mark}{fragment}"

    @dual
    async def tunnels(self, waits: Waits, timeout: float = 50) -> dict[int, Tunnel]:
        """Returns a Tunnel for each port that was declared when the sandbox was created.

        If the cluster has no domain for sandboxes, a tunnel is a local port that this process
        serves. The sandbox is running already, so nothing waits for `timeout`.
        """
        self._check_open()
        answer = await self._act(waiter_of(waits), "sandbox.tunnels", {}, needs=("message",))
        labels = answer.get("detail", "").split()
        if answer["message"]:
            return on_domain(labels, answer["message"])
        return await on_loopback(self._client, waiter_of(waits), self.id, labels)

    async def _forwarded_port(self, waiter: Waiter) -> int:
        if self._forwarder is None:
            (await Forwarder.connect(self._client, waiter)).close()  # It may be refused.
        if self._forwarder is None:  # Another task may have been faster.
            self._forwarder = Forwarder(self._client)
        return self._forwarder.port

    async def _act(
        self, waiter: Waiter, action: str, arguments: Mapping[str, str], needs: tuple[str, ...] = ()
    ) -> dict[str, Any]:
        body = json.dumps({"name": self.id, "args": arguments}).encode()
        request = Request(
            "POST", f"/actions/{action}", "call", body=body, needs=needs, not_found=Gone
        )
        return (await self._client._request(waiter, request)).json

    # ---- The entry point ----

    def _follow(self, entry: Process) -> None:
        self._entry = ContainerProcess(
            entry,
            StreamType.PIPE,
            StreamType.PIPE,
            text=True,
            by_line=True,
            on_end=self._entry_ended,
        )

    async def _entry_ended(self, waits: Waits, end: int | Gone) -> bytes:
        if isinstance(end, Gone):
            await self._look(waits)
            self._set_end(sandbox_end.unexplained(str(end)))  # The outcome may not be there yet.
            if self._end is not None and self._end.lacks_output:
                explain(f"the cluster has not kept the unread output of the sandbox {self.id}")
        else:
            with contextlib.suppress(Gone, Invalid):  # It has ended already.
                await self._record_exit(waits, end)
            self._set_end(sandbox_end.exited(end))
        return self._end.output if self._end else b""

    async def _record_exit(self, waits: Waits, code: int) -> None:
        """Ends the sandbox with that code. Its node does so too, but that may take a moment."""
        arguments = {"reason": sandbox_end.exit_reason(code), "exit_code": str(code)}
        await self._act(waiter_of(waits), "invocation.cancel", arguments)

    def _entry_point(self) -> ContainerProcess[str]:
        try:
            run(self._load(BLOCKING))
        except Gone:
            run(self._look(aio.BLOCKING))
        if self._entry is None and self._end is not None and self._end.cause == sandbox_end.EXIT:
            self._follow(Process._started(self, ENTRY_KEY))
        if self._entry is None:
            self._check_open()
            raise Invalid(
                f"{caller()}: the sandbox has no entry point; use the streams of what exec returns"
            )
        return self._entry

    @property
    def stdin(self) -> StreamWriter:
        """The standard input of the entry point."""
        return self._entry_point().stdin

    @property
    def stdout(self) -> StreamReader[str]:
        """The standard output of the entry point. Only the last 4 MiB that are unread are kept."""
        return self._entry_point().stdout

    @property
    def stderr(self) -> StreamReader[str]:
        """The standard error of the entry point."""
        return self._entry_point().stderr

    # ---- The end ----

    def _set_end(self, end: sandbox_end.End) -> None:
        """The first end that this object learns stands."""
        if self._end is None:
            self._end = end
            self.returncode = end.returncode
            self._stop_forwarding()

    def _check_open(self) -> None:
        if self._end is not None:
            raise error_of(Gone, {"message": self._end.message, "invocation": self.id})

    async def _look(self, waits: Waits) -> None:
        """Asks whether the sandbox has ended. That does not keep it from becoming idle."""
        if self._end is not None:
            return
        try:
            outcome = await self._outcome(self._client, waiter_of(waits), self.id)
        except Gone as forgotten:
            self._set_end(sandbox_end.unexplained(str(forgotten)))
            return
        if outcome["state"] != "queued":
            self._set_end(sandbox_end.of(outcome))

    @dual
    async def poll(self, waits: Waits) -> int | None:
        """Returns None while the sandbox runs, and then its return code.

        That is the entry point's code, 124 after `timeout` or `idle_timeout`, and otherwise 137.
        """
        if self._entry is not None:
            await waits.run(self._entry.poll)
        else:
            await self._look(waits)
        return self.returncode

    @dual
    async def wait(self, waits: Waits, raise_on_termination: bool = True) -> None:
        """Waits until the sandbox has ended, and sets `returncode`.

        Raises SandboxTimeoutError after `timeout`. With `raise_on_termination`, any other end than
        the entry point's exit raises SandboxTerminatedError.
        """
        if self._entry is not None:
            await waits.run(self._entry.wait)
        while self._end is None:
            with contextlib.suppress(Canceled, Failed, Timeout, Gone):
                await waits.call(self._client.invocation(self.id), "result")
            await self._look(waits)
        if self._end.cause == sandbox_end.TIMEOUT:
            raise SandboxTimeoutError(self._end.message)
        if raise_on_termination and self._end.cause != sandbox_end.EXIT:
            raise SandboxTerminatedError(self._end.message)

    @dual
    async def terminate(self, waits: Waits, *, wait: bool = False) -> int | None:
        """Ends the sandbox as `close` does. With `wait`, returns its return code.

        The entry point's output so far stays readable.
        """
        if self._entry is not None:
            await waits.run(self._entry.poll)
        if self._end is None:
            await self._close(waiter_of(waits))
            await self._look(waits)  # It may have ended earlier, for another reason.
        return self.returncode if wait else None

    @dual
    async def detach(self, waits: Waits) -> None:
        """Returns at once, since a client keeps no connection for a sandbox."""

    def _stop_forwarding(self) -> None:
        stop_forwarding(self.id)
        forwarder, self._forwarder = self._forwarder, None
        if forwarder is not None:
            forwarder.close()

    async def _close(self, waiter: Waiter) -> None:
        self._stop_forwarding()
        await super()._close(waiter)

    create_connect_token = Refused(USE_URL)
    snapshot_directory = Refused("keep the files in a Volume")
    watch = Refused("poll with ls")
