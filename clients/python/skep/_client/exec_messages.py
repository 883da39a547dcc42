"""The messages about a sandbox's commands and files. docs/internals/holds.md describes them."""

from __future__ import annotations

import errno
from collections.abc import Iterable

from .._caller.errors import Invalid

EXEC_HEAD_BYTES_MAX = 1 << 20


def _field(name: str, value: object) -> bytes:
    if isinstance(value, bool):
        value = int(value)
    field = f"{name}={value}".encode(errors="surrogateescape")
    if b"\0" in field:
        raise Invalid("a command, variable or path cannot contain a NUL")
    return field + b"\0"


def exec_encode(fields: Iterable[tuple[str, object]], data: bytes | memoryview) -> bytes:
    head = b"".join(_field(name, value) for name, value in fields)
    if len(head) >= EXEC_HEAD_BYTES_MAX:
        raise Invalid("the command and its variables have over 1 MiB")
    return b"".join([head, b"\0", data])


class ExecResponse:
    """Raises OSError for a response that reports a failure. `response[name]` gives a number."""

    def __init__(self, body: bytes) -> None:
        if body.startswith(b"\0"):  # It has no fields.
            head, self.data = b"", body[1:]
        else:
            head, _, self.data = body.partition(b"\0\0")
        self.fields: dict[str, str] = {}
        for field in head.split(b"\0"):
            name, _, value = field.decode(errors="replace").partition("=")
            self.fields[name] = value
        if "error" in self.fields:
            number = getattr(errno, self.fields.get("error_name", ""), errno.EIO)
            raise OSError(number, self.fields["error"])

    def __getitem__(self, name: str) -> int:
        return int(self.fields.get(name, 0))
