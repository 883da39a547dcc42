#!/usr/bin/env python3
"""A crowd of agents that dial at once, while somebody asks.

    tests/bench/fleet/fleet_bench.py BUILD [--agents N] [--share PERCENT] [--silent N]     by hand: --agents 2000

One scheduler, which gets PERCENT of one processor's time at most (25), is dialled by N simulated agents (300); as many
connections as told say nothing (0). Meanwhile `skep node list` is asked again and again: each must be answered. Prints fleet_* lines: connect (until all
agents held their lease at once), dials, lost (connections that had been open), question (the slowest answer), scheduler_cpu.
"""
import argparse
import os
import signal
import socket
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), ".."))

# pylint: disable=wrong-import-position
from benchlib import cpu_seconds, show  # noqa: E402
import cluster  # noqa: E402

FLEET_SECONDS = 120


class Questions(threading.Thread):
    """Asks for the nodes until it is told to end."""

    def __init__(self, asked):
        super().__init__()
        self.asked, self.slowest_ms, self.count, self.errors, self.ends = asked, 0, 0, [], threading.Event()

    def run(self):
        while not self.ends.is_set():
            at = time.monotonic()
            answer = self.asked.skep("node", "list", check=False)
            self.slowest_ms = max(self.slowest_ms, (time.monotonic() - at) * 1000)
            self.count += 1
            if answer.returncode != cluster.DONE:
                self.errors.append(answer.stderr.decode().strip())


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--agents", type=int, default=300)
    parser.add_argument("--share", type=int, default=25)
    parser.add_argument("--silent", type=int, default=0)
    parser.add_argument("--programs", help="the folder of skep and skep-scheduler, if not the build's")
    options = parser.parse_args()
    if os.geteuid() != 0:
        print("SKIP bench: a development cluster needs root")
        sys.exit(77)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("ended by a signal"))  # and the cluster with it
    programs = os.path.join(os.path.abspath(options.build), "bin")
    tested = cluster.Cluster(schedulers=1, agents=0, programs=options.programs or programs)
    try:
        tested.start()
        port = int(tested.address("s1").rpartition(":")[2])
        silent = [socket.create_connection(("127.0.0.1", port)) for _ in range(options.silent)]
        before = cpu_seconds([tested.pid("s1")])
        questions = Questions(tested)
        questions.start()
        try:
            fleet = cluster.spawn([os.path.join(programs, "fleet"), f"{tested.data}/ca", "dev", port, options.agents, FLEET_SECONDS,
                                   tested.pid("s1"), options.share])
            all_in = fleet.wait(FLEET_SECONDS + 60) == 0
        finally:
            questions.ends.set()
            questions.join()
        for connection in silent:
            connection.close()
        show("fleet_question", questions.slowest_ms, "ms")
        show("fleet_questions", questions.count, "questions")
        show("fleet_scheduler_cpu", (cpu_seconds([tested.pid("s1")]) - before) * 1000, "ms")
        if not all_in:
            sys.exit(f"not all agents got in within {FLEET_SECONDS} s")
        if questions.errors:
            sys.exit(f"{len(questions.errors)} of {questions.count} questions were not answered: {questions.errors[0]}")
        tested.stop()
    finally:
        tested.remove()


if __name__ == "__main__":
    main()
