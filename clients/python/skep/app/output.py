"""Prints what the functions of a run print."""

from __future__ import annotations

import contextlib
import json
import sys
import threading
import time
from collections.abc import Iterable

import skep

from .._caller.console import show as show
from . import cluster, place

_BREAKS_MAX = 30
_EXPLAIN_S = 2.0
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


def _print_log(name: str) -> None:
    """Prints a function's log until it ends, and resumes it after a lost connection."""
    from .._client.events import events
    from .._client.request import function_path

    path, parameters = function_path(name) + "/logs", {"follow": "true", "tail_bytes": 0}
    last_id, breaks = "", 0
    while breaks < _BREAKS_MAX:
        for event in events(cluster.client(), path, parameters, last_id):
            last_id, breaks = event.get("id", last_id), 0
            kind, fields = event.get("event"), json.loads(event.get("data", "{}"))
            if kind == "line":
                show(sys.stdout, fields["text"] + fields.get("end", "\n"))
            elif kind == "missed":
                show(sys.stderr, f"skep: some output of {name} is no longer available\n")
            elif kind == "end" and fields["code"] not in _PASSING_CODES:
                return
        breaks += 1
        time.sleep(min(0.1 * breaks, 2))


def _follow(name: str) -> None:
    try:
        with contextlib.suppress(OSError, ValueError):  # The standard output is closed.
            _print_log(name)
    except skep.Error as error:
        if error.code != "NOT_FOUND":
            place.note(f"the output of {name} is not shown: {error}")


def _explain_wait(name: str) -> None:
    row = cluster.query("function", name=name)[0]
    if row["start_why"] and not row.get("stalled"):  # The client reports a stalled function.
        place.note(f"{name} waits for an instance: {row['start_why']}")


class Followers:
    """A thread for each function of a run, which prints that function's log."""

    def __init__(self) -> None:
        self._threads: dict[str, threading.Thread] = {}

    def follow(self, names: Iterable[str]) -> None:
        for name in names:
            if name not in self._threads or not self._threads[name].is_alive():
                self._threads[name] = threading.Thread(target=_follow, args=(name,), daemon=True)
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

    def wait(self, seconds: float) -> None:
        """A log ends once its function is deleted and the instances have stopped."""
        until = time.monotonic() + seconds
        for thread in self._threads.values():
            thread.join(max(0.0, until - time.monotonic()))
