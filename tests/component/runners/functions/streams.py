"""Handlers that stream. The payload is a word, as for function.c and command.sh."""

from skep_runner._runner import base
from skep_runner._runner.base import lazy


def values(word):
    if word == b"kinds":
        yield from ("text", b"bytes", {"a": [1]}, "")
    elif word == b"flood":
        yield b"x" * 1000000
    elif word == b"breaks":
        yield "one"
        raise ValueError("broken")
    elif word == b"unfit":
        yield object()
    elif word == b"endless":
        while True:
            yield b"x" * 1000
    else:
        yield word


def plain(word: bytes):
    try:
        yield from values(word)
    finally:
        print("tidied up")


async def looping(word: bytes):
    try:
        for value in values(word):
            yield value
    finally:
        print("tidied up")


def returns_looping(word: bytes):
    return looping(word)


async def tunnel(_, context):
    """Sends its input back, as a server does after an HTTP upgrade."""
    stream = lazy.stream.of(context)
    await stream.asend(b"101", base.KIND_HTTP)
    while data := await stream.areceive():
        await stream.asend(data, base.KIND_HTTP)
    return base.Output(b"bye", base.KIND_HTTP)
