"""Moves the logins of Git URLs into the environment, because uv puts a URL into git's command line, which other users can read."""

from __future__ import annotations

import functools
import os
import re
import subprocess
from urllib.parse import unquote, urlsplit


@functools.lru_cache(maxsize=None)
def git_reads_variables() -> bool:
    """Git takes settings from variables since version 2.31."""
    probe = {**os.environ, "GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "skep.probe", "GIT_CONFIG_VALUE_0": "1"}
    try:
        return subprocess.run(["git", "config", "skep.probe"], env=probe, capture_output=True).returncode == 0
    except OSError:
        return False


class GitLogins:
    def __init__(self) -> None:
        self.logins: dict[tuple[str, str], str] = {}  # by server and repository

    def take(self, url: str) -> str | None:
        """Returns the URL without its login; None if it must stay as it is."""
        if not re.match(r"git\+https?://[^/]*@", url) or not git_reads_variables():
            return None
        parts = urlsplit(url)
        login, _, host = parts.netloc.rpartition("@")
        self.logins[f"{parts.scheme[4:]}://{host}", parts.path.rsplit("@", 1)[0]] = login
        return url.replace(f"{login}@", "", 1)

    def environment(self) -> dict[str, str]:
        """A login also serves the other repositories of its server, since submodules with relative URLs inherit it."""
        environ: dict[str, str] = {}
        own: list[tuple[str, str]] = []
        inherited: list[tuple[str, str]] = []
        for number, ((server, path), login) in enumerate(self.logins.items()):
            user, colon, password = map(unquote, login.partition(":"))
            environ[f"SKEP_GIT_LOGIN_{number}"] = f"username={user}\npassword={password}"
            helper = f'!f() {{ printf "%s\\n" "$SKEP_GIT_LOGIN_{number}"; }}; f'
            key = f"credential.{server}{path}"
            # A lone name is a token, or a user whose password your own helper has. The empty value turns other helpers off.
            own += [(f"{key}.helper", "") if colon else (f"{key}.username", user), (f"{key}.helper", helper)]
            inherited.append((f"credential.{server}.helper", helper))
        for index, (key, value) in enumerate(own + inherited, int(os.environ.get("GIT_CONFIG_COUNT") or 0)):
            environ.update({f"GIT_CONFIG_KEY_{index}": key, f"GIT_CONFIG_VALUE_{index}": value, "GIT_CONFIG_COUNT": str(index + 1)})
        return environ
