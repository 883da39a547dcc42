"""The commands that change a function, and wait until the change serves calls.

The waits follow cli/deploy/start_wait.c. The change is committed when they begin, so only a
revision that does not start is a failure.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator

from .. import _client as skep
from . import actions, api, console, logs
from .api import Row
from .arguments import Arguments

_WAIT_S = 60.0
_POLL_S = 0.1
_TELL_S = 30.0  # Some CI systems end a job that prints nothing.
_TELL_PORTS_S = 3.0
_ADOPTION_S = 5.0  # for a new leader to learn of an instance that is starting
_REVISION_SHOWN = 12
_LOG_LINES = 40


class _Wait:
    """Yields a function's record again and again, until the time is up or it is gone."""

    def __init__(self, function: str, query: str = "function") -> None:
        self.function = function
        self.query = query
        self.has_timed_out = False
        self.extend()

    def extend(self) -> None:
        self._until = time.monotonic() + _WAIT_S

    def __iter__(self) -> Iterator[Row]:
        while time.monotonic() < self._until:
            try:
                rows = api.rows(self.query, name=self.function)
            except (skep.Invalid, skep.Denied):
                return
            except skep.Error:  # such as an election
                pass
            else:
                if not rows:
                    return
                yield rows[0]
            time.sleep(_POLL_S)
        self.has_timed_out = True

    def tell(self, text: str) -> None:
        console.tell(console.one_line(f"{self.function}: {text}"))


class _Eviction:
    """Whether this command has evicted an instance, and no instance has been ready since."""

    def __init__(self) -> None:
        self.is_reported = False
        self._saw_starting = False  # so the eviction is not that of an earlier command
        self._forgotten_at: float | None = None

    def note(self, row: Row) -> None:
        if row.get("start_evicted"):
            self.is_reported = True
        elif row["start"] == "ready" or "start_evicted" in row:
            self.is_reported = False
        if row["start"] == "starting":
            self._saw_starting = True

        # Only the leader that has evicted reports start_evicted.
        is_forgotten = self.is_open and "start_evicted" not in row
        if not (is_forgotten and row["start"] == "idle"):
            self._forgotten_at = None
        elif self._forgotten_at is None:
            self._forgotten_at = time.monotonic()

    @property
    def is_open(self) -> bool:
        return self.is_reported and self._saw_starting

    @property
    def awaits_adoption(self) -> bool:
        if self._forgotten_at is None:
            return False
        return time.monotonic() - self._forgotten_at < _ADOPTION_S


def _tell_failed_start(wait: _Wait, revision: str, row: Row) -> None:
    if instance := row.get("failed_instance"):
        with contextlib.suppress(skep.Error):
            if lines := logs.last_lines(instance, _LOG_LINES):
                wait.tell(f"the log of instance {instance} ends with:")
                console.warn("\n".join(f"  {line}" for line in lines))

    if row["revision"] != revision:
        then = f"back to revision {row['revision'][:_REVISION_SHOWN]}"
    elif row.get("serving"):
        then = f"revision {row['serving_revision'][:_REVISION_SHOWN]} still serves"
    else:
        then = "no revision is serving"
    wait.tell(f"revision {revision[:_REVISION_SHOWN]} did not start: {row['failed_why']}; {then}")


def _has_failed_before(function: str, revision: str) -> bool:
    """Only the history remembers failed starts under an earlier leader."""
    with contextlib.suppress(skep.Error):
        history = api.rows("history", name=function)
        return any(row["revision"] == revision and row.get("state") == "failed" for row in history)
    return False


def _tell_end(wait: _Wait, revision: str, row: Row, eviction: _Eviction) -> int:
    """Says how the start of a revision has ended, and returns the exit code."""
    shown, see_why = revision[:_REVISION_SHOWN], f"see skep why {wait.function}"
    is_current = row["revision"] == revision
    has_failed = (
        "failed" in (row["start"], row.get("trial"))
        if is_current
        else row.get("failed_revision") == revision
    )
    if has_failed:
        _tell_failed_start(wait, revision, row)
        return console.FAILED
    if not is_current:
        current = row["revision"][:_REVISION_SHOWN]
        if _has_failed_before(wait.function, revision):
            wait.tell(f"revision {shown} did not start; revision {current} is current")
            return console.FAILED
        wait.tell(f"revision {current} has replaced {shown}")
    elif eviction.is_reported and row["start"] == "waiting":
        wait.tell(
            f"revision {shown} did not start: an instance was evicted for it, but no node has "
            f"capacity now: {row['start_why']}; the revision stays current, {see_why}"
        )
        return console.FAILED
    elif eviction.is_open and row["start"] == "idle":
        loss = "the freed capacity is gone" if "start_evicted" in row else "the leader was lost"
        wait.tell(
            f"revision {shown} did not start: an instance was evicted for it, and {loss}; "
            "the revision stays current, and starts with its next invocation"
        )
        return console.FAILED
    elif row["start"] == "waiting":
        wait.tell(
            f"it is committed; an instance starts when a node has capacity: {row['start_why']}"
        )
    elif row["rollout"] == "waiting":
        wait.tell(
            f"the rollout is not finished, so the previous revision may still answer; {see_why}"
        )
    return 0


def _is_starting(row: Row) -> bool:
    if row.get("trial") == "running":
        return True  # A failed trial ends only after its rollback.
    if row["start"] in ("failed", "waiting") or row.get("trial") == "failed":
        return False
    return bool(row["start"] == "starting" or row["rollout"] == "running")


def _makes_progress(row: Row) -> bool:
    """The leader bounds a trial, a fetch and a first start, so the wait needs no limit then."""
    is_first_start = row.get("trial") != "passed" and row.get("starting")
    if row["start"] == "starting" and (is_first_start or row.get("start_evicted")):
        return True
    return row.get("trial") == "running" or bool(row.get("fetch_node"))


def _await_revision(function: str) -> int:
    wait = _Wait(function)
    revision, eviction, told_at = "", _Eviction(), time.monotonic()
    told_ports = ""
    for row in wait:
        revision = revision or row["revision"]
        eviction.note(row)
        goes_on = _is_starting(row) or eviction.awaits_adoption
        if row["revision"] != revision or not goes_on:
            return _tell_end(wait, revision, row, eviction)
        if _makes_progress(row):
            wait.extend()
        ports = row.get("start_ports", "")
        has_new_ports = ports not in ("", told_ports)
        if time.monotonic() - told_at >= (_TELL_PORTS_S if has_new_ports else _TELL_S):
            told_at, told_ports = time.monotonic(), ports
            why = row["start_why"] or f"see skep logs {function}"
            wait.tell(f"waiting for an instance to become ready; {why}")
    if wait.has_timed_out:
        wait.tell(f"it is committed, and its rollout is not finished yet; see skep why {function}")
        if eviction.is_open:
            return console.FAILED
    return 0


def _await_restart(function: str) -> int:
    wait = _Wait(function)
    is_ready, saw_release, told_at = False, False, time.monotonic()
    adopted_at: float | None = None
    for row in wait:
        states = (row["restart"], row["start"], row["trial"])
        is_ready = row["start"] == "ready" and row["trial"] != "running"
        if row["trial"] == "running":
            wait.extend()
            if time.monotonic() - told_at >= _TELL_S:
                told_at = time.monotonic()
                why = row["start_why"] or f"see skep logs {function}"
                wait.tell(f"waiting for an instance to become ready; {why}")
        elif "failed" in states:
            why = row.get("restart_why") or row["failed_why"]
            wait.tell(f"new instances do not start: {why}")
            return console.FAILED
        elif row.get("canary_revision"):  # A ready instance may be an old one.
            is_ready, saw_release = False, True
            if row["restart"] == "finished":
                return 0
            if row["restart"] == "running":
                wait.extend()
        elif row["trial"] == "skipped":
            wait.tell(
                "it is committed but untested, because there is no capacity for an instance: "
                + row["trial_why"]
            )
            return 0
        elif (saw_release or row.get("trial_inherited")) and not is_ready:
            if row["start"] == "starting":
                adopted_at = None
                wait.extend()
            elif adopted_at is None:
                adopted_at = time.monotonic() + _ADOPTION_S
            elif time.monotonic() >= adopted_at:
                wait.tell(
                    "the restart is committed, but the leader changed or a release ended before "
                    "a new instance was ready; restart it again"
                )
                return console.UNKNOWN
        elif "waiting" in states:
            wait.tell(
                "the restart is committed; new instances start when a node has capacity: "
                + row["start_why"]
            )
            return 0
        elif row["restart"] != "running" and row["start"] != "starting":
            return 0
    if wait.has_timed_out:
        wait.tell(f"it is committed, and the restart is not finished yet; see skep why {function}")
    elif not is_ready:
        wait.tell(
            "it is committed, but the function is gone, or waiting for its instance requires "
            "function.read; get that permission, or pass --no-wait"
        )
    return 0 if is_ready else console.UNKNOWN


def _await_promotion(function: str) -> bool:
    """Whether the promotion has ended. The wait goes on for as long as the release moves."""
    wait = _Wait(function, "releases")
    last: Row = {}
    for row in wait:
        if row["state"] != "promoting":
            return True
        if row.get("moved_ms") != last.get("moved_ms"):
            wait.extend()
        last = row
    if wait.has_timed_out and last:
        wait.tell(
            f"canary revision {last['revision'][:_REVISION_SHOWN]} gets all new invocations, and "
            f"becomes current after a wait for {last.get('waits_for')}"
        )
    return not wait.has_timed_out


def _deployed_with(function: str) -> list[str]:
    with contextlib.suppress(skep.Error):
        names: str = api.rows("function", name=function)[0].get("deployed_with", "")
        return names.replace(",", " ").split()
    return []


def rollback(args: Arguments) -> int:
    actions.forward(args)
    if args.has("no-wait"):
        return 0
    codes = [_await_revision(args.name)]
    if args.has("application"):
        codes += map(_await_revision, _deployed_with(args.name))
    return max(codes)


def promote(args: Arguments) -> int:
    actions.forward(args)
    if args.has("no-wait") or not _await_promotion(args.name):
        return 0
    return _await_revision(args.name)


def restart(args: Arguments) -> int:
    actions.forward(args)
    if args.has("no-wait"):
        return 0
    code = _await_restart(args.name)
    # The wait also succeeds for a restart that only lacks capacity.
    if code == 0 and not args.wants_json:
        with contextlib.suppress(skep.Error):
            if api.rows("function", name=args.name)[0]["restart"] == "finished":
                console.say("the restart is finished")
    return code


def delete(args: Arguments) -> int:
    # For a mistyped name, the query's error names the function that may have been meant.
    with contextlib.suppress(skep.Denied):
        api.rows("history", name=args.name)
    return actions.forward(args)
