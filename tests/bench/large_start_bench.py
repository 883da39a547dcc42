#!/usr/bin/env python3
"""Imports and starts of a function that loads fp16 weights from its image, with the default limits.

    tests/bench/large_start_bench.py BUILD [--weights MIB] [--init SECONDS] [--runs N] [--folder DIRECTORY] [--check]

Prints `name value unit` lines. An answer reads every page of the weights. --check fails unless these hold:

    large_import_again_share   at most 20 %: of the chunks that the first import uploaded, after a file was added
    large_disk_ratio           at most 1.3: the first answer of a restarted agent, against the floor
    large_disk_memory_ratio    at most 1.15: the memory that this answer takes, against the weights

The floor is the slower of two steps that no restore can avoid: a direct read of the snapshot's files, and filling as much fresh memory.
"""
import argparse
import concurrent.futures
import ctypes
import glob
import mmap
import os
import re
import shutil
import signal
import statistics
import struct
import sys
import time
from collections.abc import Callable

import benchlib
from benchlib import show

MIB = 1 << 20
BLOCK = 4 * MIB
SECONDS = 600
BOUNDS = {"large_import_again_share": 20, "large_disk_ratio": 1.3, "large_disk_memory_ratio": 1.15}
PROGRAM = """
import os, time
time.sleep({init})
weights = bytearray(os.path.getsize("/weights"))
with open("/weights", "rb") as f:
    f.readinto(weights)
def handle(p):
    return len(weights[::4096])
"""


def weights_write(path: str, mib: int) -> None:
    """Random low bytes, and the high bytes of normally distributed numbers: a compressor saves a little, as of a trained model."""
    spread = statistics.NormalDist(0, 0.02)
    high = bytes(struct.pack("<e", spread.inv_cdf(n / 257))[1] for n in range(1, 257))
    with open(path, "wb") as f:
        for _ in range(mib):
            numbers = bytearray(os.urandom(MIB))
            numbers[1::2] = numbers[1::2].translate(high)
            f.write(numbers)
    os.chmod(path, 0o644)


def timed_ms(step: Callable[[], object]) -> float:
    start = time.monotonic()
    step()
    return (time.monotonic() - start) * 1000


def in_threads(count: int, work: Callable[[int], None]) -> None:
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        list(pool.map(work, range(count)))


def read_floor_ms(paths: list[str]) -> float:
    def read(thread: int) -> None:
        with mmap.mmap(-1, BLOCK) as aligned:
            for path in paths:
                fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
                for offset in range(thread * BLOCK, os.fstat(fd).st_size, 4 * BLOCK):
                    os.preadv(fd, [aligned], offset)
                os.close(fd)

    return timed_ms(lambda: in_threads(4, read))


def fill_floor_ms(size: int, pause: float) -> float:
    """A virtual machine returns free memory to its host after a while. The pauses let the floor and the start both pay for fresh pages."""
    data = os.urandom(BLOCK)
    time.sleep(pause)  # lint: allow sleep-in-test: the host takes the free memory meanwhile
    memory_file = ctypes.CDLL(None).memfd_create(b"floor", 0)  # Portable builds of Python lack os.memfd_create.
    with open(memory_file, "wb") as f:
        def fill(thread: int) -> None:
            for offset in range(thread * BLOCK, size, 2 * BLOCK):
                os.pwrite(f.fileno(), data, offset)

        took = timed_ms(lambda: in_threads(2, fill))
    time.sleep(pause)  # lint: allow sleep-in-test: the host takes the free memory meanwhile
    return took


def memory_mib() -> float:
    """The machine's page cache, shared memory and anonymous memory."""
    with open("/proc/meminfo", encoding="ascii") as f:
        return sum(map(int, re.findall(r"^(?:Cached|AnonPages): +(\d+)", f.read(), re.M))) / 1024


class Run:
    def __init__(self, dev: benchlib.Cluster, options: argparse.Namespace) -> None:
        self.dev, self.options = dev, options
        self.figures: dict[str, float] = {}

    def show(self, name: str, value: float, unit: str) -> None:
        self.figures[f"large_{name}"] = value
        show(f"large_{name}", value, unit)

    def snapshot(self, node: str) -> dict:
        rows = [row for row in self.dev.rows("snapshot", "list", "large") if row["node"] == node]
        if rows and rows[0]["state"] in ("refused", "failed", "quarantined"):
            sys.exit(self.dev.skep("snapshot", "why", "large").stdout.decode())
        return rows[0] if rows and rows[0]["state"] == "offered" else {}

    def snapshot_files(self) -> list[str]:
        return glob.glob(f"{self.dev.data}/n1/data/snapshots/*.chunks")

    def scaled_to_zero(self) -> None:
        benchlib.wait_for(lambda: not self.dev.ps("large"), "no instance", SECONDS)

    def answer_ms(self, name: str) -> float:
        said = self.dev.skep("call", "large", "--time")
        if int(said.stdout) != self.options.weights * MIB // 4096:
            sys.exit(f"a wrong answer: {said.stdout!r}")
        took = float(re.findall(r"^answer +([0-9.]+) ms", said.stderr.decode(), re.M)[0])
        self.show(f"{name}_answer", took, "ms")
        return took

    def imports(self) -> None:
        root = os.path.join(self.dev.folder, "root")
        benchlib.run([os.path.join(benchlib.HERE, "../../deploy/build-python-image.sh"), "--installed", root])
        weights_write(f"{root}/weights", self.options.weights)
        uploaded = []
        for name in ("import", "import_again"):
            self.show(name, timed_ms(lambda: uploaded.append(self.dev.rows("image", "import", "large", root)[0]["uploaded_chunks"])), "ms")
            with open(f"{root}/etc/added", "wb") as f:
                f.write(os.urandom(20000))
        self.show("import_again_share", 100 * uploaded[1] / uploaded[0], "%")
        shutil.rmtree(root)

    def first_node(self) -> None:
        with self.dev.first_start_by_call("large"):
            self.dev.deploy_python("large", PROGRAM.format(init=self.options.init), image="large", snapshot="memory", timeout="10m",
                                   startup_timeout="10m", scaling="{idle: 200ms}", resources=f"{{cpu: 1, memory: {self.options.weights + 512}Mi}}")
        self.dev.skep("node", "cordon", "n2")
        self.answer_ms("first_node")
        stored = timed_ms(lambda: benchlib.wait_for(lambda: self.snapshot("n1").get("stored_bytes"), "the snapshot is on disk", SECONDS))
        self.show("stored_after_answer", stored, "ms")
        self.show("snapshot_on_disk", sum(map(os.path.getsize, self.snapshot_files())) / MIB, "MiB")
        self.scaled_to_zero()
        self.answer_ms("open")

    def restart(self) -> None:
        """Afterwards, nothing of the node's snapshots and images is in the page cache."""
        boot = self.dev.rows("node", "show", "n1")[0]["boot"]
        self.dev.kill("n1", signal.SIGTERM)
        for path in self.snapshot_files() + glob.glob(f"{self.dev.vault('n1')}/images/*.erofs"):
            with open(path, "rb") as f:
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        self.dev.restart("n1")
        benchlib.wait_for(lambda: self.dev.rows("node", "show", "n1")[0]["boot"] != boot and self.snapshot("n1"), "n1 offers it again", SECONDS)

    def from_disk(self) -> None:
        ratios, memory = [], []
        for _ in range(self.options.runs):
            self.scaled_to_zero()
            self.restart()
            read = read_floor_ms(self.snapshot_files())
            fill = fill_floor_ms(self.options.weights * MIB, min(4, self.options.weights / 256))
            self.show("floor_read", read, "ms")
            self.show("floor_fill", fill, "ms")
            before = memory_mib()
            ratios.append(self.answer_ms("disk") / max(read, fill))
            memory.append(memory_mib() - before)
        self.show("disk_ratio", statistics.median(ratios), "times")
        self.show("disk_memory_ratio", statistics.median(memory) / self.options.weights, "times")

    def new_node(self) -> None:
        self.dev.skep("node", "cordon", "n1")
        self.dev.skep("node", "uncordon", "n2")
        self.scaled_to_zero()
        answer = self.answer_ms("new_node")
        (fetch,) = benchlib.wait_for(lambda: re.findall(r"snapshot fetched.* ms=(\d+)", self.dev.log("n2")), "n2 has the snapshot", SECONDS)
        self.show("snapshot_fetch", int(fetch), "ms")
        self.show("new_node_to_fetch_ratio", answer / max(int(fetch), 1), "times")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--weights", type=int, default=1024, help="in MiB")
    parser.add_argument("--init", type=int, default=0, help="seconds that loading takes besides reading the weights")
    parser.add_argument("--runs", type=int, default=3, help="restarts of the agent")
    parser.add_argument("--folder", help="for the cluster; its filesystem must support O_DIRECT")
    parser.add_argument("--check", action="store_true")
    options = parser.parse_args()
    cluster = benchlib.Cluster(options.build, options.folder, schedulers=1, agents=2)
    cluster.gvisor = False
    with cluster as dev:
        run = Run(dev, options)
        run.imports()
        run.first_node()
        run.from_disk()
        run.new_node()
    over = [f"{name} is over {bound}" for name, bound in BOUNDS.items() if run.figures[name] > bound]
    if options.check and over:
        sys.exit("; ".join(over))


if __name__ == "__main__":
    main()
