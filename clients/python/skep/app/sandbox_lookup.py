"""The work of `Sandbox.from_id`, `Sandbox.from_name` and `Sandbox.list`."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import skep

from .. import exception
from .._caller.aio import Waits
from .._client import sandbox_end, sandbox_labels
from .._client.request import path_part
from .._client.sandbox import Sandbox
from .._client.waiting import waiter_of
from . import cluster, place
from .sandbox import check_local


def _open_rows(namespace: str) -> list[dict[str, Any]]:
    """The caller's sandboxes of `Sandbox.create`, the newest first.

    Shells, build steps and the sandboxes of `Function.sandbox` have no application.
    """
    rows = [
        row
        for row in cluster.query("sandboxes", space=namespace)
        if row["own"] and row["application"] and row["state"] != "ending"
    ]
    return sorted(rows, key=lambda row: (row["created_ms"], row["invocation"]), reverse=True)


def _sandbox_of(row: Mapping[str, Any]) -> Sandbox:
    box = Sandbox(cluster.client().function(row["function"]))
    box.id, box.instance = row["invocation"], row["instance"] or ""
    box.existing = True
    box._is_loaded = False
    return box


class SandboxFinder:
    def __init__(self, waits: Waits) -> None:
        self._waits = waits

    async def by_id(self, sandbox_id: str) -> Sandbox:
        check_local("Sandbox.from_id")
        try:
            box: Sandbox = await self._waits.call(cluster.client(), "attach", sandbox_id)
            box._is_loaded = False
            await box._load(waiter_of(self._waits))
        except skep.Gone as gone:
            return await self._ended(sandbox_id, gone)
        return box

    async def _ended(self, sandbox_id: str, gone: skep.Gone) -> Sandbox:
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

    async def by_name(self, app_name: str, name: str, environment: str | None) -> Sandbox:
        check_local("Sandbox.from_name")
        encoded = sandbox_labels.encode_name(name)
        names = place.Names(await self._waits.thread(cluster.namespace_of, environment), app_name)
        for row in await self._waits.thread(_open_rows, names.namespace):
            if (row["application"], row["name"]) == (names.of(), encoded):
                return _sandbox_of(row)
        raise exception.NotFoundError(
            f"you have no open sandbox named {name} in the application {app_name}"
        )

    async def select(self, app_id: str | None, tags: Mapping[str, str] | None) -> list[Sandbox]:
        check_local("Sandbox.list")
        wanted = sandbox_labels.check_tags({} if tags is None else tags)
        namespace = await self._waits.thread(cluster.namespace)
        return [
            _sandbox_of(row)
            for row in await self._waits.thread(_open_rows, namespace)
            if app_id in (None, row["application"])
            and wanted.items() <= sandbox_labels.decode_tags(row["tags"]).items()
        ]
