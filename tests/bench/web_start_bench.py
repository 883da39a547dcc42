#!/usr/bin/env python3
"""The first response of a FastAPI application that is scaled to zero: cold, and from its memory snapshot.

    tests/bench/web_start_bench.py BUILD [--runs N]

The application is docs/examples/fastapi, run by the Python runner (`asgi`) and by uvicorn (`uvicorn`). Each time is that of one
HTTP request through skep-web, connection included. `restored` is without standby instances, and `standby` with them, which is the
default. Prints `name value unit` lines.
"""

import argparse
import os
import statistics
import sys
import time

from benchlib import cluster, show, wait_for
from start_bench import config_set, gone, offered
from web_apps import EXAMPLE, Site

KINDS = {"asgi": {"runtime": "python", "handler": "app.py:app"}, "uvicorn": {"server": "[/usr/bin/python3, -m, uvicorn, 'app:app', --port, $PORT]"}}


def first_response_ms(dev, name, origin, runs):
    site, times = Site(dev, name), []
    for _ in range(runs * 3):
        gone(dev, name)
        if origin == "standby":
            wait_for(lambda: dev.metric("skep_agent_standby_instances", "n1") > 0, "a standby instance waits")
        begin = time.monotonic()
        response = site.request("GET", "/")
        took = time.monotonic() - begin
        if response.status != 200:
            sys.exit(f"{name}: {response.status} {response.body}")
        if [row["origin"] for row in dev.ps(name)] == [origin]:
            times.append(took * 1000)
        if len(times) == runs:
            return statistics.median(times)
    sys.exit(f"{name} was started {origin} only {len(times)} times")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=10)
    options = parser.parse_args()
    dev = cluster.Cluster(1, 1, programs=os.path.join(os.path.abspath(options.build), "bin"), gvisor=False)
    try:
        dev.start()
        for kind, keys in KINDS.items():
            plain, snap = f"{kind}-cold", f"{kind}-snap"
            config_set(dev, "standby: 0")
            for name, snapshot in ((plain, "none"), (snap, "memory")):
                dev.deploy_files(name, {"app.py": EXAMPLE}, web="{login: none}", snapshot=snapshot, resources="{cpu: 1}", scaling="{idle: 500ms}", **keys)
            dev.call(snap)
            wait_for(lambda: offered(dev, snap, "n1"), "a snapshot")
            cold = first_response_ms(dev, plain, "cold", options.runs)
            show(f"{kind}_cold_p50", cold, "ms")
            for origin in ("restored", "standby"):
                if origin == "standby":
                    gone(dev, snap)
                    config_set(dev, "standby: 4")
                    dev.call(snap)  # Only a function that has been started has standby instances.
                took = first_response_ms(dev, snap, origin, options.runs)
                show(f"{kind}_{origin}_p50", took, "ms")
                show(f"{kind}_{origin}_sooner", cold / took, "times")
        dev.stop()
    finally:
        dev.remove()


if __name__ == "__main__":
    main()
