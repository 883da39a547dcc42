"""Finds out what kind of web handler a function has."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable

from . import base, lazy
from .handler import Context, Handler

if base.TYPE_CHECKING:
    from typing import Any

    from .signature import Layer

KINDS = {"wsgi": ("a WSGI application", "environ, start_response"), "asgi": ("an ASGI application", "scope, receive, send")}
START_RESPONSE_NAMES = ("start", "start_resp", "start_fn", "respond", "sr")


class Application(Handler):
    """A handler whose signature is that of its protocol."""

    inherits_settings = False  # As in other servers: all requests would share an application context that Flask has pushed on import.

    def __init__(self, function: Callable[..., Any], folder: str, module: object, name: str) -> None:
        super().__init__(lambda payload: None, folder, module, name)
        self.function, self.wants_bytes = function, True
        self.plain_call: Any = getattr(function, "skep_call", None)

    def is_plain(self, context: Context) -> bool:
        """Whether the invocation goes to the application's `skep_call`, instead of counting as a request."""
        return self.plain_call is not None and not context._flags & base.FLAG_HTTP

    def call(self, data: bytes, context: Context) -> Any:
        return self.plain_call(data)


def kind_of(layers: list[Layer]) -> str | None:
    layer = next((layer for layer in layers if layer.open), None)
    names = [] if layer is None else layer.positional
    if names[1:3] == ["receive", "send"] or (layer and len(names) == 3 and layer.required == names and layer.is_async):
        return "asgi"
    if names[1:2] == ["start_response"] or (names[:1] == ["environ"] and names[1:]):
        return "wsgi"
    return "wsgi" if names[1:] and names[0].startswith("env") and names[1] in START_RESPONSE_NAMES else None


def check(name: str, layers: list[Layer], wanted: str, found: str | None) -> None:
    what, parameters = KINDS[wanted]
    if found is not None and found != wanted:
        raise TypeError(f"{name} is {KINDS[found][0]}, but web.as is {wanted}; set web.as to {found}, or remove the key")
    count = parameters.count(",") + 1
    if layers and (len(layers[0].required) > count or (len(layers[0].positional) < count and not layers[0].more_positional)):
        raise TypeError(f"web.as is {wanted}, but {name} takes ({', '.join(layers[0].open)}); {what} takes ({parameters})")


def preload() -> None:
    """Puts into the snapshot what the first request would load."""
    from . import asks, inputs, stream, threads, web_upload  # noqa: F401

    for name in ("encodings.idna", *(("anyio._backends._asyncio",) if "anyio" in sys.modules else ())):
        try:
            __import__(name)
        except ImportError:
            pass  # The application would not get it either.


def handler_of(function: Callable[..., Any], folder: str, module: object, name: str, plain: Callable[..., Any]) -> Handler:
    """plain: makes the Handler of a function that is no application, from the other arguments."""
    layers, wanted = lazy.signature.layers_of(function), os.environ["SKEP_WEB"]
    kind = kind_of(layers)
    if wanted in KINDS:
        check(name, layers, wanted, kind)
        kind = wanted
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        preload()
    if kind is None:
        handler: Handler = plain(function, folder, module, name)
        if handler.warning:  # Its second parameter does not look like the context.
            hint = f"if {name} is a WSGI application, set web.as to wsgi"
            base.log(hint)
            handler.warning += f"\n  {hint}"
        return handler
    if "SKEP_BATCH" in os.environ:
        raise TypeError(f"{name} is {KINDS[kind][0]}, which cannot take a batch; use a plain handler that takes a list, "
                        "or call a function with batch from the application")
    return (lazy.web_wsgi.WsgiHandler if kind == "wsgi" else lazy.web_asgi.AsgiHandler)(function, folder, module, name)
