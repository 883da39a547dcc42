"""The faults of the soak. Each breaks one thing, lets that last, and mends it. Only one lasts at a time, so a quorum always remains."""

import contextlib
import os
import pathlib
import shutil
import signal
import time

from app import NAMESPACES, connect, rows
from cluster import run
from daemons import GATEWAYS
from interruptions import INTERRUPTIONS, REQUEST_SECONDS
from record import PATIENCE_SECONDS, eventually, expect, say
from small_disk import SmallDisk

# How long a fault lasts: less and more than an election, a node's lease (3 s), and a volume's lease (20 s). Nothing is concluded from the time.
LASTS_SECONDS = (0.5, 2, 5, 5, 8, 30)
FREE_MIB = 2048
INSTANCES_KILLED = 4


def _last(name, draw):
    seconds = draw.choice(LASTS_SECONDS)
    say(f"    {name} for {seconds} s")
    time.sleep(seconds)  # lint: allow sleep-in-test: the length of a fault


def _mortal_agent(daemons, draw):
    """The last agent never ends, so that its memory and files show the whole run."""
    return draw.choice(daemons.agents[:-1])


def _kill(daemons, name, draw):
    daemons.kill(name)
    _last(name, draw)
    daemons.start(name)


def _freeze(daemons, name, draw):
    pid = daemons.cluster.pid(name)
    os.kill(pid, signal.SIGSTOP)
    try:
        _last(name, draw)
    finally:
        os.kill(pid, signal.SIGCONT)


def _fill_disk(daemons, name, draw):
    """The daemon moves to a small disk and back. It must report the full disk, and recover without a restart."""
    cluster = daemons.cluster
    used_mib = int(run(["du", "-sxm", os.path.join(cluster.data, name, "data")]).stdout.split()[0])

    def reported():
        disk.fill()
        return any((row["kind"], row["object"]) == ("disk_low", name) for row in rows(cluster, "alerts"))

    daemons.excuse(name)
    with SmallDisk(cluster, name, used_mib + FREE_MIB) as disk:
        daemons.start(name)
        daemons.await_health()
        if name in daemons.schedulers and draw.random() < 0.5:
            cluster.transfer(name)
        eventually(reported, f"the alert disk_low/{name}")
        _last(name, draw)
        disk.free()
        eventually(lambda: "disk_low" not in [row["kind"] for row in rows(cluster, "alerts")], "the alert clears")
        daemons.await_health()
        daemons.excuse(name)
    daemons.start(name)


def leader_killed(daemons, draw):
    _kill(daemons, daemons.leader(), draw)


def follower_killed(daemons, draw):
    _kill(daemons, draw.choice(daemons.followers()), draw)


def agent_killed(daemons, draw):
    _kill(daemons, _mortal_agent(daemons, draw), draw)


def gateway_killed(daemons, draw):
    """Each in turn. A client that knows both gateways must go on at the other."""
    function = connect(daemons.cluster).function(f"{NAMESPACES[0]}/echo")

    def answer():
        with contextlib.suppress(*INTERRUPTIONS):
            return function.call("probe", timeout=REQUEST_SECONDS)

    for name in GATEWAYS:
        eventually(answer, "the client learns the gateways")
        daemons.kill(name)
        expect(eventually(answer, f"a call without {name}")["input"], "probe", "the answer")
        _last(name, draw)
        daemons.start(name)
        daemons.await_health()


def instances_killed(daemons, _):
    """The busiest ones."""
    def kill_some():
        killed = []
        for row in sorted(rows(daemons.cluster, "ps"), key=lambda row: -row["running"])[:INSTANCES_KILLED]:
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, IndexError):  # It has not begun, or has ended.
                pid = daemons.cluster.cell_pid(row["node"], row["instance"])
                if pid in daemons.cluster.cells(row["node"]):
                    os.kill(pid, signal.SIGKILL)
                    killed.append(row["function"])
        return killed

    say(f"    {' '.join(eventually(kill_some, 'an instance to kill'))}")


def leader_frozen(daemons, draw):
    _freeze(daemons, daemons.leader(), draw)


def follower_frozen(daemons, draw):
    _freeze(daemons, draw.choice(daemons.followers()), draw)


def agent_frozen(daemons, draw):
    _freeze(daemons, draw.choice(daemons.agents), draw)


def gateway_frozen(daemons, draw):
    _freeze(daemons, draw.choice(GATEWAYS), draw)


def scheduler_disk_full(daemons, draw):
    _fill_disk(daemons, draw.choice(daemons.schedulers), draw)


def agent_disk_full(daemons, draw):
    _fill_disk(daemons, _mortal_agent(daemons, draw), draw)


def scheduler_replaced(daemons, _):
    """The oldest one dies and loses its disk. The agents learn the new member themselves, and an operator tells the gateways and skep."""
    cluster, old = daemons.cluster, daemons.schedulers.pop(0)

    def members_after(*command):
        cluster.skep("cluster", *command, check=False, timeout=PATIENCE_SECONDS)
        return {row["name"]: row["role"] for row in rows(cluster, "cluster", "status")}

    daemons.kill(old)
    shutil.rmtree(os.path.join(cluster.data, old, "data"))
    eventually(lambda: old not in members_after("remove", old, "--yes"), f"{old} is removed")
    new, address = daemons.join()
    say(f"    {new} instead of {old}")
    # If the new scheduler stalls while it catches up, the command fails and leaves a standby.
    eventually(lambda: members_after("add", new, "--address", address).get(new) == "voter", f"{new} is a voter")
    cluster.add_to_context(address, instead_of=cluster.address(old))
    for name in GATEWAYS:
        daemons.kill(name)
        config = pathlib.Path(cluster.data, name, "config.yaml")
        config.write_text(config.read_text().replace(cluster.address(old), address))
        daemons.start(name)


FAULTS = [leader_killed, follower_killed, agent_killed, gateway_killed, instances_killed, leader_frozen, follower_frozen, agent_frozen, gateway_frozen,
          scheduler_disk_full, agent_disk_full, scheduler_replaced]
