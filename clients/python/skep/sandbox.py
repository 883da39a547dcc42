"""Names that programs for Modal import from this module."""

from ._client.sandbox import Sandbox

__all__ = ["Sandbox"]
