"""`python3 launch.py WORDS` is `python -m skep WORDS` with this copy of the package, whatever is installed.

The package may be in a read-only directory, so its bytecode goes into the user's cache. That of other modules stays where it is.
"""

from __future__ import annotations

import os
import sys
import types
from importlib import machinery

_ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
_CACHE = os.path.join(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"), "skep", "bytecode")


class _Loader(machinery.SourceFileLoader):
    def get_code(self, fullname: str) -> types.CodeType | None:
        before, sys.pycache_prefix = sys.pycache_prefix, _CACHE
        try:
            return super().get_code(fullname)
        finally:
            sys.pycache_prefix = before


def _finder(path: str) -> machinery.FileFinder:
    if not f"{path}{os.sep}".startswith(os.path.join(_ROOT, "skep", "")):
        raise ImportError
    return machinery.FileFinder(path, (_Loader, [".py"]))


if __name__ == "__main__":
    from importlib import util

    sys.path[:] = [path for path in sys.path if os.path.realpath(path) != os.path.realpath(os.path.dirname(__file__))]
    sys.path_hooks.insert(0, _finder)
    init = os.path.join(_ROOT, "skep", "__init__.py")
    spec = util.spec_from_file_location("skep", init, loader=_Loader("skep", init))
    assert spec is not None and spec.loader is not None
    spec.loader.exec_module(sys.modules.setdefault("skep", util.module_from_spec(spec)))
    sys.path.append(_ROOT)  # for the children of multiprocessing
    from skep._cli.main import main

    sys.exit(main(sys.argv[1:]))
