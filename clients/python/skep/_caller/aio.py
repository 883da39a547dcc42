"""One coroutine gives both forms of a method: `f(...)` blocks, and `await f.aio(...)` does not.

    @dual
    async def read(self, waits: Waits, path: str) -> bytes:
        '''Returns the content of a file.'''
        return await waits.thread(Path(path).read_bytes)

The coroutine waits only through its `Waits`. The blocking kind never suspends, so the blocking form
needs no thread and no event loop. Both forms have the coroutine's name and docstring, and its
signature without `waits`.

    decorator           decorates                                       plain form      `.aio`
    dual, dual_static   a coroutine                                     its result      awaitable
    dual_iter           an async generator                              `for`           `async for`
    dual_items          an async generator                              either loop     `async for`
    scope, scope_static a function whose result serves both `with`s     `with`          `async with`
"""

from __future__ import annotations

import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Coroutine, Generator
from typing import TYPE_CHECKING, Any, Generic, TypeVar, cast

from . import signatures

if TYPE_CHECKING:
    from inspect import Signature

    from typing_extensions import Concatenate, ParamSpec
elif sys.version_info >= (3, 10):
    from typing import ParamSpec
else:
    ParamSpec = TypeVar

P = ParamSpec("P")
R = TypeVar("R")
M = TypeVar("M", bound="_Method")
END: Any = object()


# ---- Waiting ----


class Waits:
    """How a coroutine waits: by blocking its thread, or on the event loop."""

    def __init__(self, blocks: bool) -> None:
        self.blocks = blocks

    async def run(self, method: Both[P, R], /, *args: P.args, **kwargs: P.kwargs) -> R:
        """Calls the matching form of another dual method."""
        return cast(R, await method._start(self, args, kwargs))

    async def call(self, owner: Any, method: str, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a method of the client, or its twin for asyncio, whose name begins with an `a`."""
        if self.blocks:
            return getattr(owner, method)(*args, **kwargs)
        return await getattr(owner, "a" + method)(*args, **kwargs)

    async def next(self, items: Any) -> Any:
        """The next item of an iterator of the matching kind, or END."""
        if self.blocks:
            return next(items, END)
        try:
            return await items.__anext__()
        except StopAsyncIteration:
            return END

    async def thread(self, function: Callable[..., R], /, *args: Any, **kwargs: Any) -> R:
        """For work that has no form for asyncio, such as files and deploys."""
        if self.blocks:
            return function(*args, **kwargs)
        import asyncio

        return await asyncio.to_thread(function, *args, **kwargs)

    async def sleep(self, seconds: float) -> None:
        if self.blocks:
            time.sleep(seconds)
            return
        import asyncio

        await asyncio.sleep(seconds)


BLOCKING = Waits(blocks=True)
LOOP = Waits(blocks=False)


def complete(awaitable: Awaitable[R]) -> R:
    """Runs a coroutine whose waits all block."""
    try:
        awaitable.__await__().send(None)
    except StopIteration as stop:
        return cast(R, stop.value)
    raise RuntimeError("a blocking wait was suspended")


def iterate(items: AsyncGenerator[R, None]) -> Generator[R, None, None]:
    """Runs an async generator whose waits all block."""
    try:
        while True:
            try:
                item = complete(items.__anext__())
            except StopAsyncIteration:
                return
            yield item
    finally:
        complete(items.aclose())


class Items(Generic[R]):
    """An iterator for either `for` or `async for`."""

    def __init__(self, start: Callable[[Waits], AsyncGenerator[R, None]]) -> None:
        self._start = start
        self._blocking = iterate(start(BLOCKING))
        self._looping: AsyncGenerator[R, None] | None = None

    def __iter__(self) -> Items[R]:
        return self

    def __next__(self) -> R:
        return next(self._blocking)

    def __aiter__(self) -> AsyncGenerator[R, None]:
        if self._looping is None:
            self._looping = self._start(LOOP)
        return self._looping

    def close(self) -> None:
        """Ends a `for` loop's iteration early."""
        self._blocking.close()


class Scope(Generic[R]):
    """A context manager for either `with` or `async with`.

    `steps` is an async generator that yields once, and cleans up in a `finally` clause.
    """

    def __init__(self, steps: Callable[[Waits], AsyncGenerator[R, None]]) -> None:
        self._steps = steps

    def __enter__(self) -> R:
        self._open = self._steps(BLOCKING)
        return complete(self._open.__anext__())

    def __exit__(self, *_: object) -> None:
        complete(self._open.aclose())

    async def __aenter__(self) -> R:
        self._open = self._steps(LOOP)
        return await self._open.__anext__()

    async def __aexit__(self, *_: object) -> None:
        await self._open.aclose()


# ---- Methods with two forms ----


class _Method:
    """Binds and describes itself as a function does.

    `owner` is the `self` of a bound method. With `needs_self`, the method is not bound yet.
    """

    def __init__(
        self, function: Callable[..., Any], *owner: object, needs_self: bool = False
    ) -> None:
        self._function = function
        self._owner = owner
        self._needs_self = needs_self
        self.__name__ = function.__name__
        self.__qualname__ = function.__qualname__
        self.__module__ = function.__module__
        self.__doc__ = function.__doc__

    def __repr__(self) -> str:
        return f"<method {self.__qualname__}>"

    def __get__(self: M, instance: object, _: object = None) -> M:
        if instance is None or not self._needs_self:
            return self
        return type(self)(self._function, instance)

    @property
    def __signature__(self) -> Signature:
        return signatures.public(self._function, self._owner)

    def _start(self, waits: Waits, args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        if self._needs_self:
            return self._function(*args[:1], waits, *args[1:], **kwargs)
        return self._function(*self._owner, waits, *args, **kwargs)

    def _describe(self, aio: Callable[..., Any]) -> None:
        """Gives the form for asyncio the description of this method."""
        aio.__name__ = f"{self.__name__}.aio"
        aio.__qualname__ = f"{self.__qualname__}.aio"
        aio.__module__ = self.__module__
        aio.__doc__ = self.__doc__
        signatures.show(aio, lambda: self.__signature__)


class Both(_Method, Generic[P, R]):
    """A method that blocks until it has its result. `await method.aio(...)` does not block."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return cast(R, complete(self._start(BLOCKING, args, kwargs)))

    @property
    def aio(self) -> Callable[P, Coroutine[Any, Any, R]]:
        """The same method for asyncio: `await` its result."""

        async def aio(*args: Any, **kwargs: Any) -> Any:
            return await self._start(LOOP, args, kwargs)

        self._describe(aio)
        return aio


class BothIter(_Method, Generic[P, R]):
    """A method for a `for` loop. `method.aio(...)` is for `async for`."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Generator[R, None, None]:
        return iterate(self._start(BLOCKING, args, kwargs))

    @property
    def aio(self) -> Callable[P, AsyncGenerator[R, None]]:
        """The same method for asyncio: use its result in `async for`."""

        def aio(*args: Any, **kwargs: Any) -> AsyncGenerator[R, None]:
            return cast("AsyncGenerator[R, None]", self._start(LOOP, args, kwargs))

        self._describe(aio)
        return aio


class EitherIter(BothIter[P, R]):
    """A method whose plain form also serves `async for`."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Items[R]:  # type: ignore[override]
        start: Callable[..., AsyncGenerator[R, None]] = self._start
        return Items(lambda waits: start(waits, args, kwargs))


class BothScope(_Method, Generic[P, R]):
    """A method whose result serves both `with` and `async with`."""

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return cast(R, self._function(*self._owner, *args, **kwargs))

    @property
    def aio(self) -> Callable[P, R]:
        """The same method for asyncio: use its result in `async with`."""
        return self


# ---- Decorators ----


def _plain(function: Callable[..., Any]) -> Callable[..., Any]:
    """The function of a staticmethod, which Python 3.9 cannot call."""
    return getattr(function, "__func__", function)


def dual(function: Callable[Concatenate[Any, Waits, P], Awaitable[R]]) -> Both[P, R]:
    """Decorates `async def method(self, waits: Waits, ...)`."""
    return Both(function, needs_self=True)


def dual_static(function: Callable[Concatenate[Waits, P], Awaitable[R]]) -> Both[P, R]:
    """Decorates `@staticmethod async def method(waits: Waits, ...)`."""
    return Both(_plain(function))


def dual_iter(function: Callable[Concatenate[Any, Waits, P], AsyncIterator[R]]) -> BothIter[P, R]:
    """Decorates `async def method(self, waits: Waits, ...)` that yields."""
    return BothIter(function, needs_self=True)


def dual_iter_static(function: Callable[Concatenate[Waits, P], AsyncIterator[R]]) -> BothIter[P, R]:
    """Decorates `@staticmethod async def method(waits: Waits, ...)` that yields."""
    return BothIter(_plain(function))


def dual_items(
    function: Callable[Concatenate[Any, Waits, P], AsyncIterator[R]],
) -> EitherIter[P, R]:
    """As dual_iter, for a method whose plain form must also serve `async for`."""
    return EitherIter(function, needs_self=True)


def scope(function: Callable[Concatenate[Any, P], R]) -> BothScope[P, R]:
    """Decorates `def method(self, ...)` that returns a context manager of both kinds."""
    return BothScope(function, needs_self=True)


def scope_static(function: Callable[P, R]) -> BothScope[P, R]:
    """Decorates `@staticmethod def method(...)` that returns such a context manager."""
    return BothScope(_plain(function))
