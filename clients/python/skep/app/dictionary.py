"""Dict: a directory of a shared volume, with one file for each key (dictionary_entries.py).

Rename and link make `put`, `pop` and `skip_if_exists` atomic.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import AsyncGenerator, AsyncIterator, Iterator, Mapping
from typing import Any

import skep

from .._caller.aio import BLOCKING, Scope, Waits, complete, dual, dual_iter, scope_static
from .._caller.refusals import Refused
from . import dictionary_entries as entries
from . import cluster, place, values
from .cluster import check_environment
from .volume_files import (
    Checked,
    Files,
    Request,
    Server,
    Table,
    new_token,
    next_batch,
    server_of,
    stored_name,
)

VOLUME = "skep-dicts"
MOUNT = "/skep-dicts"
_MODE = 0o644
_KEY_BYTES_USUAL = 4096
_creatable: set[str] = set()  # This program has named these Dicts with create_if_missing.
_found: set[tuple[str, str]] = set()  # namespace and name


class _Required:
    """The default of `pop`, for which a missing key is an error."""

    def __repr__(self) -> str:
        return "<required>"


_REQUIRED: Any = _Required()


def _server() -> Server:
    mount = MOUNT if os.path.isdir(MOUNT) else None
    return server_of(VOLUME, mount, "write `skep.Dict` in one of the program's files")


def _files() -> Files:
    return Files(VOLUME, _server())


def _write(path: str, content: bytes, exclusive: bool = False) -> Request:
    fields = {
        "upload": new_token(),
        "offset": 0,
        "last": True,
        "mode": _MODE,
        "exclusive": exclusive,
    }
    return Request("write", path, fields, content)


def _default(key: object, default: Any) -> Any:
    if default is _REQUIRED:
        raise KeyError(key)
    return default


class Dict:
    """A dictionary that the namespace's functions and deployers share.

    Keys and values are what a function can take as arguments. A change of one key is atomic. The
    entries are files of the shared volume `skep-dicts`, without backup, encryption or expiry.

    Example:
        orders = skep.Dict.from_name("orders", create_if_missing=True)

        if orders.put(7, "started", skip_if_exists=True):
            print("only one caller gets here")
        orders[7] = "done"
    """

    _required_at = ""  # the place of a lookup without create_if_missing; a pickle may lack it

    def __init__(self, name: str) -> None:
        self.name = stored_name("Dict", name)

    def __repr__(self) -> str:
        return f"Dict.from_name({self.name!r})"

    @staticmethod
    def from_name(
        name: str,
        *,
        environment_name: str | None = None,
        create_if_missing: bool = False,
        **rest: object,
    ) -> Dict:
        """Returns the Dict of that name, without a request to the cluster.

        If there is no such Dict, its first use raises NotFoundError, or creates it with
        `create_if_missing`. `environment_name` must be the current namespace.
        """
        place.refuse_keywords("Dict.from_name", rest)
        check_environment("Dict", environment_name)
        made = Dict(name)
        if create_if_missing:
            _creatable.add(made.name)
        else:
            made._required_at = place.caller()
        return made

    @staticmethod
    def from_id(dict_id: str, client: object = None) -> Dict:
        """Returns the Dict that has this `object_id`. It must exist at its first use."""
        place.refuse_keywords("Dict.from_id", {"client": client})
        made = Dict(dict_id)
        made._required_at = place.caller()
        return made

    @scope_static
    @staticmethod
    def ephemeral(*, environment_name: str | None = None, **rest: object) -> Scope[Dict]:
        """Gives a new Dict to a `with` block, and deletes it when the block ends."""
        place.refuse_keywords("Dict.ephemeral", rest)
        check_environment("Dict", environment_name)
        made = Dict("ephemeral-" + os.urandom(8).hex())

        async def steps(waits: Waits) -> AsyncGenerator[Dict, None]:
            await _files().ask(waits, Request("mkdir", made.name))  # for from_id
            try:
                yield made
            finally:
                with contextlib.suppress(FileNotFoundError):
                    await _files().delete_tree(waits, made.name)

        return Scope(steps)

    objects = Refused(f"use `skep volume ls {VOLUME}` and `skep volume delete {VOLUME} /NAME`")
    delete = Refused("use clear()")
    info = Refused(f"use `skep volume ls {VOLUME}`")

    @property
    def object_id(self) -> str:
        """The ID for `from_id`, which is the Dict's name."""
        return self.name

    async def _check(self, waits: Waits) -> None:
        """Finds or creates the directory, once in a process."""
        from ..exception import NotFoundError

        if not self._required_at and self.name not in _creatable:
            return
        if (key := (cluster.namespace(), self.name)) in _found:
            return
        if self.name in _creatable:
            await _files().ask(waits, Request("mkdir", self.name))
        else:
            try:
                await _files().describe(waits, self.name)
            except FileNotFoundError:
                raise NotFoundError(
                    f"{self._required_at}: there is no Dict {self.name}; check its name with "
                    f"`skep volume ls {VOLUME}`, or pass create_if_missing=True"
                ) from None
        _found.add(key)

    def _files(self) -> Files:
        return Files(VOLUME, Checked(_server(), self._check))

    def _path(self, key: object) -> str:
        return f"{self.name}/{entries.file_name(key)}"

    async def _paths(self, waits: Waits) -> list[str]:
        try:
            return [f"{self.name}/{name}" for name in await self._files().names(waits, self.name)]
        except FileNotFoundError:
            return []

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Dict:
        """Finds or creates the Dict now, and not at its first use. Returns this object."""
        place.refuse_keywords("hydrate", {"client": client})
        await self._files().describe(waits, "")
        return self

    @dual
    async def get(self, waits: Waits, key: Any, default: Any = None) -> Any:
        """Returns the value of a key, or `default` if the key is missing."""
        try:
            answer = await self._files().ask(waits, Request("read", self._path(key)))
        except FileNotFoundError:
            pass
        else:
            return entries.value_of(answer.data)
        return _default(key, default)

    @dual
    async def pop(self, waits: Waits, key: Any, default: Any = _REQUIRED) -> Any:
        """Removes a key and returns its value. Only one of several callers gets the value.

        For a missing key, returns `default`, or raises KeyError without a default. A value that
        this process cannot decode is put back, and raises Invalid.
        """
        path = self._path(key)
        answer = None
        with contextlib.suppress(FileNotFoundError):
            answer = await self._files().ask(waits, Request("take", path, {"upload": new_token()}))
        if answer is None:
            return _default(key, default)
        try:
            return entries.value_of(answer.data)
        except skep.Invalid:
            with contextlib.suppress(FileExistsError):  # A newer entry stays.
                await self._files().ask(waits, _write(path, answer.data, exclusive=True))
            raise

    @dual
    async def put(
        self, waits: Waits, key: Any, value: Any, *, skip_if_exists: bool = False
    ) -> bool:
        """Stores a value, and returns whether it has done so.

        With `skip_if_exists`, an existing value stays, so only one of several callers gets True.
        """
        request = _write(self._path(key), entries.content(key, value), bool(skip_if_exists))
        try:
            await self._files().ask(waits, request)
        except FileExistsError:
            return False
        return True

    @dual
    async def update(
        self, waits: Waits, other: Mapping[Any, Any] | None = None, /, **kwargs: Any
    ) -> None:
        """Stores many entries with few requests. Each changes atomically, but not all at once."""
        pairs = [*(other or {}).items(), *kwargs.items()]
        requests = (_write(self._path(key), entries.content(key, value)) for key, value in pairs)
        while batch := next_batch(requests):
            await self._files().do_all(waits, batch)

    @dual
    async def contains(self, waits: Waits, key: Any) -> bool:
        """Returns whether the Dict has the key, as `key in d` does."""
        try:
            await self._files().describe(waits, self._path(key))
        except FileNotFoundError:
            return False
        return True

    @dual
    async def clear(self, waits: Waits) -> None:
        """Removes all entries. An entry that is written meanwhile may stay."""
        # The directory stays, since another process may be about to write.
        requests = [Request("unlink", path) for path in await self._paths(waits)]
        async for _ in self._files().ask_each(waits, requests):
            pass

    async def _contents(self, waits: Waits, part: Table) -> AsyncIterator[tuple[str, bytes]]:
        """The path and the content of each entry. `part` has further fields for the reads."""
        requests = [Request("read", path, part) for path in await self._paths(waits)]
        async for request, answer in self._files().ask_each(waits, requests):
            yield request.path, answer.data

    @dual_iter
    async def keys(self, waits: Waits) -> AsyncIterator[Any]:
        """Yields the keys, in no particular order."""
        async for path, data in self._contents(waits, {"offset": 0, "size": _KEY_BYTES_USUAL}):
            if entries.key_end(data) > len(data):
                try:
                    data = (await self._files().ask(waits, Request("read", path))).data
                except FileNotFoundError:
                    continue
            yield entries.key_of(data)

    @dual_iter
    async def values(self, waits: Waits) -> AsyncIterator[Any]:
        """Yields the values, in no particular order."""
        async for _, data in self._contents(waits, {}):
            yield entries.value_of(data)

    @dual_iter
    async def items(self, waits: Waits) -> AsyncIterator[tuple[Any, Any]]:
        """Yields each key with its value, in no particular order."""
        async for _, data in self._contents(waits, {}):
            yield entries.key_of(data), entries.value_of(data)

    @dual
    async def len(self, waits: Waits) -> int:
        """Returns the number of entries."""
        return len(await self._paths(waits))

    def __getitem__(self, key: Any) -> Any:
        return self.get(key, _REQUIRED)

    def __setitem__(self, key: Any, value: Any) -> None:
        self.put(key, value)

    def __delitem__(self, key: Any) -> None:
        try:
            complete(self._files().ask(BLOCKING, Request("unlink", self._path(key))))
        except FileNotFoundError:
            raise KeyError(key) from None

    def __contains__(self, key: Any) -> bool:
        return self.contains(key)

    def __iter__(self) -> Iterator[Any]:
        return self.keys()


values.register("Dict", Dict, lambda made: made.name, Dict)
