"""The Python packages of an image: as requirements for a layer, or as commands of build steps."""

from __future__ import annotations

import json
import os
import re
import shlex
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import skep

from .image import Step

UV_FOLDER = "/opt/uv/bin"
PYTHON = '"$(command -v python || command -v python3)"'
_UV = f"{UV_FOLDER}/uv"
# uv reads neither pip's variables nor the system's certificates by default.
_UV_SETTINGS = (
    "export UV_SYSTEM_CERTS=1 UV_NO_CACHE=1 UV_COMPILE_BYTECODE=1 UV_BREAK_SYSTEM_PACKAGES=1 "
    f"UV_PYTHON={PYTHON}; "
    'index=${PIP_INDEX_URL:-$("$UV_PYTHON" -m pip config get global.index-url 2>/dev/null || :)}; '
    '[ -z "$index" ] || export UV_INDEX_URL="${UV_INDEX_URL:-$index}"; '
    '[ -z "$PIP_EXTRA_INDEX_URL" ] || '
    'export UV_EXTRA_INDEX_URL="${UV_EXTRA_INDEX_URL:-$PIP_EXTRA_INDEX_URL}"\n'
)
_PIP = (
    f"PIP_BREAK_SYSTEM_PACKAGES=1 PIP_ROOT_USER_ACTION=ignore {PYTHON} "
    "-m pip install --no-cache-dir --disable-pip-version-check"
)
# The version is fixed, since uv's variables and reports change between versions.
GET_UV = f"{_PIP} --quiet --target /opt/uv uv==0.14.1"
GET_MISSING_UV = f"[ -x {_UV} ] || {GET_UV}"
_REQUIREMENTS_FILE = "/tmp/requirements.txt"
_PINS_FILE = "/tmp/pins.txt"
_REPORT_FILE = "/tmp/report.json"
# Each prints NAME==VERSION for the packages that a dry run's report would install.
# uv reports no version for source code from a URL.
_UV_PINS = (
    '[each for each in report["changes"] if each["action"] != "uninstalled" and "version" in each]'
)
_PIP_PINS = '[each["metadata"] for each in report["install"]]'
_PRINT_PINS = (
    "import json, sys; report = json.load(sys.stdin.buffer); "
    'sys.stdout.writelines(sorted("{{name}}=={{version}}\\n".format(**pin) for pin in {pins}))'
)

_FLAGS = {
    "find_links": "--find-links",
    "index_url": "--index-url",
    "extra_index_url": "--extra-index-url",
}
_TAKE_A_VALUE = (*_FLAGS.values(), "-i", "-f", "-e", "--only-binary", "--no-binary")
_OPTIONS_OF_A_STEP = ("extra_options", "env", "secrets", "volumes", "gpu", "force_build")
# The kinds of lines in a requirements file.
_INCLUDE = re.compile(r"(-r|--requirement)[ =]?\s*(\S+)")
_NAME = re.compile(r"[A-Za-z0-9][\w.-]*(?=$|[\[<>=~!;@ ])")
_INDEX = re.compile(r"(--index-url|-i|--no-index)\b")
_IN_THE_IMAGE = re.compile(r"-e|[./]|\S+ @ file:|(-f|--find-links) [./]")
_FOR_THE_INSTALLER = re.compile(r"-c|--no-[db]|(--no-cache-dir|--upgrade|--force-reinstall|-U)$")
_COMMAND_FLAG = re.compile(
    r"--(no-deps|no-build-isolation|no-cache-dir|upgrade|force-reinstall|pre)|-U"
)
_REPOSITORY = re.compile(r"\b(git|hg|svn|bzr)\+\w+://")
_GIT_LOGIN = re.compile(r"git\+(https?://)([^/\s]+)@([^/\s]+)([^\s@#;]*)")
_VARIABLE = re.compile(r"\$\{\w+\}")
_COMMIT = re.compile(r"@[0-9a-f]{7,64}\b")
_INCLUDES_MAX = 20


def read(step: Step, path: str) -> str:
    try:
        data = Path(path).read_bytes()
        return data.decode(json.detect_encoding(data))
    except OSError as error:
        raise skep.Invalid(f"{step.at}: {path}: {error.strerror}") from None
    except UnicodeError:
        raise skep.Invalid(f"{step.at}: {path}: the file is not UTF-8") from None


# ---- Requirements ----


def _file_lines(step: Step, path: str, depth: int = 0) -> list[str]:
    lines = []
    for line in re.sub(r"\\(\r\n|\r|\n)", " ", read(step, path)).splitlines():
        line = re.sub(r"(^|\s)#.*", "", line).strip()
        included = _INCLUDE.fullmatch(line)
        if included and "://" not in line and depth < _INCLUDES_MAX:
            lines += _file_lines(step, os.path.join(os.path.dirname(path), included[2]), depth + 1)
        elif line:
            lines.append(line)
    return lines


def _project_lines(step: Step, path: str) -> list[str]:
    try:
        toml: Any = __import__("tomllib" if sys.version_info >= (3, 11) else "tomli")
        project = toml.loads(read(step, path)).get("project", {})
    except ImportError:
        message = f"{step.at}: reading {path} needs Python 3.11, or the package tomli"
        raise skep.Invalid(message) from None
    except ValueError as error:
        raise skep.Invalid(f"{step.at}: {path}: {error}") from None
    optional = project.get("optional-dependencies", {})
    if "dependencies" not in project or not optional.keys() >= set(step.options["extras"]):
        raise skep.Invalid(
            f"{step.at}: {path} lacks project.dependencies, "
            "or one of the optional dependencies that you name"
        )
    lines = list(project["dependencies"])
    for extra in step.options["extras"]:
        lines += optional[extra]
    return lines


def requirements(step: Step) -> list[str]:
    """The lines of a requirements file for a step of the kind "pip"."""
    given = step.options
    lines = [f"{flag} {given[key]}" for key, flag in _FLAGS.items() if key in given]
    if "pre" in given:
        lines.append("--pre")
    words = iter(step.value)
    for word in words:
        lines.append(f"{word} {next(words, '')}" if word in _TAKE_A_VALUE else word)
    for path in given["files"]:
        lines += _file_lines(step, path)
    if "pyproject" in given:
        lines += _project_lines(step, given["pyproject"])
    return lines


def _by_package(lines: list[str]) -> dict[str, list[str]]:
    """A line without a package's name is its own key."""
    found: dict[str, list[str]] = {}
    for line in lines:
        name = _NAME.match(line)
        key = re.sub(r"[-_.]+", "-", name[0].lower()) if name else line
        found.setdefault(key, []).append(line)
    return found


def merged(steps: Sequence[Step]) -> list[str]:
    """The requirements of all steps, for one resolution.

    A later step's requirement replaces an earlier step's for the same package, unless it is a bare
    name.
    """
    found: dict[str, list[str]] = {}
    for step in steps:
        for name, lines in _by_package(requirements(step)).items():
            if re.search(r"[<>=@]", lines[0]):
                found[name] = lines
            else:
                found[name] = list(dict.fromkeys(found.get(name, []) + lines))
    return [line for lines in found.values() for line in lines]


# ---- What can be done with a step ----


def _index_of(step: Step) -> list[str]:
    return [line for line in requirements(step) if _INDEX.match(line)]


def why_no_layer(step: Step, first: Step) -> str | None:
    """A layer is built outside the image, without its files, secrets and devices.

    It has one index, that of the image's first step, and a private name must not reach another.
    """
    if _index_of(step) != _index_of(first):
        return f"this line uses another index than {first.at}"
    for option in _OPTIONS_OF_A_STEP:
        if option in step.options:
            return f"this line has {option}="
    for line in requirements(step):
        if _IN_THE_IMAGE.match(line):
            return "this line names a path in the image"
        if _FOR_THE_INSTALLER.match(line):
            return f"this line has the option {re.split('[ =]', line)[0]}"
    return None


def names_a_repository(step: Step) -> bool:
    return any(_REPOSITORY.search(line) for line in requirements(step))


def uses_uv(step: Step, has_conda: bool) -> bool:
    """Beside conda's packages, uv would install its own copies. Options for pip need pip."""
    if step.kind == "uv_sync":
        return True
    return not has_conda and ("uv" in step.options or "extra_options" not in step.options)


def has_hashes(step: Step) -> bool:
    """Such requirements are a lock file already."""
    return any("--hash" in line for line in requirements(step))


def _uses_uv_lock(step: Step) -> bool:
    return bool(step.options["frozen"]) and os.path.isfile(os.path.join(step.value, "uv.lock"))


def why_no_lock(step: Step) -> str | None:
    """Why versions cannot be fixed for a "pip" or "uv_sync" step that installs into the image."""
    if step.kind == "uv_sync":
        return None if _uses_uv_lock(step) else "uv_sync needs uv.lock and frozen=True for that"
    if "force_build" in step.options:
        return "force_build= asks for the newest versions"
    for line in requirements(step):
        if _REPOSITORY.search(line):
            if not _COMMIT.search(line):
                return "a repository is named without a commit"
        elif _IN_THE_IMAGE.match(line):
            return "the dependencies of a path in the image can change"
    return None


# ---- Commands ----


def _git_logins(step: Step) -> list[tuple[str, str, str, str]]:
    """The scheme, login, host and path of each repository with a login."""
    return list(dict.fromkeys(_GIT_LOGIN.findall("\n".join(requirements(step)))))


def git_variables(step: Step) -> dict[str, str]:
    """The logins that the requirements spell out, which `_git_helpers` reads."""
    return {
        f"GIT_LOGIN_{number}": login
        for number, (_, login, _, _) in enumerate(_git_logins(step))
        if not _VARIABLE.search(login)
    }


def _git_helpers(step: Step) -> str:
    """A command that hands the logins to git through variables.

    Other users of the node can read the command lines of the step's shell and of git.
    """
    own, inherited = [], []
    for number, (scheme, login, host, path) in enumerate(_git_logins(step)):
        if login.startswith(":"):
            raise skep.Invalid(f"{step.at}: the login for {host}{path} needs a user name")
        value = login if _VARIABLE.search(login) else f"${{GIT_LOGIN_{number}}}"
        # A lone name is a token, whose password is empty.
        answer = f'l="{value}"; case $l in *:*) ;; *) l=$l: ;; esac; echo "url={scheme}$l@{host}"'
        helper = f"!f() {{ {answer}; }}; f"
        key = f"credential.{scheme}{host}"
        # The empty value turns other helpers off. Submodules may need the login too.
        own += [f"{key}{path}.helper="] if ":" in login else []
        own.append(f"{key}{path}.helper={helper}")
        inherited.append(f"{key}.helper={helper}")
    if not own:
        return ""
    settings = " ".join("'" + each.replace("'", "'\\''") + "'" for each in own + inherited)
    earlier = '"${GIT_CONFIG_PARAMETERS:+$GIT_CONFIG_PARAMETERS }"'
    return f"export GIT_CONFIG_PARAMETERS={earlier}{shlex.quote(settings)}\n"


def _command(step: Step, has_conda: bool, more: str) -> str:
    """Writes the requirements to a file, and runs the installer with `more` options."""
    if not uses_uv(step, has_conda):
        installer = _PIP
    elif "uv" in step.options:
        installer = f"{_UV_SETTINGS}{_UV} pip install"
    else:  # pip takes the best version of any index.
        installer = f"{_UV_SETTINGS}{_UV} pip install --index-strategy unsafe-best-match"
    lines = requirements(step)
    flags = [line for line in lines if _COMMAND_FLAG.fullmatch(line)]
    wanted = [_GIT_LOGIN.sub(r"git+\1\3\4", line) for line in lines if line not in flags]
    words = [installer, *flags, step.options.get("extra_options"), "-r", _REQUIREMENTS_FILE, more]
    write = f"printf '%s\\n' {shlex.join(wanted)} >{_REQUIREMENTS_FILE}"
    return _git_helpers(step) + write + "\n" + " ".join(filter(None, words))


def install_command(step: Step, has_conda: bool) -> str:
    return f"{_command(step, has_conda, '')}\nrm {_REQUIREMENTS_FILE}"


def locked_install_command(step: Step, has_conda: bool) -> str:
    """Gets the output of `resolve_command` as $1.

    A package's name may contain the value of a secret, such as a user name. That line is masked.
    """
    write = f"printf %s \"$1\" | sed '/[*]/d' >{_PINS_FILE}"
    install = _command(step, has_conda, f"-c {_PINS_FILE}")
    return f"{write}\n{install}\nrm {_REQUIREMENTS_FILE} {_PINS_FILE}"


def resolve_command(step: Step, has_conda: bool) -> str:
    """Prints the version of each package that the step would add to the image.

    A lock file has the digest of this text, so a change here makes users' lock files out of date.
    """
    if uses_uv(step, has_conda):
        options, pins = f"--dry-run --output-format=json >{_REPORT_FILE}", _UV_PINS
    else:
        options, pins = f"--dry-run --report {_REPORT_FILE} >&2", _PIP_PINS
    program = shlex.quote(_PRINT_PINS.format(pins=pins))
    return f"{_command(step, has_conda, options)}\n{PYTHON} -c {program} <{_REPORT_FILE}"


def sync_command(step: Step, folder: str) -> str:
    """`folder` has the project's pyproject.toml and uv.lock in the image."""
    given = step.options
    words = [f"--group={name}" for name in given["groups"]]
    words += [f"--extra={name}" for name in given["extras"]]
    if _uses_uv_lock(step):
        words.append("--frozen")
    return (
        f"{_UV_SETTINGS}cd {folder}\n"
        f"{_UV} export --quiet --no-emit-workspace --no-hashes {shlex.join(words)} "
        f"{given['extra_options']} -o requirements.txt\n"
        f"{_UV} pip install --config-file /etc/uv/uv.toml -r requirements.txt\n"
        f"rm -r {folder}"
    )
