"""The Python runner's rules for handlers, results and generators, in one process."""

import array
import asyncio
import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import json
import os
import pathlib
import runpy
import subprocess
import sys
import types
import unittest
import uuid
from unittest import mock

import numpy

HERE = os.path.dirname(os.path.abspath(__file__))
RUNNER = os.path.join(HERE, "../../../agent/runners/python/skep_runner.py")
lazy = runpy.run_path(RUNNER)["lazy"]
base = lazy.base

CONTEXT = "the context"


def handler_of(function):
    return lazy.handler.Handler(function, HERE, sys.modules[__name__], "h")


def answer(function):
    handler = handler_of(function)

    async def on_loop():
        return await lazy.runner.Runner._await(handler.call(b"7", CONTEXT), CONTEXT)

    value = on_loop() if handler.is_async else handler.call(b"7", CONTEXT)
    return asyncio.run(value) if base.is_awaitable(value) else value


def around(inner, outer):
    return functools.wraps(inner)(outer)


def forwarding(inner):
    return around(inner, lambda *args, **kwargs: inner(*args, **kwargs))


def one(payload):
    return [payload]


def both(payload, context):
    return [payload, context]


def short(event, ctx):
    return [event, ctx]


def raw(payload: bytes, context):
    return [payload, context]


async def later(payload, context):
    return [payload, context]


def wait(coroutine):
    return asyncio.run(coroutine)


class Model:
    def __call__(this, payload, context):
        return [payload, context]

    @forwarding
    def predict(self, payload, context):
        return [payload, context]

    @classmethod
    def build(cls, payload):
        return [payload]


class Counted:
    def __init__(self, inner):
        functools.update_wrapper(self, inner)

    def __call__(self, *args, **kwargs):
        return self.__wrapped__(*args, **kwargs)


class Handlers(unittest.TestCase):
    def test_each_kind_gets_the_payload_and_the_context(self):
        async def awaiting(*args, **kwargs):
            return both(*args, **kwargs)

        kinds = {
            "forwarding": forwarding(forwarding(short)),
            "only *args": around(both, lambda *args: both(*args)),
            "payload and the rest": around(both, lambda event, *args, **kwargs: both(event, *args, **kwargs)),
            "payload and keywords": around(both, lambda event, **kwargs: both(event, **kwargs)),
            "outer takes more": around(one, lambda event, context: [*one(event), context]),
            "outer has other names": around(both, lambda a, ctx=None: both(a, ctx)),
            "partial": functools.partial(lambda model, event, ctx: [event, ctx], "model"),
            "partial by keyword": functools.partial(lambda model, event, ctx: [event, ctx], model="model"),
            "partial of a wrapper": functools.partial(forwarding(lambda model, event, ctx: [event, ctx]), "model"),
            "object": Model(),
            "decorated method": Model().predict,
            "decorator class": Counted(both),
            "lru_cache": functools.lru_cache(short),
            "positional only": lambda payload, context, /: [payload, context],
            "async partial": functools.partial(later),
            "returns the coroutine": forwarding(later),
            "makes a task": around(later, lambda event, context: asyncio.create_task(later(event, context))),
            "asyncio.run": around(later, lambda event, context: asyncio.run(later(event, context))),
            "asyncio.run in a helper": forwarding(around(later, lambda *args: wait(later(*args)))),
            "async around sync": around(both, awaiting),
        }
        for kind, function in kinds.items():
            with self.subTest(kind):
                self.assertEqual(answer(function), [7, CONTEXT])

    def test_a_wrapper_that_supplies_arguments_gets_only_its_own(self):
        self.assertEqual(answer(around(both, lambda event: both(event, "own"))), [7, "own"])
        self.assertEqual(answer(around(both, lambda event, loud=False: both(event, loud))), [7, False])
        self.assertEqual(answer(around(one, lambda: one(1))), [1])
        self.assertEqual(answer(forwarding(lambda: "none")), "none")

    def test_coroutines_share_the_loop_unless_a_wrapper_runs_its_own(self):
        self.assertTrue(handler_of(forwarding(later)).is_async)
        self.assertFalse(handler_of(around(later, lambda *args: wait(later(*args)))).is_async)

    def test_a_plain_function_under_an_async_wrapper_keeps_its_threads(self):
        async def awaiting(*args, **kwargs):
            return both(*args, **kwargs)

        self.assertFalse(handler_of(around(both, awaiting)).is_async)

    def test_a_result_that_answers_to_any_attribute_is_not_awaited(self):
        class Dotted(dict):
            __getattr__ = dict.get

        async def dotted(payload):
            return Dotted(a=payload)

        self.assertEqual(base.encode(answer(dotted)), (base.OK, b'{"a":7}'))

    def test_a_wrapper_with_an_optional_context_passes_bytes_on(self):
        def inner(data: bytes):
            return data

        self.assertEqual(answer(around(inner, lambda event, context=None: inner(event))), b"7")
        self.assertEqual(answer(around(inner, lambda event, context: event)), 7)

    def test_the_annotation_bytes_counts_where_the_payload_is_passed_on(self):
        for function in (forwarding(raw), functools.partial(raw), around(raw, lambda event, context: raw(event, context))):
            self.assertEqual(answer(function), [b"7", CONTEXT])
        self.assertEqual(answer(around(raw, lambda event: event)), 7)

    def test_a_dotted_name_may_be_a_method_of_a_class(self):
        find = functools.partial(lazy.signature.find, sys.modules[__name__])
        self.assertEqual(answer(find("Model.predict")), [7, CONTEXT])
        self.assertEqual(answer(find("Model.build")), [7])
        self.assertIsNone(find("Model.absent.more"))

    def test_a_signature_that_no_call_fits_fails_the_load(self):
        for function, cause in (
            (lambda scope, receive, send: 0, "h is an ASGI application"),
            (lambda environ, start_response: 0, "h is a WSGI application"),
            (lambda a, b, size: 0, "h has no value for size"),
            (lambda payload, *, key: 0, "h has no value for key"),
        ):
            with self.subTest(cause), self.assertRaisesRegex(TypeError, cause):
                handler_of(function)

    def test_a_doubtful_signature_is_named_at_load_and_in_errors(self):
        with mock.patch.object(base, "log") as log:
            handler = handler_of(lambda text, n: 0)
            handler_of(forwarding(short))
        log.assert_called_once_with("the parameter n of h gets the context; the whole input is in text, unless the manifest has arguments: named")
        self.assertIn(b"the parameter n of h gets the context", lazy.failure.describe(handler, TypeError()))


class Color(enum.Enum):
    RED = "red"


@dataclasses.dataclass
class Order:
    day: datetime.date
    items: list


class Results(unittest.TestCase):
    def test_values_are_encoded_exactly(self):
        day = datetime.date(2027, 1, 31)
        for value, text in (
            ([numpy.float32(0.5), numpy.bool_(True), numpy.uint64(2**64 - 1), 10**30], f"[0.5,true,{2**64 - 1},{10**30}]"),
            (numpy.arange(4).reshape(2, 2), "[[0,1],[2,3]]"),
            (numpy.array(["2027-01-31T00:00:00.000000001"], "M8[ns]"), '["2027-01-31T00:00:00.000000001"]'),
            (numpy.array([(1, 0.5)], [("n", "i4"), ("x", "f4")]), '[{"n":1,"x":0.5}]'),
            (numpy.ma.array([1, 2], mask=[0, 1]), "[1,null]"),
            (datetime.datetime(2027, 1, 31, 1, 2, 3, 4, datetime.timezone.utc), '"2027-01-31T01:02:03.000004+00:00"'),
            ([datetime.timedelta(days=1), datetime.timedelta(seconds=-1.5)], '["PT86400S","-PT1.5S"]'),
            (decimal.Decimal("0.10000000000000000000000000010"), '"0.10000000000000000000000000010"'),
            (Order(day, [Color.RED, pathlib.Path("/a")]), '{"day":"2027-01-31","items":["red","/a"]}'),
            ([{3, 1, 2}, frozenset([1, "a"]), collections.deque([1]), range(2), array.array("b", [1])], '[[1,2,3],["a",1],[1],[0,1],[1]]'),
            (types.MappingProxyType({"a": {1: 2}.values()}), '{"a":[2]}'),
            ({numpy.int64(1): 0, day: 0, Color.RED: 0, uuid.UUID(int=1): 0}, f'{{"1":0,"2027-01-31":0,"red":0,"{uuid.UUID(int=1)}":0}}'),
            ({1: 0, "2": 0, None: 0}, '{"1":0,"2":0,"null":0}'),
        ):
            with self.subTest(text):
                self.assertEqual(base.encode(value), (base.OK, text.encode()))

    def test_an_error_names_the_place(self):
        loop = {"next": []}
        loop["next"].append(loop)
        deep = functools.reduce(lambda inner, _: [inner], range(100000), [])
        for value, text in (
            ({"rows": [1, {"x": object()}]}, "result['rows'][1]['x'] has the type object"),
            ({"x": numpy.array([[1, numpy.nan]])}, "result['x'][0][1] is nan"),
            (Order(None, [float("inf")]), "result['items'][0] is inf"),
            ([numpy.datetime64("NaT")], "result[0] is NaT"),
            ([numpy.longdouble(1) / 3], "result[0] has the type float128"),
            ([numpy.timedelta64(1, "ns")], "result[0] has the type timedelta64[ns]"),
            ({"a": {1: "x", "1": "y"}}, "result['a'] has two keys that are both \"1\""),
            ({True: "x", "true": "y"}, "result has two keys"),
            ([{(1, 2): 3}], "result[0] has a key of the type tuple"),
            ([b"x"], "result[0] is bytes"),
            (["\ud800"], "result[0] cannot be encoded: UnicodeEncodeError"),
            (iter([1]), "result has the type list_iterator; make it a list"),
            (loop, "result['next'][0] contains itself"),
            (deep, "result is nested too deeply"),
        ):
            with self.subTest(text):
                status, error = base.encode(value)
                self.assertEqual(status, base.FAILED)
                self.assertIn(text, error.decode())


class Threads(unittest.TestCase):
    def test_a_thread_that_cannot_start_ends_no_other_invocation(self):
        import threading

        channel, go = mock.Mock(), threading.Event()
        serving = lazy.runner.Runner(channel, handler_of(lambda payload: go.wait()), 8)
        no_thread = mock.patch.object(threading.Thread, "start", side_effect=RuntimeError("can't start new thread"))
        with mock.patch.object(base, "log"):
            with no_thread:
                serving.on_invoke(1, None, 0, b"", 1)
            serving.on_invoke(2, None, 0, b"", 1)
            with no_thread:
                serving.on_invoke(3, None, 0, b"", 1)
        go.set()
        serving.pool.executor.shutdown()
        self.assertEqual([(call.args[1], call.args[3]) for call in channel.send.call_args_list], [(1, base.LIMIT), (2, base.OK), (3, base.OK)])


class Generators(unittest.TestCase):
    """functions/generators.py makes two copies of its memory, and prints what each copy draws after a restore."""

    def copies(self, *args):
        out = subprocess.run([sys.executable, "-B", "-I", os.path.join(HERE, "functions/generators.py"), RUNNER, *args],
                             check=True, stdout=subprocess.PIPE).stdout
        first, second = map(json.loads, out.splitlines())
        return {kind for kind in first if first[kind] == second[kind]}

    def test_only_generators_with_a_chosen_seed_stay_equal(self):
        self.assertEqual(self.copies(), {"Random(1)", "copy of Random(1)", "default_rng(1)", "copy of default_rng(1)", "jumped"})

    def test_torch_keeps_the_seed_that_the_module_set(self):
        self.assertEqual(self.copies(str(2**60)), {"torch"})


if __name__ == "__main__":
    unittest.main()
