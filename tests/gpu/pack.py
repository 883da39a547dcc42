#!/usr/bin/env python3
"""Packs the GPU suite for a host without a network: its scripts, a build of Skep, and vLLM, in files of at most 20 MB.

Copy the directory to the host, and run run.py there. A second run into the same directory keeps vLLM if the options are the same.
"""

import argparse
import hashlib
import json
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import slim_vllm

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
PART_BYTES = 20_000_000
STRACE_PACKAGES = ["strace", "libunwind8"]


def run(*words, **options):
    return subprocess.run([str(word) for word in words], check=True, **options)


def split(directory, name, out, level):
    """Writes the directory's files as NAME.tar.xz.00 and so on, and returns the digest of each part."""
    for old in out.glob(f"{name}.tar.xz.*"):
        old.unlink()
    parts = {}
    words = ["tar", "--create", "--mode=u+rwX,go+rX", f"--use-compress-program=xz -T0 -{level}", "."]
    with subprocess.Popen(words, cwd=directory, stdout=subprocess.PIPE) as archive:
        while data := archive.stdout.read(PART_BYTES):
            part = out / f"{name}.tar.xz.{len(parts):02}"
            part.write_bytes(data)
            parts[part.name] = hashlib.sha256(data).hexdigest()
    if archive.returncode != 0:
        sys.exit(f"pack.py: cannot pack {name}")
    return parts


def skep_collect(build, work):
    """The release archive without uv, which needs a network, and Debian's strace."""
    options = ["--from", build] if build else []
    archive = run(ROOT / "deploy/build-archive.py", *options, work / "archive", stdout=subprocess.PIPE, text=True).stdout.split()[-1]
    directory, debian = work / "skep", work / "debian"
    (directory / "strace").mkdir(parents=True)
    run("tar", "--extract", "--file", archive, "--exclude=*/lib/skep/uv", cwd=directory)
    run("apt-get", "download", "-qq", "-oAPT::Sandbox::User=root", *STRACE_PACKAGES, cwd=work)
    for package in work.glob("*.deb"):
        run("dpkg-deb", "--extract", package, debian)
    for file in [debian / "usr/bin/strace", *debian.glob("usr/lib/*/*.so.*")]:
        shutil.copy(file, directory / "strace", follow_symlinks=False)
    return directory


def vllm_collect(python, host_packages, architecture, work):
    """uv chooses the latest vLLM that fits the host's versions of PyTorch and transformers."""
    run(sys.executable, "-m", "venv", work / "tools")
    run(work / "tools/bin/pip", "install", "--quiet", "uv")
    uv = [work / "tools/bin/uv", "--quiet", "--system-certs", "pip"]
    target = ["--python", work / "tools/bin/python", "--python-version", python, "--python-platform", "x86_64-manylinux_2_36"]
    pins = [f"{name}=={version}" for name, version in host_packages.items() if name in ("torch", "transformers") and version]
    resolved = run(*uv, "compile", "-", *target, "--no-annotate", "--no-header", input="\n".join(["vllm", *pins]), stdout=subprocess.PIPE, text=True)
    wanted = [line for line in resolved.stdout.split() if slim_vllm.is_needed(line.partition("==")[0], host_packages)]
    print("packing", next(line for line in wanted if line.startswith("vllm==")))
    run(*uv, "install", *target, "--no-deps", "--link-mode=copy", "--target", work / "vllm", *wanted)
    slim_vllm.slim(work / "vllm", architecture)
    return work / "vllm"


def packages_read(path):
    """Returns the version of each name, without a local part such as +cu130."""
    rows = re.findall(r"(?m)^([\w.-]+)(?:==([^\s+]+))?", path.read_text(encoding="utf-8-sig"))
    return {re.sub(r"[_.]", "-", name.lower()): version for name, version in rows}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("out", type=Path, metavar="DIR")
    parser.add_argument("--from", dest="build", type=Path, metavar="BUILD_DIR", help="pack this build as it is, instead of building Skep")
    parser.add_argument("--host-packages", type=Path, metavar="FILE",
                        help="the host's `pip list --format=freeze`; without it, vLLM is packed for PyTorch 2.11, with all other packages")
    parser.add_argument("--python", default="3.12", help="the host's version of Python (default: %(default)s)")
    parser.add_argument("--architecture", type=int, metavar="N", help="keep only vLLM's kernels for this card, such as 90 for Hopper")
    arguments = parser.parse_args()
    host_packages = packages_read(arguments.host_packages) if arguments.host_packages else {"torch": "2.11.0"}
    if not host_packages.get("torch"):
        parser.error(f"{arguments.host_packages} has no line torch==VERSION")

    out, index = arguments.out, arguments.out / "parts.json"
    shutil.copytree(HERE, out, dirs_exist_ok=True, ignore=shutil.ignore_patterns("__pycache__", "pack.py", "slim_vllm.py"))
    parts = json.loads(index.read_text()) if index.exists() else {}
    choice = [arguments.python, arguments.architecture, host_packages]
    with tempfile.TemporaryDirectory(dir="/var/tmp") as work:
        parts["skep"] = split(skep_collect(arguments.build, Path(work)), "skep", out, level=3)
        if parts.get("vllm_for") != choice or not all((out / part).exists() for part in parts["vllm"]):
            parts["vllm"] = split(vllm_collect(arguments.python, host_packages, arguments.architecture, Path(work)), "vllm", out, level=6)
            parts["vllm_for"] = choice
    index.write_text(json.dumps(parts, indent=1) + "\n")
    print(f"copy {out} to the host, and run there as root: python3 {out.name}/run.py")


if __name__ == "__main__":
    main()
