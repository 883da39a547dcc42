"""Names that programs for Modal import from this module."""

from ._client.container_process import StreamType

__all__ = ["StreamType"]
