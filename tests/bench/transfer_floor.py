"""The least CPU time that moving a file takes: one TLS connection, one SHA-256 pass at each end, and one synced write."""
import concurrent.futures
import dataclasses
import hashlib
import multiprocessing
import os
import resource
import socket
import ssl
import statistics

import benchlib

PIECE = 256 << 10
ROUNDS = 3


@dataclasses.dataclass
class Floor:
    """In CPU seconds."""
    send: float
    receive: float
    receive_user: float

    @property
    def both(self) -> float:
        return self.send + self.receive


def thread_seconds() -> tuple[float, float]:
    """Of this thread so far: all CPU time, and the part outside the kernel."""
    usage = resource.getrusage(resource.RUSAGE_THREAD)
    return usage.ru_utime + usage.ru_stime, usage.ru_utime


def send(connection: socket.socket, path: str) -> float:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    piece = memoryview(bytearray(PIECE))
    before, _ = thread_seconds()
    with context.wrap_socket(connection) as tls, open(path, "rb", buffering=0) as source:
        while size := source.readinto(piece):
            hashlib.sha256(piece[:size])
            tls.sendall(piece[:size])
    return thread_seconds()[0] - before


def receive(connection: socket.socket, key: str, path: str) -> tuple[float, float]:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(key)
    context.num_tickets = 0  # The sender reads nothing, and unread bytes would make its close a reset.
    piece = memoryview(bytearray(PIECE))
    before = thread_seconds()
    with context.wrap_socket(connection, server_side=True) as tls, open(path, "wb", buffering=0) as copy:
        filled = 0
        while True:
            size = tls.recv_into(piece[filled:])
            filled += size
            if size == 0 or filled == PIECE:
                hashlib.sha256(piece[:filled])
                copy.write(piece[:filled])
                filled = 0
            if size == 0:
                break
        os.fsync(copy.fileno())
    after = thread_seconds()
    return after[0] - before[0], after[1] - before[1]


def measure(path: str, scratch: str) -> Floor:
    """The median of a few rounds. The ends are processes, so that they share no interpreter lock."""
    key, copy = os.path.join(scratch, "floor.pem"), os.path.join(scratch, "floor.copy")
    benchlib.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-noenc", "-subj", "/CN=floor", "-keyout", key, "-out", key])
    rounds = []
    context = multiprocessing.get_context("fork")  # The other methods leave helper processes running.
    with concurrent.futures.ProcessPoolExecutor(2, context) as pool, socket.create_server(("127.0.0.1", 0)) as listener:
        pool.submit(os.getpid).result()  # The workers start now, and so inherit no connection.
        for _ in range(ROUNDS):
            with socket.create_connection(listener.getsockname()) as near:
                far = listener.accept()[0]
                sent, received = pool.submit(send, near, path), pool.submit(receive, far, key, copy)
                send_seconds = sent.result()
            with far:
                rounds.append((send_seconds, *received.result()))
            if os.path.getsize(copy) != os.path.getsize(path):
                raise RuntimeError("the floor's copy is incomplete")
            os.unlink(copy)
    return Floor(*(statistics.median(column) for column in zip(*rounds)))
