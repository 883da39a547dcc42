"""Decides how an Image is built, and keeps the line of the program that decided.

Python packages are installed in one of two ways:

- As package layers. Images share them, and they need no node with a writable root. But they are
  built outside the image, from one resolution, and are read-only.
- By build steps, one after the other, into the image. Each step has a lock file of its own.

Layers are used unless `ImagePlan.steps_reason` finds a reason against them. image_keys.py turns the
plan into the keys of a manifest.
"""

from __future__ import annotations

import dataclasses
import hashlib
import json
import re
import shutil
import sys
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

import skep

from . import cluster, place, program_scan, python_steps
from .image import Image, Step

HOME = "/root"
_BASES = {"3.11": "skep:bookworm", "3.13": "skep:trixie"}
_DEFAULT_BASE = "skep:bookworm"
_MAY_COMPILE = re.compile(
    r"\b(pip3?|uv|make|cmake|gcc|cc|g\+\+|c\+\+|configure|cargo|npm|setup\.py|\w+\.sh)(?![\w-])"
)
_FOR_INSTALLERS = re.compile(r"PIP_|UV_|CMAKE|C(XX)?FLAGS|CC$|CXX$|.*BUILD|.*CUDA")
# Without -f, this command fails if the link exists.
_OWN_LINK = re.compile(
    r"""\bln(?! +-\w*f)( +-\S+)* +[^-\s][^;&|\n]* ["']?/usr/local/bin/(python|pip)[\d.]*(?![\w-])"""
)
_INSTALLER_SETTINGS = ("PIP_", "UV_")
# The kinds of steps that may change installed packages, or that packages may need.
_COMMANDS = {
    "commands": "this line runs commands",
    "function": "this line runs a function",
    "instructions": "this line runs Dockerfile instructions",
    "uv_sync": "this line calls uv_sync",
}


def digest(*value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:12]


def _text_of(step: Step) -> str:
    if step.kind == "commands":
        return "\n".join(step.value)
    return str(step.options.get("remote", step.value))


def _installer_settings(env: Mapping[str, str | None]) -> dict[str, str | None]:
    return {name: value for name, value in env.items() if name.startswith(_INSTALLER_SETTINGS)}


class Reason(NamedTuple):
    at: str  # the file and line that decided
    text: str  # follows "because"


@dataclasses.dataclass
class Needs:
    """What the functions or the sandbox of an image ask of it."""

    on_node: bool = False  # The node's root serves instead of a base image.
    is_sandbox: bool = False  # All local files are part of the image.
    compiler: Reason | None = None
    steps: Reason | None = None  # against package layers
    links: Reason | None = None  # to Python and its packages, below /usr/local
    failed_layers: Reason | None = None  # from an earlier attempt of this deploy


class ImagePlan:
    def __init__(self, image: Image, needs: Needs, builds_here: bool, locks: Path | None) -> None:
        """`builds_here`: this machine builds the layers. `locks` has the program's lock files."""
        self.base, self.steps = image.steps[0], image.steps[1:]
        if self.base.kind == "snapshot":
            place.refuse(
                "the snapshot of a sandbox as a function's image",
                "pass it to Sandbox.create",
                self.base.at,
            )
        self._check_platform()
        self.needs = needs
        self.pips = self._of_kind("pip")
        self.condas = self._of_kind("conda")
        self.apts = self._of_kind("apt")
        self.can_build = not needs.on_node and cluster.has_writable_root()
        self.obstacle = next(self._obstacles(), None)
        if not self.can_build:
            self._refuse_steps()
        # The base image, or None for the node's root or a Dockerfile. And the version of Python,
        # or None if only the base image knows it.
        self.base_image: str | None = None
        self.python: str | None = None
        self.has_conda = False
        self._choose_base(builds_here)
        self.steps_reason = self._choose_steps()
        self._is_fallback = self.has_layers and self.layers_may_fail()  # if steps are used
        if self._is_fallback:
            self.steps_reason = needs.failed_layers or self._earlier_fallback(locks)
        self.compiler_reason = self._choose_compiler()
        self.links_reason = self._choose_links()

    def _of_kind(self, *kinds: str) -> list[Step]:
        return [step for step in self.steps if step.kind in kinds]

    # ---- The base and its Python ----

    def _check_platform(self) -> None:
        wanted = self.base.options.get("platform")
        if wanted and wanted != cluster.platform():
            place.refuse(
                f"platform={wanted!r} on a {cluster.platform()} cluster",
                "remove platform=, or use another cluster",
                self.base.at,
            )

    def _choose_base(self, builds_here: bool) -> None:
        stated = self.base.options["python"]
        stated = ".".join(stated.split(".")[:2]) if stated else None
        wanted = stated or f"3.{max(sys.version_info[1], 10)}"
        if self.base.kind != "debian":
            self.has_conda = bool(stated or self.condas)
            self.python = wanted if self.has_conda else None
            if self.base.kind == "registry":
                self.base_image = "docker://" + self.base.value
            elif self.base.kind == "stored":
                self.base_image = self.base.value
            return
        if self.can_build:
            own_versions = list(_BASES)
            self.base_image = _DEFAULT_BASE if self.condas else _BASES.get(wanted, _DEFAULT_BASE)
        else:
            own_versions = [cluster.offers()["python"] or wanted]
        can_use_conda = shutil.which("micromamba") if builds_here else stated
        if self.condas or (wanted not in own_versions and can_use_conda):
            self.python, self.has_conda = wanted, True
        elif wanted in own_versions:
            self.python = wanted
        elif stated:
            raise skep.Invalid(
                f"{self.base.at}: Python {stated} needs micromamba on this machine; install it, "
                f"deploy with --remote, or choose python_version= from {', '.join(own_versions)}"
            )
        else:
            self.python = own_versions[0]
            remedy = "install micromamba" if builds_here else "state python_version="
            place.note(
                f"the functions get Python {self.python} instead of {wanted}; "
                f"{remedy} to change that"
            )

    # ---- Layers or steps ----

    def copies(self, step: Step) -> bool:
        """Whether a step's local files go into the image. Otherwise each instance places them."""
        return self.needs.is_sandbox or bool(step.options["copy"] and self.can_build)

    def _precedes_pip(self, step: Step) -> bool:
        return bool(self.pips) and self.steps.index(step) < self.steps.index(self.pips[-1])

    def _env_obstacle(self, step: Step) -> str | None:
        for name, value in step.value.items():
            if "$" in value:
                return f"the value of {name} uses a variable of the image"
            if self.can_build and self._precedes_pip(step) and _FOR_INSTALLERS.match(name):
                return f"installers may read {name}"
        return None

    def _pip_obstacle(self, step: Step) -> str | None:
        if self.apts and python_steps.names_a_repository(step):
            return "a package from a repository may need the Debian packages"
        return python_steps.why_no_layer(step, self.pips[0])

    def _files_obstacle(self, step: Step) -> str | None:
        if self.can_build and step.options.get("remote", "").startswith("/usr/local/lib/python"):
            return "this line adds files to the Python packages"
        if self.can_build:
            may_configure_pip = self.apts and step.options["copy"] and self._precedes_pip(step)
            return "installers may read these files" if may_configure_pip else None
        is_in_home = f"{step.options.get('remote', HOME)}/".startswith(HOME + "/")
        return "this line copies files" if self.copies(step) or not is_in_home else None

    def _obstacle_of(self, step: Step) -> str | None:
        if step.kind == "env":
            return self._env_obstacle(step)
        if step.kind == "pip":
            return self._pip_obstacle(step)
        if step.kind in ("files", "modules"):
            return self._files_obstacle(step)
        if step.kind == "apt" and not (self.can_build and self.pips):
            return "this line installs Debian packages"
        return _COMMANDS.get(step.kind)

    def _obstacles(self) -> Iterator[Reason]:
        """The steps that package layers cannot serve."""
        for step in self.steps:
            if text := self._obstacle_of(step):
                yield Reason(step.at, text)

    def _refuse_steps(self) -> None:
        if self.obstacle is None and self.base.kind != "dockerfile":
            return
        raise skep.Invalid(
            f"{(self.obstacle or self.base).at}: this step needs a node with a writable root, and "
            "the cluster has none; `skep node show` has the reason, and `skep dev --sudo` has such "
            "a node"
        )

    def _choose_steps(self) -> Reason | None:
        if not self.can_build:
            return None
        if self.obstacle is not None:
            return self.obstacle
        if self.base.kind != "debian":
            return Reason(self.base.at, "this base image may have packages of its own")
        return self.needs.steps

    def _earlier_fallback(self, locks: Path | None) -> Reason | None:
        for step in self.pips:
            lock = self.lock_stem(step) + cluster.lock_ending()
            if locks is not None and (locks / lock).exists():
                return Reason(step.at, f"an earlier deploy did so, and wrote {lock}")
        return None

    @property
    def has_layers(self) -> bool:
        return self.steps_reason is None

    @property
    def has_commands(self) -> bool:
        """Whether commands of the program's steps run in the image."""
        return not self.has_layers or bool(self.apts)

    def layers_may_fail(self) -> bool:
        """Whether build steps can succeed where package layers fail.

        Several steps may have no common resolution. And beside Debian packages, layers take only
        wheels, because a package that is built from source must see those Debian packages.
        """
        return self.can_build and bool(self.pips) and (len(self.pips) > 1 or bool(self.apts))

    def reason_after_failed_layers(self) -> Reason:
        cause = "a package may have no wheel" if self.apts else "the steps may conflict"
        return Reason(self.pips[-1].at, f"the layers have failed: {cause}")

    # ---- Tools ----

    def installs(self) -> list[Step]:
        """The steps that install Python packages."""
        pips = [step for step in self.pips if python_steps.requirements(step)]
        return [step for step in self.steps if step in pips or step.kind == "uv_sync"]

    def _choose_compiler(self) -> Reason | None:
        """Programs for Modal expect a compiler in Debian. Most never use it, and it is large."""
        if self.base.kind != "debian" or not self.can_build:
            return None
        if self.needs.compiler is not None:
            return self.needs.compiler
        if self.has_commands and self.installs():
            return Reason(self.installs()[0].at, "these packages may compile code")
        for step in self._of_kind("commands", "instructions"):
            text = step.value if step.kind == "instructions" else "\n".join(step.value)
            if tool := _MAY_COMPILE.search(text):
                return Reason(step.at, f"this line names {tool[0]}")
        return None

    def _choose_links(self) -> Reason | None:
        """Programs for Modal patch packages, and find their libraries, by paths below /usr/local."""
        if self.base.kind != "debian" or not self.can_build:
            return None
        steps = self._of_kind("commands", "instructions", "env", "files")
        texts = [_text_of(step) for step in steps]
        if any(_OWN_LINK.search(text) for text in texts):
            return None
        for step, text in zip(steps, texts):
            if path := program_scan.PYTHON_IN_USR_LOCAL.search(text):
                return Reason(step.at, f"this line names {path[0]}")
        return self.needs.links

    # ---- Lock files of steps ----

    def why_no_lock(self, step: Step) -> str | None:
        """For one of `installs()`."""
        if self.has_layers or (step.kind == "pip" and python_steps.has_hashes(step)):
            return None
        if reason := python_steps.why_no_lock(step):
            return reason
        if step.kind == "uv_sync":
            return None
        uses_pip = not python_steps.uses_uv(step, bool(self.condas))
        if uses_pip and self.base.kind != "debian" and not self.has_conda:
            return "extra_options= needs the image's pip, which may be too old; use uv_pip_install"
        return None

    def unlocked(self) -> list[Reason]:
        found = [(step, self.why_no_lock(step)) for step in self.installs()]
        return [Reason(step.at, text) for step, text in found if text]

    def lock_stem(self, step: Step) -> str:
        """A digest of what can change the resolution of a "pip" step, without local paths.

        After failed layers, the lock file also records that failure. So its name differs from that
        of the same step in another image, and changes with any requirement of this image.
        """
        inputs: list[object] = [self.base_image, self.python, [each.value for each in self.condas]]
        if self.base.kind == "dockerfile":
            inputs.append(python_steps.read(self.base, self.base.value).splitlines())
            inputs.append(self.base.options["args"])
        if self._is_fallback:
            inputs.append([python_steps.merged(self.pips), [each.value for each in self.apts]])
        for each in self.steps[: self.steps.index(step) + 1]:
            if each.kind == "pip":
                options = [each.options.get(key) for key in ("uv", "extra_options")]
                settings = _installer_settings(each.options.get("env", {}))
                inputs.append([python_steps.requirements(each), options, settings])
            elif each.kind == "env" and (settings := _installer_settings(each.value)):
                inputs.append(settings)
            elif each.kind in ("commands", "instructions"):
                inputs.append(each.value)
        return f"pip-{digest(inputs)}"

    # ---- The explanation ----

    def explanation(self) -> Iterator[str]:
        """Sentences for the author, each with the line that decided."""
        if self.has_conda and self.base.kind == "debian" and not self.condas:
            source = f"Python {self.python} comes from conda-forge"
            yield f"{self.base.at}: {source}, because the base has another version"
        if reason := self.steps_reason:
            if self.installs():
                way = "build steps install the Python packages into the image"
                yield f"{reason.at}: {way}, because {reason.text}"
        elif self.installs():
            yield f"{self.pips[0].at}: the Python packages become shared layers, with a lock file"
        for reason in self.unlocked():
            yield f"{reason.at}: these packages are not locked, because {reason.text}"
        if reason := self.compiler_reason:
            yield f"{reason.at}: the image gets a C compiler, because {reason.text}"
        if reason := self.links_reason:
            yield f"{reason.at}: the image gets links to Python's files, because {reason.text}"
