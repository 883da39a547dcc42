"""Reads the dates that options take, as common/dates.h describes them."""

from __future__ import annotations

import datetime
import re

from .. import _client as skep

_DATE = re.compile(
    r"(\d{4})-(\d\d)-(\d\d)[Tt ](\d\d):(\d\d)(?::(\d\d)(?:[.,](\d{1,9}))?)?"
    r" ?(?:[Zz]|UTC|GMT|([+-])(\d\d)(?::?(\d\d))?)"
)


def _parse(text: str) -> datetime.datetime | None:
    if re.fullmatch(r"@\d+", text):
        return datetime.datetime.fromtimestamp(int(text[1:]), datetime.timezone.utc)
    found = _DATE.fullmatch(text)
    if found is None:
        return None
    *clock, fraction, sign, offset_hours, offset_minutes = found.groups("0")
    year, month, day, hour, minute, second = map(int, clock)
    offset = datetime.timedelta(hours=int(offset_hours), minutes=int(offset_minutes))
    zone = datetime.timezone(-offset if sign == "-" else offset)
    microsecond = int(fraction.ljust(3, "0")[:3]) * 1000
    return datetime.datetime(year, month, day, hour, minute, second, microsecond, zone)


def parse(option: str, text: str) -> datetime.datetime:
    try:
        if date := _parse(text):
            return date
        if _parse(text + "Z"):
            raise skep.Invalid(
                f'--{option}: "{text}" has no time zone; append Z for UTC, or an offset such as '
                "+01:00"
            )
    except (ValueError, OverflowError, OSError):
        pass
    raise skep.Invalid(
        f'--{option}: "{text}" is not a time such as 2027-01-31T08:30:00Z (RFC 3339)'
    )
