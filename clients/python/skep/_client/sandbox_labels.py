"""The application, name and tags of a sandbox, as the API has them."""

from __future__ import annotations

import json
import urllib.parse
from collections.abc import Mapping

from .._caller.errors import Invalid
from .._caller.refusals import caller

NAME_BYTES_MAX = 128  # These two limits apply to the encoded text.
TAGS_BYTES_MAX = 4096


def encode_name(name: object) -> str:
    text = urllib.parse.quote(name, safe="") if isinstance(name, str) else ""
    if not 0 < len(text) <= NAME_BYTES_MAX:
        raise Invalid(f"{caller()}: a sandbox's name is a string of 1 to {NAME_BYTES_MAX} bytes")
    return text


def check_tags(tags: object) -> dict[str, str]:
    if not isinstance(tags, Mapping):
        raise Invalid(f"{caller()}: tags are a dict of strings, and not a {type(tags).__name__}")
    for key, value in tags.items():
        if not isinstance(key, str) or not isinstance(value, str):
            raise Invalid(f"{caller()}: the tag {key!r} or its value is not a string")
    return dict(tags)


def encode_tags(tags: object) -> str:
    text = urllib.parse.urlencode(check_tags(tags))
    if len(text) > TAGS_BYTES_MAX:
        raise Invalid(
            f"{caller()}: the tags have {len(text)} bytes as the query of a URL; "
            f"at most {TAGS_BYTES_MAX} are allowed"
        )
    return text


def decode_tags(text: str) -> dict[str, str]:
    return dict(urllib.parse.parse_qsl(text, keep_blank_values=True))


def encode(application: str, name: str | None, tags: Mapping[str, str] | None) -> bytes:
    """The body of the request that creates a sandbox."""
    labels = {"application": application, "tags": encode_tags({} if tags is None else tags)}
    if name is not None:
        labels["name"] = encode_name(name)
    return json.dumps(labels).encode()
