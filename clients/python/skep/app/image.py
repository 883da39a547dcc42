"""An image is a list of steps. Nothing reads a file here, because each instance imports the program again. image_keys.py gives the steps their meaning."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn, TypedDict, Union

import skep

from . import place
from .refused import Refused

if TYPE_CHECKING:
    from pathlib import Path

    from typing_extensions import Unpack

    from .secret import Secret
    from .volume import Volume

Words = Union[str, Sequence[str]]
FilePath = Union[str, "os.PathLike[str]"]
Ignore = Union[Sequence[str], Callable[["Path"], bool]]
_LOG_IN = "use from_registry, after a login with skopeo or docker"
_CACHED = "state the image's steps again; they are cached"
FAILED_IMPORTS: list[tuple[Image, Exception]] = []


class BuildOptions(TypedDict, total=False):
    env: Mapping[str, str | None] | None
    secrets: Collection[Secret] | None
    volumes: Mapping[Any, Volume] | None
    gpu: str | None
    force_build: bool


class PipOptions(BuildOptions, total=False):
    find_links: str | None
    index_url: str | None
    extra_index_url: str | None
    pre: bool
    extra_options: str


class Step:
    def __init__(self, kind: str, value: Any, options: dict[str, Any]) -> None:
        self.kind, self.value, self.options, self.at = kind, value, options, place.caller()


def _flat(what: str, words: Iterable[Words]) -> list[str]:
    flat = [each for word in words for each in (word if isinstance(word, (list, tuple)) else [word])]
    for each in flat:
        if not isinstance(each, str):
            raise skep.Invalid(f"{place.caller()}: {what} takes strings or lists of strings, and not a {type(each).__name__}")
    return flat


def _given(what: str, options: Mapping[str, Any], known: type) -> dict[str, Any]:
    place.refuse_keywords(what, {key: value for key, value in options.items() if key not in known.__annotations__})
    return {key: value for key, value in options.items() if value}


class Image:
    def __init__(self, steps: tuple[Step, ...]) -> None:
        self.steps = steps

    def _with(self, kind: str, value: Any, **options: Any) -> Image:
        return Image((*self.steps, Step(kind, value, options)))

    @staticmethod
    def debian_slim(python_version: str | None = None, force_build: bool = False, **rest: None) -> Image:
        """Debian with Python, by default in the version that runs this program."""
        place.refuse_keywords("debian_slim", rest)
        return Image(())._with("debian", None, python=python_version, force_build=force_build)

    @staticmethod
    def micromamba(python_version: str | None = None, force_build: bool = False, **rest: None) -> Image:
        """The same with the Python of conda-forge."""
        place.refuse_keywords("micromamba", rest)
        return Image.debian_slim(python_version, force_build)._with("conda", [])

    @staticmethod
    def from_registry(tag: str, secret: None = None, *, add_python: str | None = None, setup_dockerfile_commands: Sequence[str] = (),
                      force_build: bool = False, **rest: None) -> Image:
        if secret is not None:
            place.refuse("secret= in from_registry", "log in with skopeo or docker, or pass --build-env DOCKER_AUTH_CONFIG")
        place.refuse_keywords("from_registry", rest)
        image = Image(())._with("registry", tag, python=add_python, force_build=force_build)
        return image.dockerfile_commands(list(setup_dockerfile_commands)) if setup_dockerfile_commands else image

    @staticmethod
    def from_dockerfile(path: FilePath, *, context_dir: FilePath | None = None, ignore: Ignore | None = None, build_args: Mapping[str, str] | None = None,
                        add_python: str | None = None, force_build: bool = False, **rest: None) -> Image:
        place.refuse_keywords("from_dockerfile", rest)
        return Image(())._with("dockerfile", os.path.abspath(path), context=os.path.abspath(context_dir or "."), ignore=ignore, args=dict(build_args or {}),
                               python=add_python, force_build=force_build)

    def _pip(self, what: str, packages: list[str], files: Iterable[FilePath], options: Mapping[str, Any], **more: Any) -> Image:
        return self._with("pip", packages, files=[os.path.abspath(path) for path in files], **more, **_given(what, options, PipOptions))

    def pip_install(self, *packages: Words, **options: Unpack[PipOptions]) -> Image:
        return self._pip("pip_install", _flat("pip_install", packages), (), options)

    def uv_pip_install(self, *packages: Words, requirements: Sequence[FilePath] | None = None, **options: Unpack[PipOptions]) -> Image:
        return self._pip("uv_pip_install", _flat("uv_pip_install", packages), requirements or (), options, uv=True)

    def pip_install_from_requirements(self, requirements_txt: FilePath, **options: Unpack[PipOptions]) -> Image:
        return self._pip("pip_install_from_requirements", [], [requirements_txt], options)

    def pip_install_from_pyproject(self, pyproject_toml: FilePath, optional_dependencies: Sequence[str] = (), **options: Unpack[PipOptions]) -> Image:
        """Installs the project's dependencies, and not the project."""
        return self._pip("pip_install_from_pyproject", [], (), options, pyproject=os.path.abspath(pyproject_toml), extras=list(optional_dependencies))

    def uv_sync(self, uv_project_dir: FilePath = "./", *, groups: Sequence[str] | None = None, extras: Sequence[str] | None = None, frozen: bool = True,
                extra_options: str = "", **options: Unpack[BuildOptions]) -> Image:
        """The same, in the versions of its uv.lock."""
        return self._with("uv_sync", os.path.abspath(uv_project_dir), groups=list(groups or ()), extras=list(extras or ()), frozen=frozen,
                          extra_options=extra_options, **_given("uv_sync", options, BuildOptions))

    def micromamba_install(self, *packages: Words, channels: Sequence[str] = (), force_build: bool = False, **rest: None) -> Image:
        place.refuse_keywords("micromamba_install", rest)
        return self._with("conda", _flat("micromamba_install", packages), channels=list(channels), force_build=force_build)

    def apt_install(self, *packages: Words, **options: Unpack[BuildOptions]) -> Image:
        return self._with("apt", _flat("apt_install", packages), **_given("apt_install", options, BuildOptions))

    def run_commands(self, *commands: Words, **options: Unpack[BuildOptions]) -> Image:
        return self._with("commands", _flat("run_commands", commands), **_given("run_commands", options, BuildOptions))

    def run_function(self, raw_f: Callable[..., Any], *, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None, timeout: int = 3600,
                     cpu: float | None = None, memory: int | None = None, **options: Unpack[BuildOptions]) -> Image:
        """Runs a top-level function as a build step. The step runs again when that function, what it uses, or its arguments change."""
        raw = raw_f.get_raw_f() if hasattr(raw_f, "get_raw_f") else raw_f
        if "<" in getattr(raw, "__qualname__", "<"):
            place.refuse("a lambda or an inner function in run_function", "define it at the top level of a file")
        if cpu or memory:
            place.note(f"{place.caller()}: a build step uses all idle CPUs, and the memory of its function, whatever cpu= and memory= say")
        return self._with("function", raw, args=list(args), kwargs=dict(kwargs or {}), timeout=timeout, **_given("run_function", options, BuildOptions))

    def dockerfile_commands(self, *dockerfile_commands: Words, context_files: Mapping[str, FilePath] | None = None, context_dir: FilePath | None = None,
                            ignore: Ignore | None = None, force_build: bool = False, **rest: None) -> Image:
        place.refuse_keywords("dockerfile_commands", rest)
        files = {name: os.path.abspath(path) for name, path in (context_files or {}).items()}
        return self._with("instructions", "\n".join(_flat("dockerfile_commands", dockerfile_commands)), context=os.path.abspath(context_dir or "."),
                          ignore=ignore, files=files, force_build=force_build)

    def env(self, vars: Mapping[str, str]) -> Image:
        for name, value in vars.items():
            if not isinstance(value, str):
                raise skep.Invalid(f"{place.caller()}: the value of {name} is not a string")
        return self._with("env", dict(vars))

    def workdir(self, path: FilePath) -> Image:
        return self._with("workdir", place.remote_path(path))

    def shell(self, shell_commands: Sequence[str]) -> Image:
        """The program that runs later commands, such as ["/bin/bash", "-c"]."""
        return self._with("shell", list(shell_commands))

    def entrypoint(self, entrypoint_commands: Sequence[str]) -> Image:
        """Skep runs no entry point around a function, so only the empty list is true."""
        if entrypoint_commands:
            place.refuse("an entry point around a function", "set its variables with env, and run its commands in @skep.enter()")
        return self

    def _files(self, local_path: FilePath, remote_path: FilePath, **options: Any) -> Image:
        remote = os.fspath(remote_path).replace(os.sep, "/")
        if remote.endswith("/") and not options["is_dir"]:
            remote += os.path.basename(local_path)
        if not remote.startswith("/"):
            raise skep.Invalid(f"{place.caller()}: the remote path {remote} is not absolute")
        return self._with("files", os.path.abspath(os.path.expanduser(local_path)), remote=remote, **options)

    def add_local_file(self, local_path: FilePath, remote_path: FilePath, *, copy: bool = False, **rest: None) -> Image:
        """With `copy`, the file becomes part of the image. Otherwise an edit of the file repeats no build step."""
        place.refuse_keywords("add_local_file", rest)
        return self._files(local_path, remote_path, is_dir=False, copy=copy, ignore=())

    def add_local_dir(self, local_path: FilePath, remote_path: FilePath, *, copy: bool = False, ignore: Ignore = (), **rest: None) -> Image:
        """`ignore` has patterns as in .dockerignore, or is a function of the relative path."""
        place.refuse_keywords("add_local_dir", rest)
        return self._files(local_path, remote_path, is_dir=True, copy=copy, ignore=ignore)

    def add_local_python_source(self, *modules: str, copy: bool = False, ignore: Ignore | None = None, **rest: None) -> Image:
        """Modules or packages that this program can import. By default, only their .py files."""
        place.refuse_keywords("add_local_python_source", rest)
        return self._with("modules", list(modules), copy=copy, ignore=ignore)

    def pipe(self, func: Callable[..., Image], *args: Any, **kwargs: Any) -> Image:
        return func(self, *args, **kwargs)

    @contextlib.contextmanager
    def imports(self) -> Iterator[None]:
        """Imports in this block may fail, except in the instances that have this image."""
        try:
            yield
        except Exception as error:
            if not isinstance(error, ImportError):
                place.note(f"a block of image.imports() has raised {error!r} on this machine")
            FAILED_IMPORTS.append((self, error))

    from_aws_ecr = Refused(_LOG_IN)
    from_gcp_artifact_registry = Refused(_LOG_IN)
    from_scratch = Refused("use debian_slim")
    from_id = Refused(_CACHED)
    from_name = Refused(_CACHED)
    build = Refused("an image is built when a function or a sandbox first needs it")

    def cmd(self, *_: object) -> NoReturn:
        place.refuse("Image.cmd", "pass the command to Sandbox.create")

    def poetry_install_from_file(self, *_: object, **__: object) -> NoReturn:
        place.refuse("poetry_install_from_file", "use pip_install_from_requirements with the output of poetry export")

    def pip_install_private_repos(self, *_: object, **__: object) -> NoReturn:
        place.refuse("pip_install_private_repos", "use run_commands with secrets=")
