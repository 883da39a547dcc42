#!/usr/bin/env python3
"""vLLM's first token from a memory snapshot, beside a cold start of the same function. The driver is fake, and the GPU worker is a stand-in.

    tests/bench/vllm_bench.py BUILD [--runs N] [--check] [--cuda-build]

Prints `name value unit` lines. It needs micromamba, for the build of PyTorch for CPUs. With --cuda-build, vLLM gets all its packages from PyPI, which
takes 35 GiB of disk. Their imports make the snapshot larger, so its size then has no bound.
"""
import argparse
import json
import os
import statistics
import sys
import time
from pathlib import Path

import benchlib
from vllm_engine import MODEL, REQUIREMENT, START_SECONDS, Engines, server_manifest

MIB = 1 << 20
RESTORED_CPU_SECONDS_MAX = 0.5
STORED_MIB_MAX = {1: 300, 2: 500}  # by the number of workers
CPU_BUILD = {"conda": ["python=3.13", "pytorch-cpu=2.14"], "python": [REQUIREMENT], "models": [MODEL]}
# vLLM's requirements that need CUDA, or PyPI's build of PyTorch.
CUDA_PACKAGES = """torch torchaudio torchvision torchcodec triton pynvvideocodec flashinfer-python tilelang nvidia-cudnn-frontend nvidia-cutlass-dsl
                   quack-kernels tokenspeed-mla humming-kernels fastsafetensors instanttensor""".split()


def use_cpu_build(cluster):
    excluded = Path(cluster.folder, "excluded.txt")
    excluded.write_text("\n".join(CUDA_PACKAGES))
    cluster.environ.update(UV_EXCLUDE=str(excluded), MAMBA_ROOT_PREFIX=f"{cluster.folder}/mamba")


def tree_cpu_seconds(pid):
    """The CPU time of a process and its descendants, also of those that have exited."""
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    own = sum(map(int, fields[11:15])) / os.sysconf("SC_CLK_TCK")
    children = [child for path in Path(f"/proc/{pid}/task").glob("*/children") for child in path.read_text().split()]
    return own + sum(map(tree_cpu_seconds, children))


def first_token(engines, client, name, origin):
    """From zero instances. Returns the seconds until the token, the cell's CPU seconds, and the token."""
    engines.scale(name, 0)
    start = time.monotonic()
    token = client.complete("Bees make", 1)
    seconds = time.monotonic() - start
    (instance,) = engines.cluster.ps(name)
    if instance["origin"] != origin:
        sys.exit(f"{name}: the instance is {instance['origin']}, and not {origin}")
    return seconds, tree_cpu_seconds(engines.cluster.cell_pid("n1", instance["instance"])), token


def measure(engines, workers, options):
    """Yields each figure with its unit, and whether the figure is within its bound."""
    name = f"workers-{workers}"
    keys = server_manifest(name, workers, snapshot=True)
    if not options.cuda_build:
        keys["packages"] = " " + json.dumps(CPU_BUILD)
    engines.deploy_without_start(keys)
    client = engines.client(name)
    cold_seconds, cold_cpu, token = first_token(engines, client, name, "cold")
    snapshot = engines.snapshot(name)
    seconds, cpu, tokens = zip(*(first_token(engines, client, name, "restored") for _ in range(options.runs)))
    if set(tokens) != {token}:
        sys.exit(f"{name}: a restored instance gave another token")
    yield "cold_s", cold_seconds, "s", True
    yield "cold_cpu_s", cold_cpu, "s", True
    yield "restored_s", statistics.median(seconds), "s", True
    yield "restored_cpu_s", statistics.median(cpu), "s", statistics.median(cpu) <= RESTORED_CPU_SECONDS_MAX
    yield "snapshot_mib", snapshot["memory_bytes"] / MIB, "MiB", True
    stored_mib = snapshot["stored_bytes"] / MIB
    yield "stored_mib", stored_mib, "MiB", options.cuda_build or stored_mib <= STORED_MIB_MAX[workers]
    engines.cluster.skep("function", "delete", name, "--yes")
    benchlib.wait_for(lambda: not engines.cluster.ps(), "the GPUs are free", START_SECONDS)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("build")
    parser.add_argument("--runs", type=int, default=5)
    parser.add_argument("--check", action="store_true", help="fail if a figure is outside its bound")
    parser.add_argument("--cuda-build", action="store_true", help="install vLLM as users with GPUs do")
    options = parser.parse_args()
    libraries = Path(options.build, "tests").resolve()
    os.environ.update(SKEP_FAKE_NVML=f"{libraries}/libfake_nvml.so", SKEP_FAKE_CUDA=f"{libraries}/libfake_cuda.so")
    missed = []
    with benchlib.Cluster(options.build, schedulers=1) as dev:
        dev.skep("function", "delete", "echo", "--yes")
        engines = Engines(dev, gpus=2)
        if not options.cuda_build:
            use_cpu_build(dev)
        for workers in STORED_MIB_MAX:
            for figure, value, unit, holds in measure(engines, workers, options):
                benchlib.show(f"workers_{workers}_{figure}", value, unit)
                if not holds:
                    missed.append(f"workers_{workers}_{figure}")
    if options.check and missed:
        sys.exit(f"outside their bounds: {', '.join(missed)}")


if __name__ == "__main__":
    main()
