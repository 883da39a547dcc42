"""Finds the W3C trace context of a call or spawn."""

from __future__ import annotations

import sys

from .errors import Invalid

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .aliases import Headers, Trace

HEADER_CHARS_MAX = 4096  # so that no proxy refuses the request


def current_span() -> dict[str, str]:
    """Empty unless the program has loaded OpenTelemetry and has a span."""
    get_span = getattr(sys.modules.get("opentelemetry.trace"), "get_current_span", None)
    span = get_span().get_span_context() if get_span else None
    if span is None or not span.is_valid:
        return {}
    return {
        "traceparent": f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}",
        "tracestate": span.trace_state.to_header() if span.trace_state else "",
    }


def _header(headers: Headers, name: str) -> str:
    values = [str(value) for key, value in headers.items() if value and str(key).lower() == name]
    return ",".join(values).strip()


def context_of(given: Trace | None, inherited: dict[str, str] | None = None) -> tuple[str, str]:
    """The traceparent and tracestate, which may be empty. The cluster validates them.

    Without the option `trace`, they are those of the current span, or else the inherited ones.
    """
    headers: Headers
    if given is None:
        headers = current_span() or inherited or {}
    elif isinstance(given, str):
        headers = {"traceparent": given}
    elif hasattr(given, "items"):
        headers = given
    else:
        raise Invalid(f"trace: {given!r} is neither a traceparent nor a mapping of headers")
    return _header(headers, "traceparent"), _header(headers, "tracestate")
