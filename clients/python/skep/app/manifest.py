"""Writes the directory that is deployed: the program's files, this library, and the manifest.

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
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

import skep

from . import (
    cluster,
    deploy_tool,
    function_rules,
    library_files,
    local_files,
    place,
    program_scan,
    values,
)
from .application import App, Unit
from .image import Image, Step
from .image_keys import Built
from .image_plan import HOME, ImagePlan, Needs, Reason, digest
from .reach import Reach

if TYPE_CHECKING:
    from .secret import Secret
    from .volume import Volume

CODE_FOLDER = "/opt/code"  # An image keeps /app for itself.
# The sandbox keeps these paths for itself, so a volume there is reached by a link.
_RESERVED = re.compile(r"/(bin|dev|etc|lib|lib32|lib64|proc|run|sbin|scratch|sys|tmp|usr|opt)(/|$)")
_WRITABLE_ON_A_NODE = ("/tmp", "/dev", "/proc")
_CALLING_METHODS = {"remote", "remote_gen", "map", "starmap", "for_each", "get"}


def _merge(keys: dict[str, Any], more: Mapping[str, Any]) -> None:
    for key, value in more.items():
        if isinstance(value, Mapping) and isinstance(keys.get(key), dict):
            _merge(keys[key], value)
        else:
            keys[key] = value


def _python_files(paths: Iterable[str]) -> list[str]:
    return sorted(path for path in paths if path.endswith(".py") and os.path.isfile(path))


def _gpu_reason(at: str, given: Mapping[str, Any]) -> Reason | None:
    resources = given.get("manifest", {}).get("resources", {})
    if given.get("gpu") or (isinstance(resources, Mapping) and resources.get("gpu")):
        return Reason(at, "this line asks for a GPU, whose libraries compile code at run time")
    return None


class _Declared:
    """A function or a class, with what it gets from its App."""

    def __init__(self, unit: Unit, sources: local_files.Files, modules: set[str]) -> None:
        app = unit.app
        self.unit = unit
        self.given = dict(unit.options)
        self.given["secrets"] = [*app.secrets, *unit.options.get("secrets", ())]
        self.given["volumes"] = {**app.volumes, **unit.options.get("volumes", {})}
        self.image: Image = self.given.get("image") or app.image
        self.sources = sources if self.given.get("include_source", app.include_source) else {}
        self.reach = Reach(unit.raw, modules)
        self.has_no_image = "image" not in self.given and self.image is app._default_image
        self.root_reason = self._why_not_on_node() if self.has_no_image else None
        self.on_node = self.has_no_image and self.root_reason is None

    def _why_not_on_node(self) -> Reason | None:
        """The node's root needs no build, but is read-only."""
        mounts = [place.remote_path(path) for path in self.given["volumes"]]
        for path in mounts:
            if _RESERVED.match(path) or path.startswith(HOME + "/"):
                return Reason(self.unit.at, f"it mounts a volume at {path}")
        files = _python_files(self.sources.values())
        if found := program_scan.change_of_root(files, [*_WRITABLE_ON_A_NODE, *mounts]):
            return Reason(found.at, f"this line names {found.text}")
        return None

    def pip_reason(self) -> Reason | None:
        """pip cannot replace a package of a read-only layer."""
        owners = {function.__qualname__.partition(".")[0] for function in self.reach.functions}
        files = _python_files(self.sources.values())
        if found := program_scan.pip_command(files, owners | self.reach.names):
            return Reason(found.at, "this line runs pip in an instance")
        return None

    def links_reason(self) -> Reason | None:
        found = program_scan.python_in_usr_local(_python_files(self.sources.values()))
        return found and Reason(found.at, f"this line names {found.text}")

    def image_key(self) -> tuple[int, bool]:
        return id(self.image), self.on_node


class Plan:
    """The directory `stage`, and what a deploy of it needs."""

    START = library_files.START

    def __init__(self, app_name: str, stage: Path, names: place.Names | None = None) -> None:
        self.app_name = app_name
        self.stage = stage
        self.names = names or place.Names(cluster.namespace(), app_name)
        # The caller may change these before `add`.
        self.builds_here = deploy_tool.program() is not None
        self.is_public = False
        self.urls: dict[str, str] = {}  # for get_web_url inside functions
        self.failed_layers: dict[int, Reason] = {}  # by the ID of the Image; see give_up_layers
        self.keeps_layers = False  # for a sandbox; see can_keep_layers
        self.find_secret: Callable[[bytes], str | None] = lambda _: None  # a value's stored name
        # The results.
        self.functions: dict[str, dict[str, Any]] = {}
        self.titles: dict[str, str] = {}  # the program's name for each function
        self.secrets: dict[str, bytes] = {}
        self.build_secrets: dict[str, bytes] = {}
        self.volumes: list[Volume] = []  # of functions and of build steps
        self.watched: set[str] = set()  # the local files and directories that went in
        self.frozen: list[Path] = []  # the copies of the program that put_step has made
        self.rebuilds = False
        self.url_users: dict[str, _Declared] = {}  # the functions whose code asks for URLs
        self.staying_private: set[str] = set()  # need a token, and this deploy leaves them out
        self._declared: list[_Declared] = []
        self._images: dict[tuple[int, bool], Built] = {}
        self._image_of: dict[str, tuple[int, bool]] = {}  # by the function's name
        self._folders: dict[str, str] = {}
        self._modules: set[str] = set()

    # ---- Files ----

    def write(self, name: str, text: str) -> str:
        (self.stage / name).write_bytes(text.encode())
        return name

    def put(self, files: local_files.Files, folder: str = "") -> str:
        """Returns the directory with those files.

        Its name has no path of this machine, since a step's cache key includes the name.
        """
        key = json.dumps(files, sort_keys=True) + folder
        if key not in self._folders:
            folder = folder or f"_skep_files/{digest(sorted(files))}"
            while folder in self._folders.values():
                folder += "x"
            self._folders[key] = folder
            local_files.put(files, self.stage / folder)
            local_files.restore_names(files, self.stage / folder)
            self.watched.update(files.values())
        return self._folders[key]

    def _sources(self, module: str) -> local_files.Files:
        files = {**local_files.of_siblings(module), **local_files.of_module(module)}
        self._modules.add(module)
        for path in files:
            self._modules.add(path.removesuffix(".py").removesuffix("/__init__").replace("/", "."))
        return files

    def put_step(self, step: Step) -> str:
        """The program as it was when the step last changed, so other edits keep the step cached."""
        raw, sources = step.value, self._sources(step.value.__module__)
        reach = Reach(raw, self._modules)
        module = local_files.import_name(raw.__module__)
        call = values.dumps([raw.__qualname__, step.options["args"], step.options["kwargs"]])
        library = skep.__version__ + (" as modal" if place.has_alias() else "")
        name = digest(module, call.hex(), reach.sources(), reach.constants, library)
        frozen = deploy_tool.cache() / "steps" / name
        if not frozen.exists():
            partial = frozen.with_name(f"{name}.{os.getpid()}")
            local_files.put(sources, partial, link=False)
            library_files.put(partial)
            (partial / "call").write_bytes(call)
            (partial / "module").write_text(module, "utf-8")
            try:
                partial.rename(frozen)
                self.frozen.append(frozen)
            except OSError:  # Another run was faster.
                shutil.rmtree(partial)
        shutil.copytree(frozen, self.stage / "_skep_files" / name, dirs_exist_ok=True)
        return f"_skep_files/{name}"

    # ---- Secrets ----

    def _own_secret(self, value: bytes) -> str:
        """Each value has a name of its own, so no deploy changes what another revision gets."""
        name = self.find_secret(value) or self.names.of("secret", os.urandom(6).hex())
        self.secrets[name] = value
        return name

    def _build_secret(self, identity: list[str], value: bytes) -> str:
        """It is named after its variables, so that it is the same in each run, for a step's cache."""
        namer = place.Names(self.names.namespace, self.app_name)
        number = 0
        while True:
            name = namer.of("build", digest(identity, "", number)[:6])
            if self.build_secrets.setdefault(name, value) == value:
                return name
            number += 1

    def secret_entries(
        self, secrets: Iterable[Secret], *, for_build: bool = False
    ) -> list[dict[str, str]]:
        names, stored = [], self.build_secrets if for_build else self.secrets
        for secret in secrets:
            if secret.read is None:
                names.append(secret.name)
                continue
            identity, value = secret.read()
            if known := next((name for name in stored if stored[name] == value), None):
                names.append(known)
            elif value and for_build:
                names.append(self._build_secret(identity, value))
            elif value:
                names.append(self._own_secret(value))
        return [
            {"name": name, "variables": "yes"} for name in reversed(dict.fromkeys(reversed(names)))
        ]

    def put_secrets(self, lease: str) -> None:
        deploy_tool.put_secrets(self.secrets, lease)
        deploy_tool.put_secrets(self.build_secrets, self.build_lease())

    def build_lease(self) -> str:
        return place.Names(self.names.namespace, self.app_name).of("build-secrets")

    # ---- Images ----

    def _build(self, image: Image, needs: Needs, locks: Path | None) -> Built:
        built = Built(self, ImagePlan(image, needs, self.builds_here, locks))
        self._images[id(image), needs.on_node] = built
        for step in (built.plan.base, *built.plan.condas):
            if step.options.get("force_build"):
                self.rebuilds = True
        return built

    def _build_for(self, users: list[_Declared], locks: Path | None) -> None:
        """The functions that share an Image also share its build, with what any of them needs."""
        image = users[0].image
        needs = Needs(on_node=users[0].on_node, failed_layers=self.failed_layers.get(id(image)))
        for user in users:
            needs.compiler = needs.compiler or _gpu_reason(user.unit.at, user.given)
            needs.steps = needs.steps or user.pip_reason()
            needs.links = needs.links or user.links_reason()
        self._build(image, needs, locks)

    def explain(self, *, with_node_root: bool = False) -> None:
        """Tells the author how each image is built, and why."""
        for key, built in self._images.items():
            users = [each for each in self._declared if each.image_key() == key]
            for user in users:
                if user.root_reason is not None and built.plan.can_build:
                    at, cause = user.root_reason
                    root = f"{built.plan.base_image}, with a writable root"
                    place.note(f"{at}: {user.unit.tag} runs on {root}, because {cause}")
                elif user.on_node and with_node_root:
                    place.note(
                        f"{user.unit.at}: {user.unit.tag} runs on the node's read-only root, "
                        "because it has no image"
                    )
            for sentence in built.plan.explanation():
                place.note(sentence)

    def require_locks(self) -> None:
        """For --locked. The deploy itself checks the packages that can have a lock file."""
        for built in self._images.values():
            for at, cause in built.plan.unlocked():
                raise skep.Invalid(f"{at}: --locked: these packages have no lock, because {cause}")

    def _in_build_order(self, names: Iterable[str], seen: set[str]) -> Iterator[str]:
        """A deploy builds a function after its callees: see cli/deploy/deployment.c."""
        for name in names:
            if name in seen:
                continue
            seen.add(name)
            calls = self.functions[name].get("calls") or ()
            callees = [
                each
                for each in self.functions
                if each in calls or self.names.qualified(each) in calls
            ]
            yield from self._in_build_order(callees, seen)
            yield name

    def _has_lock(self, stem: str) -> bool:
        return any(self.stage.glob(f"*{stem}{cluster.lock_ending()}"))

    def _first_without_lock(self, only_function: str | None) -> tuple[int, bool] | None:
        """After a failed deploy: the key of the first image whose Python packages have no lock.

        Packages that were resolved have a lock file, whose name may begin with a function's. The
        deploy has not got past the first image that lacks a lock file.
        """
        names = [only_function] if only_function else self._in_build_order(self.functions, set())
        for name in names:
            key = self._image_of[name]
            if not all(self._has_lock(stem) for stem in self._images[key].python_locks):
                return key
        return None

    def give_up_layers(self, only_function: str | None = None) -> bool:
        """After a failed deploy: whether build steps may succeed where package layers have not.

        If so, a new Plan with this plan's `failed_layers` uses build steps for that image.
        """
        key = self._first_without_lock(only_function)
        if key is None:
            return False
        plan = self._images[key].plan
        if not plan.has_layers or not plan.layers_may_fail():
            return False
        image_id, _ = key
        self.failed_layers[image_id] = plan.reason_after_failed_layers()
        return True

    def suggest_python_version(self, only_function: str | None = None) -> None:
        """After a failed deploy. Many packages get builds for a new Python only months later."""
        key = self._first_without_lock(only_function)
        if key is None:
            return
        plan = self._images[key].plan
        if plan.base.kind == "debian" and not plan.base.options["python"]:
            place.note(
                f"{plan.base.at}: the image has Python {plan.python}; if a package has no build "
                "for that version, choose another with python_version="
            )

    def can_keep_layers(self) -> bool:
        """After the failed deploy of a sandbox: whether `keeps_layers` would change its plan.

        Layers are built with this machine's settings, so they can use an index that steps cannot.
        """
        for built in self._images.values():
            plan = built.plan
            if plan.pips and plan.needs.steps and plan.steps_reason is plan.needs.steps:
                return True
        return False

    # ---- Sandboxes and functions ----

    def require_volumes(self) -> None:
        if self.volumes:
            from .volume import require

            require(self.volumes)

    def _common_keys(self, built: Built, given: Mapping[str, Any]) -> dict[str, Any]:
        keys = copy.deepcopy(built.keys)
        for name, value in (given.get("env") or {}).items():
            if value is not None:
                keys["env"][name] = value
        keys["volumes"] = {}
        for path, volume in (given.get("volumes") or {}).items():
            self.volumes.append(volume)
            write = "no" if volume.read_only_mount else "yes"
            entry = {"shared": volume.name, "exec": "yes", "write": write}
            keys["volumes"][place.remote_path(path)] = entry
        keys["resources"] = function_rules.resources(given)
        keys["secrets"] = self.secret_entries(given.get("secrets") or ())
        keys["network"] = {"egress": "none" if given.get("block_network") else "default"}
        return keys

    def sandbox_keys(
        self,
        image: Image | None,
        secrets: Collection[Secret] | None,
        volumes: Mapping[Any, Volume] | None,
        env: Mapping[str, Any] | None,
        cpu: Any,
        memory: Any,
        gpu: Any,
        block_network: bool,
    ) -> dict[str, Any]:
        """The keys of a function for sandboxes. Its local files are part of its image."""
        image = image or Image.debian_slim()
        given = {
            "secrets": secrets,
            "volumes": volumes,
            "env": env,
            "cpu": cpu,
            "memory": memory,
            "gpu": gpu,
            "block_network": block_network,
        }
        at = image.steps[0].at
        needs = Needs(is_sandbox=True, compiler=_gpu_reason(at, given))
        if not self.keeps_layers:
            needs.steps = Reason(at, "a sandbox's commands may replace packages")
        keys = self._common_keys(self._build(image, needs, None), given)
        return {key: value for key, value in keys.items() if value}

    def add(self, app: App) -> None:
        """Writes the files of all the application's functions, and fills `functions`."""
        units = list(app._units.values())
        sources = [self._sources(unit.raw.__module__) for unit in units]
        users_of_image: dict[tuple[int, bool], list[_Declared]] = {}
        for unit, files in zip(units, sources):
            if any(unit.groups().values()):
                declared = _Declared(unit, files, self._modules)
                self._declared.append(declared)
                users_of_image.setdefault(declared.image_key(), []).append(declared)
        for users in users_of_image.values():
            self._build_for(users, local_files.locks_of(app._file))
        for declared in self._declared:
            for group, members in declared.unit.groups().items():
                if members:
                    self._add_function(declared, group, members)
        for name, declared in self.url_users.items():
            self._add_urls(self.functions[name], declared)
        # For a base image whose Python is unknown, the author's version is the best guess.
        pythons = {built.plan.python or library_files.OWN_PYTHON for built in self._images.values()}
        library_files.put(self.stage, sorted(pythons))
        if self._uses_dict():
            from . import dictionary

            for keys in self.functions.values():
                keys.setdefault("volumes", {})[dictionary.MOUNT] = {"shared": dictionary.VOLUME}

    def _uses_dict(self) -> bool:
        """Whether a module of the program holds a Dict or its class, or has code that names it."""
        dictionary = sys.modules.get(f"{__package__}.dictionary")
        if dictionary is not None:
            for name in self._modules:
                for value in list(getattr(sys.modules.get(name), "__dict__", {}).values()):
                    if value is dictionary.Dict or issubclass(type(value), dictionary.Dict):
                        return True
        return program_scan.names_dict(_python_files(self.watched))

    def _add_function(self, declared: _Declared, group: str, members: list[str]) -> None:
        unit, given = declared.unit, declared.given
        name = unit.plain_name(self.names, group)
        title = f"{unit.tag}.{group}" if group else unit.tag
        if self.titles.setdefault(name, title) != title:
            raise skep.Invalid(
                f"{unit.at}: {title} and {self.titles[name]} would both be the function {name}; "
                "pass name= to one of them"
            )
        self._image_of[name] = declared.image_key()
        if declared.reach.names & {"get_web_url", "web_url"}:
            self.url_users[name] = declared
        built = self._images[declared.image_key()]
        keys = self._common_keys(built, given)
        calls = given.get("manifest", {}).get("calls", self._callees(declared.reach))
        settings = self._instance_settings(declared, built, members, calls)
        settings["volumes"] = {path: entry["shared"] for path, entry in keys["volumes"].items()}
        settings["links"] = links = {}
        for number, path in enumerate(keys["volumes"]):
            if _RESERVED.match(path):
                links[path] = f"/mnt/volume-{number}"
        keys["volumes"] = {links.get(path, path): entry for path, entry in keys["volumes"].items()}
        settings = {key: value for key, value in settings.items() if value or key == "suffix"}
        keys["env"][place.VARIABLE] = json.dumps(settings, separators=(",", ":"))
        keys["application"] = self.names.of()
        keys["calls"] = calls
        if "image" in keys:
            keys["code"] = CODE_FOLDER
            # The programs of an image expect these of a container.
            keys["network"]["interfaces"] = "yes"
            keys["resources"]["terminal"] = "yes"
        rules = function_rules.Rules(unit, given, members, self.names, self.is_public)
        rules.add_to(keys)
        keys[deploy_tool.PLACE] = unit.at
        _merge(keys, given.get("manifest", {}))
        self.functions[name] = {key: value for key, value in keys.items() if value not in ({}, [])}

    def _instance_settings(
        self, declared: _Declared, built: Built, members: list[str], calls: Iterable[object] | None
    ) -> dict[str, Any]:
        """What an instance reads as `place.INSTANCE`."""
        unit = declared.unit
        sources = {f"{HOME}/{path}"[1:]: source for path, source in declared.sources.items()}
        secrets = declared.given["secrets"]
        calls_others = any(self._is_of_other_namespace(name) for name in calls or ())
        return {
            "namespace": self.names.namespace,
            "app": self.names.app,
            "suffix": self.names.suffix,
            "module": local_files.import_name(unit.raw.__module__),
            "unit": unit.tag,
            "members": members,
            "files": self.put({**built.files, **sources}),
            "workdir": built.workdir,
            "pickle": unit.pickle,
            "required": [name for secret in secrets for name in secret.required_keys],
            "calls_other_namespaces": unit.pickle and calls_others,
        }

    def _siblings_of(self, declared: _Declared) -> list[str]:
        """The web functions that the code may ask for their URLs. A method can ask `self`."""
        names = {unit.name() for unit in declared.reach.looked_up()}
        units = [*declared.reach.units, *([declared.unit] if declared.unit.is_class else [])]
        for unit in units:
            if unit.raw is not None and unit.app._top()._names is self.names:
                names.update(map(unit.name, unit.groups()))
        known = [name for name in self.functions if self.urls.get(name)]
        return [name for name in known if self.names.qualified(name) in names]

    def _add_urls(self, keys: dict[str, Any], declared: _Declared) -> None:
        """Tells the function the URLs, and lets it reach those that are public: see siblings.py."""
        calls = list(keys.get("calls", ()))
        may_add_calls = "calls" not in declared.given.get("manifest", {})
        callees: dict[str, str | None] = {}
        for name in [] if declared.given.get("block_network") else self._siblings_of(declared):
            sibling = self.functions[name]
            is_public = sibling["web"].get("login") == "none" and name not in self.staying_private
            is_same_class = sibling.get("data_class") == keys.get("data_class")
            callee = self.names.qualified(name) if self.names.qualified(name) in calls else name
            if is_public and is_same_class and may_add_calls and callee not in calls:
                calls.append(callee)
            callees[name] = callee if is_public and callee in calls else None
        if calls:
            keys["calls"] = calls
        settings = json.loads(keys["env"][place.VARIABLE])
        settings["urls"] = self.urls
        if callees:
            settings["siblings"] = callees
        keys["env"][place.VARIABLE] = json.dumps(settings, separators=(",", ":"))
        urls = [urlsplit(self.urls[name]) for name in callees]
        if hosts := {url.hostname or "" for url in urls if url.scheme == "https"}:
            keys["env"]["_SKEP_LOOPBACK_HOSTS"] = ",".join(sorted(hosts))

    def _is_of_other_namespace(self, callee: object) -> bool:
        namespace, _, _ = str(callee).rpartition("/")
        return namespace not in ("", self.names.namespace)

    def _callees(self, reach: Reach) -> list[str]:
        """An application's functions may call each other anyway: the list reserves capacity."""
        names = {unit.name() for unit in reach.looked_up()}
        if reach.names.isdisjoint(_CALLING_METHODS):
            return sorted(names)
        for unit in reach.units:
            if unit.raw is None or unit.app._top()._names is not self.names:
                continue
            if any("web" not in unit.marks_of(member) for member in unit.groups()[""]):
                names.add(unit.plain_name(self.names))
        return sorted(names)
