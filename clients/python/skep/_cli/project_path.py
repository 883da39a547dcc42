"""Advice for an argument that is not a directory with a manifest, as in cli/deploy/project_path.c."""

from __future__ import annotations

import os
import re

from .. import _client as skep

_MANIFEST = "skep.yaml"
_HEAD_BYTES = 16 << 10
_COMPOSE_NAME = re.compile(r"((.*-)?compose|docker-stack)([.-].*)?\.ya?ml", re.I)
_DOCKERFILE_NAME = re.compile(r"(.*\.)?(dockerfile|containerfile)([.-].*)?", re.I)
_COMPOSE_ADVICE = (
    "Skep does not read Compose files. For each service that serves HTTP or runs as a job, run "
    "skep deploy in the directory of its Dockerfile. Databases and queue workers run outside "
    "Skep; see docs/guides/images.md#databases-and-queue-workers"
)


def _has(directory: str, name: str) -> bool:
    return os.path.exists(os.path.join(directory, name))


def _lists_services(path: str) -> bool:
    """`docker compose --file` takes any name."""
    if not path.lower().endswith((".yml", ".yaml")) or not os.path.isfile(path):
        return False
    with open(path, "rb") as file:
        return b"\nservices:" in b"\n" + file.read(_HEAD_BYTES)


def _find_compose(path: str) -> str | None:
    """The Compose file that the path names, or that the directory has."""
    if os.path.isdir(path):
        names = [name for name in os.listdir(path) if _COMPOSE_NAME.fullmatch(name)]
        return os.path.join(path, min(names, key=len)) if names else None
    if not os.path.exists(path):
        return None
    is_compose = _COMPOSE_NAME.fullmatch(os.path.basename(path)) or _lists_services(path)
    return path if is_compose else None


def refuse_compose(path: str) -> None:
    if compose := _find_compose(path):
        raise skep.Invalid(f"{compose}: {_COMPOSE_ADVICE}")


def _advice_for_file(path: str) -> str:
    directory, name = os.path.dirname(path) or ".", os.path.basename(path)
    if name.lower().endswith(".py") and not name.endswith(".py"):
        return f"{path}: the name of a Python file must end in .py, in lower case; rename it"
    if _has(directory, _MANIFEST):
        return f"{path} is a file; name the directory of {_MANIFEST} instead: {directory}"
    if _DOCKERFILE_NAME.fullmatch(name):
        return (
            f"{path} needs a {_MANIFEST} with the lines name: NAME, image: ./{name} and, for a "
            f"server, web: {{}}; then run skep deploy {directory}"
        )
    return f"{path} is neither a directory nor a Python file; a manifest must be named {_MANIFEST}"


def check(path: str) -> None:
    """Raises Invalid with advice. Other mistakes are left to whoever reads the manifest."""
    if not os.path.exists(path) or _has(path, _MANIFEST):
        return
    refuse_compose(path)
    if not os.path.isdir(path):
        raise skep.Invalid(_advice_for_file(path))
    for name in ("Dockerfile", "Containerfile"):
        if _has(path, name):
            raise skep.Invalid(_advice_for_file(os.path.join(path, name)))
