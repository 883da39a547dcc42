"""The Python client against mock_api.py."""

from __future__ import annotations

import asyncio
import contextlib
import copy
import datetime
import io
import itertools
import json
import os
import pathlib
import pickle
import shutil
import socket
import subprocess
import sys
import tempfile
import textwrap
import threading
import types
import unittest
from collections.abc import AsyncIterator, Iterator
from typing import Any
from unittest.mock import patch

import skep
from mock_api import LOST_ANSWERS, NO_PROXIES, PROXY_USER, TOKEN, Mock, Proxy

mock: Mock
folder: str


def setUpModule() -> None:
    global mock, folder
    temporary = tempfile.TemporaryDirectory(prefix="skep-clients.")
    unittest.addModuleCleanup(temporary.cleanup)
    folder = temporary.name
    mock = Mock(folder)
    unittest.addModuleCleanup(mock.stop)
    os.environ.update(SKEP_URL=mock.url, SKEP_TOKEN=TOKEN, SKEP_CA=mock.ca, SKEP_CONTEXTS=os.path.join(folder, "contexts.yaml"), **NO_PROXIES)


def control(verb: str, name: str) -> Any:
    with mock.changed:
        return mock.control(verb, name)


class Case(unittest.TestCase):
    def function(self, kind: str = "echo", **options: Any) -> skep.Function:
        """One that no other test has; self.facts is what the mock sees of it."""
        name = f"{kind}.{self._testMethodName}"
        self.facts = control("facts", name)
        return skep.Client(**options).function(name)

    def raised(self, kind: type[skep.Error], action: Any, *args: Any, **options: Any) -> Any:
        with self.assertRaises(kind) as caught:
            action(*args, **options)
        self.assertIs(type(caught.exception), kind)
        return caught.exception


class Traces(Case):
    PARENT = f"00-{'1' * 32}-{'2' * 16}-01"

    def sent(self, **options: Any) -> Any:
        """The headers, which must be the same for each way to invoke."""
        f, seen = self.function(), []
        ways = (lambda: f.call(**options), lambda: f.spawn(**options), lambda: list(f.map([1], **options)), lambda: list(f.stream(**options)),
                lambda: asyncio.run(f.acall(**options)), lambda: asyncio.run(f.aspawn(**options)))
        for way in ways:
            way()
            seen.append(self.facts.pop("trace"))
        self.assertEqual(seen, seen[:1] * len(ways))
        return seen[0]

    def test_an_option_gives_the_headers_and_never_fails_a_request(self) -> None:
        self.assertEqual(self.sent(), [None, None])
        self.assertEqual(self.sent(trace=self.PARENT), [self.PARENT, None])
        for state, wanted in (("a=1", "a=1"), ("a=1\r\nHost: other", None), ("a=é", None), ("a" * 5000, None)):
            self.assertEqual(self.sent(trace={"traceparent": self.PARENT, "tracestate": state}), [self.PARENT, wanted])
        self.assertEqual(self.sent(trace={"tracestate": "a=1"}), [None, None])
        self.raised(skep.Invalid, self.function().call, trace=7)

    def test_the_headers_of_a_request_may_have_any_case_and_need_not_be_a_mapping(self) -> None:
        headers = types.SimpleNamespace(items=lambda: [("Traceparent", self.PARENT), ("Tracestate", "a=1"), ("Cookie", "c"), ("TRACESTATE", "b=2")])
        self.assertEqual(self.sent(trace=headers), [self.PARENT, "a=1,b=2"])

    def test_the_default_is_the_current_span(self) -> None:
        span = types.SimpleNamespace(is_valid=True, trace_id=7, span_id=9, trace_flags=1, trace_state=types.SimpleNamespace(to_header=lambda: "a=1"))
        library = types.SimpleNamespace(get_current_span=lambda: types.SimpleNamespace(get_span_context=lambda: span))
        with patch.dict(sys.modules, {"opentelemetry.trace": library}):
            self.assertEqual(self.sent(), [f"00-{7:032x}-{9:016x}-01", "a=1"])
            self.assertEqual(self.sent(trace={}), [None, None])
            span.is_valid = False
            self.assertEqual(self.sent(), [None, None])


class Calls(Case):
    def test_values_come_back_as_they_went(self) -> None:
        f = self.function()
        for value in (None, "x", "123", "", 123, {"é": [1.5, None, True]}, b"\xff\x00", b"not json", b"NaN", b"\xfe" * (4 << 20)):
            self.assertEqual(f.call(value), value)
        self.assertEqual(self.facts["connections"], 1)

    def test_output_says_how_to_read(self) -> None:
        self.assertEqual(skep.function("echo", output="bytes").call(b"123"), b"123")
        self.assertEqual(skep.function("echo", output="text").call(b"123"), "123")
        self.assertIn("not valid json", str(self.raised(skep.Failed, skep.function("echo", output="json").call, b"{")))

    def test_a_namespace_has_its_path(self) -> None:
        skep.function("team/f").call(timeout="1m30s")
        self.assertEqual(control("facts", "team/f")["options"], {"timeout_ms": 90000})

    def test_a_call_may_name_its_revision(self) -> None:
        self.function().call(revision="123456")
        self.assertEqual(self.facts["options"], {"revision": 123456})

    def test_each_problem_has_its_error_and_is_not_sent_again(self) -> None:
        f = self.function("problem")
        rows = [(502, "FAILED", skep.Failed), (502, "CRASHED", skep.Crashed), (504, "TIMEOUT", skep.Timeout), (504, "UNKNOWN", skep.Unknown),
                (409, "CANCELED", skep.Canceled), (429, "LIMIT", skep.Busy), (403, "DENIED", skep.Denied), (404, "NOT_FOUND", skep.Invalid),
                (400, "INVALID", skep.Invalid), (503, "UNAVAILABLE", skep.Unreachable), (500, "IO", skep.Error)]
        for status, code, kind in rows:
            invocation = None if kind is skep.Busy else "v-1"
            error = self.raised(kind, f.call, {"status": status, "code": code, "detail": "why", "invocation": invocation, "retry_after_ms": 200})
            error = pickle.loads(pickle.dumps(error))
            self.assertEqual((error.code, str(error), error.invocation, error.retry_after), (code, "why", invocation, 0.2))
        self.assertEqual(self.facts["calls"], len(rows))
        self.raised(skep.Failed, f.call, {"status": 429, "code": "LIMIT", "invocation": "v-1", "retry_after_ms": 200})

    def test_answers_that_are_not_whole_or_not_ours(self) -> None:
        f = self.function("raw")
        ok = b"HTTP/1.1 200 OK\r\nConnection: close\r\n"
        self.assertEqual(f.call(ok + b"Transfer-Encoding: chunked\r\n\r\n1;a\r\n4\r\n1\r\n2\r\n0\r\n\r\n"), 42)
        for answer in (ok + b"Content-Length: 5\r\n\r\n12", ok + b"Transfer-Encoding: chunked\r\n\r\n1\r\n4\r\n", ok + b"\r\n12", b"SSH-2.0\r\n\r\n",
                       ok + b"Content-Length: -1\r\n\r\n", ok + b"Content-Length: 999999999999\r\n\r\n", ok + b"A: " + b"a" * 200000,
                       b"HTTP/1.1 502 Bad\r\nConnection: close\r\nContent-Length: 6\r\n\r\n<html>"):
            self.raised(skep.Unknown, f.call, answer)

    def test_a_connection_that_the_server_closed_is_not_used(self) -> None:
        plain = Mock(None)
        self.addCleanup(plain.stop)
        for server in (mock, plain):
            f = self.function(url=server.url)
            for i in range(5):
                self.assertEqual(asyncio.run(f.acall(i)) if i % 2 else f.call(i), i)
                with server.changed:
                    facts = server.control("close", f.name)
            self.assertEqual((facts["calls"], facts["connections"]), (5, 5))

    def test_a_connection_is_dropped_before_the_server_would(self) -> None:
        f = self.function()
        f.call()
        with patch("skep._client.connection.IDLE_S", 0):
            f.call()
        self.assertEqual(self.facts["connections"], 2)

    def test_a_lost_answer_is_unknown_unless_twice_is_harmless(self) -> None:
        self.raised(skep.Unknown, self.function("lose-all").call, 1)
        self.assertEqual(self.facts["calls"], 1)
        self.assertEqual(self.function("lose-one").call(1, again=True), 1)
        self.assertEqual(self.facts["calls"], 2)

    def test_a_server_that_is_silent_beyond_the_timeout_is_left(self) -> None:
        hang = self.function("hang")
        hang.spawn()  # The connection is open before the timeout starts.
        job = self.function("mute").spawn(1)
        with patch("skep._client.connection.ANSWER_S", 3600):
            self.raised(skep.Unknown, hang.call, timeout=0.05)
            for timeout in (0, 0.05):
                self.assertIn("is not known", str(self.raised(skep.NotEnded, job.result, timeout)))

    def test_interim_answers_are_skipped_up_to_a_bound(self) -> None:
        f = self.function("raw")
        interim, final = b"HTTP/1.1 103 Hints\r\nLink: </a>\r\n\r\n", b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 1\r\n\r\n7"
        self.assertEqual(f.call(interim * 100 + final), 7)
        self.raised(skep.Unknown, f.call, interim * 101 + final)

    def test_a_value_that_json_would_change_is_refused_with_its_place(self) -> None:
        f = self.function()
        keys = ({1: "a", "1": "b"}, {"null": 1, None: 1}, {(1,): 1}, {b"a": 1})
        for value in (*keys, float("nan"), float("-inf"), b"a", iter([]), chr(0xD83D) + chr(0xDE00)):
            self.assertRegex(str(self.raised(skep.Invalid, f.call, {"a": (1, value)})), r"^payload\['a'\]\[1\] ")
        cycle: list[object] = []
        cycle.append(cycle)
        self.raised(skep.Invalid, f.call, cycle)
        self.assertIn("at:", str(self.raised(skep.Invalid, f.spawn, at="2027-01-01")))
        self.assertEqual(self.facts["answers"], 0)
        for value in (2**70 + 1, {"\ud800": "\\\udfff"}, b"[1e999]"):
            self.assertEqual(f.call(value), value)

    def test_a_payload_is_converted_like_a_result(self) -> None:
        f = self.function()
        payload = [{2, 1}, datetime.date.min, skep.Progress(1, 2, 3, None), pathlib.Path("a")]
        self.assertEqual(f.call(payload), [[1, 2], "0001-01-01", {"spawned": 1, "ended": 2, "failed": 3, "total": None}, "a"])
        self.raised(skep.Invalid, f.call, pathlib.Path("a"))

    def test_keys_become_strings_as_in_json_dumps(self) -> None:
        self.assertEqual(self.function().call({2: "a", None: {1.5: 0, True: 1}}), {"2": "a", "null": {"1.5": 0, "true": 1}})

    def test_any_time_with_a_timestamp_is_accepted(self) -> None:
        self.function().spawn(at=type("Moment", (), {"timestamp": lambda _: 2.5})())
        self.assertEqual(self.facts["options"], {"at_ms": 2500})

    def test_a_wait_for_a_result_gets_less_grace_than_a_call(self) -> None:
        job, f = self.function().spawn(1), self.function()
        with patch("skep._client.request.Deadline", wraps=skep._client.connection.Deadline) as deadline:
            for action, timeout, grace in [(job.result, 60, 0.2), (job.result, 0.25, 0.75), (job.result, 0, 1), (f.call, 60, 2.5)]:
                with contextlib.suppress(skep.NotEnded):
                    action(timeout=timeout)
                self.assertIn(grace, [call.args[1] for call in deadline.call_args_list])
                deadline.reset_mock()

    def test_functions_and_invocations_are_pickled_with_their_settings(self) -> None:
        f = skep.function("echo", output="text")
        pickled = pickle.dumps((f.call, f.spawn(1, key="pickled")))
        with patch.dict(os.environ, SKEP_URL="", SKEP_TOKEN="", SKEP_CA=""):
            call, job = pickle.loads(pickled)
            self.assertEqual((call(2), job.result(), job.key, copy.deepcopy(f).call(3)), ("2", "1", "pickled", "3"))

    def test_threads_and_a_forked_child_share_a_client(self) -> None:
        f, wrong = self.function(), []
        threads = [threading.Thread(target=lambda n=n: wrong.extend(i for i in range(20) if f.call([n, i]) != [n, i])) for n in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        self.assertEqual((wrong, self.facts["calls"]), ([], 80))
        before = self.facts["connections"]
        with patch("os.getpid", return_value=-1):
            f.call()
        self.assertEqual(self.facts["connections"], before + 1)

    def test_bad_arguments_are_named_and_nothing_is_sent(self) -> None:
        f = self.function()
        for word, action in [("payload", lambda: f.call(object())), ("payload", lambda: f.call(bytes((1 << 30) + 1))),
                             ("timeout", lambda: f.call(timeout=-1)), ("delay", lambda: f.spawn(delay="soon")), ("key", lambda: f.spawn(key="a\r\nX: 1")),
                             ("key", lambda: f.spawn(key="k" * 129)), ("window", lambda: f.map([], window=0)), ("inputs", lambda: f.map("abc")),
                             ("function", lambda: skep.function("a b")), ("namespace", lambda: skep.function("../a")),
                             ("invocation", lambda: skep.invocation("v/../x"))]:
            self.assertIn(word, str(self.raised(skep.Invalid, action)))
        self.assertEqual(self.facts["answers"], 0)


class Streams(Case):
    END = [5, '{"code":"OK"}']

    def test_each_kind_is_decoded_and_the_connection_is_used_again(self) -> None:
        f = self.function("items")
        items = [[4, "12"], [1, "12\n"], [2, "12"], [0, "12"], [0x84, "\xc3"], [4, "\xa9"], [4, ""], self.END]
        for _ in range(2):
            self.assertEqual(list(f.stream(items)), ["12", 12, b"12", 12, "é", ""])
        self.assertEqual(self.facts["connections"], 1)
        self.assertEqual("".join(skep.function("items", output="text").stream([[2, "a\xc3"], [2, "\xa9"], self.END])), "aé")

    def test_a_stream_that_breaks_off_raises_after_its_items(self) -> None:
        failed = [5, '{"code":"FAILED","detail":"boom","invocation":"v-1"}']
        for kind, rest in (skep.Unknown, ["drop"]), (skep.Unknown, []), (skep.Failed, [failed]), (skep.Failed, [[0x84, "half"], failed]):
            stream = self.function("items").stream([[4, "a"], *rest], again=True)
            self.assertEqual(next(stream), "a")
            self.assertEqual(self.raised(kind, next, stream).invocation, "v-1")
        self.assertEqual(self.facts["calls"], 4)

    def test_closing_or_dropping_it_cancels(self) -> None:
        f = self.function("items")
        with f.stream([[4, "a"], "hang"]) as stream:
            self.assertEqual(next(stream), "a")
        self.assertEqual(next(f.stream([[4, "b"], "hang"])), "b")

        async def read_one() -> None:
            async with f.astream([[4, "c"], "hang"]) as items:
                self.assertEqual(await items.__anext__(), "c")
            self.assertEqual([item async for item in f.astream([[4, "d"], self.END])], ["d"])

        asyncio.run(read_one())
        self.assertEqual(control("await", f"{f.name} left 3")["left"], 3)

    def test_an_answer_that_is_not_a_stream_is_no_output(self) -> None:
        self.assertIn("not a stream", str(self.raised(skep.Unknown, list, self.function("whole").stream([1, 2]))))


class Settings(Case):
    def save(self, text: str, encoding: str = "utf-8", name: str = "web.json") -> str:
        path = os.path.join(folder, name)
        if not os.path.exists(path):
            self.addCleanup(os.remove, path)
        with open(path, "w", encoding=encoding) as f:
            f.write(text)
        return path

    def closed_port(self) -> int:
        closed = socket.socket()
        self.addCleanup(closed.close)
        closed.bind(("127.0.0.1", 0))
        return int(closed.getsockname()[1])

    def test_the_file_is_read_as_people_save_it_or_its_fault_is_named(self) -> None:
        def text(ca: str) -> str:
            return json.dumps({"url": mock.url, "token": TOKEN, "ca": ca})

        shutil.copy(mock.ca, os.path.join(folder, "beside.crt"))
        with patch.dict(os.environ, SKEP_URL="", SKEP_TOKEN="", SKEP_CA="", HOME=folder):
            for encoding, ca in [("utf-8-sig", "beside.crt"), ("utf-16", "~/beside.crt"), ("utf-16-be", mock.ca), ("utf-16-le", "./beside.crt")]:
                self.save(text(ca), encoding)
                self.assertEqual(self.function().call(1), 1)
            for content, cause in [("", "empty"), ('{"a":\nb}', "line 2 column 1"), ('{"ca": 1}', "ca is not"), ("{\xff", "UTF-8"),
                                   (text("none.crt"), "none.crt: No such file"), (text("web.json"), "no certificate")]:
                path = self.save(content, "latin-1")
                self.assertRegex(str(self.raised(skep.Invalid, skep.Client)), f"^{path}: .*{cause}")

    def test_a_refused_token_is_read_again_also_when_it_ends_during_a_wait(self) -> None:
        def holding(kind: str, then: str) -> skep.Function:
            control("admit", "old")
            f = self.function(kind, token_file=self.save("old\n", name="token"))
            self.save(then, name="token")
            return f

        f = holding("echo", TOKEN)
        control("end", "old")
        self.assertEqual(f.call(1), 1)
        self.assertEqual(holding("expiring", TOKEN).spawn(1).result(), 1)
        self.assertEqual(list(holding("expiring", TOKEN).map([1], window=1)), [1])
        self.raised(skep.Denied, holding("expiring", "old").spawn(1).result)
        self.raised(skep.Denied, list, holding("expiring", "old").map([1], window=1))

    def test_a_new_token_in_the_file_counts_only_for_the_same_cluster(self) -> None:
        with patch.dict(os.environ, SKEP_URL="", SKEP_TOKEN=""):
            self.save(json.dumps({"url": mock.url, "token": "ended"}))
            f = self.function()
            self.save(json.dumps({"url": "https://127.0.0.1:1", "token": TOKEN}))
            self.raised(skep.Denied, f.call, 1)
            self.save(json.dumps({"url": mock.url, "token": TOKEN}))
            self.assertEqual(f.call(1), 1)

    def test_a_proxy_comes_from_the_environment_or_an_option(self) -> None:
        server, port = Proxy(mock), self.closed_port()
        self.addCleanup(server.stop)
        proxy = f"http://{PROXY_USER}@{server.address}"

        def call(host: str = "127.0.0.1", **options: Any) -> Any:
            with skep.Client(f"https://{host}:{port}", patience=0, **options) as client:
                return client.function("echo").call(1)

        self.assertEqual((call(proxy=proxy), control("facts", "proxy")), (1, {"target": f"127.0.0.1:{port}", "token": None}))
        self.assertRegex(str(self.raised(skep.Invalid, call, proxy=proxy.replace("ann:", "ann:wrong"))), f"^the proxy {server.address} .*407")
        self.raised(skep.Invalid, call, proxy="socks5://127.0.0.1:1")
        with patch.dict(os.environ, HTTPS_PROXY=proxy):
            self.raised(skep.Unreachable, call, proxy=False)
            for os.environ["NO_PROXY"] in ("", "0.0.1, 127.0.0.1:1, 10.0.0.0/8, ::1"):
                self.assertEqual(call(), 1)
            for os.environ["NO_PROXY"] in ("*", "a, 127.0.0.1", "127.0.0.0/8", f"127.0.0.1:{port}"):
                self.raised(skep.Unreachable, call)
            for os.environ["NO_PROXY"] in ("LocalHost", ".localhost"):
                self.raised(skep.Unreachable, call, "localhost")
            os.environ["NO_PROXY"] = "host"
            self.assertRegex(str(self.raised(skep.Unreachable, call, "localhost")), "not trusted.*without the proxy")

    def test_loopback_is_reached_directly_when_the_proxy_of_the_environment_fails(self) -> None:
        refusing, silent = Proxy(mock), socket.create_server(("127.0.0.1", 0))
        self.addCleanup(refusing.stop)
        self.addCleanup(silent.close)
        for proxy in (f"127.0.0.1:{self.closed_port()}", refusing.address, f"127.0.0.1:{silent.getsockname()[1]}"):
            with patch.dict(os.environ, HTTPS_PROXY=proxy), patch("skep._client.session.OPTIONAL_PROXY_S", 0.05):
                self.assertEqual(self.function(patience=0).call(1), 1)
        self.raised(skep.Invalid, self.function(proxy=refusing.address).call, 1)

    def test_a_python_without_tls_13_is_told_so(self) -> None:
        with patch("ssl.HAS_TLSv1_3", False):
            self.assertIn("TLS 1.3", str(self.raised(skep.Invalid, lambda: self.function().call(1))))

    def test_an_event_loop_without_add_reader(self) -> None:
        with contextlib.closing(asyncio.SelectorEventLoop()) as loop, patch.object(loop, "add_reader", side_effect=NotImplementedError):
            self.assertEqual(loop.run_until_complete(self.function().acall(1)), 1)

    def test_a_call_is_sent_when_a_refused_connection_comes_to_succeed(self) -> None:
        addresses = [socket.getaddrinfo("127.0.0.1", port, type=socket.SOCK_STREAM) for port in (self.closed_port(), mock.server_address[1])]
        with patch("socket.getaddrinfo", side_effect=addresses):
            self.assertEqual((self.function().call(1), self.facts["calls"]), (1, 1))

    def test_the_file_gives_what_the_environment_does_not(self) -> None:
        self.save(json.dumps({"url": mock.url, "token": TOKEN, "ca": mock.ca}))
        with patch.dict(os.environ, SKEP_URL="", SKEP_TOKEN="", SKEP_CA=""):
            self.assertEqual(skep.function("echo").call(1), 1)
            os.environ["SKEP_TOKEN"] = "skep_other"
            self.raised(skep.Denied, skep.function("echo").call)
            self.assertEqual(skep.Client(token=TOKEN).function("echo").call(1), 1)

    def test_the_file_has_no_say_about_another_cluster(self) -> None:
        self.save(json.dumps({"url": "https://127.0.0.1:1", "token": "skep_other", "ca": mock.ca}))
        self.assertEqual(skep.function("echo").call(1), 1)
        with patch.dict(os.environ, SKEP_CA=""):
            self.assertIn("not trusted", str(self.raised(skep.Invalid, skep.function("echo").call)))

    def test_the_token_of_the_file_goes_to_no_other_address(self) -> None:
        self.save(json.dumps({"url": "https://127.0.0.1:1", "token": TOKEN}))
        with patch.dict(os.environ, SKEP_TOKEN=""):
            self.assertIn(f"is not for {mock.url}", str(self.raised(skep.Invalid, skep.Client)))
            skep.Client("https://127.0.0.1:1/")

    def test_what_is_missing_or_wrong_is_named(self) -> None:
        with patch.dict(os.environ, SKEP_URL=""):
            self.assertIn("SKEP_URL is not set", str(self.raised(skep.Invalid, skep.Client)))
            self.save("[")
            self.assertIn("web.json", str(self.raised(skep.Invalid, skep.Client)))
        for word, options in [("in the clear", {"url": "http://skep.invalid"}), ("url", {"url": "127.0.0.1:1"}), ("token", {"token": "a\r\nb"}),
                              ("ca", {"ca": os.path.join(folder, "none")})]:
            self.assertIn(word, str(self.raised(skep.Invalid, skep.Client, **options)))

    def test_a_server_that_was_never_reached_is_not_waited_for_long(self) -> None:
        f = self.function(url=f"https://127.0.0.1:{self.closed_port()}", patience="1d")
        with patch("skep._client.session.RECONNECT_S", 0.05):
            self.raised(skep.Unreachable, f.call)
            self.raised(skep.Unreachable, f.spawn)


class Spawns(Case):
    def test_options_arrive_and_a_key_gives_one_invocation(self) -> None:
        f = self.function()
        first = f.spawn(b"\xff", key="größe 7", priority=9, delay="1h", deadline=7200, ttl=datetime.timedelta(days=1), timeout=0.5,
                        at=datetime.datetime.fromtimestamp(5, datetime.timezone.utc))
        self.assertEqual(self.facts["options"], {"priority": 9, "delay_ms": 3600000, "deadline_ms": 7200000, "ttl_ms": 86400000, "timeout_ms": 500,
                                                 "at_ms": 5000})
        second = f.spawn(b"\xff", key="größe 7")
        self.assertEqual((first.existing, second.existing, second.id, self.facts["key"]), (False, True, first.id, "größe 7"))
        self.assertEqual(skep.invocation(first.id).result(), b"\xff")

    def test_a_lost_answer_spawns_once(self) -> None:
        self.assertEqual(self.function("lose-one").spawn(7).result(), 7)
        self.assertEqual(self.facts["jobs"], 1)

    def test_doubt_stays_and_names_the_key(self) -> None:
        for f in (self.function("lose-deny"), self.function("lose-all", patience=0.1)):
            error = self.raised(skep.Unknown, f.spawn, 7)
            self.assertEqual((error.key, control("facts", f.name)["jobs"]), (control("facts", f.name)["key"], 1))

    def test_not_ended_is_not_gone(self) -> None:
        f = self.function()
        held = f.spawn("held")
        for timeout in (0, 0.05):
            self.assertEqual(self.raised(skep.NotEnded, held.result, timeout).invocation, held.id)
        gone = f.spawn("gone")
        self.assertEqual(self.raised(skep.Gone, gone.result).invocation, gone.id)
        control("release", f.name)
        self.assertEqual(held.result(), "held")

    def test_each_end_has_its_error(self) -> None:
        f = self.function()
        for word, kind in [("fail", skep.Failed), ("crash", skep.Crashed), ("late", skep.Timeout), ("huge", skep.Failed)]:
            self.raised(kind, f.spawn(word).result)

    def test_cancel_tells_whether_it_is_canceled(self) -> None:
        f = self.function()
        held, done = f.spawn("held"), f.spawn(1)
        done.result()
        self.assertEqual((held.cancel("why"), held.cancel(), done.cancel()), (True, True, False))
        self.raised(skep.Canceled, held.result)


class Maps(Case):
    def test_3000_inputs_with_10_lost_answers_are_in_order_and_none_doubled(self) -> None:
        self.assertEqual(list(self.function("lossy").map(range(3000))), list(range(3000)))
        self.assertEqual((self.facts["jobs"], self.facts["lost"]), (3000, LOST_ANSWERS))

    def test_errors_end_no_map_and_it_asks_nothing_after_the_last_result(self) -> None:
        inputs = [1, "fail", "late", "gone", object(), "crash", 2]
        outputs = list(self.function().map(inputs, errors="return"))
        self.assertEqual([type(each) for each in outputs], [int, skep.Failed, skep.Timeout, skep.Gone, skep.Invalid, skep.Crashed, int])
        self.assertEqual([each.index for each in outputs[1:-1]], [1, 2, 3, 4, 5])
        self.assertEqual((self.facts["asked_again"], self.facts["longest_wait_in_vain"]), (0, 0))

    def test_an_error_is_raised_in_its_place(self) -> None:
        outputs = self.function().map([1, "fail", 3])
        self.assertEqual(next(outputs), 1)
        self.assertEqual(self.raised(skep.Failed, next, outputs).index, 1)
        self.assertEqual(list(outputs), [3])

    def test_the_window_bounds_what_is_unread(self) -> None:
        outputs = self.function().map(itertools.count(), window=20)
        for i in range(100):
            self.assertEqual(next(outputs), i)
            self.assertLessEqual(self.facts["jobs"], i + 20)

    def test_questions_are_short_while_inputs_come(self) -> None:
        f = self.function()

        def inputs() -> Iterator[object]:
            yield from ["held"] * 300
            yield 1
            control("release", f.name)

        self.assertEqual(len(list(f.map(inputs()))), 301)
        self.assertEqual(self.facts["longest_wait_in_vain"], 0)

    def test_unordered_outputs_pass_those_that_wait_and_cancel_ends_these(self) -> None:
        outputs = self.function().map(["held"] * 300 + [1, 2], ordered=False)
        self.assertEqual(sorted(itertools.islice(outputs.numbered(), 2)), [(300, 1), (301, 2)])
        self.assertEqual((outputs.cancel(), self.facts["canceled"], list(outputs)), (300, 300, []))

    def test_a_full_queue_and_unknown_items_are_tried_again(self) -> None:
        self.assertEqual(list(self.function("full").map(range(300))), list(range(300)))
        self.assertGreater(self.facts["refused"], 0)
        self.assertEqual((list(self.function("shaky").map(range(5))), self.facts["jobs"]), (list(range(5)), 5))

    def test_a_queue_that_stays_full_is_busy(self) -> None:
        f = self.function("full", patience=0.05)
        for _ in range(50):
            f.spawn("held")
        self.raised(skep.Busy, list, f.map([1]))

    def test_a_map_goes_on_under_its_key(self) -> None:
        f = self.function()
        first = f.map(range(50), window=10)
        next(first)
        self.assertEqual(list(f.map(range(50), key=first.key, ttl="1h")), list(range(50)))
        self.assertEqual((self.facts["jobs"], self.facts["key"], self.facts["options"]), (50, f"{first.key}-50", {"ttl_ms": 3600000}))

    def test_a_map_releases_the_large_outputs_that_were_read(self) -> None:
        outputs = self.function().map([b"x" * 20000, b"small", b"y" * 20000])
        next(outputs)
        self.assertEqual(self.facts["evictable"], 0)
        self.assertEqual((len(list(outputs)), self.facts["evictable"]), (2, 2))

    def test_a_map_can_keep_its_outputs(self) -> None:
        self.assertEqual(len(list(self.function().map([b"x" * 20000] * 2, release=False))), 2)
        self.assertEqual(self.facts["releases"], 0)

    def test_a_blocked_map_releases_outputs_that_wait_for_their_turn(self) -> None:
        inputs = [bytes([65 + n]) * 20000 for n in range(20)]
        self.assertTrue(list(self.function("cramped").map(inputs)) == inputs)
        self.assertEqual(self.facts["evictable"], 20)

    def test_a_map_that_stays_blocked_is_busy(self) -> None:
        with self.assertRaisesRegex(skep.Busy, "the store is full"):
            list(self.function("sealed", patience=0).map([b"x" * 20000] * 20))
        self.assertEqual(self.facts["releases"], 1)

    def test_a_map_with_a_key_or_without_the_permission_keeps_its_outputs(self) -> None:
        inputs = [b"x" * 20000] * 20
        f = self.function("cramped", patience=0)
        self.assertIn("with a key keeps", str(self.raised(skep.Busy, list, f.map(inputs, key="k"))))
        self.assertEqual(self.facts["releases"], 0)
        self.assertEqual(len(list(self.function("cramped.again").map(inputs, key="k", release=True))), 20)
        self.assertRegex(str(self.raised(skep.Busy, list, self.function("sealed", patience=0).map(inputs))), "cannot release.*no permission")

    def test_a_batch_that_a_proxy_refuses_is_halved(self) -> None:
        inputs = [bytes([128 + n]) * (70000 if n == 30 else 10000) for n in range(60)]
        outputs = list(self.function("narrow").map(inputs, errors="return"))
        self.assertIn("too large for a proxy", str(outputs.pop(30)))
        self.assertTrue(outputs == inputs[:30] + inputs[31:])
        self.assertEqual(self.facts["jobs"], 59)

    def test_a_large_result_without_a_key_may_be_evicted_once_it_is_read(self) -> None:
        f, large = self.function(), b"x" * 20000
        job = f.spawn(large)
        for each in f.spawn(large, key="k"), f.spawn(1), job, job:
            each.result()
        f.spawn(large).save(io.BytesIO())
        self.assertEqual(self.facts["evictable"], 2)

    def test_a_released_output_is_gone(self) -> None:
        job = self.function().spawn(1)
        self.assertEqual(job.result(), 1)
        job.release()
        self.assertRaises(skep.Gone, job.result)

    def test_large_inputs_are_split_below_the_limit_of_a_body(self) -> None:
        inputs = [b"\xff" * size for size in (1, 1 << 20, 4 << 20, 4 << 20)]
        self.assertTrue(list(self.function().map(inputs)) == inputs)

    def test_progress(self) -> None:
        f = self.function()
        seen: list[skep.Progress] = []
        list(f.map(iter([1, "fail", 3]), errors="return", progress=seen.append))
        self.assertEqual((seen[0].total, seen[-1]), (None, skep.Progress(spawned=3, ended=3, failed=1, total=3)))
        with contextlib.redirect_stderr(io.StringIO()) as said:
            list(f.map([1, 2], progress=True))
        self.assertEqual(said.getvalue().splitlines()[-1], f"{f.name}: 2 of 2 ended, 0 failed")

    def test_a_map_that_nobody_reads_says_so(self) -> None:
        with self.assertWarnsRegex(RuntimeWarning, "never read"):
            self.function().map([1])


class Asyncio(Case, unittest.IsolatedAsyncioTestCase):
    async def asyncSetUp(self) -> None:
        asyncio.get_running_loop().set_debug(False)

    async def test_calls_run_beside_each_other_and_a_canceled_task_leaves(self) -> None:
        hang, f = self.function("hang"), self.function()
        hanging = asyncio.ensure_future(hang.acall())
        self.assertEqual(await asyncio.gather(*(f.acall(i) for i in range(20))), list(range(20)))
        await asyncio.to_thread(control, "await", f"{hang.name} calls")
        hanging.cancel()
        self.assertEqual((await asyncio.to_thread(control, "await", f"{hang.name} left"))["left"], 1)

    async def test_spawn_result_cancel(self) -> None:
        f = self.function("lose-one")
        self.assertEqual(await (await f.aspawn(1)).aresult(), 1)
        held = await f.aspawn("held")
        with self.assertRaises(skep.NotEnded):
            await held.aresult(timeout=0.01)
        self.assertTrue(await held.acancel())

    async def test_3000_inputs_with_10_lost_answers(self) -> None:
        self.assertEqual([each async for each in self.function("lossy").amap(range(3000))], list(range(3000)))
        self.assertEqual((self.facts["jobs"], self.facts["lost"]), (3000, LOST_ANSWERS))

    async def test_an_input_may_wait_for_the_output_before_it(self) -> None:
        read: asyncio.Queue[int] = asyncio.Queue()

        async def inputs() -> AsyncIterator[int]:
            yield 0
            for _ in range(3):
                yield await read.get() + 1

        async for index, output in self.function().amap(inputs()).numbered():
            self.assertEqual(output, index)
            read.put_nowait(output)
        self.assertEqual(self.facts["jobs"], 4)


class Pool(Case):
    def run_with_files(self, files: int, body: str) -> None:
        """Runs the body of a coroutine in a process that may open only so many files."""
        code = ("import asyncio, concurrent.futures, os, resource, skep\n"
                f"resource.setrlimit(resource.RLIMIT_NOFILE, ({files}, {files}))\n"
                f"async def main():\n{textwrap.indent(textwrap.dedent(body), '    ')}\nasyncio.run(main())")
        done = subprocess.run([sys.executable, "-B", "-c", code], capture_output=True, text=True, timeout=200, check=False)
        self.assertEqual((done.returncode, done.stderr), (0, ""))

    def test_5000_spawns_at_once_and_their_results_need_few_descriptors(self) -> None:
        self.run_with_files(256, """
            f = skep.function("echo.crowd")
            jobs = await asyncio.gather(*map(f.aspawn, range(5000)))
            assert await asyncio.gather(*(job.aresult() for job in jobs)) == list(range(5000))""")
        self.assertEqual(control("facts", "echo.crowd")["jobs"], 5000)

    def test_threads_of_many_clients_wait_when_the_program_has_taken_most_descriptors(self) -> None:
        self.run_with_files(128, """
            functions = [skep.Client().function("echo") for _ in range(200)]
            with concurrent.futures.ThreadPoolExecutor(200) as threads:
                for _ in range(110):
                    os.open(os.devnull, os.O_RDONLY)
                assert list(threads.map(lambda f, i: f.spawn(i).result(), functions, range(200))) == list(range(200))""")

    def test_slow_calls_and_long_waits_hold_up_no_other_request(self) -> None:
        self.run_with_files(128, """
            f, hang, control = map(skep.function, ("echo.waits", "hang.waits", "control"))
            jobs = await asyncio.gather(*(f.aspawn("held") for _ in range(600)))
            results = [asyncio.ensure_future(job.aresult()) for job in jobs]
            await control.acall(["await", "echo.waits awaited 600"])
            calls = [asyncio.ensure_future(hang.acall()) for _ in range(200)]
            late, gone = await asyncio.gather(hang.acall(timeout=0.05), f.spawn("gone").aresult(), return_exceptions=True)
            assert (type(late), type(gone)) == (skep.Timeout, skep.Gone) and "not sent" in str(late)
            assert await (await f.aspawn(7)).aresult() == 7
            assert await jobs[599].acancel()
            assert type((await asyncio.gather(results.pop(), return_exceptions=True))[0]) is skep.Canceled
            control.call(["release", "echo.waits"])  # This blocks the loop whose calls have all connections.
            assert await asyncio.gather(*results) == ["held"] * 599
            assert not any(call.done() for call in calls)""")

    def test_hundreds_of_slow_calls_run_at_once_where_descriptors_allow_it(self) -> None:
        self.run_with_files(512, """
            calls = [asyncio.ensure_future(skep.function("hang.many").acall()) for _ in range(300)]
            assert (await skep.function("control").acall(["await", "hang.many calls 300"]))["calls"] == len(calls)""")

    def test_a_stopped_event_loop_does_not_make_other_requests_serial(self) -> None:
        self.run_with_files(512, """
            stopped = asyncio.new_event_loop()
            left = [stopped.create_task(skep.function("hang.left").acall()) for _ in range(100)]
            stopped.call_soon(stopped.stop)
            await asyncio.to_thread(stopped.run_forever)
            calls = [asyncio.ensure_future(skep.function("hang.beside").acall()) for _ in range(20)]
            assert (await skep.function("control").acall(["await", "hang.beside calls 20"]))["calls"] == len(calls) and left
            os._exit(0)""")

    def test_canceled_tasks_leave_the_pool_empty(self) -> None:
        self.run_with_files(128, """
            job = await skep.function("echo.canceled").aspawn("held")
            tasks = [asyncio.ensure_future(each) for _ in range(300) for each in (job.aresult(), skep.function("hang.canceled").acall())]
            await asyncio.to_thread(skep.function("control").call, ["await", "hang.canceled calls 10"])
            for task in tasks:
                task.cancel()
            await asyncio.wait(tasks)
            assert not (skep._client.pool._pool.admitted or skep._client.pool._pool.queues or skep._client.pool._pool.held or skep._client.pool._pool.connecting)""")

    def test_a_forked_child_starts_with_an_empty_pool(self) -> None:
        self.run_with_files(64, """
            calls = [asyncio.ensure_future(skep.function("hang.fork").acall()) for _ in range(100)]
            await asyncio.sleep(0)
            if os.fork() == 0:
                os._exit(skep._client.pool._pool.admitted + len(skep._client.pool._pool.queues))
            assert os.wait()[1] == 0 and skep._client.pool._pool.queues and calls""")
