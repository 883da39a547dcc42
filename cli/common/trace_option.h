/* The trace context of `skep call` and `skep spawn`.
 *
 * Thread: any, while no thread changes the environment. */
#ifndef CLI_COMMON_TRACE_OPTION_H
#define CLI_COMMON_TRACE_OPTION_H

#include "common/status.h"
#include "common/trace_context.h"

/* Makes *out in *room from --traceparent, or with option NULL from TRACEPARENT. TRACESTATE goes
 * with it, unless TRACEPARENT names another trace. INVALID only for the option. */
struct status trace_option_read(const char *option, struct trace_context *room, struct bytes *out,
                                struct errmsg *msg);

#endif
