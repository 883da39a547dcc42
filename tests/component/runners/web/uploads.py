"""Handlers that answer the SHA-256 of a request's body."""

import hashlib
from collections.abc import Callable
from typing import BinaryIO


def digest(body: bytes) -> bytes:
    print("has read a body")
    return hashlib.sha256(body).hexdigest().encode()


def plain(payload: bytes) -> bytes:
    return digest(payload)


async def plain_async(payload: BinaryIO) -> bytes:
    return digest(payload.read())


def wsgi(environ: dict, start_response: Callable) -> list[bytes]:
    start_response("200 OK", [])
    if environ["PATH_INFO"] == "/refuse":
        return [b"unread"]
    source = environ["wsgi.input"]
    try:
        return [digest(source.readline() + source.read(100_000) + source.read())]
    except OSError:
        print("the body broke off")
        return [b"caught"]


async def asgi(scope: dict, receive: Callable, send: Callable) -> None:
    assert scope["type"] == "http"
    body, event = bytearray(), {"more_body": scope["path"] != "/refuse"}
    while event["more_body"]:
        event = await receive()
        if event["type"] == "http.disconnect":
            print("the body broke off")
            return
        body += event["body"]
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": digest(body)})
