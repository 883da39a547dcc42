"""Calls a function of an application, or a method of its class.

A payload is one message of values.py: [method, parameters of the class, args, kwargs, way]. The
way tells the instance how the caller waits.
"""

from __future__ import annotations

import contextlib
import functools
import types
from collections.abc import AsyncGenerator, Callable, Coroutine, Iterable
from typing import TYPE_CHECKING, Any, Generic, NoReturn, Protocol, TypeVar, overload

import skep

from .._caller import signatures
from .._caller.aio import END, Both, BothIter, M, P, R, Waits, dual, dual_items
from .._caller.function import Function as AnyFunction
from .._caller.refusals import Refused
from . import cluster, marks, place, remote_call, values
from .function_call import FunctionCall as FunctionCall, load_result, revive
from .remote_call import ITEMS, SPAWN, RemoteCall

if TYPE_CHECKING:
    from typing_extensions import Concatenate

    from .application import Unit
    from .classes import Obj

L = TypeVar("L")  # what a local call returns
RESULT_TTL = "168h"

if TYPE_CHECKING:

    class FunctionDecorator(Protocol):
        @overload
        def __call__(  # type: ignore[misc]
            self, raw: Callable[P, Coroutine[Any, Any, R]], /
        ) -> Function[P, R, Coroutine[Any, Any, R]]: ...
        @overload
        def __call__(self, raw: Callable[P, R], /) -> Function[P, R, R]: ...

    class MethodDecorator(Protocol):
        @overload
        def __call__(  # type: ignore[misc]
            self, raw: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]], /
        ) -> Function[P, R, Coroutine[Any, Any, R]]: ...
        @overload
        def __call__(self, raw: Callable[Concatenate[Any, P], R], /) -> Function[P, R, R]: ...


def _is_async(waits: Waits, source: object) -> bool:
    """An iterable of both kinds is read in the way in which the caller waits."""
    if waits.blocks and hasattr(source, "__iter__"):
        return False
    return hasattr(source, "__aiter__")


async def _next(waits: Waits, source: Any) -> Any:
    """The next item of an iterator of either kind, or END."""
    prefers_blocking = waits.blocks and hasattr(source, "__next__")
    blocks = prefers_blocking or not hasattr(source, "__anext__")
    return await Waits(blocks).next(source)


async def _zipped(waits: Waits, columns: Iterable[Any]) -> AsyncGenerator[list[Any], None]:
    sources = [each.__aiter__() if _is_async(waits, each) else iter(each) for each in columns]
    while sources:
        row = []
        for source in sources:
            item = await _next(waits, source)
            if item is END:
                return
            row.append(item)
        yield row


def _rows(waits: Waits, columns: tuple[Any, ...]) -> Any:
    """As `zip`; asynchronous if a column is."""
    if any(_is_async(waits, column) for column in columns):
        return _zipped(waits, columns)
    return zip(*columns)


def _as_called(function: Function[..., Any, Any]) -> Callable[..., Any] | None:
    """The program's function, or its method without `self`."""
    if function._raw is None or not function._member:
        return function.get_raw_f()
    return types.MethodType(function._raw, function)


def _of_deployed(method: Callable[..., Any]) -> Callable[..., Any]:
    """Passes a method that takes a payload on to `skep.function(NAME)`.

    In an instance, that object comes from the node's runner, which may be of another version.
    """

    @functools.wraps(method)
    def forward(self: Function[..., Any, Any], /, *args: Any, **kwargs: Any) -> Any:
        if self._owner is not None and self._owner._parameters:
            raise skep.Invalid(f"{method.__name__} cannot pass a class's parameters: use remote")
        return getattr(cluster.caller().function(self.name), method.__name__)(*args, **kwargs)

    return forward


class Function(AnyFunction, Generic[P, R, L]):
    """A function of an application, or a method of its class. P are its parameters, R its result.

    `remote`, `spawn` and `map` take the arguments of the Python function, and each has a form
    `.aio` for asyncio. `call` and `stream` send JSON, as `skep call` does.

    Example:
        @app.function()
        def square(number: int) -> int:
            return number * number

        @app.local_entrypoint()
        def main() -> None:
            print(square.remote(7))
            print(list(square.map(range(100))))
    """

    def __init__(self, unit: Unit, member: str = "", owner: Obj | None = None) -> None:
        self._unit = unit
        self._member = member
        self._owner = owner
        self._raw: Any = unit.members.get(member) if member else unit.raw
        self._marks = marks.of(self._raw)
        self.__name__ = member or unit.tag
        if self._raw is not None:
            self.__doc__ = getattr(self._raw, "__doc__", None)

    def __repr__(self) -> str:
        member = f".{self._member}" if self._member else ""
        return f"<Function {self._unit.tag}{member}>"

    def __call__(self, *_: NoReturn, **__: NoReturn) -> NoReturn:
        raise TypeError(
            f"call {self.__name__}.remote(...) to run it in the cluster, "
            f"or {self.__name__}.local(...) to run it here"
        )

    @staticmethod
    def from_name(
        app_name: str, name: str, *, environment_name: str | None = None, **rest: None
    ) -> Function[..., Any, Any]:
        """A function or CLASS.METHOD of a deployed application. No request is sent yet."""
        from .application import Unit
        from .classes import Obj

        place.refuse_keywords("from_name", rest)
        tag, _, member = name.partition(".")
        unit = Unit.deployed(app_name, tag, environment_name)
        return Function(unit, member, Obj(unit, {}) if member else None)

    lookup = from_name

    def local(self, /, *args: P.args, **kwargs: P.kwargs) -> L:
        """Runs the function in this process."""
        if self._raw is None:
            message = f"{self!r} was found by its name, so its code is not here; use remote"
            raise skep.Invalid(message)
        result: Any
        if self._owner is None:
            result = self._raw(*args, **kwargs)
        elif self._owner._object is None and _is_coroutine_function(self._raw):
            result = self._owner._await_local(self._raw, args, kwargs)
        else:
            result = self._raw(self._owner._local(), *args, **kwargs)
        return result  # type: ignore[no-any-return]

    # These three are properties, because older type checkers cannot pass P through a decorator.

    @property
    def remote(self) -> Both[P, R]:  # type: ignore[override]
        """Runs the function in the cluster, and returns its result or raises its exception."""
        return self._bound("remote", Both(Function._remote, self))

    @property
    def remote_gen(self) -> BothIter[P, Any]:
        """Runs a generator in the cluster, and yields its items as they arrive."""
        return self._bound("remote_gen", BothIter(Function._remote_gen, self))

    @property
    def spawn(self) -> Both[P, FunctionCall[R]]:  # type: ignore[override]
        """Queues a durable call with these arguments. Its result is kept for 7 days."""
        return self._bound("spawn", Both(Function._spawn, self))

    @dual_items
    def map(  # type: ignore[override]
        self,
        waits: Waits,
        *inputs: Any,
        kwargs: dict[str, Any] | None = None,
        order_outputs: bool = True,
        return_exceptions: bool = False,
        wrap_returned_exceptions: bool = False,
    ) -> AsyncGenerator[R, None]:
        """Runs the function in parallel, with one argument from each iterable.

        Every call also gets `kwargs`. With `return_exceptions`, an exception takes the place of its
        result instead of ending the map.
        """
        place.refuse_keywords("map", {"wrap_returned_exceptions": wrap_returned_exceptions})
        return self._map(waits, _rows(waits, inputs), kwargs, order_outputs, return_exceptions)

    @dual_items
    def starmap(
        self,
        waits: Waits,
        rows: Any,
        *,
        kwargs: dict[str, Any] | None = None,
        order_outputs: bool = True,
        return_exceptions: bool = False,
        wrap_returned_exceptions: bool = False,
    ) -> AsyncGenerator[R, None]:
        """As `map`, for one iterable whose items are the arguments of each call."""
        place.refuse_keywords("map", {"wrap_returned_exceptions": wrap_returned_exceptions})
        return self._map(waits, rows, kwargs, order_outputs, return_exceptions)

    @dual
    async def for_each(
        self,
        waits: Waits,
        *inputs: Any,
        kwargs: dict[str, Any] | None = None,
        ignore_exceptions: bool = False,
    ) -> None:
        """As `map`, but waits for all calls and drops their results."""
        rows = _rows(waits, inputs)
        async for _ in self._map(
            waits, rows, kwargs, ordered=False, returns_errors=ignore_exceptions
        ):
            pass

    @dual
    async def spawn_map(
        self, waits: Waits, *inputs: Any, kwargs: dict[str, Any] | None = None
    ) -> None:
        """Spawns a call for each input, and waits for no result."""
        async for row in _zipped(waits, inputs):
            await self._spawn(waits, *row, **kwargs or {})

    @dual
    async def get_web_url(self, waits: Waits) -> str | None:
        """The URL of a web endpoint, or None for another function."""
        return await waits.thread(self._unit.url, self._member)

    @property
    def web_url(self) -> str | None:
        """The same as `get_web_url()`."""
        return self.get_web_url()

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Any:
        """On a client, raises NotFoundError unless the function is deployed."""
        place.refuse_keywords("hydrate", {"client": client})
        if place.is_local():
            await waits.thread(self._unit.row, self._unit.name())
        return self

    @dual
    async def update_autoscaler(
        self,
        waits: Waits,
        /,
        *,
        min_containers: int | None = None,
        max_containers: int | None = None,
        **rest: None,
    ) -> None:
        """Sets the least and the greatest number of instances, as `skep function scale` does."""
        place.refuse_keywords("update_autoscaler", rest)
        if not place.is_local():
            place.refuse("update_autoscaler inside a function", "call it from a client")
        given = {"min": min_containers, "max": max_containers}
        bounds = {key: value for key, value in given.items() if value is not None}
        body = {"name": self._unit.name(), "args": bounds}
        await waits.thread(cluster.request, "POST", "/actions/function.scale", body)

    def get_raw_f(self) -> Callable[..., Any]:
        """The Python function that was decorated."""
        return self._raw  # type: ignore[no-any-return]

    def with_options(self, **_: object) -> NoReturn:
        """Not supported. Declare one function or class for each variant."""
        place.refuse("with_options", "declare one function or class for each variant")

    with_concurrency = with_batching = with_options
    from_id = Refused("use from_name")
    get_current_stats = Refused("use `skep ps` and `skep why`")

    if not TYPE_CHECKING:  # Type checkers see these members as inherited.

        @property
        def name(self) -> str:
            """The function's name in the cluster, as the commands of `skep` take it."""
            try:
                return self._unit.name()
            except skep.Invalid as error:

                class Unnamed(skep.Invalid, AttributeError):
                    """Tools that read every member, such as `inspect` and `mock`, skip it."""

                raise Unnamed(error) from None

        call, acall = _of_deployed(AnyFunction.call), _of_deployed(AnyFunction.acall)
        stream, astream = _of_deployed(AnyFunction.stream), _of_deployed(AnyFunction.astream)
        aspawn, amap = _of_deployed(AnyFunction.aspawn), _of_deployed(AnyFunction.amap)

    def _bound(self, name: str, method: M) -> M:
        """Gives a private method the name and the docstring of its property."""
        method.__name__, method.__qualname__ = name, f"Function.{name}"
        method.__doc__ = vars(Function)[name].__doc__
        return method

    def _sandboxes(self, blocks: bool) -> Any:
        return cluster.client().function(self.name)._sandboxes(blocks)

    def _target(self, wants_items: bool = False) -> Any:
        """The function of the client or of the runner, which takes and returns bytes."""
        if "web" in self._marks:
            raise skep.Invalid(f"{self.__name__} serves HTTP: send requests to its URL")
        if self._raw is not None and self._unit.yields(self._raw) != wants_items:
            kind = "not a generator: use remote" if wants_items else "a generator: use remote_gen"
            raise skep.Invalid(f"{self.__name__} is {kind}")
        return cluster.caller().function(self._unit.name(), output="bytes")

    def _payload(self, args: Iterable[Any], kwargs: dict[str, Any], way: str) -> bytes:
        parameters = {} if self._owner is None else self._owner._parameters
        message = [self._member, parameters, list(args), kwargs, way]
        return values.dumps(message, pickle=self._unit.pickle)

    @signatures.parameters_of(_as_called)
    async def _remote(self, waits: Waits, /, *args: Any, **kwargs: Any) -> R:
        call = RemoteCall(
            waits, self._unit, self._target(), functools.partial(self._payload, args, kwargs)
        )
        try:
            output = await call.output()
        except skep.Error as error:
            failure = revive(error, self._unit.unpickles)
        else:
            result: R = load_result(output, self._unit.unpickles)
            return result
        raise failure  # Outside `except`, so that the traceback shows only this exception.

    @signatures.parameters_of(_as_called)
    async def _remote_gen(
        self, waits: Waits, /, *args: Any, **kwargs: Any
    ) -> AsyncGenerator[Any, None]:
        target = self._target(wants_items=True)
        payload = self._payload(args, kwargs, ITEMS)
        reader = values.Reader(pickle=self._unit.unpickles)
        receive = remote_call.pieces if remote_call.fits_a_call(payload) else self._one_piece
        pieces = receive(waits, target, payload)
        try:
            async for piece in pieces:
                for item in reader.feed(piece):
                    yield item
            reader.close()
            return
        except skep.Error as error:
            failure = revive(error, self._unit.unpickles)
        finally:
            await pieces.aclose()
        raise failure

    async def _one_piece(
        self, waits: Waits, target: Any, payload: bytes
    ) -> AsyncGenerator[bytes, None]:
        yield await RemoteCall(waits, self._unit, target, lambda _: payload).durably(payload)

    @signatures.parameters_of(_as_called)
    async def _spawn(self, waits: Waits, /, *args: Any, **kwargs: Any) -> FunctionCall[Any]:
        target, payload = self._target(), self._payload(args, kwargs, SPAWN)
        try:
            spawned = await waits.call(
                target, "spawn", payload, key=remote_call.new_key(), ttl=RESULT_TTL, detach=True
            )
        except skep.Error as error:
            raise revive(error, pickle=False) from None
        return FunctionCall(spawned.id, self._unit.unpickles)

    def _outputs(self, waits: Waits, rows: Any, kwargs: dict[str, Any], ordered: bool) -> Any:
        """The map of the client or of the runner, which yields bytes and errors."""
        target = self._target()
        if not _is_async(waits, rows):
            payloads: Any = (self._payload(row, kwargs, SPAWN) for row in rows)
        elif waits.blocks:
            raise skep.Invalid("an async iterator as the input needs map.aio")
        else:
            payloads = (self._payload(row, kwargs, SPAWN) async for row in rows)
        start = target.map if waits.blocks else target.amap
        outputs = start(
            payloads,
            ordered=ordered,
            errors="return",
            key=remote_call.new_key(),
            release=True,
            deadline="7d",
        )
        outputs._forget_failures()
        return outputs

    async def _map(
        self,
        waits: Waits,
        rows: Any,
        kwargs: dict[str, Any] | None,
        ordered: bool,
        returns_errors: bool,
    ) -> AsyncGenerator[Any, None]:
        outputs = self._outputs(waits, rows, kwargs or {}, ordered)
        pickle, output = self._unit.unpickles, None
        try:
            while True:
                try:
                    output = await waits.next(outputs)
                except skep.Error as error:
                    raise revive(error, pickle=False) from None
                if output is END:
                    return
                if not isinstance(output, skep.Error):
                    yield load_result(output, pickle)
                elif returns_errors:
                    yield revive(output, pickle)
                else:
                    raise revive(output, pickle)
        finally:
            # Nobody can read the other results.
            if output is not END and not self._unit.is_detached and self._unit.is_running:
                with contextlib.suppress(skep.Error):
                    await waits.call(outputs, "cancel")


def _is_coroutine_function(raw: object) -> bool:
    import inspect  # It would slow the start of every instance.

    return inspect.iscoroutinefunction(raw)
