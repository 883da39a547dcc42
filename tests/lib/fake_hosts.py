"""Hosts for skep cluster up and upgrade that are only directories, behind a stand-in for ssh.

The stand-in gives the remote command to a real shell, with the system's paths moved below the host's directory. There,
apt-get, systemctl, sudo and skep host are stand-ins too, and every change is recorded in the file `events`.
"""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys

MOVED = re.compile(r"(?<![\w/])(?=/(?:etc/skep|usr/local/lib/skep|usr/local/bin/|usr/bin/\$1|run/|var/|proc/sys/|proc/net/))")
SCRIPTS = {
    "id": "echo 1000",
    "sudo": '[ "$1 $2" = "-n --" ] || exit 99\n[ ! -e "$HOST/password" ] || { echo "sudo: a password is required" >&2; exit 1; }\n'
            'shift 2\nexec "$@"',
    "dpkg-query": 'for f in "$HOST"/packages/*; do [ -e "$f" ] && echo "${f##*/} installed $(cat "$f")"; done',
    "systemctl": 'case $1 in is-active) ;; try-restart) echo "${HOST##*/} restart" >>"$HOST/../events" ;; *) echo 0 ;; esac',
    "apt-get": 'case "$*" in *--download-only* | *update) exit 0 ;; *.deb*) ;; *micromamba) exit 100 ;;\n'
               '*) for tool; do :; done; [ -e "$HOST/offline" ] || install -D /bin/true "$HOST/usr/bin/$tool"; exit ;; esac\n'
               'echo "${HOST##*/} install" >>"$HOST/../events"\n'
               '[ ! -e "$HOST/fail-install" ] || { echo "E: the disk is on fire"; exit 100; }\n'
               'for f; do case $f in *.deb) dpkg-deb -f "$f" Version >"$HOST/packages/$(dpkg-deb -f "$f" Package)" ;; esac; done',
}
PACKAGES = ("skep", "skep-scheduler", "skep-agent")


def write(path, text):
    os.makedirs(os.path.dirname(path), exist_ok=True)
    with open(path, "w", encoding="utf-8") as f:
        f.write(text)


def read(path):
    with open(path, encoding="utf-8") as f:
        return f.read()


def make_packages(folder, version, cluster_version):
    """Empty packages with Skep's names."""
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    for name in PACKAGES:
        tree = os.path.join(folder, name)
        write(f"{tree}/DEBIAN/control", f"Package: {name}\nVersion: {version}\nArchitecture: {architecture}\nMaintainer: Test <t@localhost>\n"
                                        f"Skep-Cluster-Version: {cluster_version}\nDescription: empty\n")
        os.chmod(f"{tree}/DEBIAN", 0o755)
        subprocess.run(["dpkg-deb", "--build", tree, f"{folder}/{name}_{version}_{architecture}.deb"], check=True, capture_output=True)
    return folder


class Hosts:
    def __init__(self, folder, environ):
        self.folder = folder
        self.environ = {**environ, "PATH": f"{folder}/local:{environ['PATH']}", "FAKE_HOSTS": folder}
        myself = f"exec {shlex.quote(sys.executable)} -B {shlex.quote(os.path.abspath(__file__))}"
        programs = {f"remote/{name}": text for name, text in SCRIPTS.items()}
        programs |= {"local/ssh": f'{myself} ssh "$@"', "remote/skep": f'{myself} skep "$@"'}
        for name, text in programs.items():
            write(f"{folder}/{name}", f"#!/bin/sh\n{text}\n")
            os.chmod(f"{folder}/{name}", 0o755)
        self.events()

    def add(self, name, version=None, **roles):
        """A new host. roles: the configuration file of each, such as agent="/path"."""
        host = f"{self.folder}/{name}"
        shutil.rmtree(host, ignore_errors=True)
        for folder in ("run/systemd/system", "var/lib", "var/log", "var/tmp", "etc/skep", "usr/local/bin", "packages"):
            os.makedirs(f"{host}/{folder}")
        write(f"{host}/proc/sys/kernel/random/boot_id", name)
        for role, config in roles.items():
            shutil.copy(config, f"{host}/etc/skep/{role}.yaml")
            for package in ("skep", "skep-agent" if role == "agent" else "skep-scheduler"):
                write(f"{host}/packages/{package}", version)

    def put(self, name, file, text=""):
        write(f"{self.folder}/{name}/{file}", text)

    def drop(self, name, file):
        os.unlink(f"{self.folder}/{name}/{file}")

    def events(self):
        """What was changed since the last call, as "HOST WHAT"."""
        path = f"{self.folder}/events"
        lines = read(path).splitlines() if os.path.exists(path) else []
        write(path, "")
        return lines

    def ssh_arguments(self):
        return read(f"{self.folder}/arguments")


def ssh(args):
    folder = os.environ["FAKE_HOSTS"]
    with open(f"{folder}/arguments", "a", encoding="utf-8") as f:
        f.write(json.dumps(args) + "\n")
    assert "-oBatchMode=yes" in args and args[-3] == "--" and os.getsid(0) == os.getpid(), "ssh could prompt"
    name = args[-2].rpartition("@")[2]
    host = os.path.realpath(f"{folder}/{name}")
    if not os.path.isdir(host) or os.path.exists(f"{host}/down"):
        print(f"ssh: connect to host {name} port 22: No route to host", file=sys.stderr)
        sys.exit(255)
    print("Welcome! end=1\nend=1", flush=True)
    environ = {**os.environ, "HOST": host, "PATH": f"{folder}/remote:{os.environ['PATH']}", "SSH_CONNECTION": ""}
    # A script may read further commands from its input, and their paths move too.
    command = MOVED.sub(host, args[-1]).replace('eval "$(cat)"', 'eval "$(sed "s# /etc/skep/# $HOST/etc/skep/#")"')
    os.execve("/bin/sh", ["sh", "-c", command], environ)


def skep_host(args):
    """Plays skep host for a cluster that runs already. The directory `cluster` has what init prints, and each daemon's configuration."""
    host, verb = os.environ["HOST"], args[1]
    cluster = f"{host}/../cluster"

    def option(name):
        return args[args.index(name) + 1]

    if verb == "check":
        problems = read(f"{host}/problems").splitlines() if os.path.exists(f"{host}/problems") else []
        print(json.dumps({"problems": problems}))
        sys.exit(1 if problems else 0)
    name = option("--name")
    role = "scheduler" if name.startswith("s") else "agent"
    with open(f"{host}/../events", "a", encoding="utf-8") as f:
        f.write(f"{os.path.basename(host)} {verb} {name}\n")
    if os.path.exists(f"{host}/fail-{verb}"):
        sys.exit(f"skep: {verb} has failed")
    shutil.copy(f"{cluster}/{name}.yaml", f"{host}/etc/skep/{role}.yaml")
    if verb == "init":
        shutil.copy(f"{cluster}/recovery", option("--recovery-file"))
        write(f"{host}/etc/skep/cluster.key", json.loads(read(f"{cluster}/recovery"))["cluster_key"])
        print(json.dumps({"token": read(f"{cluster}/token").strip()}))
    else:
        write(f"{host}/token", sys.stdin.read())
        if "--cluster-key" in args:
            shutil.copy(option("--cluster-key"), f"{host}/etc/skep/cluster.key")


if __name__ == "__main__":
    {"ssh": ssh, "skep": skep_host}[sys.argv[1]](sys.argv[2:])
