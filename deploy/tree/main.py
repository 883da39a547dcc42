"""Root's part of deploy/debian-tree.sh: makes the tree, installs the build's packages there, and runs the command. It must run on Python 3.9."""

from __future__ import annotations

import argparse
import fcntl
import os
import pwd
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import entry
import mirror
from entry import User

CHECKOUT = Path(__file__).resolve().parents[2]
HOME = Path("/var/cache/skep-debian-12")  # deploy/debian-tree.sh looks for the file `complete` there.
ROOT = HOME / "system/root"  # Only root may enter `system`, since nobody updates the tree's setuid programs.
CERTIFICATES = "/etc/ssl/host-certificates.crt"
TOOLCHAIN = "/var/cache/skep-toolchain"  # in the tree; deploy/install-toolchain.sh fills it
PATH = f"{TOOLCHAIN}/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"

INSTALL_BASE = """
    exec >/var/log/bootstrap.log 2>&1
    printf '#!/bin/sh\\nexit 101\\n' >/usr/sbin/policy-rc.d # No package starts its service.
    chmod 755 /usr/sbin/policy-rc.d
    touch /var/lib/dpkg/status /etc/skep-debian-tree
    ln -s mawk /usr/bin/awk
    cd /var/cache/apt/archives
    dpkg --force-depends --install base-passwd.deb
    rm base-passwd.deb
    dpkg --force-depends --install ./*.deb
    rm ./*.deb
"""
# The first line completes an installation that was interrupted. $1 and $2 are the user and the group.
PREPARE = """
    dpkg --configure -a && apt-get -qq check || apt-get -y -q --fix-broken install
    deploy/install-deps.sh
    for program in patchelf ${CCACHE_DIR:+ccache}; do
        command -v "$program" >/dev/null || apt-get -y -q install --no-install-recommends "$program"
    done
    apt-get clean
    getent group "$2" >/dev/null || echo "group$2:x:$2:" >>/etc/group
    getent passwd "$1" >/dev/null || echo "user$1:x:$1:$2::/var/lib/user$1:/bin/bash" >>/etc/passwd
    [ "$1" = 0 ] || install -d -o "$1" -g "$2" "/var/lib/user$1"
"""


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="deploy/debian-tree.sh", allow_abbrev=False, usage="%(prog)s [--root] [--share DIR] COMMAND [ARGUMENT...]")
    for name in "--keep", "--user", "--certificates", "--pip-config":
        parser.add_argument(name)
    for name in "--mount", "--share":
        parser.add_argument(name, type=lambda text: Path(text).resolve(), action="append", default=[])
    parser.add_argument("--root", action="store_true")
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    if not options.command:
        parser.error("give a command")
    for directory in options.share:
        if not directory.is_dir():
            parser.error(f"--share: {directory} is not a directory")
    return options


def caller(ids: str, umask: int) -> User:
    uid, gid = map(int, ids.split(":"))
    try:
        return User(uid, gid, tuple(os.getgrouplist(pwd.getpwuid(uid).pw_name, gid)), umask)
    except KeyError:
        return User(uid, gid, (gid,), umask)


def inside(path: str | Path) -> Path:
    return ROOT / Path(path).relative_to("/")


def make_tree() -> None:
    """Starts over after an interrupted run."""
    print(f"debian-tree: making a private Debian 12 system in {HOME}", file=sys.stderr)
    if ROOT.parent.exists():
        shutil.rmtree(ROOT.parent)
    ROOT.parent.mkdir(mode=0o700)
    mirror.unpack_base(os.environ["SKEP_DEBIAN_MIRROR"].rstrip("/"), ROOT)
    if entry.run(ROOT, [], Path("/"), User(), {"PATH": PATH, "DEBIAN_FRONTEND": "noninteractive"}, ["sh", "-ec", INSTALL_BASE]) != 0:
        sys.exit(f"debian-tree: could not install the base system; see {ROOT}/var/log/bootstrap.log")
    (HOME / "complete").touch()


def copy_settings(options: argparse.Namespace) -> None:
    inside(CERTIFICATES).parent.mkdir(exist_ok=True)
    shutil.copyfile(options.certificates, inside(CERTIFICATES))
    inside("/etc/apt/apt.conf.d/90host").write_text(f'Acquire::https::CAInfo "{CERTIFICATES}";\n')
    for source, target in ("/etc/resolv.conf",) * 2, ("/etc/hosts",) * 2, (options.pip_config, "/etc/pip.conf"):
        if source and os.path.exists(source):
            shutil.copyfile(source, inside(target))
        else:
            inside(target).unlink(missing_ok=True)


def copy_checkout() -> None:
    """In place of a mount. The tree keeps a build directory of its own."""
    copy = inside(CHECKOUT)
    copy.mkdir(parents=True, exist_ok=True)
    shutil.copystat(CHECKOUT, copy)
    os.chown(copy, CHECKOUT.stat().st_uid, CHECKOUT.stat().st_gid)
    subprocess.run(["rm", "-rf", *(path for path in copy.iterdir() if path.name != "build")], check=True)
    subprocess.run(["cp", "-a", "-t", copy, *(path for path in CHECKOUT.iterdir() if path.name != "build")], check=True)


def run_with_copies(options: argparse.Namespace, user: User, environment: dict[str, str]) -> int:
    """Brings back the files at the top of each shared directory."""
    for directory in CHECKOUT / "build", *options.share:
        inside(directory).mkdir(parents=True, exist_ok=True)
        os.chown(inside(directory), user.uid, user.gid)
    status = entry.run(ROOT, [], CHECKOUT, user, environment, options.command)
    for directory in options.share:
        subprocess.run(["find", inside(directory), "-maxdepth", "1", "-type", "f", "-exec", "cp", "-pu", "-t", directory, "{}", "+"], check=True)
    return status


def main() -> int:
    options = parse_options()
    owner = caller(options.user, os.umask(0o022))
    os.environ["SSL_CERT_FILE"] = options.certificates
    environment = {name: os.environ[name] for name in [*options.keep.split(","), "SUDO_UID"] if name in os.environ}  # git asks for SUDO_UID.
    environment.update(PATH=PATH, HOME="/root", LANG="C.UTF-8", DEBIAN_FRONTEND="noninteractive", PIP_CERT=CERTIFICATES, SSL_CERT_FILE=CERTIFICATES)
    environment.update(NODE_EXTRA_CA_CERTS=CERTIFICATES, MAMBA_SSL_VERIFY=CERTIFICATES)
    environment.pop("PIP_CONFIG_FILE", None)
    environment.pop("SKEP_OS_RELEASE", None)
    mounts = [CHECKOUT, *options.mount, *options.share]

    HOME.mkdir(parents=True, exist_ok=True)
    with open(HOME / "lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (HOME / "complete").exists():
            make_tree()
        copy_settings(options)
        if not entry.can_mount():
            print("debian-tree: this container allows no mounts, so the command gets a copy of the checkout, and no /proc", file=sys.stderr)
            copy_checkout()
            environment.pop("CCACHE_DIR", None)
            environment["LD_ORIGIN_PATH"] = f"{TOOLCHAIN}/cmake/bin"  # Without /proc, CMake would not find its libraries.
        if entry.run(ROOT, mounts, CHECKOUT, User(), environment, ["sh", "-ec", f"exec >&2 </dev/null{PREPARE}", "sh", *options.user.split(":")]) != 0:
            sys.exit(f"debian-tree: could not install the packages; run this again, or remove {HOME} to start over")

    user = User() if options.root else owner
    if user.uid != 0:
        environment["HOME"] = f"/var/lib/user{user.uid}"
    if entry.can_mount():
        status = entry.run(ROOT, mounts, CHECKOUT, user, environment, options.command)
    else:
        status = run_with_copies(options, user, environment)
    build = CHECKOUT / "build" if entry.can_mount() else inside(CHECKOUT / "build")
    if user.uid != owner.uid and build.exists():
        subprocess.run(["chown", "-hR", options.user, build], check=False)
    return status


if __name__ == "__main__":
    try:
        sys.exit(main())
    except mirror.MirrorError as problem:
        sys.exit(f"debian-tree: {problem}\nSet SKEP_DEBIAN_MIRROR to use another mirror, or http_proxy to use a proxy.")
    except (OSError, subprocess.CalledProcessError) as problem:
        sys.exit(f"debian-tree: {problem}")
    except KeyboardInterrupt:
        sys.exit(128 + signal.SIGINT)
