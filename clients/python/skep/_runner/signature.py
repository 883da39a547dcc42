"""How to call a handler that is more than a plain function of a payload and a context.

A callable is a stack of layers: decorators, partials, methods. The outermost function decides. What it leaves open with
*args or **kwargs is decided by the function that it wraps. `inspect` is not used, because its import would slow each start.
"""

from __future__ import annotations

import functools
import types

from . import base, lazy

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Handler

LAYERS_MAX = 100
HELPER_DEPTH_MAX = 2  # how far a wrapper's calls are followed in search of an event loop
LOOP_LIBRARIES = {"asyncio", "anyio", "trio", "uvloop"}
EXPECTED = "a handler takes (), (payload) or (payload, context)"
NAMED = "the manifest has arguments: named"
Shape = tuple[str | None, str | None]  # payload_as, context_as


def find(module: types.ModuleType, name: str) -> Any:
    """Follows a dotted name; None if it names nothing. CLASS.METHOD is the method of a new instance."""
    found: Any = module
    for word in name.split("."):
        owner, found = found, getattr(found, word, None)
    if isinstance(owner, type) and hasattr(type(found), "__get__"):
        layers = layers_of(found)
        if any(layer.positional[:1] == ["self"] for layer in layers):
            instance = base.state.instance = lazy.loop.construct(owner) if is_async(layers) else owner()
            return getattr(instance, word)
    return found


class Layer:
    """The parameters of one Python function that are still open after `bound` arguments and the `given` keywords."""

    def __init__(self, function: types.FunctionType, bound: int, given: frozenset[str]) -> None:
        code = function.__code__
        names = code.co_varnames[: code.co_argcount]
        keywords = code.co_varnames[code.co_argcount : code.co_argcount + code.co_kwonlyargcount]
        optional = {*names[len(names) - len(function.__defaults__ or ()) :], *(function.__kwdefaults__ or ())}
        self.function = function
        self.is_async = bool(code.co_flags & base.CO_ASYNC)
        self.open = [name for name in names[bound:] if name not in given]
        end = next((at for at, name in enumerate(names[bound:]) if name in given), None)
        self.positional = self.open[:end]  # Those behind a given keyword can only be passed by name.
        self.by_name = {*names[max(bound, code.co_posonlyargcount) :], *keywords} - given
        self.required = [name for name in (*self.open, *keywords) if name not in optional and name not in given]
        self.more_positional = bool(code.co_flags & base.CO_VARARGS) and end is None
        self.more_keywords = bool(code.co_flags & base.CO_VARKEYWORDS)

    def passing(self, name: str) -> str:
        return base.BY_POSITION if name in self.positional else name

    def own_shape(self) -> Shape:
        """(payload_as, context_as) by its own parameters."""
        payload = self.passing(self.open[0]) if self.open else base.BY_POSITION if self.more_positional else None
        if "context" in self.by_name and self.open[:1] != ["context"]:
            return payload, "context"
        if self.open[1:] and (self.open[1] in self.required or self.open[1] == "context"):
            return payload, self.passing(self.open[1])
        return payload, None

    def shape_around(self, inner_payload: str | None, inner_context: str | None) -> Shape:
        """The same for a wrapper, given the shape of the function that it wraps."""
        payload, context = self.own_shape()
        if not self.open and (self.more_keywords if inner_payload else self.more_positional or inner_payload is None):
            payload = inner_payload
        if context is not None or inner_context is None:
            return payload, context
        if inner_context and self.more_keywords:
            return payload, inner_context
        if self.positional[1:]:
            fits = inner_context == base.BY_POSITION or is_context_name(self.positional[1])
        else:
            fits = self.more_positional and payload == base.BY_POSITION
        return payload, base.BY_POSITION if fits else None

    def missing(self, shape: Shape) -> list[Any]:
        """The required parameters that a call of that shape leaves without a value."""
        filled = {*self.positional[: shape.count(base.BY_POSITION)], *shape}
        return [name for name in self.required if name not in filled]


def is_context_name(name: str) -> bool:
    return name == "c" or name.startswith("_") or "context" in name.lower() or "ctx" in name.lower()


def layers_of(target: Any) -> list[Layer]:
    """The Python functions of a callable, outermost first."""
    given: frozenset[str] = frozenset()
    layers, bound = [], 0
    for _ in range(LAYERS_MAX):
        if isinstance(target, types.MethodType):
            target, bound = target.__func__, bound + 1
        elif isinstance(target, functools.partial):
            target, bound, given = target.func, bound + len(target.args), given | set(target.keywords)
        elif target is None or isinstance(target, type):
            break
        else:
            call = getattr(type(target), "__call__", None)
            if isinstance(call, types.FunctionType):
                if not hasattr(target, "__wrapped__"):
                    target, bound = call, bound + 1
                    continue
                layers.append(Layer(call, bound + 1, given))
            elif isinstance(getattr(target, "__code__", None), types.CodeType):
                layers.append(Layer(target, bound, given))
            target = getattr(target, "__wrapped__", None)
    return layers


def runs_a_loop(function: types.FunctionType, wrapped: set[Any], depth: int = 0) -> bool:
    """Whether a synchronous wrapper, or a helper of it, waits for a coroutine itself. It must not run on an event loop then."""
    names: set[str] = set()
    codes = [function.__code__]
    for code in codes:
        names.update(code.co_names)
        codes += [const for const in code.co_consts if isinstance(const, types.CodeType)]
    values = [function.__globals__[name] for name in names if name in function.__globals__]
    for cell in function.__closure__ or ():
        try:
            values.append(cell.cell_contents)
        except ValueError:
            pass  # The variable has no value yet.
    values += [vars(value).get(name) for value in values if issubclass(type(value), types.ModuleType) for name in names]
    helpers = [value for value in values if issubclass(type(value), types.FunctionType) and value not in wrapped]
    libraries = {name.partition(".")[0] for name in (*names, *(type(value).__module__ or "" for value in values))}
    if names & {"run_until_complete", "run_coroutine_threadsafe", "AsyncToSync"} or ("run" in names and libraries & LOOP_LIBRARIES):
        return True
    for helper in helpers:
        if (helper.__module__ or "").partition(".")[0] in LOOP_LIBRARIES:
            if helper.__name__ == "run":
                return True
        elif depth < HELPER_DEPTH_MAX and runs_a_loop(helper, wrapped, depth + 1):
            return True
    return False


def is_async(layers: list[Layer]) -> bool:
    """Whether invocations share one event loop. A plain function may block, so it gets threads under an async wrapper too."""
    if not layers or not layers[-1].is_async:
        return False
    wrapped = {layer.function for layer in layers}
    first = next(at for at, layer in enumerate(layers) if layer.is_async)
    return not any(runs_a_loop(outer.function, wrapped) for outer in layers[:first])


def payload_annotation(layers: list[Layer], shape: Shape) -> Any:
    """functools.wraps replaces a wrapper's annotations, so the innermost function's count if its arguments suit the wrapper."""
    named = [layer for layer in layers if layer.open]
    if not named:
        return None
    inner = named[-1].own_shape()
    same = [how is None for how in inner] == [how is None for how in shape]
    layer = named[-1] if same or (inner[1] is None and not named[0].missing(inner)) else named[0]
    return getattr(layer.function, "__annotations__", {}).get(layer.open[0])


def check(name: str, layers: list[Layer], shape: Shape) -> str:
    """Raises TypeError if no call can succeed. Returns a warning if the signature is probably a mistake, else ""."""
    layer = next((layer for layer in layers if layer.open or not layer.more_positional), layers[-1])
    if layer.open[:3] == ["scope", "receive", "send"]:
        problem = f"{name} is an ASGI application; add web: {{}} to skep.yaml"
    elif layer.open[:2] == ["environ", "start_response"]:
        problem = f"{name} is a WSGI application; add web: {{}} to skep.yaml"
    elif missing := layer.missing(shape):
        problem = f"{name} has no value for {', '.join(missing)}; {EXPECTED}, unless {NAMED}"
    elif layer.open[1:] and layer.open[1] in layer.required and not is_context_name(layer.open[1]):
        return f"the parameter {layer.open[1]} of {name} gets the context; the whole input is in {layer.open[0]}, unless {NAMED}"
    else:
        return ""
    if layer is layers[0]:
        raise TypeError(problem)
    return f"unless a decorator supplies the arguments, {problem}"


def read(handler: Handler, name: str) -> None:
    """Sets the fields of a Handler that say how to call its function."""
    layers = layers_of(handler.function)
    if layers[1:] and layers[-1].positional[:1] == ["self"]:  # A decorator holds the instance.
        layers[-1] = Layer(layers[-1].function, 1, frozenset())
    shape = layers[-1].own_shape() if layers else (base.BY_POSITION, None)
    for layer in reversed(layers[:-1]):
        shape = layer.shape_around(*shape)
    handler.payload_as, handler.context_as = shape
    handler.is_async = is_async(layers)
    handler.read_annotation(payload_annotation(layers, shape))
    if layers and (warning := check(name, layers, shape)):
        base.log(warning)
        handler.warning = f"\n  {warning}"
