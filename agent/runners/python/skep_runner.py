"""Starts the Python runner (clients/python/skep/_runner), with the channel to the agent on descriptor 3:

    python3 -I -B skep_runner.py DIR FILE.py:FUNCTION

The runner imports its directories of the package as skep_runner._runner and skep_runner._caller, because
the name skep may belong to a module of the function.
"""

from __future__ import annotations

import importlib.util
import os
import sys
from types import ModuleType

if sys.version_info < (3, 10):
    sys.exit("skep-runner: %s is Python %d.%d, but functions need 3.10 or later" % (sys.executable, *sys.version_info[:2]))

PACKAGE = os.path.dirname(os.path.abspath(__file__)) + "/clients/skep"
# Modules whose names start so are read only with that variable.
OPTIONAL = {"web": "SKEP_WEB", "snapshot": "SKEP_SNAPSHOT", "batch": "SKEP_BATCH", "variables": "SKEP_VARIABLES"}


class Importer:
    """Reads the sources at once, so that a runner never meets a module of another version after an upgrade."""

    def __init__(self) -> None:
        unused = tuple(start for start, variable in OPTIONAL.items() if variable not in os.environ)
        self.sources: dict[str, tuple[str, bytes]] = {}  # the path and text of each module
        self.read("skep", f"{PACKAGE}/__init__.py")
        self.sources["skep_runner"] = f"{PACKAGE}/__init__.py", b""
        for directory in ("_runner", "_caller"):
            for file in os.listdir(f"{PACKAGE}/{directory}"):
                if file.endswith(".py") and not file.startswith(unused):
                    name = f"skep_runner.{directory}.{file[:-3]}".removesuffix(".__init__")
                    self.read(name, f"{PACKAGE}/{directory}/{file}")

    def read(self, name: str, path: str) -> None:
        fd = os.open(path, os.O_RDONLY)
        self.sources[name] = path, b"".join(iter(lambda: os.read(fd, 1 << 16), b""))
        os.close(fd)

    def find_spec(self, name: str, path: object = None, target: object = None) -> object:
        if name not in self.sources:
            return None
        spec = importlib.util.spec_from_file_location(name, self.sources[name][0], loader=self)
        return importlib.import_module("skep_runner._runner.imports").choose_skep(spec) if name == "skep" else spec

    def is_package(self, name: str) -> bool:
        return self.sources[name][0].endswith("/__init__.py")

    def create_module(self, spec: object) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        path, source = self.sources[module.__name__]
        exec(compile(source, path, "exec", dont_inherit=True), module.__dict__)


sys.meta_path.insert(0, Importer())
from skep_runner._runner.base import Final, lazy, leave  # noqa: E402, F401  A copy of the client looks for Final here.

if __name__ == "__main__":
    from skep_runner._runner.main import main

    leave(main(sys.argv))
