"""The Python packages of an image: as requirements for a package layer, or as commands that install them one step after the other."""

from __future__ import annotations

import os
import re
import shlex
import sys
from pathlib import Path
from typing import Any

import skep

from .image import Step

UV = "/opt/uv/bin/uv"
PYTHON = '"$(command -v python || command -v python3)"'
# uv reads neither pip's variables nor the system's certificates by default.
_UV_SETTINGS = (f'export UV_SYSTEM_CERTS=1 UV_NO_CACHE=1 UV_COMPILE_BYTECODE=1 UV_BREAK_SYSTEM_PACKAGES=1 UV_PYTHON={PYTHON}; '
                'index=${PIP_INDEX_URL:-$("$UV_PYTHON" -m pip config get global.index-url 2>/dev/null || :)}; '
                '[ -z "$index" ] || export UV_INDEX_URL="${UV_INDEX_URL:-$index}"; '
                '[ -z "$PIP_EXTRA_INDEX_URL" ] || export UV_EXTRA_INDEX_URL="${UV_EXTRA_INDEX_URL:-$PIP_EXTRA_INDEX_URL}"\n')
_PIP = f"PIP_BREAK_SYSTEM_PACKAGES=1 PIP_ROOT_USER_ACTION=ignore {PYTHON} -m pip install --no-cache-dir --disable-pip-version-check"
GET_UV = f"{_PIP} --quiet --target /opt/uv uv==0.14.0"  # Its variables change between versions.
_FLAGS = {"find_links": "--find-links", "index_url": "--index-url", "extra_index_url": "--extra-index-url"}
_INCLUDE = re.compile(r"(-r|--requirement)[ =]?\s*(\S+)")
_INCLUDES_MAX = 20


def read(step: Step, path: str) -> str:
    try:
        data = Path(path).read_bytes()
        return data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig")
    except (OSError, UnicodeError) as error:
        raise skep.Invalid(f"{step.at}: {path}: {getattr(error, 'strerror', None) or 'the file is not UTF-8'}") from None


def _file_lines(step: Step, path: str, depth: int = 0) -> list[str]:
    lines = []
    for line in re.sub(r"\\\r?\n", " ", read(step, path)).splitlines():
        line = re.sub(r"(^|\s)#.*", "", line).strip()
        if (included := _INCLUDE.fullmatch(line)) and "://" not in line and depth < _INCLUDES_MAX:
            lines += _file_lines(step, os.path.join(os.path.dirname(path), included[2]), depth + 1)
        elif line:
            lines.append(line)
    return lines


def _project_lines(step: Step, path: str) -> list[str]:
    try:
        toml: Any = __import__("tomllib" if sys.version_info >= (3, 11) else "tomli")
        project = toml.loads(read(step, path)).get("project", {})
    except ImportError:
        raise skep.Invalid(f"{step.at}: reading {path} needs Python 3.11, or the package tomli") from None
    except ValueError as error:
        raise skep.Invalid(f"{step.at}: {path}: {error}") from None
    optional = project.get("optional-dependencies", {})
    if "dependencies" not in project or not optional.keys() >= set(step.options["extras"]):
        raise skep.Invalid(f"{step.at}: {path} lacks project.dependencies, or one of the optional dependencies that you name")
    return [*project["dependencies"], *(line for extra in step.options["extras"] for line in optional[extra])]


def requirements(step: Step) -> list[str]:
    """The lines of a requirements file for a step of the kind "pip"."""
    given = step.options
    lines = [f"{flag} {given[key]}" for key, flag in _FLAGS.items() if key in given] + ["--pre"] * ("pre" in given)
    words = iter(step.value)
    lines += [f"{word} {next(words, '')}" if word in (*_FLAGS.values(), "-i", "-f", "-e") else word for word in words]
    lines += [line for path in given["files"] for line in _file_lines(step, path)]
    return lines + (_project_lines(step, given["pyproject"]) if "pyproject" in given else [])


def merged(steps: list[Step]) -> list[str]:
    """One resolution for all steps. A later step's requirement replaces an earlier step's for the same package, unless it is a bare name."""
    found: dict[str, list[str]] = {}
    for step in steps:
        own: dict[str, list[str]] = {}
        for line in requirements(step):
            name = re.match(r"[A-Za-z0-9][\w.-]*(?=$|[\[<>=~!;@ ])", line)
            own.setdefault(re.sub(r"[-_.]+", "-", name[0].lower()) if name else line, []).append(line)
        found.update({name: lines if re.search(r"[<>=@]", lines[0]) else list(dict.fromkeys(found.get(name, []) + lines)) for name, lines in own.items()})
    return [line for lines in found.values() for line in lines]


def _index_of(step: Step) -> list[str]:
    return [line for line in requirements(step) if re.match(r"(--index-url|-i|--no-index)\b", line)]


def fits_a_layer(step: Step, first: Step) -> bool:
    """A layer is built outside the image, without its files, secrets and devices. It has one index, and a private name must not reach another."""
    if _index_of(step) != _index_of(first):
        return False
    needs_image = step.options.keys() & {"extra_options", "env", "secrets", "volumes", "gpu", "force_build"}
    return not needs_image and not any(re.match(r"(-e|-c|--no-[db]|[./]|\S+ @ file:|(-f|--find-links) [./])", line) for line in requirements(step))


def uses_uv(step: Step, has_conda: bool) -> bool:
    """Beside conda's packages, uv would install its own copies. Options for pip need pip."""
    return step.kind == "uv_sync" or not has_conda and ("uv" in step.options or "extra_options" not in step.options)


def install_command(step: Step, has_conda: bool, file: str) -> str:
    """`file` has the requirements in the image, and is removed."""
    if uses_uv(step, has_conda):
        strategy = "" if "uv" in step.options else "--index-strategy unsafe-best-match"
        command = f"{_UV_SETTINGS}{UV} pip install {strategy}"
    else:
        command = _PIP
    flags = [line for line in requirements(step) if re.fullmatch(r"--(no-deps|no-build-isolation|upgrade|force-reinstall|pre)|-U", line)]
    wanted = [line for line in requirements(step) if line not in flags]
    lines = " ".join(map(shlex.quote, wanted))
    return f"printf '%s\\n' {lines} >{file}\n{command} {' '.join(flags)} {step.options.get('extra_options', '')} -r {file}\nrm {file}"


def sync_command(step: Step, folder: str) -> str:
    """`folder` has the project's pyproject.toml and uv.lock in the image."""
    given = step.options
    words = [*(f"--group={name}" for name in given["groups"]), *(f"--extra={name}" for name in given["extras"])]
    words += ["--frozen"] * (given["frozen"] and os.path.isfile(os.path.join(step.value, "uv.lock")))
    return (f"{_UV_SETTINGS}cd {folder}\n{UV} export --quiet --no-emit-workspace --no-hashes {shlex.join(words)} {given['extra_options']} -o requirements.txt\n"
            f"{UV} pip install --config-file /etc/uv/uv.toml -r requirements.txt\nrm -r {folder}")
