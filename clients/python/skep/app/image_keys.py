"""Turns an Image into the keys `image`, `build`, `packages` and `env` of a manifest.

An image that has only Python packages gets package layers, which need no node with a writable root. Any other image runs its steps in their order,
and installs its packages into the image, since a later command may change them.
"""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
import re
import shlex
import shutil
import sys
from typing import TYPE_CHECKING, Any

import skep

from . import cluster, deploy_tool, local_files, place, python_steps
from .image import Image, Step

if TYPE_CHECKING:
    from .manifest import Plan
    from .volume import Volume

HOME = "/root"
PREFIX = "/usr/local"  # for what pip adds to conda's Python, whose layer is read-only
_BASES = {"3.11": "skep:bookworm", "3.13": "skep:trixie"}
_PREPARE = "rm -f /usr/lib/python3*/EXTERNALLY-MANAGED; ln -sf python3 /usr/bin/python"
# The pip of conda's Python has its own certificates, which lack a mirror's private CA.
_TRUST_SYSTEM = "; c=/etc/ssl/certs/ca-certificates.crt; mkdir -p /etc/xdg/pip; [ ! -e $c ] || printf '[global]\\ncert = %s\\n' $c >/etc/xdg/pip/pip.conf"
_COMPILES = re.compile(r"\b(pip3?|uv|make|cmake|gcc|cc|g\+\+|c\+\+|configure|cargo|npm|setup\.py|\w+\.sh)(?![\w-])")
_FOR_INSTALLERS = re.compile(r"PIP_|UV_|CMAKE|C(XX)?FLAGS|CC$|CXX$|.*BUILD|.*CUDA")


def digest(*value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:12]


def _place_of(step: Step) -> str:
    """The author's own commands are shown as they are, and the library's by what they do."""
    titles = {"debian": "prepare the base image", "registry": "prepare the base image", "pip": "install Python packages", "uv_sync": "uv_sync",
              "apt": "install Debian packages", "function": f"run {getattr(step.value, '__name__', '')}", "files": "copy files", "modules": "copy modules"}
    return f"{step.at}: {titles[step.kind]}" if step.kind in titles else step.at


def _volume_entry(volume: Volume) -> str | dict[str, str]:
    if not volume.read_only_mount:
        return volume.name
    if not cluster.has_read_only_steps():
        place.note(f"a build step can write to the read-only volume {volume.name}, until the cluster is upgraded and finalized")
        return volume.name
    return {"shared": volume.name, "write": "no"}


class Built:
    """`keys` go into the manifest. An instance puts `files` at their paths when it starts, and then changes into `workdir`."""

    def __init__(self, plan: Plan, image: Image, *, copies_all: bool = False, on_node: bool = False) -> None:
        """`copies_all` puts all local files into the image. `on_node` takes the node's root, which needs no build."""
        self.plan, self.base, self.steps = plan, image.steps[0], image.steps[1:]
        self.keys: dict[str, Any] = {"env": {}, "packages": {}}
        self.files: local_files.Files = {}
        self.workdir: str | None = None
        self.build: list[dict[str, Any]] = []
        self.shell: list[str] = []
        self.is_writable, self.has_uv, self.has_compilers = not on_node and cluster.has_writable_root(), False, self.base.kind != "debian"
        self.copied = [step for step in self.steps if step.kind in ("files", "modules") and (copies_all or step.options["copy"] and self.is_writable)]
        self.conda = [step for step in self.steps if step.kind == "conda"]
        pips = [step for step in self.steps if step.kind == "pip"]
        obstacle = next((step for step in self.steps if not self._fits_layers(step, pips)), None)
        self.has_layers = obstacle is None and (not self.is_writable or self.base.kind == "debian" and not (plan.in_order and pips[1:]))
        if not self.is_writable and (obstacle or self.base.kind == "dockerfile"):
            raise skep.Invalid(f"{(obstacle or self.base).at}: this step needs a node with a writable root, and the cluster has none; "
                               "`skep node show` has the reason, and `skep dev --sudo` has such a node")
        plan.has_merged |= self.has_layers and len(pips) > 1 and self.is_writable
        plan.rebuilds |= any(step.options.get("force_build") for step in image.steps if step.kind in ("debian", "registry", "dockerfile", "conda"))
        self._choose_base()
        if self.has_layers and (lines := python_steps.merged(pips)):
            self.keys["packages"]["python"] = plan.write(f"pip-{digest(lines, self.keys)}.txt", "\n".join(lines) + "\n")
        for step in image.steps:
            if step is not self.base:
                getattr(self, "_" + step.kind)(step)
            for entry in self.build:
                entry.setdefault(deploy_tool.PLACE, _place_of(step))
        if self.build:
            self.keys.setdefault("build", {})["steps"] = self.build
        if obstacle is not None:
            self.keys["root"] = "writable"

    def _fits_layers(self, step: Step, pips: list[Step]) -> bool:
        if step.kind == "env":
            precedes = bool(pips) and self.steps.index(step) < self.steps.index(pips[-1])
            return not any("$" in value or self.is_writable and precedes and _FOR_INSTALLERS.match(name) for name, value in step.value.items())
        if step.kind in ("files", "modules"):
            return self.is_writable or step not in self.copied and f"{step.options.get('remote', HOME)}/".startswith(HOME + "/")
        return step.kind in ("conda", "workdir", "shell") or step.kind == "pip" and python_steps.fits_a_layer(step, pips[0])

    def _python(self) -> str | None:
        """The version that conda must bring."""
        stated = self.base.options["python"] and ".".join(self.base.options["python"].split(".")[:2])
        own = f"3.{max(sys.version_info[1], 10)}"
        if self.base.kind != "debian" or self.conda:
            return stated or (own if self.conda else None)
        wanted, native = stated or own, _BASES.keys() if self.is_writable else [cluster.offers()["python"] or stated or own]
        if self.is_writable:
            self.keys["image"] = _BASES.get(wanted, "skep:bookworm")
        if wanted in native:
            return None
        if shutil.which("micromamba") if self.plan.builds_here else stated:
            return wanted
        place.note(f"the functions get Python {next(iter(native))} instead of {wanted}; "
                   + ("install micromamba to change that" if self.plan.builds_here else "state python_version= to change that"))
        return None

    def _choose_base(self) -> None:
        base, version = self.base, self._python()
        if base.kind == "registry":
            self.keys["image"] = "docker://" + base.value
        elif base.kind == "dockerfile":
            text = self._instructions_of(base, python_steps.read(base, base.value).replace("\r\n", "\n"))
            self.plan.watched.add(base.value)
            self._follow_workdir(re.split(r"^\s*FROM\s", text, flags=re.I | re.M)[-1])
            self.keys.update(image="./" + self.plan.write(f"Dockerfile.{digest(text)}", text), build={"args": base.options["args"]})
        elif self.is_writable:
            self.keys.setdefault("image", "skep:bookworm")
            self.build.append({"run": _PREPARE, "before_packages": "yes"})
        elif version is None:
            self.keys["packages"]["isolated"] = "yes"
        self.has_conda = version is not None
        if self.has_conda:
            channels = list(dict.fromkeys([*(name for step in self.conda for name in step.options.get("channels", ())), "conda-forge"]))
            packages = [name for step in self.conda for name in step.value]
            wanted = {"channels": channels, "dependencies": [f"python={version}", "pip", *packages]}
            self.keys["packages"]["conda"] = self.plan.write(f"conda-{digest(wanted)}.yml", json.dumps(wanted))
        if not self.has_layers and self.is_writable:
            setting = f'[pip]\\nprefix = "{PREFIX}"\\n' if self.has_conda else ""
            self.build.append({"run": f"mkdir -p /etc/uv; printf '{setting}' >>/etc/uv/uv.toml" + _TRUST_SYSTEM * self.has_conda, "user": "root"})
            self.build += [{"env": {"PYTHONUSERBASE": PREFIX}}] * self.has_conda
        elif self.is_writable and not self.build:
            self.build.append({"user": "root"})  # Only a built image gets a writable root by default.

    def _run(self, step: Step, command: str) -> None:
        given = step.options
        entry = {"run": command, "env": {name: value.replace("$", "\\$") for name, value in given.get("env", {}).items() if value is not None},
                 "secrets": self.plan.secret_entries(given.get("secrets", ()), for_build=True),
                 "volumes": {place.remote_path(path): _volume_entry(volume) for path, volume in given.get("volumes", {}).items()},
                 "gpu": "gpu" in given and "yes", "force": "force_build" in given and "yes"}
        self.build.append({key: value for key, value in entry.items() if value})

    def _provide_compilers(self) -> None:
        """Programs for Modal find a compiler in their base image. The step precedes the program's own, so that all images share its layer."""
        if not self.has_compilers:
            self.has_compilers = True
            self.build.insert(1, {"debian": ["build-essential", "python3-dev"]})

    def _provide_uv(self) -> None:
        if not self.has_uv:
            self.has_uv = True
            self.build.append({"run": python_steps.GET_UV, deploy_tool.PLACE: f"{self.base.at}: install uv"})

    def _pip(self, step: Step) -> None:
        self.plan.watched.update(step.options["files"], filter(None, [step.options.get("pyproject")]))
        if not self.has_layers and python_steps.requirements(step):
            self._provide_compilers()
            if python_steps.uses_uv(step, bool(self.conda)):
                self._provide_uv()
            self._run(step, python_steps.install_command(step, bool(self.conda), "/tmp/requirements.txt"))

    def _uv_sync(self, step: Step) -> None:
        files = {name: path for name in ("pyproject.toml", "uv.lock") if os.path.isfile(path := os.path.join(step.value, name))}
        if "pyproject.toml" not in files:
            raise skep.Invalid(f"{step.at}: {step.value} has no pyproject.toml")
        self._provide_compilers()
        self._provide_uv()
        self.build.append({"copy": self.plan.put(files), "to": "/var/tmp/project/"})
        self._run(step, python_steps.sync_command(step, "/var/tmp/project"))

    def _conda(self, _: Step) -> None:
        """All conda packages are in one layer, below the other steps."""

    def _apt(self, step: Step) -> None:
        if step.value:
            self._run(step, "export DEBIAN_FRONTEND=noninteractive; apt-get update -qq\napt-get install -y " + shlex.join(step.value))

    def _commands(self, step: Step) -> None:
        for command in step.value:
            if _COMPILES.search(command):
                self._provide_compilers()
            # As in a Dockerfile, only the last command's exit code counts.
            self._run(step, f"exec {shlex.join([*self.shell, command])}" if self.shell else "set +e; " * bool(re.search(r"[;\n]", command)) + command)

    def _shell(self, step: Step) -> None:
        self.shell = step.value

    def _function(self, step: Step) -> None:
        folder = "/var/tmp/step"
        self.build.append({"copy": self.plan.put_step(step), "to": folder + "/"})
        variable = shlex.quote(json.dumps({"namespace": self.plan.names.namespace, "app": self.plan.app_name, "suffix": "", "step": folder}))
        self._run(step, f"{place.VARIABLE}={variable} timeout {step.options['timeout']} "
                        f"{python_steps.PYTHON} -uB {folder}/{self.plan.START}\nrm -r {folder}")

    def _instructions_of(self, step: Step, text: str) -> str:
        prefix = f"_skep_files/context-{digest(text, list(step.options.get('files', ())))}"
        text, files = local_files.context_of(text, step.options["context"], step.options["ignore"], prefix, step.value if step is self.base else "")
        files.update({name.lstrip("/"): path for name, path in step.options.get("files", {}).items()})
        return text.replace(prefix, self.plan.put(files, prefix))

    def _instructions(self, step: Step) -> None:
        if _COMPILES.search(step.value):
            self._provide_compilers()
        self.build += [{"run": "true", "force": "yes"}] * step.options["force_build"] + [{"dockerfile": self._instructions_of(step, step.value)}]
        self._follow_workdir(step.value)

    def _follow_workdir(self, instructions: str) -> None:
        for path in re.findall(r'^\s*WORKDIR\s+"?([^"\n]+)', instructions, re.I | re.M):
            self.workdir = posixpath.join(self.workdir or "/", path.strip())

    def _env(self, step: Step) -> None:
        if self.has_layers:
            self.keys["env"].update(step.value)
        elif step.value:
            self.build.append({"env": step.value})

    def _workdir(self, step: Step) -> None:
        self.workdir = posixpath.join(self.workdir or "/", step.value)
        if not self.has_layers:
            self.build.append({"workdir": self.workdir})

    def _add(self, step: Step, files: local_files.Files, remote: str) -> None:
        remote = posixpath.normpath(remote).rstrip("/")
        if step not in self.copied:
            self.files.update({f"{remote}/{path}"[1:]: source for path, source in files.items()})
        elif files:
            self.build.append({"copy": self.plan.put(files), "to": remote + "/"})

    def _files(self, step: Step) -> None:
        source, remote, is_dir = step.value, step.options["remote"], step.options["is_dir"]
        if not (os.path.isdir if is_dir else os.path.isfile)(source):
            raise skep.Invalid(f"{step.at}: {source} is not a {'directory' if is_dir else 'file'}")
        if is_dir:
            self.plan.watched.add(source)
            self._add(step, local_files.walk(source, step.options["ignore"]), remote)
        else:
            self._add(step, {posixpath.basename(remote): source}, posixpath.dirname(remote))

    def _modules(self, step: Step) -> None:
        for name in step.value:
            self._add(step, local_files.of_module(name, step.options["ignore"]), HOME)
