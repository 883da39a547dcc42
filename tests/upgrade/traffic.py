"""Continuous requests of several kinds, each kind on its own thread."""

import collections
import contextlib
import threading

from cluster import wait_for

PAUSE_SECONDS = 0.2
REQUESTS_MAX = 20000


class Traffic(contextlib.AbstractContextManager):
    """`kinds` maps a name to a function that sends a number, and returns the number that the
    answer has. A wrong answer is always a failure, and so is an exception outside `may_fail`."""

    def __init__(self, kinds):
        self.kinds, self.failures = kinds, []
        self.answered, self.excused = collections.Counter(), collections.Counter()
        self._may_fail = ()
        self._ends = threading.Event()
        self._threads = [threading.Thread(target=self._send, args=(kind,)) for kind in kinds]
        for thread in self._threads:
            thread.start()

    def __exit__(self, *_):
        self._ends.set()
        for thread in self._threads:
            thread.join()

    def _send(self, kind):
        for number in range(REQUESTS_MAX):
            if self._ends.wait(PAUSE_SECONDS):
                return
            try:
                answer = self.kinds[kind](number)
            except Exception as error:
                if kind in self._may_fail:
                    self.excused[kind] += 1
                else:
                    self.failures.append(f"{kind} {number}: {error!r}")
                continue
            if answer != number:
                self.failures.append(f"{kind} {number}: the answer is {answer!r}")
            self.answered[kind] += 1

    def check(self):
        """Waits until each kind has the answer to a request that begins after this call."""
        wanted = {kind: self.answered[kind] + 2 for kind in self.kinds}
        for kind, count in wanted.items():
            wait_for(lambda: self.failures or self.answered[kind] >= count, f"a {kind}", 90)
        assert not self.failures, "\n".join(self.failures[:20])

    @contextlib.contextmanager
    def may_fail(self, *kinds):
        self._may_fail = kinds
        yield
        self.check()
        self._may_fail = ()
