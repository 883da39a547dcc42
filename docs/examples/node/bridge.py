"""Keeps the program that WORKER names running, and hands it one invocation after the other.

To its standard input:     the size of the input in 4 bytes, highest first; the input
From its standard output:  one byte, 0 for a result and 1 for an error; the size in 4 bytes; the result or the error's text

The worker begins with an empty result, once it has loaded all that a memory snapshot is to hold.
"""

import os
import shlex
import struct
import subprocess
import sys

HEAD = struct.Struct(">?I")

worker = subprocess.Popen(shlex.split(os.environ["WORKER"]), stdin=subprocess.PIPE, stdout=subprocess.PIPE)


def read(size: int) -> bytes:
    assert worker.stdout is not None
    data: bytes = worker.stdout.read(size)
    if len(data) < size:
        give_up()
    return data


def give_up() -> None:
    """Stops the instance, so that the next invocation gets a new instance."""
    print(f"the worker has ended with {worker.wait()}", file=sys.stderr, flush=True)
    os._exit(1)


def receive() -> bytes:
    failed, size = HEAD.unpack(read(HEAD.size))
    if failed:
        raise RuntimeError(read(size).decode(errors="replace"))
    return read(size)


def after_restore() -> None:
    """Skep cannot reseed the worker, so a snapshot needs this hook. If yours draws random numbers, have it make a new generator here."""


def handle(payload: bytes) -> bytes:
    assert worker.stdin is not None
    try:
        worker.stdin.write(len(payload).to_bytes(4, "big") + payload)
        worker.stdin.flush()
    except BrokenPipeError:
        give_up()
    return receive()


receive()
