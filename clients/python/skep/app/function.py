"""Calls a function of an application, or a method of its class.

A payload is one message of values.py: [method, parameters of the class, args, kwargs, way]. The way tells the instance how the caller waits.
"""

from __future__ import annotations

import builtins
import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Coroutine, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, NoReturn, Protocol, TypeVar, overload

import skep

from .. import exception
from . import cluster, marks, place, values
from .aio import END, Both, BothIter, EitherIter, P, R, Waits, dual, dual_static
from .refused import Refused
from .value_format import expect

if TYPE_CHECKING:
    from typing_extensions import Concatenate

    from .application import Unit
    from .classes import Obj

L = TypeVar("L")  # what a local call returns
CALL, ITEMS, SPAWN = "call", "items", "spawn"
WANTS_SPAWN = b"spawn"  # The reply to a call of a function with retries, which has not run.
RESULT_TTL = "168h"


def _revive(error: skep.Error, pickle: bool) -> BaseException:
    """The function's own exception, if the error has one."""
    if output := getattr(error, "output", None):
        with contextlib.suppress(skep.Invalid):  # A handler of another kind may attach anything.
            return values.load_error(output, pickle=pickle)
    if error.code == "NOT_FOUND" and isinstance(error, skep.Invalid):
        return exception.NotFoundError(str(error))
    return error


def _load(data: bytes, pickle: bool) -> Any:
    if not data.startswith(values.MAGIC):
        raise skep.Invalid("the output is not that of a function which this library has called")
    return values.loads(data, pickle=pickle)


def _in_runner(target: object) -> dict[str, bool]:
    """Unlike the client, the runner ties a child to its parent unless told otherwise."""
    return {} if hasattr(target, "sandbox") else {"detach": True}


def _fits_a_call(payload: bytes) -> bool:
    """The socket of a server's instance takes a larger input only in a spawn."""
    return len(payload) <= 4 << 20 or "SKEP_API_SOCKET" not in os.environ


def _is_of_own_namespace(invocation: Any) -> bool:
    """For an invocation whose outcome has been read."""
    if not place.is_local():
        if getattr(invocation, "_in_own_namespace", False):
            return True
        # Older agents and a server's socket do not name the namespace, but an instance reads only the jobs of its callees.
        return not place.INSTANCE.get("calls_other_namespaces")
    if invocation._function is None:
        return False
    namespace, _, _ = invocation._function.rpartition("/")
    return bool((namespace or "default") == cluster.namespace())


class FunctionCall(Generic[R]):
    """A spawned call. Any client or function of the application can follow it by its `object_id`."""

    def __init__(self, object_id: str, pickle: bool | None = None) -> None:
        self.object_id = object_id
        self._pickle = pickle  # whether its pickles are loaded; None until the outcome has shown whose function it is
        self._private: Any = None  # The invocation of a `remote`: nobody else reads its output, so a full store may evict the output.

    def __repr__(self) -> str:
        return f"<FunctionCall {self.object_id}>"

    @dual_static
    @staticmethod
    async def from_id(_: Waits, function_call_id: str) -> FunctionCall[Any]:
        return FunctionCall(function_call_id)

    async def _output(self, waits: Waits, timeout: float | None = None) -> bytes:
        try:
            return await self._result(waits, timeout)
        except skep.NotEnded as error:
            failure: BaseException = builtins.TimeoutError(str(error))
        except skep.Error as error:
            failure = _revive(error, bool(self._pickle))
        raise failure

    async def _result(self, waits: Waits, timeout: float | None) -> bytes:
        invocation = self._private or cluster.caller().invocation(self.object_id, output="bytes")
        try:
            output: bytes = await waits.call(invocation, "result", timeout)
        except skep.Failed:
            self._decide_on_pickle(invocation)
            raise
        self._decide_on_pickle(invocation)
        return output

    def _decide_on_pickle(self, invocation: Any) -> None:
        if self._pickle is None:
            self._pickle = place.pickle_allowed() and _is_of_own_namespace(invocation)

    async def _get(self, waits: Waits, timeout: float | None = None) -> Any:
        output = await self._output(waits, timeout)
        return _load(output, bool(self._pickle))

    async def _cancel(self, waits: Waits, terminate_containers: bool = False) -> None:
        if terminate_containers:
            place.refuse("terminate_containers=", "an instance is replaced if it does not stop after the cancel")
        await waits.call(cluster.caller().invocation(self.object_id), "cancel")

    @property
    def get(self) -> _Get[R]:
        """Waits for the result. Raises the built-in TimeoutError after `timeout` seconds; 0 only looks."""
        return Both(FunctionCall._get, self)  # type: ignore[return-value]

    cancel = dual(_cancel)

    @dual_static
    @staticmethod
    async def gather(waits: Waits, *function_calls: FunctionCall[Any]) -> list[Any]:
        return [await call._get(waits) for call in function_calls]

    def get_call_graph(self) -> NoReturn:
        place.refuse("get_call_graph", "poll with get(timeout=0)")


if TYPE_CHECKING:
    R_co = TypeVar("R_co", covariant=True)

    class _Get(Protocol[R_co]):
        def __call__(self, timeout: float | None = None) -> R_co: ...
        async def aio(self, timeout: float | None = None) -> R_co: ...

    class _Map(Protocol[R_co]):
        def __call__(self, *inputs: Any, kwargs: dict[str, Any] | None = None, order_outputs: bool = True, return_exceptions: bool = False,
                     wrap_returned_exceptions: bool = False) -> Iterator[R_co]: ...

        def aio(self, *inputs: Any, kwargs: dict[str, Any] | None = None, order_outputs: bool = True, return_exceptions: bool = False,
                wrap_returned_exceptions: bool = False) -> AsyncIterator[R_co]: ...

    class FunctionDecorator(Protocol):
        @overload
        def __call__(self, raw: Callable[P, Coroutine[Any, Any, R]], /) -> Function[P, R, Coroutine[Any, Any, R]]: ...  # type: ignore[misc]
        @overload
        def __call__(self, raw: Callable[P, R], /) -> Function[P, R, R]: ...

    class MethodDecorator(Protocol):
        @overload
        def __call__(self, raw: Callable[Concatenate[Any, P], Coroutine[Any, Any, R]], /) -> Function[P, R, Coroutine[Any, Any, R]]: ...  # type: ignore[misc]
        @overload
        def __call__(self, raw: Callable[Concatenate[Any, P], R], /) -> Function[P, R, R]: ...


def _is_async(waits: Waits, source: object) -> bool:
    return hasattr(source, "__aiter__") and not (waits.blocks and hasattr(source, "__iter__"))


async def _zipped(waits: Waits, columns: Iterable[Any]) -> AsyncGenerator[list[Any], None]:
    sources = [column.__aiter__() if _is_async(waits, column) else iter(column) for column in columns]
    while sources:
        row = []
        for source in sources:
            row.append(await Waits(not hasattr(source, "__anext__") or waits.blocks and hasattr(source, "__next__")).next(source))
            if row[-1] is END:
                return
        yield row


class Function(Generic[P, R, L]):
    """P are its parameters, and R is its result."""

    def __init__(self, unit: Unit, member: str = "", owner: Obj | None = None) -> None:
        self._unit, self._member, self._owner = unit, member, owner
        self._raw: Any = unit.members.get(member) if member else unit.raw
        self._marks = marks.of(self._raw)
        self.__doc__, self.__name__ = getattr(self._raw, "__doc__", None), member or unit.tag

    def __repr__(self) -> str:
        return f"<Function {self._unit.tag}{self._member and '.'}{self._member}>"

    def __call__(self, *_: NoReturn, **__: NoReturn) -> NoReturn:
        raise TypeError(f"call {self.__name__}.remote(...) to run it in the cluster, or {self.__name__}.local(...) to run it here")

    @staticmethod
    def from_name(app_name: str, name: str, *, environment_name: str | None = None, **rest: None) -> Function[..., Any, Any]:
        """A function of a deployed application. Nothing is asked yet."""
        from .application import Unit
        from .classes import Obj

        place.refuse_keywords("from_name", rest)
        tag, _, member = name.partition(".")
        unit = Unit.deployed(app_name, tag, environment_name)
        return Function(unit, member, Obj(unit, {}) if member else None)

    lookup = from_name

    def local(self, /, *args: P.args, **kwargs: P.kwargs) -> L:
        """Runs it in this process."""
        if self._raw is None:
            raise skep.Invalid(f"{self!r} was found by its name, so its code is not here; use remote")
        if self._owner is not None and self._owner._object is None and __import__("inspect").iscoroutinefunction(self._raw):
            return self._owner._await_local(self._raw, args, kwargs)  # type: ignore[return-value]
        return self._raw(*([] if self._owner is None else [self._owner._local()]), *args, **kwargs)  # type: ignore[no-any-return]

    def _target(self, wants_items: bool = False) -> Any:
        if "web" in self._marks:
            raise skep.Invalid(f"{self.__name__} serves HTTP: send requests to its URL")
        if self._raw is not None and self._unit.yields(self._raw) != wants_items:
            raise skep.Invalid(f"{self.__name__} is not a generator: use remote" if wants_items else f"{self.__name__} is a generator: use remote_gen")
        return cluster.caller().function(self._unit.name(), output="bytes")

    def _payload(self, args: Iterable[Any], kwargs: dict[str, Any], way: str) -> bytes:
        parameters = {} if self._owner is None else self._owner._parameters
        return values.dumps([self._member, parameters, list(args), kwargs, way], pickle=self._unit.pickle)

    async def _spawned(self, waits: Waits, target: Any, payload: bytes, **options: Any) -> Any:
        try:
            return await waits.call(target, "spawn", payload, **options)
        except skep.Error as error:
            raise _revive(error, False) from None

    async def _durably(self, waits: Waits, target: Any, payload: bytes) -> bytes:
        spawned = await self._spawned(waits, target, payload)
        call: FunctionCall[Any] = FunctionCall(spawned.id, self._unit.unpickles)
        call._private = spawned
        try:
            return await call._output(waits)
        except BaseException as error:
            if not isinstance(error, Exception) and not self._unit.is_detached:  # an interrupt, or the cancel of a task
                with contextlib.suppress(skep.Error):
                    await call._cancel(waits)
            raise

    async def _pieces(self, waits: Waits, target: Any, payload: bytes) -> AsyncGenerator[bytes, None]:
        stream = target.stream(payload) if waits.blocks else target.astream(payload)
        try:
            while (piece := await waits.next(stream)) is not END:
                yield piece
        finally:
            stream.close()

    async def _one_piece(self, waits: Waits, target: Any, payload: bytes) -> AsyncGenerator[bytes, None]:
        yield await self._durably(waits, target, payload)

    async def _remote(self, waits: Waits, /, *args: Any, **kwargs: Any) -> Any:
        """A call is fastest. Retries, a detached run and a full queue need a durable invocation."""
        unit, target, data = self._unit, self._target(), WANTS_SPAWN
        payload = self._payload(args, kwargs, SPAWN if (is_durable := unit.has_retries or unit.is_detached) else CALL)
        if not is_durable and _fits_a_call(payload):
            failure = None
            try:
                data = b"".join([piece async for piece in self._pieces(waits, target, payload)])
                unit.has_retries = data == WANTS_SPAWN
            except skep.Error as error:
                failure = None if isinstance(error, skep.Busy) and error.retry_after else _revive(error, unit.unpickles)
            if failure is not None:
                raise failure
        if data == WANTS_SPAWN:
            data = await self._durably(waits, target, payload if is_durable else self._payload(args, kwargs, SPAWN))
        return _load(data, unit.unpickles)

    async def _remote_gen(self, waits: Waits, /, *args: Any, **kwargs: Any) -> AsyncGenerator[Any, None]:
        target, payload, reader = self._target(True), self._payload(args, kwargs, ITEMS), values.Reader(pickle=self._unit.unpickles)
        pieces = (self._pieces if _fits_a_call(payload) else self._one_piece)(waits, target, payload)
        try:
            async for piece in pieces:
                for item in reader.feed(piece):
                    yield item
            reader.close()
            return
        except skep.Error as error:
            failure = _revive(error, self._unit.unpickles)
        finally:
            await pieces.aclose()
        raise failure

    async def _spawn(self, waits: Waits, /, *args: Any, **kwargs: Any) -> FunctionCall[Any]:
        target = self._target()
        spawned = await self._spawned(waits, target, self._payload(args, kwargs, SPAWN), ttl=RESULT_TTL, **_in_runner(target))
        return FunctionCall(spawned.id, self._unit.unpickles)

    async def _starmap(self, waits: Waits, rows: Any, *, kwargs: dict[str, Any] | None = None, order_outputs: bool = True, return_exceptions: bool = False,
                       wrap_returned_exceptions: bool = False) -> AsyncGenerator[Any, None]:
        place.refuse_keywords("map", {"wrap_returned_exceptions": wrap_returned_exceptions})
        target, pickle, options = self._target(), self._unit.unpickles, {"ordered": order_outputs, "errors": "return"}

        def encode(row: Iterable[Any]) -> bytes:
            return self._payload(row, kwargs or {}, SPAWN)

        if _is_async(waits, rows):
            if waits.blocks:
                raise skep.Invalid("an async iterator as the input needs map.aio")
            outputs = target.amap((encode(row) async for row in rows), **options)
        else:
            outputs = (target.map if waits.blocks else target.amap)(map(encode, rows), **options)
        has_ended = False
        try:
            while True:
                try:
                    output = await waits.next(outputs)
                except skep.Error as error:
                    raise _revive(error, False) from None
                if has_ended := output is END:
                    return
                if isinstance(output, skep.Error) and not return_exceptions:
                    raise _revive(output, pickle)
                yield _revive(output, pickle) if isinstance(output, skep.Error) else _load(output, pickle)
        finally:
            if not has_ended and not self._unit.is_detached and self._unit.is_running:  # Nobody can read the other results.
                with contextlib.suppress(skep.Error):
                    await waits.call(outputs, "cancel")

    def _map(self, waits: Waits, *columns: Any, **options: Any) -> AsyncGenerator[Any, None]:
        return self._starmap(waits, _zipped(waits, columns) if any(_is_async(waits, column) for column in columns) else zip(*columns), **options)

    @property
    def remote(self) -> Both[P, R]:
        """Runs it in the cluster, and returns its result or raises its exception."""
        return Both(Function._remote, self)

    @property
    def spawn(self) -> Both[P, FunctionCall[R]]:
        """Queues a durable call."""
        return Both(Function._spawn, self)

    @property
    def remote_gen(self) -> BothIter[P, Any]:
        """Yields the items of a generator as they come."""
        return BothIter(Function._remote_gen, self)

    @property
    def map(self) -> _Map[R]:
        """Runs it in parallel, with one argument from each iterable."""
        return EitherIter(Function._map, self)  # type: ignore[return-value]

    @property
    def starmap(self) -> _Map[R]:
        """The same for one iterable of argument lists."""
        return EitherIter(Function._starmap, self)  # type: ignore[return-value]

    @dual
    async def for_each(self, waits: Waits, *inputs: Any, kwargs: dict[str, Any] | None = None, ignore_exceptions: bool = False) -> None:
        """A map whose results are dropped."""
        async for _ in self._map(waits, *inputs, kwargs=kwargs, order_outputs=False, return_exceptions=ignore_exceptions):
            pass

    @dual
    async def spawn_map(self, waits: Waits, *inputs: Any, kwargs: dict[str, Any] | None = None) -> None:
        """Spawns a call for each input, and waits for none."""
        async for row in _zipped(waits, inputs):
            await self._spawn(waits, *row, **kwargs or {})

    @dual
    async def get_web_url(self, waits: Waits) -> str | None:
        return await waits.thread(self._unit.url, self._member)

    @property
    def web_url(self) -> str | None:
        return self.get_web_url()

    @dual
    async def hydrate(self, waits: Waits) -> Any:
        """Raises NotFoundError unless the function is deployed. Inside a function, the first call does that."""
        if place.is_local():
            await waits.thread(self._unit.row, self._unit.name())
        return self

    @dual
    async def update_autoscaler(self, waits: Waits, /, *, min_containers: int | None = None, max_containers: int | None = None, **rest: None) -> None:
        place.refuse_keywords("update_autoscaler", rest)
        if not place.is_local():
            place.refuse("update_autoscaler inside a function", "call it from a client")
        bounds = {key: value for key, value in (("min", min_containers), ("max", max_containers)) if value is not None}
        await waits.thread(cluster.request, "POST", "/actions/function.scale", {"name": self._unit.name(), "args": bounds})

    def with_options(self, **_: object) -> NoReturn:
        place.refuse("with_options", "declare one function or class for each variant")

    with_concurrency = with_batching = with_options
    from_id = Refused("use from_name")
    get_current_stats = Refused("use `skep ps` and `skep why`")

    def get_raw_f(self) -> Callable[..., Any]:
        return self._raw  # type: ignore[no-any-return]


values.register("FunctionCall", FunctionCall, lambda call: call.object_id, lambda data: FunctionCall(expect(data, str)))
