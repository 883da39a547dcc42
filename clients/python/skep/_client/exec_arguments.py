"""Checks the arguments that `Sandbox.create` and `Sandbox.exec` share."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from typing import TYPE_CHECKING

from .._caller.errors import Invalid
from .._caller.refusals import caller

if TYPE_CHECKING:
    from ..app.secret import Secret


def check_command(args: Sequence[object], workdir: str | None) -> None:
    if not all(isinstance(word, str) for word in args):
        raise Invalid(f"{caller()}: pass the command's words as separate strings")
    if workdir is not None and not workdir.startswith("/"):
        raise Invalid(f"{caller()}: workdir= must be an absolute path")


def _variables_of_secret(secret: Secret) -> dict[str, str | None]:
    if secret.read is None:  # The cluster has its values.
        return {}
    _, data = secret.read()
    if data and not data.startswith(b"{"):
        raise Invalid(
            f"{caller()}: Secret.from_dotenv for a sandbox needs the package python-dotenv"
        )
    return dict(json.loads(data or b"{}"))


def variables_of(
    secrets: Collection[Secret] | None, env: Mapping[str, str | None] | None
) -> dict[str, str]:
    """The variables whose values the client has.

    They are sent with each command, so they are neither stored in the cluster nor in the function.
    """
    variables: dict[str, str | None] = {}
    for secret in secrets or ():
        variables.update(_variables_of_secret(secret))
    variables.update(env or {})
    for name, value in variables.items():
        if not isinstance(value, (str, type(None))):
            raise Invalid(f"{caller()}: the value of the variable {name} is not a string")
    return {name: value for name, value in variables.items() if value is not None}
