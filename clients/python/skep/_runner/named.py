"""`arguments: named`: the input is a JSON object, and its keys are the handler's parameters."""

from __future__ import annotations

import inspect
import json
import re

from . import base, lazy
from .handler import Handler

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context

Parameter = inspect.Parameter
KEY_CHARS_MAX = 60
JSON_KINDS = {list: "an array", str: "a string", bool: "a boolean", bytes: "not JSON"}


class ArgumentError(base.Final, TypeError):
    """The input does not fit the handler's parameters, so no retry can succeed."""

    __module__ = "skep"


def parameters_of(function: Any) -> list[Any]:
    """The outermost signature counts, unless it passes keywords on to a function that it wraps."""
    own = inspect.signature(function, follow_wrapped=False).parameters.values()
    if any(p.kind is Parameter.VAR_KEYWORD for p in own):
        return list(inspect.signature(function).parameters.values())
    return list(own)


def is_context(parameter: Parameter) -> bool:
    """`context: str` and `context: QAContext` are ordinary parameters, as in question answering."""
    annotation = parameter.annotation
    return parameter.name == "context" and (annotation in (Parameter.empty, object, "object") or bool(re.search(r"\bContext\b", str(annotation))))


class NamedHandler(Handler):
    def read_signature(self, name: str) -> None:
        parameters = parameters_of(self.function)
        for p in parameters:
            if p.kind is Parameter.POSITIONAL_ONLY and p.default is Parameter.empty:
                raise TypeError(f"the parameter {p.name} of {name} is positional-only, but the manifest has arguments: named")
        by_name = [p for p in parameters if p.kind in (Parameter.POSITIONAL_OR_KEYWORD, Parameter.KEYWORD_ONLY)]
        self.name = name
        self.defaults = {p.name: p.default for p in by_name if not is_context(p)}
        self.takes_any = any(p.kind is Parameter.VAR_KEYWORD for p in parameters)
        self.payload_as, self.context_as = base.BY_POSITION, "context" if any(map(is_context, by_name)) else None
        self.is_async, self.wants_bytes = lazy.signature.is_async(lazy.signature.layers_of(self.function)), False

    def keywords_of(self, data: bytes) -> dict[str, Any]:
        given = self.decode(data)
        given = {} if given is None else given
        takes = f"{self.name} takes a JSON object with {', '.join(self.defaults) or ('any keys' if self.takes_any else 'no keys')}"
        if not isinstance(given, dict):
            raise ArgumentError(f"the input is {JSON_KINDS.get(type(given), 'a number')}; {takes}")
        if self.context_as in given:
            raise ArgumentError(f'the parameter context of {self.name} gets the invocation\'s context; to get the input\'s "context", '
                                "annotate the parameter with a type that is not named Context")
        for key in given:
            if key not in self.defaults and not self.takes_any:
                raise ArgumentError(f"the input has the unknown key {json.dumps(key[:KEY_CHARS_MAX])}; {takes}")
        if missing := [key for key, default in self.defaults.items() if default is Parameter.empty and key not in given]:
            raise ArgumentError(f"the input lacks {', '.join(missing)}; {takes}")
        return given

    def apply(self, keywords: dict[str, Any], context: Context) -> Any:
        return self.function(**keywords, context=context) if self.context_as else self.function(**keywords)

    def call(self, data: bytes, context: Context) -> Any:
        return self.apply(self.keywords_of(data), context)
