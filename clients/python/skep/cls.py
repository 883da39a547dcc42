"""Names that programs for Modal import from this module."""

from .app.classes import Cls, Obj, parameter

__all__ = ["Cls", "Obj", "parameter"]
