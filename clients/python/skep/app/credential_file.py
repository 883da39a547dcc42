"""Recognizes the files of a project that hold credentials, as common/function/credential_file.c does.

A deploy leaves them out unless their author names them.
"""

from __future__ import annotations

import fnmatch
import functools
import re
from collections.abc import Callable, Sequence

_BYTES_READ = 16 << 10
_LISTED_MAX = 10
_TOKEN_CHANGES_MIN = 4
_PUBLIC = (
    "*.example *.sample *.template *.tmpl *.dist .env[-_]example "
    ".env[-_]sample .env[-_]template example.env sample.env template.env "
    "*truststore*.jks *truststore*.p12 cacerts.jks cacerts.p12"
)
_LIBRARIES = ("node_modules", "site-packages", "dist-packages")
_ALWAYS = (
    "*.env .env.* .env-* .env_* *.env~ *.env.bak *.env.local .envrc .dev.vars .secrets .secrets.* "
    ".netrc _netrc .pgpass .pypirc .git-credentials .s3cfg .htpasswd .vault-token .dockercfg "
    "kubeconfig credentials credentials.json "
    "application_default_credentials.json client_secret*.json secrets.json secrets.toml "
    "secrets.yaml secrets.yml *.p12 *.pfx *.ppk *.jks *.keystore *.tfstate *.tfstate.backup "
    "*.tfvars *.tfvars.json"
)
_WITH_PARENT = ".docker/config.json .kube/config"


def _has_private_key(start: bytes) -> bool:
    return b"PRIVATE KEY-----" in start or b"PRIVATE KEY BLOCK-----" in start


def _is_private_key(start: bytes) -> bool:
    return start.startswith(b"-----BEGIN ") and _has_private_key(start)


def _is_service_account(start: bytes) -> bool:
    return b'"private_key"' in start and _has_private_key(start)


def _is_secret_key(start: bytes) -> bool:
    is_public = b"PUBLIC KEY" in start or b"CERTIFICATE" in start
    return _has_private_key(start) or (len(start) < _BYTES_READ and not is_public)


def _has_token_in_a_path(line: bytes) -> bool:
    paths = b" ".join(re.findall(rb"://[^/\s?#]*([^\s?#]*)", line))
    change = rb"(?=\d[A-Za-z]|[A-Za-z]\d|[a-z][A-Z])"
    words = re.findall(rb"[\w-]{16,}", paths)
    return any(len(re.findall(change, word)) >= _TOKEN_CHANGES_MIN for word in words)


def _has_registry_login(start: bytes) -> bool:
    login = rb"_auth|_password|npmAuth|://[^@/ :]*:[^@/ ]*@"
    lines = [line for line in start.splitlines() if b"${" not in line]
    return any(re.search(login, line) or _has_token_in_a_path(line) for line in lines)


# None stands for names without a dot.
_BY_CONTENT: dict[str | None, Callable[[bytes], bool]] = {
    ".npmrc .yarnrc .yarnrc.yml pip.conf pip.ini .condarc": _has_registry_login,
    "*.key": _is_secret_key,
    "*.pem *.p8 *.asc *.crt *key*.json *service*account*.json": _has_private_key,
    "*.json": _is_service_account,
    "id_* *key* *.pem?*": _is_private_key,
    None: _is_private_key,
}


@functools.cache
def _expression(patterns: str) -> re.Pattern[str]:
    return re.compile("|".join(map(fnmatch.translate, patterns.split())), re.IGNORECASE)


def _is_among(name: str, patterns: str | None) -> bool:
    return "." not in name if patterns is None else bool(_expression(patterns).match(name))


def holds_credentials(path: str, source: str | None) -> bool:
    """`path` is relative to the project. `source` is the local file, or None for a link."""
    *parents, name = path.split("/")
    if any(parent in _LIBRARIES for parent in parents) or _is_among(name, _PUBLIC):
        return False
    is_certain = _is_among(name, _ALWAYS) or _is_among(
        "/".join([*parents[-1:], name]), _WITH_PARENT
    )
    checks = [check for patterns, check in _BY_CONTENT.items() if _is_among(name, patterns)]
    if source is None or not (is_certain or checks):
        return is_certain
    try:
        with open(source, "rb") as file:
            start = file.read(_BYTES_READ)
    except OSError:
        return is_certain
    return bool(start) and (is_certain or any(check(start) for check in checks))


def left_out(paths: Sequence[str]) -> str:
    """The start of a sentence for the author."""
    more = f" and {len(paths) - _LISTED_MAX} more" if len(paths) > _LISTED_MAX else ""
    verb = "is" if len(paths) == 1 else "are"
    return f"{', '.join(paths[:_LISTED_MAX])}{more} may hold credentials, and {verb} left out"
