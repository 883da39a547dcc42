"""The trace context of a nested call or spawn."""

from __future__ import annotations

import sys

from . import base, errors

if base.TYPE_CHECKING:
    from typing import Any

    from .handler import Context

STATE_CHARS_MAX = 4096  # The agent validates the context, and shortens it further.


def of_current_span() -> dict[str, str]:
    """Empty unless the function has loaded OpenTelemetry and has a span."""
    library: Any = sys.modules.get("opentelemetry.trace")
    span = library.get_current_span().get_span_context() if hasattr(library, "get_current_span") else None
    if span is None or not span.is_valid:
        return {}
    return {"traceparent": f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}",
            "tracestate": span.trace_state.to_header() if span.trace_state else ""}


def header_of(carrier: Any, name: str) -> str:
    return ",".join(str(value) for key, value in carrier.items() if value and str(key).lower() == name).strip()


def encode(given: object, context: Context | None) -> bytes:
    """given: the option `trace`; context: of the invocation that asks, or None."""
    carrier = of_current_span() or getattr(context, "trace", {}) if given is None else {"traceparent": given} if isinstance(given, str) else given
    if not hasattr(carrier, "items"):  # The headers of Flask are not a Mapping.
        raise errors.Invalid(f"trace: {given!r} is neither a traceparent nor a mapping of headers")
    parent, state = header_of(carrier, "traceparent"), header_of(carrier, "tracestate")
    if parent[base.TRACE_PARENT_BYTES :].startswith("-") and not parent.startswith("00"):
        parent = parent[: base.TRACE_PARENT_BYTES]  # Later versions may add fields.
    if len(parent) != base.TRACE_PARENT_BYTES or not parent.isascii():
        return b""
    return (parent + state if len(state) <= STATE_CHARS_MAX and state.isascii() else parent).encode()
