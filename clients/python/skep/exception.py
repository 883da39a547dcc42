"""The errors of `skep`, under the names that programs for Modal catch."""

from __future__ import annotations

import skep

from ._caller.sandbox_errors import (
    SandboxTerminatedError as SandboxTerminatedError,
    SandboxTimeoutError as SandboxTimeoutError,
)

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
