"""A cluster whose hosts are far apart: a network namespace for each daemon, joined by delay_switch.c. Needs root.

    cluster = DistantCluster(schedulers=1, agents=1, gateways=1)
    cluster.start()
    cluster.network.delay("n1", 40)      # adds 40 ms to each round trip of n1
    cluster.network.rate("n1", 50)       # Mbit/s
    with cluster.network.gap("n1"):      # drops its packets
        ...
    cluster.site("app").request("GET", "/")
    cluster.stop()

The hosts are s1.. (schedulers), n1.. (agents), w1.. (gateways) and "pc". Between start and stop, the thread that started the cluster
is on pc, and so are the threads and processes that it starts. No packet leaves these namespaces.

TCP needs some seconds to adapt to a new delay. For measurements, pass `delays` to the cluster, so that they apply from the start.
"""

import contextlib
import ctypes
import fcntl
import http.client
import os
import pathlib
import signal
import socket
import ssl
import struct
import subprocess
from collections.abc import Iterator, Mapping, Sequence

from cluster import BIN, DONE, STABLE_ELECTION_TIMEOUT, Cluster, ClusterCase, pid_alive, run, spawn, wait_for
from web_apps import RESPONSE_SECONDS, Site

CLONE_NEWNET = 0x40000000
TUNSETIFF, TUNSETOFFLOAD = 0x400454CA, 0x400454D0
IFF_TUN, IFF_NO_PI, IFF_VNET_HDR = 0x1, 0x1000, 0x4000
TUN_F_CSUM, TUN_F_TSO4 = 0x1, 0x2  # Packets of 64 KiB keep the switch cheap.
SUBNET = "198.18.0"  # RFC 2544 sets it aside for tests.
CLIENT, DOMAIN, SCHEDULER_PORT, AGENT_PORT, HTTPS_PORT = "pc", "apps.test", 7400, 7401, 8443
KINDS = {"s": "scheduler", "n": "agent", "w": "web"}
START_SECONDS = 60
LIBC = ctypes.CDLL(None, use_errno=True)


def _check(result: int, what: str) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), what)


def _own_namespace() -> int:
    return os.open("/proc/thread-self/ns/net", os.O_RDONLY)


@contextlib.contextmanager
def _returning() -> Iterator[None]:
    """After the block, the thread is in the network namespace that it was in before."""
    before = _own_namespace()
    try:
        yield
    finally:
        _check(LIBC.setns(before, CLONE_NEWNET), "setns")
        os.close(before)


class Network:
    def __init__(self, hosts: Sequence[str], programs: str = BIN) -> None:
        self.hosts = list(hosts)
        self._namespaces: dict[str, int] = {}
        devices = [self._add(host) for host in hosts]
        self._switch = spawn([os.path.join(programs, "..", "tests", "delay_switch"), *devices], pass_fds=devices, bufsize=0,
                             stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        for device in devices:
            os.close(device)

    def _add(self, host: str) -> int:
        with _returning():
            _check(LIBC.unshare(CLONE_NEWNET), "unshare")
            self._namespaces[host] = _own_namespace()
            device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
            fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", b"eth0", IFF_TUN | IFF_NO_PI | IFF_VNET_HDR))
            fcntl.ioctl(device, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4)
            done = run(["ip", "-batch", "-"],
                       input=f"link set lo up\naddress add {self.address(host)}/24 dev eth0\nlink set eth0 up txqueuelen 10000\n".encode())
            assert done.returncode == DONE, done.stderr
        return device

    def close(self) -> None:
        self._switch.communicate()
        for namespace in self._namespaces.values():
            os.close(namespace)

    def address(self, host: str) -> str:
        return f"{SUBNET}.{self.hosts.index(host) + 1}"

    @contextlib.contextmanager
    def on(self, host: str) -> Iterator[None]:
        """The sockets, threads and processes that this thread creates in the block are on the host, and stay there."""
        with _returning():
            _check(LIBC.setns(self._namespaces[host], CLONE_NEWNET), "setns")
            yield

    def _command(self, what: str, host: str, other: str | None, value: int) -> None:
        assert self._switch.stdin is not None and self._switch.stdout is not None
        self._switch.stdin.write(f"{what} {self.hosts.index(host) + 1} {self.hosts.index(other) + 1 if other else 0} {value}\n".encode())
        assert self._switch.stdout.read(1) == b"\n", "the switch has exited"

    def delay(self, host: str, round_trip_ms: float) -> None:
        self._command("d", host, None, int(round_trip_ms * 500))

    def rate(self, host: str, mbit: int) -> None:
        """Limits each direction, with a queue of 50 ms. 0: no limit."""
        self._command("r", host, None, mbit)

    def _drop(self, host: str, others: Sequence[str], drops: bool) -> None:
        for other in others or self.hosts:
            self._command("c", host, other, int(drops))
            self._command("c", other, host, int(drops))

    def cut(self, host: str, *others: str) -> None:
        """Drops the packets between the host and the others, by default all."""
        self._drop(host, others, True)

    def heal(self, host: str, *others: str) -> None:
        self._drop(host, others, False)

    @contextlib.contextmanager
    def gap(self, host: str, *others: str) -> Iterator[None]:
        self.cut(host, *others)
        try:
            yield
        finally:
            self.heal(host, *others)


class DistantSite(Site):
    """A web function, through one gateway and over TLS."""

    def __init__(self, cluster: "DistantCluster", name: str, gateway: str = "w1") -> None:
        super().__init__(cluster, name)
        self.address = cluster.network.address(gateway)
        self.context = ssl.create_default_context(cafile=os.path.join(cluster.data, "ca", "ca.crt"))
        self.context.check_hostname = False  # The gateway's certificate does not name the function's host.

    def connect(self) -> socket.socket:
        plain = socket.create_connection((self.address, HTTPS_PORT), RESPONSE_SECONDS)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        return self.context.wrap_socket(plain, server_hostname=self.host.partition(":")[0])

    def connection(self) -> http.client.HTTPConnection:
        connection = http.client.HTTPConnection(self.address, HTTPS_PORT)
        connection.sock = self.connect()
        return connection


class DistantCluster(Cluster):
    def __init__(self, schedulers: int = 1, agents: int = 1, gateways: int = 1, delays: Mapping[str, float] | None = None,
                 programs: str = BIN, election_timeout: str | None = STABLE_ELECTION_TIMEOUT) -> None:
        """delays: milliseconds that each host adds to a round trip."""
        super().__init__(schedulers, agents, programs, election_timeout=election_timeout if schedulers > 1 else None)
        self.daemons = [f"{letter}{k + 1}" for letter, count in zip("snw", (schedulers, agents, gateways)) for k in range(count)]
        self.delays = dict(delays or {})
        self._exits = contextlib.ExitStack()

    def start(self, needs_root: bool = True) -> str:
        self.supervise(needs_root)
        self.network = self._exits.enter_context(contextlib.closing(Network([CLIENT, *self.daemons], self.programs)))
        self._exits.enter_context(self.network.on(CLIENT))
        for host, round_trip_ms in self.delays.items():
            self.network.delay(host, round_trip_ms)
        self._configure()
        for name in self.daemons:
            self.adopt(KINDS[name[0]], name, self.spawn_daemon(KINDS[name[0]], name))
        for setting in (("isolation.interval", "0s"), ("functions.domain", DOMAIN)):
            wait_for(lambda: self.skep("setting", "set", *setting, check=False).returncode == DONE, "a leader", START_SECONDS)
        self.await_nodes()
        return ""

    def await_nodes(self) -> None:
        wait_for(lambda: [row["state"] for row in self.nodes().values()] == ["ready"] * self.agents, "all nodes are ready", START_SECONDS)

    def site(self, name: str, gateway: str = "w1") -> DistantSite:
        return DistantSite(self, name, gateway)

    def spawn_daemon(self, kind: str, name: str) -> int:
        with self.network.on(name):
            return int(super().spawn_daemon(kind, name))

    def _configure(self) -> None:
        ca = f"{self.data}/ca"
        os.chmod(self.folder, 0o755)
        os.makedirs(self.data)
        os.makedirs(os.path.dirname(self.contexts))
        self.skep("ca", "init", "--cluster", "distant", "--dir", ca)
        self.skep("key", "create", f"{self.data}/cluster.key")
        for name in (CLIENT, *self.daemons):
            os.makedirs(f"{self.data}/{name}/data")
            self.skep("ca", "issue", KINDS.get(name[0], "user"), name, "--cluster", "distant", "--dir", ca, "--out", f"{self.data}/{name}")
        schedulers = {name: f"{self.network.address(name)}:{SCHEDULER_PORT}" for name in self.daemons if name[0] == "s"}
        addresses = list(schedulers.values())
        for name in self.daemons:
            folder = f"{self.data}/{name}"
            lines = ["cluster: distant", f"data: {folder}/data", f"ca: {ca}/ca.crt", f"cert: {folder}/cert.pem", f"key: {folder}/key.pem"]
            if name[0] == "s":
                lines += [f"id: {name}", f'listen: "{schedulers[name]}"', f"ca_key: {ca}/ca.key", f"access: {{mode: enforce, root: [{CLIENT}]}}",
                          f"peers: {[{'id': peer, 'address': address} for peer, address in schedulers.items()]}",
                          f'seal: {{cluster_key: "file:{self.data}/cluster.key"}}']
                lines += [f"raft: {{election_timeout: {self.election_timeout}}}"] if self.election_timeout else []
            else:
                lines += [f"name: {name}", f"schedulers: {addresses}"]
            if name[0] == "n":
                lines += [f'listen: "{self.network.address(name)}:{AGENT_PORT}"', "capacity: {cpu: 16, memory: 16Gi}",
                          "gvisor: {enabled: off}", "network: {egress: off}", f"cells: {{prewarmed: 0, uids: {{first: {self._first_uid(name)}, count: 4000}}}}"]
            pathlib.Path(folder, "config.yaml").write_text("\n".join(lines) + "\n")
        user = f"{self.data}/{CLIENT}"
        pathlib.Path(self.contexts).touch(0o600)
        pathlib.Path(self.contexts).write_text(
            f"contexts: [{{name: distant, schedulers: {addresses}, ca: {ca}/ca.crt, cert: {user}/cert.pem, key: {user}/key.pem}}]\n")

    def _first_uid(self, agent: str) -> int:
        """The agents of this and of other tests share a kernel, so each needs a range of its own."""
        return 2_000_000_000 + os.getpid() % 1000 * 100_000 + self.daemons.index(agent) * 4000

    def stop(self) -> None:
        """Ends the cluster, and asserts that no daemon has reported a mistake of its own."""
        self.note_instances()
        try:
            broken = self.broken()
            for name in reversed(self.daemons):
                if pid_alive(self.pid(name)):
                    self.kill(name, signal.SIGKILL)
                if name[0] == "n":
                    run([os.path.join(self.programs, "skep-agent"), "stop-instances", "--data", f"{self.data}/{name}/data"])
        finally:
            self.remove()
        assert not broken, broken

    def remove(self) -> None:
        self._exits.close()
        super().remove()


class DistantCase(ClusterCase):
    """Tests that share one DistantCluster."""

    AGENTS, GATEWAYS = 1, 1
    DELAYS: Mapping[str, float] = {"n1": 40}

    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = DistantCluster(cls.SCHEDULERS, cls.AGENTS, cls.GATEWAYS, cls.DELAYS, cls.PROGRAMS, cls.ELECTION_TIMEOUT)
        cls.addClassCleanup(cls._clean)
        cls.cluster.start()
        cls.prepare()
