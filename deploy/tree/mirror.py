"""Unpacks the smallest Debian 12 from a mirror. It needs neither debootstrap nor Debian's keyring, which other distributions lack or have too old.

The key below signs the mirror's Release file, which has the checksum of the index, which has the checksums of the packages.
"""

from __future__ import annotations

import base64
import hashlib
import http.client
import io
import lzma
import os
import re
import subprocess
import tarfile
import tempfile
import urllib.request
from collections.abc import Iterable
from pathlib import Path

SUITE = "bookworm"
# "Debian Stable Release Key (12/bookworm)", 4D64 FEC1 19C2 0290 67D6 E791 F8D2 585B 8783 D481, valid until January 2031.
KEY = base64.b64decode("""
    mDMEY865UxYJKwYBBAHaRw8BAQdAd7Z0srwuhlB6JKFkcf4HU4SSS/xcRfwEQWzrcrf6AEq0SURlYmlhbiBTdGFibGUgUmVsZWFzZSBLZXkgKDEyL2Jvb2t3
    b3JtKSA8ZGViaWFuLXJlbGVhc2VAbGlzdHMuZGViaWFuLm9yZz6IlgQTFggAPhYhBE1k/sEZwgKQZ9bnkfjSWFuHg9SBBQJjzrlTAhsDBQkPCZwABQsJCAcC
    BhUKCQgLAgQWAgMBAh4BAheAAAoJEPjSWFuHg9SBSgwBAP9qpeO5z1s5m4D4z3TcqDo1wez6DNya27QWWoG/4oBsAQCEN8Z00DXagPHbwrvsY2t9BCsT+Pgn
    Sn9biobwX7bDDg==""")
ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
INDEX = f"main/binary-{ARCHITECTURE}/Packages.xz"
BESIDES_ESSENTIAL = ("apt", "mawk", "usr-is-merged")
FILE_BYTES_MAX = 64 << 20
TRIES_MAX = 3


class MirrorError(Exception):
    pass


def fetch(url: str, sha256: str | None = None) -> bytes:
    for _ in range(TRIES_MAX):
        try:
            with urllib.request.urlopen(url, timeout=120) as response:
                data: bytes = response.read(FILE_BYTES_MAX)
            if sha256 in (None, hashlib.sha256(data).hexdigest()):
                return data
            problem = "the checksum is wrong"
        except (OSError, ValueError, http.client.HTTPException) as error:
            problem = str(error)
    raise MirrorError(f"{url}: {problem}")


def signed_release(mirror: str) -> str:
    url = f"{mirror}/dists/{SUITE}/Release"
    release = fetch(url)
    with tempfile.TemporaryDirectory() as scratch:
        for name, data in ("key.gpg", KEY), ("signatures", fetch(f"{url}.gpg")), ("release", release):
            Path(scratch, name).write_bytes(data)
        # Other keys sign the file too, so gpgv's exit status is never 0.
        said = subprocess.run(["gpgv", "--homedir", ".", "--keyring", "./key.gpg", "--status-fd", "1", "signatures", "release"],
                              cwd=scratch, capture_output=True, check=False).stdout
    if not re.search(rb"^\[GNUPG:\] GOODSIG ", said, re.M):
        raise MirrorError(f"{url} has no valid signature of Debian 12's release key")
    return release.decode()


def read_index(mirror: str) -> dict[str, dict[str, str]]:
    """The fields of each package, by its name."""
    listed = re.search(rf"^ ([0-9a-f]{{64}}) +\d+ {INDEX}$", signed_release(mirror), re.M)
    if not listed:
        raise MirrorError(f"{mirror} has no {INDEX}")
    text = lzma.decompress(fetch(f"{mirror}/dists/{SUITE}/{INDEX}", listed[1])).decode()
    field = re.compile(r"^(Package|Essential|Pre-Depends|Depends|Provides|Filename|SHA256): (.*)", re.M)
    rows = (dict(field.findall(paragraph)) for paragraph in text.strip().split("\n\n"))
    return {row["Package"]: row for row in rows}


def names(relations: str) -> list[str]:
    return re.findall(r"(?:^|[,|])\s*([\w.+-]+)", relations)


def with_dependencies(index: dict[str, dict[str, str]], wanted: Iterable[str]) -> list[str]:
    """Of several alternatives, the first counts, unless another is there already."""
    chosen = list(wanted)
    for name in chosen:  # The list grows.
        for dependency in f"{index[name].get('Pre-Depends', '')},{index[name].get('Depends', '')}".split(","):
            present = {*chosen, *(provided for each in chosen for provided in names(index[each].get("Provides", "")))}
            if present.isdisjoint(names(dependency)):
                chosen += names(dependency)[:1]
    return chosen


def extract(package: bytes, root: Path) -> None:
    """A package is an ar archive: 8 bytes, and then members with a header of 60 bytes. The third member has the files."""
    at = 8
    for _ in range(2):
        size = int(package[at + 48:at + 58])
        at += 60 + size + size % 2
    with tarfile.open(fileobj=io.BytesIO(package[at + 60:at + 60 + int(package[at + 48:at + 58])])) as tar:
        setattr(tar, "extraction_filter", lambda member, _: member)  # Newer Pythons refuse absolute links by default.
        tar.extractall(root, numeric_owner=True)


def sources_list(mirror: str) -> str:
    """With security updates, if the mirror has them at their usual place."""
    lines = f"deb {mirror} {SUITE} main\n"
    try:
        fetch(f"{mirror}-security/dists/{SUITE}-security/InRelease")
    except MirrorError:
        return lines
    return f"{lines}deb {mirror}-security {SUITE}-security main\n"


def unpack_base(mirror: str, root: Path) -> None:
    """Leaves the packages in apt's cache, from where dpkg must still install them."""
    index = read_index(mirror)
    archives = root / "var/cache/apt/archives"
    archives.mkdir(parents=True)
    for name in "bin", "sbin", "lib", "lib64":
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for name in with_dependencies(index, [*BESIDES_ESSENTIAL, *(name for name, row in index.items() if row.get("Essential") == "yes")]):
        package = fetch(f"{mirror}/{index[name]['Filename']}", index[name]["SHA256"])
        (archives / f"{name}.deb").write_bytes(package)
        extract(package, root)
    (root / "etc/apt/sources.list").write_text(sources_list(mirror))
