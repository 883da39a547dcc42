"""The directories of the Python package import each other in one direction, and ruff formats it.

usage: python_package.py [--fix]

An import that must go upward has `# lint: allow upward-import: REASON` in the comment above it.
Imports under TYPE_CHECKING never run, so they are free. With --fix, ruff rewrites the files.
"""

from __future__ import annotations

import ast
import importlib.util
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

HERE = Path(__file__).resolve().parent
PYTHON = HERE.parents[1] / "clients/python"
UNFORMATTED = HERE / "unformatted_python.txt"

# A module may import from its own directory, and from the directories with a lower number.
LEVELS = {"_caller": 0, "_client": 1, "_runner": 1, "app": 2, "_cli": 3}
ALLOWANCE = re.compile(r"# lint: allow upward-import: *\w")


def directory_of(module: str) -> str:
    """`skep` itself and its other modules count as app/, whose names they offer."""
    name = module.removeprefix("skep").removeprefix(".").partition(".")[0]
    if name == "__main__":
        return "_cli"
    return name if name in LEVELS else "app"


def executed(node: ast.AST) -> Iterator[ast.AST]:
    """As ast.walk, without the blocks for type checkers."""
    yield node
    children: Iterator[ast.AST] = ast.iter_child_nodes(node)
    if isinstance(node, ast.If) and ast.unparse(node.test).rpartition(".")[2] == "TYPE_CHECKING":
        children = iter(node.orelse)
    for child in children:
        yield from executed(child)


def imported_by(node: ast.AST, package: str) -> list[str]:
    """The absolute names of what a statement, or a call with a constant name, imports."""
    if isinstance(node, ast.Import):
        return [alias.name for alias in node.names]
    if isinstance(node, ast.ImportFrom):
        source = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
        return [f"{source}.{alias.name}" for alias in node.names]
    if not isinstance(node, ast.Call) or not node.args:
        return []
    imports = ast.unparse(node.func).endswith(("import_module", "__import__"))
    if imports and isinstance(node.args[0], ast.Constant):
        return [importlib.util.resolve_name(str(node.args[0].value), package)]
    return []


def is_allowed(lines: list[str], number: int) -> bool:
    for line in reversed(lines[: number - 1]):
        if not line.lstrip().startswith("#"):
            return False
        if ALLOWANCE.search(line):
            return True
    return False


def upward_imports(path: str, text: str) -> Iterator[str]:
    """path: from clients/python, such as skep/app/image.py."""
    module = path.removesuffix(".py").replace("/", ".")
    own, lines = directory_of(module), text.split("\n")
    for node in executed(ast.parse(text, path)):
        names = imported_by(node, module.rpartition(".")[0])
        used = {directory_of(name) for name in names if name.partition(".")[0] == "skep"}
        for directory in sorted(used - {own}):
            if LEVELS[directory] >= LEVELS[own] and not is_allowed(lines, node.lineno):
                place = f"clients/python/{path}:{node.lineno}"
                yield f"{place}: upward-import: {own}/ must not import {directory}/"


def format_faults(unformatted: set[str], exempt: set[str]) -> Iterator[str]:
    for path in sorted(unformatted - exempt):
        yield f"clients/python/{path}: format: run `python3 tests/lint/python_package.py --fix`"
    for path in sorted(exempt - unformatted):
        yield f"tests/lint/{UNFORMATTED.name}: format: {path} is formatted or gone: remove its line"


def ruff_format(paths: list[str], *options: str) -> str:
    settings = ["--isolated", "--no-cache", "--line-length=100", "--target-version=py39"]
    command = [str(HERE / "tool.sh"), "ruff", "format", *settings, *options, *paths]
    done = subprocess.run(command, cwd=PYTHON, stdout=subprocess.PIPE, text=True, check=False)
    if done.returncode not in (0, 1):
        sys.exit(f"python_package: ruff has failed\n{done.stdout}")
    return done.stdout


def main() -> None:
    paths = sorted(path.relative_to(PYTHON).as_posix() for path in PYTHON.rglob("*.py"))
    exempt = {line for line in UNFORMATTED.read_text().splitlines() if not line.startswith("#")}
    if sys.argv[1:] == ["--fix"]:
        ruff_format([path for path in paths if path not in exempt])
    elif sys.argv[1:]:
        sys.exit("usage: python_package.py [--fix]")
    unformatted = set(re.findall(r"^--- (\S+)$", ruff_format(paths, "--diff", "--quiet"), re.M))
    faults = list(format_faults(unformatted, exempt))
    for path in paths:
        if path.startswith("skep/"):
            faults += upward_imports(path, (PYTHON / path).read_text(encoding="utf-8"))
    for fault in faults:
        print(fault)
    sys.exit(1 if faults else 0)


if __name__ == "__main__":
    main()
