"""`modal.Client` and `modal.config` of the alias. Skep's own settings choose the cluster."""

from __future__ import annotations

import logging
import os

from .._caller.aio import Waits, dual, dual_static
from .._caller.refusals import IgnoredClient
from . import cluster, place

_profile = "default"
user_config_path = os.path.expanduser("~/.modal.toml")  # Skep never reads it.
logger = logging.getLogger("modal-client")


class Client(IgnoredClient):
    """What `client=` accepts and ignores. Credentials for Modal are neither kept nor sent."""

    @dual_static
    @staticmethod
    async def from_env(waits: Waits, /) -> Client:
        return Client()

    @dual_static
    @staticmethod
    async def from_credentials(waits: Waits, /, token_id: str, token_secret: str) -> Client:
        return Client()

    @dual_static
    @staticmethod
    async def verify(waits: Waits, /, server_url: object, credentials: object) -> None:
        """As `hello`."""
        await waits.run(Client().hello)

    @dual
    async def hello(self, waits: Waits) -> None:
        """Raises an error unless the cluster accepts your login."""
        if place.is_local():
            await waits.thread(cluster.query, "whoami")

    def is_closed(self) -> bool:
        return False


class Config:
    """Has no values of its own. The setting NAME is the variable MODAL_NAME, or None."""

    def get(self, key: str, profile: str | None = None, use_env: bool = True) -> str | None:
        return os.environ.get(f"MODAL_{key.upper()}") if use_env else None

    def __getitem__(self, key: str) -> str | None:
        return self.get(key)

    def override_locally(self, key: str, value: str) -> None:
        os.environ[f"MODAL_{key.upper()}"] = value
        if key == "environment":
            cluster.namespace.cache_clear()
            cluster.offers.cache_clear()

    def to_dict(self) -> dict[str, str | None]:
        return {key: self.get(key) for key in ("environment", "token_id", "token_secret")}


config = Config()


def config_profiles() -> list[str]:
    return [_profile]
