"""Names that programs for Modal import from this module."""

from ._client.container_process import ContainerProcess

__all__ = ["ContainerProcess"]
