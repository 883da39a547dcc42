"""The attributes of Modal's classes that Skep lacks."""

from __future__ import annotations

from typing import NoReturn

from . import place


class Refused:
    """Refuses when it is called, also as `.aio` or through an attribute."""

    def __init__(self, advice: str) -> None:
        self._advice = advice

    def __set_name__(self, owner: type, name: str) -> None:
        self._what = f"{owner.__name__}.{name}"

    def __call__(self, *_: object, **__: object) -> NoReturn:
        place.refuse(self._what, self._advice)

    def __getattr__(self, name: str) -> Refused:
        if name.startswith("_"):
            raise AttributeError(name)
        return self
