"""Has each Python process of an instance take part in its memory snapshot (clients/python/skep/_runner/snapshot_process.py).

The runners put this file's directory first on PYTHONPATH. Any version of Python may read this file.
"""

import os
import sys

folder = os.path.dirname(__file__)

# The function or the image may have a module of this name, which must still run.
sys.path[:] = [path for path in sys.path if path != folder]
own = sys.modules.pop(__name__)
try:
    __import__(__name__)
except ImportError as error:
    if getattr(error, "name", __name__) != __name__:
        raise
finally:
    sys.modules.setdefault(__name__, own)
    sys.path.insert(0, folder)  # Some libraries make the PYTHONPATH of their workers from sys.path.
    if sys.version_info >= (3, 8):
        package = sys.modules["_skep_snapshot"] = type(sys)("_skep_snapshot")
        package.__path__ = [os.path.dirname(folder) + "/clients/skep/_runner"]
        __import__("_skep_snapshot.snapshot_process").snapshot_process.begin()
