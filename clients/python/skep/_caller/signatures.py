"""The signatures that `help` and `inspect.signature` show, where they differ from the source's.

Each signature is computed at its first use, because importing `inspect` would slow the start of
every instance.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any, TypeVar

if TYPE_CHECKING:
    from inspect import Signature

F = TypeVar("F", bound=Callable[..., Any])
_TARGET_ATTRIBUTE = "_skep_target_of"


class _LateSignature:
    """As the `__wrapped__` of a function, it is where `inspect.signature` stops and reads."""

    def __init__(self, compute: Callable[[], Signature]) -> None:
        self._compute = compute

    @property
    def __signature__(self) -> Signature:
        return self._compute()


def show(function: Callable[..., Any], compute: Callable[[], Signature]) -> None:
    """Makes the result of `compute` the signature of a plain function."""
    vars(function)["__wrapped__"] = _LateSignature(compute)


def keywords_of(table: type) -> Callable[[F], F]:
    """Decorates a method with `**options: Unpack[table]`, to show each key of the TypedDict."""

    def decorate(method: F) -> F:
        def compute() -> Signature:
            from inspect import Parameter, Signature

            parameters = [Parameter("self", Parameter.POSITIONAL_OR_KEYWORD)]
            for name, kind in table.__annotations__.items():
                annotation = getattr(kind, "__forward_arg__", kind)
                parameters.append(
                    Parameter(name, Parameter.KEYWORD_ONLY, default=None, annotation=annotation)
                )
            return Signature(parameters, return_annotation=method.__annotations__["return"])

        show(method, compute)
        return method

    return decorate


def parameters_of(target_of: Callable[[Any], Callable[..., Any] | None]) -> Callable[[F], F]:
    """Decorates a method that passes its arguments on, below one of the decorators of aio.py.

    The bound method shows the parameters of `target_of(self)`, unless that is None.
    """

    def decorate(method: F) -> F:
        setattr(method, _TARGET_ATTRIBUTE, target_of)
        return method

    return decorate


def public(function: Callable[..., Any], owner: tuple[object, ...]) -> Signature:
    """The signature without `waits`, and without `self` if the method is bound to an owner."""
    import inspect

    signature = inspect.signature(function)
    parameters = list(signature.parameters.values())[len(owner) :]
    parameters = [each for each in parameters if each.annotation != "Waits"]
    if owner and hasattr(function, _TARGET_ATTRIBUTE):
        target = getattr(function, _TARGET_ATTRIBUTE)(*owner)
        if target is not None:
            parameters = list(inspect.signature(target).parameters.values())
    return signature.replace(parameters=parameters)
