"""Requests that Client has no method for. The library and the commands send them."""

from __future__ import annotations

import json
import os
from typing import Any

from .._caller.errors import Invalid
from .._caller.waiting import run
from .client import Client
from .request import Request, path_part
from .settings import web_file
from .waiting import BLOCKING

Row = dict[str, Any]


def logged_in_client() -> Client:
    if not os.environ.get("SKEP_URL") and not os.path.exists(web_file()):
        raise Invalid(
            "you are not logged in; run python -m skep login https://HOST, or set SKEP_URL and "
            "SKEP_TOKEN"
        )
    return Client()


def request(
    client: Client,
    method: str,
    path: str,
    parameters: dict[str, Any] | None = None,
    body: object = None,
    *,
    repeatable: bool = True,
    needs: tuple[str, ...] = (),
    waits: float = 0.0,
) -> Row:
    """`path` follows /api/v1. The body and the answer are JSON.

    The answer has the keys of `needs`. `waits` is how long the server may take, in seconds.
    """
    data = b"" if body is None else json.dumps(body).encode()
    sent = Request(
        method, path, "spawn", parameters or {}, data, repeatable=repeatable, waits=waits
    )
    return run(client._request(BLOCKING, sent)).fields(*needs)


def query(client: Client, what: str, parameters: dict[str, Any] | None = None) -> list[Row]:
    """The rows of all pages."""
    path = "/queries/" + path_part("query", what)
    first = request(client, "GET", path, parameters, needs=("items",))
    found: list[Row] = first["items"]
    pages = first.get("pages") or 0
    for page in range(1, pages):
        paged = {**(parameters or {}), "page": page, "pages": pages}
        found += request(client, "GET", path, paged, needs=("items",))["items"]
    if pages:  # The leader divides the rows by a hash.
        found.sort(key=lambda row: list(row.values())[:1])
    return found
