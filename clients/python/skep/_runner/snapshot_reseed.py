"""Makes the random numbers and ids of a restored process as distinct as those of a cold one.

    watch, before the code loads -> prepare, before the snapshot -> reseed, also as a rehearsal -> restored

prepare does all the searching, so that a restore pays only for the libraries that the function uses.
"""

from __future__ import annotations

import functools
import gc
import os
import random
import struct
import sys
import types
import weakref
from collections import deque
from collections.abc import Callable, Iterator

from . import base, lazy

if base.TYPE_CHECKING:
    from typing import Any

TORCH_CHOSEN_SEED_MAX = 1 << 32  # PyTorch's own seeds have 64 random bits.
NUMPY_GENERATORS_MAX = 4096  # the newest ones; a handler may make a generator for each invocation
SQLITE_MODULES = ("_sqlite3", "pysqlite3._sqlite3", "apsw")

fork_hooks: list[tuple[Any, Any]] = []  # (before, after_in_child) of code outside the standard library
unseeded: weakref.WeakValueDictionary[int, random.Random] = weakref.WeakValueDictionary()  # id -> a random.Random that the system has seeded
numpy_entropy: deque[int] = deque(maxlen=NUMPY_GENERATORS_MAX)  # what numpy has drawn from the system for generators without a seed
torch_seeds: list[int] = []  # the last argument of torch.manual_seed
steps: list[Callable[[], object]] = []  # of reseed, for this process's libraries


def number(size: int) -> int:
    return int.from_bytes(os.urandom(size), "little")


def watch() -> None:
    watch_fork_hooks()
    watch_random()
    lazy.imports.Finder("numpy.random", watch_numpy)
    lazy.imports.Finder("torch", watch_torch)


def watch_fork_hooks() -> None:
    """The standard library's hooks are left out: they discard threads and locks, which a restored process still has."""
    register = os.register_at_fork

    @functools.wraps(register)
    def register_at_fork(**hooks: Callable[..., Any]) -> None:
        register(**hooks)
        caller = sys._getframe(1).f_globals.get("__name__", "").partition(".")[0]
        parent_only = "after_in_parent" in hooks and "after_in_child" not in hooks
        if caller not in sys.stdlib_module_names and not caller.startswith("skep_runner") and not parent_only:
            fork_hooks.append((hooks.get("before"), hooks.get("after_in_child")))

    os.register_at_fork = register_at_fork  # type: ignore[assignment]


def watch_random() -> None:
    plain_seed, plain_setstate = random.Random.seed, random.Random.setstate

    @functools.wraps(plain_seed)
    def seed(self: random.Random, a: Any = None, version: int = 2) -> None:
        plain_seed(self, a, version)
        if a is None:
            unseeded[id(self)] = self
        else:
            unseeded.pop(id(self), None)

    @functools.wraps(plain_setstate)
    def setstate(self: random.Random, state: tuple[Any, ...]) -> None:
        plain_setstate(self, state)
        unseeded.pop(id(self), None)

    random.Random.seed, random.Random.setstate = seed, setstate  # type: ignore[assignment]


def watch_numpy(module: types.ModuleType) -> None:
    draw: Any = getattr(getattr(module, "bit_generator", None), "randbits", None)

    def randbits(bits: int) -> int:
        entropy: int = draw(bits)
        # A copied or unpickled generator gets its state afterwards.
        if sys._getframe(1).f_globals.get("__name__") not in ("numpy.random._pickle", __name__):
            numpy_entropy.append(entropy)
        return entropy

    if draw is not None:
        module.bit_generator.randbits = randbits


def watch_torch(torch: types.ModuleType) -> None:
    plain: Any = getattr(torch, "manual_seed", None)

    @functools.wraps(plain)
    def manual_seed(seed: int) -> Any:
        generator = plain(seed)
        torch_seeds[:] = [int(seed) % (1 << 64)]
        return generator

    for module in (torch, sys.modules.get("torch.random")):
        if plain is not None and module is not None:
            setattr(module, "manual_seed", manual_seed)


def instances(kind: type | tuple[Any, ...]) -> list[Any]:
    """All objects of that class, also those that the garbage collector does not track."""
    found, seen, holders = {}, set(), gc.get_objects()
    for holder in holders:
        for item in gc.get_referents(holder):
            if issubclass(type(item), kind):
                found[id(item)] = item
            elif type(item) in (dict, tuple) and not gc.is_tracked(item) and id(item) not in seen:
                seen.add(id(item))
                holders.append(item)
    return list(found.values())


def numpy_steps() -> Iterator[Callable[..., Any]]:
    """Generators that were made without a seed. The global one is older than the watch: reseed handles it."""
    if not numpy_entropy:
        return
    for generator in instances(sys.modules["numpy.random"].BitGenerator):
        entropy = getattr(generator._seed_seq, "entropy", None)
        if not isinstance(entropy, int) or entropy not in numpy_entropy:
            continue
        # A PCG generator with another increment has been given a state, as by jumped().
        if generator.state["state"].get("inc") == type(generator)(generator._seed_seq).state["state"].get("inc"):
            yield generator.__init__


def torch_steps() -> Iterator[Callable[..., Any]]:
    torch: Any = sys.modules.get("torch")
    if not hasattr(torch, "default_generator"):
        return
    if hasattr(torch, "initial_seed"):
        chosen = torch.initial_seed() in torch_seeds or torch.initial_seed() < TORCH_CHOSEN_SEED_MAX
    else:
        chosen = bool(torch_seeds)
    if not chosen:
        yield reseed_torch


def reseed_torch() -> None:
    sys.modules["torch"].default_generator.manual_seed(number(8))


def native_steps() -> Iterator[Callable[..., Any]]:
    """SQLite's generator, and the C library's where ctypes is loaded anyway: each library slows a restore."""
    modules = [sys.modules[name] for name in SQLITE_MODULES if name in sys.modules]
    if not modules and "ctypes" not in sys.modules:
        return
    try:
        import ctypes
    except ImportError:
        base.log("SQLite is not reseeded after a restore: this Python has no ctypes")
        return
    libc = ctypes.CDLL(None)
    yield lambda: (libc.srandom(ctypes.c_uint(number(4))), libc.seed48(os.urandom(6)))
    for module in modules:
        try:
            # Without a buffer, SQLite seeds itself again at its next use.
            yield functools.partial(ctypes.CDLL(getattr(module, "__file__", None)).sqlite3_randomness, 0, None)
        except (AttributeError, OSError):
            base.log(f"{module.__name__} is not reseeded after a restore: it does not export sqlite3_randomness")


def id_steps() -> Iterator[Callable[..., Any]]:
    object_id: Any = getattr(sys.modules.get("bson.objectid"), "ObjectId", None)

    def reseed_bson() -> None:
        object_id._pid = None  # bson draws its five random bytes again when the pid differs.
        object_id._inc = number(3)

    if object_id is not None:
        yield reseed_bson
    uuid: Any = sys.modules.get("uuid")

    def reseed_uuid1() -> None:
        uuid._generate_time_safe = None  # libuuid keeps its random node and clock sequence.
        uuid._node = number(6) | 1 << 40  # The multicast bit marks a random node.

    if uuid is not None:
        yield reseed_uuid1


def duckdb_steps() -> Iterator[Callable[..., Any]]:
    """Each connection has a generator."""
    duckdb: Any = sys.modules.get("duckdb")
    if not hasattr(duckdb, "DuckDBPyConnection"):
        return

    def reseed_connection(reference: weakref.ref[Any]) -> None:
        if (connection := reference()) is not None:
            try:
                connection.execute(f"select setseed({random.uniform(-1, 1)!r})").fetchall()
            except duckdb.ConnectionException:
                pass  # It is closed.

    default = duckdb.default_connection() if callable(duckdb.default_connection) else duckdb.default_connection
    others = [connection for connection in instances(duckdb.DuckDBPyConnection) if connection is not default]
    yield functools.partial(reseed_connection, lambda: default)
    for connection in others:
        yield functools.partial(reseed_connection, weakref.ref(connection))


def authkey_steps() -> Iterator[Callable[..., Any]]:
    """Running children of multiprocessing know the old key, and need it."""
    process: Any = sys.modules.get("multiprocessing.process")
    if process is not None and not process._children:
        yield lambda: setattr(process.current_process(), "authkey", os.urandom(32))


def prepare() -> None:
    steps[:] = [*numpy_steps(), *torch_steps(), *native_steps(), *id_steps(), *duckdb_steps(), *authkey_steps()]


def reseed(entropy: bytes) -> None:
    random.seed(entropy)
    for generator in list(unseeded.values()) if unseeded else ():
        generator.seed()
    if "ssl" in sys.modules or "_ssl" in sys.modules:
        import ssl

        ssl.RAND_add(entropy, float(len(entropy)))
    numpy_random = sys.modules.get("numpy.random")
    if numpy_random is not None:
        # As seed() would, with a third of the pages touched: a Mersenne twister's whole state, at its end.
        numpy_random.set_state(("MT19937", struct.unpack("<624I", os.urandom(2496)), 624))
    tempfile: Any = sys.modules.get("tempfile")
    if tempfile is not None:
        tempfile._name_sequence = None  # The generator of names is made anew when it is needed.
    for step in steps:
        step()


def reseed_child() -> None:
    """Runs in a signal handler, so it leaves out what may need a lock of the interrupted code."""
    steps[:] = [*numpy_steps(), *torch_steps(), *native_steps(), *id_steps()]
    reseed(os.urandom(base.ENTROPY_BYTES))


def restored() -> None:
    """What cannot be rehearsed: the GPUs' generators, and the hooks, in the order of a fork."""
    if reseed_torch in steps:
        cuda = sys.modules.get("torch.cuda")
        if cuda is not None and cuda.is_initialized():
            cuda.manual_seed_all(number(8))
    for hook in [before for before, _ in reversed(fork_hooks)] + [after for _, after in fork_hooks]:
        try:
            if hook is not None:
                hook()
        except Exception as error:  # A fork goes on as well.
            lazy.failure.print_error(error)
