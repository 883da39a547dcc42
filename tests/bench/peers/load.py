"""The HTTP clients that all systems face, and waiting."""

import itertools
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from time import perf_counter as now
from typing import NamedTuple

import httptools

TEXTS = [f"The {who} {what} before the rain began." for who in ("bees", "farmers", "two children", "old ships")
         for what in ("came home", "found the field", "waited", "left the harbor")]

# measure.py sets both.
vectors = {}  # the right embedding of each text
wait_seconds = 0.0


class Target(NamedTuple):
    port: int
    path: str
    host: str = "localhost"
    headers: str = ""
    listed: bool = False  # BentoML's batches take and return lists.


class Connection:
    """HTTP/1.1 at a small cost per request."""

    def __init__(self, target):
        self.target, self.socket = target, socket.create_connection(("127.0.0.1", target.port), wait_seconds)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.parts, self.buffer = [], memoryview(bytearray(1 << 18))
        self.on_body = self.parts.append

    def on_message_complete(self):
        self.complete = True

    def post(self, body):
        target, parser, self.complete = self.target, httptools.HttpResponseParser(self), False
        self.parts.clear()
        head = f"POST {target.path} HTTP/1.1\r\nHost: {target.host}:{target.port}\r\n{target.headers}Content-Type: application/json\r\n"
        self.socket.sendall(f"{head}Content-Length: {len(body)}\r\n\r\n".encode(), socket.MSG_MORE)
        self.socket.sendall(body)
        while not self.complete:
            if not (size := self.socket.recv_into(self.buffer)):
                raise ConnectionError("closed")
            parser.feed_data(self.buffer[:size])
        if parser.get_status_code() != 200:
            raise ConnectionError(f"status {parser.get_status_code()}: {b''.join(self.parts)[:200]}")
        return b"".join(self.parts)

    def ask(self, text=TEXTS[0]):
        """Returns the answer, which must be the text or its embedding."""
        answer = json.loads(self.post(json.dumps({"text": [text] if self.target.listed else text}).encode()))
        answer = answer[0] if self.target.listed else answer
        value = answer["value"]
        assert value == text if self.target.path == "/echo" else abs(vectors[text] - value).max() < 1e-5, f"wrong answer to {text!r}"
        return answer


def wait_for(condition, what, pause=0.01):
    end, error = now() + wait_seconds, None
    while now() < end:
        try:
            if found := condition():
                return found
        except OSError as raised:
            error = raised
        time.sleep(pause)  # lint: allow sleep-in-test: this is the wait for a condition
    raise RuntimeError(f"waited {wait_seconds:.0f} s for {what}" + (f"; the last error was {error}" if error else ""))


def ready(target):
    wait_for(lambda: Connection(target).ask(), "an answer")
    return target


class Load:
    """Clients that send their next request when they have an answer. After an error, a client pauses for 50 ms."""

    def __init__(self, target, clients, reconnect=False):
        self.answers, self.errors, self.replicas, self.over = [], [], {}, False
        self.pool = ThreadPoolExecutor(clients)
        self.clients = [self.pool.submit(self.client, target, number, reconnect) for number in range(clients)]

    def client(self, target, first, reconnect):
        connection = None
        for number in itertools.takewhile(lambda _: not self.over, itertools.count(first)):
            try:
                connection = Connection(target) if reconnect or not connection else connection
                replica = connection.ask(TEXTS[number % len(TEXTS)])["replica"]
                self.answers.append(now())
                self.replicas.setdefault(replica, now())
            except OSError as error:
                connection = None
                self.errors.append(str(error))
                time.sleep(0.05)  # lint: allow sleep-in-test: retries must not take the CPU from a starting server

    def wait_for_replicas(self, count):
        """Returns the time of the first answer of the last replica."""
        wait_for(lambda: len(self.replicas) >= count, f"answers from {count} instances", 0.05)
        return sorted(self.replicas.values())[count - 1]

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.over = True
        print(f"{len(self.answers)} answers from {len(self.replicas)} instances; errors: {set(self.errors)}")
        for client in self.clients:
            client.result()
        self.pool.shutdown()
