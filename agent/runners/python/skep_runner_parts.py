"""Parts of skep_runner.py (see read_parts there) that run a function: child processes, threads, the event loop and imports."""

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


# ==== threads
"""Plain handlers with a concurrency above 1."""

import contextvars
import sys
from concurrent.futures import ThreadPoolExecutor

current = base.part("current").invocation


def executor_for(handler: object, count: int, name: str) -> ThreadPoolExecutor:
    """Its threads begin with the calling thread's decimal context, gradient mode of PyTorch, and context variables that hold plain values.
    An object, such as a connection, may belong to its thread."""
    if not handler.inherits_settings:
        return ThreadPoolExecutor(count, name)
    decimal, torch = sys.modules.get("decimal"), sys.modules.get("torch")
    arithmetic = decimal.getcontext() if hasattr(decimal, "getcontext") else None
    without_gradients = hasattr(torch, "is_grad_enabled") and not torch.is_grad_enabled()
    variables = contextvars.copy_context()

    def inherit() -> None:
        for variable, value in variables.items():
            if isinstance(value, (bool, int, float, str, bytes)):
                variable.set(value)
        if arithmetic is not None:
            decimal.setcontext(arithmetic.copy())  # Handlers change it in place.
        if without_gradients:
            torch.set_grad_enabled(False)

    return ThreadPoolExecutor(count, name, inherit)


class Pool:
    def __init__(self, runner: object) -> None:
        self.runner = runner
        self.executor = executor_for(runner.handler, runner.concurrency, "invocation")
        self.has_thread = False
        self.warned = False

    def run(self, ident: int, context: object, data: bytes) -> None:
        current.set((ident, context))
        self.runner.run_sync(ident, context, data)

    def submit(self, ident: int, context: object, data: bytes) -> None:
        """Where a limit allows no further thread, the invocation waits for a busy thread. Without any thread it fails."""
        try:
            self.executor.submit(self.run, ident, context, data)
            self.has_thread = True
        except RuntimeError as error:  # The executor has queued the invocation all the same.
            text = f"{error}; raise resources.processes or resources.memory"
            if not self.has_thread:
                self.executor = executor_for(self.runner.handler, self.runner.concurrency, "invocation")
                del self.runner.running[ident]
                self.runner.result(ident, base.LIMIT, text.encode())
            elif not self.warned:
                self.warned = True
                base.log(f"invocations wait for each other: {text}")


# ==== loop
"""The event loop that a handler shares with its set-up: the import, and the constructor of its class.

The set-up runs outside any loop, so it may call asyncio.run or blocking libraries that refuse to work inside one. The handler then
gets the loop that the set-up has left as the main thread's. Only a set-up that fails for lack of a running loop is given one.
"""

import asyncio
import contextlib
import gc
import sys
import threading
import warnings
from collections.abc import Callable, Coroutine, Iterator

NEEDING_NAMES = {"create_task", "get_running_loop"}
COPING_NAMES = {"get_event_loop", "new_event_loop", "RuntimeError", "Exception"}

known = None  # asyncio.run makes the thread forget its loop.


def names_of(function: object) -> set:
    return set(getattr(getattr(function, "__code__", None), "co_names", ()))


def loop_of_thread() -> asyncio.AbstractEventLoop | None:
    """Before Python 3.14, get_event_loop would create a loop."""
    if sys.version_info < (3, 14):
        return getattr(getattr(asyncio.get_event_loop_policy(), "_local", None), "_loop", None)
    with contextlib.suppress(RuntimeError):
        return asyncio.get_event_loop()
    return None


def is_taken(loop: asyncio.AbstractEventLoop) -> bool:
    """Whether a thread of the function runs the loop, or has been started to do so."""
    for thread in threading.enumerate():
        target = getattr(thread, "_target", None) or thread.run
        owner = getattr(target, "__self__", None)
        if owner is loop:
            return True
        if names_of(target) & {"run_forever", "run_until_complete"}:
            named = (target.__globals__.get(name) for name in names_of(target))
            held = (*gc.get_referents(*target.__closure__ or ()), *getattr(owner, "__dict__", {}).values())
            if any(value is loop for value in (*getattr(thread, "_args", ()), *named, *held)):
                return True
    return loop.is_running()


def has_ended(loop: asyncio.AbstractEventLoop) -> bool:
    """A loop that was stopped while it did not run would end its next run at once."""
    return loop.is_closed() or getattr(loop, "_stopping", False)


def find() -> asyncio.AbstractEventLoop | None:
    """The set-up's loop, if it has one that the main thread can run."""
    global known
    known = next((loop for loop in (loop_of_thread(), known) if loop is not None and not has_ended(loop) and not is_taken(loop)), None)
    return known


def provide() -> asyncio.AbstractEventLoop:
    """The set-up's loop or a new one, which is the main thread's from now on."""
    global known
    known = find() or asyncio.new_event_loop()
    asyncio.set_event_loop(known)
    return known


def adopt() -> asyncio.AbstractEventLoop:
    """The same once the set-up is over. The failure of a task is logged, since asyncio is silent while an object holds the task."""

    def report(task: asyncio.Task) -> None:
        if not task.cancelled() and task.exception() is not None:
            base.print_error(task.exception())
            base.log("a task of the set-up has failed")

    loop = provide()
    for task in asyncio.all_tasks(loop):
        task.add_done_callback(report)
    return loop


@contextlib.contextmanager
def entered(loop: asyncio.AbstractEventLoop) -> Iterator[None]:
    """Makes it the running loop without running it: its tasks wait, and context variables stay set, which a task would discard."""
    asyncio._set_running_loop(loop)
    try:
        yield
    finally:
        asyncio._set_running_loop(None)


def repeat(step: Callable, failed: list) -> object:
    """failed: holds the first run's error, and through its traceback whatever that run has loaded."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "coroutine .* was never awaited")
        failed.clear()
        gc.collect()
    base.log("the set-up needs a running event loop, so it runs again inside one")
    with entered(provide()):
        return step()


def construct(kind: type) -> object:
    """Makes the instance of an async handler's class. A constructor that plainly needs a running loop is spared the first run."""
    loop, names = provide(), names_of(kind.__init__)
    if "asyncio" in names and names & NEEDING_NAMES and not names & COPING_NAMES and not base.part("signature").runs_a_loop(kind.__init__, set()):
        with entered(loop):
            return kind()
    older = asyncio.all_tasks(loop)

    def step() -> object:
        for task in asyncio.all_tasks(loop) - older:  # of a first run
            task.cancel()
        return kind()

    return base.set_up(step)[0]


def complete(loop: asyncio.AbstractEventLoop, coroutine: Coroutine, spared: set) -> object:
    """Runs the coroutine, and then cancels the tasks that are not spared, as asyncio.run does."""
    try:
        return loop.run_until_complete(coroutine)
    finally:
        if tasks := asyncio.all_tasks(loop) - spared:
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.wait(tasks))


def run(coroutine: Coroutine) -> object:
    """Runs what a plain handler has returned. Only the main thread can use the set-up's loop."""
    loop = find() if threading.current_thread() is threading.main_thread() else None
    return asyncio.run(coroutine) if loop is None else complete(loop, coroutine, asyncio.all_tasks(loop))


# ==== async
"""Handlers that are `async def`."""

import os
import socket
import threading
import time

current = base.part("current").invocation


class AsyncRunner(base.Runner):
    """Runs `async def` handlers on one event loop, on the main thread."""

    def __init__(self, channel, handler, concurrency):
        super().__init__(channel, handler, concurrency)
        self.tasks = {}
        self.senders = {}  # Context -> the thread that sends its output and then answers
        self.stopped = self.loop = None
        self.reading = threading.Lock()
        self.is_parked = os.environ.get("SKEP_SNAPSHOT") == "memory"  # and no frame has been read yet
        self.loops = base.part("loop")  # Loaded now, so that a memory snapshot has it.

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
        if context not in self.senders and self.running.get(ident) is context:  # canceled before its first step
            self.end(ident, base.CANCELED, b"canceled before it began")

    def answer_after(self, ident: int, context: object, transfer: object, *args: object) -> None:
        def send() -> None:
            try:
                outcome = transfer(*args)
            except BaseException as error:
                base.print_error(error)
                outcome = base.FAILED, self.handler.describe(error), 0
            self.answer(ident, context, *outcome)
            del self.senders[context]

        thread = self.senders[context] = threading.Thread(target=send, name="transfer")
        base.part("large").start(thread)

    async def input_of(self, context: object, data: bytes) -> object:
        return await base.part("large").ainput_of(self.handler, context, data)

    async def run_async(self, ident, context, data):
        import asyncio

        current.set((ident, context))
        try:
            left = None if context.deadline is None else context.deadline - time.monotonic()
            async with (getattr(asyncio, "timeout", None) or base.part("timeout").Timeout)(left) as limit:
                context._limit = limit
                if context._flags & base.FLAGS_UPLOAD == base.FLAG_INPUT_IN_PARTS or self.handler.wants_file:
                    data = await self.input_of(context, data)
                value = self.handler.call(data, context)
                while base.is_awaitable(value):  # A decorator may answer without the coroutine, or return it.
                    value = await value
                if type(value) in base.GENERATORS:
                    value = await base.part("stream").adrain(context, value)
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
        context = self.running.pop(ident, None)
        if context is not None:
            context._failed = True
            if context._stream is not None:
                context._stream.end(status, text, 0)
        self.result(ident, status, text)

    def on_cancel(self, ident):
        super().on_cancel(ident)
        task = self.tasks.get(ident)
        if task is not None:
            task.cancel()

    def on_readable(self):
        import asyncio

        try:
            with self.reading:
                frame = self.ahead.pop(0) if self.ahead else self.channel.receive(socket.MSG_DONTWAIT)
        except BlockingIOError:
            return
        if frame is None or not self.dispatch(frame):
            asyncio.get_running_loop().remove_reader(self.channel.sock)
            self.stop_reading()
            self.stopped.set()

    def read_ahead(self) -> None:
        """For a blocking wait for another function, during which the loop may stand still."""
        with self.reading:
            try:
                self.ahead.append(self.channel.receive(socket.MSG_DONTWAIT))
            except BlockingIOError:
                return
        self.loop.call_soon_threadsafe(self.on_readable)

    async def main(self):
        import asyncio

        self.stopped, self.loop, self.loop_thread = asyncio.Event(), asyncio.get_running_loop(), threading.get_ident()
        if self.is_parked:
            base.part("snapshot").wait_under_gvisor(self.channel)
        if self.ahead:
            self.loop.call_soon(self.on_readable)
        asyncio.get_running_loop().add_reader(self.channel.sock, self.on_readable)
        await self.stopped.wait()
        while self.tasks:
            await asyncio.wait(list(self.tasks.values()))
            await asyncio.sleep(0)  # let on_done run
        for thread in list(self.senders.values()):
            thread.join()

    def serve(self):
        import asyncio

        loop = self.loops.adopt()
        if self.is_parked and asyncio.all_tasks(loop):
            with self.loops.entered(loop):
                base.part("snapshot").wait_until_restored(self)
        self.loops.complete(loop, self.main(), set())
        loop.run_until_complete(loop.shutdown_asyncgens())
        loop.run_until_complete(loop.shutdown_default_executor())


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


# ==== layer
"""The function's Python packages. The agent starts the runner before it knows the layer's contents, so the runner enters the environment itself."""

import importlib
import os
import site
import sys

import skep_site

PYTHON = f"{skep_site.LAYER}/bin/python3"
RUNNING = "%d.%d" % sys.version_info[:2]


def built_version() -> str:
    try:
        with open(f"{skep_site.LAYER}/.python-version", "rb") as file:
            return file.read(16).decode("ascii", "replace").strip()
    except OSError:
        return RUNNING


def pass_on_variables() -> None:
    """Libraries start their helper processes with this interpreter's flags, and -I would keep PYTHONPATH from them."""
    import subprocess

    flags = subprocess._args_from_interpreter_flags
    subprocess._args_from_interpreter_flags = lambda: ["-s" if flag == "-I" else flag for flag in flags()]


def mismatch(built: str, compiled: list[str]) -> str:
    """Fails the start if a call would fail later. Many packages also work without their compiled code."""
    text = (f"the packages were installed for Python {built}, but this is Python {RUNNING}: write {RUNNING} into the file .python-version beside "
            f"skep.yaml, or add conda: [python={built}] to packages, and deploy again")
    for name in compiled:
        try:
            importlib.import_module(name)
        except ImportError:
            raise ImportError(f"{name}: {text}") from None
    base.log(text)
    return text


def enter() -> str:
    """Returns a warning for the deployer, or an empty text."""
    settings, built = skep_site.layer_settings(), built_version()
    is_linked = "home" in settings and os.path.exists(PYTHON)
    if is_linked and built != RUNNING and sys.executable != PYTHON:
        os.set_inheritable(base.RUNNER_FD, True)
        os.execv(PYTHON, [PYTHON, *sys.orig_argv[1:]])
    has_old_layer = not settings and skep_site.LAYER in sys.path
    skep_site.arrange(settings)
    if is_linked:
        sys.executable, sys.prefix, sys.exec_prefix = PYTHON, skep_site.LAYER, skep_site.LAYER
        site.PREFIXES[:] = [sys.prefix] + [sys.base_prefix] * (settings["include-system-site-packages"] == "true")
        sys.modules.pop("sysconfig", None)  # It keeps the prefix of its import.
    elif not has_old_layer:
        pass_on_variables()
    return mismatch(built, settings.get("skep-compiled", "").split()) if built != RUNNING else ""


# ==== borrowed
"""Names the modules that the function has taken from the node's packages."""

import sys

NAMES_BYTES_MAX = 100


def notice(names: set[str]) -> str:
    found = []
    for name in sorted(names):
        try:
            path = object.__getattribute__(sys.modules[name], "__file__")  # A lazy module must not be loaded.
        except (AttributeError, KeyError):
            continue
        if isinstance(path, str) and path.startswith("/usr/") and "-packages/" in path and (top := name.partition(".")[0]) not in found and top[:1] != "_":
            found.append(top)
    shown = [name for i, name in enumerate(found) if len(", ".join(found[:i + 1])) <= NAMES_BYTES_MAX]
    more = f" and {len(found) - len(shown)} more" if shown != found else ""
    return (f"imports {', '.join(shown)}{more} from the node's Python packages, which can differ between nodes; "
            "list what it needs in packages.python, and set packages.isolated: true") if found else ""
