"""Orders sys.path for a function: the standard library, the layer of Python packages, and then the interpreter's own packages.

The layer is a virtual environment (cli/packages/programs/site_tree.py). This module serves the processes that another interpreter than its
bin/python has started: the runner, the scripts of conda and Debian, and an image's Python. These may be older than the runner requires.
"""

import os
import site
import sys

LAYER = "/opt/packages"


def layer_settings() -> "dict[str, str]":
    """Empty without a layer, and for the layer of an older revision, which is a plain directory on PYTHONPATH."""
    if LAYER not in sys.path or not os.path.exists(LAYER + "/pyvenv.cfg"):
        return {}
    with open(LAYER + "/pyvenv.cfg", encoding="utf-8") as file:
        return {key.strip(): value.strip() for key, _, value in (line.partition("=") for line in file)}


def forget(folders: "list[str]") -> None:
    """Drops what the .pth files of these directories have imported."""
    prefixes = tuple(folder + "/" for folder in folders)
    names = [name for name, module in list(sys.modules.items()) if name != "__main__"
             and any(path.startswith(prefixes) for path in [getattr(module, "__file__", None) or "", *getattr(module, "__path__", ())])]
    sys.meta_path[:] = [finder for finder in sys.meta_path if getattr(finder, "__module__", None) not in names]
    for name in names:
        del sys.modules[name]


def arrange(settings: "dict[str, str]") -> None:
    folder = "%s/lib/python%s/site-packages" % (LAYER, settings.get("version"))
    if settings:
        sys.path[:] = [path for path in sys.path if path != LAYER]
    if sys.prefix == LAYER:
        return
    end = max((i + 1 for i, path in enumerate(sys.path) if path.endswith("/lib-dynload")), default=len(sys.path))
    others = sys.path[end:]
    if os.environ.get("SKEP_NODE_PACKAGES") == "hidden" and sys.prefix == sys.base_prefix:
        forget(others)
        others = []
        del sys.path[end:]
    if settings:
        sys.path.insert(end, folder)
        site.addsitedir(folder)
        sys.path.sort(key=others.__contains__)
    elif LAYER in sys.path:
        site.addsitedir(LAYER)
