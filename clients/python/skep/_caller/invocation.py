"""A durable invocation."""

from __future__ import annotations

import os

from . import payloads
from .errors import Error
from .options import checked_output, timeout_of
from .waiting import run

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import IO, Any

    from .aliases import Duration, Output
    from .transport import Caller, Outcome, Transport

LARGE_BYTES = 1 << 20  # of an output whose space the caller's next spawn may need


class Invocation:
    """A durable invocation, from `Function.spawn` or `skep.invocation`.

    `id` names it in other processes and in commands. After a spawn, `key` is its key, and
    `existing` says that the cluster knew that key already.

    Example:
        job = skep.function("thumbnail").spawn(picture, key="order-7")
        small = job.result(timeout=30)
        small = skep.invocation(job.id).result()  # in another process
    """

    def __init__(self, client: Caller, invocation_id: str, output: Output = "auto") -> None:
        self._client = client
        self._output = checked_output(output)
        self.id = client._invocation_id(invocation_id)
        self.key: str | None = None
        self.existing = False
        self._has_private_key = False  # Then no other spawn expects its output.
        self._was_resent = False  # An earlier try of its spawn may still arrive.
        self._output_bytes = 0
        # From its outcome. The library decides by these two whether it loads pickles.
        self._function: str | None = None
        self._in_own_namespace = False

    def __repr__(self) -> str:
        return f"<skep.Invocation {self.id}>"

    def result(self, timeout: Duration | None = None) -> Any:
        """Waits for the end, and returns the output or raises the invocation's error.

        Raises NotEnded after `timeout`, and the invocation continues. 0 only checks.
        """
        return run(self._result(self._client._transport(blocks=True), timeout))

    async def aresult(self, timeout: Duration | None = None) -> Any:
        """`result` for asyncio."""
        return await self._result(self._client._transport(blocks=False), timeout)

    def save(self, to: str | os.PathLike[str] | IO[bytes], timeout: Duration | None = None) -> int:
        """As `result`, but writes the output to a path or a binary file, in bounded memory.

        Returns the number of bytes.
        """
        return run(self._save(self._client._transport(blocks=True), to, timeout))

    async def asave(
        self, to: str | os.PathLike[str] | IO[bytes], timeout: Duration | None = None
    ) -> int:
        """`save` for asyncio."""
        return await self._save(self._client._transport(blocks=False), to, timeout)

    def cancel(self, reason: str = "") -> bool:
        """Cancels the invocation. Returns False if it had ended in another way."""
        return run(self._client._transport(blocks=True).cancel(self.id, reason))

    async def acancel(self, reason: str = "") -> bool:
        """`cancel` for asyncio."""
        return await self._client._transport(blocks=False).cancel(self.id, reason)

    def release(self) -> None:
        """Deletes the output, so that `result` raises Gone.

        The invocation keeps its key, so a repeated spawn does not run it again.
        """
        run(self._client._transport(blocks=True).release(self.id))

    async def arelease(self) -> None:
        """`release` for asyncio."""
        await self._client._transport(blocks=False).release(self.id)

    async def _forget(self, blocks: bool, waits_for_it: bool) -> None:
        """Deletes the finished invocation, if the cluster takes the request now."""
        transport = self._client._transport(blocks)
        try:
            if self._was_resent:  # Without its key, the late try would run the function again.
                await transport.release(self.id)
            else:
                await transport.forget(self.id, waits_for_it or self._output_bytes > LARGE_BYTES)
        except Error:
            pass  # It also expires.

    async def _success(self, transport: Transport, timeout: Duration | None) -> Outcome:
        outcome = await transport.outcome(self.id, timeout_of(timeout))
        self._function = outcome.function
        self._output_bytes = outcome.size
        self._in_own_namespace = outcome.in_own_namespace
        if outcome.error is not None:
            raise outcome.error
        return outcome

    async def _note_read(self, transport: Transport, outcome: Outcome) -> None:
        if self._has_private_key:
            self._has_private_key = False  # Once is enough.
            await transport.note_read(outcome)

    async def _result(self, transport: Transport, timeout: Duration | None) -> Any:
        outcome = await self._success(transport, timeout)
        value = payloads.decode(await transport.output(outcome), self._output, self.id)
        await self._note_read(transport, outcome)
        return value

    async def _save(
        self, transport: Transport, to: str | os.PathLike[str] | IO[bytes], timeout: Duration | None
    ) -> int:
        outcome = await self._success(transport, timeout)
        if isinstance(to, (str, os.PathLike)):
            with open(to, "wb") as file:
                size = await _write_output(transport, outcome, file)
        else:
            size = await _write_output(transport, outcome, to)
        await self._note_read(transport, outcome)
        return size


async def _write_output(transport: Transport, outcome: Outcome, file: IO[bytes]) -> int:
    def write(data: bytes) -> None:
        # An unbuffered file may take less.
        while (written := file.write(data)) is not None and written < len(data):
            data = data[written:]

    if outcome.data is None:
        await transport.fetch(outcome, write)
        return outcome.size
    write(outcome.data)
    return len(outcome.data)
