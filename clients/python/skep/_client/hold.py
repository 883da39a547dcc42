"""An invocation that holds an instance: the common part of sandboxes and held handlers."""

from __future__ import annotations

import contextlib
import math
import time
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from .._caller.aliases import Duration
from .._caller.errors import (
    OF_WORK,
    Canceled,
    Denied,
    Error,
    Failed,
    Gone,
    Invalid,
    Timeout,
    Unknown,
    Unreachable,
)
from .._caller.function import Function
from .._caller.options import key_or_random, milliseconds_of, seconds_of
from .._caller.waiting import run
from .connection import Answer
from .limits import GRACE_S, LONG_WAIT_S, SHORT_WAIT_S, TURN_S
from .request import Request, error_of, path_part
from .transport import HttpsTransport
from .waiting import BLOCKING, LOOP, Waiter

if TYPE_CHECKING:
    from .client import Client

NOTICE_NEAR_S = 10.0
H = TypeVar("H", bound="Hold")


class Notice(NamedTuple):
    """Why a sandbox is about to end, and in how many seconds it may end.

    Example:
        notice = box.notice()
        if notice is not None and notice.seconds < 30:
            box.save("work")
    """

    reason: str
    seconds: float


class Hold:
    """An invocation that holds an instance.

    `id` is the invocation's, `revision` is the instance's, and `existing` says that its key was
    known. `on_notice` gets a Notice when a response brings a new notice and when the end is near,
    and None when the notice is withdrawn. The default logs a warning.
    """

    _HANDLER = False

    def __init__(self, of: Function) -> None:
        self._function = of
        self._client: Client = of._client
        self.id = ""
        self.instance = ""
        self.revision: str | None = None
        self._canary: str | None = None  # of the function, when the instance was found
        self.existing = False
        self.on_notice: Callable[[Notice | None], object] | None = None
        self._told: tuple[str, bool] | None = None
        self._labels = b""  # the body of the request that creates it

    def __repr__(self) -> str:
        return f"<skep.{type(self).__name__} {self.id} of {self._function.name}>"

    def close(self) -> None:
        """Ends the instance, with its processes and files."""
        run(self._close(BLOCKING))

    async def aclose(self) -> None:
        """`close` for asyncio."""
        await self._close(LOOP)

    def renew(self, timeout: Duration = "1h") -> None:
        """Sets the timeout to that time from now. The instance can still become idle."""
        run(self._renew(BLOCKING, timeout))

    async def arenew(self, timeout: Duration = "1h") -> None:
        """`renew` for asyncio."""
        await self._renew(LOOP, timeout)

    def notice(self) -> Notice | None:
        """Returns why the instance is about to end, or None. Raises Gone once it has ended.

        Asking does not keep the instance from becoming idle.
        """
        return run(self._notice(BLOCKING))

    async def anotice(self) -> Notice | None:
        """`notice` for asyncio."""
        return await self._notice(LOOP)

    def __enter__(self: H) -> H:
        return self

    def __exit__(self, *_: object) -> None:
        with contextlib.suppress(Unreachable, Unknown):  # It ends by its idle time then.
            self.close()

    async def __aenter__(self: H) -> H:
        return self

    async def __aexit__(self, *_: object) -> None:
        with contextlib.suppress(Unreachable, Unknown):
            await self.aclose()

    async def _close(self, waiter: Waiter) -> None:
        with contextlib.suppress(Gone):
            await HttpsTransport(self._client, waiter).cancel(self.id, "its owner closed it")

    async def _renew(self, waiter: Waiter, timeout: Duration) -> None:
        parameters = {"timeout_ms": milliseconds_of("timeout", timeout)}
        path = f"/invocations/{self.id}/sandbox/renew"
        await self._client._request(
            waiter, Request("POST", path, "spawn", parameters, not_found=Gone)
        )

    @staticmethod
    async def _outcome(
        client: Client, waiter: Waiter, sandbox_id: str, waits: float = 0.0
    ) -> dict[str, Any]:
        """Waits at most `waits` seconds until the hold has an instance or has ended."""
        request = Request(
            "GET",
            f"/invocations/{sandbox_id}/sandbox",
            "call",
            {"wait_ms": math.ceil(waits * 1000)},
            waits=waits,
            needs=("state",),
            not_found=Gone,
        )
        return (await client._request(waiter, request)).json

    @classmethod
    async def _open_outcome(cls, client: Client, waiter: Waiter, sandbox_id: str) -> dict[str, Any]:
        """Raises Gone if the hold has ended."""
        outcome = await cls._outcome(client, waiter, sandbox_id)
        if outcome["state"] != "queued":
            message = f"the sandbox has ended: {outcome['message']}"
            raise error_of(Gone, {"message": message, "invocation": sandbox_id})
        return outcome

    def _take_instance(self, outcome: Mapping[str, Any]) -> None:
        self.instance = outcome.get("instance", "")
        self.revision = outcome.get("revision")
        self._canary = outcome.get("canary")

    @classmethod
    async def _attach(
        cls: type[H], client: Client, waiter: Waiter, sandbox_id: str, wait: Duration
    ) -> H:
        until = time.monotonic() + seconds_of("wait", wait)
        while True:
            outcome = await cls._open_outcome(client, waiter, path_part("sandbox id", sandbox_id))
            if not outcome.get("sandbox"):
                creator = outcome["tenant"]
                raise Denied(f"{sandbox_id} is not a sandbox of yours; {creator} created it")
            holds_handler = outcome["sandbox"] == "handler"
            if holds_handler and not cls._HANDLER:
                raise Invalid(f"{sandbox_id} holds a handler; use attach_held")
            if cls._HANDLER and not holds_handler:
                raise Invalid(f"{sandbox_id} runs commands; use attach")
            hold = cls(client.function(outcome["function"]))
            hold.id = sandbox_id
            hold.existing = True
            hold._take_instance(outcome)
            if not hold.instance:
                with contextlib.suppress(Canceled):  # The next outcome says why it has ended.
                    await hold._await(waiter, until)
            if hold.instance:
                return hold

    async def _notice(self, waiter: Waiter) -> Notice | None:
        outcome = await self._open_outcome(self._client, waiter, self.id)
        if not outcome.get("notice"):
            return None
        return Notice(outcome["notice"], outcome["ends_in_ms"] / 1000)

    def _notice_text(self, notice: Notice | None) -> str:
        subject = f"your instance of {self._function.name}"
        if notice is None:
            return f"{subject} continues for now; the notice may return"
        return f"{subject} may end in {int(notice.seconds)} s: {notice.reason}"

    def _tell(self, headers: Mapping[str, str]) -> None:
        """Passes on the notice of a response, if it is news."""
        notice = None
        news = None
        if "skep-notice" in headers:
            notice = Notice(headers["skep-notice"], int(headers.get("skep-ends-in-ms", 0)) / 1000)
            news = notice.reason, notice.seconds <= NOTICE_NEAR_S
        if news == self._told:
            return
        self._told = news
        if self.on_notice:
            self.on_notice(notice)
            return
        import logging

        logging.getLogger("skep").warning("skep: %s (%s)", self._notice_text(notice), self.id)

    async def _open(
        self: H,
        waiter: Waiter,
        timeout: Duration | None,
        key: str | None,
        wait: Duration,
        priority: int | None,
        **chosen: str | None,
    ) -> H:
        until = time.monotonic() + seconds_of("wait", wait)
        options = {
            "timeout_ms": None if timeout is None else milliseconds_of("timeout", timeout),
            "handler": str(self._HANDLER).lower(),
            "priority": priority,
            **chosen,
        }
        given = {name: value for name, value in options.items() if value is not None}
        while not self.instance:
            await self._spawn(waiter, given, key, until)
            try:
                await self._await(waiter, until)
            except Gone:  # It has ended, and somebody else has used its key.
                if key is None or time.monotonic() >= until:
                    raise
            except BaseException:
                if key is None:  # Otherwise others may wait for it.
                    with contextlib.suppress(Error):
                        await self._close(waiter)
                raise
        return self

    async def _spawn(
        self, waiter: Waiter, options: dict[str, Any], key: str | None, until: float
    ) -> None:
        request = Request(
            "POST",
            self._function._path + "/sandboxes",
            "spawn",
            options,
            body=self._labels,
            key=key_or_random(key),
            until=max(until, time.monotonic() + GRACE_S),
            needs=("invocation",),
        )
        fields = (await self._client._request(waiter, request)).json
        self.id = path_part("invocation id", fields["invocation"])
        self.existing = key is not None and bool(fields.get("existing"))

    async def _await(self, waiter: Waiter, until: float) -> None:
        """Returns without an instance if a change of the leader has ended the hold."""
        while True:
            waits = min(LONG_WAIT_S, max(0.0, until - time.monotonic()))
            outcome = await self._outcome(self._client, waiter, self.id, waits)
            if outcome.get("instance"):
                self._take_instance(outcome)
                return
            if outcome["state"] != "queued":
                if outcome["code"] == "UNAVAILABLE" and time.monotonic() < until:
                    await waiter.sleep(SHORT_WAIT_S)
                    return
                raise error_of(OF_WORK.get(outcome["code"], Failed), outcome)
            if time.monotonic() >= until:
                advice = f"see skep why {self._function.name}"
                why = outcome.get("held") or outcome.get("message") or advice
                message = f"the sandbox got no instance in time: {why}"
                raise error_of(Timeout, {"message": message, "invocation": self.id})
            await waiter.sleep(TURN_S if outcome.get("held") else 0)

    async def _send(self, waiter: Waiter, request: Request) -> Answer:
        """Unreachable means that the call has not begun, so it is sent again."""
        request.path = self._function._path + "/sandboxes/call"
        request.not_found = Gone
        request.parameters.update(sandbox=self.id, instance=self.instance)
        patience = 0 if request.repeatable else self._client._patience
        until = min(request.until, time.monotonic() + patience)
        while True:
            try:
                answer = await self._client._request(waiter, request)
            except Unreachable:
                if time.monotonic() + SHORT_WAIT_S >= until:
                    raise
            else:
                self._tell(answer.headers)
                return answer
            request.delayed = True
            await waiter.sleep(SHORT_WAIT_S)
