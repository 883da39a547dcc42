"""A stand-in for skep-web on loopback that fails on request, for the tests of both clients. It follows docs/reference/http-api.md.

A function echoes its payload. Its name, up to the first dot, says what goes wrong:

    lossy      10 answers about it are lost after the work was done
    lose-one   the first answer is lost           lose-all   all are           lose-deny  the first is, and then the token has ended
    full       its queue holds 50                 shaky      the first spawn of each key is done, and answered UNKNOWN
    cramped    its store holds 3 outputs, and the first input ends last; a lazy release makes space
    hang       a call waits until its caller has gone
    problem    a call is answered with the problem that is its payload
    narrow     a proxy refuses bodies above 64 KiB                  sealed     as cramped, for a token that may not release
    mute       a request for a result gets no answer                expiring   the token ends during a wait, which is answered with 401
    late       the first spawn is done, and gets no answer          broken     a spawn is done, and answered INTERNAL
    raw        a call is answered with its payload, in place of HTTP
    whole      a call that accepts items is answered without them
    items      a call that accepts items gets those that its payload lists as [KIND, LATIN-1 TEXT]; a last "hang" or "drop" breaks the stream off

A spawned payload that is one of the JSON strings in ENDS ends that way; "held" waits for a release, and "gone" is forgotten. The function `control`
takes [VERB, NAME]: `facts` tells what was seen of NAME, `release` ends what it holds, `close` closes the connections that served it last.
It also takes ["await", "NAME FACT COUNT"], and ["admit", TOKEN] and ["end", TOKEN] for further tokens. `Proxy` is a CONNECT proxy to a mock.
"""

from __future__ import annotations

import base64
import collections
import contextlib
import dataclasses
import http.server
import json
import os
import select
import socket
import ssl
import subprocess
import threading
import urllib.parse
from typing import Any

TOKEN = "skep_" + "ab" * 32
ENDS = {b'"fail"': "FAILED", b'"crash"': "CRASHED", b'"late"': "TIMEOUT", b'"huge"': "LIMIT"}
LOST_ANSWERS = 10
QUEUE_MAX = 50
STORE_MAX = 3
ITEMS_MAX = 256
JSON_BYTES_MAX = 8 << 20
NARROW_BYTES_MAX = 64 << 10
PROXY_USER = "ann:p%40ss"
NO_PROXIES = dict.fromkeys(("https_proxy", "HTTPS_PROXY", "no_proxy", "NO_PROXY", "SKEP_TOKEN_FILE"), "")


@dataclasses.dataclass
class Job:
    function: str
    payload: bytes
    state: str = "queued"
    told: bool = False
    awaited: bool = False


class Lost(Exception):
    """The connection ends without an answer."""


class Problem(Exception):
    def __init__(self, status: int, code: str) -> None:
        self.fields = {"status": status, "code": code, "detail": f"the mock says {code}"}


class Mock(http.server.ThreadingHTTPServer):
    request_queue_size = 256

    def __init__(self, folder: str | None) -> None:
        """folder: for its certificate; None: plain HTTP."""
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"{'https' if folder else 'http'}://127.0.0.1:{self.server_address[1]}"
        self.changed = threading.Condition()
        self.jobs: dict[str, Job] = {}
        self.keys: dict[tuple[str, str], str] = {}
        self.facts: dict[str, dict[str, Any]] = collections.defaultdict(lambda: collections.defaultdict(int))
        self.served: dict[socket.socket, str] = {}
        self.tokens = {TOKEN}
        self.tls, self.ca = None, ""
        if folder:
            self.ca, key = os.path.join(folder, "mock.crt"), os.path.join(folder, "mock.key")
            subprocess.run(["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-subj", "/CN=mock",
                            "-addext", "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", self.ca], check=True, capture_output=True)
            self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self.tls.load_cert_chain(self.ca, key)
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def finish_request(self, request: Any, client_address: Any) -> None:
        with contextlib.suppress(OSError), (self.tls.wrap_socket(request, server_side=True) if self.tls else request) as connection:
            super().finish_request(connection, client_address)

    def stop(self) -> None:
        self.shutdown()
        self.server_close()

    # -- With the lock --

    def control(self, verb: str, name: str) -> Any:
        if verb == "release":
            self.facts[name]["released"] = True
            self.changed.notify_all()
        if verb == "close":
            for connection in [each for each, served in self.served.items() if served == name]:
                del self.served[connection]
                with contextlib.suppress(OSError):
                    socket.socket.shutdown(connection, socket.SHUT_RDWR)
        if verb == "await":
            function, fact, count = [*name.split(), "1"][:3]
            self.changed.wait_for(lambda: self.facts[function][fact] >= int(count), 60)
        if verb in ("admit", "end"):
            (self.tokens.add if verb == "admit" else self.tokens.remove)(name)
        return self.facts[name.split()[0]]

    def spawn(self, name: str, payload: bytes, key: str, options: dict[str, Any]) -> dict[str, Any]:
        facts = self.facts[name]
        facts["options"], facts["key"] = {option: value == "true" or int(value) for option, value in options.items()}, key
        known = self.keys.get((name, key))
        if known:
            return {"code": "OK", "invocation": known, "existing": True}
        if name.startswith("full") and facts["jobs"] - facts["ended"] >= QUEUE_MAX:
            facts["refused"] += 1
            return {"code": "LIMIT", "message": "the queue is full", "retry_after_ms": 1}
        self.keys[name, key] = made = f"v-{len(self.jobs):026}"
        self.jobs[made] = Job(name, payload)
        facts["jobs"] += 1
        return {"code": "UNKNOWN", "message": "the leader was lost"} if name.startswith("shaky") else {"code": "OK", "invocation": made, "existing": False}

    def is_cramped(self, job: Job) -> bool:
        return job.function.startswith(("cramped", "sealed"))

    def can_end(self, job: Job) -> bool:
        if self.is_cramped(job) and job.state == "queued":
            return bool(self.facts[job.function]["ended"] - self.facts[job.function]["evictable"] < STORE_MAX)
        return job.state != "queued" or job.payload != b'"held"' or self.facts[job.function]["released"]

    def outcome(self, made: str) -> dict[str, Any]:
        job = self.jobs[made]
        if job.state == "queued" and self.can_end(job):
            job.state = "dead" if job.payload in ENDS else "done"
            self.facts[job.function]["ended"] += 1
        fields = {"invocation": made, "state": job.state, "code": ENDS.get(job.payload, "OK"), "message": f"it is {job.state}",
                  "output_bytes": len(job.payload)}
        if job.state == "canceled":
            fields["code"] = "CANCELED"
        try:
            return {**fields, "output": job.payload.decode()}
        except UnicodeDecodeError:
            return {**fields, "output": None, "output_base64": base64.b64encode(job.payload).decode()}

    def wait(self, ids: list[str], wait_ms: int) -> None:
        for job in (self.jobs[each] for each in ids):
            if not job.awaited and not self.can_end(job):
                job.awaited = True
                self.facts[job.function]["awaited"] += 1
                self.changed.notify_all()
        if not self.changed.wait_for(lambda: any(self.can_end(self.jobs[each]) for each in ids), wait_ms / 1000):
            facts = self.facts[self.jobs[ids[0]].function]
            facts["longest_wait_in_vain"] = max(facts["longest_wait_in_vain"], wait_ms)

    def outcomes(self, ids: list[str], wait_ms: int) -> dict[str, Any]:
        """Of those that can end, the later three quarters do: they end out of order."""
        if not 1 <= len(ids) <= ITEMS_MAX or any(each not in self.jobs for each in ids):
            raise Problem(400, "INVALID")
        self.facts[self.jobs[ids[0]].function]["asked_again"] += sum(self.jobs[each].told for each in ids)
        if self.is_cramped(self.jobs[ids[0]]):
            items = [self.outcome(each) for each in reversed(ids) if self.can_end(self.jobs[each])]
            return {"items": items, "errors": [], **({} if items else {"blocked": "the store is full"})}
        self.wait(ids, wait_ms)
        ready = [each for each in ids if self.can_end(self.jobs[each])]
        ready = ready[len(ready) // 4:][::-1]
        gone = [each for each in ready if self.jobs[each].payload == b'"gone"']
        for each in ready:
            self.jobs[each].told = True
        return {"items": [self.outcome(each) for each in ready if each not in gone], "pending": [each for each in ids if each not in ready],
                "errors": [{"invocation": each, "code": "NOT_FOUND", "message": "it has left"} for each in gone]}

    def perhaps_lose(self, name: str) -> None:
        facts, kind = self.facts[name], name.partition(".")[0]
        facts["answers"] += 1
        if (kind == "lose-all" or kind in ("lose-one", "lose-deny") and facts["answers"] == 1
                or kind == "lossy" and facts["answers"] % 3 == 0 and facts["lost"] < LOST_ANSWERS):
            facts["lost"] += 1
            raise Lost
        if kind == "lose-deny":
            raise Problem(401, "DENIED")


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: Mock

    def log_message(self, *_: Any) -> None:
        pass

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        target = urllib.parse.urlsplit(self.path)
        query = dict(urllib.parse.parse_qsl(target.query))
        parts = target.path.removeprefix("/api/v1/").split("/")
        if parts[0] == "namespaces":
            parts = ["functions", f"{parts[1]}/{parts[3]}", *parts[4:]]
        if parts[-1] in ("call", "spawn", "spawns"):
            with self.server.changed:
                self.server.facts[parts[1]]["trace"] = [self.headers["traceparent"], self.headers["tracestate"]]
        try:
            if parts[-1] == "spawns" and parts[1].startswith("narrow") and len(body) > NARROW_BYTES_MAX:
                self.answer(413, b"<html>")
                return
            if self.token() not in self.server.tokens:
                raise Problem(401, "DENIED")
            if len(body) > JSON_BYTES_MAX:
                raise Problem(413, "INVALID")
            if parts[-1] == "call" and not parts[1].startswith("whole") and self.headers["Accept"] == "application/skep-items":
                output = self.call(parts[1], query, body)
                self.stream(parts[1], json.loads(output) if parts[1].startswith("items") else [[0, output.decode("latin-1")], [5, '{"code":"OK"}']])
                return
            if parts[-1] == "call":
                self.answer(200, self.call(parts[1], query, body))
                return
            with self.server.changed:
                name, fields = self.durable(parts, query, body)
                self.server.perhaps_lose(name)
            if name.startswith("mute") and self.command == "GET":
                self.hang(name)
            if name.startswith("late") and parts[-1] == "spawn" and not fields["existing"]:
                self.note(name, "unanswered")
                self.hang(name)
            if name.startswith("broken") and parts[-1] == "spawn":
                raise Problem(500, "INTERNAL")
            self.answer(200, json.dumps(fields).encode())
        except Problem as problem:
            self.answer(problem.fields["status"], json.dumps(problem.fields).encode())
        except Lost:
            self.close_connection = True

    do_GET = do_DELETE = do_POST

    def token(self) -> str:
        return self.headers["Authorization"].removeprefix("Bearer ")

    def hang(self, name: str) -> None:
        with contextlib.suppress(OSError):
            self.rfile.read(1)
        self.note(name, "left")
        raise Lost

    def perhaps_expire(self, made: str, wait_ms: int) -> None:
        if self.server.jobs[made].function.startswith("expiring") and wait_ms > 0 and self.token() != TOKEN:
            self.server.tokens.discard(self.token())
            raise Problem(401, "DENIED")

    def answer(self, status: int, body: bytes) -> None:
        self.wfile.write(b"HTTP/1.1 %d Mock\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body))

    def stream(self, name: str, items: list[Any]) -> None:
        self.wfile.write(b"HTTP/1.1 200 Mock\r\nContent-Type: application/skep-items\r\nSkep-Invocation: v-1\r\nTransfer-Encoding: chunked\r\n\r\n")
        for item in items:
            if item == "hang":
                self.hang(name)
            if item == "drop":
                raise Lost
            frame = bytes([item[0]]) + len(item[1]).to_bytes(4, "big") + item[1].encode("latin-1")
            self.wfile.write(b"".join(b"%x\r\n%s\r\n" % (len(part), part) for part in (frame[:2], frame[2:])))
        self.wfile.write(b"0\r\n\r\n")

    def note(self, name: str, fact: str) -> None:
        with self.server.changed:
            self.server.facts[name][fact] += 1
            self.server.changed.notify_all()

    def call(self, name: str, query: dict[str, str], body: bytes) -> bytes:
        mock = self.server
        with mock.changed:
            if name == "control":
                return json.dumps(mock.control(*json.loads(body))).encode()
            mock.facts[name]["connections"] += mock.served.get(self.connection) != name
            mock.facts[name]["options"] = {option: int(value) for option, value in query.items()}
            mock.served[self.connection] = name
            self.note(name, "calls")
            mock.perhaps_lose(name)
        if name.startswith("hang"):
            self.hang(name)
        if name.startswith("raw"):
            self.wfile.write(body)
            raise Lost
        if name.startswith("problem"):
            problem = Problem(0, "")
            problem.fields = json.loads(body)
            raise problem
        return body

    def durable(self, parts: list[str], query: dict[str, str], body: bytes) -> tuple[str, dict[str, Any]]:
        """The function that it is about, and the answer."""
        mock = self.server
        if parts[-1] == "spawn":
            return parts[1], mock.spawn(parts[1], body, self.headers["Idempotency-Key"].encode("latin-1").decode(), query)
        if parts[-1] == "spawns":
            items = json.loads(body)["items"]
            if not 1 <= len(items) <= ITEMS_MAX:
                raise Problem(400, "INVALID")
            return parts[1], {"items": [mock.spawn(parts[1], base64.b64decode(item.pop("payload_base64")), item.pop("key"), item) for item in items]}
        if parts == ["outcomes"]:
            asked = json.loads(body)
            self.perhaps_expire(asked["ids"][0], asked["wait_ms"])
            answer = mock.outcomes(asked["ids"], asked["wait_ms"])
            return mock.jobs[asked["ids"][0]].function, answer
        if parts == ["releases"]:
            ids = json.loads(body)["ids"]
            name = mock.jobs[ids[0]].function
            mock.facts[name]["releases"] += 1
            if query == {"forget": "true"}:
                mock.facts[name]["forgotten"] += len(ids)
                return name, {"errors": []}
            if query != {"lazy": "true"}:
                raise Problem(404, "NOT_FOUND")
            if name.startswith("sealed"):
                return name, {"errors": [{"invocation": each, "code": "DENIED", "message": "no permission"} for each in ids]}
            mock.facts[name]["evictable"] += len(ids)
            return name, {"errors": []}
        job = mock.jobs.get(parts[1])
        if job is None or job.payload == b'"gone"':
            raise Problem(404, "NOT_FOUND")
        if self.command == "DELETE" and parts[-1] == "result":
            job.payload = b'"gone"'
            return job.function, {"index": 1}
        if self.command == "DELETE":
            if job.state != "queued":
                raise Problem(409, "CONFLICT")
            job.state = "canceled"
            self.note(job.function, "canceled")
            return job.function, {"index": 1}
        self.perhaps_expire(parts[1], int(query["wait_ms"]))
        mock.wait([parts[1]], int(query["wait_ms"]))
        return job.function, mock.outcome(parts[1])


class Proxy(http.server.ThreadingHTTPServer):
    """Connects PROXY_USER to the mock, whatever the target: with a closed port as the target, only a client that uses the proxy gets an answer."""

    def __init__(self, mock: Mock) -> None:
        super().__init__(("127.0.0.1", 0), Tunnel)
        self.mock, self.address = mock, f"127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.05,), daemon=True).start()

    def stop(self) -> None:
        self.shutdown()
        self.server_close()


class Tunnel(http.server.BaseHTTPRequestHandler):
    server: Proxy

    def do_CONNECT(self) -> None:
        if self.headers["Proxy-Authorization"] != "Basic " + base64.b64encode(urllib.parse.unquote_to_bytes(PROXY_USER)).decode():
            self.wfile.write(b"HTTP/1.1 407 Who\r\nContent-Length: 0\r\n\r\n")
            return
        with contextlib.suppress(OSError), socket.create_connection(self.server.mock.server_address) as api:
            with self.server.mock.changed:
                self.server.mock.facts["proxy"].update(target=self.path, token=self.headers["Authorization"])
            self.wfile.write(b"HTTP/1.0 200 Connected\r\n\r\n")
            other = {api: self.connection, self.connection: api}
            while data := (ready := select.select(list(other), [], [])[0][0]).recv(1 << 16):
                other[ready].sendall(data)
