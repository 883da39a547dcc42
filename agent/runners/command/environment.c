#include "agent/runners/command/environment.h"

#include "common/dates.h"
#include "common/mem.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

static const char *const trace_names[ENVIRONMENT_TRACE] = {"TRACEPARENT=", "TRACESTATE="};

static void inherit(struct environment *e, char *variable)
{
    for (size_t i = 0; i < ENVIRONMENT_TRACE; i++) {
        if (strncmp(variable, trace_names[i], strlen(trace_names[i])) == 0) {
            e->inherited_trace[i] = variable;
            return;
        }
    }
    e->all[e->inherited_count++] = variable;
}

void environment_init(struct environment *e, char **inherited)
{
    size_t count = 0;
    while (inherited[count] != nullptr) {
        count++;
    }
    *e = (struct environment){};
    /* The last two are the scheduled time and NULL. */
    e->all = mem_must(mem_zalloc(count + ENVIRONMENT_OURS + ENVIRONMENT_TRACE + 2, sizeof *e->all));
    for (size_t i = 0; i < count; i++) {
        inherit(e, inherited[i]);
    }
}

void environment_close(struct environment *e)
{
    mem_free(e->all);
    e->all = nullptr;
}

char **environment_get(struct environment *e, const struct runner_frame *invoke)
{
    char invocation[ID_STRING_BYTES] = "";
    if (!id_is_zero(invoke->invocation)) {
        id_format(invoke->invocation, INVOCATION_PREFIX, invocation);
    }
    (void)snprintf(e->ours[0], sizeof e->ours[0], "SKEP_INVOCATION=%s", invocation);
    (void)snprintf(e->ours[1], sizeof e->ours[1], "SKEP_TIMEOUT_MS=%" PRIu64, invoke->arg);
    (void)snprintf(e->ours[2], sizeof e->ours[2], "SKEP_ATTEMPT=%.0u", (unsigned)invoke->status);
    char **next = e->all + e->inherited_count;
    for (size_t i = 0; i < ENVIRONMENT_OURS; i++) {
        *next++ = e->ours[i];
    }
    const struct runner_trace origin = runner_trace_decode(invoke->trace);
    if (origin.scheduled_ms != 0) {
        char date[DATE_STRING_BYTES];
        date_format(origin.scheduled_ms, date);
        (void)snprintf(e->scheduled, sizeof e->scheduled, "SKEP_SCHEDULED_TIME=%s", date);
        *next++ = e->scheduled;
    }
    const struct bytes context = origin.context;
    const struct bytes values[] = {trace_context_parent(context), trace_context_state(context)};
    for (size_t i = 0; i < ENVIRONMENT_TRACE; i++) {
        if (values[i].size > 0) {
            (void)snprintf(e->trace[i], sizeof e->trace[i], "%s%.*s", trace_names[i],
                           (int)values[i].size, (const char *)values[i].data);
            *next++ = e->trace[i];
        } else if (context.size == 0 && e->inherited_trace[i] != nullptr) {
            *next++ = e->inherited_trace[i];
        }
    }
    *next = nullptr;
    return e->all;
}
