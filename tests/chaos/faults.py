"""The faults. Each is a function that breaks something, holds it for a while, and returns; what it has broken is mended by the
suite afterwards (Chaos.mend). Those that use Chaos.hold leave a majority and an agent connected: work must go on meanwhile."""

import re
import signal

from cluster import FAILED
from hosts import CLIENT

FULL = re.compile(r"[Nn]o space|not enough space|disk nearly full")
NEVER_STARTS = "#!/bin/sh\necho no database configured >&2\nexit 3\n"
LONGER_THAN_SILENCE = 27
LONGER_THAN_LEASE = 4.5  # seconds; a scheduler's lease of a node is 3


def leader_isolated(c):
    c.network.part([c.leader().name])
    c.hold()


def leader_cut_from_schedulers(c):
    """Agents and clients still reach it."""
    leader = c.leader()
    c.network.part([leader.name], [h.name for h in c.hosts.schedulers])
    c.hold()


def leader_is_deaf(c):
    """It is heard, and hears nobody."""
    leader = c.leader()
    c.network.cut(c.network.names(), [leader.name])
    c.hold()


def leader_is_mute(c):
    leader = c.leader()
    c.network.cut([leader.name], c.network.names())
    c.hold()


def follower_isolated(c):
    c.network.part([c.follower().name])
    c.hold()


def no_two_schedulers_connected(c):
    names = [h.name for h in c.hosts.schedulers]
    for name in names:
        c.network.part([name], names)
    c.pause(2)


def agents_cut_from_leader(c):
    """All agents but one."""
    c.network.part([h.name for h in c.hosts.agents[1:]], [c.leader().name])
    c.hold(LONGER_THAN_LEASE)


def agent_isolated(c):
    """Until it is lost: what it runs is run elsewhere, what it holds is delivered afterwards."""
    c.network.part([c.any_agent().name])
    c.hold(LONGER_THAN_SILENCE)


def flapping(c):
    for _ in range(3):
        c.network.part([c.any_scheduler().name])
        c.pause(0.7)
        c.network.heal()
        c.pause(0.4)


def client_cut_from_leader(c):
    """Requests whose answers are lost: the same key must give the same id. Longer than a link believes in a silent peer."""
    c.network.cut([c.leader().name], [CLIENT])
    c.pause(6)


def leader_killed(c):
    leader = c.leader()
    leader.kill()
    c.hold(1)
    leader.start()


def all_schedulers_killed(c):
    for host in c.hosts.schedulers:
        host.expected_to_end = True
        host.send_signal(signal.SIGKILL)
    for host in c.hosts.schedulers:
        host.kill()
    for host in c.hosts.schedulers:
        host.start()


def follower_killed_and_leader_cut(c):
    """No majority for a moment; what was acknowledged before is still there."""
    follower, leader = c.follower(), c.leader()
    follower.kill()
    c.network.part([leader.name])
    c.pause(1.5)
    follower.start()
    c.pause(1.5)


def leader_frozen(c):
    leader = c.leader()
    leader.send_signal(signal.SIGSTOP)
    c.hold()
    leader.send_signal(signal.SIGCONT)


def follower_frozen(c):
    follower = c.follower()
    follower.send_signal(signal.SIGSTOP)
    c.hold()
    follower.send_signal(signal.SIGCONT)


def agent_killed(c):
    agent = c.any_agent()
    agent.kill()
    c.pause(0.3)
    agent.start()


def agent_killed_longer_than_lease(c):
    agent = c.any_agent()
    agent.kill()
    c.hold(LONGER_THAN_LEASE)
    agent.start()


def agents_restarted(c):
    for host in c.hosts.agents:
        host.kill(signal.SIGTERM)
        host.start()


def agent_frozen(c):
    agent = c.any_agent()
    agent.send_signal(signal.SIGSTOP)
    c.hold(LONGER_THAN_LEASE)
    agent.send_signal(signal.SIGCONT)


def schedulers_restarted_in_turn(c):
    """As an upgrade does: each is asked to end and is back before the next goes."""
    for host in c.hosts.schedulers:
        host.kill(signal.SIGTERM)
        host.start()
        c.wait_healthy()


def disk_full(c, host):
    """Payloads that need room come in, and then the daemon is killed and must start on its full disk, or say why it cannot."""
    size = len(host.log())
    host.fill_disk()
    c.load.burst(40, 100 << 10)
    c.pause(2)
    host.kill()
    host.fill_disk()
    host.start()
    host.expected_to_end = True
    c.wait(lambda: FULL.search(host.log()[size:]) if not host.alive() else c.connected(host), f"{host.name} runs or says why not")


def leader_disk_full(c):
    disk_full(c, c.leader())


def follower_disk_full(c):
    disk_full(c, c.follower())


def disk_full_and_log_used_up(c):
    """A burst exceeds what a follower takes of the log on a full disk. The follower must keep running, and catch up when space returns."""
    host = c.follower()
    size = len(host.log())
    host.fill_disk()
    c.load.burst(7000, 15000)

    def felt():
        host.fill_disk()
        return FULL.search(host.log()[size:])

    c.wait(felt, f"{host.name} has felt its full disk", 120)
    c.pause(1)


def clock_jumps(c, offset):
    """The clock of the first scheduler, which is made the leader for it."""
    host = c.hosts.schedulers[0]
    c.transfer(host)
    host.set_clock(offset)
    c.hold(2.5)  # the new time is felt within a second


def clock_jumps_forward(c):
    """What was committed keeps the lead when the clock is right again: a token that is made then must last all the same."""
    clock_jumps(c, 2 * 3600)
    c.hosts.schedulers[0].set_clock(0)
    c.pause(1.5)  # the true time is felt, too
    c.hosts.join("late")


def clock_jumps_back(c):
    """By less than certificates are dated back."""
    clock_jumps(c, -120)


# What operators and users do to a cluster whose machines are all well: no call may fail meanwhile.


def good_deploy(c):
    with c.nothing_fails():
        c.deploy("good", "once")


def bad_deploy(c):
    """A revision that never starts is taken back, and the old one answers all the time."""
    with c.nothing_fails():
        refused = c.deploy("bad", "once", program=NEVER_STARTS, check=False)
        if refused.returncode != FAILED or b"no database configured" not in refused.stderr:
            raise AssertionError(f"a bad deploy: {refused.returncode}: {refused.stderr.decode()}")


def bad_deploy_and_leader_killed(c):
    """The new leader takes it back."""
    leader = c.leader()
    c.deploy("bad", "once", "--at-once", program=NEVER_STARTS)
    leader.kill()
    c.hold()
    leader.start()


def node_drained(c):
    agent = c.any_agent()
    with c.nothing_fails():
        c.hosts.skep("node", "drain", agent.name, "--wait", timeout=120)
    c.hosts.skep("node", "uncordon", agent.name)


def drained_node_killed(c):
    agent = c.any_agent()
    c.hosts.skep("node", "drain", agent.name)
    agent.kill()
    c.hold()
    agent.start()
    c.hosts.skep("node", "uncordon", agent.name)


def burst_of_calls(c):
    """200 at once for a function of which nothing runs."""
    c.deploy("crowd", "crowd", scaling="{max: 16, concurrency: 1, idle: 1s, queue: 1000}")
    with c.nothing_fails():
        c.bench("crowd", 200).wait()


NEEDS_CLOCKS = {clock_jumps_forward, clock_jumps_back}
NEEDS_SPAWNS = {leader_disk_full, follower_disk_full, disk_full_and_log_used_up}

# Each once, in a fixed order, is the short run; a long run then draws from them.
FAULTS = [
    leader_isolated,
    agent_killed,
    leader_killed,
    leader_is_deaf,
    follower_isolated,
    agent_isolated,
    leader_frozen,
    leader_disk_full,
    leader_cut_from_schedulers,
    agent_killed_longer_than_lease,
    all_schedulers_killed,
    clock_jumps_forward,
    leader_is_mute,
    agents_cut_from_leader,
    flapping,
    agent_frozen,
    client_cut_from_leader,
    follower_killed_and_leader_cut,
    follower_disk_full,
    clock_jumps_back,
    disk_full_and_log_used_up,
    agents_restarted,
    no_two_schedulers_connected,
    follower_frozen,
    schedulers_restarted_in_turn,
    good_deploy,
    node_drained,
    bad_deploy,
    burst_of_calls,
    drained_node_killed,
    bad_deploy_and_leader_killed,
]
