"""An agent's end of the runner channel, for tests of web functions."""

import collections
import contextlib
import hashlib
import http.client
import io
import os
import signal
import socket
import struct
import subprocess
import tempfile
import unittest

from cluster import wait_for

HERE = os.path.dirname(os.path.abspath(__file__))
APPS = os.path.join(HERE, "web")
DEADLINE = 30
READY, INVOKE, RESULT, CANCEL, PARK, RESTORED, STOP, WARM, _, _, ITEM, CREDIT, NOT_READY, BEGUN, BUSY = range(1, 16)
LISTENERS = 18  # Without a network of its own, a runner also reports the ports of other tests.
FIRST, MORE, ITEMS, HTTP, OVERFLOWS, INPUT_IN_PARTS = 1, 2, 8, 16, 32, 128
FEATURES, UPLOADS, CALL_UPLOADS = 7 | 64, 8 | 16, 32 | 16  # Uploads come with input beyond the credit.
SCRAPES = 128  # of the server runner alone
OK, LIMIT, CANCELED, FAILED, UNSUPPORTED = 0, 4, 8, 14, 16
KIND_JSON, KIND_BYTES, KIND_HTTP, KIND_END = 1, 2, 3, 5
PACKET, OVERHEAD, WINDOW = 32 << 10, 128, 64 << 10
HEADER = struct.Struct("<BBHIQQ")
Frame = collections.namedtuple("Frame", "type status id arg data")


def request(method, target, body=b"", **headers):
    lines = [f"{method} {target} HTTP/1.1", "host: app.example:8443", "x-forwarded-proto: https", "x-forwarded-for: 192.0.2.7",
             f"content-length: {len(body)}", *(f"{name.replace('_', '-')}: {value}" for name, value in headers.items())]
    return "\r\n".join(lines).encode() + b"\r\n\r\n" + body


def parse(data, method="GET"):
    class Source:
        def makefile(self, *_):
            return io.BytesIO(data)

    response = http.client.HTTPResponse(Source(), method=method)
    response.begin()
    response.body = response.read()
    return response


class Runner:
    def __init__(self, command, **env):
        self.sock, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        self.sock.settimeout(DEADLINE)
        self.output = tempfile.TemporaryFile()
        self.folder = tempfile.TemporaryDirectory()
        env = {"SKEP_CONCURRENCY": "8", "SKEP_PROCESSES": f"{self.folder.name}/processes", **env}
        self.process = subprocess.Popen(command, env={**os.environ, **env}, stdin=subprocess.DEVNULL, stdout=self.output,
                                        stderr=self.output, close_fds=False, preexec_fn=lambda: os.dup2(os.dup(far.fileno()), 3))
        far.close()
        self.ident, self.waiting = 0, collections.defaultdict(collections.deque)
        self.received, self.sent = collections.Counter(), collections.Counter()  # offsets by id
        self.busy_ms = 0  # of the last BUSY

    def close(self):
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
        self.sock.close()
        try:
            self.process.wait(DEADLINE)
        finally:
            self.process.kill()
            self.output.close()
            self.folder.cleanup()

    def log(self):
        return os.pread(self.output.fileno(), 1 << 20, 0).decode()

    def wait_log(self, text):
        wait_for(lambda: text in self.log(), f"the log has {text!r}")

    def send(self, kind, ident=0, data=b"", arg=0, status=0, flags=0):
        for at in range(0, len(data) or 1, PACKET):
            part = data[at : at + PACKET]
            bits = (FIRST | flags if at == 0 else 0) | (MORE if at + PACKET < len(data) else 0)
            self.sock.send(HEADER.pack(kind, bits, status, len(part), ident, arg) + part)

    def frame(self):
        data, first = b"", None
        while True:
            packet = self.sock.recv(HEADER.size + PACKET)
            assert packet, f"the runner has closed the channel:\n{self.log()}"
            kind, flags, status, _, ident, arg = HEADER.unpack_from(packet)
            first, data = first or (kind, status, ident, arg), data + packet[HEADER.size :]
            if kind == BUSY:
                self.busy_ms = arg
            if kind in (BEGUN, BUSY, LISTENERS):
                data, first = b"", None
            elif not flags & MORE:
                return Frame(*first, data)

    def wait_idle(self) -> None:
        """Reads until the runner withdraws its background work. No invocation may be open."""
        while self.busy_ms:
            kind, *_, self.busy_ms = HEADER.unpack(self.sock.recv(HEADER.size))
            assert kind == BUSY, kind

    def next(self, ident):
        """The invocation's next ITEM or RESULT, checked against the rules of flow control."""
        while not self.waiting[ident]:
            frame = self.frame()
            if frame.type != CREDIT:
                self.waiting[frame.id].append(frame)
        frame = self.waiting[ident].popleft()
        if frame.type == ITEM:
            assert frame.arg == self.received[ident] and len(frame.data) <= PACKET, frame[:4]
            self.received[ident] += len(frame.data) + OVERHEAD
        elif frame.status == OK:
            assert frame.arg >> 8 == self.received[ident], frame[:4]
        return frame

    def invoke(self, data, flags=ITEMS | HTTP, left_ms=0):
        self.ident += 1
        self.send(INVOKE, self.ident, data, left_ms, flags=flags, status=1)
        return self.ident

    def credit(self, ident):
        self.send(CREDIT, ident, arg=self.received[ident] + WINDOW)

    def give(self, ident, data, kind=KIND_HTTP):
        """Input after an upgrade, within the first window."""
        self.send(ITEM, ident, data, self.sent[ident], kind)
        self.sent[ident] += len(data) + OVERHEAD

    def upload(self, target: str, length: int | None) -> int:
        """Sends the head of an upload. length: None for chunks."""
        framing = b"transfer-encoding: chunked" if length is None else b"content-length: %d" % length
        return self.invoke(request("POST", target).replace(b"content-length: 0", framing), ITEMS | HTTP | INPUT_IN_PARTS)

    def give_body(self, ident: int, body: bytes, end: bool = True) -> None:
        """Sends no item before the first credit, or beyond the last one."""
        until = 0
        for data, kind in [(body[at : at + PACKET], KIND_HTTP) for at in range(0, len(body), PACKET)] + [(b"", KIND_END)] * end:
            while self.sent[ident] >= until:
                frame = self.frame()
                assert frame.type == CREDIT and frame.id == ident and (until or frame.arg == WINDOW), (frame, self.log())
                until = frame.arg
            self.give(ident, data, kind)

    def rest(self, ident):
        """The RESULT; a success has the data of the remaining items before its own."""
        data = b""
        while (frame := self.next(ident)).type == ITEM:
            data += frame.data
            if self.received[ident] >= PACKET:  # A runner that has sent little may have exited since.
                self.credit(ident)
        return frame._replace(data=data + frame.data) if frame.status == OK else frame

    def until(self, ident, end):
        data = b""
        while not data.endswith(end):
            frame = self.next(ident)
            assert frame.type == ITEM, (data, frame)
            data += frame.data
        return data

    def http(self, method, target, body=b"", **headers):
        result = self.rest(self.invoke(request(method, target, body, **headers)))
        assert result.status == OK, (result, self.log())
        return parse(result.data, method)

    def call(self, data=b""):
        return self.rest(self.invoke(data, 0))


class WebCase(unittest.TestCase):
    def start(self, command, ready=True, **env):
        runner = Runner(command, **env)
        self.addCleanup(runner.close)
        if ready:
            while (frame := runner.frame()).type == NOT_READY:
                pass
            takes_uploads = "SKEP_WEB" in env or "PORT" in env
            scrapes = SCRAPES if str(command[0]).endswith("skep-server-runner") else 0
            is_python = any(str(word).endswith("skep_runner.py") for word in command)
            self.assertEqual((frame.type, frame.status), (READY, FEATURES | (UPLOADS if takes_uploads else 0) | (CALL_UPLOADS if is_python else scrapes)))
        return runner

    def own_port(self):
        """A port that only a server with SO_REUSEADDR can bind, on both loopback addresses."""
        port = 0
        for family, host in ((socket.AF_INET, "127.0.0.1"), (socket.AF_INET6, "::1")):
            with contextlib.suppress(OSError):
                holder = self.enterContext(socket.socket(family))
                holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                holder.bind((host, port))
                port = holder.getsockname()[1]
        return str(port)

    def assert_takes_uploads(self, runner: Runner) -> None:
        """/digest answers the SHA-256 of a body, with or without a length."""
        body = os.urandom(5 << 20)
        for length in (len(body), None):
            ident = runner.upload("/digest", length)
            runner.give_body(ident, body)
            self.assertEqual(parse(runner.rest(ident).data).body, hashlib.sha256(body).hexdigest().encode())

    def cut_upload(self, runner: Runner) -> None:
        ident = runner.upload("/digest", 5 << 20)
        runner.give_body(ident, bytes(3 * WINDOW), end=False)
        runner.send(CANCEL, ident)
        self.assertNotEqual(runner.rest(ident).status, OK)

    def assert_held_back(self, runner, target):
        """An endless response stops at its credit, delays no other request, and ends at a cancel."""
        ident = runner.invoke(request("GET", target))
        while runner.received[ident] < WINDOW:
            self.assertEqual(runner.next(ident).type, ITEM)
        self.assertEqual(runner.http("GET", "/").status, 200)
        runner.send(CANCEL, ident)
        frame = runner.next(ident)
        self.assertEqual((frame.type, frame.status), (RESULT, CANCELED))
