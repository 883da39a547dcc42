"""A model server of two processes, which talk over TCP on loopback. Its snapshot is taken while it sleeps."""

import hashlib
import http.server
import json
import os
import socket

from built import FUNCTION, NAMESPACE, VERSION

state = {"asleep": False, "restored": False}


def work(address):
    """Only this process has the table."""
    table = hashlib.shake_128(NAMESPACE.encode()).digest(1 << 20)
    connection = socket.create_connection(address)
    for line in connection.makefile("rb"):
        connection.sendall(hashlib.sha256(table + line.strip()).hexdigest().encode() + b"\n")


class Handler(http.server.BaseHTTPRequestHandler):
    def reply(self, answer):
        body = json.dumps(answer).encode()
        self.send_response_only(503 if state["asleep"] else 200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        if self.path == "/sleep":
            state.update(asleep=True)
        elif self.path == "/wake":
            state.update(asleep=False, restored=True)
        self.reply(ask("health"))

    def do_POST(self):
        text = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.reply({"namespace": NAMESPACE, "function": FUNCTION, "version": VERSION, "input": text,
                    "restored": state["restored"], "digest": ask(text)})


def ask(text):
    worker.sendall(f"{text}\n".encode())
    return replies.readline().strip()


with socket.create_server(("127.0.0.1", 0)) as listener:
    if os.fork() == 0:
        work(listener.getsockname())
        os._exit(0)
    worker, _ = listener.accept()
replies = worker.makefile()
http.server.HTTPServer(("127.0.0.1", int(os.environ["PORT"])), Handler).serve_forever()
