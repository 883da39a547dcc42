"""A web function's server for tests and benchmarks of transfers. Byte k of a body is k modulo 251."""

import http.server
import sys
import time

PATTERN = bytes(range(251)) * 1024


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def log_message(self, *_):
        pass

    def head(self, length):
        self.send_response(200)
        self.send_header("Content-Length", length)
        self.end_headers()

    def do_GET(self):
        """/N answers with N bytes."""
        size = int(self.path[1:] or 0)
        self.head(size)
        for at in range(0, size, len(PATTERN)):
            self.wfile.write(PATTERN[:size - at])

    def do_PUT(self):
        """Answers with the number of bytes that were right. /N stops reading after N bytes."""
        size, right = int(self.headers["Content-Length"]), 0
        for at in range(0, size, len(PATTERN)):
            if self.path != "/" and at >= int(self.path[1:]):
                time.sleep(600)
            piece = self.rfile.read(min(len(PATTERN), size - at))
            right += len(piece) * PATTERN.startswith(piece)
        self.head(len(str(right)))
        self.wfile.write(str(right).encode())


def body(size):
    return (PATTERN * (size // len(PATTERN) + 1))[:size]


def deploy(cluster, name):
    with open(__file__, "rb") as source:
        cluster.deploy_files(name, {"server.py": source.read()}, server="[python3, server.py, $PORT]", web="{login: none}",
                             scaling="{min: 1, max: 1, concurrency: 100}", resources="{cpu: 2, memory: 256Mi}")
    return cluster.site(name).wait_routed()


if __name__ == "__main__":
    http.server.ThreadingHTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()
