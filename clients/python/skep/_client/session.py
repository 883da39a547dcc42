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

from .._caller import errors
from .._caller.errors import Error, Gone, Invalid, Timeout, Unknown, Unreachable
from .connection import Answer, Connection, Deadline, silence_s
from .gateways import Gateway, Gateways, trusts_only_cluster_ca
from .limits import ANSWER_S, CONNECT_S, ITEMS_TYPE, QUIET_S
from .pool import Pool, Ticket, close_idle, lacks_descriptors, shared_pool
from .request import Request, in_doubt, is_transient, refusal_of
from .settings import Given, Proxy, Settings, find_settings, is_loopback, parse_address, parse_proxy
from .version import __version__
from .waiting import Waiter

OPTIONAL_PROXY_S = 2.0  # for a tunnel to loopback, before a direct connection is tried
RECONNECT_S = 10.0  # for a server that restarts, where `patience` does not apply
# the same for a server that was reached before: it gives running calls 20 s before it restarts
RESTART_S = 30.0
# Further gateways that a request tries when one has no leader. Two addresses may be of one gateway.
MOVES_MAX = 2
PAUSE_S, PAUSE_S_MAX = 0.02, 2.0  # between the tries of a request; it doubles


def _tls_context(settings: Settings) -> ssl.SSLContext:
    if not ssl.HAS_TLSv1_3:
        raise Invalid(
            f"Skep needs TLS 1.3, which this Python lacks ({ssl.OPENSSL_VERSION}); "
            "use a Python from python.org, Homebrew or uv"
        )
    try:
        return ssl.create_default_context(cafile=settings.ca)
    except ssl.SSLError:
        reason: str | None = "the file has no certificate in PEM form"
    except OSError as error:
        reason = error.strerror
    raise Invalid(f"{settings.ca_source}: {settings.ca}: {reason}")


def common_headers(connection: Connection) -> str:
    host = connection.gateway.authority
    return f"Host: {host}\r\nUser-Agent: skep.py/{__version__}\r\nSkep-Parts: 1\r\n"


def _last_error(request: Request, error: Error, doubt: bool) -> Error:
    """What to raise when a request is not tried again. doubt: an earlier answer was lost."""
    if not request.ids:
        return in_doubt(error) if doubt else error
    if isinstance(error, Unknown) and not error._expired:
        return Unreachable(str(error))  # A request for outcomes changes nothing.
    return error


class Session:
    """The part of a Client that knows HTTP, but no functions."""

    def _open(self, given: Given, settings: Settings, patience: float) -> None:
        self._given = given
        self._settings = settings
        self._patience = patience
        self.url = settings.url
        address = "http://localhost" if settings.local else self.url
        parts, host, port = parse_address(address)
        self._tls = _tls_context(settings) if parts.scheme == "https" else None
        proxy = parse_proxy(settings.proxy) if settings.proxy else None
        if proxy and not self._tls:
            raise Invalid(f"proxy: {self.url} would show the token to the proxy: use https")
        self._base = parts.path.rstrip("/") + "/api/v1"
        self._gateways = Gateways(Gateway(host, port, host, parts.netloc, proxy))
        if self._tls and not parts.path.strip("/"):  # Only a proxy has a prefix.
            has_cluster_ca = bool(settings.ca) and trusts_only_cluster_ca(self._tls)
            self._gateways.follow(self.url, has_cluster_ca, given.proxy is None)
        # marks this client's connections in the pool, which must not keep the client alive
        self._owner = object()
        self._reached_at = -math.inf  # when the server last answered
        self._failed_at, self._failure = -math.inf, ""  # the last attempt to connect that failed
        weakref.finalize(self, close_idle, self._owner)

    async def _dial(
        self,
        waiter: Waiter,
        deadline: Deadline,
        gateway: Gateway,
        proxy: Proxy | None,
        limit: float,
    ) -> Connection:
        host, port = (proxy.host, proxy.port) if proxy else (gateway.host, gateway.port)
        failure = OSError("no address")
        addresses: Sequence[tuple[Any, ...]]
        if self._settings.local:
            addresses = [(socket.AF_UNIX, socket.SOCK_STREAM, 0, "", self._settings.local)]
        else:
            addresses = await waiter.resolve(host, port, silence_s(limit, deadline))
        for family, kind, protocol, _, address in addresses:
            with contextlib.ExitStack() as undo:
                try:
                    sock = socket.socket(family, kind, protocol)
                    connection = Connection(sock, self._owner, gateway, waiter, deadline)
                    undo.callback(lambda: connection.sock.close())
                    connection.limit = limit
                    await connection.connect(address)
                    if proxy:
                        await connection.tunnel(proxy, gateway.host, gateway.port)
                    connection.limit = self._gateways.connect_s
                    if self._tls:
                        await connection.secure(self._tls, gateway.name)
                except ssl.SSLCertVerificationError as error:
                    where = "--ca" if self._settings.ca_source == "--ca" else "SKEP_CA"
                    raise Invalid(
                        f"{self._url_of(gateway)}: its certificate is not trusted: "
                        f"{error.verify_message}; set {where} to the CA certificate file"
                    ) from None
                except OSError as error:
                    failure = error
                    continue
                undo.pop_all()
                connection.limit = CONNECT_S
                return connection
        raise failure

    def _url_of(self, gateway: Gateway) -> str:
        return self.url if gateway is self._gateways.given else f"https://{gateway.address}"

    async def _reach_one(self, waiter: Waiter, deadline: Deadline, gateway: Gateway) -> Connection:
        """Connects through the proxy, if there is one.

        The environment's proxy is often on another machine, which has another loopback. A direct
        connection then replaces that proxy permanently.
        """
        proxy, limit = gateway.proxy, self._gateways.connect_s
        if not (proxy and self._given.proxy is None and is_loopback(gateway.host)):
            return await self._dial(waiter, deadline, gateway, proxy, limit)
        try:
            return await self._dial(waiter, deadline, gateway, proxy, OPTIONAL_PROXY_S)
        except (OSError, ValueError, Invalid) as error:
            if lacks_descriptors(error):
                raise
            try:
                connection = await self._dial(waiter, deadline, gateway, None, limit)
            except OSError as direct:
                both = type(direct)(f"{error}; without the proxy: {direct}")
                both.errno = direct.errno
                raise both from None
        gateway.proxy = None
        return connection

    async def _reach(
        self, waiter: Waiter, deadline: Deadline, avoided: Gateway | None = None
    ) -> Connection:
        """Connects to the first gateway that answers. If none does, raises the given URL's error."""
        gateways = self._gateways
        failures: dict[Gateway, Exception] = {}
        for gateway in gateways.order:
            began = time.monotonic()
            if gateway is avoided:
                continue
            if failures and began >= deadline.until + deadline.grace:
                break
            try:
                connection = await self._reach_one(waiter, deadline, gateway)
            except (OSError, ValueError, Invalid) as error:
                if lacks_descriptors(error):
                    raise
                failures[gateway] = error
                gateways.note_failure(gateway)
                continue
            gateways.note_success(gateway, time.monotonic() - began)
            return connection
        if any(isinstance(error, TimeoutError) for error in failures.values()):
            gateways.note_slowness()
        gateways.load()  # Another process may know more.
        raise failures.get(gateways.given) or TimeoutError("no answer in time")

    async def _reach_patiently(self, waiter: Waiter, deadline: Deadline) -> Connection:
        """For a connection that no retry follows. Its timeouts grow while the gateways are slow."""
        until = time.monotonic() + CONNECT_S
        while True:
            try:
                return await self._reach(waiter, deadline)
            except TimeoutError:
                if time.monotonic() >= min(until, deadline.until) or not self._gateways.has_several:
                    raise

    async def _check(self, waiter: Waiter, deadline: Deadline, gateway: Gateway) -> None:
        """Sets `lost_at` if the gateway's machine is silent, and another gateway answers."""
        gateway.checked_at = time.monotonic()
        try:
            (await self._reach_one(waiter, deadline, gateway)).sock.close()
            gateway.note_answer()
            return
        except (ConnectionRefusedError, Invalid):
            return  # A gateway that stops still finishes its requests.
        except (OSError, ValueError) as error:
            if lacks_descriptors(error):
                return
        with contextlib.suppress(OSError, ValueError, Invalid):
            (await self._reach(waiter, deadline, gateway)).sock.close()
            gateway.lost_at = min(gateway.lost_at, time.monotonic())

    async def _watch(self, gateway: Gateway, request: Request, waiter: Waiter) -> None:
        """Ends a request whose gateway is lost. A machine that loses power closes no connection."""
        is_check_due = time.monotonic() - gateway.checked_at >= QUIET_S
        if self._gateways.has_several and is_check_due:
            await self._check(waiter, request.deadline, gateway)
        # Only the gateway's return can save a request that must not be repeated.
        patience = 0.0 if request.repeatable else ANSWER_S
        if time.monotonic() >= gateway.lost_at + patience:
            raise TimeoutError("the gateway has gone silent")

    def _may_reuse(self, connection: Connection, request: Request) -> bool:
        """A request that must not be repeated avoids a gateway that may have been lost meanwhile."""
        gateway = connection.gateway
        if not connection.usable() or gateway is not self._gateways.order[0]:
            return False
        is_recent = time.monotonic() - gateway.answered_at < QUIET_S
        return request.repeatable or is_recent or not self._gateways.has_several

    async def _connect(
        self, waiter: Waiter, pool: Pool, ticket: Ticket, request: Request
    ) -> Connection | None:
        """None: the process is out of descriptors, and the request should queue again."""
        deadline = request.deadline
        if ticket.connection is not None:
            if self._may_reuse(ticket.connection, request):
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
            proxy = self._gateways.given.proxy
            route = f" through the proxy {proxy.name}" if proxy else ""
            others = "; no other gateway answers either" if self._gateways.has_several else ""
            failure.args = (f"{self.url}{route}: {error}{others}",)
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
            f"{common_headers(connection)}{authorization}{key}{accept}"
            f"{request.trace}Content-Length: {len(request.body)}\r\n\r\n"
        )
        connection.waiter = waiter
        connection.deadline = request.deadline
        connection.when_late = request.when_late
        gateway = connection.gateway
        if self._gateways.is_following:
            connection.when_quiet = functools.partial(self._watch, gateway, request)
        try:
            answer = await connection.exchange(
                head.encode(), request.body, request.waits, request.stream
            )
        except (OSError, ValueError) as error:
            lost = Unknown(f"{self._url_of(gateway)}: {error}")
            lost._expired = isinstance(error, TimeoutError) and time.monotonic() >= request.until
            raise lost from None
        self._reached_at = time.monotonic()
        gateway.note_answer()
        self._gateways.learn(answer.headers.get("skep-gateways", ""))
        try:
            if answer.status >= 300:
                raise refusal_of(answer.fields("code"), request.not_found)
        except Error as error:
            error._status = answer.status
            if answer.headers.get("skep-leader") == "none":
                error._leaderless = True
                self._gateways.note_no_leader(gateway)
            raise
        if request.needs:
            answer.json = answer.fields(*request.needs)
        return answer

    async def _once(self, waiter: Waiter, request: Request, token: str) -> Answer | None:
        """Queues for a connection and sends the request. None: it should queue again."""
        pool = shared_pool()
        ticket = Ticket(self._owner, request.lane, waiter, request.awaited)
        outcomes: dict[str, dict[str, Any]] = {}  # for the ticket's riders
        keeps_connection = False
        try:
            pool.enter(ticket)
            if ticket.state != "admitted":
                request.delayed = True
                await ticket.wait(request.queue_s())
            if ticket.state == "admitted":
                connection = await self._connect(waiter, pool, ticket, request)
                if connection is None:
                    return None
                answer = await self._exchange(waiter, connection, request.fitted(ticket), token)
                if answer.source:
                    answer.leave = functools.partial(pool.leave, ticket, outcomes)
                    keeps_connection = True
                if not ticket.riders:
                    return answer
                items = answer.json["items"] + answer.json["errors"]
                outcomes = {item["invocation"]: item for item in items}
                ticket.outcome = outcomes.get(request.ids[0], {"state": "queued"})
        finally:
            if not keeps_connection:
                pool.leave(ticket, outcomes)
        if ticket.outcome is None:
            message = (
                "the timeout passed while the request waited for a connection; it was not sent"
            )
            raise errors.make(Timeout, message, _unsent=True, _expired=True)
        if "state" not in ticket.outcome:
            raise refusal_of(ticket.outcome, Gone)
        return Answer(200, {}, b"", json=ticket.outcome)

    def _renew_token(self, refused: str) -> bool:
        """Reads the token again from its source. Returns whether there is another token to try."""
        with contextlib.suppress(Invalid):
            fresh = find_settings(self._given)
            # A login after the loss of a gateway has the URL of another one.
            has_moved = fresh.ca == self._settings.ca and self._gateways.is_of_cluster(fresh.url)
            if has_moved or fresh.url.rstrip("/") == self.url.rstrip("/"):
                self._settings = self._settings._replace(token=fresh.token)
        return self._settings.token != refused

    def _retry_s(self, request: Request, error: Error, doubt: bool) -> float:
        """For how long after its first failure a request is tried again."""
        if not is_transient(error):
            return 0.0
        was_reached = self._reached_at > -math.inf  # Otherwise the address may be wrong.
        if request.repeatable and (doubt or was_reached):
            return self._patience
        if not error._unsent:
            return 0.0
        return min(self._patience, RESTART_S if was_reached else RECONNECT_S)

    async def _request(self, waiter: Waiter, request: Request) -> Answer:
        """Sends the request, and again while that is safe and may help."""
        doubt = False  # An answer was lost, so the request may have had its effect.
        has_renewed = False
        moves = 0
        pause = PAUSE_S
        failed_at: float | None = None
        while True:
            token = self._settings.token
            seconds = pause * random.uniform(0.5, 1)
            try:
                if answer := await self._once(waiter, request, token):
                    answer.doubted = doubt
                    return answer
            except Error as error:
                is_token_refused = error._status == 401 and not error.invocation
                if is_token_refused and not has_renewed and self._renew_token(token):
                    has_renewed = request.delayed = True
                    continue
                doubt = error._doubted = doubt or isinstance(error, Unknown)
                if request.fails_fast and error._status and not doubt:
                    error._refused_at_once = True
                    raise
                now = time.monotonic()
                may_move = moves < min(MOVES_MAX, len(self._gateways.order) - 1)
                if error._leaderless and may_move and now < request.until:  # Nothing was done.
                    moves += 1
                    request.delayed = True
                    continue
                failed_at = failed_at or now
                left = min(request.until, failed_at + self._retry_s(request, error, doubt)) - now
                seconds = min(left, error.retry_after or seconds)
                has_no_time_to_run = request.lane == "call" and seconds >= request.until - now
                if left <= 0 or has_no_time_to_run:
                    raise _last_error(request, error, doubt)
            request.delayed = True
            await waiter.sleep(seconds)
            pause = min(2 * pause, PAUSE_S_MAX)
