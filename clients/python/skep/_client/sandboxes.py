"""Opens and lists the sandboxes of a function."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

from .._caller.aliases import Duration
from .._caller.errors import Gone
from .._caller.function import Function
from .held import Held
from .request import Request
from .sandbox import Sandbox
from .tunnels import ports_of
from .waiting import Waiter

if TYPE_CHECKING:
    from .client import Client


class SandboxInfo(NamedTuple):
    """An open sandbox.

    `state` is waiting, running or ending. `created` is a Unix time, and `seconds` are left of its
    timeout.

    Example:
        for info in skep.function("tools").sandboxes():
            skep.attach(info.id).close()
    """

    id: str
    state: str
    handler: bool
    key: str
    saved: str | None
    subdirectory: str | None
    created: float
    seconds: float


class Saved(NamedTuple):
    """A saved sandbox of `function`. `size` is in bytes, and `created` is a Unix time.

    Example:
        for saved in skep.function("tools").saved():
            print(saved.name, saved.size)
    """

    name: str
    function: str
    size: int
    created: float


def _info_of(row: dict[str, Any]) -> SandboxInfo:
    return SandboxInfo(
        id=row["invocation"],
        state=row["state"],
        handler=row["sandbox"] == "handler",
        key=row["key"],
        saved=row["saved"] or None,
        subdirectory=row["subdirectory"] or None,
        created=row["created_ms"] / 1000,
        seconds=row["left_ms"] / 1000,
    )


def _saved_of(row: dict[str, Any]) -> Saved:
    return Saved(row["name"], row["function"], row["bytes"], row["saved_ms"] / 1000)


class Sandboxes:
    """Does the work of the methods of Function that concern sandboxes."""

    def __init__(self, function: Function, waiter: Waiter, labels: bytes = b"") -> None:
        self.labels = labels  # of a sandbox that it opens
        self.function = function
        self.client: Client = function._client
        self.waiter = waiter
        self.namespace = function.name.rpartition("/")[0] or "default"

    async def open(
        self,
        timeout: Duration | None,
        key: str | None,
        wait: Duration,
        priority: int | None,
        saved: str | None,
        subdirectory: str | None,
        revision: str | None,
        ports: Sequence[int] = (),
    ) -> Sandbox:
        chosen = {"saved": saved, "subdirectory": subdirectory, "revision": revision}
        chosen["ports"] = ",".join(map(str, ports_of(ports=ports))) or None
        sandbox = Sandbox(self.function)
        sandbox._labels = self.labels
        return await sandbox._open(self.waiter, timeout, key, wait, priority, **chosen)

    async def hold(
        self,
        timeout: Duration | None,
        key: str | None,
        wait: Duration,
        priority: int | None,
        subdirectory: str | None,
        revision: str | None,
    ) -> Held:
        chosen = {"subdirectory": subdirectory, "revision": revision}
        return await Held(self.function)._open(self.waiter, timeout, key, wait, priority, **chosen)

    async def list_open(self) -> list[SandboxInfo]:
        name = self.function.name.removeprefix("default/")
        return sorted(map(_info_of, await self._own_rows("sandboxes", {"name": name})))

    async def list_saved(self) -> list[Saved]:
        return sorted(map(_saved_of, await self._own_rows("saved", {"space": self.namespace})))

    async def delete_saved(self, name: str) -> None:
        body = json.dumps({"name": f"{self.namespace}/{name}"}).encode()
        request = Request(
            "POST", "/actions/saved.delete", "spawn", body=body, not_found=Gone, repeatable=False
        )
        await self.client._request(self.waiter, request)

    async def _page(self, query: str, parameters: dict[str, Any]) -> dict[str, Any]:
        request = Request("GET", f"/queries/{query}", "spawn", parameters, needs=("items",))
        return (await self.client._request(self.waiter, request)).json

    async def _own_rows(self, query: str, parameters: dict[str, Any]) -> list[dict[str, Any]]:
        first = await self._page(query, parameters)
        rows, pages = first["items"], first.get("pages") or 0
        for number in range(1, pages):
            page = await self._page(query, {**parameters, "page": number, "pages": pages})
            rows += page["items"]
        return [row for row in rows if row.get("own")]
