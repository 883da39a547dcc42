#!/usr/bin/env python3
"""Many streams at once, from a C function through the agent and skep-web to HTTPS clients.

    tests/bench/stream_bench.py BUILD [--streams N] [--rate N] [--seconds N]

Prints `name value unit` lines. busy_*: each stream has `rate` items a second, and must arrive whole and in order; late is how much longer the last
stream took than its handler needs. idle_*: the clients read nothing of endless streams; each daemon's growth per stream, and the time of a plain call
before and meanwhile.
"""
import argparse
import contextlib
import http.client
import io
import json
import os
import resource
import selectors
import socket
import ssl
import sys
import time
import urllib.parse

import benchlib
import cluster
from benchlib import cpu_seconds, rss_bytes, show, wait_for

ITEM_BYTES, IDLE_ITEM_BYTES, IDLE_SOCKET_BYTES = 16, 8192, 4096


class Front:
    def __init__(self, dev: benchlib.Cluster) -> None:
        with open(os.path.join(os.path.dirname(dev.contexts), "web.json"), encoding="utf-8") as f:
            self.web = json.load(f)
        self.url = urllib.parse.urlsplit(self.web["url"])
        self.tls = ssl.create_default_context(cafile=self.web["ca"])

    def connect(self, stack: contextlib.ExitStack, buffer_bytes: int = 0) -> ssl.SSLSocket:
        plain = socket.socket()
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if buffer_bytes:
            plain.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, buffer_bytes)
        plain.connect((self.url.hostname, self.url.port))
        client = stack.enter_context(self.tls.wrap_socket(plain, server_hostname=self.url.hostname))
        # Without a first request, skep-web would close the connection before the last client has connected.
        client.sendall(self.request(0, 0, 0, "keep-alive"))
        with http.client.HTTPResponse(client) as response:
            response.begin()
            response.read()
        return client

    def request(self, items: int, interval_us: int, size: int, connection: str = "close") -> bytes:
        body = f"{items} {interval_us} {size}"
        return (f"POST /api/v1/functions/ticker/call HTTP/1.1\r\nhost: {self.url.netloc}\r\nauthorization: Bearer {self.web['token']}\r\n"
                f"accept: application/skep-chunks\r\nconnection: {connection}\r\ncontent-length: {len(body)}\r\n\r\n{body}").encode()


class Recorded:
    """A response's bytes, as the socket that http.client reads."""

    def __init__(self) -> None:
        self.parts = []

    def makefile(self, _mode: str) -> io.BytesIO:
        return io.BytesIO(b"".join(self.parts))

    def body(self) -> bytes:
        response = http.client.HTTPResponse(self)
        response.begin()
        return response.read()


def read_all(clients: list[ssl.SSLSocket]) -> list[Recorded]:
    responses = [Recorded() for _ in clients]
    with selectors.DefaultSelector() as selector:
        for client, response in zip(clients, responses):
            client.setblocking(False)
            selector.register(client, selectors.EVENT_READ, response.parts)
        while selector.get_map():
            for key, _ in selector.select(benchlib.SECONDS) or sys.exit("the streams stand still"):
                with contextlib.suppress(ssl.SSLWantReadError):
                    key.data.append(key.fileobj.recv(1 << 16))
                    if not key.data[-1]:
                        selector.unregister(key.fileobj)
    return responses


def busy(front: Front, daemons: dict[str, int], streams: int, rate: int, seconds: int) -> None:
    items = rate * seconds
    with contextlib.ExitStack() as stack:
        clients = [front.connect(stack) for _ in range(streams)]
        before, begun = {name: cpu_seconds([pid]) for name, pid in daemons.items()}, time.monotonic()
        for client in clients:
            client.sendall(front.request(items, 1000000 // rate, ITEM_BYTES))
        responses = read_all(clients)
        took = time.monotonic() - begun
    whole = b"".join(b"%*d\n" % (ITEM_BYTES - 1, n) for n in range(items))
    if wrong := [body for response in responses if (body := response.body()) != whole]:
        sys.exit(f"{len(wrong)} streams are not whole, such as {wrong[0][-200:]!r}")
    show("busy_items_per_s", streams * items / took, "items/s")
    show("busy_late_ms", (took - seconds) * 1000, "ms")
    for name, pid in daemons.items():
        show(f"busy_{name}_cpu_us", (cpu_seconds([pid]) - before[name]) * 1e6 / (streams * items), "us")


def call_us(dev: benchlib.Cluster) -> float:
    return cluster.numbers(dev.skep("bench", "call", "echo", "--duration", "1s").stdout.decode())["p50"]


def idle(dev: benchlib.Cluster, front: Front, daemons: dict[str, int], streams: int) -> None:
    counts = [dev.metric("skep_stream_items_total")]

    def have_stalled() -> bool:
        counts.append(dev.metric("skep_stream_items_total"))
        return counts[-1] >= counts[0] + streams and len(set(counts[-4:])) == 1

    show("idle_call_before_p50_us", call_us(dev), "us")
    with contextlib.ExitStack() as stack:
        clients = [front.connect(stack, IDLE_SOCKET_BYTES) for _ in range(streams)]
        before = {name: rss_bytes(pid) for name, pid in daemons.items()}
        for client in clients:
            client.sendall(front.request(1 << 40, 0, IDLE_ITEM_BYTES))
        cluster.wait_for(have_stalled, "all handlers wait for credit", benchlib.SECONDS, 0.5)  # Agents report once a second.
        show("idle_call_p50_us", call_us(dev), "us")
        for name, pid in daemons.items():
            show(f"idle_{name}_kib_per_stream", max(0, rss_bytes(pid) - before[name]) / 1024 / streams, "KiB")
        if (left := dev.metric("skep_streams_open")) != streams:
            sys.exit(f"only {left:.0f} idle streams are open")
    wait_for(lambda: dev.metric("skep_streams_open") == 0, "the streams of clients that have left end")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build")
    for name, default in (("streams", 1000), ("rate", 50), ("seconds", 10)):
        parser.add_argument(f"--{name}", type=int, default=default)
    options = parser.parse_args()
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        dev.skep("deploy", "--no-trial", os.path.join(dev.build, "tests/bench/ticker_function"))
        dev.call("ticker", "1 0 2")
        web = next(pid for pid in cluster.descendants() if "skep-web " in cluster.cmdline(pid))
        daemons, front = {"agent": dev.pid("n1"), "leader": dev.pid("s1"), "web": web}, Front(dev)
        idle(dev, front, daemons, options.streams)  # First, while the daemons hold no freed memory.
        busy(front, daemons, options.streams, options.rate, options.seconds)


if __name__ == "__main__":
    main()
