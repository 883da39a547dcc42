"""Names that programs for Modal import from this module."""

from .app.process import ContainerProcess

__all__ = ["ContainerProcess"]
