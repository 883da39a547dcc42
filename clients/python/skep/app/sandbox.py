"""The work of `Sandbox.create` and `snapshot_filesystem`.

A sandbox belongs to a function, which is deployed on demand. Sandboxes with the same image,
resources, volumes and stored secrets share that function.
"""

from __future__ import annotations

import contextlib
import hashlib
import ipaddress
import json
import math
import os
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any, NoReturn

import skep

from .. import exception
from .._caller.aio import Waits
from .._client import sandbox_labels, sandbox_settings
from .._client.exec_arguments import check_command
from .._client.process import Process
from .._client.sandbox import ENTRY_KEY, Sandbox
from .._client.sandbox_settings import Settings
from .._client.sandboxes import Sandboxes
from .._client.waiting import waiter_of
from . import cluster, deploy_tool, leased, manifest, place
from .image import SNAPSHOT_PREFIX, Image

if TYPE_CHECKING:
    from .application import App

_SECONDS_MAX = 24 * 3600
_IDLE_SECONDS_MIN = 5
_INSTANCE_WAIT = "10m"
_SNAPSHOT_SECONDS_MAX = 365 * 24 * 3600
# For libraries that call Sandbox.create, and so give their user no way to pass `manifest=`.
_SHARED_KERNEL_VARIABLE = "SKEP_ALLOW_SHARED_KERNEL"
# `verbose` asks for more logs in Modal's dashboard, and `cidr_allowlist` is an older name.
_HANDLED_KEYWORDS = ("verbose", "environment_name", "cidr_allowlist")


def check_local(what: str) -> None:
    if not place.is_local():
        place.refuse(
            f"{what} inside a function",
            "create the sandbox in a local entrypoint, "
            "or run the command in the function with subprocess",
        )


def _egress_rules(ranges: Sequence[str]) -> list[str]:
    rules = []
    for text in ranges:
        try:
            network = ipaddress.ip_network(text, strict=False)
        except ValueError:
            raise skep.Invalid(f"{place.caller()}: {text!r} is not a range of addresses") from None
        address = (
            f"[{network.network_address}]" if network.version == 6 else network.network_address
        )
        rules += [f"{address}/{network.prefixlen}:1-65535/{kind}" for kind in ("tcp", "udp")]
    return rules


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


def _refuse_shared_kernel(has_gpu: bool) -> NoReturn:
    if has_gpu:
        problem = "gVisor has no GPUs; omit gpu="
    else:
        problem = "no node offers gVisor; install runsc on a node whose agent runs as root"
        cluster.offers.cache_clear()  # The next attempt may find such a node.
    raise skep.Invalid(
        f"{place.caller()}: a sandbox needs gVisor, but {problem}. To let code that you trust "
        'share the node\'s kernel, pass manifest={"isolation": "cell"}, '
        f"or set {_SHARED_KERNEL_VARIABLE}=1"
    )


def _function_keys(
    plan: manifest.Plan, options: dict[str, Any], more: Mapping[str, Any], idle_seconds: float
) -> dict[str, Any]:
    keys = {**plan.sandbox_keys(env=None, **options), **leased.function_keys(idle_seconds)}
    if "image" in keys:
        keys["code"] = manifest.CODE_FOLDER
    if cluster.has_gvisor() and not options["gpu"]:
        keys["isolation"] = "gvisor"
    elif "isolation" not in more and os.environ.get(_SHARED_KERNEL_VARIABLE) != "1":
        _refuse_shared_kernel(bool(options["gpu"]))
    manifest._merge(keys, more)
    return keys


class SandboxMaker:
    SECONDS_MAX = _SECONDS_MAX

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
        check_local("Sandbox.create")
        place.refuse_keywords("Sandbox.create", {**rest, **dict.fromkeys(_HANDLED_KEYWORDS)})
        if rest.get("environment_name"):
            cluster.check_environment("sandbox", str(rest["environment_name"]))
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
    def default_command(image: Image | None) -> tuple[str, ...]:
        commands = [step.value for step in (image.steps if image else ()) if step.kind == "cmd"]
        return tuple(commands[-1]) if commands else ()

    @staticmethod
    def more_keys(
        given: Mapping[str, Any] | None,
        block_network: bool,
        ranges: Sequence[str] | None,
        rest: Mapping[str, Any],
    ) -> Mapping[str, Any]:
        """The keys of `manifest=`, and those for an allowlist. An empty list allows nothing."""
        if ranges is None:
            ranges = rest.get("cidr_allowlist")
        if ranges is None and rest.get("outbound_domain_allowlist") is not None:
            ranges = []  # `check` refuses a list that names any domain.
        if ranges is None:
            return given or {}
        if ranges and block_network:
            raise skep.Invalid(f"{place.caller()}: pass block_network= or an allowlist, not both")
        keys: dict[str, Any] = {"network": {"egress": _egress_rules(ranges) or "none"}}
        manifest._merge(keys, given or {})
        return keys

    async def labels(
        self, app: App | None, name: str | None, tags: Mapping[str, str] | None
    ) -> bytes:
        namespace = await self._waits.thread(cluster.namespace)
        if name is not None and app is not None:
            cluster.check_environment("named sandbox", app._environment)
        names = place.Names(namespace, app._title() if app else "skep")
        app_id = (app.app_id if app else None) or names.of()
        if app is not None:
            app._sandbox_app_id = app_id
        return sandbox_labels.encode(app_id, name, tags)

    @staticmethod
    def root(image: Image | None, saved: str | None) -> tuple[Image | None, str | None]:
        """The function's image, and the save that replaces it.

        The function for a snapshot names the snapshot's lowest image, which needs no build.
        """
        if image is None or image.steps[0].kind != "snapshot":
            return image, saved
        step = image.steps[0]
        if saved is not None:
            raise skep.Invalid(f"{place.caller()}: pass a snapshot as image=, or saved=, not both")
        for row in cluster.query("saved", space=cluster.namespace()):
            if not row["own"] or row["name"] != step.value:
                continue
            if not row.get("base"):
                raise skep.Invalid(
                    f"{step.at}: {step.value} has only /app, because its sandbox had no writable "
                    f"root; pass it as saved= to a sandbox of {row['function']}"
                )
            return Image(())._with("stored", row["base"], python=None), step.value
        raise exception.NotFoundError(
            f"{step.at}: you have no image {step.value} in the namespace {cluster.namespace()}; "
            "it may have expired"
        )

    async def open(
        self,
        app: App | None,
        options: dict[str, Any],
        more: Mapping[str, Any],
        idle_seconds: float,
        labels: bytes,
        **chosen: Any,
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
                    return await self._open_planned(plan, keys, labels, chosen)
                except deploy_tool.DeployFailed:
                    if keeps_layers or not plan.can_keep_layers():
                        raise
            place.note("the build steps have failed; trying read-only package layers instead")
            keeps_layers = True

    async def _open_planned(
        self, plan: manifest.Plan, keys: dict[str, Any], labels: bytes, chosen: Mapping[str, Any]
    ) -> Sandbox:
        digest = await self._waits.thread(_digest, keys, plan.stage)
        name = leased.function_name(digest, plan.app_name, "sandbox")

        def deploy() -> None:
            plan.explain()
            plan.require_volumes()
            plan.put_secrets(name)
            cluster.deploy({name: keys}, plan.stage, lease=name, detached=True)

        async def opener(function: Any) -> Sandbox:
            sandboxes = Sandboxes(function, waiter_of(self._waits), labels)
            return await sandboxes.open(
                key=None,
                wait=_INSTANCE_WAIT,
                priority=None,
                subdirectory=None,
                revision=None,
                **chosen,
            )

        try:
            return await leased.open_with(self._waits, name, deploy, opener)
        except skep.Invalid as error:
            is_name_taken = error.code == "CONFLICT" and error.invocation is None
            if is_name_taken:
                raise exception.AlreadyExistsError(f"{place.caller()}: {error}") from None
            raise

    async def prepare(self, box: Sandbox, args: Sequence[str], pty: bool) -> None:
        """Starts the entry point. A failure ends the sandbox."""
        try:
            if box._workdir:
                await self._waits.run(box.filesystem.make_directory, box._workdir)
            settings = Settings(box._env, box._workdir, bool(args))
            if any(settings):
                await sandbox_settings.write(box, waiter_of(self._waits), settings)
            if args:
                await self._start_entry(box, args, pty)
        except BaseException:
            with contextlib.suppress(skep.Error):
                await self._waits.call(box, "close")
            raise

    async def _start_entry(self, box: Sandbox, args: Sequence[str], pty: bool) -> None:
        waiter = waiter_of(self._waits)
        entry = await box._process(waiter, args, None, None, None)
        entry._key = ENTRY_KEY
        # The command may exit before a lost response is repeated. Its streams then tell the end.
        with contextlib.suppress(skep.Gone):
            # Nobody may ever read the output, so the oldest output is dropped.
            await entry._start(waiter, tty=pty, drop=True, entry=True)
        box._follow(Process._started(box, ENTRY_KEY))

    async def snapshot(self, box: Sandbox, timeout: float | None, ttl: float | None) -> Image:
        if ttl is None:
            place.note(f"{place.caller()}: with ttl=None, the image is kept for 365 days")
        elif not 1 <= ttl <= _SNAPSHOT_SECONDS_MAX:
            raise skep.Invalid(f"{place.caller()}: ttl= is 1 to {_SNAPSHOT_SECONDS_MAX} s")
        if not await self._waits.thread(cluster.has_writable_root):
            place.refuse(
                "snapshot_filesystem without a node that has a writable root",
                "save(NAME) keeps /app, and `skep dev --sudo` has such a node",
            )
        name = SNAPSHOT_PREFIX + os.urandom(12).hex()
        for_ms = math.ceil((ttl or _SNAPSHOT_SECONDS_MAX) * 1000)
        await box._save(waiter_of(self._waits), name, timeout, for_ms=for_ms)
        return Image.from_id(name)
