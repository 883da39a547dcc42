#include "cli/common/trace_option.h"

#include <stdlib.h>
#include <string.h>

static struct bytes variable(const char *name)
{
    const char *value = getenv(name);
    return value != nullptr ? bytes_of(value, strlen(value)) : bytes_of("", 0);
}

struct status trace_option_read(const char *option, struct trace_context *room, struct bytes *out,
                                struct errmsg *msg)
{
    const struct bytes inherited = variable("TRACEPARENT"), state = variable("TRACESTATE");
    if (option == nullptr) {
        *out = trace_context_parse(inherited, &state, 1, room);
        return status_ok();
    }
    char inherited_id[TRACE_ID_STRING_BYTES], id[TRACE_ID_STRING_BYTES];
    trace_context_id(trace_context_parse(inherited, nullptr, 0, room), inherited_id);
    const struct bytes context =
        trace_context_parse(bytes_of(option, strlen(option)), &state, 1, room);
    if (context.size == 0) {
        return status_fail(msg, STATUS_INVALID,
                           "--traceparent: expected 00-TRACE-PARENT-FLAGS, with 32, 16 and 2 "
                           "lowercase hexadecimal digits and no ID of only zeros");
    }
    trace_context_id(context, id);
    *out = inherited.size == 0 || strcmp(id, inherited_id) == 0 ? context
                                                                : trace_context_parent(context);
    return status_ok();
}
