"""An App, and its units: the functions and classes that its decorators have registered."""

from __future__ import annotations

import os
import sys
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

import skep

from .. import exception
from . import classes, cluster, function, marks, options, place
from .aio import BothScope, Scope, Waits, dual, dual_static
from .image import Image

if TYPE_CHECKING:
    from typing_extensions import Unpack, dataclass_transform

    from .secret import Secret
    from .session import Run
    from .volume import Volume
else:
    def dataclass_transform(**_):
        return lambda decorated: decorated

T = TypeVar("T")
ANY_ENDPOINT = "/-/"  # Followed by a method's name, it reaches that endpoint of a class.
_CO_GENERATORS = 0x20 | 0x200
APPS: list[App] = []


def flags_of(raw: Any) -> int:
    """A plain wrapper of a coroutine or a generator returns what the wrapped function does."""
    flags = 0
    while raw is not None:
        flags, raw = flags | getattr(getattr(raw, "__code__", None), "co_flags", 0), getattr(raw, "__wrapped__", None)
    return flags


class Unit:
    """A function or a class. Without `raw`, it belongs to a deployed application whose code is elsewhere."""

    def __init__(self, app: App, tag: str, raw: Any = None, given: dict[str, Any] | None = None) -> None:
        self.app, self.tag, self.raw, self.options, self.at = app, tag, raw, given or {}, place.caller()
        self.is_class = isinstance(raw, type)
        found = {name: value for kind in reversed(raw.__mro__) for name, value in vars(kind).items()} if self.is_class else {}
        self.members = {name: value for name, value in found.items() if marks.of(value)}
        self.parameters = {name: value.default for name, value in found.items() if isinstance(value, classes.Parameter) and value.init}
        self.has_retries = getattr(self.options.get("retries"), "max_retries", 0) > 0

    @staticmethod
    def deployed(app_name: str, tag: str, environment: str | None) -> Unit:
        return Unit(App._deployed(app_name, environment), tag)

    @property
    def pickle(self) -> bool:
        return place.pickle_allowed() if self.raw is None else self.app._top().pickle and self.options.get("allow_pickle", True)

    @property
    def unpickles(self) -> bool:
        """Whether this process loads the pickles in the function's answers. Loading runs the sender's code."""
        if self.raw is not None or not self.pickle:
            return self.pickle
        return self.app._current_names().namespace == cluster.namespace()

    @property
    def is_detached(self) -> bool:
        run = self.app._top()._run
        return run is not None and run.is_detached

    @property
    def is_running(self) -> bool:
        return self.raw is None or not place.is_local() or self.app._top()._names is not None

    def yields(self, raw: Any) -> bool:
        stated = marks.of(raw).get("is_generator", self.options.get("is_generator"))
        return bool(flags_of(raw) & _CO_GENERATORS) if stated is None else bool(stated)

    def groups(self) -> dict[str, list[str]]:
        """The members that each function of this unit serves. The key "" is the unit's own function, and a plain function is its member ""."""
        if not self.is_class:
            return {"": [""]}
        found = {name: marks.of(raw) for name, raw in self.members.items()}
        methods, web = [name for name, mark in found.items() if "method" in mark], [name for name, mark in found.items() if "web" in mark]
        # One URL has one kind of login, and one application at its root.
        web.sort(key=lambda name: ("asgi", "endpoint", "wsgi", "server").index(found[name]["web"]))
        shares = bool(web) and not (methods and (found[web[0]]["web"] == "server" or any("batch" in found[name] for name in methods)))
        own = web[:1] if shares else []
        if own and found[own[0]]["web"] in ("asgi", "endpoint"):
            own += [name for name in web[1:] if found[name]["web"] == "endpoint" and found[name]["auth"] == found[own[0]]["auth"]]
        return {"": own + methods, **{name: [name] for name in web if name not in own}}

    def marks_of(self, member: str) -> dict[str, Any]:
        return {**marks.of(self.raw), **marks.of(self.members.get(member))}

    def plain_name(self, names: place.Names, group: str = "") -> str:
        label = self.marks_of(group).get("label") if group or not self.is_class else None
        return names.exactly(label) if label else names.of(self.tag, *filter(None, [group]))

    def name(self, group: str = "") -> str:
        names = self.app._current_names()
        return names.qualified(self.plain_name(names, group))

    @staticmethod
    def row(name: str) -> dict[str, Any]:
        try:
            return cluster.query("function", name=name)[0]
        except skep.Invalid as error:
            raise exception.NotFoundError(str(error)) if error.code == "NOT_FOUND" else error from None

    def _base_url(self, name: str) -> str | None:
        if place.is_local():
            return str(self.row(name).get("url") or "").rstrip("/") or None
        if (url := place.INSTANCE.get("urls", {}).get(name.rpartition("/")[2])) is None:
            place.refuse(f"get_web_url of {name} inside this function", "call get_web_url in the function's own code, or pass the URL as an argument")
        return str(url)

    def url(self, member: str) -> str | None:
        if self.raw is None:
            try:
                return self._base_url(self.name(member))
            except exception.NotFoundError:
                return (base := self._base_url(self.name())) and base + ANY_ENDPOINT + member
        if "web" not in self.marks_of(member):
            return None
        groups = self.groups()
        base = self._base_url(self.name(member if member in groups else ""))
        return base and base + ("" if member in groups or groups[""][0] == member else ANY_ENDPOINT + member)


class App:
    def __init__(self, name: str | None = None, *, image: Image | None = None, secrets: Collection[Secret] = (), volumes: Mapping[Any, Volume] | None = None,
                 include_source: bool = True, pickle: bool = False, **rest: None) -> None:
        """`pickle` lets any object travel. Every caller can then run code in the functions, and the functions in the callers of their namespace."""
        place.refuse_keywords("App", rest)
        self.name, self.image, self.secrets, self.volumes = name, image or Image.debian_slim(), list(secrets or ()), dict(volumes or {})
        self.include_source, self.pickle, self._default_image = include_source, pickle, None if image else self.image
        self.registered_entrypoints: dict[str, Callable[..., Any]] = {}
        self._units: dict[str, Unit] = {}
        self._host: App | None = None  # has included this App
        self._names: place.Names | None = None  # while it runs, or once it is deployed
        self._run: Run | None = None
        self._environment: str | None = None
        self._is_lookup = False
        frame = sys._getframe(1)
        self._file: str = frame.f_globals.get("__file__") or ""
        if not frame.f_globals.get("__name__", "").startswith("skep."):
            APPS.append(self)
        if pickle:
            place.allow_pickle()

    def __repr__(self) -> str:
        return f"<App {self._title()}>"

    def _title(self) -> str:
        return self.name or os.path.splitext(os.path.basename(self._file))[0] or "app"

    def _top(self) -> App:
        return self if self._host is None else self._host._top()

    @staticmethod
    def _deployed(name: str, environment: str | None) -> App:
        app = App(name)
        app._environment, app._is_lookup = environment, True
        return app

    def _current_names(self) -> place.Names:
        app = self._top()
        if app._names is not None:
            return app._names
        if app._is_lookup and not app._units:
            return place.Names(cluster.namespace_of(app._environment), app._title())
        if place.is_local():
            raise skep.Invalid(f"the application {app._title()} is not running: use `skep run FILE.py`, or `with app.run():`")
        return place.Names(place.INSTANCE["namespace"], place.INSTANCE["app"], place.INSTANCE["suffix"])

    @property
    def app_id(self) -> str | None:
        return None if self._names is None and not self._is_lookup else self._current_names().of()

    @property
    def description(self) -> str:
        return self._title()

    @property
    def registered_functions(self) -> dict[str, function.Function[..., Any, Any]]:
        return {tag + ".*" * unit.is_class: function.Function(unit) for tag, unit in self._units.items()}

    @property
    def registered_classes(self) -> dict[str, classes.Cls]:
        return {tag: classes.Cls(unit) for tag, unit in self._units.items() if unit.is_class}

    @property
    def registered_web_endpoints(self) -> list[str]:
        return [".".join(filter(None, (tag, member))) for tag, unit in self._units.items() for member in unit.members or [""] if "web" in unit.marks_of(member)]

    @dual_static
    @staticmethod
    async def lookup(waits: Waits, /, name: str, *, create_if_missing: bool = False, environment_name: str | None = None, **rest: None) -> App:
        """An application exists through its functions, so there is nothing to create."""
        place.refuse_keywords("App.lookup", rest)
        app = App._deployed(name, environment_name)
        if not create_if_missing and place.is_local():
            names = await waits.thread(app._current_names)
            rows = await waits.thread(cluster.query, "functions", space=names.namespace)
            if not any(row.get("application") == names.of() for row in rows):
                raise exception.NotFoundError(f"no application {name} is deployed; pass create_if_missing=True")
        return app

    def _add(self, unit: Unit) -> Unit:
        if (other := self._units.get(unit.tag)) is not None and other.raw is not unit.raw:
            place.note(f"{unit.at}: {unit.tag} replaces the function of {other.at}; pass name= to keep both")
        self._units[unit.tag] = unit
        if self._host is not None:
            self._host._add(unit)
        return unit

    def _register(self, what: str, target: object, given: Mapping[str, Any]) -> Callable[[Any], Any]:
        if target is not None:
            raise skep.Invalid(f"{place.caller()}: write @app.{what}(), with parentheses")
        chosen = options.checked(f"app.{what}", given)

        def decorate(raw: Any) -> Any:
            if isinstance(raw, type) != (what == "cls"):
                raise skep.Invalid(f"{place.caller()}: use @app.cls() for a class, and @app.function() for a function")
            if "<locals>" in raw.__qualname__ or not getattr(sys.modules.get(raw.__module__), "__file__", None):
                place.refuse("a function that is defined inside a function or a notebook", "define it at the top level of a file")
            if raw.__module__ == "__main__":  # Values that the script stores before app.run() must name their classes as an instance does.
                from . import local_files

                local_files.import_name("__main__")
            unit = self._add(Unit(self, chosen.get("name", raw.__name__), raw, chosen))
            if what == "cls" and unit.parameters and raw.__init__ is not object.__init__:
                raise skep.Invalid(f"{unit.at}: a class with parameters cannot have __init__; use @skep.enter()")
            return classes.Cls(unit) if what == "cls" else function.Function(unit)

        return decorate

    def function(self, _target: None = None, **given: Unpack[options.Options]) -> function.FunctionDecorator:
        """Registers a function, which then runs in the cluster when you call `remote`, `map` or `spawn`."""
        return self._register("function", _target, given)

    @dataclass_transform(field_specifiers=(classes.parameter,), kw_only_default=True)
    def cls(self, _target: None = None, **given: Unpack[options.Options]) -> Callable[[type[T]], type[T]]:
        """Registers a class. Each instance in the cluster runs its `enter` hooks once, and then serves its methods."""
        return self._register("cls", _target, given)

    def local_entrypoint(self, _target: None = None, *, name: str | None = None) -> Callable[[T], T]:
        """Marks what `skep run` calls on your machine."""
        if _target is not None:
            raise skep.Invalid(f"{place.caller()}: write @app.local_entrypoint(), with parentheses")

        def decorate(raw: Any) -> Any:
            self.registered_entrypoints[name or raw.__name__] = raw
            return raw

        return decorate

    def server(self, **_: object) -> NoReturn:
        place.refuse("app.server", "use web_server")

    def include(self, other_app: App) -> App:
        """Makes the other App's functions part of this one."""
        other_app._host = self
        for unit in other_app._units.values():
            self._add(unit)
        return self

    def _running(self, *, name: str | None = None, detach: bool = False, environment_name: str | None = None, **rest: None) -> Scope[App]:
        place.refuse_keywords("app.run", rest)

        async def steps(waits: Waits) -> AsyncGenerator[App, None]:
            from . import session

            run = session.Run(self, session.Choices(name=name, detach=detach))
            with cluster.inside(environment_name):
                try:
                    await waits.thread(run.start)
                    yield self
                finally:
                    await waits.thread(run.end)

        return Scope(steps)

    @property
    def run(self) -> BothScope[..., Scope[App]]:
        """`with app.run():` deploys the functions under temporary names, until the block ends."""
        return BothScope(self._running)

    @dual
    async def deploy(self, waits: Waits, /, name: str | None = None, *, environment_name: str | None = None, **rest: None) -> App:
        """Deploys the functions, and deletes those that the application no longer has."""
        from . import session

        place.refuse_keywords("app.deploy", rest)
        with cluster.inside(environment_name):
            await waits.thread(session.deploy, self, session.Choices(name=name))
        return self
