"""Runs a suite in network, mount, process and IPC namespaces of its own, with no way out: whatever happens to the suite, they end
with it, and with them every process, address, mount and file that it made."""

import ctypes
import os
import shutil
import signal
import subprocess
import sys

from cluster import cmdline, collect_orphans, pid_alive

INSIDE = "SKEP_CHAOS_INSIDE"
FOLDER = "/mnt"  # a file system of our own is mounted there, where only the suite sees it: nothing can stay behind
PR_SET_PDEATHSIG = 1
SKIPPED = 77


def run_inside(name, program, tools):
    """Runs the program again with the same arguments and INSIDE set; returns its exit status."""
    for tool in ("unshare", *tools):
        if shutil.which(tool) is None:
            print(f"SKIP {name}: {tool} is not installed")
            return SKIPPED
    if os.geteuid() != 0:
        print(f"SKIP {name}: cells need root")
        return SKIPPED

    def die_with_parent():
        ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)

    args = ["unshare", "--net", "--mount", "--ipc", "--pid", "--fork", "--kill-child", "--mount-proc", sys.executable, "-B",
            os.path.abspath(program), *sys.argv[1:]]
    process = subprocess.Popen(args, env={**os.environ, INSIDE: "1"}, preexec_fn=die_with_parent)

    def stop(*_):
        process.kill()

    signal.signal(signal.SIGTERM, stop)
    signal.signal(signal.SIGINT, stop)
    code = process.wait()
    return code if code >= 0 else 128 - code


def left():
    """Processes of this process namespace other than this one."""
    collect_orphans()
    pids = [int(name) for name in os.listdir("/proc") if name.isdigit()]
    return [f"process {pid}: {cmdline(pid)}" for pid in pids if pid != os.getpid() and pid_alive(pid)]


def mount_private(path, size="1g"):
    """A small file system of our own over a folder of the machine's."""
    subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={size},mode=1777", "none", path], check=True)


def unmount_below(directory):
    """Killed daemons leave their mounts, such as the shared volumes of `skep dev`."""
    with open("/proc/self/mountinfo", encoding="utf-8") as f:
        mounts = [line.split()[4] for line in f]
    for mount in reversed(mounts):
        if mount.startswith(f"{directory}/"):
            subprocess.run(["umount", "--lazy", mount], check=True)
