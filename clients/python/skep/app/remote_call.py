"""How `remote` runs a function: as a durable invocation, or else as a call.

    a spawn that is tried once -> the outcome, after which the invocation is deleted
      | refused, and nothing is stored: there is no leader, no right to spawn, or no space
    a call -> the output
      | refused before the function has run
    a spawn that is repeated for a while -> the outcome

`target` is the function of the client or of the node's runner, and takes and returns bytes.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncGenerator, Awaitable, Callable
from typing import TYPE_CHECKING, Any

import skep

from .._caller.aio import END, Waits
from .._caller.console import explain
from . import place

if TYPE_CHECKING:
    from .application import Unit

# The last member of a payload, which tells the instance how the caller waits.
CALL, ITEMS, SPAWN = "call", "items", "spawn"
WANTS_SPAWN = b"spawn"  # The reply to a call of a function with retries, which has not run.
_OUTAGE_MINUTES = 10  # for which a caller waits for the cluster, while its call runs
_INLINE_BYTES_MAX = 4 << 20  # of a payload that is sent in one request
_WITHDRAW_S = 5.0  # for which a canceled task tries to find and cancel its spawn


def new_key() -> str | None:
    """A runner would derive the key from the input, so that a retried parent gets old outcomes.

    A client draws a random key itself.
    """
    return None if place.is_local() else os.urandom(16).hex()


def fits_a_call(payload: bytes) -> bool:
    """The socket of a server's instance takes a larger input only in a spawn."""
    return len(payload) <= _INLINE_BYTES_MAX or "SKEP_API_SOCKET" not in os.environ


def _stored_nothing(error: skep.Error) -> bool:
    """After any other error, such as an internal error, the invocation may exist."""
    refusals = (skep.Unreachable, skep.Busy, skep.Denied, skep.Invalid)
    return isinstance(error, refusals) and error._refused_at_once


async def pieces(waits: Waits, target: Any, payload: bytes) -> AsyncGenerator[bytes, None]:
    """The output of a call, as it arrives."""
    stream = target.stream(payload) if waits.blocks else target.astream(payload)
    try:
        while (piece := await waits.next(stream)) is not END:
            yield piece
    finally:
        stream.close()


class RemoteCall:
    """One `remote`. `payload_for` encodes the arguments for CALL or SPAWN."""

    def __init__(
        self, waits: Waits, unit: Unit, target: Any, payload_for: Callable[[str], bytes]
    ) -> None:
        self._waits = waits
        self._unit = unit
        self._target = target
        self._payload_for = payload_for

    async def output(self) -> bytes:
        """Raises the errors of the client or the runner."""
        unit, is_denied = self._unit, False
        if not unit.is_spawn_denied:
            try:
                spawned = await self._spawn_once(self._payload_for(SPAWN), fails_fast=True)
            except skep.Error as error:
                if not _stored_nothing(error):
                    raise
                is_denied = isinstance(error, skep.Denied)
            else:
                return await self._outcome(spawned)

        if not unit.has_retries and not unit.is_detached:
            output = await self._try_call()
            if output is not None:
                unit.is_spawn_denied |= is_denied  # Each denial would go into the audit log.
                return output
        return await self.durably(self._payload_for(SPAWN))

    async def durably(self, payload: bytes) -> bytes:
        """Spawns the payload, also if that takes several tries, and waits for its output."""
        return await self._outcome(await self._spawn_once(payload, fails_fast=False))

    async def _spawn_once(self, payload: bytes, fails_fast: bool) -> Any:
        key = os.urandom(16).hex()
        try:
            return await self._target._spawn_once(self._waits.blocks, payload, key, fails_fast)
        except (Exception, GeneratorExit):
            raise
        except BaseException:  # an interrupt, or a task's cancel
            # A larger payload would have to be uploaded again.
            if not self._unit.is_detached and len(payload) <= _INLINE_BYTES_MAX:
                await self._briefly(self._withdraw(payload, key))
            raise

    async def _withdraw(self, payload: bytes, key: str) -> None:
        """Cancels a spawn whose answer has not come.

        The invocation is not forgotten, because its key must stop a spawn that arrives late.
        """
        with contextlib.suppress(skep.Error):
            spawned = await self._target._spawn_once(
                self._waits.blocks, payload, key, fails_fast=True, only_finds=True
            )
            await self._waits.call(spawned, "cancel")

    async def _briefly(self, work: Awaitable[None]) -> None:
        """An unreachable cluster must not hold up a canceled task. A user can interrupt again."""
        if self._waits.blocks:
            await work
            return
        import asyncio

        with contextlib.suppress(asyncio.TimeoutError):
            await asyncio.wait_for(work, _WITHDRAW_S)

    async def _try_call(self) -> bytes | None:
        """The output, or None if the function has not run and needs a spawn."""
        payload = self._payload_for(CALL)
        if not fits_a_call(payload):
            return None
        try:
            output = b"".join([piece async for piece in pieces(self._waits, self._target, payload)])
        except skep.Busy as error:
            if error.retry_after:
                return None
            raise
        self._unit.has_retries = output == WANTS_SPAWN
        return None if self._unit.has_retries else output

    async def _result(self, spawned: Any) -> bytes:
        output: bytes
        for _ in range(_OUTAGE_MINUTES - 1):
            try:
                output = await self._waits.call(spawned, "result")
                return output
            except (skep.Unreachable, skep.Unknown) as error:  # after a minute of tries
                explain(f"still waiting for {spawned.id}: {error}")
        output = await self._waits.call(spawned, "result")
        return output

    async def _outcome(self, spawned: Any) -> bytes:
        try:
            output = await self._result(spawned)
        except (skep.Unreachable, skep.Unknown, GeneratorExit):
            raise  # The invocation continues. An error names it, and a closed coroutine cannot wait.
        except BaseException as error:
            if isinstance(error, (skep.Failed, skep.Timeout, skep.Canceled)) and error.invocation:
                await spawned._forget(self._waits.blocks, waits_for_it=True)
            elif not self._unit.is_detached:  # an interrupt, a task's cancel, or a deadlock
                with contextlib.suppress(skep.Error):
                    await self._waits.call(spawned, "cancel")
                    await spawned._forget(self._waits.blocks, waits_for_it=True)
            raise
        await spawned._forget(self._waits.blocks, waits_for_it=False)
        return output
