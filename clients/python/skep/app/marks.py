"""The decorators below `@app.function()` and `@app.cls()`. Each only marks its function."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, TypeVar, cast

import skep

from . import place

if TYPE_CHECKING:
    from .function import MethodDecorator

T = TypeVar("T")
_ATTRIBUTE = "_skep_marks"


def of(target: object) -> dict[str, Any]:
    """Does not run the __getattr__ of other objects in a class."""
    return dict(getattr(target, "__dict__", {}).get(_ATTRIBUTE, {}))


def _mark(what: str, rest: dict[str, Any], **marks: Any) -> Callable[[T], T]:
    place.refuse_keywords(what, rest)

    def decorate(target: T) -> T:
        if type(target).__module__.startswith("skep."):
            raise skep.Invalid(
                f"{place.caller()}: put @{what}() below @app.function() or @app.cls()"
            )
        setattr(target, _ATTRIBUTE, {**of(target), **marks})
        return target

    return decorate


def _needs_parentheses(what: str, target: object) -> None:
    if target is not None:
        raise skep.Invalid(f"{place.caller()}: write @{what}(), with parentheses")


def method(
    _target: None = None, *, is_generator: bool | None = None, **rest: None
) -> MethodDecorator:
    """Marks a method of an `@app.cls()` class that callers reach with `remote`, `map` and `spawn`.

    `is_generator` says whether the method yields, where a wrapper hides that.

    Example:
        @skep.method()
        def predict(self, value: float) -> float:
            return self.weight * value
    """
    _needs_parentheses("method", _target)
    return cast("MethodDecorator", _mark("method", rest, method=True, is_generator=is_generator))


def enter(_target: None = None, *, snap: bool = False, **rest: None) -> Callable[[T], T]:
    """Marks a method that runs once when an instance starts.

    With `snap`, it runs before the memory snapshot is taken, so its work is not repeated. Otherwise
    it runs after each restore.

    Example:
        @skep.enter(snap=True)
        def load(self) -> None:
            self.model = load_model()
    """
    _needs_parentheses("enter", _target)
    return _mark("enter", rest, hook="snap" if snap else "enter")


def exit(_target: None = None, **rest: None) -> Callable[[T], T]:
    """Marks a method that runs when an instance stops. It has 30 seconds.

    Example:
        @skep.exit()
        def disconnect(self) -> None:
            self.database.close()
    """
    _needs_parentheses("exit", _target)
    return _mark("exit", rest, hook="exit")


def concurrent(
    *, max_inputs: int, target_inputs: int | None = None, **rest: None
) -> Callable[[T], T]:
    """Lets an instance serve `max_inputs` calls at once, on threads or on its event loop.

    Skep also scales by `max_inputs`, so `target_inputs` has no effect.

    Example:
        @app.function()
        @skep.concurrent(max_inputs=20)
        async def fetch(url: str) -> bytes: ...
    """
    if target_inputs not in (None, max_inputs):
        place.note(f"{place.caller()}: Skep scales by max_inputs=, and not by target_inputs=")
    return _mark("concurrent", rest, concurrency=max_inputs)


def batched(
    *, max_batch_size: int, wait_ms: int, **rest: None
) -> Callable[[Callable[..., Any]], Any]:
    """Joins up to `max_batch_size` calls that arrive within `wait_ms` milliseconds.

    Callers pass single values. The function gets a list for each parameter, and returns a list.

    Example:
        @app.function()
        @skep.batched(max_batch_size=32, wait_ms=10)
        def double(numbers: list[int]) -> list[int]:
            return [2 * number for number in numbers]

        double.remote(21)
    """
    return _mark(
        "batched", rest, method=True, batch={"max": max_batch_size, "wait": f"{wait_ms}ms"}
    )


def _web(
    what: str,
    kind: str,
    label: str | None,
    domains: Iterable[str] | None,
    auth: bool | None,
    rest: dict[str, Any],
    **marks: Any,
) -> Callable[[T], T]:
    return _mark(what, rest, web=kind, label=label, hosts=list(domains or ()), auth=auth, **marks)


def asgi_app(
    _target: None = None,
    *,
    label: str | None = None,
    custom_domains: Iterable[str] | None = None,
    requires_proxy_auth: bool | None = None,
    **rest: None,
) -> Callable[[T], T]:
    """Marks a function that returns an ASGI application, which then serves the function's URL.

    `label` replaces the function's name in its host name, and `custom_domains` are further host
    names of a deploy. The URL needs a token, unless you pass `requires_proxy_auth=False`.

    Example:
        @app.function()
        @skep.asgi_app()
        def site() -> fastapi.FastAPI:
            return fastapi.FastAPI()
    """
    _needs_parentheses("asgi_app", _target)
    return _web("asgi_app", "asgi", label, custom_domains, requires_proxy_auth, rest)


def wsgi_app(
    _target: None = None,
    *,
    label: str | None = None,
    custom_domains: Iterable[str] | None = None,
    requires_proxy_auth: bool | None = None,
    **rest: None,
) -> Callable[[T], T]:
    """Marks a function that returns a WSGI application, which then serves the function's URL.

    `label` replaces the function's name in its host name, and `custom_domains` are further host
    names of a deploy. The URL needs a token, unless you pass `requires_proxy_auth=False`.

    Example:
        @app.function()
        @skep.wsgi_app()
        def site() -> flask.Flask:
            return flask.Flask("site")
    """
    _needs_parentheses("wsgi_app", _target)
    return _web("wsgi_app", "wsgi", label, custom_domains, requires_proxy_auth, rest)


def fastapi_endpoint(
    _target: None = None,
    *,
    method: str = "GET",
    docs: bool = False,
    label: str | None = None,
    custom_domains: Iterable[str] | None = None,
    requires_proxy_auth: bool | None = None,
    **rest: None,
) -> Callable[[T], T]:
    """Makes a function the route `/` of a FastAPI application. The image must have FastAPI.

    `method` is the HTTP method, and `docs` adds FastAPI's pages about the route.

    `label` replaces the function's name in its host name, and `custom_domains` are further host
    names of a deploy. The URL needs a token, unless you pass `requires_proxy_auth=False`.

    Example:
        @app.function()
        @skep.fastapi_endpoint()
        def hello(name: str) -> str:
            return f"hello, {name}"
    """
    _needs_parentheses("fastapi_endpoint", _target)
    return _web(
        "fastapi_endpoint",
        "endpoint",
        label,
        custom_domains,
        requires_proxy_auth,
        rest,
        verb=method.upper(),
        docs=docs,
    )


def web_server(
    port: int,
    *,
    startup_timeout: float = 5.0,
    label: str | None = None,
    custom_domains: Iterable[str] | None = None,
    requires_proxy_auth: bool | None = None,
    **rest: None,
) -> Callable[[T], T]:
    """Marks a function that starts an HTTP server on `port`, and returns.

    `startup_timeout` adds seconds to the time that an instance may take to start.

    `label` replaces the function's name in its host name, and `custom_domains` are further host
    names of a deploy. The URL needs a token, unless you pass `requires_proxy_auth=False`.

    Example:
        @app.function()
        @skep.web_server(8000)
        def files() -> None:
            subprocess.Popen(["python3", "-m", "http.server", "8000"])
    """
    return _web(
        "web_server",
        "server",
        label,
        custom_domains,
        requires_proxy_auth,
        rest,
        port=port,
        startup_timeout=startup_timeout,
    )


web_endpoint = fastapi_endpoint
