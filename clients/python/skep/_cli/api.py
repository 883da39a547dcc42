"""Requests that the client library has no method for."""

from __future__ import annotations

import json
import os
from typing import Any

from .. import _client as skep


def client() -> skep.Client:
    if not os.environ.get("SKEP_URL") and not os.path.exists(skep._web_file()):
        raise skep.Invalid("you are not logged in; run python -m skep login https://HOST, or set SKEP_URL and SKEP_TOKEN")
    return skep.Client()


def request(client: skep.Client, method: str, path: str, parameters: dict[str, Any] | None = None, body: object = None, *,
            repeatable: bool = True, needs: tuple[str, ...] = ()) -> dict[str, Any]:
    """`path` follows /api/v1. The body and the answer are JSON, and the answer has the keys of `needs`."""
    sent = skep._Request(method, path, "spawn", parameters or {}, b"" if body is None else json.dumps(body).encode(), repeatable=repeatable)
    return skep._run(client._request(skep._BLOCKING, sent)).fields(*needs)


def query(client: skep.Client, what: str, parameters: dict[str, Any] | None = None) -> list[dict[str, Any]]:
    """The rows of all pages."""
    path = "/queries/" + skep._path_part("query", what)
    first = request(client, "GET", path, parameters, needs=("items",))
    rows: list[dict[str, Any]] = first["items"]
    for page in range(1, first.get("pages") or 0):
        rows += request(client, "GET", path, {**(parameters or {}), "page": page, "pages": first["pages"]}, needs=("items",))["items"]
    return rows


def plain_name(name: str) -> str:
    """The API writes names in the namespace default without it."""
    return name.removeprefix("default/")
