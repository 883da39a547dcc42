"""The build backend (PEP 517 and 660) of the Python package.

With it, pip installs the package from a checkout without fetching a build tool.
The distribution is skep-client, because an unrelated project is published under the name skep.
As a program, it writes the wheel into the directory that you name.
"""

from __future__ import annotations

import base64
import hashlib
import io
import pathlib
import re
import sys
import tarfile
import zipfile

HERE = pathlib.Path(__file__).resolve().parent
PACKAGE = {
    path.relative_to(HERE).as_posix(): path.read_bytes()
    for path in sorted([*HERE.glob("skep/**/*.py"), HERE / "skep/py.typed"])
}
VERSION = re.findall(r'^__version__ = "(.+)"', PACKAGE["skep/_client/version.py"].decode(), re.M)[0]
NAME = f"skep_client-{VERSION}"
METADATA = f"""Metadata-Version: 2.1
Name: skep-client
Version: {VERSION}
Summary: The client of Skep, a cluster scheduler for function invocations
License: Apache-2.0
Requires-Python: >=3.9
Classifier: Typing :: Typed
""".encode()
WHEEL = b"Wheel-Version: 1.0\nGenerator: skep_build\nRoot-Is-Purelib: true\nTag: py3-none-any\n"


def licence() -> bytes:
    """It is beside this file in a source archive, and at the root of a checkout."""
    beside = HERE / "LICENSE"
    return (beside if beside.exists() else HERE.parent.parent / "LICENSE").read_bytes()


def record_row(path: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(data)}\n"


def write_wheel(wheel_directory: str, content: dict[str, bytes]) -> str:
    info = f"{NAME}.dist-info"
    files = {
        **content,
        f"{info}/entry_points.txt": b"[console_scripts]\nskep = skep._cli.script:run\n",
        f"{info}/LICENSE": licence(),
        f"{info}/METADATA": METADATA,
        f"{info}/WHEEL": WHEEL,
    }
    rows = [record_row(path, data) for path, data in files.items()]
    files[f"{info}/RECORD"] = "".join([*rows, f"{info}/RECORD,,\n"]).encode()
    name = f"{NAME}-py3-none-any.whl"
    with zipfile.ZipFile(pathlib.Path(wheel_directory, name), "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = 0o100644 << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
    return name


def build_wheel(
    wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None
) -> str:
    return write_wheel(wheel_directory, PACKAGE)


def build_editable(
    wheel_directory: str, config_settings: object = None, metadata_directory: str | None = None
) -> str:
    """For `pip install -e`. Editors and type checkers also follow a plain path in a .pth file."""
    return write_wheel(wheel_directory, {"skep_client.pth": bytes(HERE) + b"\n"})


def build_sdist(sdist_directory: str, config_settings: object = None) -> str:
    files = {path: (HERE / path).read_bytes() for path in ("pyproject.toml", "skep_build.py")}
    name = f"{NAME}.tar.gz"
    with tarfile.open(pathlib.Path(sdist_directory, name), "w:gz") as archive:
        for path, data in {**files, **PACKAGE, "LICENSE": licence(), "PKG-INFO": METADATA}.items():
            entry = tarfile.TarInfo(f"{NAME}/{path}")
            entry.size = len(data)
            archive.addfile(entry, io.BytesIO(data))
    return name


if __name__ == "__main__":
    build_wheel(sys.argv[1])
