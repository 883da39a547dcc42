#!/usr/bin/env python3
"""A backlog ends at once: what calls notice of it, and whether the leader keeps its term.

    tests/bench/drain_bench.py BUILD [--count N] [--floor-calls N] [--election-timeout TIME] [--folder DIR]

Three schedulers, one agent. One caller calls a function, first --floor-calls times without a backlog, then while --count of the
function's invocations are searched, pass limits.queue_age, are redriven, purged, canceled, and expired by a shorter retention limit.
Prints drain_* lines. Fails when a call fails or the term changes during a drain.
"""
import argparse
import os
import pathlib
import shutil
import sys
import tempfile
import time
from collections.abc import Callable

from benchlib import Cluster, cpu_seconds, numbers, show, wait_for

DRAIN_SECONDS = 900
SEARCHES = 10


def prepare(cluster: Cluster, count: int) -> None:
    folder = shutil.copytree(os.path.join(cluster.build, "tests/bench/echo_function"), os.path.join(cluster.folder, "echo"))
    with open(os.path.join(folder, "skep.yaml"), "a", encoding="ascii") as f:
        f.write(f"limits: {{queue_age: 100ms, queue: {count}}}\n")
    cluster.skep("deploy", "--no-trial", folder)


def hold(cluster: Cluster, reason: str) -> None:
    cluster.skep("setting", "set", "work.hold", reason)


def await_none(cluster: Cluster, metric: str) -> None:
    leader = wait_for(cluster.leader, "a leader")
    wait_for(lambda: cluster.metric(metric, leader) == 0, f"{metric} is 0", DRAIN_SECONDS)


def journal_of(cluster: Cluster, name: str) -> pathlib.Path:
    return pathlib.Path(cluster.folder, f"{name}.journal")


def await_calls(cluster: Cluster, name: str, count: int) -> None:
    journal = journal_of(cluster, name)
    wait_for(lambda: journal.exists() and journal.read_bytes().count(b"\n") >= count, f"{count} calls", DRAIN_SECONDS)


def measure(cluster: Cluster, name: str, count: int, drain: Callable[[], object]) -> float:
    """Calls while `drain` runs, and returns by how much the term rose. count: the invocations that it handles."""
    leader = wait_for(cluster.leader, "a leader")
    term = cluster.metric("skep_raft_term", leader)
    load = cluster.start_load("--mode", "call", "--outstanding", 1, "--interval-ms", 2, "--seconds", DRAIN_SECONDS, "--journal", journal_of(cluster, name))
    try:
        await_calls(cluster, name, 1)
        began, cpu = time.monotonic(), cpu_seconds([cluster.pid(leader)])
        drain()
        took, cpu = time.monotonic() - began, cpu_seconds([cluster.pid(leader)]) - cpu
    finally:
        load.terminate()
        text = load.communicate()[0]
    if load.returncode != 0:
        sys.exit(f"{name}: {text}")
    calls = numbers(text)
    for figure in ("p50", "p99", "max"):
        show(f"drain_{name}_call_{figure}", calls[f"called_{figure}"] / 1000, "ms")
    if count > 0:
        show(f"drain_{name}_time", took, "s")
        show(f"drain_{name}_leader_cpu_each", cpu / count * 1e6, "us")
    elections = cluster.metric("skep_raft_term", leader) - term
    show(f"drain_{name}_elections", elections, "count")
    return elections


def run_all(cluster: Cluster, count: int, floor_calls: int) -> None:
    def spawn_backlog() -> None:
        hold(cluster, "benchmark")
        cluster.load("--mode", "spawn", "--outstanding", 1024, "--count", count, "--seconds", DRAIN_SECONDS)

    def age_out() -> None:
        hold(cluster, "")
        await_none(cluster, "skep_durable_queued")

    def expire() -> None:
        cluster.skep("setting", "set", "retention.payloads", "10s")
        await_none(cluster, "skep_durable_held")

    def search() -> None:
        """Queries that match nothing. The last one walks the whole table."""
        for _ in range(SEARCHES):
            cluster.skep("dead", "list")
            cluster.skep("invocation", "show", "v-7ZZZZZZZ", check=False)

    def whole(*command: str) -> Callable[[], object]:
        return lambda: cluster.skep(*command, "--function", "echo", "--all", timeout=DRAIN_SECONDS)

    measure(cluster, "floor", 0, lambda: await_calls(cluster, "floor", floor_calls))
    spawn_backlog()
    elections = measure(cluster, "search", 0, search)
    elections += measure(cluster, "too_old", count, age_out)
    hold(cluster, "benchmark")
    elections += measure(cluster, "redrive", count, whole("dead", "redrive"))
    age_out()
    elections += measure(cluster, "purge", count, whole("dead", "purge", "--yes"))
    spawn_backlog()
    elections += measure(cluster, "cancel", count, whole("cancel"))
    elections += measure(cluster, "expire", count, expire)
    if elections > 0:
        sys.exit("the leader lost its term")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--count", type=int, default=1_000_000)
    parser.add_argument("--floor-calls", type=int, default=5000)
    parser.add_argument("--election-timeout", help="instead of the default, for a busy machine")
    parser.add_argument("--folder", default=tempfile.gettempdir())
    options = parser.parse_args()
    print(f"# load average {os.getloadavg()[0]:.1f}, {os.cpu_count()} processors")
    cluster = Cluster(options.build, options.folder)
    cluster.election_timeout = options.election_timeout
    with cluster:
        prepare(cluster, options.count)
        run_all(cluster, options.count, options.floor_calls)


if __name__ == "__main__":
    main()
