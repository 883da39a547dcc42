"""One coroutine gives both forms of a method: `f(...)` blocks, and `await f.aio(...)` runs on the event loop.

The coroutine gets a `Waits` after `self`, and waits only through that object. The blocking kind never suspends, so no thread and no loop is needed.
"""

from __future__ import annotations

import sys
import time
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Generator
from typing import TYPE_CHECKING, Any, Generic, TypeVar

if TYPE_CHECKING:
    from typing_extensions import Concatenate, ParamSpec
elif sys.version_info >= (3, 10):
    from typing import ParamSpec
else:
    ParamSpec = TypeVar

P = ParamSpec("P")
R = TypeVar("R")
END: Any = object()


class Waits:
    def __init__(self, blocks: bool) -> None:
        self.blocks = blocks

    async def call(self, owner: Any, method: str, /, *args: Any, **kwargs: Any) -> Any:
        """Calls a method of the client, or its twin for asyncio, whose name begins with an `a`."""
        return getattr(owner, method)(*args, **kwargs) if self.blocks else await getattr(owner, "a" + method)(*args, **kwargs)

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
            return time.sleep(seconds)
        import asyncio

        await asyncio.sleep(seconds)


BLOCKING, LOOP = Waits(True), Waits(False)


def complete(awaitable: Awaitable[R]) -> R:
    """Runs a coroutine whose waits all block."""
    try:
        awaitable.__await__().send(None)
    except StopIteration as stop:
        return stop.value  # type: ignore[no-any-return]
    raise RuntimeError("a blocking wait was suspended")


def iterate(items: AsyncGenerator[R, None]) -> Generator[R, None, None]:
    """The same for an async generator."""
    try:
        while True:
            try:
                item = complete(items.__anext__())
            except StopAsyncIteration:
                return
            yield item
    finally:
        complete(items.aclose())


class Both(Generic[P, R]):
    """A function in both forms. In a class, it is a static method."""

    __slots__ = ("_function", "_bound")

    def __init__(self, function: Callable[..., Any], *bound: object) -> None:
        self._function, self._bound = function, bound

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return complete(self._function(*self._bound, BLOCKING, *args, **kwargs))  # type: ignore[no-any-return]

    async def aio(self, /, *args: P.args, **kwargs: P.kwargs) -> R:
        return await self._function(*self._bound, LOOP, *args, **kwargs)  # type: ignore[no-any-return]


class BothIter(Generic[P, R]):
    """A generator in both forms."""

    __slots__ = ("_function", "_bound")

    def __init__(self, function: Callable[..., Any], *bound: object) -> None:
        self._function, self._bound = function, bound

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Generator[R, None, None]:
        return iterate(self._function(*self._bound, BLOCKING, *args, **kwargs))

    def aio(self, /, *args: P.args, **kwargs: P.kwargs) -> AsyncGenerator[R, None]:
        return self._function(*self._bound, LOOP, *args, **kwargs)  # type: ignore[no-any-return]


class Items(Generic[R]):
    """Serves either `for` or `async for`."""

    def __init__(self, start: Callable[[Waits], AsyncGenerator[R, None]]) -> None:
        self._start, self._items = start, iterate(start(BLOCKING))
        self._looping: AsyncGenerator[R, None] | None = None

    def __iter__(self) -> Items[R]:
        return self

    def __next__(self) -> R:
        return next(self._items)

    def __aiter__(self) -> AsyncGenerator[R, None]:
        self._looping = self._looping or self._start(LOOP)
        return self._looping

    def close(self) -> None:
        self._items.close()


class EitherIter(BothIter[P, R]):
    """Its plain form also serves `async for`."""

    def __call__(self, /, *args: Any, **kwargs: Any) -> Any:
        return Items(lambda waits: self._function(*self._bound, waits, *args, **kwargs))  # type: ignore[no-any-return]


class dual(Generic[P, R]):
    """Decorates `async def method(self, waits, ...)`."""

    def __init__(self, function: Callable[Concatenate[Any, Waits, P], Awaitable[R]]) -> None:
        self._function, self.__doc__ = function, function.__doc__

    def __get__(self, owner: object, _: object = None) -> Both[P, R]:
        return Both(self._function, owner)


class dual_iter(Generic[P, R]):
    """Decorates such a method that yields."""

    def __init__(self, function: Callable[Concatenate[Any, Waits, P], AsyncIterator[R]]) -> None:
        self._function, self.__doc__ = function, function.__doc__

    def __get__(self, owner: object, _: object = None) -> BothIter[P, R]:
        return BothIter(self._function, owner)


def dual_static(function: Callable[Concatenate[Waits, P], Awaitable[R]]) -> Both[P, R]:
    """Decorates `@staticmethod async def method(waits, ...)`."""
    return Both(getattr(function, "__func__", function))


class Scope(Generic[R]):
    """A context manager for `with` and `async with`, from an async generator that yields once. Its clean-up belongs in `finally`."""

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


class BothScope(Generic[P, R]):
    """A function that returns a Scope. `f.aio` is the same function."""

    def __init__(self, function: Callable[P, Scope[R]]) -> None:
        self.aio = function

    def __call__(self, /, *args: P.args, **kwargs: P.kwargs) -> Scope[R]:
        return self.aio(*args, **kwargs)
