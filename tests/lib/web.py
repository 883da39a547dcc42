"""Clients of a test cluster's skep-web: one that speaks HTTPS and holds every answer against the OpenAPI document, and a peer
that has a certificate and says on the link to a scheduler whatever it likes."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import re
import socket
import ssl
import struct
import sys
import threading
import time
from collections.abc import Iterator
from typing import Any, NamedTuple

from cluster import COMMAND_SECONDS

# Only Debian's Python sees Debian's jsonschema. Any other Python gets the copy of deploy/python-tools.txt.
sys.path.append(os.path.join(os.environ.get("SKEP_DEPS_CACHE", "/var/cache"), "skep-python-tools"))

import jsonschema  # noqa: E402

PROTO = os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "..", "proto", "skep.proto")


def unique_keys(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """JSON readers silently keep only the last value of a repeated key."""
    found: dict[str, Any] = {}
    for key, value in pairs:
        assert key not in found, f"the key {key} appears twice"
        found[key] = value
    return found


class Answer(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body.decode())


def strict_context(ca: str) -> ssl.SSLContext:
    """As Python verifies from 3.13 on."""
    context = ssl.create_default_context(cafile=ca)
    context.verify_flags |= ssl.VERIFY_X509_STRICT
    return context


class Api:
    def __init__(self, url: str, token: str, ca: str) -> None:
        self.url, self.token, self.context = url, token, strict_context(ca)
        self.served: set[str] = set()  # the operations that have succeeded
        self.document: Any = None
        self.document = json.loads(self.ask("GET", "/api/v1/openapi.json", token="").body, object_pairs_hook=unique_keys)
        # Answers may gain fields, so the document allows more. This build must have none that it does not describe.
        schemas = {name: {**schema, "additionalProperties": False} for name, schema in self.document["components"]["schemas"].items()}
        self.components = {"components": {"schemas": schemas}}

    def send(self, method: str, path: str, body: Any = None, token: str | None = None, **headers: str) -> http.client.HTTPConnection:
        """body: bytes, or what is sent as JSON. token "": none. A header's _ is -."""
        scheme, _, address = self.url.partition("://")
        connection = (http.client.HTTPSConnection(address, context=self.context, timeout=COMMAND_SECONDS) if scheme == "https"
                      else http.client.HTTPConnection(address, timeout=COMMAND_SECONDS))
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        if token != "":
            headers["Authorization"] = f"Bearer {token or self.token}"
        connection.request(method, path, body if body is None or isinstance(body, bytes) else json.dumps(body), headers)
        return connection

    def receive(self, connection: http.client.HTTPConnection, method: str, path: str) -> Answer:
        try:
            response = connection.getresponse()
            answer = Answer(response.status, response.headers, response.read())
        finally:
            connection.close()
        if self.document is not None:
            self._check(method, path, answer)
        return answer

    def ask(self, method: str, path: str, body: Any = None, token: str | None = None, **headers: str) -> Answer:
        return self.receive(self.send(method, path, body, token, **headers), method, path)

    def ok(self, method: str, path: str, body: Any = None, token: str | None = None, **headers: str) -> Any:
        """The JSON of a success. The path is below /api/v1."""
        answer = self.ask(method, f"/api/v1{path}", body, token, **headers)
        assert answer.status < 300, f"{method} {path}: {answer.status} {answer.body[:500]!r}"
        return answer.json

    def events(self, path: str, token: str | None = None, **headers: str) -> Events:
        return Events(self, f"/api/v1{path}", token, **headers)

    def operations(self) -> Iterator[tuple[str, str, Any]]:
        for path, methods in self.document["paths"].items():
            for method, operation in methods.items():
                yield method.upper(), path, operation

    def validate(self, value: Any, schema: Any) -> None:
        jsonschema.Draft202012Validator({**schema, **self.components}).validate(value)

    def described(self, method: str, path: str, status: int, headers: http.client.HTTPMessage) -> Any:
        """What the document says of such an answer's content; None: it has no such operation."""
        for known, pattern, operation in self.operations():
            if known == method and re.fullmatch(re.sub(r"{\w+}", "[^/]+", pattern), path.partition("?")[0]):
                response = operation["responses"]["default" if status >= 400 else str(status)]
                assert all(headers[name] for name, header in response.get("headers", {}).items() if header["required"]), f"{path}: {headers}"
                if status < 400:
                    self.served.add(operation["operationId"])
                return response["content"][headers.get_content_type()]
        return None

    def _check(self, method: str, path: str, answer: Answer) -> None:
        content = self.described(method, path, answer.status, answer.headers)
        if content is not None and answer.headers.get_content_type().endswith("json"):
            self.validate(answer.json, content["schema"])


class Events:
    """A stream that is open, as pairs of an event's name and its data."""

    def __init__(self, api: Api, path: str, token: str | None, **headers: str) -> None:
        self.api, self.connection = api, api.send("GET", path, token=token, **headers)
        self.last_id = ""
        self.response = self.connection.getresponse()
        assert self.response.status == 200, f"{path}: {self.response.status} {self.response.read()!r}"
        self.schema = api.described("GET", path, 200, self.response.headers)["x-event-data"]

    def __enter__(self) -> Events:
        return self

    def __exit__(self, *_: object) -> None:
        self.response.close()
        self.connection.close()

    def __iter__(self) -> Iterator[tuple[str, Any]]:
        name, comments = "", 0
        for line in self.response:
            field, _, value = line.decode().rstrip("\n").partition(": ")
            comments += line.startswith(b":")
            assert comments < 4, "the stream says nothing"
            if field == "event":
                name = value
            elif field == "id":
                self.last_id = value
            elif field == "data":
                data = json.loads(value)
                if name not in ("end", "missed"):
                    self.api.validate(data, self.schema)
                yield name, data


# ---- The link ----


def _varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + _varint(number >> 7)


def encode(*fields: int | str | bytes) -> bytes:
    """Protobuf of the fields 1, 2, ..."""
    return b"".join(_field(number, value) for number, value in enumerate(fields, 1))


def _field(number: int, value: int | str | bytes) -> bytes:
    if isinstance(value, int):
        return _varint(number << 3) + _varint(value)
    data = value.encode() if isinstance(value, str) else value
    return _varint(number << 3 | 2) + _varint(len(data)) + data


def decode(data: bytes) -> dict[int, Any]:
    at, fields = 0, {}

    def varint() -> int:
        nonlocal at
        at += 1
        byte = data[at - 1]
        return byte if byte < 128 else byte & 127 | varint() << 7

    while at < len(data):
        tag, value = varint(), varint()
        fields[tag >> 3] = value if tag & 7 == 0 else data[at:at + value]
        at += 0 if tag & 7 == 0 else value
    return fields


def envelope(kind: str, request: int, *fields: int | str | bytes) -> bytes:
    with open(PROTO, encoding="utf-8") as f:
        bodies = f.read().partition("message Envelope")[2]
    return encode(1, request) + _field(int(re.findall(rf" {kind} = (\d+);", bodies)[0]), encode(*fields))


class Peer:
    """Connected to a scheduler with the certificate in a folder, and behind its hello."""

    HEARTBEAT, DATA, PIECE, LAST_PIECE, HEADER = 1, 2, 6, 7, struct.Struct("<IBBHQ")
    VERSIONS = 1, 1000  # It speaks whatever the scheduler speaks.
    BEAT_SECONDS = 0.2

    def __init__(self, address: str, folder: str) -> None:
        context = ssl.create_default_context(cafile=f"{folder}/ca.crt")
        context.check_hostname = False  # Schedulers' certificates name no host.
        context.load_cert_chain(f"{folder}/cert.pem", f"{folder}/key.pem")
        host, _, port = address.rpartition(":")
        self.socket = context.wrap_socket(socket.create_connection((host, int(port)), COMMAND_SECONDS))
        self.file, self.sequence = self.socket.makefile("rb"), 0
        self.early: dict[int, bytes] = {}  # answers that came while another was awaited
        self.pieces: list[bytes] = []
        self.send(envelope("hello", 0, *self.VERSIONS, "test"))

    def __enter__(self) -> Peer:
        return self

    def __exit__(self, *_: object) -> None:
        self.file.close()
        self.socket.close()

    def send(self, payload: bytes, kind: int = DATA) -> None:
        self.sequence += 1
        self.sent_at = time.monotonic()
        self.socket.sendall(self.HEADER.pack(len(payload), kind, 0, 0, self.sequence) + payload)

    @contextlib.contextmanager
    def deaf(self) -> Iterator[None]:
        """Stays connected without reading. Nothing may be sent meanwhile."""
        done = threading.Event()

        def beat() -> None:
            while not done.wait(self.BEAT_SECONDS):
                self.send(b"", self.HEARTBEAT)

        thread = threading.Thread(target=beat)
        thread.start()
        try:
            yield
        finally:
            done.set()
            thread.join()

    def answer(self, request: int) -> dict[int, Any]:
        """The fields of the answer: 1 is its code, which is missing when it is OK, and 2 its message."""
        while request not in self.early:
            size, kind, _, _, _ = self.HEADER.unpack(self.file.read(self.HEADER.size))
            payload = self.file.read(size)
            if kind in (self.PIECE, self.LAST_PIECE):
                self.pieces.append(payload)
            if kind == self.LAST_PIECE:
                kind, payload, self.pieces = self.DATA, b"".join(self.pieces), []
            if kind == self.DATA and (message := decode(payload)):
                self.early.setdefault(message.get(2, 0), message[max(message)])
            if time.monotonic() - self.sent_at > self.BEAT_SECONDS:  # The leader's heartbeats may wait far behind large answers.
                self.send(b"", self.HEARTBEAT)
        return decode(self.early.pop(request))
