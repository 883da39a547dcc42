"""Which failures of a request a disturbance explains. All others are wrong."""

import re

from app import skep
from cluster import DONE, FAILED, UNKNOWN, UNREACHABLE
from record import say

REQUEST_SECONDS = 30
DISK_ERROR = re.compile("No space left on device|Input/output error|Read-only file system")


class Interrupted(Exception):
    """A piece has no result, in a way that a disturbance explains."""


INTERRUPTIONS = (Interrupted, skep.Busy, skep.Canceled, skep.Crashed, skep.NotEnded, skep.Timeout,
                 skep.Unknown, skep.Unreachable)


def check_exit(what, code, errors):
    """Raises unless skep has succeeded. Exit code 1 has many causes, so the log gets the text."""
    if code == DONE:
        return
    assert code in (FAILED, UNREACHABLE, UNKNOWN), f"{what}: {code}: {errors[-2000:]}"
    say(f"    interrupted: {what}: {code}: {errors.strip()[-300:]!r}")
    raise Interrupted(f"exit code {code}")
