"""buildah with its own storage, as the reference for Dockerfiles. It needs root, and no registry."""

import json
import os
import pathlib
import re
import subprocess
import tarfile
from typing import Any

from debian_images import Entry, directory, symlink

PROGRAM = "/var/cache/skep-buildah/bin/buildah"
MISSING = None if os.path.exists("/var/cache/skep-buildah/complete") else "no buildah: deploy/install-deps.sh --buildah"
LIMITS = ("--ulimit=nofile=1024:1024", "--ulimit=nproc=4096:4096")  # Its defaults exceed the hard limits of many machines.


def busybox_files() -> dict[str, str | bytes | Entry]:
    """A root with BusyBox, in which /bin is a link, as on Debian."""
    libraries = re.findall(r"(/\S+) \(0x", subprocess.run(["ldd", "/bin/busybox"], capture_output=True, text=True, check=False).stdout)
    return {**{name: directory() for name in ("dev", "etc", "home", "opt", "proc", "root", "run", "sys", "usr", "usr/bin", "var")},
            "tmp": directory(0o1777), "bin": symlink("usr/bin"), "home/app": directory(0o750, 1200, 1300),
            **{f"usr/bin/{name}": symlink("busybox") for name in subprocess.check_output(["/bin/busybox", "--list"], text=True).split()},
            **{str(parent)[1:]: directory() for path in libraries for parent in reversed(pathlib.Path(path).parents[:-1])},
            **{path[1:]: Entry(pathlib.Path(path).read_bytes(), 0o755) for path in libraries},
            "usr/bin/busybox": Entry(pathlib.Path("/bin/busybox").read_bytes(), 0o755),
            "etc/passwd": "root:x:0:0::/root:/bin/sh\napp:x:1200:1300::/home/app:/bin/sh\n", "etc/group": "root:x:0:\napp:x:1300:\nstaff:x:50:app\n",
            "etc/hosts": "", "etc/hostname": "", "etc/resolv.conf": ""}


class Buildah:
    def __init__(self, folder: pathlib.Path, driver: str = "vfs") -> None:
        self.folder, self.driver = folder, driver
        folder.mkdir()
        (folder / "policy.json").write_text('{"default": [{"type": "insecureAcceptAnything"}]}')
        self.policy = f"--signature-policy={folder}/policy.json"

    def run(self, *words: object) -> str:
        """Its mounts end with the command."""
        command = ["unshare", "--mount", PROGRAM, f"--root={self.folder}/root", f"--runroot={self.folder}/run", f"--storage-driver={self.driver}", *words]
        done = subprocess.run(list(map(str, command)), env={**os.environ, "TMPDIR": str(self.folder), "BUILDAH_ISOLATION": "chroot"},
                              stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=600, check=False)
        assert done.returncode == 0, f"buildah {words}: {done.stdout[-1000:]}{done.stderr[-1000:]}"
        return done.stdout.strip()

    def load(self, name: str, saved: str) -> None:
        """`saved` is from debian_images.write_image. It gets a history, without which buildah reuses no step."""
        path, created = pathlib.Path(saved, "config.json"), {"created": "2020-01-01T00:00:00Z"}
        config = json.loads(path.read_text())
        path.write_text(json.dumps(config | created | {"history": [created] * len(config["rootfs"]["diff_ids"])}))
        with tarfile.open(archive := self.folder / "image.tar", "w") as tar:
            for file in os.listdir(saved):
                tar.add(os.path.join(saved, file), file)
        self.run("tag", self.run("pull", self.policy, "--quiet", f"docker-archive:{archive}"), name)
        archive.unlink()

    def build(self, name: str, context: pathlib.Path, *options: str) -> None:
        self.run("build", self.policy, *LIMITS, "--pull=never", "--format=docker", "--http-proxy=false", "--tag", name, *options, context)

    def container(self, name: str) -> str:
        return self.run("from", self.policy, *LIMITS, "--pull=never", name)

    def config(self, name: str) -> Any:
        return json.loads(self.run("inspect", "--type=image", name))["Docker"]["config"]
