"""Gives the function's packages to every Python that the function starts.

The agent puts this file's directory on PYTHONPATH. The runner of handlers ignores that variable, and calls skep_site itself.
"""

import os
import sys

import skep_site

settings = skep_site.layer_settings()
skep_site.arrange(settings)

# A layer or an image may have a module of this name, which must still run. Debian's standard library has one too.
sys.path.remove(os.path.dirname(__file__))
own = sys.modules.pop(__name__)
layer_has_one = settings and any(os.path.exists(skep_site.LAYER + "/sitecustomize" + end) for end in ("", ".py"))
if layer_has_one:
    sys.path.insert(0, skep_site.LAYER)
try:
    __import__(__name__)
except ImportError as error:
    if error.name != __name__:
        raise
finally:
    sys.modules.setdefault(__name__, own)
    if layer_has_one:
        sys.path.remove(skep_site.LAYER)
