"""Requests and limits on a small node, with and without GPUs, and errors that name a manifest key."""

import contextlib
import json
import os
import re
import signal
from pathlib import Path
from typing import Any

from cluster import FAILED, HOLD, ClusterCase, wait_for

MIB = 1 << 20
CODE = """
import ctypes, os, shutil, socket, time
kept = []
def take(mib):
    kept.extend(b"x" * (1 << 20) for _ in range(mib))
    return len(kept)
def size(path):
    return shutil.disk_usage(path).total >> 20
def load(directory='/tmp'):
    library = next(line.split()[-1] for line in open("/proc/self/maps") if "/libc." in line)
    return ctypes.CDLL(shutil.copyfile(library, f"{directory}/copy.so")).abs(-1)
def handle(expression):
    return eval(expression)
"""


class SizedNode(ClusterCase):
    AGENTS, MEMORY_MIB = 1, 1024

    @classmethod
    def prepare(cls) -> None:
        cls.cluster.skep("setting", "set", "isolation.interval", "0s")
        config = Path(cls.cluster.data, "n1", "config.yaml")
        config.write_text(re.sub(r"capacity: \{.*\}", f"capacity: {{cpu: 4, memory: {cls.MEMORY_MIB}Mi}}", config.read_text()))
        cls.cluster.kill("n1", signal.SIGTERM)
        cls.cluster.restart("n1")
        wait_for(lambda: cls.cluster.nodes()["n1"]["memory_bytes"] == cls.MEMORY_MIB * MIB, "the node has its new capacity")

    def tearDown(self) -> None:
        for row in self.cluster.rows("function", "list"):
            self.cluster.skep("function", "delete", row["name"], "--yes")
        wait_for(lambda: not self.cluster.ps(), "the instances have ended")

    def deploy(self, name: str, at_load: str = "", **keys: str) -> str:
        return self.cluster.deploy_python(name, CODE + at_load, scaling="{max: 1, idle: 1h}", **keys).stderr.decode()

    def value(self, name: str, expression: str) -> Any:
        return json.loads(self.cluster.call(name, json.dumps(expression)))

    def error(self, name: str, expression: str, says: str) -> None:
        self.fails(FAILED, "call", name, "--data", json.dumps(expression), says=says)


class Sizes(SizedNode):
    def cpu_quota(self, name: str) -> str:
        return self.quota_in(Path(self.cluster.data, "n1/data/instances", self.cluster.ps(name)[0]["instance"], "meta.json"))

    def quota_in(self, meta: Path) -> str:
        group = json.loads(meta.read_text())["cgroup"]
        files = Path(f"/sys/fs/cgroup/cpu/{group}/cpu.cfs_quota_us"), Path(f"/sys/fs/cgroup/{group}/cpu.max")
        return next((file.read_text().split()[0] for file in files if file.exists()), "")

    def test_a_function_without_sizes_exceeds_its_requests(self) -> None:
        self.deploy("model", "take(270)")
        self.assertEqual(self.value("model", "[size('/tmp'), size('/dev/shm'), load(), os.cpu_count()]"), [256, 256, 1, 1])
        self.assertEqual(self.cluster.nodes()["n1"]["memory_reserved_bytes"], 320 * MIB)
        self.cluster.kill("n1", signal.SIGTERM)
        self.cluster.restart("n1")
        wait_for(lambda: self.cluster.skep("call", "model", "--data", '"1"', check=False).returncode == 0, "the agent is back")
        self.assertIn(self.cpu_quota("model"), ("-1", "max"))
        self.error("model", "take(300)", "memory limit of 512 MiB reached; raise resources.memory")

    def test_a_leak_ends_neither_a_larger_neighbor_nor_a_daemon(self) -> None:
        self.deploy("neighbor", resources="{memory: 768Mi}")
        self.deploy("leak")
        self.value("neighbor", "take(720)")
        self.error("leak", "take(2000)", r"machine ran out of memory; its peak was \d+ MiB; reserve that memory with resources.memory")
        self.assertEqual(self.value("neighbor", "take(0)"), 720)
        self.assertEqual(self.cluster.nodes()["n1"]["state"], "ready")

    def test_a_pair_sets_the_limits_and_why_reports_throttling(self) -> None:
        self.deploy("pair", resources="{cpu: [10m, 50m], memory: [32Mi, 128Mi]}")
        self.assertEqual(self.value("pair", "int(os.environ['SKEP_MEMORY'])"), 128 * MIB)
        self.assertEqual((self.cpu_quota("pair"), self.cluster.nodes()["n1"]["memory_reserved_bytes"]), ("5000", 32 * MIB))
        wait_for(lambda: self.value("pair", "sum(range(10**6))") and b"by its CPU limit of 50m" in self.cluster.skep("why", "pair").stdout,
                 "skep why reports the throttling")

    def test_the_cpu_limit_holds_for_the_instance_of_a_snapshot(self) -> None:
        def limited() -> int:
            with contextlib.suppress(OSError, ValueError):  # An instance is being made or removed.
                return [self.quota_in(meta) for meta in Path(self.cluster.data, "n1/data/instances").glob("*/meta.json")].count("70000")
            return 0

        self.deploy("saved", HOLD + "def before_snapshot(): hold('go')", resources="{cpu: [100m, 700m], memory: 64Mi}", snapshot="memory")
        self.value("saved", "1")
        wait_for(lambda: limited() == 2, "both instances have the quota")
        self.cluster.release("saved", "go")

    def test_a_quota_keeps_the_request_as_the_limit(self) -> None:
        self.cluster.skep("namespace", "create", "team")
        self.cluster.skep("setting", "set", "namespace.team.memory", "1Gi")
        self.assertIn("memory quota, so 256Mi is both the request and the limit of team/f", self.deploy("team/f"))
        self.assertEqual(self.value("team/f", "int(os.environ['SKEP_MEMORY'])"), 256 * MIB)
        self.assertIn(b"no changes", self.cluster.skep("deploy", Path(self.cluster.folder, "code/team/f"), "--plan").stdout)

    def test_failed_calls_name_the_key(self) -> None:
        self.deploy("small", resources="{tmp: 8Mi, tmp_exec: no}")
        self.error("small", "load()", "set resources.tmp_exec: yes")
        self.error("small", "open('/tmp/f', 'wb').write(bytes(9 << 20))", "No space left on device; raise resources.tmp")
        self.cluster.deploy_files("shell", {}, command="[sh, -c, 'for i in $(seq 20); do sleep 1 & done']", resources="{processes: 8}")
        self.fails(FAILED, "call", "shell", says="raise resources.processes")

    def test_failed_starts_name_the_key(self) -> None:
        self.deploy("offline", "socket.getaddrinfo('db.invalid', 80)")
        self.error("offline", "1", "could not start: .*; set network.egress")
        self.deploy("slow", "time.sleep(600)", startup_timeout="200ms")
        self.error("slow", "1", "raise startup_timeout")


class GpuSizes(SizedNode):
    GPUS, MEMORY_MIB = 4, 12 << 10
    SIZES = "[int(os.environ['SKEP_MEMORY']) >> 20, size('/dev/shm'), size('/tmp'), len(os.sched_getaffinity(0))]"

    def test_an_instance_gets_the_part_of_the_node_that_its_gpus_are(self) -> None:
        self.deploy("half", resources="{gpu: {count: 2}}")
        self.deploy("quarter", resources="{gpu: {count: 1}}")
        self.assertEqual(self.value("half", self.SIZES), [6144, 3072, 3072, min(2, len(os.sched_getaffinity(0)))])
        self.assertEqual(self.value("quarter", self.SIZES), [4096, 2048, 2048, 1])
        self.assertEqual(self.cluster.nodes()["n1"]["memory_reserved_bytes"], 2 * 4096 * MIB)
        self.assertEqual(self.cluster.rows("function", "show", "half")[0]["sized_by_gpus"], "memory,cpu")
        self.assertIn(b"holds 50% of the GPUs of n1; it may use 6Gi of memory, and sees 2 CPUs", self.cluster.skep("why", "half").stdout)

    def test_the_kernel_kills_an_instance_that_may_grow_before_its_neighbors(self) -> None:
        self.deploy("half", resources="{gpu: {count: 2}}")
        self.deploy("quarter", resources="{gpu: {count: 1}}")
        score = "int(open('/proc/self/oom_score_adj').read())"
        self.assertEqual([self.value("half", score), self.value("quarter", score)], [1000, 500])

    def test_a_quota_keeps_the_requests(self) -> None:
        self.cluster.skep("namespace", "create", "team")
        self.cluster.skep("setting", "set", "namespace.team.memory", "10Gi")
        self.cluster.skep("setting", "set", "namespace.team.cpu", "4")
        self.deploy("team/f", resources="{gpu: {count: 4}}")
        self.assertEqual(self.value("team/f", self.SIZES), [4096, 2048, 2048, 1])

    def test_kernels_are_kept_in_a_cache_and_load_from_there(self) -> None:
        self.deploy("kernels", resources="{gpu: {count: 1}}", env="{VLLM_CACHE_ROOT: /own}",
                    volumes="{/cache: {cache: kernels, size: 64Mi}, /data: {cache: data, size: 64Mi, exec: no}}")
        found = self.value("kernels", "[load('/cache'), os.environ['TRITON_CACHE_DIR'], os.environ['VLLM_CACHE_ROOT']]")
        self.assertEqual(found, [1, "/cache/triton", "/own"])
        self.error("kernels", "load('/data')", "add exec: yes")
