"""What the soak's threads have seen: successes, interruptions, and what is wrong."""

import collections
import threading
import time
import traceback

from cluster import wait_for

# The deadline of every wait. It only ends a run that hangs, and is far above what a busy machine needs.
PATIENCE_SECONDS = 240
WRONG_MAX = 50


def expect(found, wanted, what):
    if found != wanted:
        raise AssertionError(f"{what}: {found!r:.400} instead of {wanted!r:.400}")


def eventually(condition, what):
    return wait_for(condition, what, PATIENCE_SECONDS, pause=0.5)


def say(text):
    """With the time as the daemons' logs have it."""
    print(f"{time.strftime('%H:%M:%S', time.gmtime())} {text}\n", end="", flush=True)


class Record:
    def __init__(self):
        self.done, self.interrupted, self.wrong = collections.Counter(), collections.Counter(), []
        self._lock = threading.Lock()

    def succeed(self, name):
        with self._lock:
            self.done[name] += 1

    def interrupt(self, name, cause):
        with self._lock:
            self.interrupted[name, cause] += 1

    def attempt(self, name, function, *args):
        """Returns whether the function has returned. Whatever it raises is wrong."""
        try:
            function(*args)
            return True
        except Exception as error:
            if len(self.wrong) < WRONG_MAX:
                self.wrong.append(f"{name}: {type(error).__name__}: {error}")
                say(f"WRONG: {name}: {traceback.format_exc(limit=7)}")
            return False

    def report(self):
        for name, count in sorted(self.done.items()):
            causes = ", ".join(f"{cause} {times}" for (other, cause), times in sorted(self.interrupted.items()) if other == name)
            print(f"{name:28} {count:6}" + (f"  interrupted: {causes}" if causes else ""))
