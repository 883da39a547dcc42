"""An application that quotes its secrets in exceptions, and answers with pickles."""

import os

import skep

app = skep.App("leaky", pickle=True)
SMALL = {"block_network": True, "cpu": 0.1, "memory": 128}
KEYED = {**SMALL, "secrets": [skep.Secret.from_name("service")]}


class Request:
    """Only pickle can send it."""

    def __init__(self, url):
        self.url = url

    def __repr__(self):
        return f"Request({self.url})"


class UpstreamError(ConnectionError):
    pass


class Shout:
    """Its receiver calls str.upper."""

    def __reduce__(self):
        return str.upper, ("unpickled",)


def refusal():
    key, awkward = os.environ["KEY"], os.environ["AWKWARD"]
    error = UpstreamError(f"status 503 for {key}")
    error.details = {"plain": awkward, "quoted": repr(awkward), "bytes": awkward.encode()}
    error.request = Request(f"/?key={key}&other={awkward}")
    error.add_note(f"tried {key}")
    error.__cause__ = KeyError(awkward)
    return error


@app.function(**KEYED)
def act(what: str):
    if what == "secret":
        raise refusal()
    if what == "long":  # Each cut meets a secret.
        raise ValueError(os.environ["KEY"] * 300, os.environ["KEY"].encode() * 300)
    if what == "raise pickle":
        raise ValueError(Shout())
    return Shout()


@app.function(**KEYED)
def stream(what: str):
    yield 1
    if what == "secret":
        raise refusal()
    yield Shout()


@app.function(**KEYED)
@skep.batched(max_batch_size=2, wait_ms=1)
def batch(whats: list[str]):
    raise refusal()


@app.cls(**SMALL)
class Model:
    @skep.method()
    def answer(self):
        return Shout()

    @skep.method()
    def handle(self):
        return act.spawn("pickle")

    @skep.method()
    def look_up(self, call_id: str):
        return skep.FunctionCall.from_id(call_id).get()


@app.function(**SMALL, manifest={"calls": ["leaky-act", "models/leaky-act"]})
def relay(namespace: str, what: str, by_id: bool = False):
    """Has no secret, so it returns all that it has learned."""
    callee = skep.Function.from_name("leaky", "act", environment_name=namespace)
    try:
        if by_id:
            return skep.FunctionCall.from_id(callee.spawn(what).object_id).get()
        return callee.remote(what)
    except Exception as error:
        return f"{error!r} {vars(error)} {error.__cause__}"
