"""A spawned call of an application's function, and the decoding of its result."""

from __future__ import annotations

import builtins
import contextlib
from typing import Any, Generic, NoReturn

import skep

from .. import exception
from .._caller.aio import R, Waits, dual, dual_static
from . import cluster, place, values
from .value_format import expect


def revive(error: skep.Error, pickle: bool) -> BaseException:
    """The function's own exception, if the error carries one."""
    if output := getattr(error, "output", None):
        with contextlib.suppress(skep.Invalid):  # A handler of another kind may attach anything.
            return values.load_error(output, pickle=pickle)
    if error.code == "NOT_FOUND" and isinstance(error, skep.Invalid):
        return exception.NotFoundError(str(error))
    return error


def load_result(data: bytes, pickle: bool) -> Any:
    if not data.startswith(values.MAGIC):
        raise skep.Invalid("the output is not that of a function which this library has called")
    return values.loads(data, pickle=pickle)


def _is_of_own_namespace(invocation: Any) -> bool:
    """For an invocation whose outcome has been read."""
    if not place.is_local():
        if invocation._in_own_namespace:
            return True
        # A server's socket does not name the namespace, but an instance reads only the jobs of its
        # callees.
        return not place.INSTANCE.get("calls_other_namespaces")
    if invocation._function is None:
        return False
    namespace, _, _ = invocation._function.rpartition("/")
    return bool((namespace or "default") == cluster.namespace())


class FunctionCall(Generic[R]):
    """A spawned call. Any client or function of the application can follow it by its `object_id`.

    Example:
        call = square.spawn(7)
        print(call.get(timeout=30))
        print(skep.FunctionCall.from_id(call.object_id).get())  # in another process
    """

    def __init__(self, object_id: str, pickle: bool | None = None) -> None:
        self.object_id = object_id
        # Whether its pickles are loaded; None until the outcome has shown whose function it is.
        self._pickle = pickle

    def __repr__(self) -> str:
        return f"<FunctionCall {self.object_id}>"

    @dual_static
    @staticmethod
    async def from_id(
        waits: Waits, function_call_id: str, client: object = None
    ) -> FunctionCall[Any]:
        """The call with that `object_id`. No request is sent yet."""
        place.refuse_keywords("FunctionCall.from_id", {"client": client})
        return FunctionCall(function_call_id)

    @dual
    async def get(self, waits: Waits, timeout: float | None = None) -> R:
        """Waits for the result, and returns it or raises the function's exception.

        Raises the built-in TimeoutError after `timeout` seconds. 0 only checks.
        """
        output = await self._output(waits, timeout)
        result: R = load_result(output, bool(self._pickle))
        return result

    @dual
    async def cancel(self, waits: Waits, terminate_containers: bool = False) -> None:
        """Cancels the call, unless it has ended."""
        if terminate_containers:
            advice = "an instance is replaced if it does not stop after the cancel"
            place.refuse("terminate_containers=", advice)
        await waits.call(cluster.caller().invocation(self.object_id), "cancel")

    @dual_static
    @staticmethod
    async def gather(waits: Waits, *function_calls: FunctionCall[Any]) -> list[Any]:
        """Waits for all the calls, and returns their results in the same order."""
        return [await waits.run(call.get) for call in function_calls]

    def get_call_graph(self) -> NoReturn:
        """Not supported. Poll with `get(timeout=0)`."""
        place.refuse("get_call_graph", "poll with get(timeout=0)")

    async def _output(self, waits: Waits, timeout: float | None = None) -> bytes:
        failure: BaseException
        try:
            return await self._result(waits, timeout)
        except skep.NotEnded as error:
            failure = builtins.TimeoutError(str(error))
        except skep.Error as error:
            failure = revive(error, bool(self._pickle))
        raise failure  # Outside `except`, so that the traceback shows only this exception.

    async def _result(self, waits: Waits, timeout: float | None) -> bytes:
        invocation = cluster.caller().invocation(self.object_id, output="bytes")
        try:
            output: bytes = await waits.call(invocation, "result", timeout)
        except skep.Failed:
            self._decide_on_pickle(invocation)
            raise
        self._decide_on_pickle(invocation)
        return output

    def _decide_on_pickle(self, invocation: Any) -> None:
        if self._pickle is None:
            self._pickle = place.pickle_allowed() and _is_of_own_namespace(invocation)


values.register(
    "FunctionCall",
    FunctionCall,
    lambda call: call.object_id,
    lambda data: FunctionCall(expect(data, str)),
)
