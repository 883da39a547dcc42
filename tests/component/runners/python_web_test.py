"""The Python runner of web functions, as an agent sees it."""

import json
import os
import struct
import sys
import tempfile
import unittest

from web_agent import APPS, CANCEL, CANCELED, DEADLINE, FAILED, HERE, KIND_END, KIND_JSON, OK, PARK, RESULT, STOP, Runner, WebCase, parse, request

RUNNER = f"{HERE}/../../../agent/runners/python/skep_runner.py"
HANDSHAKE = {"connection": "upgrade", "upgrade": "websocket", "sec_websocket_version": 13, "sec_websocket_key": "dGhlIHNhbXBsZSBub25jZQ==",
             "sec_websocket_protocol": "one, two"}


def frame(first, data=b"", mask=b"\1\2\3\4"):
    size = bytes([0x80 | len(data)]) if len(data) < 126 else struct.pack("!BH", 0xFE, len(data))
    return bytes([first]) + size + mask + bytes(byte ^ mask[at % 4] for at, byte in enumerate(data))


class Case(WebCase):
    def app(self, name, ready=True, **env):
        return self.start([sys.executable, "-I", "-B", RUNNER, APPS, f"apps.py:{name}"], ready, **{"SKEP_WEB": "request", **env})

    def fifo(self):
        path = self.enterContext(tempfile.TemporaryDirectory()) + "/gate"
        os.mkfifo(path)
        return path


class Handlers(Case):
    def test_plain_handlers(self):
        for name in ("plain", "plain_async"):
            runner = self.app(name)
            answer = runner.http("PUT", "/a%20b?x=1&y=%26", b'{"k": 1}', x_name="Ada")
            self.assertEqual((answer.headers["content-type"], json.loads(answer.body)),
                             ("application/json", ["PUT", "/a b", {"x": "1", "y": "&"}, "Ada", {"k": 1}]))
            answer = runner.http("GET", "/made")
            self.assertEqual((answer.status, answer.headers.get_all("set-cookie"), answer.body), (201, ["a=1", "b=2"], b"made"))
            self.assertEqual(runner.http("HEAD", "/made").headers["content-length"], "4")
            self.assertEqual(runner.http("GET", "/items").body, b'{"n":1}\ntwo\nlines')
            self.assertEqual(runner.http("GET", "/items", accept="text/event-stream").body, b'data: {"n":1}\n\ndata: two\ndata: lines\n\n')
            self.assertIn(b"line break", runner.rest(runner.invoke(request("GET", "/split"))).data)
            self.assertEqual(json.loads(runner.call(b"[1]").data), ["POST", "/", {}, None, [1]])
            self.check_all_kinds(runner)

    def test_a_plain_handler_takes_and_returns_files(self):
        runner = self.app("files")
        self.assertEqual(runner.http("POST", "/", b"a\n" * 50_000).body, b"A\n" * 50_000)
        self.assertEqual(runner.call(b"a").data, b"A")

    def test_each_request_of_a_batch_gets_its_own_response(self):
        runner = self.app("batched", SKEP_BATCH="4 3600000")
        made, failed, bare = (runner.invoke(request("POST", target, b"1")) for target in ("/made", "/fail", "/"))
        self.assertEqual(json.loads(runner.call(b"2").data), [2, 4])
        made, failed, bare = map(runner.rest, (made, failed, bare))
        self.assertEqual((parse(made.data).status, parse(made.data).body, parse(bare.data).body), (201, b"made", b"[1,4]"))
        self.assertEqual((failed.status, failed.data.splitlines()[0]), (FAILED, b"ValueError: bad"))

    def test_a_failed_batch_reads_the_bodies_again(self):
        runner = self.app("batched_files", SKEP_BATCH="2 3600000", SKEP_RETRIES="1")
        good, bad = runner.upload("/", 1), runner.invoke(request("POST", "/", b"x"))
        runner.give_body(good, b"7")
        self.assertEqual((parse(runner.rest(good).data).body, runner.rest(bad).status), (b"7", FAILED))

    def test_an_application_takes_no_batches(self):
        for name in ("wsgi", "asgi"):
            runner = self.app(name, ready=False, SKEP_BATCH="2 0")
            self.assertEqual(runner.process.wait(DEADLINE), 3)
            self.assertIn("cannot take a batch; use a plain handler", runner.log())

    def test_a_burst_of_tokens_shares_items_and_arrives_while_the_handler_blocks(self):
        runner = self.app("burst")
        ident, data, items = runner.invoke(request("GET", "/")), b"", 0
        while not data.endswith(b" 4999 "):
            data, items = data + runner.next(ident).data, items + 1
            if items % 100 == 0:
                runner.credit(ident)
        self.assertEqual(parse(data).body.split(), [b"%d" % number for number in range(5000)])
        self.assertLess(items, 5000)
        runner.process.kill()

    def test_applications(self):
        for name in ("wsgi", "asgi"):
            runner = self.app(name)
            self.assertEqual(json.loads(runner.http("POST", "/a%20b?x=%26", b"text", x_name="Ada").body),
                             ["POST", "/a b", "x=%26", "https", "192.0.2.7", "Ada", "text"])
            self.assertEqual(runner.next(runner.invoke(request("GET", "/"))).type, RESULT, "a small response needs no item")
            answer = runner.http("GET", "/raise")
            self.assertEqual((answer.status, answer.body), (500, b"Internal Server Error\n"))
            self.assertIn("KeyError: 'private'", runner.log())
            self.assertEqual(runner.rest(runner.invoke(request("GET", "/cut"))).status, FAILED)
            result = runner.call()
            self.assertEqual((result.arg, json.loads(result.data)[:2]), (KIND_JSON, ["GET", "/"]))
            self.check_all_kinds(runner)

    def test_an_application_with_skep_call_gets_calls_there(self):
        for name in ("wsgi_and_calls", "asgi_and_calls"):
            runner = self.app(name)
            self.assertEqual(json.loads(runner.http("POST", "/", b"text").body)[0], "POST")
            self.assertEqual([runner.call(payload).data for payload in (b"[1, a]", b"", b"each")], [b"[1, A]", b"", b"ab"])
            failed = runner.call(b"fail")
            self.assertEqual((failed.status, failed.arg, failed.data.splitlines()[0]), (FAILED, 1, b"skep.Final: no good"))
        ident = runner.invoke(b"wait", 0)
        runner.send(CANCEL, ident)
        self.assertEqual(runner.rest(ident).status, CANCELED)

    def check_all_kinds(self, runner):
        self.assertEqual(len(runner.http("GET", "/big").body), 5 << 20)
        refused = runner.call(b"missing")
        self.assertEqual((refused.status, refused.arg), (FAILED, 1))
        self.assertIn(b"HTTP status 404; a call is POST /", refused.data)
        self.assert_held_back(runner, "/endless")
        self.assertEqual(runner.http("HEAD", "/endless").status, 200)
        runner.send(STOP)
        self.assertEqual(runner.process.wait(DEADLINE), 0)
        self.assertIn("the generator is closed", runner.log())

    def test_one_request_at_a_time(self):
        for name in ("plain", "wsgi", "asgi"):
            self.assertEqual(len(self.app(name, SKEP_CONCURRENCY="1").http("GET", "/big").body), 5 << 20)

    def test_script_name_mounts_an_application(self) -> None:
        for name, below in (("short", "/a b"), ("mounted", "/api/a b")):
            runner = self.app(name, SCRIPT_NAME="/api/")
            self.assertEqual(json.loads(runner.http("GET", "/api/a%20b").body), ["/api", below])
            self.assertEqual(json.loads(runner.http("GET", "/apis").body), ["", "/apis"])
            self.assertEqual(json.loads(runner.call().data), ["", "/"])

    def test_a_wsgi_application_with_other_parameter_names_works_or_is_told_the_key(self) -> None:
        self.assertEqual(self.app("short").http("GET", "/").status, 200)
        runner = self.app("unnamed")
        self.assertIn(b"set web.as to wsgi", runner.rest(runner.invoke(request("GET", "/"))).data)

    def test_a_wsgi_response_does_not_wait_for_close(self):
        for concurrency, size in (("1", 10), ("8", 10), ("1", 40_000)):
            runner = self.app("slow_close", SKEP_CONCURRENCY=concurrency)
            gate = self.fifo()
            ident = runner.invoke(request("GET", f"/{size}?{gate}"))
            self.assertEqual(parse(runner.until(ident, b"xend")).body, b"x" * size + b"end")
            open(gate, "w").close()
            result = runner.next(ident)
            self.assertEqual((result.type, result.status, result.data), (RESULT, OK, b""))
            self.assertEqual(runner.http("GET", "/1?/dev/null").body, b"xend")

    def test_the_kind_is_checked_at_load(self):
        self.assertEqual(self.app("unnamed", SKEP_WEB="wsgi").http("GET", "/").status, 200)
        for name, kind, text in (("asgi", "wsgi", "asgi is an ASGI application, but web.as is wsgi"),
                                 ("plain", "asgi", "web.as is asgi, but plain takes (payload, context)"),
                                 ("failing", "asgi", "the application's startup failed: no database")):
            runner = self.app(name, False, SKEP_WEB=kind)
            self.assertEqual(runner.process.wait(DEADLINE), 3)
            self.assertIn(text, runner.log())


class Uploads(WebCase):
    def app(self, name: str, **env: str) -> Runner:
        return self.start([sys.executable, "-I", "-B", RUNNER, APPS, f"uploads.py:{name}"], SKEP_WEB="request", **env)

    def test_each_kind_of_handler_gets_the_whole_body_or_an_error(self) -> None:
        for name, concurrency in (("plain", "1"), ("plain", "8"), ("plain_async", "8"), ("wsgi", "1"), ("wsgi", "8"), ("asgi", "8")):
            with self.subTest(name=name, concurrency=concurrency):
                runner = self.app(name, SKEP_CONCURRENCY=concurrency)
                self.cut_upload(runner)
                if name in ("wsgi", "asgi"):
                    runner.wait_log("the body broke off")
                self.assertNotIn("has read a body", runner.log())
                self.assert_takes_uploads(runner)

    def test_an_application_that_does_not_read_never_asks_for_the_body(self) -> None:
        for name in ("wsgi", "asgi"):
            runner = self.app(name)
            runner.upload("/refuse", 5 << 20)
            self.assertEqual(runner.frame()[:2], (RESULT, OK))

    def test_the_uploads_of_a_plain_handler_share_that_quarter(self) -> None:
        runner = self.app("plain_async", SKEP_MEMORY=str(4 * 15000), SKEP_CONCURRENCY="2")
        runner.give_body(runner.upload("/", None), bytes(10000), end=False)
        second = runner.upload("/", None)
        runner.give_body(second, bytes(10000), end=False)
        self.assertEqual(parse(runner.rest(second).data).status, 503)

    def test_a_plain_handler_takes_a_quarter_of_its_memory(self) -> None:
        for name in ("plain", "plain_async"):
            runner = self.app(name, SKEP_MEMORY=str(20 << 20))
            self.assert_takes_uploads(runner)
            self.assertEqual(parse(runner.rest(runner.upload("/", (5 << 20) + 1)).data).status, 413)
            ident = runner.upload("/", None)
            runner.give_body(ident, bytes((5 << 20) + 1), end=False)
            self.assertEqual(parse(runner.rest(ident).data).status, 413)


class Asgi(Case):
    def test_the_lifespan_starts_before_the_snapshot_and_ends_at_a_stop(self):
        runner = self.app("asgi", SKEP_SNAPSHOT="memory")
        self.assertEqual((runner.frame()[:2], runner.log()), ((PARK, OK), "started\n"))
        runner.send(STOP)
        self.assertEqual((runner.process.wait(DEADLINE), runner.log()), (0, "started\nlifespan.shutdown\n"))
        self.assertEqual(self.app("without_lifespan").http("GET", "/").status, 200)

    def test_a_cancel_is_a_disconnect_and_background_work_delays_no_response(self):
        runner = self.app("asgi")
        self.addCleanup(runner.process.kill)
        ident = runner.invoke(request("GET", "/wait"))
        runner.until(ident, b"x")
        runner.send(CANCEL, ident)
        self.assertEqual(runner.rest(ident).status, CANCELED)
        runner.wait_log("http.disconnect")
        self.assertEqual(runner.http("GET", "/background").status, 200)

    def test_work_that_blocks_the_loop_is_announced_before_the_result(self):
        runner = self.app("asgi")
        gate = self.fifo()
        ident = runner.invoke(request("GET", f"/blocking?{gate}"), left_ms=600_000)
        self.assertEqual(runner.rest(ident).status, OK)
        self.assertGreater(runner.busy_ms, 500_000)
        runner.send(CANCEL, ident)
        open(gate, "w").close()
        runner.wait_idle()
        self.assertEqual(runner.log(), "started\n")

    def test_background_work_is_withdrawn_at_the_timeout(self):
        runner = self.app("asgi")
        self.addCleanup(runner.process.kill)
        self.assertEqual(runner.rest(runner.invoke(request("GET", "/background"), left_ms=100)).status, OK)
        runner.wait_idle()
        runner.wait_log("has passed the function's timeout")

    def test_a_cancel_passes_a_late_chunk_but_ends_a_loop_that_only_sends(self):
        runner = self.app("asgi")
        ident = runner.invoke(request("GET", "/late"))
        runner.until(ident, b"x")
        runner.send(CANCEL, ident)
        self.assertEqual(runner.rest(ident).status, CANCELED)
        runner.wait_log("a late chunk was dropped")
        runner.wait_log("the loop was canceled")

    def test_an_event_stream_opens_before_its_first_event(self):
        runner = self.app("asgi")
        ident = runner.invoke(request("GET", "/events"))
        self.assertIn(b"text/event-stream", runner.until(ident, b"\r\n\r\n"))
        runner.send(CANCEL, ident)
        self.assertEqual(runner.rest(ident).status, CANCELED)

    def connect(self, runner):
        ident = runner.invoke(request("GET", "/", **HANDSHAKE))
        head = runner.until(ident, b"\r\n\r\n")
        self.assertRegex(head, rb"(?s)^HTTP/1.1 101 .*sec-websocket-accept: s3pPLMBiTxaQ9kYGzzhZRbK\+xOo=\r\nsec-websocket-protocol: two\r\n")
        return ident

    def test_a_websocket_echoes_answers_pings_and_closes(self):
        runner = self.app("asgi")
        ident = self.connect(runner)
        for byte in frame(0x01, b"h\xc3") + frame(0x89, b"ping") + frame(0x80, b"\xa9"):
            runner.give(ident, bytes([byte]))
        self.assertEqual(runner.until(ident, b"\xa9"), b"\x8a\4ping\x81\3h\xc3\xa9")
        runner.give(ident, frame(0x82, bytes(299) + b"!"))
        self.assertEqual(runner.until(ident, b"!"), b"\x82\x7e\1\x2c" + bytes(299) + b"!")
        runner.give(ident, frame(0x88, struct.pack("!H", 4000)))
        self.assertEqual(runner.rest(ident)[1::3], (OK, b"\x88\2\x0f\xa0"))
        runner.wait_log("left with 4000")
        self.assertEqual(parse(runner.rest(runner.invoke(request("GET", "/denied", **HANDSHAKE))).data).status, 403)

    def test_a_quiet_websocket_stays_open_while_its_client_answers_pings(self) -> None:
        runner = self.app("asgi", SKEP_WEB_IDLE_MS="1500")
        ident = self.connect(runner)
        for _ in range(4):  # Without pongs there are at most two.
            self.assertEqual(runner.next(ident).data, b"\x89\0")
            runner.give(ident, frame(0x8A))
        result = runner.rest(ident)
        self.assertEqual(result.status, OK)
        self.assertRegex(result.data, rb"^(\x89\0){0,3}\x88.\x03\xf3no answer to pings")
        runner.wait_log("left with 1006")

    def test_an_application_refuses_a_websocket_with_its_own_response(self):
        answer = self.app("asgi").http("GET", "/login", **HANDSHAKE)
        self.assertEqual((answer.status, answer.body), (401, b"log in"))

    def test_a_websocket_that_goes_wrong_gets_its_close_code(self):
        runner = self.app("asgi")
        for data, code in ((b"\x81\1a", 1002), (frame(0xC1, b"a"), 1002), (frame(0x80, b"a"), 1002), (frame(0x09), 1002),
                           (frame(0x88, b"\0\1"), 1002), (frame(0x81, b"\xff"), 1007), (b"\x82\xff" + struct.pack("!Q", (4 << 20) + 1), 1009),
                           (frame(0x81, b"raise"), 1011)):
            ident = self.connect(runner)
            runner.give(ident, data)
            self.assertEqual(struct.unpack("!BxH", runner.next(ident).data[:4]), (0x88, code))
            runner.give(ident, b"", KIND_END)
            self.assertEqual(runner.rest(ident).status, OK)
        runner = self.app("asgi")
        runner.send(CANCEL, self.connect(runner))
        runner.wait_log("left with 1006")


if __name__ == "__main__":
    unittest.main()
