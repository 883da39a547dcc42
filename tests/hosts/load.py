"""Calls and spawns that run without a gap while a step of a test changes the cluster."""
import itertools
import threading

CALLERS = 3
SPAWNERS = 1

# Each call lasts long enough that some are running at any moment.
CODE = """
import time
def handle(payload):
    time.sleep(0.4)
    return payload
"""
MANIFEST = """
name: echo
runtime: python
handler: main.py:handle
timeout: 2m
startup_timeout: 1m
resources: {cpu: 200m, memory: 128Mi}
scaling: {min: 2, max: 4, concurrency: 8}
placement: {spread: node}
"""


class Load:
    """A context manager that fails at its end if a call or a spawn has failed, or has returned another result."""

    def __init__(self, skep):
        self.skep = skep
        self.numbers = itertools.count(1)
        self.stopping = threading.Event()
        self.calls, self.spawned, self.failures = [], {}, []
        self.threads = [threading.Thread(target=self.repeat, args=[request]) for request in [self.call] * CALLERS + [self.spawn] * SPAWNERS]

    def call(self, payload):
        answer = self.skep("call", "echo", "--data", payload)
        assert answer.strip() == payload, f"the call with {payload} returned {answer}"
        self.calls.append(payload)

    def spawn(self, payload):
        self.spawned[self.skep("spawn", "echo", "--data", payload).strip()] = payload
        self.stopping.wait(0.1)  # The function has to keep up.

    def repeat(self, request):
        while not self.stopping.is_set():
            try:
                request(f'"{next(self.numbers)}"')
            except Exception as error:
                self.failures.append(str(error))

    def __enter__(self):
        for thread in self.threads:
            thread.start()
        return self

    def __exit__(self, kind, *_):
        self.stopping.set()
        for thread in self.threads:
            thread.join()
        print(f"{len(self.calls)} calls, {len(self.spawned)} spawns, {len(self.failures)} failures", *self.failures[:10], sep="\n", flush=True)
        if kind is None:
            assert self.calls and self.spawned and not self.failures, "the load has failures"
            for invocation, payload in self.spawned.items():
                result = self.skep("result", invocation, "--wait")
                assert result.strip() == payload, f"{invocation} with {payload} returned {result}"
