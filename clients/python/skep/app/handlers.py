"""Runs the calls of an instance: decodes the payload, finds the object and the method, and encodes the result or the exception."""

from __future__ import annotations

import atexit
import contextlib
import json
import os
import threading
from collections.abc import AsyncGenerator, Callable, Iterator
from typing import Any, NamedTuple

import skep

from . import instance, place, remote_call, values
from .._caller.aio import BLOCKING, END, LOOP, Waits, complete, iterate
from .application import Unit, flags_of
from .classes import Obj, settle

_OBJECTS_MAX = 8  # for different parameters; with a GPU, only one
_CO_ASYNC = 0x80 | 0x200
_COUNTING = threading.Lock()
_PICKLE = place.pickle_allowed()


class Call(NamedTuple):
    member: str
    parameters: dict[str, Any]
    args: list[Any]
    kwargs: dict[str, Any]
    way: str  # of remote_call.py; "json" for any other caller, and "schedule"

    def encode(self, value: object) -> Any:
        if self.way in ("json", "schedule"):
            return value if self.way == "json" else None
        return values.dumps(value, pickle=_PICKLE, lenient=True)


@contextlib.contextmanager
def _as_value() -> Iterator[None]:
    """The runner sends this attribute as the failure's output."""
    try:
        yield
    except Exception as error:
        vars(error)["skep_output"] = values.dump_error(error, pickle=_PICKLE, hide=[place.LIBRARY, os.path.dirname(contextlib.__file__) + "/contextlib"])
        raise


class Served:
    def __init__(self, unit: Unit, members: list[str]) -> None:
        self.unit, self.members = unit, members
        self.methods = {name: unit.members[name] if name else unit.raw for name in members if "web" not in unit.marks_of(name)}
        self.objects: dict[bytes, Obj] = {}  # the least recently used first
        self.users: list[Obj] = []  # the object of each running call
        self.lock: Any = None
        self.threads: Any = None
        self.is_ready = os.environ.get("SKEP_SNAPSHOT") != "memory"
        self.own = Obj(unit, {}) if unit.is_class and (not unit.parameters or len(self.methods) < len(members)) else None
        if self.is_ready:
            self._check_secrets()
        if self.own is not None:
            self.own._run_hooks("snap", *["enter"] * self.is_ready)
        atexit.register(self._stop)

    @staticmethod
    def _check_secrets() -> None:
        for name in place.INSTANCE.get("required", ()):
            if name not in os.environ:
                raise KeyError(f"no secret of the function has the required key {name}")

    def has_enter(self) -> bool:
        """Whether a method runs after a restore, and can reseed the programs that the snapshot holds."""
        return any(self.unit.marks_of(name).get("hook") == "enter" for name in self.unit.members)

    def after_restore(self) -> None:
        if not self.is_ready:
            self.is_ready = True
            place.set_modal_variables()
            instance.open_sibling_urls()
            self._check_secrets()
            if self.own is not None:
                self.own._run_hooks("enter")

    def _stop(self) -> None:
        for made in filter(None, (self.own if self.is_ready else None, *self.objects.values())):
            made._run_hooks("exit")

    def function_of(self, member: str, owner: Obj | None) -> Callable[..., Any]:
        return self.unit.raw if owner is None else self.unit.members[member].__get__(owner._object)  # type: ignore[no-any-return]

    async def _hooks(self, waits: Waits, made: Obj, *stages: str) -> None:
        pending = made._hooks(*stages)
        while (awaitable := await self._on_thread(waits, next, pending, END)) is not END:
            settle(awaitable) if waits.blocks else await awaitable

    async def _take(self, waits: Waits, parameters: dict[str, Any]) -> Obj | None:
        """The object for those parameters. Each call of this method needs one of `_give_back`."""
        if not parameters and not self.unit.parameters:
            return self.own
        wanted = Obj(self.unit, parameters)
        if self.own is not None and wanted._parameters == self.own._parameters:
            return self.own
        key = values.dumps(sorted(wanted._parameters.items()), pickle=_PICKLE)
        if (made := self._use(key)) is not None:
            return made
        self.lock.acquire() if waits.blocks else await self.lock.acquire()
        try:
            if (made := self._use(key)) is not None:
                return made
            while (idle := self._surplus()) is not None:
                await self._hooks(waits, idle, "exit")
                del idle
                __import__("gc").collect()
            await self._hooks(waits, wanted, "snap", "enter")
            return self._use(key, wanted)
        finally:
            self.lock.release()

    def _use(self, key: bytes, new: Obj | None = None) -> Obj | None:
        with _COUNTING:
            if (made := self.objects.pop(key, new)) is not None:
                self.objects[key] = made
                self.users.append(made)
            return made

    def _surplus(self) -> Obj | None:
        """Removes an object that no call uses, if a new object needs its place."""
        with _COUNTING:
            idle = [key for key, made in self.objects.items() if made not in self.users]
            return self.objects.pop(idle[0]) if idle and len(self.objects) >= (1 if self.unit.options.get("gpu") else _OBJECTS_MAX) else None

    def _give_back(self, made: Obj | None) -> None:
        if made is not None and made is not self.own:
            with _COUNTING:
                self.users.remove(made)

    async def _on_thread(self, waits: Waits, work: Callable[..., Any], /, *args: Any, **kwargs: Any) -> Any:
        """A canceled call keeps its slot until its thread has returned, so that the agent replaces an instance that hangs."""
        if waits.blocks:
            return work(*args, **kwargs)
        import asyncio
        import contextvars
        from concurrent.futures import ThreadPoolExecutor

        self.threads = self.threads or ThreadPoolExecutor(int(os.environ.get("SKEP_CONCURRENCY", "1")))
        context: Any = contextvars.copy_context()
        future = asyncio.wrap_future(self.threads.submit(context.run, work, *args, **kwargs))
        try:
            return await asyncio.shield(future)
        finally:
            while not future.done():
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait([future])

    def _decode(self, payload: bytes) -> Call:
        """Other callers send JSON: an object of named arguments, or else the only argument. A class with several methods needs the key "method"."""
        first = next(iter(self.methods))
        if payload.startswith(values.MAGIC):
            found = values.loads(payload, pickle=_PICKLE)
            if not isinstance(found, list) or list(map(type, found)) != [str, dict, list, dict, str]:
                raise skep.Invalid("the payload is not a call")
            call = Call(*found)
        elif payload == b"@schedule":
            call = Call(first, {}, [], {}, "schedule")
        else:
            try:
                given = json.loads(payload or b"{}")
            except ValueError as error:
                raise skep.Invalid(f"the input is not JSON: {error}") from None
            member = given.pop("method", None) if isinstance(given, dict) and len(self.methods) > 1 else None
            if member is None and len(self.methods) > 1:
                raise skep.Invalid(f'{self.unit.tag} has the methods {", ".join(self.methods)}; send a JSON object with a key such as "method": "{first}"')
            call = Call(first if len(self.methods) == 1 else str(member), {}, [] if isinstance(given, dict) else [given],
                        given if isinstance(given, dict) else {}, "json")
        if call.member not in self.methods:
            raise skep.Invalid(f"{self.unit.tag} has no method {call.member}; it has {', '.join(self.methods) or 'none'}")
        if call.way in (remote_call.CALL, remote_call.ITEMS, remote_call.SPAWN) and (call.way == remote_call.ITEMS) != self.unit.yields(self.methods[call.member]):
            advice = "not a generator: use remote" if call.way == remote_call.ITEMS else "a generator: use remote_gen"
            raise skep.Invalid(f"{call.member or self.unit.tag} is {advice}")
        return call

    async def _run(self, waits: Waits, payload: bytes) -> Any:
        with _as_value():
            call = self._decode(payload)
            if call.way == remote_call.CALL and self.unit.has_retries:
                return remote_call.WANTS_SPAWN
            raw = self.methods[call.member]
            if self.unit.yields(raw):
                items = self._items(waits, call)
                return iterate(items) if waits.blocks else items
            made = await self._take(waits, call.parameters)
            try:
                work = self.function_of(call.member, made)
                result = work(*call.args, **call.kwargs) if flags_of(raw) & _CO_ASYNC else await self._on_thread(waits, work, *call.args, **call.kwargs)
                return call.encode(await result if not waits.blocks and hasattr(type(result), "__await__") else result)
            finally:
                self._give_back(made)

    async def _items(self, waits: Waits, call: Call) -> AsyncGenerator[Any, None]:
        with _as_value():
            made = await self._take(waits, call.parameters)
            try:
                source = self.function_of(call.member, made)(*call.args, **call.kwargs)
                is_async = hasattr(source, "__anext__")
                try:
                    while (item := await (LOOP.next(source) if is_async else self._on_thread(waits, next, source, END))) is not END:
                        yield call.encode(item)
                finally:
                    if is_async and hasattr(source, "aclose"):
                        await source.aclose()
                    elif hasattr(source, "close"):
                        source.close()
            finally:
                self._give_back(made)

    async def _batch(self, waits: Waits, payloads: list[bytes]) -> list[Any]:
        """An input that is wrong fails alone."""
        import inspect

        results: list[Any] = [None] * len(payloads)
        groups: dict[str, list[tuple[int, Call, dict[str, Any]]]] = {}
        signature = inspect.signature(next(iter(self.methods.values())))
        for at, payload in enumerate(payloads):
            try:
                with _as_value():
                    call = self._decode(payload)
                    bound = signature.bind(*[None] * self.unit.is_class, *call.args, **call.kwargs)
            except Exception as error:
                results[at] = error
                continue
            bound.apply_defaults()
            if call.way == remote_call.CALL and self.unit.has_retries:
                results[at] = remote_call.WANTS_SPAWN
            else:
                groups.setdefault(repr(call.parameters), []).append((at, call, dict(list(bound.arguments.items())[self.unit.is_class:])))
        for rows in groups.values():
            with _as_value():
                made = await self._take(waits, rows[0][1].parameters)
                try:
                    found = self.function_of(rows[0][1].member, made)(**{name: [row[2][name] for row in rows] for name in rows[0][2]})
                    found = found if waits.blocks else await found
                finally:
                    self._give_back(made)
                if len(found) != len(rows):
                    raise ValueError(f"{self.unit.tag} has returned {len(found)} results for {len(rows)} inputs")
                for (at, call, _), result in zip(rows, found):
                    results[at] = call.encode(result)
        return results

    def handler(self) -> Any:
        kind = self.unit.marks_of(self.members[0]).get("web")
        is_async = kind in ("asgi", "endpoint") or any(flags_of(raw) & _CO_ASYNC for raw in self.methods.values())
        self.lock = __import__("asyncio").Lock() if is_async else threading.Lock()

        def plain(payload: bytes, context: object = None) -> Any:
            place.CONTEXT.set(context)
            return complete(self._run(BLOCKING, payload))

        async def looping(payload: bytes, context: object = None) -> Any:
            place.CONTEXT.set(context)
            return await self._run(LOOP, payload)

        def plain_batch(payloads: list[bytes]) -> list[Any]:
            return complete(self._batch(BLOCKING, payloads))

        async def looping_batch(payloads: list[bytes]) -> list[Any]:
            return await self._batch(LOOP, payloads)

        if kind is None:
            return (looping_batch if is_async else plain_batch) if "SKEP_BATCH" in os.environ else looping if is_async else plain
        from . import web

        handle = web.handler(self)
        if self.methods:
            handle.skep_call = looping if is_async else plain
        return handle
