"""Where the code runs, and what the cluster calls things."""

from __future__ import annotations

import binascii
import contextvars
import json
import os
import posixpath
import re
import sys
from typing import TYPE_CHECKING, Any

from .._caller import refusals

if TYPE_CHECKING:
    from collections.abc import Mapping
    from datetime import datetime

VARIABLE = "_SKEP_APP"  # In an instance or a build step: the JSON that manifest.py has written for it.
INSTANCE: dict[str, Any] = json.loads(os.environ.get(VARIABLE) or "{}")
LIBRARY = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
ALIAS = os.path.join(LIBRARY, "_as_modal")  # has modal.py
NAME_CHARS_MAX = 63  # with the namespace
CONTEXT: contextvars.ContextVar[object] = contextvars.ContextVar("skep context", default=None)  # the runner's, of the call that is running
caller = refusals.caller
refuse = refusals.refuse
refuse_keywords = refusals.refuse_keywords
_LABELS = ("tag", "tags")
_pickle = bool(INSTANCE.get("pickle"))
_noted: set[str] = set()


def is_local() -> bool:
    """False inside a function of an application, and inside its build steps."""
    return not INSTANCE


def scheduled_time() -> datetime | None:
    """In a run of a function's `schedule`: the time, in UTC, for which the run was scheduled. Otherwise None."""
    return getattr(CONTEXT.get(), "scheduled_time", None)


def current_function_call_id() -> str | None:
    """Inside a call: its invocation's ID, which is the same in all attempts. Otherwise None."""
    return getattr(CONTEXT.get(), "invocation_id", None)


def current_input_id() -> str | None:
    """The same as `current_function_call_id`, since each input of a map is an invocation."""
    return current_function_call_id()


def set_modal_variables() -> None:
    """Sets the variables by which programs for Modal recognize an instance. A restore changes the ID."""
    os.environ.setdefault("MODAL_IS_REMOTE", "1")
    os.environ.setdefault("MODAL_ENVIRONMENT", INSTANCE["namespace"])
    for name in ("MODAL_CLOUD_PROVIDER", "MODAL_REGION", "MODAL_IMAGE_ID"):  # Programs log these without a default.
        os.environ.setdefault(name, "unspecified")
    os.environ["MODAL_TASK_ID"] = os.environ.get("SKEP_INSTANCE", "")


def set_modal_tokens() -> None:
    """Libraries refuse to start without these variables. Skep never reads them."""
    for name in ("MODAL_TOKEN_ID", "MODAL_TOKEN_SECRET"):
        os.environ[name] = os.environ.get(name) or "not-used-by-skep"


def has_alias() -> bool:
    """Whether `import modal` gives Skep. The directory may be that of another copy of this package."""
    return any(os.path.basename(os.path.normpath(path)) == os.path.basename(ALIAS) for path in sys.path)


def enable_alias() -> None:
    """Makes `import modal` give Skep, also in the processes that this process starts."""
    sys.path.insert(0, ALIAS)
    os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (ALIAS, os.environ.get("PYTHONPATH"))))
    if is_local():
        set_modal_tokens()


def pickle_allowed() -> bool:
    return _pickle


def allow_pickle() -> None:
    """For values that belong to no App, such as those of a Dict. An instance follows only its own function."""
    global _pickle
    _pickle = _pickle or is_local()


def note(text: str) -> None:
    """Tells the author once."""
    if is_local() and text not in _noted:
        from .._caller.console import explain

        _noted.add(text)
        explain(text)


def without_labels(what: str, rest: Mapping[str, object]) -> dict[str, object]:
    """The keywords other than those that only label something in Modal's dashboard and bills."""
    for key in _LABELS:
        if rest.get(key):
            note(f"{caller()}: {key}= in {what} has no effect")
    return {key: value for key, value in rest.items() if key not in _LABELS}


def remote_path(path: str | os.PathLike[str]) -> str:
    """A Path of a Windows client has backslashes."""
    return posixpath.normpath(os.fspath(path).replace(os.sep, "/"))


def slug(*parts: str, limit: int = NAME_CHARS_MAX) -> str:
    """A name that is also valid in a host name. A long name ends in its checksum."""
    whole = "-".join(parts).lower()
    text = re.sub("[^a-z0-9]+", "-", whole).strip("-")
    if text and len(text) <= limit and whole.isascii():
        return text
    return f"{text[:limit - 9].rstrip('-') or 'x'}-{binascii.crc32(whole.encode()):08x}"


class Names:
    """The names of one application's functions. A run adds a suffix."""

    def __init__(self, namespace: str, app: str, suffix: str = "") -> None:
        self.namespace, self.app, self.suffix = namespace, app, suffix

    def of(self, *tags: str) -> str:
        return self.exactly(self.app, *tags)

    def exactly(self, *parts: str) -> str:
        return slug(*parts, limit=NAME_CHARS_MAX - len(f"{self.namespace}/{self.suffix}")) + self.suffix

    def qualified(self, name: str) -> str:
        return name if self.namespace == "default" and is_local() else f"{self.namespace}/{name}"
