#include "common/runner/runner_trace.h"

#include "common/check.h"

#include <endian.h>
#include <string.h>

enum { FLAG_COLD = 1, FLAG_SCHEDULED = 2 };

static uint8_t *u64_put(uint8_t *at, uint64_t value)
{
    const uint64_t little = htole64(value);
    memcpy(at, &little, sizeof little);
    return at + sizeof little;
}

static bool has_valid_sizes(const struct runner_trace *t)
{
    return t->context.size == 0 ? t->scheduled_ms != 0
                                : t->context.size >= TRACE_PARENT_BYTES &&
                                      t->context.size <= TRACE_CONTEXT_BYTES_MAX;
}

struct bytes runner_trace_encode(const struct runner_trace *t, uint8_t room[RUNNER_TRACE_BYTES_MAX])
{
    if (t->context.size == 0 && t->scheduled_ms == 0) {
        return bytes_of(nullptr, 0);
    }
    CHECK(has_valid_sizes(t));
    uint8_t *at = u64_put(room, t->queue_us);
    *at++ = (uint8_t)((t->cold ? FLAG_COLD : 0) | (t->scheduled_ms != 0 ? FLAG_SCHEDULED : 0));
    at = t->scheduled_ms != 0 ? u64_put(at, t->scheduled_ms) : at;
    if (t->context.size > 0) {
        memcpy(at, t->context.data, t->context.size);
    }
    return bytes_of(room, (size_t)(at - room) + t->context.size);
}

bool runner_trace_is_valid(struct bytes trace)
{
    const struct runner_trace t = runner_trace_decode(trace);
    return has_valid_sizes(&t);
}

struct runner_trace runner_trace_decode(struct bytes trace)
{
    if (trace.size == 0) {
        return (struct runner_trace){};
    }
    struct reader r = reader_of(trace);
    struct runner_trace t = {.queue_us = reader_u64(&r)};
    const uint8_t flags = reader_u8(&r);
    t.cold = (flags & FLAG_COLD) != 0;
    t.scheduled_ms = (flags & FLAG_SCHEDULED) != 0 ? reader_u64(&r) : 0;
    t.context = r.rest;
    return r.failed ? (struct runner_trace){} : t;
}
