"""The work of `Sandbox.create` and `Sandbox.from_id`.

A sandbox belongs to a function, which is deployed on demand. Sandboxes with the same image,
resources, volumes and stored secrets share that function.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import skep

from .. import exception
from .._caller.aio import Waits
from .._client import sandbox_end
from .._client.exec_arguments import check_command
from .._client.process import Process
from .._client.request import path_part
from .._client.sandbox import Sandbox
from .._client.waiting import waiter_of
from . import cluster, deploy_tool, leased, manifest, place

if TYPE_CHECKING:
    from .application import App

_SECONDS_MAX = 24 * 3600
_IDLE_SECONDS_MIN = 5
_UNREAD_SECONDS = 300  # A sandbox keeps the output of an entry point that has exited for this long.
# Tells from_id the variables, the working directory and whether there is an entry point. It has
# secrets, and /dev/shm is neither saved nor on a disk.
_SETTINGS_FILE = "/dev/shm/.skep-sandbox"
# Clients of release 0.2.0 use only this file. Newer clients write no secret to it.
_OLD_SETTINGS_FILE = "/tmp/.skep-sandbox"
_ENTRY_KEY = "entry-point"


def _check_local(what: str) -> None:
    if not place.is_local():
        place.refuse(
            f"{what} inside a function",
            "create the sandbox in a local entrypoint, "
            "or run the command in the function with subprocess",
        )


def _digest(keys: dict[str, Any], stage: Path) -> str:
    digest = hashlib.sha256(json.dumps(keys, sort_keys=True).encode())
    for path in sorted(stage.rglob("*")):
        size = path.stat().st_size if path.is_file() else 0
        digest.update(b"%s\0%o %d\0" % (bytes(path.relative_to(stage)), path.stat().st_mode, size))
        if path.is_file():
            with path.open("rb") as file:
                while piece := file.read(1 << 20):
                    digest.update(piece)
    return digest.hexdigest()[:12]


def _function_keys(
    plan: manifest.Plan, options: dict[str, Any], more: Mapping[str, Any], idle_seconds: float
) -> dict[str, Any]:
    keys = {**plan.sandbox_keys(env=None, **options), **leased.function_keys(idle_seconds)}
    if "image" in keys:
        keys["code"] = manifest.CODE_FOLDER
    if cluster.has_gvisor() and not options["gpu"]:
        keys["isolation"] = "gvisor"
    elif "isolation" not in more:
        why = "gVisor has no GPUs" if cluster.has_gvisor() else "no node offers gVisor"
        place.note(
            f"{why}, so this sandbox shares the node's kernel; do not run strangers' code in it"
        )
    manifest._merge(keys, more)
    return keys


class SandboxMaker:
    def __init__(self, waits: Waits) -> None:
        self._waits = waits

    @staticmethod
    def check(
        args: Sequence[str],
        rest: Mapping[str, object],
        timeout: float,
        idle_timeout: float | None,
        workdir: str | None,
        pty: bool,
    ) -> None:
        """Checks the arguments of Sandbox.create."""
        _check_local("Sandbox.create")
        place.refuse_keywords("Sandbox.create", rest)
        check_command(args, workdir)
        idle_is_valid = idle_timeout is None or _IDLE_SECONDS_MIN <= idle_timeout <= _SECONDS_MAX
        if not (0 < timeout <= _SECONDS_MAX and idle_is_valid):
            raise skep.Invalid(
                f"{place.caller()}: timeout= and idle_timeout= are at most {_SECONDS_MAX} s, "
                f"and idle_timeout= is at least {_IDLE_SECONDS_MIN} s"
            )
        if pty and not args:
            place.refuse("pty= for a sandbox without an entry point", "pass it to exec")
        if args and idle_timeout:
            place.note(f"{place.caller()}: a sandbox is not idle while its entry point runs")

    @staticmethod
    def idle_seconds(args: Sequence[str], idle_timeout: float | None) -> float:
        if idle_timeout:
            return idle_timeout
        return _UNREAD_SECONDS if args else _SECONDS_MAX

    async def open(
        self,
        app: App | None,
        options: dict[str, Any],
        more: Mapping[str, Any],
        idle_seconds: float,
        **chosen: object,
    ) -> Sandbox:
        """`options` and `more` describe the function. `chosen` goes to Function.sandbox."""
        app_name = app._title() if app else "skep"
        keeps_layers = False
        while True:
            with tempfile.TemporaryDirectory(prefix="skep-") as stage:
                plan = await self._waits.thread(manifest.Plan, app_name, Path(stage))
                plan.keeps_layers = keeps_layers
                keys = await self._waits.thread(_function_keys, plan, options, more, idle_seconds)
                try:
                    return await self._open_planned(plan, keys, chosen)
                except deploy_tool.DeployFailed:
                    if keeps_layers or not plan.can_keep_layers():
                        raise
            place.note("the build steps have failed; trying read-only package layers instead")
            keeps_layers = True

    async def _open_planned(
        self, plan: manifest.Plan, keys: dict[str, Any], chosen: Mapping[str, object]
    ) -> Sandbox:
        digest = await self._waits.thread(_digest, keys, plan.stage)
        name = leased.function_name(digest, plan.app_name, "sandbox")

        def deploy() -> None:
            plan.explain()
            plan.put_secrets(name)
            cluster.deploy({name: keys}, plan.stage, lease=name, detached=True)

        return await leased.open_sandbox(self._waits, name, deploy, **chosen)

    async def prepare(
        self, box: Sandbox, args: Sequence[str], plain: dict[str, str], pty: bool, is_saved: bool
    ) -> None:
        """Starts the entry point. A failure ends the sandbox. `plain` is `env` without secrets."""
        try:
            if box._workdir:
                await self._waits.run(box.filesystem.make_directory, box._workdir)
            # A save may have brought the old file with the settings of another sandbox.
            if args or box._env or box._workdir or is_saved:
                await self._write_settings(box, _SETTINGS_FILE, box._env, bool(args))
            if args or plain or box._workdir or is_saved:
                await self._write_settings(box, _OLD_SETTINGS_FILE, plain, bool(args))
            if args:
                entry = box._process(args, None, None, None)
                entry._key = _ENTRY_KEY
                # Nobody may ever read the output, so the oldest output is dropped.
                box._follow(await entry._start(waiter_of(self._waits), tty=pty, drop=True))
        except BaseException:
            with contextlib.suppress(skep.Error):
                await self._waits.call(box, "close")
            raise

    async def _write_settings(
        self, box: Sandbox, path: str, variables: dict[str, str], has_entry: bool
    ) -> None:
        settings = json.dumps([variables, box._workdir, has_entry])
        await self._waits.call(box, "write", path, settings, mode=0o600)

    async def _read_settings(self, box: Sandbox) -> None:
        for path in (_SETTINGS_FILE, _OLD_SETTINGS_FILE):
            with contextlib.suppress(FileNotFoundError):
                settings = await self._waits.call(box, "read", path)
                break
        else:
            return
        try:
            variables, workdir, has_entry = json.loads(settings)
            box._env = {str(name): str(value) for name, value in dict(variables).items()}
        except (ValueError, TypeError, RecursionError):
            raise skep.Invalid(
                f"a command of the sandbox has changed {path}; use skep.attach"
            ) from None
        box._workdir = str(workdir) if workdir else None
        if has_entry:
            box._follow(Process._started(box, _ENTRY_KEY))

    async def find(self, sandbox_id: str) -> Sandbox:
        _check_local("Sandbox.from_id")
        try:
            box: Sandbox = await self._waits.call(cluster.client(), "attach", sandbox_id)
            await self._read_settings(box)
        except skep.Gone as gone:
            return await self._find_ended(sandbox_id, gone)
        return box

    async def _find_ended(self, sandbox_id: str, gone: skep.Gone) -> Sandbox:
        client = cluster.client()
        try:
            outcome = await Sandbox._outcome(
                client, waiter_of(self._waits), path_part("sandbox id", sandbox_id)
            )
        except skep.Gone:
            raise exception.NotFoundError(f"the cluster knows no sandbox {sandbox_id}") from None
        box = Sandbox(client.function(outcome["function"]))
        box.id = sandbox_id
        if outcome["state"] == "queued":  # Its instance was lost, and its end is not recorded yet.
            box._set_end(sandbox_end.unexplained(str(gone)))
        else:
            box._set_end(sandbox_end.of(outcome))
        return box
