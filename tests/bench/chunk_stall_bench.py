#!/usr/bin/env python3
"""How long work on chunks keeps a scheduler's event loop from other work.

    tests/bench/chunk_stall_bench.py BUILD [--files N] [--mib N]

`import` sends an image of --mib MiB to three schedulers. `collect` removes --files unreferenced chunks from one directory of the leader's store.
Meanwhile, a client asks the leader for its settings again and again. Prints the longest response, and the CPU time of the loop's thread: the most
during one response, which other load on the machine hardly changes.
"""

import argparse
import http.client
import json
import os
import pathlib
import ssl
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor, wait

from benchlib import Cluster, show, wait_for


def measure(dev: Cluster, name: str, work: Callable[[], object]) -> None:
    web = json.loads(pathlib.Path(dev.contexts).with_name("web.json").read_text())
    connection = http.client.HTTPSConnection(web["url"].removeprefix("https://"), context=ssl.create_default_context(cafile=web["ca"]))
    connection.connect()
    schedstat = pathlib.Path(f"/proc/{dev.pid(dev.elected())}/schedstat")
    longest, cpu_ns = 0.0, [int(schedstat.read_text().split()[0])]
    with ThreadPoolExecutor() as pool:
        running = pool.submit(work)
        while not wait([running], timeout=0.002).done:
            began = time.monotonic()
            connection.request("GET", "/api/v1/queries/settings", headers={"Authorization": f"Bearer {web['token']}"})
            response = connection.getresponse()
            assert response.read() and response.status == 200, response.status
            longest = max(longest, time.monotonic() - began)
            cpu_ns.append(int(schedstat.read_text().split()[0]))
        running.result()
    show(f"{name}_response_max", longest * 1000, "ms")
    show(f"{name}_loop_cpu_max", max(after - before for before, after in zip(cpu_ns, cpu_ns[1:])) / 1e6, "ms")


def collect(dev: Cluster, leader: str) -> None:
    dev.skep("image", "gc")
    wait_for(lambda: "unreferenced chunks removed" in dev.log(leader), "the collection")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--files", type=int, default=8600)
    parser.add_argument("--mib", type=int, default=64)
    args = parser.parse_args()
    dev = Cluster(args.build)
    dev.election_timeout, dev.gvisor = "5s", False
    with dev:
        root = pathlib.Path(dev.folder, "image")
        root.mkdir()
        (root / "weights").write_bytes(os.urandom(args.mib << 20))
        measure(dev, "import", lambda: dev.skep("image", "import", "model", root))
        leader = dev.elected()
        directory = pathlib.Path(dev.data, leader, "data", "chunks", "00")
        directory.mkdir(exist_ok=True)
        for number in range(args.files):
            path = directory / f"{number:062x}"
            path.write_bytes(b"x")
            os.utime(path, (1, 1))
        measure(dev, "collect", lambda: collect(dev, leader))


if __name__ == "__main__":
    main()
