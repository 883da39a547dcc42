"""Strict mypy and pyright accept the manual's examples that use an App, a Sandbox or from_name.

They also judge typed_app.py, and see the package as it is installed from its wheel.

An example without `import skep` continues the page's previous example. The first example of a page
may also assume `skep` and `app`. Other packages are replaced by modules whose every name is Any.
"""

from __future__ import annotations

import ast
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import textwrap
import unittest
import zipfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
PACKAGE = ROOT / "clients/python"
TOOL = str(ROOT / "tests/lint/tool.sh")
PYTHON_VERSION = "3.11"
CHECK_SECONDS = 240
BLOCK = re.compile(r"(?ms)^( *)```(?:py|python)\n(.*?)^\1```")
SELECTED = re.compile(
    r"\bApp\(|\bapp\.(function|cls|run)\b|\bSandbox\b|\.sandbox\(|\bbox\.|from_name"
)
PREAMBLE = 'import skep; app = skep.App("example")'
ANY_MODULE = "from typing import Any\n\ndef __getattr__(name: str) -> Any: ...\n"


def programs_of(page: str) -> list[str]:
    """Each line of a program has the number that it has in the page."""
    programs: list[list[str]] = []
    for block in BLOCK.finditer(page):
        code = re.sub(r"(?m)^import modal$", "import skep as modal", textwrap.dedent(block[2]))  # as with --as-modal
        if not SELECTED.search(code):
            continue
        if re.search(r"(?m)^(import|from) skep\b", code):
            programs.append([])
        elif not programs:
            programs.append([PREAMBLE])
        lines = programs[-1]
        lines += [""] * (page.count("\n", 0, block.start(2)) - len(lines))
        lines += code.splitlines()
    return ["\n".join(lines) + "\n" for lines in programs]


def other_modules_of(program: str) -> set[str]:
    names = set()
    for node in ast.walk(ast.parse(program)):
        if isinstance(node, ast.Import):
            names.update(alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom) and node.module:
            names.add(node.module)
    known = {*sys.stdlib_module_names, "skep"}
    return {name for name in names if name.partition(".")[0] not in known}


class Examples(unittest.TestCase):
    folder: Path

    @classmethod
    def setUpClass(cls) -> None:
        cls.folder = Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        subprocess.run([sys.executable, "-B", PACKAGE / "skep_build.py", cls.folder], check=True)
        with zipfile.ZipFile(next(cls.folder.glob("*.whl"))) as wheel:
            wheel.extractall(cls.folder / "site-packages")
        (cls.folder / "examples").mkdir()
        shutil.copy(Path(__file__).with_name("typed_app.py"), cls.folder / "examples")
        for page in [ROOT / "README.md", *ROOT.glob("docs/**/*.md")]:
            stem = re.sub(r"\W", "_", str(page.relative_to(ROOT)))
            for number, program in enumerate(programs_of(page.read_text("utf-8")), 1):
                (cls.folder / f"examples/{stem}_{number}.py").write_text(program, "utf-8")
                for module in other_modules_of(program):
                    cls.stub(module)

    @classmethod
    def stub(cls, module: str) -> None:
        folder = cls.folder / "stubs"
        for part in module.split("."):
            folder /= part
            folder.mkdir(parents=True, exist_ok=True)
            (folder / "__init__.pyi").write_text(ANY_MODULE)

    def accepts(self, command: list[str], **variables: str) -> None:
        done = subprocess.run(
            command,
            cwd=self.folder,
            env={**os.environ, "PYTHONPATH": str(self.folder / "site-packages"), **variables},
            capture_output=True,
            text=True,
            timeout=CHECK_SECONDS,
        )
        self.assertEqual(done.returncode, 0, f"\n{done.stdout}{done.stderr}")

    def test_the_search_finds_the_examples(self) -> None:
        found = {path.stem for path in self.folder.glob("examples/*.py")}
        for page in ("README", "docs_reference_python_apps", "docs_tutorials_first_app"):
            self.assertIn(f"{page}_md_1", found)

    def test_mypy_accepts_them(self) -> None:
        options = ["--strict", f"--python-version={PYTHON_VERSION}"]
        command = [TOOL, "mypy", *options, "--cache-dir", os.devnull, "examples"]
        self.accepts(command, MYPYPATH="stubs")

    def test_pyright_accepts_them(self) -> None:
        settings = {
            "include": ["examples"],
            "typeCheckingMode": "strict",
            "pythonVersion": PYTHON_VERSION,
            "stubPath": "stubs",
            "reportMissingModuleSource": False,  # The other packages have only their stubs.
        }
        (self.folder / "pyrightconfig.json").write_text(json.dumps(settings))
        self.accepts([TOOL, "pyright", "--pythonpath", sys.executable, "--project", "."])
