"""Calls from any code of an instance, as an agent sees them: the Python runner's threads and tasks, and the socket of the server runner."""

import base64
import http.client
import json
import os
import socket
import struct
import sys
import tempfile
import unittest

from cluster import wait_for
from web_agent import APPS, CANCEL, CANCELED, DEADLINE, HERE, INVOKE, LIMIT, NOT_READY, OK, PARK, READY, RESTORED, RESULT, STOP, Frame, Runner, WebCase

PYTHON = [sys.executable, "-I", "-B", f"{HERE}/../../../agent/runners/python/skep_runner.py", f"{HERE}/functions"]
ASK, ANSWER, NAMED, NO_PARENT = 9, 10, 4, 0
CALL, SPAWN, OUTCOME, _, RELEASE, DROP, CHECK = range(1, 8)
NOT_FOUND, DENIED, UNAVAILABLE, TIMEOUT, UNKNOWN = 2, 5, 6, 7, 9
QUEUED, DONE, RAN, OMITTED, SMALL = 1, 2, 2, 4, 2
SENT_MAX, ASKS_MAX, BATCH_MAX = 1024, 8192, 256
IDS = [f"v-{number:026}" for number in range(1, 5)]


def asked(runner: Runner, kind: int = CALL) -> Frame:
    while (frame := runner.frame()).type == NOT_READY or (frame.type, frame.status) == (ASK, CHECK) and kind != CHECK:
        pass
    assert (frame.type, frame.status) == (ASK, kind), (frame[:4], runner.log())
    return frame


def answer(runner: Runner, frame: Frame, data: bytes = b"49", status: int = OK, state: int = 0, flags: int = 0) -> None:
    runner.send(ANSWER, frame.id, struct.pack("<QQBBH", 0, 1, state, flags, 0) + data, status=status)


class Python(WebCase):
    def python(self, handler: str = "plain", concurrency: int = 1, ready: bool = True, **env: str) -> Runner:
        return self.start([*PYTHON, f"callers.py:{handler}"], ready, SKEP_CONCURRENCY=str(concurrency), **env)

    def invoke(self, runner: Runner, what: str) -> int:
        return runner.invoke(struct.pack("<QQ", 1, runner.ident) + json.dumps(what).encode(), NAMED)

    def test_an_import_calls_before_ready(self) -> None:
        for where in ("main", "thread", "loop"):
            runner = self.python(ready=False, AT_IMPORT=where)
            self.assertEqual((frame := asked(runner)).arg, NO_PARENT)
            answer(runner, frame, b" " * (1 << 20) + b"49")
            self.assertEqual(runner.frame().type, READY)
            self.assertIn("got 49.", runner.log())

    def test_a_stop_ends_the_call_of_an_import(self) -> None:
        runner = self.python(ready=False, AT_IMPORT="main")
        asked(runner)
        runner.send(STOP)
        runner.wait_log("got Canceled: the calling instance is stopping")
        self.assertEqual(runner.process.wait(DEADLINE), 0)

    def test_calls_are_refused_until_a_snapshot_is_restored(self) -> None:
        for handler, concurrency in (("plain", 1), ("plain", 4), ("looping", 4)):
            runner = self.python(handler, concurrency, AT_IMPORT="main", SKEP_SNAPSHOT="memory")
            self.assertEqual(runner.frame().type, PARK)
            self.assertIn("got Invalid: an instance that prepares a memory snapshot", runner.log())
            runner.send(RESTORED, 1, bytes(48))
            self.assertEqual(runner.frame()[:2], (RESTORED, OK))
            self.assertEqual(runner.log().count("got Invalid"), 2)
            ident = self.invoke(runner, "own")
            for _ in range(2 if handler == "looping" else 1):
                answer(runner, asked(runner))
            self.assertEqual(runner.rest(ident).status, OK)

    def test_a_handlers_thread_has_its_parent_and_a_background_thread_has_none(self) -> None:
        for concurrency, parented in ((1, ("thread", "pool", "own")), (4, ("own",))):
            runner = self.python(concurrency=concurrency)
            for what in ("thread", "pool", "own", "background"):
                ident = self.invoke(runner, what)
                self.assertEqual((frame := asked(runner)).arg, ident if what in parented else NO_PARENT, (concurrency, what))
                answer(runner, frame)
                self.assertEqual(runner.rest(ident).status, OK)

    def test_a_thread_and_a_task_call_after_the_result(self) -> None:
        for handler, concurrency in (("plain", 1), ("plain", 4), ("looping", 1)):
            runner = self.python(handler, concurrency)
            self.invoke(runner, "later")
            frames = {frame.type: frame for frame in (runner.frame(), runner.frame())}
            self.assertEqual((frames[RESULT].status, frames[ASK].arg), (OK, NO_PARENT))
            answer(runner, frames[ASK])
            runner.wait_log("got 49.")

    def test_a_spawn_that_its_parents_return_has_canceled_is_sent_again_with_its_key(self) -> None:
        runner = self.python()
        ident = self.invoke(runner, "spawn")
        frames = {frame.status: frame for frame in (runner.frame(), runner.frame())}
        answer(runner, frames[CALL])
        self.assertEqual(runner.rest(ident).status, OK)
        answer(runner, frames[SPAWN], status=CANCELED)
        again = asked(runner, SPAWN)
        self.assertEqual((frames[SPAWN].arg, again.arg, again.data), (ident, NO_PARENT, frames[SPAWN].data))

    def test_a_map_spawns_an_input_before_it_waits_for_the_next(self) -> None:
        runner = self.python()
        self.invoke(runner, "stall")
        self.assertEqual([asked(runner, SPAWN).data[-1:] for _ in range(3)], [b"0", b"1", b"2"])

    def test_a_map_releases_an_output_though_its_reader_stops_there(self) -> None:
        runner = self.python()
        ident = self.invoke(runner, "first")
        answer(runner, asked(runner, SPAWN), b"")
        answer(runner, asked(runner, OUTCOME), b"", state=DONE, flags=OMITTED)
        answer(runner, asked(runner, OUTCOME), state=DONE)
        answer(runner, asked(runner, RELEASE), b"")
        self.assertEqual(runner.rest(ident).status, OK)

    def test_the_task_that_a_failed_invocation_leaves_behind_spawns_nothing(self) -> None:
        runner = self.python("looping", 4)
        self.invoke(runner, "fail")
        runner.wait_log("got Canceled: the calling invocation was canceled or has failed")

    def test_the_task_that_a_timeout_or_a_cancel_leaves_behind_spawns_nothing(self) -> None:
        for timeout_ms, status in ((1000, TIMEOUT), (0, CANCELED)):
            with self.subTest(status=status):
                runner = self.python("looping", 4)
                runner.send(INVOKE, 1, struct.pack("<QQ", 1, 1) + b'"hang"', timeout_ms, flags=NAMED)
                runner.wait_log("hangs")
                if status == CANCELED:
                    runner.send(CANCEL, 1)
                self.assertEqual(runner.frame()[:2], (RESULT, status))
                runner.wait_log("got Canceled: the calling invocation was canceled or has failed")

    def test_the_only_invocation_is_the_parent_of_what_an_older_task_spawns(self) -> None:
        runner = self.python("looping")
        self.assertEqual(runner.rest(self.invoke(runner, "worker")).status, OK)
        ident = self.invoke(runner, "order")
        self.assertEqual(asked(runner, SPAWN).arg, ident)

    def test_the_task_of_a_canceled_invocation_gets_canceled(self) -> None:
        runner = self.python("looping", 4)
        ident = self.invoke(runner, "cancel")
        asked(runner)
        runner.send(CANCEL, ident)
        runner.wait_log("got Canceled: the calling invocation")


class Server(WebCase):
    def server(self, *program: str, **env: str) -> Runner:
        folder = self.enterContext(tempfile.TemporaryDirectory())
        self.path = f"{folder}/api"
        words = program or (sys.executable, "-B", "server.py", "unix", "$SKEP_SOCKET")
        runner = self.start([os.environ["SERVER_RUNNER"], APPS, *words], not program, PORT=self.own_port(), SKEP_SOCKET=f"{folder}/s",
                            SKEP_API_SOCKET=self.path, **env)
        wait_for(lambda: os.path.exists(self.path), "the socket is there")
        return runner

    def send(self, method: str, path: str, body: object = b"", **headers: str) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection("localhost")
        self.addCleanup(connection.close)
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(DEADLINE)
        wait_for(lambda: connection.sock.connect_ex(self.path) == 0, "the runner listens")
        connection.request(method, f"/api/v1/{path}", body if isinstance(body, bytes) else json.dumps(body), headers)
        return connection

    def reply(self, connection: http.client.HTTPConnection) -> tuple[int, object]:
        with connection.getresponse() as response:
            return response.status, json.loads(response.read())

    def test_a_call_works_before_the_server_listens(self) -> None:
        runner = self.server("sleep", "60")
        parent, large = f"00-{'1' * 32}-{'1' * 16}-01", os.urandom(4 << 20)
        connection = self.send("POST", "namespaces/shop/functions/f/call?timeout_ms=5", large, traceparent=parent)
        frame = asked(runner)
        self.assertEqual((frame.arg, frame.data[:8], frame.data[56:]), (NO_PARENT, bytes([5, 0, 0, 0, 8, 1, 6, 0]), b"shop/f7\0" + parent.encode() + large))
        answer(runner, frame, large[::-1])
        with connection.getresponse() as response:
            self.assertEqual((response.read(), response.headers["skep-invocation"]), (large[::-1], IDS[0]))

    def test_an_open_call_is_checked_and_a_client_that_leaves_drops_it(self) -> None:
        runner = self.server()
        connection = self.send("POST", "functions/f/call")
        frame = asked(runner)
        self.assertEqual(asked(runner, CHECK).id, frame.id)
        connection.close()
        self.assertEqual(asked(runner, DROP).id, frame.id)
        answer(runner, frame)
        self.assertEqual(runner.http("GET", "/").status, 200)

    def test_a_call_is_repeated_only_if_it_has_certainly_not_run(self) -> None:
        runner = self.server()
        for status, flags, expected in ((UNKNOWN, 0, (504, "UNKNOWN", True)), (UNAVAILABLE, RAN, (503, "UNAVAILABLE", True)),
                                        (LIMIT, 0, (429, "LIMIT", False)), (DENIED, 0, (403, "DENIED", True))):
            connection = self.send("POST", "functions/f/call")
            answer(runner, asked(runner), status=UNAVAILABLE)
            answer(runner, asked(runner), b"why \xff", status, flags=flags)
            code, problem = self.reply(connection)
            self.assertEqual((code, problem["code"], "invocation" in problem, problem["detail"]), (*expected, "why ?"))

    def test_outcomes_fetch_large_outputs_and_drop_the_pending(self) -> None:
        runner = self.server()
        connection = self.send("POST", "outcomes", {"ids": IDS, "wait_ms": 60000})
        frames = [asked(runner, OUTCOME) for _ in IDS]
        self.assertEqual({frame.data[4] for frame in frames}, {SMALL})
        answer(runner, frames[0], b"", state=DONE, flags=OMITTED)
        fetch = asked(runner, OUTCOME)
        answer(runner, frames[1], b"a\0b", state=DONE)
        answer(runner, frames[2], b"gone", NOT_FOUND)
        answer(runner, fetch, b"\xff" * 5000, state=DONE)
        self.assertEqual(asked(runner, DROP).id, frames[3].id)
        _, body = self.reply(connection)
        self.assertEqual((base64.b64decode(body["items"][0]["output_base64"]), body["items"][1]["output"]), (b"\xff" * 5000, "a\0b"))
        self.assertEqual((body["errors"], body["pending"]), ([{"code": "NOT_FOUND", "message": "gone", "invocation": IDS[2]}], IDS[3:]))

    def test_asks_beyond_the_agents_limit_wait_and_those_beyond_the_runners_are_refused(self) -> None:
        runner = self.server()
        batch = {"ids": IDS[:1] * BATCH_MAX, "wait_ms": 60000}
        frames = []
        for _ in range(ASKS_MAX // BATCH_MAX):
            self.send("POST", "outcomes", batch)
            frames += [asked(runner, OUTCOME) for _ in range(BATCH_MAX if len(frames) < SENT_MAX else 0)]
        self.assertEqual(self.reply(self.send("POST", "functions/f/call"))[0], 429)
        answer(runner, frames[0], state=QUEUED)
        self.assertGreater(asked(runner, OUTCOME).id, frames[-1].id)

    def test_bad_requests_are_refused_without_an_ask(self) -> None:
        runner = self.server()
        for method, path, body, status, says in (
            ("GET", "functions", b"", 404, "it serves calls"), ("GET", "functions/f/call", b"", 404, "GET"), ("POST", "functions//call", b"", 404, ""),
            ("POST", "functions/f/call?revision=a", b"", 400, "revision"), ("POST", "functions/f/call?timeout_ms=0", b"", 400, "from 1 to"),
            ("POST", "functions/f/call", bytes((4 << 20) + 1), 400, "4 MiB"), ("POST", f"functions/{'f' * 256}/call", b"", 400, "too long"),
            ("POST", "functions/f/spawn?upload=u", b"", 400, "give both"), ("PUT", "functions/f/parts?upload=u", b"", 400, "number is missing"),
            ("GET", "invocations/x/result", b"", 400, '"x"'), ("DELETE", f"invocations/{IDS[0]}?reason=%0", b"", 400, "percent"),
            ("POST", "outcomes", b"{", 400, "JSON"), ("POST", "outcomes", {"ids": IDS[:1] * (BATCH_MAX + 1)}, 400, "at most 256"),
            ("POST", "outcomes", [0] * 4096, 400, "4096 values"), ("POST", "functions/f/spawns", {"items": [{}, {"priority": 1.5}]}, 400, "items[1]"),
        ):
            code, problem = self.reply(self.send(method, path, body))
            self.assertEqual((code, says in problem["detail"]), (status, True), problem)
        self.assertEqual(self.reply(self.send("POST", "functions/f/spawns", {"items": []})), (200, {"items": []}))
        runner.send(STOP)
        self.assertEqual(runner.sock.recv(64), b"")

    def test_calls_are_refused_before_a_snapshot_and_work_after_it(self) -> None:
        runner = self.server(SKEP_SNAPSHOT="memory")
        self.assertEqual(runner.frame().type, PARK)
        connection = self.send("POST", "functions/f/call")
        self.assertEqual((self.reply(connection)[0], connection.sock), (501, None))
        runner.send(RESTORED, 1, bytes(48))
        self.assertEqual(runner.frame().type, RESTORED)
        connection = self.send("POST", "functions/f/call")
        answer(runner, asked(runner))
        self.assertEqual(self.reply(connection), (200, 49))

    def test_a_server_calls_while_it_stops(self) -> None:
        runner = self.server("sh", "-c", "trap 'echo stopping; trap - TERM' TERM; echo started; while [ -e $SKEP_API_SOCKET ]; do sleep 0.05; done")
        runner.wait_log("started")
        runner.process.terminate()
        runner.wait_log("stopping")
        connection = self.send("POST", "functions/f/call")
        answer(runner, asked(runner))
        self.assertEqual(self.reply(connection), (200, 49))
        os.unlink(self.path)


if __name__ == "__main__":
    unittest.main()
