"""Table cells that are computed from several fields, as in cli/common/cells.c."""

from __future__ import annotations

import time
from collections.abc import Callable

from . import tables
from .api import Row

_DETAIL_KINDS = ("share", "holders", "preemption", "no_url", "url_pending")


def _share(row: Row, used: str, whole: str) -> str:
    return f"{tables.cell(row, used)}/{tables.cell(row, whole)}"


def _of_instance(row: Row) -> Row:
    cells = {"running": _share(row, "running", "concurrency")}
    if row.get("memory_bytes") == 0:  # The node has not reported it yet.
        cells["memory_bytes"] = "-"
    return cells


def _of_node(row: Row) -> Row:
    cells = {
        "cpu_reserved_millis": _share(row, "cpu_reserved_millis", "cpu_millis"),
        "memory_reserved_bytes": _share(row, "memory_reserved_bytes", "memory_bytes"),
    }
    if row.get("drained"):
        cells["state"] = "drained"
    return cells


def _of_decision(row: Row) -> Row:
    if row.get("times", 0) <= 1:
        return {}
    since = time.strftime("%H:%M:%S", time.localtime(row["first_ms"] // 1000))
    return {"decision": f"{row['decision']} ({row['times']} times since {since})"}


BY_QUERY: dict[str, Callable[[Row], Row]] = {
    "instances": _of_instance,
    "nodes": _of_node,
    "why": _of_decision,
}


def decision_rank(row: Row) -> int:
    """The present cause comes first, then its details, and then past decisions."""
    if row.get("kind") in _DETAIL_KINDS:
        return 1
    if "times" in row:
        return 2
    return 0
