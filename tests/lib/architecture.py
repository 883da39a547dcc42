"""What other tools call this machine's processor architecture."""

import os

OCI_ARCHITECTURE, CONDA_PLATFORM = {"x86_64": ("amd64", "linux-64"), "aarch64": ("arm64", "linux-aarch64")}[os.uname().machine]
