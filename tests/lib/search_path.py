"""A PATH for deploys that cannot reach conda-forge.

An application gets the deployer's version of Python. If that is not the base image's, Skep takes it from conda-forge, provided that the
deployer has micromamba. Without micromamba, the application gets the base image's Python.
"""

import atexit
import functools
import os
import shutil
import socket
import tempfile
from pathlib import Path


def has_only_loopback():
    return [name for _, name in socket.if_nameindex()] == ["lo"]


@functools.cache
def _links_to_other_programs(directory):
    links = Path(tempfile.mkdtemp(prefix="skep-path."))
    atexit.register(shutil.rmtree, links, ignore_errors=True)
    links.chmod(0o755)
    for program in Path(directory).iterdir():
        if program.name != "micromamba":
            (links / program.name).symlink_to(program)
    return str(links)


def without_micromamba(path):
    return os.pathsep.join(_links_to_other_programs(directory) if Path(directory, "micromamba").exists() else directory
                           for directory in path.split(os.pathsep))
