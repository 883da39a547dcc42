"""The ASGI or WSGI application of an instance. With a memory snapshot, it is made after the restore, when the secrets are there."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import importlib
import threading
from typing import TYPE_CHECKING, Any

from .application import ANY_ENDPOINT

if TYPE_CHECKING:
    from .handlers import Served


def _application(served: Served, member: str) -> Any:
    mark, function = served.unit.marks_of(member), served.function_of(member, served.own)
    if mark["web"] != "endpoint":
        return function()
    try:
        fastapi, cors = importlib.import_module("fastapi"), importlib.import_module("fastapi.middleware.cors")
    except ImportError:
        raise ImportError('fastapi_endpoint needs FastAPI in the image: add .pip_install("fastapi[standard]")') from None
    application = fastapi.FastAPI(openapi_url="/openapi.json" if mark["docs"] else None)
    # Pages of any origin may call an endpoint, but not with the cookie of a login.
    application.add_middleware(cors.CORSMiddleware, allow_origins=["*"], allow_methods=["*"], allow_headers=["*"])
    application.add_api_route("/", function, methods=[mark["verb"]])
    return application


class _LateLifespan:
    """The runner starts the lifespan before the snapshot. The application's own lifespan then begins with the first request."""

    def __init__(self, scope: dict[str, Any]) -> None:
        self.scope, self.events, self.answers = scope, asyncio.Queue[Any](), asyncio.Queue[Any]()
        self.started: asyncio.Future[None] | None = None

    async def stand_in(self, receive: Any, send: Any) -> None:
        await receive()
        await send({"type": "lifespan.startup.complete"})
        self.events.put_nowait(await receive())
        if self.started is not None:
            await self.running
        await send({"type": "lifespan.shutdown.complete"})

    async def _run(self, application: Any) -> None:
        with contextlib.suppress(Exception):  # An application may have no lifespan.
            await application(self.scope, self.events.get, self.answers.put)
        self.answers.put_nowait({"type": "ended"})

    async def _start(self, application: Any) -> None:
        self.events.put_nowait({"type": "lifespan.startup"})
        self.running = asyncio.ensure_future(self._run(application))
        if (answer := await self.answers.get())["type"] == "lifespan.startup.failed":
            raise RuntimeError(f"the application's startup has failed: {answer.get('message')}")

    async def start(self, application: Any) -> None:
        self.started = self.started or asyncio.ensure_future(self._start(application))
        await asyncio.shield(self.started)


def handler(served: Served) -> Any:
    """The first member serves every path, except those below ANY_ENDPOINT and the name of a member."""
    members = [member for member in served.members if member not in served.methods]
    late: list[_LateLifespan] = []
    making = threading.Lock()

    @functools.lru_cache(maxsize=None)
    def applications() -> dict[str, Any]:
        return {member: _application(served, member) for member in members}

    def split(path: str) -> tuple[str, str]:
        name = path[len(ANY_ENDPOINT):].partition("/")[0] if path.startswith(ANY_ENDPOINT) else ""
        return (name, ANY_ENDPOINT + name) if name and name in members else (members[0], "")

    async def asgi(scope: dict[str, Any], receive: Any, send: Any) -> None:
        if scope["type"] == "lifespan" and not served.is_ready:
            late.append(_LateLifespan(scope))
            return await late[0].stand_in(receive, send)
        if late:
            await late[0].start(applications()[members[0]])
            scope.setdefault("state", {}).update({**late[0].scope.get("state", {}), **scope["state"]})
        member, root = split(scope.get("path", ""))
        if root:
            scope = {**scope, "root_path": root, "path": scope["path"] + "/" * (scope["path"] == root)}
        await applications()[member](scope, receive, send)

    def wsgi(environ: dict[str, Any], start_response: Any) -> Any:
        member, root = split(environ.get("PATH_INFO", ""))
        if root:
            environ.update(SCRIPT_NAME=root, PATH_INFO=environ["PATH_INFO"][len(root):] or "/")
        with making:
            application = applications()[member]
        return application(environ, start_response)

    if served.is_ready:
        applications()
    return wsgi if served.unit.marks_of(members[0])["web"] == "wsgi" else asgi
