"""Handlers that show their trace context, or hand it on."""

import asyncio
import sys
import threading
import types

import skep

both, arrived = threading.Barrier(2), []


def shows(payload: bytes, context):
    return [context.trace, context.queue_us, context.cold, len(payload)]


def batch(payloads, contexts):
    return [context.trace for context in contexts]


def on_threads(payload):
    both.wait()
    return skep.function("child").call(payload)


async def on_a_loop(payload):
    arrived.append(payload)
    while len(arrived) < 2:
        await asyncio.sleep(0)
    return await skep.function("child").acall(payload)


def asks(how):
    child = skep.function("child")
    if "span" in how:
        state = types.SimpleNamespace(to_header=lambda: "own=1")
        span = types.SimpleNamespace(is_valid=how["span"] > 0, trace_id=7, span_id=how["span"], trace_flags=1, trace_state=state)
        sys.modules["opentelemetry.trace"] = types.SimpleNamespace(get_current_span=lambda: types.SimpleNamespace(get_span_context=lambda: span))
    options = how.get("options", {})
    return next(child.map([1], **options)) if how["by"] == "map" else getattr(child, how["by"])(1, **options)


def wsgi(environ, start_response):
    start_response("200 OK", [])
    return [f"{environ.get('HTTP_TRACEPARENT')} {environ.get('HTTP_TRACESTATE')}".encode()]


def scheduled(payload, context):
    return [context.scheduled_time, context.trace, context.queue_us]


def wsgi_scheduled(environ, start_response):
    start_response("200 OK", [])
    return [str(environ.get("HTTP_SKEP_SCHEDULED_TIME")).encode()]
