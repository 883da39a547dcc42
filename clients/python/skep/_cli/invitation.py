"""Reads an invitation of `skep invite`. cli/common/invitation.h describes the format, and proto/invitation_token.h the token."""

from __future__ import annotations

import base64
import hashlib
import re
from typing import NamedTuple

from .. import _client as skep

PREFIX = "skepinv_"
BYTES_MAX = 1024
_FORMAT, _CHECKSUM_BYTES = 1, 4
_URL = re.compile(rb"https://(?!/)[A-Za-z0-9.:/_~\[\]-]{1,504}")


class Invitation(NamedTuple):
    secret: bytes
    for_ms: int  # the lifetime of the login
    ca: bytes | None  # the SHA-256 of the gateway's /ca.crt; None if that CA has not signed the gateway's certificate
    url: str

    def token(self) -> str:
        return "skep_" + hashlib.sha256(f"skep-invitation:{self.for_ms}:".encode() + self.secret).hexdigest()


def parse(text: str) -> Invitation:
    """Ignores white space, which mail programs add. An error never quotes the text."""
    word = re.fullmatch(PREFIX + "([A-Za-z0-9_-]*)", re.sub("[ \t\r\n]", "", text)) if len(text) <= BYTES_MAX else None
    if not word:
        raise skep.Invalid(f"that is not an invitation, which is one word that begins with {PREFIX}")
    raw = base64.urlsafe_b64decode(word[1] + "=" * (-len(word[1]) % 4)) if len(word[1]) % 4 != 1 else b""
    fields, checksum = raw[:-_CHECKSUM_BYTES], raw[-_CHECKSUM_BYTES:]
    if not fields or hashlib.sha256(fields).digest()[:_CHECKSUM_BYTES] != checksum:
        raise skep.Invalid("the invitation is incomplete or damaged; copy all of it")
    if fields[0] != _FORMAT:
        raise skep.Invalid("the invitation needs a newer version of skep")
    secret, lifetime, ca, url = fields[1:33], fields[33:39], fields[39:71], fields[71:]
    if not _URL.fullmatch(url):
        raise skep.Invalid("the invitation's URL: not an address such as https://HOST[:PORT][/PREFIX]")
    return Invitation(secret, int.from_bytes(lifetime, "big"), ca if any(ca) else None, url.decode())
