"""Every way to call a function, on the node's root. python_apps_test.py runs the entry points."""

import asyncio
import dataclasses
import os
import threading
import traceback

import skep

app = skep.App("calls", secrets=[skep.Secret.from_dict({"SHARED": "from the app"})])


@dataclasses.dataclass
class Jar:
    grams: int


class TooHeavy(ValueError):
    pass


@app.function(cpu=0.1, max_containers=2, secrets=[skep.Secret.from_dict({"OWN": "not-a-real-key"})])
def work(what, value=None):
    if what == "weigh" and value.grams > 500:
        raise TooHeavy(value.grams)
    if what == "print":
        print("remote line", os.environ["OWN"])
    if what == "poll":
        return skep.FunctionCall.from_id(value).get(timeout=30)
    return (skep.is_local(), os.environ["SHARED"], len(os.environ["OWN"])) if what == "look" else value


@app.function(cpu=0.1)
def rows(count):
    assert "OWN" not in os.environ
    yield from work.map(["echo"] * count, range(count))
    yield work.remote("poll", work.spawn("echo", b"job").object_id)
    work.remote("weigh", Jar(600))


@app.function(cpu=0.1, max_containers=1, retries=skep.Retries(max_retries=1, initial_delay=0))
def flaky():
    if not os.path.exists("tried"):
        open("tried", "w").close()
        raise OSError("the first attempt fails")
    return "second"


@app.function(cpu=0.1, max_containers=1)
@skep.batched(max_batch_size=4, wait_ms=5000)
def sums(first, second=10):
    return [(a + b, len(first)) for a, b in zip(first, second)]


@app.cls(cpu=0.1, max_containers=1)
@skep.concurrent(max_inputs=2)
class Counter:
    start: int = skep.parameter(default=0)

    @skep.enter()
    async def load(self):
        self.count, self.met = self.start, asyncio.Event()

    @skep.method()
    def add(self, step):
        self.count += step
        return self.count

    @skep.method()
    async def meet(self, is_last):
        self.met.set() if is_last else await self.met.wait()
        return self.add.local(0)

    @skep.exit()
    def leave(self):
        print("left at", self.count)


def raised(kind, function, *args):
    try:
        function(*args)
    except kind as error:
        return error
    raise AssertionError(f"no {kind.__name__}")


async def with_asyncio():
    assert await asyncio.gather(Counter().meet.remote.aio(False), Counter().meet.remote.aio(True)) == [2, 2]

    async def numbers():
        for number in range(4):
            yield number

    assert [each async for each in sums.map.aio(numbers())] == [(10, 4), (11, 4), (12, 4), (13, 4)]
    assert await (await work.spawn.aio("echo", 1.5)).get.aio() == 1.5


@app.local_entrypoint()
def main(grams: int, loud: bool = False):
    assert loud and work.remote("look") == (False, "from the app", 14)
    assert work.remote("echo", value={(1, 2): Jar(grams)}) == {(1, 2): Jar(7)}
    assert work.remote("echo", bytes(5 << 20)) == bytes(5 << 20)
    error = raised(TooHeavy, work.remote, "weigh", Jar(900))
    assert error.args == (900,) and "in work" in "".join(traceback.format_exception(error))
    assert [type(each) for each in work.starmap([("weigh", Jar(1)), ("weigh", Jar(501))], return_exceptions=True)] == [Jar, TooHeavy]
    items = rows.remote_gen(2)
    assert [next(items) for _ in range(3)] == [0, 1, b"job"] and raised(TooHeavy, next, items)
    assert flaky.remote() == "second"
    assert [Counter().add.remote(1), Counter(start=40).add.remote(2), Counter().add.remote(1)] == [1, 42, 2]
    asyncio.run(with_asyncio())
    work.remote("print")
    print("PASS")


@app.local_entrypoint()
def wait():
    work.spawn_map(["echo"] * 3)
    print("waiting", flush=True)
    threading.Event().wait(600)  # until the test ends it
