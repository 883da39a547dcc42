"""The settings of `Sandbox.create` that other processes need. They are a file in the sandbox."""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, NamedTuple

from .._caller.errors import Invalid
from .waiting import Waiter

if TYPE_CHECKING:
    from .sandbox import Sandbox

# It has secrets, and /dev/shm is neither saved nor on a disk.
FILE = "/dev/shm/.skep-sandbox"


class Settings(NamedTuple):
    variables: dict[str, str]
    workdir: str | None
    has_entry: bool


async def write(box: Sandbox, waiter: Waiter, settings: Settings) -> None:
    await box._write_at(waiter, FILE, json.dumps(settings).encode(), mode=0o600)


def _parse(content: bytes) -> Settings:
    try:
        given, workdir, has_entry = json.loads(content)
        variables = {str(name): str(value) for name, value in dict(given).items()}
    except (ValueError, TypeError, RecursionError):
        raise Invalid(f"a command of the sandbox has changed {FILE}; use skep.attach") from None
    return Settings(variables, str(workdir) if workdir else None, bool(has_entry))


async def read(box: Sandbox, waiter: Waiter) -> Settings:
    try:
        return _parse(await box._read_at(waiter, FILE))
    except FileNotFoundError:
        return Settings({}, None, False)
