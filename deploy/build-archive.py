#!/usr/bin/python3
"""Makes the release archive skep-VERSION-linux-MACHINE.tar.gz and its checksum, for any Linux with glibc 2.34 or later.

The programs are linked again from the build's objects, with the small libraries inside. glibc, OpenSSL, libcurl, libarchive and
libnftables come from the host, which thus supplies their security updates. Archives of earlier versions stay in the directory.
On systems other than Debian 12, the build runs in a private Debian 12 tree (deploy/debian-tree.sh).
MACHINE is x86_64 or aarch64, as the build's programs are. `--from build/arm64` packs the cross build.
"""

from __future__ import annotations

import argparse
import datetime
import hashlib
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

ROOT = Path(__file__).resolve().parent.parent
sys.dont_write_bytecode = True
sys.path.insert(0, str(ROOT / "deploy/debian"))

import sbom  # noqa: E402
import static_link  # noqa: E402

PREFIX = "usr/local/lib/skep/current"
VERSIONED = ("skep", "skep-scheduler", "skep-agent", "skep-web")
VERSION_BYTES = 48
GLIBC_MAX, OPENSSL_MAX = (2, 34), (3, 0, 0)
# Debian has no static libmnl and no static mkfs.erofs.
COPIED = {"lib/skep/libmnl.so.0": "libmnl0", "lib/skep/mkfs.erofs": "erofs-utils"}
OF_HOSTS = re.compile(r"ld-linux-(x86-64\.so\.2|aarch64\.so\.1)|lib(c|m)\.so\.6|lib(ssl|crypto)\.so\.3|libmnl\.so\.0")
OF_MKFS = {"libuuid.so.1", "libselinux.so.1", "liblz4.so.1"}
# By the number in a program's ELF header: the names of `uname -m` and of Debian.
ARCHITECTURES = {62: ("x86_64", "amd64"), 183: ("aarch64", "arm64")}


class StaticBuild(sbom.Build):
    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        with (directory / "bin/skep").open("rb") as program:
            self.machine, self.debian_architecture = ARCHITECTURES[int.from_bytes(program.read(20)[18:], "little")]

    def version_of(self, program: str) -> str:
        """Reads the file, since a cross build's programs do not run here."""
        return sbom.run(["readelf", "--string-dump=.skep_version", str(self.directory / "bin" / program)]).split()[-1]

    def link_command(self, program: str) -> list[str]:
        return static_link.rewritten(super().link_command(program))


def problems(file: Path) -> Iterator[str]:
    allowed = OF_MKFS if file.name == "mkfs.erofs" else set()
    yield from (f"needs {name}" for name in sorted(sbom.needed_by(file) - allowed) if not OF_HOSTS.fullmatch(name))
    for symbol, library, version in re.findall(r"UND (\w+)@(GLIBC|OPENSSL)_([\d.]+)", sbom.run(["readelf", "--wide", "--dyn-syms", str(file)])):
        if tuple(map(int, version.split("."))) > (GLIBC_MAX if library == "GLIBC" else OPENSSL_MAX):
            yield f"needs {symbol} of {library} {version}"


def relink(build: StaticBuild, stage: Path) -> sbom.Found:
    """Returns what went into the programs."""
    found = build.wheels("")
    for file in list(sbom.binaries(stage)):
        output = build.output_of(file)
        if file.suffix != ".a" and not all(map(OF_HOSTS.fullmatch, sbom.needed_by(file))):
            command = build.link_command(output)
            command[command.index("-o") + 1] = str(file)
            sbom.run([*command, "-Wl,--strip-all,--gc-sections"], build.directory)
        sbom.run([build.settings["CMAKE_STRIP"], "--strip-debug" if file.suffix == ".a" else "--strip-all", "--enable-deterministic-archives", str(file)])
        for part in sbom.parts(build, file, output):
            found.setdefault(part, set()).add(str(file.relative_to(stage)))
    for name, package in COPIED.items():
        paths = sbom.run(["dpkg-query", f"--root={build.sysroot}", "-L", package]).split()
        source = next(path for path in paths if path.endswith("/" + Path(name).name))
        shutil.copyfile(build.sysroot / source.lstrip("/"), stage / name)
        (stage / name).chmod(0o755)
        found[sbom.installed(package, build.sysroot), sbom.INCLUDED] = {name}
    return dict(sbom.settled({"skep": found}))["skep"]


def build_time(version: str) -> datetime.datetime:
    stamp = re.search(r"\+(\d{8}\.\d{6})\.", version)
    utc = datetime.timezone.utc
    return datetime.datetime.strptime(stamp[1], "%Y%m%d.%H%M%S").replace(tzinfo=utc) if stamp else datetime.datetime.now(utc)


def describe(build: StaticBuild, stage: Path, found: sbom.Found, version: str) -> None:
    latest = re.findall(r"VERSION_LATEST = (\d+)", (ROOT / "proto/version.h").read_text())[0]
    (stage / "RELEASE").write_text(f"Package: skep\nVersion: {version}\nArchitecture: {build.machine}\nSkep-Cluster-Version: {latest}\n")
    stamp = stage / "version"
    stamp.write_bytes(version.encode().ljust(VERSION_BYTES, b"\0"))
    for program in VERSIONED:
        sbom.run([build.settings["CMAKE_OBJCOPY"], "--update-section", f".skep_version={stamp}", str(stage / "bin" / program)])
    stamp.unlink()
    document = sbom.document("skep", found, version, build_time(version), f"pkg:generic/skep@{version.replace('+', '%2B')}", build.debian_architecture)
    (stage / "sbom.cdx.json").write_text(json.dumps(document, indent=2) + "\n")
    sbom.notices_write(stage, {each for each, linkage in found if linkage in (sbom.COMPILED_IN, sbom.INCLUDED)})
    shutil.copy(ROOT / "LICENSE", stage)
    shutil.copy(ROOT / "deploy/archive/install", stage)
    for name, place in ("Dockerfile", ""), ("compose.yaml", ""), ("entrypoint.py", "lib/skep/container"):
        shutil.copy(ROOT / "deploy/container" / name, stage / place)


def link_copies(stage: Path) -> None:
    """Lets tar store equal files once, such as the runners' copy of the Python package."""
    first: dict[tuple[int, bytes], Path] = {}
    for file in sorted(stage.rglob("*")):
        if file.is_symlink() or not file.is_file():
            continue
        original = first.setdefault((file.stat().st_mode, hashlib.sha256(file.read_bytes()).digest()), file)
        if original != file:
            file.unlink()
            os.link(original, file)


def pack(stage: Path, version: str, machine: str, out: Path) -> Path:
    archive = out / f"skep-{version}-linux-{machine}.tar.gz"
    unfinished = archive.with_suffix(".new")
    out.mkdir(parents=True, exist_ok=True)
    sbom.run(["tar", "--create", "--use-compress-program=libdeflate-gzip -12", "--sort=name", "--owner=0", "--group=0", "--numeric-owner", "--mode=u=rwX,go=rX",
              f"--mtime=@{int(build_time(version).timestamp())}", "--file", str(unfinished), "--directory", str(stage.parent), stage.name])
    Path(f"{archive}.sha256").write_text(f"{hashlib.sha256(unfinished.read_bytes()).hexdigest()}  {archive.name}\n")
    return unfinished.replace(archive)


def debian_release() -> str | None:
    system = dict(re.findall(r'^(ID|VERSION_ID)="?([^"\n]*)', Path("/etc/os-release").read_text(), re.M))
    return system.get("VERSION_ID") if system.get("ID") == "debian" else None


def continue_in_tree(args: argparse.Namespace) -> NoReturn:
    args.out.mkdir(parents=True, exist_ok=True)
    options = [f"--from={args.built.resolve()}"] if args.built else []
    options += [f"--version={args.version}"] if args.version else []
    # Debian 13 uses build/release for its own compiler and libraries.
    options += ["--build-dir=build/debian-12"] if debian_release() == "13" else []
    script, out = str(ROOT / "deploy/debian-tree.sh"), str(args.out.resolve())
    os.execv(script, [script, "--share", out, "deploy/build-archive.py", *options, out])


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--from", dest="built", metavar="BUILD_DIR", type=Path, help="pack this build directory as it is")
    parser.add_argument("--version", help="give the programs this version, for example to tell uncommitted changes apart")
    parser.add_argument("--build-dir", default="build/release", help=argparse.SUPPRESS)
    parser.add_argument("out", metavar="DIR", nargs="?", type=Path, default=ROOT / "build/archives", help="default: build/archives")
    args = parser.parse_args()
    if args.version is not None and not re.fullmatch(r"[0-9][A-Za-z0-9.+~]{0,46}", args.version):
        parser.error("--version: use a digit, then at most 46 letters, digits and the characters .+~")
    os.umask(0o022)
    # This script starts with the system's Python, since it may be the one that installs the toolchain.
    os.environ["PATH"] = f"{os.environ.get('SKEP_DEPS_CACHE') or '/var/cache'}/skep-toolchain/bin:{os.environ['PATH']}"
    if debian_release() != "12":
        continue_in_tree(args)
    if args.built is None:
        parts = [f"{part}/all" for part in "agent cli common deploy proto scheduler simulations".split()]
        for command in (["deploy/install-deps.sh"], ["cmake", "--preset", "release", "-B", args.build_dir],
                        ["cmake", "--build", args.build_dir, "--parallel", str(len(os.sched_getaffinity(0))), "--target", *parts]):
            if subprocess.run(command, cwd=ROOT, stdout=sys.stderr, check=False).returncode != 0:
                sys.exit(f"build-archive: {command[0]} failed")
    built = (args.built or ROOT / args.build_dir).resolve()
    if not all((built / "bin" / program).exists() for program in VERSIONED):
        sys.exit(f"build-archive: {built} lacks programs: build it first")
    build = StaticBuild(built)
    versions = {build.version_of(program) for program in VERSIONED}
    if len(versions) != 1:
        sys.exit(f"build-archive: {built} has programs of several versions: build all programs again")
    version = args.version or versions.pop()
    with tempfile.TemporaryDirectory() as work:
        sbom.run(["env", f"DESTDIR={work}", "cmake", "--install", str(built), "--prefix", f"/{PREFIX}"])
        stage = Path(work, PREFIX).rename(Path(work, "skep"))
        found = relink(build, stage)
        wrong = [f"{file.relative_to(stage)} {text}" for file in sbom.binaries(stage) if file.suffix != ".a" for text in problems(file)]
        if wrong:
            sys.exit("build-archive: these would not load on all supported hosts:\n  " + "\n  ".join(wrong))
        describe(build, stage, found, version)
        link_copies(stage)
        print(pack(stage, version, build.machine, args.out.resolve()))


if __name__ == "__main__":
    main()
