"""Makes the suite's mount namespace look like a host with one GPU: the tests' fake driver, installed as NVIDIA's is, and no CDI file."""

import os
import shutil
import stat
import subprocess

VERSION = "580.95.05"
NVML = f"""count=1
driver={VERSION}
cuda=13000
0.uuid=GPU-00000000-0000-0000-0000-000000000000
0.name=NVIDIA L4
0.total={24 << 30}
0.used={1 << 20}
0.procs=0
0.minor=0
"""
NULL, ZERO = os.makedev(1, 3), os.makedev(1, 5)
NODES = {"nvidia0": ZERO, "nvidiactl": NULL, "nvidia-uvm": NULL}


def run(*words):
    subprocess.run([str(word) for word in words], check=True)


def overlay(directory, scratch):
    """Lets this namespace write to a directory of the host."""
    upper, work = scratch / f"{directory[1:]}.upper", scratch / f"{directory[1:]}.work"
    upper.mkdir()
    work.mkdir()
    run("mount", "-t", "overlay", "overlay", "-o", f"lowerdir={directory},upperdir={upper},workdir={work}", directory)


def install(build, directory):
    directory.mkdir(exist_ok=True)
    run("mount", "-t", "tmpfs", "-o", "mode=755", "tmpfs", directory)
    for name in "lib64", "bin", "pts":
        (directory / name).mkdir()
    shutil.copy(build / "tests/libfake_cuda.so", directory / f"lib64/libcuda.so.{VERSION}")
    shutil.copy(build / "tests/libfake_nvml.so", directory / f"lib64/libnvidia-ml.so.{VERSION}")
    (directory / "lib64/libcuda.so").symlink_to("libcuda.so.1")
    (directory / "bin/nvidia-smi").write_text("#!/bin/sh\necho 'GPU 0: NVIDIA L4'\n")
    (directory / "bin/nvidia-smi").chmod(0o755)
    (directory / "nvml").write_text(NVML)
    os.environ["FAKE_NVML_FILE"] = str(directory / "nvml")
    os.environ["PATH"] += f":{directory}/bin"

    run("ldconfig", "-n", directory / "lib64")
    run("ldconfig", "-X", "-i", "-C", directory / "ld.so.cache", directory / "lib64")
    run("mount", "--bind", directory / "ld.so.cache", "/etc/ld.so.cache")

    run("mount", "--bind", "/dev/pts", directory / "pts")
    overlay("/dev", directory)
    run("mount", "--move", directory / "pts", "/dev/pts")
    run("mount", "-t", "tmpfs", "tmpfs", "/dev/shm")
    for name, device in NODES.items():
        os.mknod(f"/dev/{name}", stat.S_IFCHR, device)
        os.chmod(f"/dev/{name}", 0o666)


def remove(directory):
    subprocess.run(["umount", "--lazy", directory], check=False)
