"""Clients of HTTP/1.1 and HTTP/2 that send exactly the bytes that a test gives them, right or wrong."""

import abc
import ctypes
import dataclasses
import socket
import struct
from collections.abc import Iterable

DATA, HEADERS, RST_STREAM, SETTINGS, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = 0, 1, 3, 4, 6, 7, 8, 9
END_STREAM, ACK, END_HEADERS = 1, 1, 4
INITIAL_WINDOW_SIZE = 4
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
FRAME_BYTES = 16384

Fields = Iterable[tuple[str, str]]


@dataclasses.dataclass
class Answer:
    status: int = 0
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    body: bytes = b""
    ended: bool = False
    continued: bool = False
    reset: int | None = None


def head(method: str, path: str, *lines: str) -> bytes:
    return "\r\n".join((f"{method} {path} HTTP/1.1", "Host: test", *lines, "", "")).encode("latin-1")


class Client(abc.ABC):
    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.file = sock.makefile("rb")

    def close(self) -> None:
        self.file.close()
        self.sock.close()

    def send(self, data: bytes) -> None:
        self.sock.sendall(data)

    def rest(self) -> bytes:
        """All until the server closes."""
        return self.file.read()

    @abc.abstractmethod
    def ask(self, path: str, body: bytes | None = None) -> Answer:
        """A good GET, or with a body a POST."""


class H1(Client):
    def head(self) -> Answer:
        line = self.file.readline()
        assert line.startswith(b"HTTP/1.1 "), line
        answer = Answer(int(line.split()[1]))
        while line := self.file.readline().rstrip(b"\r\n"):
            name, value = line.decode().split(": ", 1)
            assert name not in answer.headers, name
            answer.headers[name] = value
        return answer

    def answer(self) -> Answer:
        answer = self.head()
        answer.body = self.file.read(int(answer.headers.get("content-length", 0)))
        return answer

    def chunk(self) -> bytes:
        data = self.file.read(int(self.file.readline(), 16))
        assert self.file.readline() == b"\r\n"
        return data

    def ask(self, path: str, body: bytes | None = None) -> Answer:
        self.send(head("GET", path) if body is None else head("POST", path, f"Content-Length: {len(body)}") + body)
        return self.answer()


class Field(ctypes.Structure):
    _fields_ = [("name", ctypes.c_char_p), ("value", ctypes.c_char_p), ("name_size", ctypes.c_size_t), ("value_size", ctypes.c_size_t),
                ("flags", ctypes.c_uint8)]


NGHTTP2 = ctypes.CDLL("libnghttp2.so.14")  # for the answers' HPACK alone
NGHTTP2.nghttp2_hd_inflate_hd2.restype = ctypes.c_ssize_t


def literal(text: str) -> bytes:
    """A string of HPACK, without Huffman's code."""
    size, out = len(text), bytearray()
    if size >= 127:
        out.append(127)
        size -= 127
        while size >= 128:
            out.append(size & 127 | 128)
            size >>= 7
    return bytes([*out, size]) + text.encode("latin-1")


def frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return struct.pack(">IBBI", len(payload), kind, flags, stream)[1:] + payload


def head_frames(stream: int, method: str, path: str, fields: Fields = (), end: bool = True) -> bytes:
    every = ((":method", method), (":scheme", "https"), (":authority", "test"), (":path", path), *fields)
    block = b"".join(b"\0" + literal(name) + literal(value) for name, value in every)
    out = b""
    for at in range(0, len(block), FRAME_BYTES):
        flags = (END_STREAM if end and at == 0 else 0) | (END_HEADERS if at + FRAME_BYTES >= len(block) else 0)
        out += frame(CONTINUATION if at else HEADERS, flags, stream, block[at : at + FRAME_BYTES])
    return out


class H2(Client):
    """window: what the server may send on a stream; it never grows."""

    def __init__(self, sock: socket.socket, window: int = 1 << 30) -> None:
        super().__init__(sock)
        self.inflater = ctypes.c_void_p()
        assert NGHTTP2.nghttp2_hd_inflate_new(ctypes.byref(self.inflater)) == 0
        self.answers: dict[int, Answer] = {}
        self.windows = {0: 65535}
        self.first_window = 0
        self.goaway: tuple[int, int, bytes] | None = None
        self.send(PREFACE + frame(SETTINGS, 0, 0, struct.pack(">HI", INITIAL_WINDOW_SIZE, window)) + frame(WINDOW_UPDATE, 0, 0, struct.pack(">I", 1 << 30)))
        while not self.first_window:
            self.step()

    def close(self) -> None:
        if self.inflater:
            NGHTTP2.nghttp2_hd_inflate_del(self.inflater)
            self.inflater = ctypes.c_void_p()
        super().close()

    def inflate(self, block: bytes) -> dict[str, str]:
        fields, field, flags = {}, Field(), ctypes.c_int(0)
        while not flags.value & 1:
            used = NGHTTP2.nghttp2_hd_inflate_hd2(self.inflater, ctypes.byref(field), ctypes.byref(flags), block, ctypes.c_size_t(len(block)), 1)
            assert used >= 0, used
            if flags.value & 2:
                fields[field.name.decode()] = field.value.decode()
            block = block[used:]
        NGHTTP2.nghttp2_hd_inflate_end_headers(self.inflater)
        return fields

    def step(self) -> None:
        """Takes one frame."""
        size, kind, flags, stream = struct.unpack(">IBBI", b"\0" + self.file.read(9))
        payload = self.file.read(size)
        answer = self.answers.get(stream, Answer())
        answer.ended |= kind in (HEADERS, DATA) and bool(flags & END_STREAM)
        if kind == HEADERS:
            answer.headers = self.inflate(payload)
            answer.status = int(answer.headers[":status"])
            answer.continued |= answer.status == 100
        elif kind == DATA:
            answer.body += payload
        elif kind == RST_STREAM:
            answer.reset = int.from_bytes(payload, "big")
        elif kind == WINDOW_UPDATE:
            self.windows[stream] += int.from_bytes(payload, "big")
        elif kind == GOAWAY:
            self.goaway = (int.from_bytes(payload[:4], "big"), int.from_bytes(payload[4:8], "big"), payload[8:])
        elif kind == SETTINGS and not flags & ACK:
            self.first_window = next(value for key, value in struct.iter_unpack(">HI", payload) if key == INITIAL_WINDOW_SIZE)
            self.send(frame(SETTINGS, ACK, 0))

    def begin(self, method: str, path: str, fields: Fields = (), end: bool = True) -> int:
        stream = 2 * len(self.answers) + 1
        self.answers[stream], self.windows[stream] = Answer(), self.first_window
        self.send(head_frames(stream, method, path, fields, end))
        return stream

    def upload(self, stream: int, body: bytes, end: bool = True) -> None:
        for at in range(0, len(body), FRAME_BYTES):
            piece = body[at : at + FRAME_BYTES]
            while min(self.windows[0], self.windows[stream]) < len(piece):
                self.step()
                if self.answers[stream].ended:
                    return
            self.windows[0] -= len(piece)
            self.windows[stream] -= len(piece)
            self.send(frame(DATA, 0, stream, piece))
        if end:
            self.send(frame(DATA, END_STREAM, stream))

    def answer(self, stream: int, size: int | None = None) -> Answer:
        """When it has ended, or has so many bytes."""
        answer = self.answers[stream]
        while not answer.ended and answer.reset is None and (size is None or len(answer.body) < size):
            self.step()
        return answer

    def farewell(self) -> tuple[int, int, bytes]:
        """The last stream, the code and the text of GOAWAY."""
        while self.goaway is None:
            self.step()
        return self.goaway

    def ask(self, path: str, body: bytes | None = None) -> Answer:
        if body is None:
            return self.answer(self.begin("GET", path))
        stream = self.begin("POST", path, [("content-length", str(len(body)))], end=False)
        self.upload(stream, body)
        return self.answer(stream)
