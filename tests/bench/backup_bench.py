#!/usr/bin/env python3
"""What a scheduled backup of unchanged images uploads to SeaweedFS (deploy/install-deps.sh --s3).

    sudo tests/lib/own_network.sh tests/bench/backup_bench.py BUILD [--mib N]

Imports two incompressible images of --mib MiB in all, lets one scheduler store two backups, and verifies the second from the bucket. The bucket has
versioning, so its versions add up to everything that was uploaded. Prints `name value unit` lines, and fails if the second backup uploads 1% of the first.
"""

import argparse
import os
import pathlib
import re
import shutil
import sys
import time
from xml.etree import ElementTree

from benchlib import cluster, show, wait_for
from s3_server import RealBucket

SECONDS = 1800


def image_import(dev: cluster.Cluster, name: str, mib: int) -> None:
    root = pathlib.Path(dev.folder, name)
    root.mkdir()
    with (root / "weights").open("wb") as f:
        for _ in range(mib):
            f.write(os.urandom(1 << 20))
    dev.skep("image", "import", name, root, timeout=SECONDS)
    shutil.rmtree(root)


def uploaded(bucket: RealBucket) -> int:
    total, query = 0, {"versions": ""}
    while True:
        page = ElementTree.fromstring(bucket.request("GET", query=query))
        total += sum(int(row.findtext("{*}Size", "")) for row in page.findall("{*}Version"))
        if page.findtext("{*}IsTruncated") != "true":
            return total
        query |= {"key-marker": page.findtext("{*}NextKeyMarker", ""), "version-id-marker": page.findtext("{*}NextVersionIdMarker", "")}


def backup(dev: cluster.Cluster, bucket: RealBucket, name: str, every: str) -> int:
    def durations() -> list[str]:
        return re.findall(r'event="scheduled backup stored".*took_ms=(\d+)', dev.log("s1"))

    count, before = len(durations()), uploaded(bucket)
    dev.skep("backup", "schedule", "s3://backups/skep", "--every", every, *bucket.options)
    took_ms = wait_for(lambda: durations()[count:], f"the {name} backup", SECONDS)[0]
    dev.skep("backup", "unschedule", "--yes")
    size = uploaded(bucket) - before
    print(f"{name}_uploaded {size} bytes")
    show(f"{name}_time", int(took_ms), "ms")
    return size


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--mib", type=int, default=2048)
    args = parser.parse_args()
    dev = cluster.Cluster(1, 0, os.path.abspath(os.path.join(args.build, "bin")), gvisor=False)
    try:
        with RealBucket("backups") as bucket:
            bucket.enable_versioning()
            dev.start()
            dev.deploy_python("echo", "def handle(p):\n    return p\n")
            for name in ("one", "two"):
                image_import(dev, name, args.mib // 2)
            first, second = backup(dev, bucket, "first", "1h"), backup(dev, bucket, "second", "10s")
            print(f"second_of_first {100 * second / first:.4f} %")
            begin = time.monotonic()
            dev.skep("backup", "verify", "s3://backups/skep/latest", "--cluster-key", f"{dev.data}/cluster.key", *bucket.options, timeout=SECONDS)
            show("verify_time", (time.monotonic() - begin) * 1000, "ms")
        dev.stop()
    finally:
        dev.remove()
    return int(100 * second >= first)


if __name__ == "__main__":
    sys.exit(main())
