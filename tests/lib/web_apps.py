"""HTTP requests to a web function of a development cluster."""

import contextlib
import http.client
import pathlib
import socket
import urllib.parse

from cluster import wait_for

RESPONSE_SECONDS = 120  # A first response may wait for a start and a snapshot under gVisor.
BINARY, CLOSE, PING, PONG = 0x82, 0x88, 0x89, 0x8A  # the first bytes of WebSocket frames
EXAMPLE = (pathlib.Path(__file__).resolve().parents[2] / "docs/examples/fastapi/app.py").read_text()
# The plain FastAPI application, which the tests deploy with manifests.
EXAMPLE = EXAMPLE.replace("import skep\n", "").partition("\ngreeter = skep.App")[0]


class Site:
    """A function with `login: none`. skep-web may learn of its route after the deploy has returned."""

    def __init__(self, cluster, name):
        url = urllib.parse.urlsplit(wait_for(lambda: cluster.rows("function", "show", name)[0].get("url"), f"{name} has a URL"))
        self.host, self.port = url.netloc, url.port

    def connect(self):
        return socket.create_connection(("127.0.0.1", self.port), RESPONSE_SECONDS)

    def connection(self):
        return http.client.HTTPConnection("127.0.0.1", self.port, timeout=RESPONSE_SECONDS)

    @contextlib.contextmanager
    def open(self, method, target, body=None, **headers):
        with contextlib.closing(self.connection()) as connection:
            connection.request(method, target, body, {"Host": self.host, **{name.replace("_", "-"): value for name, value in headers.items()}})
            with connection.getresponse() as response:
                yield response

    def request(self, method, target, body=None, **headers):
        with self.open(method, target, body, **headers) as response:
            response.body = response.read()
        return response

    def wait_routed(self):
        wait_for(lambda: self.request("GET", "/").status == 200, f"{self.host} answers")
        return self


class WebSocket(contextlib.AbstractContextManager):
    """A client of a Site that sends short messages, and answers pings while it reads."""

    def __init__(self, site, cookie="", path="/", **headers):
        self.socket = site.connect()
        self.file = self.socket.makefile("rb")
        more = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        self.socket.sendall(f"GET {path} HTTP/1.1\r\nHost: {site.host}\r\nCookie: {cookie}\r\n{more}Connection: upgrade\r\nUpgrade: websocket\r\n"
                            "Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n".encode())
        head = list(iter(lambda: self.file.readline().strip(), b""))
        assert b" 101 " in head[0], head

    def __exit__(self, *_):
        self.file.close()
        self.socket.close()

    def frame(self):
        kind, size = self.file.read(2)
        data = self.file.read(int.from_bytes(self.file.read(2 if size == 126 else 8), "big") if size >= 126 else size)
        if kind != PING:
            return kind, data
        self.send(data, PONG)
        return self.frame()

    def send(self, data, kind=BINARY):
        self.socket.sendall(bytes([kind, 0x80 | len(data), 0, 0, 0, 0]) + data)
