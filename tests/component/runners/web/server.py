"""usage: server.py tcp|unix|single|hasty ADDRESS"""

import hashlib
import http.server
import os
import signal
import socket
import socketserver
import subprocess
import sys

MODE, ADDRESS = sys.argv[1:]
seen = {"requests": 0}


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def setup(self):
        super().setup()
        self.served = 0

    def answer(self, body, status=200):
        self.wfile.write(b"HTTP/1.1 %d X\r\ncontent-type: application/json\r\ncontent-length: %d\r\n\r\n" % (status, len(body)))
        self.wfile.write(body)

    def do_GET(self):
        if MODE == "hasty" and self.served:  # as if its idle timer had fired while the request was on its way
            self.close_connection = True
            return
        seen["requests"] += 1
        self.served += 1
        if self.path == "/refuse":
            return self.answer(b"unread")
        body = self.chunks() if self.headers["transfer-encoding"] else self.rfile.read(int(self.headers.get("content-length", 0)))
        if self.path == "/digest":
            self.answer(hashlib.sha256(body).hexdigest().encode())
        elif body == b"trace":
            self.answer(f"{self.headers['traceparent']} {self.headers['tracestate']}".encode())
        elif body == b"scheduled":
            self.answer(str(self.headers["skep-scheduled-time"]).encode())
        elif body.startswith(b"twice"):
            self.answer(body * 2)
        elif self.path == "/":
            self.answer(body or b"%d" % seen["requests"], 404 if body == b"missing" else 200)
        else:
            getattr(self, self.path[1:])()

    do_POST = do_HEAD = do_GET

    def chunks(self) -> bytes:
        body = bytearray()
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size)
            assert self.rfile.read(2) == b"\r\n"
        assert self.rfile.read(2) == b"\r\n"
        return bytes(body)

    def reuses(self):
        self.answer(b"%d" % self.served)

    def drop(self):
        if self.served == 1:
            return self.answer(b"new")
        print("a request is dropped", flush=True)
        self.close_connection = True

    def last(self):
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CORK, 1)  # The end leaves with the response.
        self.reuses()
        self.connection.shutdown(socket.SHUT_WR)
        self.close_connection = True

    def hold(self):
        self.rfile.read(1)
        self.close_connection = True

    def watched(self):
        self.answer(b"1")
        self.rfile.read(1)
        print("the runner has closed a connection", flush=True)
        self.close_connection = True

    def endless(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n")
        try:
            while True:
                self.wfile.write(b"1000\r\n" + b"x" * 4096 + b"\r\n")
        except OSError:
            print("the client has left", flush=True)
            self.close_connection = True

    def unframed(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nall")
        self.close_connection = True

    def cut(self):
        self.wfile.write(b"HTTP/1.1 200 OK\r\ncontent-length: 10\r\n\r\nhalf")
        self.close_connection = True

    def die(self):
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\nhalf")
        os._exit(7)

    def garbage(self):
        self.wfile.write(b"hello\r\n")

    def tunnel(self):
        self.wfile.write(b"HTTP/1.1 101 Switching Protocols\r\nconnection: upgrade\r\nupgrade: websocket\r\n\r\n")
        while data := self.connection.recv(1 << 16):
            self.wfile.write(data.upper())
        self.wfile.write(b"bye")
        self.close_connection = True

    def orphan(self):
        self.answer(subprocess.run("true & echo $!", shell=True, stdout=subprocess.PIPE).stdout.strip())


class Server(*(() if MODE == "single" else (socketserver.ThreadingMixIn,)), socketserver.TCPServer):
    address_family = socket.AF_UNIX if MODE == "unix" else socket.AF_INET
    allow_reuse_address = daemon_threads = True
    request_queue_size = 1


def on_sigterm(*_):
    os.write(1, b"the server has got SIGTERM\n")
    os._exit(0)


signal.signal(signal.SIGTERM, on_sigterm)
Server(ADDRESS if MODE == "unix" else ("127.0.0.1", int(ADDRESS)), Handler).serve_forever()
