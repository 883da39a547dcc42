"""Builds the root of an image from the host's own files, since the host has no registry: Python, a C compiler and their libraries.

Like any image, it has none of the driver's files. Python's packages are volumes, so that the import takes seconds.
"""

import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

PROGRAMS = ["sh", "env", "uname", "ldconfig", "ldconfig.real", "cc", "gcc", "g++", "as", "ld"]
# What wheels take for granted, and what the driver's libraries for graphics need.
LIBRARIES = r"lib(c|m|mvec|dl|rt|util|pthread|resolv|z|gcc_s|gomp|stdc\+\+|vulkan|EGL|GLdispatch|X11|Xext)\.so\.\d+"
COMPILER_FILES = ["crti.o", "crtn.o", "Scrt1.o", "libc.so", "libc_nonshared.a", "libm.so"]
SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"


def output_of(*words):
    return subprocess.run([str(word) for word in words], capture_output=True, text=True, env={"PATH": SYSTEM_PATH}).stdout


class Root:
    def __init__(self, directory, volumes):
        self.directory, self.volumes = directory, volumes

    def add(self, path):
        """Copies a file or a tree, with each symbolic link on the way to it."""
        done = Path("/")
        for index, name in enumerate(Path(path).parts[1:], 2):
            done = done.parent if name == ".." else done / name
            copy = self.directory / done.relative_to("/")
            if done.is_symlink():
                if not copy.is_symlink() and not self.is_volume(done):
                    copy.parent.mkdir(parents=True, exist_ok=True)
                    copy.symlink_to(done.readlink())
                return self.add(done.parent.joinpath(done.readlink(), *Path(path).parts[index:]))
        if self.is_volume(done) or not done.exists():
            return
        copy.parent.mkdir(parents=True, exist_ok=True)
        if done.is_dir():
            shutil.copytree(done, copy, symlinks=True, dirs_exist_ok=True, ignore=self.left_out)
        elif not copy.exists():
            shutil.copy2(done, copy)

    def is_volume(self, path):
        return any(path.is_relative_to(volume) for volume in self.volumes)

    def left_out(self, directory, names):
        """Those that are volumes, or have been copied."""
        paths = [Path(directory, name) for name in names]
        return [path.name for path in paths if self.is_volume(path) or (self.directory / path.relative_to("/")).is_symlink()]

    def add_with_libraries(self, *programs):
        for path in {*map(str, programs), *re.findall(r"(/\S+) \(0x", output_of("ldd", *programs))}:
            self.add(path)


def compiler_add(root):
    if shutil.which("gcc", path=SYSTEM_PATH) is None:
        return
    for name in COMPILER_FILES:
        root.add(output_of("gcc", f"-print-file-name={name}").strip())
    passes = [Path(output_of("gcc", f"-print-prog-name={name}").strip()) for name in ("cc1", "cc1plus", "collect2")]
    root.add_with_libraries(*passes, output_of("gcc", "-print-file-name=liblto_plugin.so").strip())
    root.add(Path(output_of("gcc", "-print-libgcc-file-name").strip()).parent)
    root.add("/usr/include")


def build(directory, volumes):
    root = Root(directory, volumes)
    for link in "/bin", "/sbin", "/lib", "/lib64":
        if Path(link).is_symlink():
            (directory / Path(link).resolve().relative_to("/")).mkdir(parents=True, exist_ok=True)
            (directory / link[1:]).symlink_to(Path(link).readlink())
    root.add_with_libraries(*filter(None, (shutil.which(name, path=SYSTEM_PATH) for name in PROGRAMS)))
    root.add_with_libraries(*re.findall(rf"(?m)^\s*(?:{LIBRARIES.replace('(', '(?:')}) .* => (\S+)$", output_of("ldconfig", "-p")))
    library = Path(sysconfig.get_path("stdlib"))
    root.add(library)
    root.add_with_libraries(sys.executable, *library.glob("lib-dynload/*.so"))
    root.add(sysconfig.get_path("include"))
    compiler_add(root)
    for path in "/etc/ld.so.conf", "/etc/ld.so.conf.d", "/etc/os-release", "/usr/local/cuda":
        root.add(path)
    subprocess.run(["ldconfig", "-r", directory], check=True, capture_output=True)
