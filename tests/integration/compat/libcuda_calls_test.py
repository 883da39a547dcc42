"""Compares the system calls of NVIDIA's real libcuda in a GPU cell with those of an unprivileged process outside.

docs/internals/libcuda.md must explain each call that only one side makes, or that ends differently.
"""

import fnmatch
import os
import pathlib
import re
import subprocess
import tempfile
import unittest

import libcuda

PAGE = pathlib.Path(__file__).resolve().parents[3] / "docs/internals/libcuda.md"
DEVICES = ["/dev/nvidiactl", "/dev/nvidia0", "/dev/nvidia-uvm"]

# Imitates a loaded driver in a private mount namespace. The kernel lets a cell mount /proc only while the host has one that nothing covers.
HOST = r"""
set -e
for directory in /dev /proc/driver /sys/module; do mount -t tmpfs -o mode=755 tmpfs $directory; done
mkdir /dev/shm /dev/proc /proc/driver/nvidia /sys/module/nvidia /sys/module/nvidia_uvm
mount -t proc proc /dev/proc
echo live | tee /sys/module/nvidia/initstate >/sys/module/nvidia_uvm/initstate
printf 'ModifyDeviceFiles: %s\nDeviceFileUID: 0\nDeviceFileGID: 0\nDeviceFileMode: 438\n' $MODIFY >/proc/driver/nvidia/params
for node in null:3 zero:5 full:7 random:8 urandom:9 nvidia0:5 nvidia-uvm:5; do mknod -m 666 /dev/${node%:*} c 1 ${node#*:}; done
mknod -m 666 /dev/nvidiactl c $CONTROL
exec "$@"
"""
# The library verifies the node's number, mode and owner. No driver is behind the node.
REAL_NUMBER = {"MODIFY": "1", "CONTROL": "195 255"}
# Only version 535 accepts a node that is /dev/zero, and then sends its first request.
ZERO = {"MODIFY": "0", "CONTROL": "1 5"}
# These depend on the timing of threads and on the layout of memory.
UNSTABLE = {"futex", "brk", "munmap", "exit_group"}


def calls_of(trace):
    """Returns the set of "NAME PATH-OR-REQUEST RESULT" in the output of strace."""
    calls = set()
    for name, arguments, error in re.findall(r"^(\w+)\((.*)\) += (?:-1 (\w+))?", trace, re.MULTILINE):
        subject = re.search(r"0x\w+" if name == "ioctl" else r'(?<=")/[^"]*', arguments)
        if name not in UNSTABLE:
            words = [name.replace("openat", "open"), subject and re.sub(r"(?<=/)\d+(?=/|$)", "N", subject[0]), error or "ok"]
            calls.add(" ".join(filter(None, words)))
    return calls


def traced(host, launcher, library):
    """Returns the result of cuInit, and the calls of the main thread from the opening of the library on."""
    with tempfile.TemporaryDirectory(prefix="skep-libcuda-") as directory:
        strace = ["strace", "-ff", "-s0", "-Xraw", "-o", f"{directory}/trace"]
        done = subprocess.run(["unshare", "--mount", "--net", "sh", "-c", HOST, "sh", *strace, *launcher, *libcuda.init_command(library)],
                              env={**os.environ, **host}, stdout=subprocess.PIPE, text=True, check=True, timeout=120, umask=0o22)
        traces = [path.read_text() for path in pathlib.Path(directory).iterdir()]
    assert "skep refused" not in done.stdout, done.stdout  # A refused ioctl has the same result as one that a stand-in does not know.
    (trace,) = [text for text in traces if 'execve("/usr/bin/python3"' in text]
    return int(done.stdout.split()[-1]), calls_of(trace.rpartition("\nexecve(")[2].partition(f'"{library}"')[2])


@unittest.skipUnless(os.geteuid() == 0, "device nodes need root")
class Calls(unittest.TestCase):
    maxDiff = None

    def compare(self, version, host=REAL_NUMBER, reached="open /dev/nvidiactl ENXIO"):
        library = libcuda.find(version)
        explained = re.findall(r"`((?:cell|host): [^`]+)`", PAGE.read_text())
        cell = [os.environ["SKEP_CELL_EXEC"], "-M256", f"-m{library}:{library}", *(f"-g{device}" for device in DEVICES)]
        expected, outside = traced(host, libcuda.UNPRIVILEGED, library)
        result, inside = traced(host, cell, library)
        differences = [f"cell: {call}" for call in inside - outside] + [f"host: {call}" for call in outside - inside]
        self.assertEqual(sorted(line for line in differences if not any(fnmatch.fnmatch(line, known) for known in explained)), [])
        self.assertEqual(result, expected)
        self.assertIn(reached, inside)

    def test_every_difference_is_explained_535(self):
        self.compare(535)
        self.compare(535, ZERO, "open /dev/nvidiactl ok")

    def test_every_difference_is_explained_575(self):
        self.compare(575)

    def test_every_difference_is_explained_595(self):
        self.compare(595)
