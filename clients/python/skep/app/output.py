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
is_enabled = False


class enable_output:
    """Shows the functions' output during `app.run()`. With `with`, only inside the block. `skep run` does that by itself."""

    def __init__(self) -> None:
        global is_enabled
        self._before, is_enabled = is_enabled, True

    def __enter__(self) -> None:
        pass

    def __exit__(self, *_: object) -> None:
        global is_enabled
        is_enabled = self._before


def _follow(name: str) -> None:
    from .._client.events import events

    client, last_id, breaks = cluster.client(), "", 0
    while breaks < _BREAKS_MAX:
        for event in events(client, client.function(name)._path + "/logs", {"follow": "true", "tail_bytes": 0}, last_id):
            fields, last_id, breaks = json.loads(event.get("data", "{}")), event.get("id", last_id), 0
            if event.get("event") == "line":
                show(sys.stdout, fields["text"] + fields.get("end", "\n"))
            elif event.get("event") == "missed":
                print(f"skep: some output of {name} is no longer available", file=sys.stderr)
            elif event.get("event") == "end" and fields["code"] not in ("UNAVAILABLE", "NOT_LEADER", "UNKNOWN"):
                return
        breaks += 1
        time.sleep(min(0.1 * breaks, 2))


class Followers:
    def __init__(self) -> None:
        self._threads: dict[str, threading.Thread] = {}

    @staticmethod
    def _run(name: str) -> None:
        try:
            with contextlib.suppress(OSError, ValueError):  # The standard output is closed.
                _follow(name)
        except skep.Error as error:
            if error.code != "NOT_FOUND":
                place.note(f"the output of {name} is not shown: {error}")

    def explain_waits(self, namespace: str, has_ended: threading.Event) -> None:
        """Says why work waits while its function has no instance, such as on a full cluster."""
        waited = set[str]()
        while not has_ended.wait(_EXPLAIN_S):
            with contextlib.suppress(skep.Error):
                rows = [row for row in cluster.query("functions", space=namespace) if row["name"] in self._threads]
                before, waited = waited, {row["name"] for row in rows if (row["queued"] or row["durable_queued"]) and not row["instances"]}
                for name in before & waited:
                    row = cluster.query("function", name=name)[0]
                    if row["start_why"] and not row.get("stalled"):  # The client reports a stalled function.
                        place.note(f"{name} waits for an instance: {row['start_why']}")

    def follow(self, names: Iterable[str]) -> None:
        for name in names:
            if name not in self._threads or not self._threads[name].is_alive():
                self._threads[name] = threading.Thread(target=self._run, args=(name,), daemon=True)
                self._threads[name].start()

    def wait(self, seconds: float) -> None:
        """A log ends once its function is deleted and the instances have stopped."""
        until = time.monotonic() + seconds
        for thread in self._threads.values():
            thread.join(max(0.0, until - time.monotonic()))
