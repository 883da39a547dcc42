"""The connections of the whole process, and the queues of the requests that wait for them."""

from __future__ import annotations

import collections
import errno
import itertools
import os
import threading
import time
from typing import Any

from .connection import Connection
from .limits import BATCH_ITEMS_MAX
from .waiting import Waiter

CONNECTIONS_MAX = 4096
HANDSHAKES_MAX = 64
IDLE_CONNECTIONS_MAX = 64

# Each kind of request has a lane with its own queue, so that slow kinds cannot hold up the others.
# These are the most connections of a lane. Like HANDSHAKES_MAX, they count for each event loop,
# since a loop that is stopped or blocked returns no connection. A "wait" for outcomes moves to the
# lane "long" if that has room; otherwise it lasts only SHARED_WAIT_S.
LANES = {"cancel": 16, "poll": 32, "spawn": 64, "wait": 16, "call": CONNECTIONS_MAX}
LONG_WAITS_MAX = 64
LANE_RESERVE = 4  # connections that a lane gets however busy the others are


def _connections_max() -> int:
    """What the limit on open files allows, less some descriptors for the rest of the program."""
    try:
        files = os.sysconf("SC_OPEN_MAX")
    except (AttributeError, ValueError, OSError):
        files = 512
    return CONNECTIONS_MAX if files < 0 else min(CONNECTIONS_MAX, files - max(32, files // 16))


def lacks_descriptors(error: Exception) -> bool:
    return getattr(error, "errno", None) in (errno.EMFILE, errno.ENFILE)


class Ticket:
    """A request's place in the pool.

        queued -> admitted -> left
        queued <-> riding -> left

    A wait for an outcome can ride with an admitted wait, which then asks for both outcomes.
    """

    def __init__(self, owner: object, lane: str, waiter: Waiter, awaited: str | None) -> None:
        self.owner, self.lane, self.loop = owner, lane, waiter.loop()
        self.ring, self.wait = waiter.alarm()
        self.awaited = awaited  # the id of an invocation, if the ticket may ride or take riders
        self.state = "queued"
        self.queued_at = time.monotonic()
        self.connection: Connection | None = None
        self.connecting = False
        self.riders: list[Ticket] = []
        self.outcome: dict[str, Any] | None = None  # of a rider


class Pool:
    """Bounds the connections of all clients, threads and event loops of the process."""

    def __init__(self) -> None:
        self.lock = threading.RLock()  # Finalizers and signal handlers may enter it again.
        self.limit = _connections_max()
        # by lane and event loop; none is empty
        self.queues: dict[tuple[str, object], collections.OrderedDict[Ticket, None]] = {}
        # admitted tickets by lane, and by lane and event loop
        self.held: collections.Counter[object] = collections.Counter()
        self.connecting: collections.Counter[object] = collections.Counter()  # by event loop
        self.admitted = 0
        self.idle: dict[Connection, None] = {}  # oldest first

    def enter(self, ticket: Ticket) -> None:
        with self.lock:
            if not self.admitted and not self.queues:
                self.limit = _connections_max()
            self.enqueue(ticket)
            self.dispatch()

    def connected(self, ticket: Ticket) -> None:
        with self.lock:
            if ticket.connecting:
                self.connecting -= collections.Counter([ticket.loop])  # This drops a count of 0.
            ticket.connecting = False
            self.dispatch()

    def leave(self, ticket: Ticket, outcomes: dict[str, dict[str, Any]]) -> None:
        """For a ticket in any state. Its riders get their outcomes, or queue again."""
        with self.lock:
            if ticket.state == "queued":
                self.dequeue(ticket)
            if ticket.state == "admitted":
                self.count(ticket, -1)
            ticket.state = "left"
            for rider in (each for each in ticket.riders if each.state == "riding"):
                rider.outcome = outcomes.get(rider.awaited or "")
                if rider.outcome is None:
                    self.enqueue(rider)
                else:
                    rider.ring()
            # Closing is also what cancels the call of a caller who is interrupted.
            if ticket.connection is not None and ticket.connection.idle_since is None:
                ticket.connection.sock.close()
            elif ticket.connection is not None:
                ticket.connection.when_quiet = None  # It refers to the client.
                self.idle[ticket.connection] = None
            self.connected(ticket)

    def shrink(self) -> bool:
        """For a process that is out of descriptors. Returns whether one will be given back."""
        with self.lock:
            self.limit = min(self.limit, self.admitted - 1)
            return self.admitted > 1 or bool(self.idle)

    def close_idle(self, owner: object) -> None:
        with self.lock:
            for connection in list(self.idle):
                if connection.owner is owner:
                    self.drop(connection)

    # The caller of the following methods holds the lock.

    def drop(self, connection: Connection) -> None:
        self.idle.pop(connection, None)
        connection.sock.close()

    def enqueue(self, ticket: Ticket) -> None:
        ticket.state = "queued"
        self.queues.setdefault((ticket.lane, ticket.loop), collections.OrderedDict())[ticket] = None

    def dequeue(self, ticket: Ticket) -> None:
        queue = self.queues.get((ticket.lane, ticket.loop), collections.OrderedDict())
        queue.pop(ticket, None)
        if not queue:
            self.queues.pop((ticket.lane, ticket.loop), None)

    def count(self, ticket: Ticket, change: int) -> None:
        self.admitted += change
        for key in (ticket.lane, (ticket.lane, ticket.loop)):
            self.held[key] += change
            if not self.held[key]:
                del self.held[key]

    def idle_for(self, ticket: Ticket) -> Connection | None:
        for connection in reversed(list(self.idle)):
            if connection.owner is ticket.owner:
                return connection
        return None

    def reserve(self) -> int:
        return min(LANE_RESERVE, self.limit // 16)

    def has_spare(self) -> bool:
        return self.admitted < self.limit - (len(LANES) - 1) * self.reserve()

    def may_wait_long(self, ticket: Ticket) -> bool:
        has_room = self.held["long"] < min(LONG_WAITS_MAX, self.limit // 8)
        return ticket.lane == "wait" and has_room and self.has_spare()

    def may_admit(self, ticket: Ticket) -> bool:
        # The lane's connections may all belong to an event loop that is stopped, or that is blocked
        # by this very request.
        if not self.held[ticket.lane, ticket.loop]:
            return True
        within_lane = self.held[ticket.lane, ticket.loop] < LANES[ticket.lane]
        within_reserve = self.held[ticket.lane] < self.reserve()
        if not (self.may_wait_long(ticket) or within_reserve or (within_lane and self.has_spare())):
            return False
        return self.connecting[ticket.loop] < HANDSHAKES_MAX or self.idle_for(ticket) is not None

    def admit(self, ticket: Ticket) -> None:
        self.dequeue(ticket)
        if ticket.awaited:
            queue = self.queues.get((ticket.lane, ticket.loop), ())
            behind = list(itertools.islice(queue, BATCH_ITEMS_MAX - 1))
            ticket.riders = [each for each in behind if each.awaited and each.owner is ticket.owner]
        for rider in ticket.riders:
            self.dequeue(rider)
            rider.state = "riding"
        if self.may_wait_long(ticket):
            ticket.lane = "long"
        ticket.state, ticket.connection = "admitted", self.idle_for(ticket)
        self.count(ticket, 1)
        if ticket.connection is None:
            ticket.connecting = True
            self.connecting[ticket.loop] += 1
        else:
            self.idle.pop(ticket.connection, None)
        ticket.ring()

    def next_admissible(self) -> Ticket | None:
        heads = [next(iter(queue)) for queue in list(self.queues.values()) if queue]
        admissible = [head for head in heads if self.may_admit(head)]
        return min(admissible, key=lambda ticket: ticket.queued_at) if admissible else None

    def dispatch(self) -> None:
        while (ticket := self.next_admissible()) is not None:
            self.admit(ticket)
        while self.idle and len(self.idle) > min(IDLE_CONNECTIONS_MAX, self.limit - self.admitted):
            self.drop(next(iter(self.idle)))


_pool = Pool()


def shared_pool() -> Pool:
    return _pool


def close_idle(owner: object) -> None:
    _pool.close_idle(owner)


def _reset_pool() -> None:
    """A forked child has neither the parent's threads nor its turn on the connections."""
    global _pool
    inherited, _pool = _pool, Pool()
    for connection in inherited.idle:
        connection.sock.close()


if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=_reset_pool)
