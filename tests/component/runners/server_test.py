"""skep-server-runner, as an agent sees it."""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest

from cluster import wait_for
from web_agent import (APPS, CANCEL, DEADLINE, FAILED, FEATURES, HERE, HTTP, INPUT_IN_PARTS, KIND_END, KIND_JSON, LIMIT, OK, PARK, RESTORED, RESULT,
                       OVERFLOWS, SCRAPES, STOP, UPLOADS, WebCase, parse, request)

PROGRAM = os.environ["SERVER_RUNNER"]


class Servers(WebCase):
    def run_program(self, *words, ready=True, **env):
        folder = self.enterContext(tempfile.TemporaryDirectory())
        return self.start([PROGRAM, APPS, *words], ready, **{"PORT": self.own_port(), "SKEP_SOCKET": f"{folder}/s", **env})

    def server(self, mode="tcp", **env):
        return self.run_program(sys.executable, "-B", "server.py", mode, "${SKEP_SOCKET}" if mode == "unix" else "$PORT", **env)

    def test_a_port_or_a_socket_and_readiness_sends_no_request(self):
        for mode in ("tcp", "unix"):
            runner = self.server(mode)
            self.assertEqual(runner.http("GET", "/").body, b"1")
            large = os.urandom(3 << 20)
            self.assertEqual(runner.http("POST", "/", large).body, large)
            self.assertEqual(runner.http("GET", "/unframed").body, b"all")
            self.assertEqual(runner.http("HEAD", "/").body, b"")
            self.assertEqual(parse(runner.rest(runner.invoke(request("POST", "/", large), HTTP)).data).body, large)

    def test_a_post_reuses_a_connection_after_a_trial_and_is_never_sent_twice(self):
        runner = self.server()
        self.assertTrue(any(runner.http("GET", "/reuses").body != b"1" for _ in range(200)))
        self.assertEqual(runner.http("POST", "/watched").status, 200)
        runner.wait_log("the runner has closed a connection")
        self.assertTrue(any(runner.http("POST", "/reuses").body != b"1" for _ in range(200)))
        results = (runner.rest(runner.invoke(request("POST", "/drop"))) for _ in range(200))
        self.assertIn(b"without a response", next(result for result in results if result.status != OK).data)
        self.assertEqual({runner.http("POST", "/reuses").body for _ in range(20)}, {b"1"})
        self.assertEqual(runner.log().count("a request is dropped"), 1)

    def test_a_server_that_has_closed_unannounced_gets_each_post_on_a_new_connection(self):
        runner = self.server()
        runner.http("GET", "/last")
        runner.http("POST", "/watched")
        runner.wait_log("the runner has closed a connection")
        self.assertEqual({runner.http("POST", "/reuses").body for _ in range(20)}, {b"1"})

    def test_a_slow_request_leaves_other_connections_open(self):
        runner = self.server()
        runner.invoke(request("GET", "/hold"))
        runner.http("GET", "/watched")
        runner.wait_log("the runner has closed a connection")  # So the slow request looks starved.
        self.assertTrue(any(int(runner.http("GET", "/reuses").body) > 2 for _ in range(200)))
        runner.send(CANCEL, 1)

    def test_a_connection_that_closes_as_it_is_reused_loses_no_request(self):
        runner = self.server("hasty")
        for n in range(1, 101):
            self.assertEqual(runner.http("POST" if n % 3 == 0 else "GET", "/").body, b"%d" % n)

    def test_a_server_with_one_thread_and_a_short_backlog_serves_a_burst(self):
        runner = self.server("single")
        idents = [runner.invoke(request("GET", "/")) for _ in range(8)]
        self.assertEqual(sorted(int(parse(runner.rest(ident).data).body) for ident in idents), list(range(1, 9)))

    def test_a_slow_client_holds_the_server_back_and_a_cancel_closes_the_connection(self):
        runner = self.server()
        self.assert_held_back(runner, "/endless")
        runner.wait_log("the client has left")

    def test_a_response_that_breaks_off_is_an_error(self):
        runner = self.server()
        for target, text in (("/cut", b"in the middle of its response"), ("/garbage", b"the server's response"), ("/die", b"the server ")):
            result = runner.rest(runner.invoke(request("GET", target)))
            self.assertNotEqual(result.status, OK)
            self.assertIn(text, result.data)
        self.assertEqual(runner.process.wait(DEADLINE), 7)
        self.assertIn("the server exited with code 7", runner.log())

    def test_an_upgraded_connection_passes_bytes_both_ways(self):
        runner = self.server()
        ident = runner.invoke(request("GET", "/tunnel", connection="upgrade", upgrade="websocket"))
        self.assertTrue(runner.until(ident, b"\r\n\r\n").startswith(b"HTTP/1.1 101"))
        for _ in range(20):  # several windows
            runner.give(ident, b"a" * 20000 + b"z")
            self.assertEqual(runner.until(ident, b"Z"), b"A" * 20000 + b"Z")
            runner.credit(ident)
        runner.give(ident, b"", KIND_END)
        self.assertEqual(runner.rest(ident)[1::3], (OK, b"bye"))

    def test_an_upload_reaches_the_server(self) -> None:
        for mode in ("tcp", "unix"):
            self.assert_takes_uploads(self.server(mode))

    def test_an_upload_that_breaks_off_resets_the_connection(self) -> None:
        runner = self.server()
        self.cut_upload(runner)
        runner.wait_log("ConnectionResetError")

    def test_a_server_may_answer_without_reading_an_upload(self) -> None:
        runner = self.server()
        ident = runner.upload("/refuse", 5 << 20)
        runner.give_body(ident, b"GET / HTTP/1.1\r\n", end=False)
        self.assertEqual(parse(runner.rest(ident).data).status, 200)
        self.assertEqual(runner.http("GET", "/reuses").body, b"1")

    def test_a_call_is_a_request_for_the_root(self):
        runner = self.server()
        self.assertEqual(runner.call().data, b"1")
        self.assertEqual(runner.call(b'{"a":1}')[3:], (KIND_JSON, b'{"a":1}'))
        refused = runner.call(b"missing")
        self.assertEqual((refused.type, refused.status, refused.arg), (RESULT, FAILED, 1))
        self.assertRegex(refused.data, rb"(?s)^HTTP status 404; a call is POST /.*\nmissing$")

    def test_a_large_response_to_a_plain_call_overflows_into_items(self):
        runner = self.server()
        self.assertEqual(runner.next(runner.invoke(b"twice", OVERFLOWS)).type, RESULT)
        for size in (2 << 20) + 1, 3 << 20:
            data = b"twice" + os.urandom(size - 5)
            self.assertTrue(runner.rest(runner.invoke(data, OVERFLOWS)).data == data * 2)

    def test_an_input_in_parts_is_refused_for_good(self):
        runner = self.server()
        refused = runner.rest(runner.invoke((5 << 20).to_bytes(8, "little"), INPUT_IN_PARTS))
        self.assertEqual((refused.status, refused.arg), (LIMIT, 1))
        self.assertEqual(runner.call().data, b"1", "the server has seen no request")

    def test_orphans_are_reaped(self):
        pid = int(self.server().http("GET", "/orphan").body)
        wait_for(lambda: not os.path.exists(f"/proc/{pid}"), "the orphan is gone")

    def test_sigterm_and_stop_reach_a_server_behind_a_shell(self):
        for stop in (lambda r: r.process.send_signal(signal.SIGTERM), lambda r: r.send(STOP)):
            runner = self.run_program("sh", "-c", f"{sys.executable} -B server.py tcp $PORT; true")
            stop(runner)
            self.assertEqual(runner.process.wait(DEADLINE), 0)
            self.assertIn("the server has got SIGTERM", runner.log())

    def test_a_start_that_fails_says_why(self):
        for words, env, text in ((["true"], {}, "exited with code 0 before it listened on $PORT; it must keep running in the foreground"),
                                 (["./absent"], {}, "start ./absent: No such file"),
                                 (["true"], {"PORT": "http"}, 'env.PORT: "http" is not a port number')):
            runner = self.run_program(*words, ready=False, **env)
            self.assertEqual(runner.process.wait(DEADLINE), 3)
            self.assertIn(text, runner.log())

    def test_it_parks_and_resumes(self):
        runner = self.server(SKEP_SNAPSHOT="memory")
        self.assertEqual(runner.frame()[:2], (PARK, OK))
        runner.send(RESTORED, 1, bytes(48), status=1)
        answer = runner.frame()
        self.assertEqual((*answer[:4], answer.data[8:]), (RESTORED, OK, 1, 8, bytes([FEATURES | UPLOADS | SCRAPES, 0])))
        self.assertEqual(runner.http("GET", "/").body, b"1")


@unittest.skipUnless(shutil.which("node"), "needs Node.js")
class NodeRandom(unittest.TestCase):
    def test_every_generator_reads_the_kernel(self):
        script = """
            const fs = require("fs");
            fs.readSync = (fd, bytes, at, size) => (bytes.fill(1, at, at + size), size);
            const crypto = (require(process.argv[1]), require("crypto")), hex = (bytes) => Buffer.from(bytes).toString("hex");
            crypto.randomBytes(2, (_, later) => console.log(hex(later), hex(crypto.randomBytes(2)), hex(crypto.randomFillSync(Buffer.alloc(3), 1, 1)),
                hex(crypto.getRandomValues(new Uint8Array(2))), crypto.randomUUID(), crypto.randomInt(10, 266), Math.random().toFixed(4)));"""
        said = subprocess.run(["node", "-e", script, f"{HERE}/../../../agent/runners/http/skep_node_random.cjs"], capture_output=True, text=True)
        self.assertEqual(said.stdout, "0101 0101 000100 0101 01010101-0101-4101-8101-010101010101 11 0.0039\n", said.stderr)


if __name__ == "__main__":
    unittest.main()
