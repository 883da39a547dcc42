"""The errors of `skep`, under the names that programs for Modal catch."""

from __future__ import annotations

import skep

from ._caller import sandbox_errors as _sandbox_errors

Error = skep.Error
InvalidError = ConflictError = SerializationError = DeserializationError = RequestSizeError = skep.Invalid
TimeoutError = FunctionTimeoutError = ExecTimeoutError = skep.Timeout
OutputExpiredError = skep.Gone
AuthError = PermissionDeniedError = skep.Denied
ResourceExhaustedError = skep.Busy
ConnectionError = skep.Unreachable
ExecutionError = RemoteError = skep.Failed
InternalFailure = skep.Crashed
InternalError = ServiceError = skep.Unknown
SandboxTimeoutError = _sandbox_errors.SandboxTimeoutError
SandboxTerminatedError = _sandbox_errors.SandboxTerminatedError
SandboxFilesystemError = OSError
SandboxFilesystemNotFoundError = FileNotFoundError
SandboxFilesystemDirectoryNotEmptyError = _sandbox_errors.SandboxFilesystemDirectoryNotEmptyError
SandboxFilesystemIsADirectoryError = IsADirectoryError
SandboxFilesystemNotADirectoryError = NotADirectoryError
SandboxFilesystemPermissionError = PermissionError
SandboxFilesystemPathAlreadyExistsError = FileExistsError
InputCancellation = SystemExit  # what a plain function gets when its call is over


class NotFoundError(skep.Invalid):
    """No function, application or object has that name."""

    code = "NOT_FOUND"


class AlreadyExistsError(skep.Invalid):
    """An object of that name exists already."""

    code = "EXISTS"


class ImageBuildError(skep.Invalid, skep.Failed):
    """A deploy has failed, usually in the build of an image."""

    image_id = ""  # A failed build leaves no image.
