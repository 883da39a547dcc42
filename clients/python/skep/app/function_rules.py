"""Turns a function's keywords and decorators into keys for its sizes, scaling, timeouts and URL."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

import skep

from . import library_files, marks, place
from .application import Unit
from .classes import REQUIRED

_SCALING = {"min_containers": "min", "max_containers": "max", "buffer_containers": "buffer"}
_DAY_S = 86400
_CONCURRENCY_MAX = 1000


def _duration(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def _gpu(gpus: str | Sequence[str]) -> dict[str, Any]:
    choices = [name.partition(":") for name in ([gpus] if isinstance(gpus, str) else gpus)]
    counts = {count or "1" for _, _, count in choices}
    if len(counts) > 1 or not min(counts).isdecimal():
        raise skep.Invalid(
            f'gpu={gpus!r}: write "MODEL" or "MODEL:COUNT", with the same count in each alternative'
        )
    return {"count": int(min(counts)), "model": ",".join(model for model, _, _ in choices)}


def resources(given: Mapping[str, Any]) -> dict[str, Any]:
    """A single number is a request, as on Modal."""
    found: dict[str, Any] = {}
    for key, scale, unit in (("cpu", 1000, "m"), ("memory", 1, "Mi")):
        sizes = given.get(key)
        if sizes and isinstance(sizes, (list, tuple)):
            found[key] = [f"{round(size * scale)}{unit}" for size in sizes]
        elif sizes:
            found[key] = [f"{round(sizes * scale)}{unit}", "auto"]
    if given.get("ephemeral_disk"):
        found["disk"] = f"{given['ephemeral_disk']}Mi"
    if given.get("gpu"):
        found["gpu"] = _gpu(given["gpu"])
    return found


class Rules:
    """Of the function that serves these members of a unit. `given` has the unit's keywords."""

    def __init__(
        self,
        unit: Unit,
        given: Mapping[str, Any],
        members: list[str],
        names: place.Names,
        is_public: bool,
    ) -> None:
        self._unit = unit
        self._given = given
        self._marks = [unit.marks_of(member) for member in members]
        self._first = self._marks[0]
        self._is_server = self._first.get("web") == "server"
        self._is_run = bool(names.suffix)
        self._is_public = is_public
        self._timeout = min(given.get("timeout", 300), _DAY_S)

    def add_to(self, keys: dict[str, Any]) -> None:
        self._add_scaling(keys)
        self._add_times(keys)
        self._add_snapshot(keys)
        if "web" in self._first:
            self._add_web(keys)
        if self._is_server:
            keys["server"] = ["python3", "-uB", f"{keys.get('code', '/app')}/{library_files.START}"]
        else:
            keys["runtime"] = "python"
            keys["handler"] = f"{library_files.START}:handle"

    def _add_scaling(self, keys: dict[str, Any]) -> None:
        given = self._given
        keys["scaling"] = scaling = {
            key: given[name] for name, key in _SCALING.items() if name in given
        }
        scaling["ignore_errors"] = True  # A new instance would load the model again.
        if "scaledown_window" in given:
            scaling["idle"] = _duration(given["scaledown_window"])
        if not any("batch" in mark for mark in self._marks):
            concurrency = max(mark.get("concurrency", 1) for mark in self._marks)
            scaling["concurrency"] = min(concurrency, _CONCURRENCY_MAX)
        elif len(self._marks) == 1:
            keys["batch"] = self._first["batch"]
        else:
            raise skep.Invalid(
                f"{self._unit.at}: a class with a batched method can have no other method"
            )

    def _add_times(self, keys: dict[str, Any]) -> None:
        given = self._given
        keys["retries"] = dict(given["retries"].keys) if "retries" in given else {"max": 0}
        keys["timeout"] = _duration(self._timeout)
        startup = given.get("startup_timeout", max(self._timeout, 600))
        startup += self._first.get("startup_timeout", 0)
        keys["startup_timeout"] = _duration(min(startup, _DAY_S))
        if any(marks.of(raw).get("hook") == "exit" for raw in self._unit.members.values()):
            keys["stop_grace"] = "30s"
        if "schedule" in given:
            keys["schedules"] = [{"name": "main", "payload": "@schedule", **given["schedule"].keys}]

    def _add_snapshot(self, keys: dict[str, Any]) -> None:
        if not self._given.get("enable_memory_snapshot"):
            return
        # A snapshot has no secrets, so a server that starts before it could lack its API key.
        if self._is_server and keys["secrets"]:
            place.note(
                f"{self._unit.at}: a web_server with secrets starts without a memory snapshot"
            )
            return
        keys["snapshot"] = "memory"

    def _add_web(self, keys: dict[str, Any]) -> None:
        unit, first = self._unit, self._first
        endpoints = [mark for mark in self._marks if "web" in mark]
        if any(value is REQUIRED for value in unit.parameters.values()):
            place.refuse(
                "a web endpoint in a class whose parameters lack defaults",
                "make them parameters of the endpoint",
                unit.at,
            )
        has_label = any(mark["label"] for mark in endpoints)
        if unit.is_class and has_label and unit.marks_of(unit.groups()[""][0]) == first:
            place.note(
                f"{unit.at}: the URL of {unit.tag} is named after the class, and not after label="
            )
        is_public = self._is_public if first["auth"] is None else first["auth"] is False
        web: dict[str, Any] = {
            "login": "none" if is_public else "token",
            "idle": _duration(max(self._timeout, 60)),
        }
        hosts = [host for mark in endpoints for host in mark["hosts"]]
        if hosts and self._is_run:
            place.note(f"{unit.at}: only a deploy serves custom_domains=")
        elif hosts:
            web["hosts"] = hosts
        if self._is_server:
            web["ready"] = "port"
            keys["env"]["PORT"] = str(first["port"])
        else:
            web["as"] = "wsgi" if first["web"] == "wsgi" else "asgi"
        keys["web"] = web
