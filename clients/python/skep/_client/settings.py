"""Finds the cluster's address, the token, the CA and the proxy."""

from __future__ import annotations

import base64
import contextlib
import ipaddress
import json
import os
import re
import urllib.parse
import warnings
from typing import Literal, NamedTuple

from .._caller.errors import Invalid


class Settings(NamedTuple):
    url: str
    token: str
    ca: str | None
    ca_source: str  # for messages
    proxy: str | None
    local: str | None = None  # the path of the instance's socket, which needs no token


class Given(NamedTuple):
    """The arguments of a Client."""

    url: str | None = None
    token: str | None = None
    token_file: str | None = None
    ca: str | None = None
    proxy: str | Literal[False] | None = None


class Proxy(NamedTuple):
    name: str  # without the password
    host: str
    port: int
    header: str


def web_file() -> str:
    if contexts := os.environ.get("SKEP_CONTEXTS"):
        return os.path.join(os.path.dirname(contexts), "web.json")
    config = os.environ.get("XDG_CONFIG_HOME") or os.path.expanduser("~/.config")
    return os.path.join(config, "skep", "web.json")


def read_text(path: str) -> str:
    """Editors and PowerShell write UTF-8 or UTF-16, with or without a byte order mark."""
    try:
        with open(path, "rb") as f:
            data = f.read()
        return data.decode(json.detect_encoding(data))
    except OSError as error:
        raise Invalid(f"{path}: {error.strerror}") from error
    except UnicodeError:
        raise Invalid(f"{path}: the file is neither UTF-8 nor UTF-16") from None


def read_saved(path: str) -> dict[str, str]:
    try:
        text = read_text(path)
        saved = json.loads(text)
    except Invalid as error:
        if isinstance(error.__cause__, FileNotFoundError):
            return {}
        raise
    except (ValueError, RecursionError) as error:
        raise Invalid(
            f"{path}: not valid JSON: {error if text.strip() else 'the file is empty'}"
        ) from None
    if not isinstance(saved, dict):
        raise Invalid(f"{path}: not an object with the strings url, token and ca")
    for name in ("url", "token", "ca"):
        if not isinstance(saved.get(name) or "", str):
            raise Invalid(f"{path}: {name} is not a string")
    return {name: (saved.get(name) or "").strip() for name in ("url", "token", "ca")}


def saved_ca(path: str, ca: str) -> str:
    """A relative path starts at web.json's directory, or else at the working directory."""
    ca = os.path.expanduser(ca)
    beside = os.path.join(os.path.dirname(path), ca)
    return ca if os.path.exists(ca) and not os.path.exists(beside) else beside


def _token_in(path: str | None) -> str | None:
    if not path:
        return None
    token = read_text(os.path.expanduser(path)).strip()
    if not token:
        raise Invalid(f"{path}: the token file is empty")
    return token


def find_settings(given: Given) -> Settings:
    """From the arguments, else the environment, else web.json, else a server's socket."""
    url = given.url or os.environ.get("SKEP_URL")
    ca = given.ca or os.environ.get("SKEP_CA")
    ca_source = "ca"
    token = (
        given.token
        or _token_in(given.token_file)
        or os.environ.get("SKEP_TOKEN")
        or _token_in(os.environ.get("SKEP_TOKEN_FILE"))
    )
    path = web_file()
    try:
        saved = read_saved(path)
    except Invalid:
        if not (url and token):
            raise
        saved = {}
    # Another address may be another cluster: it does not get the file's token, and the file's
    # authority says nothing of it.
    if not url or url.rstrip("/") == saved.get("url", "").rstrip("/"):
        url, token = url or saved.get("url"), token or saved.get("token")
        if not ca and saved.get("ca"):
            ca, ca_source = saved_ca(path, saved["ca"]), f"{path}: ca"
    elif not token and saved.get("token"):
        raise Invalid(f"SKEP_TOKEN is not set, and the token in {path} is not for {url}")
    if not url and os.path.exists(local := os.environ.get("SKEP_API_SOCKET", "")):
        return Settings(f"unix:{local}", "", None, ca_source, None, local)
    if not url or not token:
        raise Invalid(
            f"{'SKEP_TOKEN' if url else 'SKEP_URL'} is not set, and {path} does not have it: "
            "`skep dev` and `skep token create --save` write that file"
        )
    if not re.fullmatch(r"[!-~]+", token.strip()):
        raise Invalid("the token has spaces or characters that are not ASCII")
    proxy = environment_proxy(url) if given.proxy is None else given.proxy
    ca_path = os.path.abspath(os.path.expanduser(ca)) if ca else None
    return Settings(url, token.strip(), ca_path, ca_source, proxy or None)


def parse_address(url: str) -> tuple[urllib.parse.SplitResult, str, int]:
    """The URL's parts, host and port."""
    try:
        parts = urllib.parse.urlsplit(url)
        host, port = parts.hostname or "", parts.port or (443 if parts.scheme == "https" else 80)
    except ValueError as error:
        raise Invalid(f"url: {url!r}: {error}") from None
    is_plain = re.fullmatch(r"[!-~]+", url) and not re.search("[?#@]", url)
    if parts.scheme not in ("https", "http") or not host or not is_plain:
        raise Invalid(f"url: {url!r} is not an address such as https://HOST:PORT")
    if parts.scheme == "http" and not is_loopback(host):
        raise Invalid(
            f"url: {url} would send the token in the clear: http is allowed only for loopback"
        )
    return parts, host, port


def is_loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"


def _bypasses(entry: str, host: str, port: int) -> bool:
    """Whether an entry of NO_PROXY covers the server.

    An entry is *, a domain, an IP address or a CIDR range, with an optional port.
    """
    if found := re.fullmatch(r"(\[.*\]|[^:]*):([0-9]+)", entry):
        return int(found[2]) == port and _bypasses(found[1], host, port)
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return entry == "*" or f".{host.rstrip('.')}".endswith(f".{entry.lstrip('*.').rstrip('.')}")
    try:
        return entry == "*" or address in ipaddress.ip_network(entry.strip("[]"), strict=False)
    except ValueError:
        return False


def bypasses_proxy(host: str, port: int) -> bool:
    no_proxy = os.environ.get("no_proxy") or os.environ.get("NO_PROXY") or ""
    return any(_bypasses(entry, host, port) for entry in no_proxy.lower().replace(",", " ").split())


def environment_proxy(url: str) -> str | None:
    parts, host, port = parse_address(url)
    proxy = (os.environ.get("https_proxy") or os.environ.get("HTTPS_PROXY") or "").strip()
    if not proxy or parts.scheme != "https" or bypasses_proxy(host, port):
        return None
    try:
        parse_proxy(proxy)
    except Invalid:
        warnings.warn(
            "HTTPS_PROXY is not an address such as http://HOST:PORT, so skep connects directly",
            RuntimeWarning,
        )
        return None
    return proxy


def _proxy_authorization(parts: urllib.parse.SplitResult) -> str:
    if parts.username is None:
        return ""
    login = urllib.parse.unquote_to_bytes(f"{parts.username}:{parts.password or ''}")
    return f"Proxy-Authorization: Basic {base64.b64encode(login).decode()}\r\n"


def parse_proxy(url: str) -> Proxy:
    with contextlib.suppress(ValueError, TypeError):
        parts = urllib.parse.urlsplit(url if "://" in url else f"http://{url}")
        has_stray_login = "@" in parts.path + parts.query + parts.fragment
        if parts.scheme == "http" and parts.hostname and not has_stray_login:
            name = parts.netloc.rpartition("@")[2]
            return Proxy(name, parts.hostname, parts.port or 80, _proxy_authorization(parts))
    raise Invalid("proxy: not an address such as http://USER:PASSWORD@HOST:PORT")
