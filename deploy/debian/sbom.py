#!/usr/bin/python3
"""Writes a staged package's software bill of materials (CycloneDX), the notices of the code that is compiled in, and its Built-Using.

usage: debian/sbom.py BUILD_DIR PACKAGE...      where debian/PACKAGE has the package's files, not yet stripped

Nothing is listed by hand. Each program is linked again with the linker's trace on, which names the objects and archives that went
into it. Ninja's dependency log names the sources and headers of these objects, and the program itself names its shared libraries.
"""

from __future__ import annotations

import datetime
import email.utils
import functools
import gzip
import json
import os
import platform
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
import urllib.parse
import uuid
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

COMPILED_IN, SHARED, ON_DEMAND, HEADERS = "compiled-in", "shared", "loaded-on-demand", "headers"
INCLUDED = "included"
UV = "lib/skep/uv"  # a copy of its makers' build
# By the name of each wheel of deploy/wheels.txt: the file that Skep includes, and the wheel's license.
WHEELS = {"uv": (UV, "LICENSE-MIT"), "e2b_dockerfile_utils": ("lib/skep/e2b_dockerfile_utils.whl", "LICENSE")}
# Their headers only declare the interface of the kernel, or of the compiler. A scanner would report every bug of those.
DECLARATIONS_ONLY = {"linux-libc-dev", "libclang-common-22-dev"}
# The notices only point to these.
LICENSE_TEXTS = ("GPL-2", "GPL-3", "LGPL-2.1", "LGPL-3")
HOST = Path("/")  # A cross build has another root, its sysroot.


@dataclass(frozen=True, order=True)
class Origin:
    """A Debian package, or a wheel if it has no source. A library that this machine lacks, such as a GPU driver's, has only a name."""

    name: str
    version: str = ""
    source: str = ""
    source_version: str = ""
    notice: str = ""
    source_files: tuple[Path, ...] = ()  # of a library that Skep patches and compiles itself; they are shipped
    is_compiler: bool = False  # the runtime library of a GCC that is not Debian's; its license asks for no notice


Found = dict[tuple[Origin, str], set[str]]  # by package and linkage, the files that use it


def run(command: list[str], directory: Path | None = None, check: bool = True) -> str:
    environ = {**os.environ, "LC_ALL": "C", "PATH": os.environ["PATH"] + ":/usr/sbin:/sbin"}
    done = subprocess.run(command, cwd=directory, env=environ, capture_output=True, text=True, check=False)
    if check and done.returncode != 0:
        sys.exit(f"sbom: {' '.join(command[:5])}: {done.stderr.strip()[-500:]}")
    return done.stdout


# ---- Where a file comes from ----


@functools.cache
def installed(package: str, root: Path) -> Origin:
    fields = run(["dpkg-query", f"--root={root}", "-W", "-f", "${Package} ${Version} ${source:Package} ${source:Version}\n", package]).split()
    return Origin(fields[0], fields[1], fields[2], fields[3], str(root / "usr/share/doc" / fields[0] / "copyright"))


@functools.cache
def dpkg_files(root: Path) -> dict[str, str]:
    """The package of each header, library and object, by its path without a leading /usr."""
    owners = {}
    for line in run(["dpkg-query", f"--root={root}", "-S", "*/include/*", "*.so*", "*.a", "*.o", "*.c"], check=False).splitlines():
        packages, _, path = line.partition(": ")
        if not packages.startswith("diversion "):
            owners[path.removeprefix("/usr")] = packages.split(",")[0]
    return owners


def unpacked(path: Path) -> Origin | None:
    """deploy/install-deps.sh unpacks some packages into a directory each, so dpkg does not know them."""
    for root in path.parents[:-1]:
        changelogs = list(root.glob("usr/share/doc/*/changelog.Debian.gz"))
        if len(changelogs) == 1:
            source, version = gzip.decompress(changelogs[0].read_bytes()).decode(errors="replace").split()[:2]
            docs = changelogs[0].parent
            # A binary package's version may differ from its source's.
            listed = dict(line.split("=") for file in root.glob("versions") for line in file.read_text().split())
            return Origin(docs.name, listed.get(docs.name, version.strip("()")), source, version.strip("()"), str(docs / "copyright"))
    return None


def owner(path: Path, root: Path) -> str | None:
    return dpkg_files(root).get(f"/{path.relative_to(root)}".removeprefix("/usr"))


@functools.cache
def origin(path: Path, sysroot: Path) -> Origin:
    for spelling in (path, path.resolve()):
        root = sysroot if spelling.is_relative_to(sysroot) else HOST  # A cross compiler brings some files along.
        if package := owner(spelling, root):
            return installed(package, root)
    return unpacked(path) or sys.exit(f"sbom: {path} is in no Debian package, so its version is unknown")


@functools.cache
def shared_libraries(root: Path) -> dict[str, Path]:
    """Those in Debian's directories. Another compiler may have put its own libgcc_s before them, which users' machines lack."""
    listing = run(["ldconfig", "-p", "-C", str(root / "etc/ld.so.cache")])
    return {name: root / path for name, path in reversed(re.findall(r"^\t(\S+) .* => /((?:usr/)?lib\S+)$", listing, re.M))}


def library_origin(soname: str, linkage: str, root: Path) -> Origin:
    path = shared_libraries(root).get(soname)
    if linkage == ON_DEMAND and (path is None or not owner(path.resolve(), root)):
        return Origin(soname)
    return origin(path.resolve(), root) if path else sys.exit(f"sbom: this machine lacks {soname}")


# ---- What went into a file ----


def build_id(path: Path) -> str:
    found = re.search(r"Build ID: (\w+)", run(["readelf", "--notes", str(path)]))
    return found[1] if found else ""


class Build:
    def __init__(self, directory: Path) -> None:
        self.directory = directory.resolve()
        self.settings: dict[str, str] = dict(re.findall(r"^(\w+):\w+=(.*)$", (directory / "CMakeCache.txt").read_text(), re.M))
        self.sources = Path(self.settings.get("CMAKE_HOME_DIRECTORY", self.directory))
        self.sysroot = Path(self.settings.get("CMAKE_SYSROOT", HOST))
        self.libraft_directory = self.directory / "libraft"
        self.rules = dict(re.findall(r"^(.+): (\S+)$", self.ninja("targets", "all"), re.M))
        self.programs = [output for output, rule in self.rules.items()
                         if re.search("EXECUTABLE|MODULE_LIBRARY", rule) and not output.startswith(("tests/", "fuzz/")) and (directory / output).exists()]

    def ninja(self, *tool: str) -> str:
        return run(["ninja", "-n", "-t", *tool], self.directory)

    def is_ours(self, path: Path) -> bool:
        return not path.is_relative_to(self.libraft_directory) and (path.is_relative_to(self.directory) or path.is_relative_to(self.sources))

    def origin(self, path: Path) -> Origin:
        if path.is_relative_to(self.libraft_directory):
            return self.libraft()
        runtime_directory = self.compiler_runtime().parent
        if path.resolve().is_relative_to(runtime_directory) and not owner(self.compiler_runtime(), HOST):
            return Origin("gcc", runtime_directory.name, is_compiler=True)
        return origin(path, self.sysroot)

    @functools.cache
    def compiler_runtime(self) -> Path:
        """The path of libgcc.a. Its directory has GCC's version as its name, and also has GCC's headers and start files."""
        return Path(run([self.settings["CMAKE_C_COMPILER"], "-print-libgcc-file-name"]).strip()).resolve()

    @functools.cache
    def libraft(self) -> Origin:
        """scheduler/replica/libraft builds it from Debian's source package."""
        version = re.findall(r"^version=(.*)", (self.sources / "deploy/fetch-libraft.sh").read_text(), re.M)[0]
        files = (*self.libraft_directory.glob("raft_*.orig.tar.gz"), *sorted((self.sources / "scheduler/replica/libraft").iterdir()))
        return Origin("libraft", version, "raft", version, str(self.libraft_directory / "source/LICENSE"), files)

    def path(self, text: str) -> Path:
        return Path(os.path.normpath(self.directory / text))

    def wheel(self, name: str) -> Origin:
        """deploy/cmake/BundledWheels.cmake unpacks the wheel."""
        for info in self.directory.glob(f"{name}/{name}-*.dist-info"):
            return Origin(name.replace("_", "-"), info.stem.removeprefix(f"{name}-"), notice=str(info / "licenses" / WHEELS[name][1]))
        sys.exit(f"sbom: {self.directory} has no {name}: run deploy/install-deps.sh, and configure again")

    def wheels(self, prefix: str) -> Found:
        return {(self.wheel(name), INCLUDED): {prefix + file} for name, (file, _) in WHEELS.items()}

    def output_of(self, file: Path) -> str:
        """Installing may rename a program and change some of its bytes, but keeps its build ID."""
        if file.suffix == ".a":
            outputs = [output for output in self.rules if Path(output).name == file.name and not os.path.isabs(output)]
        else:
            wanted = build_id(file)
            candidates = sorted(self.programs, key=lambda output: Path(output).name != file.name)
            outputs = next(([output] for output in candidates
                            if build_id(self.path(output)) == wanted and (wanted or Path(output).name == file.name)), [])
        return outputs[0] if outputs else sys.exit(f"sbom: {self.directory} has not built {file}")

    @functools.cache
    def members(self, archive: str) -> list[str]:
        return [line for line in self.ninja("inputs", archive).splitlines() if line.endswith(".o")]

    def link_command(self, program: str) -> list[str]:
        command = next(words for words in map(shlex.split, self.ninja("commands", "-s", program).split("&&")) if "-o" in words)
        return [word for word in command if not word.startswith("-Wl,--dependency-file")]

    def trace(self, program: str) -> Iterator[tuple[Path, str]]:
        """Each object that the linker loads: its file, and its name if that file is an archive."""
        command = self.link_command(program)
        with tempfile.TemporaryDirectory() as scratch:
            command[command.index("-o") + 1] = f"{scratch}/program"
            lines = run([*command, "-Wl,--strip-all,--trace,--trace"], self.directory).splitlines()
        for line in lines:
            if member := re.fullmatch(r"\((.+\.a)\)(.+)", line):
                yield self.path(member[1]), member[2]
            elif line.endswith(".o"):
                yield self.path(line), ""

    def inputs(self, output: str) -> tuple[set[Path], set[Path]]:
        """The code of other projects, as archives, objects and sources; and their headers."""
        code: set[Path] = set()
        objects = set(self.members(output)) if output.endswith(".a") else set()
        for path, member in () if output.endswith(".a") else self.trace(output):
            if not self.is_ours(path):
                code.add(path)
            elif not member:
                objects.add(str(path.relative_to(self.directory)))
            else:
                every = self.members(str(path.relative_to(self.directory)))
                # A member that is none of these was linked from all of them.
                objects.update([each for each in every if Path(each).name == member] or every)
        lines = set(self.ninja("deps", *sorted(objects)).splitlines())
        if any("deps not found" in line for line in lines if ".c.o:" in line):
            sys.exit(f"sbom: {self.directory} has no dependency log for {output}: build it again")
        read = {path for path in (self.path(line.strip()) for line in lines if line.startswith(" ")) if not self.is_ours(path)}
        return code | {path for path in read if path.suffix == ".c"}, {path for path in read if path.suffix != ".c"}


def needed_by(file: Path) -> set[str]:
    return set(re.findall(r"\(NEEDED\).*\[(.+)\]", run(["readelf", "--dynamic", str(file)])))


def parts(build: Build, file: Path, output: str) -> Iterator[tuple[Origin, str]]:
    code, headers = build.inputs(output)
    needed = set() if file.suffix == ".a" else needed_by(file)
    named = {name.decode() for name in re.findall(rb"\0(lib[\w+-]+\.so\.\d+)(?=\0)", file.read_bytes())} if needed else set()
    libraries = {(library_origin(name, SHARED, build.sysroot), SHARED) for name in needed}
    libraries |= {(library_origin(name, ON_DEMAND, build.sysroot), ON_DEMAND) for name in named - needed}
    yield from libraries
    yield from ((build.origin(path), COMPILED_IN) for path in code)
    yield from ((build.origin(path), HEADERS) for path in headers)


def settled(packages: dict[str, Found]) -> Iterator[tuple[str, Found]]:
    """Headers count as code unless they declare a library that some program links: uthash and libbsd's trees are only macros."""
    linked = {each.source for found in packages.values() for each, linkage in found if linkage != HEADERS}
    for package, found in packages.items():
        kept: Found = {}
        for (each, linkage), files in found.items():
            if linkage != HEADERS or not (each.source in linked or each.name in DECLARATIONS_ONLY):
                kept.setdefault((each, COMPILED_IN if linkage == HEADERS else linkage), set()).update(files)
        yield package, kept


def binaries(root: Path) -> Iterator[Path]:
    """Those that the build has made."""
    for path in sorted(root.rglob("*")):
        if path.is_file() and not path.is_symlink() and not path.match(UV):
            with path.open("rb") as f:
                if f.read(8).startswith((b"\x7fELF", b"!<arch>\n")):
                    yield path


# ---- What is written ----


def purl(namespace: str, name: str, version: str, **qualifiers: str) -> str:
    return f"pkg:deb/{namespace}/{name}@{urllib.parse.quote(version, safe='')}?" + urllib.parse.urlencode(sorted(qualifiers.items()))


def component(package: Origin, linkage: str, files: Iterable[str], architecture: str) -> dict[str, object]:
    properties = [("skep:linkage", linkage), *(("skep:file", file) for file in sorted(files))]
    result: dict[str, object] = {"type": "library", "bom-ref": f"{linkage}:{package.name}", "name": package.name,
                                 "scope": "required" if package.version else "optional"}
    if package.is_compiler:
        result.update(version=package.version, purl=f"pkg:generic/{package.name}@{package.version}")
    elif package.version and not package.source:
        result.update(type="application" if package.name == "uv" else "library", version=package.version, purl=f"pkg:pypi/{package.name}@{package.version}")
    elif package.source_files:
        result.update(version=package.version, purl=purl("debian", package.source, package.source_version, arch="source", distro="debian-12"))
        properties.insert(1, ("skep:source", f"{package.source} {package.source_version}"))
        properties += [("skep:patch", file.name) for file in package.source_files if file.suffix == ".patch"]
    elif package.version:
        system = platform.freedesktop_os_release()
        result["version"] = package.version
        result["purl"] = purl(system["ID"], package.name, package.version, arch=architecture, distro=f"{system['ID']}-{system.get('VERSION_ID', '')}",
                              upstream=f"{package.source}@{package.source_version}")
        properties.insert(1, ("skep:source", f"{package.source} {package.source_version}"))
    return {**result, "properties": [{"name": name, "value": value} for name, value in properties]}


def document(package: str, found: Found, version: str, time: datetime.datetime, own: str, architecture: str) -> dict[str, object]:
    """The same build gives the same bytes: the serial number derives from the content. own is the package's URL."""
    components = [component(each, linkage, files, architecture) for (each, linkage), files in sorted(found.items())]
    return {
        "bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1,
        "serialNumber": uuid.uuid5(uuid.NAMESPACE_URL, own + json.dumps(components)).urn,
        "metadata": {"timestamp": time.strftime("%Y-%m-%dT%H:%M:%SZ"),
                     "component": {"type": "application", "bom-ref": own, "name": package, "version": version, "purl": own,
                                   "licenses": [{"license": {"id": "Apache-2.0"}}]}},
        "components": components,
        "dependencies": [{"ref": own, "dependsOn": [each["bom-ref"] for each in components]}],
    }


def notices_write(docs: Path, inside: set[Origin]) -> None:
    (docs / "licenses").mkdir(exist_ok=True)
    for each in inside:
        if each.is_compiler:
            continue
        shutil.copyfile(each.notice, docs / "licenses" / each.name)
        for file in each.source_files:
            (docs / "licenses" / f"{each.name}-source").mkdir(exist_ok=True)
            shutil.copyfile(file, docs / "licenses" / f"{each.name}-source" / file.name)
        for bill in () if each.source else Path(each.notice).parents[1].glob("sboms/*.json"):
            shutil.copyfile(bill, docs / "licenses" / bill.name)
        for notice in () if each.source else Path(each.notice).parent.glob("NOTICE"):
            shutil.copyfile(notice, docs / "licenses" / f"{each.name}.NOTICE")
    for name in LICENSE_TEXTS:
        shutil.copyfile(f"/usr/share/common-licenses/{name}", docs / "licenses" / name)


def main() -> None:
    if len(sys.argv) < 3:
        sys.exit("usage: debian/sbom.py BUILD_DIR PACKAGE...")
    build = Build(Path(sys.argv[1]))
    packages: dict[str, Found] = {package: {} for package in sys.argv[2:]}
    for package, found in packages.items():
        root = Path("debian", package)
        if (root / "usr" / UV).exists():
            found.update(build.wheels("/usr/"))
            for name in needed_by(root / "usr" / UV):
                found.setdefault((library_origin(name, SHARED, build.sysroot), SHARED), set()).add(f"/usr/{UV}")
        for file in binaries(root):
            for part in parts(build, file, build.output_of(file)):
                found.setdefault(part, set()).add(f"/{file.relative_to(root)}")
    changelog = Path("debian/changelog").read_text()
    version = changelog.split()[1].strip("()")
    time = email.utils.parsedate_to_datetime(changelog.strip().rpartition("  ")[2]).astimezone(datetime.timezone.utc)
    architecture = run(["dpkg", "--print-architecture"]).strip()
    for package, found in settled(packages):
        own = purl("skep", package, version, arch=architecture)
        docs = Path("debian", package, "usr/share/doc", package)
        docs.mkdir(parents=True, exist_ok=True)
        (docs / "sbom.cdx.json").write_text(json.dumps(document(package, found, version, time, own, architecture), indent=2) + "\n")
        if inside := {each for each, linkage in found if linkage in (COMPILED_IN, INCLUDED)}:
            notices_write(docs, inside)
            with open(f"debian/{package}.substvars", "a", encoding="utf-8") as f:
                print("skep:Built-Using=" + ",".join(sorted({f"{each.source} (= {each.source_version})" for each in inside if each.source})), file=f)


if __name__ == "__main__":
    main()
