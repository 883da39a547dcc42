#!/usr/bin/env python3
"""The leader changes under load: the longest time in which nothing succeeds.

    tests/bench/failover_bench.py BUILD [--runs N] [--outstanding N] [--what spawn|call] [--how kill|transfer|stop] [--folder DIR]
                                        [--lost-node] [--check]

Three schedulers, one agent. Each run kills the leader with SIGKILL under load, and takes the time from the kill to the first
acknowledgement of a request that was sent after it; then the killed one is started again, and the next run begins when it has
caught up. Prints failover_* lines, the election timeout among them. --check fails if the median exceeds 0.35 of that timeout.

With --lost-node there is no load, and a second node has been lost for longer than a lease. A run takes the time from the kill to the
result of a new spawn. --check fails if the median exceeds 0.3 of the time for which a new leader waits for missing nodes.

With --how transfer or stop (SIGTERM) the change is planned. A run then takes the longest gap between two successes, and any request
that fails or has an unknown outcome fails the benchmark.
"""
import argparse
import os
import signal
import statistics
import sys
import tempfile
import time

from benchlib import Cluster, numbers, show, wait_for

ELECTION_TIMEOUT_MS = 500  # CONFIG_ELECTION_TIMEOUT_MS_DEFAULT
SETTLE_MS, LEASE_MS, REDIAL_MS = 1000, 3000, 2000  # SETTLE_MS_DEFAULT, LEASE_MS_DEFAULT, REDIAL_MS_MAX_DEFAULT
ELECTION_RATIO_MAX, SETTLE_RATIO_MAX = 0.35, 0.3
SCHEDULERS = ("s1", "s2", "s3")


class Journal:
    """Reads what spawn_load has written since the last look: when each success was asked for, and when it came."""

    def __init__(self, path, what):
        self.path, self.mark, self.at = path, "a" if what == "spawn" else "c", 0

    def new(self):
        if not os.path.exists(self.path):
            return []
        with open(self.path, encoding="ascii") as f:
            f.seek(self.at)
            text = f.read()
        text = text[: text.rfind("\n") + 1]
        self.at += len(text)
        rows = [line.split() for line in text.splitlines()]
        return [(int(row[2]) / 1e6, int(row[1]) / 1e6) for row in rows if row[0] == self.mark]

    def first_sent_after(self, moment, seconds=60):
        """When the first success came of what was asked for after the moment."""
        came = []

        def look():
            came.extend(done for sent, done in self.new() if sent > moment)
            return came

        wait_for(look, "something succeeds", seconds)
        return min(came)

    def longest_gap(self, begun, ended):
        """Between two successes, from the moment `begun` until a request succeeds that was sent after `ended`."""
        rows = []

        def look():
            rows.extend(self.new())
            return any(sent > ended for sent, _ in rows)

        wait_for(look, "something succeeds")
        times = [begun] + sorted(done for _, done in rows if done > begun)
        return max(later - earlier for earlier, later in zip(times, times[1:]))


def caught_up(cluster):
    applied = [cluster.metric("skep_raft_applied_index", name, check=False) for name in SCHEDULERS]
    return min(applied) > 0 and max(applied) - min(applied) < 5000


def one_run(cluster, journal, how):
    leader = wait_for(cluster.leader, "a leader")
    journal.first_sent_after(time.monotonic())
    at = time.monotonic()
    if how == "transfer":
        cluster.skep("cluster", "transfer")
        return journal.longest_gap(at, time.monotonic())
    cluster.kill(leader, signal.SIGKILL if how == "kill" else signal.SIGTERM)
    took = journal.first_sent_after(at) - at if how == "kill" else journal.longest_gap(at, time.monotonic())
    cluster.restart(leader)
    wait_for(lambda: caught_up(cluster), f"{leader} has caught up")
    return took


def show_ratio(options, name, ratio, most):
    show(name, ratio, "times")
    if options.check and ratio > most:
        sys.exit(f"{name} is {ratio:.2f}, and may be at most {most}")


def lost_node(options):
    took = []
    with Cluster(options.build, options.folder, agents=2) as cluster:
        lost = next(name for name in cluster.nodes() if name not in {row["node"] for row in cluster.ps()})
        cluster.kill(lost)
        for run in range(options.runs):
            # A scheduler knows that a node is absent once a lease has passed since the other node connected.
            known = time.monotonic() + (REDIAL_MS + LEASE_MS) / 1000 + 1
            wait_for(lambda: time.monotonic() > known, "a lease has passed")
            cluster.call("echo", "x")
            leader = cluster.elected()
            at = time.monotonic()
            cluster.kill(leader)
            cluster.skep("spawn", "echo", "--data", "x", "--key", f"run-{run}", "--wait")
            took.append((time.monotonic() - at) * 1000)
            cluster.restart(leader)
            wait_for(lambda: caught_up(cluster), f"{leader} has caught up")
        cluster.restart(lost)
    show("failover_lost_node_p50", statistics.median(took), "ms")
    show("failover_lost_node_max", max(took), "ms")
    show_ratio(options, "failover_settle_ratio", statistics.median(took) / SETTLE_MS, SETTLE_RATIO_MAX)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=20)
    parser.add_argument("--outstanding", type=int, default=16)
    parser.add_argument("--what", choices=("spawn", "call"), default="spawn")
    parser.add_argument("--how", choices=("kill", "transfer", "stop"), default="kill")
    parser.add_argument("--folder", default=tempfile.gettempdir())
    parser.add_argument("--check", action="store_true")
    parser.add_argument("--lost-node", action="store_true")
    options = parser.parse_args()
    print(f"# load average {os.getloadavg()[0]:.1f}, {os.cpu_count()} processors")
    if options.lost_node:
        lost_node(options)
        return
    took = []
    with Cluster(options.build, options.folder) as cluster:
        path = os.path.join(cluster.folder, "journal")
        more = ["--keys", "failover"] if options.what == "spawn" else []
        load = cluster.start_load("--mode", options.what, "--outstanding", options.outstanding, "--journal", path,
                                  "--interval-ms", 1, *more)
        try:
            journal = Journal(path, options.what)
            for _ in range(options.runs):
                took.append(one_run(cluster, journal, options.how) * 1000)
        finally:
            load.terminate()
            text = load.communicate()[0]
        if load.returncode != 0 or (options.how != "kill" and numbers(text)["unknown"] > 0):
            sys.exit(text)
        lost = cluster.check_load("failover", path) if options.what == "spawn" else {}
    show("failover_election_timeout", ELECTION_TIMEOUT_MS, "ms")
    show("failover_runs", len(took), "count")
    show("failover_p50", statistics.median(took), "ms")
    show("failover_min", min(took), "ms")
    show("failover_max", max(took), "ms")
    if lost:
        show("failover_promised", lost["promised"], "count")
        show("failover_lost", lost["missing"] + lost["open"], "count")
    else:
        print("".join(f"# {line}\n" for line in text.splitlines() if not line.endswith(" 0 count")), end="")
    if options.how == "kill":
        show_ratio(options, "failover_election_ratio", statistics.median(took) / ELECTION_TIMEOUT_MS, ELECTION_RATIO_MAX)


if __name__ == "__main__":
    main()
