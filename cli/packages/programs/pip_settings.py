"""Reads pip's settings for indexes, links and certificates, and translates them for uv, which reads none of them.

As in pip, a variable overrides the configuration files, and a requirements file overrides or extends both.
"""

from __future__ import annotations

import configparser
import os
import re
import shlex
import sys
from pathlib import Path
from urllib.parse import unquote, urlsplit

ALIASES = {"-i": "index-url", "pypi-url": "index-url", "-f": "find-links", "default-timeout": "timeout"}
LISTS = ("extra-index-url", "find-links", "trusted-host", "no-binary", "only-binary", "constraint")
SWITCHES = ("no-index", "pre", "require-hashes", "no-build")
VARIABLES = {"client-cert": ["SSL_CLIENT_CERT"], "proxy": ["HTTP_PROXY", "HTTPS_PROXY", "http_proxy", "https_proxy"]}
NUMBERS = {"timeout": "UV_HTTP_TIMEOUT", "retries": "UV_HTTP_RETRIES"}
UV_FURTHER_INDEXES = ("UV_INDEX", "UV_EXTRA_INDEX_URL")
UV_INDEXES = (*UV_FURTHER_INDEXES, "UV_INDEX_URL", "UV_DEFAULT_INDEX")
SOURCE_ADVICE = "correct it, or remove it from the requirements or from this machine's settings for pip and uv"


class UnusableSource(ValueError):
    """clients/python/skep/app/deploy_tool.py knows the last words, and then tries no build step, which would lack the source too."""

    def __str__(self) -> str:
        return f"{self.args[0]} (unusable package source)"


def key_of(name: str) -> str:
    key = name.lower().replace("_", "-").removeprefix("--")
    return ALIASES.get(key, key)


def configuration_files() -> list[str]:
    """Later files override earlier ones."""
    named, home = os.environ.get("PIP_CONFIG_FILE", ""), os.path.expanduser("~")
    if named == os.devnull:
        return []
    system = [f"{folder}/pip/pip.conf" for folder in (os.environ.get("XDG_CONFIG_DIRS") or "/etc/xdg").split(":")]
    user = [f"{home}/.pip/pip.conf", f"{os.environ.get('XDG_CONFIG_HOME') or home + '/.config'}/pip/pip.conf"]
    prefixes = filter(None, (sys.prefix, os.environ.get("CONDA_PREFIX"), os.environ.get("VIRTUAL_ENV")))
    return [*system, "/etc/pip.conf", *([] if os.path.exists(named) else user), *(f"{prefix}/pip.conf" for prefix in prefixes), named]


def configured() -> dict[str, str]:
    sections: dict[str, dict[str, str]] = {"global": {}, "install": {}}
    for path in configuration_files():
        parser = configparser.RawConfigParser()
        try:
            if not parser.read(path, encoding="utf-8-sig") and os.path.isfile(path):
                raise UnusableSource(f"{path}: cannot be read, and may name a private index; make it readable, or set PIP_CONFIG_FILE={os.devnull}")
        except (configparser.Error, UnicodeError) as error:  # Its text may quote a password.
            raise ValueError(f"{path}: is not a valid configuration file of pip ({type(error).__name__})") from None
        for name in sections.keys() & parser.sections():
            sections[name].update({key_of(key): value for key, value in parser.items(name)})
    variables = {key_of(name[4:]): value for name, value in os.environ.items() if name.startswith("PIP_")}
    return {key: value.strip() for source in (*sections.values(), variables) for key, value in source.items() if value.strip()}


def local_path(source: str) -> Path | None:
    if source.startswith("file:"):
        return Path(unquote(urlsplit(source).path)).absolute()
    return None if "://" in source else Path(os.path.expanduser(source)).absolute()


def indexes_of(variable: str) -> list[str]:
    """uv takes NAME=URL too."""
    return [re.sub(r"^[\w.-]+=", "", index) for index in os.environ.get(variable, "").split()]


class PipSettings:
    def __init__(self, option_lines: list[str]) -> None:
        self.values = configured()
        self.lists = {key: self.values.get(key, "").split() for key in LISTS}
        self.project_has_index = False
        for line in option_lines:
            self.line_take(line)

    def indexes(self) -> list[str]:
        return ([self.values["index-url"]] if "index-url" in self.values else []) + self.lists["extra-index-url"]

    def sources_check(self) -> None:
        """Refuses the settings if a source would be skipped, since another source could supply a package of the same name."""
        sources = self.indexes() + self.lists["find-links"]
        if "index-url" not in self.values:
            sources += [index for name in UV_INDEXES for index in indexes_of(name)]
        elif not self.project_has_index:
            known = {index.rstrip("/") for index in self.indexes()}
            for name in UV_FURTHER_INDEXES:
                if any(index.rstrip("/") not in known for index in indexes_of(name)):
                    raise UnusableSource(f"{name} does not apply beside the index-url of pip's settings; put its URL into PIP_EXTRA_INDEX_URL, or unset it")
        for source in sources:
            if (path := local_path(source)) and not path.exists():
                raise UnusableSource(f"the package source {source} does not exist; {SOURCE_ADVICE}")

    def line_take(self, line: str) -> None:
        if os.path.exists(path := line.removeprefix("--find-links ")):
            self.lists["find-links"].append(path)
            return
        words, given = iter(shlex.split(re.sub(r"^(-[if])(?=[^\s=])", r"\1 ", line))), []
        for word in words:
            name, equals, value = word.partition("=")
            known = [key for key in ("index-url", "use-feature", *LISTS, *SWITCHES, "prefer-binary") if key.startswith(key_of(name))]
            if not name.startswith("-"):
                continue
            if not known:
                raise ValueError(f"{name} is not an option of a requirements file")
            given.append((known[0], "1" if known[0] in (*SWITCHES, "prefer-binary") else value if equals else next(words, "")))
            if not given[-1][1]:
                raise ValueError(f"{name} in the requirements needs a value")
        if "index-url" in dict(given):
            self.lists["extra-index-url"] = []
            self.project_has_index = True
        for key, value in given:
            if key in LISTS:
                self.lists[key].append(value)
            else:
                self.values[key] = value

    def is_on(self, key: str) -> bool:
        return self.values.get(key, "").lower() in ("1", "y", "yes", "t", "true", "on")

    def lines(self) -> list[str]:
        """Lines of a requirements file, which other users cannot read, unlike arguments."""
        sources = [("index-url", self.values["index-url"])] if "index-url" in self.values else []
        sources += [("extra-index-url", url) for url in self.lists["extra-index-url"]]
        lines = ["--no-index"] if self.is_on("no-index") else []
        for key, source in ([] if lines else sources) + [("find-links", link) for link in self.lists["find-links"]]:
            path = local_path(source)
            if path is None or path.exists() or key == "index-url":
                lines.append(f"--{key} {path.as_uri() if path else source}")
            else:
                print(f"warning: --{key} {source} is ignored, because it does not exist", file=sys.stderr)
        return lines + [f"--{key} {name}" for key in ("no-binary", "only-binary") for names in self.lists[key] for name in names.split(",")]

    def environment(self, with_indexes: bool) -> dict[str, str]:
        """A lock file of uv records its indexes, so it takes only the settings for connections."""
        environ = dict(os.environ)
        environ.update({name: os.path.expanduser(self.values[key]) for key, names in VARIABLES.items() if key in self.values for name in names})
        if bundle := os.path.expanduser(self.values.get("cert") or environ.get("REQUESTS_CA_BUNDLE") or environ.get("CURL_CA_BUNDLE") or ""):
            environ["SSL_CERT_DIR" if os.path.isdir(bundle) else "SSL_CERT_FILE"] = os.path.abspath(bundle)
        if os.path.isdir("/etc/ssl/certs") and not environ.keys() & {"UV_TLS_CA_STORE", "UV_NATIVE_TLS"}:
            environ.setdefault("UV_SYSTEM_CERTS", "1")
        for key in NUMBERS.keys() & self.values.keys():
            if not re.fullmatch(r"\d+(\.\d*)?", self.values[key]):
                raise ValueError(f"pip's setting {key} is not a number")
            environ.setdefault(NUMBERS[key], str(int(float(self.values[key]) + 0.999)))
        if self.lists["trusted-host"]:
            environ["UV_INSECURE_HOST"] = " ".join(environ.get("UV_INSECURE_HOST", "").split() + self.lists["trusted-host"])
        if self.values.get("keyring-provider") in ("import", "subprocess"):
            environ.setdefault("UV_KEYRING_PROVIDER", "subprocess")
        if with_indexes:
            if self.is_on("pre"):
                environ.setdefault("UV_PRERELEASE", "allow")
            # pip takes the best version of all its sources, and existing lock files rely on that.
            if self.lists["extra-index-url"]:
                environ.setdefault("UV_INDEX_STRATEGY", "unsafe-best-match")
            # uv's own indexes would come first, and be asked for the names of a private index.
            if "index-url" in self.values:
                for name in UV_INDEXES:
                    if environ.pop(name, "") not in ("", self.values["index-url"]):
                        print(f"warning: {name} is ignored, because the requirements or pip's settings have an index-url", file=sys.stderr)
                environ["UV_CONFIG_FILE"] = os.path.abspath("uv.toml") if os.path.exists("uv.toml") else os.devnull
        return environ
