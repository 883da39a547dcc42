"""The requests of the commands, through one client."""

from __future__ import annotations

import functools
import json

from .. import _client as skep
from .._caller.options import SpawnOptions
from .._caller.waiting import run
from .._client.api import Row as Row
from .._client.api import logged_in_client
from .._client.api import query as query
from .._client.api import request as request
from .._client.connection import Answer
from .._client.request import Request, refusal_of, trace_headers
from .._client.transport import HttpsTransport
from .._client.waiting import BLOCKING


@functools.lru_cache(maxsize=None)
def client() -> skep.Client:
    return logged_in_client()


def rows(what: str, **parameters: object) -> list[Row]:
    """The answer to a query. Empty parameters are left out."""
    return query(client(), what, {name: value for name, value in parameters.items() if value})


def act(action: str, name: str, arguments: dict[str, str] | None = None, waits: float = 0.0) -> Row:
    """Sends an action once, and returns the reply."""
    body = {"name": name, "args": arguments or {}}
    needs = ("message", "index", "detail")
    path = f"/actions/{action}"
    return request(client(), "POST", path, body=body, repeatable=False, needs=needs, waits=waits)


def download(path: str) -> bytes:
    return run(client()._request(BLOCKING, Request("GET", path, "spawn"))).body


def call(function: skep.Function, payload: bytes, options: Row) -> Answer:
    """As Function.call with these options, but also returns the headers that describe the run."""
    transport = HttpsTransport(client(), BLOCKING)
    sent = transport.call_request(function._new_call(payload, again=False, **options))
    return run(transport.send(sent))


def spawn_many(function: skep.Function, items: list[dict[str, str]], options: Row) -> list[Row]:
    """Spawns a batch, and returns the answer for each item. `options` are those of `spawn`."""
    unset = dict.fromkeys(("priority", "deadline", "ttl", "timeout", "trace"))
    shared = SpawnOptions(detach=False, **(unset | options))
    body = json.dumps({"items": [{**shared.fields, **item} for item in items]}).encode()
    trace = trace_headers(shared.trace)
    sent = Request("POST", function._path + "/spawns", "spawn", body=body, trace=trace)
    answers: list[Row] = run(client()._request(BLOCKING, sent)).fields("items")["items"]
    return answers


def error(code: str, message: str) -> skep.Error:
    """An error as if the cluster had sent it. Its code decides the exit code."""
    return refusal_of({"code": code, "message": message})


def plain_name(name: str) -> str:
    """The API writes names in the namespace default without it."""
    return name.removeprefix("default/")
