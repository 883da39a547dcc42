"""What calls, spawns, maps, streams and errors do on every transport.

caller_test.py runs these cases on a client, in a handler, and in a server. This file is also the
code of those two functions, and of the function `work` that the cases call.
"""

from __future__ import annotations

import asyncio
import dataclasses
import datetime
import io
import json
import os
import tempfile
import traceback
import unittest
import wsgiref.simple_server
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

import skep

LARGE = b"\xff" + bytes(5 << 20)  # more than one part, and not JSON
WAIT = "5m"


def items(payload: dict[str, Any]) -> Iterator[object]:
    yield from payload["items"]
    if payload.get("then") == "fail":
        raise skep.Final("after the items")


def work(payload: Any, context: skep.Context) -> object:
    if payload == "fail":
        raise skep.Final("as asked")
    if payload == "trace":
        return context.trace.get("traceparent")
    if isinstance(payload, dict) and "items" in payload:
        return items(payload)
    return payload


@dataclasses.dataclass
class Point:
    x: int
    day: datetime.date


class Cases(unittest.TestCase):
    def setUp(self) -> None:
        self.work = skep.function("work")
        self.key = os.urandom(8).hex()

    def raised(
        self, kind: type[skep.Error], action: Callable[..., object], /, *args: Any, **options: Any
    ) -> Any:
        with self.assertRaises(kind) as caught:
            action(*args, **options)
        self.assertIs(type(caught.exception), kind)
        return caught.exception

    def test_a_call_returns_each_kind_of_value(self) -> None:
        for value in (None, 7, "größe", {"a": [1.5, True]}, b"\xff\x00"):
            self.assertEqual(self.work.call(value), value)
        self.assertEqual(skep.function("work", output="bytes").call([1]), b"[1]")
        self.assertEqual(skep.function("work", output="text").call("a"), '"a"')
        self.raised(skep.Failed, skep.function("work", output="json").call, b"\xff")
        self.assertIsInstance(self.work, skep.Function)

    def test_a_payload_is_converted_or_its_fault_is_named(self) -> None:
        point = Point(1, datetime.date(2024, 2, 29))
        self.assertEqual(self.work.call([point, {2}]), [{"x": 1, "day": "2024-02-29"}, [2]])
        for send in (self.work.call, self.work.spawn):
            error = self.raised(skep.Invalid, send, {"a": [float("nan")]})
            self.assertIn("payload['a'][0] is nan", str(error))
            self.assertIn("two keys", str(self.raised(skep.Invalid, send, {1: 0, "1": 0})))

    def test_remote_takes_one_argument_or_keywords(self) -> None:
        self.assertEqual((self.work.remote(3), self.work.remote(a=1)), (3, {"a": 1}))
        self.assertEqual(asyncio.run(self.work.remote.aio([4])), [4])
        self.raised(skep.Invalid, self.work.remote, 1, 2)

    def test_a_wrong_option_is_named(self) -> None:
        for name, action in (
            ("timeout", lambda: self.work.call(timeout="soon")),
            ("trace", lambda: self.work.call(trace=7)),
            ("key", lambda: self.work.spawn(key=" a")),
            ("at", lambda: self.work.spawn(at="noon")),
            ("window", lambda: self.work.map([1], window=0)),
            ("errors", lambda: self.work.map([1], errors="ignore")),
            ("output", lambda: skep.function("work", output="xml")),
        ):
            self.assertRegex(str(self.raised(skep.Invalid, action)), f"^{name}: ")

    def test_a_failure_names_its_invocation(self) -> None:
        error = self.raised(skep.Failed, self.work.call, "fail")
        self.assertEqual((error.code, "as asked" in str(error)), ("FAILED", True))
        job = self.work.spawn("fail")
        self.assertEqual(self.raised(skep.Failed, job.result, WAIT).invocation, job.id)
        self.raised(skep.Gone, skep.invocation("v-" + "0" * 25 + "1").result, WAIT)

    def test_a_trace_context_reaches_the_callee(self) -> None:
        parent = f"00-{'1' * 32}-{'2' * 16}-01"
        seen = [
            self.work.call("trace", trace=parent),
            self.work.spawn("trace", trace={"Traceparent": parent}).result(WAIT),
            *self.work.map(["trace"], trace=parent),
            *self.work.stream("trace", trace=parent),
        ]
        self.assertEqual([each[:35] for each in seen], [parent[:35]] * 4)

    def test_a_key_finds_its_spawn(self) -> None:
        first, second = (self.work.spawn(5, key=self.key, detach=True) for _ in range(2))
        self.assertIsInstance(first, skep.Invocation)
        self.assertEqual((first.existing, second.existing), (False, True))
        self.assertEqual((second.id, second.key), (first.id, self.key))
        self.assertEqual(skep.invocation(first.id).result(WAIT), 5)
        self.assertEqual(self.raised(skep.Invalid, self.work.spawn, 6, key=self.key).key, self.key)
        self.assertFalse(first.cancel())

    def test_a_delayed_spawn_has_not_ended_until_it_is_canceled(self) -> None:
        job = self.work.spawn(1, delay=datetime.timedelta(hours=1))
        for timeout in (0, "10ms"):
            self.assertEqual(self.raised(skep.NotEnded, job.result, timeout).invocation, job.id)
        self.assertTrue(job.cancel("enough"))
        self.raised(skep.Canceled, job.result, WAIT)

    def test_a_spawn_reads_a_file_or_an_iterator(self) -> None:
        for payload in (io.BytesIO(b"\xffabc"), iter([b"\xffa", b"", b"bc"])):
            self.assertEqual(self.work.spawn(payload).result(WAIT), b"\xffabc")
        self.assertIn("not bytes", str(self.raised(skep.Invalid, self.work.spawn, iter([1]))))

    def test_an_output_is_saved_and_released(self) -> None:
        for payload in (b"\xff", LARGE):
            job = self.work.spawn(io.BytesIO(payload), key=f"{self.key}-{len(payload)}")
            with tempfile.NamedTemporaryFile() as file:
                self.assertEqual(job.save(file.name, WAIT), len(payload))
                self.assertTrue(file.read() == payload)
            self.assertTrue(job.result() == payload)
        job.release()
        self.raised(skep.Gone, job.result)

    def test_a_stream_yields_items_and_then_its_error(self) -> None:
        self.assertEqual(list(self.work.stream({"items": [1, {"a": 2}, "b"]})), [1, {"a": 2}, "b"])
        self.assertEqual(list(self.work.stream(7)), [7])
        with self.work.stream({"items": [1], "then": "fail"}) as stream:
            self.assertIsInstance(stream, skep.Stream)
            self.assertEqual(next(stream), 1)
            self.assertRegex(stream.invocation, "^v-")
            self.assertIn("after the items", str(self.raised(skep.Failed, next, stream)))
            self.assertEqual(list(stream), [])

    def test_a_closed_stream_ends(self) -> None:
        stream = self.work.stream({"items": list(range(1000))})
        self.assertEqual(next(stream), 0)
        stream.close()
        self.assertEqual(list(stream), [])

    def test_a_map_keeps_the_order_and_reports_progress(self) -> None:
        reports: list[skep.Progress] = []
        outputs = self.work.map(range(300), progress=reports.append)
        self.assertIsInstance(outputs, skep.Map)
        self.assertEqual(list(outputs), list(range(300)))
        self.assertEqual(reports[-1], skep.Progress(spawned=300, ended=300, failed=0, total=300))
        unordered = self.work.map(["a", "b", "c"], ordered=False)
        self.assertEqual(sorted(unordered.numbered()), [(0, "a"), (1, "b"), (2, "c")])
        self.assertEqual(list(self.work.map([])), [])

    def test_a_map_takes_no_input_beyond_its_window(self) -> None:
        inputs = iter(range(10))
        outputs = self.work.map(inputs, window=3)
        self.assertEqual(next(outputs), 0)
        self.assertLessEqual(next(inputs), 3)
        self.assertLessEqual(outputs.cancel(), 2)
        self.assertEqual(list(outputs), [])

    def test_a_map_raises_or_returns_the_error_of_an_input(self) -> None:
        inputs = [1, "fail", float("inf"), 4]
        outputs = self.work.map(inputs, errors="return", key=self.key)
        first, failed, invalid, last = outputs
        self.assertEqual((first, last, outputs.progress.failed), (1, 4, 2))
        self.assertEqual(
            (type(failed), failed.index, failed.key), (skep.Failed, 1, f"{self.key}-2")
        )
        self.assertEqual((type(invalid), invalid.index), (skep.Invalid, 2))
        self.assertEqual(self.raised(skep.Failed, list, self.work.map(["fail"])).index, 0)

    def test_a_map_with_a_key_resumes(self) -> None:
        self.assertEqual(list(self.work.map([1, 2], key=self.key)), [1, 2])
        self.assertTrue(self.work.spawn(2, key=f"{self.key}-2").existing)

    def test_a_map_takes_large_inputs_and_outputs(self) -> None:
        inputs = [1, LARGE, b"\xff" * 20_000, 4]
        self.assertTrue(list(self.work.map(inputs, release=True)) == inputs)

    def test_the_forms_for_asyncio(self) -> None:
        async def pieces() -> AsyncIterator[bytes]:
            yield b"\xff"
            yield b"a"

        async def check() -> None:
            self.assertEqual(await asyncio.gather(*map(self.work.acall, range(3))), [0, 1, 2])
            job, saved = await self.work.aspawn(pieces()), io.BytesIO()
            self.assertEqual(await job.aresult(WAIT), b"\xffa")
            self.assertEqual((await job.asave(saved), saved.getvalue()), (2, b"\xffa"))
            self.assertTrue(await (await self.work.aspawn(delay="1h")).acancel())
            self.assertEqual([each async for each in self.work.astream({"items": [1, 2]})], [1, 2])
            self.assertEqual([each async for each in self.work.amap([1, 2])], [1, 2])
            self.assertEqual(
                [each async for each in self.work.amap(pieces(), window=1)], [b"\xff", b"a"]
            )

        asyncio.run(check())


def run_case(name: str) -> str:
    """Returns the traceback of a failure, or "passed"."""
    try:
        Cases(name).debug()
    except Exception:
        return traceback.format_exc()
    return "passed"


def serve(environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
    name = json.loads(environ["wsgi.input"].read(int(environ["CONTENT_LENGTH"])))
    start_response("200 OK", [])
    return [json.dumps(run_case(name)).encode()]


if __name__ == "__main__":
    wsgiref.simple_server.make_server("", int(os.environ["PORT"]), serve).serve_forever()
