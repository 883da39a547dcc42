"""The addresses of the ports that a sandbox has declared."""

from __future__ import annotations

import dataclasses
import threading
from collections.abc import Iterable
from typing import TYPE_CHECKING

from .._caller.errors import Invalid
from .._caller.refusals import caller, refuse
from .forward import Forwarder
from .waiting import Waiter

if TYPE_CHECKING:
    from .client import Client

HTTPS_PORT = 443
LOOPBACK = "127.0.0.1"
PORTS_MAX = 32

# By the sandbox's ID and the port, so that all objects of one sandbox give the same addresses.
_forwarders: dict[str, dict[int, Forwarder]] = {}
_forwarders_lock = threading.Lock()


@dataclasses.dataclass(frozen=True, repr=False)
class Tunnel:
    """The address of an HTTP server in a sandbox. Anyone who knows `host` can use that server.

    A tunnel on loopback admits only processes of the user who runs this program.

    A tunnel carries HTTP and WebSockets, so `unencrypted_host` is empty, and `tcp_socket` raises
    Invalid.

    Example:
        box = skep.Sandbox.create("python3", "-m", "http.server", "8000", encrypted_ports=[8000])
        print(box.tunnels()[8000].url)
    """

    host: str
    port: int
    unencrypted_host: str = ""
    unencrypted_port: int = 0

    def __repr__(self) -> str:
        return f"<skep.Tunnel {self.url}>"

    @property
    def url(self) -> str:
        """The origin, without a slash at its end. A port on loopback has no TLS."""
        if self.host == LOOPBACK:
            return f"http://{self.host}:{self.port}"
        if self.port == HTTPS_PORT:
            return f"https://{self.host}"
        return f"https://{self.host}:{self.port}"

    @property
    def tls_socket(self) -> tuple[str, int]:
        """The host and the port, for HTTPS. It needs the setting sandboxes.domain."""
        if self.host == LOOPBACK:
            refuse("tls_socket without the setting sandboxes.domain", "use the tunnel's url")
        return self.host, self.port

    @property
    def tcp_socket(self) -> tuple[str, int]:
        """Raises Invalid."""
        refuse("tcp_socket", "a tunnel carries only HTTP and WebSockets, so use its url")


def ports_of(**lists: Iterable[int] | None) -> list[int]:
    """Checks the lists of ports in these keyword arguments, and joins them."""
    ports: set[int] = set()
    for keyword, given in lists.items():
        if given is None:
            continue
        if isinstance(given, (str, bytes)) or not isinstance(given, Iterable):
            raise Invalid(f"{caller()}: {keyword}= takes a list of ports, such as [8000]")
        for port in given:
            if isinstance(port, bool) or not isinstance(port, int) or not 0 < port < 1 << 16:
                raise Invalid(f"{caller()}: {keyword}= takes numbers from 1 to 65535, not {port!r}")
            ports.add(int(port))
    if len(ports) > PORTS_MAX:
        raise Invalid(f"{caller()}: a sandbox can declare at most {PORTS_MAX} ports")
    return sorted(ports)


def _port_of(label: str) -> int:
    return int(label.partition("-")[0])


def on_domain(labels: list[str], authority: str) -> dict[int, Tunnel]:
    """`authority` is DOMAIN:PORT."""
    domain, _, port = authority.partition(":")
    return {_port_of(label): Tunnel(f"{label}.{domain}", int(port)) for label in labels}


async def on_loopback(
    client: Client, waiter: Waiter, sandbox_id: str, labels: list[str]
) -> dict[int, Tunnel]:
    """This process serves the ports until it calls `stop_forwarding` or exits."""
    if labels and sandbox_id not in _forwarders:
        (await Forwarder.connect(client, waiter)).close()  # It may be refused.
    tunnels = {}
    with _forwarders_lock:
        for label in labels:
            port = _port_of(label)
            forwarders = _forwarders.setdefault(sandbox_id, {})
            if port not in forwarders:
                forwarders[port] = Forwarder(client, label)
            tunnels[port] = Tunnel(LOOPBACK, forwarders[port].port)
    return tunnels


def stop_forwarding(sandbox_id: str) -> None:
    with _forwarders_lock:
        forwarders = _forwarders.pop(sandbox_id, {})
    for forwarder in forwarders.values():
        forwarder.close()
