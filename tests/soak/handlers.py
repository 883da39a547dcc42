"""The code of the soak's functions. Each answer names its namespace, function, version and input, so a misdirected answer shows."""

import hashlib
import os
import pathlib
import time
import uuid

import skep
from built import FUNCTION, NAMESPACE, VERSION  # app.py writes this module for each deploy.

TABLE = hashlib.shake_128(NAMESPACE.encode()).digest(1 << 20)
INTERRUPTIONS = (skep.Busy, skep.Canceled, skep.Crashed, skep.Timeout, skep.Unknown, skep.Unreachable)
restored = False


def after_restore():
    global restored
    restored = True


def answer(text, **more):
    """`run` differs in each attempt, so an outcome that is replaced shows too."""
    return {"namespace": NAMESPACE, "function": FUNCTION, "version": VERSION, "input": text, "run": uuid.uuid4().hex, **more}


def echo(text):
    return answer(text, secret=pathlib.Path("/run/secrets/word").read_text())


def site(text):
    return answer(text, secret=os.environ["WORD"])


def stream(request):
    for number in range(request["items"]):
        yield answer(f"{request['text']} {number}")
        time.sleep(0.05)  # lint: allow sleep-in-test: a stream lasts, so that faults meet it


def job(request, context):
    time.sleep(request["seconds"])  # lint: allow sleep-in-test: an attempt lasts, so that faults meet it
    if context.attempt <= request["failures"]:
        raise RuntimeError("fails as asked")
    return answer(request["text"], attempt=context.attempt)


def large(data: bytes):
    return NAMESPACE.encode() + data[::-1]


def tick(text):
    return answer(text)


def parent(request):
    try:
        called = skep.function("echo").call(request["text"], timeout=30)
    except INTERRUPTIONS as error:
        if request["children"]:
            raise
        return answer(request["text"], interrupted=type(error).__name__)
    children = [{"text": f"{request['text']} {number}", "seconds": 0.2, "failures": 0} for number in range(request["children"])]
    return answer(request["text"], called=called, spawned=list(skep.function("job").map(children)))


def relay(request):
    try:
        for count, item in enumerate(skep.function("stream").stream(request, timeout=30), 1):
            yield answer(request["text"], item=item)
            if count == request["leave_at"]:
                return
    except INTERRUPTIONS as error:
        yield answer(request["text"], interrupted=type(error).__name__)


def warm(text):
    return {**echo(text), "restored": restored, "digest": hashlib.sha256(TABLE + text.encode()).hexdigest()}


def store(request):
    """Writes one file of the shared volume, and reads another."""
    temporary = pathlib.Path(f"/v/.{uuid.uuid4().hex}")
    temporary.write_text(request["text"])
    temporary.rename(f"/v/{request['write']}")
    return answer(request["text"], read=request["read"] and pathlib.Path("/v", request["read"]).read_text())


def gpu(text):
    return answer(text, devices=os.environ["SKEP_GPUS"])


def box(text):
    return answer(text)
