"""What `remote` survives, and what it leaves behind. remote_calls_test.py runs the entry points."""

import asyncio
import os
import time

import skep

app = skep.App("durable")
notes = skep.Dict.from_name("durable-notes", create_if_missing=True)
small = {"cpu": 0.1, "max_containers": 1}


def count(name):
    notes[name] = runs = notes.get(name, 0) + 1
    return runs


def await_note(name):
    for _ in range(9000):
        if name in notes:
            return notes[name]
        time.sleep(0.1)  # lint: allow sleep-in-test: an instance polls, and lacks tests/lib
    raise AssertionError(f"no note {name}")


def raised(kind, function, *args):
    try:
        function(*args)
    except kind as error:
        return error
    raise AssertionError(f"no {kind.__name__}")


@app.function(timeout=3600, **small)
def train():
    runs = count("trainings")
    print("training")
    await_note("finish")
    return runs


@app.function(**small)
def work(what):
    if what == "crash":
        count("crashes")
        os._exit(1)
    if what == "fail" or (what == "fail at first" and count("first") == 1):
        raise ValueError(what)
    if what == "late":
        await_note("answered")
    return os.environ["MODAL_TASK_ID"]


@app.function(retries=skep.Retries(max_retries=1, initial_delay=0), **small)
def parent():
    raised(ValueError, work.remote, "fail")
    return len(list(work.map(["fail at first"])))


@app.function(timeout=1, startup_timeout=3, **small)
def brief():
    time.sleep(0.3)  # lint: allow sleep-in-test: the backlog must exceed both timeouts


@app.function(**small)
def stuck():
    await_note("never")


async def cancel_early(function):
    for turns in range(1, 12):
        task = asyncio.ensure_future(function.remote.aio())
        for _ in range(turns):
            await asyncio.sleep(0)
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


@app.function(**small)
async def impatient():
    await cancel_early(stuck)


@app.function(**small)
def page(number):
    if number < 20:
        page.spawn(number + 1)
    else:
        notes["pages"] = number


@app.function(min_containers=1, **small)
def double(number):
    return 2 * number


async def follow_up():
    await notes.put.aio("followed", await work.remote.aio("late"))


@app.function(min_containers=1, **small)
@skep.asgi_app(requires_proxy_auth=False)
def front():
    tasks = []

    async def serve(scope, receive, send):
        if scope["type"] != "http":
            return
        if scope["path"] == "/hook":
            tasks.append(asyncio.create_task(follow_up()))
        body = b"%d" % await double.remote.aio(21)
        await send({"type": "http.response.start", "status": 200, "headers": []})
        await send({"type": "http.response.body", "body": body})

    return serve


@app.local_entrypoint()
def long():
    print("runs:", train.remote())


@app.local_entrypoint()
def queues_and_chains():
    async def backlog():
        await asyncio.gather(*[brief.remote.aio() for _ in range(15)])

    page.spawn(1)
    asyncio.run(backlog())
    print("pages:", await_note("pages"))
