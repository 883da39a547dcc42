#include "scheduler/core/invocations/connections.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/base/decisions.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/invocations/calls.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/model/nodes.h"

#include <stdio.h>

static bool is_open_get(const struct attempt *a)
{
    return a->is_get && stream_has_begun(&a->stream);
}

void connection_head_note(struct core *c, struct core_time now, struct attempt *a, bool lasts)
{
    if (!is_open_get(a)) {
        return;
    }
    a->stream.lasts = lasts;
    if (a->stream.lasts) {
        a->due_us = a->sent_us + (uint64_t)CORE_TIMEOUT_MS_MAX * 1000;
    }
    const uint64_t at_us = now.mono_us + (a->stream.http_status == 101 ? 0 : CONNECTION_AFTER_US);
    wheel_remove(&a->deadline);
    wheel_add(&c->wheel, &a->deadline, at_us < a->due_us ? at_us : a->due_us);
}

bool connection_begin(struct core *c, struct attempt *a)
{
    const struct instance *i = a->instance;
    if (a->connection || !is_open_get(a) || !instance_connection_add(a->instance)) {
        return false;
    }
    a->connection = true;
    if (load_exceeds_one(i->function->connections, i->connections_max)) {
        function_wake(c, i->function);
    }
    return true;
}

void connections_end(struct core *c, struct core_time now, struct instance *i, const char *why)
{
    char text[REASON_BYTES_MAX];
    uint32_t count = 0;
    (void)snprintf(text, sizeof text, "the stream was ended, because its instance stops: %s", why);
    for (struct attempt *a = i->attempts, *next; a != nullptr; a = next) {
        next = a->next;
        if (leaving_ends_attempt(now, a)) {
            attempt_abandon(c, a, text);
            calls_fail(c, now, a, STATUS_UNKNOWN, text);
            count++;
        }
    }
    for (struct foreign *f = i->foreigners; f != nullptr; f = f->next) {
        if (leaving_ends_foreign(now, i, f)) {
            const struct message m = {.type = MESSAGE_CANCEL,
                                      .term = c->term,
                                      .cancel = {.invocation = f->invocation,
                                                 .attempt = f->attempt,
                                                 .instance = i->id,
                                                 .reason = text}};
            c->env.send(c->env.data, i->node->peer, &m);
            f->stream = false;
            f->canceled = true;
            count++;
        }
    }
    if (count > 0) {
        decisions_of(c, now, ABOUT(.function = i->function->name), "end %u stream%s on %s: %s",
                     count, count == 1 ? "" : "s", i->node->name, why);
    }
}
