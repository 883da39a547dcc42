import asyncio
import json
import tempfile
import threading
from collections.abc import Callable
from typing import BinaryIO
from wsgiref.validate import validator

import skep

BIG = 5 << 20


def endless():
    try:
        while True:
            yield b"x" * 4096
    finally:
        print("the generator is closed")


def wait_for_writer(fifo):
    with open(fifo):
        pass


def slow_close(environ, start_response):
    class Body(list):
        def close(self):
            wait_for_writer(environ["QUERY_STRING"])

    body = b"x" * int(environ["PATH_INFO"][1:]) + b"end"
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return Body([body])


def plain(payload, context):
    http = context.http
    if http.path == "/made":
        return skep.Response("made", 201, [("Set-Cookie", "a=1"), ("Set-Cookie", "b=2")])
    if http.path == "/split":
        return skep.Response(headers={"x": "1\r\nset-cookie: a=1"})
    if http.path == "/items":
        return (item for item in ({"n": 1}, "two\nlines"))
    if http.path == "/big":
        return b"x" * BIG
    if payload == b"missing":
        return skep.Response("nothing here", 404)
    return endless() if http.path == "/endless" else [http.method, http.path, http.query, http.headers.get("x-name"), payload]


async def plain_async(payload, context):
    return plain(payload, context)


def batched(values, contexts):
    special = {"/made": skep.Response("made", 201), "/fail": ValueError("bad")}
    return [special.get(context.http.path, [value, len(values)]) for value, context in zip(values, contexts)]


def batched_files(bodies: "list[BinaryIO]"):
    return [int(body.read()) for body in bodies]


async def burst(payload):
    for number in range(5000):
        yield f"{number} "
    threading.Event().wait()


def files(payload: BinaryIO):
    result = tempfile.TemporaryFile()
    result.write(payload.read().upper())
    return result


def unchecked(environ, start_response):
    path = environ["PATH_INFO"]
    if path == "/raise":
        raise KeyError("private")
    body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH", 0)))
    start_response("404 Not Found" if body == b"missing" else "200 OK", [("Content-Type", "application/json")])
    keys = "REQUEST_METHOD", "PATH_INFO", "QUERY_STRING", "wsgi.url_scheme", "REMOTE_ADDR", "HTTP_X_NAME"
    answers = {"/endless": endless(), "/big": [b"x" * BIG], "/cut": (b"x" * (1 // n) for n in (1, 0))}
    return answers.get(path) or [json.dumps([*map(environ.get, keys), body.decode()]).encode()]


def wsgi(environ, start_response):
    return (validator(unchecked) if environ["PATH_INFO"] == "/a b" else unchecked)(environ, start_response)


async def asgi(scope, receive, send):
    event = await receive()
    if scope["type"] == "lifespan":
        scope["state"]["loop"] = asyncio.get_running_loop()
        print("started")
        await send({"type": "lifespan.startup.complete"})
        print((await receive())["type"])
        await send({"type": "lifespan.shutdown.complete"})
    elif scope["type"] == "websocket":
        await chat(scope, receive, send)
    else:
        assert scope["state"]["loop"] is asyncio.get_running_loop()
        await page(scope, event["body"], receive, send)


async def page(scope, body, receive, send):
    path = scope["path"]
    if path == "/raise":
        raise KeyError("private")
    if path == "/events":
        await send({"type": "http.response.start", "status": 200, "headers": [(b"content-type", b"text/event-stream")]})
        await receive()
        return
    await send({"type": "http.response.start", "status": 404 if body == b"missing" else 200, "headers": [(b"content-type", b"application/json")]})
    for data in endless() if path == "/endless" else [b"x"] if path in ("/cut", "/wait", "/late") else ():
        await send({"type": "http.response.body", "body": data, "more_body": True})
    if path == "/wait":
        print((await receive())["type"])
    if path == "/late":
        await send_after_disconnect(receive, send)
    if path == "/cut":
        raise KeyError("late")
    name = dict(scope["headers"]).get(b"x-name", b"").decode() or None
    facts = [scope["method"], path, scope["query_string"].decode(), scope["scheme"], scope["client"][0], name, body.decode()]
    await send({"type": "http.response.body", "body": b"x" * BIG if path == "/big" else json.dumps(facts).encode()})
    if path == "/background":
        await asyncio.sleep(3600)
    if path == "/blocking":
        wait_for_writer(scope["query_string"])


async def send_after_disconnect(receive, send):
    """Cancels its own task at the disconnect, as Starlette does, and says where the cancel arrives."""
    await receive()
    chunk = {"type": "http.response.body", "body": b"x", "more_body": True}
    asyncio.current_task().cancel()
    await send(chunk)
    print("a late chunk was dropped")
    try:
        for _ in range(100_000):
            await send(chunk)
    except asyncio.CancelledError:
        print("the loop was canceled")
        raise


async def chat(scope, receive, send):
    if scope["path"] == "/denied":
        await send({"type": "websocket.close"})
        return
    if scope["path"] == "/login" and "websocket.http.response" in scope["extensions"]:
        await send({"type": "websocket.http.response.start", "status": 401, "headers": []})
        await send({"type": "websocket.http.response.body", "body": b"log ", "more_body": True})
        await send({"type": "websocket.http.response.body", "body": b"in"})
        return
    await send({"type": "websocket.accept", "subprotocol": scope["subprotocols"][-1]})
    while (event := await receive())["type"] == "websocket.receive":
        if event.get("text") == "raise":
            raise KeyError("in a chat")
        await send({**event, "type": "websocket.send"})
    print("left with", event["code"])


async def failing(scope, receive, send):
    await receive()
    await send({"type": "lifespan.startup.failed", "message": "no database"})


async def without_lifespan(scope, receive, send):
    assert scope["type"] == "http"
    await page(scope, b"", receive, send)


def unnamed(a, b):
    return unchecked(a, b)


def short(env: dict, start: Callable) -> list[bytes]:
    start("200 OK", [])
    return [json.dumps([env["SCRIPT_NAME"], env["PATH_INFO"]]).encode()]


async def mounted(scope: dict, receive: Callable, send: Callable) -> None:
    assert scope["type"] == "http"
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": json.dumps([scope["root_path"], scope["path"]]).encode()})


def pieces(payload):
    if payload == b"fail":
        raise skep.Final("no good")
    return (word for word in (b"a", b"b")) if payload == b"each" else payload.upper()


def wsgi_and_calls(environ, start_response):
    return unchecked(environ, start_response)


async def asgi_and_calls(scope, receive, send):
    await asgi(scope, receive, send)


async def async_pieces(payload):
    if payload == b"wait":
        await asyncio.Event().wait()
    return pieces(payload)


wsgi_and_calls.skep_call, asgi_and_calls.skep_call = pieces, async_pieces
