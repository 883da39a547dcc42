"""Dict: a directory of a shared volume, with one file for each key. Rename and link make `put`, `pop` and `skip_if_exists` atomic."""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from typing import Any

import skep

from . import place, values
from .aio import BLOCKING, Scope, Waits, complete, dual, dual_iter, scope_static
from .cluster import check_environment
from .file_calls import PIECE_BYTES, pack
from .refused import Refused
from .value_format import class_name
from .volume_files import Files, flag, new_token, stored_name

VOLUME = "skep-dicts"
MOUNT = "/skep-dicts"
_BATCH_KEYS_MAX = 500
_MODE = b"%d" % 0o644
_REQUIRED: Any = object()


def _canonical(key: Any) -> bytes:
    """The same bytes for equal keys, in any process: 1 and 1.0, or two sets in different orders."""
    import numbers

    if isinstance(key, str):
        return b"s" + str.encode(key, "utf-8", "surrogatepass")
    if type(key).__module__ == "__main__" and hasattr(sys.modules["__main__"], "__file__"):
        from . import local_files

        local_files.import_name("__main__")  # The class has the same name before and after app.run().
    if isinstance(key, getattr(sys.modules.get("numpy"), "generic", ())):
        if key.dtype.str.endswith("[ns]") and (coarse := key.astype(key.dtype.str.replace("[ns]", "[us]"))) == key:
            key = coarse
        if key.dtype.kind in "mM" and type(key.item()) in (int, type(None)):  # A datetime can hold neither nanoseconds nor NaT.
            return values.dumps(key)
        return _canonical(key.item()) if type(key.item()) is not type(key) else values.dumps(key)
    if isinstance(key, complex) and not key.imag:
        return _canonical(key.real)
    if isinstance(key, numbers.Number) and hasattr(key, "as_integer_ratio"):
        with contextlib.suppress(OverflowError, ValueError):  # infinity, NaN
            return b"n%x/%x" % key.as_integer_ratio()
    if isinstance(key, (bytes, bytearray)):
        return b"b" + key
    if isinstance(key, (tuple, list)):
        return (b"t" if isinstance(key, tuple) else b"l") + pack([_canonical(member) for member in key])
    if isinstance(key, (set, frozenset)):
        return b"e" + pack(sorted(map(_canonical, key)))
    if isinstance(key, Mapping):
        return b"m" + pack(sorted(map(_canonical, key.items())))
    if hasattr(type(key), "__dataclass_fields__"):
        return b"r" + _canonical((class_name(type(key)), [getattr(key, field.name) for field in sys.modules["dataclasses"].fields(key) if field.compare]))
    if isinstance(key, getattr(sys.modules.get("datetime"), "datetime", ())) and key.tzinfo:
        key = key.astimezone(sys.modules["datetime"].timezone.utc)
    return values.dumps(key, what="the key")


def _load(message: bytes) -> Any:
    return values.loads(message, pickle=place.pickle_allowed())


def _ephemeral(*, environment_name: str | None = None, **rest: object) -> Scope[Dict]:
    place.refuse_keywords("Dict.ephemeral", rest)
    made = Dict.from_name("ephemeral-" + os.urandom(8).hex(), environment_name=environment_name)

    async def steps(waits: Waits) -> AsyncGenerator[Dict, None]:
        try:
            yield made
        finally:
            await made._call(waits, "remove", made._files().path(made.name), flag(True))

    return Scope(steps)


class Dict:
    """A dictionary that the namespace's functions and deployers share. Keys and values are what a function can take as arguments."""

    def __init__(self, name: str) -> None:
        self.name = stored_name("Dict", name)

    def __repr__(self) -> str:
        return f"Dict.from_name({self.name!r})"

    @staticmethod
    def from_name(name: str, *, environment_name: str | None = None, create_if_missing: bool = False, **rest: object) -> Dict:
        """A Dict that nobody has written is empty, whatever `create_if_missing` says."""
        place.refuse_keywords("Dict.from_name", rest)
        check_environment("Dict", environment_name)
        return Dict(name)

    ephemeral = scope_static(_ephemeral)
    objects = Refused(f"use `skep volume ls {VOLUME}` and `skep volume delete {VOLUME} /NAME`")
    delete = Refused("use clear()")
    info = Refused(f"use `skep volume ls {VOLUME}`")

    @property
    def object_id(self) -> str:
        return self.name

    @staticmethod
    def from_id(dict_id: str) -> Dict:
        return Dict(dict_id)

    def _files(self) -> Files:
        return Files(VOLUME, MOUNT if os.path.isdir(MOUNT) else None, "write `skep.Dict` in one of the program's files")

    def _path(self, key: object) -> bytes:
        import hashlib

        try:
            return self._files().path(f"{self.name}/{hashlib.sha256(_canonical(key)).hexdigest()}")
        except RecursionError:
            raise skep.Invalid("the key contains itself") from None

    async def _call(self, waits: Waits, operation: str, *arguments: bytes) -> list[bytes]:
        """Empty if the entry or the whole Dict is missing."""
        try:
            return await self._files().call(waits, operation, *arguments)
        except FileNotFoundError:
            return []

    def _piece(self, key: object, value: object) -> list[bytes]:
        return [self._path(key), _MODE, pack([values.dumps(key, what="the key"), values.dumps(value, pickle=place.pickle_allowed(), what="the Dict's value")])]

    async def _value(self, waits: Waits, operation: str, key: object, default: Any) -> Any:
        if entry := await self._call(waits, operation, path := self._path(key)):
            try:
                return _load(entry[-1])
            except skep.Invalid:
                if operation == "take":  # Another process may be able to decode it. A newer entry stays.
                    with contextlib.suppress(FileExistsError):
                        await self._files().call(waits, "write", new_token(), flag(False), path, _MODE, pack(entry))
                raise
        if default is _REQUIRED:
            raise KeyError(key)
        return default

    @dual
    async def hydrate(self, waits: Waits) -> Dict:
        """Connects now, and not at the first use."""
        await self._call(waits, "exists", self._path(None))
        return self

    @dual
    async def get(self, waits: Waits, key: Any, default: Any = None) -> Any:
        return await self._value(waits, "get", key, default)

    @dual
    async def pop(self, waits: Waits, key: Any, default: Any = _REQUIRED) -> Any:
        """Only one of several callers gets the value. An entry that cannot be decoded is put back."""
        return await self._value(waits, "take", key, default)

    @dual
    async def put(self, waits: Waits, key: Any, value: Any, *, skip_if_exists: bool = False) -> bool:
        """Returns whether the value was stored. With `skip_if_exists`, only one of several callers succeeds."""
        try:
            await self._files().call(waits, "write", new_token(), flag(not skip_if_exists), *self._piece(key, value))
        except FileExistsError:
            return False
        return True

    @dual
    async def update(self, waits: Waits, other: Mapping[Any, Any] | None = None, /, **kwargs: Any) -> None:
        """Each entry changes atomically, but not all entries at once."""
        pairs = [*(other or {}).items(), *kwargs.items()]
        batch: list[bytes] = []
        for count, pair in enumerate(pairs, 1):
            batch += self._piece(*pair)
            if count == len(pairs) or count % _BATCH_KEYS_MAX == 0 or sum(map(len, batch)) >= PIECE_BYTES:
                await self._files().call(waits, "write", new_token(), flag(True), *batch)
                batch = []

    @dual
    async def contains(self, waits: Waits, key: Any) -> bool:
        return bool(await self._call(waits, "exists", self._path(key)))

    @dual
    async def clear(self, waits: Waits) -> None:
        await self._call(waits, "clear", self._files().path(self.name))

    async def _entries(self, waits: Waits, with_values: bool) -> AsyncIterator[tuple[bytes, bytes]]:
        directory, done = self._files().path(self.name), 0
        paths = [directory + b"/" + name for name in await self._call(waits, "names", directory)]
        while done < len(paths):
            found = await self._files().call(waits, "get_many", flag(with_values), *paths[done:done + _BATCH_KEYS_MAX])
            done += len(found) // 2
            for key, value in zip(found[::2], found[1::2]):
                if key:
                    yield key, value

    @dual_iter
    async def keys(self, waits: Waits) -> AsyncIterator[Any]:
        """In no particular order."""
        async for key, _ in self._entries(waits, False):
            yield _load(key)

    @dual_iter
    async def values(self, waits: Waits) -> AsyncIterator[Any]:
        async for _, value in self._entries(waits, True):
            yield _load(value)

    @dual_iter
    async def items(self, waits: Waits) -> AsyncIterator[tuple[Any, Any]]:
        async for key, value in self._entries(waits, True):
            yield _load(key), _load(value)

    @dual
    async def len(self, waits: Waits) -> int:
        return len(await self._call(waits, "names", self._files().path(self.name)))

    def __getitem__(self, key: Any) -> Any:
        return self.get(key, _REQUIRED)

    def __setitem__(self, key: Any, value: Any) -> None:
        self.put(key, value)

    def __delitem__(self, key: Any) -> None:
        try:
            complete(self._files().call(BLOCKING, "remove", self._path(key), flag(False)))
        except FileNotFoundError:
            raise KeyError(key) from None

    def __contains__(self, key: Any) -> bool:
        return self.contains(key)

    def __iter__(self) -> Iterator[Any]:
        return self.keys()


values.register("Dict", Dict, lambda made: made.name, Dict)
