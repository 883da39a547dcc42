"""Writes the keys `image`, `build`, `packages` and `env` of a manifest, for an ImagePlan.

The steps of an image on Debian begin alike, so that all images of a namespace share their layers:

    1. prepare the base
    2. the compiler, if the plan has a reason for it
    3. uv and the settings of installers, if commands run in the image
    4. the program's steps, in their order

Package layers are built after the last step with `before_packages`.
"""

from __future__ import annotations

import json
import os
import posixpath
import re
import shlex
from typing import TYPE_CHECKING, Any

import skep

from . import deploy_tool, dockerfile_context, local_files, place, python_steps
from .image import Step
from .image_plan import HOME, ImagePlan, digest

if TYPE_CHECKING:
    from .manifest import Plan
    from .volume import Volume

_PREFIX = "/usr/local"  # for what pip adds to conda's Python, whose layer is read-only
_LAYERS = "/opt/packages"  # where package layers are mounted
_USUAL_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_PREPARE = "rm -f /usr/lib/python3*/EXTERNALLY-MANAGED; ln -sf python3 /usr/bin/python"
# The pip of conda's Python has its own certificates, which lack a mirror's private CA.
_TRUST_SYSTEM = (
    "c=/etc/ssl/certs/ca-certificates.crt; mkdir -p /etc/xdg/pip; "
    "[ ! -e $c ] || printf '[global]\\ncert = %s\\n' $c >/etc/xdg/pip/pip.conf"
)
_WITHOUT_UV = "echo 'warning: cannot install uv here; deploy with --rebuild to try again'"
_APT_INSTALL = "export DEBIAN_FRONTEND=noninteractive; apt-get update -qq\napt-get install -y "
# The author's own commands are shown as they are, and the library's by these titles.
_TITLES = {
    "pip": "install Python packages",
    "uv_sync": "uv_sync",
    "apt": "install Debian packages",
    "files": "copy files",
    "modules": "copy modules",
}


def _place_of(step: Step) -> str:
    if step.kind == "function":
        return f"{step.at}: run {getattr(step.value, '__name__', '')}"
    return f"{step.at}: {_TITLES[step.kind]}" if step.kind in _TITLES else step.at


def _volume_entry(volume: Volume) -> str | dict[str, str]:
    if not volume.read_only_mount:
        return volume.name
    return {"shared": volume.name, "write": "no"}


class Built:
    """`keys` go into the manifest.

    An instance puts `files` at their paths when it starts, and then changes into `workdir`.
    """

    def __init__(self, deploy: Plan, plan: ImagePlan) -> None:
        self.deploy = deploy
        self.plan = plan
        self.keys: dict[str, Any] = {"env": {}, "packages": {}}
        self.files: local_files.Files = {}
        self.workdir: str | None = None
        self.python_locks: list[str] = []  # the stems of the lock files of its Python packages
        self._build: list[dict[str, Any]] = []
        self._shell_words: list[str] = []
        self._has_uv = False
        self._add_base()
        self._add_layers()
        self._add_tools()
        if not plan.has_layers:
            self._add_links()
        for step in plan.steps:
            getattr(self, f"_on_{step.kind}")(step)
        if plan.has_layers:  # An earlier place would put the Debian packages after the layers.
            self._add_links()
        if self._build:
            self.keys.setdefault("build", {})["steps"] = self._build
        if plan.obstacle is not None or plan.apts:
            self.keys["root"] = "writable"

    def _append(self, at: str, **entry: Any) -> None:
        given = {key: value for key, value in entry.items() if value}
        self._build.append({**given, deploy_tool.PLACE: at})

    # ---- What precedes the program's steps ----

    def _add_base(self) -> None:
        base = self.plan.base
        if base.kind == "dockerfile":
            instructions = python_steps.read(base, base.value).replace("\r\n", "\n")
            text = self._with_context(base, instructions, base.value)
            self.deploy.watched.add(base.value)
            self.workdir = dockerfile_context.workdir_after(text, None)
            self.keys["image"] = "./" + self.deploy.write(f"Dockerfile.{digest(text)}", text)
            self.keys["build"] = {"args": base.options["args"]}
        elif self.plan.base_image is not None:
            self.keys["image"] = self.plan.base_image
        elif not self.plan.has_conda:
            self.keys["packages"]["isolated"] = "yes"

    def _add_layers(self) -> None:
        """A lock file is named after its input file, so these digests must never change."""
        plan, packages = self.plan, self.keys["packages"]
        if plan.has_conda:
            channels = [name for step in plan.condas for name in step.options.get("channels", ())]
            names = [name for step in plan.condas for name in step.value]
            wanted = {
                "channels": list(dict.fromkeys([*channels, "conda-forge"])),
                "dependencies": [f"python={plan.python}", "pip", *names],
            }
            packages["conda"] = self.deploy.write(f"conda-{digest(wanted)}.yml", json.dumps(wanted))
        if plan.has_layers and (lines := python_steps.merged(plan.pips)):
            if plan.apts:
                lines.append("--no-build")
            stem = f"pip-{digest(lines, self.keys)}"
            packages["python"] = self.deploy.write(f"{stem}.txt", "\n".join(lines) + "\n")
            self.python_locks.append(stem)

    def _add_tools(self) -> None:
        plan, at = self.plan, self.plan.base.at
        if not plan.can_build or plan.base.kind == "stored":
            return
        is_debian = plan.base.kind == "debian"
        if is_debian:
            self._append(f"{at}: prepare the base image", run=_PREPARE, before_packages="yes")
        if plan.compiler_reason is not None:
            title = f"{plan.compiler_reason.at}: install a C compiler"
            self._append(title, debian=["build-essential", "python3-dev"])
        if not plan.has_commands:
            return
        if is_debian:
            self._add_uv(f"{python_steps.GET_UV} --retries 1 || {_WITHOUT_UV}")
        settings = "mkdir -p /etc/uv; printf '' >>/etc/uv/uv.toml"
        if plan.has_conda:
            prefix = f'[pip]\\nprefix = "{_PREFIX}"\\n'
            settings = f"mkdir -p /etc/uv; printf '{prefix}' >>/etc/uv/uv.toml; {_TRUST_SYSTEM}"
        title = f"{at}: configure pip and uv"
        self._append(title, run=settings, user="root", before_packages=self._is_early() and "yes")
        if plan.has_conda:
            self._append(title, env={"PYTHONUSERBASE": _PREFIX})

    def _add_links(self) -> None:
        """Puts Python and its packages where Docker's `python` images have them."""
        plan = self.plan
        if plan.links_reason is None:
            return
        name = f"python{plan.python}"
        commands = [
            f"for name in python python3 {name} pip pip3; do",
            f'  [ -e {_PREFIX}/bin/$name ] || ln -s "$(command -v $name)" {_PREFIX}/bin/$name',
            "done",
            f"mkdir -p {_PREFIX}/lib/{name}",
        ]
        usual = f"{_PREFIX}/lib/{name}/site-packages"
        if "python" in self.keys["packages"]:
            commands.append(f"ln -s {_LAYERS}/lib/{name}/site-packages {usual}")
        elif not plan.has_conda:
            commands.append(f"ln -s dist-packages {usual}")
        self._append(f"{plan.links_reason.at}: link to Python's files", run="\n".join(commands))

    def _is_early(self) -> bool:
        """Whether a command can still run before the package layers are built."""
        commands = [entry for entry in self._build if "run" in entry]
        return self.plan.base.kind == "debian" and "before_packages" in (commands or [{}])[-1]

    def _add_uv(self, command: str) -> None:
        """uv is last on PATH, so that a program's own copy wins."""
        title = f"{self.plan.base.at}: install uv"
        self._append(title, run=command, before_packages=self._is_early() and "yes")
        variables = {"PATH": f"${{PATH:-{_USUAL_PATH}}}:{python_steps.UV_FOLDER}"}
        self._append(title, env={**variables, "UV_SYSTEM_CERTS": "1"})

    def _require_uv(self) -> None:
        """Without access to PyPI, only the program's earlier steps may tell pip about a mirror."""
        if self._has_uv:
            return
        self._has_uv = True
        if self.plan.base.kind == "debian":
            self._append(f"{self.plan.base.at}: check uv", run=python_steps.GET_MISSING_UV)
        else:
            self._add_uv(python_steps.GET_UV)

    # ---- The program's steps ----

    def _run(self, step: Step, command: str, **more: object) -> None:
        given = step.options
        env = {name: value for name, value in given.get("env", {}).items() if value is not None}
        if step.kind == "pip":
            env.update(python_steps.git_variables(step))
        volumes = given.get("volumes", {})
        self.deploy.volumes += volumes.values()
        self._append(
            _place_of(step),
            run=command,
            env={name: value.replace("$", "\\$") for name, value in env.items()},
            secrets=self.deploy.secret_entries(given.get("secrets", ()), for_build=True),
            volumes={place.remote_path(path): _volume_entry(volumes[path]) for path in volumes},
            gpu="gpu" in given and "yes",
            force="force_build" in given and "yes",
            **more,
        )

    def _on_pip(self, step: Step) -> None:
        self.deploy.watched.update(step.options["files"])
        if "pyproject" in step.options:
            self.deploy.watched.add(step.options["pyproject"])
        if self.plan.has_layers or not python_steps.requirements(step):
            return
        has_conda = bool(self.plan.condas)
        if python_steps.uses_uv(step, has_conda):
            self._require_uv()
        if self.plan.why_no_lock(step) or python_steps.has_hashes(step):
            self._run(step, python_steps.install_command(step, has_conda))
            return
        stem = self.plan.lock_stem(step)
        self.python_locks.append(stem)
        self.deploy.write(f"{stem}.txt", "# A lock file is kept while it has such a file.\n")
        self._run(
            step,
            python_steps.locked_install_command(step, has_conda),
            resolve=python_steps.resolve_command(step, has_conda),
            lock=f"{stem}.lock",
        )

    def _on_uv_sync(self, step: Step) -> None:
        paths = {name: os.path.join(step.value, name) for name in ("pyproject.toml", "uv.lock")}
        files = {name: path for name, path in paths.items() if os.path.isfile(path)}
        if "pyproject.toml" not in files:
            raise skep.Invalid(f"{step.at}: {step.value} has no pyproject.toml")
        self._require_uv()
        self._append(_place_of(step), copy=self.deploy.put(files), to="/var/tmp/project/")
        self._run(step, python_steps.sync_command(step, "/var/tmp/project"))

    def _on_conda(self, _: Step) -> None:
        """All conda packages are in one layer."""

    def _on_apt(self, step: Step) -> None:
        """An early step is not repeated when the Python packages change."""
        if step.value:
            command = _APT_INSTALL + shlex.join(step.value)
            self._run(step, command, before_packages=self._is_early() and "yes")

    def _on_commands(self, step: Step) -> None:
        for command in step.value:
            if self._shell_words:
                command = f"exec {shlex.join([*self._shell_words, command])}"
            elif re.search(r"[;\n]", command):
                command = "set +e; " + command  # As in a Dockerfile, only the last code counts.
            self._run(step, command)

    def _on_cmd(self, _: Step) -> None:
        """Sandbox.create reads this step."""

    def _on_shell(self, step: Step) -> None:
        self._shell_words = step.value

    def _on_function(self, step: Step) -> None:
        folder = "/var/tmp/step"
        self._append(_place_of(step), copy=self.deploy.put_step(step), to=folder + "/")
        settings = {
            "namespace": self.deploy.names.namespace,
            "app": self.deploy.app_name,
            "suffix": "",
            "step": folder,
        }
        variable = f"{place.VARIABLE}={shlex.quote(json.dumps(settings))}"
        start = f"{python_steps.PYTHON} -uB {folder}/{self.deploy.START}"
        self._run(step, f"{variable} timeout {step.options['timeout']} {start}\nrm -r {folder}")

    def _with_context(self, step: Step, instructions: str, dockerfile: str | None = None) -> str:
        """Adds the files that the instructions copy to the deploy, and returns their new text."""
        context, ignore = step.options["context"], step.options["ignore"]
        more_files = step.options.get("files", {})
        if ignore is None:
            ignore = dockerfile_context.default_ignore(context, dockerfile)
        prefix = f"_skep_files/context-{digest(instructions, list(more_files))}"
        rewritten = dockerfile_context.Rewritten(instructions, prefix, step.options.get("args", {}))
        files = rewritten.files(context, ignore)
        files.update({name.lstrip("/"): path for name, path in more_files.items()})
        folder = self.deploy.put(files, prefix)
        return rewritten.text.replace(prefix, folder)

    def _on_instructions(self, step: Step) -> None:
        if step.options["force_build"]:
            self._append(step.at, run="true", force="yes")
        self._append(step.at, dockerfile=self._with_context(step, step.value))
        self.workdir = dockerfile_context.workdir_after(step.value, self.workdir)

    def _on_env(self, step: Step) -> None:
        if not self.plan.has_commands:
            self.keys["env"].update(step.value)
        elif step.value:
            self._append(step.at, env=step.value)

    def _on_workdir(self, step: Step) -> None:
        self.workdir = posixpath.join(self.workdir or "/", step.value)
        is_sandbox_image = self.plan.needs.is_sandbox and self.plan.can_build
        if self.plan.has_commands or is_sandbox_image:
            self._append(step.at, workdir=self.workdir)

    def _add_files(self, step: Step, files: local_files.Files, remote: str) -> None:
        remote = posixpath.normpath(remote).rstrip("/")
        if not self.plan.copies(step):
            self.files.update({f"{remote}/{path}"[1:]: source for path, source in files.items()})
        elif files:
            self._append(_place_of(step), copy=self.deploy.put(files), to=remote + "/")

    def _on_files(self, step: Step) -> None:
        source, remote = step.value, step.options["remote"]
        if not step.options["is_dir"]:
            if not os.path.isfile(source):
                raise skep.Invalid(f"{step.at}: {source} is not a file")
            self._add_files(step, {posixpath.basename(remote): source}, posixpath.dirname(remote))
            return
        if not os.path.isdir(source):
            raise skep.Invalid(f"{step.at}: {source} is not a directory")
        self.deploy.watched.add(source)
        self._add_files(step, local_files.walk(source, step.options["ignore"]), remote)

    def _on_modules(self, step: Step) -> None:
        for name in step.value:
            self._add_files(step, local_files.of_module(name, step.options["ignore"]), HOME)
