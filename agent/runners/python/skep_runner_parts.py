"""Parts of skep_runner.py that most functions do without, each compiled when it is needed. `base` is that module. A line that
begins with `# ====` begins a part and names it; nothing else is shared.
"""

# ==== children
"""Processes that the function starts, and others that become children of process 1."""

import errno
import os
import signal
import sys
import threading
import time

SIGTERM_WAIT_S = 1  # for the signal that follows a STOP
OWN_CHILDREN = 64  # from so many on those are looked for that have been waited for
ORPHANS_LOOK_S = 1


class Orphans:
    """Whatever loses its parent in the cell becomes a child of process 1, and counts as a process until that has
    waited for it. Whom the function has started itself is left to whoever waits for it there.
    """

    own = set()  # process numbers
    starting = set()  # threads that are about to learn one
    seen = set()  # at the last look while an invocation ran
    looked = 0.0

    @classmethod
    def note(cls, start, pid_of, args, kwargs):
        thread = threading.get_ident()
        cls.starting.add(thread)
        try:
            try:
                started = start(*args, **kwargs)
            except OSError as error:
                cls.starting.discard(thread)
                if error.errno != errno.EAGAIN or not cls.reap(True):
                    raise
                cls.starting.add(thread)
                started = start(*args, **kwargs)  # There is room now.
            cls._own(pid_of(started))
        finally:
            cls.starting.discard(thread)
        return started

    @classmethod
    def _own(cls, pid):
        if len(cls.own) >= OWN_CHILDREN:
            cls.own = {old for old in cls.own if cls._ended(old) is not None}
        if pid > 0:
            cls.own.add(pid)

    @staticmethod
    def _ended(pid):
        """Whether a child has ended and is not waited for yet; None: there is no such child."""
        try:
            return os.waitid(os.P_PID, pid, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
        except ChildProcessError:
            return None

    @classmethod
    def _zombies(cls):
        """Those that have ended and are not the function's."""
        try:
            if os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is None:
                return set()
        except ChildProcessError:
            return set()
        there = {int(name) for name in os.listdir("/proc") if name.isdigit()}
        return {pid for pid in there - cls.own if cls._ended(pid)}

    @classmethod
    def reap(cls, idle):
        """Returns how many are gone. While an invocation runs a library may wait for a process that it has started
        past Python: then only those go that were there a while ago.
        """
        if os.getpid() != 1 or cls.starting:
            return 0
        if not idle:
            now = time.monotonic()
            if now - cls.looked < ORPHANS_LOOK_S:
                return 0
            cls.looked = now
        zombies = cls._zombies()
        gone = zombies if idle else zombies & cls.seen
        cls.seen = zombies - gone
        for pid in gone:
            try:
                os.waitpid(pid, os.WNOHANG)
            except ChildProcessError:
                pass  # Another thread was quicker.
        return len(gone)


def begin(start, pid_of, args, kwargs):
    """Starts a process by a function of the standard library."""
    return Orphans.note(start, pid_of, args, kwargs)


def end_by_default(number):
    """Lets the signal do what it does to any program."""
    signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)


def part_at_fork():
    """Has processes that the function forks begin without the channel, and with usual signals in place of handlers."""
    masks = {}  # of the threads that fork: no signal is to meet a child before it is ready

    def before():
        masks[threading.get_ident()] = signal.pthread_sigmask(
            signal.SIG_BLOCK, (signal.SIGTERM, signal.SIGINT)
        )

    def after():
        signal.pthread_sigmask(signal.SIG_SETMASK, masks.pop(threading.get_ident()))

    def in_child():
        for number, usual in (
            (signal.SIGTERM, signal.SIG_DFL),
            (signal.SIGINT, signal.default_int_handler),
        ):
            if signal.getsignal(number) in base.PARTS["handlers"]:
                signal.signal(number, usual)
        base.PARTS["channel"].sock.close()
        after()

    os.register_at_fork(before=before, after_in_parent=after, after_in_child=in_child)


def leave_child(error):
    """Ends a process that the function has forked and that came back from the handler: the answer is its parent's."""
    code = 0
    if isinstance(error, SystemExit):
        code = error.code
        if code is not None and not isinstance(code, int):
            sys.stderr.write(f"{code}\n")
            code = 1
    elif error is not None:
        base.print_error(error)
        code = 1
    base.leave((code or 0) & 0xFF)


def hear_sigterm():
    """The agent says STOP, then sends the signal: a function's own handler is called before the end."""
    handler = signal.getsignal(signal.SIGTERM)
    if callable(handler) and handler not in base.PARTS["handlers"]:
        signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM,))
        if signal.sigtimedwait((signal.SIGTERM,), SIGTERM_WAIT_S) is not None:
            handler(signal.SIGTERM, None)


part_at_fork()


# ==== input
"""Input that is not plain JSON."""

import json


def decode_marked(data):
    """The value of JSON with a byte-order mark, or in UTF-16, as editors and shells of Windows write it; else data.

    Without a mark UTF-16 is believed only of a list or an object: two bytes may be anything.
    """
    encoding = json.detect_encoding(data)
    if encoding == "utf-8":
        return data
    try:
        value = json.loads(data.decode(encoding))
    except (ValueError, RecursionError):
        return data
    marked = data.startswith((b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff", b"\0\0\xfe\xff"))
    return value if marked or isinstance(value, (dict, list)) else data


def blame(handler, data):
    """A line for the error of a handler that got bytes where JSON was probably meant; else ""."""
    if handler.wants_bytes or handler.payload_as is None or data.lstrip()[:1] not in (b"{", b"[", b'"'):
        return ""
    try:
        json.loads(data.decode("utf-8"))
    except UnicodeDecodeError as error:
        lines = data[: error.start].split(b"\n")
        why = f"line {len(lines)}, column {len(lines[-1]) + 1}: byte {data[error.start]:#x} is not UTF-8"
    except json.JSONDecodeError as error:
        before = error.doc[: error.pos].rstrip()
        if error.doc[error.pos : error.pos + 1] in ("}", "]") and before.endswith(","):
            error = json.JSONDecodeError("trailing comma", error.doc, len(before) - 1)
        why = f"line {error.lineno}, column {error.colno}: {error.msg}"
    except (ValueError, RecursionError) as error:
        why = str(error)
    else:
        return ""
    return f"\n  the input is not JSON: {why}"


# ==== signature
"""How to call a handler that is more than a plain function of a payload and a context.

A callable is a stack of layers: decorators, partials, methods. The outermost function decides. What it leaves open with
*args or **kwargs is decided by the function that it wraps. `inspect` is not used, because its import would slow each start.
"""

import functools
import types

LAYERS_MAX = 100
HELPER_DEPTH_MAX = 2  # how far a wrapper's calls are followed in search of an event loop
LOOP_LIBRARIES = {"asyncio", "anyio", "trio", "uvloop"}
EXPECTED = "a handler takes (), (payload) or (payload, context)"


def find(module: types.ModuleType, name: str) -> object:
    """Follows a dotted name; None if it names nothing. CLASS.METHOD is the method of a new instance."""
    found = module
    for word in name.split("."):
        owner, found = found, getattr(found, word, None)
    if isinstance(owner, type) and isinstance(found, types.FunctionType):
        if any(layer.positional[:1] == ["self"] for layer in layers_of(found)):
            return getattr(owner(), word)
    return found


class Layer:
    """The parameters of one Python function that are still open after `bound` arguments and the `given` keywords."""

    def __init__(self, function: types.FunctionType, bound: int, given: frozenset) -> None:
        code = function.__code__
        names = code.co_varnames[: code.co_argcount]
        keywords = code.co_varnames[code.co_argcount : code.co_argcount + code.co_kwonlyargcount]
        optional = {*names[len(names) - len(function.__defaults__ or ()) :], *(function.__kwdefaults__ or ())}
        self.function = function
        self.is_async = bool(code.co_flags & base.CO_COROUTINE)
        self.open = [name for name in names[bound:] if name not in given]
        end = next((at for at, name in enumerate(names[bound:]) if name in given), None)
        self.positional = self.open[:end]  # Those behind a given keyword can only be passed by name.
        self.by_name = {*names[max(bound, code.co_posonlyargcount) :], *keywords} - given
        self.required = [name for name in (*self.open, *keywords) if name not in optional and name not in given]
        self.more_positional = bool(code.co_flags & base.CO_VARARGS) and end is None
        self.more_keywords = bool(code.co_flags & base.CO_VARKEYWORDS)

    def passing(self, name: str) -> str:
        return base.BY_POSITION if name in self.positional else name

    def own_shape(self) -> tuple:
        """(payload_as, context_as) by its own parameters."""
        payload = self.passing(self.open[0]) if self.open else base.BY_POSITION if self.more_positional else None
        if "context" in self.by_name and self.open[:1] != ["context"]:
            return payload, "context"
        if self.open[1:] and (self.open[1] in self.required or self.open[1] == "context"):
            return payload, self.passing(self.open[1])
        return payload, None

    def shape_around(self, inner_payload: str | None, inner_context: str | None) -> tuple:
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

    def missing(self, shape: tuple) -> list:
        """The required parameters that a call of that shape leaves without a value."""
        filled = {*self.positional[: shape.count(base.BY_POSITION)], *shape}
        return [name for name in self.required if name not in filled]


def is_context_name(name: str) -> bool:
    return name == "c" or name.startswith("_") or "context" in name.lower() or "ctx" in name.lower()


def layers_of(target: object) -> list:
    """The Python functions of a callable, outermost first."""
    layers, bound, given = [], 0, frozenset()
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


def runs_a_loop(function: types.FunctionType, wrapped: set, depth: int = 0) -> bool:
    """Whether a synchronous wrapper, or a helper of it, waits for a coroutine itself. It must not run on an event loop then."""
    names, codes = set(), [function.__code__]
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


def is_async(layers: list) -> bool:
    """Whether invocations share one event loop. A plain function may block, so it gets threads under an async wrapper too."""
    if not layers or not layers[-1].is_async:
        return False
    wrapped = {layer.function for layer in layers}
    first = next(at for at, layer in enumerate(layers) if layer.is_async)
    return not any(runs_a_loop(outer.function, wrapped) for outer in layers[:first])


def wants_bytes(layers: list, shape: tuple) -> bool:
    """functools.wraps replaces a wrapper's annotations, so the innermost function's count if its arguments suit the wrapper."""
    named = [layer for layer in layers if layer.open]
    if not named:
        return False
    inner = named[-1].own_shape()
    same = [how is None for how in inner] == [how is None for how in shape]
    layer = named[-1] if same or (inner[1] is None and not named[0].missing(inner)) else named[0]
    return base.is_bytes(getattr(layer.function, "__annotations__", {}).get(layer.open[0]))


def check(name: str, layers: list, shape: tuple) -> str:
    """Raises TypeError if no call can succeed. Returns a warning if the signature is probably a mistake, else ""."""
    layer = next((layer for layer in layers if layer.open or not layer.more_positional), layers[-1])
    if layer.open[:3] == ["scope", "receive", "send"]:
        problem = f"{name} is an ASGI application; {EXPECTED}"
    elif layer.open[:2] == ["environ", "start_response"]:
        problem = f"{name} is a WSGI application; {EXPECTED}"
    elif missing := layer.missing(shape):
        problem = f"{name} has no value for {', '.join(missing)}; {EXPECTED}"
    elif layer.open[1:] and layer.open[1] in layer.required and not is_context_name(layer.open[1]):
        return f"the parameter {layer.open[1]} of {name} gets the context; the whole input is in {layer.open[0]}"
    else:
        return ""
    if layer is layers[0]:
        raise TypeError(problem)
    return f"unless a decorator supplies the arguments, {problem}"


def read(handler: object, name: str) -> None:
    """Sets the fields of a Handler that say how to call its function."""
    layers = layers_of(handler.function)
    if layers[1:] and layers[-1].positional[:1] == ["self"]:  # A decorator holds the instance.
        layers[-1] = Layer(layers[-1].function, 1, frozenset())
    shape = layers[-1].own_shape() if layers else (base.BY_POSITION, None)
    for layer in reversed(layers[:-1]):
        shape = layer.shape_around(*shape)
    handler.payload_as, handler.context_as = shape
    handler.is_async = is_async(layers)
    handler.wants_bytes = wants_bytes(layers, shape)
    if layers and (warning := check(name, layers, shape)):
        base.log(warning)
        handler.warning = f"\n  {warning}"


# ==== result
"""Results that are more than JSON's own types. A value is encoded exactly, or the error names its place in the result."""

import json
import math
import os
import sys
from collections import abc

PLACE_KEY_CHARS_MAX = 60


class Unfit(Exception):
    """A value that JSON cannot hold. The text continues a sentence that begins with the value's place."""


def is_a(value: object, module: str, *names: str) -> bool:
    """isinstance without an import: no value is of a module that is not loaded."""
    kinds = (getattr(sys.modules.get(module), name, None) for name in names)
    return any(isinstance(kind, type) and isinstance(value, kind) for kind in kinds)


def duration(value: object) -> str:
    """A timedelta as ISO 8601 writes it."""
    size = abs(value)
    fraction = f".{size.microseconds:06}".rstrip("0") if size.microseconds else ""
    return f"{'-' if value.days < 0 else ''}PT{size.days * 86400 + size.seconds}{fraction}S"


def from_numpy(value: object) -> object:
    kind = value.dtype.kind
    if kind not in "MmV" and (kind != "f" or value.dtype.itemsize <= 8):
        return value.tolist()
    # For the other kinds, tolist() loses units, field names or digits.
    if value.ndim > 0:
        return list(value)
    if value.dtype.names:
        return {name: value[name] for name in value.dtype.names}
    if value != value:
        raise Unfit(f"is {value}, which JSON cannot hold; use None")
    if kind == "M":
        return str(value)
    if kind == "m" and is_a(value.item(), "datetime", "timedelta"):
        return value.item()
    if kind == "f" and float(value) == value:
        return float(value)
    raise Unfit(f"has the type {value.dtype}, which JSON cannot hold exactly")


def convert(value: object) -> object:
    """Takes one step from a value that json does not know to a value that it knows."""
    if is_a(value, "numpy", "ndarray", "generic"):
        return from_numpy(value)
    if is_a(value, "enum", "Enum"):
        return value.value
    if is_a(value, "datetime", "date", "time", "timedelta"):
        if value != value:
            raise Unfit(f"is {value}, which JSON cannot hold; use None")
        return value.isoformat() if hasattr(value, "isoformat") else duration(value)
    if (
        is_a(value, "decimal", "Decimal")  # As a number, most readers would round it.
        or is_a(value, "uuid", "UUID")
        or is_a(value, "fractions", "Fraction")
        or is_a(value, "ipaddress", "IPv4Address", "IPv6Address", "IPv4Network", "IPv6Network")
        or is_a(value, "bson", "ObjectId")
    ):
        return str(value)
    if isinstance(value, os.PathLike):
        return os.fspath(value)
    if isinstance(value, (bytes, bytearray, memoryview)):
        raise Unfit("is bytes, which can only be the whole result; decode it, or encode it with base64")
    if hasattr(type(value), "__dataclass_fields__"):
        return {field.name: getattr(value, field.name) for field in sys.modules["dataclasses"].fields(value)}
    if hasattr(type(value), "__attrs_attrs__"):
        return {field.name: getattr(value, field.name) for field in value.__attrs_attrs__}
    if is_a(value, "pydantic.main", "BaseModel"):
        return value.model_dump(mode="json") if hasattr(value, "model_dump") else value.dict()
    if is_a(value, "types", "SimpleNamespace"):
        return vars(value)
    if is_a(value, "pandas", "DataFrame") or (is_a(value, "pandas", "Series") and list(value.index) != list(range(len(value)))):
        raise Unfit(f"is a {type(value).__name__} with labels; choose a layout with to_dict()")
    if hasattr(type(value), "tolist"):
        return value.tolist()
    return from_collection(value)


def from_collection(value: object) -> object:
    if isinstance(value, abc.Mapping):
        return dict(value)
    if isinstance(value, abc.Set) and not isinstance(value, abc.MappingView):
        try:
            return sorted(value)
        except TypeError:
            return sorted(value, key=repr)
    if is_a(value, "collections", "UserString"):
        return str(value)
    if isinstance(value, (abc.Sequence, abc.MappingView)):
        if len(value) > base.FRAME_BYTES_MAX:
            raise Unfit(f"has {len(value)} items, which is over the limit of an output")
        return list(value)
    advice = "; return a list" if isinstance(value, (abc.Iterator, abc.AsyncIterator)) else ""
    raise Unfit(f"has the type {type(value).__qualname__}{advice}")


def check_keys(text: str) -> None:
    """Raises if an object of that JSON has a key twice, as {1: ..., "1": ...} has. Readers would drop a value."""

    def check(pairs: list) -> None:
        if len(dict(pairs)) < len(pairs):
            raise Unfit("has a key twice")

    json.loads(text, object_pairs_hook=check)


class Walk:
    """Converts a whole result, keys too. After an exception, `place` leads to the value that caused it."""

    def __init__(self) -> None:
        self.place = []
        self.around = set()  # ids of the values that contain the current one

    def plain(self, value: object) -> object:
        if isinstance(value, str):
            value.encode("utf-8")
        elif isinstance(value, float):
            if not math.isfinite(value):
                raise Unfit(f"is {float(value)}, which JSON cannot hold; use None")
        elif isinstance(value, int):
            int.__repr__(value)  # Python limits the number of digits.
        elif value is not None:
            if id(value) in self.around:
                raise Unfit("contains itself")
            self.around.add(id(value))
            inside = self.inside(value)
            self.around.remove(id(value))
            return inside
        return value

    def inside(self, value: object) -> object:
        if isinstance(value, (list, tuple)):
            return [self.at(index, item) for index, item in enumerate(value)]
        if not isinstance(value, dict):
            return self.plain(convert(value))
        out = {}
        for key, item in value.items():
            text = self.key(key)
            if text in out:
                raise Unfit(f"has two keys that are both {json.dumps(text[:PLACE_KEY_CHARS_MAX])} in JSON")
            out[text] = self.at(key, item)
        return out

    def key(self, key: object) -> str:
        try:
            text = Walk().plain(key)
        except Unfit as error:
            raise Unfit(f"has a key that {error}") from None
        if isinstance(text, (list, dict)):
            raise Unfit(f"has a key of the type {type(key).__qualname__}; JSON's keys are strings")
        return text if isinstance(text, str) else json.dumps(text)

    def at(self, key: object, value: object) -> object:
        self.place.append(key)
        value = self.plain(value)
        self.place.pop()
        return value


def encode(value: object) -> bytes:
    """The slow way, after json has failed. ValueError names the place."""
    walk = Walk()
    try:
        return base.ENCODER.encode(walk.plain(value)).encode("utf-8")
    except RecursionError:
        raise ValueError("result is nested too deeply") from None
    except Exception as error:
        place = "".join(f"[{repr(key)[:PLACE_KEY_CHARS_MAX]}]" for key in walk.place)
        why = error if isinstance(error, Unfit) else f"cannot be encoded: {type(error).__name__}: {error}"
        raise ValueError(f"result{place} {why}") from None


# ==== threads
"""Plain handlers with a concurrency above 1."""

from concurrent.futures import ThreadPoolExecutor


class Pool:
    def __init__(self, runner: object) -> None:
        self.runner = runner
        self.executor = ThreadPoolExecutor(runner.concurrency, "invocation")
        self.has_thread = False
        self.warned = False

    def submit(self, ident: int, context: object, data: bytes) -> None:
        """Where a limit allows no further thread, the invocation waits for a busy thread. Without any thread it fails."""
        try:
            self.executor.submit(self.runner.run_sync, ident, context, data)
            self.has_thread = True
        except RuntimeError as error:  # The executor has queued the invocation all the same.
            text = f"{error}; raise resources.processes or resources.memory"
            if not self.has_thread:
                self.executor = ThreadPoolExecutor(self.runner.concurrency, "invocation")
                del self.runner.running[ident]
                self.runner.result(ident, base.LIMIT, text.encode())
            elif not self.warned:
                self.warned = True
                base.log(f"invocations wait for each other: {text}")


# ==== imports
"""Changes a module as it is imported."""

import importlib.util
import sys
import types
from collections.abc import Callable


def find_spec(name: str, change: Callable) -> object:
    spec = importlib.util.find_spec(name)
    if spec is not None and spec.loader is not None:
        spec.loader = Loader(spec.loader, change)
    return spec


class Loader:
    def __init__(self, loader: object, change: Callable) -> None:
        self.loader = loader
        self.change = change

    def __getattr__(self, name: str) -> object:
        return getattr(self.loader, name)

    def exec_module(self, module: types.ModuleType) -> None:
        module.__spec__.loader = module.__loader__ = self.loader
        self.loader.exec_module(module)
        self.change(module)


class Finder:
    """Calls change(module) after the import of a module. Libraries also ask for its spec without importing it."""

    def __init__(self, name: str, change: Callable) -> None:
        self.name = name
        self.change = change
        self.busy = False
        sys.meta_path.insert(0, self)

    def find_spec(self, name: str, path: object = None, target: object = None) -> object:
        if name != self.name or self.busy or name in sys.modules:
            return None
        self.busy = True
        try:
            return find_spec(name, self.change)
        finally:
            self.busy = False


def show_info(logging: types.ModuleType) -> None:
    """logging.info is in the log where the function configures nothing: functions are written with that in mind."""
    logging.root.setLevel(logging.INFO)
    logging.lastResort.setLevel(logging.NOTSET)


# ==== snapshot
"""A process that was made from a memory snapshot."""

import os
import signal
import struct
import sys
import time

REHEARSALS = 10  # CPython adapts a function after eight calls.

generators = base.part("reseed")


def expect() -> None:
    """Called before the function's code is loaded."""
    Family.expect()
    generators.watch()


def on_restored(runner, ident, unix_us, data):
    """data: entropy, and behind it the id of the instance that this process is now, its GPUs, and its node."""
    begun = time.perf_counter_ns()
    status, text = base.OK, b""
    entropy, instance = data[: base.ENTROPY_BYTES], data[base.ENTROPY_BYTES :]
    if len(entropy) != base.ENTROPY_BYTES:
        base.log(f"RESTORED without {base.ENTROPY_BYTES} bytes of entropy")
        status = base.INVALID
    else:
        try:
            if instance:
                who, _, node = instance.decode("ascii").partition("\0")
                rename(*who.partition(" ")[::2], node)
            generators.reseed(entropy)
            generators.restored()
            Family.tell()
            if runner.handler.restored is not None:
                runner.handler.restored(entropy, unix_us)
            runner.handler.hook("after_restore")
        except BaseException as error:
            base.print_error(error)
            status, text = base.FAILED, base.cut(f"{type(error).__name__}: {error}")
    base.flush()
    took = struct.pack("<Q", (time.perf_counter_ns() - begun) // 1000)
    runner.channel.send(base.RESTORED, ident, runner.concurrency, status, text if status != base.OK else took)


def rehearse(runner, ident=0):
    """Does once, for nobody, what RESTORED and an invocation will do."""
    generators.reseed(os.urandom(base.ENTROPY_BYTES))
    os.environ["SKEP_INSTANCE"] = os.environ.get("SKEP_INSTANCE", "")
    context = runner.begin(ident, (0, 0), 1000)
    if context is not None:
        runner.handler.decode(b'{"warm": [1, 2.5, "text"]}')
        base.encode({"warm": [1, 2.5, "text"], "left": context.remaining_ms})
        with runner.lock:
            del runner.running[ident]
    base.flush()


def on_warm(runner, ident):
    """Each page that taking up will write to is copied now."""
    rehearse(runner, ident)
    runner.channel.send(base.WARM, ident)


def park(runner):
    """Says that a snapshot can be made, or, with FAILED and a text, that none should be."""
    status, text = base.OK, b""
    try:
        runner.handler.hook("before_snapshot")
        generators.prepare()
        # What is made at first use (OpenSSL's generator, code that CPython adapts) is in the snapshot then,
        # and not made by every clone, at a fault for each page.
        for _ in range(REHEARSALS):
            rehearse(runner)
    except BaseException as error:
        base.print_error(error)
        status, text = base.FAILED, runner.handler.describe(error)
    base.reap(True)
    # Clones share this memory until they write to it, and a collection would write to every object.
    import gc

    gc.collect()
    gc.freeze()
    base.flush()
    runner.channel.send(base.PARK, 0, 0, status, text)


def rename(instance, gpus, node):
    """Has the environment speak of the instance that this clone is."""
    os.environ["SKEP_INSTANCE"] = instance
    if node:
        os.environ["SKEP_NODE"] = node
    if gpus:
        if os.environ.get("NVIDIA_VISIBLE_DEVICES") == os.environ.get("SKEP_GPUS"):
            os.environ["NVIDIA_VISIBLE_DEVICES"] = gpus
        os.environ["SKEP_GPUS"] = gpus


class Family:
    """Python processes that the function forks, or starts by multiprocessing: each is a clone as much as this one, and
    draws anew when this one does.

    They are told by a signal that means nothing to programs that do not know it. Whoever has a use of its own for it
    keeps that.
    """

    SIGNAL = signal.SIGURG

    @classmethod
    def expect(cls):
        os.register_at_fork(after_in_child=cls.listen)

    @classmethod
    def listen(cls):
        if signal.getsignal(cls.SIGNAL) is signal.SIG_DFL:
            signal.signal(cls.SIGNAL, lambda *_: generators.reseed_child())
            signal.siginterrupt(cls.SIGNAL, False)  # Native code may not know how to begin again.

    @classmethod
    def tell(cls):
        """Before they get any work of this process's: signals come first."""
        if os.getpid() == 1:
            try:
                os.kill(-1, cls.SIGNAL)  # All of this pid namespace but this one (kill(2)).
            except ProcessLookupError:
                pass  # There are none.


# ==== reseed
"""Makes the random numbers and ids of a restored process as distinct as those of a cold one.

    watch, before the code loads -> prepare, before the snapshot -> reseed, also as a rehearsal -> restored

prepare does all the searching, so that a restore pays only for the libraries that the function uses.
"""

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

TORCH_CHOSEN_SEED_MAX = 1 << 32  # PyTorch's own seeds have 64 random bits.
NUMPY_GENERATORS_MAX = 4096  # the newest ones; a handler may make a generator for each invocation
SQLITE_MODULES = ("_sqlite3", "pysqlite3._sqlite3", "apsw")

fork_hooks = []  # (before, after_in_child) of code outside the standard library
unseeded = weakref.WeakValueDictionary()  # id -> a random.Random that the system has seeded
numpy_entropy = deque(maxlen=NUMPY_GENERATORS_MAX)  # what numpy has drawn from the system for generators without a seed
torch_seeds = []  # the last argument of torch.manual_seed
steps = []  # of reseed, for this process's libraries


def number(size: int) -> int:
    return int.from_bytes(os.urandom(size), "little")


def watch() -> None:
    watch_fork_hooks()
    watch_random()
    base.part("imports").Finder("numpy.random", watch_numpy)
    base.part("imports").Finder("torch", watch_torch)


def watch_fork_hooks() -> None:
    """The standard library's hooks are left out: they discard threads and locks, which a restored process still has."""
    register = os.register_at_fork

    @functools.wraps(register)
    def register_at_fork(**hooks: Callable) -> None:
        register(**hooks)
        caller = sys._getframe(1).f_globals.get("__name__", "").partition(".")[0]
        parent_only = "after_in_parent" in hooks and "after_in_child" not in hooks
        if caller not in sys.stdlib_module_names and not caller.startswith("skep_runner") and not parent_only:
            fork_hooks.append((hooks.get("before"), hooks.get("after_in_child")))

    os.register_at_fork = register_at_fork


def watch_random() -> None:
    plain_seed, plain_setstate = random.Random.seed, random.Random.setstate

    @functools.wraps(plain_seed)
    def seed(self: random.Random, a: object = None, version: int = 2) -> None:
        plain_seed(self, a, version)
        if a is None:
            unseeded[id(self)] = self
        else:
            unseeded.pop(id(self), None)

    @functools.wraps(plain_setstate)
    def setstate(self: random.Random, state: tuple) -> None:
        plain_setstate(self, state)
        unseeded.pop(id(self), None)

    random.Random.seed, random.Random.setstate = seed, setstate


def watch_numpy(module: types.ModuleType) -> None:
    draw = getattr(getattr(module, "bit_generator", None), "randbits", None)

    def randbits(bits: int) -> int:
        entropy = draw(bits)
        # A copied or unpickled generator gets its state afterwards.
        if sys._getframe(1).f_globals.get("__name__") not in ("numpy.random._pickle", __name__):
            numpy_entropy.append(entropy)
        return entropy

    if draw is not None:
        module.bit_generator.randbits = randbits


def watch_torch(torch: types.ModuleType) -> None:
    plain = getattr(torch, "manual_seed", None)

    @functools.wraps(plain)
    def manual_seed(seed: int) -> object:
        generator = plain(seed)
        torch_seeds[:] = [int(seed) % (1 << 64)]
        return generator

    for module in (torch, sys.modules.get("torch.random")):
        if plain is not None and module is not None:
            module.manual_seed = manual_seed


def instances(kind: type | tuple) -> list:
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


def numpy_steps() -> Iterator[Callable]:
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


def torch_steps() -> Iterator[Callable]:
    torch = sys.modules.get("torch")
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


def native_steps() -> Iterator[Callable]:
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


def id_steps() -> Iterator[Callable]:
    object_id = getattr(sys.modules.get("bson.objectid"), "ObjectId", None)

    def reseed_bson() -> None:
        object_id._pid = None  # bson draws its five random bytes again when the pid differs.
        object_id._inc = number(3)

    if object_id is not None:
        yield reseed_bson
    uuid = sys.modules.get("uuid")

    def reseed_uuid1() -> None:
        uuid._generate_time_safe = None  # libuuid keeps its random node and clock sequence.
        uuid._node = number(6) | 1 << 40  # The multicast bit marks a random node.

    if uuid is not None:
        yield reseed_uuid1


def duckdb_steps() -> Iterator[Callable]:
    """Each connection has a generator."""
    duckdb = sys.modules.get("duckdb")
    if not hasattr(duckdb, "DuckDBPyConnection"):
        return

    def reseed_connection(reference: weakref.ref) -> None:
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


def authkey_steps() -> Iterator[Callable]:
    """Running children of multiprocessing know the old key, and need it."""
    process = sys.modules.get("multiprocessing.process")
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
    tempfile = sys.modules.get("tempfile")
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
            base.print_error(error)


# ==== async
"""Handlers that are `async def`."""

import os
import socket
import time


class AsyncRunner(base.Runner):
    """Runs `async def` handlers on one event loop, on the main thread."""

    def __init__(self, channel, handler, concurrency):
        super().__init__(channel, handler, concurrency)
        self.tasks = {}
        self.stopped = None

    def on_invoke(self, ident, name, left_ms, data, attempt):
        import asyncio

        context = self.begin(ident, name, left_ms, attempt)
        if context is None or self.refuse(ident, context):
            return
        if len(self.running) > self.concurrency:
            del self.running[ident]
            self.result(ident, base.LIMIT, b"more concurrent invocations than the runner offered")
            return
        task = asyncio.get_running_loop().create_task(self.run_async(ident, context, data))
        self.tasks[ident] = task
        task.add_done_callback(lambda _: self.on_done(ident, context, task))

    def on_done(self, ident, context, task):
        if self.tasks.get(ident) is task:
            del self.tasks[ident]
        if self.running.get(ident) is context:  # canceled before its first step
            self.end(ident, base.CANCELED, b"canceled before it began")

    async def run_async(self, ident, context, data):
        import asyncio

        try:
            left = None if context.deadline is None else context.deadline - time.monotonic()
            async with asyncio.timeout(left) as limit:
                value = self.handler.call(data, context)
                while base.is_awaitable(value):  # A decorator may answer without the coroutine, or return it.
                    value = await value
        except BaseException as error:
            if os.getpid() != self.pid:
                base.part("children").leave_child(error)
            if context.canceled and isinstance(error, asyncio.CancelledError):
                self.end(ident, base.CANCELED, b"canceled")
            elif isinstance(error, TimeoutError) and limit.expired():
                self.end(ident, base.TIMEOUT, b"deadline exceeded")
            else:
                self.finish(ident, context, error=error, data=data)
        else:
            self.finish(ident, context, value)

    def end(self, ident, status, text):
        self.running.pop(ident, None)
        self.result(ident, status, text)

    def on_cancel(self, ident):
        super().on_cancel(ident)
        task = self.tasks.get(ident)
        if task is not None:
            task.cancel()

    def on_readable(self):
        import asyncio

        try:
            frame = self.channel.receive(socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        if frame is None or not self.dispatch(frame):
            asyncio.get_running_loop().remove_reader(self.channel.sock)
            self.stopped.set()

    async def main(self):
        import asyncio

        self.stopped = asyncio.Event()
        asyncio.get_running_loop().add_reader(self.channel.sock, self.on_readable)
        await self.stopped.wait()
        while self.tasks:
            await asyncio.wait(list(self.tasks.values()))
            await asyncio.sleep(0)  # let on_done run

    def serve(self):
        import asyncio

        asyncio.run(self.main())
