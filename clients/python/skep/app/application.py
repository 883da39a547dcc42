"""An App, and its units: the functions and classes that its decorators have registered."""

from __future__ import annotations

import os
import sys
from collections.abc import AsyncGenerator, Callable, Collection, Mapping
from typing import TYPE_CHECKING, Any, NoReturn, TypeVar

import skep

from .. import exception
from .._caller import signatures
from .._caller.aio import Scope, Waits, dual, dual_static, scope
from . import classes, cluster, function, marks, options, place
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

if "siblings" in place.INSTANCE:  # A child of multiprocessing ignores PYTHONPATH.
    from . import sibling_names

    sibling_names.install()


def flags_of(raw: Any) -> int:
    """A plain wrapper of a coroutine or a generator returns what the wrapped function does."""
    flags = 0
    while raw is not None:
        flags |= getattr(getattr(raw, "__code__", None), "co_flags", 0)
        raw = getattr(raw, "__wrapped__", None)
    return flags


class Unit:
    """A function or a class. Without `raw`, it is deployed, and its code is elsewhere."""

    def __init__(
        self, app: App, tag: str, raw: Any = None, given: dict[str, Any] | None = None
    ) -> None:
        self.app = app
        self.tag = tag
        self.raw = raw
        self.options = given or {}
        self.at = place.caller()
        self.is_class = isinstance(raw, type)
        found: dict[str, Any] = {}
        if self.is_class:
            for kind in reversed(raw.__mro__):
                found.update(vars(kind))
        self.members = {name: value for name, value in found.items() if marks.of(value)}
        self.parameters = {
            name: value.default
            for name, value in found.items()
            if isinstance(value, classes.Parameter) and value.init
        }
        self.has_retries = getattr(self.options.get("retries"), "max_retries", 0) > 0
        self.is_spawn_denied = False  # This process may only call the function.

    def redefines(self, other: Unit) -> bool:
        """Whether it is a repetition, a new binding of the name, or a script's second import."""
        from .local_files import import_name

        new, old = self.raw, other.raw
        if new is old:
            return self.options == other.options
        if new.__qualname__ != old.__qualname__:
            return False
        if new.__module__ == old.__module__:
            return self.at != other.at
        return import_name(new.__module__) == import_name(old.__module__)

    @staticmethod
    def deployed(app_name: str, tag: str, environment: str | None) -> Unit:
        return Unit(App._deployed(app_name, environment), tag)

    @property
    def pickle(self) -> bool:
        if self.raw is None:
            return place.pickle_allowed()
        return self.app._top().pickle and self.options.get("allow_pickle", True)

    @property
    def unpickles(self) -> bool:
        """Whether this process loads pickles from the function. Loading runs the sender's code."""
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
        """The members that each function of this unit serves.

        The key "" is the unit's own function. A plain function is its member "".
        """
        if not self.is_class:
            return {"": [""]}
        found = {name: marks.of(raw) for name, raw in self.members.items()}
        methods = [name for name, mark in found.items() if "method" in mark]
        web = [name for name, mark in found.items() if "web" in mark]
        # One URL has one kind of login, and one application at its root.
        web.sort(key=lambda name: ("asgi", "endpoint", "wsgi", "server").index(found[name]["web"]))
        is_server = bool(web) and found[web[0]]["web"] == "server"
        has_batches = any("batch" in found[name] for name in methods)
        web_is_apart = bool(methods) and (is_server or has_batches)
        own = [] if web_is_apart else web[:1]
        if own and found[own[0]]["web"] in ("asgi", "endpoint"):
            own += [
                name
                for name in web[1:]
                if found[name]["web"] == "endpoint" and found[name]["auth"] == found[own[0]]["auth"]
            ]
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
            if error.code == "NOT_FOUND":
                raise exception.NotFoundError(str(error)) from None
            raise

    def _base_url(self, name: str) -> str | None:
        if place.is_local():
            return str(self.row(name).get("url") or "").rstrip("/") or None
        if (url := place.INSTANCE.get("urls", {}).get(name.rpartition("/")[2])) is None:
            place.refuse(
                f"get_web_url of {name} inside this function",
                "call get_web_url in the function's own code, or pass the URL as an argument",
            )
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
        if not base or member in groups or groups[""][0] == member:
            return base
        return base + ANY_ENDPOINT + member


class App:
    """A set of functions and classes that are deployed together.

    `name` begins the names of the functions in the cluster, and defaults to the file's name.
    `image` is the default of the functions, and each function also gets `secrets` and `volumes`.
    Without `include_source`, the image must bring the program's files.

    `pickle` lets any object be an argument or a result. Every caller can then run code in the
    functions, and the functions in the callers of their namespace.

    Example:
        app = skep.App("shop", image=skep.Image.debian_slim().pip_install("numpy"))

        @app.function()
        def square(number: int) -> int:
            return number * number

        @app.local_entrypoint()
        def main() -> None:  # skep run shop.py
            print(square.remote(7))
    """

    def __init__(
        self,
        name: str | None = None,
        *,
        image: Image | None = None,
        secrets: Collection[Secret] = (),
        volumes: Mapping[Any, Volume] | None = None,
        include_source: bool = True,
        pickle: bool = False,
        **rest: None,
    ) -> None:
        place.refuse_keywords("App", place.without_labels("App", rest))
        self.name = name
        self.image = image or Image.debian_slim()
        self.secrets = list(secrets or ())
        self.volumes = dict(volumes or {})
        self.include_source = include_source
        self.pickle = pickle
        self._default_image = None if image else self.image
        self.registered_entrypoints: dict[str, Callable[..., Any]] = {}
        self._units: dict[str, Unit] = {}
        self._host: App | None = None  # has included this App
        self._names: place.Names | None = None  # while it runs, or once it is deployed
        self._run: Run | None = None
        self._environment: str | None = None
        self._is_lookup = False
        self._sandbox_app_id: str | None = None  # in the labels of its latest sandbox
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
            raise skep.Invalid(
                f"the application {app._title()} is not running: "
                "use `skep run FILE.py`, or `with app.run():`"
            )
        return place.Names(
            place.INSTANCE["namespace"], place.INSTANCE["app"], place.INSTANCE["suffix"]
        )

    @property
    def app_id(self) -> str | None:
        """The application's name in the cluster, or None before it is used there."""
        if self._names is None and not self._is_lookup:
            return self._sandbox_app_id  # With None, `Sandbox.list` would select every sandbox.
        return self._current_names().of()

    @property
    def description(self) -> str:
        """The App's name, or that of its file if it has none."""
        return self._title()

    @property
    def registered_functions(self) -> dict[str, function.Function[..., Any, Any]]:
        """The functions by name. The function that serves a class has the name `CLASS.*`."""
        return {
            f"{tag}.*" if unit.is_class else tag: function.Function(unit)
            for tag, unit in self._units.items()
        }

    @property
    def registered_classes(self) -> dict[str, classes.Cls]:
        """The classes by name."""
        return {tag: classes.Cls(unit) for tag, unit in self._units.items() if unit.is_class}

    @property
    def registered_web_endpoints(self) -> list[str]:
        """The names of the functions that serve HTTP, and of such methods as `CLASS.METHOD`."""
        names = []
        for tag, unit in self._units.items():
            for member in unit.members or [""]:
                if "web" in unit.marks_of(member):
                    names.append(f"{tag}.{member}" if member else tag)
        return names

    @dual_static
    @staticmethod
    async def lookup(
        waits: Waits,
        /,
        name: str,
        *,
        create_if_missing: bool = False,
        environment_name: str | None = None,
        **rest: None,
    ) -> App:
        """Returns a deployed application, for example for `Sandbox.create(app=...)`.

        Raises NotFoundError unless it is deployed, or `create_if_missing` is set. Nothing is
        created, since an application exists through its functions. `environment_name` is its
        namespace.
        """
        place.refuse_keywords("App.lookup", rest)
        app = App._deployed(name, environment_name)
        if not create_if_missing and place.is_local():
            names = await waits.thread(app._current_names)
            rows = await waits.thread(cluster.query, "functions", space=names.namespace)
            if not any(row.get("application") == names.of() for row in rows):
                raise exception.NotFoundError(
                    f"no application {name} is deployed; pass create_if_missing=True"
                )
        return app

    def _add(self, unit: Unit) -> Unit:
        other = self._units.get(unit.tag, unit)
        if other is not unit and place.is_local() and not unit.redefines(other):
            raise skep.Invalid(
                f"{unit.at}: {unit.tag} would replace the function of {other.at}; "
                "pass name= to keep both"
            )
        self._units[unit.tag] = unit
        if self._host is not None:
            self._host._add(unit)
        return unit

    def _register(
        self, what: str, target: object, given: Mapping[str, Any]
    ) -> Callable[[Any], Any]:
        if target is not None:
            raise skep.Invalid(f"{place.caller()}: write @app.{what}(), with parentheses")
        chosen = options.checked(f"app.{what}", given)

        def decorate(raw: Any) -> Any:
            if isinstance(raw, type) != (what == "cls"):
                raise skep.Invalid(
                    f"{place.caller()}: use @app.cls() for a class, "
                    "and @app.function() for a function"
                )
            if "<locals>" in raw.__qualname__ or not getattr(
                sys.modules.get(raw.__module__), "__file__", None
            ):
                place.refuse(
                    "a function that is defined inside a function or a notebook",
                    "define it at the top level of a file",
                )
            if raw.__module__ == "__main__":
                from . import local_files

                # Values that are stored before app.run() must name classes as an instance does.
                local_files.import_name("__main__")
            unit = self._add(Unit(self, chosen.get("name", raw.__name__), raw, chosen))
            if what == "cls" and unit.parameters and raw.__init__ is not object.__init__:
                raise skep.Invalid(
                    f"{unit.at}: a class with parameters cannot have __init__; use @skep.enter()"
                )
            return classes.Cls(unit) if what == "cls" else function.Function(unit)

        return decorate

    @signatures.keywords_of(options.Options)
    def function(
        self, _target: None = None, **given: Unpack[options.Options]
    ) -> function.FunctionDecorator:
        """Registers a function, which runs in the cluster when you call `remote`, `map` or `spawn`.

        Example:
            @app.function(gpu="L4", timeout=600, retries=2)
            def transcribe(url: str) -> str: ...

        Args:
            image: What the function runs on. The default is the App's image.
            env: Environment variables.
            secrets: Secrets, which become environment variables, beside those of the App.
            volumes: A Volume for each path to mount, beside those of the App.
            schedule: A Cron or a Period, by which the deployed function runs without arguments.
            gpu: A model such as "L4", with a count as in "H100:2", or "any". A list has
                alternatives.
            cpu: The CPUs to reserve, or a pair of that request and a limit.
            memory: The same for memory, in MiB.
            ephemeral_disk: MiB on disk for the files that an instance writes. Without it, those
                files are in memory.
            min_containers: Instances that always run. The default is 0.
            max_containers: The limit of instances. The default is 100.
            buffer_containers: Spare instances while the function has work. The default is 0.
            scaledown_window: Idle seconds before an instance stops. By default, Skep learns them.
            retries: How often a failed call is repeated: a number, or a Retries. The default is 0.
            timeout: The seconds that a call may run. The default is 300.
            startup_timeout: The seconds that an instance may take to start, by default at least
                600.
            name: Replaces the function's own name.
            is_generator: Whether the function yields, where a wrapper hides that.
            serialized: Has no effect, since an instance always imports the function's file.
            include_source: False if the image brings the program's files.
            nonpreemptible: Has no effect, since work of a higher priority can take the capacity.
            enable_memory_snapshot: Starts instances from a snapshot of a started process.
            experimental_options: Accepts only "enable_gpu_snapshot", which is always on.
            block_network: Allows no outbound connection. By default, the function gets the
                internet, within the namespace's limit.
            allow_pickle: False exempts the function from the App's `pickle`.
            manifest: Any other keys of skep.yaml.
        """
        return self._register("function", _target, given)

    @dataclass_transform(field_specifiers=(classes.parameter,), kw_only_default=True)
    @signatures.keywords_of(options.Options)
    def cls(
        self, _target: None = None, **given: Unpack[options.Options]
    ) -> Callable[[type[T]], type[T]]:
        """Registers a class. An instance runs its `enter` hooks once, and then serves its methods.

        The keywords are those of `App.function`.

        Example:
            @app.cls(gpu="L4")
            class Model:
                @skep.enter()
                def load(self) -> None:
                    self.weight = 2.0

                @skep.method()
                def predict(self, value: float) -> float:
                    return self.weight * value

            Model().predict.remote(1.5)
        """
        return self._register("cls", _target, given)

    def local_entrypoint(
        self, _target: None = None, *, name: str | None = None
    ) -> Callable[[T], T]:
        """Marks a function that `skep run` calls on your machine, while the App runs.

        Its parameters become options of the command. `name` replaces its own name.

        Example:
            @app.local_entrypoint()
            def main(count: int = 3) -> None:  # skep run shop.py --count 5
                print(list(square.map(range(count))))
        """
        if _target is not None:
            raise skep.Invalid(f"{place.caller()}: write @app.local_entrypoint(), with parentheses")

        def decorate(raw: Any) -> Any:
            self.registered_entrypoints[name or raw.__name__] = raw
            return raw

        return decorate

    def server(self, **_: object) -> NoReturn:
        """Is not supported, and raises Invalid. Use `skep.web_server`."""
        place.refuse("app.server", "use web_server")

    def include(self, other_app: App, inherit_tags: bool = True) -> App:
        """Makes the functions of another App part of this App, and returns this App.

        `inherit_tags` makes no difference, since an App keeps no tags.
        """
        other_app._host = self
        for unit in other_app._units.values():
            self._add(unit)
        return self

    @scope
    def run(
        self,
        /,
        *,
        name: str | None = None,
        detach: bool = False,
        environment_name: str | None = None,
        **rest: None,
    ) -> Scope[App]:
        """Deploys the functions under temporary names for a `with` block, as `skep run` does.

        With `detach`, calls that still run when the block ends may finish. `name` replaces the
        App's name, and `environment_name` is the namespace.

        Example:
            with app.run():
                print(square.remote(7))
        """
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

    @dual
    async def deploy(
        self,
        waits: Waits,
        /,
        name: str | None = None,
        *,
        environment_name: str | None = None,
        **rest: None,
    ) -> App:
        """Deploys the functions permanently, as `skep deploy` does, and returns this App.

        Functions that the application no longer has are deleted. `name` replaces the App's name,
        and `environment_name` is the namespace.
        """
        from . import session

        place.refuse_keywords("app.deploy", place.without_labels("app.deploy", rest))
        with cluster.inside(environment_name):
            await waits.thread(session.deploy, self, session.Choices(name=name))
        return self
