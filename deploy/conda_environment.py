"""Makes an environment of conda-forge's packages without micromamba. deploy/install-toolchain.sh runs it with Debian's Python and deploy/rattler.txt.

usage: conda_environment.py CACHE DIRECTORY DESTINATION PACKAGE...

The environment is made in DIRECTORY, and works once it is copied to DESTINATION.
"""

import asyncio
import sys
from pathlib import Path

import rattler


async def create(cache: Path, directory: Path, destination: Path, packages: list[str]) -> None:
    gateway = rattler.Gateway(cache_dir=cache / "index")
    records = await rattler.solve(["conda-forge"], packages, gateway=gateway, virtual_packages=rattler.VirtualPackage.detect())
    await rattler.install(records, directory, alternative_target_prefix=destination, cache_dir=cache / "packages", show_progress=False)


if __name__ == "__main__":
    asyncio.run(create(Path(sys.argv[1]), Path(sys.argv[2]), Path(sys.argv[3]), sys.argv[4:]))
