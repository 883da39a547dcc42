#!/usr/bin/env python3
"""The instructions of a warm plain call in the leader and the runners, to compare two builds on a busy machine.

    tests/bench/instructions_bench.py BUILD [--seconds N]

Prints `name value unit` lines. The leader's figure is without what it does while idle. The agent is not counted: under valgrind it
cannot create a user namespace, and so does not start.
"""
import argparse
import os
import re
import shlex
import socket
import struct
import subprocess
import time

import benchlib
from benchlib import run, show, wait_for

HEADER = struct.Struct("<BBHIQQ")  # common/runner/runner_protocol.h
INVOKE, STOP, FLAG_FIRST, FLAG_NAMED = 2, 7, 1, 4
FEW, MANY = 200, 2200
PAYLOAD = b'{"text": "%s"}' % (b"x" * 244)


def total(path: str) -> int:
    with open(path, encoding="utf-8") as f:
        return int(re.search(r"^totals: (\d+)", f.read(), re.MULTILINE)[1])


def runner_total(command: list[str], calls: int, folder: str) -> int:
    """Plays the agent for a runner."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    out, data = os.path.join(folder, "runner.out"), bytes(range(16)) + PAYLOAD
    script = f'exec valgrind -q --tool=callgrind --callgrind-out-file={shlex.quote(out)} "$@" 3<&0 </dev/null'
    with ours, theirs, subprocess.Popen(["sh", "-c", script, "sh", *command], stdin=theirs, env={**os.environ, "PYTHONHASHSEED": "1"}):
        theirs.close()
        ours.recv(1 << 16)
        for call in range(calls):
            ours.send(HEADER.pack(INVOKE, FLAG_FIRST | FLAG_NAMED, 1, len(data), call + 1, 60000) + data)
            assert HEADER.unpack_from(ours.recv(1 << 16))[2] == 0
        ours.send(HEADER.pack(STOP, FLAG_FIRST, 0, 0, 0, 0))
    return total(out)


def runner_cost(command: list[str], folder: str) -> float:
    return (runner_total(command, MANY, folder) - runner_total(command, FEW, folder)) / (MANY - FEW)


class Counted:
    """A daemon of the cluster, restarted under callgrind."""

    def __init__(self, dev: benchlib.Cluster, name: str, program: str) -> None:
        folder = dev.programs_of[name] = os.path.join(dev.folder, f"counted-{name}")
        self.out, self.dumps = os.path.join(folder, "out"), 0
        os.mkdir(folder)
        command = ["valgrind", "-q", "--tool=callgrind", f"--callgrind-out-file={self.out}", os.path.join(dev.programs, program)]
        with open(os.path.join(folder, program), "w", encoding="utf-8") as f:
            f.write(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        os.chmod(f.name, 0o755)
        dev.kill(name)
        dev.restart(name)
        self.pid = dev.pid(name)

    def take(self) -> int:
        """The instructions since the last time."""
        self.dumps += 1
        run(["vgdb", f"--pid={self.pid}", "dump"])
        return total(f"{self.out}.{self.dumps}")


def daemon_cost(dev: benchlib.Cluster, daemon: Counted, seconds: int) -> float:
    def load() -> tuple[int, float, float]:
        """Returns the instructions, the calls, and the seconds that they took."""
        before, begun = dev.metric("skep_calls_total"), time.monotonic()
        daemon.take()
        dev.skep("bench", "call", "echo", "--duration", f"{seconds}s")
        return daemon.take(), dev.metric("skep_calls_total") - before, time.monotonic() - begun

    wait_for(lambda: dev.call("echo", "x", check=False), "the function answers")
    load()
    daemon.take()
    time.sleep(seconds)  # lint: allow sleep-in-test: idleness is what is measured
    idle = daemon.take() / seconds
    instructions, calls, took = load()
    return (instructions - idle * took) / calls


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("build")
    parser.add_argument("--seconds", type=int, default=10)
    options = parser.parse_args()
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        show("leader", daemon_cost(dev, Counted(dev, "s1", "skep-scheduler"), options.seconds), "instructions")
        with open(os.path.join(dev.folder, "echo.py"), "w", encoding="utf-8") as f:
            f.write("def handle(payload):\n    return payload\n")
        python = ["/usr/bin/python3", "-B", "-s", os.path.join(dev.build, "runners/skep_runner.py"), dev.folder, "echo.py:handle"]
        show("c_runner", runner_cost([os.path.join(dev.build, "tests/bench/echo_function/echo")], dev.folder), "instructions")
        show("python_runner", runner_cost(python, dev.folder), "instructions")


if __name__ == "__main__":
    main()
