"""Handlers whose calls come from different threads and tasks. See calls_test.py."""

import asyncio
import concurrent.futures
import os
import queue
import threading
from collections.abc import Iterator

import skep

child = skep.function("child")
pool = concurrent.futures.ThreadPoolExecutor(1)
pool.submit(int).result()
jobs: queue.Queue = queue.Queue()
tasks = set()
ordered = asyncio.Event()


def report(work: object) -> None:
    try:
        print(f"got {work()}.", flush=True)
    except skep.Error as error:
        print(f"got {type(error).__name__}: {error}", flush=True)


def background() -> None:
    while True:
        report(jobs.get())
        jobs.task_done()


def after_restore() -> None:
    report(child.call)


def stalling_inputs() -> Iterator[int]:
    yield from range(3)
    yield child.call()


def plain(what: str) -> object:
    if what == "stall":
        return list(child.map(stalling_inputs()))
    if what == "first":
        return next(child.map([1], release=True))
    if what == "pool":
        return pool.submit(child.call).result()
    if what == "own":
        return pool.submit(skep.function("child").call).result()
    if what in ("background", "later"):
        jobs.put(child.call)
        return jobs.join() if what == "background" else None
    thread = threading.Thread(target=report, args=(child.call if what == "thread" else lambda: child.spawn().existing,))
    thread.start()
    return thread.join() if what == "thread" else child.call()


async def later() -> None:
    print(f"got {await child.acall()}.", flush=True)


async def left_over() -> None:
    await asyncio.sleep(0.05)
    report(child.spawn)


async def outlive(handler: asyncio.Task) -> None:
    print("hangs", flush=True)
    await asyncio.wait([handler])
    report(child.spawn)


async def worker() -> None:
    await ordered.wait()
    await child.aspawn()


async def looping(what: str) -> object:
    if what == "hang":
        tasks.add(asyncio.create_task(outlive(asyncio.current_task())))
        await asyncio.Event().wait()
    if what == "worker":
        return tasks.add(asyncio.create_task(worker()))
    if what == "order":
        ordered.set()
        return await asyncio.gather(*tasks)
    if what == "fail":
        tasks.add(asyncio.create_task(left_over()))
        raise ValueError(what)
    if what == "later":
        return tasks.add(asyncio.create_task(later()))
    try:
        await child.acall()
    finally:
        report(child.call)


threading.Thread(target=background, daemon=True).start()
match os.environ.get("AT_IMPORT"):
    case "main":
        report(child.call)
    case "thread":
        pool.submit(report, child.call).result()
    case "loop":
        report(lambda: asyncio.run(child.acall()))
