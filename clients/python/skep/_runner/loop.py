"""The event loop that a handler shares with its set-up: the import, and the constructor of its class.

The set-up runs outside any loop, so it may call asyncio.run or blocking libraries that refuse to work inside one. The handler then
gets the loop that the set-up has left as the main thread's. Only a set-up that fails for lack of a running loop is given one.
"""

from __future__ import annotations

import asyncio
import contextlib
import gc
import sys
import threading
import warnings
from collections.abc import Callable, Coroutine, Iterator

from . import base, lazy

if base.TYPE_CHECKING:
    from typing import Any

    from .base import T

NEEDING_NAMES = {"create_task", "get_running_loop"}
COPING_NAMES = {"get_event_loop", "new_event_loop", "RuntimeError", "Exception"}

known: asyncio.AbstractEventLoop | None = None  # asyncio.run makes the thread forget its loop.


def names_of(function: Any) -> set[Any]:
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

    def report(task: asyncio.Task[Any]) -> None:
        if not task.cancelled() and (error := task.exception()) is not None:
            lazy.failure.print_error(error)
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


def repeat(step: Callable[[], T], failed: list[Any]) -> T:
    """failed: holds the first run's error, and through its traceback whatever that run has loaded."""
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", "coroutine .* was never awaited")
        failed.clear()
        gc.collect()
    base.log("the set-up needs a running event loop, so it runs again inside one")
    with entered(provide()):
        return step()


def construct(kind: type[Any]) -> Any:
    """Makes the instance of an async handler's class. A constructor that plainly needs a running loop is spared the first run."""
    loop, names = provide(), names_of(kind.__init__)
    if "asyncio" in names and names & NEEDING_NAMES and not names & COPING_NAMES and not lazy.signature.runs_a_loop(kind.__init__, set()):
        with entered(loop):
            return kind()
    older = asyncio.all_tasks(loop)

    def step() -> Any:
        for task in asyncio.all_tasks(loop) - older:  # of a first run
            task.cancel()
        return kind()

    return base.set_up(step)[0]


def complete(loop: asyncio.AbstractEventLoop, coroutine: Coroutine[Any, Any, T], spared: set[Any]) -> T:
    """Runs the coroutine, and then cancels the tasks that are not spared, as asyncio.run does."""
    try:
        return loop.run_until_complete(coroutine)
    finally:
        if tasks := asyncio.all_tasks(loop) - spared:
            for task in tasks:
                task.cancel()
            loop.run_until_complete(asyncio.wait(tasks))


def run(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs what a plain handler has returned. Only the main thread can use the set-up's loop."""
    loop = find() if threading.current_thread() is threading.main_thread() else None
    return asyncio.run(coroutine) if loop is None else complete(loop, coroutine, asyncio.all_tasks(loop))
