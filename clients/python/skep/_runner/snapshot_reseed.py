"""Makes the random numbers and ids of a restored process as distinct as those of a cold one.

    watch, before the code loads -> prepare, before the snapshot -> reseed, also as a rehearsal -> restored

prepare does all the searching, so that a restore pays only for the libraries that the function uses. snapshot_process.py says what this module
may import.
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

from . import imports

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

TORCH_CHOSEN_SEED_MAX = 1 << 32  # PyTorch's own seeds have 64 random bits.
GLOBAL_CHOSEN_SEED_MAX = 1 << 16  # A larger seed of random or numpy.random may come from the clock.
NUMPY_GENERATORS_MAX = 4096  # the newest ones; a handler may make a generator for each invocation
SQLITE_MODULES = ("_sqlite3", "pysqlite3._sqlite3", "apsw")
# Their after-fork hooks discard threads and locks, which a restored process still has.
THREAD_KEEPERS = ("skep_runner", "gevent", "eventlet")

fork_hooks: list[tuple[Any, Any]] = []  # (before, after_in_child) of code outside the standard library
unseeded: weakref.WeakValueDictionary[int, random.Random] = weakref.WeakValueDictionary()  # id -> a random.Random that the system has seeded
numpy_entropy: deque[int] = deque(maxlen=NUMPY_GENERATORS_MAX)  # what numpy has drawn from the system for generators without a seed
torch_seeds: list[int] = []  # the last argument of torch.manual_seed
global_seeds: dict[str, object] = {}  # by module: the seed that the code has given to the global generator
steps: list[Callable[[], object]] = []  # of reseed, for this process's libraries
salt = b""  # tells this process from the others of its instance
seed_random = random.seed


def number(size: int) -> int:
    return int.from_bytes(os.urandom(size), "little")


def log(text: str) -> None:
    print(f"skep-runner: {text}", file=sys.stderr, flush=True)


def watch() -> None:
    os.register_at_fork(after_in_child=lambda: global_seeds.pop("random", None))  # That module seeds a child anew.
    if sys.version_info >= (3, 10):
        watch_fork_hooks()
    watch_global(random, "setstate")
    watch_random()
    imports.Finder("numpy.random", watch_numpy)
    imports.Finder("torch", watch_torch)


def watch_fork_hooks() -> None:
    """The standard library's hooks are left out, like those of THREAD_KEEPERS."""
    register = os.register_at_fork

    @functools.wraps(register)
    def register_at_fork(**hooks: Callable[..., Any]) -> None:
        register(**hooks)
        caller = sys._getframe(1).f_globals.get("__name__", "").partition(".")[0]
        parent_only = "after_in_parent" in hooks and "after_in_child" not in hooks
        if caller not in sys.stdlib_module_names and caller not in THREAD_KEEPERS and not parent_only:
            fork_hooks.append((hooks.get("before"), hooks.get("after_in_child")))

    os.register_at_fork = register_at_fork  # type: ignore[assignment]


def watch_global(module: Any, state_setter: str) -> None:
    plain_seed, plain_setter, name = module.seed, getattr(module, state_setter), module.__name__

    @functools.wraps(plain_seed)
    def seed(*args: Any, **kwargs: Any) -> None:
        plain_seed(*args, **kwargs)
        global_seeds[name] = next(iter((*args, *kwargs.values())), None)

    @functools.wraps(plain_setter)
    def set_state(*args: Any, **kwargs: Any) -> None:
        plain_setter(*args, **kwargs)
        global_seeds.pop(name, None)

    for function, attribute in (seed, "seed"), (set_state, state_setter):
        function.__module__, function.__qualname__ = name, attribute  # pickle finds a function by these.
        setattr(module, attribute, function)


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
        watch_global(module, "set_state")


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
    """All objects of that class, also those that the garbage collector does not track, or that the code has frozen."""
    was_frozen = gc.get_freeze_count() > 0
    gc.unfreeze()
    found, seen, holders = {}, set(), gc.get_objects()
    if was_frozen:
        gc.freeze()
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
        log("SQLite is not reseeded after a restore: this Python has no ctypes")
        return
    libc = ctypes.CDLL(None)
    yield lambda: (libc.srandom(ctypes.c_uint(number(4))), libc.seed48(os.urandom(6)))
    for module in modules:
        try:
            # Without a buffer, SQLite seeds itself again at its next use.
            yield functools.partial(ctypes.CDLL(getattr(module, "__file__", None)).sqlite3_randomness, 0, None)
        except (AttributeError, OSError):
            log(f"{module.__name__} is not reseeded after a restore: it does not export sqlite3_randomness")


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


def prepare(*, is_runner: bool) -> None:
    global salt
    salt = b"" if is_runner else b"%d" % os.getpid()
    steps[:] = [*numpy_steps(), *torch_steps(), *native_steps(), *id_steps(), *duckdb_steps(), *(authkey_steps() if is_runner else ())]


def global_seed(name: str, entropy: bytes) -> bytes | None:
    """The new seed of that module's generator, or None if it keeps its state. Processes that had one seed, like the ranks of a model, get one."""
    given = global_seeds.get(name)
    if given is None:
        return entropy + name.encode() + salt
    if isinstance(given, int) and 0 <= given < GLOBAL_CHOSEN_SEED_MAX:
        return None
    return entropy + f"{name}={given!r}".encode()


def reseed(entropy: bytes) -> None:
    if seed := global_seed("random", entropy):
        seed_random(seed)
    for reference in unseeded.valuerefs():
        if (generator := reference()) is not None:
            generator.seed()
    if "ssl" in sys.modules or "_ssl" in sys.modules:
        import ssl

        ssl.RAND_add(entropy, float(len(entropy)))
    numpy_random = sys.modules.get("numpy.random")
    if numpy_random is not None and (seed := global_seed("numpy.random", entropy)):
        # As seed() would, with a third of the pages touched: a Mersenne twister's whole state, at its end.
        set_state = getattr(numpy_random.set_state, "__wrapped__", numpy_random.set_state)
        set_state(("MT19937", struct.unpack("<624I", random.Random(seed).getrandbits(624 * 32).to_bytes(2496, "little")), 624))
    tempfile: Any = sys.modules.get("tempfile")
    if tempfile is not None:
        tempfile._name_sequence = None  # The generator of names is made anew when it is needed.
    for step in steps:
        step()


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
            sys.excepthook(type(error), error, error.__traceback__)
