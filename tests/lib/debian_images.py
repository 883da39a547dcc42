"""Container images on Debian's packages, for tests that cannot reach a public registry.

    write_image(folder, debian_root(), {"app/main.py": "..."}, WorkingDir="/app", Cmd=["python3", "main.py"])
    cluster.skep("image", "import", "site", folder)

The first use of debian_root needs root and Debian's mirror; tests/clean/root.sh caches the archive.
"""

import functools
import hashlib
import io
import json
import os
import pathlib
import re
import shutil
import subprocess
import tarfile
from collections.abc import Mapping
from typing import NamedTuple

from architecture import OCI_ARCHITECTURE

SOURCE = pathlib.Path(__file__).resolve().parents[2]
PACKAGES = ("nginx-light", "gettext-base", "postgresql", "gosu", "redis-server", "python3-flask")
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


class Entry(NamedTuple):
    """A member of a layer. The data of a link is its target."""

    data: str | bytes = b""
    mode: int = 0o644
    uid: int = 0
    gid: int = 0
    kind: bytes = tarfile.REGTYPE


Files = Mapping[str, str | bytes | Entry]


def directory(mode: int = 0o755, uid: int = 0, gid: int = 0) -> Entry:
    return Entry(b"", mode, uid, gid, tarfile.DIRTYPE)


def symlink(target: str) -> Entry:
    return Entry(target, kind=tarfile.SYMTYPE)


def script(text: str) -> Entry:
    return Entry(f"#!/bin/sh\nset -e\n{text}\n", 0o755)


def layer_of(files: Files) -> bytes:
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w") as tar:
        for path, given in files.items():
            member = tarfile.TarInfo(path)
            data, member.mode, member.uid, member.gid, member.type = given if isinstance(given, Entry) else Entry(given)
            content = data.encode() if isinstance(data, str) else data
            if member.isreg():
                member.size = len(content)
            else:
                member.linkname = content.decode()
            tar.addfile(member, io.BytesIO(content))
    return out.getvalue()


@functools.cache
def debian_root() -> str:
    """Returns the path of a tar archive of Debian 12 with PACKAGES."""
    return subprocess.check_output([str(SOURCE / "tests/clean/root.sh"), "--archive", "bookworm", *PACKAGES], text=True).strip()


def apt_files() -> dict[str, str | bytes]:
    """Returns the files with which Debian 12 uses this machine's mirror, proxies and keys."""
    command = '. /etc/os-release; . deploy/debian_sources.sh; debian_sources "$VERSION_CODENAME" bookworm'
    sources = subprocess.check_output(["bash", "-c", command], cwd=SOURCE, text=True)
    proxies = re.findall(r'(?m)^Acquire::https?::Proxy.* ".+";\n', subprocess.check_output(["apt-config", "dump"], text=True))
    keys = [key for listed in re.findall(r"signed-by=([^]]*)", sources) for key in listed.split(",")]
    return {"etc/apt/sources.list": sources, "etc/apt/apt.conf.d/90machine": "".join(proxies),
            **{path[1:]: pathlib.Path(path).read_bytes() for path in (*keys, "/etc/ssl/certs/ca-certificates.crt") if os.path.exists(path)}}


def write_image(folder: str | pathlib.Path, root: str | None, *layers: Files, **config: object) -> str:
    """Writes an unpacked `docker save` of the archive `root`, if any, with the layers on top. Returns the directory."""
    top = pathlib.Path(folder)
    top.mkdir(parents=True)
    names = [f"{i}.tar" for i in range(len(layers))]
    for name, files in zip(names, layers):
        (top / name).write_bytes(layer_of(files))
    if root is not None:
        names.insert(0, "root.tar")
        try:
            os.link(root, top / "root.tar")
        except OSError:
            shutil.copyfile(root, top / "root.tar")
    digests = []
    for name in names:
        with open(top / name, "rb") as f:
            digests.append(f"sha256:{hashlib.file_digest(f, 'sha256').hexdigest()}")
    (top / "config.json").write_text(json.dumps({"architecture": OCI_ARCHITECTURE, "os": "linux", "config": {"Env": [PATH], **config},
                                                 "rootfs": {"type": "layers", "diff_ids": digests}}))
    (top / "manifest.json").write_text(json.dumps([{"Config": "config.json", "Layers": names}]))
    return str(top)
