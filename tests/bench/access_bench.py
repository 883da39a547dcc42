#!/usr/bin/env python3
"""What access control costs: warm calls in mode off and in mode enforce, in turns, and a scheduler with few and with many bindings.

    tests/bench/access_bench.py BUILD [--seconds 1] [--turns 15] [--bindings 10000]

The caller is a developer of one namespace. A ratio is the median over the turns; the ratio of two turns in the same mode is the noise."""

import argparse
import os
import signal
import statistics
import time
from concurrent.futures import ThreadPoolExecutor

from benchlib import Cluster, numbers, run, show, wait_for

FEW = 10


def person(cluster: Cluster, name: str, *options: str) -> dict[str, str]:
    """Joins as that user; returns the environment in which skep is he."""
    token = os.path.join(cluster.folder, f"{name}.token")
    with open(os.open(token, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as f:
        f.write(cluster.skep("ca", "token", "--role", "user", "--name", name, *options).stdout)
    environ = {**cluster.environ, "SKEP_CONTEXTS": os.path.join(cluster.folder, name, "contexts.yaml")}
    cluster.skep("join", "--token-file", token, "--name", name, env=environ)
    return environ


def allow_both_modes(cluster: Cluster) -> None:
    """Enforce needs two emergency users who were seen, and an owner."""
    for name, environ in (("dev", cluster.environ), ("eve", person(cluster, "eve"))):
        cluster.skep("user", "emergency", name)
        wait_for(lambda: cluster.rows("whoami", env=environ)[0]["seen_ms"], f"{name} is seen")
    cluster.skep("access", "grant", "dev", "owner", "--in", "default")
    cluster.skep("access", "emergency", "--reason", "the benchmark leaves enforce")


def leader_ns(cluster: Cluster) -> int:
    with open(f"/proc/{cluster.pid('s1')}/schedstat", encoding="ascii") as f:
        return int(f.read().split()[0])


def calls(cluster: Cluster, caller: dict[str, str], seconds: int) -> tuple[float, float]:
    """Calls a second, and nanoseconds of the leader's loop for each."""
    before = leader_ns(cluster)
    said = numbers(cluster.skep("bench", "call", "echo", "--concurrency", "64", "--duration", f"{seconds}s", env=caller).stdout.decode())
    assert said["failed"] == 0, said
    return said["rate"], (leader_ns(cluster) - before) / said["calls"]


def modes(cluster: Cluster, caller: dict[str, str], seconds: int, turns: int) -> None:
    measured: dict[str, list[tuple[float, float]]] = {"off": [], "enforce": []}
    for turn in range(turns):
        for mode in sorted(measured, reverse=turn % 2 == 1):
            cluster.skep("access", "mode", mode)
            measured[mode].append(calls(cluster, caller, seconds))
    for mode, each in measured.items():
        show(f"{mode}_calls_per_s", statistics.median(rate for rate, _ in each), "calls/s")
        show(f"{mode}_leader_ns_per_call", statistics.median(ns for _, ns in each), "ns")
    off, enforce = measured["off"], measured["enforce"]
    show("enforce_to_off_time_per_call", 100 * statistics.median(a[0] / b[0] for a, b in zip(off, enforce)), "%")
    show("noise_between_turns", 100 * statistics.median(abs(a[0] / b[0] - 1) for a, b in zip(off, off[1:])), "%")
    cluster.skep("access", "mode", "enforce")


def with_bindings(cluster: Cluster, caller: dict[str, str], count: int, seconds: int) -> None:
    def grant(n: int) -> None:
        cluster.skep("access", "grant", "bob" if n % 2 == 0 else f"user-{n}", "invoker", "--in", f"default/f{n}")

    with ThreadPoolExecutor(4) as pool:
        list(pool.map(grant, range(len(cluster.rows("access", "list")), count)))
    each = [calls(cluster, caller, seconds) for _ in range(3)]
    show(f"bindings_{count}_calls_per_s", statistics.median(rate for rate, _ in each), "calls/s")
    show(f"bindings_{count}_leader_ns_per_call", statistics.median(ns for _, ns in each), "ns")
    cluster.kill("s1", signal.SIGTERM)
    begun = time.monotonic()
    cluster.restart("s1")
    wait_for(lambda: cluster.skep("function", "list", env=caller, check=False).returncode == 0, "an answer")
    show(f"bindings_{count}_start_to_answer", (time.monotonic() - begun) * 1000, "ms")
    wait_for(lambda: cluster.skep("call", "echo", env=caller, check=False).returncode == 0, "a call")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build")
    parser.add_argument("--seconds", type=int, default=1)
    parser.add_argument("--turns", type=int, default=15)
    parser.add_argument("--bindings", type=int, default=10000)
    args = parser.parse_args()
    print(run([os.path.join(args.build, "bin", "gate_bench")]), end="")
    with Cluster(args.build, schedulers=1) as cluster:
        allow_both_modes(cluster)
        caller = person(cluster, "bob", "--grant", "developer@default")
        modes(cluster, caller, args.seconds, args.turns)
        for count in sorted({FEW, args.bindings}):
            with_bindings(cluster, caller, count, args.seconds)


if __name__ == "__main__":
    main()
