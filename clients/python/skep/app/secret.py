"""Secret: a set of environment variables, whose values are read where the program is deployed."""

from __future__ import annotations

import importlib
import json
import os
import sys
from collections.abc import Callable, Iterable, Mapping

import skep

from .. import exception
from .._caller.aio import Waits, dual
from .._caller.refusals import Refused
from . import cluster, place
from .cluster import check_environment


def _dotenv_file(start: str, filename: str) -> str | None:
    folder = os.path.abspath(start if os.path.isdir(start) else os.path.dirname(start))
    while not os.path.isfile(path := os.path.join(folder, filename)):
        if folder == (folder := os.path.dirname(folder)):
            return None
    return path


def _as_json(variables: Mapping[str, str | None]) -> tuple[list[str], bytes]:
    kept = {name: value for name, value in variables.items() if value is not None}
    return sorted(kept), json.dumps(kept).encode() if kept else b""


def _require(name: str) -> None:
    try:
        cluster.query("secrets", name=cluster.qualified(name))
    except skep.Invalid as error:
        if error.code == "NOT_FOUND":
            raise exception.NotFoundError(str(error)) from None
        raise


class Secret:
    """Environment variables whose values are neither in the code nor in the manifest.

    Pass it in `secrets=` to an App, a function, a build step or a sandbox.

    Example:
        @app.function(secrets=[skep.Secret.from_name("database")])
        def connect() -> None:
            password = os.environ["PASSWORD"]
    """

    def __init__(
        self,
        name: str = "",
        read: Callable[[], tuple[list[str], bytes]] | None = None,
        required_keys: Iterable[str] = (),
    ) -> None:
        self.name = name
        # Returns what identifies the secret without its values, and the bytes to store. Empty bytes
        # are no secret. None for a secret that the cluster has already.
        self.read = read
        self.required_keys = list(required_keys)

    @staticmethod
    def from_name(
        name: str,
        *,
        environment_name: str | None = None,
        required_keys: Iterable[str] = (),
        **rest: None,
    ) -> Secret:
        """Returns the secret that `skep secret set NAME --file .env` has stored.

        The name is taken in lower case. An instance fails to start if one of `required_keys` is
        missing. `environment_name` must be the current namespace.
        """
        place.refuse_keywords("Secret.from_name", rest)
        check_environment("Secret", environment_name)
        return Secret(name.lower(), required_keys=required_keys)

    @staticmethod
    def from_dict(env_dict: Mapping[str, str | None] | None = None) -> Secret:
        """Returns a secret with these variables, which a deploy stores. None omits a variable."""
        variables = dict(env_dict or {})
        for name, value in variables.items():
            if not isinstance(name, str) or not (value is None or isinstance(value, str)):
                raise skep.Invalid(
                    f"{place.caller()}: the names and values of a secret are strings, "
                    f"but that of {name!r} is not"
                )
        return Secret(read=lambda: _as_json(variables))

    @staticmethod
    def from_local_environ(env_keys: Iterable[str]) -> Secret:
        """Returns a secret with these variables of your own process, which must all be set."""
        names = list(env_keys)
        if place.is_local() and (missing := [name for name in names if name not in os.environ]):
            raise skep.Invalid(f"{place.caller()}: the variable {missing[0]} is not set")
        return Secret.from_dict({name: os.environ.get(name) for name in names})

    @staticmethod
    def from_dotenv(
        path: str | os.PathLike[str] | None = None, *, filename: str = ".env", **rest: None
    ) -> Secret:
        """Returns a secret with the variables of the nearest `filename` at or above `path`.

        By default, the search begins in the working directory, and then in the program's directory.
        Without such a file, a deploy raises Invalid.
        """
        place.refuse_keywords("Secret.from_dotenv", rest)
        starts, at = (
            [os.fspath(path)] if path else [".", sys._getframe(1).f_globals.get("__file__", ".")],
            place.caller(),
        )

        def read() -> tuple[list[str], bytes]:
            found = next(filter(None, (_dotenv_file(start, filename) for start in starts)), None)
            if found is None:
                raise skep.Invalid(
                    f"{at}: there is no file {filename}; create it, empty if the program needs no "
                    "variables, or store them with `skep secret set` and use Secret.from_name"
                )
            try:
                dotenv = importlib.import_module("dotenv")
            except ImportError:  # The cluster reads the same syntax, but expands no variables.
                with open(found, "rb") as file:
                    text = file.read().strip()
                from .._client import env_file

                if names := env_file.referring_variables(text):
                    raise skep.Invalid(
                        f"{at}: in {filename}, {names[0]} refers to another variable; to expand "
                        "${NAME}, run: pip install python-dotenv, or use single quotes to keep "
                        "the text"
                    ) from None
                return [filename], text
            return [filename], _as_json(dotenv.dotenv_values(found))[1]

        return Secret(read=read)

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Secret:
        """Returns this object. On a client, raises NotFoundError if a named secret is missing."""
        place.refuse_keywords("hydrate", {"client": client})
        if self.read is None and place.is_local():
            await waits.thread(_require, self.name)
        return self

    objects = Refused("use `skep secret set`")
    update = Refused("use `skep secret set`")
