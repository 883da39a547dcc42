"""Writes the directory that is deployed: the program's files, this library, and the keys of each function.

    _skep_start.py      the handler of every function, which starts instance.py
    _skep_library/      this library
    _skep_files/N/      local files, by their paths in an instance or in a `copy` step
"""

from __future__ import annotations

import copy
import json
import os
import re
import shutil
from collections.abc import Collection, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import skep

from . import cluster, deploy_tool, image_keys, local_files, marks, place, values
from .application import App, Unit
from .classes import REQUIRED
from .image import Image, Step
from .reach import Reach

if TYPE_CHECKING:
    from .secret import Secret
    from .volume import Volume

CODE_FOLDER = "/opt/code"  # An image keeps /app for itself.
_START = '''import os
import sys

library = os.path.join(os.path.dirname(os.path.abspath(__file__)), "_skep_library")
if __name__ == "__main__":
    sys.path.insert(0, library)
import skep

skep.__path__.insert(0, os.path.join(library, "skep"))
from skep.app import instance

globals().update(instance.start(os.path.dirname(library)))
'''
_SCALING = {"min_containers": "min", "max_containers": "max", "buffer_containers": "buffer"}
_RESERVED = re.compile(r"/(bin|dev|etc|lib|lib32|lib64|proc|run|sbin|scratch|sys|tmp|usr|opt)(/|$)")  # A volume there is reached by a link.
_USES_DICT = re.compile(rb"\b(modal|skep)\.Dict\b|\bDict\.(from_name|ephemeral)\b")
_ROOT_USES = re.compile(rb"(?<=[\"' >])/[A-Za-z][\w./-]*|\bapt-get\b|\bpip3?\W+install\b")
_DAY_S = 86400


def _merge(keys: dict[str, Any], more: Mapping[str, Any]) -> None:
    for key, value in more.items():
        if isinstance(value, Mapping) and isinstance(keys.get(key), dict):
            _merge(keys[key], value)
        else:
            keys[key] = value


def _duration(seconds: float) -> str:
    return f"{round(seconds * 1000)}ms"


def _resources(given: Mapping[str, Any]) -> dict[str, Any]:
    """A single number is a request, as on Modal."""
    found: dict[str, Any] = {}
    for key, scale, unit in (("cpu", 1000, "m"), ("memory", 1, "Mi")):
        if sizes := given.get(key):
            found[key] = [f"{round(size * scale)}{unit}" for size in sizes] if isinstance(sizes, (list, tuple)) else [f"{round(sizes * scale)}{unit}", "auto"]
    if given.get("ephemeral_disk"):
        found["disk"] = f"{given['ephemeral_disk']}Mi"
    if gpus := given.get("gpu"):
        choices = [name.partition(":") for name in ([gpus] if isinstance(gpus, str) else gpus)]
        counts = {count or "1" for _, _, count in choices}
        if len(counts) > 1 or not min(counts).isdecimal():
            raise skep.Invalid(f'gpu={gpus!r}: write "MODEL" or "MODEL:COUNT", with the same count in each alternative')
        found["gpu"] = {"count": int(min(counts)), "model": ",".join(model for model, _, _ in choices)}
    return found


def _names_paths(sources: Iterable[str], volumes: Iterable[Any]) -> bool:
    """Whether the program may want to change its root: by a path outside /tmp and its volumes, or by installing something."""
    mounts = [place.remote_path(path) for path in volumes]
    found = [path.decode() for source in sources for path in _ROOT_USES.findall(Path(source).read_bytes())]
    writable = tuple(path + "/" for path in ("/tmp", "/dev", "/proc", *mounts))
    return any(not f"{path}/".startswith(writable) for path in found) or any(_RESERVED.match(path) or path.startswith("/root/") for path in mounts)


def _library() -> local_files.Files:
    """Without the commands and the runner, which comes from the agent."""
    files = local_files.walk(place.LIBRARY, ["_runner", "_cli", "__main__.py", "py.typed"])
    return {f"_skep_library/skep/{path}": source for path, source in files.items()}


class Plan:
    START = "_skep_start.py"

    def __init__(self, app_name: str, stage: Path, names: place.Names | None = None) -> None:
        self.app_name, self.stage, self.names = app_name, stage, names or place.Names(cluster.namespace(), app_name)
        self.builds_here = deploy_tool.program() is not None
        self.is_public = False
        self.in_order = False  # Several steps with Python packages are installed one after the other.
        self.urls: dict[str, str] = {}  # for get_web_url inside functions
        self.functions: dict[str, dict[str, Any]] = {}
        self.titles: dict[str, str] = {}  # the program's name for each function
        self.secrets: dict[str, bytes] = {}
        self.build_secrets: dict[str, bytes] = {}
        self.watched: set[str] = set()  # the local files and directories that went in
        self.frozen: list[Path] = []  # the copies of the program that put_step has made
        self.has_merged = self.rebuilds = self.wants_urls = False
        self._images: dict[tuple[int, bool], image_keys.Built] = {}
        self._folders: dict[str, str] = {}
        self._modules: set[str] = set()

    def write(self, name: str, text: str) -> str:
        (self.stage / name).write_bytes(text.encode())
        return name

    def put(self, files: local_files.Files, folder: str = "") -> str:
        """Returns the directory with those files. Its name has no path of this machine, since a step's cache key includes the name."""
        key = json.dumps(files, sort_keys=True) + folder
        if key not in self._folders:
            folder = folder or f"_skep_files/{image_keys.digest(sorted(files))}"
            while folder in self._folders.values():
                folder += "x"
            self._folders[key] = folder
            local_files.put(files, self.stage / folder)
            self.watched.update(files.values())
        return self._folders[key]

    def _sources(self, module: str) -> local_files.Files:
        files = {**local_files.of_siblings(module), **local_files.of_module(module)}
        self._modules |= {module, *(path.removesuffix(".py").removesuffix("/__init__").replace("/", ".") for path in files)}
        return files

    def put_step(self, step: Step) -> str:
        """The program as it was when the step last changed, so that other edits leave the step cached."""
        raw, sources = step.value, self._sources(step.value.__module__)
        reach = Reach(raw, self._modules)
        module, call = local_files.import_name(raw.__module__), values.dumps([raw.__qualname__, step.options["args"], step.options["kwargs"]])
        name = image_keys.digest(module, call.hex(), reach.sources(), reach.constants, skep.__version__)
        frozen = deploy_tool.cache() / "steps" / name
        if not frozen.exists():
            partial = frozen.with_name(f"{name}.{os.getpid()}")
            local_files.put({**_library(), **sources}, partial, link=False)
            (partial / self.START).write_text(_START)
            (partial / "call").write_bytes(call)
            (partial / "module").write_text(module, "utf-8")
            try:
                partial.rename(frozen)
                self.frozen.append(frozen)
            except OSError:  # Another run was faster.
                shutil.rmtree(partial)
        shutil.copytree(frozen, self.stage / "_skep_files" / name, dirs_exist_ok=True)
        return f"_skep_files/{name}"

    def secret_entries(self, secrets: Iterable[Secret], *, user: str = "", for_build: bool = False) -> list[dict[str, str]]:
        """A secret with values in the program is named after its variables and its first user, so an older revision never gets another's values.

        A step's secret has the same name in each run, for the step's cache.
        """
        names, stored = [], self.build_secrets if for_build else self.secrets
        for secret in secrets:
            if secret.read is None:
                names.append(secret.name)
                continue
            identity, value = secret.read()
            if known := next((name for name in stored if stored[name] == value), None):
                names.append(known)
                continue
            namer = place.Names(self.names.namespace, self.app_name) if for_build else self.names
            for number in range(len(stored) + 1 if value else 0):
                name = namer.of("build" if for_build else "secret", image_keys.digest(identity, user, number)[:6])
                if stored.setdefault(name, value) == value:
                    names.append(name)
                    break
        return [{"name": name, "variables": "yes"} for name in reversed(dict.fromkeys(reversed(names)))]

    def put_secrets(self, lease: str | None) -> None:
        deploy_tool.put_secrets(self.secrets, lease)
        deploy_tool.put_secrets(self.build_secrets, self.build_lease())

    def build_lease(self) -> str:
        return place.Names(self.names.namespace, self.app_name).of("build-secrets")

    def _common_keys(self, built: image_keys.Built, given: Mapping[str, Any], user: str = "") -> dict[str, Any]:
        keys = copy.deepcopy(built.keys)
        keys["env"].update({name: value for name, value in (given.get("env") or {}).items() if value is not None})
        keys["volumes"] = {place.remote_path(path): {"shared": volume.name, "exec": "yes", "write": "no" if volume.read_only_mount else "yes"}
                           for path, volume in (given.get("volumes") or {}).items()}
        keys.update(resources=_resources(given), secrets=self.secret_entries(given.get("secrets") or (), user=user),
                    network={"egress": "none" if given.get("block_network") else "default"})
        return keys

    def sandbox_keys(self, image: Image | None, secrets: Collection[Secret] | None, volumes: Mapping[Any, Volume] | None, env: Mapping[str, Any] | None,
                     cpu: Any, memory: Any, gpu: Any, block_network: bool) -> dict[str, Any]:
        """The keys of a function for sandboxes. Its local files are part of its image."""
        built = image_keys.Built(self, image or Image.debian_slim(), copies_all=True)
        if built.has_layers and built.workdir and built.is_writable:
            built.build.append({"workdir": built.workdir})
        given = {"secrets": secrets, "volumes": volumes, "env": env, "cpu": cpu, "memory": memory, "gpu": gpu, "block_network": block_network}
        return {key: value for key, value in self._common_keys(built, given).items() if value}

    def add(self, app: App) -> None:
        for unit in app._units.values():
            self._sources(unit.raw.__module__)
        for unit in app._units.values():
            for group, members in unit.groups().items():
                if not members:
                    continue
                name, title = unit.plain_name(self.names, group), ".".join(filter(None, (unit.tag, group)))
                if self.titles.setdefault(name, title) != title:
                    raise skep.Invalid(f"{unit.at}: {title} and {self.titles[name]} would both be the function {name}; pass name= to one of them")
                self.functions[name] = self._function_keys(unit, members)
        local_files.put(_library(), self.stage)
        self.write(self.START, _START)
        self._mount_dicts()

    def _mount_dicts(self) -> None:
        if any(_USES_DICT.search(Path(path).read_bytes()) for path in self.watched if path.endswith(".py") and os.path.isfile(path)):
            from . import dictionary

            for keys in self.functions.values():
                keys.setdefault("volumes", {})[dictionary.MOUNT] = {"shared": dictionary.VOLUME}

    def _function_keys(self, unit: Unit, members: list[str]) -> dict[str, Any]:
        app, module = unit.app, unit.raw.__module__
        given = dict(unit.options)
        given.update(secrets=[*app.secrets, *given.get("secrets", ())], volumes={**app.volumes, **given.get("volumes", {})})
        image = given.get("image") or app.image
        sources = self._sources(module) if given.get("include_source", app.include_source) else {}
        on_node = "image" not in given and image is app._default_image and not _names_paths(sources.values(), given["volumes"])
        if (id(image), on_node) not in self._images:
            self._images[id(image), on_node] = image_keys.Built(self, image, on_node=on_node)
        built, reach = self._images[id(image), on_node], Reach(unit.raw, self._modules)
        keys = self._common_keys(built, given, unit.tag)
        files = self.put({**built.files, **{f"{image_keys.HOME}/{path}"[1:]: source for path, source in sources.items()}})
        mounts = {path: volume["shared"] for path, volume in keys["volumes"].items()}
        links = {path: f"/mnt/volume-{number}" for number, path in enumerate(keys["volumes"]) if _RESERVED.match(path)}
        keys["volumes"] = {links.get(path, path): volume for path, volume in keys["volumes"].items()}
        self.wants_urls |= (wants_urls := bool(reach.names & {"get_web_url", "web_url"}))
        settings = {"namespace": self.names.namespace, "app": self.names.app, "suffix": self.names.suffix, "module": local_files.import_name(module),
                    "unit": unit.tag, "members": members, "files": files, "workdir": built.workdir, "links": links, "urls": wants_urls and self.urls,
                    "volumes": mounts, "pickle": unit.pickle, "required": [name for secret in given["secrets"] for name in secret.required_keys]}
        calls = given.get("manifest", {}).get("calls", self._callees(reach))
        settings["calls_other_namespaces"] = unit.pickle and any(self._is_of_other_namespace(name) for name in calls or ())
        keys["env"][place.VARIABLE] = json.dumps({key: value for key, value in settings.items() if value or key == "suffix"}, separators=(",", ":"))
        keys.update(application=self.names.of(), calls=calls, **({"code": CODE_FOLDER} if "image" in keys else {}))
        self._add_rules(keys, unit, given, [unit.marks_of(member) for member in members])
        keys[deploy_tool.PLACE] = unit.at
        _merge(keys, given.get("manifest", {}))
        return {key: value for key, value in keys.items() if value not in ({}, [])}

    def _is_of_other_namespace(self, callee: object) -> bool:
        namespace, _, _ = str(callee).rpartition("/")
        return namespace not in ("", self.names.namespace)

    def _callees(self, reach: Reach) -> list[str]:
        """An application's functions may call each other anyway, so for those the list only reserves capacity."""
        own = [unit for unit in reach.units if unit.raw is not None] if reach.names & {"remote", "remote_gen", "map", "starmap", "for_each", "get"} else []
        names = {unit.plain_name(self.names) for unit in own if any("web" not in unit.marks_of(member) for member in unit.groups()[""])}
        return sorted((names & {unit.plain_name(self.names) for unit in own if unit.app._top()._names is self.names})
                      | {unit.name() for unit in reach.looked_up()})

    def _add_rules(self, keys: dict[str, Any], unit: Unit, given: dict[str, Any], found: list[dict[str, Any]]) -> None:
        first, timeout = found[0], min(given.get("timeout", 300), _DAY_S)
        keys["scaling"] = scaling = {key: given[name] for name, key in _SCALING.items() if name in given}
        if "scaledown_window" in given:
            scaling["idle"] = _duration(given["scaledown_window"])
        batches = [mark["batch"] for mark in found if "batch" in mark]
        if batches and found[1:]:
            raise skep.Invalid(f"{unit.at}: a class with a batched method can have no other method")
        if batches:
            keys["batch"] = batches[0]
        else:
            scaling["concurrency"] = min(max(mark.get("concurrency", 1) for mark in found), 1000)
        startup = given.get("startup_timeout", max(timeout, 600)) + first.get("startup_timeout", 0)
        keys.update(retries=dict(given["retries"].keys) if "retries" in given else {"max": 0}, timeout=_duration(timeout),
                    startup_timeout=_duration(min(startup, _DAY_S)))
        if any(marks.of(raw).get("hook") == "exit" for raw in unit.members.values()):
            keys["stop_grace"] = "30s"
        if "schedule" in given:
            keys["schedules"] = [{"name": "main", "payload": "@schedule", **given["schedule"].keys}]
        # A snapshot has no secrets, and a server that starts before it could lack its API key unnoticed.
        if given.get("enable_memory_snapshot") and first.get("web") == "server" and keys["secrets"]:
            place.note(f"{unit.at}: a web_server with secrets starts without a memory snapshot")
        elif given.get("enable_memory_snapshot"):
            keys["snapshot"] = "memory"
        if "web" in first:
            self._add_web(keys, unit, [mark for mark in found if "web" in mark], timeout)
        if first.get("web") == "server":
            keys["server"] = ["python3", "-uB", f"{keys.get('code', '/app')}/{self.START}"]
        else:
            keys.update(runtime="python", handler=self.START + ":handle")

    def _add_web(self, keys: dict[str, Any], unit: Unit, found: list[dict[str, Any]], timeout: float) -> None:
        first = found[0]
        if any(value is REQUIRED for value in unit.parameters.values()):
            place.refuse("a web endpoint in a class whose parameters lack defaults", "make them parameters of the endpoint", unit.at)
        if unit.is_class and any(mark["label"] for mark in found) and unit.marks_of(unit.groups()[""][0]) == first:
            place.note(f"{unit.at}: the URL of {unit.tag} is named after the class, and not after label=")
        is_public = first["auth"] is False or (first["auth"] is None and self.is_public)
        keys["web"] = web = {"login": "none" if is_public else "token", "idle": _duration(max(timeout, 60))}
        if hosts := [host for mark in found for host in mark["hosts"]]:
            if self.names.suffix:
                place.note(f"{unit.at}: only a deploy serves custom_domains=")
            else:
                web["hosts"] = hosts  # type: ignore[assignment]
        if first["web"] == "server":
            web["ready"], keys["env"]["PORT"] = "port", str(first["port"])
        else:
            web["as"] = "wsgi" if first["web"] == "wsgi" else "asgi"
