"""Functions that exist only for their sandboxes. Each has a detached lease of its own name, so it ends a minute after its last sandbox."""

from __future__ import annotations

import threading
from collections.abc import Awaitable, Callable
from typing import Any

import skep

from . import cluster, place
from .._caller.aio import Waits

SANDBOXES_MAX = 10_000  # Quotas and capacity are the real limits.
_deploying: dict[str, threading.Lock] = {}


def function_name(digest: str, *parts: str) -> str:
    return place.Names(cluster.namespace(), "", "-" + digest).exactly(*parts)


def function_keys(idle_seconds: float) -> dict[str, Any]:
    """Invokers can only run a command that does nothing. Sandboxes need the permission to deploy."""
    return {"command": ["true"], "sandbox": {"invokers": False, "max": SANDBOXES_MAX, "idle": f"{round(idle_seconds * 1000)}ms"}}


def _provide(name: str, deploy: Callable[[], None], always: bool) -> None:
    with _deploying.setdefault(name, threading.Lock()):
        if always or not cluster.request("POST", "/actions/lease.renew", {"name": f"{cluster.namespace()}/{name}"}).get("message"):
            deploy()


async def open_with(waits: Waits, name: str, deploy: Callable[[], None], opener: Callable[[Any], Awaitable[skep.Sandbox]]) -> skep.Sandbox:
    """`deploy` runs unless the function exists. Its name must therefore depend on its whole content. `opener` gets the function."""
    await waits.thread(_provide, name, deploy, False)
    function = cluster.client().function(cluster.qualified(name))
    try:
        return await opener(function)
    except skep.Invalid as error:
        if error.code != "NOT_FOUND":
            raise
    await waits.thread(_provide, name, deploy, True)  # The lease has outlived the function, or precedes it.
    return await opener(function)


async def open_sandbox(waits: Waits, name: str, deploy: Callable[[], None], **options: object) -> skep.Sandbox:
    return await open_with(waits, name, deploy, lambda function: waits.call(function, "sandbox", **options))


def end(name: str) -> None:
    cluster.request("POST", "/actions/lease.end", {"name": f"{cluster.namespace()}/{name}"})
