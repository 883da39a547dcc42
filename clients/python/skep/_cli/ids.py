"""Tells IDs from names, and completes short IDs, as cli/common/id_lookup.c does.

A short ID is a beginning (v-01MAMNY8), or a beginning and an end around an ellipsis (v-...CPQVHX).
"""

from __future__ import annotations

import re
import sys

from .. import _client as skep
from . import api, console

_NAME = re.compile("[a-z0-9][a-z0-9._-]{0,62}")
_WHOLE_ID = re.compile("[iv]-[0-9A-Za-z]{26}")
_ANY_ID = re.compile(r"([iv])-([0-9A-Za-z]{0,26})(?:(?:\.\.\.|\u2026)([0-9A-Za-z]{0,26}))?")
_SHOWN_MAX = 5
_MATCHES_MAX = 10  # that the leader sends for a short ID of a durable invocation
_FAILURES_MAX = 1000
# The queries whose rows have IDs, with the field, by the first letter of the ID.
_SOURCES = {
    "v": (("invocation", "invocation"), ("failures", "invocation")),
    "i": (("instances", "instance"), ("failures", "instance"), ("why", "subject")),
}


def check_name(what: str, name: str) -> None:
    if not _NAME.fullmatch(name):
        raise skep.Invalid(
            f'{what} "{name}" must be 1 to 63 lowercase letters, digits, dots, hyphens or '
            "underscores, and begin with a letter or digit"
        )


def namespace_of(name: str) -> str:
    return name.rpartition("/")[0] or "default"


def is_meant_as_id(text: str) -> bool:
    """Names are in lower case."""
    if not _ANY_ID.fullmatch(text):
        return False
    return text[2:].startswith("...") or not _NAME.fullmatch(text)


def is_whole(text: str) -> bool:
    """logs, shell and exec of this package have always ignored --in beside such an ID."""
    return re.fullmatch("[iv]-[0-9A-Z]{26}", text) is not None


def _matches(short: str, whole: str) -> bool:
    parts = _ANY_ID.fullmatch(short)
    if parts is None or not _WHOLE_ID.fullmatch(whole):
        return False
    letter, head, tail = parts.groups("")
    return whole.startswith(f"{letter}-{head.upper()}") and whole.endswith(tail.upper())


class _Search:
    def __init__(self, text: str, namespace: str | None) -> None:
        self.text = text
        self.namespace = namespace
        self.found: list[str] = []
        self.has_more = False
        self.is_elsewhere = False  # A match is in another namespace.

    def add(self, query: str, field: str) -> None:
        parameters: dict[str, object] = {}
        if not _WHOLE_ID.fullmatch(self.text):
            parameters["space"] = self.namespace
        if query == "invocation":
            parameters["name"] = self.text
        if query == "failures":
            parameters["limit"] = _FAILURES_MAX

        rows = api.rows(query, **parameters)
        if query == "invocation" and len(rows) >= _MATCHES_MAX:
            self.has_more = True
        for row in rows:
            if not _matches(self.text, row.get(field, "")):
                continue
            function = row.get("function")
            if self.namespace is None or (function and namespace_of(function) == self.namespace):
                self.found.append(row[field])
            elif function:
                self.is_elsewhere = True

    def only_match(self) -> str:
        found = list(dict.fromkeys(self.found))
        if self.has_more or len(found) > 1:
            shown = ", ".join(found[:_SHOWN_MAX])
            if self.has_more or len(found) > _SHOWN_MAX:
                shown += " and more"
            raise skep.Invalid(f"{self.text} is ambiguous; it matches {shown}")
        if found:
            return found[0]
        kind = "instance" if self.text.startswith("i") else "invocation"
        where = f" in namespace {self.namespace}" if self.namespace else "; give the whole ID"
        raise api.error("NOT_FOUND", f"no {kind} matches {self.text}{where}")


def find_invocation(text: str, namespace: str | None) -> str:
    """The whole ID of a durable invocation."""
    if not text.startswith("v-") or not _ANY_ID.fullmatch(text):
        raise skep.Invalid(f'"{text}" is not the ID of an invocation, which begins with v-')
    if _WHOLE_ID.fullmatch(text) and namespace is None:
        return "v-" + text[2:].upper()
    search = _Search(text, namespace)
    search.add("invocation", "invocation")
    return search.only_match()


def find_subject(text: str, namespace: str | None) -> str:
    """The whole ID of an instance, a call or a durable invocation."""
    is_whole = _WHOLE_ID.fullmatch(text) is not None
    if is_whole and namespace is None:
        return text
    search = _Search(text, namespace)
    for query, field in _SOURCES[text[0]]:
        try:
            search.add(query, field)
        except skep.Error as error:
            is_harmless = error.code == "NOT_FOUND" or (is_whole and error.code == "DENIED")
            if not is_harmless:
                raise
    if is_whole and not search.is_elsewhere:  # No list has a call that has succeeded.
        return text
    return search.only_match()


def read_invocations(namespace: str | None) -> list[str]:
    """The whole IDs of the lines of standard input."""
    found = []
    for number, line in enumerate(sys.stdin.buffer, 1):
        text = line.decode(errors="replace").strip().removeprefix("\ufeff")
        if not text:
            continue
        try:
            found.append(find_invocation(text, namespace))
        except skep.Error as error:
            console.tell(f"line {number} of standard input: {error}")
            raise SystemExit(console.exit_code(error)) from None
    return found
