"""The errors of `skep`, under the names that programs for Modal catch."""

from __future__ import annotations

import skep

Error = skep.Error
InvalidError = ConflictError = SerializationError = DeserializationError = RequestSizeError = ImageBuildError = skep.Invalid
TimeoutError = FunctionTimeoutError = ExecTimeoutError = skep.Timeout
OutputExpiredError = skep.Gone
AuthError = PermissionDeniedError = skep.Denied
ResourceExhaustedError = skep.Busy
ConnectionError = skep.Unreachable
ExecutionError = RemoteError = skep.Failed
InternalFailure = skep.Crashed
InternalError = ServiceError = skep.Unknown
SandboxFilesystemError = OSError
SandboxFilesystemNotFoundError = FileNotFoundError
SandboxFilesystemIsADirectoryError = IsADirectoryError
SandboxFilesystemNotADirectoryError = NotADirectoryError
SandboxFilesystemPermissionError = PermissionError
SandboxFilesystemPathAlreadyExistsError = FileExistsError
InputCancellation = SystemExit  # what a plain function gets when its call is over


class NotFoundError(skep.Invalid):
    """No function, application or object has that name."""

    code = "NOT_FOUND"


class AlreadyExistsError(skep.Invalid):
    code = "EXISTS"


class SandboxTimeoutError(skep.Timeout):
    """The sandbox has ended by its timeout."""


class SandboxTerminatedError(skep.Gone):
    """The sandbox was terminated."""
