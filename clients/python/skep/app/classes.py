"""A class of an application. Its methods, and its HTTP endpoints, are served by one function."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any, NoReturn

from .._caller.aio import Waits, dual
from . import marks, place
from .function import Function

if TYPE_CHECKING:
    from .application import Unit

REQUIRED: Any = object()


class Parameter:
    def __init__(self, default: Any, init: bool) -> None:
        self.default, self.init = default, init

    def __get__(self, *_: object) -> Any:
        return self if self.default is REQUIRED else self.default


def parameter(*, default: Any = REQUIRED, init: bool = True) -> Any:
    """Declares a keyword of a class's constructor.

    Each set of values gets an object of its own in the instances. Without `init`, the attribute is
    no keyword, and only has its default.

    Example:
        @app.cls()
        class Model:
            size: str = skep.parameter(default="small")

        large = Model(size="large")
    """
    return Parameter(default, init)


def settle(awaitable: Any) -> None:
    """Waits for an async hook outside an event loop.

    The runner adopts the thread's loop, so the hook's tasks and connections stay usable.
    """
    import asyncio
    import warnings

    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        try:
            loop = asyncio.get_event_loop()
        except RuntimeError:
            loop = None
    if loop is None or loop.is_closed():
        asyncio.set_event_loop(loop := asyncio.new_event_loop())
    loop.run_until_complete(awaitable)


class Obj:
    """A class of an App with values for its parameters. Each of its methods is a Function.

    The program's own object is made only when a method runs in this process.

    Example:
        model = Model(size="large")
        print(model.predict.remote(1.5))
    """

    def __init__(self, unit: Unit, given: dict[str, Any]) -> None:
        if unit.raw is not None:
            for name in given.keys() - unit.parameters.keys():
                raise TypeError(
                    f"{unit.tag} has no parameter {name}; declare it with skep.parameter()"
                )
            given = {**unit.parameters, **given}
            for name in (name for name, value in given.items() if value is REQUIRED):
                raise TypeError(f"{unit.tag} needs a value for its parameter {name}")
        self._unit: Unit = unit
        self._parameters: dict[str, Any] = given
        self._object: Any = None
        self._entering: Any = None

    def _hooks(self, *stages: str) -> Iterator[Any]:
        """Runs the hooks of those stages, and yields what the caller must await."""
        if self._object is None:
            self._object = made = self._unit.raw()
            vars(made).update(self._parameters)
            for name, raw in self._unit.members.items():
                if "hook" not in marks.of(raw):
                    vars(made)[name] = Function(self._unit, name, self)
        for stage in stages:
            for raw in self._unit.members.values():
                if marks.of(raw).get("hook") != stage:
                    continue
                result = raw(self._object)
                if hasattr(result, "__await__"):
                    yield result

    def _run_hooks(self, *stages: str) -> None:
        for pending in self._hooks(*stages):
            settle(pending)

    def _local(self) -> Any:
        if self._object is None:
            try:
                self._run_hooks("snap", "enter")
            except BaseException:
                self._object = None
                raise
        return self._object

    async def _await_local(self, method: Any, args: Any, kwargs: dict[str, Any]) -> Any:
        """An async method runs on the caller's loop, and so must the async hooks before it."""
        if self._entering is None and self._object is None:
            self._entering = __import__("asyncio").ensure_future(self._await_hooks())
        if self._entering is not None:
            await __import__("asyncio").shield(self._entering)
        return await method(self._object, *args, **kwargs)

    async def _await_hooks(self) -> None:
        made = Obj(self._unit, self._parameters)
        try:
            for pending in made._hooks("snap", "enter"):
                await pending
            self._object = made._object
        finally:
            self._entering = None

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
        """Changes the bounds on the number of instances, for all objects of the class."""
        update = Function(self._unit).update_autoscaler
        await waits.run(
            update, min_containers=min_containers, max_containers=max_containers, **rest
        )

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or name in ("_unit", "_parameters", "_object"):
            raise AttributeError(name)
        unit = self._unit
        is_method = name in unit.members and "hook" not in marks.of(unit.members[name])
        if unit.raw is None or is_method:
            return Function(unit, name, self)
        return self._parameters[name] if name in self._parameters else getattr(self._local(), name)


class Cls:
    """A class that `@app.cls()` has registered. Call it with its parameters to get an object.

    Example:
        Model = skep.Cls.from_name("shop", "Model")
        print(Model(size="large").predict.remote(1.5))
    """

    def __init__(self, unit: Unit) -> None:
        self._unit, self.__name__ = unit, unit.tag

    def __repr__(self) -> str:
        return f"<Cls {self._unit.tag}>"

    @staticmethod
    def from_name(
        app_name: str, name: str, *, environment_name: str | None = None, **rest: None
    ) -> Cls:
        """Returns a class of a deployed application, without a request to the cluster.

        `environment_name` is the application's namespace.
        """
        from .application import Unit

        place.refuse_keywords("from_name", rest)
        return Cls(Unit.deployed(app_name, name, environment_name))

    lookup = from_name

    def __call__(self, /, **parameters: Any) -> Any:
        return Obj(self._unit, parameters)

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Cls:
        """Raises NotFoundError unless the class is deployed. Returns this object."""
        place.refuse_keywords("hydrate", {"client": client})
        await waits.run(Function(self._unit).hydrate)
        return self

    def with_options(self, **_: object) -> NoReturn:
        """Is not supported, and raises Invalid. Declare one class for each variant."""
        place.refuse("with_options", "declare one function or class for each variant")

    with_concurrency = with_batching = with_options

    def __getattr__(self, name: str) -> Any:
        """Class attributes and static methods stay reachable by the class's name."""
        if name.startswith("__") or name == "_unit" or self._unit.raw is None:
            raise AttributeError(name)
        if name in self._unit.members:
            return getattr(self(), name)
        return getattr(self._unit.raw, name)
