"""Processes that a function starts while it is loaded: pools, shared values, a helper program."""

import concurrent.futures
import multiprocessing
import subprocess

from pool_work import context, counter, identify, square, table

helper = subprocess.Popen(["/usr/bin/python3", "-I", "-u", "-c", "while True: print(int(input()) + 1)"],
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
pool = context.Pool(2)
pool.map(square, range(4))
executor = concurrent.futures.ProcessPoolExecutor(2, mp_context=context)
list(executor.map(square, range(4)))


def after_restore() -> None:
    """The helper ignores PYTHONPATH, so Skep cannot reseed it."""


def answer(payload):
    """The same answer from each process that was asked the same."""
    helper.stdin.write(f"{payload}\n")
    helper.stdin.flush()
    workers = {process.pid for process in multiprocessing.active_children()}
    return {
        "pool": pool.map(square, range(payload)),
        "executor": list(executor.map(square, range(payload))),
        "counter": counter.value,
        "table": sum(table),
        "helper": helper.stdout.readline(),
        "known": set(pool.map(identify, range(8))) | set(executor.map(identify, range(8))) <= workers,
        "workers": len(workers),
    }
