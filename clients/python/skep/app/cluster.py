"""The cluster that the program uses: its client, the namespace, and what its nodes offer."""

from __future__ import annotations

import contextlib
import functools
import os
import re
import time
from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

import skep

from . import place

if TYPE_CHECKING:
    from pathlib import Path

NAMESPACE_VARIABLE = "SKEP_NAMESPACE"
_PROBE_SECONDS_MAX = 180  # as GVISOR_PROBE_MS_MAX


@functools.lru_cache(maxsize=None)
def client() -> skep.Client:
    from .._client import api

    return api.logged_in_client()


def caller() -> Any:
    """What has `function` and `invocation` here: the client, or the runner's module."""
    return client() if place.is_local() else skep


def request(method: str, path: str, body: object = None) -> dict[str, Any]:
    from .._client import api

    return api.request(client(), method, path, body=body)


def query(what: str, **parameters: object) -> list[dict[str, Any]]:
    from .._client import api

    return api.query(client(), what, parameters)


@functools.lru_cache(maxsize=None)
def namespace() -> str:
    """That of --in or a variable. Otherwise `default`, unless you have no role there, and use or deploy in only one other namespace."""
    if given := place.INSTANCE.get("namespace") or os.environ.get(NAMESPACE_VARIABLE):
        return str(given)
    if place.has_alias() and (environment := os.environ.get("MODAL_ENVIRONMENT", "")) not in ("", "main"):
        return environment
    scopes = set(re.findall(r"@([a-z0-9._-]+)", query("whoami")[0]["roles"]))
    if len(scopes) > 1 and not scopes & {"cluster", "default"}:
        scopes = {row["scope"].partition("/")[0] for row in query("permissions") if "function.deploy" in row["may"].split(",")}
    return str(scopes.pop()) if len(scopes) == 1 and "cluster" not in scopes else "default"


def namespace_of(environment: str | None) -> str:
    """Modal's environments are namespaces, and its default environment is the current namespace."""
    return namespace() if environment in (None, "", "main") else str(environment)


def check_environment(what: str, environment: str | None) -> None:
    if environment not in (None, "", "main") and environment != namespace():
        place.refuse(f"a {what} of another environment", f"run the program with --in {environment}")


@contextlib.contextmanager
def inside(environment: str | None) -> Iterator[None]:
    """Makes the environment the current namespace for a while."""
    def choose(name: str) -> None:
        os.environ[NAMESPACE_VARIABLE] = name
        namespace.cache_clear()
        offers.cache_clear()

    if environment in (None, "", "main"):
        yield
        return
    before = os.environ.get(NAMESPACE_VARIABLE, "")
    choose(str(environment))
    try:
        yield
    finally:
        choose(before)


def qualified(name: str) -> str:
    return place.Names(namespace(), "").qualified(name)


@functools.lru_cache(maxsize=None)
def offers() -> dict[str, Any]:
    return query("offers", space=namespace())[0]


def has_writable_root() -> bool:
    return bool(offers()["writable_root"])


def platform() -> str:
    """The nodes' architecture, as container tools write it."""
    return "linux/arm64" if offers()["architecture"] == "arm64" else "linux/amd64"


def lock_ending() -> str:
    """The ending of the lock files that fit only one architecture: cli/packages/lock_names.h."""
    return ".arm64.lock" if offers()["architecture"] == "arm64" else ".lock"


def has_gvisor() -> bool:
    """Waits for a node that has just started and still probes gVisor."""
    deadline = time.monotonic() + _PROBE_SECONDS_MAX
    while not offers()["gvisor"] and offers().get("gvisor_pending") and time.monotonic() < deadline:
        time.sleep(0.1)
        offers.cache_clear()
    return bool(offers()["gvisor"])


def deploy(functions: dict[str, dict[str, Any]], stage: Path, *, lease: str | None, detached: bool = False, wait: bool = False) -> None:
    """Deploys helper functions. `stage` is a directory with their code."""
    from . import deploy_tool

    deploy_tool.run(functions, stage, deploy_tool.lease_words(lease, detached) + ([] if wait else ["--at-once"]))
