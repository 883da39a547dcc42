#!/usr/bin/env python3
"""Transfers to and from a node with a round trip of 40 ms, beside plain TCP over the same link. Needs root.

    tests/bench/distant_bench.py BUILD [--seconds N]

Prints `name value unit` lines: the median of several transfers of 32 MB. Plain TCP opens a connection for each, and a request uses
the node's connection to the gateway, as it would in a cluster.
"""
import argparse
import os
import socket
import statistics
import threading
import time
from collections.abc import Callable

from benchlib import show

import transfer_server
from distant import DistantCluster

SIZE, ROUND_TRIP_MS = 32_000_000, 40
BODY = transfer_server.body(SIZE)


def drain(source: socket.socket) -> None:
    left, space = SIZE, bytearray(1 << 20)
    while left > 0:
        count = source.recv_into(space)
        assert count > 0, "the connection has ended early"
        left -= count


def over_tcp(cluster: DistantCluster, upwards: bool) -> None:
    with cluster.network.on("n1"):
        listener = socket.create_server((cluster.network.address("n1"), 0))

    def serve() -> None:
        with listener.accept()[0] as peer:
            if upwards:
                drain(peer)
            peer.sendall(b"." if upwards else BODY)

    server = threading.Thread(target=serve)
    server.start()
    with listener, socket.create_connection(listener.getsockname()) as client:
        if upwards:
            client.sendall(BODY)
            client.recv(1)
        else:
            drain(client)
        server.join()


def seconds_of(transfer: Callable[[], object]) -> float:
    began = time.monotonic()
    transfer()
    return time.monotonic() - began


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--seconds", type=float, default=10, help="for each direction")
    options = parser.parse_args()
    cluster = DistantCluster(delays={"n1": ROUND_TRIP_MS}, programs=os.path.join(os.path.abspath(options.build), "bin"))
    try:
        cluster.start()
        site = transfer_server.deploy(cluster, "files")

        def download() -> None:
            assert len(site.request("GET", f"/{SIZE}").body) == SIZE

        def upload() -> None:
            assert site.request("PUT", "/", BODY).body == b"%d" % SIZE

        for name, transfer in (("download", download), ("upload", upload)):
            ours: list[float] = []
            plain: list[float] = []
            while not ours or sum(ours) + sum(plain) < options.seconds:
                plain.append(seconds_of(lambda: over_tcp(cluster, name == "upload")))
                ours.append(seconds_of(transfer))
            show(f"{name}_tcp", statistics.median(plain), "s")
            show(name, statistics.median(ours), "s")
            show(f"{name}_first", ours[0], "s")
            show(f"{name}_ratio", statistics.median(ours) / statistics.median(plain), "x")
    finally:
        cluster.stop()


if __name__ == "__main__":
    main()
