#!/usr/bin/python3
"""The entry point of Skep's container image. `skep host` sets the container up as it does a host, and this program takes the place of systemd.

    skep-container control [OPTION...]   runs a scheduler and a gateway; the options are those of skep host init
    skep-container agent [OPTION...]     runs an agent; the options are those of skep host join
    skep-container repair                in a running control container: replaces the expired certificates, and the agent's join token
    skep-container health                exits with 0 if the setup is complete and the daemons run

Under the name systemctl, it starts and stops the daemons for `skep host`. The file RUN/ROLE.wanted asks the container's main process to run a daemon,
and the main process answers with RUN/ROLE.running, which exists while the daemon is supervised, and RUN/ROLE.ready or RUN/ROLE.failed.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import re
import resource
import select
import shutil
import signal
import socket
import stat
import subprocess
import sys
import threading
import time
from pathlib import Path
from typing import Any

STATE, RUN, SHARED, JOIN = Path("/var/lib/skep"), Path("/run/skep"), Path("/var/lib/skep-shared"), Path("/var/lib/skep-join")
# In the order in which the daemons start.
USERS = {"scheduler": "skep", "web": "skep-web", "agent": "root"}
POLL_S = 0.2
CAP_SYS_ADMIN = 21
LOOP_DEVICES = 1024


def say(text: str) -> None:
    print(f"skep-container: {text}", file=sys.stderr, flush=True)


def skep(*words: str, stdin: str = "") -> str:
    return subprocess.run(["skep", *words], input=stdin, text=True, stdout=subprocess.PIPE, cwd=STATE, check=True).stdout


def replace(path: Path, text: str, mode: int = 0o644) -> None:
    with open(f"{path}.new", "w", opener=lambda name, flags: os.open(name, flags, mode)) as file:
        file.write(text)
        file.flush()
        os.fsync(file.fileno())
    os.replace(file.name, path)


def config(role: str) -> Path:
    return Path(f"/etc/skep/{role}.yaml")


def addresses_put(role: str, **keys: str) -> None:
    """Replaces the keys that follow SKEP_HOST. A section http that the operator has extended stays."""
    old = config(role).read_text() if config(role).exists() else ""
    kept = "".join(f"{line}\n" for line in old.splitlines() if not re.fullmatch(r"(listen|advertise):.*|http: \{hosts: \[[^]]*\]\}", line))
    new = kept + "".join(f"{key}: {value}\n" for key, value in keys.items() if f"\n{key}:" not in f"\n{kept}")
    if new != old:
        replace(config(role), new)


def public_host() -> str:
    """The name by which other machines reach the container's published ports; empty if they do not."""
    host = os.environ.get("SKEP_HOST", "").lower()
    if not re.fullmatch(r"([a-z0-9][a-z0-9.-]{0,62})?", host):
        sys.exit(f"skep-container: SKEP_HOST: {host!r} is not an IPv4 address or a host name of at most 63 characters, without a port")
    return "" if host == "localhost" or host.startswith("127.") else host


# ---- In place of systemd ----

def flag(role: str, name: str) -> Path:
    return RUN / f"{role}.{name}"


def run_daemon(role: str, notices: socket.socket) -> None:
    """Returns when the daemon has exited."""
    if role == "agent" and not public_host():
        addresses_put(role)  # Other nodes could not reach the container's own address.
    (STATE / role).chmod(0o711 if role == "agent" else 0o700)
    with subprocess.Popen([f"skep-{role}", "--config", config(role)], user=USERS[role], group=USERS[role], extra_groups=[], stdin=subprocess.DEVNULL,
                          umask=0o022 if role == "agent" else 0o077, env={**os.environ, "NOTIFY_SOCKET": notices.getsockname()},
                          start_new_session=True) as daemon:
        while daemon.poll() is None and flag(role, "wanted").exists():
            if select.select([notices], [], [], POLL_S)[0] and notices.recv(4096) == b"READY=1":
                flag(role, "ready").touch()
        flag(role, "ready").unlink(missing_ok=True)
        daemon.terminate()


def supervise(role: str) -> None:
    """Restarts a daemon within the container, so that instances outlive a crash of their agent."""
    notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    notices.bind(str(flag(role, "socket")))
    shutil.chown(flag(role, "socket"), USERS[role])
    while True:
        if flag(role, "wanted").exists():
            flag(role, "running").touch()
            try:
                run_daemon(role, notices)
            except OSError as error:
                say(f"cannot run skep-{role}: {error}")
            if flag(role, "wanted").exists():
                flag(role, "failed").touch()
                time.sleep(1)
            flag(role, "running").unlink()
        time.sleep(POLL_S)


def start(role: str) -> bool:
    flag(role, "failed").unlink(missing_ok=True)
    flag(role, "wanted").touch()
    while not flag(role, "ready").exists() and not flag(role, "failed").exists():
        time.sleep(POLL_S)
    return flag(role, "ready").exists()


def stop(role: str) -> None:
    flag(role, "wanted").unlink(missing_ok=True)
    while flag(role, "running").exists():
        time.sleep(POLL_S)


def systemctl(words: list[str]) -> bool:
    verb, unit, *_ = [word for word in words if not word.startswith("-")] + ["", ""]
    role = unit.removeprefix("skep-").removesuffix(".service")
    if verb in ("enable", "disable") or (verb == "stop" and role in ("drain", "instances")):
        return True  # Each daemon with a configuration file starts with the container.
    if role not in USERS or verb not in ("start", "stop", "restart", "is-active"):
        sys.exit("usage in a container: systemctl start|stop|restart|is-active skep-scheduler|skep-web|skep-agent")
    if verb == "is-active":
        return flag(role, "ready").exists()
    if verb != "start":
        stop(role)
    return verb == "stop" or start(role)


# ---- The scheduler and the gateway ----

def volumes_set_up() -> None:
    """On the disk of the daemons' data, the agent mounts a bounded filesystem on a subdirectory. An operator's own filesystem is used as it is."""
    bounded = SHARED / "volumes"
    if any(file.exists() for file in (SHARED / ".skep", bounded / ".skep", bounded / ".skep-disk")):
        return
    root, file = SHARED, ".skep"
    # A directory that another user can write may be exported, and other nodes would not see the container's mount.
    top = SHARED.stat()
    belongs_to_root = top.st_uid == 0 and not top.st_mode & (stat.S_IWGRP | stat.S_IWOTH)
    if belongs_to_root and top.st_dev == STATE.stat().st_dev and set(os.listdir(SHARED)) <= {bounded.name}:
        root, file = bounded, ".skep-bounded"
        root.mkdir(0o755, exist_ok=True)
    skep("setting", "set", "volumes.shared", str(root))
    replace(root / file, json.loads(skep("cluster", "status", "-o", "json"))[0]["cluster_id"])


def control_set_up(options: list[str]) -> None:
    address = public_host() or socket.gethostname()
    made: dict[str, Any] = json.loads(skep("host", "init", "-o", "json", "--address", address, *options))
    skep("join", "--token-file", "-", "--name", made["root"], stdin=made["token"])

    # The gateway has no state, and its name follows SKEP_HOST. Without http.hosts, URLs would have the container's own address.
    hosts = [public_host(), "localhost"] if public_host() else ["localhost"]
    stop("web")
    shutil.rmtree(STATE / "web/pki", ignore_errors=True)
    addresses_put("web", listen="0.0.0.0:7402", advertise=f"{address}:7402", http=f"{{hosts: {json.dumps(hosts)}}}")
    skep("host", "join", "--token-file", "-", stdin=skep("ca", "token", "--role", "web", "--name", hosts[0]))
    # The gateway's former name would count as lost.
    done = STATE / "control.json"
    former_host = json.loads(done.read_text())["host"] if done.exists() else ""
    for gateway in json.loads(skep("gateway", "list", "-o", "json")):
        if gateway["name"] in {former_host, "localhost"} - {hosts[0]} and gateway["state"] != "ready":
            skep("gateway", "remove", "--temporary", "--yes", gateway["name"])

    if os.environ.get("SKEP_PORTS"):
        skep("setting", "set", "functions.ports", os.environ["SKEP_PORTS"])
    if SHARED.is_dir():
        volumes_set_up()
    if JOIN.is_dir():
        replace(JOIN / "token", skep("ca", "token", "--role", "agent", "--name", "n1", "--valid", "24h"), 0o600)


def control(options: list[str]) -> None:
    done = STATE / "control.json"
    wish = json.dumps({"host": public_host() or socket.gethostname(), "ports": os.environ.get("SKEP_PORTS"), "options": options})
    if not done.exists() or done.read_text() != wish:
        control_set_up(options)
        replace(done, wish)
    say(f"the API and the dashboard are at https://{public_host() or 'localhost'}:8443; for access, run skep invite NAME in this container")
    for file in STATE.glob("*.recovery"):
        say(f"move {file} out of this container to a safe place: a restore needs the keys in that file")


# ---- The agent ----

def agent_prepare() -> None:
    capabilities = re.findall(r"CapEff:\s*(\w+)", Path("/proc/self/status").read_text())[0]
    if not int(capabilities, 16) >> CAP_SYS_ADMIN & 1 or os.statvfs("/sys").f_flag & os.ST_RDONLY:
        sys.exit("skep-container: an agent creates namespaces, mounts and cgroups, so its container must be privileged: use docker run --privileged, "
                 "or privileged: true in Compose. A rented container without privileges cannot be a node")
    with contextlib.suppress(ValueError):  # The runtime may lack the right itself.
        resource.setrlimit(resource.RLIMIT_MEMLOCK, (resource.RLIM_INFINITY, resource.RLIM_INFINITY))

    # A container's /dev has only the devices that existed at its start, but the agent adds loop devices for images and disks.
    devices = [("loop-control", stat.S_IFCHR, 10, 237), *((f"loop{number}", stat.S_IFBLK, 7, number) for number in range(LOOP_DEVICES))]
    for name, kind, major, minor in devices:
        with contextlib.suppress(FileExistsError):
            os.mknod(f"/dev/{name}", kind | 0o600, os.makedev(major, minor))

    # Cells cannot reach Docker's DNS server on the loopback. The agent then looks for another server in systemd-resolved's file.
    if "nameserver 127.0.0.11" in Path("/etc/resolv.conf").read_text():
        own = socket.gethostbyname(socket.gethostname())
        subprocess.run(["dnsmasq", "--conf-file=", "--pid-file=", "--no-hosts", "--bind-interfaces", f"--listen-address={own}"], check=True)
        os.makedirs("/run/systemd/resolve", exist_ok=True)
        replace(Path("/run/systemd/resolve/resolv.conf"), f"nameserver {own}\n")


def agent_join(options: list[str], token: str) -> None:
    """Joins only with a new token or new options, so that a removed node does not return by itself, and a restart needs no leader."""
    file, is_new = os.environ.get("SKEP_JOIN_TOKEN_FILE", ""), not config("agent").exists()
    options = ["--address", public_host(), *options] if public_host() else options
    try:
        token = Path(file).read_text(errors="replace") if file else token
        if token.strip():
            done, wish = STATE / "agent.joined", hashlib.sha256(json.dumps([token, options]).encode()).hexdigest()
            if is_new or not done.exists() or done.read_text() != wish:
                say(skep("host", "join", "--token-file", "-", *options, stdin=token).strip())
                replace(done, wish)
        elif is_new:
            sys.exit("skep-container: a new agent needs a join token in SKEP_JOIN_TOKEN or SKEP_JOIN_TOKEN_FILE; create it with skep ca token --role agent")
    except (OSError, subprocess.CalledProcessError) as error:
        if is_new:
            raise
        say(f"the node keeps its former identity, because the join failed: {error}")


def agent(options: list[str], token: str) -> None:
    agent_join(options, token)
    while subprocess.run(["skep", "host", "resume"], check=False).returncode != 0:
        time.sleep(10)


# ---- The main process ----

def shut_down() -> None:
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    (RUN / "started").unlink(missing_ok=True)
    has_instances = flag("agent", "ready").exists()
    if has_instances:
        subprocess.run(["skep", "host", "drain", "--timeout", "60s"], check=False)
    for role in reversed(USERS):
        stop(role)
    if has_instances:
        subprocess.run(["skep-agent", "stop-instances", "--config", config("agent")], check=False)


def serve(kind: str, options: list[str]) -> None:
    for number in signal.SIGTERM, signal.SIGINT:
        signal.signal(number, lambda *_: sys.exit(0))
    token = os.environ.pop("SKEP_JOIN_TOKEN", "")
    public_host()
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    if kind == "agent":
        agent_prepare()
    shutil.rmtree(RUN, ignore_errors=True)  # A restarted container keeps its /run.
    for directory in RUN, STATE / "etc", Path("/run/systemd/system"):
        directory.mkdir(parents=True, exist_ok=True)
    for role in USERS:
        threading.Thread(target=supervise, args=[role], daemon=True).start()
    try:
        for role in USERS:
            if config(role).exists():
                start(role)
        if kind == "agent":
            agent(options, token)
        else:
            control(options)
        (RUN / "started").touch()
        threading.Event().wait()
    finally:
        shut_down()


def main(program: str, command: str = "", *options: str) -> bool:
    if os.path.basename(program) == "systemctl":
        return systemctl([command, *options])
    if command == "health":
        return (RUN / "started").exists() and all(flag(role, "ready").exists() for role in USERS if config(role).exists())
    if command == "repair" and (RUN / "started").exists():
        control_set_up(json.loads((STATE / "control.json").read_text())["options"])
    elif command in ("control", "agent"):
        serve(command, list(options))
    else:
        sys.exit(__doc__)
    return True


if __name__ == "__main__":
    try:
        sys.exit(not main(*sys.argv))
    except subprocess.CalledProcessError as failure:
        say(f"{' '.join(failure.cmd[:3])} failed")
        sys.exit(failure.returncode)
    except OSError as failure:
        sys.exit(f"skep-container: {failure}")
