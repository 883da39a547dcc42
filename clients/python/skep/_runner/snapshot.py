"""A process that was made from a memory snapshot."""

from __future__ import annotations

import os
import struct
import sys
import time

from . import base, lazy
from . import snapshot_process as process
from . import snapshot_reseed as generators

if base.TYPE_CHECKING:
    from typing import Any

    from .async_runner import AsyncRunner
    from .channel import Channel
    from .handler import Handler
    from .runner import Runner

GVISOR_RELEASE = "4.4.0"  # No node has that kernel.
REHEARSALS = 10  # CPython adapts a function after eight calls.


class Refusal(Exception):
    """No snapshot of this code could start instances that are like cold ones."""


def expect() -> None:
    """Called before the function's code is loaded."""
    if process.SITE_FOLDER not in sys.path:  # The runner may have started anew, with the layer's Python.
        sys.path.insert(1, process.SITE_FOLDER)
        os.environ["PYTHONPATH"] = ":".join(filter(None, (process.SITE_FOLDER, os.environ.get("PYTHONPATH"))))
    if "subprocess" in sys.modules:
        pass_on_site(sys.modules["subprocess"])
    else:
        lazy.imports.Finder("subprocess", pass_on_site)
    process.expect(is_runner=True)


def pass_on_site(subprocess: Any) -> None:
    """multiprocessing starts its processes with this interpreter's flags, and -I would keep sitecustomize from them."""
    plain = subprocess._args_from_interpreter_flags

    def flags() -> list[str]:
        instead = ["-I"] if not process.folder else ["-s", "-P"] if sys.version_info >= (3, 11) else ["-s"]
        return [word for flag in plain() for word in (instead if flag == "-I" else [flag])]

    subprocess._args_from_interpreter_flags = flags


def direct_processes(action: str, folder: str) -> None:
    """Runs agent/runners/http/processes.h."""
    program = f"{process.RUNNERS}/skep-server-runner"
    reader, writer = os.pipe()
    with open(reader, "rb") as output:
        try:
            pid = os.posix_spawn(program, [program, "--processes", action], {process.VARIABLE: folder}, file_actions=[(os.POSIX_SPAWN_DUP2, writer, 1)])
        finally:
            os.close(writer)
        status, _, text = output.read().decode(errors="replace").partition(" ")
    try:
        os.waitpid(pid, 0)
    except ChildProcessError:
        pass  # The function waits for any child.
    if status != str(base.OK):
        raise (Refusal if status == str(base.UNSUPPORTED) else RuntimeError)(text or f"{program} has failed")


def has_restore_hook(handler: Handler) -> bool:
    """An application's module has after_restore even if its class has no method for that."""
    is_named = any(hasattr(owner, "after_restore") for owner in (handler.module, base.state.instance))
    return handler.restored is not None or (is_named and getattr(handler.module, "_skep_has_enter", True))


def prepare_processes(handler: Handler) -> None:
    if "SKEP_VARIABLES" in os.environ and (deed := lazy.variables.all_uses(f"{process.folder}/uses").get(lazy.variables.ALL)):
        raise Refusal(f"{deed} before the snapshot, which has no secrets; do that in after_restore or the handler")
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:
        return
    direct_processes("prepare-with-hook" if has_restore_hook(handler) else "prepare", process.folder)


def resume_processes(data: bytes) -> None:
    """This process, and then the others."""
    folder, has_variables = process.folder, "SKEP_VARIABLES" in os.environ
    process.resume(data)
    if folder and os.path.isdir(folder):
        with open(f"{folder}/next", "wb") as file:
            file.write(data)
        os.rename(f"{folder}/next", f"{folder}/restored")
        direct_processes("resume", folder)
    if has_variables and (name := lazy.variables.first_used(f"{folder}/uses")):  # This fails the check of a new snapshot, so instances start cold.
        raise RuntimeError(f"the code reads the variable {name} before the snapshot, which has no secrets; read it in after_restore or the handler")


def on_restored(runner: Runner, ident: int, unix_us: int, data: bytes, asks_features: int) -> None:
    """data: entropy, and behind it the id of the instance that this process is now, its GPUs, and its node."""
    begun = time.perf_counter_ns()
    status, text = base.OK, b""
    entropy = data[: base.ENTROPY_BYTES]
    if len(entropy) != base.ENTROPY_BYTES:
        base.log(f"RESTORED without {base.ENTROPY_BYTES} bytes of entropy")
        status = base.INVALID
    else:
        try:
            resume_processes(data)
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
    """Says that a snapshot can be made, or, with another status and a text, that none should be."""
    status, text = base.OK, b""
    try:
        runner.handler.hook("before_snapshot")
        prepare_processes(runner.handler)
        generators.prepare(is_runner=True)
        # What is made at first use (OpenSSL's generator, code that CPython adapts) is in the snapshot then,
        # and not made by every clone, at a fault for each page.
        for _ in range(REHEARSALS):
            rehearse(runner)
    except Refusal as refusal:
        status, text = base.UNSUPPORTED, base.cut(str(refusal))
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
