"""The errors of `Sandbox.wait` and of its files. Their public names are in skep.exception."""

from __future__ import annotations

from .errors import Gone, Timeout


class SandboxTimeoutError(Timeout):
    """The sandbox has ended by its timeout."""

    __module__ = "skep.exception"


class SandboxFilesystemDirectoryNotEmptyError(OSError):
    """The directory has entries, and so is removed only with `recursive=True`."""

    __module__ = "skep.exception"


class SandboxTerminatedError(Gone):
    """The sandbox was terminated, was idle for too long, or was lost."""

    __module__ = "skep.exception"
