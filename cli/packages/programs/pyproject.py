"""Answers the CLI's questions about a Python project, as one JSON object on standard output.

    read FILE VERSION            what pyproject.toml declares, for that Python version
    allowed RANGE FILE VERSION   the versions that a range such as ">= 3.10" and that file allow, the nearest to VERSION first
"""

from __future__ import annotations

import glob
import importlib
import json
import os
import re
import sys
from pathlib import Path
from typing import Any

Table = dict[str, Any]

CLAUSE = re.compile(r"(===?|[!~<>]=|[<>])\s*v?(\d{1,9}(?:\.\d{1,9})*)(\.\*|\.?[a-z]+\d*)?")
# Settings that change what the project's tool installs, and that apply only through its lock file.
TOOL_SETTINGS = {
    "uv": ("index", "index-url", "extra-index-url", "find-links", "no-index", "override-dependencies", "constraint-dependencies"),
    "poetry": ("source",),
    "pdm": ("source", "resolution"),
}


class Refused(Exception):
    pass


def library(*names: str) -> Any:
    for name in names:
        try:
            return importlib.import_module(name)
        except ImportError:
            pass
    return None


def toml_read(path: Path) -> Table:
    toml = library("tomllib", "tomli", "pip._vendor.tomli")
    if toml is None:
        raise Refused("reading it needs Python 3.11, or the package python3-tomli")
    data = path.read_bytes()
    try:
        return dict(toml.loads(data.decode(json.detect_encoding(data))))
    except ValueError as error:
        raise Refused(f"is not valid TOML: {error}") from None


def table(parent: Table, *keys: str) -> Table:
    for key in keys:
        child = parent.get(key)
        parent = child if isinstance(child, dict) else {}
    return parent


def satisfies(version: tuple[int, ...], sign: str, bound: tuple[int, ...], wildcard: bool) -> bool:
    full = (*bound, 0, 0)[:3]
    equal = version[:len(bound)] == bound if wildcard else version == full
    return {"==": equal, "===": equal, "!=": not equal, "<": version < full, "<=": version <= full, ">": version > full, ">=": version >= full,
            "~=": version >= full and version[:len(bound) - 1] == bound[:-1]}[sign]


def allows(wanted: str, version: str) -> bool | None:
    """Whether any patch level of the version is in the range. None: it is not a range. The standard library has no parser for these."""
    found = [CLAUSE.fullmatch(text.strip()) for text in wanted.split(",") if text.strip()]
    clauses = [(each[1], tuple(map(int, each[2].split("."))), each[3] == ".*") for each in found if each]
    if len(clauses) < len(found):
        return None
    patches = {0} | {bound[2] + step for _, bound, _ in clauses if len(bound) > 2 for step in (0, 1)} | {99}
    return any(all(satisfies((*map(int, version.split(".")), patch), *clause) for clause in clauses) for patch in patches)


def allowed(wanted: str, file: str, near: str) -> Table:
    """`read` reports a broken file, and a requires-python that excludes the whole range."""
    try:
        document = toml_read(Path(file)) if file else {}
    except (OSError, Refused):
        document = {}
    needed = table(document, "project").get("requires-python") or table(document, "tool", "poetry", "dependencies").get("python", "")
    # Poetry also writes ^3.12, ~3.12 and 3.12.
    needed = re.sub(r"^~?(3\.\d+)[.\d*]*$", r"==\1.*", str(needed).replace("^", ">="))
    minors = sorted(range(100), key=lambda minor: (abs(minor - int(near[2:])), -minor))
    versions = [f"3.{minor}" for minor in minors if allows(wanted, f"3.{minor}")]
    return {"allowed": "\n".join([version for version in versions if allows(needed, version)] or versions)}


def name_of(requirement: str) -> str:
    return re.sub(r"[-_.]+", "-", re.split(r"[^\w.-]", requirement.strip())[0]).lower()


def matches(home: Path, root: Path, pattern: str) -> bool:
    return any(Path(found).resolve() == home for found in glob.glob(os.path.join(glob.escape(str(root)), pattern), recursive=True))


def workspace_of(home: Path) -> tuple[Path, Table]:
    """The root of the uv workspace that has the project as a member, and its pyproject.toml."""
    for root in home.parents:
        try:
            document = toml_read(root / "pyproject.toml")
        except (OSError, Refused):
            continue
        workspace = table(document, "tool", "uv", "workspace")
        member, excluded = (any(matches(home, root, pattern) for pattern in workspace.get(key, ())) for key in ("members", "exclude"))
        if member and not excluded:
            return root, document
    return home, {}


def own_sources(documents: list[Table], dependencies: list[str]) -> tuple[str, str] | None:
    """The tool and the name of a dependency that does not come from the default index."""
    names = {name_of(text) for text in dependencies}
    for document in documents:
        for name in table(document, "tool", "uv", "sources"):
            if name_of(name) in names:
                return "uv", name
        for name, value in table(document, "tool", "poetry", "dependencies").items():
            entries = value if isinstance(value, list) else [value]
            if name_of(name) in names and any(isinstance(e, dict) and e.keys() & {"path", "git", "url", "source"} for e in entries):
                return "poetry", name
    return None


def own_package(document: Table) -> Table | None:
    """What an editable installation of the project would record."""
    project, poetry, uv = table(document, "project"), table(document, "tool", "poetry"), table(document, "tool", "uv")
    name = project.get("name", poetry.get("name"))
    if not isinstance(name, str) or not uv.get("package", poetry.get("package-mode", "build-system" in document or bool(poetry))):
        return None
    points = {**table(poetry, "plugins"), **table(project, "entry-points"), "console_scripts": {**table(poetry, "scripts"), **table(project, "scripts")}}
    return {"name": name_of(name), "version": str(project.get("version", poetry.get("version", "0"))),
            "entry_points": {group: {key: value for key, value in table(points, group).items() if isinstance(value, str)} for group in points}}


def read(file: str, version: str) -> Table:
    """`refusal` and `objection` hold only if the project's tool does not install the packages."""
    document, home = toml_read(Path(file)), Path(file).parent.resolve()
    root, workspace = workspace_of(home)
    project = table(document, "project")
    dependencies = project.get("dependencies", [])
    if not isinstance(dependencies, list) or not all(isinstance(text, str) for text in dependencies):
        raise Refused("project.dependencies is not a list of strings")
    answer = {"dependencies": "\n".join(dependencies), "root": os.path.relpath(root, home), "own": own_package(document)}
    for tool, keys in TOOL_SETTINGS.items():
        for key in keys:
            if any(table(d, "tool", tool).get(key) for d in (document, workspace)):
                answer["objection"] = f"tool.{tool}.{key} applies only with a lock file; run `{tool} lock`, and commit {tool}.lock"
    needed = project.get("requires-python")
    if isinstance(needed, str) and allows(needed, version) is False:
        answer["objection"] = answer["wrong_python"] = (
            f"requires-python is {needed}, but the packages would be installed for Python {version}; write a version that it allows into "
            ".python-version, or bring another Python with packages.conda or an image")
    source = own_sources([document, workspace], dependencies)
    if source is not None:
        answer["tool"] = source[0]
        answer["refusal"] = (f"{source[1]} has a source in tool.{source[0]}, but without a lock file the index's package of that name would be installed; "
                             f"run `{source[0]} lock`, and commit {source[0]}.lock")
    elif "dependencies" not in project and table(document, "tool", "poetry"):
        answer["tool"] = "poetry"
        answer["refusal"] = "only Poetry reads tool.poetry.dependencies; run `poetry lock`, and commit poetry.lock"
    elif "dependencies" in project.get("dynamic", ()) or not project:
        answer["refusal"] = "it does not list project.dependencies; name a requirements file in packages.python instead"
    return answer


def main() -> None:
    try:
        answer = read(*sys.argv[2:]) if sys.argv[1] == "read" else allowed(*sys.argv[2:])
    except (Refused, OSError, TypeError) as error:
        answer = {"error": str(error)}
    json.dump(answer, sys.stdout)


main()
