"""Names that programs for Modal import from this module."""

from .app.image import Image

__all__ = ["Image"]
