/* What an INVOKE tells a runner about the origin of a traced or scheduled invocation:
 *
 *     u64 queue_us, u8 flags (1: cold, 2: scheduled), u64 scheduled_ms if it is scheduled,
 *     the trace context (common/trace_context.h), which only a scheduled invocation may lack
 *
 * Thread: any; no shared state. */
#ifndef COMMON_RUNNER_RUNNER_TRACE_H
#define COMMON_RUNNER_RUNNER_TRACE_H

#include "common/trace_context.h"

enum {
    RUNNER_TRACE_HEAD_BYTES = 9,
    RUNNER_TRACE_BYTES_MAX = RUNNER_TRACE_HEAD_BYTES + 8 + TRACE_CONTEXT_BYTES_MAX,
};

struct runner_trace {
    struct bytes context;
    uint64_t queue_us;     /* how long the attempt has waited for an instance */
    bool cold;             /* it has waited for the start of an instance */
    uint64_t scheduled_ms; /* the Unix time for which the run was scheduled; 0: it was not */
};

/* t->context must be a valid context, or empty. Returns the bytes, which lie in `room`. They are
 * empty if there is neither a context nor a scheduled time. */
struct bytes runner_trace_encode(const struct runner_trace *t,
                                 uint8_t room[RUNNER_TRACE_BYTES_MAX]);
/* Whether the bytes have the format above. The context itself is not parsed. */
bool runner_trace_is_valid(struct bytes trace);
/* Decodes the trace of a frame, and borrows from it. All zeros for a frame without a trace. */
struct runner_trace runner_trace_decode(struct bytes trace);

#endif
