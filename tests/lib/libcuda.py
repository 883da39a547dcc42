"""NVIDIA's real driver library, which deploy/install-deps.sh --dev installs."""

import os
import unittest

# As root, the library would create /dev/nvidiactl.
UNPRIVILEGED = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", "--no-new-privs", "env", "-i"]


def find(version):
    """Returns the library's path, or skips the test."""
    path = f"/var/cache/skep-cuda/{version}/libcuda.so.1"
    if not os.path.exists(path):
        raise unittest.SkipTest(f"libcuda {version} is not installed")
    if os.path.isdir("/sys/module/nvidia"):
        raise unittest.SkipTest("this machine has a real driver")
    return path


def init_command(path):
    """Returns a command that prints the result of cuInit."""
    return ["/usr/bin/python3", "-ISc", f"import ctypes, os; os.write(1, b'%d\\n' % ctypes.CDLL('{path}').cuInit(0)); os._exit(0)"]
