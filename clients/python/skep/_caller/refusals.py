"""Refuses the keywords and methods of programs for Modal that Skep lacks, with an alternative."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Any, NoReturn

from .errors import Invalid

_ADVICE = {
    "cloud": "use placement labels in manifest=",
    "region": "use placement labels in manifest=",
    "proxy": "ask your operator for the nodes' addresses",
    "client": "choose the cluster with SKEP_URL or --context",
    "max_inputs": "use a Sandbox for work that needs a new instance",
    "single_use_containers": "use a Sandbox for work that needs a new instance",
    "restrict_modal_access": "put the function into an App of its own",
    "keep_warm": "use min_containers=",
    "concurrency_limit": "use max_containers=",
    "container_idle_timeout": "use scaledown_window=",
    "allow_concurrent_inputs": "use @skep.concurrent",
    "mounts": "use Image.add_local_dir",
    "network_file_systems": "use volumes=",
    "platform": "give it to the base image, such as Image.from_registry",
}
# With these values, a keyword asks for what Skep does anyway.
_AS_IN_SKEP = {
    "include_source": True,
    "platform": "linux/amd64",
    "strategy": "rolling",
    "version": 0,
}


def caller() -> str:
    """The file and line of the program that has called the package."""
    frame = sys._getframe()
    while frame.f_back is not None:
        package = frame.f_globals.get("__name__", "").partition(".")[0]
        if package not in ("skep", "skep_runner", "importlib"):
            break
        frame = frame.f_back
    return f"{os.path.basename(frame.f_code.co_filename)}:{frame.f_lineno}"


def refuse(what: str, advice: str = "", at: str = "") -> NoReturn:
    message = f"{at or caller()}: Skep does not support {what}"
    raise Invalid(f"{message}; {advice}" if advice else message)


class IgnoredClient:
    """The base of `modal.Client`. Unlike a skep.Client, it names no cluster."""


def refuse_keywords(what: str, rest: Mapping[str, object]) -> None:
    """Refuses the first keyword that asks for something, unlike None, False or an empty value."""
    for key, value in rest.items():
        if key == "client" and isinstance(value, IgnoredClient):
            continue
        is_empty = value is None or value is False or value in ("", (), [], {})
        if key == "inbound_cidr_allowlist":  # An empty list may be meant to admit nobody.
            is_empty = value is None
        if not is_empty and value != _AS_IN_SKEP.get(key):
            refuse(f"{key}= in {what}", _ADVICE.get(key, ""))


class Refused:
    """A class attribute that refuses when it is called, also as `.aio` or through an attribute."""

    def __init__(self, advice: str) -> None:
        self._advice = advice
        self.__doc__ = f"Is not supported, and raises Invalid; {advice}."

    def __set_name__(self, owner: type, name: str) -> None:
        self._what = f"{owner.__name__}.{name}"

    def __call__(self, *_: object, **__: object) -> NoReturn:
        refuse(self._what, self._advice)

    def __getattr__(self, name: str) -> Refused:
        if name.startswith("_"):
            raise AttributeError(name)
        return self


class RefusedClass(type):
    """The type of a class or function that Skep lacks.

    Imports, annotations, isinstance and subclasses work. A call refuses, also of an attribute.
    """

    _what: str
    _advice: str

    def __call__(cls, *_: object, **__: object) -> NoReturn:
        refuse(cls._what, cls._advice)

    def __getattr__(cls, name: str) -> RefusedClass:
        if name.startswith("_"):
            raise AttributeError(name)
        member = RefusedClass(name, (), {"_what": cls._what, "_advice": cls._advice})
        setattr(cls, name, member)
        return member

    def __getitem__(cls, _: object) -> Any:
        return cls

    def __iter__(cls) -> NoReturn:
        """Otherwise, a loop over an enumeration would call __getitem__ without end."""
        refuse(cls._what, cls._advice)
