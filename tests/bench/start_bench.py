#!/usr/bin/env python3
"""Calls of a function that is scaled to zero: cold, restored from its memory snapshot, and by an instance that waited; and under gVisor.

    tests/bench/start_bench.py BUILD [--runs N]

A development cluster with one scheduler and two agents, of which one works, and a Python function like those that people wait for: numpy, ssl and
asyncio imported, a dict of 160,000 entries, an array of 32 MB (python3-numpy: deploy/install-deps.sh --dev). Each call is a
command of its own, from its start to its end, connection included. Prints `name value unit` lines: the whole command, of it
the time from its sending to its answer, and what the start took by the scheduler's account. `disk` is a restore by an agent that
has just started, when nothing of the snapshot is in memory. `fetched` is how long the second agent, which never ran the function, takes from
its first call until it can restore it. The gVisor rows are left out where runsc is not installed. Where `workerd` is (its makers' npm
package), it makes isolates of a function that only answers, which is the least it can start: `workerd_isolate`, connection included.
"""

import argparse
import glob
import http.client
import os
import re
import shutil
import signal
import socket
import statistics
import sys
import time

from benchlib import cluster, folder, processes, show, wait_for

PROGRAM = """
import asyncio, ssl
try:
    import numpy
    ARRAY = numpy.ones(4 << 20)
except ImportError:
    ARRAY = bytearray(b"x" * (32 << 20))
TABLE = {i: str(i) for i in range(160000)}
def handle(p):
    return len(TABLE)
"""

WORKERD_LOADER = """
export default {
  fetch(request, env) {
    const isolate = env.LOADER.get(request.url, () => ({
      compatibilityDate: "2025-01-01",
      mainModule: "function.js",
      modules: {"function.js": "export default {fetch() { return new Response('ready'); }};"},
    }));
    return isolate.getEntrypoint().fetch(request);
  }
};
"""
WORKERD_CONFIG = """
using Workerd = import "/workerd/workerd.capnp";
const config :Workerd.Config = (
  services = [(name = "loader", worker = (
    modules = [(name = "loader.js", esModule = embed "loader.js")],
    compatibilityDate = "2025-01-01",
    bindings = [(name = "LOADER", workerLoader = ())]))],
  sockets = [(name = "http", address = "unix:%s", http = (), service = "loader")]);
"""


def config_set(dev, text):
    """Puts a setting into the agent's section `cells` and starts it again."""
    path = os.path.join(dev.data, "n1", "config.yaml")
    dev.kill("n1", signal.SIGTERM)
    with open(path, encoding="utf-8") as f:
        config = f.read()
    if "standby: " in config:
        config = re.sub(r"standby: \d+", text, config)
    elif "cells: {" in config:
        config = config.replace("cells: {", "cells: {" + text + ", ")
    else:
        config += "cells: {" + text + "}\n"
    with open(path, "w", encoding="utf-8") as f:
        f.write(config)
    dev.restart("n1")


def gone(dev, name):
    wait_for(lambda: not dev.ps(name), f"{name} is scaled to zero")


def offered(dev, name, node):
    """Whether that node can start the function from memory."""
    return any(r["state"] == "offered" and r["node"] == node for r in dev.rows("snapshot", "list", name))


def only(dev, node):
    """From now on instances start there."""
    for other in ("n1", "n2"):
        dev.skep("node", "uncordon" if other == node else "cordon", other)


def measure(dev, name, origin, runs, label=""):
    """So many calls that were started that way; others do not count."""
    whole, answered, start, run = [], [], [], []
    for _ in range(runs * 3):
        gone(dev, name)
        if origin == "standby":
            wait_for(lambda: dev.metric("skep_agent_standby_instances", "n1") > 0, "an instance waits")
        begin = time.monotonic()
        answer = dev.call_json(name)
        took = time.monotonic() - begin
        if answer["origin"] == origin:
            whole.append(took * 1000)
            answered.append(answer["answer_us"] / 1000)
            start.append(answer["queue_us"] / 1000)
            run.append(answer["run_us"] / 1000)
        if len(whole) == runs:
            break
    if not whole:
        sys.exit(f"no call was started {origin}")
    show(f"{label}{origin}_call_p50", statistics.median(whole), "ms")
    show(f"{label}{origin}_call_max", max(whole), "ms")
    show(f"{label}{origin}_answer_p50", statistics.median(answered), "ms")
    show(f"{label}{origin}_start_p50", statistics.median(start), "ms")
    show(f"{label}{origin}_run_p50", statistics.median(run), "ms")


def forget_files(folder):
    """The page cache has nothing of them any more."""
    for path in glob.glob(os.path.join(folder, "*")):
        with open(path, "rb") as f:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def measure_disk(dev, name, runs):
    """Restored by an agent that has just started, from files that only the disk has."""
    answered = []
    wait_for(lambda: all(r["stored_bytes"] > 0 for r in dev.rows("snapshot", "list", name)), "the snapshot is on the disk")
    for _ in range(runs):
        gone(dev, name)
        dev.kill("n1", signal.SIGTERM)
        forget_files(os.path.join(dev.data, "n1", "data", "snapshots"))
        dev.restart("n1")
        wait_for(lambda: dev.nodes()["n1"]["state"] == "ready" and offered(dev, name, "n1"), "the agent is back")
        answer = dev.call_json(name)
        if answer["origin"] != "restored":
            sys.exit(f"started {answer['origin']}")
        answered.append(answer["answer_us"] / 1000)
    show("disk_answer_p50", statistics.median(answered), "ms")
    (row,) = dev.rows("snapshot", "list", name)
    show("snapshot_memory", row["memory_bytes"] / (1 << 20), "MiB")
    show("snapshot_stored", row["stored_bytes"] / (1 << 20), "MiB")


def measure_fetch(dev, name):
    """How long it takes a node to get the snapshot from the other."""
    gone(dev, name)
    only(dev, "n2")
    begin = time.monotonic()
    dev.call(name)
    wait_for(lambda: offered(dev, name, "n2"), "the snapshot on the second node")
    show("fetched", (time.monotonic() - begin) * 1000, "ms")
    only(dev, "n1")


def workerd_call(path, name):
    """The first request with a name makes an isolate."""
    connection = http.client.HTTPConnection("workerd")
    connection.sock = socket.socket(socket.AF_UNIX)
    connection.sock.settimeout(60)
    connection.sock.connect(path)
    connection.request("GET", f"/{name}")
    answer = connection.getresponse().read()
    connection.close()
    if answer != b"ready":
        sys.exit(f"workerd: {answer}")


def measure_workerd(runs):
    with folder(None) as at:
        path = os.path.join(at, "socket")
        for name, text in (("loader.js", WORKERD_LOADER), ("config.capnp", WORKERD_CONFIG % path)):
            with open(os.path.join(at, name), "w", encoding="utf-8") as f:
                f.write(text)
        serve = ["workerd", "serve", "--experimental", os.path.join(at, "config.capnp")]
        with processes(serve, log=os.path.join(at, "log")):
            wait_for(lambda: os.path.exists(path), "workerd listens")
            workerd_call(path, "first")
            took = []
            for i in range(runs):
                begin = time.monotonic()
                workerd_call(path, i)
                took.append((time.monotonic() - begin) * 1000)
    show("workerd_isolate_p50", statistics.median(took), "ms")
    show("workerd_isolate_max", max(took), "ms")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=20)
    options = parser.parse_args()
    dev = cluster.Cluster(1, 2, programs=os.path.join(os.path.abspath(options.build), "bin"))
    few = max(3, options.runs // 4)
    try:
        dev.start()
        only(dev, "n1")
        settings = {"resources": "{cpu: 1, memory: 512Mi}", "scaling": "{idle: 200ms}"}
        dev.deploy_python("cold", PROGRAM, **settings)
        dev.deploy_python("snap", PROGRAM, snapshot="memory", **settings)
        measure(dev, "cold", "cold", few)
        config_set(dev, "standby: 0")
        dev.call("snap")
        wait_for(lambda: offered(dev, "snap", "n1"), "a snapshot")
        measure(dev, "snap", "restored", options.runs)
        measure_disk(dev, "snap", few)
        measure_fetch(dev, "snap")
        if shutil.which("runsc"):
            with dev.first_start_by_call("gvisor"):
                dev.deploy_python("gvisor", PROGRAM, snapshot="memory", isolation="gvisor", **settings)
            measure(dev, "gvisor", "cold", 1, "gvisor_")
            wait_for(lambda: offered(dev, "gvisor", "n1"), "a snapshot under gVisor")
            measure(dev, "gvisor", "restored", few, "gvisor_")
        config_set(dev, "standby: 4")
        gone(dev, "snap")
        dev.call("snap")  # a function that is not started has none waiting
        measure(dev, "snap", "standby", options.runs)
        dev.stop()
    finally:
        dev.remove()
    if shutil.which("workerd"):
        measure_workerd(options.runs)


if __name__ == "__main__":
    main()
