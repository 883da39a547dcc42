"""The decorators below `@app.function()` and `@app.cls()`. Each only marks its function, and returns it."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any, TypeVar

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
            raise skep.Invalid(f"{place.caller()}: put @{what}() below @app.function() or @app.cls()")
        setattr(target, _ATTRIBUTE, {**of(target), **marks})
        return target

    return decorate


def _needs_parentheses(what: str, target: object) -> None:
    if target is not None:
        raise skep.Invalid(f"{place.caller()}: write @{what}(), with parentheses")


def method(_target: None = None, *, is_generator: bool | None = None, **rest: None) -> MethodDecorator:
    """A method that callers reach with `remote`, `map` and `spawn`."""
    _needs_parentheses("method", _target)
    return _mark("method", rest, method=True, is_generator=is_generator)  # type: ignore[return-value]


def enter(_target: None = None, *, snap: bool = False, **rest: None) -> Callable[[T], T]:
    """Runs when an instance starts: with `snap`, before its memory snapshot, and otherwise after it."""
    _needs_parentheses("enter", _target)
    return _mark("enter", rest, hook="snap" if snap else "enter")


def exit(_target: None = None, **rest: None) -> Callable[[T], T]:
    """Runs when an instance stops."""
    _needs_parentheses("exit", _target)
    return _mark("exit", rest, hook="exit")


def concurrent(*, max_inputs: int, target_inputs: int | None = None, **rest: None) -> Callable[[T], T]:
    """An instance serves that many inputs at once."""
    if target_inputs not in (None, max_inputs):
        place.note(f"{place.caller()}: Skep scales by max_inputs=, and not by target_inputs=")
    return _mark("concurrent", rest, concurrency=max_inputs)


def batched(*, max_batch_size: int, wait_ms: int, **rest: None) -> Callable[[Callable[..., Any]], Any]:
    """Callers pass single values. The function gets a list for each parameter, and returns a list."""
    return _mark("batched", rest, method=True, batch={"max": max_batch_size, "wait": f"{wait_ms}ms"})


def _web(what: str, kind: str, label: str | None, domains: Iterable[str] | None, auth: bool | None, rest: dict[str, Any], **marks: Any) -> Callable[[T], T]:
    return _mark(what, rest, web=kind, label=label, hosts=list(domains or ()), auth=auth, **marks)


def asgi_app(_target: None = None, *, label: str | None = None, custom_domains: Iterable[str] | None = None, requires_proxy_auth: bool | None = None,
             **rest: None) -> Callable[[T], T]:
    """The function returns an ASGI application. Its URL needs a token, unless you pass requires_proxy_auth=False."""
    _needs_parentheses("asgi_app", _target)
    return _web("asgi_app", "asgi", label, custom_domains, requires_proxy_auth, rest)


def wsgi_app(_target: None = None, *, label: str | None = None, custom_domains: Iterable[str] | None = None, requires_proxy_auth: bool | None = None,
             **rest: None) -> Callable[[T], T]:
    """The function returns a WSGI application."""
    _needs_parentheses("wsgi_app", _target)
    return _web("wsgi_app", "wsgi", label, custom_domains, requires_proxy_auth, rest)


def fastapi_endpoint(_target: None = None, *, method: str = "GET", docs: bool = False, label: str | None = None,
                     custom_domains: Iterable[str] | None = None, requires_proxy_auth: bool | None = None, **rest: None) -> Callable[[T], T]:
    """The function is the only route of a FastAPI application."""
    _needs_parentheses("fastapi_endpoint", _target)
    return _web("fastapi_endpoint", "endpoint", label, custom_domains, requires_proxy_auth, rest, verb=method.upper(), docs=docs)


def web_server(port: int, *, startup_timeout: float = 5.0, label: str | None = None, custom_domains: Iterable[str] | None = None,
               requires_proxy_auth: bool | None = None, **rest: None) -> Callable[[T], T]:
    """The function starts a server on that port, and returns."""
    return _web("web_server", "server", label, custom_domains, requires_proxy_auth, rest, port=port, startup_timeout=startup_timeout)


web_endpoint = fastapi_endpoint
