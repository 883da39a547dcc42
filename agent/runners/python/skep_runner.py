"""The Python runner, started by an agent with the channel on descriptor 3:

    python3 -I -B skep_runner.py DIR FILE.py:FUNCTION

A handler is a function of one payload, or of a payload and a context:

    def resize(payload): ...
    def resize(payload: bytes, context): ...
    async def resize(payload): ...

The payload is the input decoded from JSON (None when it is empty), in UTF-8, with a byte-order mark
or without, or in UTF-16; or the input's bytes when it is not JSON; always bytes when the parameter is
annotated with `bytes`. A second parameter without a default, or any parameter called `context`, gets
the Context. bytes, bytearray and memoryview results are the output as they are; everything else is
encoded as JSON (the parts "signature" and "result" have the rules). An exception makes the invocation fail
with its type, its message and the lines of the function's own code; the traceback goes to the log. After
a skep.Final no further attempt is made:

    import skep
    def resize(payload):
        raise skep.Final("there is no such picture")

A parameter annotated with `BinaryIO` gets a file, and a result may be a file: skep_runner_large.py.

A handler that yields, plain or async, streams its output: skep_runner_streams.py.

A web function's handler may also be a WSGI or ASGI application: skep_runner_web.py.

The manifest's `arguments` and `batch` change how it is called: skep_runner_handlers.py.

The same module calls other functions: skep_runner_calls.py.

The handler's module may define hooks around a memory snapshot, plain functions without parameters:

    def before_snapshot(): ...   # all is loaded: close what cannot be carried, such as connections
    def after_restore(): ...     # in each instance made from it, before its first invocation

The class of a handler CLASS.METHOD may have them as methods.
When before_snapshot fails, no snapshot is made; an instance whose after_restore fails is given up.
Before after_restore SKEP_INSTANCE and SKEP_NODE are the new instance's, after-fork hooks have run, and the
generators of the part "reseed" are its own, also in processes that the function has forked. Where the
module has skep_restored(entropy: bytes, unix_us: int), that comes first and reseeds its own generators.

SIGTERM comes when the instance is to end, in a handler that has not returned though its invocation is
over, too. The module may have its own handler for it. Without one it ends such an invocation by a
SystemExit, so that `finally` and `with` do their work; soon after comes SIGKILL.

Standard library only, Python 3.10. The protocol is common/runner/runner_protocol.h. With one invocation at
a time the handler runs on the main thread; with more (SKEP_CONCURRENCY), on that many threads, or,
when it is `async def`, all on one event loop, which is that of its set-up (the part "loop").
"""

import importlib.util  # Functions also use it after a plain `import importlib`.
import json
import os
import re
import signal
import socket
import struct
import sys
import threading
import time
import types

if sys.version_info < (3, 10):
    sys.exit("skep-runner: %s is Python %d.%d, but functions need 3.10 or later" % (sys.executable, *sys.version_info[:2]))

READY, INVOKE, RESULT, CANCEL, PARK, RESTORED, STOP, WARM, ASK, ANSWER, ITEM, CREDIT = range(1, 13)
INVOKE_TRACED = 0x42
FLAG_FIRST, FLAG_MORE, FLAG_NAMED, FLAG_ITEMS, FLAG_HTTP, FLAG_EXPLICIT = 1, 2, 4, 8, 16, 32
FLAG_OUTPUT_IN_PARTS, FLAG_INPUT_IN_PARTS = 64, 128
INVOKE_FLAGS = FLAG_ITEMS | FLAG_HTTP | FLAG_EXPLICIT | FLAG_OUTPUT_IN_PARTS | FLAG_INPUT_IN_PARTS
FLAGS_UPLOAD = FLAG_HTTP | FLAG_INPUT_IN_PARTS  # together: the input is a request's head, and its body follows as items
KIND_NONE, KIND_JSON, KIND_BYTES, KIND_HTTP, KIND_TEXT, KIND_END = range(6)  # common/runner/item_kind.h
KIND_IN_PARTS = 0x80
# Wire numbers of enum status_code (common/status.h).
OK, INVALID, LIMIT, TIMEOUT, CANCELED, FAILED = 0, 1, 4, 7, 8, 14

SITE_FOLDER = "/opt/skep/site"  # on PYTHONPATH if the function has Python packages, or hides the node's
RUNNER_FD = 3
ARG_FINAL = 1  # of a RESULT that is an error: another attempt would fail as well
HEADER = struct.Struct("<BBHIQQ")
NAME = struct.Struct("<QQ")
TRACE_HEAD = struct.Struct("<HQB")  # the size of what follows it; queue_us; flags
TRACE_PARENT_BYTES = 55
VERSION = 1
FEATURES = 31 if "SKEP_WEB" in os.environ else 7  # items, parts, trace; uploads, input beyond the credit
PACKET_DATA_MAX = 32 << 10
FRAME_BYTES_MAX = 4 << 20
LARGE_BYTES_MAX = 1 << 30
SPAWN_ADVICE = "; a spawn can return up to 1 GiB"
ASK_EXTRA_BYTES = 9 << 10
FRAMES_OPEN_MAX = 8
CONCURRENCY_MAX = 1024
ENTROPY_BYTES = 48
ERROR_BYTES_MAX = 4096
ERROR_LINES_MAX = 5
EXIT_STOPPED, EXIT_CHANNEL, EXIT_USAGE, EXIT_LOAD = 0, 1, 2, 3

RUNNER_FILES = __file__.removesuffix(".py")  # This one and its parts.
BASE32 = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"  # Crockford's, as common/ids.c has it

CO_VARARGS, CO_VARKEYWORDS, CO_ASYNC = 0x04, 0x08, 0x80 | 0x200  # a coroutine, or an async generator
GENERATORS = GENERATOR, ASYNC_GENERATOR = types.GeneratorType, types.AsyncGeneratorType
BINARY = (bytes, bytearray, memoryview)
FINISHED = frozenset((*BINARY, dict, list, str, int, float, bool, type(None)))  # the usual results, which need no closer look
BY_POSITION = ""  # in place of a parameter's name


def log(text):
    """One line on standard error, which is the instance's log."""
    try:
        sys.stderr.write(f"skep-runner: {text}\n")
        sys.stderr.flush()
    except (OSError, ValueError):
        pass  # A log that cannot be written has nobody to be told.


class Final(Exception):
    """Raised by a handler: the invocation has failed for good, so no further attempt is made."""

    __module__ = "skep"


class Output:
    """A result that is sent as it is, with its kind."""

    __slots__ = ("data", "kind")

    def __init__(self, data: bytes, kind: int) -> None:
        self.data, self.kind = data, kind


class ProtocolError(Exception):
    """A packet that cannot be used; the text says why."""


def take_trace(name: tuple | None, data: memoryview) -> tuple[tuple, memoryview]:
    """Moves the trace (common/runner/runner_trace.h) from the data to the name."""
    size, queue_us, flags = TRACE_HEAD.unpack_from(data) if len(data) >= TRACE_HEAD.size else (0, 0, 0)
    if name is None or not TRACE_HEAD.size + TRACE_PARENT_BYTES <= 2 + size <= len(data):
        raise ProtocolError("traced packet lacks its name or its trace")
    return (*name, str(data[TRACE_HEAD.size : 2 + size], "latin-1"), queue_us, bool(flags & 1)), data[2 + size :]


class Frames:
    """Assembles frames from packets: the twin of common/runner/runner_frames.c."""

    def __init__(self):
        self.open = {}  # (type, id) -> [status, arg, bytearray, name]; oldest first

    def take(self, packet):
        """Takes one packet; (type, status, id, arg, data, name) when it ends a frame, else None.

        The status of an INVOKE has its INVOKE_FLAGS above its own 16 bits. Its name is the two halves of the invocation's ID, and
        behind them, if it has a trace context: that, queue_us and cold.
        """
        if len(packet) < HEADER.size:
            raise ProtocolError(f"{len(packet)} bytes are shorter than the header")
        kind, flags, status, size, ident, arg = HEADER.unpack_from(packet)
        data = packet[HEADER.size:]
        if traced := kind == INVOKE_TRACED:
            kind = INVOKE
        elif not READY <= kind <= CREDIT:
            raise ProtocolError(f"packet has unknown type {kind}")
        if flags & INVOKE_FLAGS and kind != INVOKE:
            raise ProtocolError(f"packet has unknown flags {flags:#x}")
        if size > PACKET_DATA_MAX or size != len(data):
            raise ProtocolError(f"packet says {size} data bytes and has {len(data)}")
        name = None
        if flags & FLAG_NAMED:
            if kind != INVOKE or not flags & FLAG_FIRST or size < NAME.size:
                raise ProtocolError(f"packet of type {kind} has no name")
            name, data = NAME.unpack_from(data), data[NAME.size:]
        if traced:
            name, data = take_trace(name, data)
        if flags & INVOKE_FLAGS and kind == INVOKE:
            status |= (flags & INVOKE_FLAGS) << 16
        key = (kind, ident)
        if flags & FLAG_FIRST:
            self.open.pop(key, None)
            if not flags & FLAG_MORE:
                return kind, status, ident, arg, bytes(data), name
            if len(self.open) == FRAMES_OPEN_MAX:
                del self.open[next(iter(self.open))]
            self.open[key] = [status, arg, bytearray(), name]
        frame = self.open.get(key)
        if frame is None:
            raise ProtocolError(f"packet continues frame {ident}, which was never started")
        if len(frame[2]) + len(data) > FRAME_BYTES_MAX + (ASK_EXTRA_BYTES if kind == ANSWER else 0):
            del self.open[key]
            raise ProtocolError(f"frame {ident} is over the limit of {FRAME_BYTES_MAX} bytes")
        frame[2] += data
        if flags & FLAG_MORE:
            return None
        del self.open[key]
        return kind, frame[0], ident, frame[1], bytes(frame[2]), frame[3]

    def drop(self, kind, ident):
        return self.open.pop((kind, ident), None) is not None


class Channel:
    """Whole frames in and out of descriptor 3. One thread at a time receives; any may send."""

    def __init__(self, fd):
        self.sock = socket.socket(fileno=fd)
        if self.sock.type != socket.SOCK_SEQPACKET:
            raise OSError(f"descriptor {fd} is not a SOCK_SEQPACKET socket")
        self.sock.setblocking(True)
        self.sock.set_inheritable(False)
        self.frames = Frames()
        self.lock = threading.Lock()
        self.reading = threading.RLock()
        # One byte more than a packet may have, so that a longer one shows.
        self.packet = memoryview(bytearray(HEADER.size + PACKET_DATA_MAX + 1))

    def _ended(self):
        """An empty packet and the end of the channel look alike to recv."""
        import select

        poller = select.poll()
        poller.register(self.sock, select.POLLRDHUP)
        return bool(poller.poll(0))

    def receive(self, flags=0):
        """The next frame; None at the end of the channel.

        With MSG_DONTWAIT, BlockingIOError when there is none.
        """
        while True:
            try:
                with self.reading:
                    size = self.sock.recv_into(self.packet, 0, flags)
                    if size == 0 and self._ended():
                        return None
                    frame = self.frames.take(self.packet[:size])
            except ConnectionError:
                return None
            except ProtocolError as error:
                log(f"packet ignored: {error}")
                continue
            if frame is not None:
                if frame[0] < ANSWER:
                    return frame
                if frame[0] == ANSWER:
                    part("asks").on_answer(frame)
                else:
                    part("stream").on_frame(frame)

    def send(self, kind, ident=0, arg=0, status=OK, data=b""):
        with self.lock:
            if len(data) <= PACKET_DATA_MAX:
                header = HEADER.pack(kind, FLAG_FIRST, status, len(data), ident, arg)
                self._send_packet(header, data)
                return
            view = memoryview(data)
            for at in range(0, len(view), PACKET_DATA_MAX):
                part = view[at : at + PACKET_DATA_MAX]
                flags = FLAG_FIRST if at == 0 else 0
                if at + len(part) < len(view):
                    flags |= FLAG_MORE
                self._send_packet(HEADER.pack(kind, flags, status, len(part), ident, arg), part)

    def _send_packet(self, header, data):
        try:
            self.sock.sendmsg((header, data))
        except (BrokenPipeError, ConnectionError):
            self.interrupt()

    def interrupt(self):
        """Makes receive answer None once what had arrived is read."""
        try:
            self.sock.shutdown(socket.SHUT_RD)
        except OSError:
            pass


class Context:
    """What a handler may know about its invocation."""

    __slots__ = ("_name", "attempt", "deadline", "_canceled", "_look", "_parent", "_ident", "_flags", "_stream", "_http", "_limit", "_failed")

    def __init__(self, name, left_ms, attempt=0, look=None, ident=0):
        self._name = name
        self._ident, self._flags, self._stream = ident, attempt >> 16, None
        # 1 for the first try, 2 for the one after that; None when the agent is of a version that does not tell.
        self.attempt = attempt & 0xFFFF or None
        self._look = look
        # On time.monotonic()'s clock; None without a timeout.
        self.deadline = time.monotonic() + left_ms / 1000 if 0 < left_ms < 1 << 62 else None
        self._canceled = False

    @property
    def invocation_id(self):
        """As `skep why` takes it, and the same in all attempts; None when the agent is of a version that does not tell."""
        if self._name is None:
            return None
        number = self._name[0] << 64 | self._name[1]
        return "v-" + "".join(BASE32[number >> shift & 31] for shift in range(125, -1, -5))

    @property
    def trace(self) -> dict[str, str]:
        """The caller's W3C trace context as headers, for opentelemetry.propagate.extract; empty without one."""
        text = self._traced(2) or ""
        return {key: value for key, value in (("traceparent", text[:TRACE_PARENT_BYTES]), ("tracestate", text[TRACE_PARENT_BYTES:])) if value}

    @property
    def queue_us(self) -> int | None:
        """How long this attempt has waited for an instance; None without a trace context."""
        return self._traced(3)

    @property
    def cold(self) -> bool | None:
        """Whether that instance had to start; None without a trace context."""
        return self._traced(4)

    def _traced(self, at: int) -> object:
        return self._name[at] if len(self._name or ()) > at else None

    @property
    def http(self) -> object:
        """The request of a web function; None in other functions."""
        return getattr(self, "_http", None)

    @property
    def remaining_ms(self):
        """Milliseconds left, 0 when the timeout has passed; None without one."""
        if self.deadline is None:
            return None
        left = self.deadline - time.monotonic()
        return int(left * 1000) if left > 0 else 0

    @property
    def canceled(self):
        """True once the caller has given up, or the time is over. Handlers that run long may ask now and then."""
        if not self._canceled and self._look is not None:
            self._look()
        return self._canceled


def is_awaitable(value: object) -> bool:
    """Asks the type, as `await` does: a dictionary with attribute access may answer to any name."""
    return hasattr(type(value), "__await__")


def is_bytes(annotation: object) -> bool:
    return annotation is bytes or (isinstance(annotation, str) and annotation == "bytes")


def is_file(annotation: object) -> bool:
    name = annotation if isinstance(annotation, str) else getattr(annotation, "__name__", "")
    return name.rpartition(".")[2] in ("BinaryIO", "BufferedReader", "BufferedIOBase", "IO[bytes]") or str(annotation) == "typing.IO[bytes]"


def is_readable(value: object) -> bool:
    """The wrappers of tempfile get `read` from __getattr__."""
    return hasattr(type(value), "read") or (hasattr(type(value), "__enter__") and hasattr(value, "read"))


class Handler:
    """The user's function and how to call it."""

    wants_file = False
    inherits_settings = True  # Its threads begin with what the set-up has set for the main thread.

    def __init__(self, function, folder, module, name):
        self.function = function
        self.folder = folder
        self.module = module
        home = sys.modules.get(getattr(function, "__module__", None))
        self.restored = getattr(home, "skep_restored", None) or getattr(module, "skep_restored", None)
        self.warning = ""  # about its signature; added to each error
        self.read_signature(name)

    def read_signature(self, name):
        function = self.function
        code = function.__code__ if type(function) is type(load) and not function.__dict__ else None
        names = code.co_varnames[: code.co_argcount + code.co_kwonlyargcount] if code else ()
        if not code or code.co_kwonlyargcount or code.co_flags & CO_VARARGS or names[1:] not in ((), ("context",), ("ctx",)):
            part("signature").read(self, name)
            return
        # How each argument is passed: BY_POSITION, by a keyword, or None for not at all.
        self.payload_as, self.context_as = BY_POSITION if names else None, None
        if names[1:] == ("context",) or (names[1:] and not function.__defaults__):
            self.context_as = BY_POSITION
        self.is_async = bool(code.co_flags & CO_ASYNC)
        self.read_annotation(function.__annotations__.get(names[0]) if names else None)

    def read_annotation(self, annotation: object) -> None:
        """Of the payload's parameter. Neither bytes nor a file is decoded."""
        self.wants_file = is_file(annotation)
        self.wants_bytes = self.wants_file or is_bytes(annotation)

    def hook(self, name):
        """Calls the hooks of that name. The module's hooks run around those of the instance that the runner has made."""
        owners = (self.module, PARTS.get("instance"))
        for owner in reversed(owners) if name == "before_snapshot" else owners:
            function = getattr(owner, name, None)
            if function is not None and hasattr(function(), "__await__"):
                raise TypeError(f"{name} is async; hooks must be synchronous functions")

    def decode(self, data):
        if self.wants_bytes:
            return data
        if not data:
            return None
        try:
            return json.loads(data.decode("utf-8"))
        except (ValueError, RecursionError):  # UnicodeDecodeError is a ValueError
            return part("input").decode_marked(data)

    def call(self, data, context):
        """What the function returns: a coroutine when it is async."""
        return self.apply(None if self.payload_as is None else self.decode(data), context)

    def apply(self, payload, context):
        if self.payload_as == BY_POSITION and self.context_as is None:  # The usual call needs no list and no dictionary.
            return self.function(payload)
        args, keywords = [], {}
        if self.payload_as == BY_POSITION:
            args.append(payload)
        elif self.payload_as is not None:
            keywords[self.payload_as] = payload
        if self.context_as == BY_POSITION:
            args.append(context)
        elif self.context_as is not None:
            keywords[self.context_as] = context
        return self.function(*args, **keywords)

    def describe(self, error, more=""):
        """The error text: type and message, the innermost lines of the function's own code, and more."""
        import traceback

        text = "".join(traceback.format_exception_only(error)).strip()
        frames = [
            f for f in traceback.extract_tb(error.__traceback__) if not f.filename.startswith(RUNNER_FILES)
        ]
        own = [f for f in frames if f.filename.startswith(self.folder + "/")] or frames
        lines = [
            f"  {f.filename.removeprefix(self.folder + '/')}:{f.lineno} in {f.name}: {f.line or ''}"
            for f in own[-ERROR_LINES_MAX:]
        ]
        return cut("\n".join([advised(text), *lines]) + more + self.warning)


def advised(text: str) -> str:
    """Adds the remedy to a failed import of a package in src/."""
    missing = text.partition("No module named '")[2].partition("'")[0]
    if missing.isidentifier() and os.path.isdir(f"/app/src/{missing}"):
        return f"{text}; to import from src/, set env: {{PYTHONPATH: /app/src}}"
    return text


def cut(text):
    """The text's bytes, at most ERROR_BYTES_MAX."""
    data = text.encode("utf-8", "backslashreplace")
    if len(data) <= ERROR_BYTES_MAX:
        return data
    return data[: ERROR_BYTES_MAX - 3].decode("utf-8", "ignore").encode() + b"..."


def json_text(value: object) -> str:
    """Raises for what only the part "result" can encode or explain."""
    text = ENCODER.encode(value)
    if CONVERTED_KEY.search(text):
        part("result").check_keys(text)
    return text


ENCODER = json.JSONEncoder(
    ensure_ascii=False, allow_nan=False, separators=(",", ":"), default=lambda value: part("result").convert(value)
)
CONVERTED_KEY = re.compile(r'"(?:[-0-9][-+.0-9e]*|true|false|null)":')  # may equal a key that was a string


def encode(value, limit=FRAME_BYTES_MAX):
    """The output's bytes, or an error (status, text)."""
    if isinstance(value, memoryview):
        value = value.tobytes()
    if not isinstance(value, (bytes, bytearray)):
        try:
            value = json_text(value).encode("utf-8")
        except Exception:
            try:
                value = part("result").encode(value)
            except Exception as error:
                return FAILED, cut(f"the result is neither bytes nor JSON: {error}")
    if len(value) > limit:
        return LIMIT, cut(f"the output of {len(value)} bytes is over the limit of {limit} bytes")
    return OK, value


def flush():
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except (OSError, ValueError, AttributeError):
            pass


def print_error(error):
    import traceback

    try:
        whole = traceback.TracebackException.from_exception(error)
        parts = [whole]
        for part in parts:
            own = [f for f in part.stack if not f.filename.startswith((RUNNER_FILES, "<frozen importlib")) and f.name != "import_module"]
            if own or isinstance(error, (ImportError, SyntaxError)):  # Otherwise the runner itself may be at fault.
                part.stack[:] = own
            parts += filter(None, (part.__cause__, part.__context__, *(getattr(part, "exceptions", None) or ())))
        sys.stderr.write("".join(whole.format()))
    except Exception as second:  # a traceback that cannot be printed is no reason to end
        log(f"the traceback cannot be printed: {second!r}")


class Runner:
    def __init__(self, channel, handler, concurrency):
        self.channel = channel
        self.handler = handler
        self.concurrency = concurrency
        self.running = {}  # id -> Context
        self.lock = threading.Lock()
        self.pool = None
        self.pid = os.getpid()
        self.stopped_by_agent = False
        self.handling = False  # the main thread is in the handler, and reads no frames
        self.ahead = []  # frames that were read meanwhile

    def result(self, ident, status, data=b"", arg=0):
        flush()
        self.channel.send(RESULT, ident, arg, status, data)
        reap(not self.running)

    def finish(self, ident, context, value=None, error=None, data=b""):
        """Answers: a result on success, the error's text otherwise. data: the input."""
        if os.getpid() != self.pid:
            part("children").leave_child(error)
        stream, large = context._stream, None  # large: a file, or more bytes than a frame takes
        if error is None:
            if type(value) is Output:
                arg, value = value.kind, value.data
            else:
                arg = KIND_BYTES if isinstance(value, BINARY) else KIND_JSON
            spawned = context._flags & FLAG_OUTPUT_IN_PARTS
            status, text = encode(value, LARGE_BYTES_MAX if spawned else FRAME_BYTES_MAX)
            if status == LIMIT:
                text, arg = text + (b"" if spawned else SPAWN_ADVICE.encode()), ARG_FINAL
            elif status != OK:
                large, arg = value if stream is None and is_readable(value) else None, 0
            elif len(text) > FRAME_BYTES_MAX and stream is None:
                large = text
        else:
            print_error(error)
            try:
                status, text = FAILED, self.handler.describe(error, part("input").blame(self.handler, data))
            except Exception as second:
                status, text = FAILED, cut(f"{type(error).__name__} (no text: {second!r})")
            arg = ARG_FINAL if isinstance(error, Final) else 0
        if large is not None:
            self.answer_after(ident, context, part("large").result_of, context, large, arg)
        elif stream is None:
            self.answer(ident, context, status, text, arg)
        elif status == OK and (stream.large is not None or stream.fills_a_part(text)):
            self.answer_after(ident, context, stream.end, status, text, arg)
        else:
            self.answer(ident, context, *stream.end(status, text, arg))

    def answer_after(self, ident: int, context: Context, transfer: object, *args: object) -> None:
        """transfer(*args) blocks while it sends the output's parts, and returns the status, data and arg of the RESULT."""
        self.answer(ident, context, *transfer(*args))

    def answer(self, ident: int, context: Context, status: int, text: bytes, arg: int) -> None:
        if status != OK:
            context._failed = True
        with self.lock:
            if self.running.get(ident) is context:
                del self.running[ident]
        self.result(ident, status, text, arg)

    def look(self):
        """Reads what has arrived while the main thread is in the handler, for the sake of a CANCEL."""
        if not self.lock.acquire(blocking=False):
            return
        try:
            known = len(self.ahead)
            while self.handling and None not in self.ahead and os.getpid() == self.pid:
                try:
                    self.ahead.append(self.channel.receive(socket.MSG_DONTWAIT))
                except BlockingIOError:
                    break
            for frame in self.ahead:
                if frame is not None and frame[0] == CANCEL and frame[2] in self.running:
                    self.running[frame[2]]._canceled = True
            if len(self.ahead) > known:
                self.wake_streams()
        finally:
            self.lock.release()

    def on_sigterm(self, *_):
        """Takes no more; ends a handler that goes on though its invocation is over."""
        if os.getpid() != self.pid:
            part("children").end_by_default(signal.SIGTERM)
            return
        self.look()
        self.channel.interrupt()
        running = list(self.running.values())
        if running and all(context._canceled or context.remaining_ms == 0 for context in running):
            if not self.handling:
                leave(128 + signal.SIGTERM)  # Threads cannot be ended one by one.
            raise SystemExit("the invocation is over and the instance is stopping")

    def begin(self, ident, name, left_ms, attempt=0):
        """The invocation's Context, or None when it is running already."""
        context = Context(name, left_ms, attempt, self.look if self.concurrency == 1 else None, ident)
        with self.lock:
            if ident in self.running:
                log(f"invocation {ident} is already running")
                return None
            self.running[ident] = context
        return context

    def refuse(self, ident, context):
        """Answers an invocation that need not begin; False when it must run."""
        if context._canceled:
            status, text = CANCELED, b"canceled before it began"
        elif context.remaining_ms == 0:
            status, text = TIMEOUT, b"the deadline passed before it began"
        else:
            return False
        with self.lock:
            self.running.pop(ident, None)
        self.result(ident, status, text)
        return True

    def run_sync(self, ident, context, data):
        """Runs one invocation on the calling thread."""
        if self.refuse(ident, context):
            return
        try:
            if context._flags & FLAGS_UPLOAD == FLAG_INPUT_IN_PARTS or self.handler.wants_file:
                data = part("large").input_of(self.handler, context, data)
            value = self.handler.call(data, context)
            if type(value) not in FINISHED:
                value = self._complete(value, context)
        except BaseException as error:  # SystemExit ends an invocation, not the runner
            self.finish(ident, context, error=error, data=data)
        else:
            self.finish(ident, context, value)

    def _complete(self, value: object, context: Context) -> object:
        """Runs a coroutine or a generator that the handler has returned."""
        if is_awaitable(value) or type(value) is ASYNC_GENERATOR:
            return part("loop").run(self._await(value, context))
        return part("stream").drain(context, value) if type(value) is GENERATOR else value

    @staticmethod
    async def _await(value, context=None):
        while is_awaitable(value):
            value = await value
        return await part("stream").adrain(context, value) if type(value) in GENERATORS else value

    def on_invoke(self, ident, name, left_ms, data, attempt):
        context = self.begin(ident, name, left_ms, attempt)
        if context is None:
            return
        if self.concurrency == 1:
            self.handling = True
            self.run_sync(ident, context, data)
            with self.lock:  # Nobody reads the channel but this thread from here on.
                self.handling = False
            return
        if self.pool is None:
            self.pool = part("threads").Pool(self)
        if len(self.running) > self.concurrency:
            with self.lock:
                del self.running[ident]
            self.result(ident, LIMIT, b"more concurrent invocations than the runner offered")
            return
        self.pool.submit(ident, context, data)

    def on_cancel(self, ident):
        if self.channel.frames.drop(INVOKE, ident):
            self.result(ident, CANCELED, b"canceled before it began")
            return
        with self.lock:
            context = self.running.get(ident)
        if context is not None:
            context._canceled = True
            if context._stream is not None:
                context._stream.wake()

    def stop_reading(self) -> None:
        """Ends the waits of streams, since no credit and no input can arrive any more."""
        self.ahead.append(None)
        self.wake_streams()

    def wake_streams(self) -> None:
        for context in list(self.running.values()):
            if context._stream is not None:
                context._stream.wake()

    def dispatch(self, frame):
        """Handles one frame; False when it says stop."""
        kind, status, ident, arg, data, name = frame
        if kind == INVOKE:
            self.on_invoke(ident, name, arg, data, status)
        elif kind == CANCEL:
            self.on_cancel(ident)
        elif kind == RESTORED:
            part("snapshot").on_restored(self, ident, arg, data, status)
        elif kind == WARM:
            part("snapshot").on_warm(self, ident)
        elif kind == STOP:
            self.stopped_by_agent = True
            return False
        else:
            log(f"frame of type {kind} ignored")
        return True

    def serve(self):
        while True:
            frame = self.ahead.pop(0) if self.ahead else self.channel.receive()
            if frame is None or not self.dispatch(frame):
                break
        self.stop_reading()
        if self.pool is not None:
            self.pool.executor.shutdown(wait=True)


PARTS = {}  # name -> where its source is, and once it is needed the module
PART = b"\n# ==== "  # begins a part and names it


def read_parts() -> dict:
    """What most functions do without is compiled when it is needed: each start would pay for it. It is read at once,
    so that a runner never meets a part of another version. Parts share nothing but `base`."""
    parts = {}
    for name in ("parts", "values", "snapshot", "calls", "handlers", "large", "streams", *(("web", "asgi") if "SKEP_WEB" in os.environ else ())):
        path = f"{os.path.abspath(RUNNER_FILES)}_{name}.py"
        with open(path, "rb", buffering=0) as file:
            text = file.read()
        at = text.find(PART)
        while at >= 0:
            end = text.find(PART, at + 1)
            parts[text[at + len(PART) : text.index(b"\n", at + 1)].decode()] = path, text, at, end if end >= 0 else None
            at = end
    return parts


def part(name):
    """A part as a module, in which `base` is this one."""
    found = PARTS[name]
    if isinstance(found, tuple):
        path, text, at, end = found
        source = b"\n" * text.count(b"\n", 0, at) + text[at:end]  # so that tracebacks name the right lines
        found = type(sys)(f"skep_runner_{name}")
        found.base = sys.modules[__name__]
        exec(compile(source, path, "exec"), found.__dict__)
        found = PARTS[name] = found if isinstance(PARTS[name], tuple) else PARTS[name]
    return found


def starter(start, pid_of=lambda started: started):
    """Has a function that starts a process go through the part that knows what children need."""

    def begin(*args, **kwargs):
        return part("children").begin(start, pid_of, args, kwargs)

    begin.__name__, begin.__doc__ = start.__name__, start.__doc__
    return begin


def expect_children():
    """Before the function's code is loaded, subprocess above all."""
    import _posixsubprocess

    _posixsubprocess.fork_exec = starter(_posixsubprocess.fork_exec)
    os.forkpty = starter(os.forkpty, lambda started: started[0])
    os.system = starter(os.system, lambda _: 0)  # It waits itself.
    for name in ("fork", "posix_spawn", "posix_spawnp"):
        setattr(os, name, starter(getattr(os, name)))


def expect_threads() -> None:
    """Notes the invocation during which a thread starts. That tells a handler's threads from background threads."""
    plain = threading.Thread.start

    def start(thread: threading.Thread) -> None:
        thread._skep_during = tuple(getattr(PARTS.get("runner"), "running", ()))[:1]
        plain(thread)

    start.__doc__ = plain.__doc__
    threading.Thread.start = start


def reap(idle):
    """Waits for what has lost its parent in the cell, when there is anything."""
    if os.getpid() == 1:
        try:
            found = os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
        except ChildProcessError:
            return
        if found is not None:
            part("children").Orphans.reap(idle)


class LoggingFinder:
    @classmethod
    def find_spec(cls, name, path=None, target=None):
        if name != "logging":
            return None
        sys.meta_path.remove(cls)
        imports = part("imports")
        return imports.find_spec(name, imports.show_info)


class SkepModule:
    """Finds `import skep` where the function has no module of that name. The part "skep" is loaded for any name but Final."""

    @classmethod
    def find_spec(cls, name, path=None, target=None):
        from importlib.machinery import ModuleSpec

        return ModuleSpec(name, cls) if name == "skep" else None

    @staticmethod
    def create_module(spec):
        return None

    @staticmethod
    def exec_module(module):
        module.Final = Final
        module.__getattr__ = SkepModule.attribute

    @staticmethod
    def attribute(name):
        if not name.startswith("_") or name == "__all__":
            if not PARTS:
                PARTS.update(read_parts())
            if name == "Response" and "request" in PARTS:
                return part("request").Response
            if name == "__all__" or name in part("skep").__all__:
                return getattr(part("skep"), name)
        raise AttributeError(f"module 'skep' has no attribute {name!r} inside a function")


def set_up(step: object) -> tuple[object, bool]:
    """What step() returns, and whether it had to be repeated in a running event loop."""
    try:
        return step(), False
    except RuntimeError as error:
        if str(error) != "no running event loop":
            raise
        failed = [error]
    return part("loop").repeat(step, failed), True


def import_file(name: str, path: str) -> types.ModuleType:
    spec = importlib.util.spec_from_file_location(name, path)
    module = sys.modules[name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def load(folder, spec):
    """Imports FILE.py from folder and returns the Handler of FUNCTION (which may have dots).

    The module's name is the file's own, unless the standard library has it.
    """
    path, _, name = spec.rpartition(":")
    if not path.endswith(".py") or not name:
        raise ValueError(f"handler {spec!r} is not FILE.py:FUNCTION")
    path = os.path.normpath(path)
    full = os.path.join(folder, path)
    if path.startswith(("/", "..")):
        raise ValueError(f"handler {spec!r} is not inside the function's directory")
    if not os.path.isfile(full):
        raise FileNotFoundError(f"no file {path} in the code")
    module_name = path[:-3].replace("/", ".")
    taken = module_name.partition(".")[0]
    if taken in sys.modules or taken in sys.stdlib_module_names or "-" in module_name:
        module, needs_loop = set_up(lambda: import_file("skep_function", full))
    else:
        module, needs_loop = set_up(lambda: importlib.import_module(module_name))
    function = part("signature").find(module, name) if "." in name else getattr(module, name, None)
    if not callable(function):
        raise AttributeError(f"{path} has no function {name}")
    if "SKEP_WEB" in os.environ:
        handler = part("web").handler_of(function, folder, module, name, Handler)
    else:
        kind = part("named").NamedHandler if os.environ.get("SKEP_ARGUMENTS") == "named" else Handler
        handler = kind(function, folder, module, name)
    if needs_loop and not handler.is_async:
        raise RuntimeError(f"the import of {path} needs a running event loop, which only an async handler has; make {name} async")
    if "SKEP_BATCH" in os.environ:
        part("batch").install(handler, name, os.environ["SKEP_BATCH"])
    return handler


def open_log():
    """Lines go to the log at once, whatever they hold."""
    for stream in (sys.stdout, sys.stderr):
        if stream is not None:
            stream.reconfigure(encoding="utf-8", errors="backslashreplace", line_buffering=True)
    import faulthandler

    try:
        faulthandler.enable()
    except (RuntimeError, ValueError, OSError):
        pass  # without a standard error there is nobody to tell


def concurrency_of(environ):
    try:
        wanted = int(environ.get("SKEP_CONCURRENCY", "1")) + int(environ.get("SKEP_CONNECTIONS", "0"))
    except ValueError:
        wanted = 1
    return min(max(wanted, 1), CONCURRENCY_MAX)


def leave(code):
    """Ends without waiting for threads that a function left behind."""
    import atexit

    try:
        atexit._run_exitfuncs()
    except BaseException as error:
        print_error(error)
    flush()
    os._exit(code)


def main(argv):
    open_log()
    if len(argv) != 3:
        log("usage: skep_runner.py DIR FILE.py:FUNCTION")
        return EXIT_USAGE
    try:
        channel = Channel(RUNNER_FD)
    except OSError as error:
        log(f"no runner channel, an agent starts this program: {error}")
        return EXIT_USAGE
    folder = os.path.abspath(argv[1])
    sys.path[:0] = [folder, *filter(None, os.environ.get("PYTHONPATH", "").split(":"))]
    sys.argv = [os.path.join(folder, argv[2].rpartition(":")[0])]
    pid = os.getpid()

    def interrupt(*_):
        channel.interrupt()

    # Process 1 of a pid namespace gets no signal that it has no handler for.
    signal.signal(signal.SIGTERM, interrupt)
    signal.signal(signal.SIGINT, interrupt)
    handlers = [interrupt]
    PARTS.update(read_parts(), channel=channel, handlers=handlers, pid=pid)
    expect_children()
    expect_threads()
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        part("snapshot").expect()
    sys.meta_path.insert(0, LoggingFinder)
    sys.meta_path.append(SkepModule)
    try:
        notice = part("layer").enter() if SITE_FOLDER in sys.path else ""
        loaded = set(sys.modules)
        handler = load(folder, argv[2])
    except BaseException as error:
        if os.getpid() != pid:
            part("children").leave_child(error)
        print_error(error)
        log(advised(f"load {argv[2]}: {type(error).__name__}: {error}"))
        leave(EXIT_LOAD)  # The agent quotes the last line, and freeing the error may print warnings.
    if os.getpid() != pid:
        part("children").leave_child(None)
    concurrency = concurrency_of(os.environ)
    kind = getattr(handler, "runner_kind", part("async").AsyncRunner) if handler.is_async else Runner
    runner = PARTS["runner"] = kind(channel, handler, concurrency)
    handlers.append(runner.on_sigterm)
    if signal.getsignal(signal.SIGTERM) is interrupt:
        signal.signal(signal.SIGTERM, runner.on_sigterm)
    flush()
    names = {name for name in set(sys.modules) - loaded if isinstance(name, str) and name.partition(".")[0] not in sys.stdlib_module_names}
    if not notice and len(names) > 1 and "SKEP_NODE_PACKAGES" not in os.environ:
        notice = part("borrowed").notice(names)
    channel.send(READY, VERSION, concurrency, FEATURES, notice.encode("ascii", "replace"))
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        part("snapshot").park(runner)  # Nothing has run and no thread was made: the moment for it.
    try:
        runner.serve()
        if runner.stopped_by_agent:
            part("children").hear_sigterm()
    except SystemExit:  # of the function's own handler of SIGTERM
        return EXIT_STOPPED
    except BaseException as error:
        print_error(error)
        return EXIT_CHANNEL
    return EXIT_STOPPED


if __name__ == "__main__":
    leave(main(sys.argv))
elif __name__ == "__mp_main__":
    # A child of multiprocessing that was not forked from a runner: it imports its parent's main module.
    sys.meta_path.append(SkepModule)
    if os.environ.get("SKEP_SNAPSHOT") == "memory":
        PARTS.update(read_parts())
        part("snapshot").expect()
        part("snapshot").Family.listen()
