"""The names of the argument types. Only type checkers and annotations load this module."""

from __future__ import annotations

import datetime
import os
from collections.abc import Iterable, Sequence
from typing import Literal, Protocol, Union


class Headers(Protocol):
    """The headers of Flask and of http.server are not mappings."""

    def items(self) -> Iterable[tuple[str, str]]: ...


Duration = Union[float, str, datetime.timedelta]  # seconds, or a string such as "1h30m"
Output = Literal["auto", "bytes", "text", "json"]
Trace = Union[str, Headers]  # a W3C traceparent, or headers with traceparent and tracestate
# A line for sh, or a program and its arguments.
Command = Union[str, Sequence[Union[str, "os.PathLike[str]"]]]
