"""What a function may hold when its snapshot is made: data, threads, open files, handlers, clocks, libraries in C."""

import hashlib
import mmap
import os
import queue
import selectors
import signal
import socket
import sqlite3
import threading
import time
import zlib

import numpy

matrix = numpy.arange(40000.0).reshape(200, 200) % 7
table = {number: str(number) for number in range(100000)}
caught = []
signal.signal(signal.SIGUSR1, lambda number, frame: caught.append(number))

code = open(__file__, encoding="utf-8")
code.readline()
with open(__file__, "rb") as file:
    mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
scratch = open("/tmp/scratch", "w+")
scratch.write("written before")
scratch.flush()
ours, theirs = socket.socketpair()
theirs.send(b"unread")
selector = selectors.DefaultSelector()
selector.register(ours, selectors.EVENT_READ)
database = sqlite3.connect("/tmp/database")
database.execute("create table t (x)")
database.execute("insert into t values (42)")
database.commit()
database.close()
database = sqlite3.connect("file:/tmp/database?mode=ro", uri=True)
database.execute("select x from t").fetchall()
packer = zlib.compressobj()  # in the middle of its work
packed = packer.compress(repr(table).encode())

asked, told = queue.Queue(), queue.Queue()
beat = threading.Event()
clocks = time.monotonic(), time.perf_counter()


def work():
    while True:
        try:
            told.put(asked.get(timeout=3600) * 2)  # a time of the clock, not from now
        except queue.Empty:
            told.put("an hour has passed")


def tick():
    while True:
        time.sleep(0.005)  # lint: allow sleep-in-test: that sleepers wake is what is tested
        beat.set()


for function in work, tick:
    threading.Thread(target=function, daemon=True).start()


def clocks_go_on():
    """None jumps back, nor ahead by more than a test takes, and sleepers wake."""
    global clocks
    before, clocks = clocks, (time.monotonic(), time.perf_counter())
    beat.clear()
    return all(0 <= now - then < 1800 for then, now in zip(before, clocks)) and beat.wait(60)


def libraries():
    """The same bytes from whatever computes outside of Python."""
    rest = packer.copy()
    results = [packed + rest.compress(b"more") + rest.flush(), mapped[:]]
    results += [(matrix @ matrix).tobytes(), numpy.linalg.inv(matrix + numpy.eye(200) * 1000).tobytes()]
    results += [numpy.sort(numpy.sin(matrix), axis=None).tobytes()]
    return [hashlib.sha256(result).hexdigest() for result in results]


def answer(payload):
    """Uses all of it; the same answer from each process that was asked the same."""
    os.kill(os.getpid(), signal.SIGUSR1)
    asked.put(payload)
    scratch.write(f" {payload}")
    scratch.seek(0)
    ready = [key.fd for key, _ in selector.select(0)]
    return {
        "table": hashlib.sha256(repr(table).encode()).hexdigest(),
        "libraries": libraries(),
        "caught": len(caught),
        "thread": told.get(),
        "clocks": clocks_go_on(),
        "code": code.readline(),
        "scratch": scratch.read(),
        "ready": ready,
        "unread": ours.recv(16).decode() if ready else "",
        "database": database.execute("select x from t").fetchall(),
        "names": sorted(os.listdir("/tmp")),
        "threads": [thread.native_id for thread in threading.enumerate()],
    }


async def answer_async(payload):
    return answer(payload)
