"""Checks the options of calls, spawns and maps."""

from __future__ import annotations

import math
import os
import re

from .errors import Invalid

TYPE_CHECKING = False
if TYPE_CHECKING:
    from datetime import datetime

    from .aliases import Duration, Output, Trace

KEY_BYTES_MAX = 128
_UNIT_S = {"ms": 0.001, "s": 1, "min": 60, "m": 60, "h": 3600, "d": 86400}
_AMOUNT = r"(\d+(?:\.\d+)?) ?(ms|s|min|m|h|d)"


def seconds_of(name: str, value: Duration) -> float:
    """The seconds of the duration in the option `name`."""
    if hasattr(value, "total_seconds"):
        value = value.total_seconds()
    if isinstance(value, str) and re.fullmatch(f"(?:{_AMOUNT})+", value):
        return sum(float(number) * _UNIT_S[unit] for number, unit in re.findall(_AMOUNT, value))
    if isinstance(value, (int, float)) and 0 <= value < math.inf:
        return value
    raise Invalid(
        f"{name}: {value!r} is not a duration: "
        'give seconds, a timedelta, or a string such as "1h30m"'
    )


def milliseconds_of(name: str, value: Duration) -> int:
    """At least 1, since 0 means "not given" to the cluster."""
    return max(1, round(seconds_of(name, value) * 1000))


def timeout_of(timeout: Duration | None) -> float:
    """In seconds; infinite for None."""
    return math.inf if timeout is None else seconds_of("timeout", timeout)


def checked_key(key: str, room: int = 0) -> str:
    """room: the bytes that must remain for a suffix."""
    limit = KEY_BYTES_MAX - room
    is_text = isinstance(key, str) and key.isprintable() and key == key.strip()
    if not is_text or not 1 <= len(key.encode()) <= limit:
        raise Invalid(
            f"key: {key!r} is not 1 to {limit} bytes of printable text "
            "without leading or trailing spaces"
        )
    return key


def key_or_random(key: str | None) -> str:
    return os.urandom(16).hex() if key is None else checked_key(key)


def checked_output(output: Output) -> Output:
    if output not in ("auto", "bytes", "text", "json"):
        raise Invalid(f"output: {output!r} is not one of auto, bytes, text, json")
    return output


class SpawnOptions:
    """The options of a spawn, or of each spawn of a map."""

    once = False  # A function without retries does not run again after a crash.
    fails_fast = False  # If the cluster refuses the first try, there is no second try.

    def __init__(
        self,
        *,
        priority: int | None,
        deadline: Duration | None,
        ttl: Duration | None,
        timeout: Duration | None,
        detach: bool,
        trace: Trace | None,
        delay: Duration | None = None,
        at: datetime | None = None,
    ) -> None:
        self.detach = detach
        self.trace = trace
        self.fields: dict[str, int] = {}  # those that were given, under the cluster's names
        durations = {"delay": delay, "deadline": deadline, "ttl": ttl, "timeout": timeout}
        for name, value in durations.items():
            if value is not None:
                self.fields[f"{name}_ms"] = milliseconds_of(name, value)
        if at is not None:
            if not callable(getattr(at, "timestamp", None)):
                raise Invalid(f"at: {at!r} is not a datetime")
            self.fields["at_ms"] = round(at.timestamp() * 1000)
        if priority is not None:
            self.fields["priority"] = priority
