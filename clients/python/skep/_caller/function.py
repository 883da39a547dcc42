"""A function of the cluster."""

from __future__ import annotations

import abc

from . import payloads
from .errors import Invalid
from .options import SpawnOptions, checked_output, timeout_of
from .transport import Call
from .waiting import run

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import AsyncIterable, Callable, Iterable, Sequence
    from datetime import datetime
    from typing import Any, Literal, NoReturn

    from .._client.held import Held
    from .._client.sandbox import Sandbox
    from .._client.sandboxes import Sandboxes, SandboxInfo, Saved
    from ..app.function import Function as AppFunction
    from .aliases import Duration, Output, Trace
    from .invocation import Invocation
    from .map import AsyncMap, Map
    from .progress import Progress
    from .stream import AsyncStream, Stream
    from .transport import Caller, Transport


class Function(abc.ABC):
    """A function of the cluster, from `skep.function`, `Function.from_name` or `@app.function`.

    A payload is bytes as they are, None for nothing, and any other value as JSON. The `spawn` and
    `map` of an application's function take the arguments of its Python function instead.

    Example:
        thumbnail = skep.function("thumbnail")
        small = thumbnail.call(picture, timeout=30)
        job = thumbnail.spawn(picture, key="order-7")
        for small in thumbnail.map(pictures, progress=True):
            ...

        price = skep.Function.from_name("shop", "price")  # of a deployed application
        total = price.remote("tea", count=2)
    """

    _is_public_function = True

    def __init__(
        self, client: Caller, name: str, output: Output = "auto", arrays: bool = False
    ) -> None:
        if not isinstance(name, str):
            raise Invalid(f"{name!r} is not a function's name")
        self.name = name
        self._client: Any = client
        self._path = client._function_path(name)
        self._output = checked_output(output)
        self._arrays = arrays

    def __repr__(self) -> str:
        return f"<skep.Function {self.name}>"

    @classmethod
    def __subclasshook__(cls, other: type) -> Any:
        """In an instance, the runner and the application each have a copy of this class."""
        if "_is_public_function" in vars(cls) and hasattr(other, "_is_public_function"):
            return True
        return NotImplemented

    @staticmethod
    def from_name(
        app_name: str, name: str, *, environment_name: str | None = None, **rest: None
    ) -> AppFunction[..., Any, Any]:
        """A function or CLASS.METHOD of a deployed application. No request is sent yet."""
        return _library_class().from_name(app_name, name, environment_name=environment_name, **rest)

    lookup = from_name

    @staticmethod
    def from_id(*args: object, **kwargs: object) -> NoReturn:
        """Raises Invalid, because Skep's functions have no IDs. Use `from_name`."""
        _library_class().from_id(*args, **kwargs)

    @property
    def remote(self) -> Remote:
        """Runs the function and returns its result: `f.remote(...)`, or `await f.remote.aio(...)`.

        A handler gets a single argument as its payload, or keywords as a JSON object.
        """
        return Remote(self)

    def call(
        self,
        payload: object = None,
        *,
        timeout: Duration | None = None,
        again: bool = False,
        trace: Trace | None = None,
        revision: str | None = None,
    ) -> Any:
        """Runs the function and returns its output. An interrupt cancels the call.

        The call is sent once, unless `again` says that running twice is harmless. `revision` sends
        a client's call to the current revision or the canary, by the first digits of its digest.
        """
        return run(self._call(self._blocking, payload, timeout, again, trace, revision))

    async def acall(
        self,
        payload: object = None,
        *,
        timeout: Duration | None = None,
        again: bool = False,
        trace: Trace | None = None,
        revision: str | None = None,
    ) -> Any:
        """`call` for asyncio."""
        return await self._call(self._looping, payload, timeout, again, trace, revision)

    def stream(
        self,
        payload: object = None,
        *,
        timeout: Duration | None = None,
        again: bool = False,
        trace: Trace | None = None,
        revision: str | None = None,
    ) -> Stream:
        """As `call`, but iterates over the output while the function sends it.

        The call begins with the first read, and closing the iterator cancels it.
        """
        from .stream import Stream

        call = self._new_call(payload, timeout, again, trace, revision)
        return Stream(self._blocking.stream(call), self._output)

    def astream(
        self,
        payload: object = None,
        *,
        timeout: Duration | None = None,
        again: bool = False,
        trace: Trace | None = None,
        revision: str | None = None,
    ) -> AsyncStream:
        """`stream` for asyncio."""
        from .stream import AsyncStream

        call = self._new_call(payload, timeout, again, trace, revision)
        return AsyncStream(self._looping.stream(call), self._output)

    def spawn(
        self,
        payload: object = None,
        *,
        key: str | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        deadline: Duration | None = None,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
        detach: bool = False,
        trace: Trace | None = None,
    ) -> Invocation:
        """Queues a durable invocation, and returns once the cluster has stored it.

        The options are those of `skep spawn`. The payload may have 1 GiB, and may also be a binary
        file or an iterator of bytes. A client may also pass a pathlib.Path, for the file's content.

        In a function, `detach` keeps a cancel or timeout of the caller from reaching the child. A
        client's spawns have no parent, so they are always detached.
        """
        options = SpawnOptions(
            priority=priority,
            delay=delay,
            at=at,
            deadline=deadline,
            ttl=ttl,
            timeout=timeout,
            detach=detach,
            trace=trace,
        )
        return run(self._blocking.spawn(self, payload, key, options))

    async def aspawn(
        self,
        payload: object = None,
        *,
        key: str | None = None,
        priority: int | None = None,
        delay: Duration | None = None,
        at: datetime | None = None,
        deadline: Duration | None = None,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
        detach: bool = False,
        trace: Trace | None = None,
    ) -> Invocation:
        """`spawn` for asyncio. The payload may also be an async iterator of bytes."""
        options = SpawnOptions(
            priority=priority,
            delay=delay,
            at=at,
            deadline=deadline,
            ttl=ttl,
            timeout=timeout,
            detach=detach,
            trace=trace,
        )
        return await self._looping.spawn(self, payload, key, options)

    def map(
        self,
        inputs: Iterable[object],
        *,
        ordered: bool = True,
        errors: Literal["raise", "return"] = "raise",
        window: int = 1000,
        key: str | None = None,
        progress: bool | Callable[[Progress], object] = False,
        priority: int | None = None,
        deadline: Duration | None = None,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
        release: bool | None = None,
        detach: bool = False,
        trace: Trace | None = None,
    ) -> Map:
        """Spawns one invocation for each input, and iterates over their outputs.

        At most `window` inputs are spawned and not yet read. With `errors="return"`, an error takes
        the place of its output. Input N, from 1, has the key KEY-N, so a map with the same key and
        inputs continues where an earlier map stopped.

        A client's map without a key releases the large outputs that were read, so that the cluster
        can reuse their space. Other maps keep them. `release` overrides that.
        """
        from .map import Map, Mapper

        options = SpawnOptions(
            priority=priority,
            deadline=deadline,
            ttl=ttl,
            timeout=timeout,
            detach=detach,
            trace=trace,
        )
        mapper = Mapper(
            self,
            inputs,
            options,
            blocks=True,
            ordered=ordered,
            errors=errors,
            window=window,
            key=key,
            progress=progress,
            release=release,
        )
        return Map(mapper)

    def amap(
        self,
        inputs: Iterable[object] | AsyncIterable[object],
        *,
        ordered: bool = True,
        errors: Literal["raise", "return"] = "raise",
        window: int = 1000,
        key: str | None = None,
        progress: bool | Callable[[Progress], object] = False,
        priority: int | None = None,
        deadline: Duration | None = None,
        ttl: Duration | None = None,
        timeout: Duration | None = None,
        release: bool | None = None,
        detach: bool = False,
        trace: Trace | None = None,
    ) -> AsyncMap:
        """`map` for asyncio. The inputs may also be an async iterable."""
        from .map import AsyncMap, Mapper

        options = SpawnOptions(
            priority=priority,
            deadline=deadline,
            ttl=ttl,
            timeout=timeout,
            detach=detach,
            trace=trace,
        )
        mapper = Mapper(
            self,
            inputs,
            options,
            blocks=False,
            ordered=ordered,
            errors=errors,
            window=window,
            key=key,
            progress=progress,
            release=release,
        )
        return AsyncMap(mapper)

    # The following methods need a Client.

    def sandbox(
        self,
        *,
        timeout: Duration | None = None,
        key: str | None = None,
        wait: Duration = "10m",
        priority: int | None = None,
        saved: str | None = None,
        subdirectory: str | None = None,
        revision: str | None = None,
        ports: Sequence[int] = (),
    ) -> Sandbox:
        """A new instance of the function for your commands and files.

        It ends when you close it, after `timeout` (1h), or after its sandbox.idle. With a key, you
        get your sandbox of that key if it still runs, and a `timeout` extends it. `wait` bounds the
        wait for capacity and for the start.

        A new sandbox starts with the files that you have `saved` under that name, and sees only its
        `subdirectory` of the function's volumes. `revision` is the first digits of the current
        revision, which is the default, or of the canary revision. `tunnels` opens the `ports`.
        """
        sandboxes = self._sandboxes(blocks=True)
        return run(
            sandboxes.open(timeout, key, wait, priority, saved, subdirectory, revision, ports)
        )

    async def asandbox(
        self,
        *,
        timeout: Duration | None = None,
        key: str | None = None,
        wait: Duration = "10m",
        priority: int | None = None,
        saved: str | None = None,
        subdirectory: str | None = None,
        revision: str | None = None,
        ports: Sequence[int] = (),
    ) -> Sandbox:
        """`sandbox` for asyncio."""
        sandboxes = self._sandboxes(blocks=False)
        return await sandboxes.open(
            timeout, key, wait, priority, saved, subdirectory, revision, ports
        )

    def hold(
        self,
        *,
        timeout: Duration | None = None,
        key: str | None = None,
        wait: Duration = "10m",
        priority: int | None = None,
        subdirectory: str | None = None,
        revision: str | None = None,
    ) -> Held:
        """As `sandbox`, but the instance runs the handler, which keeps its state between calls."""
        sandboxes = self._sandboxes(blocks=True)
        return run(sandboxes.hold(timeout, key, wait, priority, subdirectory, revision))

    async def ahold(
        self,
        *,
        timeout: Duration | None = None,
        key: str | None = None,
        wait: Duration = "10m",
        priority: int | None = None,
        subdirectory: str | None = None,
        revision: str | None = None,
    ) -> Held:
        """`hold` for asyncio."""
        sandboxes = self._sandboxes(blocks=False)
        return await sandboxes.hold(timeout, key, wait, priority, subdirectory, revision)

    def sandboxes(self) -> list[SandboxInfo]:
        """Your open sandboxes and held handlers of this function, the oldest first."""
        return run(self._sandboxes(blocks=True).list_open())

    async def asandboxes(self) -> list[SandboxInfo]:
        """`sandboxes` for asyncio."""
        return await self._sandboxes(blocks=False).list_open()

    def saved(self) -> list[Saved]:
        """Your saved sandboxes in this function's namespace."""
        return run(self._sandboxes(blocks=True).list_saved())

    async def asaved(self) -> list[Saved]:
        """`saved` for asyncio."""
        return await self._sandboxes(blocks=False).list_saved()

    def delete_saved(self, name: str) -> None:
        """Deletes a saved sandbox, or raises Gone. Sandboxes that started from it continue."""
        run(self._sandboxes(blocks=True).delete_saved(name))

    async def adelete_saved(self, name: str) -> None:
        """`delete_saved` for asyncio."""
        await self._sandboxes(blocks=False).delete_saved(name)

    async def _spawn_once(
        self, blocks: bool, payload: bytes, key: str, fails_fast: bool, only_finds: bool = False
    ) -> Invocation:
        """The spawn of an application's `remote`, which may wait as long as the cluster allows.

        only_finds: if no invocation has the key yet, the new invocation expires as its delay ends.
        """
        delay, deadline = ("60000ms", "60001ms") if only_finds else (None, "7d")
        options = SpawnOptions(
            priority=None,
            deadline=deadline,
            ttl=None,
            timeout=None,
            detach=False,
            trace=None,
            delay=delay,
        )
        options.once, options.fails_fast = True, fails_fast
        transport = self._blocking if blocks else self._looping
        return await transport.spawn(self, payload, key, options)

    @property
    def _blocking(self) -> Transport:
        transport: Transport = self._client._transport(blocks=True)
        return transport

    @property
    def _looping(self) -> Transport:
        transport: Transport = self._client._transport(blocks=False)
        return transport

    def _sandboxes(self, blocks: bool) -> Sandboxes:
        sandboxes: Sandboxes = self._client._sandboxes(self, blocks)
        return sandboxes

    def _new_call(
        self,
        payload: object,
        timeout: Duration | None,
        again: bool,
        trace: Trace | None,
        revision: str | None,
    ) -> Call:
        data = self._blocking.encode(self, payload)
        return Call(self, data, timeout_of(timeout), again, trace, revision)

    async def _call(
        self,
        transport: Transport,
        payload: object,
        timeout: Duration | None,
        again: bool,
        trace: Trace | None,
        revision: str | None,
    ) -> Any:
        if self._arrays:
            payload = payloads.encode_arrays(payload)
        call = self._new_call(payload, timeout, again, trace, revision)
        data, invocation = await transport.call(call)
        if self._arrays:
            return payloads.decode_arrays(data, self._output, invocation)
        return payloads.decode(data, self._output, invocation)


class Remote:
    """`Function.remote` of a handler."""

    def __init__(self, function: Function) -> None:
        self._function = function

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        """Calls the handler with a single argument as its payload, or keywords as a JSON object."""
        return self._function.call(self._payload(args, kwargs))

    async def aio(self, /, *args: Any, **kwargs: Any) -> Any:
        """The same for asyncio."""
        return await self._function.acall(self._payload(args, kwargs))

    def _payload(self, args: tuple[object, ...], kwargs: dict[str, object]) -> object:
        if not args:
            return kwargs or None
        if len(args) > 1 or kwargs:
            raise Invalid(
                f"remote of {self._function.name} takes a single argument, or only keywords; "
                "for a function of an application, use skep.Function.from_name(APP, NAME)"
            )
        return args[0]


def _library_class() -> type[AppFunction[..., Any, Any]]:
    """By its absolute name, since an instance gets the library with the application's code."""
    try:
        # lint: allow upward-import: from_name has always been a member of skep.Function.
        from skep.app.function import Function
    except ModuleNotFoundError as error:
        if error.name != "skep.app.function":
            raise
        raise Invalid(
            "Function.from_name needs the library for applications, which this function lacks; "
            "use skep.function(NAME)"
        ) from None
    return Function
