"""common/http over loopback, in the server of http_subject.c: good clients, bad ones, many, and the stop.

The environment: HTTP_SUBJECT, that program. A test shortens only the limit that it waits for, so that load fails none.
"""

import contextlib
import json
import os
import resource
import socket
import ssl
import struct
import subprocess
import unittest

import wire
from cluster import wait_for
from wire import H1, H2, Answer, head

SECONDS = 60
NEVER_MS = 3_600_000
MIB = 1 << 20
OPEN = b": open\n\n"
PROTOCOL_ERROR, CANCEL = 1, 8


def certificate() -> str:
    """With its key, and without an identity of Skep."""
    return subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=test",
                           "-addext", "subjectAltName=DNS:test", "-keyout", "-"], capture_output=True, text=True, check=True).stdout


def trusting(pem: str, *protocols: str) -> ssl.SSLContext:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(cadata=pem[pem.index("-----BEGIN CERTIFICATE") :])
    if protocols:
        context.set_alpn_protocols(protocols)
    return context


PEM = certificate()
FOR_H1, FOR_H2 = trusting(PEM, "http/1.1"), trusting(PEM, "http/1.1", "h2")
resource.setrlimit(resource.RLIMIT_NOFILE, (4096, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))


class Case(unittest.TestCase):
    """Each test has a server of its own, which must end well: with all counters back at 0, and no leak."""

    def serve(self, **limits: int) -> None:
        limits = {"head_ms": NEVER_MS, "idle_ms": NEVER_MS, "rate_ms": NEVER_MS, "stop_ms": NEVER_MS, **limits}
        self.server = subprocess.Popen([os.environ["HTTP_SUBJECT"], PEM, *(f"{name}={value}" for name, value in limits.items())], stdout=subprocess.PIPE)
        self.addCleanup(self.end)
        assert self.server.stdout is not None
        with self.server.stdout as ports:
            self.tls_port, self.plain_port = map(int, ports.readline().split())
        self.stopped = False

    def stop(self) -> None:
        self.stopped = True
        self.server.terminate()

    def end(self) -> None:
        try:
            if not self.stopped:
                self.stop()
            self.assertEqual(self.server.wait(SECONDS), 0)
        finally:
            self.server.kill()
            self.server.wait()

    def dial(self, port: int, context: ssl.SSLContext | None = None) -> socket.socket:
        sock = socket.create_connection(("127.0.0.1", port), SECONDS)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock = context.wrap_socket(sock, server_hostname="test") if context else sock
        self.addCleanup(sock.close)
        return sock

    def h1(self, context: ssl.SSLContext | None = None) -> H1:
        client = H1(self.dial(self.tls_port if context else self.plain_port, context))
        self.addCleanup(client.close)
        return client

    def h2(self, window: int = 1 << 30) -> H2:
        client = H2(self.dial(self.tls_port, FOR_H2), window)
        self.addCleanup(client.close)
        return client

    def ask(self, path: str, body: bytes | None = None) -> Answer:
        with contextlib.closing(self.h1()) as client:
            return client.ask(path, body)

    def stats(self) -> dict[str, int]:
        return {name: int(value) for name, value in map(str.split, self.ask("/stats").body.decode().splitlines())}

    def reaches(self, **wanted: int) -> None:
        wait_for(lambda: wanted.items() <= self.stats().items(), f"counters are {wanted}", SECONDS)

    def assert_refused(self, answer: Answer, status: int, words: str) -> None:
        self.assertEqual((answer.status, answer.headers["content-type"]), (status, "application/problem+json"), answer)
        self.assertIn(words, json.loads(answer.body)["detail"])


class Requests(Case):
    def test_the_owner_sees_the_same_request_in_both_versions(self) -> None:
        self.serve()
        one, two = self.h1(FOR_H1), self.h2()
        one.send(head("PUT", "/inspect?a=%20&b", "X-Name: \t Ada L \t", "Empty:", "Cookie: a=1; b=2"))
        stream = two.begin("PUT", "/inspect?a=%20&b", [("cookie", "a=1"), ("x-name", "Ada L"), ("empty", ""), ("cookie", "b=2")])
        for client, answer, version, host in ((one, one.answer(), 1, "host=test\n"), (two, two.answer(stream), 2, "")):
            self.assertEqual(answer.body.decode(), f"PUT|/inspect|a=%20&b|test|{version}|1|0|127.0.0.1:{client.sock.getsockname()[1]}\n"
                                                   f"{host}x-name=Ada L\nempty=\ncookie=a=1; b=2\n")
            self.assertRegex(answer.headers["date"], r"^\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT$")
            self.assertEqual(answer.headers["x-all"], "yes")

    def test_an_absolute_target_replaces_the_host_header(self) -> None:
        self.serve()
        client = self.h1()
        client.send(head("GET", "http://other:1/%69nspect?a"))
        self.assertEqual(client.answer().body.split(b"|")[:4], [b"GET", b"/inspect", b"a", b"other:1"])

    def test_answers_without_a_body_and_headers_that_would_forge_one(self) -> None:
        self.serve()
        one, two = self.h1(), self.h2()
        for client in (one, two):
            answer = client.ask("/nothing")
            self.assertEqual((answer.status, answer.headers.keys() - {"date", ":status"}, answer.headers["x-all"]), (204, {"x-all"}, "own"))
        one.send(head("HEAD", "/hello") + head("HEAD", "/events"))
        self.assertEqual((one.head().headers["content-length"], one.head().status, one.ask("/hello").body), ("5", 200, b"hello"))
        for path in ("/hello", "/events"):
            answer = two.answer(two.begin("HEAD", path))
            self.assertEqual((answer.status, answer.body, answer.ended), (200, b"", True))
        self.reaches(streams=0, requests=0)

    def test_pipelined_requests_are_answered_in_order(self) -> None:
        self.serve()
        client = self.h1(FOR_H1)
        client.send(head("POST", "/hold", "Content-Length: 4") + b"late\r\n" + head("POST", "/echo", "Transfer-Encoding: chunked")
                    + b"2;x=y\r\nch\r\n4\r\nunks\r\n0\r\n\r\n" + b"".join(head("GET", f"/zeros?{5000 + i}") for i in range(2000)))
        self.reaches(requests=1)
        self.ask("/release")
        self.assertEqual([client.answer().body for _ in range(2)], [b"late", b"chunks"])
        self.assertEqual([len(client.answer().body) for _ in range(2000)], list(range(5000, 7000)))

    def test_a_connection_ends_when_the_client_says_so(self) -> None:
        self.serve()
        for request in (head("GET", "/hello", "Connection: x, Close"), b"GET /hello HTTP/1.0\r\n\r\n"):
            client = self.h1()
            client.send(request + head("GET", "/hello"))
            self.assertEqual((client.answer().headers["connection"], client.rest()), ("close", b""))
        client = self.h1()
        client.send(head("GET", "/hello"))
        client.sock.shutdown(socket.SHUT_WR)
        self.assertEqual((client.answer().body, client.rest()), (b"hello", b""))

    def test_an_upgrade_is_ignored(self) -> None:
        self.serve()
        client = self.h1()
        upgrade = ("Connection: Upgrade", "Upgrade: h2c")
        client.send(head("GET", "/hello", *upgrade) + head("POST", "/echo", *upgrade, "Content-Length: 2") + b"up")
        self.assertEqual([client.answer().body, client.answer().body, client.ask("/hello").body], [b"hello", b"up", b"hello"])

    def test_4_mib_arrive_and_return_and_one_byte_more_is_refused(self) -> None:
        self.serve(body_bytes_max=4 * MIB)
        body = os.urandom(4 * MIB)
        for client in (self.h1(), self.h1(FOR_H1), self.h2()):
            self.assertTrue(client.ask("/echo", body).body == body)
            self.assert_refused(client.ask("/echo", body + b"x"), 413, "more than 4194304 bytes")

    def test_a_body_without_a_length_meets_the_owners_limit(self) -> None:
        self.serve()
        one, two = self.h1(), self.h2()
        for size, status in ((10, 200), (11, 413)):
            one.send(head("POST", "/ten", "Transfer-Encoding: chunked") + b"%x\r\n%s\r\n0\r\n\r\n" % (size, bytes(size)))
            stream = two.begin("POST", "/ten", end=False)
            two.upload(stream, bytes(size))
            self.assertEqual((one.answer().status, two.answer(stream).status), (status, status))

    def test_continue_comes_unless_the_head_is_refused(self) -> None:
        self.serve()
        one, two = self.h1(), self.h2()
        one.send(head("POST", "/echo", "Content-Length: 2", "Expect: 100-Continue"))
        self.assertEqual(one.head().status, 100)
        one.send(b"go" + head("POST", "/denied", "Content-Length: 2", "Expect: 100-continue"))
        self.assertEqual((one.answer().body, one.answer().status, one.rest()), (b"go", 401, b""))
        stream = two.begin("POST", "/echo", [("expect", "100-continue")], end=False)
        while not two.answers[stream].continued:
            two.step()
        two.upload(stream, b"go")
        self.assertEqual(two.answer(stream).body, b"go")
        answer = two.answer(two.begin("POST", "/denied", [("expect", "100-continue")], end=False))
        while answer.reset is None:
            two.step()
        self.assertEqual((answer.status, answer.continued, answer.reset), (401, False, 0))

    def test_a_refused_body_is_never_taken_for_a_request(self) -> None:
        self.serve()
        hidden = head("GET", "/zeros?1")
        client = self.h1()
        self.assertEqual((client.ask("/denied", hidden).status, client.ask("/hello").body), (401, b"hello"))
        self.assertEqual((client.ask("/denied", hidden * 100_000).status, client.rest()), (401, b""))

    def test_the_owner_hears_of_clients_that_leave(self) -> None:
        self.serve()
        one, two, uploader = self.h1(FOR_H1), self.h2(), self.h1()
        one.send(head("GET", "/hold"))
        first, _ = two.begin("GET", "/hold"), two.begin("GET", "/events")
        uploader.send(head("POST", "/echo", "Content-Length: 9") + b"half")
        self.reaches(requests=4, bodies_bytes=4)
        two.send(wire.frame(wire.RST_STREAM, 0, first, struct.pack(">I", CANCEL)))
        self.reaches(requests=3, gone=1)
        for client in (one, two, uploader):
            client.close()
        self.reaches(requests=0, gone=4, streams=0, bodies_bytes=0, connections=1)

    def test_events_keep_their_lines_and_a_stream_ends_well(self) -> None:
        self.serve()
        one, two = self.h1(), self.h2()
        one.send(head("GET", "/events"))
        stream = two.begin("GET", "/events")
        self.reaches(streams=2)
        self.ask("/publish", b"a\r\nevent: b\rc\n")
        self.ask("/finish")
        event = b"event: news\ndata: a\ndata: event: b\ndata: c\ndata: \n\n"
        self.assertEqual((one.head().status, one.chunk(), one.chunk(), one.chunk(), one.ask("/hello").status), (200, OPEN, event, b"", 200))
        self.assertEqual((two.answer(stream).body, two.answer(stream).ended), (OPEN + event, True))


class BadRequests(Case):
    def test_http1_names_the_cause_and_closes(self) -> None:
        self.serve()
        chunked = head("POST", "/echo", "Transfer-Encoding: chunked")
        for request, status, words in (
            (head("POST", "/echo", "Content-Length: 1", "Content-Length: 2"), 400, "Duplicate Content-Length"),
            (head("POST", "/echo", "Content-Length: 1", "Transfer-Encoding: chunked"), 400, "Content-Length"),
            (head("POST", "/echo", "Transfer-Encoding: chunked", "Content-Length: 1"), 400, "Content-Length"),
            (head("POST", "/echo", "Transfer-Encoding:", "Content-Length: 1"), 400, "Transfer-Encoding"),
            (head("POST", "/echo", "Transfer-Encoding: gzip, chunked"), 400, "Transfer-Encoding"),
            (head("POST", "/echo", "Transfer-Encoding: gzip"), 400, "Transfer-Encoding"),
            (head("POST", "/echo", "Content-Length: -1"), 400, "Content-Length"),
            (head("POST", "/echo", f"Content-Length: {1 << 64}"), 400, "Content-Length"),
            (head("POST", "/echo", f"Content-Length: {1 << 63}"), 413, "more than 16777216 bytes"),
            (head("POST", "/echo", "Content-Length : 1"), 400, "header"),
            (head("GET", "/hello", "A: b\rContent-Length: 1"), 400, "CR in its middle"),
            (head("GET", "/hello", "A: b\nContent-Length: 1"), 400, "LF alone"),
            (head("GET", "/hello", "A: b", " c"), 400, "folded"),
            (head("GET", "/hello", "A: b\0c"), 400, "malformed"),
            (head("GET", "/hello", ": b"), 400, "header"),
            (head("GET", "/hello", "A: " + "b" * 1_000_000), 431, "more than 16 KiB"),
            (head("GET", "/hello", *["A: b"] * 100), 431, "more than 100 headers"),
            (head("GET", "/" + "a" * 20_000), 414, "more than 16 KiB"),
            (head("GET", "/\xe4"), 400, "url"),
            (head("CONNECT", "test:1"), 400, "slash"),
            (head("FETCH", "/hello"), 501, "method"),
            (head("G(T", "/hello"), 400, "method"),
            (b"GET /hello HTTP/2.0\r\n\r\n", 400, "HTTP/1.1"),
            (b"\x16\x03\x01", 400, "not TLS"),
            (chunked + b"z\r\n", 400, "chunk size"),
            (chunked + b"1\r\nabc\r\n", 400, "body is malformed"),
            (chunked + b"1;a\nb\r\nc\r\n0\r\n\r\n", 400, "body is malformed"),
            (chunked + b"0;a\nb\r\n\r\n", 400, "body is malformed"),
            (chunked + b"1;" + b"a" * 100_000, 413, "chunk extensions"),
        ):
            with self.subTest(request=request[:90]), contextlib.closing(self.h1()) as client:
                client.send(request + head("GET", "/hello"))
                self.assert_refused(client.answer(), status, words)
                self.assertEqual(client.rest(), b"")

    def test_http1_goes_on_where_the_requests_end_is_certain(self) -> None:
        self.serve()
        client = self.h1()
        for request, status, words in (
            (b"GET /hello HTTP/1.1\r\n\r\n", 400, "no Host"),
            (head("GET", "/hello", "Host: test"), 400, "more than one host"),
            (head("GET", "/hello#a"), 400, "percent-encoded"),
            (head("OPTIONS", "*"), 400, "slash"),
            (head("GET", "/hello", "Expect: more"), 417, "100-continue"),
        ):
            client.send(request)
            self.assert_refused(client.answer(), status, words)
        room = (16 << 10) - len(head("GET", "/hello", "A: "))
        client.send(head("GET", "/hello", *["A: b"] * 99) + head("GET", "/hello", "A: " + "b" * room) + head("GET", "/hello", "A: b" + "b" * room))
        self.assertEqual([client.answer().status for _ in range(3)], [200, 200, 431])

    def test_http2_refuses_the_stream_and_goes_on(self) -> None:
        self.serve()
        client = self.h2()
        for fields, status, words in (
            ([("a", "b\rc")], 400, "CR"),
            ([("host", "other")], 400, "more than one host"),
            ([("a", "b" * 20_000)], 431, "more than 16 KiB"),
            ([("a", "b")] * 101, 431, "more than 100 headers"),
        ):
            self.assert_refused(client.answer(client.begin("GET", "/hello", fields)), status, words)
        self.assertEqual(client.answer(client.begin("GET", "/hello", [("a", "b")] * 100)).status, 200)

    def test_http2_resets_what_is_malformed(self) -> None:
        self.serve()
        for fields in ([("content-length", "1"), ("content-length", "2")], [("transfer-encoding", "chunked")], [("content-length", "3")]):
            client = self.h2()
            stream = client.begin("POST", "/echo", fields, end=False)
            client.upload(stream, b"ab")
            answer = client.answers[stream]
            while answer.reset is None and client.goaway is None:  # Which of them, depends on nghttp2's release.
                client.step()
            self.assertEqual((answer.status, client.goaway[1] if client.goaway else answer.reset), (0, PROTOCOL_ERROR))
        self.reaches(requests=0)

    def test_http2_names_the_cause_where_it_has_no_status(self) -> None:
        self.serve()
        for fields, words in (
            ([("content-length", "1"), ("content-length", "2")], b"two Content-Length"),
            ([("transfer-encoding", "chunked")], b"forbidden in HTTP/2"),
            ([("a", "b" * 1_000_000)], b"more than 16 KiB"),
        ):
            client = self.h2()
            client.begin("POST", "/echo", fields, end=False)
            self.assertIn(words, client.farewell()[2])
        self.reaches(requests=0, malformed=2, head_size=1)

    def test_http2_runs_no_request_that_goaway_leaves_out(self) -> None:
        self.serve()
        client = self.h2()
        client.send(wire.head_frames(1, "GET", "/hello", [("content-length", "0")] * 2) + wire.head_frames(3, "GET", "/hold"))
        self.assertEqual(client.farewell()[0], 1)
        client.rest()
        self.reaches(requests=0, gone=0)

    def test_http2_ends_a_connection_over_a_megabyte_of_headers_or_too_many_streams(self) -> None:
        self.serve()
        client = self.h2()
        self.assert_refused(client.answer(client.begin("GET", "/hello", [("a", "b" * 1000)] * 1000)), 431, "more than 16 KiB")
        self.assertRegex(client.farewell()[2], b"more than 16 KiB.*CONTINUATION")
        client = self.h2()
        for _ in range(128):
            client.begin("GET", "/hold")
        self.reaches(requests=128)
        client.begin("GET", "/hold")
        self.assertIn(b"concurrent streams", client.farewell()[2])
        self.reaches(requests=0, head_size=1)


class Limits(Case):
    def test_slow_heads_get_408_and_silent_clients_are_closed(self) -> None:
        self.serve(head_ms=2000)
        leaving = self.h2()
        held = leaving.begin("GET", "/hold")
        leaving.begin("GET", "/hello", [("a", "b" * 1000)] * 20 + [("connection", "close")])
        self.assertIn(b"forbidden in HTTP/2", leaving.farewell()[2])
        two = self.h2()
        two.send(wire.head_frames(1, "GET", "/hello")[:-3])
        large = self.h2()
        large.send(wire.head_frames(1, "GET", "/hello", [("a", "b" * 1000)] * 20)[:-3])
        slow = self.h1()
        slow.send(head("GET", "/hello") + b"GET /hello HTTP/1.1\r\nHo")
        silent, no_handshake = self.h1(), H1(self.dial(self.tls_port))
        self.addCleanup(no_handshake.close)
        self.assertEqual(slow.answer().status, 200)
        self.assert_refused(slow.answer(), 408, "incomplete after 2000 ms")
        self.assertIn(b"too slowly", two.farewell()[2])
        self.assertIn(b"too slowly", large.farewell()[2])
        self.assertEqual([client.rest() for client in (slow, silent, no_handshake, two)], [b""] * 4)
        # Its bad head was whole, so that what ran before may end.
        self.ask("/release")
        self.assertEqual(leaving.answer(held).status, 200)

    def test_idle_connections_end_but_not_those_that_wait(self) -> None:
        self.serve(idle_ms=100)
        waiting, one, two = self.h1(), self.h1(), self.h2()
        waiting.send(head("GET", "/hold"))
        self.assertEqual((one.ask("/hello").status, two.ask("/hello").status), (200, 200))
        self.assertEqual((one.rest(), two.farewell()[:2], two.rest()), (b"", (1, 0), b""))
        self.reaches(requests=1, gone=0)

    def test_slow_bodies_get_408(self) -> None:
        self.serve(rate_ms=200, rate_bytes=100)
        one, two = self.h1(), self.h2()
        one.send(head("POST", "/echo", "Content-Length: 1000") + bytes(150))
        stream = two.begin("POST", "/echo", end=False)
        for answer in (one.answer(), two.answer(stream)):
            self.assert_refused(answer, 408, "less than 100 bytes in 200 ms")
        self.reaches(slow=2, gone=2, bodies_bytes=0)

    def test_all_bodies_together_are_bounded(self) -> None:
        self.serve(bodies_bytes_max=1000)
        holder, two = self.h1(), self.h2()
        holder.send(head("POST", "/hold", "Content-Length: 900") + bytes(900))
        self.reaches(bodies_bytes=900)
        self.assertEqual(self.ask("/echo", bytes(100)).status, 200)
        stream = two.begin("POST", "/echo", end=False)
        two.upload(stream, bytes(101))
        for answer in (self.ask("/echo", bytes(101)), two.answer(stream)):
            self.assert_refused(answer, 503, "all requests together")
            self.assertEqual(answer.headers["retry-after"], "1")
        self.ask("/release")
        self.assertEqual(self.ask("/echo", bytes(1000)).status, 200)

    def test_a_client_that_reads_no_events_is_let_go(self) -> None:
        self.serve()
        deaf, reader, two = self.h1(), self.h1(), self.h2(window=100)
        for client in (deaf, reader):
            client.send(head("GET", "/events"))
        stream = two.begin("GET", "/events")
        self.reaches(streams=3)
        self.assertEqual((reader.head().status, reader.chunk()), (200, OPEN))
        for _ in range(1000):
            self.ask("/publish", b"x" * 30_000)
            self.assertEqual(len(reader.chunk()), 30_020)
            if self.stats()["streams"] == 1:
                break
        self.reaches(streams=1, not_reading=2, answers_bytes=0)
        self.assertEqual((two.answer(stream).reset, two.ask("/hello").body), (CANCEL, b"hello"))

    def test_a_client_that_reads_no_answer_is_let_go(self) -> None:
        self.serve(rate_ms=200)
        self.h1(FOR_H1).send(head("GET", f"/zeros?{16 * MIB}"))
        self.h2(window=0).begin("GET", "/zeros?10")
        self.reaches(not_reading=2, answers_bytes=0, connections=1)

    def test_who_has_most_of_the_waiting_answers_goes(self) -> None:
        self.serve(answers_bytes_max=3000)
        most, other = self.h2(window=0), self.h2(window=0)
        most.begin("GET", "/zeros?2000")
        other.begin("GET", "/zeros?1000")
        self.reaches(answers_bytes=3000, memory=0)
        other.begin("GET", "/zeros?1")
        self.reaches(answers_bytes=1001, memory=1)

    def test_stalled_streams_go_before_a_larger_answer(self) -> None:
        self.serve(answers_bytes_max=3000)
        answer = self.h2(window=0)
        answer.begin("GET", "/zeros?1000")
        self.reaches(answers_bytes=1000)
        for client in [self.h2(window=0) for _ in range(3)]:
            client.upload(client.begin("POST", "/paced", end=False), bytes(700))
        self.reaches(answers_bytes=2400, memory=1)

    def test_who_has_most_of_the_open_heads_goes(self) -> None:
        self.serve(heads_bytes_max=100_000)
        most, other = self.h2(), self.h2()
        for client in [most] * 6 + [other] * 3:
            client.begin("GET", "/hold", [("a", "b" * 10_000)])
        self.reaches(requests=9, memory=0)
        other.begin("GET", "/hold", [("a", "b" * 10_000)])
        self.reaches(requests=4, memory=1)

    def test_the_oldest_half_open_connection_makes_room(self) -> None:
        self.serve(half_open_max=2)
        oldest, younger = self.h1(), self.h1()
        self.assertEqual((self.ask("/hello").status, oldest.rest(), younger.ask("/hello").status), (200, b"", 200))
        self.reaches(crowd=1)

    def test_an_idle_connection_makes_room_and_a_busy_one_does_not(self) -> None:
        self.serve(connections_max=2)
        busy, idle = self.h1(), self.h1()
        busy.send(head("GET", "/events"))
        self.assertEqual((busy.head().status, idle.ask("/hello").status), (200, 200))
        third = self.h1()
        third.send(head("GET", "/events"))
        self.assertEqual((third.head().status, idle.rest(), self.h1().rest()), (200, b"", b""))

    def test_a_client_that_does_not_read_its_answer_makes_room(self) -> None:
        self.serve(connections_max=2)
        busy, slow = self.h1(), self.h1()
        busy.send(head("GET", "/events"))
        slow.send(head("GET", f"/zeros?{16 * MIB}"))
        self.assertEqual((busy.head().status, slow.head().status), (200, 200))
        self.assertEqual(self.h1().ask("/hello").status, 200)

    def test_1000_event_streams_and_300_stalled_clients_disturb_nobody(self) -> None:
        self.serve()
        ones, twos = [self.h1() for _ in range(500)], [self.h2() for _ in range(5)]
        for one in ones:
            one.send(head("GET", "/events"))
        streams = [(two, two.begin("GET", "/events")) for two in twos for _ in range(100)]
        for _ in range(100):
            self.dial(self.tls_port).sendall(b"\x16\x03\x01\x02\x00\x01")
            self.h1().send(b"GET /hello HTTP/1.1\r\nHo")
            self.h1(FOR_H1).send(head("POST", "/echo", "Content-Length: 9") + b"x")
        self.reaches(streams=1000, bodies_bytes=100, half_open=201)
        for client in (self.h1(FOR_H1), self.h2()):
            self.assertEqual(client.ask("/publish", b"x").status, 200)
        event = b"event: news\ndata: x\n\n"
        for one in ones:
            one.head()
            self.assertEqual([next(chunk for chunk in iter(one.chunk, None) if chunk != b":\n\n") for _ in range(3)], [OPEN, event, event])
        for two, stream in streams:
            while two.answers[stream].body.count(event) < 2:
                two.step()
        self.reaches(gone=0, crowd=0)


class Transport(Case):
    def test_tls_1_2_and_other_protocols_get_their_alerts(self) -> None:
        self.serve()
        old = trusting(PEM)
        old.maximum_version = ssl.TLSVersion.TLSv1_2
        with self.assertRaisesRegex(ssl.SSLError, "alert protocol version"):
            self.dial(self.tls_port, old)
        with self.assertRaisesRegex(ssl.SSLError, "no application protocol"):
            self.dial(self.tls_port, trusting(PEM, "imap"))
        self.assertEqual(self.h1(trusting(PEM)).ask("/hello").status, 200)
        self.reaches(tls=2)

    def test_a_new_certificate_serves_new_connections_and_a_bad_one_changes_nothing(self) -> None:
        self.serve()
        before, new = self.h2(), certificate()
        key, leaf = new[: new.index("-----BEGIN CERTIFICATE")], PEM[PEM.index("-----BEGIN CERTIFICATE") :]
        for pem, words in ((key, b"certificate cannot be used"), (leaf, b"key cannot be read"), (key + leaf, b"does not belong")):
            self.assertIn(words, self.ask("/renew", pem.encode()).body)
        self.assertEqual(self.h1(FOR_H1).ask("/renew", new.encode()).status, 200)
        self.assertEqual((self.h1(trusting(new)).ask("/hello").status, before.ask("/hello").status), (200, 200))
        with self.assertRaises(ssl.SSLCertVerificationError):
            self.h1(FOR_H1)

    def test_a_listener_that_cannot_be_says_why(self) -> None:
        self.serve()
        for address, words in (("0.0.0.0:0", "loopback only"), ("[::]:0", "loopback only"), ("127.0.0.1", "no port"), ("127.0.0.1:65536", "no port"),
                               (":0", "no host"), (f"127.0.0.1:{self.plain_port}", "in use")):
            self.assertRegex(self.ask(f"/listen?{address}").body.decode(), f"^listen on .*{words}")
        self.assertEqual([self.ask("/listen?127.0.0.1:0").body for _ in range(7)], [b""] * 6 + [b"listen on 127.0.0.1:0: more than 8 listeners"])


class Stop(Case):
    def test_uploads_finish_and_streams_end(self) -> None:
        self.serve()
        body = os.urandom(4 * MIB)
        one, listener, idle, two = self.h1(FOR_H1), self.h1(), self.h1(), self.h2()
        one.send(head("POST", "/echo", f"Content-Length: {len(body)}") + body[:MIB])
        listener.send(head("GET", "/events"))
        upload, events = two.begin("POST", "/echo", end=False), two.begin("GET", "/events")
        two.upload(upload, body[:MIB], end=False)
        self.reaches(streams=2, bodies_bytes=2 * MIB)
        self.stop()
        self.assertEqual((two.farewell()[:2], two.answer(events).ended, idle.rest()), ((events, 0), True, b""))
        self.assertEqual((listener.head().status, listener.chunk(), listener.chunk(), listener.rest()), (200, OPEN, b"", b""))
        one.send(body[MIB:])
        two.upload(upload, body[MIB:])
        answer = one.answer()
        self.assertTrue(answer.body == body and two.answer(upload).body == body)
        self.assertEqual((answer.headers["connection"], one.rest(), two.rest()), ("close", b"", b""))

    def test_the_wait_has_an_end(self) -> None:
        self.serve(stop_ms=100)
        self.h1().send(head("GET", "/hold"))
        self.h2().begin("GET", "/hold")
        self.reaches(requests=2)
        self.stop()
        self.assertEqual(self.server.wait(SECONDS), 0)

    def test_a_second_stop_ends_the_wait(self) -> None:
        self.serve()
        client = self.h2()
        client.begin("GET", "/hold")
        self.reaches(requests=1)
        self.stop()
        client.farewell()
        self.stop()
        self.assertEqual(self.server.wait(SECONDS), 0)
