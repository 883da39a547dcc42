"""Names that programs for Modal import from this module."""

from .app.secret import Secret

__all__ = ["Secret"]
