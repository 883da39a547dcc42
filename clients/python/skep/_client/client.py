"""The client of a cluster."""

from __future__ import annotations

import functools
import os
from collections.abc import Callable
from typing import Any, Literal

from .._caller.aliases import Duration, Output
from .._caller.console import explain
from .._caller.function import Function
from .._caller.invocation import Invocation
from .._caller.options import seconds_of
from .._caller.transport import Caller
from .._caller.waiting import run
from .forgetting import Forgetter
from .held import Held
from .pool import close_idle
from .request import function_path, path_part
from .sandbox import Sandbox
from .sandboxes import Sandboxes
from .session import Session
from .settings import Given, Settings, find_settings
from .transport import HttpsTransport
from .waiting import BLOCKING, LOOP


class Client(Session, Caller):
    """A cluster's API, for any number of threads and event loops.

    What is not given comes from SKEP_URL, SKEP_TOKEN, SKEP_TOKEN_FILE, SKEP_CA and HTTPS_PROXY, or
    from web.json. Without an address, a process of a `server` function uses its instance's socket.

    token_file: a file with the token. It is read again when the cluster refuses the token, and so
        are the environment and web.json.
    ca: a PEM file with the CA of the server's certificate. The default is the system's CAs.
    proxy: http://USER:PASSWORD@HOST:PORT, or False to connect directly.
    patience: for how long a request that is safe to repeat is repeated.

    If you set the attribute `on_wait`, on_wait(reason, kind) is called while work waits for an
    instance that does not come. `kind` is "start_failed" or "no_fit". An exception ends the wait.
    Without the attribute, results and maps print each reason once.

    Example:
        with skep.Client("https://skep.example.com", token_file="token.txt") as client:
            small = client.function("thumbnail").call(picture)
    """

    on_wait: Callable[[str, str], object] | None = None

    def __init__(
        self,
        url: str | None = None,
        token: str | None = None,
        *,
        token_file: str | os.PathLike[str] | None = None,
        ca: str | os.PathLike[str] | None = None,
        proxy: str | Literal[False] | None = None,
        patience: Duration = 60,
    ) -> None:
        token_path = os.fspath(token_file) if token_file else None
        given = Given(url, token, token_path, os.fspath(ca) if ca else None, proxy)
        self._open(given, find_settings(given), seconds_of("patience", patience))

    def _open(self, given: Given, settings: Settings, patience: float) -> None:
        super()._open(given, settings, patience)
        self._forgetter = Forgetter()
        self._printed: dict[str, str] = {}  # the last kind of stall, by function

    def __reduce__(self) -> tuple[object, ...]:
        return _restore_client, (self._given, self._settings, self._patience)

    def __repr__(self) -> str:
        return f"<skep.Client {self.url}>"

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def function(self, name: str, *, output: Output = "auto", arrays: bool = False) -> Function:
        """As `skep.function`, through this client."""
        return Function(self, name, output, arrays)

    def invocation(self, invocation_id: str, *, output: Output = "auto") -> Invocation:
        """As `skep.invocation`, through this client."""
        return Invocation(self, invocation_id, output)

    def attach(self, sandbox_id: str, *, wait: Duration = "10m") -> Sandbox:
        """Your open sandbox with that ID. Raises Gone if it has ended, Denied if not yours."""
        return run(Sandbox._attach(self, BLOCKING, sandbox_id, wait))

    async def aattach(self, sandbox_id: str, *, wait: Duration = "10m") -> Sandbox:
        """`attach` for asyncio."""
        return await Sandbox._attach(self, LOOP, sandbox_id, wait)

    def attach_held(self, sandbox_id: str, *, wait: Duration = "10m") -> Held:
        """As `attach`, for the instance of `Function.hold`."""
        return run(Held._attach(self, BLOCKING, sandbox_id, wait))

    async def aattach_held(self, sandbox_id: str, *, wait: Duration = "10m") -> Held:
        """`attach_held` for asyncio."""
        return await Held._attach(self, LOOP, sandbox_id, wait)

    def close(self) -> None:
        """Closes the idle connections. The client can still be used."""
        close_idle(self._owner)

    def _transport(self, blocks: bool) -> HttpsTransport:
        return HttpsTransport(self, BLOCKING if blocks else LOOP)

    def _sandboxes(self, function: Function, blocks: bool) -> Sandboxes:
        return Sandboxes(function, BLOCKING if blocks else LOOP)

    def _function_path(self, name: str) -> str:
        return function_path(name)

    def _invocation_id(self, text: str) -> str:
        return path_part("invocation id", text)

    def _note_stall(self, function: str, fields: dict[str, Any]) -> None:
        """fields: of an outcome, a batch of outcomes, or a function."""
        kind = fields.get("stalled")
        if not kind:
            return
        if self.on_wait:
            self.on_wait(fields["stalled_why"], kind)
        elif self._printed.get(function) != kind:
            self._printed[function] = kind
            explain(f"still waiting: {fields['stalled_why']}")


@functools.lru_cache(maxsize=16)
def _restore_client(given: Given, settings: Settings, patience: float) -> Client:
    """Unpickles a client. The tasks of a pool's worker share the client, and so its connections."""
    client = Client.__new__(Client)
    client._open(given, settings, patience)
    return client


_shared: Client | None = None


def _shared_client() -> Client:
    global _shared
    if _shared is None or _shared._settings != find_settings(Given()):
        _shared = Client()
    return _shared


def function(name: str, *, output: Output = "auto", arrays: bool = False) -> Function:
    """The function NAME or NAMESPACE/NAME. No request is sent yet.

    output: "bytes", "text" or "json". "auto" gives the value of JSON, None for nothing, and else
        bytes.
    arrays: the input and output of a call to a Python handler keep their numpy arrays and torch
        tensors, which travel as raw bytes.

    Example:
        small = skep.function("thumbnail", output="bytes").call(picture)
    """
    return _shared_client().function(name, output=output, arrays=arrays)


def invocation(invocation_id: str, *, output: Output = "auto") -> Invocation:
    """The durable invocation with that ID, whoever has spawned it.

    Example:
        small = skep.invocation(job_id).result(timeout="5m")
    """
    return _shared_client().invocation(invocation_id, output=output)


def attach(sandbox_id: str, *, wait: Duration = "10m") -> Sandbox:
    """Your open sandbox with that ID.

    Example:
        print(skep.attach(sandbox_id).run("ls /").stdout)
    """
    return _shared_client().attach(sandbox_id, wait=wait)
