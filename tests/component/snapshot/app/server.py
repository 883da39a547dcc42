"""A server of processes, and the tracker of what they leave behind: both are programs of their own."""

import concurrent.futures
import multiprocessing

from pool_work import end, identify

context = multiprocessing.get_context("forkserver")
lock = context.Lock()
executor = concurrent.futures.ProcessPoolExecutor(1, mp_context=context)
worker = executor.submit(identify, 0).result()


def answer(payload):
    """The same answer from each process that was asked the same."""
    process = context.Process(target=end, args=(lock, payload))
    with lock:
        process.start()
    process.join()
    return {
        "same": executor.submit(identify, 0).result() == worker,
        "ended": process.exitcode,
    }
