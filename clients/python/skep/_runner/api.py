"""What `skep.function` and `skep.invocation` return in a function, where they need no token."""

from __future__ import annotations

from .._caller import function as _function, invocation as _invocation
from . import asks, base
from .transport import NestedCaller

if base.TYPE_CHECKING:
    from typing import NoReturn

    from .._caller.aliases import Output


class _NeedsClient:
    """Hides a method that the channel cannot carry.

    The library of release 0.2.0 tells a function from a client by hasattr(f, "sandbox").
    """

    def __set_name__(self, owner: type, name: str) -> None:
        self._name = name

    def __get__(self, *_: object) -> NoReturn:
        raise AttributeError(f"in a function, {self._name}() needs skep.Client(URL, TOKEN)")


class Function(_function.Function):
    __doc__ = _function.Function.__doc__
    _is_public_function = True

    def __init__(self, name: str, output: Output = "auto", arrays: bool = False) -> None:
        super().__init__(NestedCaller(asks.context_now()), name, output, arrays)

    if not base.TYPE_CHECKING:
        sandbox, asandbox = _NeedsClient(), _NeedsClient()
        hold, ahold = _NeedsClient(), _NeedsClient()
        sandboxes, asandboxes = _NeedsClient(), _NeedsClient()
        saved, asaved = _NeedsClient(), _NeedsClient()
        delete_saved, adelete_saved = _NeedsClient(), _NeedsClient()


class Invocation(_invocation.Invocation):
    __doc__ = _invocation.Invocation.__doc__

    def __init__(self, invocation_id: str, output: Output = "auto") -> None:
        super().__init__(NestedCaller(asks.context_now()), invocation_id, output)


def function(name: str, *, output: Output = "auto", arrays: bool = False) -> Function:
    """A function that `calls` in the manifest names: NAME of this namespace, or NAMESPACE/NAME."""
    return Function(name, output, arrays)


def invocation(invocation_id: str, *, output: Output = "auto") -> Invocation:
    """A durable invocation of a function that this function may call."""
    return Invocation(invocation_id, output)
