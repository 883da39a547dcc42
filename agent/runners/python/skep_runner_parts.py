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
    if handler.wants_bytes or not handler.takes_payload or data.lstrip()[:1] not in (b"{", b"[", b'"'):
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


# ==== logging
"""Changes a module of the standard library as it is imported."""

import importlib.util


def find_spec(name):
    spec = importlib.util.find_spec(name)
    spec.loader = Loader(spec.loader)
    return spec


class Loader:
    def __init__(self, loader):
        self.loader = loader

    def create_module(self, spec):
        return self.loader.create_module(spec)

    def exec_module(self, module):
        """logging.info is in the log where the function configures nothing: functions are written with that in mind."""
        module.__spec__.loader = module.__loader__ = self.loader
        self.loader.exec_module(module)
        module.root.setLevel(module.INFO)
        module.lastResort.setLevel(module.NOTSET)


# ==== snapshot
"""A process that was made from a memory snapshot."""

import os
import signal
import struct
import sys
import time

REHEARSALS = 10  # CPython adapts a function after eight calls.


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
            reseed(entropy)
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
    reseed(os.urandom(base.ENTROPY_BYTES))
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


def reseed(entropy):
    """Gives this clone of a memory snapshot random numbers and temporary names of its own."""
    import random

    random.seed(entropy)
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
            signal.signal(cls.SIGNAL, lambda *_: reseed(os.urandom(base.ENTROPY_BYTES)))
            signal.siginterrupt(cls.SIGNAL, False)  # Native code may not know how to begin again.

    @classmethod
    def tell(cls):
        """Before they get any work of this process's: signals come first."""
        if os.getpid() == 1:
            try:
                os.kill(-1, cls.SIGNAL)  # All of this pid namespace but this one (kill(2)).
            except ProcessLookupError:
                pass  # There are none.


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
                value = await self.handler.call(data, context)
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
