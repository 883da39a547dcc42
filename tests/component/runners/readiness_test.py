"""When skep-server-runner sends READY, and what its later probes report. The test plays the server, and the runner's child only sleeps."""

import errno
import http.server
import os
import select
import signal
import socket
import struct
import tempfile
import threading
import unittest

from cluster import wait_for
from web_agent import APPS, CANCEL, DEADLINE, HTTP, INVOKE, NOT_READY, OK, PARK, READY, RESTORED, RESULT, WARM, Runner, WebCase, request

PROGRAM = os.environ["SERVER_RUNNER"]
UNANSWERED, RECOVERED = 1, 2


def response(status: int, body: bytes = b"") -> bytes:
    return b"HTTP/1.1 %d X\r\ncontent-length: %d\r\n\r\n%s" % (status, len(body), body)


class Readiness(WebCase):
    def begin(self, test: str, family: int = socket.AF_INET, program: str = "exec sleep 600", **env: str) -> None:
        self.port, self.folder = self.own_port(), self.enterContext(tempfile.TemporaryDirectory())
        self.runner: Runner = self.start([PROGRAM, APPS, "sh", "-c", program], False, PORT=self.port, SKEP_SOCKET=f"{self.folder}/s", SKEP_READY=test, **env)
        self.says(f"nothing listens on $PORT ({self.port}) or $SKEP_SOCKET; if the server has a fixed port, set env.PORT to that port")
        self.listener = self.enterContext(socket.socket(family))
        self.listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        self.listener.settimeout(DEADLINE)
        self.listener.bind(f"{self.folder}/s" if family == socket.AF_UNIX else ("::1" if family == socket.AF_INET6 else "127.0.0.1", int(self.port)))
        self.listener.listen()

    def accept(self) -> socket.socket:
        """The next probe, whose request is then in self.request."""
        connection = self.enterContext(self.listener.accept()[0])
        connection.settimeout(DEADLINE)
        self.request = connection.recv(4096).decode()
        return connection

    def answer(self, data: bytes) -> None:
        with self.accept() as connection:
            connection.sendall(data)

    def says(self, text: str) -> None:
        """The runner reports this, and is not ready before."""
        while (frame := self.runner.frame()).data != text.encode():
            self.assertEqual(frame.type, NOT_READY, f"it has not said {text!r}")

    def is_ready(self) -> None:
        while (frame := self.runner.frame()).type != READY:
            self.assertEqual(frame.type, NOT_READY)

    def test_http_takes_any_status_but_503(self) -> None:
        for status in (200, 302, 400, 404, 500):
            self.begin("http")
            self.answer(response(503, b"loading"))
            self.says("GET / got status 503: loading")
            self.answer(response(status))
            self.is_ready()

    def test_a_path_needs_a_success(self) -> None:
        self.begin("/health?deep=1")
        for status in (302, 404, 500, 503):
            self.answer(response(status))
            self.says(f"GET /health?deep=1 got status {status}")
        self.answer(b"HTTP/1.1 204 No Content\r\n\r\n")
        self.is_ready()
        self.assertEqual(self.request.split("\r\n"), ["GET /health?deep=1 HTTP/1.1", f"Host: localhost:{self.port}", "User-Agent: skep-readiness-probe",
                                                      "Accept: */*", "X-Forwarded-Proto: https", "Connection: close", "", ""])

    def test_port_sends_no_request(self) -> None:
        self.begin("port")
        self.is_ready()
        self.accept()
        self.assertEqual(self.request, "")

    def serve(self, port: str, body: bytes) -> None:
        class Handler(http.server.BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"

            def do_GET(self) -> None:
                self.wfile.write(response(200, body))

        server = self.enterContext(http.server.ThreadingHTTPServer(("127.0.0.1", int(port)), Handler))
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(server.shutdown)

    def test_an_exposed_port_serves_only_until_the_given_port_listens(self) -> None:
        port, exposed, folder = self.own_port(), self.own_port(), self.enterContext(tempfile.TemporaryDirectory())
        self.serve(exposed, b"metrics")
        runner = self.start([PROGRAM, APPS, "sleep", "600"], PORT=port, SKEP_EXPOSED_PORT=exposed, SKEP_SOCKET=f"{folder}/s", SKEP_READY="http")
        self.assertEqual(runner.http("GET", "/").body, b"metrics")
        self.serve(port, b"app")
        wait_for(lambda: runner.http("GET", "/").body == b"app", "requests go to $PORT", pause=0.01)
        runner.wait_log(f"no longer go to the image's port {exposed}")

    def test_a_unix_socket_and_ipv6(self) -> None:
        families = [socket.AF_UNIX]
        with socket.socket(socket.AF_INET6) as probe:
            families += [socket.AF_INET6] * (probe.connect_ex(("::1", int(self.own_port()))) == errno.ECONNREFUSED)
        for family in families:
            self.begin("http", family)
            self.answer(response(503))
            self.says("GET / got status 503")
            self.answer(response(200))
            self.is_ready()

    def test_a_connection_that_ends_or_is_not_http_is_tried_again(self) -> None:
        self.begin("http")
        self.answer(b"HTTP/1.1 200 OK\r\n")
        self.says("GET /: the server closed the connection without a response")
        self.answer(b"HTTP/1.1 200 OK\r\n" + b"a: b\r\n" * 200)
        self.says("GET /: the response is malformed: it has more than 128 headers")
        with self.accept() as connection:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        self.says("GET /: the server closed the connection without a response")
        self.answer(response(200))
        self.is_ready()

    def test_an_interim_response_does_not_count(self) -> None:
        self.begin("http")
        with self.accept() as connection:
            connection.sendall(b"HTTP/1.1 103 Early Hints\r\n\r\n")
            self.says("GET /: the server listens, but has not responded")
            connection.sendall(response(503))
        self.says("GET / got status 503")

    def test_a_forgotten_connection_is_replaced(self) -> None:
        self.begin("http")
        forgotten = self.accept()
        self.answer(response(200))
        self.is_ready()
        self.assertEqual(forgotten.recv(1), b"")

    def test_the_head_is_enough(self) -> None:
        self.begin("http")
        self.accept().sendall(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
        self.is_ready()

    def test_only_a_whole_body_or_a_full_text_is_quoted(self) -> None:
        self.begin("http")
        self.accept().sendall(response(503, b"a secret")[:-2])
        self.says("GET / got status 503")
        self.answer(response(503, b"x" * 5000))
        self.says(("GET / got status 503: " + "x" * 5000)[:4096])

    def test_the_connection_has_ended_before_a_snapshot(self) -> None:
        for test in ("http", "port"):
            self.begin(test, SKEP_SNAPSHOT="memory")
            with self.accept() as connection:
                connection.sendall(response(200))
                self.assertEqual(connection.recv(1), b"")
            self.is_ready()
            self.assertEqual(self.runner.frame().type, PARK)
            descriptors = f"/proc/{self.runner.process.pid}/fd"
            self.assertEqual([fd for fd in os.listdir(descriptors) if int(fd) > 3 and os.readlink(f"{descriptors}/{fd}").startswith("socket:")], [])

    def test_a_server_that_exits_after_it_has_listened_was_never_ready(self) -> None:
        self.begin("http", program='until test -e "$SKEP_SOCKET.end"; do sleep 0.05; done; exit 9')
        self.accept()
        os.mkdir(f"{self.folder}/s.end")
        wait_for(lambda: "the server exited with code 9 before it was ready" in self.runner.log(), "the log says why")
        self.assertEqual(self.runner.process.wait(DEADLINE), 9)

    def watched(self, **env: str) -> None:
        self.begin("/health", SKEP_PROBE_MS="100", **env)
        self.answer(response(200))
        self.is_ready()

    def reports(self, result: int) -> None:
        frame = self.runner.frame()
        self.assertEqual((frame.type, frame.arg), (NOT_READY, result))

    def has_said_nothing(self) -> None:
        self.runner.send(WARM, 9)
        self.assertEqual(self.runner.frame().type, WARM)

    def probe_ignore(self) -> None:
        self.assertEqual(self.accept().recv(1), b"")

    def test_three_errors_in_a_row_are_reported_until_a_success(self) -> None:
        self.watched()
        for status in (503, 503, 200, 503, 503):
            self.answer(response(status))
        with self.accept() as connection:
            self.has_said_nothing()
            connection.sendall(response(500))
        self.reports(500)
        self.answer(response(503))
        self.reports(503)
        self.answer(response(200))
        self.reports(RECOVERED)
        self.runner.wait_log("the server is unhealthy: GET /health got status 500")

    def test_an_idle_server_must_answer(self) -> None:
        self.watched()
        for _ in range(3):
            self.probe_ignore()
        self.reports(UNANSWERED)

    def test_a_busy_server_need_not_answer_even_if_its_caller_has_left(self) -> None:
        self.watched()
        self.runner.send(INVOKE, 1, request("GET", "/slow"), arg=600000, flags=HTTP, status=1)
        for _ in range(4):
            self.accept()
        self.runner.send(CANCEL, 1)
        self.assertEqual(self.runner.frame().type, RESULT)
        for _ in range(4):
            self.probe_ignore()
        self.has_said_nothing()

    def test_a_request_is_served_while_a_probe_waits(self) -> None:
        self.begin("/health", SKEP_PROBE_MS="1000")
        self.answer(response(200))
        self.is_ready()
        probe = self.accept()
        ident = self.runner.invoke(request("GET", "/page"))
        self.answer(response(200))
        self.assertEqual(self.runner.rest(ident).status, OK)
        self.assertEqual(select.select([probe], [], [], 0)[0], [])

    def test_probes_begin_only_after_a_restore(self) -> None:
        self.watched(SKEP_SNAPSHOT="memory")
        self.assertEqual(self.runner.frame().type, PARK)
        self.has_said_nothing()
        self.assertEqual(select.select([self.listener], [], [], 0.5)[0], [])
        self.runner.send(RESTORED, 1, bytes(48), status=1)
        self.answer(response(503, b"waking"))
        self.says("GET /health got status 503: waking")
        self.answer(response(200))
        while (frame := self.runner.frame()).type == NOT_READY:
            pass
        self.assertEqual(frame[:2], (RESTORED, OK))
        self.accept()
        self.assertIn("GET /health ", self.request)

    def test_sigterm_ends_a_probe(self) -> None:
        self.begin("http")
        self.accept()
        self.runner.process.send_signal(signal.SIGTERM)
        self.assertEqual(self.runner.process.wait(DEADLINE), 0)


if __name__ == "__main__":
    unittest.main()
