"""Gives a cluster of skep dev two gateways like those of an installed cluster: each has its own address, and functions get ports."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

from cluster import COMMAND_SECONDS, Cluster, free_ports, run, wait_for

NAME = "skep.test"
ADDRESSES = {"w1": "10.77.0.2", "w2": "10.77.0.3"}
# It has only its URL, and tries the addresses of its name in turn.
BROWSER = "import ssl, sys, urllib.request as u; u.urlopen(sys.argv[1], timeout=2, context=ssl.create_default_context(cafile=sys.argv[2]))"


@contextlib.contextmanager
def addresses() -> Iterator[None]:
    """A gateway on 127.0.0.0/8 would put that address into every URL."""
    assert not run(["ip", "route"]).stdout, "this test needs its own network"
    try:
        for address in ADDRESSES.values():
            subprocess.run(["ip", "address", "add", address, "dev", "lo"], check=True)
        yield
    finally:
        for address in ADDRESSES.values():
            run(["ip", "address", "delete", f"{address}/32", "dev", "lo"])


class TwoGateways:
    """Use it within addresses()."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.port = cluster, free_ports(1)[0]
        self.ca = f"{cluster.data}/ca/ca.crt"
        self.hosts_file = Path(cluster.folder, "hosts")
        self.hosts_file.write_text("127.0.0.1 localhost\n" + "".join(f"{address} {NAME}\n" for address in ADDRESSES.values()))
        member = Path(cluster.data, "w1/config.yaml").read_text().partition("http:")[0]
        Path(cluster.data, "w2/data").mkdir(parents=True)
        cluster.skep("ca", "issue", "web", "w2", "--cluster", "dev", "--dir", f"{cluster.data}/ca", "--out", f"{cluster.data}/w2")
        for name, address in ADDRESSES.items():
            own = member.replace("name: w1", f"name: {name}").replace("/w1/", f"/{name}/").replace(f"/{name}/ca.crt", "/ca/ca.crt")
            Path(cluster.data, name, "config.yaml").write_text(f"{own}http: {{listen: '{address}:{self.port}'}}\ndrill: {{allow: [all]}}\n")
        cluster.kill("w1", signal.SIGTERM)
        cluster.restart("w1")
        cluster.adopt("web", "w2", cluster.spawn_daemon("web", "w2"))
        for address in ADDRESSES.values():
            wait_for(lambda: self.serves(f"https://{address}:{self.port}/healthz"), f"the gateway at {address} serves")
        wait_for(lambda: [row["state"] for row in cluster.rows("gateway", "list")] == ["ready"] * 2, "both gateways are members")

    def run(self, *command: str, timeout: float = COMMAND_SECONDS) -> subprocess.CompletedProcess[bytes]:
        """Runs a command for which NAME has the addresses of both gateways."""
        resolving = ["unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/hosts && exec "$@"', str(self.hosts_file)]
        environ = {key: value for key, value in self.cluster.environ.items() if not key.lower().endswith("_proxy")}
        return run([*resolving, *command], timeout=timeout, env=environ)

    def skep(self, *args: str, timeout: float = COMMAND_SECONDS) -> subprocess.CompletedProcess[bytes]:
        return self.run(os.path.join(self.cluster.programs, "skep"), *args, timeout=timeout)

    def browser(self, url: str) -> str:
        return f"{sys.executable} -S -c '{BROWSER}' {url} {self.ca}"

    def serves(self, *args: str) -> bool:
        return self.run("curl", "-fsS", "-m", "4", "--cacert", self.ca, *args).returncode == 0

    @contextlib.contextmanager
    def one_name(self) -> Iterator[None]:
        """Meanwhile, invitations and functions have URLs with NAME."""
        self.cluster.skep("setting", "set", "gateways.names", NAME)
        try:
            for address in ADDRESSES.values():
                wait_for(lambda: self.serves("--resolve", f"{NAME}:{self.port}:{address}", f"https://{NAME}:{self.port}/healthz"), f"{address} has the name")
            yield
        finally:
            self.cluster.skep("setting", "set", "gateways.names", "")
