"""Numbers for people, as common/readable.c writes them. The end of a field's key is its unit."""

from __future__ import annotations

import time

_DATES_FROM_MS = 10**12  # in 2001; no duration is as long
_UNITS = ("bytes", "ms", "us", "millis", "milli")
_TIME_UNITS = ((86400, "d"), (3600, "h"), (60, "m"), (1, "s"))


def _amount(amount: float, unit: str) -> str:
    is_whole = amount >= 99.95 or int(amount * 10 + 0.5) % 10 == 0
    if is_whole:
        return f"{amount:.0f}{unit}"
    return f"{amount:.1f}{unit}"


def size(count: float) -> str:
    for unit in ("B", "Ki", "Mi", "Gi", "Ti", "Pi"):
        if count < 1023.5:
            return _amount(count, unit)
        count /= 1024
    return _amount(count, "Ei")


def duration(us: int) -> str:
    if us < 1000:
        return _amount(us, "us")
    if us < 999_500:
        return _amount(us / 1000, "ms")
    if us < 59_950_000:
        return _amount(us / 1_000_000, "s")

    seconds = (us + 500_000) // 1_000_000
    at = next(at for at, (length, _) in enumerate(_TIME_UNITS) if seconds >= length)
    (large, large_unit), (small, small_unit) = _TIME_UNITS[at : at + 2]
    text = f"{seconds // large}{large_unit}"
    if rest := seconds % large // small:
        text += f"{rest}{small_unit}"
    return text


def date(unix_ms: int) -> str:
    try:
        day = time.localtime(unix_ms // 1000)
    except (OverflowError, OSError):
        return str(unix_ms)
    is_today = day[:3] == time.localtime()[:3]
    return time.strftime("%H:%M:%S" if is_today else "%Y-%m-%d %H:%M", day)


def _unit(key: str) -> str | None:
    stem, _, last = key.rpartition("_")
    if stem and last in _UNITS and key != "rate_milli":  # "rate" stands beside that field.
        return last
    return None


def label(key: str) -> str:
    """The key without its unit."""
    if _unit(key) is None:
        return key
    return key.rpartition("_")[0]


def number(key: str, value: int) -> str:
    unit = _unit(key)
    if "bytes" in (key, unit):
        return size(value)
    if unit is None:
        return str(value)
    if unit == "us":
        return duration(value)
    if unit != "ms":
        return f"{value // 1000}.{value % 1000:03}".rstrip("0").removesuffix(".")
    if value == 0:
        return "-"
    if value >= _DATES_FROM_MS:
        return date(value)
    return duration(value * 1000)
