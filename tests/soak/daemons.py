"""The daemons that must be running, and their use of memory and files."""

import os
import re
import signal
import time

from app import rows
from cluster import STABLE_ELECTION_TIMEOUT, free_ports, pid_alive, run
from record import eventually

GPUS = "gpu: {simulate: [{model: T4, memory: 16Gi, count: 2}]}\n"
GATEWAYS = ("w1", "w2")


class Daemons:
    def __init__(self, cluster):
        self.cluster = cluster
        self.schedulers = [f"s{number + 1}" for number in range(cluster.schedulers)]
        self.agents = [f"n{number + 1}" for number in range(cluster.agents)]
        self._joined = len(self.schedulers)
        self._started = {}  # by name: the process ID, and the time
        for name in self.schedulers + self.agents + [GATEWAYS[0]]:
            self._note(name)

    def _note(self, name):
        self._started[name] = self.cluster.pid(name), time.monotonic()

    def add_gpus(self):
        for name in self.agents:
            self.kill(name, signal.SIGTERM)
            with open(os.path.join(self.cluster.data, name, "config.yaml"), "a", encoding="utf-8") as f:
                f.write(GPUS)
            self.start(name)

    def add_gateway(self):
        """Only the first gateway has the port of web functions."""
        cluster, name, (port,) = self.cluster, GATEWAYS[1], free_ports(1)
        folder = os.path.join(cluster.data, name)
        token = cluster.skep("ca", "token", "--role", "web", "--name", name).stdout
        run([os.path.join(cluster.programs, "skep-web"), "join", "--token-file", "-", "--name", name, "--data", f"{folder}/data",
             "--config-out", f"{folder}/config.yaml"], input=token).check_returncode()
        with open(f"{folder}/config.yaml", "a", encoding="utf-8") as f:
            f.write(f"http: {{listen: '127.0.0.1:{port}'}}\n")
        cluster.adopt("web", name, cluster.spawn_daemon("web", name), port)
        self._note(name)

    def check(self):
        ended = [name for name, (pid, _) in self._started.items() if not pid_alive(pid)]
        assert not ended, f"ended by themselves: {' '.join(ended)}"

    def excuse(self, name):
        """The test is about to end this daemon."""
        self.check()
        del self._started[name]

    def kill(self, name, number=signal.SIGKILL):
        self.excuse(name)
        self.cluster.kill(name, number)

    def start(self, name):
        """Starts a daemon, unless SmallDisk has done so."""
        if not pid_alive(self.cluster.pid(name)):
            self.cluster.restart(name)
        self._note(name)

    def join(self):
        """Starts a further scheduler, and returns its name and address. It adds itself to the members."""
        self._joined += 1
        name = f"s{self._joined}"
        address = self.cluster.join_scheduler(name, config=f"raft: {{election_timeout: {STABLE_ELECTION_TIMEOUT}}}\n")
        self.schedulers.append(name)
        self._note(name)
        return name, address

    def leader(self):
        return eventually(self.cluster.leader, "a leader")

    def followers(self):
        leader = self.leader()
        return [name for name in self.schedulers if name != leader]

    def await_health(self):
        def healthy():
            self.check()
            members = {row["name"]: (row["role"], row["health"]) for row in self.cluster.status()}
            return (members == dict.fromkeys(self.schedulers, ("voter", "healthy"))
                    and [row["state"] for row in rows(self.cluster, "node", "list")] == ["ready"] * len(self.agents)
                    and [row["state"] for row in rows(self.cluster, "gateway", "list")] == ["ready"] * len(GATEWAYS))

        eventually(healthy, "all schedulers are healthy, and all nodes and gateways ready")

    def report(self, when):
        print(f"daemons {when}:")
        for name, (pid, since) in sorted(self._started.items()):
            with open(f"/proc/{pid}/status", encoding="utf-8") as f:
                kib = int(re.search(r"VmRSS:\s*(\d+)", f.read()).group(1))
            files = len(os.listdir(f"/proc/{pid}/fd"))
            print(f"  {name:4} {kib / 1024:6.1f} MiB resident, {files:4} open files, up for {time.monotonic() - since:.0f} s", flush=True)
