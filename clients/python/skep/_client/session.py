"""Sends requests to one cluster: connects, authenticates, and repeats what is safe to repeat."""

from __future__ import annotations

import contextlib
import functools
import math
import random
import socket
import ssl
import time
import urllib.parse
import weakref
from collections.abc import Sequence
from typing import Any

from .._caller.errors import Error, Gone, Invalid, Timeout, Unknown, Unreachable
from .connection import Answer, Connection, Deadline, silence_s
from .limits import ANSWER_S, CONNECT_S, ITEMS_TYPE, TIMER_S_MAX
from .pool import Pool, Ticket, close_idle, lacks_descriptors, shared_pool
from .request import INVOCATION_ID, Request, in_doubt, is_transient, refusal_of
from .settings import Given, Proxy, Settings, find_settings, is_loopback, parse_address, parse_proxy
from .version import __version__
from .waiting import Waiter

OPTIONAL_PROXY_S = 2.0  # for a tunnel to loopback, before a direct connection is tried
RECONNECT_S = 10.0  # for a server that restarts, where `patience` does not apply
# the same for a server that was reached before: it gives running calls 20 s before it restarts
RESTART_S = 30.0


class Session:
    """The part of a Client that knows HTTP, but no functions."""

    def _open(self, given: Given, settings: Settings, patience: float) -> None:
        self._given, self._settings, self._patience, self.url = (
            given,
            settings,
            patience,
            settings.url,
        )
        parts, self._host, self._port = parse_address(
            "http://localhost" if settings.local else self.url
        )
        if parts.scheme == "https" and not ssl.HAS_TLSv1_3:
            raise Invalid(
                f"Skep needs TLS 1.3, which this Python lacks ({ssl.OPENSSL_VERSION}); "
                "use a Python from python.org, Homebrew or uv"
            )
        try:
            self._tls = (
                ssl.create_default_context(cafile=settings.ca) if parts.scheme == "https" else None
            )
        except OSError as error:
            reason = (
                "the file has no certificate in PEM form"
                if isinstance(error, ssl.SSLError)
                else error.strerror
            )
            raise Invalid(f"{settings.ca_source}: {settings.ca}: {reason}") from None
        self._proxy = parse_proxy(settings.proxy) if settings.proxy else None
        if self._proxy and not self._tls:
            raise Invalid(f"proxy: {self.url} would show the token to the proxy: use https")
        self._base = parts.path.rstrip("/") + "/api/v1"
        self._headers = (
            f"Host: {parts.netloc}\r\nUser-Agent: skep.py/{__version__}\r\nSkep-Parts: 1\r\n"
        )
        # marks this client's connections in the pool, which must not keep the client alive
        self._owner = object()
        self._reached_at = -math.inf  # when the server last answered
        self._failed_at, self._failure = -math.inf, ""  # the last attempt to connect that failed
        weakref.finalize(self, close_idle, self._owner)

    async def _dial(
        self, waiter: Waiter, deadline: Deadline, proxy: Proxy | None, limit: float = CONNECT_S
    ) -> Connection:
        host, port = (proxy.host, proxy.port) if proxy else (self._host, self._port)
        failure = OSError("no address")
        addresses: Sequence[tuple[Any, ...]]
        if self._settings.local:
            addresses = [(socket.AF_UNIX, socket.SOCK_STREAM, 0, "", self._settings.local)]
        else:
            addresses = await waiter.resolve(host, port, silence_s(limit, deadline))
        for family, kind, protocol, _, address in addresses:
            with contextlib.ExitStack() as undo:
                try:
                    connection = Connection(
                        socket.socket(family, kind, protocol), self._owner, waiter, deadline
                    )
                    undo.callback(lambda: connection.sock.close())
                    connection.limit = limit
                    await connection.connect(address)
                    if proxy:
                        await connection.tunnel(
                            proxy,
                            f"[{self._host}]:{self._port}"
                            if ":" in self._host
                            else f"{self._host}:{self._port}",
                        )
                    connection.limit = CONNECT_S
                    if self._tls:
                        await connection.secure(self._tls, self._host)
                except ssl.SSLCertVerificationError as error:
                    where = "--ca" if self._settings.ca_source == "--ca" else "SKEP_CA"
                    raise Invalid(
                        f"{self.url}: its certificate is not trusted: {error.verify_message}; "
                        f"set {where} to the CA certificate file"
                    ) from None
                except OSError as error:
                    failure = error
                    continue
                undo.pop_all()
                return connection
        raise failure

    async def _reach(self, waiter: Waiter, deadline: Deadline) -> Connection:
        """The environment's proxy is often on another machine, where loopback is not ours. A direct
        connection then takes its place for good.
        """
        proxy = self._proxy
        if not (proxy and self._given.proxy is None and is_loopback(self._host)):
            return await self._dial(waiter, deadline, proxy)
        try:
            return await self._dial(waiter, deadline, proxy, OPTIONAL_PROXY_S)
        except (OSError, ValueError, Invalid) as error:
            if lacks_descriptors(error):
                raise
            try:
                connection = await self._dial(waiter, deadline, None)
            except OSError as direct:
                both = type(direct)(f"{error}; without the proxy: {direct}")
                both.errno = direct.errno
                raise both from None
        self._proxy = None
        return connection

    async def _connect(
        self, waiter: Waiter, pool: Pool, ticket: Ticket, deadline: Deadline
    ) -> Connection | None:
        """None: the process is out of descriptors, and the request should queue again."""
        if ticket.connection is not None:
            if ticket.connection.usable():
                return ticket.connection
            ticket.connection.sock.close()
            ticket.connection = None
        # Requests that queued behind a failed attempt share its failure, or each would wait for its
        # own timeout in turn.
        failure = Unreachable(self._failure)
        failure._unsent = True
        if self._reached_at < ticket.queued_at < self._failed_at:
            raise failure
        try:
            ticket.connection = await self._reach(waiter, deadline)
        except (OSError, ValueError) as error:
            if lacks_descriptors(error) and pool.shrink():
                return None
            route = f" through the proxy {self._proxy.name}" if self._proxy else ""
            failure.args = (f"{self.url}{route}: {error}",)
            failure._unsent = not isinstance(error, (socket.gaierror, ValueError))
            failure._expired = (
                isinstance(error, TimeoutError) and time.monotonic() >= deadline.until
            )
            if failure._unsent and not failure._expired:
                self._failed_at, self._failure = time.monotonic(), str(failure)
            raise failure from None
        pool.connected(ticket)
        return ticket.connection

    async def _exchange(
        self, waiter: Waiter, connection: Connection, request: Request, token: str
    ) -> Answer:
        query = "?" + urllib.parse.urlencode(request.parameters) if request.parameters else ""
        key = f"Idempotency-Key: {request.key}\r\n" if request.key else ""
        accept = f"Accept: {ITEMS_TYPE}\r\n" if request.stream else ""
        authorization = f"Authorization: Bearer {token}\r\n" if token else ""
        head = (
            f"{request.method} {self._base}{request.path}{query} HTTP/1.1\r\n"
            f"{self._headers}{authorization}{key}{accept}"
            f"{request.trace}Content-Length: {len(request.body)}\r\n\r\n"
        )
        connection.waiter, connection.deadline, connection.when_late = (
            waiter,
            Deadline(request.until, request.grace),
            request.when_late,
        )
        try:
            answer = await connection.exchange(
                head.encode(), request.body, request.waits, request.stream
            )
        except (OSError, ValueError) as error:
            lost = Unknown(f"{self.url}: {error}")
            lost._expired = isinstance(error, TimeoutError) and time.monotonic() >= request.until
            raise lost from None
        self._reached_at = time.monotonic()
        try:
            if answer.status >= 300:
                raise refusal_of(answer.fields("code"), request.not_found)
        except Error as error:
            error._status = answer.status
            raise
        if request.needs:
            answer.json = answer.fields(*request.needs)
        return answer

    async def _once(self, waiter: Waiter, request: Request, token: str) -> Answer | None:
        """Queues for a connection and sends the request. None: nothing was sent, and it should
        queue again.
        """
        awaited = (
            request.ids[0]
            if request.lane == "wait"
            and request.method == "GET"
            and INVOCATION_ID.fullmatch(request.ids[0])
            else None
        )
        pool, ticket = shared_pool(), Ticket(self._owner, request.lane, waiter, awaited)
        outcomes: dict[str, dict[str, Any]] = {}
        streams = False
        try:
            pool.enter(ticket)
            if ticket.state != "admitted":
                request.delayed = True
                # A poll has no time of its own, but is still worth its turn.
                left = (
                    request.until - time.monotonic() + (ANSWER_S if request.lane == "poll" else 0)
                )
                await ticket.wait(max(0.0, left) if left < TIMER_S_MAX else None)
            if ticket.state == "admitted":
                connection = await self._connect(
                    waiter, pool, ticket, Deadline(request.until, request.grace)
                )
                if connection is None:
                    return None
                answer = await self._exchange(waiter, connection, request.fitted(ticket), token)
                if answer.source:
                    answer.leave, streams = functools.partial(pool.leave, ticket, outcomes), True
                if not ticket.riders:
                    return answer
                outcomes = {
                    each["invocation"]: each
                    for each in answer.json["items"] + answer.json["errors"]
                }
                ticket.outcome = outcomes.get(request.ids[0], {"state": "queued"})
        finally:
            if not streams:
                pool.leave(ticket, outcomes)
        if ticket.outcome is None:
            late = Timeout(
                "the timeout passed while the request waited for a connection; it was not sent"
            )
            late._unsent = late._expired = True
            raise late
        if "state" not in ticket.outcome:
            raise refusal_of(ticket.outcome, Gone)
        return Answer(200, {}, b"", json=ticket.outcome)

    def _renew_token(self, refused: str) -> bool:
        """Reads the token again from its source. Returns whether there is another token to try."""
        with contextlib.suppress(Invalid):
            fresh = find_settings(self._given)
            if fresh.url.rstrip("/") == self.url.rstrip("/"):
                self._settings = self._settings._replace(token=fresh.token)
        return self._settings.token != refused

    def _retry_s(self, request: Request, error: Error, doubt: bool) -> float:
        """For how long after its first failure a request is tried again. A server that was never
        reached may be a wrong address.
        """
        if not is_transient(error):
            return 0.0
        if request.repeatable and (doubt or self._reached_at > -math.inf):
            return self._patience
        return (
            min(self._patience, RESTART_S if self._reached_at > -math.inf else RECONNECT_S)
            if error._unsent
            else 0.0
        )

    async def _request(self, waiter: Waiter, request: Request) -> Answer:
        """Sends the request, and again while that is safe and may help."""
        doubt, renewed, pause, failed_at = False, False, 0.02, None
        while True:
            token, seconds = self._settings.token, pause * random.uniform(0.5, 1)
            try:
                if answer := await self._once(waiter, request, token):
                    answer.doubted = doubt
                    return answer
            except Error as error:
                if (
                    error._status == 401
                    and not error.invocation
                    and not renewed
                    and self._renew_token(token)
                ):
                    renewed = request.delayed = True
                    continue
                doubt = doubt or isinstance(error, Unknown)
                now = time.monotonic()
                failed_at = failed_at or now
                left = min(request.until, failed_at + self._retry_s(request, error, doubt)) - now
                seconds = min(left, error.retry_after or seconds)
                if left <= 0 or (request.lane == "call" and seconds >= request.until - now):
                    if request.ids:
                        raise (
                            Unreachable(str(error))
                            if isinstance(error, Unknown) and not error._expired
                            else error
                        )
                    raise in_doubt(error) if doubt else error
            request.delayed = True
            await waiter.sleep(seconds)
            pause = min(2 * pause, 2.0)
