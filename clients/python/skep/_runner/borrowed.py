"""Names the modules that the function has taken from the node's packages."""

from __future__ import annotations

import sys

NAMES_BYTES_MAX = 100


def notice(names: set[str]) -> str:
    found = []
    for name in sorted(names):
        try:
            path = object.__getattribute__(sys.modules[name], "__file__")  # A lazy module must not be loaded.
        except (AttributeError, KeyError):
            continue
        if isinstance(path, str) and path.startswith("/usr/") and "-packages/" in path and (top := name.partition(".")[0]) not in found and top[:1] != "_":
            found.append(top)
    shown = [name for i, name in enumerate(found) if len(", ".join(found[:i + 1])) <= NAMES_BYTES_MAX]
    more = f" and {len(found) - len(shown)} more" if shown != found else ""
    return (f"imports {', '.join(shown)}{more} from the node's Python packages, which can differ between nodes; "
            "list what it needs in packages.python, and set packages.isolated: true") if found else ""
