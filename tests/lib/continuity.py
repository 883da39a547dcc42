"""A web function that notices a request which runs twice, and clients that keep using it while daemons fail."""

import contextlib
import http.client
import itertools
import threading
import time

from cluster import wait_for
from web_apps import Site, WebSocket

APP = """
import asyncio

seen = set()

async def handle(scope, receive, send):
    if scope["type"] == "websocket":
        await receive()
        await send({"type": "websocket.accept"})
        while (message := await receive())["type"] == "websocket.receive":
            await send({"type": "websocket.send", "bytes": message["bytes"]})
    if scope["type"] != "http":
        return
    size, more = 0, True
    while more:
        message = await receive()
        size, more = size + len(message.get("body", b"")), message.get("more_body")
    path, query = scope["path"], scope["query_string"]
    twice = path == "/once" and query in seen
    seen.add(query)
    await asyncio.sleep(float(query) if path == "/slow" else 0)
    await send({"type": "http.response.start", "status": 409 if twice else 200, "headers": [(b"content-type", b"text/event-stream")] * (path == "/events")})
    for number in range(1 << 30 if path == "/events" else 0):
        await send({"type": "http.response.body", "body": b"%d\\n" % number, "more_body": True})
        await asyncio.sleep(0.05)
    await send({"type": "http.response.body", "body": bytes(int(query)) if path == "/bytes" else b"%d" % size})
"""
PIECES, PIECE_BYTES = 48, 128 << 10
numbers = itertools.count()


def deploy(cluster, name, login="none", scaling="{min: 1, max: 1}"):
    cluster.deploy_python(name, APP, web=f"{{login: {login}, as: asgi}}", timeout="10m", scaling=scaling, resources="{cpu: 200m}")
    return Site(cluster, name)


def await_routing(cluster, site, **headers):
    """Returns once requests reach the function without the leader."""
    def tried():
        before = cluster.metric("skep_calls_tried_total", cluster.elected())
        return site.request("GET", "/", **headers).status == 200 and cluster.metric("skep_calls_tried_total", cluster.elected()) > before

    wait_for(tried, f"{site.host} is routed")


class Clients(contextlib.AbstractContextManager):
    """Short POSTs, long POSTs, an event stream, a WebSocket and slow transfers.

    Leaving the block fails if any of them has failed."""

    def __init__(self, site, kinds=("short", "slow", "events", "echoes", "uploads", "downloads")):
        self.site, self.done, self.errors = site, threading.Event(), []
        self.counts = dict.fromkeys(kinds, 0)
        self.threads = [threading.Thread(target=self._run, args=(kind,)) for kind in self.counts]

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        self.progress()
        return self

    def __exit__(self, *_):
        self.done.set()
        for thread in self.threads:
            thread.join()
        assert not self.errors, self.errors

    def progress(self):
        """Waits until each client has had a further success."""
        before = dict(self.counts)
        wait_for(lambda: self.errors or all(self.counts[kind] > count for kind, count in before.items()), "each client makes progress")

    def _run(self, kind):
        try:
            for _ in getattr(self, kind)():
                self.counts[kind] += 1
                if self.done.is_set():
                    return
            self.errors.append(f"{kind} ended")
        except (AssertionError, OSError, ValueError, http.client.HTTPException) as error:
            self.errors.append(f"{kind}: {error!r}")

    def _post(self, target):
        response = self.site.request("POST", target, b"data")
        assert (response.status, response.body) == (200, b"4"), (response.status, response.body)

    def short(self):
        while True:
            yield self._post(f"/once?{next(numbers)}")
            time.sleep(0.01)

    def slow(self):
        while True:
            yield self._post("/slow?0.5")

    def uploads(self):
        def pieces():
            for _ in range(PIECES):
                yield bytes(PIECE_BYTES)
                time.sleep(0.01)

        while True:
            response = self.site.request("POST", "/", pieces())
            assert response.body == b"%d" % (PIECES * PIECE_BYTES), response.body
            yield

    def downloads(self):
        while True:
            with self.site.open("POST", f"/bytes?{PIECES * PIECE_BYTES}") as response:
                for _ in range(PIECES):
                    assert len(response.read(PIECE_BYTES)) == PIECE_BYTES
                    time.sleep(0.01)
            yield

    def events(self):
        with self.site.open("GET", "/events") as response:
            for number, line in enumerate(response):
                assert line == b"%d\n" % number, line
                yield

    def echoes(self):
        with WebSocket(self.site) as socket:
            for number in itertools.count():
                socket.send(b"%d" % number)
                assert socket.frame()[1] == b"%d" % number
                yield
                time.sleep(0.05)
