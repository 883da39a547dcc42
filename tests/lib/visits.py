"""Visits to the ports of sandboxes: a server for the sandbox, and a client for its links."""

import contextlib
import http.client
import socket
import ssl
import urllib.parse
from typing import Any

from cluster import COMMAND_SECONDS
from web import Answer

SERVER = """
import hashlib, http.server, json, socket, sys
class Handler(http.server.SimpleHTTPRequestHandler):
    def do_GET(self):
        if not self.headers["upgrade"]:
            return super().do_GET()
        self.wfile.write(b"HTTP/1.1 101 OK\\r\\nUpgrade: websocket\\r\\nConnection: upgrade\\r\\n\\r\\n")
        while data := self.rfile.read1():
            self.wfile.write(data)
    def do_POST(self):
        digest = hashlib.md5(self.rfile.read(int(self.headers["content-length"]))).hexdigest()
        self.send_response(200)
        for cookie in ("own=1; Domain=localhost", "skep-link=x", "__Host-skep-login-link=x"):
            self.send_header("Set-Cookie", cookie)
        self.send_header("Clear-Site-Data", '"cookies"')
        self.send_header("Location", f"http://{self.headers['host']}/next")
        self.end_headers()
        self.wfile.write(json.dumps({**self.headers, "path": self.path, "md5": digest}).encode())
http.server.HTTPServer.address_family = socket.AF_INET6 if ":" in sys.argv[1] else socket.AF_INET
server = http.server.ThreadingHTTPServer((sys.argv[1], int(sys.argv[2])), Handler)
print("listens", flush=True)
server.serve_forever()
"""


def serve(box: Any, port: int = 8000, address: str = "127.0.0.1") -> None:
    """Serves the sandbox's files, describes each POST, and echoes the bytes of a WebSocket. No command stays open."""
    box.write("/tmp/server.py", SERVER)
    said = box.run(f"(python3 /tmp/server.py {address} {port} 2>/tmp/log &) | head -1").stdout
    assert said == b"listens\n", box.read("/tmp/log")


def _send(url: str, body: bytes | None, headers: dict[str, str]) -> http.client.HTTPConnection:
    parts = urllib.parse.urlsplit(url)
    connection = http.client.HTTPConnection(parts.netloc)
    connection.sock = socket.create_connection(("127.0.0.1", parts.port or 0), COMMAND_SECONDS)
    if parts.scheme == "https":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE  # Test clusters have no wildcard certificate.
        connection.sock = context.wrap_socket(connection.sock, server_hostname=parts.hostname)
    connection.request("GET" if body is None else "POST", f"{parts.path}?{parts.query}", body, {k.replace("_", "-"): v for k, v in headers.items()})
    return connection


def visit(url: str, body: bytes | None = None, **headers: str) -> Answer:
    """Connects to loopback, whatever the host. A header's _ is -."""
    with contextlib.closing(_send(url, body, headers)) as connection:
        response = connection.getresponse()
        return Answer(response.status, response.headers, response.read())


def tunnel(url: str) -> socket.socket:
    sock: socket.socket = _send(url, None, {"Connection": "upgrade", "Upgrade": "websocket"}).sock
    head = sock.recv(4096)
    assert head.startswith(b"HTTP/1.1 101"), head
    return sock


def echoes(sock: socket.socket) -> bool:
    with contextlib.suppress(ConnectionError, ssl.SSLError):
        sock.sendall(b"\x81\x00")
        return sock.recv(2) == b"\x81\x00"
    return False
