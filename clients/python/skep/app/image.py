"""An Image, which is a list of steps.

Nothing reads a file here, because each instance imports the program again. image_plan.py decides
how the steps are built.
"""

from __future__ import annotations

import contextlib
import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, NoReturn, Union

import skep

from .._caller.aio import Waits, dual
from .._caller.refusals import Refused
from . import place

if TYPE_CHECKING:
    from pathlib import Path

    from .application import App
    from .secret import Secret
    from .volume import Volume

Words = Union[str, Sequence[str]]
FilePath = Union[str, "os.PathLike[str]"]
Ignore = Union[Sequence[str], Callable[["Path"], bool]]
FAILED_IMPORTS: list[tuple[Image, Exception]] = []
SNAPSHOT_PREFIX = "im-"  # of the name of a saved sandbox
STEPS_PREFIX = "im-steps-"  # of the ID of any other image
_LOG_IN = "use from_registry, after a login with skopeo or docker"
_CACHED = "state the image's steps again; they are cached"


class Step:
    """One call of an Image's method. `at` is its file and line."""

    def __init__(self, kind: str, value: Any, options: dict[str, Any]) -> None:
        self.kind = kind
        self.value = value
        self.options = options
        self.at = place.caller()


def _flat(what: str, words: Iterable[Words]) -> list[str]:
    flat: list[str] = []
    for word in words:
        flat.extend(word if isinstance(word, (list, tuple)) else [word])  # type: ignore[list-item]
    for each in flat:
        if not isinstance(each, str):
            raise skep.Invalid(
                f"{place.caller()}: {what} takes strings or lists of strings, "
                f"and not a {type(each).__name__}"
            )
    return flat


def _given(**options: object) -> dict[str, Any]:
    """The options that ask for something."""
    return {key: value for key, value in options.items() if value}


def _base_options(what: str, rest: Mapping[str, object]) -> dict[str, Any]:
    """Refuses a base's other keywords, except platform=, which a deploy compares with the cluster."""
    others = dict(rest)
    platform = others.pop("platform", None)
    if platform and platform not in ("linux/amd64", "linux/arm64"):
        place.refuse(f"platform={platform!r} in {what}", "use linux/amd64 or linux/arm64")
    place.refuse_keywords(what, others)
    return _given(platform=platform)


class Image:
    """The packages, files and variables that a function or a sandbox runs with.

    Start from a base, such as `Image.debian_slim()`. Each method returns a new image with one more
    step. A deploy builds the image, reuses every step that has not changed, and says how it
    installs the Python packages.

    Example:
        image = (
            skep.Image.debian_slim("3.13")
            .apt_install("ffmpeg")
            .pip_install("numpy", "soundfile>=0.12")
            .add_local_dir("samples", "/root/samples")
        )
        app = skep.App("audio", image=image)
    """

    def __init__(self, steps: tuple[Step, ...]) -> None:
        self.steps = steps

    def _with(self, kind: str, value: Any, **options: Any) -> Image:
        if self.steps and self.steps[0].kind == "snapshot" and kind != "cmd":
            place.refuse(
                "build steps on the snapshot of a sandbox",
                "make the change in a sandbox of that image, and call snapshot_filesystem again",
            )
        return Image((*self.steps, Step(kind, value, options)))

    # ---- Bases ----

    @staticmethod
    def debian_slim(
        python_version: str | None = None, force_build: bool = False, **rest: None
    ) -> Image:
        """Starts from Debian with Python and pip.

        Args:
            python_version: Such as "3.13". The default is the version that runs this program.
            force_build: Builds all steps again at each deploy.
        """
        options = _base_options("debian_slim", rest)
        return Image(())._with(
            "debian", None, python=python_version, force_build=force_build, **options
        )

    @staticmethod
    def micromamba(
        python_version: str | None = None, force_build: bool = False, **rest: None
    ) -> Image:
        """Starts from Debian with the Python of conda-forge, for `micromamba_install`.

        The arguments are those of `debian_slim`.
        """
        options = _base_options("micromamba", rest)
        return Image.debian_slim(python_version, force_build, **options)._with("conda", [])

    @staticmethod
    def from_registry(
        tag: str,
        secret: None = None,
        *,
        add_python: str | None = None,
        setup_dockerfile_commands: Sequence[str] = (),
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Starts from an image of a container registry. Its entry point does not run.

        Args:
            tag: Such as "python:3.13-slim". A lock file records the image's digest.
            secret: Not supported. Log in with skopeo or docker instead.
            add_python: A version of Python to add, for an image that has none.
            setup_dockerfile_commands: Dockerfile instructions that run before the other steps.
            force_build: Builds all steps again at each deploy.
        """
        if secret is not None:
            place.refuse(
                "secret= in from_registry",
                "log in with skopeo or docker, or pass --build-env DOCKER_AUTH_CONFIG",
            )
        options = _base_options("from_registry", rest)
        image = Image(())._with(
            "registry", tag, python=add_python, force_build=force_build, **options
        )
        if not setup_dockerfile_commands:
            return image
        return image.dockerfile_commands(list(setup_dockerfile_commands))

    @staticmethod
    def from_dockerfile(
        path: FilePath,
        *,
        context_dir: FilePath | None = None,
        ignore: Ignore | None = None,
        build_args: Mapping[str, str] | None = None,
        add_python: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Starts from the last stage of a Dockerfile, which the cluster builds.

        Args:
            path: The Dockerfile.
            context_dir: Where COPY finds its files. The default is the working directory.
            ignore: The files of the context to leave out. The default is its .dockerignore.
            build_args: Values for the ARG instructions.
            add_python: A version of Python to add, for an image that has none.
            force_build: Builds all steps again at each deploy.
        """
        options = _base_options("from_dockerfile", rest)
        return Image(())._with(
            "dockerfile",
            os.path.abspath(path),
            context=os.path.abspath(context_dir or "."),
            ignore=ignore,
            args=dict(build_args or {}),
            python=add_python,
            force_build=force_build,
            **options,
        )

    @staticmethod
    def from_id(image_id: str, client: object = None, **rest: None) -> Image:
        """Returns an image by its `object_id`.

        An image of `Sandbox.snapshot_filesystem` serves only sandboxes, and takes no build steps.
        `Sandbox.create` raises NotFoundError if that image has expired. The ID of any other image
        is valid only on the machine that has read it.
        """
        place.refuse_keywords("Image.from_id", {"client": client, **rest})
        if not isinstance(image_id, str):
            raise skep.Invalid(f"{place.caller()}: an image's ID is a string, and not {image_id!r}")
        if image_id.startswith(STEPS_PREFIX):
            from . import image_ids

            return Image(image_ids.steps_of(image_id))
        return Image(())._with("snapshot", image_id)

    @property
    def object_id(self) -> str:
        """The ID for `from_id`."""
        if self.steps[0].kind == "snapshot":
            return str(self.steps[0].value)
        from . import image_ids

        return image_ids.remember(self.steps)

    @dual
    async def build(self, waits: Waits, app: App | None = None) -> Image:
        """Builds the image now, and not for its first sandbox. Returns this object.

        It starts and ends a sandbox of `app`, so you need the permission to deploy. The command of
        `cmd` does not run.
        """
        from . import cluster

        # No command runs in this sandbox, so a cell is enough.
        keys = None if await waits.thread(cluster.has_gvisor) else {"isolation": "cell"}
        box = await waits.run(skep.Sandbox.create, app=app, image=self.cmd([]), manifest=keys)
        await waits.run(box.terminate)
        return self

    @dual
    async def hydrate(self, waits: Waits, client: object = None) -> Image:
        """Returns the image itself, which needs no lookup."""
        place.refuse_keywords("hydrate", {"client": client})
        return self

    # ---- Packages ----

    def pip_install(
        self,
        *packages: Words,
        find_links: str | None = None,
        index_url: str | None = None,
        extra_index_url: str | None = None,
        pre: bool = False,
        extra_options: str = "",
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs Python packages. The first deploy writes their versions to a lock file.

        Args:
            packages: Requirements such as "numpy" or "pandas>=2", or lists of them.
            find_links: A page with links to packages.
            index_url: An index to use instead of PyPI.
            extra_index_url: An index to use beside PyPI.
            pre: Allows pre-releases.
            extra_options: More options for pip, such as "--no-build-isolation".
            env, secrets, volumes, gpu, force_build: As in `run_commands`.
        """
        place.refuse_keywords("pip_install", rest)
        options = _given(
            find_links=find_links,
            index_url=index_url,
            extra_index_url=extra_index_url,
            pre=pre,
            extra_options=extra_options,
            env=env,
            secrets=secrets,
            volumes=volumes,
            gpu=gpu,
            force_build=force_build,
        )
        return self._with("pip", _flat("pip_install", packages), files=[], **options)

    def uv_pip_install(
        self,
        *packages: Words,
        requirements: Sequence[FilePath] | None = None,
        find_links: str | None = None,
        index_url: str | None = None,
        extra_index_url: str | None = None,
        pre: bool = False,
        extra_options: str = "",
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs Python packages, as `pip_install` does.

        Args:
            requirements: Local files with more requirements.
            extra_options: More options for `uv pip install`.
        """
        place.refuse_keywords("uv_pip_install", rest)
        options = _given(
            find_links=find_links,
            index_url=index_url,
            extra_index_url=extra_index_url,
            pre=pre,
            extra_options=extra_options,
            env=env,
            secrets=secrets,
            volumes=volumes,
            gpu=gpu,
            force_build=force_build,
        )
        files = [os.path.abspath(path) for path in requirements or ()]
        return self._with("pip", _flat("uv_pip_install", packages), files=files, uv=True, **options)

    def pip_install_from_requirements(
        self,
        requirements_txt: FilePath,
        *,
        find_links: str | None = None,
        index_url: str | None = None,
        extra_index_url: str | None = None,
        pre: bool = False,
        extra_options: str = "",
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs the packages of a local requirements file, and of the files that it includes.

        The keywords are those of `pip_install`.
        """
        place.refuse_keywords("pip_install_from_requirements", rest)
        options = _given(
            find_links=find_links,
            index_url=index_url,
            extra_index_url=extra_index_url,
            pre=pre,
            extra_options=extra_options,
            env=env,
            secrets=secrets,
            volumes=volumes,
            gpu=gpu,
            force_build=force_build,
        )
        return self._with("pip", [], files=[os.path.abspath(requirements_txt)], **options)

    def pip_install_from_pyproject(
        self,
        pyproject_toml: FilePath,
        optional_dependencies: Sequence[str] = (),
        *,
        find_links: str | None = None,
        index_url: str | None = None,
        extra_index_url: str | None = None,
        pre: bool = False,
        extra_options: str = "",
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs the dependencies of a local pyproject.toml, but not the project itself.

        `optional_dependencies` names extras to add. The keywords are those of `pip_install`.
        """
        place.refuse_keywords("pip_install_from_pyproject", rest)
        options = _given(
            find_links=find_links,
            index_url=index_url,
            extra_index_url=extra_index_url,
            pre=pre,
            extra_options=extra_options,
            env=env,
            secrets=secrets,
            volumes=volumes,
            gpu=gpu,
            force_build=force_build,
        )
        return self._with(
            "pip",
            [],
            files=[],
            pyproject=os.path.abspath(pyproject_toml),
            extras=list(optional_dependencies),
            **options,
        )

    def uv_sync(
        self,
        uv_project_dir: FilePath = "./",
        *,
        groups: Sequence[str] | None = None,
        extras: Sequence[str] | None = None,
        frozen: bool = True,
        extra_options: str = "",
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs the dependencies of a local uv project, but not the project itself.

        Args:
            uv_project_dir: The directory with pyproject.toml and uv.lock.
            groups: Dependency groups to add.
            extras: Optional dependencies to add.
            frozen: Takes the versions of uv.lock as they are.
            extra_options: More options for `uv export`.
            env, secrets, volumes, gpu, force_build: As in `run_commands`.
        """
        place.refuse_keywords("uv_sync", rest)
        options = _given(
            env=env, secrets=secrets, volumes=volumes, gpu=gpu, force_build=force_build
        )
        return self._with(
            "uv_sync",
            os.path.abspath(uv_project_dir),
            groups=list(groups or ()),
            extras=list(extras or ()),
            frozen=frozen,
            extra_options=extra_options,
            **options,
        )

    def micromamba_install(
        self,
        *packages: Words,
        channels: Sequence[str] = (),
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs conda packages, from `channels` and then from conda-forge.

        All conda packages of an image form one read-only layer with a lock file, whatever the
        order of the steps. `force_build` builds all steps again at each deploy.
        """
        place.refuse_keywords("micromamba_install", rest)
        names = _flat("micromamba_install", packages)
        return self._with("conda", names, channels=list(channels), force_build=force_build)

    def apt_install(
        self,
        *packages: Words,
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Installs Debian packages, such as "ffmpeg", and the packages that they recommend.

        They have no lock file. The keywords are those of `run_commands`.
        """
        place.refuse_keywords("apt_install", rest)
        options = _given(
            env=env, secrets=secrets, volumes=volumes, gpu=gpu, force_build=force_build
        )
        return self._with("apt", _flat("apt_install", packages), **options)

    # ---- Commands ----

    def run_commands(
        self,
        *commands: Words,
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Runs each shell command as a build step. The files that it writes join the image.

        Args:
            commands: Command lines, or lists of them.
            env: Variables for these commands alone.
            secrets: Secrets whose variables the commands get. They are not stored in the image.
            volumes: Volumes to mount, by their paths.
            gpu: If set, the commands get their function's GPUs, or else any one GPU.
            force_build: Runs the commands again at each deploy.
        """
        place.refuse_keywords("run_commands", rest)
        options = _given(
            env=env, secrets=secrets, volumes=volumes, gpu=gpu, force_build=force_build
        )
        return self._with("commands", _flat("run_commands", commands), **options)

    def run_function(
        self,
        raw_f: Callable[..., Any],
        *,
        args: Sequence[Any] = (),
        kwargs: Mapping[str, Any] | None = None,
        timeout: int = 3600,
        cpu: float | None = None,
        memory: int | None = None,
        env: Mapping[str, str | None] | None = None,
        secrets: Collection[Secret] | None = None,
        volumes: Mapping[Any, Volume] | None = None,
        gpu: str | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Calls a Python function as a build step, for example to download a model.

        The step runs again when that function, what it uses from its module, or its arguments
        change.

        Args:
            raw_f: A function at the top level of a file.
            args, kwargs: Its arguments.
            timeout: Seconds after which the step fails.
            cpu, memory: No effect. A step uses all idle CPUs, and the memory of its function.
            env, secrets, volumes, gpu, force_build: As in `run_commands`.
        """
        place.refuse_keywords("run_function", rest)
        raw = raw_f.get_raw_f() if hasattr(raw_f, "get_raw_f") else raw_f
        if "<" in getattr(raw, "__qualname__", "<"):
            place.refuse(
                "a lambda or an inner function in run_function",
                "define it at the top level of a file",
            )
        if cpu or memory:
            place.note(
                f"{place.caller()}: a build step uses all idle CPUs, and the memory of its "
                "function, whatever cpu= and memory= say"
            )
        options = _given(
            env=env, secrets=secrets, volumes=volumes, gpu=gpu, force_build=force_build
        )
        return self._with(
            "function", raw, args=list(args), kwargs=dict(kwargs or {}), timeout=timeout, **options
        )

    def dockerfile_commands(
        self,
        *dockerfile_commands: Words,
        context_files: Mapping[str, FilePath] | None = None,
        context_dir: FilePath | None = None,
        ignore: Ignore | None = None,
        force_build: bool = False,
        **rest: None,
    ) -> Image:
        """Runs Dockerfile instructions other than FROM.

        Args:
            dockerfile_commands: Lines of a Dockerfile, or lists of them.
            context_files: More local files for COPY, by their names in the context.
            context_dir: Where COPY finds its files. The default is the working directory.
            ignore: The files of the context to leave out. The default is its .dockerignore.
            force_build: Runs the instructions again at each deploy.
        """
        place.refuse_keywords("dockerfile_commands", rest)
        return self._with(
            "instructions",
            "\n".join(_flat("dockerfile_commands", dockerfile_commands)),
            context=os.path.abspath(context_dir or "."),
            ignore=ignore,
            files={name: os.path.abspath(path) for name, path in (context_files or {}).items()},
            force_build=force_build,
        )

    # ---- Settings ----

    def env(self, vars: Mapping[str, str]) -> Image:
        """Sets variables for later steps and for the function. A value can use `$NAME`."""
        for name, value in vars.items():
            if not isinstance(value, str):
                raise skep.Invalid(f"{place.caller()}: the value of {name} is not a string")
        return self._with("env", dict(vars))

    def workdir(self, path: FilePath) -> Image:
        """Sets the working directory of later steps, and of the function instead of /root."""
        return self._with("workdir", place.remote_path(path))

    def shell(self, shell_commands: Sequence[str]) -> Image:
        """Sets the program that runs later commands, such as ["/bin/bash", "-c"]."""
        return self._with("shell", list(shell_commands))

    def cmd(self, *words: Words, cmd: Sequence[str] = ()) -> Image:
        """Sets the entry point of a `Sandbox.create` that has none.

        Args:
            words: The command's words, or a list of them.
            cmd: The same list, as a keyword.
        """
        return self._with("cmd", _flat("cmd", [*words, cmd]))

    def entrypoint(self, entrypoint_commands: Sequence[str]) -> Image:
        """Accepts only an empty list, since Skep runs no entry point around a function."""
        if entrypoint_commands:
            place.refuse(
                "an entry point around a function",
                "set its variables with env, and run its commands in @skep.enter()",
            )
        return self

    # ---- Local files ----

    def _files(self, local_path: FilePath, remote_path: FilePath, **options: Any) -> Image:
        remote = os.fspath(remote_path).replace(os.sep, "/")
        if remote.endswith("/") and not options["is_dir"]:
            remote += os.path.basename(local_path)
        if not remote.startswith("/"):
            raise skep.Invalid(f"{place.caller()}: the remote path {remote} is not absolute")
        local = os.path.abspath(os.path.expanduser(local_path))
        return self._with("files", local, remote=remote, **options)

    def add_local_file(
        self, local_path: FilePath, remote_path: FilePath, *, copy: bool = False, **rest: None
    ) -> Image:
        """Adds a file of this machine.

        Args:
            local_path: The file.
            remote_path: Its absolute path in the image. With a final "/", its directory.
            copy: Copies the file in a build step, so that later steps see it. Otherwise an
                instance gets the file when it starts, and an edit repeats no build step.
        """
        place.refuse_keywords("add_local_file", rest)
        return self._files(local_path, remote_path, is_dir=False, copy=copy, ignore=())

    def add_local_dir(
        self,
        local_path: FilePath,
        remote_path: FilePath,
        *,
        copy: bool = False,
        ignore: Ignore = (),
        **rest: None,
    ) -> Image:
        """Adds the files below a directory of this machine, except .git, .venv and caches.

        Credentials, such as .env and private keys, need an exception: `ignore=["!.env"]`.

        Args:
            local_path: The directory.
            remote_path: Its absolute path in the image.
            copy: As in `add_local_file`.
            ignore: Patterns as in .dockerignore, or a function that gets each relative path and
                returns whether to leave it out.
        """
        place.refuse_keywords("add_local_dir", rest)
        return self._files(local_path, remote_path, is_dir=True, copy=copy, ignore=ignore)

    def add_local_python_source(
        self, *modules: str, copy: bool = False, ignore: Ignore | None = None, **rest: None
    ) -> Image:
        """Adds modules or packages that this program can import, below /root.

        Args:
            modules: Their names, as in `import`.
            copy: As in `add_local_file`.
            ignore: As in `add_local_dir`. By default, only the .py files are added.
        """
        place.refuse_keywords("add_local_python_source", rest)
        return self._with("modules", list(modules), copy=copy, ignore=ignore)

    # ---- Helpers ----

    def pipe(self, func: Callable[..., Image], *args: Any, **kwargs: Any) -> Image:
        """Returns `func(self, *args, **kwargs)`, so that your own steps fit into a chain."""
        return func(self, *args, **kwargs)

    @contextlib.contextmanager
    def imports(self) -> Iterator[None]:
        """Lets the imports of a block fail, except in the instances that have this image.

        Example:
            with image.imports():
                import torch
        """
        try:
            yield
        except Exception as error:
            if not isinstance(error, ImportError):
                place.note(f"a block of image.imports() has raised {error!r} on this machine")
            FAILED_IMPORTS.append((self, error))

    # ---- What Skep lacks ----

    from_aws_ecr = Refused(_LOG_IN)
    from_gcp_artifact_registry = Refused(_LOG_IN)
    from_scratch = Refused("use debian_slim")
    from_name = Refused(_CACHED)

    def poetry_install_from_file(self, *_: object, **__: object) -> NoReturn:
        """Not supported. Use `pip_install_from_requirements` with the output of `poetry export`."""
        place.refuse(
            "poetry_install_from_file",
            "use pip_install_from_requirements with the output of poetry export",
        )

    def pip_install_private_repos(self, *_: object, **__: object) -> NoReturn:
        """Not supported. Use `run_commands` with `secrets=`."""
        place.refuse("pip_install_private_repos", "use run_commands with secrets=")
