"""Names that programs for Modal import from this module."""

from .app.volume import FileEntry, FileEntryType, Volume

__all__ = ["FileEntry", "FileEntryType", "Volume"]
