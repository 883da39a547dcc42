"""Classes, named arguments, batches and async transfers in the Python runner, which the test drives over its channel as an agent does."""

import json
import os
import re
import shutil
import socket
import struct
import subprocess
import sys
import tempfile
import threading
import unittest
import unittest.mock

RUNNER = os.path.join(os.path.dirname(os.path.abspath(__file__)), "../../../agent/runners/python/skep_runner.py")
HEADER = struct.Struct("<BBHIQQ")
READY, INVOKE, RESULT, CANCEL, PARK, RESTORED, STOP, WARM = range(1, 9)
ASK, ANSWER, SPAWN, CHILD_RESULT, PART_GET, PART_PUT = 9, 10, 2, 3, 8, 9
FIRST, MORE, OUTPUT_IN_PARTS, INPUT_IN_PARTS = 1, 2, 64, 128
PACKET, PART = 32 << 10, 4 << 20
BEGUN, BUSY = 14, 15
OK, TIMEOUT, CANCELED, UNKNOWN, FAILED = 0, 7, 8, 9, 14
FINAL, NEVER_MS, DEADLINE_S = 1, 3600000, 60

# The handler tells of each batch on a socket, and goes on when the test answers.
GATE = """
import asyncio, json, os, socket, skep
gate = socket.socket(fileno=os.dup(int(os.environ["GATE"])))
def enter(value):
    gate.send(json.dumps(value).encode())
def hold(value):
    enter(value)
    gate.recv(1)
async def ahold(value):
    enter(value)
    gate.setblocking(False)
    await asyncio.get_running_loop().sock_recv(gate, 1)
"""
HELD = {"plain": "def h(xs):\n    hold(xs)\n    return xs", "async": "async def h(xs):\n    await ahold(xs)\n    return xs"}


class RunnerCase(unittest.TestCase):
    runner = RUNNER

    def launch(self, code, handler="h", **environ):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        with open(os.path.join(folder.name, "m.py"), "w", encoding="utf-8") as f:
            f.write(GATE + code)
        (self.channel, channel), (self.gate, gate) = (socket.socketpair(type=socket.SOCK_SEQPACKET) for _ in range(2))
        self.log, self.begun = tempfile.TemporaryFile(), []
        with channel, gate:
            self.process = subprocess.Popen(
                ["sh", "-c", 'exec "$@" 3<&0 </dev/null', "sh", os.environ.get("SKEP_TEST_PYTHON", sys.executable), "-I", "-B", self.runner,
                 folder.name, f"m.py:{handler}"],
                stdin=channel, stderr=self.log, pass_fds=[gate.fileno()], env={**environ, "GATE": str(gate.fileno())})
        for end in (self.log.close, self.channel.close, self.gate.close, self.process.wait, self.process.kill):
            self.addCleanup(end)
        self.channel.settimeout(DEADLINE_S)
        self.gate.settimeout(DEADLINE_S)

    def start(self, code, handler="h", **environ):
        self.launch(code, handler, **environ)
        self.assertEqual(self.receive()[0], READY)

    def start_batch(self, code, size=2, wait_ms=NEVER_MS, concurrency=None, handler="h", **environ):
        self.start(code, handler, SKEP_BATCH=f"{size} {wait_ms}", SKEP_CONCURRENCY=str(concurrency or size), **environ)

    def load_error(self, code, **environ):
        self.launch(code, **environ)
        self.assertEqual(self.process.wait(DEADLINE_S), 3)
        self.log.seek(0)
        return self.log.read().decode().splitlines()[-1]

    def send(self, kind, ident, arg=0, data=b"", flags=0, status=0):
        for at in range(0, len(data) or 1, PACKET):
            bits = (FIRST | flags if at == 0 else 0) | (MORE if at + PACKET < len(data) else 0)
            self.channel.send(HEADER.pack(kind, bits, status, len(data[at : at + PACKET]), ident, arg) + data[at : at + PACKET])

    def invoke(self, ident, value, timeout_ms=NEVER_MS):
        self.send(INVOKE, ident, timeout_ms, value if isinstance(value, bytes) else json.dumps(value).encode())

    def spawn(self, ident, value, attempt=1, timeout_ms=NEVER_MS):
        self.send(INVOKE, ident, timeout_ms, json.dumps(value).encode(), OUTPUT_IN_PARTS, attempt)

    def receive(self):
        data, flags = bytearray(), MORE
        while flags & MORE:
            packet = self.channel.recv(1 << 16)
            kind, flags, status, _, ident, arg = HEADER.unpack_from(packet)
            data += packet[HEADER.size:]
        if kind == BEGUN:
            self.begun.append([ident for ident, in struct.iter_unpack("<Q", data)])
            return self.receive()
        if kind == BUSY:
            return self.receive()
        return kind, status, ident, arg, bytes(data)

    def results(self, count):
        """By ID: the value, or (status, whether it is final, the first line of the error)."""
        found = {}
        for _ in range(count):
            _, status, ident, arg, data = self.receive()
            found[ident] = json.loads(data) if status == OK else (status, arg == FINAL, data.decode().partition("\n")[0])
        return found

    def answers(self, *values):
        for ident, value in enumerate(values):
            self.invoke(ident, value)
        return [value for _, value in sorted(self.results(len(values)).items())]

    def entered(self):
        return json.loads(self.gate.recv(1 << 16))


class Classes(RunnerCase):
    CODE = """
import functools
steps = []
def before_snapshot(): steps.append("module before")
def after_restore(): steps.append("module after")
class Model:
    def __init__(self): steps.append("made")
    def before_snapshot(self): steps.append("before")
    def after_restore(self): steps.append("after")
    @functools.cache
    def predict(self, payload): return steps
"""

    def steps(self, code, handler):
        self.start(code, handler, SKEP_SNAPSHOT="memory")
        self.assertEqual(self.receive()[:2], (PARK, OK))
        self.send(RESTORED, 1, data=bytes(48))
        self.assertEqual(self.receive()[:2], (RESTORED, OK))
        return self.answers(1)[0]

    def test_the_instance_is_made_before_the_snapshot_and_has_hooks(self):
        self.assertEqual(self.steps(self.CODE, "Model.predict"), ["made", "before", "module before", "module after", "after"])

    def test_the_hooks_of_an_object_of_the_module_are_the_modules_to_call(self):
        self.assertEqual(self.steps(self.CODE + "model = Model()", "model.predict"), ["made", "module before", "module after"])


class SetUp(RunnerCase):
    """The import and the constructor share their thread and their event loop with the handler."""

    TASK = """
async def warm(ready):
    ready.set()
def begin(create):
    ready = asyncio.Event()
    return ready, create(warm(ready))
"""
    MODEL = TASK + """
runs = []
class Model:
    def __init__(self):
        runs.append(1)
        self.ready, self.task = %s
    async def h(self, xs):
        await self.ready.wait()
        return [len(runs)]
"""
    SETTINGS = """
import contextvars, decimal, sys, threading, types
mode = contextvars.ContextVar("mode", default="unset")
local = threading.local()
torch = sys.modules["torch"] = types.SimpleNamespace(is_grad_enabled=lambda: getattr(local, "grad", True),
                                                     set_grad_enabled=lambda on: setattr(local, "grad", on))
class Model:
    def __init__(self):
        decimal.getcontext().rounding = decimal.ROUND_HALF_UP
        mode.set("set")
        torch.set_grad_enabled(False)
    def h(self, xs):
        return [[str(round(decimal.Decimal("0.125"), 2)), mode.get(), torch.is_grad_enabled()]]
"""

    def test_a_task_of_the_constructor_runs(self):
        for create, runs in (("begin(asyncio.get_event_loop().create_task)", 1), ("begin(asyncio.create_task)", 1),
                             ("begin(lambda work: asyncio.get_running_loop().create_task(work))", 2)):
            with self.subTest(create):
                self.start(self.MODEL % create, "Model.h")
                self.assertEqual(self.answers(0), [[runs]])

    def test_a_task_of_the_constructor_runs_beside_batches(self):
        self.start(self.MODEL % "begin(asyncio.create_task)", "Model.h", SKEP_BATCH="2 0", SKEP_CONCURRENCY="2")
        self.assertEqual(self.answers(0), [1])

    def test_the_tasks_of_a_failed_constructor_do_not_run(self):
        self.start("""
ran = []
async def note(): ran.append(1)
class Model:
    def __init__(self):
        self.task, self.loop = asyncio.get_event_loop().create_task(note()), asyncio.get_running_loop()
    async def h(self):
        await self.task
        return ran
""", "Model.h")
        self.assertEqual(self.answers(0), [[1]])

    def test_a_task_of_the_import_runs(self):
        handlers = """
async def h(): return await ready.wait()
async def app(scope, receive, send):
    assert scope["type"] == "http" and await ready.wait()
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"true"})
"""
        for create in ("asyncio.get_event_loop().create_task", "asyncio.create_task"):
            for handler, environ in (("h", {}), ("app", {"SKEP_WEB": "asgi"})):
                with self.subTest(create=create, handler=handler):
                    self.start(f"{self.TASK}ready, task = begin({create}){handlers}", handler, **environ)
                    self.assertEqual(self.answers(0), [True])

    def test_a_coroutine_of_a_plain_handler_runs_on_the_loop_of_the_import(self):
        self.start("loop = asyncio.new_event_loop()\nasyncio.set_event_loop(loop)\n"
                   "async def same(): return asyncio.get_running_loop() is loop\ndef h(): return same()")
        self.assertEqual(self.answers(0) + self.answers(0), [True, True])

    def test_a_set_up_may_run_or_close_loops_of_its_own(self):
        for line in ("asyncio.run(asyncio.sleep(0))", "asyncio.get_event_loop().run_until_complete(asyncio.sleep(0))",
                     "asyncio.get_event_loop().close()", "assert asyncio._get_running_loop() is None"):
            with self.subTest(line):
                self.start(f"runs = []\n{line}\nclass Model:\n    def __init__(self):\n        runs.append(1)\n        {line}\n"
                           "    async def h(self): return runs", "Model.h")
                self.assertEqual(self.answers(0), [[1]])

    def test_a_set_up_may_stop_its_loop(self):
        self.start("loop = asyncio.get_event_loop()\nloop.run_until_complete(asyncio.sleep(0))\nloop.stop()\n"
                   "async def h(): return await asyncio.sleep(0.01, 7)")
        self.assertEqual(self.answers(0) + self.answers(0), [7, 7])

    def test_a_module_finds_importlib_util_without_importing_it(self):
        with unittest.mock.patch(f"{__name__}.GATE", ""):  # Its imports load importlib.util.
            self.start("import importlib\nfound = importlib.util.find_spec('json')\ndef h(): return found.name")
        self.assertEqual(self.answers(0), ["json"])

    def test_a_loop_that_a_thread_is_to_run_is_left_to_it(self):
        for arguments in ("target=loop.run_forever", "target=late", "target=given, args=[loop]"):
            with self.subTest(arguments):
                self.start(f"""
import threading
loop, go = asyncio.get_event_loop(), threading.Event()
def late(): go.wait(), loop.run_forever()
def given(own): go.wait(), own.run_forever()
threading.Thread({arguments}, daemon=True).start()
async def h():
    go.set()
    return asyncio.run_coroutine_threadsafe(asyncio.sleep(0, "done"), loop).result()
""")
                self.assertEqual(self.answers(0), ["done"])

    def test_a_plain_handler_whose_set_up_needs_a_loop_fails_the_load(self):
        self.assertIn("make h async", self.load_error("task = asyncio.create_task(asyncio.sleep(0))\ndef h(): pass"))
        code = "class Model:\n    def __init__(self): asyncio.create_task(asyncio.sleep(0))\n    def h(self): pass"
        self.assertIn("RuntimeError: no running event loop", self.load_error(code, handler="Model.h"))

    def test_the_failure_of_a_task_is_logged(self):
        self.start("async def fail(): raise KeyError('lost')\ntask = asyncio.get_event_loop().create_task(fail())\nasync def h(): pass")
        self.answers(0)
        self.log.seek(0)
        self.assertIn(b"KeyError: 'lost'", self.log.read())

    def test_tasks_begin_after_the_restore(self):
        code = """
steps = []
async def note(): steps.append("task")
task = asyncio.get_event_loop().create_task(note())
def after_restore(): steps.append(asyncio.get_running_loop() is task.get_loop())
async def h(): return steps
"""
        for frames, steps in (((WARM, RESTORED), [True, "task"]), ((), ["task"])):
            self.start(code, SKEP_SNAPSHOT="memory")
            self.assertEqual(self.receive()[:2], (PARK, OK))
            for kind in frames:
                self.send(kind, 1, data=bytes(48))
                self.assertEqual(self.receive()[:2], (kind, OK))
            self.assertEqual(self.answers(0), [steps])

    def test_threads_begin_with_the_settings_of_the_set_up(self):
        self.start(self.SETTINGS, "Model.h", SKEP_CONCURRENCY="2")
        self.assertEqual(self.answers(0), [[["0.13", "set", False]]])

    def test_the_threads_of_a_wsgi_application_share_no_context(self):
        self.start(self.SETTINGS + "Model()\ndef app(environ, start_response):\n    start_response('200 OK', [])\n"
                   "    return [json.dumps(mode.get()).encode()]", "app", SKEP_WEB="wsgi", SKEP_CONCURRENCY="2")
        self.assertEqual(self.answers(0), ["unset"])


class Named(RunnerCase):
    def each(self, code, *values, handler="h"):
        self.start(code, handler, SKEP_ARGUMENTS="named")
        return [self.answers(value)[0] for value in values]

    def test_keys_are_parameters(self):
        code = "def h(text, n=2, *, context):\n    return [text * n, context.canceled]"
        self.assertEqual(self.each(code, {"text": "a"}, {"n": 3, "text": "b"}), [["aa", False], ["bbb", False]])

    def test_methods_decorators_and_open_keywords(self):
        code = """
import functools
def passing(inner):
    return functools.wraps(inner)(lambda *args, **kwargs: inner(*args, **kwargs))
class Model:
    @passing
    async def predict(self, context: str = "", **more):
        return [context, more]
"""
        self.assertEqual(self.each(code, b"", {"context": "c", "x": 1}, handler="Model.predict"), [["", {}], ["c", {"x": 1}]])

    def test_an_input_that_does_not_fit_fails_for_good(self):
        takes = "; h takes a JSON object with a, b"
        texts = ["the input lacks a" + takes, 'the input has the unknown key "c"' + takes, "the input is an array" + takes,
                 "the input is not JSON" + takes]
        self.assertEqual(self.each("def h(a, b=1): pass", {}, {"a": 1, "c": 1}, [1], b"{"),
                         [(FAILED, True, f"skep.ArgumentError: {text}") for text in texts])

    def test_the_context_is_never_taken_for_an_input(self):
        self.assertIn("annotate the parameter", self.each("def h(context): pass", {"context": "c"})[0][2])

    def test_a_type_with_context_in_its_name_is_an_input(self):
        code = "class QAContext(dict): pass\ndef h(context: QAContext | None): return context"
        self.assertEqual(self.each(code, {"context": {"a": 1}}), [{"a": 1}])

    def test_a_type_named_context_gets_the_context(self):
        self.assertEqual(self.each("def h(context: 'Context | None'): return [context.canceled]", {}), [[False]])

    def test_a_positional_only_parameter_fails_the_load(self):
        self.assertIn("a of h is positional-only", self.load_error("def h(a, /): pass", SKEP_ARGUMENTS="named"))


class Batches(RunnerCase):
    def test_a_full_batch_does_not_wait(self):
        for code in ("def h(xs, contexts):", "async def h(xs, contexts):"):
            self.start_batch(code + " return [[x, len(xs), c.canceled] for x, c in zip(xs, contexts)]", size=3)
            self.assertEqual(self.answers(7, 8, 9), [[7, 3, False], [8, 3, False], [9, 3, False]])

    def test_a_batch_starts_after_the_wait(self):
        self.start_batch("def h(xs): return xs", wait_ms=1)
        self.assertEqual(self.answers(7), [7])

    def test_inputs_gather_while_a_batch_runs(self):
        for code in HELD.values():
            self.start_batch(code, size=4, wait_ms=0)
            self.invoke(1, "a")
            self.assertEqual(self.entered(), ["a"])
            for ident, value in ((2, "b"), (3, "c"), (4, "d")):
                self.invoke(ident, value)
            self.invoke(5, "over the concurrency")
            self.results(1)
            self.send(CANCEL, 3)
            self.assertEqual(self.results(1)[3][0], CANCELED)
            self.gate.send(b".")
            self.assertEqual(self.entered(), ["b", "d"])

    def test_inputs_that_arrive_together_share_a_batch_without_a_wait(self):
        self.launch("hold('loading')\ndef h(xs): return [len(xs)] * len(xs)", SKEP_BATCH="4 0", SKEP_CONCURRENCY="7")
        self.entered()
        for ident in range(7):
            self.invoke(ident, ident)
        self.gate.send(b".")
        self.assertEqual(self.receive()[0], READY)
        self.assertEqual(self.results(7), dict(enumerate([4, 4, 4, 4, 3, 3, 3])))

    def test_a_higher_concurrency_runs_several_batches(self):
        self.start_batch(HELD["plain"], concurrency=4)
        for ident in range(4):
            self.invoke(ident, ident)
        self.assertEqual(sorted([self.entered(), self.entered()]), [[0, 1], [2, 3]])

    def test_a_canceled_member_leaves_the_others_running(self):
        for code in HELD.values():
            self.start_batch(code)
            self.invoke(1, "a")
            self.invoke(2, "b")
            self.entered()
            self.send(CANCEL, 1)
            self.assertEqual(self.results(1), {1: (CANCELED, False, "canceled")})
            self.gate.send(b".")
            self.assertEqual(self.results(1), {2: "b"})

    def test_a_member_that_times_out_is_left_out(self):
        self.start_batch("def h(xs): return [xs] * len(xs)")
        self.invoke(9, "late", timeout_ms=20)
        self.assertEqual(self.results(1)[9][0], TIMEOUT)
        self.assertEqual(self.answers("a", "b"), [["a", "b"]] * 2)

    def cancel_all(self, code):
        self.start_batch(code, concurrency=3)
        self.invoke(1, "a")
        self.invoke(2, "b")
        self.entered()
        self.send(CANCEL, 1)
        self.assertEqual(list(self.results(1)), [1])
        self.send(CANCEL, 2)

    def test_the_last_member_cancels_an_async_batch(self):
        self.cancel_all(HELD["async"])
        self.assertEqual(self.results(1)[2][0], CANCELED)

    def test_the_last_member_is_not_answered_while_a_plain_batch_runs(self):
        self.cancel_all(HELD["plain"])
        self.invoke(3, "c", timeout_ms=20)
        self.assertEqual(list(self.results(1)), [3])
        self.gate.send(b".")
        self.assertEqual(self.results(1)[2][0], CANCELED)

    def test_a_member_fails_alone(self):
        self.start_batch("def h(xs): return [1, ValueError('bad'), skep.Final('worse'), float('nan')]", size=4)
        good, bad, worse, unfit = self.answers(0, 0, 0, 0)
        self.assertEqual([good, bad, worse], [1, (FAILED, False, "ValueError: bad"), (FAILED, True, "skep.Final: worse")])
        self.assertIn("result is nan", unfit[2])

    def test_a_failed_batch_fails_each_member(self):
        for body, text in (("return xs[1:]", "ValueError: h returned a list of 1 for a batch of 2;"),
                           ("return {1: 1, 2: 2}", "TypeError: h returned dict;"), ("return 'ab'", "TypeError: h returned str;"),
                           ("yield 1", "TypeError: h returned generator;"), ("raise SystemExit(4)", "skep.BatchError: ")):
            self.start_batch(f"def h(xs): {body}")
            for _ in range(2):
                self.assertEqual([answer[2][:len(text)] for answer in self.answers(1, 2)], [text] * 2)

    def test_a_list_of_bytes_is_not_decoded(self):
        self.start_batch("def h(xs: list[bytes]): return tuple(repr(x) for x in xs)")
        self.assertEqual(self.answers(1, b""), ["b'1'", "b''"])

    def test_a_list_of_files_gets_files(self):
        self.start_batch("import typing\ndef h(xs: list[typing.BinaryIO]): return [x.read(1).decode() for x in xs]")
        self.assertEqual(self.answers(12, b"ab"), ["1", "a"])

    def test_named_arguments_become_a_list_each(self):
        self.start_batch("def h(text, n=1): return [[text, n]] * len(text)", concurrency=3, SKEP_ARGUMENTS="named")
        first, wrong, second = self.answers({"text": "a"}, {"n": 5}, {"text": "b", "n": 2})
        self.assertEqual([first, second], [[["a", "b"], [1, 2]]] * 2)
        self.assertIn("the input lacks text", wrong[2])

    def test_a_handler_without_inputs_fails_the_load(self):
        self.assertIn("h has no parameter for its inputs", self.load_error("def h(): pass", SKEP_BATCH="2 0"))


class BatchesApart(RunnerCase):
    """One member's input neither fails another member, where that can be helped, nor shows in its error."""

    FAULTS = {
        "raised": ("def h(xs): return [int(x) for x in xs]", False, "ValueError: invalid literal for int() with base 10: 'private'"),
        "async": ("async def h(xs): return [int(x) for x in xs]", False, "ValueError: invalid literal for int() with base 10: 'private'"),
        "final": ("def h(xs):\n    if 'private' in xs: raise skep.Final(xs)\n    return xs", True, "skep.Final: ['private']"),
        "exit": ("def h(xs):\n    if 'private' in xs: raise SystemExit(xs)\n    return xs", False, "SystemExit: ['private']"),
        "returned for all": ("def h(xs): return [KeyError(xs)] * len(xs) if 'private' in xs else xs", False, "KeyError: ['private']"),
    }

    def spawned(self, *values):
        for ident, value in enumerate(values):
            self.spawn(ident, value)
        return [value for _, value in sorted(self.results(len(values)).items())]

    def test_only_the_bad_spawn_fails(self):
        short = ("def h(xs): return [x for x in xs if x != 'private']", False,
                 "ValueError: h returned a list of 0 for a batch of 1; return one result for each input")
        for kind, (code, final, text) in {**self.FAULTS, "short": short}.items():
            with self.subTest(kind):
                self.start_batch(code, size=4, SKEP_RETRIES="2")
                self.assertEqual(self.spawned(0, "private", 2, 3), [0, (FAILED, final, text), 2, 3])
                self.assertEqual(self.begun, [[0, 1, 2, 3], [0, 1], [0], [1], [2, 3]])

    def test_20_bad_inputs_among_1000_fail_alone(self):
        values = ["bad" if at % 50 == 7 else at for at in range(1000)]
        for size in (1000, 100):
            self.start_batch(self.FAULTS["raised"][0], size=size, concurrency=1000, SKEP_RETRIES="2")
            sender = threading.Thread(target=lambda: [self.spawn(*pair) for pair in enumerate(values)])
            sender.start()
            results = self.results(1000)
            sender.join()
            self.assertEqual([results[at] if isinstance(results[at], int) else "bad" for at in range(1000)], values)
            self.assertLess(len(self.begun), 300)

    def test_what_has_one_attempt_runs_once_and_gets_no_text(self):
        for kind, (code, final, _) in self.FAULTS.items():
            for send, retries in ((self.invoke, "0"), (self.spawn, "0")):
                with self.subTest(kind, retries=retries):
                    self.start_batch(code, SKEP_RETRIES=retries)
                    send(0, "private")
                    send(1, 5)
                    for _, status, _, arg, text in (self.receive(), self.receive()):
                        self.assertEqual((status, arg == FINAL), (FAILED, final))
                        self.assertRegex(text, b"^skep.BatchError: ")
                        self.assertNotIn(b"private", text)
                    self.assertEqual(self.begun, [[0, 1]])
                    self.log.seek(0)
                    self.assertIn(b"private", self.log.read())

    def test_a_call_runs_again_like_a_spawn(self):
        self.start_batch(self.FAULTS["raised"][0], SKEP_RETRIES="2")
        self.spawn(0, "private")
        self.invoke(1, 5)
        self.assertEqual((self.results(2)[1], sorted(self.begun)), (5, [[0], [0, 1], [1]]))

    def test_a_call_that_fails_alone_gets_its_text(self):
        code, final, text = self.FAULTS["raised"]
        self.start_batch(code, wait_ms=0)
        self.assertEqual(self.answers("private"), [(FAILED, final, text)])

    def test_a_second_run_gets_the_input_as_it_was_sent(self):
        tail = "\n    assert len(got) == 1\n    return got"
        for code, environ, result in (("def h(xs):\n    got = [x.pop('a').pop() for x in xs]", {}, 1),
                                      ("def h(a):\n    got = [x.pop() for x in a]", {"SKEP_ARGUMENTS": "named"}, 1),
                                      ("def h(xs: 'list[BinaryIO]'):\n    got = [[len(x.read()), x.close()][0] for x in xs]", {}, 10)):
            self.start_batch(code + tail, SKEP_RETRIES="2", **environ)
            self.assertEqual(self.spawned({"a": [1]}, {"a": [1]}), [result] * 2)

    def test_a_canceled_member_does_not_run_again(self):
        self.start_batch("def h(xs):\n    hold(xs)\n    assert len(xs) < 3\n    return xs", size=3, SKEP_RETRIES="2")
        for ident in range(3):
            self.spawn(ident, ident)
        self.entered()
        self.gate.send(b".")
        self.assertEqual(self.entered(), [0])
        self.send(CANCEL, 1)
        self.assertEqual(self.results(1)[1][0], CANCELED)
        self.gate.send(b".")
        self.assertEqual(self.entered(), [2])

    def test_later_attempts_run_alone_and_take_turns_with_batches(self):
        self.start_batch(HELD["plain"], size=4, concurrency=7)
        for ident in range(7):
            self.spawn(ident, ident, attempt=2 if ident < 3 else 1)
        self.invoke(7, "over the concurrency")
        self.results(1)
        for batch in ([0], [3, 4, 5, 6], [1], [2]):
            self.assertEqual(self.entered(), batch)
            self.gate.send(b".")

    def test_a_later_attempt_that_waits_too_long_is_handed_back(self):
        for code in HELD.values():
            self.start_batch(code)
            self.spawn(0, "hangs", attempt=2)
            self.entered()
            self.spawn(1, "waits", attempt=2, timeout_ms=2000)
            self.assertEqual((self.results(1)[1][0], self.begun), (UNKNOWN, [[0]]))


class BatchThreads(RunnerCase):
    def test_batches_have_the_settings_of_the_set_up(self):
        for concurrency in (1, 2):
            self.start_batch(SetUp.SETTINGS, size=1, concurrency=concurrency, handler="Model.h")
            self.assertEqual(self.answers(0), [["0.13", "set", False]])

    def test_one_batch_at_a_time_runs_on_the_thread_and_the_loop_of_the_set_up(self):
        self.start_batch("""
import sqlite3
loop, connections = asyncio.get_event_loop(), [sqlite3.connect(":memory:")]
def after_restore(): connections.append(sqlite3.connect(":memory:"))
def h(xs): return loop.run_until_complete(asyncio.sleep(0, [c.execute("select 7").fetchone()[0] for c in connections]))
""", SKEP_SNAPSHOT="memory")
        self.assertEqual(self.receive()[:2], (PARK, OK))
        self.send(RESTORED, 1, data=bytes(48))
        self.assertEqual(self.receive()[:2], (RESTORED, OK))
        self.assertEqual(self.answers(0, 0), [7, 7])

    def test_a_stop_waits_for_the_running_batch(self):
        self.start_batch(HELD["plain"], wait_ms=0)
        self.invoke(1, "a")
        self.entered()
        self.send(STOP, 0)
        self.gate.send(b".")
        self.assertEqual((self.results(1), self.process.wait(DEADLINE_S)), ({1: "a"}, 0))

    def test_sigterm_ends_an_idle_runner(self):
        self.start_batch("def h(xs): return xs")
        self.answers(1, 2)
        self.process.terminate()
        self.assertEqual(self.process.wait(DEADLINE_S), 0)


class AsyncTransfers(RunnerCase):
    """While the test holds back a part of invocation 1, the event loop answers invocation 2."""

    SIZE = 3 * PART + 1
    CODE = f"""
import io
async def pieces():
    for size in (PART, PART, PART, 1):
        yield bytes(size)
async def h(p: bytes):
    if p == b"bytes": return bytes({SIZE})
    if p == b"file": return io.BytesIO(bytes({SIZE}))
    if p == b"items": return pieces()
    if p == b"spawn": return bool(await skep.function("f").aspawn(bytes({SIZE}), key="k"))
    if p == b"derived": return bool(await skep.function("f").aspawn(bytes({SIZE})))
    if p == b"result": return len(await skep.invocation("v-" + "1" * 26, output="bytes").aresult())
    return len(p)
async def app(scope, receive, send):
    body = (await receive())["body"]
    await send({{"type": "http.response.start", "status": 200}})
    await send({{"type": "http.response.body", "body": bytes({SIZE}) if body == b"bytes" else b"%d" % len(body)}})
""".replace("PART", str(PART))

    def reply(self, number, data=b"", flags=0):
        self.send(ANSWER, number, data=struct.pack("<QQBBH", 1, 1, 2, flags, 0) + data)

    def serve(self, frame):
        kind, what, number, _, data = frame
        if (kind, what) == (ASK, PART_GET):
            self.reply(number, bytes(min(PART, self.SIZE - (struct.unpack_from("<I", data)[0] - 1) * PART)))
        elif (kind, what) == (ASK, CHILD_RESULT):
            self.reply(number, struct.pack("<Q", self.SIZE), flags=8)
        elif kind == ASK and what in (PART_PUT, SPAWN):
            self.reply(number)

    def stall(self, word, handler):
        """Returns the requests that are open."""
        self.start(self.CODE, handler, SKEP_CONCURRENCY="2", **({"SKEP_WEB": "asgi"} if handler == "app" else {}))
        self.send(INVOKE, 1, NEVER_MS, word or struct.pack("<Q", self.SIZE), OUTPUT_IN_PARTS | (0 if word else INPUT_IN_PARTS))
        while (frame := self.receive())[1] not in (PART_GET, PART_PUT):
            self.serve(frame)
        self.invoke(2, b"ab")
        held = [frame]
        while (frame := self.receive())[0] != RESULT:
            held.append(frame)
            self.assertLess(len(held), 10, "the runner only repeats its checks")
        self.assertEqual((frame[1], frame[2], frame[4]), (OK, 2, b"2"))
        return held

    def test_a_transfer_delays_no_other_invocation(self):
        size = b"%d" % self.SIZE
        for handler, word, output in (("h", None, size), ("h", b"bytes", None), ("h", b"file", None), ("h", b"items", None),
                                      ("h", b"spawn", b"true"), ("h", b"result", size), ("app", None, size), ("app", b"bytes", None)):
            with self.subTest(handler=handler, word=word):
                for frame in self.stall(word, handler):
                    self.serve(frame)
                while (frame := self.receive())[0] != RESULT:
                    self.serve(frame)
                self.assertEqual((frame[1], frame[4] if output else frame[3] >> 8), (OK, output or self.SIZE))

    def test_a_retried_parent_uploads_no_input_for_a_child_that_it_has(self):
        done, dead = 2, 3
        for word, attempt, state, uploads in ((b"derived", 2, done, False), (b"derived", 2, dead, True), (b"derived", 1, done, True),
                                              (b"spawn", 2, done, True)):
            with self.subTest(word=word, attempt=attempt, state=state):
                self.start(self.CODE, "h")
                self.send(INVOKE, 1, NEVER_MS, word, status=attempt)
                asked = set()
                while (frame := self.receive())[0] != RESULT:
                    asked.add(frame[1])
                    self.send(ANSWER, frame[2], data=struct.pack("<QQBBH", 1, 1, state, 1, 0))
                self.assertEqual((frame[1], frame[4], PART_PUT in asked), (OK, b"true", uploads))

    def test_a_plain_batch_reads_a_large_file_again(self):
        self.start_batch("def h(xs: 'list[BinaryIO]'): return [len(x.read()) for x in xs][:1]", SKEP_RETRIES="1")
        for ident in (1, 2):
            self.send(INVOKE, ident, NEVER_MS, struct.pack("<Q", self.SIZE), OUTPUT_IN_PARTS | INPUT_IN_PARTS)
        for _ in range(2):
            while (frame := self.receive())[0] != RESULT:
                self.serve(frame)
            self.assertEqual((frame[1], frame[4]), (OK, b"%d" % self.SIZE))

    def test_a_cancel_ends_a_transfer(self):
        for handler, word in (("h", None), ("h", b"bytes"), ("h", b"items"), ("app", None)):
            with self.subTest(handler=handler, word=word):
                self.stall(word, handler)
                self.send(CANCEL, 1)
                while (frame := self.receive())[0] != RESULT:
                    pass
                self.assertEqual(frame[1:3], (CANCELED, 1))


class Package(RunnerCase):
    """What `import skep` finds."""

    def copy(self, source, name):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        return shutil.copytree(os.path.join(os.path.dirname(RUNNER), source), f"{folder.name}/{name}")

    def test_the_runner_has_the_names_of_the_client(self):
        self.start("""
def h(_):
    import inspect, skep._client as client
    def public(value):
        return {name for name in dir(value) if name[0] != "_" and callable(inspect.getattr_static(value, name))}
    lacking = [method for name in skep.__all__ for method in public(getattr(client, name)) - public(getattr(skep, name))]
    lacking += set(client.Context.__annotations__) - set(dir(skep.Context))
    return sorted({name for name in client.__all__ if name[0] != '_'} ^ set(skep.__all__)), lacking, client.Failed is skep.Failed
""")
        of_client, lacking, same_errors = self.answers(None)[0]
        self.assertEqual(of_client, ["Client", "Command", "Completed", "Duration", "Held", "Notice", "Output", "Process", "Sandbox", "SandboxInfo",
                                     "Saved", "Trace", "Tunnel", "attach"])
        self.assertEqual([name for name in lacking if not re.search("sandbox|hold|saved", name)], [])
        self.assertTrue(same_errors)

    def test_an_installed_client_wins_only_with_an_address_and_own_files_always_win(self):
        code = "def h(_):\n    return skep.Function.__module__"
        installed, own = self.copy("clients", "site-packages"), self.copy("clients", "src")
        for environ, module in (({"PYTHONPATH": installed}, "skep_runner._runner.api"),
                                ({"PYTHONPATH": installed, "SKEP_URL": "https://skep.test"}, "skep._caller.function"),
                                ({"PYTHONPATH": own}, "skep._caller.function")):
            self.start(code, **environ)
            self.assertEqual(self.answers(None), [module])

    def test_other_names_come_from_the_library_of_the_revision(self):
        library = os.path.dirname(self.copy("clients/skep/_cli", "app"))
        with open(f"{library}/app/__init__.py", "w", encoding="utf-8") as file:
            file.write("App = Sandbox = 1")
        with open(f"{library}/app/function.py", "w", encoding="utf-8") as file:
            file.write("class Function:\n    def from_name(*_, **__): return 2")
        self.start(f"skep.__path__.insert(0, {library!r})\ndef h(_):\n    return skep.App, skep.Sandbox, skep.Function.from_name('a', 'f')")
        self.assertEqual(self.answers(None), [[1, 1, 2]])

    def test_an_upgrade_does_not_reach_a_running_runner(self):
        files = self.copy(".", "runners")
        self.runner = f"{files}/skep_runner.py"
        self.start("def h(_):\n    return {skep.function('f').name, skep.Map.__name__, skep.Stream.__name__}")
        shutil.rmtree(files)
        self.assertEqual(self.answers(None), [["Map", "Stream", "f"]])


if __name__ == "__main__":
    unittest.main()
