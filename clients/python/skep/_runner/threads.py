"""Plain handlers with a concurrency above 1."""

from __future__ import annotations

import contextvars
import sys
from concurrent.futures import ThreadPoolExecutor

from . import base
from .current import invocation as current

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context, Handler
    from .runner import Runner


def executor_for(handler: Handler, count: int, name: str) -> ThreadPoolExecutor:
    """Its threads begin with the calling thread's decimal context, gradient mode of PyTorch, and context variables that hold plain values.
    An object, such as a connection, may belong to its thread."""
    if not handler.inherits_settings:
        return ThreadPoolExecutor(count, name)
    decimal: Any = sys.modules.get("decimal")
    torch: Any = sys.modules.get("torch")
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
    def __init__(self, runner: Runner) -> None:
        self.runner = runner
        self.executor = executor_for(runner.handler, runner.concurrency, "invocation")
        self.has_thread = False
        self.warned = False

    def run(self, ident: int, context: Context, data: bytes) -> None:
        current.set((ident, context))
        self.runner.run_sync(ident, context, data)

    def submit(self, ident: int, context: Context, data: bytes) -> None:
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
