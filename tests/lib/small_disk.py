"""Puts the data directory of a test cluster's daemon on a small ext4 filesystem, which a test can fill."""

import contextlib
import errno
import glob
import os
import shutil
import signal
import subprocess

from cluster import pid_alive, run, wait_for

MIB = 1 << 20


class SmallDisk:
    """A context manager. It restarts the daemon on the small disk, and stops the daemon at the end, so use it in a class's last test, or call
    cluster.restart afterwards."""

    def __init__(self, cluster, daemon, mib):
        self.cluster, self.daemon, self.mib = cluster, daemon, mib
        self.path = os.path.join(cluster.data, daemon, "data")
        self._filler = os.path.join(self.path, "filler")
        self._image = os.path.join(cluster.folder, f"{daemon}.disk")

    def _stop(self):
        if pid_alive(self.cluster.pid(self.daemon)):
            self.cluster.kill(self.daemon, signal.SIGTERM)
        if self.daemon.startswith("n"):
            run([os.path.join(self.cluster.programs, "skep-agent"), "stop-instances", "--data", self.path])

    def __enter__(self):
        self._stop()
        with open(self._image, "wb") as f:
            f.truncate(self.mib * MIB)
        subprocess.run(["mkfs.ext4", "-q", "-m0", "-b4096", self._image], check=True)
        os.rename(self.path, f"{self.path}.old")
        os.mkdir(self.path)
        subprocess.run(["mount", "-o", "loop", self._image, self.path], check=True)
        os.rmdir(os.path.join(self.path, "lost+found"))
        subprocess.run(["cp", "-a", f"{self.path}.old/.", self.path], check=True)
        shutil.rmtree(f"{self.path}.old")
        self.cluster.restart(self.daemon)
        if self.daemon.startswith("s"):
            wait_for(self._log_is_allocated, f"{self.daemon} has allocated its log")
        return self

    def _log_is_allocated(self):
        """Raft allocates its segments after the first write, which would change the free space under the test."""
        if self.cluster.skep("setting", "set", "work.hold", "", check=False).returncode != 0:
            return False
        files = glob.glob(f"{self.path}/raft/open-*") + glob.glob(f"{self.path}/raft/ballast")
        return len(files) >= 4 and all(os.stat(path).st_blocks * 512 >= os.path.getsize(path) > 0 for path in files)

    def __exit__(self, *_):
        self.free()
        self._stop()
        subprocess.run(["cp", "-a", self.path, f"{self.path}.old"], check=True)
        subprocess.run(["umount", "--lazy", self.path], check=True)
        os.rename(f"{self.path}.old", self.path)
        os.remove(self._image)

    def free_bytes(self):
        return shutil.disk_usage(self.path).free

    def fill(self, leave_mib=0):
        """Takes all free space but so much."""
        with open(self._filler, "ab") as f:
            try:
                os.posix_fallocate(f.fileno(), f.tell(), max(1, self.free_bytes() - leave_mib * MIB if leave_mib else self.mib * MIB))
            except OSError as error:
                if error.errno != errno.ENOSPC:
                    raise
            # A large allocation can fail and leave a few blocks.
            with contextlib.suppress(OSError):
                for _ in range(0 if leave_mib else self.mib * MIB // 4096):
                    os.posix_fallocate(f.fileno(), os.fstat(f.fileno()).st_size, 4096)

    def free(self):
        with contextlib.suppress(FileNotFoundError):
            os.remove(self._filler)
