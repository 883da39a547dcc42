#!/usr/bin/env python3
"""The CPU time of moving a model, against the floor of the same run (transfer_floor.py).

    tests/bench/bytes_bench.py BUILD [--weights MIB] [--folder DIRECTORY] [--check]

Prints `name value unit` lines. Wall time would say little, because all daemons share this machine. --check fails above these ratios:

    bytes_deployer           2.6    a deploy of a directory, against one send
    bytes_deploy_loop        0.2    the leader's event loop in that deploy, with three schedulers, against one receive
    bytes_fetch_loops        0.1    the loops of the node and the schedulers in a fetch, against both ends
    bytes_node_user          1.35   the node outside the kernel, against the same part of one receive
    bytes_five_nodes_senders 2      the schedulers and the first node while five more nodes start, against one send
    bytes_snapshot_loops     0.2    both agents' loops while a node fetches weights and their snapshot, against both ends
    bytes_volume_put         1.3    the leader and the agent in a copy to a volume, against both ends
"""
import argparse
import contextlib
import os
import pathlib
import resource
import sys
from collections.abc import Callable, Iterator

import benchlib
import transfer_floor
from benchlib import show

MIB = 1 << 20
SECONDS = 600
BOUNDS = {"deployer": 2.6, "deploy_loop": 0.2, "fetch_loops": 0.1, "node_user": 1.35, "five_nodes_senders": 2, "snapshot_loops": 0.2,
          "volume_put": 1.3}
SCHEDULERS = ["s1", "s2", "s3"]
NODES = ["n1", "n2", "n3", "n4", "n5", "n6"]
MEASURES = 'import os\ndef handle(p): return os.path.getsize("weights/model.bin")\n'
COPIES = 'kept = open("weights/model.bin", "rb").read()\ndef handle(p): return len(kept)\n'


def stat_seconds(path: str) -> tuple[float, float]:
    """User and system time."""
    fields = pathlib.Path(path).read_text(encoding="ascii", errors="replace").rpartition(")")[2].split()
    return int(fields[11]) / os.sysconf("SC_CLK_TCK"), int(fields[12]) / os.sysconf("SC_CLK_TCK")


def children_seconds() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime


class Run:
    def __init__(self, dev: benchlib.Cluster, mib: int) -> None:
        self.dev, self.mib = dev, mib
        self.ratios: dict[str, float] = {}
        self.project = pathlib.Path(dev.folder, "model")
        self.weights = self.project / "weights" / "model.bin"
        self.weights.parent.mkdir(parents=True)
        self.write_weights()
        self.floor = transfer_floor.measure(str(self.weights), dev.folder)
        show("bytes_floor_send", self.floor.send * 1024 / mib, "s/GiB")
        show("bytes_floor_receive", self.floor.receive * 1024 / mib, "s/GiB")

    def write_weights(self) -> None:
        with self.weights.open("wb") as f:
            for _ in range(self.mib):
                f.write(os.urandom(MIB))

    def write_project(self, name: str, program: str, settings: str) -> None:
        (self.project / "main.py").write_text(program)
        manifest = f"name: {name}\nruntime: python\nhandler: main.py:handle\npackages: {{models: [./weights]}}\ntimeout: 10m\n"
        (self.project / "skep.yaml").write_text(manifest + settings)

    def cpu(self, names: list[str]) -> float:
        return benchlib.cpu_seconds(map(self.dev.pid, names))

    def user(self, name: str) -> float:
        return stat_seconds(f"/proc/{self.dev.pid(name)}/stat")[0]

    def loops(self, names: list[str]) -> float:
        """A daemon's first thread runs its event loop."""
        return sum(sum(stat_seconds(f"/proc/{pid}/task/{pid}/stat")) for pid in map(self.dev.pid, names))

    @contextlib.contextmanager
    def ratio(self, name: str, seconds: Callable[[], float], floor: float) -> Iterator[None]:
        before = seconds()
        yield
        self.ratios[name] = (seconds() - before) / floor
        show(f"bytes_{name}", self.ratios[name], "times")

    def only(self, nodes: list[str]) -> None:
        for node in NODES:
            self.dev.skep("node", "uncordon" if node in nodes else "cordon", node)

    def answer(self, name: str) -> None:
        if int(self.dev.call(name)) != self.mib * MIB:
            sys.exit(f"{name} gave a wrong answer")

    def await_ready(self, name: str, count: int) -> None:
        def ready() -> bool:
            return sum(row["state"] == "ready" for row in self.dev.ps(name)) == count

        benchlib.cluster.wait_for(ready, f"{count} ready instances", SECONDS, pause=0.5)

    def model(self) -> None:
        self.write_project("model", MEASURES, "resources: {cpu: 0.1, gpu: {count: 1}}\nscaling: {min: 6, max: 6}\n")
        self.only([])
        leader = self.dev.elected()
        with self.ratio("deploy_loop", lambda: self.loops([leader]), self.floor.receive), self.ratio("deployer", children_seconds, self.floor.send):
            self.dev.skep("deploy", "--at-once", self.project)
        with self.ratio("fetch_loops", lambda: self.loops(["n1", *SCHEDULERS]), self.floor.both), \
                self.ratio("node_user", lambda: self.user("n1"), self.floor.receive_user):
            self.only(["n1"])
            self.answer("model")
        with self.ratio("five_nodes_senders", lambda: self.cpu(["n1", *SCHEDULERS]), self.floor.send):
            self.only(NODES)
            self.await_ready("model", len(NODES))
        self.dev.skep("function", "delete", "model", "--yes")

    def has_snapshot(self, node: str) -> bool:
        return any(row["node"] == node and row["state"] == "offered" and row["stored_bytes"] for row in self.dev.rows("snapshot", "list", "copy"))

    def snapshot(self) -> None:
        self.write_weights()
        self.write_project("copy", COPIES, f"snapshot: memory\nresources: {{cpu: 1, memory: {self.mib + 512}Mi}}\nscaling: {{idle: 1s}}\n"
                                           "startup_timeout: 10m\n")
        self.only(["n1"])
        self.dev.skep("deploy", "--at-once", self.project)
        self.answer("copy")
        benchlib.wait_for(lambda: self.has_snapshot("n1"), "the snapshot is stored", SECONDS)
        self.only(["n2"])
        self.await_ready("copy", 0)
        with self.ratio("snapshot_loops", lambda: self.loops(["n1", "n2"]), self.floor.both):
            self.answer("copy")
            benchlib.wait_for(lambda: "snapshot fetched" in self.dev.log("n2"), "n2 has the snapshot", SECONDS)

    def volume(self) -> None:
        self.only(["n3"])
        leader = self.dev.elected()
        with self.ratio("volume_put", lambda: self.cpu([leader, "n3"]), self.floor.both):
            self.dev.skep("volume", "put", "data", self.weights, "/")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("build")
    parser.add_argument("--weights", type=int, default=1024, help="in MiB")
    parser.add_argument("--folder", help="for the cluster, which needs 20 times the weights")
    parser.add_argument("--check", action="store_true")
    options = parser.parse_args()
    cluster = benchlib.Cluster(options.build, options.folder, schedulers=len(SCHEDULERS), agents=len(NODES))
    cluster.gvisor, cluster.gpus, cluster.stop_seconds = False, 1, SECONDS
    cluster.election_timeout = benchlib.cluster.STABLE_ELECTION_TIMEOUT
    cluster.environ["XDG_CACHE_HOME"] = os.path.join(cluster.folder, "cache")
    with cluster as dev:
        run = Run(dev, options.weights)
        run.model()
        run.snapshot()
        run.volume()
    over = [f"bytes_{name} is over {bound}" for name, bound in BOUNDS.items() if run.ratios[name] > bound]
    if options.check and over:
        sys.exit("; ".join(over))


if __name__ == "__main__":
    main()
