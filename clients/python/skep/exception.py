"""The errors of `skep`, under the names that programs for Modal catch."""

from __future__ import annotations

import skep

Error = skep.Error
InvalidError = skep.Invalid
TimeoutError = FunctionTimeoutError = skep.Timeout
OutputExpiredError = skep.Gone
AuthError = PermissionDeniedError = skep.Denied
ResourceExhaustedError = skep.Busy
ConnectionError = skep.Unreachable
ExecutionError = skep.Failed
InternalFailure = skep.Crashed


class NotFoundError(skep.Invalid):
    """No function, application or object has that name."""

    code = "NOT_FOUND"


class AlreadyExistsError(skep.Invalid):
    code = "EXISTS"


class SandboxTimeoutError(skep.Timeout):
    """The sandbox has ended by its timeout."""


class SandboxTerminatedError(skep.Gone):
    """The sandbox was terminated."""
