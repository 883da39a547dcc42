"""The gateways of a cluster, in the order in which a client tries them.

Each response names them in the header Skep-Gateways (proto/gateway_header.h). A file for each URL
keeps them for later processes. The Node client and the full `skep` share these files.
"""

from __future__ import annotations

import contextlib
import dataclasses
import hashlib
import json
import math
import os
import re
import ssl
import time
from collections.abc import Iterable
from typing import Any

from .limits import CONNECT_S
from .settings import Proxy, bypasses_proxy, is_loopback, web_file

GATEWAYS_MAX = 64
FILE_BYTES_MAX = 64 << 10
SHORT_CONNECT_S = 2.0  # for each step of a connection, if another gateway can be tried
PREFERENCE_S = 3600  # Afterwards a new process tries the given URL first again.
CLUSTER_CA_NAME = "Skep cluster CA"
_ADDRESS = re.compile(r"([a-z0-9._-]{1,253}|\[[0-9a-f:.]{2,45}\]):([1-9][0-9]{0,4})")


@dataclasses.dataclass(eq=False)
class Gateway:
    host: str
    port: int
    name: str  # which its certificate must cover
    authority: str  # for the header Host
    proxy: Proxy | None
    answered_at: float = -math.inf
    checked_at: float = -math.inf  # the same, or when the last check of it began
    lost_at: float = math.inf  # since when it has been silent while another gateway answers

    @property
    def address(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"

    def note_answer(self) -> None:
        self.answered_at = self.checked_at = time.monotonic()
        self.lost_at = math.inf


def trusts_only_cluster_ca(tls: ssl.SSLContext) -> bool:
    """For a context that has a file of CAs, and not the system's."""
    subjects: list[Any] = [ca["subject"] for ca in tls.get_ca_certs()]
    common_name = (("commonName", CLUSTER_CA_NAME),)
    return bool(subjects) and all(common_name in subject for subject in subjects)


class Gateways:
    """The given gateway alone, until `follow` is called.

    Any thread may call the methods. They replace `order` and never change it, so a race can only
    lose a reordering.
    """

    def __init__(self, given: Gateway) -> None:
        self.given = given
        self.order = [given]
        self._url = ""
        self._has_cluster_ca = False
        self._has_environment_proxy = False
        self._header = ""  # the last one
        self._preferred = given  # as in the file
        self._preferred_until = 0.0  # Unix time
        self._short_s = SHORT_CONNECT_S

    def follow(self, url: str, has_cluster_ca: bool, has_environment_proxy: bool) -> None:
        """Takes the gateways that earlier processes have saved, and from now on those of headers.

        Without the cluster's CA, each gateway must have a certificate for the given name.
        """
        self._url = url.rstrip("/")
        self._has_cluster_ca = has_cluster_ca
        self._has_environment_proxy = has_environment_proxy
        saved = self.load()
        until = saved.get("preferred_until")
        if not isinstance(until, int) or until < time.time():
            return
        for gateway in self.order:
            if gateway.address == saved.get("preferred"):
                self._preferred, self._preferred_until = gateway, until
                self._put_first(gateway)

    @property
    def is_following(self) -> bool:
        return bool(self._url)

    @property
    def has_several(self) -> bool:
        return len(self.order) > 1

    @property
    def connect_s(self) -> float:
        return self._short_s if self.has_several else CONNECT_S

    def is_of_cluster(self, url: str) -> bool:
        """Whether a known gateway has the URL. Only the cluster's CA can prove that it is ours."""
        urls = [f"https://{each.address}" for each in self.order]
        url = url.rstrip("/")
        return self._has_cluster_ca and (url in urls or f"{url}:443" in urls)

    def learn(self, header: str) -> None:
        if not self.is_following or header in ("", self._header):
            return
        self._header = header
        words = header.split()
        before = self.order
        self._take(words, keeps_others="partial" in words)
        if self.order != before:
            self._save()

    def note_success(self, gateway: Gateway, seconds: float) -> None:
        """`seconds` is how long the connection took."""
        gateway.note_answer()
        self._short_s = min(CONNECT_S, max(SHORT_CONNECT_S, 2 * seconds))
        self._put_first(gateway)
        self._prefer(gateway)

    def note_failure(self, gateway: Gateway) -> None:
        self.order = sorted(self.order, key=lambda each: each is gateway)

    def note_no_leader(self, gateway: Gateway) -> None:
        """Only this gateway may be cut off from the leader, so later processes avoid it too."""
        self.note_failure(gateway)
        self._prefer(self.order[0])

    def note_slowness(self) -> None:
        """No gateway has answered in time, which may be the fault of the client's network."""
        self._short_s = min(CONNECT_S, 2 * self._short_s)

    def load(self) -> dict[str, object]:
        """Adds the file's gateways, and returns its fields. A damaged file counts as empty."""
        if not self.is_following:
            return {}
        try:
            with open(self._path(), "rb") as file:
                saved = json.loads(file.read(FILE_BYTES_MAX))
        except (OSError, ValueError, RecursionError):
            return {}
        if not isinstance(saved, dict) or saved.get("url") != self._url:
            return {}
        self._take(str(saved.get("gateways")).split(), keeps_others=True)
        return saved

    def _prefer(self, gateway: Gateway) -> None:
        if gateway is not self._preferred:
            self._preferred, self._preferred_until = gateway, time.time() + PREFERENCE_S
            self._save()

    def _put_first(self, gateway: Gateway) -> None:
        self.order = sorted(self.order, key=lambda each: each is not gateway)

    def _gateway_at(self, address: str) -> Gateway | None:
        found = _ADDRESS.fullmatch(address)
        if not found or int(found[2]) > 65535:
            return None
        given, host, port = self.given, found[1].strip("[]"), int(found[2])
        if is_loopback(host) and not is_loopback(given.host):
            return None  # It is the loopback of another machine.
        is_direct = self._has_environment_proxy and bypasses_proxy(host, port)
        proxy = None if is_direct else given.proxy
        if self._has_cluster_ca:
            return Gateway(host, port, host, address, proxy)
        return Gateway(host, port, given.name, given.authority, proxy)

    def _take(self, addresses: Iterable[str], keeps_others: bool) -> None:
        """Known gateways keep their order. The given gateway always stays."""
        listed = {each.address: each for each in map(self._gateway_at, addresses) if each}
        if not listed:
            return
        known = self.order
        stays = {*listed, self.given.address}
        kept = [each for each in known if each.address in stays]
        others = [each for each in known if each.address not in stays and keeps_others]
        for each in known:
            listed.pop(each.address, None)
        wanted = set([*kept, *listed.values(), *others][:GATEWAYS_MAX])
        self.order = [each for each in [*known, *listed.values()] if each in wanted]

    def _path(self) -> str:
        name = hashlib.sha256(self._url.encode()).hexdigest()[:16]
        return os.path.join(os.path.dirname(web_file()), "gateways", f"{name}.json")

    def _save(self) -> None:
        """The list only lasts as long as the process if the directory is read-only."""
        fields = {
            "url": self._url,
            "gateways": " ".join(each.address for each in self.order if each is not self.given),
            "preferred": self._preferred.address,
            "preferred_until": int(self._preferred_until),
        }
        path = self._path()
        if path.startswith("~"):  # The user has no home directory.
            return
        temporary = f"{path}.{os.urandom(8).hex()}.tmp"
        try:
            os.makedirs(os.path.dirname(web_file()) or ".", 0o700, exist_ok=True)
            os.makedirs(os.path.dirname(path), 0o700, exist_ok=True)
            with open(temporary, "x", encoding="ascii") as file:
                file.write(json.dumps(fields) + "\n")
            os.replace(temporary, path)
        except OSError:
            with contextlib.suppress(OSError):
                os.remove(temporary)
