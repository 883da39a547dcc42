"""With this directory first on the path, `import modal` gives Skep: see skep/app/alias.py.

This file is no part of Modal's client. It imports the package skep that contains it, so Skep need
not be installed in the program's environment.
"""

import os
import sys

if "skep" not in sys.modules:
    _root = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    sys.path.insert(0, _root)
    import skep  # noqa: F401

    sys.path.append(sys.path.pop(0))  # for the children of multiprocessing

from skep.app import alias as _alias  # noqa: E402

if __name__ == "__main__":
    _alias.main()
_alias.install(sys.modules[__name__])
