"""Names that programs for Modal import from this module."""

from .app.process import StreamType

__all__ = ["StreamType"]
