"""A process that was made from a memory snapshot."""

from __future__ import annotations

import os
import signal
import struct
import time

from . import base, lazy, snapshot_reseed as generators

if base.TYPE_CHECKING:
    from .async_runner import AsyncRunner
    from .channel import Channel
    from .runner import Runner

GVISOR_RELEASE = "4.4.0"  # No node has that kernel.
REHEARSALS = 10  # CPython adapts a function after eight calls.


def expect() -> None:
    """Called before the function's code is loaded."""
    Family.expect()
    generators.watch()
    if "SKEP_VARIABLES" in os.environ:
        lazy.variables.watch()


def load_variables() -> list[str]:
    """Returns the names of those that the code has read before the snapshot."""
    return lazy.variables.load() if "SKEP_VARIABLES" in os.environ else []


def on_restored(runner: Runner, ident: int, unix_us: int, data: bytes, asks_features: int) -> None:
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
            if early := load_variables():  # This fails the check of a new snapshot, so instances start cold.
                raise RuntimeError(f"the code reads the variable {early[0]} before the snapshot, which has no secrets; read it in after_restore or the handler")
            generators.reseed(entropy)
            generators.restored()
            Family.tell()
            if runner.handler.restored is not None:
                runner.handler.restored(entropy, unix_us)
            runner.handler.hook("after_restore")
            base.state.is_restored = True  # The hook also runs in the instance that checks a snapshot, which cannot call.
        except BaseException as error:
            lazy.failure.print_error(error)
            status, text = base.FAILED, base.cut(f"{type(error).__name__}: {error}")
    base.flush()
    took = struct.pack("<Q", (time.perf_counter_ns() - begun) // 1000)
    took += struct.pack("<H", base.FEATURES) if asks_features else b""
    runner.channel.send(base.RESTORED, ident, runner.concurrency, status, text if status != base.OK else took)


def rehearse(runner: Runner, ident: int = 0) -> None:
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


def on_warm(runner: Runner, ident: int) -> None:
    """Each page that taking up will write to is copied now."""
    rehearse(runner, ident)
    runner.channel.send(base.WARM, ident)


def park(runner: Runner) -> None:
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
        lazy.failure.print_error(error)
        status, text = base.FAILED, lazy.failure.describe(runner.handler, error)
    base.reap(True)
    # Clones share this memory until they write to it, and a collection would write to every object.
    import gc

    gc.collect()
    gc.freeze()
    base.flush()
    runner.channel.send(base.PARK, 0, 0, status, text)


def wait_until_restored(runner: AsyncRunner) -> None:
    """Serves a parked runner without its event loop, so that nothing of the function runs before the snapshot or before after_restore.
    A frame that is not about the restore is left for the loop."""
    runner.is_parked = False
    while (frame := runner.channel.receive()) is not None and frame[0] == base.WARM:
        runner.dispatch(frame)
    if frame is not None and frame[0] == base.RESTORED:
        runner.dispatch(frame)
    else:
        runner.ahead.append(frame)


def wait_under_gvisor(channel: Channel) -> None:
    """Waits for the first frame, before an event loop watches the channel: in a sandbox that Debian 12's runsc has restored, an epoll
    set gets no more events from the channel. Under gVisor, a parked runner goes on only as a restored runner, so the frame comes."""
    if os.uname().release == GVISOR_RELEASE:
        import select

        select.select([channel.sock], [], [])


def rename(instance: str, gpus: str, node: str) -> None:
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
    def expect(cls) -> None:
        os.register_at_fork(after_in_child=cls.listen)

    @classmethod
    def listen(cls) -> None:
        if signal.getsignal(cls.SIGNAL) is signal.SIG_DFL:
            signal.signal(cls.SIGNAL, cls.on_signal)
            signal.siginterrupt(cls.SIGNAL, False)  # Native code may not know how to begin again.

    @staticmethod
    def on_signal(*_: object) -> None:
        generators.reseed_child()
        load_variables()

    @classmethod
    def tell(cls) -> None:
        """Before they get any work of this process's: signals come first."""
        if os.getpid() == 1 or (os.getppid() == 1 and "SKEP_PROXIED" in os.environ):
            try:
                os.kill(-1, cls.SIGNAL)  # All of this pid namespace but this one (kill(2)).
            except ProcessLookupError:
                pass  # There are none.
