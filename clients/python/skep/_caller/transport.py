"""What Function, Invocation, streams and maps need of a transport.

A transport moves bytes, repeats what is safe to repeat, and raises the classes of errors.py. Each
object either blocks its thread or waits on the running event loop.
"""

from __future__ import annotations

import abc
import io

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

    from .aliases import Trace
    from .errors import Error
    from .function import Function
    from .invocation import Invocation
    from .options import SpawnOptions
    from .progress import Progress


class Call:
    """The request of a call or a stream. `timeout` is in seconds, and may be infinite."""

    def __init__(
        self,
        function: Function,
        payload: bytes,
        timeout: float,
        again: bool,
        trace: Trace | None,
        revision: str | None,
    ) -> None:
        self.function = function
        self.payload = payload
        self.timeout = timeout
        self.again = again
        self.trace = trace
        self.revision = revision


class Outcome:
    """How an invocation has ended: with an error, or with an output."""

    error: Error | None = None
    data: bytes | None = None  # None: the output is large, and must still be fetched.
    size = 0  # of the output, if the transport knows it
    # Each transport knows at most one of these two.
    function: str | None = None
    in_own_namespace = False

    def __init__(self, invocation: str) -> None:
        self.invocation = invocation


class Caller(abc.ABC):
    """On whose behalf requests are made: a Client, or the code of a function."""

    @abc.abstractmethod
    def _transport(self, blocks: bool) -> Transport:
        """The transport that blocks its thread, or the transport for asyncio."""

    @abc.abstractmethod
    def _function_path(self, name: str) -> str:
        """How the transport addresses the function. Raises Invalid for a malformed name."""

    @abc.abstractmethod
    def _invocation_id(self, text: str) -> str:
        """The ID as the transport writes it. Raises Invalid for a malformed ID."""


class Transport(abc.ABC):
    """Carries the requests of one Caller to the cluster."""

    @abc.abstractmethod
    def encode(self, function: Function, payload: object) -> bytes:
        """payloads.encode, with the transport's rule for a path."""

    @abc.abstractmethod
    async def call(self, call: Call) -> tuple[bytes, str | None]:
        """Returns the output and the invocation's ID."""

    @abc.abstractmethod
    def stream(self, call: Call) -> Items:
        """Prepares a call that begins when its first item is read."""

    @abc.abstractmethod
    async def spawn(
        self, function: Function, payload: object, key: str | None, options: SpawnOptions
    ) -> Invocation:
        """The payload is not encoded yet, because it may be a file or an iterator."""

    @abc.abstractmethod
    def children(
        self, function: Function, key: str | None, release: bool | None, options: SpawnOptions
    ) -> Children:
        """Prepares the spawns of a map."""

    @abc.abstractmethod
    async def outcome(self, invocation: str, seconds: float) -> Outcome:
        """Waits for the invocation's end. Raises NotEnded after `seconds`."""

    @abc.abstractmethod
    async def fetch(self, outcome: Outcome, write: Callable[[bytes], object]) -> None:
        """Passes a large output to `write`, part by part."""

    @abc.abstractmethod
    async def cancel(self, invocation: str, reason: str) -> bool:
        """Returns False if the invocation had ended in another way."""

    @abc.abstractmethod
    async def release(self, invocation: str) -> None:
        """Deletes the invocation's output."""

    @abc.abstractmethod
    async def forget(self, invocation: str, waits_for_it: bool) -> None:
        """Deletes a finished invocation with its key. The request may get lost."""

    @abc.abstractmethod
    async def note_read(self, outcome: Outcome) -> None:
        """Says that the only client that knows the invocation's key has read the output."""

    async def output(self, outcome: Outcome) -> bytes:
        """The whole output, fetched if it is large."""
        if outcome.data is not None:
            return outcome.data
        whole = io.BytesIO()
        await self.fetch(outcome, whole.write)
        return whole.getvalue()


class Items(abc.ABC):
    """The output of one streamed call."""

    invocation: str | None = None  # known with the first item

    @abc.abstractmethod
    async def read(self) -> tuple[int, bytes] | None:
        """The kind (common/runner/item_kind.h) and data of the next item, or None at the end."""

    @abc.abstractmethod
    def close(self) -> None:
        """Cancels the call, unless it has ended."""

    def abandon(self) -> None:
        """As `close`, for a finalizer, which may run in any thread at any time."""
        self.close()


class Children(abc.ABC):
    """The invocations of one map, from their spawns to their outcomes.

    The map adds each input with its index, and takes each result from `ended`. An error or an
    interrupt in any method loses no input.
    """

    sends_batches: bool  # Otherwise each input is sent as soon as it is taken.

    def __init__(self, transport: Transport, key: str | None) -> None:
        self.transport = transport  # reads their outputs
        self.key = key  # Input N, from 1, has the key KEY-N.
        self.spawned = 0
        self.unsent: dict[int, bytes] = {}  # payloads by index
        self.ended: dict[int, Outcome | Error] = {}
        self.has_resent = False  # An earlier try of a spawn may still arrive.

    def key_of(self, index: int) -> str | None:
        return None if self.key is None else f"{self.key}-{index + 1}"

    @abc.abstractmethod
    def progress(self, ended: int, failed: int, total: int | None) -> Progress:
        """These counts, with the number of spawned inputs."""

    def check_inputs(self, inputs: object) -> None:
        """Raises Invalid for an iterable that the transport does not take as a map's inputs."""

    @abc.abstractmethod
    async def send(self) -> None:
        """Spawns some of the unsent inputs, if the cluster takes them now."""

    @abc.abstractmethod
    async def collect(self, seconds: float, in_order: bool) -> None:
        """Waits for an outcome or for the turn of an unsent input, for at most `seconds`.

        in_order: the reader needs the outcomes of the lowest indexes first.
        """

    @abc.abstractmethod
    async def note_read(self, index: int) -> None:
        """Says that the reader gets that result now. Its output is freed, unless it is kept."""

    async def release(self) -> None:
        """Frees the outputs that `note_read` has left for a batch."""

    @abc.abstractmethod
    async def cancel(self, reason: str) -> int:
        """Cancels the invocations that have no outcome yet, and returns how many it canceled."""

    def abandon(self) -> None:
        """For a finalizer: nobody waits for the outcomes any more."""
