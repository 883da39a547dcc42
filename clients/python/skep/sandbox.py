"""Names that programs for Modal import from this module."""

from .app.sandbox import Sandbox

__all__ = ["Sandbox"]
