"""Prints what the functions of a run print."""

from __future__ import annotations

import contextlib
import json
import math
import sys
import threading
import time
from collections.abc import Iterable
from typing import Any

import skep

from .._caller.console import show as show
from . import cluster, place

_BREAKS_MAX = 30
_EXPLAIN_S = 2.0
_LOOK_S = 0.1
_WHOLE_LOG = {"follow": "true", "tail_bytes": 0}
_PASSING_CODES = ("UNAVAILABLE", "NOT_LEADER", "UNKNOWN")
is_enabled = False


class enable_output:
    """Shows what the functions print during `app.run()`. `skep run` does that by itself.

    As a context manager, it applies only inside the block.

    Example:
        with skep.enable_output(), app.run():
            train.remote()
    """

    def __init__(self) -> None:
        global is_enabled
        self._before = is_enabled
        is_enabled = True

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        global is_enabled
        is_enabled = self._before


class _Follower(threading.Thread):
    """Prints a function's log until it ends, and says what it leaves out."""

    def __init__(self, function: str) -> None:
        super().__init__(name="skep-output", daemon=True)
        self.function = function
        self._lines = 0
        self._printed_at = -math.inf  # Infinite while a slow reader blocks the standard output.

    def run(self) -> None:
        try:
            with contextlib.suppress(OSError, ValueError):  # The standard output is closed.
                self._print_log()
        except skep.Error as error:
            if error.code != "NOT_FOUND" or self._lines:
                self.tell_cut(str(error))

    def quiet_seconds(self) -> float:
        return max(0.0, time.monotonic() - self._printed_at)

    def tell_cut(self, why: str) -> None:
        place.note(f"the output of {self.function} is cut after {self._lines} lines: {why}")

    def _print_log(self) -> None:
        """Resumes after a lost connection."""
        from .._client.events import events
        from .._client.request import function_path

        path = function_path(self.function) + "/logs"
        last_id, breaks = "", 0
        while breaks < _BREAKS_MAX:
            for event in events(cluster.client(), path, _WHOLE_LOG, last_id):
                last_id, breaks = event.get("id", last_id), 0
                kind, fields = event.get("event"), json.loads(event.get("data", "{}"))
                if kind == "line":
                    self._print_line(fields["text"] + fields.get("end", "\n"))
                elif kind == "missed":
                    self._tell_missed(fields)
                elif kind == "end" and fields["code"] not in _PASSING_CODES:
                    if fields["code"] != "OK":
                        self.tell_cut(fields["message"])
                    return
            breaks += 1
            time.sleep(min(0.1 * breaks, 2))
        self.tell_cut("the connection keeps breaking")

    def _print_line(self, text: str) -> None:
        self._printed_at = math.inf
        show(sys.stdout, text)
        self._printed_at = time.monotonic()
        self._lines += 1

    def _tell_missed(self, fields: dict[str, Any]) -> None:
        if "message" in fields:
            text = f"the output of {self.function}: {fields['message']}"
        else:
            text = f"{fields['bytes']} bytes of the output of {self.function} are lost"
        show(sys.stderr, f"skep: {text}\n")


def _explain_wait(name: str) -> None:
    row = cluster.query("function", name=name)[0]
    if row["start_why"] and not row.get("stalled"):  # The client reports a stalled function.
        place.note(f"{name} waits for an instance: {row['start_why']}")


class Followers:
    """A thread for each function of a run, which prints that function's log."""

    def __init__(self) -> None:
        self._threads: dict[str, _Follower] = {}

    def follow(self, names: Iterable[str]) -> None:
        for name in names:
            if name not in self._threads or not self._threads[name].is_alive():
                self._threads[name] = _Follower(name)
                self._threads[name].start()

    def _waiting(self, namespace: str) -> set[str]:
        """The functions that have work, and no instance."""
        names = set()
        for row in cluster.query("functions", space=namespace):
            has_work = row["queued"] or row["durable_queued"]
            if row["name"] in self._threads and has_work and not row["instances"]:
                names.add(row["name"])
        return names

    def explain_waits(self, namespace: str, has_ended: threading.Event) -> None:
        """Says why work waits while its function has no instance, such as on a full cluster."""
        waiting: set[str] = set()
        while not has_ended.wait(_EXPLAIN_S):
            with contextlib.suppress(skep.Error):
                waited, waiting = waiting, self._waiting(namespace)
                for name in waited & waiting:
                    _explain_wait(name)

    def wait(self, quiet_seconds: float) -> None:
        """A log ends once its function is deleted and the instances have stopped.

        However long the rest takes to print, only `quiet_seconds` without a line end the wait.
        """
        until = time.monotonic() + quiet_seconds
        for thread in self._threads.values():
            thread.join(max(0.0, until - time.monotonic()))
            while thread.is_alive() and thread.quiet_seconds() < quiet_seconds:
                thread.join(_LOOK_S)
            if thread.is_alive():
                thread.tell_cut("its log has not ended")

    def leave(self, seconds: float) -> None:
        """Waits briefly for the logs of functions that go on running."""
        until = time.monotonic() + seconds
        for thread in self._threads.values():
            thread.join(max(0.0, until - time.monotonic()))
            if thread.is_alive() and thread.quiet_seconds() < _LOOK_S:
                thread.tell_cut(f"see the rest with skep logs {thread.function} --since 1h")
