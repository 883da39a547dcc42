"""Makes the pip layer a site directory of every Python that a function starts, so that the layer's .pth files are read.

The agent puts this file's directory on PYTHONPATH. The runner of handlers ignores that variable, and reads the layer itself.
"""

import os
import site
import sys

site.addsitedir("/opt/packages")

# A layer or an image may have a module of this name, which must still run.
sys.path.remove(os.path.dirname(__file__))
own = sys.modules.pop(__name__)
try:
    __import__(__name__)
except ImportError as error:
    if error.name != __name__:
        raise
finally:
    sys.modules.setdefault(__name__, own)
