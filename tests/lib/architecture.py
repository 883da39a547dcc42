"""What other tools call this machine's processor architecture."""

import os

OCI_ARCHITECTURE, CONDA_PLATFORM = {"x86_64": ("amd64", "linux-64"), "aarch64": ("arm64", "linux-aarch64")}[os.uname().machine]
LOADER = {"amd64": "/lib64/ld-linux-x86-64.so.2", "arm64": "/lib/ld-linux-aarch64.so.1"}[OCI_ARCHITECTURE]
LIBC = f"/lib/{os.uname().machine}-linux-gnu/libc.so.6"
LOCK_ENDING = {"amd64": ".lock", "arm64": ".arm64.lock"}[OCI_ARCHITECTURE]
